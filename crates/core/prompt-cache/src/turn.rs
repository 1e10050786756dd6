//! The record of one turn of a conversation.
//!
//! These types are stored in bincode format, in the usage journal and in the database. A change needs a new version of
//! both.

use crate::hashes::PromptHashes;
use bincode::{Decode, Encode};

/// A request for which a provider reported its usage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Turn {
    /// The time at which the request was sent upstream, in microseconds since the Unix epoch.
    pub started_us: u64,
    /// The prompt as the client sent it.
    pub client: PromptHashes,
    /// The prompt as the provider received it.
    pub sent: PromptHashes,
    /// The model and the target.
    pub route: Route,
    /// The name of the configured model that served the request.
    pub pool: String,
    /// The party that has to place cache marks.
    pub marking: Marking,
    /// The time for which the provider keeps an unused prompt, in seconds. 0 means that it is unknown.
    pub lifetime_s: u32,
    /// The input tokens and their cost.
    pub usage: TurnUsage,
}

/// The hashes of the names that select a prompt cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Route {
    /// The model that the client requested.
    pub requested_model: u64,
    /// The provider's name for the model that responded.
    pub upstream_model: u64,
    /// The target, or its replica.
    pub target: u64,
}

/// The party that has to place cache marks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub enum Marking {
    /// The provider caches prompts without marks.
    #[default]
    Provider,
    /// The client uses Anthropic's API, and the gateway forwards its marks.
    Client,
    /// The gateway adds marks if the client sent none.
    Gateway,
}

/// The input tokens of a turn, by their use of the cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct TurnUsage {
    /// The tokens that were read from the cache.
    pub read_tokens: u64,
    /// The tokens that were written to the cache. They follow the tokens that were read.
    pub written: Premium,
    /// The remaining tokens.
    pub uncached: Premium,
    /// The additional cost of writing `written` for one hour, in nano-USD. `None` if the gateway cannot request a longer
    /// lifetime.
    pub long_write_nano_usd: Option<u64>,
    /// Whether the model's own price is unknown.
    pub is_unpriced: bool,
}

/// Input tokens that cost more than a cache read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Premium {
    /// The number of tokens.
    pub tokens: u64,
    /// The difference between their cost and the cost of reading them from the cache.
    pub nano_usd: u64,
}

impl TurnUsage {
    pub(crate) fn input_tokens(&self) -> u64 {
        self.read_tokens.saturating_add(self.written.tokens).saturating_add(self.uncached.tokens)
    }
}

impl Premium {
    /// Returns the premium for at most `tokens` of the tokens, in nano-USD.
    pub(crate) fn share(self, tokens: u64) -> u64 {
        (u128::from(self.nano_usd) * u128::from(tokens.min(self.tokens)) / u128::from(self.tokens.max(1))) as u64
    }
}
