//! The reasons for which admission rejects a request. Errors carry these reasons to clients.

use ledger::model::{Dimension, Scope, ScopeKind};
use std::sync::Arc;
use std::time::Duration;

/// A synthetic team that represents the marketplace free tier. Every request to a marketplace supplier counts against
/// this team's limit. Its ID cannot collide with a real team's, because team IDs are random.
pub const FREE_TIER: Scope = Scope { kind: ScopeKind::Team, id: *b"marketplace/free" };

/// The reason that a request was not admitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The queue for the request's model and priority is full.
    QueueFull {
        /// The model limit that is the bottleneck, meaning the one for which the request would have to wait longest.
        dimension: Dimension,
        /// The delay after which a retry may succeed.
        retry_after: Duration,
    },
    /// The request reached its maximum queue time.
    QueueTimeout {
        /// The model limit that is the bottleneck, meaning the one for which the request would have to wait longest.
        dimension: Dimension,
        /// The delay after which a retry may succeed.
        retry_after: Duration,
    },
    /// The request exceeds a rate limit, concurrency limit, budget or quota of a tenant (an API key, user, team or
    /// session).
    Tenant {
        /// The tenant that owns the limit.
        scope: Scope,
        /// The type of limit that was exceeded.
        dimension: Dimension,
        /// The delay after which a retry may succeed. For a quota, this is the time until its window resets.
        retry_after: Duration,
        /// The maximum amount that the budget or quota allows, if known.
        limit: Option<u64>,
        /// The remaining and required amounts of the quota, if known.
        shortfall: Option<Shortfall>,
    },
    /// A tenant's budget or quota has enough left for this request, but running requests have reserved that amount.
    QuotaReserved {
        /// The tenant that owns the quota.
        scope: Scope,
        /// The quota that is reserved.
        dimension: Dimension,
        /// The delay after which a retry may succeed.
        retry_after: Duration,
    },
    /// The request exceeds the full capacity of a limit, so it can never be admitted.
    NeverFits {
        /// The limit that the request exceeds.
        dimension: Dimension,
        /// The full capacity of the limit.
        limit: u64,
        /// The owner of the limit.
        owner: LimitOwner,
        /// The request's token counts and the token rate limit that they exceed, if known.
        oversize: Option<Oversize>,
    },
    /// The request's session cannot continue. Either the session was stopped, or it will have too little budget or
    /// token quota left for this request even after its running requests complete.
    SessionEnded {
        /// The name of the session.
        name: Arc<str>,
        /// A message that gives the cause and the fix.
        reason: String,
    },
    /// This node cannot reach a majority of the cluster, or has left the Raft group.
    Unavailable {
        /// The delay after which a retry may succeed.
        retry_after: Duration,
    },
}

/// The amounts that explain why a quota rejected a request: what is left of the quota, and the minimum that the request
/// needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shortfall {
    /// The unused amount of the quota.
    pub remaining: u64,
    /// The minimum amount of the quota that the request needs: enough for its prompt plus the shortest useful response.
    pub needed: u64,
}

/// The token counts of a request that is too large for a token rate limit, together with that limit. They are shown in
/// the error message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Oversize {
    /// The estimated input tokens.
    pub input: u64,
    /// The tokens that are reserved for the output.
    pub output: u64,
    /// The limit in tokens per minute, if known.
    pub per_minute: Option<u64>,
}

/// The owner of a limit that a request is too large for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitOwner {
    /// The limit belongs to the model.
    Model,
    /// The limit belongs to an API key, a user or a team.
    Caller(Scope),
    /// The limit is shared by all API keys that are accepted unverified while the gateway cannot check keys.
    UncheckedKeys,
}
