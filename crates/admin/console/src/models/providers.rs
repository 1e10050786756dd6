//! The providers that the console offers for a new model or target, and the settings that each provider needs.

use admin_api::models::definitions::ModelTarget;
use http::Uri;
use maud::{Markup, html};

/// A connection setting of a target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Setting {
    BaseUrl,
    ApiKey,
    Dialect,
    Region,
    Project,
    Resource,
    DeploymentType,
    Role,
}

#[derive(Debug)]
pub(super) struct Provider {
    /// The provider's name in URLs.
    pub(super) id: &'static str,
    pub(super) name: &'static str,
    /// The heading under which the provider is listed.
    pub(super) group: &'static str,
    /// The value of the `dialect` setting, or an empty string if the gateway infers it from the model name.
    pub(super) dialect: &'static str,
    /// The value of the `auth` setting.
    pub(super) auth: &'static str,
    /// The base URL. It is only an example if `settings` includes [`Setting::BaseUrl`].
    pub(super) base_url: &'static str,
    pub(super) example_model: &'static str,
    /// The settings that the form shows first.
    pub(super) settings: &'static [Setting],
    /// The settings that the form shows on request.
    pub(super) advanced: &'static [Setting],
}

const fn hosted(
    id: &'static str,
    name: &'static str,
    dialect: &'static str,
    base_url: &'static str,
    example_model: &'static str,
) -> Provider {
    Provider {
        id,
        name,
        group: "Model providers",
        dialect,
        auth: "key",
        base_url,
        example_model,
        settings: &[Setting::ApiKey],
        advanced: &[Setting::BaseUrl, Setting::Region],
    }
}

const fn cloud(
    id: &'static str,
    name: &'static str,
    auth: &'static str,
    example_model: &'static str,
    settings: &'static [Setting],
) -> Provider {
    let advanced = &[Setting::Role, Setting::ApiKey, Setting::BaseUrl, Setting::Dialect];
    Provider { group: "Cloud platforms", auth, settings, advanced, ..hosted(id, name, "", "", example_model) }
}

const fn custom(
    id: &'static str,
    name: &'static str,
    dialect: &'static str,
    example_url: &'static str,
    example_model: &'static str,
) -> Provider {
    Provider {
        group: "Self-hosted and other",
        settings: &[Setting::BaseUrl, Setting::ApiKey],
        advanced: &[Setting::Dialect, Setting::Region],
        ..hosted(id, name, dialect, example_url, example_model)
    }
}

/// The providers in the order of the chooser. The providers of a group must be adjacent.
pub(super) static PROVIDERS: &[Provider] = &[
    hosted("openai", "OpenAI", "openai", "https://api.openai.com/v1", "gpt-5"),
    hosted("anthropic", "Anthropic", "anthropic", "https://api.anthropic.com/v1", "claude-sonnet-4-5"),
    hosted("gemini", "Google Gemini", "gemini", "https://generativelanguage.googleapis.com/v1beta", "gemini-2.5-flash"),
    hosted("mistral", "Mistral", "openai", "https://api.mistral.ai/v1", "mistral-large-latest"),
    hosted("deepseek", "DeepSeek", "openai", "https://api.deepseek.com/v1", "deepseek-chat"),
    hosted("xai", "xAI", "openai", "https://api.x.ai/v1", "grok-4"),
    cloud("azure", "Azure OpenAI", "azure", "gpt-5", &[Setting::Resource, Setting::Region, Setting::DeploymentType]),
    cloud("bedrock", "Amazon Bedrock", "aws", "eu.anthropic.claude-opus-5", &[Setting::Region]),
    cloud("vertex-ai", "Vertex AI", "google", "gemini-2.5-flash", &[Setting::Region, Setting::Project]),
    custom("openai-compatible", "OpenAI-compatible", "openai", "https://llm.example.com/v1", "llama-3"),
    custom("anthropic-compatible", "Anthropic-compatible", "anthropic", "https://llm.example.com/v1", "claude"),
    custom("gemini-compatible", "Gemini-compatible", "gemini", "https://llm.example.com/v1beta", "gemini"),
    custom("vllm", "vLLM", "openai", "http://127.0.0.1:8000/v1", "llama-3"),
    custom("ollama", "Ollama", "openai", "http://127.0.0.1:11434/v1", "llama3.2"),
    Provider { settings: &[], advanced: &[], ..custom("mock", "Built-in mock", "loopback", "", "mock") },
];

/// The provider of targets that have no connection settings, because the marketplace selects their suppliers.
static MARKETPLACE: Provider =
    Provider { settings: &[], advanced: &[], ..custom("marketplace", "Marketplace", "marketplace", "", "") };

impl Provider {
    /// Identifies the provider of an existing target. An unknown host gets the first custom provider of its API format.
    pub(super) fn for_target(target: &ModelTarget) -> &'static Self {
        let target_host = host(&target.base_url);
        let is_known = |provider: &&Self| match provider.auth {
            "key" => target.auth == "key" && provider.has_default_url() && host(provider.base_url) == target_host,
            auth => auth == target.auth,
        };
        let is_custom = |provider: &&Self| !provider.has_default_url() && provider.dialect == target.dialect;
        PROVIDERS.iter().find(is_known).or_else(|| PROVIDERS.iter().find(is_custom)).unwrap_or(&MARKETPLACE)
    }

    pub(super) fn has_default_url(&self) -> bool {
        !self.base_url.is_empty() && !self.settings.contains(&Setting::BaseUrl)
    }

    /// Renders the provider's initial on a colored square.
    pub(super) fn mark(&self) -> Markup {
        let color = PROVIDERS.iter().position(|provider| provider.id == self.id).unwrap_or_default() % 7 + 1;
        let initial = self.name.get(..1).unwrap_or_default();
        html! { i class={ "provider-mark series-" (color) } data-initial=(initial) aria-hidden="true" {} }
    }
}

/// Returns the host and port of a URL, or an empty string if the URL is invalid.
pub(super) fn host(url: &str) -> String {
    let authority = url.parse::<Uri>().ok().and_then(|uri| uri.into_parts().authority);
    authority.and_then(|authority| authority.as_str().rsplit('@').next().map(str::to_owned)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_is_identified_by_its_cloud_then_its_host_then_its_api_format() {
        for (auth, dialect, base_url, expected) in [
            ("aws", "anthropic", "https://bedrock-runtime.eu-west-1.amazonaws.com/anthropic/v1", "Amazon Bedrock"),
            ("key", "openai", "https://api.x.ai/v1", "xAI"),
            ("key", "openai", "https://api.openai.com.example.com/v1", "OpenAI-compatible"),
            ("key", "anthropic", "http://127.0.0.1:8000/v1", "Anthropic-compatible"),
            ("key", "loopback", "", "Built-in mock"),
            ("key", "marketplace", "", "Marketplace"),
        ] {
            let [auth, dialect, base_url] = [auth, dialect, base_url].map(str::to_owned);
            let target = ModelTarget { auth, dialect, base_url, ..Default::default() };
            assert_eq!(Provider::for_target(&target).name, expected);
        }
    }
}
