//! Moves the keys that are bound to a user's team when the user moves within a department.

use super::key_query::{self, keys_where};
use super::keys::update_key;
use crate::audit::Actor;
use crate::db::DbTransaction;
use crate::error::StoreError;
use ledger::model::TeamId;
use tenants::key::{KeyPatch, KeyRef};
use tenants::owner::Owner;

/// Moves the keys that would stop when `user` leaves the current team for `team`. A team lead can know their secrets, so
/// they follow only the decision of an admin or a lead, and never into another department.
pub(super) async fn move_keys(
    tx: &mut DbTransaction,
    user: &Owner,
    team: Option<TeamId>,
    actor: &Actor,
) -> Result<(), StoreError> {
    let is_decided = actor.is_admin() || actor.is_team_lead();
    let Some((from, to)) = user.team.zip(team).filter(|(from, to)| is_decided && from != to) else { return Ok(()) };
    let [old, new] = ["$2", "$3"].map(|team| {
        let above = format!("SELECT ancestor_id FROM team_ancestors WHERE team_id = {team} AND ended_at IS NULL");
        format!("coalesce(({above} ORDER BY level DESC LIMIT 1), {team})")
    });
    let pinned = keys_where(&format!("user_id = $1 AND team_id = $2 AND revoked_at IS NULL AND {old} = {new}"));
    let patch = KeyPatch { team: Some(Some(to)), ..KeyPatch::default() };
    for key in key_query::fetch(tx, pinned.bind(user.scope.id).bind(from).bind(to)).await? {
        if key.stored.needs_membership() {
            update_key(tx, &KeyRef::Id(key.stored.id), &patch, actor).await?;
        }
    }
    Ok(())
}
