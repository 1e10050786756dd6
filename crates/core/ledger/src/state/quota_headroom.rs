//! What is left of a quota, for whoever decides how much a request may hold of it.

use super::State;
use super::session::Session;
use crate::entry::Retry;
use crate::model::{QuotaKind, ScopeKind, TenantLimits};

/// What is left of a quota in the present window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaRoom {
    /// What is not used.
    pub unused: u64,
    /// What of that running requests hold.
    pub held: u64,
    /// When it begins anew.
    pub renewed: Retry,
    /// It is that of a session which an operator has stopped.
    pub is_stopped: bool,
}

impl QuotaRoom {
    /// What a new request may hold.
    pub fn free(&self) -> u64 {
        self.unused - self.held
    }
}

impl State {
    /// What is left of a quota under these limits, or newer ones that the ledger knows. `None`: there is no such quota, or the session has not
    /// begun here yet.
    pub fn quota_room(&self, limits: &TenantLimits, kind: QuotaKind) -> Option<QuotaRoom> {
        if limits.scope.kind == ScopeKind::Session && !self.tenants.contains_key(&limits.scope) {
            return None;
        }
        let tenant = self.tenant_at(limits, self.stamp);
        let is_stopped = tenant.session.as_deref().is_some_and(Session::is_stopped);
        let (unused, held) = match tenant.limits.quotas.get(kind) {
            Some(limit) => {
                let (used, held) = tenant.quota(kind).map_or((0, 0), |quota| (quota.now.used, quota.now.pending));
                (tenant.most(kind, limit).saturating_sub(used), held)
            }
            None if is_stopped => (0, 0),
            None => return None,
        };
        Some(QuotaRoom { unused, held: held.min(unused), renewed: tenant.next_window(kind), is_stopped })
    }
}
