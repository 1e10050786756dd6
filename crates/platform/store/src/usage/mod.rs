//! Usage accounting: a node-local journal of upstream attempts, shipped to the database as exactly one record per
//! attempt.
//!
//! On the request path, [`Journal::record_intent`] runs before the upstream request, and [`OpenAttempt::settle`] runs
//! before the last byte of the response.
//!
//! At startup, the node calls [`Journal::open`] and [`Journal::recover`], charges the open attempts in the ledger, and
//! then calls [`Journal::write_off`] and [`Shipper::start`].
//!
//! Admission uses the ledger and never reads usage records.

mod batch_totals;
mod billing_details;
mod codec;
mod daily_totals;
mod disk_space;
pub mod fallback_charges;
pub mod feed;
mod imported_usage;
mod journal;
mod journal_recovery;
mod local_days;
mod month;
mod month_close;
mod period;
mod position_file;
mod position_table;
mod provider_days;
mod quantities;
mod ranking;
mod record;
mod rejections;
mod report;
pub mod request_log;
mod retention;
mod rollups;
mod rows;
mod segment;
mod shipper;
pub mod stats;
mod summary;
mod tags;
mod trend;
mod verify;
mod writer;
mod zone_changes;

pub use billing_details::BillingDetails;
pub use imported_usage::{ImportedDay, set_imported_days};
pub use journal::{Journal, JournalOptions, LogWrite, OpenAttempt, PreviousRun, RecoveredCalls};
pub use journal_recovery::UnfinishedCall;
pub use month::{Month, date_from_day, day_from_date};
pub use month_close::{CLOSED_AFTER_US, ClosedMonth, close_month, last_closed_month, lock_totals};
pub use period::{Bound, Period};
pub use position_table::{Gap, gaps};
pub use provider_days::{ProviderDay, load_provider_day};
pub use quantities::Quantities;
pub use ranking::{SortField, SortedList, SpendFilter, spend_by_id};
pub use record::{CallId, IncompleteReason, Intent, RequestId, RequestIds, ServedAs, SettledAttempt, Status};
pub use rejections::{Rejections, UnsentReason, UnsentRequest};
pub use report::{REPORT_ROWS_MAX, ReportFilter, ReportRow, spend_with_subteams, usage_charges, usage_report};
pub use retention::{RetentionDays, start_retention};
pub(crate) use rows::ANCESTOR_COLUMNS;
pub use rows::{LatestQuery, PAGE_MAX, UsageCursor, UsageQuery, UsageRow, latest_usage, usage_page};
pub use segment::JournalError;
pub use shipper::{ShipError, Shipper};
pub(crate) use summary::COST_MAX;
pub use summary::{GroupBy, SummaryError, UsageSum, last_used, usage_sums};
pub use trend::{TrendError, TrendMetric, TrendQuery, TrendSeries};
pub use verify::{ComparisonResult, Difference, compare};

pub use rows::{estimated_attempts, request_attempts, usage_cursor};

/// The ID prefix of correction records. Such a usage record adjusts the cost of an accounting month that is already
/// closed, and does not describe an attempt.
pub const CORRECTION_PREFIX: &str = "cor_";
/// The text inserted between the model name and the corrected month in a correction record, as in `MODEL (correction of
/// MONTH)`. A correction record adjusts the cost of a closed accounting month; see [`CORRECTION_PREFIX`].
pub const CORRECTION_LABEL: &str = " (correction of ";

#[cfg(test)]
pub(crate) mod tests;
