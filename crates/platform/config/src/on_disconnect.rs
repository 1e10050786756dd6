//! A target's behavior and billing when the gateway closes a running request.

use crate::presets::Address;
use crate::{Auth, Dialect, Location, Target};
use model_types::rules::providers;
use reqwest::Url;
use serde::{Deserialize, Serialize};

/// The behavior of a target whose connection is closed during a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnDisconnect {
    /// The provider determines the behavior. An unknown server counts as self-hosted unless its model has a price.
    #[default]
    Auto,
    /// The operator runs the server, so closing the connection frees it and causes no bill.
    SelfHosted,
    /// The provider stops generating, and bills what it has generated.
    Stops,
    /// The provider generates and bills the whole response, or its behavior is unknown.
    Continues,
}

impl OnDisconnect {
    /// Returns whether a provider is known to bill for the target's requests.
    pub fn is_hosted(self) -> bool {
        matches!(self, Self::Stops | Self::Continues)
    }

    /// Returns the behavior of `target`, which is `Auto` only for an unknown server. A private address proves nothing,
    /// because it can belong to a proxy in front of a provider.
    pub fn resolve(target: &Target) -> Self {
        let preset = target.preset();
        let cloud = || Location::cloud_for_host(Url::parse(&target.base_url).ok()?.host_str()?);
        match preset {
            _ if target.on_disconnect != Self::Auto => target.on_disconnect,
            _ if target.dialect == Dialect::Loopback => Self::SelfHosted,
            Some(preset) if matches!(preset.address, Address::Local(_)) => Self::SelfHosted,
            Some(preset) if providers().get(preset.id).is_some_and(|rules| rules.stops_on_disconnect) => Self::Stops,
            Some(_) => Self::Continues,
            None => match cloud().unwrap_or(target.auth) {
                Auth::Key => Self::Auto,
                Auth::Azure => Self::Stops,
                Auth::Aws | Auth::Google => Self::Continues,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::presets::Preset;

    #[test]
    fn the_provider_or_the_operator_decides_and_an_address_does_not() {
        use OnDisconnect::*;
        assert!(providers().keys().all(|id| Preset::find(id).is_some()));
        for (provider, base_url, setting, has_replicas, expected) in [
            ("", "https://api.openai.com/v1", Auto, false, Stops),
            ("openai", "http://10.0.0.5/v1", Auto, false, Stops),
            ("", "https://api.groq.com/openai/v1", Auto, false, Continues),
            ("", "https://acme.openai.azure.com/openai/v1", Auto, false, Stops),
            ("", "https://bedrock-runtime.us-east-1.amazonaws.com", Auto, false, Continues),
            ("vllm", "https://gpu.example.com/v1", Auto, false, SelfHosted),
            ("", "http://127.0.0.1:8000/v1", Auto, true, SelfHosted),
            ("", "http://127.0.0.1:8000/v1", Auto, false, Auto),
            ("ollama", "http://127.0.0.1:11434/v1", Continues, true, Continues),
        ] {
            let provider = provider.to_owned();
            let base_url = base_url.to_owned();
            let mut pool = crate::Pool { provider, base_url, on_disconnect: setting, ..Default::default() };
            if has_replicas {
                pool.replicas.find = crate::ReplicaDiscovery::List;
            }
            let target = &pool.targets("m")[0];
            assert_eq!(OnDisconnect::resolve(target), expected, "{target:?}");
        }
    }
}
