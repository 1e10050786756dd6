//! `/api/v1/admin/firewall`: the rules of the firewall, and texts that they are tried on.

mod change;
mod filter;
mod shown;
mod trial;

pub(super) use trial::try_text;

use super::Admin;
use super::fields::{Fields, PathName, version};
use super::who::Who;
use crate::error::{AdminError, json};
use crate::routes;
use crate::rule_documents::{KnownRules, RuleChange};
use axum::extract::{Request, State};
use axum::response::Response;
use change::RuleFields;
use firewall::rules::{For, Mode, RuleSet, Unreadable};
use http::StatusCode;
use ledger::model::{Scope, ScopeKind};
use serde_json::{Value, json as value};
use store::identity::{KeyRef, OutsideChange, OwnerRef};

/// The longest body: a list with as many words as there may be.
const BODY_MAX: usize = 16 << 20;

const OUTSIDE: &str = "only a root_admin names a filter outside of the gateway";

/// The name that stands for all rules.
const ALL: &str = "all";

pub(super) async fn list(State(admin): State<Admin>) -> Result<Response, AdminError> {
    let state = admin.settings.rules.state().await;
    Ok(json(StatusCode::OK, &shown::all(&admin, &state, |_| true).await))
}

/// Sets what is given of a rule, or for `all` the mode of every rule.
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
        // Whoever names one has texts of everybody sent there, and secrets of the nodes.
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

/// Removes a rule of one's own, or what was set of a built-in one; `all` begins anew.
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
        rules.rules.remove(&rule).ok_or_else(|| AdminError::NotFound(format!("rule `{rule}`")))?;
        Ok(rules)
    };
    let change = RuleChange { edit: Box::new(edit), version: None, by: who.actor.to_string() };
    done(&admin, who, change, "firewall.remove", name, value!({})).await
}

/// Sets what concerns all rules.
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
            // One that is gone is named by the id that the list shows.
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
                let problem = "is not set as a coding agent by this name: `gateway firewall list` shows who is";
                return Err(AdminError::invalid("no_coding_agent", problem));
            }
        }
        Ok(rules)
    };
    let change = RuleChange { edit: Box::new(edit), version, by: who.actor.to_string() };
    done(&admin, who, change, "firewall.settings", "settings".to_owned(), detail).await
}

/// Goes back to what held before the last change; once more, and the change holds again.
pub(super) async fn undo(State(admin): State<Admin>, who: Who, request: Request) -> Result<Response, AdminError> {
    let (head, body) = request.into_parts();
    let mut fields = Fields::of_body(body).await?;
    let version = version(&mut fields, &head.headers)?;
    fields.done()?;
    let by_root = who.clone();
    let edit = move |now: &KnownRules| {
        let problem = "the last change of the rules is not kept, so that it cannot be undone".to_owned();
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

/// Makes a change, notes it, and answers with what it was about.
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
    let shown = shown::all(admin, &state, |rule| name == ALL || name == rule).await;
    Ok(json(StatusCode::OK, &shown))
}

/// The rules that a change is made of.
fn known(now: &KnownRules) -> Result<RuleSet, AdminError> {
    let problem = "no node that answers has those of the group: start the others. After a restore of an older build's backup put the \
                   `firewall.json` of a node of before into the data directory, or begin anew with `gateway firewall remove all`";
    now.rules.clone().ok_or_else(|| AdminError::Conflict { field: "rules".to_owned(), problem: problem.to_owned() })
}

/// Whoever has requests refused must have said what becomes of what nobody can read.
fn decided(rules: RuleSet) -> Result<RuleSet, AdminError> {
    if rules.unreadable.is_none() && rules.rules.values().any(|rule| rule.strictest() == Mode::Enforce) {
        let problem = "must be `pass` or `refuse` before a rule refuses requests: what becomes of those with pictures, PDFs and files that \
                       nobody can read (`--unreadable` of the command)";
        return Err(AdminError::invalid("unreadable", problem));
    }
    Ok(rules)
}

fn pass_or_refuse(fields: &mut Fields, name: &str) -> Result<Option<Unreadable>, AdminError> {
    match fields.text(name)?.as_deref() {
        None => Ok(None),
        Some("pass") => Ok(Some(Unreadable::Pass)),
        Some("refuse") => Ok(Some(Unreadable::Refuse)),
        Some(_) => Err(AdminError::invalid(name, "must be pass or refuse")),
    }
}

/// For whom a mode is set: everybody, unless it is said.
async fn scope(admin: &Admin, text: Option<String>) -> Result<For, AdminError> {
    let Some(text) = text else { return Ok(For::Cluster) };
    match text.split_once(':') {
        None if text == "cluster" => Ok(For::Cluster),
        Some(("team", name)) => {
            Ok(For::Team(admin.identity.owner(ScopeKind::Team, &OwnerRef::parse(name)).await?.scope.id))
        }
        Some(("key", name)) => Ok(For::Key(admin.identity.key(&KeyRef::parse(name)?).await?.caller.key_id)),
        Some(("model", name)) if !name.is_empty() => match routes::explain(&admin.app, name).pool {
            Some(_) => Ok(For::Model(name.to_owned())),
            None => Err(AdminError::invalid("for", format!("no requests are served for a model `{name}`"))),
        },
        _ => Err(AdminError::invalid("for", "must be cluster, team:NAME, key:NAME or model:NAME")),
    }
}

/// The tenant of the ledger that a scope is, by which its name is known.
fn tenant(of: &For) -> Option<Scope> {
    match *of {
        For::Team(id) => Some(Scope { kind: ScopeKind::Team, id }),
        For::Key(id) => Some(Scope { kind: ScopeKind::Key, id }),
        For::Cluster | For::Model(_) => None,
    }
}
