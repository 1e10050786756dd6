//! A request's state regarding the replicas of the current pool. The ledger chooses which replica serves the request.

use crate::replicas::Replica;
use ledger::entry::{ReplicaId, ReplicaNeed};
use std::sync::Arc;

/// The replica state of one request. All fields are empty if the pool has no replicas.
#[derive(Debug, Default)]
pub struct ReplicaAttempts {
    /// The requirements that a replica must meet to serve the next attempt.
    pub need: Option<Arc<ReplicaNeed>>,
    /// The replica for the current attempt.
    pub current: Option<Box<Replica>>,
    /// The replicas that have failed this request.
    pub failed: Vec<ReplicaId>,
    /// Whether a replica that has not yet failed this request is ready. If so, the request can be retried on the same
    /// target as if it had not been called yet.
    pub has_another: bool,
}
