//! Detects whether interrupted work can have changed the database. A transaction that never reached its commit is
//! rolled back, so its outcome is known.

use super::sql::Query;
use std::cell::Cell;

tokio::task_local! {
    static MAY_HAVE_COMMITTED: Cell<bool>;
}

/// Runs `work`, and also returns whether it can have committed a change. It must not write from another task.
pub(crate) async fn watch<T>(work: impl Future<Output = T>) -> (T, bool) {
    let watched = async { (work.await, MAY_HAVE_COMMITTED.with(Cell::get)) };
    // Nested work shares the outer flag, which must be set even if the inner future is dropped.
    match MAY_HAVE_COMMITTED.try_with(Cell::get) {
        Ok(_) => watched.await,
        Err(_) => MAY_HAVE_COMMITTED.scope(Cell::new(false), watched).await,
    }
}

/// Records that a commit, or a change outside a transaction, is about to be sent.
pub(super) fn record_commit() {
    // Most work is not watched.
    let _ = MAY_HAVE_COMMITTED.try_with(|flag| flag.set(true));
}

/// Records that `query` is about to be sent outside a transaction.
pub(super) fn record_statement(query: &Query) {
    if !query.is_select() {
        record_commit();
    }
}
