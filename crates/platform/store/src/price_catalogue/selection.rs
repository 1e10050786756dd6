//! Which models of a catalogue a gateway needs.

use super::{Catalogue, Entry};
use crate::prices::Price;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

/// A model, by its name or pattern.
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

/// What the gateway gets, and what people read.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// By model.
    pub prices: BTreeMap<String, Price>,
    /// Served models that the catalogue does not know.
    pub not_found: BTreeSet<String>,
    /// Those that it has at no cost, which may mean that it is not known.
    pub at_nothing: BTreeSet<String>,
    /// Fields with prices that the gateway has no room for, and how many models have them.
    pub not_taken: BTreeMap<String, u64>,
}

impl Selection {
    /// Takes all that the catalogue has.
    ///
    /// # Errors
    /// Names the field that cannot be read.
    pub fn of_all(catalogue: &Catalogue<'_>) -> Result<Self, String> {
        let mut selection = Self::default();
        for name in catalogue.names() {
            if let Some(entry) = catalogue.entry(name)? {
                selection.add(name, entry);
            }
        }
        Ok(selection)
    }

    /// Takes what is served.
    ///
    /// # Errors
    /// Names the field that cannot be read.
    pub fn of_served(catalogue: &Catalogue<'_>, served: &[ServedModel]) -> Result<Self, String> {
        let mut selection = Self::default();
        let own: BTreeSet<&str> = served.iter().map(|served| served.model.as_str()).collect();
        for served in served {
            let is_fixed = |upstream: &Upstream| upstream.model.as_ref().is_some_and(|model| !model.contains('*'));
            let is_one = !served.model.contains('*') || served.upstreams.iter().any(is_fixed);
            let found = match is_one {
                true => selection.add_dearest(catalogue, served)?,
                false => selection.add_fitting(catalogue, served, &own)?,
            };
            if !found {
                selection.not_found.insert(served.model.clone());
            }
        }
        Ok(selection)
    }

    /// Takes all models whose names fit a pattern, but those that are served by a name of their own.
    fn add_fitting(
        &mut self,
        catalogue: &Catalogue<'_>,
        served: &ServedModel,
        own: &BTreeSet<&str>,
    ) -> Result<bool, String> {
        let (head, tail) = served.model.split_once('*').unwrap_or((&served.model, ""));
        let prefixes: Vec<String> = served.upstreams.iter().flat_map(Upstream::prefixes).collect();
        // The provider's names can lack the pattern's prefix, as with `openai/*`. Each price is stored under the name that clients use.
        let at_provider = served.upstreams.iter().filter_map(|upstream| upstream.model.as_deref());
        let without_provider = served.model.split_once('/').map(|(_, rest)| rest);
        let patterns = at_provider.chain(without_provider).chain([served.model.as_str()]);
        let patterns: Vec<_> = patterns.filter_map(|pattern| pattern.split_once('*')).collect();
        let mut names: BTreeMap<String, &str> = BTreeMap::new();
        for key in catalogue.names() {
            let without = prefixes.iter().find_map(|prefix| key.strip_prefix(prefix.as_str())?.strip_prefix('/'));
            for (before, behind) in &patterns {
                // Another provider's model has that provider's name in front.
                let name = without.or((!key.contains('/') || before.contains('/')).then_some(key));
                if let Some(within) = name.and_then(|name| name.strip_prefix(before)?.strip_suffix(behind)) {
                    let key_now = names.entry(format!("{head}{within}{tail}")).or_insert(key);
                    if without.is_some() {
                        *key_now = key;
                    }
                }
            }
        }
        let mut found = false;
        for (name, key) in names.into_iter().filter(|(name, _)| !own.contains(name.as_str())) {
            if let Some(entry) = catalogue.entry(key)? {
                self.add(&name, entry);
                found = true;
            }
        }
        Ok(found)
    }

    /// Takes the price of the model that answers; of several the dearest, since a budget has to bear it. Targets in clouds and regions get their own
    /// beside it.
    fn add_dearest(&mut self, catalogue: &Catalogue<'_>, served: &ServedModel) -> Result<bool, String> {
        let mut dearest: Option<Entry> = None;
        for upstream in &served.upstreams {
            // Where it has a name of its own, as deployments have, the one that it is served by may say which model it is.
            let names = upstream.model.iter().chain([&served.model]);
            for key in upstream.in_catalogue.iter().cloned().chain(names.flat_map(|name| upstream.keys(name))) {
                if let Some(entry) = catalogue.entry(&key)? {
                    if let Some(name) = upstream.priced_as.as_ref().filter(|_| entry.price.is_known()) {
                        self.prices.insert(name.clone(), entry.price.clone());
                    }
                    let cost = |entry: &Entry| entry.price.spend(1_000, 1_000).cost_nano_usd;
                    if dearest.as_ref().is_none_or(|dearest| cost(dearest) < cost(&entry)) {
                        dearest = Some(entry);
                    }
                    break;
                }
            }
        }
        let found = dearest.is_some();
        dearest.into_iter().for_each(|entry| self.add(&served.model, entry));
        Ok(found)
    }

    fn add(&mut self, model: &str, entry: Entry) {
        if !entry.price.is_known() {
            self.at_nothing.insert(model.to_owned());
            return;
        }
        for field in entry.unknown {
            *self.not_taken.entry(field).or_default() += 1;
        }
        self.prices.insert(model.to_owned(), entry.price);
    }
}

impl Upstream {
    /// The names that a model of its may have in the catalogue, the best first.
    fn keys(&self, name: &str) -> Vec<String> {
        let own = self.prefixes().into_iter().map(|prefix| format!("{prefix}/{name}"));
        own.chain([name.to_owned()]).collect()
    }

    /// What may stand in front of its models' names in the catalogue, which knows providers by names of its own.
    fn prefixes(&self) -> Vec<String> {
        let known = [
            ("generativelanguage.googleapis.com", "gemini"),
            ("aiplatform.googleapis.com", "vertex_ai"),
            (".x.ai", "xai"),
        ];
        if let Some((_, prefix)) = known.iter().find(|(host, _)| self.host.ends_with(host)) {
            return vec![(*prefix).to_owned()];
        }
        // As in `api.groq.com` and `NAME.openai.azure.com`: the provider stands in front of the last word.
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
