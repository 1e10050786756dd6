//! Keeps suspensions in effect through an apply or rollback.
//!
//! A suspension is the response to an incident, such as a leaked key, which a file or an earlier version knows nothing
//! about. Only an entry with `suspended = false` lifts it.

use super::entries::{Section, Settings};
use crate::format::join_list;
use admin_api::JsonObject;
use ledger::model::ANCESTORS_MAX;
use std::collections::BTreeSet;

pub(super) const FIELD: &str = "suspended";
const LISTED_MAX: usize = 10;

/// The teams, users and keys whose entries have `suspended = false`.
pub(super) type ResumedTenants = BTreeSet<(Section, String)>;

pub(super) fn is_suspended(fields: &JsonObject) -> bool {
    fields.get(FIELD).is_some_and(|value| value == true)
}

/// Suspends everything in `target` that would otherwise work again without being `resumed`. Returns the notes for the
/// operator.
pub(super) fn keep(current: &Settings, target: &mut Settings, resumed: &ResumedTenants) -> Vec<String> {
    let is_resumed = |section: Section, name: &str| resumed.contains(&(section, name.to_owned()));
    let mut kept = Vec::new();
    let mut notes = Vec::new();
    // Owners come first, because their suspension covers what belongs to them.
    for section in [Section::Teams, Section::Users, Section::Keys] {
        let kind = section.tenant_kind().unwrap_or_default();
        for (name, entry) in current.entries(section) {
            let Some(wanted) = target.fields(section, name).filter(|wanted| !is_suspended(wanted)) else {
                continue;
            };
            // A new owner would end the suspension of the old one, e.g. if the file has the old owner's former name.
            let escapes_owner = || {
                ["parent", "team", "user"].iter().any(|field| entry.fields.get(*field) != wanted.get(*field))
                    && suspended_owners(current, &entry.fields).any(|(section, name)| !is_resumed(section, name))
                    && suspended_owners(target, wanted).next().is_none()
            };
            if section == Section::Users && current.deactivated_users.contains(name) {
                let note = format!("User \"{name}\" stays suspended until the SCIM directory reactivates the user.");
                notes.extend(is_resumed(section, name).then_some(note));
            } else if (is_suspended(&entry.fields) || escapes_owner()) && !is_resumed(section, name) {
                kept.push(format!("{kind} \"{name}\""));
            } else {
                continue;
            }
            let wanted = target.entries_mut(section).entry(name.clone()).or_default();
            wanted.fields.insert(FIELD.to_owned(), true.into());
        }
    }
    if !kept.is_empty() {
        notes.push(format!(
            "Suspensions stay in effect for {}. To lift one, apply `suspended = false`, or run `gateway key resume`, \
             `gateway user resume` or `gateway team resume`.",
            join_list(&kept, LISTED_MAX)
        ));
    }
    notes
}

/// Returns the suspended user, team and parent teams of an entry.
fn suspended_owners<'a>(settings: &'a Settings, fields: &'a JsonObject) -> impl Iterator<Item = (Section, &'a str)> {
    let follow = move |fields: &'a JsonObject, field: &str, section: Section| {
        let name = fields.get(field)?.as_str()?;
        Some((section, name, settings.fields(section, name)?))
    };
    let user = follow(fields, "user", Section::Users);
    let team = follow(fields, "parent", Section::Teams)
        .or_else(|| follow(fields, "team", Section::Teams))
        .or_else(|| follow(user?.2, "team", Section::Teams));
    // The parents in a file have not been checked for cycles yet.
    let teams =
        std::iter::successors(team, move |team| follow(team.2, "parent", Section::Teams)).take(ANCESTORS_MAX + 1);
    user.into_iter().chain(teams).filter(|owner| is_suspended(owner.2)).map(|(section, name, _)| (section, name))
}
