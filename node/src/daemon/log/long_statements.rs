//! Drops the database driver's log lines that contain a long schema migration.
//!
//! The driver logs a slow statement with its full text. A migration is often slow, and its text has tens of kilobytes.

use std::fmt::Debug;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// The length of the longest migration that is logged, in bytes.
const STATEMENT_BYTES_MAX: usize = 4_096;

/// A `tracing` layer that drops the lines whose migration is too long to read in a log. Other slow statements are logged.
#[derive(Debug)]
pub(super) struct LongStatementFilter;

#[derive(Default)]
struct MigrationLength(usize);

impl Visit for MigrationLength {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "db.statement" && value.contains("CREATE ") {
            self.0 = value.len();
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn Debug) {}
}

impl<S: Subscriber> Layer<S> for LongStatementFilter {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let mut length = MigrationLength::default();
        if event.metadata().target() == "sqlx::query" {
            event.record(&mut length);
        }
        length.0 <= STATEMENT_BYTES_MAX
    }
}
