//! Finds a target's model in the catalog. A list price applies only on the provider's own hosts.

use super::{Catalog, today};
use crate::presets::{Preset, Prices};
use crate::prices::Price;
use crate::{Auth, Location, Target};
use model_types::models::{ModelFacts, name_at_vendor};
use reqwest::Url;

/// The place in the catalog that describes a target's models. Unlike prices, the other facts also hold behind a proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// The prefixes of the models' names, such as `openai/`, most specific first.
    prefixes: Vec<String>,
    /// Whether customers choose their own names for models, as with Azure deployments. The upstream model name might
    /// then not appear in the catalog.
    has_deployments: bool,
}

impl Listing {
    /// Returns the listing of a target's provider, which is empty for an unknown server.
    pub fn for_target(target: &Target) -> Self {
        let of_seller = Seller::for_target(target).map(|seller| seller.listing);
        of_seller.or_else(|| target.preset().map(Self::for_preset)).unwrap_or_default()
    }

    fn for_preset(preset: &Preset) -> Self {
        Self { prefixes: vec![format!("{}/", preset.id)], has_deployments: false }
    }

    /// Returns the names under which the catalog can list the model that the provider calls `upstream_model`, best
    /// match first. For custom deployment names, the last resort is `served_as`, the name that clients request.
    pub fn names<'a>(&'a self, upstream_model: &'a str, served_as: &'a str) -> impl Iterator<Item = String> + 'a {
        let names =
            [upstream_model, base_name(upstream_model)].into_iter().chain(self.has_deployments.then_some(served_as));
        names.flat_map(|name| self.prefixes.iter().map(move |prefix| [prefix, name].concat()))
    }

    /// Returns the facts about `model` at this provider, completed with those at the model's own vendor.
    pub fn facts(&self, model: &str) -> ModelFacts {
        let catalog = Catalog::current();
        let names = self.names(model, model).chain(name_at_vendor(model));
        names.filter_map(|name| catalog.get(&name)).fold(ModelFacts::default(), |facts, entry| facts.or(entry.facts))
    }
}

/// The provider or cloud that bills for a target's requests, and whose list prices therefore apply to the target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seller {
    listing: Listing,
    /// Whether the seller's host processes requests in only one region, as `eu.api.openai.com` does.
    pub is_regional: bool,
}

impl Seller {
    /// Returns the provider or cloud that operates the host in a target's base URL. Returns `None` for an unknown host,
    /// because list prices do not apply there even if its models have well-known names.
    pub fn for_target(target: &Target) -> Option<Self> {
        let url = Url::parse(&target.base_url).ok()?;
        let host = url.host_str()?.trim_end_matches('.');
        if let Some(preset) = Preset::for_host(host).filter(|preset| preset.prices == Prices::BuiltIn) {
            let is_regional =
                [".api.openai.com", ".eu.mistral.ai", ".us.mistral.ai"].iter().any(|end| host.ends_with(end));
            return Some(Self { listing: Listing::for_preset(preset), is_regional });
        }
        let cloud = Location::cloud_for_host(host)?;
        // A model that a customer deploys on Vertex AI is billed by machine hours.
        if url.path().contains("/endpoints/") && !url.path().contains("/endpoints/openapi") {
            return None;
        }
        let mut prefixes = target.location().names_in_catalogue("", host);
        prefixes.retain(|prefix| !prefix.is_empty());
        if cloud == Auth::Aws {
            prefixes.push("bedrock/".to_owned());
        }
        Some(Self { listing: Listing { prefixes, has_deployments: cloud == Auth::Azure }, is_regional: false })
    }

    /// Returns today's list price of a model. See [`Listing::names`].
    pub fn price(&self, upstream_model: &str, served_as: &str) -> Option<Price> {
        let catalog = Catalog::current();
        self.listing.names(upstream_model, served_as).find_map(|name| catalog.get(&name)?.prices.on(today()).cloned())
    }
}

/// Returns the plain model name for a price lookup. Removes any path or ARN prefix, a Vertex AI `@version` suffix, and
/// the owner suffix of a fine-tuned model.
pub(super) fn base_name(model: &str) -> &str {
    let name = model.rsplit('/').next().unwrap_or(model);
    let name = name.split('@').next().unwrap_or(name);
    let owner = name.strip_prefix("ft:").and_then(|rest| rest.find(':'));
    owner.map_or(name, |at| &name[.."ft:".len() + at])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Pool;

    fn input_price(base_url: &str, model: &str, served_as: &str) -> Option<u64> {
        let pool = Pool { base_url: base_url.to_owned(), ..Pool::default() };
        Some(Seller::for_target(&pool.targets("m")[0])?.price(model, served_as)?.input_nano_usd_per_1k)
    }

    #[test]
    fn list_prices_apply_at_the_providers_own_hosts_only() {
        let vertex = "https://aiplatform.googleapis.com/v1/projects/p/locations/global";
        for (base_url, model, expected) in [
            ("https://api.openai.com/v1", "gpt-5", Some(1_250_000)),
            ("https://API.openai.com./v1", "ft:gpt-4.1-2025-04-14:acme::id", Some(3_000_000)),
            ("https://api.openai.com/v1", "claude-opus-5", None),
            ("https://api.openai.com.example.com/v1", "gpt-5", None),
            ("http://127.0.0.1:8000/v1", "gpt-5", None),
            ("https://generativelanguage.googleapis.com/v1beta", "models/gemini-3.5-flash-lite", Some(300_000)),
            ("https://bedrock-runtime.us-east-1.amazonaws.com", "us.anthropic.claude-opus-5", Some(5_500_000)),
            (vertex, "claude-opus-5@default", Some(5_000_000)),
            (&format!("{vertex}/endpoints/4711"), "gemini-2.5-pro", None),
            ("https://acme.openai.azure.com/openai/v1", "production", Some(2_000_000)),
            ("https://api.openai.com/v1", "production", None),
        ] {
            assert_eq!(input_price(base_url, model, "gpt-4.1"), expected, "{model} at {base_url}");
        }
    }
}
