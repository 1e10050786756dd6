//! The routes for guardrail rules and their match counts.

pub(crate) mod firewall;
pub(crate) mod firewall_stats;
