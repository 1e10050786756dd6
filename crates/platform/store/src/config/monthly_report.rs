//! `[monthly_report]`: the report of the month before, which comes by itself.

use super::{Problem, Secret};
use serde::{Deserialize, Serialize};

/// Where the report goes, and what it has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct MonthlyReport {
    /// The folder that gets its files; empty for none.
    pub folder: String,
    /// The webhook that gets it; empty for none.
    pub url: Secret,
    /// What its rows are by.
    pub by: Vec<String>,
    /// The day of the next month from which on it is made.
    pub day: u64,
    /// Whether the month is closed with it.
    pub close: bool,
}

impl Default for MonthlyReport {
    fn default() -> Self {
        Self {
            folder: String::new(),
            url: Secret::default(),
            by: ["team", "tag", "model"].map(str::to_owned).into(),
            day: 1,
            close: false,
        }
    }
}

impl MonthlyReport {
    pub(super) fn check(&self, found: &mut Vec<Problem>) {
        const BY: [&str; 7] = ["key", "user", "team", "model", "provider", "tag", "day"];
        if self.by.is_empty() || self.by.iter().any(|by| !BY.contains(&by.as_str())) {
            found.push(Problem::new("monthly_report.by", format!("must be some of {}", BY.join(", "))));
        }
        if !(1..=28).contains(&self.day) {
            found.push(Problem::new("monthly_report.day", "must be from 1 to 28"));
        }
    }
}
