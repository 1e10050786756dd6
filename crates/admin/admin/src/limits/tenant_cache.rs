//! Keys, users and teams with the limits that they have today, each read once, for whoever goes over many recorded requests.

use crate::error::AdminError;
use ledger::model::{Scope, ScopeKind, TenantLimits};
use replay::KeyPriority;
use std::collections::HashMap;
use std::sync::Arc;
use store::identity::{Identity, KeyRef, Limits, ModelQuotas, OwnerRef, StoreError};

/// A key, a user or a team.
#[derive(Clone, Debug)]
pub(crate) struct Tenant {
    pub(crate) scope: Scope,
    pub(crate) limits: Limits,
    pub(crate) version: u64,
    /// Its groups of models, each with its quotas.
    pub(crate) groups: Vec<(ModelQuotas, Limits)>,
    pub(crate) profile: Option<String>,
    /// That of a key.
    pub(crate) priority: Option<KeyPriority>,
}

/// Those that were read so far.
pub(crate) struct Tenants {
    identity: Identity,
    known: HashMap<Scope, Option<Arc<Tenant>>>,
}

impl Tenants {
    pub(crate) fn new(identity: &Identity) -> Self {
        Self { identity: identity.clone(), known: HashMap::new() }
    }

    /// One of them; none where there is no such one any more.
    pub(crate) async fn get(&mut self, scope: Scope) -> Result<Option<Arc<Tenant>>, AdminError> {
        if let Some(known) = self.known.get(&scope) {
            return Ok(known.clone());
        }
        let found = match scope.kind {
            ScopeKind::Key => self.identity.key(&KeyRef::Id(scope.id)).await.map(|key| {
                let (own, ceiling, tier) = (key.caller.priority.0, key.caller.ceiling.0, key.caller.tier);
                (key.limits, key.version, key.model_quotas, key.profile, Some(KeyPriority { own, ceiling, tier }))
            }),
            kind => {
                let owner = self.identity.owner(kind, &OwnerRef::Id(scope.id)).await;
                owner.map(|owner| (owner.limits, owner.version, owner.model_quotas, owner.profile, None))
            }
        };
        let tenant = match found {
            Ok((limits, version, groups, profile, priority)) => {
                let groups = groups.into_iter().map(|group| (group.clone(), group.limits())).collect();
                Some(Arc::new(Tenant { scope, limits, version, groups, profile, priority }))
            }
            Err(StoreError::NotFound(_)) => None,
            Err(error) => return Err(error.into()),
        };
        self.known.insert(scope, tenant.clone());
        Ok(tenant)
    }
}

impl Tenant {
    /// What binds its requests for the model that has these names: its own limits, then those of its groups of models.
    pub(crate) fn limits_for(&self, names: &[&str]) -> Vec<(TenantLimits, Option<&ModelQuotas>)> {
        let own = self.limits.tenant(self.scope, self.version);
        let groups = self.groups.iter().filter(|(group, _)| names.iter().any(|name| group.patterns().allows(name)));
        let of_groups = groups.map(|(group, limits)| {
            (TenantLimits { clock: own.clock, ..limits.tenant(group.scope(self.scope), self.version) }, Some(group))
        });
        [(own, None)].into_iter().chain(of_groups).collect()
    }
}
