//! Why capacity is not given: what admission says, what errors carry, and what clients read.

use ledger::model::{Dimension, Scope, ScopeKind};
use std::sync::Arc;
use std::time::Duration;

/// What all requests to suppliers of the marketplace count in. No team has this id: those are random.
pub const FREE_TIER: Scope = Scope { kind: ScopeKind::Team, id: *b"marketplace/free" };

/// Why a request does not come through.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The queue of its model and priority is full.
    QueueFull {
        /// The limit that takes longest.
        dimension: Dimension,
        /// When a new try may succeed.
        retry_after: Duration,
    },
    /// It waited as long as it may.
    QueueTimeout {
        /// The limit that takes longest.
        dimension: Dimension,
        /// When a new try may succeed.
        retry_after: Duration,
    },
    /// A tenant's limit.
    Tenant {
        /// Whose.
        scope: Scope,
        /// Which.
        dimension: Dimension,
        /// When a new try may succeed; for a quota, when its window rolls.
        retry_after: Duration,
        /// What a quota allows, as far as that is known.
        most: Option<u64>,
        /// What the request lacks of a quota, as far as that is known.
        shortfall: Option<Shortfall>,
    },
    /// Enough of a tenant's quota is left, but requests that run hold it.
    Held {
        /// Whose.
        scope: Scope,
        /// Which.
        dimension: Dimension,
        /// When a new try may succeed.
        retry_after: Duration,
    },
    /// It is larger than what the limit can ever hold.
    NeverFits {
        /// Which limit.
        dimension: Dimension,
        /// What that limit holds at the most.
        most: u64,
        /// Whose it is.
        of: LimitOwner,
    },
    /// Its session has too little left, even once all that runs has ended, or was stopped.
    SessionEnded {
        /// Which.
        name: Arc<str>,
        /// Why, and what to do.
        why: String,
    },
    /// A limit of the caller needs a newer cluster level than the one in effect.
    UpgradePending,
    /// No contact with the group's majority, or this node has left the Raft group.
    Unavailable {
        /// When a new try may succeed.
        retry_after: Duration,
    },
}

/// What is left of a quota, and the least that a request needs of it, which is more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shortfall {
    /// What is not used yet.
    pub left: u64,
    /// What its prompt and the shortest answer that is worth a call take.
    pub needed: u64,
}

/// Whose limit it is that a request is too large for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitOwner {
    /// The model's.
    Model,
    /// That of a key, a user or a team.
    Caller(Scope),
    /// That of all keys which cannot be looked up at the moment.
    UncheckedKeys,
}
