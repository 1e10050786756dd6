//! Looks up the limit that a request hit, and the state of that limit, for the request's decision record.
//!
//! The lookups read this node's copy of the ledger and do not affect admission.

use super::{Admission, LimitOwner, Rejection};
use ledger::model::{Dimension, Scope, TenantLimits};
use std::sync::Arc;
use store::usage::request_log::{ReachedLimit, ReachedLimitOwner, RejectionDetails};

impl Admission {
    /// Returns the model or target limit that rejected or delayed a request, for its decision record. `pools` lists the
    /// limit pools of the model and of the target, and the first pool that has a limit for `dimension` is used. If
    /// `dimension` is `None`, the limit closest to exhaustion is used.
    pub fn binding_pool_limit(&self, pools: &[Arc<str>], dimension: Option<Dimension>) -> Option<ReachedLimit> {
        let leader = self.shared.as_ref()?.leader()?;
        let now = leader.ledger_time();
        let known =
            |name: &Arc<str>| ReachedLimit::for_pool(&leader.with_state(|state| state.pool(name, now))?, dimension);
        let unknown = || Some(ReachedLimit::unknown(ReachedLimitOwner::Pool(pools.first()?.clone()), dimension?));
        pools.iter().find_map(known).or_else(unknown)
    }

    /// Returns the limit that caused a rejection, and how much of it was used or reserved. Returns `None` if no limit
    /// can be identified. `pools` names the ledger pools of the model and its target, and `tenants` contains the
    /// caller's limits.
    pub fn limit_for_rejection(
        &self,
        rejection: &Rejection,
        pools: &[Arc<str>],
        tenants: &[TenantLimits],
    ) -> Option<(ReachedLimit, RejectionDetails)> {
        match *rejection {
            Rejection::QueueFull { dimension, .. }
            | Rejection::QueueTimeout { dimension, .. }
            | Rejection::NeverFits { dimension, owner: LimitOwner::Model, .. } => {
                Some((self.binding_pool_limit(pools, Some(dimension))?, RejectionDetails::default()))
            }
            Rejection::Tenant { scope, dimension, .. }
            | Rejection::QuotaReserved { scope, dimension, .. }
            | Rejection::NeverFits { dimension, owner: LimitOwner::Caller(scope), .. } => {
                self.binding_tenant_limit(scope, dimension, tenants)
            }
            Rejection::NeverFits { .. } | Rejection::SessionEnded { .. } | Rejection::Unavailable { .. } => None,
        }
    }

    /// Returns the limits that are currently in effect for `scope`. These are the ledger's limits, which reflect
    /// schedules and recent changes, unless the copy that the request carries (`request_limits`) is newer.
    pub(crate) fn active_limits(&self, scope: Scope, request_limits: Option<&TenantLimits>) -> Option<TenantLimits> {
        let known = || self.shared.as_ref()?.leader()?.with_state(|state| state.tenant_limits(scope));
        newest_limits(known().as_ref(), request_limits)
    }

    fn binding_tenant_limit(
        &self,
        scope: Scope,
        dimension: Dimension,
        tenants: &[TenantLimits],
    ) -> Option<(ReachedLimit, RejectionDetails)> {
        let leader = self.shared.as_ref()?.leader()?;
        let now = leader.ledger_time();
        let (known, view) = leader.with_state(|state| (state.tenant_limits(scope), state.tenant_view(scope, now)));
        let reached = match newest_limits(known.as_ref(), tenants.iter().find(|limits| limits.scope == scope)) {
            Some(limits) => ReachedLimit::for_tenant(&limits, dimension),
            None => ReachedLimit::unknown(scope.into(), dimension),
        };
        let quota = view.iter().flat_map(|view| &view.quotas).find(|quota| Dimension::Quota(quota.kind) == dimension);
        let (used, reserved) = quota.map_or((0, 0), |quota| (quota.used, quota.pending));
        Some((reached, RejectionDetails { used, reserved, ..RejectionDetails::default() }))
    }
}

/// Returns the newer of two copies of a tenant's limits: `known` from the ledger, and `request_limits` from the
/// request. Prefers `known` if they have the same version.
fn newest_limits(known: Option<&TenantLimits>, request_limits: Option<&TenantLimits>) -> Option<TenantLimits> {
    known
        .filter(|known| request_limits.is_none_or(|request_limits| !request_limits.is_newer_than(known.version)))
        .or(request_limits)
        .copied()
}
