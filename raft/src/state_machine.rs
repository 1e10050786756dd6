//! What the log drives: the interface between consensus and the state it replicates.
//!
//! This crate only carries; it never looks into a payload. Whatever implements [`Machine`] must be deterministic: the
//! same entries give the same state on every node and every build.

/// The result of one applied entry, handed back to whoever proposed it.
pub type Applied = ledger::entry::Applied;

/// A state machine that is driven by the log.
pub trait Machine: std::any::Any + std::fmt::Debug + Send + Sync {
    /// Applies one committed entry; `term` and `index` are its place in the log.
    ///
    /// A refusal is a value inside [`Applied`], never an error.
    ///
    /// # Errors
    /// [`Stop`] when this node cannot go on (an unknown event type, a broken invariant of the build); its part in the
    /// group then ends.
    fn apply(&mut self, term: u64, index: u64, payload: &[u8]) -> Result<Applied, Stop>;

    /// Encodes the whole state in its canonical form.
    fn snapshot(&self) -> Vec<u8>;

    /// The index of the last entry applied, and the digest of the state as it is then.
    fn digest(&self) -> (u64, u128);

    /// Digests at earlier places of the log, the same places on every node, oldest first.
    fn marks(&self) -> Vec<(u64, u128)> {
        Vec::new()
    }

    /// The form of what digests are taken of: only those of one form can be compared.
    fn form(&self) -> u32 {
        0
    }

    /// Looks at all of the state: whether it is what the entries made of it.
    fn is_intact(&self) -> bool {
        true
    }

    /// Whether a node is to take nothing new, so that others should lead.
    fn is_leaving(&self, _node: u64) -> bool {
        false
    }

    /// The level of the build, and the one that the group has finalized.
    fn levels(&self) -> (u32, u32);

    /// Whether a node of this id was ever part of what is replicated; such an id is not given to another node.
    fn knows(&self, node: u64) -> bool;

    /// Replaces the whole state by an encoded one.
    ///
    /// # Errors
    /// [`Stop`] when the bytes cannot be read by this build.
    fn restore(&mut self, bytes: &[u8]) -> Result<(), Stop>;
}

/// A local fault: this node leaves the Raft group, loudly, and the others go on without it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Stop(pub String);

impl Stop {
    /// Names the fault.
    pub fn new(message: impl Into<String>) -> Self {
        Self(message.into())
    }
}
