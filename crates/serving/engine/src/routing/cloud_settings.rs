//! What a target at Vertex AI, Azure or Bedrock has beside what all have.

use super::credential::Form;
use crate::cloud::CloudIdentity;
use dialects::Wire;
use dialects::cloud::{ClaudeHeaders, Cloud, INVOKE_PATH};
use http::HeaderMap;
use reqwest::Url;
use std::sync::Arc;
use store::config::{self, Dialect};

/// The header by which Anthropic's clients ask for what is new.
pub(crate) const BETA: &str = "anthropic-beta";
/// The header by which they say which version of its API they speak.
pub(crate) const VERSION: &str = "anthropic-version";

/// A target's place at a cloud.
#[derive(Debug)]
pub struct AtCloud {
    /// The API that it is called by.
    pub api: Cloud,
    /// Whose token it gets; none where the configuration has a key.
    pub identity: Option<Arc<CloudIdentity>>,
    pub(crate) region: String,
    project: Option<String>,
    /// The address of what stands beside its base URL: Bedrock's own API, and Responses beside a deployment of Azure's.
    root: Option<Url>,
    /// Whether its operator lets every beta through.
    takes_all_betas: bool,
}

impl AtCloud {
    pub(super) fn of(target: &config::Target, identity: Option<Arc<CloudIdentity>>) -> Option<Box<Self>> {
        let (api, mut root) = (target.cloud()?, Url::parse(&target.base_url).ok()?);
        let own = if api == Cloud::Azure { "/deployments/" } else { "/anthropic/v1" };
        let above = root.path().split_once(own).map(|(above, _)| above.to_owned());
        Some(Box::new(Self {
            api,
            identity,
            region: target.region.clone(),
            project: Some(target.project.clone()).filter(|project| !project.is_empty()),
            root: above.map(|above| {
                root.set_path(&above);
                root
            }),
            takes_all_betas: target.client_headers.iter().any(|pattern| pattern.fits(BETA)),
        }))
    }

    /// How it takes a key. Sources: Google, "Get a Google Cloud API key"; `lib/azure.py` of openai; AWS, "Use an Amazon Bedrock API key".
    pub(super) fn key_form(&self, dialect: Dialect) -> Form {
        match self.api {
            Cloud::Vertex => Form::of(Dialect::Gemini, false),
            Cloud::Azure => Form::of(dialect, dialect == Dialect::Openai),
            Cloud::Bedrock | Cloud::BedrockMantle => Form::of(Dialect::Openai, false),
        }
    }

    /// Whether it has OpenAI's own models, and whether it has Responses beside chat completions for them. The older address of Azure has
    /// Responses in some versions only.
    pub(super) fn has_openai(&self, model: &str) -> (bool, bool) {
        let is_gpt = model.split_once("openai.gpt-").is_some_and(|(_, rest)| !rest.starts_with("oss"));
        match self.api {
            Cloud::Vertex => (false, false),
            Cloud::Azure => (true, self.root.is_none()),
            Cloud::Bedrock | Cloud::BedrockMantle => (is_gpt, is_gpt),
        }
    }

    /// What it is told of the headers of a client of Anthropic's.
    pub fn claude_headers(&self, headers: &HeaderMap) -> ClaudeHeaders {
        let said =
            headers.get_all(BETA).iter().filter_map(|value| value.to_str().ok()).flat_map(|list| list.split(','));
        let mut betas: Vec<String> = Vec::new();
        for beta in
            said.map(str::trim).filter_map(|beta| if self.takes_all_betas { Some(beta) } else { self.api.beta(beta) })
        {
            if !betas.iter().any(|known| known == beta) {
                betas.push(beta.to_owned());
            }
        }
        ClaudeHeaders { version: headers.get(VERSION).and_then(|value| value.to_str().ok()).map(str::to_owned), betas }
    }

    /// The base URL and the whole path of one that [`Cloud::path`] gave; none at Vertex where neither target nor identity says a project.
    pub(crate) fn address<'a>(&'a self, base: &'a Url, path: &str, project: Option<&str>) -> Option<(&'a Url, String)> {
        let is_beside =
            path.starts_with(INVOKE_PATH) || self.api == Cloud::Azure && path == Wire::Responses.path("", false);
        let base = self.root.as_ref().filter(|_| is_beside).unwrap_or(base);
        if self.api != Cloud::Vertex {
            return Some((base, path.to_owned()));
        }
        Some((base, format!("/projects/{}/locations/{}{path}", self.project.as_deref().or(project)?, self.region)))
    }
}
