//! Reads the entries of all profiles, teams, users and API keys.
//!
//! The stored types are destructured and the entry types are built without `..`, so a new setting does not compile
//! until it is exported or explicitly ignored here.

use super::limits::to_update;
use crate::capture_settings;
use crate::error::AdminError;
use crate::plans::entries::{Entry, Section, Settings, compact};
use crate::routes::access::keys;
use crate::state::Admin;
use admin_api::access::owners::OwnerSettings;
use admin_api::access::profiles::SetProfileRequest;
use admin_api::access::teams::TeamSettings;
use admin_api::access::users::UserSettings;
use admin_api::limits::caches::SetCacheRequest;
use admin_api::models::settings_document::{CaptureEntry, KeyBounds, KeyEntry, ModelQuotaEntry, TeamEntry, UserEntry};
use admin_api::{JsonObject, LimitsUpdate, Patch};
use ledger::model::{Scope, ScopeKind};
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use store::cache_settings::TenantCacheSettings;
use store::capture::CapturePolicy;
use store::error::StoreError;
use store::format::{self, rfc3339};
use store::identity::{
    Delegation, DirectoryUsers, Key, Limits, ListPage, MemberKeys, ModelQuotas, Owner, PAGE_SIZE, Profile,
    QuotaIncrease,
};
use store::role::Role;
use tenants::fields::non_empty;
use tenants::profile::{self, ProfileSettings};

/// The settings of keys, users and teams that are stored separately from them.
struct Attachments {
    profiles: HashMap<String, Limits>,
    increases: BTreeMap<Scope, Vec<QuotaIncrease>>,
    caches: BTreeMap<Scope, TenantCacheSettings>,
    captures: BTreeMap<Scope, CapturePolicy>,
    capture_readers: BTreeSet<Scope>,
    /// The marketplace suppliers, by `team:ID` or `key:ID`.
    suppliers: HashMap<String, Vec<String>>,
    former_names: BTreeMap<Scope, Vec<String>>,
    directory_users: DirectoryUsers,
}

/// Adds all profiles, teams, users and keys to `settings`. They refer to each other by ID.
pub(in crate::plans) async fn read(admin: &Admin, settings: &mut Settings) -> Result<(), AdminError> {
    let identity = &admin.identity;
    let caches = identity.run_while_up(identity.database().cache_settings()).await.map_err(StoreError::from)?;
    let captures = capture_settings::active_policies(admin).await?;
    let mut attachments = Attachments {
        profiles: HashMap::new(),
        increases: BTreeMap::new(),
        caches: caches.into_iter().map(|cache| (cache.scope, cache)).collect(),
        captures: captures.into_iter().map(|policy| (policy.scope, policy)).collect(),
        capture_readers: capture_settings::readers(admin).await?.into_iter().collect(),
        suppliers: serde_json::from_value(admin.app.marketplace.status_json()["allowed"].take()).unwrap_or_default(),
        former_names: BTreeMap::new(),
        directory_users: identity.directory_user_ids().await?,
    };
    for (team, name) in identity.former_team_names().await? {
        attachments.former_names.entry(team.scope()).or_default().push(name);
    }
    for increase in identity.all_quota_increases().await? {
        attachments.increases.entry(increase.scope).or_default().push(increase);
    }
    for Profile { name, settings: ProfileSettings { limits, allowed_ips }, .. } in identity.profiles().await? {
        let entry = SetProfileRequest { allowed_ips: Patch::Set(allowed_ips.to_strings()), limits: to_update(&limits) };
        settings.set(Section::Profiles, &name, Some(compact(&entry)));
        attachments.profiles.insert(name, limits);
    }
    let page = |after| ListPage { with_subteams: false, after, name_contains: String::new(), team: None, user: None };
    for (section, kind) in [(Section::Teams, ScopeKind::Team), (Section::Users, ScopeKind::User)] {
        let mut after = None;
        loop {
            let owners = identity.owners(kind, page(after)).await?;
            after = owners.last().map(|owner| owner.scope.id).filter(|_| owners.len() == PAGE_SIZE as usize);
            let deactivated = owners.iter().filter(|owner| owner.admin_settings.has_directory_suspension());
            settings.deactivated_users.extend(deactivated.map(|owner| owner.name.clone()));
            settings.entries_mut(section).extend(owners.into_iter().map(|owner| attachments.owner_entry(owner)));
            if after.is_none() {
                break;
            }
        }
    }
    let mut after = None;
    loop {
        let keys = identity.list_keys(false, page(after)).await?;
        after = keys.last().map(|key| key.caller.key_id()).filter(|_| keys.len() == PAGE_SIZE as usize).map(|id| id.0);
        // The keys of a deleted user or team are disabled permanently.
        for key in keys.iter().filter(|key| !key.is_disabled()) {
            let entry = attachments.key_entry(key);
            settings.entries_mut(Section::Keys).insert(key.caller.key_name.to_string(), entry);
        }
        if after.is_none() {
            return Ok(());
        }
    }
}

impl Attachments {
    /// Returns `limits` without temporary increases and without the limits that `profile` determines.
    fn own_limits(&self, scope: Scope, mut limits: Limits, profile: &str) -> LimitsUpdate {
        for increase in self.increases.get(&scope).into_iter().flatten() {
            // A limit that was set after the increase no longer includes it.
            if limits.quota(increase.quota) == increase.raised_to {
                limits = limits.with_quota(increase.quota, increase.raised_to.saturating_sub(increase.amount));
            }
        }
        let profile = self.profiles.get(profile);
        to_update(&profile.map_or(limits, |profile| profile::subtract(profile, limits)))
    }

    fn cache(&self, scope: Scope) -> Option<SetCacheRequest> {
        let TenantCacheSettings { ttl_s, price_percent, models, scope: _, reset_at: _ } = self.caches.get(&scope)?;
        Some(SetCacheRequest {
            ttl_s: Some(*ttl_s),
            price_percent: Some(*price_percent),
            models: Patch::Set(models.iter().map(str::to_owned).collect()),
        })
    }

    fn capture(&self, scope: Scope) -> Option<CaptureEntry> {
        let CapturePolicy { sample_percent, until, scope: _ } = *self.captures.get(&scope)?;
        Some(CaptureEntry { sample_percent: Some(sample_percent), until: until.map(rfc3339) })
    }

    fn suppliers(&self, scope: Scope) -> Vec<String> {
        self.suppliers.get(&format::scope(scope)).cloned().unwrap_or_default()
    }

    fn owner_entry(&self, owner: Owner) -> (String, Entry) {
        let Owner { scope, settings, model_quotas, source, .. } = owner;
        let tenants::owner::OwnerSettings {
            kind: _,
            name,
            email,
            role,
            team,
            parent,
            limits,
            tag,
            profile,
            suspended_at,
            members: MemberKeys { profile: member_profile, models, priority, max_keys },
            regions,
            allowed_ips,
        } = settings;
        let owner = OwnerSettings {
            limits: self.own_limits(scope, limits, &profile),
            tag: Patch::set_if_some(non_empty(&tag).map(str::to_owned)),
            profile: Patch::set_if_some(non_empty(&profile).map(str::to_owned)),
            suspended: Some(suspended_at.is_some()),
        };
        let model_quotas = quota_entries(&model_quotas);
        let fields = if scope.kind == ScopeKind::Team {
            let settings = TeamSettings {
                parent: Patch::set_if_some(parent.map(hex::encode)),
                member_profile: Patch::Set(member_profile),
                member_models: Patch::Set(models),
                member_priority: Patch::set_if_some(priority.map(|priority| priority.0)),
                member_keys: Some(max_keys).filter(|count| *count > 0),
                regions: Patch::Set(regions),
                allowed_ips: Patch::Set(allowed_ips.to_strings()),
                owner,
            };
            let marketplace_suppliers = self.suppliers(scope);
            let capture = self.capture(scope);
            let former_names = self.former_names.get(&scope).cloned().unwrap_or_default();
            let cache = self.cache(scope);
            compact(&TeamEntry { settings, former_names, model_quotas, cache, capture, marketplace_suppliers })
        } else {
            let role = (role != Role::GatewayUser).then(|| variant(role.as_str()));
            let team = Patch::set_if_some(team.map(hex::encode));
            let settings = UserSettings { email: Patch::set_if_some(email), role, team, owner };
            compact(&UserEntry { settings, reads_captures: self.capture_readers.contains(&scope), model_quotas })
        };
        let directory = self.directory_users.get(&scope.id);
        let entry = Entry {
            fields,
            id: Some(scope.id),
            is_automatic: scope.kind == ScopeKind::User && scope.is_end_user(),
            is_personal: directory.is_some(),
            directory_fields: directory.cloned().unwrap_or_default(),
            source,
        };
        (name, entry)
    }

    fn key_entry(&self, key: &Key) -> Entry {
        let has_directory_user = key.user.is_some_and(|user| self.directory_users.contains_key(&user.0));
        Entry {
            fields: self.key_fields(key),
            id: Some(key.id.0),
            is_automatic: key.is_sign_in(),
            is_personal: has_directory_user || key.delegation.creator == Some(Role::GatewayUser),
            directory_fields: Vec::new(),
            source: key.source.clone(),
        }
    }

    fn key_fields(&self, key: &Key) -> JsonObject {
        let Delegation { creator, role_limit, team_fixed, models_bounded, fallback_priority, .. } = key.delegation;
        let scope = key.id.scope();
        compact(&KeyEntry {
            settings: keys::export(key, self.own_limits(scope, key.limits, &key.profile)),
            expires_at: key.expires_at.map(rfc3339),
            bounds: Some(KeyBounds {
                creator: creator.filter(|role| !role.is_admin()).map(|role| variant(role.as_str())),
                role: role_limit.map(|role| variant(role.as_str())),
                team: team_fixed,
                models: models_bounded,
                priority: fallback_priority.map(|priority| priority.0),
            }),
            model_quotas: quota_entries(&key.model_quotas),
            cache: self.cache(scope),
            capture: self.capture(scope),
            reads_captures: self.capture_readers.contains(&scope),
            marketplace_suppliers: self.suppliers(scope),
        })
    }
}

fn quota_entries(groups: &[ModelQuotas]) -> Vec<ModelQuotaEntry> {
    let entry =
        |group: &ModelQuotas| ModelQuotaEntry { models: group.models.clone(), limits: to_update(&group.limits()) };
    groups.iter().map(entry).collect()
}

/// Returns the variant of an admin API enum that has the name of a stored role.
fn variant<T: DeserializeOwned>(name: &str) -> T {
    serde_json::from_value(name.into()).expect("the admin API has every stored role")
}
