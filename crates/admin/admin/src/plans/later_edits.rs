//! Limits the rollback of an apply to the settings that have not changed since, and reports the others.

use super::entries::{NAME, Section, Settings, Step};
use super::references::Directory;
use super::snapshot::has_effect;
use super::three_way::{merge, settle};
use super::{OVERRIDE_KEY, prices, stored_steps, tenants};
use crate::format::join_list;
use crate::settings::model_history::Change;
use crate::state::Admin;
use admin_api::JsonObject;
use gateway_config::{AddedModel, AddedModels};
use std::collections::BTreeSet;

/// Rewrites the stored `steps` of an apply, so that reversing them keeps all later edits. Returns notes on these edits.
pub(super) fn rebase_steps(admin: &Admin, current: &Settings, steps: &mut Vec<Step>) -> Vec<String> {
    let mut directory = Directory::new(current);
    // An earlier rollback may have created a pruned team or user again, with a new ID.
    for step in
        steps.iter().filter(|step| step.after.is_none() && matches!(step.section, Section::Teams | Section::Users))
    {
        directory.add(step.section, &step.name, step.id);
    }
    // A team can have another step before its deletion, which removes its parent.
    let pruned: BTreeSet<_> =
        steps.iter().filter(|step| step.after.is_none()).map(|step| (step.section, step.id)).collect();
    let mut notes = Vec::new();
    steps.retain_mut(|step| {
        let section = step.section;
        let name = match section.tenant_kind() {
            None => Some(&step.name),
            Some(_) if pruned.contains(&(section, step.id)) => None,
            Some(_) => step.id.and_then(|id| directory.name(section, &hex::encode(id))),
        };
        let Some(name) = name.cloned() else { return true };
        let encode = |fields| stored_steps::encode_fields(section, fields, &directory);
        let mut now = current.fields(section, &name).map(encode);
        if let Some(now) = now.as_mut().filter(|_| step.updated(NAME).is_some()) {
            now.insert(NAME.to_owned(), name.as_str().into());
        }
        advance_time(admin, step, now.as_ref());
        let versions = [step.before.as_ref(), step.after.as_ref(), now.as_ref()];
        let is_renamed_creation = step.before.is_none() && name != step.final_name();
        let result = if is_renamed_creation { now.clone() } else { merge(Some(section), versions).entry };
        let result = result.filter(|fields| section != Section::Schedules || has_effect(section, fields));
        notes.extend(describe(&format!("\"{name}\" in section `{}`", section.name()), versions, result.as_ref()));
        step.before = result;
        step.after = now;
        step.before != step.after
    });
    notes
}

/// Updates a step for the time that has passed, which must not count as an edit.
fn advance_time(admin: &Admin, step: &mut Step, current: Option<&JsonObject>) {
    if step.section == Section::Prices {
        for fields in [&mut step.before, &mut step.after].into_iter().flatten() {
            prices::advance(admin, fields);
        }
    }
    if let (Section::Keys, Some(applied), Some(current)) = (step.section, &mut step.after, current)
        && tenants::has_expired(admin, applied)
        && tenants::has_expired(admin, current)
    {
        applied.extend(current.get("expires_at").map(|at| ("expires_at".to_owned(), at.clone())));
    }
}

/// Undoes `change` in `added`, except where it has been edited since. `in_effect` is `added` with the limits that are
/// in effect. Returns notes on the later edits.
pub(super) fn undo_models(change: &Change, in_effect: &AddedModels, added: &mut AddedModels) -> Vec<String> {
    let all = [&change.before, &change.after, in_effect];
    let mut notes = Vec::new();
    for name in change.before.models.keys().chain(change.after.models.keys()).collect::<BTreeSet<_>>() {
        let tables = all.map(|models| models.models.get(name).map(to_table));
        let versions = tables.each_ref().map(Option::as_ref);
        let result = merge(None, versions).entry;
        notes.extend(describe(&format!("model \"{name}\""), versions, result.as_ref()));
        if result != tables[2] {
            added.models.remove(name);
            added.models.extend(result.map(|mut fields| {
                let over_file = fields.remove(OVERRIDE_KEY).is_some();
                (name.clone(), AddedModel { over_file, fields })
            }));
        }
    }
    for name in change.before.aliases.keys().chain(change.after.aliases.keys()).collect::<BTreeSet<_>>() {
        let Some(result) = settle(all.map(|models| models.aliases.get(name))) else {
            notes.push(format!("The rollback keeps the later change to alias \"{name}\"."));
            continue;
        };
        added.aliases.remove(name);
        added.aliases.extend(result.map(|alias| (name.clone(), alias.clone())));
    }
    notes
}

fn to_table(model: &AddedModel) -> JsonObject {
    let mut fields = model.fields.clone();
    fields.extend(model.over_file.then(|| (OVERRIDE_KEY.to_owned(), true.into())));
    fields
}

/// Returns a note if later edits make the `result` of a rollback differ from the entry before the apply.
fn describe(
    label: &str,
    [before, applied, current]: [Option<&JsonObject>; 3],
    result: Option<&JsonObject>,
) -> Option<String> {
    if result == before {
        return None;
    }
    let Some(result) = result else {
        return Some(format!(
            "The rollback does not restore {label}, because its settings were deleted after the apply."
        ));
    };
    let fields: BTreeSet<&String> = applied.into_iter().chain(current).flat_map(JsonObject::keys).collect();
    let is_kept = |field: &&String| {
        let [before, applied, current] = [before, applied, current].map(|fields| fields?.get(*field));
        applied != current && result.get(*field) != before
    };
    let kept: Vec<String> = fields.into_iter().filter(is_kept).map(|field| format!("`{field}`")).collect();
    Some(match kept.len() {
        0 => format!("The rollback keeps {label}, because it was changed after the apply."),
        count => format!("The rollback keeps the later changes to {} of {label}.", join_list(&kept, count)),
    })
}
