//! The data types of the request log, which has one entry per client request.
//!
//! These structs are stored in bincode format, so adding a field requires a new journal version and a new page version.

use super::decision::CallerIds;
use super::limit::ReachedLimit;
use super::page::arrival_ms;
use super::short_text::ShortText;
use crate::mcp_names::{MCP_ENDPOINT, is_mcp_name};
use crate::usage::record::Intent;
use bincode::{Decode, Encode};
use prompt_cache::Turn;
use std::sync::Arc;

/// The status of a request whose client disconnected before the response started, as in nginx's access log.
pub const STATUS_CLIENT_CLOSED: u16 = 499;

/// The endpoint type of a model request whose route is not known, because it was shed or lost.
pub const UNKNOWN_ENDPOINT: &str = "unknown";

/// The maximum stored length of an error message, in bytes.
pub const ERROR_MESSAGE_MAX: usize = 400;
/// The maximum stored length of a model name, target name or tag, in bytes.
pub const NAME_MAX: usize = 400;
/// The space that one journal record has for the attempts in [`LogHead::earlier`], in bytes.
const ATTEMPT_BYTES_MAX: usize = 5_000;
/// An upper bound on the encoded size of an attempt without its names and its message.
const ATTEMPT_FIXED_BYTES: usize = 150;

/// A finished request, as the request path reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogRecord {
    /// The ID of the request, which starts with its arrival time.
    pub request: [u8; 16],
    /// The API key, user and team that made the request.
    pub caller: CallerIds,
    /// The reporting tag that the request specified.
    pub tag: Option<Arc<str>>,
    /// The fields that similar requests share.
    pub head: LogHead,
    /// The request's timing and usage.
    pub details: LogDetails,
    /// The hashes of the last attempt's prompt. Only clusters at level 8 may record them.
    pub turn: Option<Box<Turn>>,
}

/// A set of request log entries: those of one time slot, or those of one database transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestLog {
    /// The fields that similar entries share. Each entry refers to one head by index.
    pub heads: Vec<LogHead>,
    /// The entries.
    pub entries: Vec<LogEntry>,
}

/// A finished request in a [`RequestLog`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogEntry {
    /// The ID of the request, which starts with its arrival time.
    pub request: [u8; 16],
    /// The node that served the request.
    pub node: u64,
    /// The API key, user and team that made the request.
    pub caller: CallerIds,
    /// The reporting tag, as in usage records: the request's own tag, or else the default tag of its API key.
    pub tag: Option<Arc<str>>,
    /// The index of the entry's head in [`RequestLog::heads`].
    pub head: usize,
    /// The request's timing and usage.
    pub details: LogDetails,
    /// Whether the entry is stored in a page. It is false only for an entry that is shipped while
    /// `usage.decisions_days` is 0, which counts only toward the statistics.
    pub is_stored: bool,
    /// The hashes of the prompt, while the entry is being shipped. Pages do not contain them.
    pub turn: Option<Box<Turn>>,
}

/// The part of a request log entry that is often identical for many requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct LogHead {
    /// The outcome of the request.
    pub outcome: Outcome,
    /// The HTTP status of the response. It is [`STATUS_CLIENT_CLOSED`] if the client left before the response started,
    /// and 0 if the request was lost. An interrupted stream keeps its status of 200.
    pub status: u16,
    /// The error that ended the request. `None` if the request succeeded, was canceled or was lost.
    pub error: Option<Box<LogError>>,
    /// The limit that rejected or delayed the request, if any.
    pub limit: Option<Box<ReachedLimit>>,
    /// The endpoint type, such as `chat` or `embeddings`. It is empty for a route that calls no model.
    pub endpoint: ShortText,
    /// The client program: the `User-Agent` header up to its first comment. It is empty if there is no such header.
    pub client: ShortText,
    /// The model name that the client requested, if the request got that far.
    pub model: Option<Arc<str>>,
    /// The name of the configured model that `model` resolved to. `None` if the model is unknown.
    pub pool: Option<Arc<str>>,
    /// Whether the client requested a stream.
    pub is_stream: bool,
    /// Whether the request is a line of a batch.
    pub is_batch: bool,
    /// The role of stored responses in the request.
    pub cache: CacheStatus,
    /// The attempts before `last`, oldest first. [`LogDetails::earlier`] has the same order.
    pub earlier: Vec<AttemptHead>,
    /// The request's last attempt, or `None` if the request ended before its first attempt.
    pub last: Option<AttemptHead>,
    /// The names of the routing rules that applied to the request, in order and separated by commas.
    pub rule: Option<Arc<str>>,
}

/// The part of a request log entry that is specific to one request. All durations are in microseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct LogDetails {
    /// The time from the request's arrival to the end of its response.
    pub latency_us: u64,
    /// The time from the request's arrival to the first output of a stream. `None` if no output was streamed.
    pub ttft_us: Option<u64>,
    /// The time spent waiting for admission, over all attempts.
    pub queue_us: u64,
    /// The ID of the agent session that the request belongs to.
    pub session: Option<[u8; 16]>,
    /// The number of further identical requests that were only counted, because they were part of a flood or were shed.
    pub repeats: u64,
    /// Whether the request was selected for content capture.
    pub is_captured: bool,
    /// The timing and usage of the attempts in [`LogHead::earlier`].
    pub earlier: Vec<AttemptDetails>,
    /// The timing and usage of [`LogHead::last`]. All zero if there is no attempt.
    pub last: AttemptDetails,
}

/// The way in which a request or an attempt ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Encode, Decode)]
pub enum Outcome {
    /// The response was complete and had a success status.
    #[default]
    Success,
    /// The gateway rejected the request, or a guardrail blocked its response.
    Rejected,
    /// The provider returned an error or an unusable response, timed out, or could not be reached.
    UpstreamError,
    /// The response had started, and the provider's stream then failed.
    Interrupted,
    /// The client disconnected before the response was complete.
    Canceled,
    /// The node's process exited during the request.
    Lost,
}

/// The role of stored responses in a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub enum CacheStatus {
    /// Response caching does not apply to the caller or the model.
    #[default]
    Off,
    /// The response came from the cache.
    Hit,
    /// The response was not in the cache.
    Miss,
    /// Caching is enabled, but the request cannot be cached.
    Bypass,
    /// The response to an earlier request with the same idempotency key was returned.
    Replay,
}

/// An error of a request or an attempt. It contains no secrets and no text from the request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct LogError {
    /// The machine-readable error code.
    pub code: ShortText,
    /// The error message, of at most [`ERROR_MESSAGE_MAX`] bytes.
    pub message: Arc<str>,
    /// Whether the code and the message are the provider's instead of the gateway's.
    pub is_from_provider: bool,
}

/// The target and the result of one attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub struct AttemptHead {
    /// The zero-based number of the attempt, as in its usage record and its decision record.
    pub number: u8,
    /// The model that was called, as in the usage record. It differs from the request's model after a fallback.
    pub model: Arc<str>,
    /// The target that was called, which is the `provider` of the usage record.
    pub target: Arc<str>,
    /// The outcome of the attempt.
    pub outcome: Outcome,
    /// The provider's HTTP status, or 0 if none was received.
    pub status: u16,
    /// The reason why the attempt failed, if it is known.
    pub error: Option<Box<LogError>>,
    /// Whether the attempt reached its target, and therefore has a usage record.
    pub was_sent: bool,
    /// Whether the attempt called a fallback model.
    pub is_fallback: bool,
}

/// The timing and usage of one attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct AttemptDetails {
    /// The time from the request's arrival to the start of the attempt, in microseconds.
    pub start_us: u64,
    /// The duration of the attempt, in microseconds.
    pub duration_us: u64,
    /// The tokens and the cost, as in the attempt's usage record.
    pub usage: LogUsage,
}

/// The tokens and the cost of a request or an attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct LogUsage {
    /// All input tokens, including `cached_tokens`.
    pub input_tokens: u64,
    /// All output tokens.
    pub output_tokens: u64,
    /// The input tokens that were read from the provider's prompt cache.
    pub cached_tokens: u64,
    /// The cost in nano-USD.
    pub cost_nano_usd: u64,
}

impl Outcome {
    /// All outcomes.
    pub const ALL: [Self; 6] =
        [Self::Success, Self::Rejected, Self::UpstreamError, Self::Interrupted, Self::Canceled, Self::Lost];

    /// Returns the name used in JSON, metrics and filters.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Success => "success",
            Self::Rejected => "rejected",
            Self::UpstreamError => "upstream_error",
            Self::Interrupted => "interrupted",
            Self::Canceled => "canceled",
            Self::Lost => "lost",
        }
    }
}

impl CacheStatus {
    /// Returns the name used in JSON, or `None` for [`Self::Off`].
    pub fn as_str(self) -> Option<&'static str> {
        match self {
            Self::Off => None,
            Self::Hit => Some("hit"),
            Self::Miss => Some("miss"),
            Self::Bypass => Some("bypass"),
            Self::Replay => Some("replay"),
        }
    }
}

impl RequestLog {
    /// Returns each entry with its head.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&LogHead, &LogEntry)> {
        self.entries.iter().map(|entry| (&self.heads[entry.head], entry))
    }
}

impl LogEntry {
    /// Returns the time at which the request arrived, in microseconds since the Unix epoch. It is taken from the
    /// request ID, which has millisecond precision.
    pub fn arrival_us(&self) -> u64 {
        arrival_ms(&self.request) * 1_000
    }
}

impl LogHead {
    /// Returns the request's attempts, oldest first. `details` must belong to an entry with this head.
    pub fn attempts<'a>(
        &'a self,
        details: &'a LogDetails,
    ) -> impl Iterator<Item = (&'a AttemptHead, &'a AttemptDetails)> {
        self.earlier.iter().zip(&details.earlier).chain(self.last.iter().map(|last| (last, &details.last)))
    }

    /// Returns the target of the last attempt.
    pub fn target(&self) -> Option<&Arc<str>> {
        self.last.as_ref().map(|last| &last.target)
    }

    /// Returns the number of attempts after the first.
    pub fn retries(&self) -> u64 {
        self.earlier.len() as u64
    }

    /// Returns whether the last attempt called a fallback model.
    pub fn used_fallback(&self) -> bool {
        self.last.as_ref().is_some_and(|last| last.is_fallback)
    }
}

impl LogDetails {
    /// Returns the number of requests that the entry stands for.
    pub fn request_count(&self) -> u64 {
        self.repeats.saturating_add(1)
    }

    /// Returns the tokens and the cost of all attempts.
    pub fn usage(&self) -> LogUsage {
        self.earlier.iter().fold(self.last.usage, |sum, attempt| sum.plus(attempt.usage))
    }
}

impl LogUsage {
    fn plus(self, other: Self) -> Self {
        Self {
            input_tokens: self.input_tokens.saturating_add(other.input_tokens),
            output_tokens: self.output_tokens.saturating_add(other.output_tokens),
            cached_tokens: self.cached_tokens.saturating_add(other.cached_tokens),
            cost_nano_usd: self.cost_nano_usd.saturating_add(other.cost_nano_usd),
        }
    }
}

impl LogRecord {
    /// Builds the entry of a request whose attempt `intent` was in flight when its node's process exited. The usage
    /// matches the attempt's usage record, which charges the reserved cost.
    pub fn lost(intent: &Intent) -> Self {
        let attempt = AttemptHead {
            number: intent.call.attempt,
            model: intent.model.clone(),
            target: intent.target.clone(),
            outcome: Outcome::Lost,
            was_sent: true,
            ..AttemptHead::default()
        };
        let usage = LogUsage { cost_nano_usd: intent.cost_reserved_nano_usd, ..LogUsage::default() };
        let last = AttemptDetails { usage, ..AttemptDetails::default() };
        Self {
            request: intent.call.request.0,
            caller: CallerIds { key: Some(intent.key_id), user: intent.user, team: intent.team },
            tag: intent.tag.clone(),
            head: LogHead {
                outcome: Outcome::Lost,
                endpoint: ShortText::new(if is_mcp_name(&intent.pool) { MCP_ENDPOINT } else { UNKNOWN_ENDPOINT }),
                model: Some(intent.model.clone()),
                pool: Some(intent.pool.clone()),
                last: Some(attempt),
                ..LogHead::default()
            },
            details: LogDetails { session: intent.session, last, ..LogDetails::default() },
            turn: None,
        }
    }

    /// Adds the request's next attempt.
    pub fn push_attempt(&mut self, head: AttemptHead, details: AttemptDetails) {
        let before = std::mem::replace(&mut self.details.last, details);
        if let Some(earlier) = self.head.last.replace(head) {
            self.head.earlier.push(earlier);
            self.details.earlier.push(before);
        }
    }

    /// Shortens the record so that it fits into one journal record.
    ///
    /// If the earlier attempts are too large, the oldest lose their error messages. If that is not enough, they are
    /// omitted, and their usage is added to the oldest attempt that is kept.
    pub fn truncate(&mut self) {
        let LogHead { model, pool, error, limit, earlier, last, rule, .. } = &mut self.head;
        let limit_pool = limit.iter_mut().filter_map(|limit| limit.pool_mut());
        let names = [model, pool, rule, &mut self.tag].into_iter().flatten().chain(limit_pool);
        names.for_each(|name| truncate_text(name, NAME_MAX));
        error.iter_mut().for_each(|error| truncate_text(&mut error.message, ERROR_MESSAGE_MAX));
        earlier.iter_mut().chain(last).for_each(AttemptHead::truncate);
        let mut bytes: usize = earlier.iter().map(AttemptHead::encoded_bytes_max).sum();
        for error in earlier.iter_mut().filter_map(|attempt| attempt.error.as_mut()) {
            if bytes > ATTEMPT_BYTES_MAX {
                bytes -= std::mem::take(&mut error.message).len();
            }
        }
        while bytes > ATTEMPT_BYTES_MAX {
            bytes -= earlier.remove(0).encoded_bytes_max();
            let omitted = self.details.earlier.remove(0);
            let next = self.details.earlier.first_mut().unwrap_or(&mut self.details.last);
            next.usage = next.usage.plus(omitted.usage);
        }
    }
}

impl AttemptHead {
    fn truncate(&mut self) {
        truncate_text(&mut self.model, NAME_MAX);
        truncate_text(&mut self.target, NAME_MAX);
        self.error.iter_mut().for_each(|error| truncate_text(&mut error.message, ERROR_MESSAGE_MAX));
    }

    fn encoded_bytes_max(&self) -> usize {
        let message = self.error.as_ref().map_or(0, |error| error.message.len());
        ATTEMPT_FIXED_BYTES + self.model.len() + self.target.len() + message
    }
}

fn truncate_text(text: &mut Arc<str>, bytes_max: usize) {
    if text.len() > bytes_max {
        *text = text[..text.floor_char_boundary(bytes_max)].into();
    }
}
