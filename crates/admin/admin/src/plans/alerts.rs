//! Reads, validates and writes the sections `alert_destinations` and `alert_rules`. A destination's entry has
//! only references to secrets. An entry without references keeps the stored secrets.

use super::author::{Author, ignore_missing};
use super::entries::{Section, Settings, Step, entry_error, items, to_object};
use crate::alerting::{self, Rule};
use crate::alerts::{self, destinations, rules};
use crate::error::AdminError;
use crate::input::validation::parse;
use crate::state::Admin;
use admin_api::JsonObject;
use admin_api::diagnostics::alert_destinations::SetAlertDestinationRequest;
use futures_util::FutureExt;
use serde_json::{Value, json};

/// Adds the current destinations and rules to `settings`.
pub(super) async fn read(admin: &Admin, settings: &mut Settings) -> Result<(), AdminError> {
    let stored = alerts::stored_settings(admin).await?;
    for (name, destination) in stored.destinations {
        let secrets = admin.alerts.settings().cipher().decrypt(&name, &destination.secrets);
        let references = secrets.and_then(|secrets| secrets.references);
        let entry = references.map_or_else(|| json!({ "type": destination.kind }), |references| json!(references));
        settings.set(Section::AlertDestinations, &name, Some(to_object(&entry)));
    }
    for (name, text) in stored.rules {
        settings.set(Section::AlertRules, &name, Rule::parse(&text).map(|rule| to_object(&rule.settings)));
    }
    Ok(())
}

/// Returns the normal form of a destination's entry. `current` is the entry in the cluster.
pub(super) fn normalize_destination(
    admin: &Admin,
    name: &str,
    fields: JsonObject,
    current: Option<&JsonObject>,
) -> Result<JsonObject, AdminError> {
    alerts::check_name(name)?;
    let request: SetAlertDestinationRequest = parse(fields)?;
    let entry = to_object(&request);
    destinations::check_references(admin, request)?;
    match current.filter(|_| !has_references(&entry)) {
        Some(current) if current.get("type") != entry.get("type") => {
            Err(AdminError::invalid("type", "cannot be changed without a new URL or routing key"))
        }
        kept => Ok(kept.cloned().unwrap_or(entry)),
    }
}

fn has_references(entry: &JsonObject) -> bool {
    entry.keys().any(|field| field != "type")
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

/// Returns a warning for each destination that the `steps` leave without its secrets, or whose secrets they discard.
pub(super) fn missing_secret_notes(steps: &[Step]) -> impl Iterator<Item = String> {
    steps.iter().filter(|step| step.section == Section::AlertDestinations).filter_map(|step| {
        let name = &step.name;
        let kind = step.updated("type")?.as_str()?;
        let command = format!("`gateway alert destination set {name} --type {kind}`");
        Some(match (step.before.as_ref().map(has_references), has_references(step.after.as_ref()?)) {
            (None, false) => format!("Alert destination \"{name}\" needs its URL or key. Run {command}."),
            (Some(false), true) => format!(
                "All stored secrets of alert destination \"{name}\" are replaced, and a rollback does not restore them."
            ),
            (Some(true), false) => format!(
                "Alert destination \"{name}\" keeps its type and named secrets, because its earlier URL or key is no \
                 longer stored. To set it again, run {command}."
            ),
            _ => return None,
        })
    })
}

/// Creates, replaces or deletes a destination or a rule.
pub(super) async fn write(author: &Author, step: &Step) -> Result<(), AdminError> {
    let Author { admin, principal } = author;
    let name = &step.name;
    match (step.section, step.after.clone()) {
        (Section::AlertRules, Some(fields)) => rules::set(admin, principal, name, parse(fields)?).await.map(drop),
        (Section::AlertRules, None) => ignore_missing(rules::remove(admin, principal, name).await),
        // Undoing a change cannot restore a secret that was not a reference.
        (_, Some(fields)) if step.before.is_some() && !has_references(&fields) => Ok(()),
        (_, Some(fields)) => destinations::set(admin, principal, name, parse(fields)?).boxed().await.map(drop),
        (_, None) => ignore_missing(destinations::remove(admin, principal, name).await),
    }
}
