//! The operator interface: the admin API routes, and the logic behind them on this node, in the ledger and across the
//! cluster.

mod alert_settings;
mod alerting;
mod alerts;
mod auth;
pub mod background;
mod backups;
mod capture_settings;
mod catalog;
mod changes;
mod cluster;
mod dependents;
mod destination;
mod doctor;
mod download;
mod error;
mod format;
mod input;
mod limits;
mod mcp;
mod named_secrets;
mod oauth;
pub mod oidc;
mod peers;
mod personal_data;
mod plans;
mod reports;
mod router;
mod routes;
mod scim;
mod secret_rotation;
mod settings;
mod shared_settings;
mod startup;
mod state;
mod targets;
pub mod telemetry;
mod tenants;

pub use crate::router::all_routes::{paths_without_rule, router};
pub use crate::state::{Admin, AdminKey};
pub use doctor::production::node_facts::{OpenFileShortage, StartupSettings};
pub use format::span;
pub use limits::capacity::Capacity;
pub use settings::model_documents::added_models;
