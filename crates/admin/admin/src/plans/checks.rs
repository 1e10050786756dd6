//! Runs the validators of the admin routes on a plan's steps, so that a dry run rejects what an apply would reject.

use super::entries::{Section, Settings, Step, entry_error, items};
use crate::error::AdminError;
use crate::input::validation::parse;
use crate::limits::time_rule_views::apply_edit;
use admin_api::JsonObject;
use gateway_config::{Config, TimeRule};
use ledger::model::{Priority, ScopeKind, UserId};
use serde_json::Value;
use std::collections::HashMap;
use store::identity::{KeyPatch, KeySettings, MemberKeys, OwnerSettings};
use store::time_rules::{RuleSubjects, check_name, parse_rule};

/// Fails if a route would reject one of the `steps`. `served` is the configuration with the plan's models.
pub(super) fn check_steps(current: &Settings, steps: &[Step], served: &Config) -> Result<(), AdminError> {
    let subjects = RuleSubjects::from_config(served);
    let users = current.entries(Section::Users);
    let mut emails = users.filter_map(|(name, user)| Some((user.fields.get("email")?.as_str()?, &**name))).collect();
    for step in steps {
        let Some(fields) = &step.after else { continue };
        let result = match step.section {
            Section::Teams => check_owner(ScopeKind::Team, step, fields),
            Section::Users => check_owner(ScopeKind::User, step, fields).and_then(|()| take_email(step, &mut emails)),
            Section::Keys => check_key(step, fields),
            Section::Schedules => check_schedule(&step.name, fields, served, &subjects),
            _ => Ok(()),
        };
        result.map_err(|error| entry_error(step.section, &step.name, error))?;
    }
    Ok(())
}

fn text(fields: &JsonObject, field: &str) -> Option<String> {
    fields.get(field)?.as_str().map(str::to_owned)
}

fn texts(fields: &JsonObject, field: &str) -> Vec<String> {
    items(fields.get(field)).iter().filter_map(Value::as_str).map(str::to_owned).collect()
}

/// Returns the name to validate. The name of an existing object is not part of the change.
fn new_name(step: &Step) -> &str {
    if step.before.is_none() { &step.name } else { "existing" }
}

fn check_owner(kind: ScopeKind, step: &Step, fields: &JsonObject) -> Result<(), AdminError> {
    let owner = OwnerSettings {
        email: text(fields, "email"),
        tag: text(fields, "tag").unwrap_or_default(),
        regions: texts(fields, "regions"),
        members: MemberKeys { models: texts(fields, "member_models"), ..MemberKeys::default() },
        ..OwnerSettings::named(kind, new_name(step))
    };
    Ok(owner.validate().map(drop)?)
}

fn check_key(step: &Step, fields: &JsonObject) -> Result<(), AdminError> {
    let priority = |field: &str| u8::try_from(fields.get(field)?.as_u64()?).ok().map(Priority);
    let priorities =
        KeyPatch { priority: priority("priority"), ceiling: priority("priority_ceiling"), ..KeyPatch::default() };
    let key = KeySettings {
        // The validation depends only on whether the key has a user.
        user: fields.contains_key("user").then_some(UserId([0; 16])),
        models: texts(fields, "models"),
        tag: text(fields, "tag").unwrap_or_default(),
        end_user_source: text(fields, "people_by").unwrap_or_default(),
        ..priorities.create(new_name(step), 0)
    };
    Ok(key.check(0)?)
}

/// Records a user's new email address in `users`, which has the user of each address at this point of the plan.
fn take_email<'a>(step: &'a Step, users: &mut HashMap<&'a str, &'a str>) -> Result<(), AdminError> {
    if let Some(old) = step.old("email").and_then(Value::as_str) {
        users.remove(old);
    }
    let Some(other) = step.updated("email").and_then(|email| users.insert(email.as_str()?, &step.name)) else {
        return Ok(());
    };
    let problem = format!(
        "User \"{other}\" has the same email address. To move an address to another user, remove it in one apply and \
         add it in the next."
    );
    Err(AdminError::invalid("email", problem))
}

fn check_schedule(name: &str, fields: &JsonObject, served: &Config, subjects: &RuleSubjects) -> Result<(), AdminError> {
    check_name(name).map_err(|problem| AdminError::invalid("rule", problem.to_string()))?;
    let rule = apply_edit(parse(fields.clone())?, TimeRule::default());
    let errors = parse_rule(&rule, &served.quotas.time_zone, subjects).err().unwrap_or_default();
    errors.into_iter().next().map_or(Ok(()), |(field, problem)| Err(AdminError::Invalid { field, problem }))
}
