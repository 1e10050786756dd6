//! `/api/v1/admin/routing-rules`: lists, sets and deletes a model's routing rules.

use super::definitions::commit_change;
use super::rule_tenants::{self, RuleNames};
use crate::auth::principal::AdminPrincipal;
use crate::dependents;
use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::settings::rule_edits::{self, tenant_entries};
use crate::state::Admin;
use admin_api::models::routing_rules::{DeleteRoutingRuleQuery, RoutingRuleList, SetRoutingRuleRequest};
use axum::extract::State;
use gateway_config::{Pool, RoutingRule};
use ledger::model::{Scope, ScopeKind};
use serde_json::json;
use std::collections::BTreeSet;
use store::format::parse_id;

pub(crate) async fn list(State(admin): State<Admin>, PathName(model): PathName, _: Input) -> Outcome<RoutingRuleList> {
    admin.capacity.try_catch_up().await;
    view(&admin, model).await
}

pub(crate) async fn set(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(model): PathName,
    mut input: BodyInput<SetRoutingRuleRequest>,
) -> Outcome<RoutingRuleList> {
    let SetRoutingRuleRequest { rule, position, over_file } = input.body().await?;
    // The schema has validated every other field.
    let mut rule: RoutingRule = serde_json::from_value(json!(rule))
        .map_err(|_| AdminError::invalid("budget_of", "`budget_of` must be `team`, `user` or `key`."))?;
    let detail = json!({ "rule": rule.display_settings(), "position": position, "over_file": over_file });
    resolve_ids(&admin, ScopeKind::Team, "teams", &mut rule.teams).await?;
    resolve_ids(&admin, ScopeKind::Key, "keys", &mut rule.keys).await?;
    let edit = rule_edits::set(model.clone(), rule, position.map(|position| position as usize), over_file);
    commit_change(&admin, principal, edit, None, ("routing_rule.set", &model), detail).await?;
    view(&admin, model).await
}

pub(crate) async fn remove(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(model): PathName,
    input: Input<DeleteRoutingRuleQuery>,
) -> Outcome<RoutingRuleList> {
    let DeleteRoutingRuleQuery { name, over_file } = input.query()?;
    let detail = json!({ "name": name, "over_file": over_file });
    let edit = rule_edits::remove(model.clone(), name, over_file);
    commit_change(&admin, principal, edit, None, ("routing_rule.remove", &model), detail).await?;
    view(&admin, model).await
}

fn noun(kind: ScopeKind) -> &'static str {
    if kind == ScopeKind::Key { "API key" } else { "team" }
}

/// Replaces the names in the list `field` with IDs. Fails if an entry does not exist.
async fn resolve_ids(admin: &Admin, kind: ScopeKind, field: &str, entries: &mut [String]) -> Result<(), AdminError> {
    for entry in entries {
        // The entry is not quoted, because it could be a key's secret that was pasted by mistake.
        if kind == ScopeKind::Key && entry.starts_with("tok_") {
            return Err(AdminError::invalid(field, "Specify each API key by its name or ID, not by its secret."));
        }
        let missing = || {
            let command = store::format::kind(kind);
            let problem =
                format!("There is no {} named \"{entry}\". Check the name with `gateway {command} list`.", noun(kind));
            AdminError::invalid(field, problem)
        };
        let id = rule_tenants::find(admin, kind, entry).await?.ok_or_else(missing)?;
        dependents::reject_deleted(admin, field, Scope { kind, id }).await?;
        *entry = hex::encode(id);
    }
    Ok(())
}

async fn view(admin: &Admin, model: String) -> Outcome<RoutingRuleList> {
    let configured = admin.app.pools.served_config();
    let pool =
        configured.served.provider.local.pools.get(&model).ok_or_else(|| AdminError::not_found("model", &model))?;
    let mut settings = pool.display_settings();
    RuleNames::read(admin).await.show(&mut settings);
    let rules = settings.remove("rules").map(serde_json::from_value).transpose().map_err(|_| AdminError::Internal)?;
    Ok(Reply::ok(&RoutingRuleList {
        rules: rules.unwrap_or_default(),
        target_order: pool.target_order.name().to_owned(),
        notes: unknown_name_notes(admin, pool).await,
        model,
    }))
}

/// Returns a warning for each name in the model's rules that no team or API key has.
async fn unknown_name_notes(admin: &Admin, pool: &Pool) -> Vec<String> {
    let entries = pool.rules.iter().flat_map(tenant_entries);
    let names: BTreeSet<_> = entries.filter(|(_, entry)| parse_id(entry).is_none()).collect();
    let mut notes = Vec::new();
    for (kind, name) in names {
        match rule_tenants::find(admin, kind, name).await {
            Ok(Some(_)) => {}
            Ok(None) => notes.push(format!("A rule refers to {} \"{name}\", which does not exist.", noun(kind))),
            Err(_) => break,
        }
    }
    notes
}
