//! How the calls of one target ended, counted where they end and read when metrics are asked for.

use std::sync::atomic::{AtomicU64, Ordering};

/// How a call of an upstream ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallEnd {
    /// Answered to the end, with 2xx.
    Ok,
    /// Refused for a reason that lies with the request, or with its limits: 4xx.
    Refused,
    /// Failed in a way that lies with the target: 5xx, no connection, no answer in time, a broken answer.
    Failed,
    /// Broken off on this side.
    Left,
}

impl CallEnd {
    pub(crate) const ALL: [(Self, &'static str); 4] =
        [(Self::Ok, "ok"), (Self::Refused, "refused"), (Self::Failed, "failed"), (Self::Left, "left")];
}

/// Counts of one target.
#[derive(Debug, Default)]
pub struct Calls([AtomicU64; CallEnd::ALL.len()]);

impl Calls {
    pub fn count(&self, end: CallEnd) {
        self.0[end as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Each count, by the name of its end.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&'static str, u64)> + '_ {
        CallEnd::ALL.into_iter().map(|(end, name)| (name, self.0[end as usize].load(Ordering::Relaxed)))
    }
}
