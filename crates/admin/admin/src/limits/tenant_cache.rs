//! A cache of keys, users and teams with their current limits, for code that processes many recorded requests. Each
//! tenant is read once.

use crate::error::AdminError;
use base::clock::wall_us;
use ledger::model::{KeyId, Scope, ScopeKind, TenantLimits};
use replay::KeyPriority;
use std::collections::HashMap;
use std::sync::Arc;
use store::error::StoreError;
use store::identity::{Identity, KeyRef, Limits, ModelQuotas, OwnerRef};

/// A key, user or team, with its limits as read from the database.
#[derive(Clone, Debug)]
pub(crate) struct Tenant {
    pub(crate) scope: Scope,
    pub(crate) limits: Limits,
    pub(crate) version: u64,
    /// The quotas of this key, user or team that apply only to specific models. Each pair contains the stored
    /// definition with its model patterns, and its quotas converted to `Limits`.
    pub(crate) groups: Vec<(ModelQuotas, Limits)>,
    pub(crate) profile: Option<String>,
    /// The priority settings of an API key, or `None` for a user or team.
    pub(crate) priority: Option<KeyPriority>,
}

/// A cache of the keys, users and teams that have been read from the database, so that each is read only once.
pub(crate) struct TenantCache {
    identity: Identity,
    cache: HashMap<Scope, Option<Arc<Tenant>>>,
}

impl TenantCache {
    pub(crate) fn new(identity: &Identity) -> Self {
        Self { identity: identity.clone(), cache: HashMap::new() }
    }

    /// Returns a tenant, or `None` if it no longer exists.
    pub(crate) async fn get(&mut self, scope: Scope) -> Result<Option<Arc<Tenant>>, AdminError> {
        if let Some(known) = self.cache.get(&scope) {
            return Ok(known.clone());
        }
        let found = match scope.kind {
            ScopeKind::Key => self.identity.key(&KeyRef::Id(KeyId(scope.id))).await.map(|key| {
                let key_priority = key.priority.0;
                let ceiling = key.ceiling.0;
                let tier = key.tier;
                (
                    key.limits,
                    key.version,
                    key.model_quotas.clone(),
                    key.profile.clone(),
                    Some(KeyPriority { default: key_priority, ceiling, tier }),
                )
            }),
            kind => {
                let owner = self.identity.owner(kind, &OwnerRef::Id(scope.id)).await;
                owner.map(|owner| (owner.limits, owner.version, owner.model_quotas, owner.settings.profile, None))
            }
        };
        let tenant = match found {
            Ok((limits, version, groups, profile, priority)) => {
                let groups = groups.into_iter().map(|group| (group.clone(), group.limits())).collect();
                Some(Arc::new(Tenant {
                    scope,
                    limits,
                    version,
                    groups,
                    profile: Some(profile).filter(|name| !name.is_empty()),
                    priority,
                }))
            }
            Err(StoreError::NotFound(_)) => None,
            Err(error) => return Err(error.into()),
        };
        self.cache.insert(scope, tenant.clone());
        Ok(tenant)
    }
}

impl Tenant {
    /// Returns the limits of this key, user or team that apply to a request for the model with the given `names`.
    ///
    /// The first entry contains the limits for all models, paired with `None`. Each further entry contains a matching
    /// per-model quota, paired with its stored definition.
    pub(crate) fn limits_for(&self, names: &[&str]) -> Vec<(TenantLimits, Option<&ModelQuotas>)> {
        let own_limits = self.limits.to_tenant_limits(self.scope, self.version, wall_us());
        let groups = self.groups.iter().filter(|(group, _)| names.iter().any(|name| group.patterns().allows(name)));
        let group_limits = groups.map(|(group, limits)| {
            (
                TenantLimits {
                    clock: own_limits.clock,
                    ..limits.to_tenant_limits(group.scope(self.scope), self.version, wall_us())
                },
                Some(group),
            )
        });
        [(own_limits, None)].into_iter().chain(group_limits).collect()
    }
}
