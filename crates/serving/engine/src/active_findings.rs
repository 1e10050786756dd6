//! What is wrong, as a node last saw it: since when, and logged once.

use ledger::model::Scope;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use store::written::word;

/// Something that an operator should know of.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// What it is, without names: as in `/health` and in metrics.
    pub kind: String,
    /// `critical` while requests fail for it, else `warning`.
    pub severity: String,
    /// Since when, as far as this node saw.
    pub since: String,
    /// What is wrong.
    pub what: String,
    /// Whom it hits.
    pub hits: String,
    /// What to do, or to type.
    pub next: String,
    /// What it is about, where its kind alone does not say that: a target, a scope, a node.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub about: String,
    /// This node knows of it from the ledger alone, and not why.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_hearsay: bool,
    /// Whose name stands as `{}` in the texts.
    #[serde(skip)]
    pub of: Option<Scope>,
}

impl Finding {
    /// The worst first, and why the group is apart before that it is; then the oldest.
    pub fn rank(&self) -> (&str, bool, &str) {
        (&self.severity, ["not_ready", "no_majority"].contains(&&*self.kind), &self.since)
    }
}

/// The findings that stand. One that was logged goes on under its kind and what it is about.
#[derive(Debug, Default)]
pub struct KnownFindings(Mutex<BTreeMap<(String, String), (u64, Finding)>>);

impl KnownFindings {
    /// Takes in what is wrong now, each with what it is about, and logs what began and what is over.
    pub fn update(&self, found: Vec<(String, Finding)>, wall_us: u64) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut before = std::mem::take(&mut *known);
        for (about, mut finding) in found {
            let place = (finding.kind.clone(), about);
            // Several keys of a team find the same of it.
            if known.contains_key(&place) {
                continue;
            }
            let since = before.remove(&place).map_or_else(
                || {
                    let Finding { kind, what, next, .. } = &finding;
                    let next = next.replace("{}", &word(&place.1));
                    tracing::warn!(finding = %kind, about = %place.1, next, "{}", what.replace("{}", &place.1));
                    wall_us
                },
                |(since, _)| since,
            );
            finding.since = store::written::moment(since);
            known.insert(place, (since, finding));
        }
        for (kind, about) in before.into_keys() {
            tracing::info!(finding = %kind, %about, "it is over");
        }
    }

    /// The worst first, then the oldest.
    pub fn all(&self) -> Vec<Finding> {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut all: Vec<&(u64, Finding)> = known.values().collect();
        all.sort_by(|(since, a), (other, b)| (&a.severity, since).cmp(&(&b.severity, other)));
        all.into_iter().map(|(_, finding)| finding.clone()).collect()
    }

    /// All, each with what it is about.
    pub fn table(&self) -> Vec<(String, Finding)> {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.iter().map(|((_, about), (_, finding))| (about.clone(), finding.clone())).collect()
    }

    /// Their kinds, without names.
    pub fn kinds(&self) -> Vec<String> {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut kinds: Vec<String> = known.keys().map(|(kind, _)| kind.clone()).collect();
        kinds.dedup();
        kinds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_goes_on_keeps_its_beginning_and_the_worst_comes_first() {
        let finding = |kind: &str, severity: &str| Finding {
            kind: kind.to_owned(),
            severity: severity.to_owned(),
            ..Finding::default()
        };
        let (slow, down) = (finding("provider_slow", "warning"), finding("database_down", "critical"));
        let known = KnownFindings::default();
        known.update(vec![("a".to_owned(), slow.clone())], 1_000_000);
        let twice = slow.clone();
        known.update(vec![("a".to_owned(), slow), ("a".to_owned(), twice), (String::new(), down)], 9_000_000);
        let all: Vec<_> = known.all().into_iter().map(|finding| (finding.kind, finding.since)).collect();
        let at = |second: u8| format!("1970-01-01T00:00:0{second}Z");
        assert_eq!(all, [("database_down".to_owned(), at(9)), ("provider_slow".to_owned(), at(1))]);
        known.update(Vec::new(), 10_000_000);
        assert!(known.kinds().is_empty());
    }
}
