//! `/api/v1/admin/alert-rules`: creates, lists and deletes the rules that send events to destinations.

use super::{check_name, stored_settings};
use crate::alert_settings::{delete_alert_rule, query, refresh};
use crate::alerting::rule::MODEL_HEALTH_SOURCE;
use crate::alerting::{Rule, normalize_rule, stored_open_alerts};
use crate::auth::principal::AdminPrincipal;
use crate::changes::{audit, authorize};
use crate::dependents;
use crate::error::AdminError;
use crate::input::handler::{Input, Outcome, Reply};
use crate::state::Admin;
use crate::tenants;
use admin_api::diagnostics::alert_destinations::AlertDeletion;
use admin_api::diagnostics::alert_rules::{self, AlertRule, AlertRuleList, AlertRuleSettings, OpenModelAlert};
use axum::extract::State;
use ledger::model::Scope;
use serde_json::json;
use std::collections::BTreeMap;
use store::error::StoreError;

const NOUN: &str = "alert rule";
const RULES_MAX: usize = 1_000;

pub(crate) async fn list(State(admin): State<Admin>, _: Input) -> Outcome<AlertRuleList> {
    Ok(Reply::ok(&AlertRuleList { rules: views(&admin, stored_settings(&admin).await?.rules).await? }))
}

pub(crate) async fn set(
    admin: &Admin,
    principal: &AdminPrincipal,
    name: &str,
    request: AlertRuleSettings,
) -> Result<AlertRule, AdminError> {
    authorize(principal, &alert_rules::SET.operation)?;
    check_name(name)?;
    let detail = json!(request);
    let mut rule = normalize_rule(request)?;
    if let Some(team) = &mut rule.team {
        let id = tenants::team_id(admin, team).await?;
        dependents::reject_deleted(admin, "team", id.scope()).await?;
        *team = hex::encode(id);
    }
    let stored = stored_settings(admin).await?;
    if let Some(missing) = rule.destinations.iter().find(|name| !stored.destinations.contains_key(*name)) {
        let problem = AdminError::not_found("alert destination", missing).to_string();
        return Err(AdminError::invalid("destinations", problem));
    }
    if !stored.rules.contains_key(name) && stored.rules.len() >= RULES_MAX {
        let problem = "The cluster already has 1,000 alert rules, which is the maximum. Delete one first.";
        return Err(AdminError::Conflict { field: "name".to_owned(), problem: problem.to_owned() });
    }
    let text = json!(rule).to_string();
    query(admin, admin.identity.database().set_alert_rule(name, &text)).await?;
    audit(admin, principal, "alert_rule.set", "alert-rule", name, detail).await;
    refresh(admin).await;
    views(admin, BTreeMap::from([(name.to_owned(), text)])).await?.pop().ok_or(AdminError::Internal)
}

pub(crate) async fn remove(admin: &Admin, principal: &AdminPrincipal, name: &str) -> Result<AlertDeletion, AdminError> {
    authorize(principal, &alert_rules::DELETE.operation)?;
    if !delete_alert_rule(admin, name).await? {
        return Err(AdminError::not_found(NOUN, name));
    }
    audit(admin, principal, "alert_rule.delete", "alert-rule", name, json!({})).await;
    Ok(AlertDeletion { name: name.to_owned(), removed: true })
}

/// Converts stored rules to their API representation.
pub(super) async fn views(admin: &Admin, stored: BTreeMap<String, String>) -> Result<Vec<AlertRule>, AdminError> {
    let rules: Vec<(String, Rule)> =
        stored.into_iter().filter_map(|(name, text)| Some((name, Rule::parse(&text)?))).collect();
    let team_scope = |rule: &Rule| rule.team.map(|id| id.scope());
    let teams: Vec<Scope> = rules.iter().filter_map(|(_, rule)| team_scope(rule)).collect();
    let team_names = admin.identity.try_names(&teams).await?;
    let mut open_alerts = open_alerts_by_rule(admin).await?;
    let view = |(name, mut rule): (String, Rule)| {
        if let Some(team) = team_scope(&rule).and_then(|scope| team_names.get(&scope)) {
            rule.settings.team = Some(team.clone());
        }
        let notes = rule.settings.models.iter().filter_map(|model| admin.unknown_model_warning(model)).collect();
        AlertRule { open_alerts: open_alerts.remove(&name).unwrap_or_default(), name, settings: rule.settings, notes }
    };
    Ok(rules.into_iter().map(view).collect())
}

async fn open_alerts_by_rule(admin: &Admin) -> Result<BTreeMap<String, Vec<OpenModelAlert>>, StoreError> {
    let mut all = BTreeMap::<String, Vec<OpenModelAlert>>::new();
    let stored = stored_open_alerts(&admin.identity, MODEL_HEALTH_SOURCE).await?;
    for alert in stored.into_values().filter(|alert| alert.body["state"] != "over") {
        let [rule, model, event, since] =
            ["rule", "model", "type", "since"].map(|field| alert.body[field].as_str().unwrap_or_default().to_owned());
        let undelivered = alert.undelivered.into_iter().collect();
        all.entry(rule).or_default().push(OpenModelAlert { model, event, since, undelivered });
    }
    for alerts in all.values_mut() {
        alerts.sort_by(|one, other| (&one.model, &one.event).cmp(&(&other.model, &other.event)));
    }
    Ok(all)
}
