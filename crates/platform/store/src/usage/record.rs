//! The journal's data types: attempts, their reservations and their outcomes. This module performs no I/O.

use ledger::model::{CountedQuotas, Epoch, Incarnation, KeyId, Priority, TeamId, UserId};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// The ID of a client request, formatted as `req_` followed by 32 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RequestId(pub [u8; 16]);

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "req_{:032x}", u128::from_be_bytes(self.0))
    }
}

/// A generator of request IDs that are ordered by time and unique across processes and nodes. It makes no system call
/// per ID.
#[derive(Debug)]
pub struct RequestIds {
    process: [u8; 6],
    next: AtomicU32,
}

impl RequestIds {
    /// Creates a generator with a random process ID.
    pub fn new() -> std::io::Result<Self> {
        let mut process = [0u8; 6];
        getrandom::fill(&mut process).map_err(|error| std::io::Error::other(error.to_string()))?;
        Ok(Self { process, next: AtomicU32::new(0) })
    }

    /// Returns the next ID.
    ///
    /// An ID consists of 6 bytes of wall-clock milliseconds, 6 bytes that identify the process, and a 4-byte counter.
    pub fn next(&self) -> RequestId {
        let mut id = [0u8; 16];
        let millis = base::clock::wall_us() / 1_000;
        id[..6].copy_from_slice(&millis.to_be_bytes()[2..]);
        id[6..12].copy_from_slice(&self.process);
        id[12..].copy_from_slice(&self.next.fetch_add(1, Ordering::Relaxed).to_be_bytes());
        RequestId(id)
    }
}

/// The ID of one upstream attempt of a request, which is also the key of its usage record.
///
/// The first attempt is number 0, and retries and fallbacks count up. The ID is formatted as the request ID, with the
/// suffix `.1`, `.2` and so on from the second attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct CallId {
    /// The ID of the client's request.
    pub request: RequestId,
    /// The zero-based number of the attempt.
    pub attempt: u8,
}

impl From<RequestId> for CallId {
    fn from(request: RequestId) -> Self {
        Self { request, attempt: 0 }
    }
}

impl fmt::Display for CallId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.attempt {
            0 => write!(f, "{}", self.request),
            call => write!(f, "{}.{call}", self.request),
        }
    }
}

/// The start record of an upstream attempt, which describes the request and the capacity that it reserved. It is
/// written to the journal before the attempt is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Intent {
    /// The ID of the attempt.
    pub call: CallId,
    /// The ID of the run of the node's process that makes the attempt. It changes with every restart.
    pub incarnation: Incarnation,
    /// The ID of the ledger reservation that the attempt holds against the limits of its key, user and team, or 0 if
    /// there is none.
    pub reservation: u64,
    /// The sequence number of the node's lease under which the attempt was admitted. A lease is the node's time-limited
    /// permission to use rate limit capacity that the leader has granted to it.
    pub epoch: Epoch,
    /// The running total of the model's tokens that this node had spent under its lease (see `epoch`), including this
    /// attempt's tokens. Crash recovery uses it to determine how much of the leased capacity was never spent.
    pub spent: u64,
    /// The name of the model pool whose rate limits the attempt reserves capacity from.
    pub pool: Arc<str>,
    /// The model that the client requested.
    pub model: Arc<str>,
    /// The target that is called, which becomes the `provider` of the usage record.
    pub target: Arc<str>,
    /// The ID of the caller's API key.
    pub key_id: KeyId,
    /// The caller's user.
    pub user: Option<UserId>,
    /// The caller's team.
    pub team: Option<TeamId>,
    /// The ID of the agent session that the request belongs to, or `None` if the API key does not use sessions.
    pub session: Option<[u8; 16]>,
    /// The tag under which the client wants the request to be reported.
    pub tag: Option<Arc<str>>,
    /// The priority of the request.
    pub priority: Priority,
    /// The number of tokens reserved from the pool and from the token rate limits of the caller's key, user and team.
    pub tokens_reserved: u64,
    /// The cost of the reserved tokens in nano-USD, at the price in effect when the request arrived.
    pub cost_reserved_nano_usd: u64,
    /// The quotas that the attempt counts against.
    pub counted: CountedQuotas,
    /// The wall-clock time at which the attempt started, in microseconds since the Unix epoch.
    pub started_wall_us: u64,
    /// The model that serves the attempt. It is `None` for a tool call, and in journal records before version 10.
    pub served: Option<ServedAs>,
}

/// The model that served an attempt, recorded because aliases and targets can change before a price is corrected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServedAs {
    /// The model after aliases were resolved.
    pub model: Arc<str>,
    /// The provider's name for the model.
    pub upstream_model: Arc<str>,
    /// Whether the requested name was an alias for the model.
    pub via_alias: bool,
    /// Whether the model had no price, so that a hard budget reserved a fallback price.
    pub has_fallback_price: bool,
}

/// The outcome of an upstream attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Status {
    /// The upstream's response was relayed to the client completely, even if it had an HTTP error status.
    Ok,
    /// The response was interrupted or never arrived, because the client or upstream disconnected or a deadline passed.
    Cut,
    /// The outcome is unknown because the process exited during the attempt. The attempt is charged in full.
    Lost,
}

impl Status {
    /// Returns the name used in SQL and JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Cut => "cut",
            Self::Lost => "lost",
        }
    }
}

/// The reason why the recorded cost of an attempt may differ from the provider's bill.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum IncompleteReason {
    /// The model, or another item that the attempt used, has no price.
    Unpriced,
    /// The provider reported no usage or only partial usage. The gateway either counted the usage itself or charged the
    /// amount that the attempt had reserved.
    Estimated,
    /// The provider reported impossibly high usage. The gateway charged the maximum possible usage.
    Implausible,
}

impl IncompleteReason {
    /// Returns the name used in SQL and JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unpriced => "unpriced",
            Self::Estimated => "estimated",
            Self::Implausible => "implausible",
        }
    }
}

/// The outcome and actual usage of an attempt, recorded before the last byte of the response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettledAttempt {
    /// The outcome of the attempt.
    pub status: Status,
    /// The number of input tokens.
    pub prompt_tokens: u64,
    /// The number of output tokens.
    pub completion_tokens: u64,
    /// The number of tokens charged against the limits of the pool and of the caller's key, user and team.
    pub charged_tokens: u64,
    /// The cost charged to the caller's key, user and team, in nano-USD.
    pub cost_nano_usd: u64,
    /// The reason why the recorded cost may differ from the provider's bill, or `None` if there is no such reason.
    pub incomplete: Option<IncompleteReason>,
    /// The upstream's HTTP status, or 0 if none was received.
    pub http_status: u16,
    /// Whether the response was streamed.
    pub streamed: bool,
    /// The duration of the attempt, in microseconds.
    pub latency_us: u64,
    /// The time that the request waited for admission, in microseconds.
    pub wait_us: u64,
    /// The guardrail matches in the request and the response, as space-separated `RULE=MODE:COUNT` entries, e.g.
    /// `email=redact:2`. `None` if nothing matched.
    pub guardrail_matches: Option<Arc<str>>,
    /// The ID that the provider assigned to the request, for looking it up with the provider. It is `None` if the
    /// provider returned no ID.
    pub provider_request_id: Option<Arc<str>>,
    /// The inputs to the attempt's price other than its input and output token counts, such as cached tokens or web
    /// searches. It is `None` if the cost is an estimate.
    pub billing_details: Option<super::BillingDetails>,
    /// The cost that the provider reported, in nano-USD. It is stored only together with [`Intent::served`].
    pub reported_nano_usd: Option<u64>,
}
