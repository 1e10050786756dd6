//! Background jobs that serve no client request: alerts, cluster fencing, price updates and reports.

pub mod alerts;
pub mod cluster_fencing;
pub(crate) mod fallback_refunds;
pub(crate) mod monthly_report;
pub(crate) mod price_corrections;
pub(crate) mod price_updates;
pub(crate) mod usage_feed;
