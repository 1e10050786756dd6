//! Converts the limits in an entry. An entry lists only its own limits, not those that its profile determines.

use crate::error::AdminError;
use crate::plans::entries::{Section, Settings, compact, text, to_object};
use crate::routes::shared::limit_fields;
use admin_api::{JsonObject, LimitsUpdate, Patch};
use serde::Deserialize;
use serde_json::Value;
use store::identity::{LIMITS, Limits, LimitsChange};

/// Returns the limits that are set, in the form of a request.
pub(super) fn to_update(limits: &Limits) -> LimitsUpdate {
    let view = limit_fields::view(limits);
    LimitsUpdate {
        soft_quotas: Patch::set_if_some(Some(view.soft_quotas.clone()).filter(|names| !names.is_empty())),
        time_zone: Patch::set_if_some(view.time_zone.clone()),
        ..LimitsUpdate::from_fn(|name| view.get(name).filter(|value| *value > 0))
    }
}

/// Removes the limits from an entry or a request, and returns them as a change.
fn take_change(fields: &mut JsonObject) -> Result<LimitsChange, AdminError> {
    let update =
        LimitsUpdate::deserialize(&*fields).map_err(|error| AdminError::invalid("limits", error.to_string()))?;
    to_object(&update).keys().for_each(|field| _ = fields.remove(field));
    limit_fields::parse(&update)
}

/// Removes the limits from an entry, and returns them.
fn take_limits(fields: &mut JsonObject) -> Result<Limits, AdminError> {
    Ok(take_change(fields)?.apply_to(Limits::default()))
}

/// Returns `entry` with the fields of an update request applied, as the update routes would apply them.
pub(in crate::plans) fn overlay(
    settings: &Settings,
    mut entry: JsonObject,
    mut request: JsonObject,
) -> Result<JsonObject, AdminError> {
    let change = take_change(&mut request)?;
    let own = take_limits(&mut entry)?;
    if request.contains_key("tier") {
        entry.remove("priority");
    }
    entry.extend(request);
    let profile = profile_limits(settings, &entry);
    let limits =
        tenants::profile::apply(text(&entry, "profile").unwrap_or_default(), &profile, &profile, &change, own)?;
    entry.extend(compact(&to_update(&tenants::profile::subtract(&profile, limits))));
    Ok(entry)
}

/// Returns the limits of the profile that an entry uses, or no limits if it uses none.
pub(super) fn profile_limits(settings: &Settings, fields: &JsonObject) -> Limits {
    let profile =
        fields.get("profile").and_then(Value::as_str).and_then(|name| settings.fields(Section::Profiles, name));
    profile.and_then(|profile| take_limits(&mut profile.clone()).ok()).unwrap_or_default()
}

/// Validates the limits in an entry and converts them to normal form.
pub(super) fn normalize_limits(fields: &mut JsonObject, profile: &Limits) -> Result<(), AdminError> {
    let limits = take_limits(fields)?;
    limits.check()?;
    let mut rows = LIMITS.iter().filter(|row| tenants::profile::determines(profile, row));
    if let Some(row) = rows.find(|row| ![0, row.get(profile)].contains(&row.get(&limits))) {
        let problem = "is set by the profile. Change the limit in the profile, or remove `profile` from this entry";
        return Err(AdminError::invalid(row.name, problem));
    }
    fields.extend(compact(&to_update(&tenants::profile::subtract(profile, limits))));
    Ok(())
}

/// Removes the limits that a changed profile overwrites from all teams, users and keys. A plan then lists these limits
/// as changes, so that it can restore them.
pub(in crate::plans) fn drop_profile_limits(current: &Settings, wanted: &mut Settings) {
    let is_changed = |name: &str| current.fields(Section::Profiles, name) != wanted.fields(Section::Profiles, name);
    let mut changed = Vec::new();
    for section in [Section::Teams, Section::Users, Section::Keys] {
        for (name, entry) in wanted.entries(section) {
            if !entry.fields.get("profile").and_then(Value::as_str).is_some_and(is_changed) {
                continue;
            }
            let mut fields = entry.fields.clone();
            let Ok(limits) = take_limits(&mut fields) else { continue };
            fields.extend(compact(&to_update(&tenants::profile::subtract(&profile_limits(wanted, &fields), limits))));
            changed.push((section, name.clone(), fields));
        }
    }
    for (section, name, fields) in changed {
        wanted.set(section, &name, Some(fields));
    }
}
