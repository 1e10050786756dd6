//! Stores the members of SCIM groups, links the groups to teams, and reports each member's groups and role.

use super::user_row;
use crate::db::DbTransaction;
use crate::db::sql::sql;
use crate::error::StoreError;
use crate::format::parse_id;
use crate::identity::scim::{ScimDirectory, ScimResource};
use crate::identity::store::group_links::Link;
use crate::identity::store::placement::{Report, place};
use crate::identity::store::team_names;
use crate::role::Role;
use base::clock::cluster_wall_us;
use ledger::model::UserId;
use serde_json::Value;
use std::collections::BTreeSet;

/// Returns the values by which the issuer's `teams` and `roles` settings can refer to a group.
fn keys<'a>(external_id: Option<&'a str>, name: &'a str) -> impl Iterator<Item = &'a str> {
    // A group's owner can rename it to the object ID of another group, and must not get that group's role.
    let imitates_id = external_id.is_some() && parse_id(&name.replace('-', "")).is_some();
    external_id.into_iter().chain((!imitates_id).then_some(name))
}

/// Stores a resource's change of members, and updates the users whom the change affects. Members that are not users of
/// this directory, such as nested groups, are dropped from `new`.
pub(super) async fn update(
    tx: &mut DbTransaction,
    directory: &ScimDirectory,
    old: &ScimResource,
    new: &mut ScimResource,
) -> Result<(), StoreError> {
    if new.user.is_some() {
        let is_relinked = old.user.is_some() && old.text("externalId").is_some() != new.text("externalId").is_some();
        return if is_relinked { apply_groups(tx, directory, new.id, false).await } else { Ok(()) };
    }
    for member in &old.members - &new.members {
        tx.run(sql("DELETE FROM scim_members WHERE group_id = $1 AND member_id = $2").bind(new.id).bind(member))
            .await?;
    }
    for member in &new.members - &old.members {
        let insert = sql("INSERT INTO scim_members (group_id, member_id) \
                          SELECT $1, id FROM scim_resources WHERE id = $2 AND issuer = $3 AND kind = 'User'");
        if tx.run(insert.bind(new.id).bind(member).bind(directory.issuer.as_str())).await? == 0 {
            let group = new.text("displayName").unwrap_or_default();
            tracing::warn!(
                group,
                member = hex::encode(member),
                "ignored a SCIM group member that is not a provisioned user"
            );
            new.members.remove(&member);
        }
    }
    let link = link_group(tx, directory, new.id).await?;
    let is_renamed = old.attributes != new.attributes;
    // An export has only names, so a new cluster needs the group's current name to find the team.
    if let Some(team) = link.team.filter(|_| is_renamed && directory.teams.as_ref().is_some_and(|map| map.is_empty())) {
        let [before, after] = [old, new].map(|group| group.text("displayName").filter(|name| *name != link.name));
        team_names::replace_alias(tx, team, before, after).await?;
    }
    let changed = &old.members ^ &new.members;
    for member in if is_renamed { &old.members | &new.members } else { changed.clone() } {
        apply_groups(tx, directory, member, !changed.contains(&member)).await?;
    }
    Ok(())
}

/// Links the group `id` to its team. A group keeps the name under which it matches a team or a role.
pub(super) async fn link_group(
    tx: &mut DbTransaction,
    directory: &ScimDirectory,
    id: [u8; 16],
) -> Result<Link, StoreError> {
    let row = tx.fetch_optional(sql("SELECT attributes FROM scim_resources WHERE id = $1").bind(id)).await?;
    let attributes = row.ok_or(StoreError::NotFound("resource"))?.text("attributes")?;
    let attributes: Value = serde_json::from_str(&attributes).unwrap_or_default();
    let external_id = attributes["externalId"].as_str().filter(|id| !id.trim().is_empty());
    let current_name = attributes["displayName"].as_str().unwrap_or_default();
    let stored = Link::load(tx, id).await?;
    let mut name = stored.as_ref().map_or(current_name, |link| link.name.as_str());
    loop {
        let team_name = directory.teams.as_ref().and_then(|mapping| {
            let mapped = keys(external_id, name).find_map(|key| mapping.get(key).map(String::as_str));
            mapped.or(mapping.is_empty().then_some(name))
        });
        let has_role = keys(external_id, name).any(|key| directory.roles.iter().any(|role| role.group == key));
        let mut link = Link::resolve(tx, stored.as_ref(), name, team_name).await?;
        if link.team.is_some() || has_role || name == current_name {
            link.needs_team = directory.teams.is_some() && !has_role;
            link.save(tx, id, stored.as_ref(), &directory.issuer, &directory.actor()).await?;
            return Ok(link);
        }
        name = current_name;
    }
}

/// Sets the teams and the role of the SCIM user `member` from its groups. `is_repeated` means that the directory has not
/// changed the user's groups.
pub(super) async fn apply_groups(
    tx: &mut DbTransaction,
    directory: &ScimDirectory,
    member: [u8; 16],
    is_repeated: bool,
) -> Result<(), StoreError> {
    let query = sql("SELECT user_id, external_id FROM scim_resources WHERE id = $1").bind(member);
    let Some(row) = tx.fetch_optional(query).await? else { return Ok(()) };
    let id: UserId = row.id("user_id")?;
    let user = user_row::lock(tx, id).await?;
    if user.role == Role::RootAdmin {
        return Ok(());
    }
    let query = sql("SELECT r.id, r.external_id, g.name FROM scim_resources AS r LEFT JOIN directory_groups AS g \
                     ON g.id = r.id WHERE r.id IN (SELECT group_id FROM scim_members WHERE member_id = $1)");
    let mut rows = tx.fetch_all(query.bind(member)).await?;
    // Without `externalId`, an email address decides who signs in as the user, and a team lead may have entered it.
    if row.optional_text("external_id")?.is_none() && !rows.is_empty() {
        tracing::warn!(user = hex::encode(id), "ignored a SCIM user's groups; send the SSO subject as `externalId`");
        rows.clear();
    }
    let mut groups = BTreeSet::new();
    let mut own_keys = BTreeSet::new();
    for row in rows {
        let group = row.bytes("id")?;
        let name = match row.optional_text("name")? {
            Some(name) => name,
            None => link_group(tx, directory, group).await?.name,
        };
        groups.insert(group);
        own_keys.extend(keys(row.optional_text("external_id")?.as_deref(), &name).map(str::to_owned));
    }
    let roles = directory.roles.iter().filter(|it| directory.can_grant(it.role) && own_keys.contains(&it.group));
    // Only an admin can change a role that no group assigns.
    let sets_role = !directory.roles.is_empty() && directory.can_grant(user.role);
    let report = Report {
        groups: directory.teams.is_some().then_some(groups),
        role: sets_role.then(|| roles.clone().next().map_or(Role::GatewayUser, |highest| highest.role)),
        lead_teams: roles.filter_map(|role| role.team.clone()).collect(),
        is_repeated,
    };
    if place(tx, id, &report, &directory.actor())
        .await?
        .is_some_and(|new| (new.team, new.role) != (user.team, user.role))
    {
        // Tokens that were issued earlier must not undo the change.
        let cutoff = sql("UPDATE users SET claims_after = $2 WHERE id = $1").bind(id);
        tx.run(cutoff.bind(cluster_wall_us() / 1_000_000 + 1)).await?;
    }
    Ok(())
}
