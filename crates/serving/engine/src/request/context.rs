//! Per-request state that is collected along the pipeline, so that a rejection can report as much detail as a
//! successful response.

use crate::admission::Admission;
use crate::error::rejection::Rejection;
use crate::error::{Error, Subject};
use crate::marketplace::Deal;
use crate::observability::request_log::LogFields;
use crate::observability::traces::RequestTrace;
use crate::request::client_link::ClientLink;
use crate::routing::rules::RuleProgress;
use crate::screening::Findings;
use crate::storage::capture::Recording;
use bytes::Bytes;
use dialects::Family;
use http::HeaderValue;
use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use store::identity::{Caller, InvalidTag};
use store::usage::RequestId;
use store::usage::request_log::Decision;

/// The ID, time and origin of a request's arrival. It is stored in the request's extensions.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    /// The request ID.
    pub id: RequestId,
    /// The arrival time on the boot clock, in microseconds.
    pub at_us: u64,
    /// The client's IP address, as reported by the connection.
    pub client: Option<IpAddr>,
}

/// The information collected about a request so far.
#[derive(Debug)]
pub struct RequestContext {
    // Set before the pipeline starts.
    pub arrival: Arrival,
    pub family: Family,
    /// The request body, if it was read before the pipeline started.
    pub body: Option<Bytes>,
    /// The request's trace, if it is traced.
    pub trace: Option<Arc<RequestTrace>>,
    pub client: ClientHints,
    pub link: ClientLink,

    // Each written by one step.
    pub content: ContentReport,
    pub admission: AdmissionReport,
    pub attempt: AttemptReport,
    /// The recording of the request's content, if a capture policy selected it.
    pub recording: Option<Box<Recording>>,

    // Updated by several steps, because a request can change its payer, its model or its supplier.
    pub caller: Option<Arc<Caller>>,
    pub pool: Option<Arc<str>>,
    /// The effects of routing rules. It is `None` until the request reaches a model with rules or a fallback.
    pub routing: Option<Box<RuleProgress>>,
    /// The price and usage reporting state for a response that is bought or sold on the marketplace. It is `None` for
    /// all other responses.
    pub deal: Option<Deal>,
    /// The time spent waiting for the client's body and for upstream providers, in microseconds. This time does not
    /// count as gateway overhead.
    pub external_us: u64,
    /// The state of the request's log entry.
    pub log: LogFields,
}

/// Facts about the client and its intent, which the route handler sets.
#[derive(Debug, Default)]
pub struct ClientHints {
    /// Whether the request only tests which features the gateway supports, as coding agents do at startup. Rejecting
    /// such a request is normal.
    pub is_probe: bool,
    /// Whether the client is Codex, which expects some rejections in a special format.
    pub is_codex: bool,
    /// Whether the client is Claude Code, which shows the budget from special headers.
    pub is_claude_code: bool,
    /// The gateway's URL as the client sees it. It is set only for a caller with a budget.
    pub base_url: Option<String>,
    /// Whether the request was sent to `/responses/compact`.
    pub is_compaction: bool,
}

/// Facts about the request's content, which the read step sets.
#[derive(Debug)]
pub struct ContentReport {
    /// The optional tag that the client supplied to label the request in usage reports. An invalid tag is stored as
    /// `Err`, and a later check rejects the request.
    pub tag: Result<Option<Arc<str>>, InvalidTag>,
    /// The name of the requested model. It is `None` until the gateway has confirmed that the model exists.
    pub model: Option<Arc<str>>,
    pub session_id: Option<[u8; 16]>,
    /// The options in the request that are specific to another LLM gateway product and have no equivalent in this
    /// gateway.
    pub unsupported_options: Vec<String>,
    /// The guardrail matches in the request.
    pub findings: Findings,
    /// The version of the guardrail rules when the request arrived.
    pub firewall_version: u64,
    /// The response cache outcome, if caching is enabled for the caller.
    pub cache: Option<&'static str>,
    /// The number of times that the conversation's last tool call has been repeated. It is set only if the count is
    /// high enough to warn about a tool call loop.
    pub tool_loop: Option<u32>,
}

impl Default for ContentReport {
    fn default() -> Self {
        Self {
            tag: Ok(None),
            model: None,
            session_id: None,
            unsupported_options: Vec::new(),
            findings: Findings::default(),
            firewall_version: 0,
            cache: None,
            tool_loop: None,
        }
    }
}

/// The result of the admit step.
#[derive(Debug, Default)]
pub struct AdmissionReport {
    /// The time from requesting capacity to the admission decision.
    pub wait: Duration,
    /// Whether the request had to queue because no capacity was available. Waiting only for the admission decision
    /// itself does not count.
    pub was_queued: bool,
    pub queue_position: Option<u32>,
    /// The latest admission decision. It is kept here until it is written to the journal together with an upstream
    /// attempt or a rejection.
    pub decision: Option<Box<Decision>>,
    pub quota_remaining: Option<u64>,
    /// The smallest remaining amount among the budgets that apply to the request, in nano-USD.
    pub budget_remaining: Option<u64>,
    /// The amounts that are left of the session's limits, as `[budget in nano-USD, tokens]`. It is `None` unless the
    /// request was admitted as part of a session.
    pub session_remaining: Option<[Option<u64>; 2]>,
    /// The name of the limit that made the gateway cap the output tokens: a session limit or the model's context
    /// window. It is `None` if the gateway imposed no cap.
    pub capped_by: Option<&'static str>,
    /// The model whose missing price made the request reserve a fallback price.
    pub missing_price: Option<Arc<str>>,
    /// The wall-clock time of admission, in microseconds since the Unix epoch.
    pub scheduled_wall_us: Option<u64>,
}

impl AdmissionReport {
    /// Returns the queue time for the request log, which is 0 unless the request waited for capacity.
    pub(crate) fn queue_us(&self) -> u64 {
        if self.was_queued { u64::try_from(self.wait.as_micros()).unwrap_or(u64::MAX) } else { 0 }
    }
}

/// The result of the latest attempt, which the call step sets.
#[derive(Debug, Default)]
pub struct AttemptReport {
    pub provider: Option<Arc<str>>,
    /// The ID that the provider assigned to the latest upstream attempt. The provider's support team needs it to
    /// investigate a request.
    pub provider_request_id: Option<HeaderValue>,
    /// The request fields that were dropped because the model does not support them.
    pub dropped_fields: Vec<Cow<'static, str>>,
    /// The names of the request fields that had to be changed so that the model accepts the request.
    pub changed_fields: Vec<&'static str>,
    /// Whether the request was sent upstream. If it was, the end of the request is recorded when the upstream attempt
    /// ends.
    pub was_sent: bool,
    /// Whether the caller was charged for an attempt that produced no response for the client.
    pub was_charged: bool,
    /// The sentences that name the fallbacks that the caller may not use. It is set once the request needs a fallback.
    pub skipped_fallbacks: Option<Box<str>>,
}

impl RequestContext {
    pub fn new(arrival: Arrival, family: Family) -> Self {
        Self {
            arrival,
            family,
            body: None,
            trace: None,
            client: ClientHints::default(),
            link: ClientLink::default(),
            content: ContentReport::default(),
            admission: AdmissionReport::default(),
            attempt: AttemptReport::default(),
            recording: None,
            caller: None,
            pool: None,
            routing: None,
            deal: None,
            external_us: 0,
            log: LogFields::default(),
        }
    }

    /// Returns the time since the request arrived, in microseconds, excluding the time spent waiting for the client's
    /// body and for upstream providers.
    pub fn gateway_time_us(&self) -> u64 {
        base::clock::boot_us().saturating_sub(self.arrival.at_us).saturating_sub(self.external_us)
    }

    /// Returns the gateway overhead, which is [`Self::gateway_time_us`] minus the wait for capacity.
    pub fn overhead_us(&self) -> u64 {
        self.gateway_time_us().saturating_sub(u64::try_from(self.admission.wait.as_micros()).unwrap_or(u64::MAX))
    }

    /// Returns the details that the message for `error` can show: the names of the API key, user, team and model, and
    /// the limits that were reached. Does no I/O.
    pub fn error_subject(&self, admission: &Admission, error: &Error) -> Subject<'_> {
        let caller = self.caller.as_deref();
        let limits = match (error, caller) {
            (Error::Rejected(Rejection::Tenant { scope, .. }), Some(caller)) => {
                let mut tenants = caller.tenants.iter().chain(caller.model_quota_limits());
                admission.active_limits(*scope, tenants.find(|limits| limits.scope == *scope))
            }
            _ => None,
        };
        // Marketplace buyers and unverified keys have placeholder names.
        let named = caller.filter(|caller| caller.pass.is_none() && caller.request_tokens_max.is_none());
        let key = named.map(|caller| &*caller.key_name).filter(|name| !name.is_empty());
        let user = named.and_then(Caller::user_name);
        let team = named.and_then(Caller::team_name);
        let missing_price = self.admission.missing_price.as_deref();
        let base_url = named.and(self.client.base_url.as_deref());
        let model = match error {
            // A routing rule or a fallback can have sent the request to another model.
            Error::UpstreamKey | Error::UpstreamToken | Error::UpstreamProject | Error::UpstreamOutOfCredit
                if self.routing.is_some() =>
            {
                self.pool.as_deref()
            }
            _ => self.content.model.as_deref(),
        };
        let ancestors = named.map_or(&[][..], Caller::ancestor_names);
        let skipped = self.attempt.skipped_fallbacks.as_deref();
        Subject { key, user, team, ancestors, model, missing_price, limits, base_url, skipped }
    }
}
