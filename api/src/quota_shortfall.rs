//! What becomes of a request that a quota or a budget has no room for at worst: it makes do with a shorter answer, waits for those that run,
//! or learns that what is left is spent.

use crate::fit::CostEstimate;
use engine::admission::{Refusal, Shortfall};
use engine::app::App;
use engine::routing::typical_output;
use ledger::model::{Dimension, QuotaKind, QuotaUnit, QuotaWindow, Scope, ScopeKind, TenantLimits};
use ledger::state::QuotaRoom;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The shortest answer that is worth a call, in tokens: the last one of a session may end early.
const SESSION_OUTPUT_MIN: u64 = 256;

/// How often a request that waits looks at what is left: soon at first.
const LOOK: Duration = Duration::from_millis(20);
const LOOK_MAX: Duration = Duration::from_millis(200);

/// How long a request is to wait that has waited in vain for what others hold. They may end at any time.
const HELD_FOR: Duration = Duration::from_secs(1);

/// Who asks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asker<'a> {
    /// The limits that it is held to.
    pub(crate) tenants: &'a [TenantLimits],
    /// The name of its session, and the limits of that one.
    pub(crate) session: Option<(&'a Arc<str>, &'a [TenantLimits])>,
    /// It would rather wait for more money than have its answer cut short, as a line of a batch does.
    pub(crate) can_wait: bool,
}

impl Asker<'_> {
    fn limits(&self, scope: Scope) -> Option<&TenantLimits> {
        let of_session = self.session.map_or(&[][..], |(_, tenants)| tenants);
        self.tenants.iter().chain(of_session).find(|limits| limits.scope == scope)
    }
}

/// Makes a refused request ready to ask again: with a shorter answer, or once others have ended. Else it is refused for this reason.
///
/// # Errors
/// The refusal that stands.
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
        // It has as many requests in flight as it may: one of them has to end.
        _ if is_session => return wait(until, &mut pause).await.then_some(()).ok_or(refusal),
        _ => return Err(refusal),
    };
    let Some(limits) = asker.limits(scope) else { return Err(refusal) };
    let held = Refusal::Held { scope, dimension, retry_after: HELD_FOR };
    let least = if is_session { SESSION_OUTPUT_MIN } else { typical_output::FIRST };
    let (mut before, mut has_waited): (Option<QuotaRoom>, bool) = (None, false);
    loop {
        // Where nothing is known yet, this node's copy of the ledger is behind.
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
            let (free, enough) = (room.free(), fit.output_while_held());
            let output = fit.output_for(kind, free);
            if room.held == 0 || output >= enough {
                // Others that wait get a part as well.
                let is_lower = fit.cap_at(if room.held == 0 { output } else { enough });
                if is_lower && is_session {
                    fit.capped_by = Some(name_of(kind));
                }
                // As it was, it was refused: this copy of the ledger is behind, or somebody was quicker.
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

/// What is left of a session beside a request that was admitted, if it uses as much as is expected: money in nano-USD, and tokens.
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

/// The name and the id of the session whose limit it is: it may be one that the request's session is a part of.
fn session(app: &App, asker: Asker<'_>, scope: Scope) -> (Arc<str>, String) {
    let own = || (asker.session.map_or_else(|| "shared".into(), |(name, _)| name.clone()), String::new());
    app.admission.named_session(scope).unwrap_or_else(own)
}

fn spent(which: (Arc<str>, String), kind: QuotaKind) -> Refusal {
    let more = if kind.is_money() { " --budget-usd 5" } else { " --tokens 100000" };
    ended(which, &format!("has spent its {}", name_of(kind)), more)
}

/// The last answer of a session: whose it was, and by which id it can go on.
fn ended((name, id): (Arc<str>, String), why: &str, more: &str) -> Refusal {
    let why = format!("it {why}; whoever runs the gateway lets it go on with `gateway session extend {id}{more}`");
    Refusal::SessionEnded { name, why }
}

/// The limit of the key that sets it.
fn name_of(kind: QuotaKind) -> &'static str {
    if kind.is_money() { "session_budget_usd" } else { "session_tokens" }
}
