//! `/api/v1/admin/alert-destinations`: creates, lists, tests and deletes the receivers of alerts.

use super::{check_name, delivery_view, stored_settings, test_id};
use crate::alert_settings::{query, refresh};
use crate::alerting::{Rule, StoredSecrets};
use crate::auth::principal::AdminPrincipal;
use crate::changes::{audit, authorize};
use crate::error::AdminError;
use crate::format::join_list;
use crate::input::fields::PathName;
use crate::input::handler::{Input, Outcome, Reply};
use crate::named_secrets::{self, is_reference};
use crate::state::Admin;
use admin_api::diagnostics::alert_destinations::{
    self, AlertDeletion, AlertDestination, AlertDestinationList, AlertDestinationType, PAGERDUTY_EU_URL,
    SetAlertDestinationRequest,
};
use admin_api::diagnostics::alerts::AlertDelivery;
use axum::extract::State;
use base::clock::wall_us;
use engine::observability::webhook::{DeliveryError, DestinationSecrets};
use serde_json::json;
use std::collections::BTreeMap;
use store::alerts::{DeliveryStatus, StoredAlertSettings, StoredDestination};
use store::format::rfc3339;

const NOUN: &str = "alert destination";
const DESTINATIONS_MAX: usize = 1_000;
const SECRET_BYTES_MAX: usize = 2_048;
const ROUTING_KEY_CHARS: usize = 32;
/// The maximum number of rules that an error lists.
const LISTED_MAX: usize = 10;

pub(crate) async fn list(State(admin): State<Admin>, _: Input) -> Outcome<AlertDestinationList> {
    Ok(Reply::ok(&AlertDestinationList { destinations: views(&admin).await? }))
}

pub(crate) async fn set(
    admin: &Admin,
    principal: &AdminPrincipal,
    name: &str,
    request: SetAlertDestinationRequest,
) -> Result<AlertDestination, AdminError> {
    authorize(principal, &alert_destinations::SET.operation)?;
    check_name(name)?;
    let kind = request.settings.kind.as_str();
    let secrets = resolve_secrets(admin, request).await?;
    admin.capacity.require_ledger_state()?;
    let stored = stored_settings(admin).await?.destinations;
    let current = stored.get(name);
    if current.is_none() && stored.len() >= DESTINATIONS_MAX {
        let problem = "The cluster already has 1,000 alert destinations, which is the maximum. Delete one first.";
        return Err(AdminError::Conflict { field: "name".to_owned(), problem: problem.to_owned() });
    }
    if secrets.is_none() && current.is_some_and(|current| current.kind != kind) {
        return Err(AdminError::invalid("type", "cannot be changed without a new URL or routing key"));
    }
    if secrets.is_some() || current.is_none() {
        let secrets = secrets.map(|secrets| admin.alerts.settings().cipher().encrypt(name, &secrets));
        let version = wall_us().max(current.map_or(0, |current| current.version + 1));
        let new = StoredDestination { kind: kind.to_owned(), secrets: secrets.unwrap_or_default(), version };
        query(admin, admin.identity.database().set_alert_destination(name, &new)).await?;
    }
    audit(admin, principal, "alert_destination.set", "alert-destination", name, json!({})).await;
    let view = views(admin).await?.into_iter().find(|view| view.name == name);
    view.ok_or_else(|| AdminError::not_found(NOUN, name))
}

/// Stores the current values of a destination's named secrets, if they differ from the `stored` values.
pub(crate) async fn rotate_secrets(
    admin: &Admin,
    principal: &AdminPrincipal,
    name: &str,
    stored: &StoredDestination,
) -> Result<(), AdminError> {
    let secrets = admin.alerts.settings().cipher().decrypt(name, &stored.secrets);
    let Some(request) = secrets.as_ref().and_then(|secrets| secrets.references.clone()) else { return Ok(()) };
    // An admin can replace the destination while a secret's command runs.
    if resolve_secrets(admin, request.clone()).await? != secrets
        && stored_settings(admin).await?.destinations.get(name) == Some(stored)
    {
        set(admin, principal, name, request).await?;
    }
    Ok(())
}

pub(crate) async fn remove(admin: &Admin, principal: &AdminPrincipal, name: &str) -> Result<AlertDeletion, AdminError> {
    authorize(principal, &alert_destinations::DELETE.operation)?;
    if let Some(rules) = rules_by_destination(&stored_settings(admin).await?).remove(name) {
        let rules: Vec<String> = rules.iter().map(|rule| format!("\"{rule}\"")).collect();
        let problem = format!(
            "Cannot delete alert destination \"{name}\", because these alert rules use it: {}. Update or delete the \
             rules first.",
            join_list(&rules, LISTED_MAX)
        );
        return Err(AdminError::Conflict { field: "name".to_owned(), problem });
    }
    if !query(admin, admin.identity.database().remove_alert_destination(name)).await? {
        return Err(AdminError::not_found(NOUN, name));
    }
    refresh(admin).await;
    audit(admin, principal, "alert_destination.delete", "alert-destination", name, json!({})).await;
    Ok(AlertDeletion { name: name.to_owned(), removed: true })
}

/// Sends one test alert from this node. This also works while the database is down.
pub(crate) async fn test(State(admin): State<Admin>, PathName(name): PathName, _: Input) -> Outcome<AlertDelivery> {
    refresh(&admin).await;
    let settings = admin.alerts.settings().active();
    let destination = settings.destinations.get(&name).ok_or_else(|| AdminError::not_found(NOUN, &name))?;
    let webhook = match &destination.webhook {
        Ok(webhook) => webhook,
        Err(cause) => return Ok(Reply::ok(&delivery_view(Some(Err(DeliveryError::Request(cause.clone())))))),
    };
    let delivery = delivery_view(Some(webhook.send_test(&test_id()).await));
    let status = DeliveryStatus { delivered_at: delivery.cause.is_none().then(wall_us), error: delivery.cause.clone() };
    let update = admin.identity.database().set_alert_delivery_status(&name, destination.version, &status);
    if let Err(error) = query(&admin, update).await {
        tracing::warn!(%error, destination = name, "failed to store the result of a test alert");
    }
    Ok(Reply::ok(&delivery))
}

/// Returns all stored destinations with their status.
pub(super) async fn views(admin: &Admin) -> Result<Vec<AlertDestination>, AdminError> {
    let stored = stored_settings(admin).await?;
    let mut statuses = query(admin, admin.identity.database().alert_delivery_statuses()).await?;
    refresh(admin).await;
    let active = admin.alerts.settings().active();
    let mut rules = rules_by_destination(&stored);
    let view = |(name, destination): (String, StoredDestination)| {
        let DeliveryStatus { delivered_at, error } = statuses.remove(&name).unwrap_or_default();
        let (status, error) = match active.destinations.get(&name).and_then(|known| known.webhook.as_ref().err()) {
            Some(cause) => ("needs_secret", Some(cause.clone())),
            None => (if error.is_some() { "failing" } else { "ok" }, error),
        };
        AlertDestination {
            kind: destination.kind,
            status: status.to_owned(),
            error,
            last_delivered_at: delivered_at.map(rfc3339),
            rules: rules.remove(&name).unwrap_or_default(),
            name,
        }
    };
    Ok(stored.destinations.into_iter().map(view).collect())
}

/// Returns the names of the rules that use each destination.
fn rules_by_destination(stored: &StoredAlertSettings) -> BTreeMap<String, Vec<String>> {
    let mut all = BTreeMap::<String, Vec<String>>::new();
    for (name, text) in &stored.rules {
        for destination in Rule::parse(text).into_iter().flat_map(|rule| rule.settings.destinations) {
            all.entry(destination).or_default().push(name.clone());
        }
    }
    all
}

/// Returns the secrets in a request, by field. PagerDuty's EU endpoint is not a secret.
fn given_secrets(request: &mut SetAlertDestinationRequest) -> Vec<(&'static str, &mut String)> {
    let SetAlertDestinationRequest { url, routing_key, signing_secret, .. } = request;
    let url = url.as_mut().filter(|url| *url != PAGERDUTY_EU_URL);
    let all = [("url", url), ("routing_key", routing_key.as_mut()), ("signing_secret", signing_secret.as_mut())];
    all.into_iter().filter_map(|(field, text)| Some((field, text?))).collect()
}

/// Validates a request whose secrets must all be references, without reading them.
pub(crate) fn check_references(admin: &Admin, mut request: SetAlertDestinationRequest) -> Result<(), AdminError> {
    for (field, text) in given_secrets(&mut request) {
        named_secrets::find(&admin.app, field, text)?;
        *text = if field == "url" { PAGERDUTY_EU_URL.to_owned() } else { "0".repeat(ROUTING_KEY_CHARS) };
    }
    parse_secrets(request).map(drop)
}

/// Returns the secrets of a request, with the values of its references. Returns `None` if it contains no secrets.
async fn resolve_secrets(
    admin: &Admin,
    mut request: SetAlertDestinationRequest,
) -> Result<Option<StoredSecrets>, AdminError> {
    let has_references = given_secrets(&mut request).iter().any(|(_, text)| is_reference(text));
    let references = has_references.then(|| request.clone());
    if has_references {
        for (field, text) in given_secrets(&mut request) {
            // An export could not describe the destination, and applying the export would delete this secret.
            if !is_reference(text) {
                return Err(AdminError::invalid(field, "must be `secret:NAME`, like the destination's other secret"));
            }
            *text = named_secrets::fetch(&admin.app, field, text).await?;
        }
    }
    Ok(parse_secrets(request)?.map(|values| StoredSecrets { values, references }))
}

/// Validates the secrets in a request. Returns `None` if it contains none. An error never repeats a secret.
fn parse_secrets(request: SetAlertDestinationRequest) -> Result<Option<DestinationSecrets>, AdminError> {
    let SetAlertDestinationRequest { settings, url, routing_key, signing_secret } = request;
    if url.is_none() && routing_key.is_none() && signing_secret.is_none() {
        return Ok(None);
    }
    let is_pagerduty = settings.kind == AlertDestinationType::PagerDuty;
    let is_url = |text: &String| {
        let has_scheme = reqwest::Url::parse(text).is_ok_and(|url| ["http", "https"].contains(&url.scheme()));
        has_scheme && text.len() <= SECRET_BYTES_MAX && !text.contains(char::is_whitespace)
    };
    let is_routing_key =
        |key: &String| key.len() == ROUTING_KEY_CHARS && key.bytes().all(|byte| byte.is_ascii_graphic());
    let problems = [
        ("routing_key", !is_pagerduty && routing_key.is_some(), "applies only to the type `pagerduty`"),
        (
            "signing_secret",
            settings.kind != AlertDestinationType::Webhook && signing_secret.is_some(),
            "applies only to the type `webhook`",
        ),
        (
            "url",
            !url.as_ref().map_or(is_pagerduty, is_url),
            "must be one HTTP or HTTPS URL of at most 2,048 characters",
        ),
        (
            "routing_key",
            is_pagerduty && !routing_key.as_ref().is_some_and(is_routing_key),
            "must be the 32-character integration key of an Events API v2 integration",
        ),
        (
            "signing_secret",
            signing_secret.as_ref().is_some_and(|secret| !(1..=SECRET_BYTES_MAX).contains(&secret.len())),
            "must have 1 to 2,048 characters",
        ),
    ];
    if let Some((field, _, problem)) = problems.into_iter().find(|(_, is_invalid, _)| *is_invalid) {
        return Err(AdminError::invalid(field, problem));
    }
    let [url, routing_key, signing_secret] = [url, routing_key, signing_secret].map(Option::unwrap_or_default);
    Ok(Some(DestinationSecrets { url, routing_key, signing_secret }))
}
