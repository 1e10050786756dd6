//! What the log says of the replicas of a model: engines that serve it side by side, each with room for so many requests.

use crate::model::Scope;
use crate::time::Stamp;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A replica of one model. A number is never given again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ReplicaId(pub u32);

/// A beginning of a prompt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prefix {
    /// Of all its text.
    pub hash: u64,
    /// How long it is.
    pub tokens: u64,
}

/// What a request needs of a replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ReplicaNeed {
    /// Tokens of its prompt.
    pub prompt_tokens: u64,
    /// Tokens that such an answer usually has.
    pub output_tokens: u64,
    /// Beginnings of its prompt, the shortest first. People who read the log do not see them.
    #[serde(skip)]
    pub prefixes: Vec<Prefix>,
    /// A model has answered in its conversation before.
    pub continues: bool,
    /// Whose guarantee it counts in.
    pub team: Option<Scope>,
    /// Replicas that have failed it.
    pub avoided: Vec<ReplicaId>,
}

impl ReplicaNeed {
    /// The KV memory that is reserved for it, in tokens.
    pub fn tokens(&self) -> u64 {
        self.prompt_tokens.saturating_add(self.output_tokens).min(u64::from(u32::MAX))
    }
}

/// What an operator says of all replicas of a model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaTerms {
    /// How much of a replica's KV memory is given out.
    pub kv_percent: u8,
    /// How fast a replica reads a prompt that it has not cached.
    pub prompt_tokens_per_sec: u64,
    /// How long a request should wait at the most.
    pub wait_aim_us: u64,
}

impl ReplicaTerms {
    /// How long a replica reads so many tokens, in microseconds.
    pub(crate) fn reading_us(&self, tokens: u64) -> u64 {
        tokens.saturating_mul(1_000_000) / self.prompt_tokens_per_sec.max(1)
    }
}

/// What an engine says of itself; none of what it does not say.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reading {
    /// Requests that it runs at once.
    pub slots: Option<u32>,
    /// Its KV memory, in tokens.
    pub kv_tokens: Option<u32>,
    /// Requests that it runs now.
    pub running: Option<u32>,
    /// Requests in its own queue.
    pub waiting: u32,
    /// KV memory that running requests use, in tokens.
    pub kv_used: Option<u32>,
}

/// One look at a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ReplicaCheck {
    /// At which.
    pub replica: ReplicaId,
    /// What it says, or why it cannot serve.
    pub found: Result<Reading, Arc<str>>,
    /// When the look began.
    pub began: Stamp,
    /// How many requests had ended there by then.
    pub ended: u64,
}

/// A part of a model that belongs to a team: for good, or as a booking for some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guarantee {
    /// Whose.
    pub team: Scope,
    /// How much of all replicas that serve.
    pub percent: u8,
    /// Its first quarter of an hour since 1970 began in UTC; 0 of a share.
    pub from_quarter: u64,
    /// The first one after it; `u64::MAX` of a share.
    pub until_quarter: u64,
}

impl Guarantee {
    /// Whether it holds in a quarter of an hour.
    pub fn holds_in(&self, quarter: u64) -> bool {
        (self.from_quarter..self.until_quarter).contains(&quarter)
    }
}

/// What changes of the replicas of a model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaChange {
    /// These are there. Any other leaves.
    Found {
        /// What holds for all of them.
        terms: ReplicaTerms,
        /// Each as `HOST:PORT`.
        addresses: Vec<Arc<str>>,
        /// Why the list may be outdated.
        problem: Option<Arc<str>>,
    },
    /// One was looked at.
    Checked(ReplicaCheck),
    /// So many are wanted.
    Wanted {
        /// Replicas.
        replicas: u32,
        /// Requests that wait for one.
        waiting: u64,
    },
    /// Takes the place of the team's guarantee with the same beginning; one of 0 percent only ends that.
    Guarantee(Guarantee),
}
