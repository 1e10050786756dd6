//! Reads, validates and writes the sections `alert_destinations` and `alert_rules`. A destination's entry has no
//! secrets, and writing it keeps the stored secrets.

use super::entries::{Section, Settings, Step, entry_error, items, to_object};
use super::local_api::LocalApi;
use crate::alerting::{self, Rule};
use crate::alerts;
use crate::error::AdminError;
use crate::input::validation::parse;
use crate::state::Admin;
use admin_api::JsonObject;
use admin_api::diagnostics::alert_destinations::{self, AlertDestinationSettings};
use admin_api::diagnostics::alert_rules;
use serde_json::{Value, json};

/// Adds the current destinations and rules to `settings`.
pub(super) async fn read(admin: &Admin, settings: &mut Settings) -> Result<(), AdminError> {
    let stored = alerts::stored_settings(admin).await?;
    for (name, destination) in stored.destinations {
        settings.set(Section::AlertDestinations, &name, Some(to_object(&json!({ "type": destination.kind }))));
    }
    for (name, text) in stored.rules {
        settings.set(Section::AlertRules, &name, Rule::parse(&text).map(|rule| to_object(&rule.settings)));
    }
    Ok(())
}

/// Returns the normal form of a destination's entry. `current` is the entry in the cluster.
pub(super) fn normalize_destination(
    name: &str,
    fields: JsonObject,
    current: Option<&JsonObject>,
) -> Result<JsonObject, AdminError> {
    alerts::check_name(name)?;
    if let Some(secret) = ["url", "routing_key", "signing_secret"].into_iter().find(|field| fields.contains_key(*field))
    {
        let problem = "is a secret and cannot be applied from a file. Set it with `gateway alert destination set`";
        return Err(AdminError::invalid(secret, problem));
    }
    let entry = to_object(&parse::<AlertDestinationSettings>(fields)?);
    if current.is_some_and(|current| *current != entry) {
        let problem = "cannot be changed without a new URL or routing key. Use `gateway alert destination set`";
        return Err(AdminError::invalid("type", problem));
    }
    Ok(entry)
}

/// Returns the normal form of a rule's entry.
pub(super) fn normalize_rule(name: &str, fields: JsonObject) -> Result<JsonObject, AdminError> {
    alerts::check_name(name)?;
    Ok(to_object(&alerting::normalize_rule(parse(fields)?)?))
}

/// Fails if a rule uses a destination that will not exist.
pub(super) fn check_destinations(settings: &Settings) -> Result<(), AdminError> {
    for (name, rule) in settings.entries(Section::AlertRules) {
        let mut used = items(rule.fields.get("destinations")).iter().filter_map(Value::as_str);
        if let Some(missing) = used.find(|used| settings.get(Section::AlertDestinations, used).is_none()) {
            let problem = format!(
                "It refers to alert destination \"{missing}\", which does not exist or would be deleted. Add it to the \
                 section `alert_destinations`, or remove the reference."
            );
            return Err(entry_error(Section::AlertRules, name, AdminError::invalid("destinations", problem)));
        }
    }
    Ok(())
}

/// Returns a warning for each destination that the `steps` create, because it has no secrets yet.
pub(super) fn missing_secret_notes(steps: &[Step]) -> impl Iterator<Item = String> {
    let created = steps.iter().filter(|step| step.section == Section::AlertDestinations && step.before.is_none());
    created.map(|step| {
        let name = &step.name;
        let kind = step.updated("type").and_then(Value::as_str).unwrap_or_default();
        format!(
            "Alert destination \"{name}\" needs its URL or key. Run `gateway alert destination set {name} \
             --type {kind}`."
        )
    })
}

/// Creates, replaces or deletes a destination or a rule.
pub(super) async fn write(api: &LocalApi, step: &Step) -> Result<(), AdminError> {
    let (set, delete) = if step.section == Section::AlertDestinations {
        (alert_destinations::SET.operation, alert_destinations::DELETE.operation)
    } else {
        (alert_rules::SET.operation, alert_rules::DELETE.operation)
    };
    match &step.after {
        Some(fields) => api.send(set, &step.name, fields.clone()).await.map(drop),
        None => api.delete(delete, &step.name).await,
    }
}
