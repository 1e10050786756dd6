//! Endpoints for cluster membership, the event log, telemetry and the marketplace.
