//! Statistics over time: request counts, latency histograms, tokens and spend.
//!
//! Data moves through three stages, each in one transaction, so that it is always counted exactly once:
//!
//! 1. The shipper adds one page per batch to the inbox (`collect`).
//! 2. A background job moves the inbox into pages of one minute (`compaction`).
//! 3. The same job adds each finished period to the next coarser level: 15 minutes, an hour, a day and 16 days.
//!
//! A query reads all stages in one snapshot, so its result does not depend on the job's progress.

mod backlog;
mod collect;
mod compaction;
mod histogram;
mod layout;
mod measures;
mod page;
mod report;
mod retention;
mod scan;
mod table;
mod timeline;
mod varint;

pub use backlog::compact_backlog;
pub use compaction::start_compaction;
pub use histogram::Histogram;
pub use measures::{Counts, Measures, RejectionCause};
pub use report::{Group, Series, StatsError, StatsQuery, StatsReport, query, slices};
pub use retention::{StatsRetention, start_cleanup};
pub use scan::{Grouping, StatsFilter};

pub(super) use collect::add_batch;
pub(crate) use collect::add_cost_changes;

#[cfg(test)]
mod tests;
