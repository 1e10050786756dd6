//! Targets on Vertex AI, Azure and Bedrock. Derives their URLs and API formats from minimal settings, and checks
//! whether their URLs can be trusted.

use super::aws_partition::{aws_host, region_in_host};
use super::{CloudVariables, Config, Dialect, Pool, Target, aws_profile};
use model_types::cloud::{Cloud, needs_bedrock_api};
use reqwest::Url;
use serde::{Deserialize, Serialize};

/// The cloud that hosts a target, which determines how the gateway authenticates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Auth {
    /// The target is not hosted by a cloud. The gateway authenticates with `api_key`, or not at all if no key is set.
    #[default]
    Key,
    /// Vertex AI.
    Google,
    /// Azure OpenAI and Microsoft Foundry.
    Azure,
    /// Amazon Bedrock.
    Aws,
}

impl Auth {
    /// Returns the name as used in the configuration.
    pub fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Google => "google",
            Self::Azure => "azure",
            Self::Aws => "aws",
        }
    }
}

/// Identifies the official model endpoints of Google Cloud, Azure and AWS. Returns the cloud and the region in the host
/// name (empty for Azure), or `None` for any other host. These hosts are trusted, because no other customer of the
/// cloud can see the requests sent to them.
///
/// Sources: `vertex/_client.py`, `foundry.py` and `bedrock/_mantle.py` of anthropic; AWS, "Amazon Bedrock endpoints".
pub(super) fn parse_cloud_host(host: &str) -> Option<(Auth, &str)> {
    let between =
        |head: &str, tail: &str| host.strip_prefix(head)?.strip_suffix(tail).filter(|word| is_host_label(word));
    let google = between("", "-aiplatform.googleapis.com").or_else(|| between("aiplatform.", ".rep.googleapis.com"));
    let google = google.or((host == "aiplatform.googleapis.com").then_some("global"));
    let azure = [".openai.azure.com", ".services.ai.azure.com", ".cognitiveservices.azure.com"];
    let azure = azure.iter().find_map(|tail| between("", tail)).map(|_| "");
    let aws = region_in_host("bedrock-runtime", host).or_else(|| between("bedrock-mantle.", ".api.aws"));
    // `bedrock-runtime.s3.amazonaws.com` would be a customer's S3 bucket.
    let aws = aws.filter(|region| is_aws_region(region));
    [(Auth::Google, google), (Auth::Azure, azure), (Auth::Aws, aws)]
        .into_iter()
        .find_map(|(auth, region)| Some((auth, region?)))
}

/// Returns whether `text` is not empty and contains only lowercase ASCII letters, digits and hyphens, so that it can be
/// one label of a host name.
pub fn is_host_label(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
}

/// Returns whether a string has the format of an AWS region, e.g. `eu-central-1`.
pub(super) fn is_aws_region(region: &str) -> bool {
    let Some((words, number)) = region.rsplit_once('-') else { return false };
    words.contains('-')
        && words.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-')
        && number.parse::<u8>().is_ok()
}

impl Target {
    /// Returns the cloud API that the gateway uses to call this target, or `None` if `auth` selects no cloud.
    pub fn cloud(&self) -> Option<Cloud> {
        match self.auth {
            Auth::Key => None,
            Auth::Google => Some(Cloud::Vertex),
            Auth::Azure => Some(Cloud::Azure),
            Auth::Aws if self.host().contains("bedrock-mantle") => Some(Cloud::BedrockMantle),
            Auth::Aws => Some(Cloud::Bedrock),
        }
    }

    /// Returns whether the gateway authenticates to this target with the machine's cloud credentials instead of an API
    /// key.
    pub fn uses_machine_identity(&self) -> bool {
        self.auth != Auth::Key && self.api_key.is_empty()
    }

    pub(super) fn host(&self) -> String {
        Url::parse(&self.base_url).ok().and_then(|url| url.host_str().map(str::to_owned)).unwrap_or_default()
    }

    /// Fills in the settings that can be inferred. An unset region is taken from the host name. For a cloud target, the
    /// API format is inferred from the model name, and a missing base URL is derived from the region or resource.
    pub(super) fn infer_settings(&mut self, label: &str) {
        if self.region.is_empty() {
            self.region = parse_cloud_host(&self.host()).map(|(_, region)| region.to_owned()).unwrap_or_default();
        }
        if self.auth == Auth::Key {
            return;
        }
        let model = if self.upstream_model.is_empty() { label } else { &self.upstream_model };
        // A URL with a path, such as `/openai/v1`, already selects an API.
        let has_path = Url::parse(&self.base_url).is_ok_and(|url| url.path() != "/");
        let may_use_converse = self.cloud() == Some(Cloud::Bedrock) && !has_path && self.api == super::Api::Chat;
        self.dialect = match self.dialect {
            // Clouds offer Claude only in Anthropic's format. Gemini is available in OpenAI's format under the name
            // `google/gemini-..`.
            Dialect::Openai if model.contains("claude") => Dialect::Anthropic,
            Dialect::Openai if self.auth == Auth::Google && model.starts_with("gemini") => Dialect::Gemini,
            Dialect::Openai if may_use_converse && needs_bedrock_api(model) => Dialect::Converse,
            configured => configured,
        };
        if self.base_url.is_empty() {
            self.base_url = self.default_cloud_host().map(|host| format!("https://{host}")).unwrap_or_default();
        }
        if let Some(mut url) = Url::parse(&self.base_url).ok().filter(|url| url.path() == "/") {
            url.set_path(match (self.auth, self.dialect) {
                (Auth::Google, Dialect::Gemini) => "/v1beta1",
                (Auth::Google, _) => "/v1",
                (_, Dialect::Converse) => "/",
                (_, Dialect::Anthropic) => "/anthropic/v1",
                _ => "/openai/v1",
            });
            self.base_url = url.into();
        }
    }

    fn default_cloud_host(&self) -> Option<String> {
        let region = self.region.as_str();
        let resource = self.resource.to_ascii_lowercase();
        let host = match self.auth {
            Auth::Key => return None,
            Auth::Google if region == "global" => "aiplatform.googleapis.com".to_owned(),
            Auth::Google if ["us", "eu"].contains(&region) => format!("aiplatform.{region}.rep.googleapis.com"),
            Auth::Google => format!("{region}-aiplatform.googleapis.com"),
            Auth::Azure if self.dialect == Dialect::Anthropic => format!("{resource}.services.ai.azure.com"),
            Auth::Azure => format!("{resource}.openai.azure.com"),
            Auth::Aws => aws_host("bedrock-runtime", region),
        };
        parse_cloud_host(&host).is_some().then_some(host)
    }
}

/// Mutable references to the cloud location settings that both `Pool` and `Target` have, so that the same code can fill
/// in either from environment variables.
struct LocationFields<'a> {
    auth: Auth,
    is_claude: bool,
    base_url: &'a mut String,
    region: &'a mut String,
    project: &'a mut String,
    resource: &'a mut String,
}

impl LocationFields<'_> {
    fn fill(self, variables: &CloudVariables) {
        let set = |value: &mut String, names: &[&str]| {
            if value.is_empty() {
                names.iter().find_map(|name| variables.get(name)).unwrap_or_default().clone_into(value);
            }
        };
        // Each provider's SDK uses its own environment variable.
        if self.auth == Auth::Azure && self.is_claude && self.base_url.is_empty() {
            set(self.resource, &["ANTHROPIC_FOUNDRY_RESOURCE"]);
        }
        if self.base_url.is_empty() && self.resource.is_empty() {
            variables.endpoint(self.auth).unwrap_or_default().clone_into(self.base_url);
        }
        let url = Url::parse(self.base_url).ok();
        let host_has_region = url.as_ref().and_then(Url::host_str).and_then(parse_cloud_host).is_some();
        if self.auth == Auth::Google {
            set(self.project, &["GOOGLE_CLOUD_PROJECT", "GCLOUD_PROJECT", "ANTHROPIC_VERTEX_PROJECT_ID"]);
        }
        if self.region.is_empty() && !host_has_region {
            *self.region = match self.auth {
                Auth::Google => {
                    variables.first_set(&["GOOGLE_CLOUD_LOCATION", "CLOUD_ML_REGION"]).unwrap_or("global").to_owned()
                }
                Auth::Aws => aws_profile::region(variables).unwrap_or_default(),
                Auth::Key | Auth::Azure => String::new(),
            };
        }
    }
}

impl Pool {
    /// Fills in the unset cloud settings, such as the region and project, of the model `label` and its targets from the
    /// cloud environment variables.
    pub(super) fn fill(&mut self, label: &str, variables: &CloudVariables) {
        let uses_anthropic: Vec<_> =
            self.targets(label).iter().map(|target| target.dialect == Dialect::Anthropic).collect();
        let Self { auth, base_url, region, project, resource, targets, .. } = self;
        if targets.is_empty() {
            LocationFields { auth: *auth, is_claude: uses_anthropic[0], base_url, region, project, resource }
                .fill(variables);
        }
        for (Target { auth, base_url, region, project, resource, .. }, is_claude) in
            targets.iter_mut().zip(uses_anthropic)
        {
            LocationFields { auth: *auth, is_claude, base_url, region, project, resource }.fill(variables);
        }
    }
}

impl Config {
    /// Stores the cloud environment variables, and uses them to fill in the unset settings of all targets.
    pub fn apply_cloud_variables(&mut self, variables: CloudVariables) {
        self.provider.local.pools.iter_mut().for_each(|(label, pool)| pool.fill(label, &variables));
        self.cloud_variables = variables;
    }

    /// Returns whether it is safe to send the machine's cloud credentials to a target that an admin added at runtime.
    ///
    /// The target's URL must either be an official endpoint of its cloud, or have the same origin as a URL that
    /// receives those credentials according to this node's configuration file or environment.
    pub(super) fn is_trusted_target(&self, target: &Target) -> bool {
        let Ok(url) = Url::parse(&target.base_url) else { return false };
        let is_own = url.host_str().and_then(parse_cloud_host).is_some_and(|(auth, _)| auth == target.auth);
        let is_same = |other: &str| Url::parse(other).is_ok_and(|other| other.origin() == url.origin());
        let mut in_file = self.provider.local.pools.iter().flat_map(|(label, pool)| pool.targets(label));
        is_own && url.scheme() == "https" && url.port().is_none()
            || self.cloud_variables.endpoint(target.auth).is_some_and(is_same)
            || in_file
                .any(|known| known.auth == target.auth && known.uses_machine_identity() && is_same(&known.base_url))
    }
}

#[cfg(test)]
mod tests;
