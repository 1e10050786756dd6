//! Finds the steps that would conflict with other entries, so that a dry run rejects what an apply would reject.

use super::entries::{NAME, Rejections, Section, Settings, Step, items, text};
use super::references::TENANT_SECTIONS;
use crate::error::AdminError;
use crate::input::validation::parse;
use crate::limits::time_rule_views::apply_edit;
use admin_api::JsonObject;
use gateway_config::{Config, TimeRule};
use serde_json::Value;
use std::collections::HashMap;
use store::time_rules::{RuleSubjects, check_name, parse_rule};

/// Returns the `steps` that cannot run. `served` is the configuration with the plan's models.
pub(super) fn check_steps([current, wanted]: [&Settings; 2], steps: &[Step], served: &Config) -> Rejections {
    let subjects = RuleSubjects::from_config(served);
    let users = current.entries(Section::Users);
    let mut emails = users.filter_map(|(name, user)| Some((text(&user.fields, "email")?, &**name))).collect();
    let counts = count_names(wanted);
    let mut rejections = Rejections::new();
    for step in steps {
        let Some(fields) = &step.after else { continue };
        let result = check_names(step, &counts).and_then(|()| match step.section {
            Section::Users => take_email(step, &mut emails),
            Section::Schedules => check_schedule(&step.name, fields, served, &subjects),
            _ => Ok(()),
        });
        rejections.extend(result.err().map(|error| (step.place(), error)));
    }
    rejections
}

/// The number of objects in a section that have a text as their name, or as one of their `former_names`.
type NameCounts<'a> = HashMap<(Section, &'static str, &'a str), usize>;

fn count_names(settings: &Settings) -> NameCounts<'_> {
    let mut counts = NameCounts::new();
    for section in TENANT_SECTIONS {
        for (name, entry) in settings.entries(section) {
            *counts.entry((section, NAME, text(&entry.fields, NAME).unwrap_or(name))).or_default() += 1;
            for former in items(entry.fields.get("former_names")).iter().filter_map(Value::as_str) {
                *counts.entry((section, "former_names", former)).or_default() += 1;
            }
        }
    }
    counts
}

fn check_names(step: &Step, counts: &NameCounts<'_>) -> Result<(), AdminError> {
    let former = items(step.updated("former_names")).iter().filter_map(|name| Some(("former_names", name.as_str()?)));
    let mut names = former.chain(step.updated(NAME).map(|_| (NAME, step.final_name())));
    let Some((field, name)) = names.find(|(field, name)| counts.get(&(step.section, field, name)) > Some(&1)) else {
        return Ok(());
    };
    let kind = step.section.tenant_kind().unwrap_or_default();
    Err(AdminError::invalid(field, format!("Another {kind} has \"{name}\" as its `{field}`. Rename one of them.")))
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
