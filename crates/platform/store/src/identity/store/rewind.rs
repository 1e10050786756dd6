//! The queries that show whether the database has gone back in time, and the transaction that repairs it.
//!
//! A restore or a failover to a lagging replica rewinds the database, but not the ledger. The ledger would then ignore
//! new limits, because their versions are lower than its own.

use super::outbox::{self, parse_kind};
use super::{PAGE_SIZE, commit, rows, scim};
use crate::audit::{self, Actor, Target};
use crate::db::DbTransaction;
use crate::db::sql::{Row, dynamic_sql, sql, sql_with_list};
use crate::error::StoreError;
use crate::format;
use crate::identity::Identity;
use base::clock::cluster_wall_us;
use ledger::model::{AuditRef, Scope, ScopeKind};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;

const ACTION: &str = "database.rewind";
/// The maximum number of tenants that each list in the audit event contains.
const LISTED_MAX: usize = 500;

/// The query for the [`TenantState`] of each kind of tenant.
const STATES: [(ScopeKind, &str); 3] = [
    (
        ScopeKind::Key,
        "SELECT k.id, m.version, k.suspended_at, k.admin_settings, k.revoked_at AS deleted_at FROM api_keys AS k \
         JOIN token_metadata AS m ON m.token_hash = k.key_hash WHERE k.id IN ({})",
    ),
    (
        ScopeKind::User,
        "SELECT id, version, suspended_at, admin_settings, disabled_at AS deleted_at FROM users WHERE id IN ({})",
    ),
    (
        ScopeKind::Team,
        "SELECT id, version, suspended_at, CAST(NULL AS TEXT) AS admin_settings, disabled_at AS deleted_at FROM teams \
         WHERE id IN ({})",
    ),
];

/// The end of the audit log, compared with an event that the cluster has seen.
#[derive(Clone, Copy, Debug)]
pub struct AuditPosition {
    /// The newest event.
    pub newest: AuditRef,
    /// The event that the cluster has seen, or else the newest earlier event that the database still has.
    pub shared: AuditRef,
}

/// The fields of a key, user or team that the ledger tracks too.
#[derive(Clone, Copy, Debug)]
pub struct TenantState {
    /// The number that each change increases.
    pub version: u64,
    /// The encoding of who suspended the tenant, or `None` if it has no suspension of its own.
    pub suspension: Option<u32>,
    /// Whether the tenant has been revoked or deleted.
    pub is_deleted: bool,
}

/// A list of keys, users and teams in an audit event. It has IDs only, so that no name outlives a user's erasure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantList {
    /// The number of tenants.
    pub count: usize,
    /// The first tenants, e.g. `key:ID`.
    first: Vec<String>,
}

impl TenantList {
    /// Returns the first tenants of the list.
    pub fn scopes(&self) -> impl Iterator<Item = Scope> {
        self.first.iter().filter_map(|text| {
            let (kind, id) = text.split_once(':')?;
            Some(Scope { kind: parse_kind(kind).ok()?, id: format::parse_id(id)? })
        })
    }

    /// Adds a tenant to the list.
    pub fn push(&mut self, scope: Scope) {
        self.count += 1;
        self.first.extend((self.count <= LISTED_MAX).then(|| format::scope(scope)));
    }
}

/// What the database lost when it went back in time. This is the detail of the audit event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostChanges {
    /// The time of the last change that survived, or `None` if the audit log has none.
    pub after: Option<String>,
    /// The time of the last change that was lost.
    pub until: String,
    /// The tenants that have earlier settings again.
    pub reverted: TenantList,
    /// The tenants that have limits or usage in the ledger, and no longer exist.
    pub missing: TenantList,
    /// The tenants that were suspended again.
    pub suspended: TenantList,
    /// The tenants that were revoked or deleted again.
    pub deleted: TenantList,
}

/// The changes that bring the database ahead of the ledger again.
#[derive(Clone, Debug, Default)]
pub struct Repair {
    /// The highest version that the ledger has seen.
    pub version_max: u64,
    /// The tenants whose limits must be copied to the ledger, each with the sources of a suspension that it has lost.
    pub outdated: BTreeMap<Scope, Option<u32>>,
    /// Whether all other tenants get a higher version too. The limits of sessions and of models take their versions
    /// from tenants that the ledger might not list.
    pub raises_all: bool,
    /// The loss to record in the audit log.
    pub loss: Option<LostChanges>,
}

impl Identity {
    /// Compares the audit log with the event `seen`, and returns its position.
    pub async fn audit_position(&self, seen: AuditRef) -> Result<AuditPosition, StoreError> {
        // An event that reuses the ID of a lost event has a later time.
        let query = sql(
            "SELECT * FROM (SELECT 'newest' AS part, id, at FROM audit_events ORDER BY id DESC LIMIT 1) AS newest \
             UNION ALL SELECT * FROM \
             (SELECT 'shared', id, at FROM audit_events WHERE id <= $1 AND at <= $2 ORDER BY id DESC LIMIT 1) AS shared",
        );
        let query = query.bind(seen.id).bind(seen.at_us);
        let mut position = AuditPosition { newest: AuditRef::default(), shared: AuditRef::default() };
        for row in self.read(self.store().fetch_all(query)).await? {
            let is_newest = row.text("part")? == "newest";
            *(if is_newest { &mut position.newest } else { &mut position.shared }) = read_event(&row)?;
        }
        Ok(position)
    }

    /// Returns whether the database has any key, user or team, and no restore is still loading them.
    pub async fn is_populated(&self) -> Result<bool, StoreError> {
        // A dump creates the primary key of a table after it has loaded the table's rows.
        let is_loaded = "(SELECT count(*) FROM pg_index WHERE indisprimary AND indrelid = ANY (CAST(ARRAY['api_keys', \
             'token_metadata', 'users', 'teams', 'scim_resources', 'outbox', 'audit_events'] AS regclass[]))) = 7 AND";
        let query = dynamic_sql(format!(
            "SELECT 1 AS one WHERE {} (EXISTS (SELECT 1 FROM api_keys) OR EXISTS (SELECT 1 FROM users) \
             OR EXISTS (SELECT 1 FROM teams))",
            if self.database().is_postgres() { is_loaded } else { "" }
        ));
        Ok(!self.read(self.store().fetch_all(query)).await?.is_empty())
    }

    /// Returns the state of each of these keys, users and teams that exists.
    pub async fn tenant_states(&self, scopes: &[Scope]) -> Result<BTreeMap<Scope, TenantState>, StoreError> {
        let mut states = BTreeMap::new();
        for (kind, text) in STATES {
            let ids: Vec<_> = scopes.iter().filter(|scope| scope.kind == kind).map(|scope| scope.id).collect();
            for ids in ids.chunks(PAGE_SIZE as usize) {
                for row in self.read(self.store().fetch_all(sql_with_list(text, ids.iter().copied()))).await? {
                    states.insert(Scope { kind, id: row.bytes("id")? }, read_state(&row)?);
                }
            }
        }
        Ok(states)
    }

    /// Returns the keys, users and teams that have a suspension of their own.
    pub async fn suspended_tenants(&self) -> Result<Vec<Scope>, StoreError> {
        let query =
            sql("SELECT 'key' AS kind, id FROM api_keys WHERE suspended_at IS NOT NULL AND revoked_at IS NULL \
             UNION ALL SELECT 'user', id FROM users WHERE suspended_at IS NOT NULL AND disabled_at IS NULL \
             UNION ALL SELECT 'team', id FROM teams WHERE suspended_at IS NOT NULL AND disabled_at IS NULL");
        let rows = self.read(self.store().fetch_all(query)).await?;
        rows.iter().map(|row| Ok(Scope { kind: parse_kind(&row.text("kind")?)?, id: row.bytes("id")? })).collect()
    }

    /// Applies `repair` atomically, and returns the audit event of its loss if it has one.
    pub async fn repair_rewind(&self, repair: &Repair) -> Result<Option<AuditRef>, StoreError> {
        self.write(async {
            let mut tx = self.store().begin().await?;
            raise_versions(&mut tx, repair).await?;
            for (&scope, &sources) in &repair.outdated {
                if let Some(sources) = sources {
                    suspend(&mut tx, scope, sources).await?;
                }
                outbox::increment_version(&mut tx, scope).await?;
            }
            let mut event = None;
            if let Some(loss) = &repair.loss {
                let target = Target { kind: "database", id: "", name: "" };
                audit::record_event(&mut tx, &Actor::node(), ACTION, target, &json!(loss)).await?;
                let query = sql("SELECT id, at FROM audit_events WHERE action = $1 ORDER BY id DESC LIMIT 1");
                event = tx.fetch_optional(query.bind(ACTION)).await?.as_ref().map(read_event).transpose()?;
            }
            commit(tx).await.map(|()| event)
        })
        .await
    }

    /// Returns the audit event that records the loss of the changes up to the time `until`, if there is one.
    pub async fn rewind_event(&self, until: &str) -> Result<Option<AuditRef>, StoreError> {
        let query = sql("SELECT id, at FROM audit_events WHERE action = $1 AND detail LIKE $2 ORDER BY id LIMIT 1");
        let query = query.bind(ACTION).bind(format!("%\"until\":\"{until}\"%").as_str());
        self.read(self.store().fetch_all(query)).await?.first().map(read_event).transpose()
    }

    /// Returns the loss that `event` records, unless the database no longer has that event.
    pub async fn lost_changes(&self, event: AuditRef) -> Result<Option<LostChanges>, StoreError> {
        let query = sql("SELECT detail FROM audit_events WHERE id = $1 AND action = $2").bind(event.id).bind(ACTION);
        let rows = self.read(self.store().fetch_all(query)).await?;
        let Some(detail) = rows.first().map(|row| row.text("detail")).transpose()? else { return Ok(None) };
        serde_json::from_str(&detail).map_err(|_| StoreError::Corrupt("audit_events.detail".to_owned()))
    }
}

fn read_event(row: &Row) -> Result<AuditRef, StoreError> {
    Ok(AuditRef { id: row.unsigned("id")?, at_us: row.unsigned("at")? })
}

fn read_state(row: &Row) -> Result<TenantState, StoreError> {
    let sources = rows::admin_settings(row)?.suspension_sources();
    Ok(TenantState {
        version: row.unsigned("version")?,
        suspension: row.optional_unsigned("suspended_at")?.map(|_| sources),
        is_deleted: row.optional_unsigned("deleted_at")?.is_some(),
    })
}

/// Raises versions above the highest version in the ledger.
async fn raise_versions(tx: &mut DbTransaction, repair: &Repair) -> Result<(), StoreError> {
    for (kind, table, is_tenant) in [
        (ScopeKind::User, "users", "id = $2"),
        (ScopeKind::Team, "teams", "id = $2"),
        (ScopeKind::Key, "token_metadata", "token_hash = (SELECT key_hash FROM api_keys WHERE id = $2)"),
    ] {
        let raise = format!("UPDATE {table} SET version = $1 WHERE version < $1");
        if repair.raises_all {
            tx.run(dynamic_sql(raise).bind(repair.version_max + 1)).await?;
            continue;
        }
        for scope in repair.outdated.keys().filter(|scope| scope.kind == kind) {
            tx.run(dynamic_sql(format!("{raise} AND {is_tenant}")).bind(repair.version_max + 1).bind(scope.id)).await?;
        }
    }
    Ok(())
}

/// Restores a suspension together with its `sources`, so that only those who could lift it before can lift it now.
async fn suspend(tx: &mut DbTransaction, scope: Scope, sources: u32) -> Result<(), StoreError> {
    let table = match scope.kind {
        ScopeKind::Team => "teams",
        ScopeKind::User => "users",
        ScopeKind::Key | ScopeKind::Session => "api_keys",
    };
    let update = format!("UPDATE {table} SET suspended_at = coalesce(suspended_at, $2) WHERE id = $1 RETURNING *");
    let row = tx.fetch_optional(dynamic_sql(update).bind(scope.id).bind(cluster_wall_us())).await?;
    let Some(row) = row.filter(|_| scope.kind != ScopeKind::Team) else { return Ok(()) };
    let mut settings = rows::admin_settings(&row)?;
    if settings.set_suspension_sources(sources) {
        scim::mark_inactive(tx, scope.id).await?;
    }
    let update = dynamic_sql(format!("UPDATE {table} SET admin_settings = $2 WHERE id = $1"));
    tx.run(update.bind(scope.id).bind(settings.encode().as_str())).await?;
    Ok(())
}
