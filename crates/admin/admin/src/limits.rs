//! Limits, quotas, sessions and schedules, as operators read and change them in the ledger.

pub(crate) mod burn_rate;
pub(crate) mod capacity;
pub(crate) mod cluster_usage;
pub(crate) mod daily_usage;
mod database_rewind;
pub(crate) mod declared_limits;
pub(crate) mod model_limits;
mod outbox_relay;
pub(crate) mod pool_view;
pub(crate) mod quota_history;
pub(crate) mod quotas;
mod rate_history;
pub(crate) mod revocations;
pub(crate) mod sessions;
pub(crate) mod team_metrics;
pub(crate) mod tenant_cache;
pub(crate) mod time_rule_subjects;
pub(crate) mod time_rule_views;
pub(crate) mod time_rules;
