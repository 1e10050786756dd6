//! Loads keys together with their owners. One statement returns a row for each key, user and team, so a lookup takes one
//! round trip and sees one state of the database. The rows are combined by [`tenants::resolve`].

use super::rows::{self, LIMIT_COLUMNS};
use super::{Store, key_rows};
use crate::db::DbTransaction;
use crate::db::sql::{Query, Row, Value, dynamic_sql, sql_with_list};
use crate::error::StoreError;
use crate::identity::secret::KeyHash;
use base::clock::wall_us;
use ledger::model::ScopeKind;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, LazyLock};
use tenants::admin_settings::AdminSettings;
use tenants::key::{KeySettings, StoredKey};
use tenants::policy::Policy;
use tenants::resolve::{Key, Owners, resolve};

const COMMON_COLUMNS: &str = "name, created_at, tag, profile, suspended_at, model_quotas, origin, origin_said";

/// The list of all columns. A column that several tables have comes from the one table that matches the row.
static COLUMNS: LazyLock<String> = LazyLock::new(|| {
    let settings = key_rows::columns(&KeySettings::named(""), &AdminSettings::default());
    let settings: Vec<&str> = settings.iter().map(|(name, _)| *name).collect();
    let settings = settings.join(", ");
    let key = "key_hash, key_prefix, previous_hash, previous_until, revoked_at";
    let metadata = "version, updated_at, tier, priority, priority_ceiling";
    let owner = "version, updated_at, disabled_at";
    let user = "email, role, team_id, signed_in_until, sign_in, email_set_by, admin_settings";
    let team = "member_profile, member_models, member_priority, member_keys, regions, allowed_ips";
    let mut sources: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (table, lists) in [
        ("k", &[COMMON_COLUMNS, key, &settings][..]),
        ("m", &[metadata, &LIMIT_COLUMNS]),
        ("u", &[COMMON_COLUMNS, owner, user]),
        ("t", &[COMMON_COLUMNS, owner, team]),
        ("tl", &[&LIMIT_COLUMNS]),
    ] {
        for name in lists.iter().flat_map(|list| list.split(", ")) {
            sources.entry(name).or_default().push(format!("{table}.{name}"));
        }
    }
    let columns = sources.into_iter().map(|(name, mut sources)| {
        sources.dedup();
        format!("coalesce({}, NULL) AS {name}", sources.join(", "))
    });
    columns.collect::<Vec<_>>().join(", ")
});

/// Returns the text of a query for the keys that `selection` finds, which is a condition on `api_keys AS k`.
fn text(selection: &str) -> String {
    let profile = rows::profile_columns("coalesce(k.profile, u.profile, t.profile)");
    format!(
        "SELECT w.kind, w.id, {}, {profile}, {}, {}, \
         (SELECT limits FROM limit_profiles WHERE name = k.people_profile) AS people_limits, \
         (SELECT count(*) FROM more_teams WHERE user_id = k.user_id AND team_id = k.team_id) AS memberships \
         FROM (WITH picked AS (SELECT id, user_id, team_id FROM api_keys AS k WHERE {selection}), \
         own AS (SELECT team_id FROM picked UNION SELECT (SELECT team_id FROM users WHERE id = picked.user_id) FROM picked) \
         SELECT 'key' AS kind, id FROM picked UNION SELECT 'user', user_id FROM picked UNION SELECT 'team', team_id FROM own \
         UNION SELECT 'team', ancestor_id FROM team_ancestors WHERE team_id IN (SELECT team_id FROM own) AND ended_at IS NULL) AS w \
         LEFT JOIN api_keys AS k ON w.kind = 'key' AND k.id = w.id \
         LEFT JOIN token_metadata AS m ON m.token_hash = k.key_hash \
         LEFT JOIN users AS u ON w.kind = 'user' AND u.id = w.id \
         LEFT JOIN teams AS t ON w.kind = 'team' AND t.id = w.id \
         LEFT JOIN tenant_limits AS tl ON tl.scope_kind = w.kind AND tl.scope_id = w.id \
         WHERE coalesce(m.version, u.version, t.version) IS NOT NULL",
        *COLUMNS,
        rows::TEAM_NAME_COLUMN,
        rows::PARENT_COLUMNS,
    )
}

/// Returns a query for the keys that match a condition on `api_keys AS k`. The condition must be built from constants
/// only. Its `ORDER BY` decides which keys a `LIMIT` keeps, but the rows are not ordered.
pub(super) fn keys_where(condition: &str) -> Query {
    dynamic_sql(text(condition))
}

/// Like [`keys_where`], for a condition in which `{}` stands for the list of `values`.
pub(super) fn keys_in(condition: &str, values: impl IntoIterator<Item = impl Into<Value>>) -> Query {
    sql_with_list(text(condition), values)
}

/// A key with its owners and the hashes of its secrets.
pub(super) struct KeyRow {
    pub(super) stored: StoredKey,
    pub(super) owners: Owners,
    pub(super) hash: KeyHash,
    /// The hash of the secret from before the latest rotation.
    pub(super) previous_hash: Option<KeyHash>,
}

impl KeyRow {
    pub(super) fn into_key(self) -> Key {
        Key::new(self.stored, self.owners, wall_us())
    }

    pub(super) fn hashes(&self) -> Vec<KeyHash> {
        [self.hash].into_iter().chain(self.previous_hash).collect()
    }

    /// Returns the policy for one of the key's secrets, which stops working at `ends_at` if that is set.
    pub(super) fn policy(&self, ends_at: Option<u64>) -> Policy {
        let policy = resolve(&self.stored, &self.owners);
        Policy { expires_at: policy.expires_at.into_iter().chain(ends_at).min(), ..policy }
    }
}

/// Decodes the result of a query from this module. Each key has its own result, so that one unreadable row does not fail
/// the lookup of other keys.
pub(super) fn read_each(rows: &[Row]) -> Result<Vec<Result<KeyRow, StoreError>>, StoreError> {
    let mut keys = Vec::new();
    let mut owners = HashMap::new();
    for row in rows {
        let kind = match row.text("kind")?.as_str() {
            "user" => ScopeKind::User,
            "team" => ScopeKind::Team,
            _ => {
                keys.push(row);
                continue;
            }
        };
        // A key whose owner is missing is rejected.
        match rows::read_owner(kind, row) {
            Ok(owner) => _ = owners.insert(owner.scope, Arc::new(owner)),
            Err(error) => tracing::error!(%error, "failed to load the user or team of an API key"),
        }
    }
    let read = |row: &Row| {
        let stored = key_rows::read(row)?;
        Ok(KeyRow {
            owners: Owners::find(&stored, |scope| owners.get(&scope).cloned()),
            stored,
            hash: KeyHash(row.bytes("key_hash")?),
            previous_hash: row.optional_bytes("previous_hash")?.map(KeyHash),
        })
    };
    Ok(keys.into_iter().map(read).collect())
}

/// Returns the keys that `query` finds in `tx`.
pub(super) async fn fetch(tx: &mut DbTransaction, query: Query) -> Result<Vec<KeyRow>, StoreError> {
    read_each(&tx.fetch_all(query).await?)?.into_iter().collect()
}

impl Store {
    /// Returns the keys that `query` finds, in creation order.
    pub(super) async fn key_rows(&self, query: Query) -> Result<Vec<KeyRow>, StoreError> {
        let mut keys: Vec<KeyRow> = read_each(&self.fetch_all(query).await?)?.into_iter().collect::<Result<_, _>>()?;
        keys.sort_unstable_by_key(|key| (key.stored.created_at, key.stored.id));
        Ok(keys)
    }

    /// Like [`Self::key_rows`], with the effective rules of each key.
    pub(super) async fn keys(&self, query: Query) -> Result<Vec<Key>, StoreError> {
        Ok(self.key_rows(query).await?.into_iter().map(KeyRow::into_key).collect())
    }
}
