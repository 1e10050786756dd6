//! Selects the catalog prices that a gateway needs.

use super::{Catalogue, CatalogueError, Entry};
use crate::presets::Preset;
use crate::prices::Price;
use model_types::ModelPattern;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

/// A model that the gateway serves, with its name or name pattern and its upstreams. Used to find the model's price in
/// the catalog.
#[derive(Clone, Debug, Deserialize)]
pub struct ServedModel {
    model: String,
    upstreams: Vec<Upstream>,
}

#[derive(Clone, Debug, Deserialize)]
struct Upstream {
    model: Option<String>,
    host: String,
    dialect: String,
    priced_as: Option<String>,
    #[serde(default)]
    in_catalogue: Vec<String>,
}

/// The prices selected for import from a price catalog, with the missing models and unsupported price fields to report
/// to the user.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// The selected prices by model.
    pub prices: BTreeMap<String, Price>,
    /// The served models that are missing from the catalog.
    pub not_found: BTreeSet<String>,
    /// The models that the catalog lists at zero cost, which may mean that their price is unknown.
    pub zero_priced: BTreeSet<String>,
    /// The price fields that the gateway does not support, with the number of models that use each field.
    pub unsupported_fields: BTreeMap<String, u64>,
}

impl Selection {
    /// Selects every model in the catalog.
    pub fn for_all(catalogue: &Catalogue<'_>) -> Result<Self, CatalogueError> {
        let mut selection = Self::default();
        for name in catalogue.names() {
            if let Some(entry) = catalogue.entry(name).map_err(CatalogueError::InvalidEntry)? {
                selection.add(name, entry);
            }
        }
        Ok(selection)
    }

    /// Selects the models that the gateway serves.
    pub fn for_served(catalogue: &Catalogue<'_>, served: &[ServedModel]) -> Result<Self, CatalogueError> {
        let mut selection = Self::default();
        let served_names: BTreeSet<&str> = served.iter().map(|served| served.model.as_str()).collect();
        for served in served {
            let is_fixed = |upstream: &Upstream| upstream.model.as_ref().is_some_and(|model| !model.contains('*'));
            let is_one = !served.model.contains('*') || served.upstreams.iter().any(is_fixed);
            let found = match is_one {
                true => selection.add_most_expensive(catalogue, served),
                false => selection.add_matching(catalogue, served, &served_names),
            };
            if !found.map_err(CatalogueError::InvalidEntry)? {
                selection.not_found.insert(served.model.clone());
            }
        }
        Ok(selection)
    }

    /// Adds the price of each catalog model that matches the wildcard pattern of `served`. Models in `served_names` are
    /// skipped, because they have their own configuration. Returns whether any price was found.
    fn add_matching(
        &mut self,
        catalogue: &Catalogue<'_>,
        served: &ServedModel,
        served_names: &BTreeSet<&str>,
    ) -> Result<bool, String> {
        let served_pattern = ModelPattern::new(&served.model);
        let prefixes: Vec<String> = served.upstreams.iter().flat_map(Upstream::prefixes).collect();
        // The provider's names can lack the pattern's prefix, as with `openai/*`. Each price is stored under the name that clients use.
        let at_provider = served.upstreams.iter().filter_map(|upstream| upstream.model.as_deref());
        let without_provider = served.model.split_once('/').map(|(_, rest)| rest);
        let patterns = at_provider.chain(without_provider).chain([served.model.as_str()]);
        let has_provider = |pattern: &str| pattern.split('*').next().is_some_and(|head| head.contains('/'));
        let patterns: Vec<_> = patterns.map(|text| (ModelPattern::new(text), has_provider(text))).collect();
        let mut names: BTreeMap<String, &str> = BTreeMap::new();
        for key in catalogue.names() {
            let without = prefixes.iter().find_map(|prefix| key.strip_prefix(prefix.as_str())?.strip_prefix('/'));
            for &(pattern, has_provider) in &patterns {
                // A model from another provider is prefixed with that provider's name.
                let name = without.or((!key.contains('/') || has_provider).then_some(key));
                if let Some(within) = name.and_then(|name| pattern.capture(name)) {
                    let key_now = names.entry(served_pattern.fill(within)).or_insert(key);
                    if without.is_some() {
                        *key_now = key;
                    }
                }
            }
        }
        let mut found = false;
        for (name, key) in names.into_iter().filter(|(name, _)| !served_names.contains(name.as_str())) {
            if let Some(entry) = catalogue.entry(key)? {
                self.add(&name, entry);
                found = true;
            }
        }
        Ok(found)
    }

    /// Selects the catalog price for the model in `served`, and returns whether a price was found. If the model has
    /// several upstreams, the highest price is used, because a budget must cover the worst case. A separate price is
    /// also added for each target in a specific cloud or region.
    fn add_most_expensive(&mut self, catalogue: &Catalogue<'_>, served: &ServedModel) -> Result<bool, String> {
        let mut most_expensive: Option<Entry> = None;
        for upstream in &served.upstreams {
            // If the upstream name is custom, as with deployments, the served name may identify the model.
            let names = upstream.model.iter().chain([&served.model]);
            for key in upstream.in_catalogue.iter().cloned().chain(names.flat_map(|name| upstream.catalogue_keys(name)))
            {
                if let Some(entry) = catalogue.entry(&key)? {
                    if let Some(name) = upstream.priced_as.as_ref().filter(|_| entry.price.is_known()) {
                        self.prices.insert(name.clone(), entry.price.clone());
                    }
                    let cost = |entry: &Entry| entry.price.spend_for_tokens(1_000, 1_000).cost_nano_usd;
                    if most_expensive.as_ref().is_none_or(|most_expensive| cost(most_expensive) < cost(&entry)) {
                        most_expensive = Some(entry);
                    }
                    break;
                }
            }
        }
        let found = most_expensive.is_some();
        most_expensive.into_iter().for_each(|entry| self.add(&served.model, entry));
        Ok(found)
    }

    fn add(&mut self, model: &str, entry: Entry) {
        if !entry.price.is_known() {
            self.zero_priced.insert(model.to_owned());
            return;
        }
        for field in entry.unknown {
            *self.unsupported_fields.entry(field).or_default() += 1;
        }
        self.prices.insert(model.to_owned(), entry.price);
    }
}

impl Upstream {
    /// Returns the keys under which the catalog might list the model `name` at this upstream, best match first.
    fn catalogue_keys(&self, name: &str) -> Vec<String> {
        let own = self.prefixes().into_iter().map(|prefix| format!("{prefix}/{name}"));
        own.chain([name.to_owned()]).collect()
    }

    /// Returns the provider prefixes under which LiteLLM's catalog might list this upstream's models, such as `groq`
    /// for `api.groq.com`. For a host without a preset, the prefixes are guessed from the host name.
    fn prefixes(&self) -> Vec<String> {
        if let Some(name) = Preset::for_host(&self.host).and_then(|preset| preset.litellm_name) {
            return vec![name.to_owned()];
        }
        let known = [("aiplatform.googleapis.com", "vertex_ai"), (".x.ai", "xai")];
        if let Some((_, prefix)) = known.iter().find(|(host, _)| self.host.ends_with(host)) {
            return vec![(*prefix).to_owned()];
        }
        // The provider's name precedes the top-level domain, as in `api.groq.com` and `NAME.openai.azure.com`.
        let words = self.host.rsplit('.').skip(1).filter(|word| !word.bytes().all(|byte| byte.is_ascii_digit()));
        let mut prefixes: Vec<String> = words.flat_map(|word| [word.to_owned(), format!("{word}_ai")]).collect();
        if self.dialect == "gemini" {
            prefixes.push("gemini".to_owned());
        }
        prefixes
    }
}

#[cfg(test)]
mod tests;
