//! Sessions, each of which is one run of an agent and its subagents under an API key.
//!
//! A session is a tenant that belongs to its key and has lifetime quotas, which never reset. The session's row contains
//! its attributes in addition to its usage.
//!
//! A session's tool calls are counted in a second row, because a request quota on the session's own row would also
//! count its model calls.

use super::State;
use super::tenant::Tenant;
use crate::entry::{Outcome, Retry, SessionStart};
use crate::model::{Dimension, KeyId, QuotaKind, QuotaLimit, QuotaWindow, Scope, ScopeKind, TenantLimits, Windows};
use crate::rules::Rules;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The number of days for which a session's usage is kept after its last request.
const RETENTION_DAYS: u64 = 7;

/// The number of days for which the name of a stopped or exhausted session cannot be reused after the session's record
/// has been removed.
const NAME_BLOCKED_DAYS: u64 = 365;

/// The factor by which an API key's daily limit on subagent sessions exceeds its daily limit on top-level sessions.
/// Subagents beyond that limit get no session of their own, and their usage counts only toward their parent sessions.
const SUB_AGENTS_PER_SESSION: u64 = 10;

/// The maximum nesting depth of sessions. The usage of a more deeply nested session counts toward its ancestor at this
/// depth.
const DEPTH_MAX: usize = 8;

/// The four top bits of the ninth byte of a session's ID. They are `1xxx` for a named session, `0000` for a shared
/// session and `0001` for a tool call counter.
const ROW_TYPE_MASK: u8 = 0xf0;
const TOOL_CALL_COUNTER_BITS: u8 = 0x10;

/// The attributes of an agent session (one run of an agent under an API key), excluding its usage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Session {
    /// The ID of the session's API key.
    key: KeyId,
    name: Arc<str>,
    parent: Option<Scope>,
    /// The session's start time in microseconds since the Unix epoch, according to the wall clock of the node that
    /// started the session.
    begun_wall_us: u64,
    /// The day of the session's last request, in days since 1970-01-01.
    last_day: u64,
    /// The limits that the client requested for the session, as `[tokens, budget in nano-USD]`. An element is `None` if
    /// the client requested no such limit.
    asked: [Option<u64>; 2],
    /// The manual increases to the session's limits, as `[tokens, budget in nano-USD]`.
    added: [u64; 2],
    stopped: bool,
    /// The number of sessions that the API key started on one day, as `[top-level, subagent]`, used to enforce its
    /// daily session limit. The counts are stored only in the key's shared session for that day, which collects the
    /// requests that have no dedicated session.
    others: [u64; 2],
}

impl Session {
    pub(super) fn for_day(day: u64) -> Self {
        Self { last_day: day, ..Self::default() }
    }

    pub(super) fn record_request(&mut self, windows: Windows) {
        self.last_day = windows.day;
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stopped
    }

    /// Returns the session's effective limit for a token quota or budget. This is the lower of `limit` and the limit
    /// that the client requested, plus any manual increases.
    pub(super) fn effective_limit(&self, kind: QuotaKind, limit: QuotaLimit) -> u64 {
        let index = usize::from(kind.is_budget());
        self.asked[index].map_or(limit.most, |requested| requested.min(limit.most)).saturating_add(self.added[index])
    }

    /// Returns whether more than `RETENTION_DAYS` days have passed since the session's last request, so that its usage
    /// no longer needs to be kept (rule o in the crate documentation).
    pub(super) fn is_expired(&self, windows: Windows, rules: Rules) -> bool {
        !rules.sessions_are_kept || windows.day > self.last_day + RETENTION_DAYS
    }
}

/// A point-in-time view of an agent session, with its limits and usage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionView {
    /// The scope in which the session's usage is counted.
    pub scope: Scope,
    /// The ID of the session's API key.
    pub key: KeyId,
    /// The name of the session. Empty for an API key's shared session, which collects one day's requests that belong to
    /// no named session.
    pub name: Arc<str>,
    /// If this is an API key's shared session, the day that it covers, in days since 1970-01-01. A shared session
    /// counts one day's requests that have no dedicated session.
    pub shared_day: Option<u64>,
    /// The parent session, if any.
    pub parent: Option<Scope>,
    /// The session's start time in microseconds since the Unix epoch, according to the wall clock of the node that
    /// started the session.
    pub started_wall_us: u64,
    /// The day of the session's last request, in days since 1970-01-01.
    pub last_day: u64,
    /// Whether an operator has stopped the session.
    pub stopped: bool,
    /// Whether a request was rejected outright because too little of the session's quota remained.
    pub exhausted: bool,
    /// The session's base limits, before manual increases and the limit that the client requested are applied. See
    /// `quotas` for the effective limits.
    pub limits: TenantLimits,
    /// The effective limit, usage and reserved amount of each quota.
    pub quotas: Vec<super::QuotaView>,
    /// The session's limit on tool calls and its usage, once the session has called a tool under such a limit.
    pub tool_calls: Option<super::QuotaView>,
    /// The number of in-flight requests.
    pub permits: u64,
}

impl State {
    /// Returns a session's scope followed by the scopes of its ancestors. The list is empty if the session has not
    /// started.
    pub fn session_chain(&self, scope: Scope) -> Vec<Scope> {
        let parent = |tenant: &&Tenant| {
            let session = tenant.session.as_deref()?;
            self.tenants.get(&session.parent?)
        };
        let chain = std::iter::successors(self.tenants.get(&scope), parent);
        chain.take(DEPTH_MAX).map(|tenant| tenant.limits.scope).collect()
    }

    /// Returns whether the API key that `scope` belongs to can start another session today, according to this node's
    /// copy of the ledger. `per_day` is the daily limit on top-level sessions, and subagents have a separate, higher
    /// limit.
    pub fn can_start_session(&self, scope: Scope, is_sub_agent: bool, per_day: u64) -> bool {
        let (index, max_sessions) = daily_limit(is_sub_agent, per_day);
        let shared = self.tenants.get(&scope.shared_session(self.windows.day));
        shared.and_then(|row| row.session.as_deref()).is_none_or(|session| session.others[index] < max_sessions)
    }

    /// Returns whether a session was stopped or ran out of quota, and its record has since been removed. The ledger
    /// still remembers its name, so that the name cannot be reused.
    pub fn has_session_ended(&self, scope: Scope) -> bool {
        self.ended_sessions.contains_key(&scope)
    }

    /// Returns a view of the session `scope`, or `None` if the ledger has no such session.
    pub fn session(&self, scope: Scope) -> Option<SessionView> {
        self.session_view(scope, self.tenants.get(&scope)?)
    }

    /// Returns a page of up to `max_sessions` sessions that follow the cursor `after`, restricted to one API key if
    /// `key` is set. Daily shared sessions without any usage are omitted.
    pub fn sessions_after(&self, key: Option<KeyId>, after: Option<Scope>, max_sessions: usize) -> Vec<SessionView> {
        let first = key.map_or([0; 16], |key| Scope::session(key, [0; 8]).id);
        let last = key.map_or([u8::MAX; 16], |key| Scope::session(key, [u8::MAX; 8]).id);
        let scope = |id| Scope { kind: ScopeKind::Session, id };
        let rows = self.tenants.range(after.unwrap_or(scope(first)).max(scope(first))..=scope(last));
        let following = rows.filter(|(scope, _)| Some(**scope) != after);
        let was_used = |session: &SessionView| {
            let is_used = |quota: &super::QuotaView| quota.used + quota.pending > 0;
            let mut quotas = session.quotas.iter().chain(&session.tool_calls);
            session.shared_day.is_none() || session.permits > 0 || quotas.any(is_used)
        };
        following
            .filter_map(|(&scope, tenant)| self.session_view(scope, tenant))
            .filter(was_used)
            .take(max_sessions)
            .collect()
    }

    /// Starts a session unless it has already started. If the API key has reached its daily session limit, no session
    /// is created. The requests then count toward the parent session, or toward the key's shared session, which
    /// collects that day's requests without a dedicated session.
    pub(super) fn start_session(&mut self, limits: &TenantLimits, start: &SessionStart) -> Outcome {
        let scope = limits.scope;
        if scope.kind != ScopeKind::Session {
            return Outcome::Nothing;
        }
        if self.has_session_ended(scope) {
            return Outcome::Refused {
                scope,
                dimension: Dimension::Quota(QuotaWindow::Total.budget()),
                retry: Retry::Ended,
            };
        }
        if self.tenants.contains_key(&scope) {
            return Outcome::Done;
        }
        let shared = scope.shared_session(self.windows.day);
        if scope != shared {
            let parent = start.parent.filter(|parent| self.tenants.contains_key(parent));
            let is_deep = parent.is_some_and(|parent| self.session_chain(parent).len() >= DEPTH_MAX);
            let (index, max_sessions) = daily_limit(start.parent.is_some(), start.per_day);
            let day = self.current_tenant_mut(&TenantLimits { scope: shared, ..*limits });
            let Some(others) = day.session.as_mut().map(|session| &mut session.others[index]) else {
                return Outcome::Nothing;
            };
            if *others >= max_sessions || is_deep || start.parent != parent {
                return Outcome::Nothing;
            }
            *others += 1;
        }
        if let Some(session) = self.current_tenant_mut(limits).session.as_deref_mut() {
            session.key = start.key;
            session.name = start.name.clone();
            session.parent = start.parent;
            session.begun_wall_us = start.wall_us;
            session.asked = [start.tokens, start.cost_nano_usd];
        }
        Outcome::Done
    }

    /// Stops a session if `stop` is set. Otherwise, resumes the session and raises its limits by `added`, which is
    /// `[tokens, budget in nano-USD]`.
    pub(super) fn change_session(&mut self, scope: Scope, stop: bool, added: [u64; 2]) -> Outcome {
        if !stop && self.ended_sessions.remove(&scope).is_some() {
            return Outcome::Done;
        }
        let Some(tenant) = self.tenants.get_mut(&scope) else { return Outcome::Nothing };
        let Some(session) = tenant.session.as_deref_mut() else { return Outcome::Nothing };
        session.stopped = stop;
        if !stop {
            for (known, more) in session.added.iter_mut().zip(added) {
                *known = known.saturating_add(more);
            }
            tenant.quotas.iter_mut().for_each(|quota| quota.reset_thresholds());
        }
        Outcome::Done
    }

    /// Removes the sessions whose retention period has passed. The names of stopped and exhausted sessions stay
    /// recorded, so that they cannot be reused.
    pub(super) fn drop_expired_sessions(&mut self) {
        let windows = self.windows;
        let rules = self.rules;
        let first = Scope { kind: ScopeKind::Session, id: [0; 16] };
        let expired = self.tenants.range(first..).filter(|(_, tenant)| tenant.is_expired(windows, rules));
        let expired = expired.filter(|(scope, _)| !scope.is_tool_call_counter());
        let expired: Vec<(Scope, bool)> = expired.map(|(&scope, tenant)| (scope, has_ended(tenant))).collect();
        for (scope, has_ended) in expired {
            self.tenants.remove(&scope);
            // A counter lives as long as its session, even if the session makes only model calls for a while.
            if self.tenants.contains_key(&scope.tool_call_counter()) {
                self.tenants.remove(&scope.tool_call_counter());
            }
            if has_ended {
                self.ended_sessions.insert(scope, windows.day + NAME_BLOCKED_DAYS);
            }
        }
        self.ended_sessions.retain(|_, &until_day| until_day >= windows.day);
    }

    fn session_view(&self, scope: Scope, tenant: &Tenant) -> Option<SessionView> {
        let session = tenant.session.as_deref().filter(|_| !scope.is_tool_call_counter())?;
        let counter = self.tenants.get(&scope.tool_call_counter());
        Some(SessionView {
            scope,
            key: session.key,
            name: session.name.clone(),
            shared_day: scope.shared_session_day(),
            parent: session.parent,
            started_wall_us: session.begun_wall_us,
            last_day: session.last_day,
            stopped: session.stopped,
            exhausted: tenant.quotas.iter().any(super::quota::Quota::is_exhausted),
            limits: tenant.limits,
            quotas: super::view::quota_views(tenant),
            tool_calls: counter.and_then(|counter| super::view::quota_views(counter).pop()),
            permits: tenant.permits,
        })
    }
}

impl Scope {
    /// Returns the scope of a session of the API key with ID `key`. `name` is a hash of the session name.
    pub fn session(key: KeyId, name: [u8; 8]) -> Self {
        let mut id = key.0;
        id[8..].copy_from_slice(&name);
        Self { kind: ScopeKind::Session, id }
    }

    /// Returns the scope of the shared session for `day` of the API key that this scope belongs to. A shared session
    /// counts the requests that have no dedicated session.
    #[must_use]
    pub fn shared_session(self, day: u64) -> Self {
        let mut id = self.id;
        id[8..].copy_from_slice(&(day & u64::from(u32::MAX)).to_be_bytes());
        Self { kind: ScopeKind::Session, id }
    }

    /// Returns the scope that counts this session's tool calls in a lifetime request quota. To raise that quota, change
    /// the counter like a session and pass the number of calls as its tokens.
    #[must_use]
    pub fn tool_call_counter(self) -> Self {
        let mut id = self.id;
        id[8] = id[8] & !ROW_TYPE_MASK | TOOL_CALL_COUNTER_BITS;
        Self { kind: ScopeKind::Session, id }
    }

    /// Returns whether this scope counts the tool calls of a session, instead of being a session.
    pub fn is_tool_call_counter(self) -> bool {
        self.kind == ScopeKind::Session && self.id[8] & ROW_TYPE_MASK == TOOL_CALL_COUNTER_BITS
    }

    /// If this scope is an API key's daily shared session, returns the day that the session covers, in days since
    /// 1970-01-01.
    fn shared_session_day(self) -> Option<u64> {
        let day = u64::from_be_bytes(*self.id.last_chunk()?);
        (self.kind == ScopeKind::Session && day <= u64::from(u32::MAX)).then_some(day)
    }
}

/// Returns `(counter index, daily limit)` for top-level or subagent sessions. The index selects the matching counter in
/// `Session::others`, and `per_day` is the daily limit for top-level sessions.
fn daily_limit(is_sub_agent: bool, per_day: u64) -> (usize, u64) {
    if is_sub_agent { (1, per_day.saturating_mul(SUB_AGENTS_PER_SESSION)) } else { (0, per_day) }
}

fn has_ended(tenant: &Tenant) -> bool {
    let is_spent = tenant.quotas.iter().any(super::quota::Quota::is_exhausted);
    is_spent || tenant.session.as_deref().is_some_and(Session::is_stopped)
}
