//! Queries for authorization decisions and security findings.

use super::key_query::keys_where;
use super::{Store, rows};
use crate::db::sql::{dynamic_sql, sql};
use crate::error::StoreError;
use crate::identity::access::UserMemberships;
use crate::identity::source::hashed_origin;
use crate::role::Role;
use ledger::model::{KeyId, Priority, ScopeKind, TeamId, UserId};
use std::collections::HashSet;
use tenants::resolve::Key;

/// The maximum number of a user's revoked API keys that are read when their usage is carried over to a new key. The
/// value is twice the maximum number of keys per team member.
const REVOKED_KEYS_MAX: u64 = 2_000;
/// The number of API keys that each query reads when all keys are scanned.
const SCAN_PAGE: u64 = 1_000;

const IS_ADMIN: &str = "u.role IN ('root_admin', 'gateway_admin') AND u.disabled_at IS NULL";
/// A SQL subquery for the IDs of all teams of the user row aliased as `u`: the primary team, any additional teams, and
/// the teams of the user's unrevoked keys.
const USER_TEAMS_SQL: &str = "SELECT u.team_id UNION SELECT team_id FROM more_teams WHERE user_id = u.id \
                             UNION SELECT team_id FROM api_keys WHERE user_id = u.id AND revoked_at IS NULL";

/// Returns [`USER_TEAMS_SQL`] extended by the ancestors of those teams, whose rules also apply to the user.
fn ruling_teams_sql() -> String {
    format!(
        "{USER_TEAMS_SQL} UNION SELECT ancestor_id FROM team_ancestors WHERE ended_at IS NULL AND team_id IN ({USER_TEAMS_SQL})"
    )
}

impl Store {
    pub(in crate::identity) async fn user_ties(&self, user: UserId) -> Result<UserMemberships, StoreError> {
        let query = dynamic_sql(format!(
            "SELECT t.id FROM users AS u JOIN teams AS t ON t.id IN ({USER_TEAMS_SQL}) WHERE u.id = $1 AND t.disabled_at IS NULL"
        ));
        let teams = self.fetch_all(query.bind(user)).await?.iter().map(|row| row.id("id")).collect::<Result<_, _>>()?;
        let admin_key = sql("SELECT id FROM api_keys WHERE user_id = $1 AND revoked_at IS NULL \
                             AND coalesce(creator_role, '') NOT IN ('team_lead', 'gateway_user') LIMIT 1");
        Ok(UserMemberships {
            teams,
            has_admin_keys: self.database.fetch_optional(admin_key.bind(user)).await?.is_some(),
        })
    }

    pub(in crate::identity) async fn team_roles(&self, team: TeamId) -> Result<Vec<Role>, StoreError> {
        let query = dynamic_sql(format!(
            "SELECT DISTINCT u.role FROM users AS u WHERE u.role <> 'gateway_user' AND u.disabled_at IS NULL AND $1 IN ({})",
            ruling_teams_sql()
        ));
        let found = self.fetch_all(query.bind(team)).await?;
        found.iter().filter_map(|row| rows::optional_role(row, "role").transpose()).collect()
    }

    pub(in crate::identity) async fn profile_has_admin(&self, profile: &str) -> Result<bool, StoreError> {
        let query = dynamic_sql(format!(
            "SELECT u.id FROM users AS u WHERE {IS_ADMIN} AND (u.profile = $1 \
             OR EXISTS (SELECT 1 FROM api_keys WHERE user_id = u.id AND profile = $1 AND revoked_at IS NULL) \
             OR EXISTS (SELECT 1 FROM teams AS t WHERE t.profile = $1 AND t.id IN ({}))) LIMIT 1",
            ruling_teams_sql()
        ));
        Ok(self.database.fetch_optional(query.bind(profile)).await?.is_some())
    }

    pub(in crate::identity) async fn revoked_keys(
        &self,
        user: UserId,
        profile: &str,
    ) -> Result<Vec<KeyId>, StoreError> {
        let query = sql("SELECT id FROM api_keys WHERE user_id = $1 AND profile = $2 AND revoked_at IS NOT NULL \
                         ORDER BY revoked_at DESC LIMIT $3");
        let rows = self.fetch_all(query.bind(user).bind(profile).bind(REVOKED_KEYS_MAX)).await?;
        rows.iter().map(|row| Ok(row.id("id")?)).collect()
    }

    pub(in crate::identity) async fn unknown_keys_exceeding_team(&self) -> Result<Vec<Key>, StoreError> {
        let mut found = Vec::new();
        let mut after = [0_u8; 16];
        loop {
            let query = keys_where("id > $1 AND creator_role IS NULL AND revoked_at IS NULL ORDER BY id LIMIT $2");
            let page = self.keys(query.bind(after).bind(SCAN_PAGE)).await?;
            let Some(last) = page.iter().map(|key| key.id.0).max() else { return Ok(found) };
            after = last;
            // In a team without a member priority, only an admin can have set an urgent one.
            found.extend(page.into_iter().filter(|key| !key.is_disabled() && key.exceeds_team(Priority(0))));
        }
    }

    pub(in crate::identity) async fn removed_origins(&self, kind: ScopeKind) -> Result<HashSet<String>, StoreError> {
        let query = sql(match kind {
            ScopeKind::Key => "SELECT origin FROM api_keys WHERE revoked_at IS NOT NULL AND origin IS NOT NULL",
            ScopeKind::Team => "SELECT origin FROM teams WHERE disabled_at IS NOT NULL AND origin IS NOT NULL",
            _ => "SELECT origin FROM users WHERE disabled_at IS NOT NULL AND origin IS NOT NULL",
        });
        self.fetch_all(query).await?.iter().map(|row| Ok(hashed_origin(&row.text("origin")?))).collect()
    }
}
