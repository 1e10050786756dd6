//! The settings of users and teams, their validation, and partial updates. A team owns keys just as a user does, but
//! has no email address or role.

use crate::admin_settings::{AdminSettings, PROFILE, Restrictions, SUSPENDED};
use crate::allowed_ips::AllowedIps;
use crate::error::SettingsError;
use crate::fields::non_empty;
use crate::fields::parse_id;
use crate::fields::{PRIORITY_MAX, check_models, check_name, suspension_time};
use crate::limits::{Limits, LimitsChange};
use crate::model_quotas::ModelQuotas;
use crate::profile::ProfileRules;
use crate::role::Role;
use crate::source::Source;
use crate::tag::check_tag;
use ledger::model::{KeyId, Priority, Scope, ScopeKind, TeamId};
use serde::{Serialize, Serializer};
use serde_json::json;

/// The maximum length of an email address (RFC 5321, 4.5.3.1.3).
const EMAIL_CHARS_MAX: usize = 254;

/// The maximum number of regions per team, and also the maximum length of a region name.
const REGIONS_MAX: usize = 64;

/// The default settings for the keys of a team's members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberKeys {
    /// The name of the profile (a reusable set of limits) that team members' API keys take their limits from. An empty
    /// string means no profile.
    pub profile: String,
    /// The models that member keys can use. An empty list allows all models.
    pub models: Vec<String>,
    /// The priority of the members' keys, or `None` if the team sets none.
    pub priority: Option<Priority>,
    /// The maximum number of keys that each member can create for themselves.
    pub max_keys: u64,
}

/// A partial update of [`MemberKeys`]. Fields that are `None` are unchanged.
#[derive(Clone, Debug, Default)]
pub struct MemberKeysPatch {
    /// The new profile. An empty string removes the profile.
    pub profile: Option<String>,
    /// The new list of models.
    pub models: Option<Vec<String>>,
    /// The new priority. `Some(None)` removes the priority.
    pub priority: Option<Option<Priority>>,
    /// The maximum number of keys that each member can create.
    pub max_keys: Option<u64>,
}

impl MemberKeysPatch {
    /// Returns the settings that result from applying this update to `current`.
    #[must_use]
    pub fn apply_to(&self, current: MemberKeys) -> MemberKeys {
        MemberKeys {
            profile: self.profile.clone().unwrap_or(current.profile),
            models: self.models.clone().unwrap_or(current.models),
            priority: self.priority.unwrap_or(current.priority),
            max_keys: self.max_keys.unwrap_or(current.max_keys),
        }
    }
}

/// A stored user or team.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The kind (user or team) and ID of this owner. The ledger, which holds the cluster's limit counters, tracks the
    /// owner's usage under this scope.
    pub scope: Scope,
    /// The settings, which the owner dereferences to.
    pub settings: OwnerSettings,
    /// The name of the team that the user belongs to.
    pub team_name: Option<String>,
    /// The name of a team's parent.
    pub parent_name: Option<String>,
    /// The version, which increases with every update.
    pub version: u64,
    /// The time at which the owner was created, in wall-clock microseconds.
    pub created_at: u64,
    /// The time at which the user or team was last updated, in microseconds since the Unix epoch.
    pub updated_at: u64,
    /// The time at which the user or team was removed, in microseconds since the Unix epoch, or `None` if it was not
    /// removed.
    pub removed_at: Option<u64>,
    /// The external system that this user or team was imported from, or `None` if it was not imported.
    pub source: Option<Source>,
    /// The time at which the user's API keys stop working unless the user signs in through SSO again, in microseconds
    /// since the Unix epoch. `None` if no such deadline applies.
    pub signed_in_until: Option<u64>,
    /// The owner's per-model quotas.
    pub model_quotas: Vec<ModelQuotas>,
    /// The rules of the owner's profile.
    pub profile_rules: ProfileRules,
    /// Whether the user is linked to an account at an SSO identity provider.
    pub is_linked: bool,
    /// The role of the actor who set this user's email address, or `None` if that role was not recorded.
    pub email_set_by: Option<Role>,
    /// The limits and other restrictions that an admin set on the user. Team leads cannot loosen them.
    pub admin_settings: AdminSettings,
}

/// The settings of a user or team.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerSettings {
    /// The kind of owner: a user or a team.
    pub kind: ScopeKind,
    /// The owner's name.
    pub name: String,
    /// A user's email address.
    pub email: Option<String>,
    /// A user's role on the admin routes.
    pub role: Role,
    /// A user's team.
    pub team: Option<TeamId>,
    /// A team's parent.
    pub parent: Option<TeamId>,
    /// The limits that apply to all of the owner's keys combined.
    pub limits: Limits,
    /// The reporting tag for the owner's requests. An empty string means no tag.
    pub tag: String,
    /// The name of the profile (a reusable set of limits) that the new user or team takes its limits from. An empty
    /// string means no profile.
    pub profile: String,
    /// The time at which the user or team was suspended, in microseconds since the Unix epoch, or `None` if it is not
    /// suspended. Its keys are rejected until it is resumed.
    pub suspended_at: Option<u64>,
    /// A team's default settings for its members' keys.
    pub members: MemberKeys,
    /// The regions in which a team's requests must stay. An empty list allows all regions.
    pub regions: Vec<String>,
    /// A team's IP allow-list.
    pub allowed_ips: AllowedIps,
}

/// A partial update of a user or a team. Fields that are `None` are unchanged.
#[derive(Clone, Debug, Default)]
pub struct OwnerPatch {
    /// The new name.
    pub name: Option<String>,
    /// A user's new email address. `Some(None)` removes the address.
    pub email: Option<Option<String>>,
    /// A user's role.
    pub role: Option<Role>,
    /// A user's new team. `Some(None)` removes the team.
    pub team: Option<Option<TeamId>>,
    /// A team's new parent. `Some(None)` removes the parent.
    pub parent: Option<Option<TeamId>>,
    /// Whether to keep the user's additional team memberships, which an identity provider assigned, when this update
    /// changes the primary `team`.
    pub keeps_teams: bool,
    /// The changes to the owner's limits.
    pub limits: LimitsChange,
    /// The reporting tag for the owner's requests. An empty string removes the tag.
    pub tag: Option<String>,
    /// The name of the new profile (a reusable set of limits) for the user or team. An empty string removes the
    /// profile.
    pub profile: Option<String>,
    /// `Some(true)` suspends the user or team, and `Some(false)` resumes it. Its API keys are rejected while it is
    /// suspended.
    pub suspended: Option<bool>,
    /// The changes to a team's default settings for its members' keys.
    pub members: MemberKeysPatch,
    /// The regions in which a team's requests must stay. An empty list allows all regions.
    pub regions: Option<Vec<String>>,
    /// A team's IP allow-list.
    pub allowed_ips: Option<AllowedIps>,
    /// The expected version of the owner. The update is rejected as stale if the current version differs.
    pub version: Option<u64>,
}

impl OwnerSettings {
    /// Returns a user or team with this name and default settings.
    pub fn named(kind: ScopeKind, name: &str) -> Self {
        Self {
            kind,
            name: name.to_owned(),
            email: None,
            role: Role::GatewayUser,
            team: None,
            parent: None,
            limits: Limits::default(),
            tag: String::new(),
            profile: String::new(),
            suspended_at: None,
            members: MemberKeys::default(),
            regions: Vec::new(),
            allowed_ips: AllowedIps::default(),
        }
    }

    /// Returns the settings that an admin can lock against team leads.
    pub fn restrictions(&self) -> Restrictions {
        Restrictions {
            limits: self.limits,
            suspended: self.suspended_at.is_some(),
            profile: self.profile.trim().to_owned(),
            ..Restrictions::default()
        }
    }

    /// Validates the settings and normalizes the email address and regions for storage.
    pub fn validate(mut self) -> Result<Self, SettingsError> {
        check_name(&self.name)?;
        self.email = self.email.map(|email| normalize_email(&email)).transpose()?;
        self.limits.check()?;
        check_tag(&self.tag)?;
        check_models(&self.members.models)?;
        self.regions = normalize_regions(&self.regions)?;
        if self.members.priority.is_some_and(|priority| priority.0 > PRIORITY_MAX) {
            return Err(SettingsError::invalid(
                "member_priority",
                format!(
                    "The priority for the API keys of team members must be between 0 and {PRIORITY_MAX}. A lower \
                     number is a higher priority."
                ),
            ));
        }
        Ok(self)
    }
}

/// Serializes the settings as the audit log shows them.
impl Serialize for OwnerSettings {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut detail = match self.kind {
            ScopeKind::User => {
                json!({ "email": self.email, "role": self.role.as_str(), "team": self.team.map(hex::encode) })
            }
            _ => json!({
                "member_profile": non_empty(&self.members.profile), "member_models": self.members.models,
                "member_priority": self.members.priority.map(|priority| priority.0), "member_keys": self.members.max_keys,
                "parent": self.parent.map(hex::encode), "regions": self.regions, "allowed_ips": self.allowed_ips,
            }),
        };
        detail["limits"] = json!(self.limits);
        detail["profile"] = non_empty(&self.profile).into();
        detail["suspended_at"] = self.suspended_at.into();
        detail["tag"] = non_empty(&self.tag).into();
        detail.serialize(serializer)
    }
}

impl Owner {
    /// Returns the ID of the API key through which this end user sends requests, or `None` if this is not an end user.
    pub fn end_user_key(&self) -> Option<KeyId> {
        origin_key(&self.source.as_ref().filter(|_| self.scope.is_end_user())?.origin)
    }
}

/// Returns the key that the `origin` of an end user names.
pub fn origin_key(origin: &str) -> Option<KeyId> {
    parse_id(origin.strip_prefix("key:")?).map(KeyId)
}

impl std::ops::DerefMut for Owner {
    fn deref_mut(&mut self) -> &mut OwnerSettings {
        &mut self.settings
    }
}

impl std::ops::Deref for Owner {
    type Target = OwnerSettings;

    fn deref(&self) -> &OwnerSettings {
        &self.settings
    }
}

impl OwnerPatch {
    /// Returns the settings that result from applying this patch to `current`. `wall_us` is the current time, which is
    /// recorded if the patch suspends the owner.
    pub fn apply_to(&self, current: OwnerSettings, wall_us: u64) -> OwnerSettings {
        OwnerSettings {
            kind: current.kind,
            name: self.name.clone().unwrap_or(current.name),
            email: self.email.clone().unwrap_or(current.email),
            role: self.role.unwrap_or(current.role),
            team: self.team.unwrap_or(current.team),
            parent: self.parent.unwrap_or(current.parent),
            limits: self.limits.apply_to(current.limits),
            tag: self.tag.clone().unwrap_or(current.tag),
            profile: self.profile.clone().unwrap_or(current.profile),
            suspended_at: suspension_time(self.suspended, current.suspended_at, wall_us),
            members: self.members.apply_to(current.members),
            regions: self.regions.clone().unwrap_or(current.regions),
            allowed_ips: self.allowed_ips.clone().unwrap_or(current.allowed_ips),
        }
    }

    /// Returns whether this update sets the restriction called `name`. `name` is `SUSPENDED`, `PROFILE` or the name of
    /// a limit.
    pub fn sets(&self, name: &str) -> bool {
        match name {
            SUSPENDED => self.suspended.is_some(),
            PROFILE => self.profile.is_some(),
            // A temporary increase must not become the maximum that a team lead can set.
            limit => self.limits.sets(limit) && !self.limits.beyond_profile,
        }
    }
}

/// A user-supplied reference to a user or a team.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OwnerRef {
    /// The ID, written as 32 hexadecimal digits.
    Id([u8; 16]),
    /// The name of the user or team.
    Name(String),
    /// A user's email address.
    Email(String),
}

impl OwnerRef {
    /// Parses an ID, an email address or a name.
    pub fn parse(text: &str) -> Self {
        match parse_id(text) {
            Some(id) => Self::Id(id),
            None if normalize_email(text).is_ok() => Self::Email(text.to_lowercase()),
            None => Self::Name(text.to_owned()),
        }
    }
}

fn normalize_regions(regions: &[String]) -> Result<Vec<String>, SettingsError> {
    if regions.len() > REGIONS_MAX {
        return Err(SettingsError::invalid("regions", format!("A team can have at most {REGIONS_MAX} regions.")));
    }
    let regions: Vec<String> = regions.iter().map(|region| region.trim().to_ascii_lowercase()).collect();
    let is_valid_region = |region: &String| {
        let is_label = region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        is_label && (1..=REGIONS_MAX).contains(&region.len()) && region != "global"
    };
    match regions.iter().all(is_valid_region) {
        true => Ok(regions),
        false => Err(SettingsError::invalid(
            "regions",
            "Each region must be a name such as `eu` or `us-east-1`. Leave the list empty to allow all regions.",
        )),
    }
}

/// Validates an email address, and returns it in lowercase.
///
/// # Errors
/// Returns [`SettingsError::Invalid`] for an invalid address, and for the quoted form, which allows any character.
pub fn normalize_email(email: &str) -> Result<String, SettingsError> {
    let options = email_address::Options::default().without_display_text().without_domain_literal();
    let is_valid = email.chars().count() <= EMAIL_CHARS_MAX
        && !email.chars().any(|c| c.is_whitespace() || c.is_control() || c == '"')
        && email_address::EmailAddress::parse_with_options(email, options).is_ok();
    let invalid = || SettingsError::invalid("email", "The email address is invalid. Use the format name@example.com.");
    is_valid.then(|| email.to_lowercase()).ok_or_else(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_email_address_is_lowercased_and_an_invalid_one_is_rejected() {
        assert_eq!(normalize_email("Ann.Lee+x@Example.COM").unwrap(), "ann.lee+x@example.com");
        for valid in ["o'neil@example.com", "zoë@bücher.example", "root@localhost"] {
            assert_eq!(normalize_email(valid).unwrap(), valid);
        }
        for wrong in [
            "",
            "a",
            "@b.c",
            "a@",
            "a b@c.d",
            "a@b..c",
            "a@b@c",
            "a@b.c,d@e.f",
            "a\n@b.c",
            "'a@b.c'",
            "\"a\"@b.c",
            "A <a@b.c>",
        ] {
            assert!(matches!(normalize_email(wrong), Err(SettingsError::Invalid { field: "email", .. })), "{wrong:?}");
        }
        assert!(normalize_email(&format!("{}@b.c", "x".repeat(251))).is_err());
    }

    #[test]
    fn users_are_referenced_by_id_email_or_name() {
        assert_eq!(OwnerRef::parse(&"0a".repeat(16)), OwnerRef::Id([10; 16]));
        assert_eq!(OwnerRef::parse("A@b.c"), OwnerRef::Email("a@b.c".into()));
        assert_eq!(OwnerRef::parse("ann"), OwnerRef::Name("ann".into()));
    }
}
