//! Records the outcome for each LiteLLM setting: imported exactly, imported approximately, left for manual work, or
//! skipped.

use crate::output::{sanitize, table};
use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ImportStatus {
    ByHand,
    Near,
    LeftOut,
    Exact,
}

impl ImportStatus {
    fn label(self) -> &'static str {
        match self {
            Self::ByHand => "manual",
            Self::Near => "approximate",
            Self::LeftOut => "skipped",
            Self::Exact => "exact",
        }
    }
}

/// The result of importing one LiteLLM setting: whether it was imported exactly, imported approximately, left for
/// manual work or skipped.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct FieldOutcome {
    fate: ImportStatus,
    /// The LiteLLM object that the setting belongs to, e.g. `key support-bot`.
    of: String,
    field: String,
    /// The counterpart of the LiteLLM setting in this gateway: the name of the gateway setting, or a note that explains
    /// the difference or what the user must do.
    here: String,
    /// Whether the setting is a restriction that the gateway cannot enforce.
    #[serde(skip)]
    is_unenforced: bool,
}

/// The report of a LiteLLM import, which records how each setting was handled.
#[derive(Debug, Default, Serialize)]
#[serde(transparent)]
pub(super) struct ImportReport(Vec<FieldOutcome>);

impl ImportReport {
    fn add(&mut self, status: ImportStatus, subject: &str, field: &str, note: impl Into<String>) {
        let [of, field] = [subject, field].map(str::to_owned);
        self.0.push(FieldOutcome { fate: status, of, field, here: note.into(), is_unenforced: false });
    }

    pub(super) fn add_exact(&mut self, subject: &str, field: &str, note: impl Into<String>) {
        self.add(ImportStatus::Exact, subject, field, note);
    }

    pub(super) fn add_approximate(&mut self, subject: &str, field: &str, note: impl Into<String>) {
        self.add(ImportStatus::Near, subject, field, note);
    }

    pub(super) fn add_manual(&mut self, subject: &str, field: &str, note: impl Into<String>) {
        self.add(ImportStatus::ByHand, subject, field, note);
    }

    pub(super) fn add_skipped(&mut self, subject: &str, field: &str, note: impl Into<String>) {
        self.add(ImportStatus::LeftOut, subject, field, note);
    }

    /// Records a restriction that the gateway cannot enforce. `step` tells the user how to replace it.
    pub(super) fn add_unenforced(&mut self, subject: &str, field: &str, step: &str) {
        let result = match subject.split(' ').next() {
            Some("key" | "user" | "team" | "organization") => "Imported as suspended",
            _ => "Not imported",
        };
        let here = format!("{result}, because the gateway cannot enforce this restriction. {step}");
        let [of, field] = [subject, field].map(str::to_owned);
        self.0.push(FieldOutcome { fate: ImportStatus::ByHand, of, field, here, is_unenforced: true });
    }

    /// Returns the subject and the setting of each restriction that the gateway cannot enforce.
    pub(super) fn unenforced(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().filter(|one| one.is_unenforced).map(|one| (one.of.as_str(), one.field.as_str()))
    }

    /// Formats the report as a table of the settings that were not imported exactly, followed by the number of settings
    /// with each status. Identical outcomes share one row, unless each needs a decision.
    pub(super) fn render(&self) -> String {
        let count = |status| self.0.iter().filter(|one| one.fate == status).count();
        let mut others: Vec<&FieldOutcome> = self.0.iter().filter(|one| one.fate != ImportStatus::Exact).collect();
        others.sort();
        others.dedup();
        let mut rows: Vec<[String; 4]> = Vec::new();
        let mut known = std::collections::BTreeMap::new();
        for one in others {
            let own_row = one.is_unenforced.then_some(&one.of);
            let index = *known.entry((one.fate, &one.field, &one.here, own_row)).or_insert_with(|| {
                rows.push([one.fate.label().to_owned(), String::new(), one.field.clone(), one.here.clone()]);
                rows.len() - 1
            });
            let names = &mut rows[index][1];
            match names.matches(", ").count() {
                _ if names.is_empty() => names.push_str(&one.of),
                0..3 => names.push_str(&format!(", {}", one.of)),
                3 => names.push_str(", ..."),
                _ => {}
            }
        }
        let statuses = [ImportStatus::Exact, ImportStatus::Near, ImportStatus::ByHand, ImportStatus::LeftOut];
        let sums: Vec<String> =
            statuses.into_iter().map(|status| format!("{} {}", count(status), status.label())).collect();
        let sums = format!("Settings: {}", sums.join(", "));
        if rows.is_empty() {
            sums
        } else {
            let rows = rows.into_iter().map(|row| row.map(|cell| sanitize(&cell)));
            format!("{}\n\n{sums}", table(&["RESULT", "APPLIES TO", "LITELLM SETTING", "NOTES"], rows))
        }
    }
}
