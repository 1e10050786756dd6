//! Describes the changes that `gateway config` makes or lists.

use crate::output::{cell, sanitize, table, text_cell};
use admin_api::models::config::{ConfigChange, ConfigHistory};
use admin_api::models::config_plans::{PlanOutcome, PlanSummary, SettingChange};
use admin_shared::dollars::to_dollars;
use serde::Serialize;
use serde_json::Value;
use store::format::shell_quote;

/// The maximum number of new API keys that a warning lists by name.
const LISTED_KEYS_MAX: usize = 10;

/// The changes that `gateway config apply` or `rollback` made, or that `gateway config diff` or a dry run would make,
/// for display to the user.
#[derive(Debug, Serialize)]
pub(super) struct ChangeReport {
    version: u64,
    previous_version: u64,
    dry_run: bool,
    changes: Vec<ReportedChange>,
    /// The models and targets that have no provider API key because the export omitted it. `None` if this was not
    /// checked, e.g. in a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) missing_keys: Option<Vec<String>>,
    created_keys: Vec<String>,
    missing_word_lists: Vec<String>,
    notes: Vec<String>,
    drift: Vec<String>,
    /// The value for `--if-version`, which only a diff reports.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) reviewed_version: Option<String>,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum ReportedChange {
    ModelOrAlias(ConfigChange),
    Entry {
        kind: String,
        name: String,
        before: Value,
        after: Value,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        changed_secrets: Vec<String>,
    },
}

impl From<PlanOutcome> for ChangeReport {
    fn from(outcome: PlanOutcome) -> Self {
        let PlanOutcome { models, settings, previous_version, created_keys, missing_word_lists, notes, drift, .. } =
            outcome;
        let others = settings.into_iter().map(|SettingChange { section, name, before, after, changed_secrets }| {
            let kind = if section == "time_rules" { "rule by time" } else { section.trim_end_matches('s') };
            ReportedChange::Entry {
                kind: kind.to_owned(),
                name,
                before: before.into(),
                after: after.into(),
                changed_secrets,
            }
        });
        Self {
            version: models.version,
            previous_version,
            dry_run: models.dry_run,
            changes: models.changes.into_iter().map(ReportedChange::ModelOrAlias).chain(others).collect(),
            missing_keys: None,
            created_keys,
            missing_word_lists,
            notes,
            drift,
            reviewed_version: None,
        }
    }
}

impl ChangeReport {
    /// Returns whether the cluster already has all requested settings, and no drift.
    pub(super) fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.missing_word_lists.is_empty() && self.drift.is_empty()
    }

    /// Formats each change with the settings that differ.
    pub(super) fn render_changes(&self) -> String {
        self.changes.iter().flat_map(ReportedChange::lines).map(|line| line + "\n").collect()
    }

    /// Formats the drift, the warnings and the result.
    pub(super) fn render_result(&self) -> String {
        let mut warnings: Vec<String> = self.notes.iter().map(|note| sanitize(note)).collect();
        warnings.extend(self.missing_keys.iter().flatten().map(|owner| {
            format!(
                "the export omitted the provider API key for \"{owner}\", and this cluster has none for it. Set it \
                 with `gateway model target key set {}`.",
                shell_quote(owner)
            )
        }));
        warnings.extend(self.missing_word_lists.iter().map(|name| {
            format!(
                "guardrail \"{name}\" is skipped, because the export omitted its word list. Replace \"***\" in its \
                 `words` with the list, and apply the file again."
            )
        }));
        if !self.created_keys.is_empty() {
            let listed = self.created_keys[..self.created_keys.len().min(LISTED_KEYS_MAX)].join(", ");
            let more = if self.created_keys.len() > LISTED_KEYS_MAX { " and others" } else { "" };
            warnings.push(format!(
                "these new API keys need a secret: {listed}{more}. To get one, run `gateway key rotate NAME`. The \
                 secret of a revoked key with the same name stays invalid."
            ));
        }
        let result = match (self.changes.is_empty(), self.dry_run) {
            (true, _) => "No changes.".to_owned(),
            (false, true) => "\nNothing was changed. This is a preview.".to_owned(),
            (false, false) => format!(
                "\nApplied as version {}. To undo these changes, run `gateway config rollback {}`.",
                self.version, self.previous_version
            ),
        };
        let drift = self.drift.iter().map(|drift| format!("Drift: {}\n", sanitize(drift)));
        drift.chain(warnings.iter().map(|warning| format!("Warning: {warning}\n"))).chain([result]).collect()
    }
}

impl ReportedChange {
    fn lines(&self) -> Vec<String> {
        let (label, before, after) = match self {
            Self::ModelOrAlias(change) => (model_label(change), change.before.clone(), change.after.clone()),
            Self::Entry { kind, name, before, after, .. } => {
                // These types have other names in JSON.
                let kind = match kind.as_str() {
                    "rule by time" => "schedule",
                    "firewall" => "guardrail",
                    "firewall_setting" => "guardrail settings",
                    "model_limit" => "model limits",
                    other => other,
                };
                let label = format!("{kind} {} {}", text_cell(name.as_str()), change_verb(before, after));
                (label, to_dollars(before), to_dollars(after))
            }
        };
        let mut lines = vec![label];
        for (sign, side, other) in [('-', &before, &after), ('+', &after, &before)] {
            let settings = side.as_object().into_iter().flatten().filter(|(key, value)| other.get(key) != Some(value));
            lines.extend(settings.map(|(key, value)| format!("  {sign} {key} = {}", cell(value))));
        }
        if matches!(self, Self::ModelOrAlias(ConfigChange { other_key: Some(true), .. })) {
            lines.push("  provider API key changed".to_owned());
        }
        if let Self::Entry { changed_secrets, .. } = self {
            lines.extend(changed_secrets.iter().map(|key| format!("  {} changed (secret, not shown)", sanitize(key))));
        }
        lines
    }
}

/// Formats a table with one row for each version, followed by a line for each plan that is still running.
pub(super) fn render_history(history: &ConfigHistory, plans: &[PlanSummary]) -> String {
    let rows = history.history.iter().map(|entry| {
        let mut changes: Vec<String> = entry.changes.iter().map(model_label).collect();
        // If several plans started from the same version, the others were rejected before they changed anything.
        let candidates = plans.iter().filter(|plan| plan.previous_version + 1 == entry.version);
        if let Some(plan) = candidates.min_by_key(|plan| plan.status == "undone") {
            changes.extend(plan.changes.iter().map(|(section, count)| format!("{count} in {section}")));
            changes.push(format!("({}: {})", plan.kind, plan.status));
        }
        [entry.version.to_string(), text_cell(entry.at.as_str()), text_cell(entry.by.as_str()), changes.join(", ")]
    });
    let running = plans.iter().filter(|plan| !["applied", "undone"].contains(&plan.status.as_str()));
    let running =
        running.map(|plan| format!("\nThe {} that started at {} is still {}.", plan.kind, plan.at, plan.status));
    std::iter::once(table(&["VERSION", "TIME", "CHANGED BY", "CHANGES"], rows)).chain(running).collect()
}

fn model_label(change: &ConfigChange) -> String {
    let verb = change_verb(&change.before, &change.after);
    match change.alias.as_deref() {
        Some(alias) => format!("alias {} {verb}", text_cell(alias)),
        None => format!("{} {verb}", text_cell(change.model.as_deref())),
    }
}

fn change_verb(before: &Value, after: &Value) -> &'static str {
    match (before, after) {
        (Value::Null, _) => "added",
        (_, Value::Null) => "removed",
        _ => "changed",
    }
}
