//! A node's persistent data: keys and their limits, prices, usage, and the database that stores them.

pub mod alerts;
pub mod audit_filter;
pub mod backup_files;
pub mod batches;
pub mod cache_settings;
pub mod capture;
pub mod conversations;
pub mod corrections;
pub mod db;
pub mod deleted_tenants;
pub mod disk_share;
pub mod format;
pub mod identity;
mod mcp_names;
pub mod mcp_sessions;
mod model_patterns;
pub mod personal_data;
pub mod price_book;
pub mod priority_names;
pub mod private_file;
pub mod served_models;
pub mod state_origins;
pub mod time_rules;
pub mod tool_limits;
pub mod usage;
