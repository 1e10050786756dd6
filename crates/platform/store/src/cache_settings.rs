//! Which keys and teams get stored answers, and on which terms. The answers themselves are on the disks of the nodes.

use crate::db::Database;
use crate::db::sql::{Row, sql};
use crate::identity::ModelPatterns;
use crate::written;
use ledger::model::{Scope, ScopeKind};

/// The cache of one key or team.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CacheTerms {
    /// Whose it is.
    pub scope: Scope,
    /// For how long an answer is given again.
    pub ttl_s: u64,
    /// What it costs then, of what it cost the first time.
    pub price_percent: u8,
    /// The models that it is for.
    pub models: ModelPatterns,
    /// When it was turned on or cleared, in microseconds of the wall clock. A part of the name of each answer.
    pub begun_at: u64,
}

impl Database {
    /// Every cache.
    ///
    /// # Errors
    /// When the database does not answer.
    pub async fn caches(&self) -> Result<Vec<CacheTerms>, sqlx::Error> {
        let query = sql(
            "SELECT scope_id, scope_kind, ttl_s, price_percent, models, begun_at FROM answer_caches ORDER BY scope_id",
        );
        self.all(query).await?.iter().map(read).collect()
    }

    /// Sets the terms of one.
    ///
    /// # Errors
    /// When the database does not answer.
    pub async fn set_cache(&self, terms: &CacheTerms) -> Result<(), sqlx::Error> {
        let models = serde_json::json!(terms.models.iter().collect::<Vec<_>>()).to_string();
        let query = sql("INSERT INTO answer_caches (scope_id, scope_kind, ttl_s, price_percent, models, begun_at) \
                         VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT (scope_id) DO UPDATE SET ttl_s = excluded.ttl_s, \
                         price_percent = excluded.price_percent, models = excluded.models, begun_at = excluded.begun_at");
        let query = query.bind(terms.scope.id).bind(written::kind(terms.scope.kind)).bind(terms.ttl_s);
        let mut change = self.begin().await?;
        change.run(query.bind(u64::from(terms.price_percent)).bind(models.as_str()).bind(terms.begun_at)).await?;
        change.commit().await
    }

    /// Turns one off.
    ///
    /// # Errors
    /// When the database does not answer.
    pub async fn remove_cache(&self, scope: Scope) -> Result<(), sqlx::Error> {
        let mut change = self.begin().await?;
        change.run(sql("DELETE FROM answer_caches WHERE scope_id = $1").bind(scope.id)).await?;
        change.commit().await
    }
}

fn read(row: &Row) -> Result<CacheTerms, sqlx::Error> {
    let kind = if row.text("scope_kind")? == written::kind(ScopeKind::Team) { ScopeKind::Team } else { ScopeKind::Key };
    let models: Vec<String> =
        serde_json::from_str(&row.text("models")?).map_err(|cause| sqlx::Error::Decode(cause.into()))?;
    Ok(CacheTerms {
        scope: Scope { kind, id: row.bytes("scope_id")? },
        ttl_s: row.whole("ttl_s")?,
        price_percent: u8::try_from(row.whole("price_percent")?).unwrap_or(100),
        models: ModelPatterns::new(models),
        begun_at: row.whole("begun_at")?,
    })
}
