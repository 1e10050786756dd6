//! Tracks a node's active issues and the time at which each started. Each issue is logged once.

use ledger::model::Scope;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use store::format::shell_quote;

/// An issue that needs an operator's attention.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The type of the issue, as shown in `/health` and in metrics. It contains no resource names.
    pub kind: String,
    /// The severity: `critical` while the issue causes requests to fail, and `warning` otherwise.
    pub severity: String,
    /// The time at which this node first observed the issue.
    pub since: String,
    /// The description of the problem.
    pub what: String,
    /// A description of the users or requests that the issue affects.
    pub hits: String,
    /// The recommended next step for the operator, such as a command to run.
    pub next: String,
    /// The affected target, scope or node, if `kind` alone does not identify it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub about: String,
    /// Whether the node observed only the effect in the shared cluster state, and not its cause. A report from
    /// a node that observed the cause directly takes precedence.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_hearsay: bool,
    /// The key, user or team that the issue is about. Its name replaces the `{}` placeholder in the text fields.
    #[serde(skip)]
    pub of: Option<Scope>,
}

/// A node's active operational issues, each stored with its start time. Issues are keyed by kind and subject (e.g. the
/// affected target), so that an ongoing issue is recognized and logged only once.
#[derive(Debug, Default)]
pub struct ActiveFindings(Mutex<BTreeMap<(String, String), (u64, Finding)>>);

impl ActiveFindings {
    /// Replaces the active issues with `found`, which pairs each issue with the name of the affected object. Logs the
    /// issues that are new or resolved.
    pub fn update(&self, found: Vec<(String, Finding)>, wall_us: u64) {
        let mut known = self.0.lock();
        let mut before = std::mem::take(&mut *known);
        for (about, mut finding) in found {
            let place = (finding.kind.clone(), about);
            // Several API keys of a team can report the same issue about that team.
            if known.contains_key(&place) {
                continue;
            }
            let since = before.remove(&place).map_or_else(
                || {
                    let Finding { kind, what, next, .. } = &finding;
                    let next = next.replace("{}", &shell_quote(&place.1));
                    tracing::warn!(finding = %kind, about = %place.1, next, "{}", what.replace("{}", &place.1));
                    wall_us
                },
                |(since, _)| since,
            );
            finding.since = store::format::rfc3339(since);
            known.insert(place, (since, finding));
        }
        for (kind, about) in before.into_keys() {
            tracing::info!(finding = %kind, %about, "issue resolved");
        }
    }

    /// Returns all issues, sorted by severity and then by age, with the most severe and oldest first.
    pub fn all(&self) -> Vec<Finding> {
        let known = self.0.lock();
        let mut all: Vec<&(u64, Finding)> = known.values().collect();
        all.sort_by(|(since, a), (other, b)| (&a.severity, since).cmp(&(&b.severity, other)));
        all.into_iter().map(|(_, finding)| finding.clone()).collect()
    }

    /// Returns all active issues, each paired with the name of the object that it affects.
    pub fn with_subjects(&self) -> Vec<(String, Finding)> {
        let known = self.0.lock();
        known.iter().map(|((_, about), (_, finding))| (about.clone(), finding.clone())).collect()
    }

    /// Returns the kinds of the active issues, without resource names.
    pub fn kinds(&self) -> Vec<String> {
        let known = self.0.lock();
        let mut kinds: Vec<String> = known.keys().map(|(kind, _)| kind.clone()).collect();
        kinds.dedup();
        kinds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ongoing_finding_keeps_its_start_time_and_the_worst_comes_first() {
        let finding = |kind: &str, severity: &str| Finding {
            kind: kind.to_owned(),
            severity: severity.to_owned(),
            ..Finding::default()
        };
        let slow = finding("provider_slow", "warning");
        let down = finding("database_down", "critical");
        let known = ActiveFindings::default();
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
