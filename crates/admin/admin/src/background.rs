//! Background jobs that serve no client request: alerts, cluster fencing and telemetry.

pub mod alerts;
pub mod cluster_fencing;
pub mod telemetry;
