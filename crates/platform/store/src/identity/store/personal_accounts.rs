//! Finds the user records that belong to one person: a gateway user, deleted users, and end users of chat servers.

use super::Store;
use crate::db::sql::sql;
use crate::error::StoreError;
use crate::format::parse_id;
use crate::identity::secret::KeyHash;
use ledger::model::{KeyId, Scope, ScopeKind};
use serde_json::Value;
use tenants::owner::{Owner, OwnerRef, origin_key};

/// Selects the earlier account of the user `$1` that 0.3.0 split off, unless an admin has given it to another person.
pub(super) const SPLIT_ACCOUNT: &str = "SELECT id, disabled_at FROM users WHERE email IS NULL AND sign_in IS NULL \
    AND role <> 'root_admin' AND id = (SELECT coalesce(user_id, NULL) FROM split_accounts WHERE successor_id = $1)";

/// Derives the hash and the scope that identify the end user `name` of the API key `key`.
pub(in crate::identity) fn end_user_identity(key: KeyId, name: &str) -> (KeyHash, Scope) {
    let hash = KeyHash::from_secret(&format!("person {} {name}", hex::encode(key)));
    (hash, Scope::end_user(std::array::from_fn(|at| hash.0[at])))
}

impl Store {
    /// Returns the user that `which` identifies, followed by the end users and deleted users with the same email
    /// address. An address also finds these if no current user has it. The list is never empty.
    pub(in crate::identity) async fn personal_accounts(&self, which: &OwnerRef) -> Result<Vec<Owner>, StoreError> {
        let (mut accounts, address) = match (self.owner(ScopeKind::User, which).await, which) {
            (Ok(user), _) => {
                let address = self.exclusive_email(&user).await?;
                (vec![user], address)
            }
            (Err(StoreError::NotFound(_)), OwnerRef::Email(address)) => (Vec::new(), Some(address.clone())),
            (Err(error), _) => return Err(error),
        };
        if let Some(address) = address {
            let named = accounts.first().map(|user| user.scope);
            let mut others = self.deleted_users_with_email(&address).await?;
            others.extend(self.end_users_with_email(&address).await?);
            accounts.extend(others.into_iter().filter(|user| Some(user.scope) != named));
        }
        for scope in accounts.iter().map(|user| user.scope).collect::<Vec<_>>() {
            for row in self.fetch_all(sql(SPLIT_ACCOUNT).bind(scope.id)).await? {
                let earlier = self.owner(ScopeKind::User, &OwnerRef::Id(row.bytes("id")?)).await?;
                if accounts.iter().all(|user| user.scope != earlier.scope) {
                    accounts.push(earlier);
                }
            }
        }
        if accounts.is_empty() { Err(StoreError::NotFound("user")) } else { Ok(accounts) }
    }

    /// Returns the last email address of `user`, unless the address now belongs to another user.
    async fn exclusive_email(&self, user: &Owner) -> Result<Option<String>, StoreError> {
        let Some(address) = self.last_email(user).await? else { return Ok(None) };
        let holder = sql("SELECT id FROM users WHERE email = $1 AND id <> $2").bind(address.as_str());
        Ok(self.fetch_all(holder.bind(user.scope.id)).await?.is_empty().then_some(address))
    }

    /// Returns the email address of `user`. Deleting a user clears the address, so it is then read from the audit log.
    async fn last_email(&self, user: &Owner) -> Result<Option<String>, StoreError> {
        if user.removed_at.is_none() {
            return Ok(user.email.clone());
        }
        let last_change = sql("SELECT detail FROM audit_events WHERE target_id = $1 \
                               AND action IN ('user.create', 'user.update') ORDER BY id DESC LIMIT 1");
        let rows = self.fetch_all(last_change.bind(hex::encode(user.scope.id).as_str())).await?;
        let Some(row) = rows.first() else { return Ok(None) };
        let detail: Value = serde_json::from_str(&row.text("detail")?).unwrap_or_default();
        Ok(detail["email"].as_str().map(str::to_owned))
    }

    async fn deleted_users_with_email(&self, address: &str) -> Result<Vec<Owner>, StoreError> {
        let candidates = sql("SELECT DISTINCT target_id FROM audit_events \
                              WHERE target_kind = 'user' AND detail <> replace(detail, $1, '')");
        let mut users = Vec::new();
        for row in self.fetch_all(candidates.bind(Value::from(address).to_string().as_str())).await? {
            if let Some(id) = parse_id(&row.text("target_id")?)
                && let Some(user) = self.find_owner(Scope { kind: ScopeKind::User, id }).await?
                && user.removed_at.is_some()
                && self.last_email(&user).await?.as_deref() == Some(address)
            {
                users.push(user);
            }
        }
        Ok(users)
    }

    /// Finds end users by their derived IDs, because their stored names can be shortened or changed.
    async fn end_users_with_email(&self, address: &str) -> Result<Vec<Owner>, StoreError> {
        let origins = sql("SELECT DISTINCT origin FROM users WHERE origin LIKE 'key:%' ORDER BY origin");
        let mut users = Vec::new();
        for row in self.fetch_all(origins).await? {
            if let Some(key) = origin_key(&row.text("origin")?) {
                users.extend(self.find_owner(end_user_identity(key, address).1).await?);
            }
        }
        Ok(users)
    }
}
