//! The words of a decision. No text of a prompt is among them, and nobody's name.
//!
//! Shape: these structs, as bincode writes them. They are stored, so that a field is added only with another version of journal and page.

use super::limit::LimitMet;
use crate::usage::record::{CallId, RequestId};
use bincode::{Decode, Encode};
use ledger::model::{Scope, ScopeKind, Spend};
use std::sync::Arc;

/// In the place of the number of a call: the end of a request that got no answer of a provider.
pub const LAST: u8 = u8::MAX;

/// Bytes of a name or a sentence that are kept.
const TEXT_MAX: usize = 400;

/// What became of one try of a request.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Decision {
    /// What it has in common with others.
    pub head: Head,
    /// The id of the request, which begins with the time at which it came.
    pub request: [u8; 16],
    /// Which of its calls it is, or [`LAST`].
    pub call: u8,
    /// When it asked for capacity, or was refused before that. Units: microseconds of the wall clock since the Unix epoch.
    pub at_us: u64,
    /// What is its own.
    pub facts: Facts,
}

/// What equal decisions have in common.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Head {
    /// For whom.
    pub who: Who,
    /// What was asked for.
    pub terms: Terms,
    /// The limit that refused it, or that it waited for.
    pub limit: Option<Box<LimitMet>>,
    /// What its client was told instead of an answer.
    pub refusal: Option<Box<Refusal>>,
}

/// Whose request it is, by ids; none is known of one with a wrong key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub struct Who {
    /// The key.
    pub key: Option<[u8; 16]>,
    /// The user.
    pub user: Option<[u8; 16]>,
    /// The team that pays.
    pub team: Option<[u8; 16]>,
}

/// What was asked for, and on which terms; names are none as far as the request did not come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Terms {
    /// The model, by the name that the client gave.
    pub model: Option<Arc<str>>,
    /// The label of its pool.
    pub pool: Option<Arc<str>>,
    /// The target that was called.
    pub target: Option<Arc<str>>,
    /// How urgent it was.
    pub priority: u8,
    /// Whether the request chose that itself, and its key did not.
    pub chose_priority: bool,
    /// How long it may wait in all.
    pub wait_ms_max: u64,
    /// A thousand tokens that are read, and that are written, in nano-USD; none where the model has no price.
    pub price: Option<[u64; 2]>,
}

/// An error that a client got.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Refusal {
    /// Its status in HTTP.
    pub status: u16,
    /// The code by which programs know it.
    pub reason: Arc<str>,
    /// Its sentence, without what differs from one request to the next, and without anything of the request's body.
    pub sentence: Arc<str>,
}

/// What differs between equal decisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Facts {
    /// What it asked of limits; none where it did not come so far.
    pub size: Option<Size>,
    /// How long it waited for them.
    pub wait: Wait,
    /// How it ended.
    pub end: End,
}

/// What a request asks of limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Size {
    /// Tokens of its prompt, as the gateway counts them.
    pub prompt_tokens: u64,
    /// What is to be reserved.
    pub reserved: Amounts,
    /// What it costs if its answer is as long as rates reserve.
    pub expected_nano_usd: u64,
    /// What a quota of tokens must have left for the shortest answer that is worth a call.
    pub least_tokens: u64,
    /// The same of a budget.
    pub least_nano_usd: u64,
}

/// A [`Spend`] as it is stored here.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Amounts {
    /// Tokens as rates count them.
    pub tokens: u64,
    /// Of these, those of the answer.
    pub output_tokens: u64,
    /// Tokens that quotas count on top.
    pub extra_tokens: u64,
    /// Money.
    pub cost_nano_usd: u64,
}

/// The time between asking for capacity and the decision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Wait {
    /// For what.
    pub for_what: Waited,
    /// How long.
    pub us: u64,
    /// Its place in the queue when it came, from 1; 0 where it had none, or never learned it.
    pub position: u32,
}

/// What a request waited for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub enum Waited {
    /// For nothing: its node decided.
    #[default]
    No,
    /// For one round of the leader.
    Leader,
    /// For capacity.
    Capacity,
}

/// How a try ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub enum End {
    /// Its client left before anybody was called.
    #[default]
    Left,
    /// There was no connection to its target; nothing was charged.
    Unreached,
    /// Its target was called.
    Called(Called),
    /// Its client got an error of the gateway.
    Refused(Refused),
}

/// What a call came to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Called {
    /// The provider's status; 0 when none came.
    pub http_status: u16,
    /// Whether the answer broke off.
    pub is_cut: bool,
    /// Tokens of the prompt, by the provider.
    pub prompt_tokens: u64,
    /// Tokens of the answer.
    pub completion_tokens: u64,
    /// What limits were charged.
    pub charged: Amounts,
    /// For how long it held its capacity.
    pub took_us: u64,
    /// The quotas that it counts in; see [`ledger::model::Counted::bit`].
    pub quotas: u64,
}

/// How things stood at a refusal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Refused {
    /// When a new try may succeed; 0 where nobody knows.
    pub retry_ms: u64,
    /// What was used of the quota that refused it.
    pub used: u64,
    /// What requests that ran held of it.
    pub held: u64,
    /// Equal refusals behind it that were only counted, in a flood.
    pub more: u64,
    /// Within so long these came.
    pub more_within_us: u64,
}

impl Decision {
    /// The call that it is of.
    pub fn call_id(&self) -> CallId {
        CallId { request: RequestId(self.request), call: self.call }
    }

    /// Cuts names and sentences that are too long to be kept whole: a client chooses some of them.
    pub fn cut_texts(&mut self) {
        let Head { terms, limit, refusal, .. } = &mut self.head;
        let names = [&mut terms.model, &mut terms.pool, &mut terms.target].into_iter().flatten();
        let sentence = refusal.iter_mut().map(|refusal| &mut refusal.sentence);
        for text in names.chain(sentence).chain(limit.iter_mut().filter_map(|limit| limit.pool_mut())) {
            if text.len() > TEXT_MAX {
                *text = text[..text.floor_char_boundary(TEXT_MAX)].into();
            }
        }
    }
}

impl Who {
    /// Its key, user and team, as far as it has them.
    pub fn scopes(self) -> impl Iterator<Item = Scope> {
        let ids = [(ScopeKind::Key, self.key), (ScopeKind::User, self.user), (ScopeKind::Team, self.team)];
        ids.into_iter().filter_map(|(kind, id)| Some(Scope { kind, id: id? }))
    }

    /// Its own scope that a limit is of: quotas for some models have scopes beside it.
    pub fn owner_of(self, limit: Scope) -> Option<Scope> {
        let [first, last] = if limit.is_of_models() { limit.owner_ids() } else { [limit.id; 2] };
        self.scopes().find(|own| own.kind == limit.kind && (first..=last).contains(&own.id))
    }
}

impl Facts {
    /// How many requests it stands for.
    pub fn count(&self) -> u64 {
        match self.end {
            End::Refused(refused) => refused.more.saturating_add(1),
            _ => 1,
        }
    }

    /// How long it waited for capacity; a round of the leader is no wait.
    pub fn queued_us(&self) -> u64 {
        if self.wait.for_what == Waited::Capacity { self.wait.us } else { 0 }
    }
}

impl From<Spend> for Amounts {
    fn from(Spend { tokens, cost_nano_usd, extra_tokens, output_tokens }: Spend) -> Self {
        Self { tokens, output_tokens, extra_tokens, cost_nano_usd }
    }
}

impl From<Amounts> for Spend {
    fn from(Amounts { tokens, output_tokens, extra_tokens, cost_nano_usd }: Amounts) -> Self {
        Self { tokens, cost_nano_usd, extra_tokens, output_tokens }
    }
}
