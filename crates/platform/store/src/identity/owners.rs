//! Users and teams as people make, change and see them. A team is an owner of keys like a user, and has neither an address nor a role.

use super::admin_settings::{AdminSettings, PROFILE, Restrictions, SUSPENDED};
use super::key::{PRIORITY_MAX, Source, check_models, check_name, check_tag, parse_id, suspended};
use super::limits::{Limits, LimitsChange};
use super::model_quotas::ModelQuotas;
use super::scopes::Role;
use super::store::StoreError;
use crate::config::AllowedIps;
use crate::config::is_word;
use ledger::model::{Priority, Scope, ScopeKind};

/// Longest e-mail address (RFC 5321, 4.5.3.1.3).
const EMAIL_CHARS_MAX: usize = 254;

/// Most regions of a team, and most characters of one.
const REGIONS_MAX: usize = 64;

/// What the keys of a team's members have where nothing else is said of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberKeys {
    /// The profile that gives them limits; empty for none.
    pub profile: String,
    /// The models that they may use; none means all.
    pub models: Vec<String>,
    /// How urgent their requests are.
    pub priority: Option<Priority>,
    /// How many each member may make alone.
    pub most: u64,
}

/// What is to change of [`MemberKeys`]; what is absent stays.
#[derive(Clone, Debug, Default)]
pub struct MemberKeysChange {
    /// The profile; empty for none.
    pub profile: Option<String>,
    /// The models.
    pub models: Option<Vec<String>>,
    /// The priority; `Some(None)` for none.
    pub priority: Option<Option<Priority>>,
    /// How many each member may make.
    pub most: Option<u64>,
}

impl MemberKeysChange {
    /// What it makes of another.
    #[must_use]
    pub fn over(&self, now: MemberKeys) -> MemberKeys {
        MemberKeys {
            profile: self.profile.clone().unwrap_or(now.profile),
            models: self.models.clone().unwrap_or(now.models),
            priority: self.priority.unwrap_or(now.priority),
            most: self.most.unwrap_or(now.most),
        }
    }
}

/// A user or a team as it is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// Who it is, as the ledger has it.
    pub scope: Scope,
    /// Its name, which no other user, or no other team, has.
    pub name: String,
    /// A user's e-mail address, in small letters.
    pub email: Option<String>,
    /// What a user may do on the admin routes.
    pub role: Role,
    /// A user's team.
    pub team: Option<[u8; 16]>,
    /// Name of that team.
    pub team_name: Option<String>,
    /// The limits of all of its keys together.
    pub limits: Limits,
    /// Raised with every change.
    pub version: u64,
    /// When it was made, in microseconds of the wall clock.
    pub created_at: u64,
    /// When it was last changed.
    pub updated_at: u64,
    /// When it was removed.
    pub removed_at: Option<u64>,
    /// What calls are tagged with that name no tag, and whose key has none.
    pub tag: Option<String>,
    /// The profile that gives it limits.
    pub profile: Option<String>,
    /// Since when its keys are refused, until it is resumed.
    pub suspended_at: Option<u64>,
    /// Where it was taken over from.
    pub source: Option<Source>,
    /// What a team gives the keys of its members.
    pub members: MemberKeys,
    /// The regions that the requests of a team may not leave; none: any.
    pub regions: Vec<String>,
    /// Until when a user's last sign-in counts, where people sign in.
    pub signed_in_until: Option<u64>,
    /// Its quotas for some models.
    pub model_quotas: Vec<ModelQuotas>,
    /// A team's IP allow-list.
    pub allowed_ips: AllowedIps,
    /// The IP allow-list of a team's profile.
    pub profile_allowed_ips: AllowedIps,
    /// Whether a user is linked to a subject of an identity provider.
    pub is_linked: bool,
    /// The role of the actor that entered a user's email address, if it is known.
    pub email_set_by: Option<Role>,
    /// The restrictions that an admin set on a user.
    pub admin_settings: AdminSettings,
}

/// A user or a team that is to be made.
#[derive(Clone, Debug)]
pub struct NewOwner {
    /// Which of the two.
    pub kind: ScopeKind,
    /// Its name.
    pub name: String,
    /// A user's e-mail address.
    pub email: Option<String>,
    /// What a user may do on the admin routes.
    pub role: Role,
    /// A user's team.
    pub team: Option<[u8; 16]>,
    /// The limits of all of its keys together.
    pub limits: Limits,
    /// The tag of its calls; empty for none.
    pub tag: String,
    /// The profile that gives it limits; empty for none.
    pub profile: String,
    /// Since when its keys are refused, until it is resumed.
    pub suspended_at: Option<u64>,
    /// What a team gives the keys of its members.
    pub members: MemberKeys,
    /// The regions that the requests of a team may not leave; none: any.
    pub regions: Vec<String>,
    /// A team's IP allow-list.
    pub allowed_ips: AllowedIps,
}

/// What is to change of a user or a team; what is absent stays.
#[derive(Clone, Debug, Default)]
pub struct OwnerChange {
    /// Its name.
    pub name: Option<String>,
    /// A user's e-mail address; `Some(None)` for none.
    pub email: Option<Option<String>>,
    /// A user's role.
    pub role: Option<Role>,
    /// A user's team; `Some(None)` for none.
    pub team: Option<Option<[u8; 16]>>,
    /// Whether a user who gets another team stays in those that an issuer has named.
    pub keeps_teams: bool,
    /// Its limits.
    pub limits: LimitsChange,
    /// The tag of its calls; empty for none.
    pub tag: Option<String>,
    /// The profile that gives it limits; empty for none.
    pub profile: Option<String>,
    /// Whether its keys are refused until it is resumed.
    pub suspended: Option<bool>,
    /// What a team gives the keys of its members.
    pub members: MemberKeysChange,
    /// The regions that the requests of a team may not leave; none: any.
    pub regions: Option<Vec<String>>,
    /// A team's IP allow-list.
    pub allowed_ips: Option<AllowedIps>,
    /// The version that is to be changed; another one is refused as stale.
    pub version: Option<u64>,
}

impl NewOwner {
    /// One of that name, without anything else.
    pub fn named(kind: ScopeKind, name: &str) -> Self {
        Self {
            kind,
            name: name.to_owned(),
            email: None,
            role: Role::GatewayUser,
            team: None,
            limits: Limits::default(),
            tag: String::new(),
            profile: String::new(),
            suspended_at: None,
            members: MemberKeys::default(),
            regions: Vec::new(),
            allowed_ips: AllowedIps::default(),
        }
    }

    pub(super) fn restrictions(&self) -> Restrictions {
        Restrictions {
            limits: self.limits,
            suspended: self.suspended_at.is_some(),
            profile: self.profile.trim().to_owned(),
            ..Restrictions::default()
        }
    }

    /// Says what is wrong with it, and writes its address as it is kept.
    ///
    /// # Errors
    /// [`StoreError::Invalid`], naming the first field that is wrong.
    pub fn checked(mut self) -> Result<Self, StoreError> {
        check_name(&self.name)?;
        self.email = self.email.map(|email| checked_email(&email)).transpose()?;
        self.limits.check()?;
        check_tag(&self.tag)?;
        check_models(&self.members.models)?;
        self.regions = checked_regions(&self.regions)?;
        if self.members.priority.is_some_and(|priority| priority.0 > PRIORITY_MAX) {
            return Err(StoreError::invalid("member_priority", format!("must be from 0 to {PRIORITY_MAX}")));
        }
        Ok(self)
    }
}

impl Owner {
    /// What it would be made of.
    pub(super) fn as_new(&self) -> NewOwner {
        NewOwner {
            kind: self.scope.kind,
            name: self.name.clone(),
            email: self.email.clone(),
            role: self.role,
            team: self.team,
            limits: self.limits,
            tag: self.tag.clone().unwrap_or_default(),
            profile: self.profile.clone().unwrap_or_default(),
            suspended_at: self.suspended_at,
            members: self.members.clone(),
            regions: self.regions.clone(),
            allowed_ips: self.allowed_ips.clone(),
        }
    }
}

impl OwnerChange {
    pub(super) fn over(&self, now: NewOwner, wall_us: u64) -> NewOwner {
        NewOwner {
            kind: now.kind,
            name: self.name.clone().unwrap_or(now.name),
            email: self.email.clone().unwrap_or(now.email),
            role: self.role.unwrap_or(now.role),
            team: self.team.unwrap_or(now.team),
            limits: self.limits.over(now.limits),
            tag: self.tag.clone().unwrap_or(now.tag),
            profile: self.profile.clone().unwrap_or(now.profile),
            suspended_at: suspended(self.suspended, now.suspended_at, wall_us),
            members: self.members.over(now.members),
            regions: self.regions.clone().unwrap_or(now.regions),
            allowed_ips: self.allowed_ips.clone().unwrap_or(now.allowed_ips),
        }
    }

    /// Returns whether the change sets this restriction.
    pub(super) fn sets(&self, name: &str) -> bool {
        match name {
            SUSPENDED => self.suspended.is_some(),
            PROFILE => self.profile.is_some(),
            limit => self.limits.sets(limit),
        }
    }
}

/// How people name a user or a team.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OwnerRef {
    /// Its id, 32 hexadecimal digits.
    Id([u8; 16]),
    /// Its name.
    Name(String),
    /// A user's e-mail address.
    Email(String),
}

impl OwnerRef {
    /// Reads an id, an e-mail address or a name.
    pub fn parse(text: &str) -> Self {
        match parse_id(text) {
            Some(id) => Self::Id(id),
            None if checked_email(text).is_ok() => Self::Email(text.to_lowercase()),
            None => Self::Name(text.to_owned()),
        }
    }
}

fn checked_regions(regions: &[String]) -> Result<Vec<String>, StoreError> {
    let regions: Vec<String> = regions.iter().map(|region| region.trim().to_ascii_lowercase()).collect();
    let is_one = |region: &String| is_word(region) && region.len() <= REGIONS_MAX && region != "global";
    match regions.len() <= REGIONS_MAX && regions.iter().all(is_one) {
        true => Ok(regions),
        false => Err(StoreError::invalid("regions", "must be regions as `eu` or `us-east-1`, or none for anywhere")),
    }
}

fn checked_email(email: &str) -> Result<String, StoreError> {
    let whole = email.chars().count() <= EMAIL_CHARS_MAX
        && !email.chars().any(|c| c.is_whitespace() || c.is_control() || ",;:<>()[]\\\"'".contains(c));
    match email.split_once('@') {
        Some((local, domain)) if whole && !local.is_empty() && is_domain(domain) => Ok(email.to_lowercase()),
        _ => Err(StoreError::invalid("email", "must be like name@example.com")),
    }
}

fn is_domain(domain: &str) -> bool {
    let label = |label: &str| !label.is_empty() && label.chars().all(|c| c.is_alphanumeric() || c == '-');
    !domain.is_empty() && domain.split('.').all(label)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_kept_in_small_letters_and_a_wrong_one_is_refused() {
        assert_eq!(checked_email("Ann.Lee+x@Example.COM").unwrap(), "ann.lee+x@example.com");
        for wrong in ["", "a", "@b.c", "a@", "a b@c.d", "a@b..c", "a@b@c", "a@b.c,d@e.f", "a\n@b.c", "'a'@b.c"] {
            assert!(matches!(checked_email(wrong), Err(StoreError::Invalid { field: "email", .. })), "{wrong:?}");
        }
        assert!(checked_email(&format!("{}@b.c", "x".repeat(251))).is_err());
    }

    #[test]
    fn people_are_named_by_id_address_or_name() {
        assert_eq!(OwnerRef::parse(&"0a".repeat(16)), OwnerRef::Id([10; 16]));
        assert_eq!(OwnerRef::parse("A@b.c"), OwnerRef::Email("a@b.c".into()));
        assert_eq!(OwnerRef::parse("ann"), OwnerRef::Name("ann".into()));
    }
}
