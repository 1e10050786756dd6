//! The state of the whole cluster: membership, log events, activity, and consistency between nodes.

pub(crate) mod activity;
pub(crate) mod cache_sync;
pub(crate) mod capture_sync;
pub(crate) mod config_drift;
pub(crate) mod database_check;
pub(crate) mod events;
pub(crate) mod op_display;
pub(crate) mod rewind_finding;
pub(crate) mod status;
