//! Matches the names in an import file to existing users, teams and profiles, regardless of case.

use super::columns::RowKind;
use super::rows::{RowError, UserRow, UserTable};
use crate::client::Client;
use crate::failure::Failure;
use admin_api::Response;
use admin_api::access::users::{self, User};
use admin_api::access::{profiles, teams};
use std::collections::{BTreeSet, HashMap, HashSet};

/// Replaces each name in `table` that differs only in case from exactly one existing name. A row is rejected if several
/// names match.
pub(super) async fn match_existing(client: &Client, table: &mut UserTable, kind: RowKind) -> Result<(), Failure> {
    let has_column = |table: &UserTable, column: &str| table.users.iter().any(|user| user.text(column).is_some());
    match kind {
        RowKind::User => match_users(table, &client.list(users::LIST.request()).await?),
        RowKind::Team => match_teams(table, &client.list(teams::LIST.request()).await?),
    }
    if has_column(table, "team") {
        let teams = client.list(teams::LIST.request()).await?;
        match_column(table, ("team", "team"), teams.iter().map(|team| team.name.as_str()), |_, _| true);
    }
    for column in ["profile", "member_profile"] {
        if !has_column(table, column) {
            continue;
        }
        let profiles = client.call(profiles::LIST.request()).await?.into_inner().profiles;
        match_column(table, (column, "profile"), profiles.iter().map(|profile| profile.name.as_str()), |_, _| true);
    }
    Ok(())
}

fn match_users(table: &mut UserTable, users: &[Response<User>]) {
    let emails: HashMap<&str, &str> =
        users.iter().filter_map(|user| Some((user.name.as_str(), user.email.as_deref()?))).collect();
    let known_emails: HashSet<&str> = emails.values().copied().collect();
    let listed: HashSet<String> = table.users.iter().filter_map(|user| user.text("name")).map(str::to_owned).collect();
    let is_candidate = |row: &UserRow, name: &str| {
        // An email address identifies a user more reliably than a similar name does.
        let is_decided_by_email = row
            .text("email")
            .is_some_and(|email| emails.contains_key(name) || known_emails.contains(email.to_lowercase().as_str()));
        !is_decided_by_email && !listed.contains(name)
    };
    match_column(table, ("name", "user"), users.iter().map(|user| user.name.as_str()), is_candidate);
}

fn match_teams(table: &mut UserTable, teams: &[Response<teams::Team>]) {
    let listed = |table: &UserTable| -> HashSet<String> {
        table.users.iter().filter_map(|row| row.text("name")).map(str::to_owned).collect()
    };
    let written = listed(table);
    let existing = || teams.iter().map(|team| team.name.as_str());
    match_column(table, ("name", "team"), existing(), |_, name| !written.contains(name));
    // A parent can also be a team that the file creates.
    let mut parents = listed(table);
    parents.extend(existing().map(str::to_owned));
    match_column(table, ("parent", "team"), parents.iter().map(String::as_str), |_, _| true);
}

/// Matches the values in `column` to `names`, whose type is `object`. `is_candidate` returns whether a row can refer to
/// a similar name.
fn match_column<'a>(
    table: &mut UserTable,
    (column, object): (&str, &str),
    names: impl Iterator<Item = &'a str>,
    is_candidate: impl Fn(&UserRow, &str) -> bool,
) {
    let mut by_lowercase: HashMap<String, Vec<&str>> = HashMap::new();
    for name in names {
        by_lowercase.entry(name.to_lowercase()).or_default().push(name);
    }
    let mut notes = BTreeSet::new();
    table.users.retain_mut(|row| {
        let Some(written) = row.text(column) else { return true };
        let similar = by_lowercase.get(&written.to_lowercase()).filter(|similar| !similar.contains(&written));
        let mut candidates: Vec<&str> =
            similar.into_iter().flatten().copied().filter(|name| is_candidate(row, name)).collect();
        candidates.sort_unstable();
        match candidates[..] {
            [] => {}
            [name] => {
                notes.insert(format!("\"{written}\" matches the existing {object} \"{name}\"."));
                row.set_text(column, name);
            }
            _ => {
                let why = format!(
                    "\"{written}\" matches several {object}s: \"{}\". Use the exact spelling.",
                    candidates.join("\", \"")
                );
                table.errors.push(RowError { line: Some(row.line), name: row.text("name").map(str::to_owned), why });
                return false;
            }
        }
        true
    });
    table.notes.extend(notes);
}
