//! What was used: a node-local journal of upstream calls, shipped to the database as one row per call, once.
//!
//! Order on the main path: [`Journal::intent`] before the upstream call, [`Open::settle`] before the last byte of the
//! reply. At the start: [`Journal::open`], [`Journal::recover`], the ledger charges what was left open,
//! [`Journal::write_off`], then [`Shipper::run`]. Never read for admission: that is the ledger's.

mod batch;
mod billed;
mod closing;
mod codec;
mod days;
pub mod decisions;
mod elsewhere;
mod journal;
mod month;
mod parts;
mod period;
mod position;
mod provider_days;
mod quantities;
mod record;
mod rejections;
mod report;
mod retention;
mod room;
mod rows;
mod scan;
mod segment;
mod shipped;
mod shipper;
mod summary;
mod tags;
mod verify;
mod writer;

pub use billed::Billed;
pub use closing::{CLOSED_AFTER_US, Closed, close_month, closed, lock_books};
pub use elsewhere::{DayElsewhere, set_days_elsewhere};
pub use journal::{Journal, JournalOptions, LastLife, Open, RecoveredCalls};
pub use month::{Month, date_of, day_of};
pub use period::{Bound, Period};
pub use provider_days::{ProviderDay, provider_day};
pub use quantities::Quantities;
pub use record::{CallId, Incomplete, Intent, RequestId, RequestIds, Settled, Status};
pub use rejections::{Rejections, UnsentReason, UnsentRequest};
pub use report::{Only, REPORT_ROWS_MAX, ReportRow, usage_charges, usage_report};
pub use retention::{KeptDays, keep_for};
pub use rows::{LatestQuery, PAGE_MAX, UsagePlace, UsageQuery, UsageRow, latest_usage, usage_page};
pub use scan::UnfinishedCall;
pub use segment::JournalError;
pub use shipped::{Gap, gaps};
pub use shipper::{ShipError, Shipper};
pub(crate) use summary::COST_MAX;
pub use summary::{By, SummaryError, UsageSum, last_used, usage_sums};
pub use verify::{ComparisonResult, Difference, compare};

pub use rows::{calls_of, usage_place};

/// How the id of a row begins that is no call, but corrects a month that is closed; and what stands behind the name of its model.
pub const CORRECTION: &str = "cor_";
/// See [`CORRECTION`].
pub const CORRECTION_OF: &str = " (correction of ";

#[cfg(test)]
pub(crate) mod tests;
