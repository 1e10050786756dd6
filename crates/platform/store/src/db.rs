//! The PostgreSQL or SQLite database shared by keys, usage and conversations: connections, schema, and portable SQL
//! statements.

mod backup;
pub(crate) mod commit_watch;
pub mod config_plans;
mod connections;
mod database;
pub mod encrypted_text;
mod error;
mod external_tables;
mod hosts;
pub mod import_baselines;
mod lanes;
mod migrate;
#[cfg(test)]
mod migrate_tests;
#[cfg(test)]
pub(crate) mod query_plans;
#[cfg(test)]
pub(crate) mod query_timer;
mod schema;
pub mod sql;
mod sqlite_file;
mod tables;
mod transaction;
mod transfer;

pub use backup::{DumpError, RestoreError, RowSnapshot, starts_history};
pub use database::Database;
pub use error::DatabaseError;
pub use external_tables::{ReadTablesError, read_tables};
pub use lanes::for_revocation;
pub(crate) use lanes::{KEY_QUERIES_MAX, Lane};
pub use schema::{MigrationFile, Schema};
pub use transaction::DbTransaction;
pub use transfer::{CopySummary, DatabaseTransfer, Progress, SyncCursor, TransferError};
