//! The session that a request counts in, in the ledger: found in this node's copy, or begun there, once for all nodes.

use super::{Admission, Refusal};
use crate::session_names::{NamedSession, shown_name};
use base::clock;
use ledger::entry::{Op, Outcome, SessionStart};
use ledger::model::{Dimension, QuotaKind, QuotaLimit, QuotaWindow, Scope, ScopeKind, TenantLimits};
use ledger::state::State;
use raft::Leader;
use sha2::{Digest, Sha256};
use std::sync::Arc;
use std::time::Duration;
use store::identity::SessionTerms;

/// The session of a request.
#[derive(Clone, Debug)]
pub struct Session {
    /// Its name.
    pub name: Arc<str>,
    /// What it may use.
    pub terms: SessionTerms,
    /// Its limits, and those of the sessions that it is a part of behind them.
    pub tenants: Vec<TenantLimits>,
}

/// Where a request counts that names a session.
enum Place {
    /// It has begun: its scope, and those that it is a part of.
    Begun(Vec<Scope>),
    /// It is to begin.
    New,
    /// Its name has ended.
    Ended,
}

impl Admission {
    /// Finds the session of a request, or begins it.
    ///
    /// # Errors
    /// [`Refusal::SessionEnded`], and [`Refusal::Unavailable`] without a leader.
    pub async fn session(
        &self,
        key: [u8; 16],
        terms: SessionTerms,
        named: &NamedSession,
    ) -> Result<Option<Session>, Refusal> {
        let Some(shared) = &self.shared else { return Ok(None) };
        let unavailable = || Refusal::Unavailable { retry_after: Duration::from_secs(1) };
        let leader = shared.leader().ok_or_else(unavailable)?;
        if !shared.has_release(2) {
            tracing::error!(
                "limits of sessions need an upgraded group: `gateway cluster upgrade finalize` ends its upgrade"
            );
            return Err(Refusal::UpgradePending);
        }
        let day = leader.with_state(State::windows).day;
        let of_day = Scope::session(key, [0; 8]).shared_session(day);
        let scope = named.name.as_ref().map_or(of_day, |name| Scope::session(key, hash(name)));
        let parent = named.parent.as_ref().map(|name| Scope::session(key, hash(name)));
        let name = named.name.clone().unwrap_or_else(|| "shared".into());
        let ended = |name: &Arc<str>| Refusal::SessionEnded {
            name: name.clone(),
            why: "its name was used by a session that is over; take another one".to_owned(),
        };

        // What the key does not limit, a client may.
        let asked = |limits: TenantLimits| {
            let add = |limits: TenantLimits, kind: QuotaKind, asked: Option<u64>| match limits.quotas.get(kind) {
                None => TenantLimits { quotas: limits.quotas.with(kind, asked.map(QuotaLimit::hard)), ..limits },
                Some(_) => limits,
            };
            let limits = add(limits, QuotaWindow::Total.money(), named.cost_nano_usd);
            add(limits, QuotaWindow::Total.tokens(), named.tokens)
        };
        let shared_limits = terms.limits(of_day);
        let mut chain = match leader.with_state(|state| place(state, scope)) {
            Place::Begun(chain) => chain,
            Place::Ended => return Err(ended(&name)),
            Place::New => {
                let parents = match parent.map(|parent| leader.with_state(|state| place(state, parent))) {
                    None => Vec::new(),
                    Some(Place::Begun(chain)) => chain,
                    Some(Place::Ended) => return Err(ended(named.parent.as_ref().unwrap_or(&name))),
                    Some(Place::New) => {
                        let start =
                            SessionStart { name: named.parent.clone().unwrap_or_default(), ..start(key, terms) };
                        let parent = parent.unwrap_or(of_day);
                        begin(leader, shared_limits, terms.limits(parent), start).await?.unwrap_or(vec![of_day])
                    }
                };
                let parent = parents.first().copied();
                let own = SessionStart {
                    name: name.clone(),
                    parent,
                    tokens: named.tokens,
                    cost_nano_usd: named.cost_nano_usd,
                    ..start(key, terms)
                };
                let may_begin = scope == of_day
                    || leader.with_state(|state| state.may_begin_session(scope, parent.is_some(), terms.per_day));
                let begun =
                    if may_begin { begin(leader, shared_limits, asked(terms.limits(scope)), own).await? } else { None };
                match begun {
                    Some(own) => own.into_iter().chain(parents).collect(),
                    None if parents.is_empty() => vec![of_day],
                    None => parents,
                }
            }
        };
        chain.dedup();
        let limits = chain.iter().map(|&of| if of == scope { asked(terms.limits(of)) } else { terms.limits(of) });
        let tenants = leader.with_state(|state| limits.map(|limits| in_force(state, limits)).collect());
        Ok(Some(Session { name, terms, tenants }))
    }

    /// The name of a session as people see it, and its id.
    pub fn named_session(&self, scope: Scope) -> Option<(Arc<str>, String)> {
        let session = self.shared.as_ref()?.leader()?.with_state(|state| state.session(scope))?;
        Some((shown_name(&session).into(), hex::encode(scope.id)))
    }

    /// Whoever watches a quota gets an alert that it refuses, as one that all of it is used: the rest is too small, or held.
    pub fn note_refused(&self, scope: Scope, dimension: Dimension) {
        if let (Dimension::Quota(kind), false) = (dimension, scope.kind == ScopeKind::Session) {
            self.note_exhausted(scope, kind);
        }
    }

    /// Notes that a request was refused for good since a quota has too little left, once in its window.
    pub fn note_exhausted(&self, scope: Scope, kind: QuotaKind) {
        let Some(leader) = self.shared.as_ref().and_then(|shared| shared.leader()) else { return };
        if leader.with_state(|state| !state.has_release(2) || state.is_exhausted(scope, kind)) {
            return;
        }
        let leader = leader.clone();
        // Nobody waits for it, and the next refusal notes it as well.
        tokio::spawn(async move { leader.propose(vec![Op::Exhausted { scope, kind }]).await });
    }
}

fn place(state: &State, scope: Scope) -> Place {
    let chain = state.session_chain(scope);
    match chain.is_empty() {
        false => Place::Begun(chain),
        true if state.has_session_ended(scope) => Place::Ended,
        true => Place::New,
    }
}

fn start(key: [u8; 16], terms: SessionTerms) -> SessionStart {
    SessionStart { key, per_day: terms.per_day, wall_us: clock::wall_us(), ..SessionStart::default() }
}

/// What the ledger holds a session to where it knows as much of its key as this node: with what its client asked for when it began.
fn in_force(state: &State, limits: TenantLimits) -> TenantLimits {
    let known = state.session(limits.scope).map(|session| session.limits);
    known.filter(|known| known.version >= limits.version).unwrap_or(limits)
}

/// Begins a session; none where its key has begun as many today as it may. The shared one of the day begins first, which counts them.
async fn begin(
    leader: &Leader,
    shared: TenantLimits,
    limits: TenantLimits,
    start: SessionStart,
) -> Result<Option<Vec<Scope>>, Refusal> {
    let (scope, name) = (limits.scope, start.name.clone());
    let mut ops = Vec::new();
    if scope != shared.scope && leader.with_state(|state| state.session(shared.scope).is_none()) {
        let SessionStart { key, per_day, wall_us, .. } = start;
        let start = SessionStart { key, per_day, wall_us, ..SessionStart::default() };
        ops.push(Op::BeginSession { limits: shared, start });
    }
    ops.push(Op::BeginSession { limits, start });
    match leader.propose(ops).await.as_deref() {
        Ok([.., Outcome::Done]) => Ok(Some(vec![scope])),
        Ok([.., Outcome::Refused { .. }]) => {
            Err(Refusal::SessionEnded { name, why: "it was stopped or had spent its budget".to_owned() })
        }
        Ok(_) => Ok(None),
        // If it has begun all the same, the next try finds it.
        Err(_) => Err(Refusal::Unavailable { retry_after: Duration::from_secs(1) }),
    }
}

/// The part of a session's scope that its name makes. The first bit keeps it apart from those of days.
pub(super) fn hash(name: &str) -> [u8; 8] {
    let digest = Sha256::digest(name.as_bytes());
    let mut hash = [0; 8];
    hash.copy_from_slice(&digest[..8]);
    hash[0] |= 0x80;
    hash
}
