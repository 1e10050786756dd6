//! What is known of a request, gathered as it goes through the pipeline, so that a refusal says as much as an answer.

use crate::batch_line::BatchLine;
use crate::marketplace::Deal;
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
use store::identity::{Caller, WrongTag};
use store::usage::RequestId;
use store::usage::decisions::Decision;

/// When and as what a request came in. Stands in the request's extensions.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    /// Its id.
    pub id: RequestId,
    /// Units: microseconds of the boot clock.
    pub at_us: u64,
    /// Where the client is, as the connection says.
    pub client: Option<IpAddr>,
}

/// What is known of a request so far.
#[derive(Debug)]
pub struct RequestContext {
    pub arrival: Arrival,
    pub family: Family,
    pub caller: Option<Arc<Caller>>,
    /// It only asks what there is, as agents do when they start: a refusal is the answer that they look for.
    pub is_probe: bool,
    /// Whether Codex asks, which wants some refusals in a form of its own.
    pub is_codex: bool,
    /// The client's body, where it was read before the pipeline began.
    pub body: Option<Bytes>,
    /// What the client says that it is to be reported under; a rule refuses what cannot be.
    pub tag: Result<Option<Arc<str>>, WrongTag>,
    /// The requested model, once it is known to exist.
    pub model: Option<Arc<str>>,
    pub session_id: Option<[u8; 16]>,
    pub pool: Option<Arc<str>>,
    pub provider: Option<Arc<str>>,
    /// The provider's own id of the latest call, which its support asks for.
    pub id_at_provider: Option<HeaderValue>,
    /// Time from asking for capacity to the answer.
    pub wait: Duration,
    /// Whether it had to wait for capacity, rather than for the answer only.
    pub was_queued: bool,
    pub queue_position: Option<u32>,
    /// What admission decided last, until a call or a refusal writes it down.
    pub decision: Option<Box<Decision>>,
    pub quota_remaining: Option<u64>,
    /// Nano-USD left of the smallest budget.
    pub budget_remaining: Option<u64>,
    /// What is left of its session: money in nano-USD, and tokens.
    pub session: Option<[Option<u64>; 2]>,
    /// What made its answer shorter: a limit of its session, or the model's context.
    pub capped_by: Option<&'static str>,
    /// When capacity was given. Units: microseconds of the wall clock since the Unix epoch.
    pub scheduled_wall_us: Option<u64>,
    /// What the model does not take of the request, and the client does without.
    pub left_out: Vec<Cow<'static, str>>,
    /// What it says to another gateway, and has no counterpart here.
    pub without_counterpart: Vec<String>,
    /// What had to be changed of it for the model.
    pub changed: Vec<&'static str>,
    /// What the firewall found in the request.
    pub findings: Findings,
    /// The version of its rules when the request came.
    pub firewall_version: u64,
    /// What the answer cache did, where the caller has one.
    pub cache: Option<&'static str>,
    /// How often the last tool call repeats, where that is worth a warning.
    pub tool_loop: Option<u32>,
    /// Time spent on the client's body and on the upstream, which is not ours.
    pub outside_us: u64,
    /// Whether an upstream was called, so that the end of that call counts as the end of the request.
    pub was_sent: bool,
    /// Whether something is charged for a call that gave the client no answer.
    pub was_charged: bool,
    /// Its trace, where it has one.
    pub trace: Option<Arc<RequestTrace>>,
    /// What is bought or sold with it.
    pub deal: Option<Deal>,
    /// An upstream is called for a stream, whose client may get a head and pings before the answer.
    pub called: CalledFlag,
    /// The line of a batch that it is.
    pub batch: Option<Arc<dyn BatchLine>>,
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
            id_at_provider: None,
            wait: Duration::ZERO,
            was_queued: false,
            queue_position: None,
            decision: None,
            quota_remaining: None,
            budget_remaining: None,
            session: None,
            capped_by: None,
            scheduled_wall_us: None,
            left_out: Vec::new(),
            without_counterpart: Vec::new(),
            changed: Vec::new(),
            findings: Findings::default(),
            firewall_version: 0,
            cache: None,
            tool_loop: None,
            outside_us: 0,
            was_sent: false,
            was_charged: false,
            trace: None,
            deal: None,
            called: CalledFlag::default(),
            batch: None,
        }
    }

    /// How long it has been here, without the time that its client and upstreams took.
    pub fn here_us(&self) -> u64 {
        base::clock::boot_us().saturating_sub(self.arrival.at_us).saturating_sub(self.outside_us)
    }

    /// The same without its wait for capacity.
    pub fn overhead_us(&self) -> u64 {
        self.here_us().saturating_sub(u64::try_from(self.wait.as_micros()).unwrap_or(u64::MAX))
    }
}

/// Set as soon as an upstream is called for a stream of events.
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
