//! Which limit a request met, and how that stood, by this node's copy of the ledger: for its record. It decides nothing.

use super::{Admission, LimitOwner, Refusal};
use ledger::model::{Dimension, Scope, TenantLimits};
use std::sync::Arc;
use store::usage::decisions::{LimitMet, LimitOf, Refused};

impl Admission {
    /// The limit that requests wait for at the first of these pools that has one: a model's, and that of its target.
    pub fn limit_of_pools(&self, pools: &[Arc<str>], dimension: Option<Dimension>) -> Option<LimitMet> {
        let leader = self.shared.as_ref()?.leader()?;
        let now = leader.stamp();
        let known = |name: &Arc<str>| LimitMet::of_pool(&leader.with_state(|state| state.pool(name, now))?, dimension);
        let unknown = || Some(LimitMet::unknown(LimitOf::Pool(pools.first()?.clone()), dimension?));
        pools.iter().find_map(known).or_else(unknown)
    }

    /// The limit behind a refusal of a request with these limits of its caller, and what was taken of it.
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

    fn limit_of_tenant(
        &self,
        scope: Scope,
        dimension: Dimension,
        tenants: &[TenantLimits],
    ) -> Option<(LimitMet, Refused)> {
        let leader = self.shared.as_ref()?.leader()?;
        let now = leader.stamp();
        let (known, view) = leader.with_state(|state| (state.limits_of(scope), state.tenant_view(scope, now)));
        let brought = tenants.iter().find(|limits| limits.scope == scope).copied();
        let limits = known.filter(|known| brought.is_none_or(|brought| !brought.is_newer_than(known.version)));
        let met = match limits.or(brought) {
            Some(limits) => LimitMet::of_tenant(&limits, dimension),
            None => LimitMet::unknown(scope.into(), dimension),
        };
        let quota = view.iter().flat_map(|view| &view.quotas).find(|quota| Dimension::Quota(quota.kind) == dimension);
        let (used, held) = quota.map_or((0, 0), |quota| (quota.used, quota.pending));
        Some((met, Refused { used, held, ..Refused::default() }))
    }
}
