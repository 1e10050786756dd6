//! Records the restrictions that an admin set on a key or a user, so that a team lead cannot loosen them.

use crate::allowed_ips::AllowedIps;
use crate::delegation::Delegation;
use crate::error::SettingsError;
use crate::limits::Limits;
use crate::limits::limit_table::{LIMITS, LimitRow};
use crate::model_patterns::ModelPatterns;
use crate::role::Role;
use crate::scopes::Scopes;
use std::collections::BTreeMap;

/// The name under which a suspension is recorded.
pub const SUSPENDED: &str = "suspended";
pub(crate) const PROFILE: &str = "profile";
pub(crate) const ALLOWED_IPS: &str = "allowed_ips";
pub(crate) const MODELS: &str = "models";
pub(crate) const SCOPES: &str = "scopes";
const PRIORITY: &str = "priority";
pub(crate) const EXPIRY: &str = "expires_at";
pub(crate) const END_USERS: &str = "people_by";

/// The entry for a user whom the SCIM directory has deactivated. Its value is one of the next two constants.
const DIRECTORY: &str = "directory";
/// The directory is the only source of the suspension.
const DIRECTORY_ONLY: u64 = 1;
/// An admin or a team lead has suspended the user too.
const DIRECTORY_AND_LOCAL: u64 = 2;

/// The restrictions that an admin has set on a key or a user, and that a team lead therefore cannot loosen.
///
/// The map is keyed by field name. For a limit or the expiration time, the value is the maximum that a team lead can
/// set. For any other field, the value is 1, which means that the field is locked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AdminSettings(BTreeMap<String, u64>);

/// The settings of a key or a user that restrict what it can do, such as its limits and its suspension.
#[derive(Clone, Debug, Default)]
pub struct Restrictions {
    pub(crate) limits: Limits,
    /// Whether the key or user is suspended.
    pub suspended: bool,
    /// The name of the profile, or an empty string.
    pub profile: String,
    pub(crate) allowed_ips: AllowedIps,
    pub(crate) models: Vec<String>,
    pub(crate) scopes: Scopes,
    /// The key's priority ceiling on a scale that rises, as limits do, from 1 for the lowest priority.
    pub(crate) urgency: u64,
    pub(crate) expires_at: Option<u64>,
    /// The key's `end_user_source` and `end_user_profile`.
    pub(crate) end_users: [String; 2],
}

impl AdminSettings {
    /// Parses the JSON in the `admin_settings` column. `text` is `None` for rows from earlier releases, which did not
    /// record who set a restriction. For such a row, a suspension (`is_suspended`) is assumed to come from an admin.
    pub fn decode(text: Option<&str>, is_suspended: bool) -> Option<Self> {
        match text {
            Some(text) => serde_json::from_str(text).map(Self).ok(),
            None => Some(Self(is_suspended.then(|| (SUSPENDED.to_owned(), 1)).into_iter().collect())),
        }
    }

    /// Serializes the restrictions as JSON for the `admin_settings` column.
    pub fn encode(&self) -> String {
        serde_json::to_string(&self.0).expect("a map of numbers is valid JSON")
    }

    /// Returns whether an admin set no restriction.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether an admin or the SCIM directory suspended the key or the user.
    pub fn has_suspension(&self) -> bool {
        self.0.contains_key(SUSPENDED) || self.0.contains_key(DIRECTORY)
    }

    /// Encodes who set the current suspension, for the ledger. The lowest bit stands for an admin, and the higher bits
    /// hold the directory's entry. A team lead's suspension is 0. This is a stored format.
    pub fn suspension_sources(&self) -> u32 {
        let directory = self.0.get(DIRECTORY).map_or(0, |sources| u32::try_from(*sources).unwrap_or(0));
        directory << 1 | u32::from(self.0.contains_key(SUSPENDED))
    }

    /// Restores the result of [`Self::suspension_sources`], and returns whether the directory is one of the sources.
    pub fn set_suspension_sources(&mut self, sources: u32) -> bool {
        self.store(SUSPENDED.to_owned(), u64::from(sources & 1), true);
        self.store(DIRECTORY.to_owned(), u64::from(sources >> 1), true);
        self.0.contains_key(DIRECTORY)
    }

    /// Returns whether the SCIM directory suspended the user.
    pub fn has_directory_suspension(&self) -> bool {
        self.0.contains_key(DIRECTORY)
    }

    /// Records that the directory has deactivated a user, who may have been suspended already.
    pub fn add_directory_suspension(&mut self, is_suspended: bool) {
        self.0.entry(DIRECTORY.to_owned()).or_insert(if is_suspended { DIRECTORY_AND_LOCAL } else { DIRECTORY_ONLY });
    }

    /// Records that the directory has reactivated a user, and returns whether that ends the suspension.
    pub fn remove_directory_suspension(&mut self) -> bool {
        self.0.remove(DIRECTORY) == Some(DIRECTORY_ONLY)
    }

    /// Converts the directory's suspension, if there is one, to an admin's.
    pub fn release_directory_suspension(&mut self) {
        if self.0.remove(DIRECTORY).is_some() {
            self.0.insert(SUSPENDED.to_owned(), 1);
        }
    }

    /// Records that an admin or a team lead suspends or resumes a user. Fails if that would lift the directory's
    /// suspension, which a configuration file or a spreadsheet could otherwise do by accident.
    pub fn set_local_suspension(&mut self, is_suspended: bool) -> Result<(), SettingsError> {
        let Some(sources) = self.0.get_mut(DIRECTORY) else { return Ok(()) };
        if !is_suspended {
            let message = "The SCIM directory deactivated this user. Reactivate the user in the directory.";
            return Err(SettingsError::Forbidden(message.to_owned()));
        }
        *sources = DIRECTORY_AND_LOCAL;
        Ok(())
    }

    /// Records the restrictions in `new` that an admin has just set, so that a team lead cannot loosen them. `is_set`
    /// returns whether the admin's change included the named field.
    pub fn record(&mut self, new: &Restrictions, is_set: impl Fn(&str) -> bool) {
        self.record_limits("", &new.limits, &is_set);
        for (name, value) in [
            (SUSPENDED, u64::from(new.suspended)),
            (PROFILE, u64::from(!new.profile.is_empty())),
            (ALLOWED_IPS, u64::from(!new.allowed_ips.is_empty())),
            (MODELS, u64::from(!new.models.is_empty())),
            (SCOPES, u64::from(new.scopes.restricts_inference())),
            (EXPIRY, new.expires_at.unwrap_or(0)),
            (END_USERS, u64::from(new.end_users.iter().all(|field| !field.is_empty()))),
        ] {
            self.store(name.to_owned(), value, is_set(name));
        }
    }

    /// Records the values in `new` as the maximums that a team lead can set, for each limit that an admin's change
    /// included according to `is_set`. `prefix` identifies the model group for per-model quotas, and is empty for
    /// general limits.
    pub fn record_limits(&mut self, prefix: &str, new: &Limits, is_set: impl Fn(&str) -> bool) {
        for row in &LIMITS {
            self.store(format!("{prefix}{}", row.name), row.get(new), is_set(row.name));
        }
    }

    fn store(&mut self, name: String, value: u64, is_set: bool) {
        if value == 0 {
            self.0.remove(&name);
        } else if is_set {
            self.0.insert(name, value);
        }
    }

    /// Returns an error if a team lead's change from `old` to `new` loosens a restriction that an admin has set.
    pub fn check(&self, old: &Restrictions, new: &Restrictions) -> Result<(), SettingsError> {
        self.check_limits("", &old.limits, &new.limits)?;
        let has = |name: &str| self.0.contains_key(name);
        let expiry = |fields: &Restrictions| fields.expires_at.unwrap_or(0);
        for (name, is_loosened) in [
            (SUSPENDED, has(SUSPENDED) && !new.suspended),
            (PROFILE, has(PROFILE) && new.profile != old.profile),
            (ALLOWED_IPS, has(ALLOWED_IPS) && new.allowed_ips != old.allowed_ips),
            (MODELS, has(MODELS) && !ModelPatterns::new(&old.models).covers(&new.models)),
            (SCOPES, has(SCOPES) && !old.scopes.covers(new.scopes)),
            (PRIORITY, self.is_exceeded(PRIORITY, old.urgency, new.urgency)),
            (EXPIRY, self.is_exceeded(EXPIRY, expiry(old), expiry(new))),
            (END_USERS, has(END_USERS) && new.end_users != old.end_users),
        ] {
            if is_loosened {
                return Err(set_by_admin_error(name));
            }
        }
        Ok(())
    }

    /// Returns an error if a team lead's change from `old` to `new` loosens a limit that an admin has set. For
    /// per-model quotas, `prefix` identifies the group of models. Otherwise, it is empty.
    pub fn check_limits(&self, prefix: &str, old: &Limits, new: &Limits) -> Result<(), SettingsError> {
        let has = |name: &str| self.0.contains_key(&format!("{prefix}{name}"));
        let becomes_soft =
            |row: &LimitRow| row.quota().is_some_and(|kind| new.soft_quotas.has(kind) && !old.soft_quotas.has(kind));
        for row in LIMITS.iter().filter(|row| has(row.name)) {
            // A larger burst raises a rate limit, and a new time zone can start a new quota period.
            let raises_burst = match row.name {
                "rps" | "rpm" => new.burst_requests > old.burst_requests && !has("burst_requests"),
                "tpm" => new.burst_tokens > old.burst_tokens && !has("burst_tokens"),
                _ => false,
            };
            let is_raised = self.is_exceeded(&format!("{prefix}{}", row.name), row.get(old), row.get(new));
            if is_raised || raises_burst || becomes_soft(row) {
                return Err(set_by_admin_error(row.name));
            }
        }
        let has_quota = || {
            let mut quotas = LIMITS.iter().filter(|row| row.quota().is_some());
            quotas.any(|row| self.0.keys().any(|name| name.ends_with(row.name))) || self.0.contains_key(PROFILE)
        };
        if new.time_zone != old.time_zone && has_quota() { Err(set_by_admin_error("time_zone")) } else { Ok(()) }
    }

    /// If an admin assigned a limits profile to the key or user, records the limits in `profile` as set by an admin
    /// too, so that a team lead cannot raise them.
    pub fn include_profile(&mut self, profile: &Limits) {
        if self.0.contains_key(PROFILE) {
            let limits = LIMITS.iter().filter(|row| row.get(profile) > 0);
            self.0.extend(limits.map(|row| (row.name.to_owned(), row.get(profile))));
        }
    }

    /// Records the models, scopes and priority of a key as an admin's if its `delegation` shows that. 0.3.0 records this
    /// nowhere else.
    pub fn include_grants(&mut self, key: &Restrictions, delegation: Delegation) {
        let Some(creator) = delegation.creator else { return };
        let grants = [
            (MODELS, u64::from(!key.models.is_empty() && !delegation.models_bounded)),
            (SCOPES, u64::from(key.scopes.restricts_inference() && creator.is_admin())),
            (
                PRIORITY,
                if delegation.fallback_priority.is_none() && creator != Role::GatewayUser { key.urgency } else { 0 },
            ),
        ];
        self.0.extend(grants.into_iter().filter(|(_, value)| *value > 0).map(|(name, value)| (name.to_owned(), value)));
    }

    /// Returns whether changing the setting `name` from `old` to `new` raises it above both its old value and the
    /// maximum that an admin set. A `new` value of 0 means unlimited, and so exceeds any maximum. Returns `false` if no
    /// admin has set the setting.
    fn is_exceeded(&self, name: &str, old: u64, new: u64) -> bool {
        self.0.get(name).is_some_and(|max| new != old && (new == 0 || new > old.max(*max)))
    }
}

fn set_by_admin_error(field: &str) -> SettingsError {
    SettingsError::Forbidden(match field {
        SUSPENDED => "An admin set this suspension. Ask an admin to lift it.".to_owned(),
        MODELS | SCOPES => {
            format!("An admin set this key's `{field}`, so a team lead can only narrow them. Ask an admin.")
        }
        _ => format!("An admin set `{field}`, so a team lead cannot raise or remove it. Ask an admin to change it."),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::LimitsChange;
    use crate::limits::soft_quotas::SoftQuotas;

    fn with(limits: &[(&str, u64)]) -> Restrictions {
        let mut change = LimitsChange::default();
        limits.iter().for_each(|&(name, value)| change.set(name, Some(value)));
        Restrictions { limits: change.apply_to(Limits::default()), ..Restrictions::default() }
    }

    #[test]
    fn a_lead_can_tighten_an_admins_limit_and_restore_it_but_not_exceed_it() {
        let mut settings = AdminSettings::default();
        settings.record(&with(&[("budget_nano_usd", 50), ("rpm", 60)]), |name| name == "budget_nano_usd");
        for (old, new, is_allowed) in [(50, 10, true), (10, 50, true), (50, 51, false), (50, 0, false), (90, 80, true)]
        {
            let result =
                settings.check(&with(&[("budget_nano_usd", old), ("rpm", 60)]), &with(&[("budget_nano_usd", new)]));
            assert_eq!(result.is_ok(), is_allowed, "{old} to {new}");
        }
        let old = with(&[("budget_nano_usd", 50)]);
        let mut soft = old.clone();
        soft.limits.soft_quotas = SoftQuotas::parse(["budget_nano_usd"]).unwrap();
        assert!(settings.check(&old, &soft).is_err());
    }

    #[test]
    fn a_suspension_from_an_earlier_release_counts_as_an_admins() {
        assert!(AdminSettings::decode(None, true).unwrap().has_suspension());
        assert!(AdminSettings::decode(Some("{}"), true).unwrap().is_empty());
    }
}
