//! The operator interface: the admin API routes, and the logic behind them on this node, in the ledger and across the
//! cluster.

mod alerting;
pub mod background;
mod cluster;
mod doctor;
mod download;
mod error;
mod format;
mod limits;
mod mcp;
pub mod oidc;
mod peers;
mod personal_data;
mod reports;
mod routes;
mod settings;
mod shared_settings;
mod targets;

pub use doctor::production::node_facts::{OpenFileShortage, StartupSettings};
pub use format::span;
pub use limits::capacity::Capacity;
pub use routes::{Admin, AdminKey, paths_without_rule, router};
pub use settings::model_documents::added_models;
