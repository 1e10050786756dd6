//! The conditions by which request log entries are selected. This module performs no I/O.

use super::decision::CallerIds;
use super::entry::{CacheStatus, LogEntry, LogHead, Outcome};
use crate::team_history::TeamHistory;

/// The conditions that a request log entry must meet. The default value matches every entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogFilter {
    /// The entries that a caller without a role can see: those with any of these IDs. `None` for a viewer with a role.
    pub visible: Option<CallerIds>,
    /// The API key, user and team. An entry must have all IDs that are set.
    pub caller: CallerIds,
    /// The teams, with their subteams at the time of each request.
    pub teams: Option<TeamHistory>,
    /// The request ID.
    pub request: Option<[u8; 16]>,
    /// The earliest arrival time, in microseconds since the Unix epoch.
    pub from_us: Option<u64>,
    /// The exclusive end of the arrival time, in microseconds since the Unix epoch.
    pub to_us: Option<u64>,
    /// The requested or the configured model name.
    pub model: Option<String>,
    /// The HTTP status of the response.
    pub status: Option<StatusFilter>,
    /// The outcome of the request.
    pub outcome: Option<Outcome>,
    /// Whether to select only requests that did not succeed.
    pub errors_only: bool,
    /// Whether to select only requests that received an error response from the gateway instead of from a provider.
    /// `error_code` and `error_text` then apply only to that error.
    pub gateway_errors_only: bool,
    /// The error code of the request or of any attempt.
    pub error_code: Option<String>,
    /// Text in the error message of the request or of any attempt, compared without regard to ASCII case.
    pub error_text: Option<String>,
    /// The target of any attempt.
    pub target: Option<String>,
    /// The reporting tag.
    pub tag: Option<String>,
    /// The ID of the agent session.
    pub session: Option<[u8; 16]>,
    /// Text in the client program's name, compared without regard to ASCII case.
    pub client: Option<String>,
    /// The endpoint type.
    pub endpoint: Option<String>,
    /// The role of stored responses in the request.
    pub cache: Option<CacheStatus>,
    /// The node that served the request.
    pub node: Option<u64>,
    /// The thresholds.
    pub min: LogThresholds,
}

/// The smallest values that an entry can have. A threshold of 0 matches every entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogThresholds {
    /// The latency, in microseconds.
    pub latency_us: u64,
    /// The time to first token, in microseconds.
    pub ttft_us: u64,
    /// The queue time, in microseconds.
    pub queue_us: u64,
    /// The input tokens of all attempts.
    pub input_tokens: u64,
    /// The output tokens of all attempts.
    pub output_tokens: u64,
    /// The cached input tokens of all attempts.
    pub cached_tokens: u64,
    /// The cost of all attempts, in nano-USD.
    pub cost_nano_usd: u64,
    /// The number of attempts.
    pub attempts: u64,
}

/// An HTTP status, or a class of statuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusFilter {
    /// One status, e.g. 429.
    Exact(u16),
    /// All statuses with this first digit.
    Class(u16),
}

impl StatusFilter {
    /// Parses a status such as `429` or a class such as `5xx`.
    pub fn parse(text: &str) -> Option<Self> {
        match text.to_ascii_lowercase().as_bytes() {
            [class @ b'1'..=b'5', b'x', b'x'] => Some(Self::Class(u16::from(class - b'0'))),
            [b'1'..=b'5', _, _] => text.parse().ok().map(Self::Exact),
            _ => None,
        }
    }

    pub(super) fn matches(self, status: u16) -> bool {
        match self {
            Self::Exact(exact) => status == exact,
            Self::Class(class) => status / 100 == class,
        }
    }
}

impl LogFilter {
    /// Returns whether the fields that similar entries share meet the conditions.
    pub(super) fn matches_head(&self, head: &LogHead) -> bool {
        let attempts = || head.earlier.iter().chain(&head.last);
        let attempt_errors = || attempts().filter_map(|attempt| attempt.error.as_ref());
        let errors = || head.error.iter().chain(attempt_errors().filter(|_| !self.gateway_errors_only));
        let has_model = |model: &str| [&head.model, &head.pool].into_iter().flatten().any(|name| **name == *model);
        self.model.as_deref().is_none_or(has_model)
            && self.status.is_none_or(|status| status.matches(head.status))
            && self.outcome.is_none_or(|outcome| head.outcome == outcome)
            && (!self.errors_only || head.outcome != Outcome::Success)
            && (!self.gateway_errors_only || is_gateway_error(head))
            && self.error_code.as_deref().is_none_or(|code| errors().any(|error| error.code.as_str() == code))
            && self.error_text.as_deref().is_none_or(|text| errors().any(|error| contains(&error.message, text)))
            && self.target.as_deref().is_none_or(|target| attempts().any(|attempt| *attempt.target == *target))
            && self.client.as_deref().is_none_or(|client| contains(&head.client, client))
            && self.endpoint.as_deref().is_none_or(|endpoint| head.endpoint.as_str() == endpoint)
            && self.cache.is_none_or(|cache| head.cache == cache)
            && attempts().count() as u64 >= self.min.attempts
    }

    /// Returns whether the fields that are specific to one request meet the conditions.
    pub(super) fn matches_entry(&self, entry: &LogEntry) -> bool {
        let pairs = |ids: CallerIds| ids.to_bytes().into_iter().zip(entry.caller.to_bytes());
        let details = &entry.details;
        let usage = details.usage();
        self.visible.is_none_or(|ids| pairs(ids).any(|(wanted, id)| wanted.is_some() && wanted == id))
            && pairs(self.caller).all(|(wanted, id)| wanted.is_none() || wanted == id)
            && self.teams.as_ref().is_none_or(|teams| teams.contains(entry.caller.team, entry.arrival_us()))
            && self.request.is_none_or(|request| entry.request == request)
            && self.from_us.is_none_or(|from_us| entry.arrival_us() >= from_us)
            && self.to_us.is_none_or(|to_us| entry.arrival_us() < to_us)
            && (self.tag.is_none() || entry.tag.as_deref() == self.tag.as_deref())
            && (self.session.is_none() || details.session == self.session)
            && self.node.is_none_or(|node| entry.node == node)
            && details.latency_us >= self.min.latency_us
            && details.ttft_us.unwrap_or(0) >= self.min.ttft_us
            && details.queue_us >= self.min.queue_us
            && usage.input_tokens >= self.min.input_tokens
            && usage.output_tokens >= self.min.output_tokens
            && usage.cached_tokens >= self.min.cached_tokens
            && usage.cost_nano_usd >= self.min.cost_nano_usd
    }
}

/// Returns whether the client received an error response that the gateway generated.
pub(super) fn is_gateway_error(head: &LogHead) -> bool {
    head.status >= 400 && head.error.as_ref().is_some_and(|error| !error.is_from_provider)
}

fn contains(text: &str, part: &str) -> bool {
    text.to_ascii_lowercase().contains(&part.to_ascii_lowercase())
}
