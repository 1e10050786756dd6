//! Looks up the limit that a request hit, and the state of that limit, for the request's decision record.
//!
//! The lookups read this node's copy of the ledger and do not affect admission.

use super::{Admission, LimitOwner, Refusal};
use ledger::model::{Dimension, Scope, TenantLimits};
use std::sync::Arc;
use store::usage::decisions::{LimitMet, LimitOf, Refused};

impl Admission {
    /// Returns the limit that requests are waiting for in the first of `pools` that has such a limit. `pools` contains
    /// the model's pool and the target's pool.
    pub fn limit_of_pools(&self, pools: &[Arc<str>], dimension: Option<Dimension>) -> Option<LimitMet> {
        let leader = self.shared.as_ref()?.leader()?;
        let now = leader.stamp();
        let known = |name: &Arc<str>| LimitMet::of_pool(&leader.with_state(|state| state.pool(name, now))?, dimension);
        let unknown = || Some(LimitMet::unknown(LimitOf::Pool(pools.first()?.clone()), dimension?));
        pools.iter().find_map(known).or_else(unknown)
    }

    /// Returns the limit that caused a rejection, and how much of it was used or reserved. `tenants` contains the
    /// caller's limits.
    pub fn limit_behind(
        &self,
        refusal: &Refusal,
        pools: &[Arc<str>],
        tenants: &[TenantLimits],
    ) -> Option<(LimitMet, Refused)> {
        match *refusal {
            Refusal::QueueFull { dimension, .. }
            | Refusal::QueueTimeout { dimension, .. }
            | Refusal::NeverFits { dimension, of: LimitOwner::Model, .. } => {
                Some((self.limit_of_pools(pools, Some(dimension))?, Refused::default()))
            }
            Refusal::Tenant { scope, dimension, .. }
            | Refusal::Held { scope, dimension, .. }
            | Refusal::NeverFits { dimension, of: LimitOwner::Caller(scope), .. } => {
                self.limit_of_tenant(scope, dimension, tenants)
            }
            Refusal::NeverFits { .. }
            | Refusal::SessionEnded { .. }
            | Refusal::UpgradePending
            | Refusal::Unavailable { .. } => None,
        }
    }

    /// Returns the limits that apply to `scope`. A schedule or a recent change can override the request's `own` copy.
    pub(crate) fn limits_in_effect(&self, scope: Scope, own: Option<&TenantLimits>) -> Option<TenantLimits> {
        let known = || self.shared.as_ref()?.leader()?.with_state(|state| state.limits_of(scope));
        newer(known().as_ref(), own)
    }

    fn limit_of_tenant(
        &self,
        scope: Scope,
        dimension: Dimension,
        tenants: &[TenantLimits],
    ) -> Option<(LimitMet, Refused)> {
        let leader = self.shared.as_ref()?.leader()?;
        let now = leader.stamp();
        let (known, view) = leader.with_state(|state| (state.limits_of(scope), state.tenant_view(scope, now)));
        let met = match newer(known.as_ref(), tenants.iter().find(|limits| limits.scope == scope)) {
            Some(limits) => LimitMet::of_tenant(&limits, dimension),
            None => LimitMet::unknown(scope.into(), dimension),
        };
        let quota = view.iter().flat_map(|view| &view.quotas).find(|quota| Dimension::Quota(quota.kind) == dimension);
        let (used, held) = quota.map_or((0, 0), |quota| (quota.used, quota.pending));
        Some((met, Refused { used, held, ..Refused::default() }))
    }
}

/// Returns the ledger's limits, unless the request carries a newer version.
fn newer(known: Option<&TenantLimits>, own: Option<&TenantLimits>) -> Option<TenantLimits> {
    known.filter(|known| own.is_none_or(|own| !own.is_newer_than(known.version))).or(own).copied()
}
