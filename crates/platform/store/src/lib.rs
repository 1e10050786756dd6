//! A node's configuration and persistent data: keys and their limits, prices, usage, and the database that stores them.

pub mod batches;
pub mod cache_settings;
pub mod calendar;
pub mod config;
pub mod conversations;
pub mod corrections;
pub mod db;
pub mod disk_share;
pub mod encryption;
pub mod format;
pub mod identity;
pub mod list_prices;
pub mod price_book;
pub mod price_catalogue;
pub mod prices;
pub mod priority_names;
pub mod private_file;
pub mod redact;
pub mod served_models;
mod suggestions;
pub mod time_rules;
pub mod usage;

pub use suggestions::nearest;
