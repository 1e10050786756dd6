//! Handles a request whose worst case does not fit into a quota or budget. The request gets a lower output cap, waits
//! for running requests, or is rejected because the quota is exhausted.

use crate::cost::estimate::CostEstimate;
use engine::admission::{Rejection, Shortfall};
use engine::app::App;
use engine::routing::typical_output;
use ledger::model::{Dimension, QuotaKind, QuotaUnit, QuotaWindow, Scope, ScopeKind, TenantLimits};
use ledger::state::QuotaHeadroom;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The lowest output cap, in tokens, with which a request is still sent when its session has nearly exhausted its
/// quota. With such a low cap, the session's last response may be truncated.
const SESSION_OUTPUT_MIN: u64 = 256;

/// The initial interval at which a waiting request polls the remaining quota. It grows to `POLL_INTERVAL_MAX`.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(200);

/// The `Retry-After` value for a request that timed out waiting for quota reserved by other requests. It is short
/// because those reservations may be released at any time.
const CONTENDED_RETRY_AFTER: Duration = Duration::from_secs(1);

/// The caller's and the session's limits for a request that a quota has rejected, and whether the request prefers
/// waiting to a lower output cap.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QuotaRequester<'a> {
    /// The limits that apply to the request.
    pub(crate) tenants: &'a [TenantLimits],
    /// The name and limits of the request's session.
    pub(crate) session: Option<(&'a Arc<str>, &'a [TenantLimits])>,
    /// Whether the request would rather wait for more budget than have its output cap lowered. This is true for batch
    /// lines.
    pub(crate) can_wait: bool,
}

impl QuotaRequester<'_> {
    fn limits(&self, scope: Scope) -> Option<&TenantLimits> {
        let of_session = self.session.map_or(&[][..], |(_, tenants)| tenants);
        self.tenants.iter().chain(of_session).find(|limits| limits.scope == scope)
    }
}

/// Prepares a rejected request for another admission attempt by lowering its output cap or waiting for other requests
/// to complete.
pub(crate) async fn shrink_or_wait(
    app: &App,
    requester: QuotaRequester<'_>,
    estimate: &mut CostEstimate,
    rejection: Rejection,
    until: Instant,
) -> Result<(), Rejection> {
    let (Rejection::Tenant { scope, dimension, .. } | Rejection::QuotaReserved { scope, dimension, .. }) = rejection
    else {
        return Err(rejection);
    };
    let is_session = scope.kind == ScopeKind::Session;
    let mut pause = POLL_INTERVAL;
    let kind = match dimension {
        Dimension::Quota(kind) if kind.unit() != QuotaUnit::Requests => kind,
        // The session is at its concurrency limit, so wait for a request to complete.
        _ if is_session => return sleep_until_next_poll(until, &mut pause).await.then_some(()).ok_or(rejection),
        _ => return Err(rejection),
    };
    let Some(limits) = requester.limits(scope) else { return Err(rejection) };
    let reserved_rejection = Rejection::QuotaReserved { scope, dimension, retry_after: CONTENDED_RETRY_AFTER };
    let output_min = if is_session { SESSION_OUTPUT_MIN } else { typical_output::INITIAL_OUTPUT_TOKENS };
    let (mut before, mut has_waited): (Option<QuotaHeadroom>, bool) = (None, false);
    loop {
        // If the quota is unknown, this node's copy of the ledger is behind.
        let headroom = app.admission.quota_headroom(limits, kind);
        if let Some(headroom) = headroom.filter(|headroom| before != Some(*headroom)) {
            before = Some(headroom);
            if is_session && headroom.is_stopped {
                return Err(session_ended(owning_session(app, requester, scope), "was stopped", ""));
            }
            let shortest =
                if requester.can_wait { estimate.contended_output() } else { estimate.cap_with_reasoning(output_min) };
            // A request that can wait keeps the tool calls that the unspent budget allows.
            let has_fewer_calls = estimate.fit_tool_calls(
                kind,
                if requester.can_wait { headroom.unused } else { headroom.free() },
                shortest,
            );
            let needed = estimate.quota_needed(kind, shortest);
            if needed > headroom.unused {
                // The leader found enough unspent quota, and this node's copy may be older than that decision, e.g.
                // after a change of leader. Ask the leader again instead of returning a final rejection.
                if matches!(rejection, Rejection::QuotaReserved { .. }) {
                    return sleep_until_next_poll(until, &mut pause).await.then_some(()).ok_or(reserved_rejection);
                }
                app.admission.record_exhausted(scope, kind);
                return Err(match is_session {
                    true => session_exhausted(owning_session(app, requester, scope), kind),
                    false => app.admission.quota_rejection(
                        scope,
                        kind,
                        headroom.resets_at,
                        Shortfall { remaining: headroom.unused, needed },
                    ),
                });
            }
            let free = headroom.free();
            let enough = estimate.contended_output();
            let output = estimate.affordable_output(kind, free);
            if headroom.held == 0 || output >= enough {
                // Leave part of the quota for other waiting requests.
                let is_lower = estimate.lower_output_cap(if headroom.held == 0 { output } else { enough });
                if is_lower && is_session {
                    estimate.capped_by = Some(setting_name(kind));
                }
                // An unchanged request was already rejected, so wait before retrying. Either this copy of the ledger is
                // behind or another request came first.
                return if is_lower || has_fewer_calls || has_waited || sleep_until_next_poll(until, &mut pause).await {
                    Ok(())
                } else {
                    Err(reserved_rejection)
                };
            }
        }
        has_waited = sleep_until_next_poll(until, &mut pause).await;
        if !has_waited {
            return Err(reserved_rejection);
        }
    }
}

/// Returns what the session has left, as `[budget in nano-USD, tokens]`, assuming that the admitted request uses only
/// its expected amount. `remaining` has the request's full reservation deducted.
pub(crate) fn session_remaining(remaining: [Option<u64>; 2], estimate: &CostEstimate) -> [Option<u64>; 2] {
    let kinds = [QuotaWindow::Total.budget(), QuotaWindow::Total.tokens()];
    std::array::from_fn(|place| {
        let on_top = kinds[place]
            .units_for_request(estimate.spend)
            .saturating_sub(kinds[place].units_for_request(estimate.expected_spend()));
        remaining[place].map(|left| left.saturating_add(on_top))
    })
}

async fn sleep_until_next_poll(until: Instant, pause: &mut Duration) -> bool {
    if Instant::now() >= until {
        return false;
    }
    tokio::time::sleep(*pause).await;
    *pause = (*pause * 5 / 4).min(POLL_INTERVAL_MAX);
    true
}

/// Returns the `(name, ID)` of the session identified by `scope`, which is the request's session or one of its parents.
/// If the lookup fails, returns the name of the request's session and an empty ID.
fn owning_session(app: &App, requester: QuotaRequester<'_>, scope: Scope) -> (Arc<str>, String) {
    let own_session = || (requester.session.map_or_else(|| "shared".into(), |(name, _)| name.clone()), String::new());
    app.admission.session_name_and_id(scope).unwrap_or_else(own_session)
}

fn session_exhausted(which: (Arc<str>, String), kind: QuotaKind) -> Rejection {
    let more = if kind.is_budget() { " --budget-usd 5" } else { " --tokens 100000" };
    session_ended(which, &format!("has reached its `{}` limit", setting_name(kind)), more)
}

/// Builds the rejection for a session that was stopped or has reached a limit. The message gives `reason` and suggests
/// a `gateway session extend` command, with `more` appended as extra arguments.
fn session_ended((name, id): (Arc<str>, String), reason: &str, more: &str) -> Rejection {
    let reason = format!("{reason}. To continue, ask an administrator to run `gateway session extend {id}{more}`.");
    Rejection::SessionEnded { name, reason }
}

/// Returns the name of the API key setting that defines a session limit of type `kind`: `session_budget_usd` or
/// `session_tokens`.
fn setting_name(kind: QuotaKind) -> &'static str {
    if kind.is_budget() { "session_budget_usd" } else { "session_tokens" }
}
