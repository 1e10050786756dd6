//! Records the outcome for each field of the other gateway: imported exactly, imported approximately, in need of manual
//! work, or skipped.

use crate::output::table;
use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Fate {
    ByHand,
    Near,
    LeftOut,
    Exact,
}

impl Fate {
    fn shown(self) -> &'static str {
        match self {
            Self::ByHand => "manual",
            Self::Near => "approximate",
            Self::LeftOut => "skipped",
            Self::Exact => "exact",
        }
    }
}

/// The import outcome of one field.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Verdict {
    fate: Fate,
    /// The owner of the field, e.g. `key support-bot`.
    of: String,
    field: String,
    /// The gateway's equivalent of the field, or the action to take.
    here: String,
}

/// The import outcomes of all fields.
#[derive(Debug, Default, Serialize)]
#[serde(transparent)]
pub(super) struct Verdicts(Vec<Verdict>);

impl Verdicts {
    fn add(&mut self, fate: Fate, of: &str, field: &str, here: impl Into<String>) {
        self.0.push(Verdict { fate, of: of.to_owned(), field: field.to_owned(), here: here.into() });
    }

    pub(super) fn exact(&mut self, of: &str, field: &str, here: impl Into<String>) {
        self.add(Fate::Exact, of, field, here);
    }

    pub(super) fn near(&mut self, of: &str, field: &str, here: impl Into<String>) {
        self.add(Fate::Near, of, field, here);
    }

    pub(super) fn by_hand(&mut self, of: &str, field: &str, here: impl Into<String>) {
        self.add(Fate::ByHand, of, field, here);
    }

    pub(super) fn left_out(&mut self, of: &str, field: &str, here: impl Into<String>) {
        self.add(Fate::LeftOut, of, field, here);
    }

    /// Formats a table of the fields that were not imported exactly, and counts those that were. Identical outcomes
    /// share one row.
    pub(super) fn shown(&self) -> String {
        let count = |fate| self.0.iter().filter(|one| one.fate == fate).count();
        let mut others: Vec<&Verdict> = self.0.iter().filter(|one| one.fate != Fate::Exact).collect();
        others.sort();
        let mut rows: Vec<[String; 4]> = Vec::new();
        let mut known = std::collections::BTreeMap::new();
        for one in others {
            let place = *known.entry((one.fate, &one.field, &one.here)).or_insert_with(|| {
                rows.push([one.fate.shown().to_owned(), String::new(), one.field.clone(), one.here.clone()]);
                rows.len() - 1
            });
            let names = &mut rows[place][1];
            match names.matches(", ").count() {
                _ if names.is_empty() => names.push_str(&one.of),
                0..3 => names.push_str(&format!(", {}", one.of)),
                3 => names.push_str(", ..."),
                _ => {}
            }
        }
        let fates = [Fate::Exact, Fate::Near, Fate::ByHand, Fate::LeftOut];
        let sums: Vec<String> = fates.into_iter().map(|fate| format!("{} {}", count(fate), fate.shown())).collect();
        let sums = format!("Settings: {}", sums.join(", "));
        if rows.is_empty() {
            sums
        } else {
            format!("{}\n\n{sums}", table(&["RESULT", "APPLIES TO", "LITELLM SETTING", "NOTES"], rows))
        }
    }
}
