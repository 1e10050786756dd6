//! Reserves a tool call's capacity from the limits of its server, its tool, its caller and its session.

use super::{Target, ToolCall, messages};
use crate::admission::{AdmissionPath, AdmissionPermit, AdmissionRequest, Rejection, Shortfall};
use crate::request::decisions::caller_ids;
use base::clock::{boot_us, wall_us};
use ledger::holder::Request;
use ledger::model::{Dimension, PoolId, QuotaKind, QuotaUnit, Scope, ScopeKind, Spend, TenantLimits, Tenants};
use std::time::Duration;
use store::tool_limits::{ToolLimits, server_scope, tool_scope};
use store::usage::request_log::{
    AttemptEnd, Decision, DecisionDetails, DecisionParams, Head, ReachedLimit, ReachedLimitOwner, RequestSize, Wait,
    WaitCause,
};
use tokio::time::Instant;

/// The time that a call waits in its server's queue even if the call's own wait has run out. A shorter time might end
/// before the leader has seen the call.
const QUEUE_WAIT_MIN: Duration = Duration::from_millis(250);

/// The minimum time that a call waits for the leader's decision if its server has no limit that could queue the call.
const DECISION_WAIT_MIN: Duration = Duration::from_secs(2);

/// The first and the longest pause before a call is submitted again to a limit that has no queue.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// The next step of a call after a rejection.
enum NextStep {
    /// Submit the call again after at least this long.
    Retry(Duration),
    Reject(Rejection),
}

impl ToolCall {
    /// Waits until the call is admitted or rejected, and starts its decision record.
    pub(super) async fn reserve(&mut self, target: &Target) -> Result<AdmissionPermit, Rejection> {
        let started_us = boot_us();
        let server = &target.server;
        let limits = server.limits.to_tenant_limits(server_scope(server.id), server.settings_version);
        let quotas = self.app.admission.open_tool_pool(&target.pool, limits, server.timeout).await?;
        let tenants = self.tenants(target, quotas);
        self.context.admission.decision =
            self.app.activity.decisions.is_recording(started_us).then(|| Box::new(self.new_decision(target)));
        self.context.log.queued_since_us = Some(started_us);
        let (outcome, has_paused) = self.wait_for_permit(target, &tenants).await;
        self.context.log.queued_since_us = None;
        self.context.admission.wait = Duration::from_micros(boot_us().saturating_sub(started_us));
        if let Some(trace) = &self.context.trace {
            trace.record_span("queue", started_us);
        }
        self.record_admission(target, &tenants, &outcome, has_paused);
        outcome
    }

    /// Returns all limits of the call, except the server's pool limits. The session comes first, so that a stopped
    /// session is reported instead of a limit that only delays the call.
    fn tenants(&self, target: &Target, server_quotas: TenantLimits) -> Tenants {
        let server = &target.server;
        let sessions = self.session.iter().flat_map(|session| &session.tenants).copied();
        let counters = self.session.iter().filter(|_| target.tool.is_some()).flat_map(|session| {
            session.tenants.iter().filter_map(|limits| session.terms.tool_call_limits(limits.scope))
        });
        let tool = target.tool.as_deref().and_then(|tool| {
            Some(server.tool_limits.get(tool)?.to_tenant_limits(tool_scope(server.id, tool), server.settings_version))
        });
        let shared = [server_quotas].into_iter().chain(tool).filter(|limits| !limits.is_unlimited());
        sessions.chain(counters).chain(self.caller.tenants.iter().copied()).chain(shared).collect()
    }

    /// Submits the call until it is admitted or its wait runs out. Also returns whether the call had to pause.
    async fn wait_for_permit(&self, target: &Target, tenants: &Tenants) -> (Result<AdmissionPermit, Rejection>, bool) {
        let admission = &self.app.admission;
        let request = Request {
            pool: PoolId::default(),
            priority: target.priority,
            spend: target.spend(),
            weight: 1,
            tenant: Some(self.caller.key_id().scope()),
            tenants: tenants.clone(),
            replica: None,
        };
        let started = Instant::now();
        let until = started + target.max_wait;
        let ToolLimits { rps, rpm, concurrency, .. } = target.server.limits;
        let has_queue = [rps, rpm, concurrency] != [0; 3];
        let wait_min = if has_queue { QUEUE_WAIT_MIN } else { DECISION_WAIT_MIN } + admission.leader_decision_time();
        let mut pause = PAUSE_MIN;
        loop {
            let has_paused = pause > PAUSE_MIN;
            let submission = AdmissionRequest {
                pool: target.pool.clone(),
                max_wait: until.saturating_duration_since(Instant::now()).max(wait_min),
                waited: if has_paused { started.elapsed() } else { Duration::ZERO },
                request: request.clone(),
                renews: None,
            };
            let rejection = match admission.admit(submission).await {
                Ok(mut permit) => match permit.may_send() {
                    true => return (Ok(permit), has_paused),
                    // The process stalled for longer than a permit is valid.
                    false => Rejection::Unavailable { retry_after: PAUSE_MIN },
                },
                Err(Rejection::QueueTimeout { retry_after, .. }) if !has_queue => {
                    Rejection::Unavailable { retry_after }
                }
                Err(rejection) => self.allow_for_refunds(target, tenants, rejection),
            };
            match self.next_step(target, tenants, &rejection) {
                NextStep::Reject(rejection) => return (Err(rejection), has_paused),
                NextStep::Retry(delay) if Instant::now() + delay.max(pause) > until => {
                    return (Err(rejection), has_paused);
                }
                NextStep::Retry(delay) => tokio::time::sleep(delay.max(pause)).await,
            }
            pause = (pause * 3 / 2).min(PAUSE_MAX);
        }
    }

    /// Turns a budget's rejection into a temporary one if refunds can make the call fit. The leader counts all
    /// reservations of a restarted node as spent until that node has reported their usage.
    fn allow_for_refunds(&self, target: &Target, tenants: &[TenantLimits], rejection: Rejection) -> Rejection {
        if let Rejection::Tenant { scope, dimension: dimension @ Dimension::Quota(kind), .. } = rejection
            && kind.unit() != QuotaUnit::Requests
            && scope.kind != ScopeKind::Session
            && let Some(limits) = tenants.iter().find(|limits| limits.scope == scope)
            && let Some(headroom) = self.app.admission.quota_headroom(limits, kind)
            && headroom.unused >= kind.units_for_request(target.spend())
        {
            return Rejection::QuotaReserved { scope, dimension, retry_after: Duration::from_secs(1) };
        }
        rejection
    }

    fn next_step(&self, target: &Target, tenants: &[TenantLimits], rejection: &Rejection) -> NextStep {
        match *rejection {
            Rejection::Tenant { scope, dimension: Dimension::Quota(kind), retry_after, .. } => {
                let limits = tenants.iter().find(|limits| limits.scope == scope);
                limits.map_or_else(
                    || NextStep::Reject(rejection.clone()),
                    |limits| self.handle_exhausted_quota(target, limits, kind, retry_after),
                )
            }
            Rejection::Tenant { dimension: Dimension::Concurrent, .. }
            | Rejection::QuotaReserved { .. }
            | Rejection::Unavailable { .. } => NextStep::Retry(Duration::ZERO),
            Rejection::Tenant { retry_after, .. } => NextStep::Retry(retry_after),
            _ => NextStep::Reject(rejection.clone()),
        }
    }

    /// Builds the final rejection for a quota that has too little left for the call.
    fn handle_exhausted_quota(
        &self,
        target: &Target,
        limits: &TenantLimits,
        kind: QuotaKind,
        retry_after: Duration,
    ) -> NextStep {
        let admission = &self.app.admission;
        let scope = limits.scope;
        let needed = kind.units_for_request(target.spend());
        let headroom = admission.quota_headroom(limits, kind);
        if scope.kind != ScopeKind::Session {
            admission.record_exhausted(scope, kind);
            return NextStep::Reject(Rejection::Tenant {
                scope,
                dimension: kind.dimension(),
                retry_after,
                limit: limits.quotas.get(kind).map(|limit| limit.most),
                shortfall: headroom.map(|headroom| Shortfall { remaining: headroom.free(), needed }),
            });
        }
        let Some((name, id)) = self.owning_session(scope).and_then(|owner| admission.session_name_and_id(owner)) else {
            return NextStep::Retry(Duration::ZERO);
        };
        let reason = match headroom {
            _ if scope.is_tool_call_counter() => messages::session_out_of_calls(&id),
            Some(headroom) if headroom.is_stopped => messages::session_stopped(&id),
            Some(headroom) if headroom.unused < needed => {
                admission.record_exhausted(scope, kind);
                messages::session_out_of_budget(&id, headroom.unused, needed)
            }
            // This node's copy of the ledger does not show the leader's reason yet.
            _ => return NextStep::Retry(Duration::ZERO),
        };
        NextStep::Reject(Rejection::SessionEnded { name, reason })
    }

    /// Returns the session that `scope` identifies, or whose tool calls it counts.
    fn owning_session(&self, scope: Scope) -> Option<Scope> {
        let mut sessions = self.session.iter().flat_map(|session| &session.tenants).map(|limits| limits.scope);
        sessions.find(|session| [*session, session.tool_call_counter()].contains(&scope))
    }

    /// Replaces the derived scope that owns `limit` with an owner that reports can name, even after a deletion.
    fn with_known_owner(&self, target: &Target, mut limit: ReachedLimit) -> ReachedLimit {
        limit.owner = match limit.scope() {
            Some(scope) if scope.is_mcp_tool() => ReachedLimitOwner::Pool(target.name.clone()),
            Some(scope) if scope.is_mcp() => ReachedLimitOwner::Pool(target.pool.clone()),
            Some(scope) => self.owning_session(scope).unwrap_or(scope).into(),
            None => return limit,
        };
        limit
    }

    fn new_decision(&self, target: &Target) -> Decision {
        let caller = &self.caller;
        let params = DecisionParams {
            model: Some(target.name.clone()),
            pool: Some(target.pool.clone()),
            priority: target.priority.0,
            chose_priority: target.priority
                != self.app.scheduled_priorities.for_caller(caller).unwrap_or(caller.priority),
            wait_ms_max: u64::try_from(target.max_wait.as_millis()).unwrap_or(u64::MAX),
            ..DecisionParams::default()
        };
        let size = RequestSize {
            reserved: target.spend().into(),
            expected_nano_usd: target.price_nano_usd,
            min_nano_usd: target.price_nano_usd,
            ..RequestSize::default()
        };
        Decision {
            head: Head { caller: caller_ids(caller), params, ..Head::default() },
            request: self.context.arrival.id.0,
            attempt: 0,
            at_us: wall_us(),
            details: DecisionDetails { size: Some(size), wait: Wait::default(), end: AttemptEnd::ClientDisconnected },
        }
    }

    /// Adds the wait, and the limit that delayed or rejected the call, to its decision and its log entry.
    fn record_admission(
        &mut self,
        target: &Target,
        tenants: &[TenantLimits],
        outcome: &Result<AdmissionPermit, Rejection>,
        has_paused: bool,
    ) {
        let admission = &self.app.admission;
        let pools = std::slice::from_ref(&target.pool);
        let path = outcome.as_ref().ok().map(|permit| permit.path);
        let is_queued = path == Some(AdmissionPath::Queued) || matches!(outcome, Err(Rejection::QueueTimeout { .. }));
        self.context.admission.was_queued = is_queued || has_paused;
        let (limit, details) = match outcome {
            Ok(_) => (is_queued.then(|| admission.binding_pool_limit(pools, None)).flatten(), None),
            Err(rejection) => admission.limit_for_rejection(rejection, pools, tenants).unzip(),
        };
        self.context.log.limit = limit.map(|limit| Box::new(self.with_known_owner(target, limit)));
        let Some(decision) = &mut self.context.admission.decision else { return };
        decision.head.limit.clone_from(&self.context.log.limit);
        decision.details.end = details.map_or(decision.details.end, AttemptEnd::Rejected);
        if path != Some(AdmissionPath::Local) || has_paused {
            decision.details.wait = Wait {
                cause: if is_queued || has_paused { WaitCause::Capacity } else { WaitCause::Leader },
                us: u64::try_from(self.context.admission.wait.as_micros()).unwrap_or(u64::MAX),
                position: outcome.as_ref().ok().and_then(|permit| permit.queue_position).unwrap_or(0),
            };
        }
    }
}

impl Target {
    pub(super) fn spend(&self) -> Spend {
        Spend { cost_nano_usd: self.price_nano_usd, ..Spend::default() }
    }
}
