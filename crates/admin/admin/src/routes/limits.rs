//! The routes for model limits, quotas, sessions, schedules, replicas, caches and batches.

pub(crate) mod batches;
pub(crate) mod budget_requests;
pub(crate) mod caches;
pub(crate) mod pools;
pub(crate) mod quota_increases;
pub(crate) mod quotas;
pub(crate) mod replicas;
pub(crate) mod sessions;
pub(crate) mod time_rules;
