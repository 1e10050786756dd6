//! Converts a step of a profile, team, user or API key to the body of an update request.

use crate::plans::entries::Step;
use admin_api::JsonObject;
use serde_json::Value;
use store::identity::{LIMITS, Limits};

/// The settings that the endpoints which create and update a team, user or key do not accept.
const SEPARATE_FIELDS: [&str; 8] = [
    "model_quotas",
    "cache",
    "marketplace_suppliers",
    "expires_at",
    "bounds",
    "capture",
    "reads_captures",
    "former_names",
];

/// Returns the body of a request that makes the step's changes, and no others. `profile` has the limits of the entry's
/// profile.
pub(super) fn changed_settings(step: &Step, profile: &Limits) -> JsonObject {
    let mut body = JsonObject::new();
    for field in step.changed_fields().filter(|field| !SEPARATE_FIELDS.contains(&field.as_str())) {
        let value = match (step.updated(field), LIMITS.iter().find(|row| row.name == field)) {
            (Some(value), _) => value.clone(),
            (None, Some(row)) if tenants::profile::determines(profile, row) => continue,
            (None, _) => default_value(field),
        };
        body.insert(field.clone(), value);
    }
    // Each of these settings changes the default of the next.
    if ["tier", "priority", "priority_ceiling"].iter().any(|field| step.changes(field)) {
        let priority = step.updated("priority").cloned().unwrap_or_default();
        body.insert("priority_ceiling".to_owned(), step.updated("priority_ceiling").unwrap_or(&priority).clone());
        body.insert("priority".to_owned(), priority);
    }
    body
}

/// Returns the value that resets a setting in an update.
pub(in crate::plans) fn default_value(field: &str) -> Value {
    match field {
        "suspended" => false.into(),
        "role" => "gateway_user".into(),
        "tier" => "standard".into(),
        _ if field == "member_keys" || admin_api::Limits::NAMES.contains(&field) => 0.into(),
        _ => Value::Null,
    }
}
