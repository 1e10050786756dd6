//! Validates a target's cloud and region settings.

use super::cloud::{is_aws_region, is_host_label, parse_cloud_host};
use super::{Auth, DeploymentType, Dialect, Target};
use reqwest::Url;

/// Validates a target's cloud and region settings, and returns each problem as `(configuration key, message)`. The
/// target must come from `Pool::targets`, which fills in inferred settings.
pub(super) fn problems(target: &Target) -> Vec<(&'static str, String)> {
    let Target { auth, region, project, resource, .. } = target;
    let host = target.host();
    let (at, region_of_host) = parse_cloud_host(&host).unwrap_or((*auth, ""));
    let mut found = Vec::new();
    let mut wrong =
        |condition: bool, key: &'static str, problem: &str| found.extend(condition.then(|| (key, problem.to_owned())));

    if *auth == Auth::Aws {
        wrong(
            !is_aws_region(region),
            "region",
            "must be an AWS region, e.g. `eu-central-1`; set this key or the AWS_REGION environment variable",
        );
    } else {
        wrong(
            !region.is_empty() && !is_host_label(region),
            "region",
            "can contain only lowercase letters, digits and `-`, e.g. `eu`",
        );
    }
    // A target that authenticates with an API key can specify the area of its host's region.
    let differs = *auth != Auth::Key && !region_of_host.is_empty() && region_of_host != region;
    wrong(
        differs,
        "region",
        &format!("is `{region}`, but `base_url` points to `{region_of_host}`; remove one of the two settings"),
    );
    wrong(
        *auth != Auth::Key && at != *auth,
        "base_url",
        &format!("belongs to a different cloud than `auth` specifies; set auth = \"{}\"", at.name()),
    );

    wrong(!project.is_empty() && *auth != Auth::Google, "project", "applies only when auth = \"google\"");
    wrong(
        !is_name(project, "-.:") || project.contains(".."),
        "project",
        "must be a Google Cloud project ID, e.g. `my-project`",
    );
    let lacks_project = *auth == Auth::Google && project.is_empty() && !target.uses_machine_identity();
    wrong(lacks_project, "project", "is required when `api_key` is set, because the key does not identify a project");
    wrong(!resource.is_empty() && *auth != Auth::Azure, "resource", "applies only when auth = \"azure\"");
    let lacks_resource = *auth == Auth::Azure && target.base_url.is_empty();
    wrong(lacks_resource, "resource", "must be the Azure resource name (NAME in `https://NAME.openai.azure.com`)");
    let has_types = matches!(at, Auth::Azure | Auth::Aws);
    wrong(
        target.deployment_type != DeploymentType::Auto && !has_types,
        "deployment_type",
        "applies only to Azure and Bedrock",
    );

    let lacks_aws = target.dialect == Dialect::Converse && *auth == Auth::Key;
    wrong(lacks_aws, "auth", "must be \"aws\" for the Converse API; to use a Bedrock API key, also set `api_key`");

    found.extend(role_problem(target).map(|problem| ("role", problem.to_owned())));

    if *auth != Auth::Key {
        let is_supported = match target.dialect {
            Dialect::Openai | Dialect::Anthropic => true,
            Dialect::Gemini => *auth == Auth::Google,
            Dialect::Converse => target.cloud() == Some(model_types::cloud::Cloud::Bedrock),
            Dialect::Loopback | Dialect::Marketplace => false,
        };
        if !is_supported {
            let problem = "is not supported by this cloud; omit it to infer the API format from the model name";
            found.push(("dialect", problem.to_owned()));
        }
        found.extend(path_problem(target, &host).map(|problem| ("base_url", problem.to_owned())));
    }
    found
}

/// Returns whether `text` contains only ASCII letters, digits and the characters in `punctuation`.
fn is_name(text: &str, punctuation: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}

fn role_problem(target: &Target) -> Option<&'static str> {
    let Target { auth, role, .. } = target;
    let (is_role, problem) = match auth {
        _ if !target.uses_machine_identity() => {
            (false, "applies only when `auth` is a cloud provider and `api_key` is not set")
        }
        Auth::Google => (role.contains('@') && is_name(role, "-_.@"), "must be the email address of a service account"),
        Auth::Aws => (role.starts_with("arn:") && role.contains(":role/"), "must be the ARN of an IAM role"),
        Auth::Azure | Auth::Key => (is_name(role, "-"), "must be the client ID of a managed identity"),
    };
    (!role.is_empty() && !is_role).then_some(problem)
}

fn path_problem(target: &Target, host: &str) -> Option<&'static str> {
    let url = Url::parse(&target.base_url).ok()?;
    let path = url.path().trim_end_matches('/');
    match target.auth {
        Auth::Google if !["/v1", "/v1beta1"].iter().any(|version| path.ends_with(version)) => {
            Some("must end with the host name or `/v1`; the rest of the path is built from `project` and `region`")
        }
        Auth::Aws if url.query().is_some() => Some("must not contain a query string for Bedrock"),
        Auth::Aws if target.dialect == Dialect::Converse => {
            let has_other_path = host.starts_with("bedrock-runtime.") && !path.is_empty() || path.ends_with("/v1");
            has_other_path.then_some("must end with the host name for the Converse API")
        }
        // This host responds with 200 to any other path.
        Auth::Aws if host.starts_with("bedrock-runtime.") && !["/anthropic/v1", "/openai/v1"].contains(&path) => {
            Some("must end with the host name, `/anthropic/v1` or `/openai/v1`")
        }
        _ => None,
    }
}
