//! `/api/v1/admin/firewall`: manages guardrail rules and tests them on sample text.

mod change;
mod dry_run;
mod external_filter;
mod view;

pub(crate) use dry_run::test_text;

use crate::auth::principal::AdminPrincipal;
use crate::dependents;
use crate::error::AdminError;
use crate::input::fields::{PathName, expected_version};
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::settings::rule_documents::{BaseRules, RuleChange};
use crate::state::Admin;
use admin_api::guardrails::changes::{SetGuardrailRequest, UndoGuardrailChangeRequest, UpdateGuardrailSettingsRequest};
use admin_api::guardrails::rules::GuardrailList;
use axum::extract::State;
use change::RuleFields;
use firewall::rules::{RuleScope, RuleSet, UnreadablePolicy};
use ledger::model::ScopeKind;
use serde_json::{Value, json};
use store::audit::ExternalChange;
use store::identity::{KeyRef, OwnerRef};

const ROOT_ONLY_MESSAGE: &str = "Only a root_admin can configure an external guardrail.";

/// The reserved guardrail name that selects all guardrail rules instead of a single rule.
const ALL_RULES: &str = "all";

pub(crate) async fn list(State(admin): State<Admin>, _: Input) -> Outcome<GuardrailList> {
    let state = admin.settings.rules.state().await;
    Ok(Reply::ok(&view::list(&admin, &state, |_| true).await))
}

/// Creates or updates the guardrail rule named in the path, changing only the fields in the request. The name `all`
/// sets the mode of every rule.
pub(crate) async fn set(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(name): PathName,
    mut input: BodyInput<SetGuardrailRequest>,
) -> Outcome<GuardrailList> {
    let SetGuardrailRequest { version, r#for, rule } = input.body().await?;
    let version = expected_version(version, &input.head.headers)?;
    let scope = parse_rule_scope(&admin, r#for).await?;
    let given = RuleFields::parse(rule, scope)?;
    if given.has_service() {
        // Configuring an external service sends it all users' text, as well as secrets of the nodes.
        principal.require_root(ROOT_ONLY_MESSAGE)?;
    }
    let detail = given.audit_detail();
    let rule = name.clone();
    let edit = move |now: &BaseRules| {
        let mut rules = base_rules(now)?;
        if rule == ALL_RULES {
            given.apply_to_all(&mut rules)?
        } else {
            given.apply_to(&rule, &mut rules)?
        }
        Ok(rules)
    };
    let change = RuleChange { edit: Box::new(edit), version, by: principal.actor.to_string() };
    commit_change(&admin, principal, change, "firewall.set", name, detail).await
}

/// Validates `settings` and builds a new guardrail rule from them, without storing it.
pub(crate) fn build_rule(
    name: &str,
    settings: admin_api::guardrails::changes::GuardrailUpdate,
) -> Result<firewall::rules::Rule, AdminError> {
    let mut rules = RuleSet::default();
    RuleFields::parse(settings, RuleScope::Cluster)?.apply_to(name, &mut rules)?;
    rules.rules.remove(name).ok_or(AdminError::Internal)
}

/// Deletes a custom guardrail rule, or resets a built-in rule to its defaults. The name `all` resets all guardrail
/// rules and settings.
pub(crate) async fn remove(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(name): PathName,
    _: Input,
) -> Outcome<GuardrailList> {
    let rule = name.clone();
    let edit = move |now: &BaseRules| {
        if rule == ALL_RULES {
            return Ok(RuleSet::default());
        }
        let mut rules = base_rules(now)?;
        rules.rules.remove(&rule).ok_or_else(|| AdminError::not_found("guardrail", &rule))?;
        Ok(rules)
    };
    let change = RuleChange { edit: Box::new(edit), version: None, by: principal.actor.to_string() };
    commit_change(&admin, principal, change, "firewall.remove", name, json!({})).await
}

/// Updates the global guardrail settings: the policy for content that cannot be scanned, the trusted tools, and which
/// callers are coding agents.
pub(crate) async fn update_settings(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<UpdateGuardrailSettingsRequest>,
) -> Outcome<GuardrailList> {
    let UpdateGuardrailSettingsRequest { version, unreadable, trusted_tools, coding_agent, no_coding_agent } =
        input.body().await?;
    let version = expected_version(version, &input.head.headers)?;
    let policy = parse_unreadable_change(unreadable.as_deref())?;
    let trusted = trusted_tools.into_value_or_empty();
    let mut detail = json!({ "unreadable": unreadable, "trusted_tools": trusted });
    let mut agents = Vec::new();
    for (field, text, is_agent) in [("coding_agent", coding_agent, true), ("no_coding_agent", no_coding_agent, false)] {
        let Some(text) = text else { continue };
        detail[field] = text.as_str().into();
        // A deleted key or team is specified by the ID that the list shows.
        let by_id = text.parse::<RuleScope>().ok().filter(|_| !is_agent);
        agents.push((
            if let Some(scope) = by_id { scope } else { parse_rule_scope(&admin, Some(text)).await? },
            is_agent,
        ));
    }
    let edit = move |now: &BaseRules| {
        let mut rules = base_rules(now)?;
        rules.unreadable = policy.unwrap_or(rules.unreadable);
        if let Some(trusted) = trusted {
            rules.trusted_tools = trusted.into_iter().collect();
        }
        for (scope, is_agent) in agents {
            if is_agent {
                rules.coding_agents.insert(scope);
            } else if !rules.coding_agents.remove(&scope) {
                let problem = "The specified API key, team or model is not marked as a coding agent, so there is \
                     nothing to remove. Run `gateway guardrail list` to see the current coding agents.";
                return Err(AdminError::invalid("no_coding_agent", problem));
            }
        }
        Ok(rules)
    };
    let change = RuleChange { edit: Box::new(edit), version, by: principal.actor.to_string() };
    commit_change(&admin, principal, change, "firewall.settings", "settings".to_owned(), detail).await
}

/// Restores the rules from before the last change. A second undo applies that change again.
pub(crate) async fn undo(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<UndoGuardrailChangeRequest>,
) -> Outcome<GuardrailList> {
    let UndoGuardrailChangeRequest { version } = input.body().await?;
    let version = expected_version(version, &input.head.headers)?;
    let by_root = principal.clone();
    let edit = move |now: &BaseRules| {
        let problem = "There is no guardrail change to undo, because no earlier version of the guardrail settings is \
             stored."
            .to_owned();
        let before = now.previous.clone();
        let before = before.ok_or_else(|| AdminError::Conflict { field: "rules".to_owned(), problem })?;
        let current_detector =
            |name: &String| now.current.as_ref().and_then(|rules| rules.rules.get(name)).map(|rule| &rule.finds);
        if before
            .rules
            .iter()
            .any(|(name, rule)| rule.finds.service().is_some() && current_detector(name) != Some(&rule.finds))
        {
            by_root.require_root(ROOT_ONLY_MESSAGE)?;
        }
        Ok(before)
    };
    let change = RuleChange { edit: Box::new(edit), version, by: principal.actor.to_string() };
    commit_change(&admin, principal, change, "firewall.undo", ALL_RULES.to_owned(), json!({})).await
}

/// Applies a change to the guardrail rules on all nodes and records it in the audit log as `action`. Responds with the
/// rule `name`, or with all rules if `name` is `all`.
async fn commit_change(
    admin: &Admin,
    principal: AdminPrincipal,
    change: RuleChange,
    action: &str,
    name: String,
    mut detail: Value,
) -> Outcome<GuardrailList> {
    let state = admin.settings.rules.change(change).await?;
    detail["version"] = state.version.into();
    let note = ExternalChange {
        actor: principal.actor,
        action: action.to_owned(),
        target_kind: "firewall",
        target_name: name.clone(),
        detail,
    };
    admin.identity.record_audit(note).await;
    Ok(Reply::ok(&view::list(admin, &state, |rule| name == ALL_RULES || name == rule).await))
}

/// Returns a copy of the current guardrail rules, to which an edit is then applied. Fails if no reachable node has the
/// cluster's guardrail settings.
fn base_rules(now: &BaseRules) -> Result<RuleSet, AdminError> {
    let problem = "None of the reachable nodes has the cluster's guardrail settings. Start the nodes that are down. \
        If you restored a backup from an older version, copy `firewall.json` from one of the original nodes into the \
        data directory, or reset all guardrails with `gateway guardrail delete all`.";
    now.current.clone().ok_or_else(|| AdminError::Conflict { field: "rules".to_owned(), problem: problem.to_owned() })
}

/// Parses a change of the policy for content that cannot be scanned. `None` keeps the policy, and `Some(None)` removes
/// it.
fn parse_unreadable_change(text: Option<&str>) -> Result<Option<Option<UnreadablePolicy>>, AdminError> {
    if text == Some("default") {
        return Ok(Some(None));
    }
    let invalid = |_| AdminError::invalid("unreadable", "must be `pass` (allow), `refuse` (block) or `default`");
    Ok(parse_unreadable_policy("unreadable", text).map_err(invalid)?.map(Some))
}

fn parse_unreadable_policy(field: &str, text: Option<&str>) -> Result<Option<UnreadablePolicy>, AdminError> {
    match text {
        None => Ok(None),
        Some("pass") => Ok(Some(UnreadablePolicy::Pass)),
        Some("refuse") => Ok(Some(UnreadablePolicy::Refuse)),
        Some(_) => Err(AdminError::invalid(field, "must be `pass` (allow the request) or `refuse` (block it)")),
    }
}

/// Parses the scope of a guardrail setting: `cluster` (the default), `team:NAME`, `key:NAME` or `model:NAME`.
async fn parse_rule_scope(admin: &Admin, text: Option<String>) -> Result<RuleScope, AdminError> {
    let Some(text) = text else { return Ok(RuleScope::Cluster) };
    let scope = match text.split_once(':') {
        None if text == "cluster" => Ok(RuleScope::Cluster),
        Some(("team", name)) => Ok(RuleScope::Tenant(
            admin
                .identity
                .owner(ScopeKind::Team, &OwnerRef::parse(name))
                .await
                .map_err(AdminError::from_lookup(name))?
                .scope,
        )),
        Some(("key", name)) => Ok(RuleScope::Tenant(
            admin
                .identity
                .key(&KeyRef::parse(name)?)
                .await
                .map_err(AdminError::from_lookup(name))?
                .caller
                .key_id()
                .scope(),
        )),
        Some(("model", name)) if !name.is_empty() => match admin.app.pools.find(name) {
            Some(_) => Ok(RuleScope::Model(name.to_owned())),
            // The settings of a model that was removed from the configuration file must remain editable.
            None if dependents::has_guardrail_settings(admin, name) => Ok(RuleScope::Model(name.to_owned())),
            None => Err(AdminError::invalid(
                "for",
                format!("Model \"{name}\" was not found. Run `gateway model list` to see all models."),
            )),
        },
        _ => Err(AdminError::invalid("for", "must be `cluster`, `team:NAME`, `key:NAME` or `model:NAME`")),
    }?;
    if let Some(tenant) = scope.tenant() {
        dependents::reject_deleted(admin, "for", tenant).await?;
    }
    Ok(scope)
}
