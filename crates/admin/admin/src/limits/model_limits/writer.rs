//! Reads a pool's limits from the ledger in the form of configuration settings, and writes changes back to the ledger.

use super::{LIMITS, LimitSettings, apply_patch, to_change, to_settings};
use crate::error::AdminError;
use crate::limits::declared_limits::SeedTable;
use crate::limits::time_rule_views::{base_limits, override_op, unscheduled_limits};
use engine::admission::start::degraded_mode_op;
use ledger::entry::{Op, Outcome};
use ledger::model::TimeRuleChange;
use ledger::state::State;
use raft::Leader;
use std::collections::BTreeMap;

/// The maximum number of attempts to write limits when other requests are changing the same model's or target's limits
/// concurrently.
const ATTEMPTS_MAX: usize = 10;

/// The maximum number of models and targets whose limits are changed in one Raft log entry.
const POOLS_PER_ENTRY: usize = 100;

/// Writes the model limits from the configuration file or the admin API to the ledger, the cluster's replicated state.
#[derive(Clone)]
pub(crate) struct LimitWriter {
    pub(crate) leader: Leader,
    pub(crate) seeds: SeedTable,
    pub(crate) share_percent: u8,
}

impl std::fmt::Debug for LimitWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LimitWriter").finish_non_exhaustive()
    }
}

impl LimitWriter {
    /// Returns the limits of the model or target `name` from this node's copy of the replicated state, ignoring values
    /// that schedules have set. Returns `None` if the name is unknown.
    pub(crate) fn current_limits(&self, name: &str) -> Option<LimitSettings> {
        self.leader.with_state(|state| current_limits(state, name))
    }

    /// Writes each pool's changed limits to the ledger. The limits that a patch omits keep their values, even if
    /// another request changes them at the same time.
    pub(super) async fn write(&self, patches: &BTreeMap<String, LimitSettings>) -> Result<(), AdminError> {
        let patches: Vec<_> = patches.iter().collect();
        for some in patches.chunks(POOLS_PER_ENTRY) {
            self.write_entry(some.to_vec()).await?;
        }
        Ok(())
    }

    async fn write_entry(&self, mut pending: Vec<(&String, &LimitSettings)>) -> Result<(), AdminError> {
        let unconfirmed = || {
            let next = "Check the limits with `gateway model limits list`, and repeat the command if needed.";
            AdminError::Indeterminate(next.to_owned())
        };
        for _ in 0..ATTEMPTS_MAX {
            if !self.leader.catch_up().await {
                return Err(unconfirmed());
            }
            let mut ops = Vec::new();
            let mut proposed = Vec::new();
            for (name, patch) in pending {
                let pool_ops = self.patch_ops(name, patch)?;
                proposed.extend((!pool_ops.is_empty()).then_some((ops.len(), (name, patch))));
                ops.extend(pool_ops);
            }
            if ops.is_empty() {
                return Ok(());
            }
            let outcomes = self.leader.propose_with_retry(ops).await.map_err(|_| unconfirmed())?;
            proposed.retain(|(at, _)| !matches!(outcomes.get(*at), Some(Outcome::Pool(_))));
            pending = proposed.into_iter().map(|(_, pool)| pool).collect();
            if pending.is_empty() {
                return Ok(());
            }
        }
        Err(unconfirmed())
    }

    /// Returns the ledger operations that apply `patch` to the pool `name`, with the limit change as the first
    /// operation. The list is empty if the patch changes nothing.
    fn patch_ops(&self, name: &str, patch: &LimitSettings) -> Result<Vec<Op>, AdminError> {
        let request_us_max = self.seeds.get(name).map(|seed| seed.request_us_max());
        let (mut ops, mode) = self.leader.with_state(|state| {
            let (Some(pool), Some(before)) = (state.pool(name, state.stamp()), current_limits(state, name)) else {
                return Ok((Vec::new(), None));
            };
            // Repeating a value must not interrupt an active time rule.
            let after = apply_patch(&before, patch);
            let mut needed = LimitSettings::new();
            for limit in LIMITS.into_iter().filter(|limit| limit.differs(&before, &after)) {
                limit.copy(patch, &mut needed);
            }
            if needed.is_empty() {
                return Ok((Vec::new(), None));
            }
            let change = to_change(&needed);
            let mut ops = vec![Op::ChangePool {
                name: pool.name.clone(),
                version: pool.version,
                limits: change.apply_to(pool.limits)?,
                request_us_max: request_us_max.unwrap_or(pool.request_us_max),
            }];
            let rules = state.time_rules();
            if let Some(hold) = override_op(rules, name, &change) {
                ops.push(hold);
                // Unlike a value from `model limits update`, a declared value outlasts the rule.
                let limits = change.apply_to(base_limits(rules, name, pool.limits))?;
                let change = TimeRuleChange::SetBase { pool: pool.name.clone(), limits };
                ops.push(Op::TimeRules { change, by: "".into() });
            }
            Ok::<_, AdminError>((ops, change.degraded_mode))
        })?;
        ops.extend(mode.map(|mode| degraded_mode_op(&self.leader, &name.into(), mode, self.share_percent)));
        Ok(ops)
    }
}

fn current_limits(state: &State, name: &str) -> Option<LimitSettings> {
    let pool = state.pool(name, state.stamp())?;
    Some(to_settings(&unscheduled_limits(state.time_rules(), name, pool.limits), pool.mode.unwrap_or_default()))
}
