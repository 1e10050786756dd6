//! `/api/v1/admin/firewall`: manages guardrail rules and tests them on sample text.

mod change;
mod dry_run;
mod external_filter;
mod released_title;
mod view;

pub(super) use dry_run::try_text;

use super::Admin;
use super::fields::{Fields, PathName, version};
use super::principal::Who;
use crate::error::{AdminError, json};
use crate::settings::rule_documents::{KnownRules, RuleChange};
use crate::targets::route_view;
use axum::extract::{Request, State};
use axum::response::Response;
use change::RuleFields;
use firewall::rules::{For, Mode, RuleSet, Unreadable};
use http::StatusCode;
use ledger::model::{Scope, ScopeKind};
use serde_json::{Value, json as value};
use store::identity::{KeyRef, OutsideChange, OwnerRef};

/// The maximum body size, which is enough for a word list of the maximum length.
const BODY_MAX: usize = 16 << 20;

const OUTSIDE: &str = "Only a root_admin can configure an external guardrail.";

/// The reserved name that refers to all rules.
const ALL: &str = "all";

pub(super) async fn list(State(admin): State<Admin>) -> Result<Response, AdminError> {
    let state = admin.settings.rules.state().await;
    Ok(json(StatusCode::OK, &view::all(&admin, &state, |_| true).await))
}

/// Updates the given fields of a rule. For the name `all`, sets the mode of every rule.
pub(super) async fn set(
    State(admin): State<Admin>,
    who: Who,
    PathName(name): PathName,
    request: Request,
) -> Result<Response, AdminError> {
    let (head, body) = request.into_parts();
    let mut fields = Fields::of_large_body(body, BODY_MAX).await?;
    let version = version(&mut fields, &head.headers)?;
    let scope = scope(&admin, fields.text("for")?).await?;
    let unreadable = pass_or_refuse(&mut fields, "unreadable")?;
    let given = RuleFields::read(&mut fields, scope)?;
    fields.done()?;
    if given.names_service() {
        // Configuring an external service sends it all users' text, as well as secrets of the nodes.
        who.root(OUTSIDE)?;
    }
    let mut detail = given.noted();
    if let Some(unreadable) = unreadable {
        detail["unreadable"] = value!(unreadable);
    }
    let rule = name.clone();
    let edit = move |now: &KnownRules| {
        let mut rules = known(now)?;
        rules.unreadable = unreadable.or(rules.unreadable);
        if rule == ALL {
            given.over_all(&mut rules)?
        } else {
            given.over(&rule, &mut rules)?
        }
        decided(rules)
    };
    let change = RuleChange { edit: Box::new(edit), version, by: who.actor.to_string() };
    done(&admin, who, change, "firewall.set", name, detail).await
}

/// Deletes a custom rule, or resets a built-in rule. The name `all` resets everything.
pub(super) async fn remove(
    State(admin): State<Admin>,
    who: Who,
    PathName(name): PathName,
) -> Result<Response, AdminError> {
    let rule = name.clone();
    let edit = move |now: &KnownRules| {
        if rule == ALL {
            return Ok(RuleSet::default());
        }
        let mut rules = known(now)?;
        rules.rules.remove(&rule).ok_or_else(|| AdminError::not_found("guardrail", &rule))?;
        Ok(rules)
    };
    let change = RuleChange { edit: Box::new(edit), version: None, by: who.actor.to_string() };
    done(&admin, who, change, "firewall.remove", name, value!({})).await
}

/// Updates the settings that apply to all rules.
pub(super) async fn settings(State(admin): State<Admin>, who: Who, request: Request) -> Result<Response, AdminError> {
    let (head, body) = request.into_parts();
    let mut fields = Fields::of_body(body).await?;
    let version = version(&mut fields, &head.headers)?;
    let unreadable = pass_or_refuse(&mut fields, "unreadable")?;
    let trusted = if fields.has("trusted_tools") { Some(fields.texts("trusted_tools")?) } else { None };
    let mut detail = value!({ "unreadable": unreadable, "trusted_tools": trusted });
    let mut agents = Vec::new();
    for (field, is_agent) in [("coding_agent", true), ("no_coding_agent", false)] {
        if let Some(text) = fields.text(field)? {
            detail[field] = text.as_str().into();
            // A deleted key or team is specified by the ID that the list shows.
            let known = text.parse::<For>().ok().filter(|_| !is_agent);
            agents.push((if let Some(of) = known { of } else { scope(&admin, Some(text)).await? }, is_agent));
        }
    }
    fields.done()?;
    let edit = move |now: &KnownRules| {
        let mut rules = known(now)?;
        rules.unreadable = unreadable.or(rules.unreadable);
        if let Some(trusted) = trusted {
            rules.trusted_tools = trusted.into_iter().collect();
        }
        for (of, is_agent) in agents {
            if is_agent {
                rules.coding_agents.insert(of);
            } else if !rules.coding_agents.remove(&of) {
                let problem = "This key or team is not marked as a coding agent. Run `gateway guardrail list` to see \
                    which ones are.";
                return Err(AdminError::invalid("no_coding_agent", problem));
            }
        }
        Ok(rules)
    };
    let change = RuleChange { edit: Box::new(edit), version, by: who.actor.to_string() };
    done(&admin, who, change, "firewall.settings", "settings".to_owned(), detail).await
}

/// Restores the rules from before the last change. A second undo applies that change again.
pub(super) async fn undo(State(admin): State<Admin>, who: Who, request: Request) -> Result<Response, AdminError> {
    let (head, body) = request.into_parts();
    let mut fields = Fields::of_body(body).await?;
    let version = version(&mut fields, &head.headers)?;
    fields.done()?;
    let by_root = who.clone();
    let edit = move |now: &KnownRules| {
        let problem =
            "The last guardrail change cannot be undone, because the previous settings are not stored.".to_owned();
        let before = now.before.clone();
        let before = before.ok_or_else(|| AdminError::Conflict { field: "rules".to_owned(), problem })?;
        let holds = |name: &String| now.rules.as_ref().and_then(|rules| rules.rules.get(name)).map(|rule| &rule.finds);
        if before.rules.iter().any(|(name, rule)| rule.finds.service().is_some() && holds(name) != Some(&rule.finds)) {
            by_root.root(OUTSIDE)?;
        }
        Ok(before)
    };
    let change = RuleChange { edit: Box::new(edit), version, by: who.actor.to_string() };
    done(&admin, who, change, "firewall.undo", ALL.to_owned(), value!({})).await
}

/// Applies a change, writes the audit entry, and responds with the affected rules.
async fn done(
    admin: &Admin,
    who: Who,
    change: RuleChange,
    action: &str,
    name: String,
    mut detail: Value,
) -> Result<Response, AdminError> {
    let state = admin.settings.rules.change(change).await?;
    detail["version"] = state.version.into();
    let note = OutsideChange {
        actor: who.actor,
        action: action.to_owned(),
        target_kind: "firewall",
        target_name: name.clone(),
        detail,
    };
    admin.identity.note(note).await;
    let shown = view::all(admin, &state, |rule| name == ALL || name == rule).await;
    Ok(json(StatusCode::OK, &shown))
}

/// Returns the rules from which a change starts.
fn known(now: &KnownRules) -> Result<RuleSet, AdminError> {
    let problem = "None of the reachable nodes has the cluster's guardrail settings. Start the nodes that are down. \
        If you restored a backup from an older version, copy `firewall.json` from one of the original nodes into the \
        data directory, or reset all guardrails with `gateway guardrail delete all`.";
    now.rules.clone().ok_or_else(|| AdminError::Conflict { field: "rules".to_owned(), problem: problem.to_owned() })
}

/// Rejects enforced rules unless the handling of content that cannot be scanned has been chosen.
fn decided(rules: RuleSet) -> Result<RuleSet, AdminError> {
    if rules.unreadable.is_none() && rules.rules.values().any(|rule| rule.strictest() == Mode::Enforce) {
        let problem = "Before you enforce a guardrail, choose how to handle images, PDFs and other files that cannot \
            be scanned. Set `unreadable` (`--unreadable` in the CLI) to `pass` or `refuse`.";
        return Err(AdminError::invalid("unreadable", problem));
    }
    Ok(rules)
}

fn pass_or_refuse(fields: &mut Fields, name: &str) -> Result<Option<Unreadable>, AdminError> {
    match fields.text(name)?.as_deref() {
        None => Ok(None),
        Some("pass") => Ok(Some(Unreadable::Pass)),
        Some("refuse") => Ok(Some(Unreadable::Refuse)),
        Some(_) => Err(AdminError::invalid(name, "must be `pass` or `refuse`")),
    }
}

/// Parses the scope for which a mode is set. The default is the whole cluster.
async fn scope(admin: &Admin, text: Option<String>) -> Result<For, AdminError> {
    let Some(text) = text else { return Ok(For::Cluster) };
    match text.split_once(':') {
        None if text == "cluster" => Ok(For::Cluster),
        Some(("team", name)) => Ok(For::Team(
            admin
                .identity
                .owner(ScopeKind::Team, &OwnerRef::parse(name))
                .await
                .map_err(AdminError::naming(name))?
                .scope
                .id,
        )),
        Some(("key", name)) => Ok(For::Key(
            admin.identity.key(&KeyRef::parse(name)?).await.map_err(AdminError::naming(name))?.caller.key_id,
        )),
        Some(("model", name)) if !name.is_empty() => match route_view::explain(&admin.app, name).pool {
            Some(_) => Ok(For::Model(name.to_owned())),
            None => Err(AdminError::invalid(
                "for",
                format!("Model \"{name}\" was not found. Run `gateway model list` to see all models."),
            )),
        },
        _ => Err(AdminError::invalid("for", "must be `cluster`, `team:NAME`, `key:NAME` or `model:NAME`")),
    }
}

/// Converts a rule's scope to the corresponding ledger scope, which is used to look up its name.
fn tenant(of: &For) -> Option<Scope> {
    match *of {
        For::Team(id) => Some(Scope { kind: ScopeKind::Team, id }),
        For::Key(id) => Some(Scope { kind: ScopeKind::Key, id }),
        For::Cluster | For::Model(_) => None,
    }
}
