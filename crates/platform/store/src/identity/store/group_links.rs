//! Links the groups of SSO and SCIM to teams. A name only finds the team, and the link then follows both IDs.
//!
//! SQLite gives the `BYTEA` columns of the directory's tables a numeric affinity, and then cannot use another table's index
//! to compare with them. `coalesce(column, NULL)` removes the affinity.

use super::placement::{ids, place_all};
use super::team_names;
use crate::audit::Actor;
use crate::db::DbTransaction;
use crate::db::sql::{dynamic_sql, sql};
use crate::error::StoreError;
use crate::team_tree::with_subteams_sql;
use ledger::model::TeamId;

/// A row of `directory_groups`. The migration describes the columns.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Link {
    pub(super) name: String,
    team_name: Option<String>,
    pub(super) team: Option<TeamId>,
    pub(super) needs_team: bool,
}

impl Link {
    /// Returns the stored link of the group `id`. A deleted team counts as no team.
    pub(super) async fn load(tx: &mut DbTransaction, id: [u8; 16]) -> Result<Option<Self>, StoreError> {
        let query = sql("SELECT g.name, g.team_name, g.needs_team, t.id FROM directory_groups AS g \
                         LEFT JOIN teams AS t ON t.id = coalesce(g.team_id, NULL) AND t.disabled_at IS NULL WHERE g.id = $1");
        let Some(row) = tx.fetch_optional(query.bind(id)).await? else { return Ok(None) };
        Ok(Some(Self {
            name: row.text("name")?,
            team_name: row.optional_text("team_name")?,
            team: row.optional_id("id")?,
            needs_team: row.unsigned("needs_team")? == 1,
        }))
    }

    /// Returns the link of a group whose `name` maps to `team_name`. The `stored` team remains while that mapping does.
    pub(super) async fn resolve(
        tx: &mut DbTransaction,
        stored: Option<&Self>,
        name: &str,
        team_name: Option<&str>,
    ) -> Result<Self, StoreError> {
        let normalized = team_name.map(team_names::normalize);
        let mut team = stored.filter(|link| link.team_name == normalized).and_then(|link| link.team);
        if let (None, Some(team_name)) = (team, team_name) {
            team = team_names::find_live(tx, team_name).await?;
        }
        Ok(Self { name: name.to_owned(), team_name: normalized, team, needs_team: true })
    }

    /// Stores the link of the group `id`, and updates the members if it has another team than `stored`.
    pub(super) async fn save(
        &self,
        tx: &mut DbTransaction,
        id: [u8; 16],
        stored: Option<&Self>,
        issuer: &str,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        if stored == Some(self) {
            return Ok(());
        }
        let upsert = sql("INSERT INTO directory_groups (id, issuer, name, team_name, team_id, needs_team) \
             VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT (id) DO UPDATE \
             SET name = $3, team_name = $4, team_id = $5, needs_team = $6");
        let upsert = upsert.bind(id).bind(issuer).bind(self.name.as_str()).bind(self.team_name.as_deref());
        tx.run(upsert.bind(self.team).bind(u64::from(self.needs_team))).await?;
        if stored.is_some_and(|stored| stored.team != self.team) { place_members(tx, id, actor).await } else { Ok(()) }
    }
}

/// Links the group `id` of an issuer's tokens to the team that `team_name` refers to, and returns that team.
pub(super) async fn link_claimed(
    tx: &mut DbTransaction,
    issuer: &str,
    id: [u8; 16],
    name: &str,
    team_name: Option<&str>,
) -> Result<Option<TeamId>, StoreError> {
    let stored = Link::load(tx, id).await?;
    let link = Link::resolve(tx, stored.as_ref(), name, team_name).await?;
    link.save(tx, id, stored.as_ref(), issuer, &Actor::user("sign-in", issuer)).await?;
    Ok(link.team)
}

/// Links the groups that wait for a team with this name, and updates their members.
pub(super) async fn team_named(tx: &mut DbTransaction, name: &str, actor: &Actor) -> Result<(), StoreError> {
    let link = sql("UPDATE directory_groups SET team_id = $2 WHERE team_name = $1 AND NOT EXISTS \
                    (SELECT 1 FROM teams WHERE id = coalesce(directory_groups.team_id, NULL) AND disabled_at IS NULL) RETURNING id");
    let link = link.bind(team_names::normalize(name).as_str()).bind(team_names::find_live(tx, name).await?);
    for group in ids(tx, link).await? {
        place_members(tx, group, actor).await?;
    }
    Ok(())
}

/// Updates the members of a team that has moved or was deleted, and the members of its subteams.
pub(super) async fn team_moved(tx: &mut DbTransaction, team: TeamId, actor: &Actor) -> Result<(), StoreError> {
    let members = format!("SELECT user_id AS id FROM more_teams WHERE team_id IN ({})", with_subteams_sql("$1"));
    place_all(tx, dynamic_sql(members).bind(team), actor).await
}

async fn place_members(tx: &mut DbTransaction, group: [u8; 16], actor: &Actor) -> Result<(), StoreError> {
    place_all(tx, sql("SELECT user_id AS id FROM directory_members WHERE group_id = $1").bind(group), actor).await
}
