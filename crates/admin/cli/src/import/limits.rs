//! Converts LiteLLM's rate limits and budgets to the gateway's limits.

use super::input::Input;
use super::report::ImportReport;
use admin_api::LimitsUpdate;
use base::format::money;
use std::collections::BTreeMap;

const HOUR_S: u64 = 3_600;
const DAY_S: u64 = 24 * HOUR_S;

/// The gateway's budgets that reset, as `(field, name, length in seconds)`, shortest first.
const PERIODS: [(&str, &str, u64); 4] = [
    ("budget_hour_nano_usd", "hour", HOUR_S),
    ("budget_day_nano_usd", "day", DAY_S),
    ("budget_week_nano_usd", "week", 7 * DAY_S),
    ("budget_nano_usd", "month", 30 * DAY_S),
];
pub(super) const LIFETIME_BUDGET: &str = "budget_total_nano_usd";

/// The rate limit columns that LiteLLM's tables share, each with the gateway's limit.
const RATE_LIMITS: [(&str, &str); 4] = [
    ("rpm_limit", "rpm"),
    ("tpm_limit", "tpm"),
    ("tpd_limit", "tokens_per_day"),
    ("max_parallel_requests", "concurrency"),
];

/// The gateway budget that replaces a LiteLLM `budget_duration`.
#[derive(Clone, Copy, Debug, PartialEq)]
struct BudgetPeriod {
    field: &'static str,
    name: &'static str,
    /// The factor that keeps the average spend the same. `None` if the budget resets at the same times as in LiteLLM.
    factor: Option<f64>,
}

impl BudgetPeriod {
    /// Source: litellm 1.108, `get_next_standardized_reset_time`.
    fn parse(duration: Option<&str>) -> Self {
        let Some(duration) = duration else { return Self { field: LIFETIME_BUDGET, name: "lifetime", factor: None } };
        let duration = match duration.trim().to_lowercase().as_str() {
            "hourly" => "1h",
            "weekly" => "7d",
            "monthly" => "30d",
            _ => duration,
        };
        let unit = duration.trim_start_matches(|c: char| c.is_ascii_digit());
        let count = duration[..duration.len() - unit.len()].parse::<u32>().map_or(0, u64::from);
        let seconds = match (count, unit.split(|c: char| !c.is_ascii_lowercase()).next()) {
            (1.., Some("s")) => count,
            (1.., Some("m")) => count * 60,
            (1..24, Some("h")) => count * HOUR_S,
            (1.., Some("d")) => count * DAY_S,
            (1.., Some("w")) => count * 7 * DAY_S,
            (1.., Some("mo")) => count * 30 * DAY_S,
            // LiteLLM resets a budget every day if its duration is unknown, or is 24 hours or more in hours.
            _ => DAY_S,
        };
        // 31 days are closer to a month than the 30 days that LiteLLM treats as one.
        let (field, name, length) = PERIODS.into_iter().find(|period| period.2 >= seconds).unwrap_or(PERIODS[3]);
        let factor = if seconds == 31 * DAY_S { 1.0 } else { length as f64 / seconds as f64 };
        Self { field, name, factor: (length != seconds).then_some(factor) }
    }
}

/// The spend that LiteLLM has counted against one budget.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Spend<'a> {
    pub(super) usd: f64,
    /// The end of the budget period, as LiteLLM stores it.
    pub(super) reset_at: Option<&'a str>,
}

impl<'a> Spend<'a> {
    /// Reads the `spend` column of `row`, and the end of the period from the row `budget`.
    pub(super) fn read(row: Input<'a>, budget: Input<'a>) -> Self {
        Self { usd: row.get("spend").number().unwrap_or(0.0), reset_at: budget.get("budget_reset_at").text() }
    }
}

/// The limits of a LiteLLM team, user, key or shared budget.
#[derive(Clone, Debug, Default)]
pub(super) struct RowLimits {
    /// The value of each limit, by its name in the admin API.
    pub(super) values: BTreeMap<&'static str, u64>,
    /// The label of the current period and its spend in nano-USD, by budget name.
    pub(super) spend: BTreeMap<&'static str, (String, u64)>,
    /// Whether a rate limit is 0. LiteLLM then rejects all requests, but the gateway would treat it as unlimited.
    pub(super) is_blocked: bool,
}

impl RowLimits {
    /// Adds the rate limits and the budget of a row. If a limit is already set, the lower value applies.
    pub(super) fn add_row(&mut self, row: Input<'_>, spend: Spend<'_>, subject: &str, report: &mut ImportReport) {
        for (column, name) in RATE_LIMITS {
            match row.get(column).number().map(|limit| limit as u64) {
                None => {}
                Some(0) => {
                    report.add_approximate(subject, column, "A limit of 0 allows no requests. Imported as suspended");
                    self.is_blocked = true;
                }
                Some(limit) => {
                    report.add_exact(subject, column, name);
                    self.tighten(name, limit);
                }
            }
        }
        self.add_budget(row, spend, subject, report);
    }

    /// Adds the budget that the members `max_budget` and `budget_duration` of `row` describe.
    pub(super) fn add_budget(&mut self, row: Input<'_>, spend: Spend<'_>, subject: &str, report: &mut ImportReport) {
        let period = BudgetPeriod::parse(row.get("budget_duration").text());
        let Some(usd) = row.get("max_budget").number() else { return };
        let factor = period.factor.unwrap_or(1.0);
        let budget = to_nano_usd(usd * factor);
        if period.factor.is_some() {
            let note = format!("Imported as {} per {}, which is the same on average", money(budget), period.name);
            report.add_approximate(subject, "budget_duration", note);
        } else {
            report.add_exact(subject, "max_budget", period.field);
        }
        if !self.tighten(period.field, budget) {
            return;
        }
        // LiteLLM resets the spend some time after the period has ended, or never if it is no longer running.
        let reset_us = spend.reset_at.and_then(|time| crate::output::parse_timestamp_us(&utc_timestamp(time)));
        let has_ended = period.field != LIFETIME_BUDGET && reset_us.is_some_and(|us| us <= base::clock::wall_us());
        self.spend.remove(period.field);
        if spend.usd > 0.0 && !has_ended {
            let label = spend.reset_at.unwrap_or_default().to_owned();
            self.spend.insert(period.field, (label, to_nano_usd(spend.usd * factor.min(1.0))));
        }
    }

    /// Sets the limit `name`, unless it is already as low. Returns whether it was set.
    pub(super) fn tighten(&mut self, name: &'static str, value: u64) -> bool {
        let is_lower = self.values.get(name).is_none_or(|known| value < *known);
        if is_lower {
            self.values.insert(name, value);
        }
        is_lower
    }

    /// Returns whether any of the limits resets at a time that depends on the time zone.
    pub(super) fn depends_on_time_zone(&self) -> bool {
        PERIODS.iter().any(|(field, ..)| self.values.contains_key(field))
    }

    pub(super) fn to_update(&self) -> LimitsUpdate {
        // LiteLLM allows a whole minute's requests in one burst.
        LimitsUpdate::from_fn(|name| self.values.get(if name == "burst_requests" { "rpm" } else { name }).copied())
    }
}

pub(super) fn to_nano_usd(usd: f64) -> u64 {
    // A budget of 0 means unlimited in the gateway, but allows no spend in LiteLLM.
    ((usd * 1e9).round() as u64).max(1)
}

/// Adds the UTC designator to a LiteLLM database timestamp, which is in UTC but has no zone.
pub(super) fn utc_timestamp(text: &str) -> String {
    if text.parse::<jiff::Timestamp>().is_ok() { text.to_owned() } else { format!("{text}Z") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_duration_maps_to_a_budget_that_resets() {
        for (duration, name, factor) in [
            ("1h", "hour", None),
            ("60m", "hour", None),
            ("30m", "hour", Some(2.0)),
            ("6h", "day", Some(4.0)),
            ("daily", "day", None),
            ("48h", "day", None),
            ("1y", "day", None),
            ("Weekly", "week", None),
            ("1w", "week", None),
            ("15d", "month", Some(2.0)),
            ("1mo", "month", None),
            ("31d", "month", Some(1.0)),
            ("60d", "month", Some(0.5)),
        ] {
            let period = BudgetPeriod::parse(Some(duration));
            assert_eq!((period.name, period.factor), (name, factor), "{duration}");
            assert!(admin_api::Limits::NAMES.contains(&period.field));
        }
    }
}
