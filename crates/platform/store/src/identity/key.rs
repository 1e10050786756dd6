//! Types for creating, updating and displaying API keys.

use super::admin_settings::{ALLOWED_IPS, AdminSettings, END_USERS, EXPIRY, PROFILE, Restrictions, SUSPENDED};
use super::caller::Caller;
use super::delegation::Delegation;
use super::fields::{NAME_CHARS_MAX, PRIORITY_MAX, check_models, check_name, suspension_time};
use super::limits::{Limits, LimitsChange};
use super::model_quotas::ModelQuotas;
use super::owners::MemberKeys;
use super::scopes::Scopes;
use super::source::Source;
use super::tag::check_tag;
use super::tier::Tier;
use crate::error::StoreError;
use crate::format::parse_id;
use crate::model_patterns::ModelPatterns;
use gateway_config::AllowedIps;
use ledger::model::{KeyId, Priority, TeamId, UserId};
use std::sync::Arc;

/// The settings of a key to be created.
#[derive(Clone, Debug)]
pub struct NewKey {
    /// The key's name, which must be unique among active keys.
    pub name: String,
    /// The key's tier.
    pub tier: Tier,
    /// The key's priority, if it overrides the tier's priority.
    pub priority: Option<Priority>,
    /// The highest priority (lowest number) that a request can specify. If `None`, requests cannot raise their priority
    /// above the key's own.
    pub ceiling: Option<Priority>,
    /// The key's limits.
    pub limits: Limits,
    /// The user who owns the key.
    pub user: Option<UserId>,
    /// The key's team, if it overrides the user's team.
    pub team: Option<TeamId>,
    /// The groups of API routes, such as chat or embeddings, that the key can use.
    pub scopes: Scopes,
    /// The models that the key can use, as names or as patterns with one `*`. An empty list allows all models.
    pub models: Vec<String>,
    /// The reporting tag for requests that do not specify one. An empty string means no tag.
    pub tag: String,
    /// The time at which the key expires, in microseconds since the Unix epoch, or `None` if it never expires.
    pub expires_at: Option<u64>,
    /// The name of the profile (a reusable set of limits) that the key takes its limits from. An empty string means no
    /// profile.
    pub profile: String,
    /// The time at which the key was suspended, in microseconds since the Unix epoch, or `None` if it is not suspended.
    /// A suspended key is rejected until it is resumed.
    pub suspended_at: Option<u64>,
    /// The source of the end-user identity in requests: a header name, or `user` for the body field. An empty string
    /// disables end-user identification.
    pub end_user_source: String,
    /// The name of the limits profile that is assigned to each end user on their first request. An empty string means
    /// no profile.
    pub end_user_profile: String,
    /// The networks from which the key can be used.
    pub allowed_ips: AllowedIps,
    /// The role of the key's creator, and the resulting caps on the key's role, models and priority.
    pub delegation: Delegation,
}

impl NewKey {
    /// Returns a key with this name, the standard tier and no limits.
    pub fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            tier: Tier::Standard,
            priority: None,
            ceiling: None,
            limits: Limits::default(),
            user: None,
            team: None,
            scopes: Scopes::default(),
            models: Vec::new(),
            tag: String::new(),
            expires_at: None,
            profile: String::new(),
            suspended_at: None,
            end_user_source: String::new(),
            end_user_profile: String::new(),
            allowed_ips: AllowedIps::default(),
            delegation: Delegation::default(),
        }
    }

    pub(super) fn restrictions(&self) -> Restrictions {
        Restrictions {
            limits: self.limits,
            suspended: self.suspended_at.is_some(),
            profile: self.profile.trim().to_owned(),
            allowed_ips: self.allowed_ips.clone(),
            expires_at: self.expires_at,
            end_users: [self.end_user_source.clone(), self.end_user_profile.clone()],
        }
    }

    /// Returns the key's priority, which defaults to the tier's priority.
    pub fn priority(&self) -> Priority {
        self.priority.unwrap_or_else(|| self.tier.priority())
    }

    /// Returns the highest priority that a request with this key can specify, which defaults to the key's own priority.
    pub fn ceiling(&self) -> Priority {
        self.ceiling.unwrap_or_else(|| self.priority())
    }

    /// Validates the key's settings.
    pub fn check(&self, now_wall_us: u64) -> Result<(), StoreError> {
        match self.expires_at {
            Some(at) if at <= now_wall_us => {
                Err(StoreError::invalid("expires", "The expiration time must be in the future."))
            }
            Some(at) if i64::try_from(at).is_err() => {
                Err(StoreError::invalid("expires", "The expiration time is too far in the future."))
            }
            _ => self.check_ignoring_expiry(),
        }
    }

    /// Validates the key like [`NewKey::check`], but allows a key that has already expired.
    pub(super) fn check_ignoring_expiry(&self) -> Result<(), StoreError> {
        check_name(&self.name)?;
        if self.priority().0 > PRIORITY_MAX {
            return Err(StoreError::invalid(
                "priority",
                format!("The priority must be between 0 and {PRIORITY_MAX}. A lower number is a higher priority."),
            ));
        }
        if self.ceiling() > self.priority() {
            return Err(StoreError::invalid(
                "priority_ceiling",
                "The priority ceiling is the highest priority that the key can request, and 0 is the highest. Set it \
                 to a number that is less than or equal to the key's priority.",
            ));
        }
        self.limits.check()?;
        check_tag(&self.tag)?;
        check_end_user_source(&self.end_user_source, self.user.is_some())?;
        check_models(&self.models)
    }
}

fn check_end_user_source(source: &str, has_user: bool) -> Result<(), StoreError> {
    const SECRETS: [&str; 5] = ["authorization", "cookie", "api-key", "token", "jwt"];
    let problem = if source.is_empty() {
        return Ok(());
    } else if has_user {
        "End users can be identified only for application keys, and this key belongs to a user. Assign the key to a \
         team instead."
    } else if source.len() > NAME_CHARS_MAX || reqwest::header::HeaderName::from_lowercase(source.as_bytes()).is_err() {
        "The end-user source must be `user` or a header name, e.g. X-OpenWebUI-User-Email."
    } else if SECRETS.iter().any(|word| source.contains(word)) {
        "The end-user source cannot be a header that contains credentials, because its value would appear in reports."
    } else {
        return Ok(());
    };
    Err(StoreError::invalid("people_by", problem))
}

/// A partial update of a key. Fields that are `None` are unchanged.
#[derive(Clone, Debug, Default)]
pub struct KeyChange {
    /// The new name.
    pub name: Option<String>,
    /// The new tier. Unless a priority is also specified, the priority is reset to the tier's priority.
    pub tier: Option<Tier>,
    /// The new priority.
    pub priority: Option<Priority>,
    /// The new highest priority that a request with this key can specify.
    pub ceiling: Option<Priority>,
    /// The changes to the key's limits.
    pub limits: LimitsChange,
    /// The new user. `Some(None)` removes the user.
    pub user: Option<Option<UserId>>,
    /// The new team. `Some(None)` removes the team that was set on the key itself.
    pub team: Option<Option<TeamId>>,
    /// The new groups of API routes, such as chat or embeddings, that the key can use.
    pub scopes: Option<Scopes>,
    /// The models that the key can use.
    pub models: Option<Vec<String>>,
    /// The new tag. An empty string removes the tag.
    pub tag: Option<String>,
    /// The new expiration time, in microseconds since the Unix epoch. `Some(None)` means that the key never expires.
    pub expires_at: Option<Option<u64>>,
    /// The name of the new profile (a reusable set of limits) that the key takes its limits from. An empty string
    /// removes the profile.
    pub profile: Option<String>,
    /// Whether the key is suspended. A suspended key is rejected until it is resumed.
    pub suspended: Option<bool>,
    /// The source of the end-user identity in requests. An empty string disables end-user identification.
    pub end_user_source: Option<String>,
    /// The profile for new end users. An empty string means no profile.
    pub end_user_profile: Option<String>,
    /// The networks from which the key can be used.
    pub allowed_ips: Option<AllowedIps>,
    /// The new caps on the key's role, models and priority, which are derived from the role of the key's creator.
    pub delegation: Option<Delegation>,
    /// The expected version of the key. The update is rejected as stale if the current version differs.
    pub version: Option<u64>,
}

impl KeyChange {
    /// Returns the settings that result from applying this update to the existing key `now`. `wall_us` is the current
    /// time, which is recorded if the update suspends the key.
    pub(super) fn apply_to(&self, now: &Key, wall_us: u64) -> NewKey {
        let caller = &now.caller;
        let tiers = self.tier.filter(|_| self.priority.is_none()).map(Tier::priority);
        let priority = self.priority.or(tiers).unwrap_or(caller.priority);
        // The ceiling must be at least as urgent as the priority.
        let ceiling = self.ceiling.unwrap_or(caller.ceiling.min(priority));
        NewKey {
            name: self.name.clone().unwrap_or_else(|| caller.key_name.to_string()),
            tier: self.tier.unwrap_or(caller.tier),
            priority: Some(priority),
            ceiling: Some(ceiling),
            limits: self.limits.apply_to(now.limits),
            user: self.user.unwrap_or(caller.user()),
            team: self.team.unwrap_or(now.own_team),
            scopes: self.scopes.unwrap_or(caller.scopes),
            models: self.models.clone().unwrap_or_else(|| caller.models.iter().map(str::to_owned).collect()),
            tag: self.tag.clone().or_else(|| now.tag.clone()).unwrap_or_default(),
            expires_at: self.expires_at.unwrap_or(caller.expires_at),
            profile: self.profile.clone().or_else(|| now.profile.clone()).unwrap_or_default(),
            suspended_at: suspension_time(self.suspended, now.suspended_at, wall_us),
            end_user_source: self
                .end_user_source
                .clone()
                .or_else(|| caller.end_user_source().map(str::to_owned))
                .unwrap_or_default(),
            end_user_profile: self
                .end_user_profile
                .clone()
                .or_else(|| now.end_user_profile.clone())
                .unwrap_or_default(),
            allowed_ips: self.allowed_ips.clone().unwrap_or_else(|| now.allowed_ips.clone()),
            delegation: self.delegation.unwrap_or(now.delegation),
        }
    }

    /// Returns whether this update sets the field or limit called `name`.
    pub(super) fn sets(&self, name: &str) -> bool {
        match name {
            SUSPENDED => self.suspended.is_some(),
            PROFILE => self.profile.is_some(),
            ALLOWED_IPS => self.allowed_ips.is_some(),
            EXPIRY => self.expires_at.is_some(),
            END_USERS => self.end_user_source.is_some() || self.end_user_profile.is_some(),
            // A temporary increase must not become the maximum that a team lead can set.
            limit => self.limits.sets(limit) && !self.limits.beyond_profile,
        }
    }
}

/// A stored key, without its secret or hash.
#[derive(Clone, Debug)]
pub struct Key {
    /// The identity, permissions and limits that apply to requests made with this key.
    pub caller: Arc<Caller>,
    /// The key's limits as they were configured.
    pub limits: Limits,
    /// The team that is assigned directly to the key, as opposed to inherited from the key's user.
    pub own_team: Option<TeamId>,
    /// The name of the key's user.
    pub user_name: Option<String>,
    /// The name of the key's team.
    pub team_name: Option<String>,
    /// The reporting tag for requests that do not specify one.
    pub tag: Option<String>,
    /// The key's version, which increases with every update.
    pub version: u64,
    /// The time at which the key was created, in microseconds since the Unix epoch.
    pub created_at: u64,
    /// The time at which the key was last updated, in microseconds since the Unix epoch.
    pub updated_at: u64,
    /// The time at which the key's previous secret stops working, in wall-clock microseconds. Set after a rotation,
    /// while both the old and the new secret are valid.
    pub previous_until: Option<u64>,
    /// Whether the key is rejected because its user or team was removed.
    pub disabled: bool,
    /// The time at which the key was revoked, in wall-clock microseconds.
    pub revoked_at: Option<u64>,
    /// The name of the profile (a reusable set of limits) that the key takes its limits from, if any.
    pub profile: Option<String>,
    /// The time at which the key was suspended, in microseconds since the Unix epoch, or `None` if it is not suspended.
    /// A suspended key is rejected until it is resumed.
    pub suspended_at: Option<u64>,
    /// The time since which the key has been rejected because the key, its user or its team is suspended, in
    /// microseconds since the Unix epoch. `None` if none of them is suspended.
    pub rejected_since: Option<u64>,
    /// The external gateway from which the key was imported, or `None` if it was not imported.
    pub source: Option<Source>,
    /// The name of the limits profile that is assigned to each new end user who is identified in the key's requests, if
    /// any.
    pub end_user_profile: Option<String>,
    /// The key's own per-model quotas.
    pub model_quotas: Vec<ModelQuotas>,
    /// The key's own IP allow-list.
    pub allowed_ips: AllowedIps,
    /// The role of the key's creator, and the resulting caps on the key's role, models and priority.
    pub delegation: Delegation,
    /// The restrictions that an admin set on the key, which a team lead cannot loosen.
    pub admin_settings: AdminSettings,
    /// The settings that the key's team applies to its members' keys, such as the allowed models and the priority.
    pub team_members: MemberKeys,
    /// Whether the key's user belongs to the key's team. True for a key without a user.
    pub owner_is_member: bool,
}

impl Key {
    /// Returns the key's `[default priority, highest priority that a request can specify]`, after applying any cap from
    /// its current team.
    pub fn effective_priorities(&self) -> [Priority; 2] {
        let bound = self.delegation.priority_bound(self.team_members.priority);
        [self.caller.priority.max(bound), self.caller.ceiling.max(bound)]
    }

    /// Returns whether the key allows a model or a priority that its team does not grant to members' keys.
    /// `default_priority` is used as the members' priority if the team sets none.
    pub fn exceeds_team(&self, default_priority: Priority) -> bool {
        let allowed = ModelPatterns::new(&self.team_members.models);
        let has_more_models =
            !self.delegation.models_bounded && self.caller.models.iter().any(|model| !allowed.allows(model));
        let [_, ceiling] = self.effective_priorities();
        has_more_models || ceiling < self.team_members.priority.unwrap_or(default_priority)
    }

    /// Returns whether the key stays in its team when its user's teams change.
    pub fn has_fixed_team(&self) -> bool {
        self.own_team.is_some() || self.delegation.team_fixed
    }

    /// Returns whether this is the internal key of a user's console sessions, from SSO or from an invitation.
    pub fn is_session(&self) -> bool {
        self.source.as_ref().is_some_and(|source| source.origin == "sign-in") || self.is_invitation()
    }

    /// Returns whether this is the internal key of the session that an invitation started.
    pub fn is_invitation(&self) -> bool {
        self.source.as_ref().is_some_and(|source| source.origin == "sign-in:link")
    }

    /// Returns whether this is a session that acts with all of its user's rights. A session from a team lead's
    /// invitation does not, because the lead could have accepted the invitation.
    pub fn is_interactive_sign_in(&self) -> bool {
        self.is_session() && !(self.is_invitation() && self.delegation.is_secret_shared)
    }

    /// Returns whether this is an internal key that represents a user's sign-ins or the tokens of an identity provider,
    /// as opposed to a regular API key. The secrets of such a key cannot be rotated.
    pub fn is_sign_in(&self) -> bool {
        self.source
            .as_ref()
            .is_some_and(|source| ["sign-in", "issuer:"].iter().any(|start| source.origin.starts_with(start)))
    }
}

/// A user-supplied reference to a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyRef {
    /// The key's ID, written as 32 hexadecimal digits.
    Id(KeyId),
    /// The first twelve characters of the key.
    Prefix(String),
    /// The key's name.
    Name(String),
}

impl KeyRef {
    /// Parses a key ID, prefix or name.
    ///
    /// # Errors
    /// Returns [`StoreError::Invalid`] if the text looks like a complete key, which must not appear in a URL.
    pub fn parse(text: &str) -> Result<Self, StoreError> {
        if let Some(id) = parse_id(text) {
            return Ok(Self::Id(KeyId(id)));
        }
        if !text.starts_with("tok_") {
            return Ok(Self::Name(text.to_owned()));
        }
        match text.chars().count() {
            12 => Ok(Self::Prefix(text.to_owned())),
            _ => Err(StoreError::invalid(
                "id",
                "Specify the key by its ID, its name or its first 12 characters. Do not send the full secret.",
            )),
        }
    }
}

#[cfg(test)]
#[path = "key_tests.rs"]
mod tests;
