//! Provider presets: what the gateway needs to call a provider that the operator selects by name.
//!
//! The data is in `presets/table.rs`.

#[cfg(test)]
mod page;
mod table;

pub use table::PRESETS;

use crate::{Api, Dialect, Secret, Target};
use reqwest::Url;

/// The settings and known behavior of one provider. The API format determines the authentication header.
#[derive(Clone, Copy, Debug)]
pub struct Preset {
    /// The value of the `provider` setting, and the prefix of model names such as `groq/openai/gpt-oss-120b`.
    pub id: &'static str,
    /// The display name.
    pub name: &'static str,
    /// The API format.
    pub dialect: Dialect,
    /// The provider's address.
    pub address: Address,
    /// A base URL that the provider has retired, and that a stored model might still have.
    pub former_url: Option<&'static str>,
    /// The OpenAI API that the provider has.
    pub api: Api,
    /// The usual environment variables for the provider API key, in order of precedence.
    pub key_variables: &'static [&'static str],
    /// The source of the address, the API format, the authentication and the first key variable.
    pub source: Source,
    /// The name of an inexpensive model, for examples.
    pub example_model: &'static str,
    /// The name patterns that match only this provider's models. Dev mode serves them without a prefix.
    pub model_patterns: &'static [&'static str],
    /// The path of the model list relative to the base URL, or `None` if no list of chat models is known.
    pub model_list: Option<(&'static str, Source)>,
    /// The provider's rate limit headers, or `None` if none are known.
    pub rate_limits: Option<(RateLimitHeaders, Source)>,
    /// The percentage at which cached input tokens count toward rate limits, if it differs from the API format's.
    pub cached_input_percent: Option<u8>,
    /// The source of the provider's prices.
    pub prices: Prices,
    /// The provider's name in LiteLLM's configuration and price catalog, if LiteLLM has one.
    pub litellm_name: Option<&'static str>,
    /// The date on which the preset last passed `gateway model test` against the real service.
    pub tested_on: Option<&'static str>,
}

/// The place where a provider serves its API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Address {
    /// A public service, as `(base URL, the provider's other API hosts)`.
    Hosted(&'static str, &'static [&'static str]),
    /// A service with a separate host for each customer.
    Workspace {
        /// The environment variable that contains the customer's host.
        host_variable: &'static str,
        /// The path of the API on that host.
        path: &'static str,
        /// An example of a base URL.
        example: &'static str,
    },
    /// A self-hosted server, with its default base URL on the local machine.
    Local(&'static str),
}

/// The evidence for a fact in a preset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The fact was checked against this documentation or SDK of the provider.
    Checked(&'static str),
    /// The fact was not checked against the provider's own material. The text states where it came from.
    Unverified(&'static str),
}

/// The headers in which a provider reports its rate limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateLimitHeaders {
    /// The headers that contain the limits. The headers for the remaining amounts have matching names.
    pub names: &'static [&'static str],
    /// The windows of the limits whose headers do not state one.
    pub windows: LimitWindows,
}

/// The lengths of a provider's rate limit windows, in seconds. `None` lets the gateway infer a length.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LimitWindows {
    /// The window of the request limit.
    pub requests_s: Option<u64>,
    /// The window of the token limits.
    pub tokens_s: Option<u64>,
}

/// The source of a provider's prices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prices {
    /// The built-in list prices, under the preset's ID.
    BuiltIn,
    /// LiteLLM's catalog, under [`Preset::litellm_name`], which the operator imports. The host alone does not
    /// determine these prices, which depend on a route, a region or a contract.
    Catalog,
    /// The operator sets the prices.
    Manual,
}

impl Preset {
    /// Finds a preset by its ID or by its name in LiteLLM.
    pub fn find(name: &str) -> Option<&'static Self> {
        PRESETS.iter().find(|preset| preset.id == name || preset.litellm_name == Some(name))
    }

    /// Finds the public service that operates `host`.
    pub fn for_host(host: &str) -> Option<&'static Self> {
        let host = host.trim_end_matches('.');
        PRESETS.iter().find(|preset| match preset.address {
            Address::Hosted(url, others) => url.split('/').nth(2) == Some(host) || others.contains(&host),
            Address::Workspace { .. } | Address::Local(_) => false,
        })
    }

    /// Splits a model name such as `groq/openai/gpt-oss-120b` into its preset and the provider's name for the model.
    pub fn split_model_name(name: &str) -> Option<(&'static Self, &str)> {
        let (prefix, model) = name.split_once('/').filter(|(_, model)| !model.is_empty())?;
        Some((Self::find(prefix)?, model))
    }

    /// Finds the preset whose usual API key variable is `variable`.
    pub fn for_key_variable(variable: &str) -> Option<&'static Self> {
        PRESETS.iter().find(|preset| preset.key_variables.contains(&variable))
    }

    /// Returns the base URL, or `None` if each customer has a separate host.
    pub fn default_url(&self) -> Option<&'static str> {
        match self.address {
            Address::Hosted(url, _) | Address::Local(url) => Some(url),
            Address::Workspace { .. } => None,
        }
    }

    /// Returns the base URL to use if none is configured. `variable` reads an environment variable.
    pub fn base_url(&self, variable: &impl Fn(&str) -> Option<String>) -> Option<String> {
        let Address::Workspace { host_variable, path, .. } = self.address else {
            return self.default_url().map(str::to_owned);
        };
        let host = variable(host_variable)?;
        let host = host.trim();
        let mut url =
            Url::parse(&if host.contains("://") { host.to_owned() } else { format!("https://{host}") }).ok()?;
        url.set_path(path);
        url.set_query(None);
        url.set_fragment(None);
        Some(url.into())
    }

    /// Returns whether `base_url` may receive the key from one of [`Self::key_variables`].
    ///
    /// Anyone can own a workspace under a provider's domain, so only the workspace in the environment qualifies.
    pub fn is_own_url(&self, base_url: &str, variable: &impl Fn(&str) -> Option<String>) -> bool {
        let Some(url) = Url::parse(base_url).ok().filter(|url| url.scheme() == "https") else { return false };
        match self.address {
            Address::Hosted(..) => {
                url.port().is_none() && url.host_str().and_then(Self::for_host).is_some_and(|owner| owner.id == self.id)
            }
            Address::Workspace { .. } => {
                let own = self.base_url(variable).and_then(|own| Url::parse(&own).ok());
                own.is_some_and(|own| own.origin() == url.origin())
            }
            Address::Local(_) => false,
        }
    }

    /// Returns the key from the first of [`Self::key_variables`] that is set. The gateway removes such a key from a
    /// target that is not at the provider's own host.
    pub fn default_key(&self, variable: &impl Fn(&str) -> Option<String>) -> Option<Secret> {
        self.key_variables.iter().find(|name| variable(name).is_some()).map(|name| Secret::from_default_variable(name))
    }
}

/// Returns the value of one of this process's environment variables, or `None` if it is unset or empty.
pub fn process_variable(name: &str) -> Option<String> {
    Secret::new(format!("env:{name}")).reveal().ok()
}

impl Target {
    /// Returns the preset that the `provider` setting selects, or else the preset of the base URL's host.
    pub fn preset(&self) -> Option<&'static Preset> {
        Preset::find(&self.provider).or_else(|| Preset::for_host(Url::parse(&self.base_url).ok()?.host_str()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model_types::Family;

    #[test]
    fn each_name_host_and_variable_belongs_to_one_preset() {
        assert!(PRESETS.len() >= 25);
        for preset in PRESETS {
            let names = [preset.id].into_iter().chain(preset.litellm_name).map(Preset::find);
            let variables = preset.key_variables.iter().map(|name| Preset::for_key_variable(name));
            assert!(names.chain(variables).all(|found| found.unwrap().id == preset.id), "{}", preset.id);
            if let Address::Hosted(url, others) = preset.address {
                let urls = others.iter().map(|host| format!("https://{host}")).chain([url.to_owned()]);
                assert!(urls.into_iter().all(|url| preset.is_own_url(&url, &|_| None)), "{}", preset.id);
            }
            let prefix = format!("{}/", preset.id);
            let has_list_prices =
                crate::catalog::Catalog::built_in().prices().any(|(name, _)| name.starts_with(&prefix));
            assert_eq!(preset.prices == Prices::BuiltIn, has_list_prices, "{}", preset.id);
            assert!(preset.prices == Prices::Manual || preset.litellm_name.is_some(), "{}", preset.id);
        }
    }

    #[test]
    fn the_provider_that_defines_an_api_format_has_a_matching_preset() {
        for vendor in Family::ALL.map(Family::vendor) {
            let preset = Preset::find(vendor.name).unwrap();
            let (host, version) = vendor.host;
            assert_eq!(preset.default_url().unwrap(), format!("https://{host}{version}"));
            assert_eq!((preset.dialect.name(), preset.key_variables[0]), (vendor.name, vendor.key_variable));
        }
    }

    #[test]
    fn a_key_variable_is_for_the_providers_own_https_host_only() {
        let workspace = |_: &str| Some("https://ours.cloud.databricks.com/?o=1".to_owned());
        for (id, url, expected) in [
            ("groq", "https://API.groq.com:443/other/v1", true),
            ("groq", "http://api.groq.com/openai/v1", false),
            ("groq", "https://api.groq.com:8443/openai/v1", false),
            ("groq", "https://api.groq.com.example.com/v1", false),
            ("groq", "https://api.groq.com@example.com/v1", false),
            ("groq", "https://example.com/api.groq.com", false),
            ("groq", "https://api.x.ai/v1", false),
            ("databricks", "https://ours.cloud.databricks.com/serving-endpoints", true),
            ("databricks", "https://theirs.cloud.databricks.com/serving-endpoints", false),
        ] {
            assert_eq!(Preset::find(id).unwrap().is_own_url(url, &workspace), expected, "{url}");
        }
    }
}
