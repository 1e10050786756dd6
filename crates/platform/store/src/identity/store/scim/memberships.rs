//! Stores the members of SCIM groups, and derives each member's teams and role from its groups.

use super::user_row;
use crate::db::DbTransaction;
use crate::db::sql::sql;
use crate::error::StoreError;
use crate::format::parse_id;
use crate::identity::scim::{ScimDirectory, ScimResource};
use crate::identity::store::federated::set_teams;
use crate::identity::store::team_names;
use crate::role::Role;
use ledger::model::{TeamId, UserId};
use serde_json::Value;
use tenants::owner::Owner;

/// A group that a user belongs to.
struct Group {
    name: String,
    external_id: Option<String>,
}

impl Group {
    /// Returns the values by which the issuer's `teams` and `roles` settings can refer to the group.
    fn keys(&self) -> impl Iterator<Item = &String> {
        // A group's owner can rename it to the object ID of another group, and must not get that group's role.
        let imitates_id = self.external_id.is_some() && parse_id(&self.name.replace('-', "")).is_some();
        self.external_id.iter().chain((!imitates_id).then_some(&self.name))
    }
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
        return if is_relinked { apply_groups(tx, directory, new.id).await } else { Ok(()) };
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
    let is_renamed = old.attributes != new.attributes;
    for member in if is_renamed { &old.members | &new.members } else { &old.members ^ &new.members } {
        apply_groups(tx, directory, member).await?;
    }
    Ok(())
}

/// Sets the teams and the role of the SCIM user `member` from its groups.
pub(super) async fn apply_groups(
    tx: &mut DbTransaction,
    directory: &ScimDirectory,
    member: [u8; 16],
) -> Result<(), StoreError> {
    let query = sql("SELECT user_id, external_id FROM scim_resources WHERE id = $1").bind(member);
    let Some(row) = tx.fetch_optional(query).await? else { return Ok(()) };
    let id: UserId = row.id("user_id")?;
    let user = user_row::lock(tx, id).await?;
    if user.role == Role::RootAdmin {
        return Ok(());
    }
    let mut groups = groups(tx, member).await?;
    // Without `externalId`, an email address decides who signs in as the user, and a team lead may have entered it.
    if row.optional_text("external_id")?.is_none() && !groups.is_empty() {
        tracing::warn!(user = hex::encode(id), "ignored a SCIM user's groups; send the SSO subject as `externalId`");
        groups.clear();
    }
    let teams = teams(tx, directory, &groups).await?;
    // A user without a team has no team limits, so the last team is kept.
    let team = user.team.filter(|team| teams.contains(team)).or(teams.first().copied()).or(user.team);
    let role = match mapped_role(directory, &groups, user.role) {
        Some(Role::TeamLead) if directory.teams.is_some() && teams.is_empty() => Role::GatewayUser,
        Some(role) => role,
        // A user whom an admin appointed to lead one team does not become the lead of their next team.
        None if user.role == Role::TeamLead && team != user.team => Role::GatewayUser,
        None => user.role,
    };
    let settings = tenants::owner::OwnerSettings { role, team, ..user.settings.clone() };
    user_row::save(tx, directory, &user, &Owner { settings, ..user.clone() }).await?;
    if directory.teams.is_some() { set_teams(tx, id, &teams).await } else { Ok(()) }
}

/// Returns the role that `groups` assign, or `None` if the `current` role is one that only an admin can change.
fn mapped_role(directory: &ScimDirectory, groups: &[Group], current: Role) -> Option<Role> {
    let is_member = |key: &String| groups.iter().flat_map(Group::keys).any(|own| own == key);
    let highest = directory.roles.iter().find(|(key, role)| directory.can_grant(*role) && is_member(key));
    directory.can_grant(current).then(|| highest.map_or(Role::GatewayUser, |(_, role)| *role))
}

async fn groups(tx: &mut DbTransaction, member: [u8; 16]) -> Result<Vec<Group>, StoreError> {
    let query = sql("SELECT attributes, external_id FROM scim_resources \
                     WHERE id IN (SELECT group_id FROM scim_members WHERE member_id = $1) ORDER BY lowercase_name");
    let mut groups = Vec::new();
    for row in tx.fetch_all(query.bind(member)).await? {
        let attributes: Value = serde_json::from_str(&row.text("attributes")?).unwrap_or_default();
        let name = attributes["displayName"].as_str().unwrap_or_default().to_owned();
        groups.push(Group { name, external_id: row.optional_text("external_id")? });
    }
    Ok(groups)
}

/// Returns the existing teams that `groups` map to, without duplicates.
async fn teams(tx: &mut DbTransaction, directory: &ScimDirectory, groups: &[Group]) -> Result<Vec<TeamId>, StoreError> {
    let mut teams = Vec::new();
    let Some(names) = &directory.teams else { return Ok(teams) };
    for group in groups {
        let name = group.keys().find_map(|key| names.get(key)).unwrap_or(&group.name);
        let Some(row) = team_names::find(tx, name).await? else { continue };
        let team = row.id("id")?;
        if row.optional_unsigned("disabled_at")?.is_none() && !teams.contains(&team) {
            teams.push(team);
        }
    }
    Ok(teams)
}
