//! An API key as people make, change and see it.

use super::admin_settings::{ALLOWED_IPS, AdminSettings, END_USERS, EXPIRY, PROFILE, Restrictions, SUSPENDED};
use super::caller::{Caller, ModelPatterns, Tier};
use super::delegation::Delegation;
use super::limits::{Limits, LimitsChange};
use super::model_quotas::ModelQuotas;
use super::people::MemberKeys;
use super::scopes::Scopes;
use super::secret::KeyHash;
use super::store::StoreError;
use super::tag::{TAG_CHARS_MAX, read_tag};
use crate::config::AllowedIps;
use ledger::model::Priority;
use std::sync::Arc;

/// Longest name of a key, in characters.
pub const NAME_CHARS_MAX: usize = 64;
const PATTERNS_MAX: usize = 100;
const PATTERN_CHARS_MAX: usize = 200;
pub(super) const PRIORITY_MAX: u8 = 9;

/// A key that is to be made.
#[derive(Clone, Debug)]
pub struct NewKey {
    /// Its name, which no other key in force has.
    pub name: String,
    /// Its class.
    pub tier: Tier,
    /// Its priority, where it is not its tier's.
    pub priority: Option<Priority>,
    /// How far up its requests may raise themselves; by default not at all.
    pub ceiling: Option<Priority>,
    /// Its limits.
    pub limits: Limits,
    /// The user whom it belongs to.
    pub user: Option<[u8; 16]>,
    /// The team that it belongs to, where it is not its user's.
    pub team: Option<[u8; 16]>,
    /// The groups of routes that it may use.
    pub scopes: Scopes,
    /// The models that it may use, as names or patterns with one `*`; none means all.
    pub models: Vec<String>,
    /// What its calls are reported under where their requests say nothing; empty for nothing.
    pub tag: String,
    /// When it ends.
    ///
    /// Units: microseconds of the wall clock since the Unix epoch.
    pub expires_at: Option<u64>,
    /// The profile that gives it limits; empty for none.
    pub profile: String,
    /// Since when it is refused, until it is resumed.
    pub suspended_at: Option<u64>,
    /// Where its requests name the person who asks: a header, or `user` for the body; empty where they name nobody.
    pub people_by: String,
    /// The profile that each of these people gets at the first request; empty for none.
    pub people_profile: String,
    /// The networks that its requests must come from.
    pub allowed_ips: AllowedIps,
    /// The origin of its rights.
    pub delegation: Delegation,
}

impl NewKey {
    /// A key of that name, of the standard tier, without limits.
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
            people_by: String::new(),
            people_profile: String::new(),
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
            end_users: [self.people_by.clone(), self.people_profile.clone()],
        }
    }

    /// Its priority, with the tier's where it has none.
    pub fn priority(&self) -> Priority {
        self.priority.unwrap_or_else(|| self.tier.priority())
    }

    /// Its ceiling, with the priority where it has none.
    pub fn ceiling(&self) -> Priority {
        self.ceiling.unwrap_or_else(|| self.priority())
    }

    /// Says what is wrong with it.
    ///
    /// # Errors
    /// [`StoreError::Invalid`], naming the first field that is wrong.
    pub fn check(&self, now_wall_us: u64) -> Result<(), StoreError> {
        match self.expires_at {
            Some(at) if at <= now_wall_us => Err(StoreError::invalid("expires", "must be in the future")),
            Some(at) if i64::try_from(at).is_err() => Err(StoreError::invalid("expires", "is too far away")),
            _ => self.check_without_end(),
        }
    }

    /// As [`NewKey::check`], for a key that may have ended already.
    pub(super) fn check_without_end(&self) -> Result<(), StoreError> {
        check_name(&self.name)?;
        if self.priority().0 > PRIORITY_MAX {
            return Err(StoreError::invalid("priority", format!("must be from 0 to {PRIORITY_MAX}")));
        }
        if self.ceiling() > self.priority() {
            return Err(StoreError::invalid(
                "priority_ceiling",
                "must be as urgent as the priority or more (0 is first)",
            ));
        }
        self.limits.check()?;
        check_tag(&self.tag)?;
        check_people_by(&self.people_by, self.user.is_some())?;
        check_models(&self.models)
    }
}

fn check_people_by(place: &str, has_user: bool) -> Result<(), StoreError> {
    const SECRETS: [&str; 5] = ["authorization", "cookie", "api-key", "token", "jwt"];
    let problem = if place.is_empty() {
        return Ok(());
    } else if has_user {
        "is for the key of an application, and this one is a user's: give it a team instead"
    } else if place.len() > NAME_CHARS_MAX || reqwest::header::HeaderName::from_lowercase(place.as_bytes()).is_err() {
        "must be `user`, or the name of a header, as X-OpenWebUI-User-Email"
    } else if SECRETS.iter().any(|word| place.contains(word)) {
        "names a header that holds a secret, which would stand in reports"
    } else {
        return Ok(());
    };
    Err(StoreError::invalid("people_by", problem))
}

/// What somebody else calls a person, as a name of at most so many characters that can be kept here.
pub(super) fn fitting_name(said: &str, most: usize) -> String {
    let name: String = said.trim().chars().map(|c| if is_of_name(c) { c } else { '_' }).take(most).collect();
    match check_name(name.trim()) {
        Ok(()) => name.trim().to_owned(),
        Err(_) => format!("_{name}").chars().take(most).collect::<String>().trim().to_owned(),
    }
}

pub(super) fn check_tag(tag: &str) -> Result<(), StoreError> {
    let problem = || format!("must have at most {TAG_CHARS_MAX} characters that can be seen");
    read_tag(tag).map(|_| ()).map_err(|_| StoreError::invalid("tag", problem()))
}

/// What is to change of a key; what is absent stays.
#[derive(Clone, Debug, Default)]
pub struct KeyChange {
    /// Its name.
    pub name: Option<String>,
    /// Its class. Without a priority beside it, the priority becomes the class's.
    pub tier: Option<Tier>,
    /// Its priority.
    pub priority: Option<Priority>,
    /// Its ceiling.
    pub ceiling: Option<Priority>,
    /// Its limits.
    pub limits: LimitsChange,
    /// Its user; `Some(None)` for none.
    pub user: Option<Option<[u8; 16]>>,
    /// Its team; `Some(None)` for none of its own.
    pub team: Option<Option<[u8; 16]>>,
    /// The groups of routes that it may use.
    pub scopes: Option<Scopes>,
    /// The models that it may use.
    pub models: Option<Vec<String>>,
    /// Its tag; empty for none.
    pub tag: Option<String>,
    /// When it ends; `Some(None)` for never.
    pub expires_at: Option<Option<u64>>,
    /// The profile that gives it limits; empty for none.
    pub profile: Option<String>,
    /// Whether it is refused until it is resumed.
    pub suspended: Option<bool>,
    /// Where its requests name the person who asks; empty for nowhere.
    pub people_by: Option<String>,
    /// The profile of new people; empty for none.
    pub people_profile: Option<String>,
    /// The networks that its requests must come from.
    pub allowed_ips: Option<AllowedIps>,
    /// The origin of its rights.
    pub delegation: Option<Delegation>,
    /// The version that is to be changed; another one is refused as stale.
    pub version: Option<u64>,
}

impl KeyChange {
    /// The key that it makes of another.
    pub(super) fn over(&self, now: &Key, wall_us: u64) -> NewKey {
        let caller = &now.caller;
        let tiers = self.tier.filter(|_| self.priority.is_none()).map(Tier::priority);
        let priority = self.priority.or(tiers).unwrap_or(caller.priority);
        // A ceiling below the priority would be none.
        let ceiling = self.ceiling.unwrap_or(caller.ceiling.min(priority));
        NewKey {
            name: self.name.clone().unwrap_or_else(|| caller.key_name.to_string()),
            tier: self.tier.unwrap_or(caller.tier),
            priority: Some(priority),
            ceiling: Some(ceiling),
            limits: self.limits.over(now.limits),
            user: self.user.unwrap_or(caller.user),
            team: self.team.unwrap_or(now.own_team),
            scopes: self.scopes.unwrap_or(caller.scopes),
            models: self.models.clone().unwrap_or_else(|| caller.models.iter().map(str::to_owned).collect()),
            tag: self.tag.clone().or_else(|| now.tag.clone()).unwrap_or_default(),
            expires_at: self.expires_at.unwrap_or(caller.expires_at),
            profile: self.profile.clone().or_else(|| now.profile.clone()).unwrap_or_default(),
            suspended_at: suspended(self.suspended, now.suspended_at, wall_us),
            people_by: self.people_by.clone().or_else(|| caller.people_by().map(str::to_owned)).unwrap_or_default(),
            people_profile: self.people_profile.clone().or_else(|| now.people_profile.clone()).unwrap_or_default(),
            allowed_ips: self.allowed_ips.clone().unwrap_or_else(|| now.allowed_ips.clone()),
            delegation: self.delegation.unwrap_or(now.delegation),
        }
    }

    /// Returns whether the change sets this restriction.
    pub(super) fn sets(&self, name: &str) -> bool {
        match name {
            SUSPENDED => self.suspended.is_some(),
            PROFILE => self.profile.is_some(),
            ALLOWED_IPS => self.allowed_ips.is_some(),
            EXPIRY => self.expires_at.is_some(),
            END_USERS => self.people_by.is_some() || self.people_profile.is_some(),
            limit => self.limits.sets(limit),
        }
    }
}

/// Since when somebody is suspended, once it was asked for, or asked to end.
pub(super) fn suspended(asked: Option<bool>, now: Option<u64>, wall_us: u64) -> Option<u64> {
    match asked {
        None => now,
        Some(true) => now.or(Some(wall_us)),
        Some(false) => None,
    }
}

/// A key as it is kept; neither the key itself nor its hash is in here.
#[derive(Clone, Debug)]
pub struct Key {
    /// Who calls with it.
    pub caller: Arc<Caller>,
    /// Its limits, as they were given.
    pub limits: Limits,
    /// The team that was given for the key itself.
    pub own_team: Option<[u8; 16]>,
    /// Name of its user.
    pub user_name: Option<String>,
    /// Name of its team.
    pub team_name: Option<String>,
    /// What its calls are reported under where their requests say nothing.
    pub tag: Option<String>,
    /// Raised with every change.
    pub version: u64,
    /// When it was made, in microseconds of the wall clock.
    pub created_at: u64,
    /// When it was last changed.
    pub updated_at: u64,
    /// While its last rotation's overlap lasts: when the secret before ends.
    pub previous_until: Option<u64>,
    /// Whether its user or its team was removed, so that it is refused.
    pub disabled: bool,
    /// When it was taken back, in microseconds of the wall clock.
    pub revoked_at: Option<u64>,
    /// The profile that gives it limits.
    pub profile: Option<String>,
    /// Since when it is refused, until it is resumed.
    pub suspended_at: Option<u64>,
    /// Since when it is refused with its user or its team, or by itself.
    pub refused_since: Option<u64>,
    /// Where it was taken over from.
    pub source: Option<Source>,
    /// The profile that each person gets whom its requests name.
    pub people_profile: Option<String>,
    /// Its own quotas for some models.
    pub model_quotas: Vec<ModelQuotas>,
    /// Its own IP allow-list.
    pub allowed_ips: AllowedIps,
    /// The origin of its rights.
    pub delegation: Delegation,
    /// The restrictions that an admin set.
    pub admin_settings: AdminSettings,
    /// The member models and member priority of its team.
    pub team_members: MemberKeys,
    /// Whether its user belongs to its team. True for a key without a user.
    pub owner_is_member: bool,
}

impl Key {
    /// Returns the priority and the priority ceiling that apply in the key's current team.
    pub fn effective_priorities(&self) -> [Priority; 2] {
        let bound = self.delegation.priority_bound(self.team_members.priority);
        [self.caller.priority.max(bound), self.caller.ceiling.max(bound)]
    }

    /// Returns whether the key can use a model or a priority that its team's members cannot. `default_priority` applies in a team without
    /// a member priority.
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

    /// Returns whether the key's secrets are the user's interactive sign-ins, not tokens or programs.
    pub fn is_interactive_sign_in(&self) -> bool {
        self.source.as_ref().is_some_and(|source| source.origin == "sign-in")
    }

    /// Whether it stands for sign-ins or for tokens of an issuer, so that its secrets are nobody's to renew.
    pub fn is_of_sign_in(&self) -> bool {
        self.source
            .as_ref()
            .is_some_and(|source| ["sign-in", "issuer:"].iter().any(|start| source.origin.starts_with(start)))
    }
}

/// Where a key, a user or a team was taken over from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// The other gateway, and what it is called there: `litellm:ID`.
    pub origin: String,
    /// What was said of it there the last time, as JSON.
    pub said: String,
}

/// Returns an origin in the form that is kept for a forgotten user.
pub fn hashed_origin(origin: &str) -> String {
    const MARK: &str = "forgotten:";
    if origin.starts_with(MARK) { origin.to_owned() } else { format!("{MARK}{}", hex::encode(KeyHash::of(origin).0)) }
}

/// How people name a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyRef {
    /// Its id, 32 hexadecimal digits.
    Id([u8; 16]),
    /// Its first twelve characters.
    Prefix(String),
    /// Its name.
    Name(String),
}

impl KeyRef {
    /// Reads an id, a prefix or a name.
    ///
    /// # Errors
    /// [`StoreError::Invalid`] for what looks like a whole key, which has no place in an address.
    pub fn parse(text: &str) -> Result<Self, StoreError> {
        if let Some(id) = parse_id(text) {
            return Ok(Self::Id(id));
        }
        if !text.starts_with("tok_") {
            return Ok(Self::Name(text.to_owned()));
        }
        match text.chars().count() {
            12 => Ok(Self::Prefix(text.to_owned())),
            _ => Err(StoreError::invalid("id", "must be a key's id, its first 12 characters or its name")),
        }
    }
}

/// Reads an id of 32 hexadecimal digits.
pub fn parse_id(text: &str) -> Option<[u8; 16]> {
    let mut id = [0u8; 16];
    hex::decode_to_slice(text, &mut id).ok().map(|()| id)
}

/// Says what is wrong with the name of a key, a user or a team.
pub(super) fn check_name(name: &str) -> Result<(), StoreError> {
    let chars = name.chars().count();
    if chars == 0 || chars > NAME_CHARS_MAX {
        return Err(StoreError::invalid("name", format!("must have 1 to {NAME_CHARS_MAX} characters")));
    }
    if name.trim() != name || !without_joiners(name).all(is_of_name) {
        return Err(StoreError::invalid(
            "name",
            "may hold letters, digits, inner spaces and - _ . @ : ' , & ( ) + # ! only",
        ));
    }
    if name.starts_with("tok_") || parse_id(name).is_some() || name.chars().all(|c| c == '.') {
        return Err(StoreError::invalid("name", "must not look like a key, an id or a path"));
    }
    Ok(())
}

/// The characters of a name but for those that say whether two letters are written as one: Persian, Hindi and Sinhala names have them, and
/// they are seen there. Source: RFC 5892, appendix A.1 and A.2.
fn without_joiners(name: &str) -> impl Iterator<Item = char> {
    let mut before = ' ';
    let mut chars = name.chars().peekable();
    std::iter::from_fn(move || {
        let next = chars.next()?;
        let is_within = !before.is_ascii() && chars.peek().is_some_and(|after| !after.is_ascii());
        let is_joiner = matches!(next, '\u{200c}' | '\u{200d}') && is_within;
        // What stands in its place is a letter that any name may have.
        before = if is_joiner { 'a' } else { next };
        Some(before)
    })
}

/// Letters of any script, with the marks that some are written with; nothing that cannot be seen, or that turns the text around.
pub(super) fn is_of_name(c: char) -> bool {
    let is_hidden = matches!(c, '\u{ad}' | '\u{2000}'..='\u{200f}' | '\u{2028}'..='\u{202f}' | '\u{205f}'..='\u{206f}' | '\u{feff}' | '\u{fff0}'..='\u{ffff}' | '\u{e0000}'..);
    let is_mark = !c.is_ascii() && !c.is_control() && !c.is_whitespace() && !is_hidden;
    // The last one is the space of Chinese and Japanese.
    c.is_alphanumeric() || is_mark || "-_.@: ',&()+#!\u{3000}".contains(c)
}

pub(super) fn check_models(models: &[String]) -> Result<(), StoreError> {
    if models.len() > PATTERNS_MAX {
        return Err(StoreError::invalid("models", format!("may hold at most {PATTERNS_MAX} patterns")));
    }
    for model in models {
        if model.is_empty() || model.chars().count() > PATTERN_CHARS_MAX || model.chars().any(char::is_control) {
            return Err(StoreError::invalid(
                "models",
                format!("each must have 1 to {PATTERN_CHARS_MAX} printable characters"),
            ));
        }
        if model.matches('*').count() > 1 {
            return Err(StoreError::invalid("models", "each may hold one `*`"));
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "key_tests.rs"]
mod tests;
