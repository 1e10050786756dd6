//! Resolves the names by which identity providers refer to teams. A renamed team keeps its former names, because its
//! users would otherwise lose its budget, regions and guardrails at their next sign-in.

use crate::db::DbTransaction;
use crate::db::sql::{Row, sql};
use crate::error::StoreError;
use ledger::model::TeamId;
use tenants::fields::{NAME_CHARS_MAX, sanitize_name};

/// Records that the team `id` now has the name `new`, and had the name `old` unless it was just created.
pub(super) async fn record(
    tx: &mut DbTransaction,
    id: [u8; 16],
    old: Option<&str>,
    new: &str,
) -> Result<(), StoreError> {
    if old == Some(new) {
        return Ok(());
    }
    // Another team gets the name for SSO only if its previous team was deleted or has no SSO users.
    let release = sql("DELETE FROM former_team_names WHERE name = $1 AND (team_id = $2 \
         OR EXISTS (SELECT 1 FROM teams WHERE id = former_team_names.team_id AND disabled_at IS NOT NULL) \
         OR NOT EXISTS (SELECT 1 FROM more_teams WHERE team_id = former_team_names.team_id) \
         AND NOT EXISTS (SELECT 1 FROM api_keys WHERE team_id = former_team_names.team_id AND origin LIKE 'issuer:%'))");
    tx.run(release.bind(new).bind(id)).await?;
    if let Some(old) = old {
        let keep = sql("INSERT INTO former_team_names (name, team_id) VALUES ($1, $2) ON CONFLICT (name) DO NOTHING");
        tx.run(keep.bind(old).bind(id)).await?;
    }
    Ok(())
}

/// Replaces the name `old` of a renamed group with `new` among the former names of the group's team.
pub(super) async fn replace_alias(
    tx: &mut DbTransaction,
    team: TeamId,
    old: Option<&str>,
    new: Option<&str>,
) -> Result<(), StoreError> {
    let delete = sql("DELETE FROM former_team_names WHERE name = $1 AND team_id = $2");
    tx.run(delete.bind(old.map(normalize).as_deref()).bind(team)).await?;
    if let Some(new) = new
        && find(tx, new).await?.is_none()
    {
        let insert = sql("INSERT INTO former_team_names (name, team_id) VALUES ($1, $2) ON CONFLICT (name) DO NOTHING");
        tx.run(insert.bind(normalize(new).as_str()).bind(team)).await?;
    }
    Ok(())
}

/// Returns the valid team name for a group's name. Keycloak sends the group `core` as the path `/core`.
pub(super) fn normalize(name: &str) -> String {
    sanitize_name(name.strip_prefix('/').unwrap_or(name), NAME_CHARS_MAX)
}

/// Returns the team to which a directory's `name` refers, unless it was deleted.
pub(super) async fn find_live(tx: &mut DbTransaction, name: &str) -> Result<Option<TeamId>, StoreError> {
    let Some(row) = find(tx, name).await? else { return Ok(None) };
    Ok(row.optional_unsigned("disabled_at")?.is_none().then_some(row.id("id")?))
}

/// Returns `id` and `disabled_at` of the team to which a directory's `name` refers.
pub(super) async fn find(tx: &mut DbTransaction, name: &str) -> Result<Option<Row>, StoreError> {
    // Earlier releases created the team `_core` for the group `/core`.
    let mut spellings = vec![name.to_owned(), sanitize_name(name, NAME_CHARS_MAX), normalize(name)];
    spellings.dedup();
    for spelling in spellings {
        if let Some(row) = find_exact(tx, &spelling).await? {
            return Ok(Some(row));
        }
    }
    Ok(None)
}

async fn find_exact(tx: &mut DbTransaction, name: &str) -> Result<Option<Row>, StoreError> {
    // A deleted team's former name is the last choice. It only keeps the team from being created again.
    let query = sql("SELECT id, disabled_at, 1 AS choice FROM teams WHERE name = $1 UNION ALL \
         SELECT id, disabled_at, CASE WHEN disabled_at IS NULL THEN 0 ELSE 2 END FROM teams \
         WHERE id = (SELECT team_id FROM former_team_names WHERE name = $1) ORDER BY choice LIMIT 1");
    Ok(tx.fetch_optional(query.bind(name)).await?)
}
