//! The response cache settings of keys and teams. The cached responses themselves are stored on the nodes' disks.

use crate::db::Database;
use crate::db::sql::{Row, sql};
use crate::format;
use crate::model_patterns::ModelPatterns;
use ledger::model::{Scope, ScopeKind};

/// The response cache settings of one key or team.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantCacheSettings {
    /// The key or team to which the settings apply.
    pub scope: Scope,
    /// The number of seconds for which a response is served from the cache.
    pub ttl_s: u64,
    /// The price of a cache hit, as a percentage of the original cost.
    pub price_percent: u8,
    /// The models whose responses are cached.
    pub models: ModelPatterns,
    /// The wall-clock time at which the cache was enabled or last cleared, in microseconds. It is part of every cache
    /// key, so changing it invalidates all cached responses.
    pub reset_at: u64,
}

impl Database {
    /// Returns the settings of every response cache.
    pub async fn cache_settings(&self) -> Result<Vec<TenantCacheSettings>, sqlx::Error> {
        let query = sql(
            "SELECT scope_id, scope_kind, ttl_s, price_percent, models, begun_at FROM answer_caches ORDER BY scope_id",
        );
        self.fetch_all(query).await?.iter().map(read).collect()
    }

    /// Creates or updates the response cache settings of a key or team.
    pub async fn set_cache_settings(&self, terms: &TenantCacheSettings) -> Result<(), sqlx::Error> {
        let models = serde_json::json!(terms.models.iter().collect::<Vec<_>>()).to_string();
        let query = sql("INSERT INTO answer_caches (scope_id, scope_kind, ttl_s, price_percent, models, begun_at) \
                         VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT (scope_id) DO UPDATE SET ttl_s = excluded.ttl_s, \
                         price_percent = excluded.price_percent, models = excluded.models, begun_at = excluded.begun_at");
        let query = query.bind(terms.scope.id).bind(format::kind(terms.scope.kind)).bind(terms.ttl_s);
        let mut tx = self.begin().await?;
        tx.run(query.bind(u64::from(terms.price_percent)).bind(models.as_str()).bind(terms.reset_at)).await?;
        tx.commit().await
    }

    /// Disables the response cache of a key or team.
    pub async fn remove_cache_settings(&self, scope: Scope) -> Result<(), sqlx::Error> {
        let mut tx = self.begin().await?;
        tx.run(sql("DELETE FROM answer_caches WHERE scope_id = $1").bind(scope.id)).await?;
        tx.commit().await
    }
}

fn read(row: &Row) -> Result<TenantCacheSettings, sqlx::Error> {
    let kind = if row.text("scope_kind")? == format::kind(ScopeKind::Team) { ScopeKind::Team } else { ScopeKind::Key };
    let models: Vec<String> =
        serde_json::from_str(&row.text("models")?).map_err(|cause| sqlx::Error::Decode(cause.into()))?;
    Ok(TenantCacheSettings {
        scope: Scope { kind, id: row.bytes("scope_id")? },
        ttl_s: row.unsigned("ttl_s")?,
        price_percent: u8::try_from(row.unsigned("price_percent")?).unwrap_or(100),
        models: ModelPatterns::new(models),
        reset_at: row.unsigned("begun_at")?,
    })
}
