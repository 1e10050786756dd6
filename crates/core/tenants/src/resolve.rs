//! Resolves the settings of a key and its owners into one policy. This is the only place where a key inherits.

use crate::allowed_ips::AllowedIps;
use crate::caller::Caller;
use crate::key::{KeySettings, StoredKey};
use crate::owner::{Owner, OwnerSettings};
use crate::policy::{EndUserSettings, OwnerPolicy, Policy};
use crate::role::Role;
use ledger::model::{ANCESTORS_MAX, KeyId, Priority, QuotaKind, Scope, TeamId};
use std::sync::Arc;

/// The user and the teams that a key belongs to.
#[derive(Clone, Debug, Default)]
pub struct Owners {
    /// The key's user.
    pub user: Option<Arc<Owner>>,
    /// The key's team, followed by the teams above it.
    pub teams: Vec<Arc<Owner>>,
    /// Whether a user or team that the key refers to was not found.
    pub is_incomplete: bool,
}

impl Owners {
    /// Finds the owners of `key`. A key without its own team follows its user's team, unless its team is fixed.
    pub fn find(key: &KeySettings, lookup: impl Fn(Scope) -> Option<Arc<Owner>>) -> Self {
        let user = key.user.and_then(|user| lookup(user.scope()));
        let mut is_incomplete = user.is_none() && key.user.is_some();
        let mut next = key.team.or(user.as_ref().filter(|_| !key.delegation.team_fixed).and_then(|user| user.team));
        let mut teams = Vec::new();
        while let Some(id) = next.filter(|_| teams.len() <= ANCESTORS_MAX) {
            let team = lookup(id.scope());
            is_incomplete |= team.is_none();
            next = team.as_ref().and_then(|team| team.parent);
            teams.extend(team);
        }
        Self { user, teams, is_incomplete }
    }

    /// Returns the key's team.
    pub fn team(&self) -> Option<&Owner> {
        self.teams.first().map(AsRef::as_ref)
    }

    /// Returns all owners, from the narrowest to the widest.
    pub fn iter(&self) -> impl Iterator<Item = &Owner> {
        self.user.iter().chain(&self.teams).map(AsRef::as_ref)
    }

    fn is_primary_team(&self) -> bool {
        self.team().map(|team| TeamId(team.scope.id)) == self.user.as_ref().and_then(|user| user.team)
    }
}

/// The reason why a key cannot make requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop<'a> {
    /// The key was revoked.
    Revoked,
    /// The key's user or team was deleted.
    OwnerDeleted,
    /// The key is suspended, or else the given user or team is.
    Suspended(Option<&'a Owner>),
    /// The key has expired.
    Expired,
    /// The key's user has not signed in with SSO for too long.
    SignInLapsed,
    /// A team lead or member created the key, and its user is not in its team.
    NotInTeam,
    /// Nothing would limit the key's requests. Unlike the other reasons, this one still lets the user sign in.
    NoAccess,
}

/// A stored key with its owners and its effective rules.
#[derive(Clone, Debug)]
pub struct Key {
    /// The key's own data.
    pub stored: StoredKey,
    /// The key's user and teams.
    pub owners: Owners,
    /// The identity, permissions and limits that apply to requests made with this key.
    pub caller: Arc<Caller>,
}

impl std::ops::Deref for Key {
    type Target = StoredKey;

    fn deref(&self) -> &StoredKey {
        &self.stored
    }
}

impl Key {
    /// Resolves `stored` under `owners`. `wall_us` selects the UTC offset of time zones.
    pub fn new(stored: StoredKey, owners: Owners, wall_us: u64) -> Self {
        let caller = Arc::new(resolve(&stored, &owners).to_caller(None, wall_us));
        Self { stored, owners, caller }
    }

    /// Returns the key that a member would get under `owners`. It has no rules of its own, so it shows the rules of a
    /// user or a team.
    pub fn for_member(owners: Owners, default_priority: Priority, wall_us: u64) -> Self {
        let mut settings = KeySettings { priority: Priority(0), ceiling: Priority(0), ..KeySettings::named("") };
        settings.delegation.fallback_priority = Some(default_priority);
        Self::new(StoredKey::new(KeyId([0; 16]), settings), owners, wall_us)
    }

    /// Returns the name of the key's user.
    pub fn user_name(&self) -> Option<String> {
        self.owners.user.as_ref().map(|user| user.name.clone())
    }

    /// Returns the name of the key's team.
    pub fn team_name(&self) -> Option<String> {
        self.owners.team().map(|team| team.name.clone())
    }

    /// Returns the role of the key's user, which can exceed the role that the key acts with.
    pub fn user_role(&self) -> Option<Role> {
        self.owners.user.as_ref().map(|user| user.role)
    }

    /// Returns whether the key is rejected permanently, because its user or team was deleted.
    pub fn is_disabled(&self) -> bool {
        is_disabled(&self.owners)
    }

    /// Returns whether the key or one of its owners is suspended.
    pub fn is_suspended(&self) -> bool {
        stops(self, &self.owners).any(|(_, stop)| matches!(stop, Stop::Suspended(_)))
    }

    /// Returns whether the key's user belongs to the key's team. True for a key without a user.
    pub fn owner_is_member(&self) -> bool {
        is_member(self, &self.owners)
    }

    /// Returns the reason why the key cannot make requests at `wall_us`, if there is one.
    pub fn stop(&self, wall_us: u64) -> Option<Stop<'_>> {
        let permanent = self.revoked_at.map(|_| Stop::Revoked).or(self.is_disabled().then_some(Stop::OwnerDeleted));
        permanent
            .or_else(|| stops(self, &self.owners).find(|(since, _)| *since <= wall_us).map(|(_, stop)| stop))
            .or((!self.caller.has_access()).then_some(Stop::NoAccess))
    }

    /// Returns the key's `[default priority, highest priority that a request can specify]`, after applying any cap from
    /// its own team.
    pub fn team_priorities(&self) -> [Priority; 2] {
        priorities(self, &self.owners)
    }

    /// Returns whether the key has a priority that its team does not grant to members' keys. `default_priority` is used
    /// as the members' priority if the team sets none.
    pub fn exceeds_team(&self, default_priority: Priority) -> bool {
        let [_, ceiling] = self.team_priorities();
        ceiling < member_priority(&self.owners).unwrap_or(default_priority)
    }
}

/// Returns the policy of `key` under `owners`. The policy counts as expired while anything stops the key.
pub fn resolve(key: &StoredKey, owners: &Owners) -> Policy {
    let user = owners.user.as_deref();
    let [priority, ceiling] = priorities(key, owners);
    let end_users = (!key.end_user_source.is_empty())
        .then(|| EndUserSettings { source: key.end_user_source.clone(), limits: key.end_user_limits });
    let address_lists = [&key.allowed_ips, &key.profile_rules.allowed_ips];
    let (team, ancestors) = team_policies(&owners.teams);
    Policy {
        id: key.id,
        name: key.name.clone(),
        prefix: key.prefix.clone(),
        tier: key.tier,
        priority: priority.0,
        ceiling: ceiling.0,
        version: key.version,
        limits: key.limits,
        user: user.map(|user| OwnerPolicy { allowed_ips: Vec::new(), ..user.into() }),
        team,
        ancestors,
        role: user.map(|user| role(key, user.role, owners)),
        scopes: match key.source.as_ref().map(|source| source.origin.as_str()) {
            Some("sign-in:program" | "sign-in:link:program") => key.scopes.for_program(),
            _ => key.scopes,
        },
        models: key.models.clone(),
        models_bounded: key.delegation.models_bounded,
        expires_at: stops(key, owners).map(|(since, _)| since).min(),
        lacks_access: lacks_access(key, owners),
        model_quotas: key.model_quotas.clone(),
        mcp_profile: key.profile_rules.has_mcp_grant.then(|| key.profile.clone()),
        // A shared secret matters only for a key that can act as a user.
        is_secret_shared: (user.is_some() || end_users.is_some()) && key.delegation.is_secret_shared,
        end_users,
        allowed_ips: non_empty(address_lists.into_iter().chain(user.map(|user| &user.profile_rules.allowed_ips))),
    }
}

/// Returns the parts of a policy that come from a team and from its ancestors, which follow it in `teams`.
pub fn team_policies(teams: &[Arc<Owner>]) -> (Option<OwnerPolicy>, Vec<OwnerPolicy>) {
    let ancestor = |team: &Arc<Owner>| OwnerPolicy {
        member_priority: team.members.priority.unwrap_or_default().0,
        ..team.as_ref().into()
    };
    (teams.first().map(|team| team.as_ref().into()), teams.iter().skip(1).map(ancestor).collect())
}

impl From<&Owner> for OwnerPolicy {
    fn from(owner: &Owner) -> Self {
        Self {
            id: owner.scope.id,
            name: Some(owner.name.as_str().into()),
            version: owner.version,
            limits: owner.limits,
            model_quotas: owner.model_quotas.clone(),
            mcp_profile: owner.profile_rules.has_mcp_grant.then(|| owner.profile.clone()),
            member_models: owner.members.models.clone(),
            member_priority: 0,
            regions: owner.regions.clone(),
            allowed_ips: non_empty([&owner.allowed_ips, &owner.profile_rules.allowed_ips]),
        }
    }
}

/// Returns whether a key under `owners` is rejected permanently.
pub fn is_disabled(owners: &Owners) -> bool {
    owners.is_incomplete || owners.iter().any(|owner| owner.removed_at.is_some())
}

/// Returns whether `user` can call models and tools after signing in. That needs a team, a profile or a hard budget.
pub fn has_access(user: &OwnerSettings) -> bool {
    user.team.is_some() || has_own_limits(user)
}

fn has_own_limits(user: &OwnerSettings) -> bool {
    let is_hard_budget =
        |kind: QuotaKind| kind.is_budget() && user.limits.quota(kind) > 0 && !user.limits.soft_quotas.has(kind);
    !user.profile.trim().is_empty() || QuotaKind::ALL.into_iter().any(is_hard_budget)
}

/// Only an admin can create a key that has no team. The profile of a sign-in's own key does not count, because it can
/// remain from a former team.
fn lacks_access(key: &StoredKey, owners: &Owners) -> bool {
    let is_unlimited_person = || key.is_sign_in() && owners.user.as_ref().is_some_and(|user| !has_own_limits(user));
    owners.team().is_none() && (key.needs_membership() || is_unlimited_person())
}

/// Returns everything that stops the key until someone changes it, each with the time from which it applies.
fn stops<'a>(key: &'a StoredKey, owners: &'a Owners) -> impl Iterator<Item = (u64, Stop<'a>)> {
    let has_rights = !key.needs_membership() || owners.team().is_none() || is_member(key, owners);
    // A token counts as a sign-in.
    let signed_in_until = owners.user.as_ref().and_then(|user| user.signed_in_until).filter(|_| !key.is_token());
    let suspended = owners.iter().map(|owner| (owner.suspended_at, Stop::Suspended(Some(owner))));
    let others = [
        (key.suspended_at, Stop::Suspended(None)),
        (key.expires_at, Stop::Expired),
        (signed_in_until, Stop::SignInLapsed),
        ((!has_rights).then_some(1), Stop::NotInTeam),
    ];
    suspended.chain(others).filter_map(|(since, stop)| Some((since?, stop)))
}

fn is_member(key: &StoredKey, owners: &Owners) -> bool {
    owners.user.is_none() || owners.is_primary_team() || key.is_in_further_team
}

fn member_priority(owners: &Owners) -> Option<Priority> {
    owners.team().and_then(|team| team.members.priority)
}

/// A team's member priority does not cap its own keys whose priority an admin granted.
fn priorities(key: &KeySettings, owners: &Owners) -> [Priority; 2] {
    let bound = key.delegation.fallback_priority.map(|fallback| member_priority(owners).unwrap_or(fallback));
    [key.priority, key.ceiling].map(|priority| priority.max(bound.unwrap_or(Priority(0))))
}

fn role(key: &KeySettings, user_role: Role, owners: &Owners) -> Role {
    // The lead role applies only to the team that the user currently leads.
    if user_role == Role::TeamLead && !owners.is_primary_team() {
        return Role::GatewayUser;
    }
    key.delegation.role_limit.map_or(user_role, |limit| user_role.intersect(limit))
}

fn non_empty<'a>(lists: impl IntoIterator<Item = &'a AllowedIps>) -> Vec<AllowedIps> {
    lists.into_iter().filter(|list| !list.is_empty()).cloned().collect()
}
