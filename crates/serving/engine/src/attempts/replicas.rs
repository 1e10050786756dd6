//! A request's state regarding the replicas of the current pool. The ledger chooses which replica serves the request.

use crate::replicas::Replica;
use ledger::entry::{ReplicaId, ReplicaNeed};
use std::sync::Arc;

/// The replica state of one request. All fields are empty if the pool has no replicas.
#[derive(Debug, Default)]
pub struct ReplicaAttempts {
    /// The requirements of the next attempt for a replica.
    pub need: Option<Arc<ReplicaNeed>>,
    /// The replica for the current attempt.
    pub current: Option<Box<Replica>>,
    /// The replicas that have failed this request.
    pub failed: Vec<ReplicaId>,
    /// Whether a replica that has not failed this request is ready. If so, its target counts as not yet called.
    pub has_another: bool,
}
