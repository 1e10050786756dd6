//! One rule by time, as people write it. What its settings mean is in `time_rules.rs`.

use super::{Pool, check};
use ledger::model::PoolLimits;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// `[time_rules.NAME]`: what holds at certain hours.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TimeRule {
    /// The weekdays on which it begins, as `mon` or `mon-fri`; none: every day.
    pub days: Vec<String>,
    /// When it begins, as `22:00`.
    pub from: String,
    /// When it ends; on the next day where that is not later.
    pub to: String,
    /// The time zone of these hours; empty: that of quotas.
    pub time_zone: String,
    /// What it sets: each with `of`, and values by their names.
    pub set: Vec<TimedSetting>,
}

/// What a rule sets of one thing: `of` names it, any other member is a value.
pub type TimedSetting = BTreeMap<String, Value>;

/// Limits of a pool, by the names that they have in its own table.
///
/// # Errors
/// The name of what is wrong, and why.
pub(crate) fn pool_limits(values: &BTreeMap<&str, u64>) -> Result<PoolLimits, (String, String)> {
    let of = |name: &str| values.get(name).copied().unwrap_or(0);
    let pool = Pool {
        max_tokens_per_sec: of("max_tokens_per_sec"),
        max_tokens_per_min: of("max_tokens_per_min"),
        max_rps: of("max_rps"),
        max_rpm: of("max_rpm"),
        max_concurrent: of("max_concurrent"),
        burst_tokens: of("burst_tokens"),
        burst_requests: of("burst_requests"),
        max_input_tokens_per_min: of("max_input_tokens_per_min"),
        max_output_tokens_per_min: of("max_output_tokens_per_min"),
        ..Pool::default()
    };
    let mut wrong = None;
    check::rates(&pool, &mut |name, problem| _ = wrong.get_or_insert((name.to_owned(), problem)));
    wrong.map_or(Ok(pool.limits()), Err)
}
