//! Usage accounting: a node-local journal of upstream attempts, shipped to the database as exactly one record per
//! attempt.
//!
//! On the request path, [`Journal::intent`] runs before the upstream request, and [`Open::settle`] runs before the last
//! byte of the response.
//!
//! At startup, the node calls [`Journal::open`] and [`Journal::recover`], charges the open attempts in the ledger, and
//! then calls [`Journal::write_off`] and [`Shipper::start`].
//!
//! Admission uses the ledger and never reads usage records.

mod batch_totals;
mod billing_details;
mod codec;
mod days;
pub mod decisions;
mod disk_space;
mod imported_usage;
mod journal;
mod month;
mod month_close;
mod period;
mod position;
mod provider_days;
mod quantities;
mod record;
mod rejections;
mod report;
mod retention;
mod rollups;
mod rows;
mod scan;
mod segment;
mod ship_position;
mod shipper;
mod summary;
mod tags;
mod verify;
mod writer;

pub use billing_details::Billed;
pub use imported_usage::{DayElsewhere, set_days_elsewhere};
pub use journal::{Journal, JournalOptions, LastLife, Open, RecoveredCalls};
pub use month::{Month, date_of, day_of};
pub use month_close::{CLOSED_AFTER_US, Closed, close_month, closed, lock_books};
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
pub use ship_position::{Gap, gaps};
pub use shipper::{ShipError, Shipper};
pub(crate) use summary::COST_MAX;
pub use summary::{By, SummaryError, UsageSum, last_used, usage_sums};
pub use verify::{ComparisonResult, Difference, compare};

pub use rows::{calls_of, usage_place};

/// The ID prefix of a usage record that corrects a closed month instead of describing an attempt.
pub const CORRECTION: &str = "cor_";
/// The text that follows the model name in a correction record; see [`CORRECTION`].
pub const CORRECTION_OF: &str = " (correction of ";

#[cfg(test)]
pub(crate) mod tests;
