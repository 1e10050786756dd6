//! Handles a request whose worst case does not fit into a quota or budget. The request gets a lower output cap, waits
//! for running requests, or is rejected because the quota is exhausted.

use crate::cost_estimate::CostEstimate;
use engine::admission::{Refusal, Shortfall};
use engine::app::App;
use engine::routing::typical_output;
use ledger::model::{Dimension, QuotaKind, QuotaUnit, QuotaWindow, Scope, ScopeKind, TenantLimits};
use ledger::state::QuotaRoom;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The shortest response that is worth a call, in tokens. The last response of a session may be cut short.
const SESSION_OUTPUT_MIN: u64 = 256;

/// The initial interval at which a waiting request polls the remaining quota. It grows to `LOOK_MAX`.
const LOOK: Duration = Duration::from_millis(20);
const LOOK_MAX: Duration = Duration::from_millis(200);

/// The `Retry-After` time for a request that timed out waiting for other reservations, which may be released at any
/// time.
const HELD_FOR: Duration = Duration::from_secs(1);

/// The limits and session of a request that needs quota.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asker<'a> {
    /// The limits that apply to the request.
    pub(crate) tenants: &'a [TenantLimits],
    /// The name and limits of the request's session.
    pub(crate) session: Option<(&'a Arc<str>, &'a [TenantLimits])>,
    /// Whether the request prefers waiting for more budget to a shortened response, as a batch line does.
    pub(crate) can_wait: bool,
}

impl Asker<'_> {
    fn limits(&self, scope: Scope) -> Option<&TenantLimits> {
        let of_session = self.session.map_or(&[][..], |(_, tenants)| tenants);
        self.tenants.iter().chain(of_session).find(|limits| limits.scope == scope)
    }
}

/// Prepares a rejected request for another admission attempt by lowering its output cap or waiting for other requests
/// to complete.
///
/// # Errors
/// Returns the final rejection if the request cannot be made to fit.
pub(crate) async fn make_room(
    app: &App,
    asker: Asker<'_>,
    fit: &mut CostEstimate,
    refusal: Refusal,
    until: Instant,
) -> Result<(), Refusal> {
    let (Refusal::Tenant { scope, dimension, .. } | Refusal::Held { scope, dimension, .. }) = refusal else {
        return Err(refusal);
    };
    let is_session = scope.kind == ScopeKind::Session;
    let mut pause = LOOK;
    let kind = match dimension {
        Dimension::Quota(kind) if kind.unit() != QuotaUnit::Requests => kind,
        // The session is at its concurrency limit, so wait for a request to complete.
        _ if is_session => return wait(until, &mut pause).await.then_some(()).ok_or(refusal),
        _ => return Err(refusal),
    };
    let Some(limits) = asker.limits(scope) else { return Err(refusal) };
    let held = Refusal::Held { scope, dimension, retry_after: HELD_FOR };
    let least = if is_session { SESSION_OUTPUT_MIN } else { typical_output::FIRST };
    let (mut before, mut has_waited): (Option<QuotaRoom>, bool) = (None, false);
    loop {
        // If the quota is unknown, this node's copy of the ledger is behind.
        let room = app.admission.quota_room(limits, kind);
        if let Some(room) = room.filter(|room| before != Some(*room)) {
            before = Some(room);
            if is_session && room.is_stopped {
                return Err(ended(session(app, asker, scope), "was stopped", ""));
            }
            let shortest = if asker.can_wait { fit.output_while_held() } else { fit.beside_thoughts(least) };
            // A request that can wait keeps the tool calls that the unspent budget allows.
            let has_fewer_calls =
                fit.fit_tool_calls(kind, if asker.can_wait { room.unused } else { room.free() }, shortest);
            let needed = fit.needs(kind, shortest);
            if needed > room.unused {
                // The leader found enough unspent quota, and this node's copy may be older than that decision, e.g. after a change
                // of leader. Ask the leader again instead of returning a final rejection.
                if matches!(refusal, Refusal::Held { .. }) {
                    return wait(until, &mut pause).await.then_some(()).ok_or(held);
                }
                app.admission.note_exhausted(scope, kind);
                return Err(match is_session {
                    true => spent(session(app, asker, scope), kind),
                    false => app.admission.spent(scope, kind, room.renewed, Shortfall { left: room.unused, needed }),
                });
            }
            let free = room.free();
            let enough = fit.output_while_held();
            let output = fit.output_for(kind, free);
            if room.held == 0 || output >= enough {
                // Leave part of the quota for other waiting requests.
                let is_lower = fit.cap_at(if room.held == 0 { output } else { enough });
                if is_lower && is_session {
                    fit.capped_by = Some(name_of(kind));
                }
                // An unchanged request was already rejected, so wait before retrying. Either this copy of the ledger is
                // behind or another request came first.
                return if is_lower || has_fewer_calls || has_waited || wait(until, &mut pause).await {
                    Ok(())
                } else {
                    Err(held)
                };
            }
        }
        has_waited = wait(until, &mut pause).await;
        if !has_waited {
            return Err(held);
        }
    }
}

/// Returns the session's remaining budget in nano-USD and its remaining tokens, assuming that the admitted request uses
/// its expected amount.
pub(crate) fn left(remaining: [Option<u64>; 2], fit: &CostEstimate) -> [Option<u64>; 2] {
    let kinds = [QuotaWindow::Total.money(), QuotaWindow::Total.tokens()];
    std::array::from_fn(|place| {
        let on_top = kinds[place].of(fit.spend).saturating_sub(kinds[place].of(fit.expected()));
        remaining[place].map(|left| left.saturating_add(on_top))
    })
}

async fn wait(until: Instant, pause: &mut Duration) -> bool {
    if Instant::now() >= until {
        return false;
    }
    tokio::time::sleep(*pause).await;
    *pause = (*pause * 5 / 4).min(LOOK_MAX);
    true
}

/// Returns the name and ID of the session that owns the limit, which may be a parent of the request's session.
fn session(app: &App, asker: Asker<'_>, scope: Scope) -> (Arc<str>, String) {
    let own = || (asker.session.map_or_else(|| "shared".into(), |(name, _)| name.clone()), String::new());
    app.admission.named_session(scope).unwrap_or_else(own)
}

fn spent(which: (Arc<str>, String), kind: QuotaKind) -> Refusal {
    let more = if kind.is_money() { " --budget-usd 5" } else { " --tokens 100000" };
    ended(which, &format!("has reached its `{}` limit", name_of(kind)), more)
}

/// Builds the rejection for an ended session, with its name and the ID needed to extend it.
fn ended((name, id): (Arc<str>, String), why: &str, more: &str) -> Refusal {
    let why = format!("{why}. To continue, ask an administrator to run `gateway session extend {id}{more}`.");
    Refusal::SessionEnded { name, why }
}

/// Returns the name of the key setting that defines this session limit.
fn name_of(kind: QuotaKind) -> &'static str {
    if kind.is_money() { "session_budget_usd" } else { "session_tokens" }
}
