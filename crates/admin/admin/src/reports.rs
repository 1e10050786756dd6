//! Reports that are computed from recorded requests: explanations, replays and invoice reconciliation.

pub(crate) mod decision_reader;
pub(crate) mod explain;
pub(crate) mod reconcile;
pub(crate) mod replays;

use store::error::StoreError;
use store::usage::SummaryError;

pub(crate) fn to_store_error(error: SummaryError) -> StoreError {
    match error {
        SummaryError::Database(error) => error.into(),
        SummaryError::RecordsDeleted | SummaryError::TooManyRows => {
            StoreError::Invalid { field: "from or to", problem: error.to_string() }
        }
    }
}
