//! Per-request state that is collected along the pipeline, so that a rejection can report as much detail as a
//! successful response.

use crate::admission::Admission;
use crate::error::{Error, Subject};
use crate::marketplace::Deal;
use crate::rejection::Rejection;
use crate::screening::Findings;
use crate::traces::RequestTrace;
use bytes::Bytes;
use dialects::Family;
use http::HeaderValue;
use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use store::identity::{Caller, InvalidTag};
use store::usage::RequestId;
use store::usage::decisions::Decision;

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
    pub arrival: Arrival,
    pub family: Family,
    pub caller: Option<Arc<Caller>>,
    /// Whether the request only probes for capabilities, as agents do at startup. A rejection is an expected response
    /// to a probe.
    pub is_probe: bool,
    /// Whether the client is Codex, which expects some rejections in a special format.
    pub is_codex: bool,
    /// The request body, if it was read before the pipeline started.
    pub body: Option<Bytes>,
    /// The reporting tag that the client supplied. A rule rejects the request if the tag is invalid.
    pub tag: Result<Option<Arc<str>>, InvalidTag>,
    /// The requested model, once it is known to exist.
    pub model: Option<Arc<str>>,
    pub session_id: Option<[u8; 16]>,
    pub pool: Option<Arc<str>>,
    pub provider: Option<Arc<str>>,
    /// The provider's request ID for the latest attempt, which the provider's support asks for.
    pub provider_request_id: Option<HeaderValue>,
    /// The time from requesting capacity to the admission decision.
    pub wait: Duration,
    /// Whether the request waited for capacity, rather than only for the admission decision.
    pub was_queued: bool,
    pub queue_position: Option<u32>,
    /// The latest admission decision, kept until an attempt or a rejection records it.
    pub decision: Option<Box<Decision>>,
    pub quota_remaining: Option<u64>,
    /// The smallest remaining budget, in nano-USD.
    pub budget_remaining: Option<u64>,
    /// The session's remaining budget in nano-USD and its remaining tokens.
    pub session_remaining: Option<[Option<u64>; 2]>,
    /// The limit that capped the response length: a session limit or the model's context window.
    pub capped_by: Option<&'static str>,
    /// The wall-clock time of admission, in microseconds since the Unix epoch.
    pub scheduled_wall_us: Option<u64>,
    /// The request fields that were dropped because the model does not support them.
    pub dropped_fields: Vec<Cow<'static, str>>,
    /// The request's options that are meant for another gateway and have no equivalent here.
    pub unsupported_options: Vec<String>,
    /// The parts of the request that had to be changed for the model.
    pub changed_fields: Vec<&'static str>,
    /// The guardrail matches in the request.
    pub findings: Findings,
    /// The version of the guardrail rules when the request arrived.
    pub firewall_version: u64,
    /// The response cache outcome, if caching is enabled for the caller.
    pub cache: Option<&'static str>,
    /// The number of times that the last tool call repeats, if it is high enough for a warning.
    pub tool_loop: Option<u32>,
    /// The time spent waiting for the client's body and for the upstream, which is not gateway overhead.
    pub external_us: u64,
    /// Whether an upstream was called. If so, the end of that attempt counts as the end of the request.
    pub was_sent: bool,
    /// Whether the caller was charged for an attempt that produced no response for the client.
    pub was_charged: bool,
    /// The request's trace, if it is traced.
    pub trace: Option<Arc<RequestTrace>>,
    /// The marketplace deal, if the response is bought or sold.
    pub deal: Option<Deal>,
    /// Whether an upstream has been called for a stream. From then on, the client can receive headers and pings before
    /// the response.
    pub called: CalledFlag,
}

impl RequestContext {
    pub fn new(arrival: Arrival, family: Family) -> Self {
        Self {
            arrival,
            family,
            caller: None,
            is_probe: false,
            is_codex: false,
            body: None,
            tag: Ok(None),
            model: None,
            session_id: None,
            pool: None,
            provider: None,
            provider_request_id: None,
            wait: Duration::ZERO,
            was_queued: false,
            queue_position: None,
            decision: None,
            quota_remaining: None,
            budget_remaining: None,
            session_remaining: None,
            capped_by: None,
            scheduled_wall_us: None,
            dropped_fields: Vec::new(),
            unsupported_options: Vec::new(),
            changed_fields: Vec::new(),
            findings: Findings::default(),
            firewall_version: 0,
            cache: None,
            tool_loop: None,
            external_us: 0,
            was_sent: false,
            was_charged: false,
            trace: None,
            deal: None,
            called: CalledFlag::default(),
        }
    }

    /// Returns the time since the request arrived, excluding time spent on the client and on upstreams.
    pub fn gateway_time_us(&self) -> u64 {
        base::clock::boot_us().saturating_sub(self.arrival.at_us).saturating_sub(self.external_us)
    }

    /// Returns the gateway overhead, which is [`Self::gateway_time_us`] minus the wait for capacity.
    pub fn overhead_us(&self) -> u64 {
        self.gateway_time_us().saturating_sub(u64::try_from(self.wait.as_micros()).unwrap_or(u64::MAX))
    }

    /// Collects the subject of `error` from memory, without I/O.
    pub fn subject(&self, admission: &Admission, error: &Error) -> Subject<'_> {
        let caller = self.caller.as_deref();
        let limits = match (error, caller) {
            (Error::Rejected(Rejection::Tenant { scope, .. }), Some(caller)) => {
                let mut tenants = caller.tenants.iter().chain(caller.model_tenants());
                admission.active_limits(*scope, tenants.find(|limits| limits.scope == *scope))
            }
            _ => None,
        };
        // Marketplace buyers and unverified keys have placeholder names.
        let named = caller.filter(|caller| caller.pass.is_none() && caller.request_tokens_max.is_none());
        let key = named.map(|caller| &*caller.key_name).filter(|name| !name.is_empty());
        let user = named.and_then(Caller::user_name);
        let team = named.and_then(Caller::team_name);
        Subject { key, user, team, model: self.model.as_deref(), limits }
    }
}

/// A flag that is set as soon as an upstream is called for an event stream.
#[derive(Clone, Debug, Default)]
pub struct CalledFlag(Arc<AtomicBool>);

impl CalledFlag {
    pub fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
