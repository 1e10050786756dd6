//! The remaining capacity of a quota, which determines how much a request can reserve.

use super::State;
use super::session::Session;
use crate::entry::Retry;
use crate::model::{Incarnation, QuotaKind, Scope, ScopeKind, Spend, TenantLimits};

/// The remaining capacity of a quota in the current window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaHeadroom {
    /// The quota's limit minus its usage, in the quota's unit (tokens, requests or nano-USD).
    pub unused: u64,
    /// The part of `unused` that running requests have reserved. It includes the reservations that a restarting node
    /// is about to settle, so that they cause no final rejection.
    pub held: u64,
    /// The time at which the quota resets.
    pub resets_at: Retry,
    /// Whether the quota belongs to a session that an operator has stopped.
    pub is_stopped: bool,
}

impl QuotaHeadroom {
    /// Returns the amount that a new request can reserve, which is `unused` minus `held`.
    pub fn free(&self) -> u64 {
        self.unused - self.held
    }
}

impl State {
    /// Returns the remaining capacity of the tenant's quota `kind`. The limit is taken from `limits`, or from the
    /// ledger's copy of the limits if that is newer.
    ///
    /// Returns `None` if the tenant has no such quota, or if the tenant is a session whose start has not been applied
    /// on this node yet.
    pub fn quota_headroom(&self, limits: &TenantLimits, kind: QuotaKind) -> Option<QuotaHeadroom> {
        if limits.scope.kind == ScopeKind::Session && !self.tenants.contains_key(&limits.scope) {
            return None;
        }
        let tenant = self.tenant_at(limits, self.stamp);
        let is_stopped = tenant.session.as_deref().is_some_and(Session::is_stopped);
        let (unused, held) = match tenant.limits.quotas.get(kind) {
            Some(limit) => {
                let (used, held) = tenant.quota(kind).map_or((0, 0), |quota| {
                    let refundable = self.refundable_units(limits.scope, kind, quota.now.index).min(quota.now.used);
                    (quota.now.used - refundable, quota.now.pending.saturating_add(refundable))
                });
                (tenant.effective_limit(kind, limit).saturating_sub(used), held)
            }
            None if is_stopped => (0, 0),
            None => return None,
        };
        Some(QuotaHeadroom { unused, held: held.min(unused), resets_at: tenant.quota_reset_time(kind), is_stopped })
    }

    /// Returns the most that restarting nodes can refund to a quota's window. When a node restarts, the reservations of
    /// its previous process are charged in full, and a later log entry corrects them to their actual usage. Fenced
    /// nodes are excluded, because they might never restart.
    fn refundable_units(&self, scope: Scope, kind: QuotaKind, window: u64) -> u64 {
        let minimum = kind.units_for_request(Spend::default());
        let mut units = 0_u64;
        for (&node, _) in self.nodes.iter().filter(|(_, row)| !row.fenced) {
            let of_node = self.charged.range((node, Incarnation(0), 0)..=(node, Incarnation(u64::MAX), u64::MAX));
            for charge in of_node.flat_map(|(_, charges)| charges.iter()) {
                if charge.scope == scope && charge.quotas.window(kind) == Some(window) {
                    units = units.saturating_add(kind.units_for_request(charge.spend).saturating_sub(minimum));
                }
            }
        }
        units
    }
}
