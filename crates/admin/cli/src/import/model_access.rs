//! Works out which models a LiteLLM key can use.
//!
//! LiteLLM checks the key's own list, and also the list of its team or, for a key without a team, of its user. Source:
//! litellm 1.108, `proxy/auth/auth_checks.py`.

use super::input::Input;
use super::models::Models;
use super::report::ImportReport;
use admin_api::Patch;
use gateway_config::ModelPattern;
use std::collections::BTreeSet;

/// The entries of a list of models that remove its restriction.
const ALL_MODELS: [&str; 3] = ["all-proxy-models", "all-team-models", "*"];
/// The entry that denies a user all models outside their teams.
const NO_MODELS: &str = "no-default-models";

/// The names and wildcard patterns of the models that a key, user or team can use. `None` allows all models.
#[derive(Clone, Debug, Default)]
pub(super) struct ModelAccess(pub(super) Option<Vec<String>>);

impl ModelAccess {
    /// Reads a `models` column, and replaces each access group with its models.
    pub(super) fn read(list: Input<'_>, models: &Models) -> Self {
        let names = list.texts();
        if names.iter().any(|name| name == NO_MODELS) {
            return Self(Some(Vec::new()));
        }
        if names.is_empty() || names.iter().any(|name| ALL_MODELS.contains(&name.as_str())) {
            return Self(None);
        }
        Self::from_names(names.iter().flat_map(|name| match models.groups.get(name) {
            Some(members) => members.iter().collect(),
            None => vec![name],
        }))
    }

    fn from_names<'a>(names: impl Iterator<Item = &'a String>) -> Self {
        let mut seen = BTreeSet::new();
        Self(Some(names.filter(|name| seen.insert(*name)).cloned().collect()))
    }

    pub(super) fn allow(&mut self, name: &str) {
        if !self.allows(name)
            && let Some(names) = &mut self.0
        {
            names.push(name.to_owned());
        }
    }

    pub(super) fn allows(&self, model: &str) -> bool {
        self.0.as_ref().is_none_or(|names| names.iter().any(|name| ModelPattern::new(name).matches(model)))
    }

    /// Returns the list as the setting of a key or team.
    pub(super) fn to_setting(&self, subject: &str, report: &mut ImportReport) -> Patch<Vec<String>> {
        match &self.0 {
            None => {}
            // An empty list would allow all models.
            Some(names) if names.is_empty() => report.add_unenforced(subject, "models", "It allows no models"),
            Some(_) => report.add_exact(subject, "models", "Imported as the allowed models"),
        }
        Patch::set_if_some(self.0.clone().filter(|names| !names.is_empty()))
    }

    /// Returns the models that both lists allow.
    pub(super) fn intersect(&self, other: &Self) -> Self {
        let (Some(own), Some(others)) = (&self.0, &other.0) else {
            return Self(self.0.as_ref().or(other.0.as_ref()).cloned());
        };
        Self::from_names(covered(own, others).chain(covered(others, own)))
    }
}

/// Returns the entries of `names` that an entry of `allowed` covers.
fn covered<'a>(names: &'a [String], allowed: &'a [String]) -> impl Iterator<Item = &'a String> {
    let (patterns, exact): (BTreeSet<&String>, BTreeSet<&String>) = allowed.iter().partition(|name| name.contains('*'));
    names.iter().filter(move |name| {
        exact.contains(name) || patterns.iter().any(|pattern| ModelPattern::new(pattern).matches(name))
    })
}
