//! SQL storage for the updates of the provider catalog. Each version holds its differences from the built-in catalog.

use crate::audit::{self, Actor, Target};
use crate::db::sql::{Row, sql};
use crate::error::StoreError;
use crate::identity::Identity;
use crate::identity::store::commit;
use base::clock::DAY_US;
use gateway_config::catalog::{Catalog, day_of};
use ledger::model::KeyId;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::sync::Arc;

/// The number of versions that are kept for rollbacks.
const VERSIONS_MAX: u64 = 20;
/// The maximum size of one version, in bytes. It is several times the size of the whole built-in catalog.
const BODY_BYTES_MAX: usize = 4 << 20;

/// One version of the catalog. The default value, version 0, is the built-in catalog.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogVersion {
    /// The version number, which each change increments.
    pub number: u64,
    /// The time of the change, in microseconds since the Unix epoch.
    pub created_at: u64,
    /// A description of the change.
    pub summary: String,
    /// The lines that differ from the built-in catalog.
    pub body: String,
}

/// A key's recent use of one target.
#[derive(Clone, Debug)]
pub struct ModelUse {
    /// The model name in the usage records.
    pub model: String,
    /// The target's name.
    pub target: String,
    /// The key.
    pub key: KeyId,
}

impl CatalogVersion {
    /// Returns the catalog that is in effect while this is the latest version. A release with newer data supersedes it.
    pub fn catalog(&self) -> Arc<Catalog> {
        let built_in = Catalog::built_in();
        let is_superseded = day_of(self.created_at).to_string() < built_in.date;
        if is_superseded { built_in } else { Arc::new(built_in.with_text(&self.body)) }
    }

    fn read(row: &Row) -> Result<Self, StoreError> {
        Ok(Self {
            number: row.unsigned("version")?,
            created_at: row.unsigned("created_at")?,
            summary: row.text("summary")?,
            body: row.text("body")?,
        })
    }
}

impl Identity {
    /// Returns the stored versions of the catalog without their bodies, newest first.
    pub async fn catalog_history(&self) -> Result<Vec<CatalogVersion>, StoreError> {
        let query = sql("SELECT version, created_at, summary, '' AS body FROM catalog_versions ORDER BY version DESC");
        self.read(self.store().fetch_all(query)).await?.iter().map(CatalogVersion::read).collect()
    }

    /// Returns one version of the catalog.
    pub async fn catalog_version(&self, number: u64) -> Result<CatalogVersion, StoreError> {
        if number == 0 {
            return Ok(CatalogVersion::default());
        }
        let query = sql("SELECT * FROM catalog_versions WHERE version = $1").bind(number);
        let rows = self.read(self.store().fetch_all(query)).await?;
        let problem = "That catalog version is not stored. Run `gateway catalog history` to list the versions.";
        CatalogVersion::read(rows.first().ok_or_else(|| StoreError::invalid("version", problem))?)
    }

    /// Stores a new version of the catalog, and audits it as `action`.
    ///
    /// # Errors
    /// Returns [`StoreError::Stale`] if another change has taken the version's number.
    pub async fn add_catalog_version(
        &self,
        new: &CatalogVersion,
        action: &'static str,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        if new.body.len() > BODY_BYTES_MAX {
            let problem = "The update would change more than 4 MiB of the catalog. Check its source files.";
            return Err(StoreError::invalid("files", problem));
        }
        let insert = sql("INSERT INTO catalog_versions VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING");
        let insert = insert.bind(new.number).bind(new.created_at).bind(new.summary.as_str()).bind(new.body.as_str());
        let prune =
            sql("DELETE FROM catalog_versions WHERE version <= $1").bind(new.number.saturating_sub(VERSIONS_MAX));
        let write = async {
            let mut tx = self.store().begin().await?;
            if tx.run(insert).await? == 0 {
                return Err(StoreError::Stale { now: new.number });
            }
            tx.run(prune).await?;
            // The event also makes the other nodes reload the catalog.
            let detail = json!({ "version": new.number, "summary": new.summary });
            audit::record_event(&mut tx, actor, action, Target { kind: "catalog", id: "", name: "" }, &detail).await?;
            commit(tx).await
        };
        self.write(write).await
    }

    /// Returns the models and targets that each active key has used in the last `days` days, most recent first.
    pub async fn recent_model_use(&self, days: u64) -> Result<Vec<ModelUse>, StoreError> {
        let query =
            sql("SELECT g.model, g.provider, g.key_id FROM usage_groups AS g JOIN api_keys AS k ON k.id = g.key_id \
             WHERE g.last_day >= $1 AND k.revoked_at IS NULL GROUP BY g.model, g.provider, g.key_id \
             ORDER BY max(g.last_day) DESC LIMIT 100000");
        let query = query.bind((base::clock::wall_us() / DAY_US).saturating_sub(days));
        let read = |row: &Row| {
            Ok(ModelUse { model: row.text("model")?, target: row.text("provider")?, key: row.id("key_id")? })
        };
        self.read(self.store().fetch_all(query)).await?.iter().map(read).collect()
    }
}
