//! Finds out which keys, users and teams have been deleted, so that the settings that refer to them can be removed.

use crate::db::Database;
use crate::db::sql::sql_with_list;
use crate::identity::PAGE_SIZE;
use ledger::model::{Scope, ScopeKind};

/// The query for each kind of tenant. A key is deleted together with its user, or with the team that is assigned to the
/// key itself. A key that only inherits a deleted team works again when its user joins another team. So does
/// the key of a service account, which moves to the team in its next token.
const QUERIES: [(ScopeKind, &str); 3] = [
    (
        ScopeKind::Key,
        "SELECT k.id, k.name, k.user_id, k.team_id, coalesce(k.revoked_at, u.disabled_at, t.disabled_at) AS deleted_at \
         FROM api_keys AS k LEFT JOIN users AS u ON u.id = k.user_id \
         LEFT JOIN teams AS t ON t.id = k.team_id AND coalesce(k.origin, '') NOT LIKE 'issuer:%' \
         WHERE k.id IN ({})",
    ),
    (ScopeKind::User, "SELECT id, name, disabled_at AS deleted_at FROM users WHERE id IN ({})"),
    (ScopeKind::Team, "SELECT id, name, disabled_at AS deleted_at FROM teams WHERE id IN ({})"),
];

/// A key, user or team that can never be used again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTenant {
    /// The tenant's kind and ID.
    pub scope: Scope,
    /// The tenant's last name.
    pub name: String,
    /// The wall-clock time of the deletion, in microseconds.
    pub deleted_at: u64,
    /// The user and the team that own the tenant, if it is a key.
    pub owners: Vec<Scope>,
}

impl Database {
    /// Returns the tenants in `scopes` that have been deleted or revoked. An ID that is not in the database does not
    /// count as deleted, because the database may be waiting to be restored.
    pub async fn deleted_tenants(&self, scopes: &[Scope]) -> Result<Vec<DeletedTenant>, sqlx::Error> {
        let mut deleted = Vec::new();
        for (kind, text) in QUERIES {
            let ids: Vec<_> = scopes.iter().filter(|scope| scope.kind == kind).map(|scope| scope.id).collect();
            for ids in ids.chunks(PAGE_SIZE as usize) {
                for row in self.fetch_all(sql_with_list(text, ids.iter().copied())).await? {
                    let Some(deleted_at) = row.optional_unsigned("deleted_at")? else { continue };
                    let mut owners = Vec::new();
                    if kind == ScopeKind::Key {
                        owners.extend(row.optional_bytes("user_id")?.map(|id| Scope { kind: ScopeKind::User, id }));
                        owners.extend(row.optional_bytes("team_id")?.map(|id| Scope { kind: ScopeKind::Team, id }));
                    }
                    let scope = Scope { kind, id: row.bytes("id")? };
                    deleted.push(DeletedTenant { scope, name: row.text("name")?, deleted_at, owners });
                }
            }
        }
        Ok(deleted)
    }
}
