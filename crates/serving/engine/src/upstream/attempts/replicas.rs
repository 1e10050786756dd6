//! A request's state regarding the replicas of the current pool. The ledger chooses which replica serves the request.

use crate::routing::replicas::Replica;
use ledger::entry::{ReplicaId, ReplicaNeed};
use std::sync::Arc;

/// The state of one request's attempts on a model's replicas (server instances). All fields are empty if the model has
/// no replicas.
#[derive(Debug, Default)]
pub struct ReplicaAttempts {
    /// The requirements that a replica must meet to serve the next attempt.
    pub need: Option<Arc<ReplicaNeed>>,
    /// The replica for the current attempt.
    pub current: Option<Box<Replica>>,
    /// The replicas that have failed this request.
    pub failed: Vec<ReplicaId>,
    /// Whether another replica is ready that has not failed this request yet. If so, a retry on the same target is
    /// ranked like a first attempt.
    pub has_another: bool,
}
