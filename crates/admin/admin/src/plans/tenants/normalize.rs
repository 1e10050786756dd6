//! Validates the entry of a profile, team, user or API key, and converts it to normal form.

use super::limits::{normalize_limits, profile_limits};
use crate::error::AdminError;
use crate::input::fields::parse_day;
use crate::input::period::parse_instant;
use crate::input::validation::parse;
use crate::plans::entries::{Entry, Section, Settings, compact, items, to_object};
use crate::routes::limits::caches::DEFAULT_TTL_S;
use crate::state::Admin;
use admin_api::JsonObject;
use admin_api::access::profiles::SetProfileRequest;
use admin_api::models::settings_document::{KeyEntry, TeamEntry, UserEntry};
use base::clock::cluster_wall_us;
use gateway_config::AllowedIps;
use gateway_config::calendar::Calendar;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use store::format::rfc3339;
use store::identity::{LIMITS, Limits, Scopes, Tier};

/// The time until a key expires if its entry has an expiration time in the past, which a key cannot be given.
pub(super) const EXPIRED_KEY_LIFETIME_US: u64 = 2_000_000;

/// Returns the normal form of the entry `fields`. `wanted` has the entry's current settings, and the final settings of
/// all earlier sections.
pub(in crate::plans) fn normalize(
    admin: &Admin,
    wanted: &Settings,
    (section, name): (Section, &str),
    mut fields: JsonObject,
) -> Result<JsonObject, AdminError> {
    let current = wanted.fields(section, name);
    // TOML has no null, and 0 is a valid priority.
    fields.retain(|field, value| field != "member_priority" || value != "");
    let mut fields = match section {
        Section::Teams => to_object(&parse::<TeamEntry>(fields)?),
        Section::Users => to_object(&parse::<UserEntry>(fields)?),
        Section::Keys => to_object(&parse::<KeyEntry>(fields)?),
        _ => to_object(&parse::<SetProfileRequest>(fields)?),
    };
    keep_omitted(&mut fields, wanted.get(section, name));
    let profile = profile_limits(wanted, &fields);
    normalize_limits(&mut fields, &profile)?;
    if section == Section::Keys {
        normalize_priority(admin, &mut fields);
        normalize_expiry(admin, wanted, &mut fields, current)?;
    }
    for (field, value) in &mut fields {
        normalize_value(admin, field, value)?;
    }
    Ok(compact(&fields))
}

/// Adds the settings of the `current` object that an entry cannot remove by omitting them.
fn keep_omitted(fields: &mut JsonObject, current: Option<&Entry>) {
    let former = [Some(&*fields), current.map(|entry| &entry.fields)].into_iter().flatten();
    let former = former.flat_map(|fields| items(fields.get("former_names"))).filter_map(Value::as_str);
    let former = json!(former.map(str::trim).collect::<BTreeSet<_>>());
    fields.insert("former_names".to_owned(), former);
    let Some(Entry { fields: current, directory_fields, .. }) = current else { return };
    for field in directory_fields {
        fields.entry(*field).or_insert_with(|| current.get(*field).cloned().unwrap_or_default());
    }
    // A key that an admin reassigns becomes the admin's.
    let has_same_owners = ["user", "team"].iter().all(|field| fields.get(*field) == current.get(*field));
    let creator = current.get("bounds").filter(|_| has_same_owners).map(|bounds| bounds["creator"].clone());
    fields.entry("bounds").or_insert(json!({}))["creator"] = creator.unwrap_or_default();
}

/// Converts a setting to the form in which it is stored, or to null if it has its default value.
fn normalize_value(admin: &Admin, field: &str, value: &mut Value) -> Result<(), AdminError> {
    let texts: Vec<&str> = items(Some(value)).iter().filter_map(Value::as_str).collect();
    let text = value.as_str().unwrap_or_default();
    *value = match field {
        "allowed_ips" => {
            json!(
                AllowedIps::parse(&texts).map_err(|error| AdminError::invalid(field, error.to_string()))?.to_strings()
            )
        }
        "scopes" => Scopes::parse(texts)?.names().collect(),
        "regions" => texts.iter().map(|region| region.trim().to_ascii_lowercase()).collect(),
        "marketplace_suppliers" => json!(BTreeSet::from_iter(texts)),
        "tag" => text.trim().into(),
        "email" | "people_by" => text.trim().to_lowercase().into(),
        "role" if text == "gateway_user" => Value::Null,
        "tier" if text == "standard" => Value::Null,
        "member_keys" if *value == 0 => Value::Null,
        "model_quotas" => normalize_model_quotas(items(Some(value)))?,
        "capture" => normalize_capture(admin, value)?,
        "cache" => json!({
            "ttl_s": value["ttl_s"].as_u64().unwrap_or_else(|| default_cache_ttl_s(admin)),
            "price_percent": value["price_percent"].as_u64().unwrap_or(0),
            "models": value["models"],
        }),
        _ => return Ok(()),
    };
    Ok(())
}

/// Returns the normal form of a capture policy, which is null once its end time has passed.
pub(super) fn normalize_capture(admin: &Admin, policy: &Value) -> Result<Value, AdminError> {
    let until = parse_instant(policy["until"].as_str().filter(|at| !at.is_empty()), "until", admin.calendar())?;
    if until.is_some_and(|until| until <= cluster_wall_us()) {
        return Ok(Value::Null);
    }
    Ok(json!({ "sample_percent": policy["sample_percent"].as_u64().unwrap_or(100), "until": until.map(rfc3339) }))
}

fn normalize_model_quotas(groups: &[Value]) -> Result<Value, AdminError> {
    let mut all = BTreeMap::new();
    for mut group in groups.iter().filter_map(Value::as_object).cloned() {
        let models = group.remove("models");
        let models = items(models.as_ref()).iter().filter_map(Value::as_str).map(|model| model.trim().to_owned());
        let models: BTreeSet<String> = models.collect();
        normalize_limits(&mut group, &Limits::default())?;
        if let Some(row) = LIMITS.iter().find(|row| row.quota().is_none() && group.contains_key(row.name)) {
            let problem = format!(
                "`model_quotas` can contain only budgets and quotas. Move `{}` out of `model_quotas` to apply it to \
                 all models.",
                row.name
            );
            return Err(AdminError::invalid("model_quotas", problem));
        }
        if models.is_empty() || all.insert(models, group).is_some() {
            return Err(AdminError::invalid(
                "model_quotas",
                "must have a different, non-empty `models` list in each item",
            ));
        }
    }
    let groups = all.into_iter().filter(|(_, group)| !group.is_empty()).map(|(models, mut group)| {
        group.insert("models".to_owned(), json!(models));
        Value::Object(group)
    });
    Ok(groups.collect())
}

fn normalize_priority(admin: &Admin, fields: &mut JsonObject) {
    let tier = fields.get("tier").and_then(Value::as_str).and_then(Tier::parse);
    let default = tier.map_or(admin.default_priority, |tier| tier.priority().0);
    let priority = fields.entry("priority").or_insert(default.into()).clone();
    fields.retain(|field, value| field != "priority_ceiling" || *value != priority);
}

/// Converts a key's expiration date or time to `expires_at`.
fn normalize_expiry(
    admin: &Admin,
    wanted: &Settings,
    fields: &mut JsonObject,
    current: Option<&JsonObject>,
) -> Result<(), AdminError> {
    let now = cluster_wall_us();
    let read = |fields: &JsonObject| {
        parse_instant(
            fields.get("expires_at").and_then(Value::as_str).filter(|at| !at.is_empty()),
            "expires_at",
            admin.calendar(),
        )
    };
    let mut at = read(fields)?;
    if fields.contains_key("expires_in_s") {
        let problem = "A file cannot contain `expires_in_s`, because every apply would extend the key. Use \
                       `expires_on` or `expires_at` instead.";
        return Err(AdminError::invalid("expires_in_s", problem));
    }
    if let Some(Value::String(day)) = fields.remove("expires_on") {
        let day = parse_day("expires_on", &day)?;
        let follow = |fields: &JsonObject, field: &str, section| wanted.fields(section, fields.get(field)?.as_str()?);
        let team = follow(fields, "team", Section::Teams)
            .or_else(|| follow(follow(fields, "user", Section::Users)?, "team", Section::Teams));
        let calendar = team.and_then(|team| Calendar::for_zone(team.get("time_zone")?.as_str()?).ok());
        let end = calendar.as_ref().unwrap_or(admin.calendar()).end_of_day(
            day.year().into(),
            day.month().cast_unsigned(),
            day.day().cast_unsigned(),
        );
        at = Some(end.ok_or_else(|| AdminError::invalid("expires_on", "is out of range"))?);
    }
    // All expiration times in the past are equivalent.
    let current = current.map(read).transpose()?.flatten().filter(|at| *at <= now + EXPIRED_KEY_LIFETIME_US);
    let at = at.map(|at| current.filter(|_| at <= now).unwrap_or(at));
    fields.insert("expires_at".to_owned(), at.map(rfc3339).into());
    Ok(())
}

/// Returns whether the entry of a key has an expiration time in the past. All such times are equivalent.
pub(in crate::plans) fn has_expired(admin: &Admin, fields: &JsonObject) -> bool {
    let at = parse_instant(fields.get("expires_at").and_then(Value::as_str), "expires_at", admin.calendar());
    at.ok().flatten().is_some_and(|at| at <= cluster_wall_us() + EXPIRED_KEY_LIFETIME_US)
}

fn default_cache_ttl_s(admin: &Admin) -> u64 {
    admin.app.response_store.store().map_or(DEFAULT_TTL_S, |store| store.retention_s().min(DEFAULT_TTL_S))
}
