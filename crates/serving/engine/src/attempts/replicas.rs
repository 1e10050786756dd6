//! What one request has to do with the replicas of the pool at hand. Which of them it goes to, the ledger chooses.

use crate::replicas::Replica;
use ledger::entry::{ReplicaId, ReplicaNeed};
use std::sync::Arc;

/// All of it is empty where the pool has no replicas.
#[derive(Debug, Default)]
pub struct ReplicaAttempts {
    /// What its next call needs of one.
    pub need: Option<Arc<ReplicaNeed>>,
    /// Where the call at hand goes.
    pub at: Option<Box<Replica>>,
    /// Those that have failed it.
    pub failed: Vec<ReplicaId>,
    /// Whether one is ready that has not: its target then counts as not called yet.
    pub has_another: bool,
}
