//! Profiles, which are named sets of limits and addresses that keys, users and teams share.

use crate::allowed_ips::AllowedIps;
use crate::error::SettingsError;
use crate::limits::limit_table::{LIMITS, LimitRow};
use crate::limits::soft_quotas::SoftQuotas;
use crate::limits::{Limits, LimitsChange};
use serde::Serialize;

/// Groups of limits that depend on each other, such as a rate and its burst. If a profile sets one limit in a group, it
/// also determines the other limits in that group.
const LIMIT_GROUPS: [&[&str]; 2] = [&["rps", "rpm", "burst_requests"], &["tpm", "burst_tokens"]];

/// The settings of a profile.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ProfileSettings {
    /// The limits that the profile sets. A value of 0 means that the profile does not set the limit, so each key, user
    /// or team keeps its own value.
    pub limits: Limits,
    /// The networks from which the profile's keys, users and teams can send requests.
    pub allowed_ips: AllowedIps,
}

/// A stored profile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    /// The profile's name.
    pub name: String,
    /// The profile's settings.
    pub settings: ProfileSettings,
    /// The profile's version, which increases with every update.
    pub version: u64,
    /// The number of keys, users and teams that use the profile, as `[keys, users, teams]`.
    pub use_counts: [u64; 3],
}

/// The rules that a profile adds to a key, user or team, apart from the limits that are copied to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProfileRules {
    /// The profile's IP allow-list.
    pub allowed_ips: AllowedIps,
    /// Whether the profile has an MCP grant.
    pub has_mcp_grant: bool,
}

impl ProfileSettings {
    /// Validates the settings.
    pub fn check(&self) -> Result<(), SettingsError> {
        if !self.limits.time_zone.is_none() {
            let problem = "A profile cannot have a time zone. Set the time zone on the key, user or team instead.";
            return Err(SettingsError::invalid("time_zone", problem));
        }
        self.limits.check()?;
        if !LIMITS.iter().any(|row| determines(&self.limits, row)) && self.allowed_ips.is_empty() {
            let problem = "A profile must set at least one limit. To delete the profile, run `gateway profile delete`.";
            return Err(SettingsError::invalid("limits", problem));
        }
        Ok(())
    }
}

/// Returns `limits` without the limits that a profile with the limits `profile` determines.
pub fn subtract(profile: &Limits, limits: Limits) -> Limits {
    overlay_limits(&Limits::default(), profile, limits)
}

/// Applies `requested` to the limits `own` of a holder of the profile `name`. The limits that `profile` determines are
/// taken from `source`.
///
/// # Errors
/// Returns an error if `requested` contradicts the profile.
pub fn apply(
    name: &str,
    profile: &Limits,
    source: &Limits,
    requested: &LimitsChange,
    own: Limits,
) -> Result<Limits, SettingsError> {
    let clash = |(row, value): &(&LimitRow, u64)| determines(profile, row) && row.get(profile) != *value;
    if let Some((row, _)) = requested.entries().find(clash) {
        let problem = format!(
            "The limit `{}` is set by profile \"{name}\". Change the limit in the profile, or stop using the profile \
             by setting `profile` to null (CLI: --profile none).",
            row.name
        );
        return Err(SettingsError::invalid(row.name, problem));
    }
    Ok(overlay_limits(source, profile, requested.apply_to(own)))
}

/// Returns whether `profile` determines the limit that `row` defines, either by setting it directly or by setting
/// another limit in the same `LIMIT_GROUPS` entry.
pub fn determines(profile: &Limits, row: &LimitRow) -> bool {
    match LIMIT_GROUPS.iter().find(|names| names.contains(&row.name)) {
        None => row.get(profile) > 0,
        Some(names) => LIMITS.iter().any(|row| names.contains(&row.name) && row.get(profile) > 0),
    }
}

/// Copies values from `from` into `limits`, and returns the result. Only the limits that the profile `by` sets are
/// copied.
fn overlay_limits(from: &Limits, by: &Limits, mut limits: Limits) -> Limits {
    let rows = || LIMITS.iter().filter(|row| determines(by, row));
    rows().for_each(|row| row.set(&mut limits, row.get(from)));
    let kinds: Vec<_> = rows().filter_map(LimitRow::quota).collect();
    let own = limits.soft_quotas.iter().filter(|kind| !kinds.contains(kind));
    let soft = kinds.iter().copied().filter(|&kind| from.soft_quotas.has(kind));
    limits.soft_quotas = SoftQuotas::from_kinds(own.chain(soft));
    limits
}
