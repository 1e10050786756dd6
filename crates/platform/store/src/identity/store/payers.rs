//! SQL storage for the end users and the billing teams that requests specify.

use super::owners::{conflicting_field, insert};
use super::{Store, commit, rows};
use crate::audit::Actor;
use crate::db::sql::sql;
use crate::error::StoreError;
use ledger::model::{KeyId, Scope, ScopeKind, UserId};
use tenants::fields::{NAME_CHARS_MAX, sanitize_name};
use tenants::owner::{Owner, OwnerSettings};

/// The maximum number of characters of an API key's name that are included in an end user's stored name. That name has
/// the form `END_USER_NAME (KEY_NAME)`.
const KEY_CHARS_MAX: usize = 16;

impl Store {
    /// Returns the user record of the end user `name` who sends requests through the API key `key`, and creates the
    /// record on first use.
    pub(in crate::identity) async fn ensure_end_user(
        &self,
        end_user: Scope,
        key: KeyId,
        name: &str,
    ) -> Result<Option<Owner>, StoreError> {
        if let Some(known) = self.find_owner(end_user).await? {
            return Ok(Some(known));
        }
        match self.create_end_user(end_user, key, name).await {
            // A conflict means that another request created the user first.
            Ok(()) | Err(StoreError::Conflict { .. }) => self.find_owner(end_user).await,
            Err(error) => Err(error),
        }
    }

    async fn create_end_user(&self, end_user: Scope, key: KeyId, name: &str) -> Result<(), StoreError> {
        let mut tx = self.begin().await?;
        let of_key = sql("SELECT name, key_prefix, team_id, people_profile FROM api_keys WHERE id = $1").bind(key);
        let row = tx.fetch_optional(of_key).await?.ok_or(StoreError::NotFound("key"))?;
        let key_name = row.text("name")?;
        let name = if name.is_empty() { "unidentified" } else { name };
        // Include the key in the name, so that a request cannot take the name of a regular user.
        let with = |end: &str| format!("{} ({end})", sanitize_name(name, NAME_CHARS_MAX - 3 - end.chars().count()));
        let mut new = OwnerSettings {
            team: row.optional_id("team_id")?,
            profile: row.optional_text("people_profile")?.unwrap_or_default(),
            ..OwnerSettings::named(ScopeKind::User, &with(&sanitize_name(&key_name, KEY_CHARS_MAX)))
        };
        if conflicting_field(&mut tx, None, &new).await?.is_some() {
            new.name = with(&hex::encode(&end_user.id[..6]));
        }
        insert(&mut tx, end_user.id, &new.validate()?, &Actor::user(&key_name, &row.text("key_prefix")?)).await?;
        let origin = format!("key:{}", hex::encode(key));
        tx.run(sql("UPDATE users SET origin = $2 WHERE id = $1").bind(end_user.id).bind(origin.as_str())).await?;
        commit(tx).await
    }

    /// Looks up the team `name_or_id`, and returns it only if `user` may bill it with the API key `key`. A key that is
    /// assigned to a team can bill only that team.
    pub(in crate::identity) async fn billing_team(
        &self,
        key: KeyId,
        user: UserId,
        name_or_id: &str,
    ) -> Result<Option<Owner>, StoreError> {
        let query = sql("SELECT k.team_id, k.team_fixed, k.fallback_priority, t.name FROM api_keys AS k \
                         LEFT JOIN teams AS t ON t.id = k.team_id WHERE k.id = $1");
        let Some(row) = self.database.fetch_optional(query.bind(key)).await? else { return Ok(None) };
        let teams = match row.optional_id("team_id")? {
            Some(team) => vec![(team, row.text("name")?)],
            None if row.optional_unsigned("team_fixed")?.is_some() => Vec::new(),
            None => self.user_teams(user).await?,
        };
        let Some((id, _)) = teams.into_iter().find(|(id, name)| name == name_or_id || hex::encode(id) == name_or_id)
        else {
            return Ok(None);
        };
        let mut team = self.find_owner(id.scope()).await?;
        if let Some(team) = &mut team {
            // A priority from the user's other team does not carry over to a team that has none.
            team.settings.members.priority =
                team.members.priority.or(rows::optional_priority(&row, "fallback_priority")?);
        }
        Ok(team)
    }
}
