//! The records that the shipper writes in one database transaction, from which indexes and statistics are derived.

use super::decisions::RequestLog;
use super::record::{Intent, SettledAttempt};

/// The records of one transaction. Each record is part of exactly one committed transaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct ShippedBatch<'a> {
    /// The node that wrote the records.
    pub(super) node: u64,
    /// The usage records.
    pub(super) attempts: &'a [(Intent, SettledAttempt)],
    /// The finished requests, in the order in which they finished.
    pub(super) log: &'a RequestLog,
}
