//! The data types of a decision. They contain no prompt text and no user names.
//!
//! These structs are stored in bincode format, so adding a field requires a new journal version and a new page version.

use super::limit::ReachedLimit;
use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use ledger::model::{KeyId, Scope, Spend, TeamId, UserId};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// A special attempt number that marks the last decision record of a request that ended without a response from any
/// provider.
pub const FINAL_ATTEMPT: u8 = u8::MAX;

/// The maximum stored length of a name or message, in bytes.
const TEXT_MAX: usize = 400;

/// A record of how the gateway handled one attempt of a request: whether it was sent or rejected, how long it waited,
/// and which limit applied.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Decision {
    /// The request's caller and parameters, the limit that it reached, and the error that it received. These fields are
    /// often identical across decisions, so the database stores them once per group.
    pub head: Head,
    /// The ID of the request, which starts with its arrival time.
    pub request: [u8; 16],
    /// The zero-based number of the attempt, or [`FINAL_ATTEMPT`] for the last record of a request that got no response
    /// from any provider.
    pub attempt: u8,
    /// The time at which the attempt started admission (the check against rate limits and quotas), in microseconds
    /// since the Unix epoch. For a request that was rejected before admission, it is the time of the rejection.
    pub at_us: u64,
    /// The attempt's size, wait time and outcome.
    pub details: DecisionDetails,
}

/// The part of a decision record that is often identical for many requests: the caller, the parameters, the limit
/// reached and the error. It is stored once for all decisions that share it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Head {
    /// The IDs of the API key, user and team that made the request.
    pub caller: CallerIds,
    /// The parameters of the request.
    pub params: DecisionParams,
    /// The limit that rejected or delayed the request, if any.
    pub limit: Option<Box<ReachedLimit>>,
    /// The error that the client received, or `None` if this record has no error.
    pub rejection: Option<Box<RecordedError>>,
}

/// The IDs of a request's caller. All are `None` if the API key was invalid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallerIds {
    /// The ID of the API key.
    pub key: Option<KeyId>,
    /// The ID of the user.
    pub user: Option<UserId>,
    /// The ID of the team that is billed.
    pub team: Option<TeamId>,
}

// The ID types cannot derive these traits, because the ledger does not depend on bincode.
impl Encode for CallerIds {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.to_bytes().encode(encoder)
    }
}

impl<Context> Decode<Context> for CallerIds {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let [key, user, team]: [Option<[u8; 16]>; 3] = Decode::decode(decoder)?;
        Ok(Self { key: key.map(KeyId), user: user.map(UserId), team: team.map(TeamId) })
    }
}

bincode::impl_borrow_decode!(CallerIds);

impl Hash for CallerIds {
    /// Hashes 16 bytes instead of 96, because callers are looked up several times per request. Clients cannot choose
    /// IDs that collide, because IDs are random or are hashes.
    fn hash<H: Hasher>(&self, state: &mut H) {
        let [key, user, team] = self.to_bytes().map(|id| id.map_or(0, u128::from_le_bytes));
        state.write_u128(key ^ user.rotate_left(43) ^ team.rotate_left(86));
    }
}

/// The request parameters that a decision record stores. The model, pool and target names are `None` if the request
/// ended before they were known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct DecisionParams {
    /// The model name that the client requested.
    pub model: Option<Arc<str>>,
    /// The name of the configured model pool that the request was routed to. A pool is a model's set of targets and
    /// their shared limits.
    pub pool: Option<Arc<str>>,
    /// The target that was called.
    pub target: Option<Arc<str>>,
    /// The priority of the request.
    pub priority: u8,
    /// Whether the request specified the priority instead of inheriting it from its key.
    pub chose_priority: bool,
    /// The maximum total time that the request may wait in the queue for capacity, in milliseconds.
    pub wait_ms_max: u64,
    /// The input and output prices in nano-USD per thousand tokens, or `None` if the model has no price.
    pub price: Option<[u64; 2]>,
}

/// An error that a client received.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Encode, Decode)]
pub struct RecordedError {
    /// The HTTP status code.
    pub status: u16,
    /// The machine-readable error code.
    pub reason: Arc<str>,
    /// The error message, without request-specific values and without any content from the request body.
    pub message: Arc<str>,
}

/// The part of a decision record that is specific to one attempt: its size, its wait and its outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct DecisionDetails {
    /// The capacity that the request needed, or `None` if the request ended before it was checked against the limits.
    pub size: Option<RequestSize>,
    /// The time that the request waited for capacity.
    pub wait: Wait,
    /// The outcome of the attempt.
    pub end: AttemptEnd,
}

/// The capacity that a request needs from its limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct RequestSize {
    /// The number of input tokens, as counted by the gateway.
    pub prompt_tokens: u64,
    /// The tokens and the cost that the request reserves against its limits.
    pub reserved: Amounts,
    /// The expected cost of the request in nano-USD, assuming that the response uses exactly the output tokens that
    /// were reserved from the rate limits.
    pub expected_nano_usd: u64,
    /// The minimum number of tokens that must remain in a quota for the request to be admitted. It assumes the shortest
    /// output that is still useful.
    pub min_tokens: u64,
    /// The minimum amount that must remain in a budget for the request to be admitted, in nano-USD. It assumes the
    /// shortest output that is still useful.
    pub min_nano_usd: u64,
}

/// The tokens and cost that are reserved or charged against limits. This is the form of [`Spend`] that decision records
/// store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Amounts {
    /// The tokens that count against rate limits.
    pub tokens: u64,
    /// The part of `tokens` that is output.
    pub output_tokens: u64,
    /// Additional tokens, beyond `tokens`, that count against quotas but not against rate limits.
    pub extra_tokens: u64,
    /// The cost that counts against budgets, in nano-USD.
    pub cost_nano_usd: u64,
}

/// The duration and cause of a request's wait to be admitted or rejected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Wait {
    /// The cause of the wait.
    pub cause: WaitCause,
    /// The duration of the wait, in microseconds.
    pub us: u64,
    /// The one-based queue position on arrival, or 0 if the request was not queued or never received its position.
    pub position: u32,
}

/// The cause of a request's wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub enum WaitCause {
    /// The request did not wait, because the node that received it decided on admission without contacting the leader.
    #[default]
    NoWait,
    /// The request waited only for the Raft leader to process its admission, not for capacity to become free.
    Leader,
    /// The request waited for capacity.
    Capacity,
}

/// The outcome of an attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub enum AttemptEnd {
    /// The client disconnected before any target was called.
    #[default]
    ClientDisconnected,
    /// The connection to the target failed, and nothing was charged.
    ConnectFailed,
    /// The request was sent to the target.
    Sent(CallDetails),
    /// The gateway rejected the request.
    Rejected(RejectionDetails),
}

/// The result of an attempt that was sent to a target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct CallDetails {
    /// The provider's HTTP status, or 0 if none was received.
    pub http_status: u16,
    /// Whether the response was interrupted.
    pub is_interrupted: bool,
    /// The number of input tokens that the provider reported.
    pub prompt_tokens: u64,
    /// The number of output tokens.
    pub completion_tokens: u64,
    /// The amounts charged against the limits.
    pub charged: Amounts,
    /// The time for which the attempt occupied its reserved capacity, in microseconds.
    pub duration_us: u64,
    /// A bit mask of the quotas that the attempt counts against, with the layout that `CountedQuotas::bit` defines.
    pub quotas: u64,
}

/// The details of a rejected request: the retry delay, the usage of the quota that rejected it, and how many identical
/// rejections followed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct RejectionDetails {
    /// The delay in milliseconds after which a retry may succeed, or 0 if it is unknown.
    pub retry_ms: u64,
    /// The amount that was already used of the quota that rejected the request, in the quota's unit (tokens, requests
    /// or nano-USD).
    pub used: u64,
    /// The amount that in-flight requests had reserved from the quota that rejected the request, in the same unit as
    /// `used`.
    pub reserved: u64,
    /// The number of further identical rejections that this record represents. During a flood of requests, identical
    /// rejections are counted instead of being recorded individually.
    pub repeats: u64,
    /// The length of the period in which the rejections counted in `repeats` occurred, in microseconds.
    pub repeats_within_us: u64,
}

impl Decision {
    /// Truncates names and messages that exceed the stored length, because clients control some of them.
    pub fn truncate_texts(&mut self) {
        let Head { params: terms, limit, rejection, .. } = &mut self.head;
        let names = [&mut terms.model, &mut terms.pool, &mut terms.target].into_iter().flatten();
        let message = rejection.iter_mut().map(|rejection| &mut rejection.message);
        for text in names.chain(message).chain(limit.iter_mut().filter_map(|limit| limit.pool_mut())) {
            if text.len() > TEXT_MAX {
                *text = text[..text.floor_char_boundary(TEXT_MAX)].into();
            }
        }
    }
}

impl CallerIds {
    /// Returns the scopes of the caller's key, user and team, omitting any that are absent.
    pub fn scopes(self) -> impl Iterator<Item = Scope> {
        [self.key.map(KeyId::scope), self.user.map(UserId::scope), self.team.map(TeamId::scope)].into_iter().flatten()
    }

    /// Returns the IDs of the key, the user and the team, in that order, for storing or hashing them.
    pub fn to_bytes(self) -> [Option<[u8; 16]>; 3] {
        [self.key.map(|id| id.0), self.user.map(|id| id.0), self.team.map(|id| id.0)]
    }

    /// Returns which of the caller's key, user and team owns the limit whose scope is `limit`, or `None` if none of
    /// them does. A per-model quota has a separate scope, which is mapped back to the key, user or team that owns the
    /// quota.
    pub fn limit_owner(self, limit: Scope) -> Option<Scope> {
        self.scopes().find(|scope| scope.owns(limit))
    }
}

impl DecisionDetails {
    /// Returns the number of requests that this decision record stands for: 1, plus any identical rejections that were
    /// only counted.
    pub fn request_count(&self) -> u64 {
        match self.end {
            AttemptEnd::Rejected(rejection) => rejection.repeats.saturating_add(1),
            _ => 1,
        }
    }

    /// Returns the time that the request was queued for capacity, in microseconds. Time spent only waiting for the Raft
    /// leader's response does not count.
    pub fn queued_us(&self) -> u64 {
        if self.wait.cause == WaitCause::Capacity { self.wait.us } else { 0 }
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
