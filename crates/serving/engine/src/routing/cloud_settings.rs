//! The additional settings of a target at Vertex AI, Azure or Bedrock.

use super::credential::KeyHeaderFormat;
use crate::routing::cloud::CloudIdentity;
use dialects::Wire;
use dialects::cloud::{ClaudeHeaders, Cloud, INVOKE_PATH};
use dialects::endpoints::{EndpointKind, Unit};
use gateway_config::Dialect;
use http::HeaderMap;
use reqwest::Url;
use std::sync::Arc;

/// The header with which Anthropic clients enable beta features.
pub(crate) const BETA_HEADER: &str = "anthropic-beta";
/// The header with which Anthropic clients select the API version.
pub(crate) const VERSION_HEADER: &str = "anthropic-version";

/// Returns whether requests of an endpoint type must bypass Azure's `/openai/v1` API at `base`. That API responds with
/// `DeploymentNotFound` for many transcription and translation deployments.
///
/// Sources: `lib/azure.py` in the `openai` package; vercel/ai#7985; Azure/azure-sdk-for-net#53546.
pub(super) fn needs_azure_deployment(kind: &EndpointKind, base: &Url) -> bool {
    let is_v1 = base.query().is_none() && base.path().trim_end_matches('/').ends_with("/openai/v1");
    is_v1 && kind.unit == Unit::Second && kind.path.starts_with("/audio/")
}

/// Returns the path of an endpoint of an Azure deployment, relative to `/openai/v1`.
pub(super) fn azure_deployment_path(kind: &EndpointKind, deployment: &str) -> String {
    const ESCAPED: &percent_encoding::AsciiSet =
        &percent_encoding::NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    // A wildcard model lets the client choose the name, which must remain one path segment.
    let name = percent_encoding::utf8_percent_encode(deployment.trim_start_matches('.'), ESCAPED);
    format!("/../deployments/{name}{}?api-version=2025-04-01-preview", kind.path)
}

/// The cloud-specific settings of a target.
#[derive(Debug)]
pub struct CloudSettings {
    /// The cloud API through which the target is called.
    pub api: Cloud,
    /// The identity that supplies access tokens, or `None` if an API key is configured.
    pub identity: Option<Arc<CloudIdentity>>,
    pub(crate) region: String,
    pub(crate) project: Option<String>,
    /// The URL prefix for the endpoints that are not under the target's base URL. Those endpoints are Bedrock's native
    /// API and, if the base URL points to an Azure deployment, Azure's Responses API.
    root: Option<Url>,
    /// Whether the operator allows all beta features to be forwarded.
    forwards_all_betas: bool,
    /// Whether the target uses Bedrock's own formats.
    pub(crate) is_converse: bool,
}

impl CloudSettings {
    pub(super) fn from_config(
        target: &gateway_config::Target,
        identity: Option<Arc<CloudIdentity>>,
    ) -> Option<Box<Self>> {
        let api = target.cloud()?;
        let mut root = Url::parse(&target.base_url).ok()?;
        let path_marker = if api == Cloud::Azure { "/deployments/" } else { "/anthropic/v1" };
        let above = root.path().split_once(path_marker).map(|(above, _)| above.to_owned());
        Some(Box::new(Self {
            api,
            identity,
            is_converse: target.dialect == Dialect::Converse,
            region: target.region.clone(),
            project: Some(target.project.clone()).filter(|project| !project.is_empty()),
            root: above.map(|above| {
                root.set_path(&above);
                root
            }),
            forwards_all_betas: target.client_headers.iter().any(|pattern| pattern.matches(BETA_HEADER)),
        }))
    }

    /// Returns the header format in which the cloud expects an API key.
    ///
    /// Sources: Google, "Get a Google Cloud API key"; `lib/azure.py` in the `openai` package; AWS, "Use an Amazon
    /// Bedrock API key".
    pub(super) fn key_header_format(&self, dialect: Dialect) -> KeyHeaderFormat {
        match self.api {
            Cloud::Vertex => KeyHeaderFormat::for_dialect(Dialect::Gemini, false),
            Cloud::Azure => KeyHeaderFormat::for_dialect(dialect, dialect == Dialect::Openai),
            Cloud::Bedrock | Cloud::BedrockMantle => KeyHeaderFormat::for_dialect(Dialect::Openai, false),
        }
    }

    /// Returns `(is_openai_model, has_responses_api)` for `model` at this cloud. The first flag is whether the model is
    /// one of OpenAI's own. The second is whether the cloud offers the Responses API for it, in addition to Chat
    /// Completions.
    ///
    /// Azure's older URL format supports the Responses API only in some versions.
    pub(super) fn openai_support(&self, model: &str) -> (bool, bool) {
        let is_gpt = model.split_once("openai.gpt-").is_some_and(|(_, rest)| !rest.starts_with("oss"));
        match self.api {
            Cloud::Vertex => (false, false),
            Cloud::Azure => (true, self.root.is_none()),
            Cloud::Bedrock | Cloud::BedrockMantle => (is_gpt, is_gpt),
        }
    }

    /// Returns the API version and beta features to forward from an Anthropic client's headers.
    pub fn claude_headers(&self, headers: &HeaderMap) -> ClaudeHeaders {
        let requested = headers
            .get_all(BETA_HEADER)
            .iter()
            .filter_map(|value| value.to_str().ok())
            .flat_map(|list| list.split(','));
        let mut betas: Vec<String> = Vec::new();
        for beta in requested
            .map(str::trim)
            .filter_map(|beta| if self.forwards_all_betas { Some(beta) } else { self.api.beta_name(beta) })
        {
            if !betas.iter().any(|known| known == beta) {
                betas.push(beta.to_owned());
            }
        }
        ClaudeHeaders {
            version: headers.get(VERSION_HEADER).and_then(|value| value.to_str().ok()).map(str::to_owned),
            betas,
        }
    }

    /// Returns the base URL and the full path for a request to the endpoint `path`, which comes from [`Cloud::path`].
    /// Vertex AI paths are prefixed with the project and region. The project comes from the target's settings or else
    /// from `project`, and the function returns `None` if neither specifies one.
    pub(crate) fn base_and_path<'a>(
        &'a self,
        base: &'a Url,
        path: &str,
        project: Option<&str>,
    ) -> Option<(&'a Url, String)> {
        let is_beside = path.starts_with(INVOKE_PATH)
            || self.api == Cloud::Azure && path.starts_with(&Wire::Responses.path("", false));
        let base = self.root.as_ref().filter(|_| is_beside).unwrap_or(base);
        if self.api != Cloud::Vertex {
            return Some((base, path.to_owned()));
        }
        Some((base, format!("/projects/{}/locations/{}{path}", self.project.as_deref().or(project)?, self.region)))
    }
}
