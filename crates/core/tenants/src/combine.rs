//! Combines the levels of a policy into the strictest rules.

use crate::caller::{Caller, CallerDetails};
use crate::model_patterns::ModelPatterns;
use crate::owner_list::OwnerList;
use crate::policy::{OwnerPolicy, Policy};
use crate::regions::common_regions;
use crate::session_limits::SessionTerms;
use ledger::model::{Priority, Scope, TeamId, TenantLimits, Tenants, UserId};
use std::sync::Arc;

impl Policy {
    /// Combines the levels into the strictest rules. `degraded` names the fallback mode that supplied the policy during
    /// a store outage, and is `None` in normal operation. `wall_us` selects the UTC offset of time zones.
    pub fn to_caller(&self, degraded: Option<&'static str>, wall_us: u64) -> Caller {
        let most_urgent = self.ancestors.iter().map(|team| team.member_priority).max().unwrap_or(0);
        let regions = self.teams().fold(Vec::new(), |regions, team| common_regions(&regions, &team.regions));
        let named = |team: &OwnerPolicy| (TeamId(team.id).scope(), team.name.clone().unwrap_or_default());
        let team_ips = self.teams().flat_map(|team| &team.allowed_ips);
        let model_lists = [&self.models].into_iter().chain(self.teams().map(|team| &team.member_models));
        Caller {
            owners: self.owner_list(),
            key_name: self.name.as_str().into(),
            key_prefix: self.prefix.as_str().into(),
            tier: self.tier,
            priority: Priority(self.priority.max(most_urgent)),
            ceiling: Priority(self.ceiling.max(most_urgent)),
            tenants: self.tenant_limits(wall_us),
            session: self.session_terms(),
            details: CallerDetails {
                user_name: self.user.as_ref().and_then(|user| user.name.clone()),
                team_name: self.team.as_ref().and_then(|team| team.name.clone()),
                ancestors: self.ancestors.iter().map(named).collect(),
                model_lists: model_lists.filter(|list| !list.is_empty()).map(ModelPatterns::new).collect(),
                model_quotas: self.model_quota_limits(wall_us),
                mcp_profiles: self.mcp_profiles(),
                is_secret_shared: self.is_secret_shared,
                lacks_access: self.lacks_access,
                regions: (!regions.is_empty()).then(|| regions.into()),
                allowed_ips: self.allowed_ips.iter().chain(team_ips).cloned().collect(),
                policy: (self.user.is_some() || self.end_users.is_some()).then(|| Arc::new(self.clone())),
            },
            scopes: self.scopes,
            role: self.role,
            expires_at: self.expires_at,
            request_tokens_max: None,
            degraded,
            pass: None,
        }
    }

    /// Returns the key and its owners with their versions.
    pub fn owner_list(&self) -> OwnerList {
        let mut owners = OwnerList::for_key(self.id, self.version);
        self.owners().for_each(|(scope, owner)| owners.push(scope, owner.version));
        owners
    }

    fn teams(&self) -> impl Iterator<Item = &OwnerPolicy> + Clone {
        self.team.iter().chain(&self.ancestors)
    }

    /// Returns the key's user, its team and that team's ancestors, if it has them.
    fn owners(&self) -> impl Iterator<Item = (Scope, &OwnerPolicy)> + Clone {
        let teams = self.teams().map(|team| (TeamId(team.id).scope(), team));
        self.user.iter().map(|user| (UserId(user.id).scope(), user)).chain(teams)
    }

    fn mcp_profiles(&self) -> Vec<String> {
        let user = self.user.as_ref().filter(|_| !self.is_secret_shared);
        let owners = user.into_iter().chain(self.teams()).map(|owner| &owner.mcp_profile);
        owners.chain([&self.mcp_profile]).flatten().cloned().collect()
    }

    /// Returns the limits of the key and its owners. Scopes without any limits are omitted.
    fn tenant_limits(&self, wall_us: u64) -> Tenants {
        let owners = self.owners().map(|(scope, owner)| owner.limits.to_tenant_limits(scope, owner.version, wall_us));
        let limited = [self.limits.to_tenant_limits(self.id.scope(), self.version, wall_us)].into_iter().chain(owners);
        let limited: Vec<_> = limited.filter(|tenant| !tenant.is_unlimited()).collect();
        if limited.is_empty() { Arc::default() } else { limited.into() }
    }

    fn model_quota_limits(&self, wall_us: u64) -> Vec<(ModelPatterns, TenantLimits)> {
        let key = (self.id.scope(), self.version, &self.limits, &self.model_quotas);
        let owners = self.owners().map(|(scope, owner)| (scope, owner.version, &owner.limits, &owner.model_quotas));
        let groups = owners.chain([key]).flat_map(|(scope, version, limits, groups)| {
            let owner = move || limits.to_tenant_limits(scope, version, wall_us);
            groups.iter().map(move |group| (group.patterns(), group.to_tenant_limits(&owner())))
        });
        groups.collect()
    }

    /// Returns the limits for the key's sessions, if any are set.
    fn session_terms(&self) -> Option<SessionTerms> {
        let owners = self.owners().map(|(_, owner)| (&owner.limits, owner.version));
        SessionTerms::from_limits([(&self.limits, self.version)].into_iter().chain(owners))
    }
}
