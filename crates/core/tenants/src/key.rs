//! The settings of an API key, their validation, and partial updates.

use crate::admin_settings::{
    ALLOWED_IPS, AdminSettings, END_USERS, EXPIRY, MODELS, PROFILE, Restrictions, SCOPES, SUSPENDED,
};
use crate::allowed_ips::AllowedIps;
use crate::delegation::Delegation;
use crate::error::SettingsError;
use crate::fields::{NAME_CHARS_MAX, PRIORITY_MAX, check_models, check_name, non_empty, parse_id, suspension_time};
use crate::limits::{Limits, LimitsChange};
use crate::model_quotas::ModelQuotas;
use crate::profile::ProfileRules;
use crate::role::Role;
use crate::scopes::Scopes;
use crate::source::Source;
use crate::tag::check_tag;
use crate::tier::Tier;
use ledger::model::{KeyId, Priority, TeamId, UserId};
use serde::{Serialize, Serializer};

/// The settings of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySettings {
    /// The key's name, which must be unique among active keys.
    pub name: String,
    /// The key's tier.
    pub tier: Tier,
    /// The priority of requests that specify none.
    pub priority: Priority,
    /// The highest priority (lowest number) that a request can specify.
    pub ceiling: Priority,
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

impl KeySettings {
    /// Returns a key with this name, the standard tier and no limits.
    pub fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            tier: Tier::Standard,
            priority: Tier::Standard.priority(),
            ceiling: Tier::Standard.priority(),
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

    /// Returns the settings that an admin can lock against team leads.
    pub fn restrictions(&self) -> Restrictions {
        Restrictions {
            limits: self.limits,
            suspended: self.suspended_at.is_some(),
            profile: self.profile.trim().to_owned(),
            allowed_ips: self.allowed_ips.clone(),
            models: self.models.clone(),
            scopes: self.scopes,
            urgency: u64::from(PRIORITY_MAX.saturating_sub(self.ceiling.0)) + 1,
            expires_at: self.expires_at,
            end_users: [self.end_user_source.clone(), self.end_user_profile.clone()],
        }
    }

    /// Returns whether the key stays in its team when its user's teams change.
    pub fn has_fixed_team(&self) -> bool {
        self.team.is_some() || self.delegation.team_fixed
    }

    /// Validates the key's settings.
    pub fn check(&self, now_wall_us: u64) -> Result<(), SettingsError> {
        match self.expires_at {
            Some(at) if at <= now_wall_us => {
                Err(SettingsError::invalid("expires", "The expiration time must be in the future."))
            }
            Some(at) if i64::try_from(at).is_err() => {
                Err(SettingsError::invalid("expires", "The expiration time is too far in the future."))
            }
            _ => self.check_ignoring_expiry(),
        }
    }

    /// Validates the key like [`KeySettings::check`], but allows a key that has already expired.
    pub fn check_ignoring_expiry(&self) -> Result<(), SettingsError> {
        check_name(&self.name)?;
        if self.priority.0 > PRIORITY_MAX {
            return Err(SettingsError::invalid(
                "priority",
                format!("The priority must be between 0 and {PRIORITY_MAX}. A lower number is a higher priority."),
            ));
        }
        if self.ceiling > self.priority {
            return Err(SettingsError::invalid(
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

/// Serializes the settings as the audit log shows them.
impl Serialize for KeySettings {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let detail = serde_json::json!({
            "tier": self.tier, "priority": self.priority.0, "priority_ceiling": self.ceiling.0, "limits": self.limits,
            "user": self.user.map(hex::encode), "team": self.team.map(hex::encode),
            "scopes": self.scopes.names().collect::<Vec<_>>(), "models": self.models, "tag": non_empty(&self.tag),
            "expires_at": self.expires_at, "profile": non_empty(&self.profile), "suspended_at": self.suspended_at,
            "people_by": non_empty(&self.end_user_source), "people_profile": non_empty(&self.end_user_profile),
            "allowed_ips": self.allowed_ips,
        });
        detail.serialize(serializer)
    }
}

fn check_end_user_source(source: &str, has_user: bool) -> Result<(), SettingsError> {
    const SECRETS: [&str; 5] = ["authorization", "cookie", "api-key", "token", "jwt"];
    let problem = if source.is_empty() {
        return Ok(());
    } else if has_user {
        "End users can be identified only for application keys, and this key belongs to a user. Assign the key to a \
         team instead."
    } else if source.len() > NAME_CHARS_MAX || http::HeaderName::from_lowercase(source.as_bytes()).is_err() {
        "The end-user source must be `user` or a header name, e.g. X-OpenWebUI-User-Email."
    } else if SECRETS.iter().any(|word| source.contains(word)) {
        "The end-user source cannot be a header that contains credentials, because its value would appear in reports."
    } else {
        return Ok(());
    };
    Err(SettingsError::invalid("people_by", problem))
}

/// A partial update of a key. Fields that are `None` are unchanged.
#[derive(Clone, Debug, Default)]
pub struct KeyPatch {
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

impl KeyPatch {
    /// Returns the settings of a new key, with defaults for those that this patch omits.
    pub fn create(&self, name: &str, wall_us: u64) -> KeySettings {
        // Unless the patch has a ceiling, requests cannot raise their priority above the key's own.
        self.apply_to(KeySettings { ceiling: Priority(PRIORITY_MAX), ..KeySettings::named(name) }, wall_us)
    }

    /// Returns the settings that result from applying this patch to `current`. `wall_us` is the current time, which is
    /// recorded if the patch suspends the key.
    pub fn apply_to(&self, current: KeySettings, wall_us: u64) -> KeySettings {
        let priority = self.priority.or(self.tier.map(Tier::priority)).unwrap_or(current.priority);
        KeySettings {
            name: self.name.clone().unwrap_or(current.name),
            tier: self.tier.unwrap_or(current.tier),
            priority,
            // The ceiling must be at least as urgent as the priority.
            ceiling: self.ceiling.unwrap_or(current.ceiling.min(priority)),
            limits: self.limits.apply_to(current.limits),
            user: self.user.unwrap_or(current.user),
            team: self.team.unwrap_or(current.team),
            scopes: self.scopes.unwrap_or(current.scopes),
            models: self.models.clone().unwrap_or(current.models),
            tag: self.tag.clone().unwrap_or(current.tag),
            expires_at: self.expires_at.unwrap_or(current.expires_at),
            profile: self.profile.clone().unwrap_or(current.profile),
            suspended_at: suspension_time(self.suspended, current.suspended_at, wall_us),
            end_user_source: self.end_user_source.clone().unwrap_or(current.end_user_source),
            end_user_profile: self.end_user_profile.clone().unwrap_or(current.end_user_profile),
            allowed_ips: self.allowed_ips.clone().unwrap_or(current.allowed_ips),
            delegation: self.delegation.unwrap_or(current.delegation),
        }
    }

    /// Returns whether this update sets the field or limit called `name`.
    pub fn sets(&self, name: &str) -> bool {
        match name {
            SUSPENDED => self.suspended.is_some(),
            PROFILE => self.profile.is_some(),
            ALLOWED_IPS => self.allowed_ips.is_some(),
            MODELS => self.models.is_some(),
            SCOPES => self.scopes.is_some(),
            EXPIRY => self.expires_at.is_some(),
            END_USERS => self.end_user_source.is_some() || self.end_user_profile.is_some(),
            // A temporary increase must not become the maximum that a team lead can set.
            limit => self.limits.sets(limit) && !self.limits.beyond_profile,
        }
    }
}

/// A stored key, without its secret or hash, and without anything that it inherits.
#[derive(Clone, Debug)]
pub struct StoredKey {
    /// The key's ID.
    pub id: KeyId,
    /// The first characters of the key's secret.
    pub prefix: String,
    /// The key's settings, which the key dereferences to.
    pub settings: KeySettings,
    /// The key's own per-model quotas.
    pub model_quotas: Vec<ModelQuotas>,
    /// The rules of the key's profile.
    pub profile_rules: ProfileRules,
    /// The limits of the profile for new end users.
    pub end_user_limits: Limits,
    /// The restrictions that an admin set on the key, which a team lead cannot loosen.
    pub admin_settings: AdminSettings,
    /// Whether the key has its own team, and that team is one of its user's further teams.
    pub is_in_further_team: bool,
    /// The key's version, which increases with every update.
    pub version: u64,
    /// The time at which the key was created, in microseconds since the Unix epoch.
    pub created_at: u64,
    /// The time at which the key was last updated, in microseconds since the Unix epoch.
    pub updated_at: u64,
    /// The time at which the key's previous secret stops working, in wall-clock microseconds. Set after a rotation,
    /// while both the old and the new secret are valid.
    pub previous_until: Option<u64>,
    /// The time at which the key was revoked, in wall-clock microseconds.
    pub revoked_at: Option<u64>,
    /// The external gateway from which the key was imported, or `None` if it was not imported.
    pub source: Option<Source>,
}

impl std::ops::Deref for StoredKey {
    type Target = KeySettings;

    fn deref(&self) -> &KeySettings {
        &self.settings
    }
}

impl StoredKey {
    /// Returns a key that has `settings` and no history.
    pub fn new(id: KeyId, settings: KeySettings) -> Self {
        Self {
            id,
            prefix: String::new(),
            settings,
            model_quotas: Vec::new(),
            profile_rules: ProfileRules::default(),
            end_user_limits: Limits::default(),
            admin_settings: AdminSettings::default(),
            is_in_further_team: false,
            version: 1,
            created_at: 0,
            updated_at: 0,
            previous_until: None,
            revoked_at: None,
            source: None,
        }
    }

    /// Returns whether a team lead or a member created the key, so that it works only while its user is in its team.
    pub fn needs_membership(&self) -> bool {
        let creator = self.delegation.creator;
        creator == Some(Role::TeamLead) || creator == Some(Role::GatewayUser) && !self.is_sign_in()
    }

    /// Returns whether this is the internal key that represents the tokens of an identity provider.
    pub fn is_token(&self) -> bool {
        self.source.as_ref().is_some_and(|source| source.origin.starts_with("issuer:"))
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
        self.is_token() || self.source.as_ref().is_some_and(|source| source.origin.starts_with("sign-in"))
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
    /// Returns [`SettingsError::Invalid`] if the text looks like a complete key, which must not appear in a URL.
    pub fn parse(text: &str) -> Result<Self, SettingsError> {
        if let Some(id) = parse_id(text) {
            return Ok(Self::Id(KeyId(id)));
        }
        if !text.starts_with("tok_") {
            return Ok(Self::Name(text.to_owned()));
        }
        match text.chars().count() {
            12 => Ok(Self::Prefix(text.to_owned())),
            _ => Err(SettingsError::invalid(
                "id",
                "Specify the key by its ID, its name or its first 12 characters. Do not send the full secret.",
            )),
        }
    }
}

#[cfg(test)]
#[path = "key_tests.rs"]
mod tests;
