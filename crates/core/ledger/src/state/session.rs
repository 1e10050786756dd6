//! Sessions: one run of an agent under a key, with its sub-agents. A session is a tenant below its key, whose quotas count in all and never
//! begin anew. Its row says what it is beside its use.

use super::State;
use super::tenant::Tenant;
use crate::entry::{Outcome, Retry, SessionStart};
use crate::model::{Dimension, QuotaKind, QuotaLimit, QuotaWindow, Scope, ScopeKind, TenantLimits, Windows};
use crate::rules::Rules;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A session keeps its use for so many days after its last request.
const KEPT_DAYS: u64 = 7;

/// The name of a session that was stopped or spent stays ended for so many days more.
const ENDED_DAYS: u64 = 365;

/// Sessions of sub-agents for each session that a key may begin in a day. Those beyond count in their parents' alone.
const SUB_AGENTS: u64 = 10;

/// Sessions above one another. What is deeper counts in the last of them.
const DEPTH_MAX: usize = 8;

/// What a session is beside its use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Session {
    /// Id of its key.
    key: [u8; 16],
    name: Arc<str>,
    parent: Option<Scope>,
    /// By the wall clock of the node where it began.
    begun_wall_us: u64,
    /// The day of its last request.
    last_day: u64,
    /// The most that its client asked for, of tokens and of money.
    asked: [Option<u64>; 2],
    /// What was added by hand, of tokens and of money.
    added: [u64; 2],
    stopped: bool,
    /// Of the shared session of a day: how many others began on that day, those of sub-agents apart.
    others: [u64; 2],
}

impl Session {
    pub(super) fn on(day: u64) -> Self {
        Self { last_day: day, ..Self::default() }
    }

    pub(super) fn note_request(&mut self, windows: Windows) {
        self.last_day = windows.day;
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stopped
    }

    /// What it may use in all.
    pub(super) fn most(&self, kind: QuotaKind, limit: QuotaLimit) -> u64 {
        let place = usize::from(kind.is_money());
        self.asked[place].map_or(limit.most, |asked| asked.min(limit.most)).saturating_add(self.added[place])
    }

    /// Rule (o).
    pub(super) fn is_over(&self, windows: Windows, rules: Rules) -> bool {
        !rules.sessions_are_kept || windows.day > self.last_day + KEPT_DAYS
    }
}

/// A session, as read at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionView {
    /// Where its use is counted.
    pub scope: Scope,
    /// Id of its key.
    pub key: [u8; 16],
    /// Its name; empty where it is that of a day.
    pub name: Arc<str>,
    /// The day whose requests without a session of their own share it.
    pub shared_on: Option<u64>,
    /// The session that it is a part of.
    pub parent: Option<Scope>,
    /// When it began, by the wall clock of the node where it did.
    pub begun_wall_us: u64,
    /// The day of its last request.
    pub last_day: u64,
    /// An operator has stopped it.
    pub stopped: bool,
    /// A request was refused for good, since too little was left.
    pub spent: bool,
    /// Its limits; what is added to them and what its client asked for are in `quotas`.
    pub limits: TenantLimits,
    /// What it may use, has used, and holds.
    pub quotas: Vec<super::QuotaView>,
    /// Requests in flight.
    pub permits: u64,
}

impl State {
    /// The session of a scope, with those that it is a part of behind it. Empty where it has not begun.
    pub fn session_chain(&self, scope: Scope) -> Vec<Scope> {
        let parent = |tenant: &&Tenant| {
            let session = tenant.session.as_deref()?;
            self.tenants.get(&session.parent?)
        };
        let chain = std::iter::successors(self.tenants.get(&scope), parent);
        chain.take(DEPTH_MAX).map(|tenant| tenant.limits.scope).collect()
    }

    /// Whether another session of the key may begin today, as far as this ledger knows.
    pub fn may_begin_session(&self, scope: Scope, is_sub_agent: bool, per_day: u64) -> bool {
        let (place, most) = room(is_sub_agent, per_day);
        let shared = self.tenants.get(&scope.shared_session(self.windows.day));
        shared.and_then(|row| row.session.as_deref()).is_none_or(|session| session.others[place] < most)
    }

    /// Whether a name of a session has ended so long ago that nothing else is known of it.
    pub fn has_session_ended(&self, scope: Scope) -> bool {
        self.ended_sessions.contains_key(&scope)
    }

    /// Whether a request was refused for good in the present window since a quota had too little left.
    pub fn is_exhausted(&self, scope: Scope, kind: QuotaKind) -> bool {
        let quota = self.tenants.get(&scope).and_then(|tenant| tenant.quota(kind));
        quota.is_some_and(|quota| quota.is_present(self.windows) && quota.is_exhausted())
    }

    /// One session.
    pub fn session(&self, scope: Scope) -> Option<SessionView> {
        view(scope, self.tenants.get(&scope)?)
    }

    /// At most so many sessions behind `after`, those of one key only where one is named. The shared one of a day is among them only if it was
    /// used.
    pub fn sessions_behind(&self, key: Option<[u8; 16]>, after: Option<Scope>, most: usize) -> Vec<SessionView> {
        let first = key.map_or([0; 16], |key| Scope::session(key, [0; 8]).id);
        let last = key.map_or([u8::MAX; 16], |key| Scope::session(key, [u8::MAX; 8]).id);
        let scope = |id| Scope { kind: ScopeKind::Session, id };
        let rows = self.tenants.range(after.unwrap_or(scope(first)).max(scope(first))..=scope(last));
        let behind = rows.filter(|(scope, _)| Some(**scope) != after);
        let was_used = |session: &SessionView| {
            let is_used = |quota: &super::QuotaView| quota.used + quota.pending > 0;
            session.shared_on.is_none() || session.permits > 0 || session.quotas.iter().any(is_used)
        };
        behind.filter_map(|(&scope, tenant)| view(scope, tenant)).filter(was_used).take(most).collect()
    }

    /// Begins a session, unless it has begun. Beyond what its key may begin in a day nothing happens: its requests count elsewhere.
    pub(super) fn begin_session(&mut self, limits: &TenantLimits, start: &SessionStart) -> Outcome {
        let scope = limits.scope;
        if scope.kind != ScopeKind::Session {
            return Outcome::Nothing;
        }
        if self.has_session_ended(scope) {
            return Outcome::Refused {
                scope,
                dimension: Dimension::Quota(QuotaWindow::Total.money()),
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
            let (place, most) = room(start.parent.is_some(), start.per_day);
            let day = self.tenant(&TenantLimits { scope: shared, ..*limits });
            let Some(others) = day.session.as_mut().map(|session| &mut session.others[place]) else {
                return Outcome::Nothing;
            };
            if *others >= most || is_deep || start.parent != parent {
                return Outcome::Nothing;
            }
            *others += 1;
        }
        if let Some(session) = self.tenant(limits).session.as_deref_mut() {
            session.key = start.key;
            session.name = start.name.clone();
            session.parent = start.parent;
            session.begun_wall_us = start.wall_us;
            session.asked = [start.tokens, start.cost_nano_usd];
        }
        Outcome::Done
    }

    /// Stops a session, or lets it go on with so much more.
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
            tenant.quotas.iter_mut().for_each(|quota| quota.reopen());
        }
        Outcome::Done
    }

    /// Drops sessions that had no request for long. The names of those that had ended are remembered.
    pub(super) fn drop_sessions(&mut self) {
        let (windows, rules) = (self.windows, self.rules);
        let first = Scope { kind: ScopeKind::Session, id: [0; 16] };
        let over = self.tenants.range(first..).filter(|(_, tenant)| tenant.is_over(windows, rules));
        let over: Vec<(Scope, bool)> = over.map(|(&scope, tenant)| (scope, has_ended(tenant))).collect();
        for (scope, has_ended) in over {
            self.tenants.remove(&scope);
            if has_ended {
                self.ended_sessions.insert(scope, windows.day + ENDED_DAYS);
            }
        }
        self.ended_sessions.retain(|_, &until_day| until_day >= windows.day);
    }
}

impl Scope {
    /// The session of a key; `name` is a hash of its name.
    pub fn session(key: [u8; 16], name: [u8; 8]) -> Self {
        let mut id = key;
        id[8..].copy_from_slice(&name);
        Self { kind: ScopeKind::Session, id }
    }

    /// The session of the same key that all requests of a day share which have none of their own.
    #[must_use]
    pub fn shared_session(self, day: u64) -> Self {
        let mut id = self.id;
        id[8..].copy_from_slice(&(day & u64::from(u32::MAX)).to_be_bytes());
        Self { kind: ScopeKind::Session, id }
    }

    /// The day whose shared session it is.
    fn shared_on(self) -> Option<u64> {
        let day = u64::from_be_bytes(*self.id.last_chunk()?);
        (self.kind == ScopeKind::Session && day <= u64::from(u32::MAX)).then_some(day)
    }
}

/// Where sessions are counted that begin in a day, and how many may.
fn room(is_sub_agent: bool, per_day: u64) -> (usize, u64) {
    if is_sub_agent { (1, per_day.saturating_mul(SUB_AGENTS)) } else { (0, per_day) }
}

fn has_ended(tenant: &Tenant) -> bool {
    let is_spent = tenant.quotas.iter().any(super::quota::Quota::is_exhausted);
    is_spent || tenant.session.as_deref().is_some_and(Session::is_stopped)
}

fn view(scope: Scope, tenant: &Tenant) -> Option<SessionView> {
    let session = tenant.session.as_deref()?;
    Some(SessionView {
        scope,
        key: session.key,
        name: session.name.clone(),
        shared_on: scope.shared_on(),
        parent: session.parent,
        begun_wall_us: session.begun_wall_us,
        last_day: session.last_day,
        stopped: session.stopped,
        spent: tenant.quotas.iter().any(super::quota::Quota::is_exhausted),
        limits: tenant.limits,
        quotas: super::view::quota_views(tenant),
        permits: tenant.permits,
    })
}
