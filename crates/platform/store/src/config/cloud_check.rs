//! Finds what is wrong with what a target says of its cloud and its region.

use super::cloud::{is_region_of_aws, is_word, of_host};
use super::{Auth, DeploymentType, Dialect, Target};
use reqwest::Url;

/// Every problem of a target that `Pool::targets` gave, by its key.
pub(super) fn problems(target: &Target) -> Vec<(&'static str, String)> {
    let Target { auth, region, project, resource, role, .. } = target;
    let host = target.host();
    let (at, region_of_host) = of_host(&host).unwrap_or((*auth, ""));
    let mut found = Vec::new();
    let mut wrong =
        |is_so: bool, key: &'static str, problem: &str| found.extend(is_so.then(|| (key, problem.to_owned())));
    let is_name = |text: &str, more: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || more.contains(c));

    if *auth == Auth::Aws {
        wrong(!is_region_of_aws(region), "region", "must be a region of AWS, as `eu-central-1`: set it, or AWS_REGION");
    } else {
        wrong(!region.is_empty() && !is_word(region), "region", "must be small letters, digits and `-`, as `eu`");
    }
    // A key's target may name the area of its host's region.
    let differs = *auth != Auth::Key && !region_of_host.is_empty() && region_of_host != region;
    wrong(differs, "region", &format!("is `{region}`, and `base_url` is in `{region_of_host}`: leave one of them out"));
    wrong(
        *auth != Auth::Key && at != *auth,
        "base_url",
        &format!("is of another cloud: write auth = \"{}\"", at.name()),
    );

    wrong(!project.is_empty() && *auth != Auth::Google, "project", "is for auth = \"google\"");
    wrong(
        !is_name(project, "-.:") || project.contains(".."),
        "project",
        "must be the id of a project, as `my-project`",
    );
    let lacks_project = *auth == Auth::Google && project.is_empty() && !target.uses_identity();
    wrong(lacks_project, "project", "must be set beside a key, which does not say it");
    wrong(!resource.is_empty() && *auth != Auth::Azure, "resource", "is for auth = \"azure\"");
    let lacks_resource = *auth == Auth::Azure && target.base_url.is_empty();
    wrong(lacks_resource, "resource", "must be the name of the resource: NAME of `https://NAME.openai.azure.com`");
    let has_types = matches!(at, Auth::Azure | Auth::Aws);
    wrong(target.deployment_type != DeploymentType::Auto && !has_types, "deployment_type", "is for Azure and Bedrock");

    let (is_role, form) = match auth {
        _ if !target.uses_identity() => (false, "is for `auth` of a cloud, without `api_key`"),
        Auth::Google => (role.contains('@') && is_name(role, "-_.@"), "must be the address of a service account"),
        Auth::Aws => (role.starts_with("arn:") && role.contains(":role/"), "must be the ARN of a role"),
        Auth::Azure | Auth::Key => (is_name(role, "-"), "must be the client id of a managed identity"),
    };
    wrong(!role.is_empty() && !is_role, "role", form);

    if *auth != Auth::Key {
        let is_spoken = match target.dialect {
            Dialect::Openai | Dialect::Anthropic => true,
            Dialect::Gemini => *auth == Auth::Google,
            Dialect::Loopback | Dialect::Marketplace => false,
        };
        wrong(!is_spoken, "dialect", "is not spoken at this cloud: leave it out, and the model's name says it");
        found.extend(path_problem(target, &host).map(|problem| ("base_url", problem.to_owned())));
    }
    found
}

fn path_problem(target: &Target, host: &str) -> Option<&'static str> {
    let url = Url::parse(&target.base_url).ok()?;
    let path = url.path().trim_end_matches('/');
    match target.auth {
        Auth::Google if !["/v1", "/v1beta1"].iter().any(|version| path.ends_with(version)) => {
            Some("must end with its host, or with `/v1`: `project` and `region` say the rest")
        }
        Auth::Aws if url.query().is_some() => Some("must have no query at Bedrock"),
        // Any other path is answered with 200 there.
        Auth::Aws if host.starts_with("bedrock-runtime.") && !["/anthropic/v1", "/openai/v1"].contains(&path) => {
            Some("must end with its host, with `/anthropic/v1` or with `/openai/v1`")
        }
        _ => None,
    }
}
