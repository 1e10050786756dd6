//! The database that keys, usage and conversations share: PostgreSQL, or SQLite in a file. Its connections, its schema, and statements that
//! both understand.

mod change;
mod connections;
mod database;
mod foreign;
mod hosts;
mod kept_rows;
mod migrate;
#[cfg(test)]
mod migrate_tests;
mod moving;
#[cfg(test)]
pub(crate) mod plans;
mod schema;
pub mod sql;
mod tables;

pub use change::Change;
pub use database::{Database, DatabaseError};
pub(crate) use database::{KEY_QUERIES_MAX, Lane};
pub use foreign::read_tables;
pub(crate) use hosts::parse as postgres_hosts;
pub use kept_rows::NotFilled;
pub use moving::{Followed, Moved, Mover, NotMoved, Progress};
pub use schema::{Schema, Step};
