//! Resolves the session that a request counts toward.
//!
//! A session is either found in this node's copy of the ledger or started in the ledger, once for the whole cluster.

use super::waiting::SharedAdmission;
use super::{Admission, Rejection};
use crate::admission::session_names::{RequestedSession, display_name};
use base::clock;
use ledger::entry::{Op, Outcome, SessionStart};
use ledger::model::{Dimension, KeyId, QuotaKind, QuotaLimit, QuotaWindow, Scope, ScopeKind, TenantLimits};
use ledger::state::State;
use raft::Leader;
use sha2::{Digest, Sha256};
use std::sync::Arc;
use std::time::Duration;
use store::identity::SessionTerms;

/// The agent session (one run of an agent under an API key) that a request belongs to, with its limits.
#[derive(Clone, Debug)]
pub struct Session {
    /// The session's name.
    pub name: Arc<str>,
    /// The session limits that are configured for the request's API key, user and team.
    pub terms: SessionTerms,
    /// The session's limits, followed by the limits of its parent sessions.
    pub tenants: Vec<TenantLimits>,
    /// The settings that the request specified, which resolve to this session again.
    pub requested: RequestedSession,
}

/// The state of the session that a request specifies.
enum SessionLookup {
    /// The session has started. Contains its scope, followed by the scopes of its parent sessions.
    Started(Vec<Scope>),
    /// The session has not started yet.
    New,
    /// A session with this name has ended.
    Ended,
}

impl Admission {
    /// Finds or starts the agent session `named` of the API key `key`. Returns `None` if scheduling is disabled.
    ///
    /// # Errors
    /// Returns [`Rejection::SessionEnded`] if the session has ended, and [`Rejection::Unavailable`] if there is no
    /// leader.
    pub async fn resolve_session(
        &self,
        key: KeyId,
        terms: SessionTerms,
        named: &RequestedSession,
    ) -> Result<Option<Session>, Rejection> {
        let Some(shared) = &self.shared else { return Ok(None) };
        let unavailable = || Rejection::Unavailable { retry_after: Duration::from_secs(1) };
        let leader = shared.leader().filter(|_| shared.has_ledger_state()).ok_or_else(unavailable)?;
        let day = leader.with_state(State::windows).day;
        let day_scope = Scope::session(key, [0; 8]).shared_session(day);
        let scope = named.name.as_ref().map_or(day_scope, |name| Scope::session(key, hash_session_name(name)));
        let parent = named.parent.as_ref().map(|name| Scope::session(key, hash_session_name(name)));
        let name = named.name.clone().unwrap_or_else(|| "shared".into());
        let ended_rejection = |name: &Arc<str>| Rejection::SessionEnded {
            name: name.clone(),
            reason: "has ended, and its name cannot be reused. Use a different session name.".to_owned(),
        };

        let with_requested = |limits: TenantLimits| with_requested_limits(limits, named);
        let shared_limits = terms.to_tenant_limits(day_scope);
        let mut chain = match leader.with_state(|state| lookup_session(state, scope)) {
            SessionLookup::Started(chain) => chain,
            SessionLookup::Ended => return Err(ended_rejection(&name)),
            SessionLookup::New => {
                let parents = match parent.map(|parent| leader.with_state(|state| lookup_session(state, parent))) {
                    None => Vec::new(),
                    Some(SessionLookup::Started(chain)) => chain,
                    Some(SessionLookup::Ended) => return Err(ended_rejection(named.parent.as_ref().unwrap_or(&name))),
                    Some(SessionLookup::New) => {
                        let start = SessionStart {
                            name: named.parent.clone().unwrap_or_default(),
                            ..session_start_params(key, terms)
                        };
                        let parent = parent.unwrap_or(day_scope);
                        start_session(shared, shared_limits, terms.to_tenant_limits(parent), start)
                            .await?
                            .unwrap_or(vec![day_scope])
                    }
                };
                let parent = parents.first().copied();
                let own = SessionStart {
                    name: name.clone(),
                    parent,
                    tokens: named.tokens,
                    cost_nano_usd: named.cost_nano_usd,
                    ..session_start_params(key, terms)
                };
                let may_start = scope == day_scope
                    || leader.with_state(|state| state.can_start_session(scope, parent.is_some(), terms.per_day));
                let started = if may_start {
                    start_session(shared, shared_limits, with_requested(terms.to_tenant_limits(scope)), own).await?
                } else {
                    None
                };
                match started {
                    Some(own) => own.into_iter().chain(parents).collect(),
                    None if parents.is_empty() => vec![day_scope],
                    None => parents,
                }
            }
        };
        chain.dedup();
        let limits = chain.iter().map(|&member_scope| {
            let limits = terms.to_tenant_limits(member_scope);
            if member_scope == scope { with_requested(limits) } else { limits }
        });
        let tenants = leader.with_state(|state| limits.map(|limits| active_limits(state, limits)).collect());
        Ok(Some(Session { name, terms, tenants, requested: named.clone() }))
    }

    /// Returns the display name and the hexadecimal ID of the session `scope`, or `None` if this node's ledger has no
    /// such session.
    pub fn session_name_and_id(&self, scope: Scope) -> Option<(Arc<str>, String)> {
        let session = self.shared.as_ref()?.leader()?.with_state(|state| state.session(scope))?;
        Some((display_name(&session).into(), hex::encode(scope.id)))
    }

    /// Marks the quota that just rejected a request as exhausted, even if some of it remains, so that operators get the
    /// same alert as for a fully used quota. Does nothing for rate limits and session quotas.
    ///
    /// A quota can reject a request before it is fully used, if the remainder is too small or other requests have
    /// reserved it.
    pub fn record_quota_rejection(&self, scope: Scope, dimension: Dimension) {
        if let (Dimension::Quota(kind), false) = (dimension, scope.kind == ScopeKind::Session) {
            self.record_exhausted(scope, kind);
        }
    }

    /// Marks the quota `kind` of `scope` as exhausted in the ledger, after it rejected a request because too little was
    /// left. Repeated rejections propose nothing.
    pub fn record_exhausted(&self, scope: Scope, kind: QuotaKind) {
        let Some(leader) = self.shared.as_ref().and_then(|shared| shared.leader()) else { return };
        if !leader.with_state(|state| state.needs_rejection_report(scope, kind)) {
            return;
        }
        let leader = leader.clone();
        // The result can be ignored, because the next rejection proposes the operation again.
        tokio::spawn(async move { leader.propose(vec![Op::Exhausted { scope, kind }]).await });
    }
}

/// Returns `limits` with the session budget and token quota that the client requested in `session` added. A client can
/// set only the limits that its API key leaves unset.
fn with_requested_limits(limits: TenantLimits, session: &RequestedSession) -> TenantLimits {
    let add = |limits: TenantLimits, kind: QuotaKind, requested: Option<u64>| match limits.quotas.get(kind) {
        None => TenantLimits { quotas: limits.quotas.with(kind, requested.map(QuotaLimit::hard)), ..limits },
        Some(_) => limits,
    };
    let limits = add(limits, QuotaWindow::Total.budget(), session.cost_nano_usd);
    add(limits, QuotaWindow::Total.tokens(), session.tokens)
}

fn lookup_session(state: &State, scope: Scope) -> SessionLookup {
    let chain = state.session_chain(scope);
    match chain.is_empty() {
        false => SessionLookup::Started(chain),
        true if state.has_session_ended(scope) => SessionLookup::Ended,
        true => SessionLookup::New,
    }
}

fn session_start_params(key: KeyId, terms: SessionTerms) -> SessionStart {
    SessionStart { key, per_day: terms.per_day, wall_us: clock::wall_us(), ..SessionStart::default() }
}

/// Returns the limits that the ledger has stored for the session, or `limits` if the ledger has none or only an older
/// version.
///
/// The ledger's limits include those that the client requested when the session started.
fn active_limits(state: &State, limits: TenantLimits) -> TenantLimits {
    let known = state.session(limits.scope).map(|session| session.limits);
    known.filter(|known| known.version >= limits.version).unwrap_or(limits)
}

/// Starts a session with `limits` in the ledger, and returns its scope as a one-element list. Returns `None` if the API
/// key has reached its daily session limit.
///
/// `shared` contains the limits of the key's shared session for the day. That session is started first if necessary,
/// because it stores the count of the key's sessions.
async fn start_session(
    admission: &SharedAdmission,
    shared: TenantLimits,
    limits: TenantLimits,
    start: SessionStart,
) -> Result<Option<Vec<Scope>>, Rejection> {
    let scope = limits.scope;
    let name = start.name.clone();
    let mut ops = Vec::new();
    let lacks_shared = |leader: &Leader| leader.with_state(|state| state.session(shared.scope).is_none());
    if scope != shared.scope && admission.leader().is_some_and(lacks_shared) {
        let SessionStart { key, per_day, wall_us, .. } = start;
        let start = SessionStart { key, per_day, wall_us, ..SessionStart::default() };
        ops.push(Op::BeginSession { limits: shared, start });
    }
    ops.push(Op::BeginSession { limits, start });
    match admission.propose_for_request(ops).await?.as_slice() {
        [.., Outcome::Done] => Ok(Some(vec![scope])),
        [.., Outcome::Refused { .. }] => Err(Rejection::SessionEnded {
            name,
            reason: "was stopped or has exhausted its budget. Start a new session.".to_owned(),
        }),
        _ => Ok(None),
    }
}

/// Hashes a session name to the 8 bytes that identify the session among its API key's sessions. The top bit is always
/// set, so that the result never collides with the ID of the key's daily shared session, which collects the requests
/// without a session name.
pub(super) fn hash_session_name(name: &str) -> [u8; 8] {
    let digest = Sha256::digest(name.as_bytes());
    let mut hash = [0; 8];
    hash.copy_from_slice(&digest[..8]);
    hash[0] |= 0x80;
    hash
}
