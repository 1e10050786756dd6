//! Divides a node's database connections among classes of work, and limits how long any transaction can block another.

use futures_util::future::BoxFuture;
use std::time::Duration;

/// The maximum number of concurrent database queries for API key lookups.
pub(crate) const KEY_QUERIES_MAX: usize = 3;

/// The time after which PostgreSQL ends a transaction whose node sends nothing. A node that is frozen or has lost power
/// never closes its connection, and would keep its locks for hours.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// The idle timeout of a transaction that no running node waits for: a read-only snapshot, or the load of a database
/// that is not in use yet. It allows for slow work between two statements.
pub(super) const BULK_IDLE_TIMEOUT: Duration = Duration::from_secs(3_600);
/// The maximum time that a statement waits for a lock. It exceeds `IDLE_TIMEOUT`, so that a statement outlasts the locks
/// of a frozen node.
pub(super) const LOCK_TIMEOUT: Duration = Duration::from_secs(6);

/// A class of database work that has its own connection pool, so that one class cannot use up the connections of
/// another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    /// API key lookups. They only read, so they never wait for another transaction.
    Keys,
    /// Short operations, such as admin changes, usage record inserts, and reads and writes of stored conversations.
    Work,
    /// Slow queries for reports, such as large aggregations and long lists.
    Reports,
    /// The changes of SCIM directories, which run one at a time anyway.
    Directory,
    /// The deactivations of SCIM users, which must not wait behind a directory's other changes.
    Deactivation,
    /// The work that runs in [`for_revocation`].
    Revocation,
}

/// One value for each lane, in the order of [`Lane::ALL`].
pub(super) type ByLane<T> = [T; Lane::ALL.len()];

tokio::task_local! {
    static IS_REVOCATION: ();
}

impl Lane {
    pub(super) const ALL: [Self; 6] =
        [Self::Keys, Self::Work, Self::Reports, Self::Directory, Self::Deactivation, Self::Revocation];

    /// Returns the maximum size of the connection pool for this class of database work.
    pub(crate) const fn connections(self) -> u32 {
        match self {
            Self::Keys => KEY_QUERIES_MAX as u32 + 1,
            Self::Work => 5,
            Self::Reports => 3,
            Self::Directory | Self::Deactivation => 1,
            Self::Revocation => 2,
        }
    }

    /// Returns the position of the pool that the current task uses for this class of work.
    pub(super) fn index(self) -> usize {
        let is_revocation = self == Self::Work && IS_REVOCATION.try_with(|()| ()).is_ok();
        (if is_revocation { Self::Revocation } else { self }) as usize
    }
}

/// Runs `work`, which ends someone's access, on connections that no other kind of work can use.
pub fn for_revocation<'a, T>(work: impl Future<Output = T> + Send + 'a) -> BoxFuture<'a, T> {
    Box::pin(IS_REVOCATION.scope((), work))
}

/// Returns the PostgreSQL statements that set both timeouts. `set` is `SET` for a session, or `SET LOCAL` for a
/// transaction.
pub(super) fn timeouts_sql(set: &'static str, idle: Duration) -> String {
    format!(
        "{set} lock_timeout = {}; {set} idle_in_transaction_session_timeout = {}",
        LOCK_TIMEOUT.as_millis(),
        idle.as_millis()
    )
}
