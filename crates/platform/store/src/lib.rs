//! What a node knows and keeps: its configuration, keys and their limits, prices, what was used, and the database behind them.

pub mod batches;
pub mod cache_terms;
pub mod calendar;
pub mod config;
pub mod conversations;
pub mod corrections;
pub mod db;
pub mod disk_share;
pub mod identity;
pub mod list_prices;
mod nearest;
pub mod price_book;
pub mod price_catalogue;
pub mod prices;
pub mod priority_names;
pub mod private_file;
pub mod redact;
pub mod seal;
pub mod served_models;
pub mod time_rules;
pub mod usage;
pub mod written;

pub use nearest::nearest;
