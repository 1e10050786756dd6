//! A node's reports about itself: metrics, traces, the request log, findings and alerts.

pub mod active_findings;
pub mod duplicate_instances;
pub mod metrics;
pub mod rejected_clients;
pub mod request_log;
pub mod traces;
pub mod webhook;
