//! The request log, which has one entry per client request, and the decision records that explain why each request was
//! served or rejected.
//!
//! The records are written to the usage journal and stored in the database in pages. Previews of limit changes replay
//! them. They are never read for admission and never cause a rejection.

mod cache_report;
mod cache_results;
mod limit;
mod log_erasure;
mod log_filter;
mod log_index;
mod log_packer;
mod log_page;
mod log_reader;
mod log_record;
mod log_search;
mod log_summary;
mod log_tail;
mod log_terms;
mod maintenance;
mod packer;
mod page;
mod prompt_turns;
mod record;
mod refunds;
mod short_text;
mod table;

pub use cache_report::{CacheLoss, CacheLossGroups, CacheReport, ModelTurns, cache_misses};
pub use limit::{ReachedLimit, ReachedLimitOwner, dimension_from_number, dimension_number};
pub use log_filter::{LogFilter, LogThresholds, StatusFilter};
pub use log_reader::LoggedRequest;
pub use log_record::{
    AttemptDetails, AttemptHead, CacheStatus, ERROR_MESSAGE_MAX, LogDetails, LogEntry, LogError, LogHead, LogRecord,
    LogUsage, NAME_MAX, Outcome, RequestLog, STATUS_CLIENT_CLOSED, UNKNOWN_ENDPOINT,
};
pub use log_search::{LogSearch, SearchResult};
pub use log_tail::{LogTail, TailCursor, tail_log};
pub use maintenance::{DecisionRetention, start_decision_cleanup};
pub use page::{Entry, SLOT_US, Slot, slot_for_request};
pub use record::{
    Amounts, AttemptEnd, CallDetails, CallerIds, Decision, DecisionDetails, DecisionParams, FINAL_ATTEMPT, Head,
    RecordedError, RejectionDetails, RequestSize, Wait, WaitCause,
};
pub use refunds::{RefundRecord, claim_refund, delete_refund, list_refunds};
pub use short_text::ShortText;
pub use table::{SlotSize, request_logs, slot_sizes, slots};

pub(crate) use log_erasure::TagReplacement;
pub(super) use log_packer::{LogCollector, encode_log_record};
pub(super) use maintenance::UnmergedSlots;
pub(super) use packer::Packer;
pub(super) use page::BINCODE_CONFIG;
pub(super) use table::add_decisions;

#[cfg(test)]
pub(super) mod tests;
