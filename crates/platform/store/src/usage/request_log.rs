//! The request log, which has one entry per client request, and the decision records that explain why each request was
//! served or rejected.
//!
//! The records are written to the usage journal and stored in the database in pages. Previews of limit changes replay
//! them. They are never read for admission and never cause a rejection.

mod cache_report;
mod cache_results;
mod collector;
mod decision;
mod entry;
mod erasure;
mod filter;
mod index;
mod limit;
mod maintenance;
mod packer;
mod page;
mod page_section;
mod prompt_turns;
mod reader;
mod refunds;
mod search;
mod short_text;
mod summary;
mod table;
mod tail;
mod terms;

pub use cache_report::{CacheLoss, CacheLossGroups, CacheReport, ModelTurns, cache_misses};
pub use decision::{
    Amounts, AttemptEnd, CallDetails, CallerIds, Decision, DecisionDetails, DecisionParams, FINAL_ATTEMPT, Head,
    RecordedError, RejectionDetails, RequestSize, Wait, WaitCause,
};
pub use entry::{
    AttemptDetails, AttemptHead, CacheStatus, ERROR_MESSAGE_MAX, LogDetails, LogEntry, LogError, LogHead, LogRecord,
    LogUsage, NAME_MAX, Outcome, RequestLog, STATUS_CLIENT_CLOSED, UNKNOWN_ENDPOINT,
};
pub use filter::{LogFilter, LogThresholds, StatusFilter};
pub use limit::{ReachedLimit, ReachedLimitOwner, dimension_from_number, dimension_number};
pub use maintenance::{DecisionRetention, start_decision_cleanup};
pub use page::{Entry, SLOT_US, Slot, slot_for_request};
pub use reader::LoggedRequest;
pub use refunds::{RefundRecord, claim_refund, delete_refund, list_refunds};
pub use search::{LogSearch, SearchResult};
pub use short_text::ShortText;
pub use table::{SlotSize, request_logs, slot_sizes, slots};
pub use tail::{LogTail, TailCursor, tail_log};

pub(super) use collector::{LogCollector, encode_log_record};
pub(crate) use erasure::TagReplacement;
pub(super) use maintenance::UnmergedSlots;
pub(super) use packer::Packer;
pub(super) use page::BINCODE_CONFIG;
pub(super) use table::add_decisions;

#[cfg(test)]
pub(super) mod tests;
