//! Stores what the planner remembers between plans, as JSON by source.
//!
//! The row of another gateway has the settings that were last imported from it. The other rows have a colon in their
//! name: the owners of entries, the people who were erased, and the rows that each plan replaced.

use super::database::Database;
use super::sql::{decode_error, sql};
use super::transaction::DbTransaction;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// The JSON text of each source, or `None` for a source without a row.
pub type Baselines = BTreeMap<String, Option<String>>;

/// Returns the form in which a row has a name or an email address, so that it contains no personal data.
pub fn name_digest(name: &str) -> String {
    hex::encode(&Sha256::digest(name.trim().to_lowercase())[..16])
}

impl Database {
    /// Returns the JSON text of `source`.
    pub async fn import_baseline(&self, source: &str) -> sqlx::Result<Option<String>> {
        let query = sql("SELECT settings FROM import_baselines WHERE source = $1").bind(source);
        self.fetch_optional(query).await?.map(|row| row.text("settings")).transpose()
    }

    /// Replaces the given rows.
    pub async fn set_baselines(&self, baselines: &Baselines) -> sqlx::Result<()> {
        let mut tx = self.begin().await?;
        replace(&mut tx, baselines).await?;
        tx.commit().await
    }

    /// Returns the rows that `plan` replaced.
    pub async fn baselines_before(&self, plan: u64) -> sqlx::Result<Baselines> {
        parse(self.import_baseline(&plan_source(plan)).await?)
    }

    /// Returns the [`name_digest`] of each name and email address that an erased user has had.
    pub async fn erased_names(&self) -> sqlx::Result<HashSet<String>> {
        let query = sql("SELECT substr(source, 8) AS digest FROM import_baselines WHERE source LIKE 'erased:%'");
        self.fetch_all(query).await?.iter().map(|row| row.text("digest")).collect()
    }
}

/// Keeps plans from creating an erased user again.
pub async fn record_erasure(tx: &mut DbTransaction, names: &BTreeSet<String>) -> sqlx::Result<()> {
    let rows = names.iter().map(|name| (format!("erased:{}", name_digest(name)), Some("{}".to_owned())));
    replace(tx, &rows.collect()).await.map(drop)
}

/// Replaces the given rows, and keeps the earlier ones for undoing `plan`.
pub(super) async fn replace_for_plan(tx: &mut DbTransaction, plan: u64, baselines: &Baselines) -> sqlx::Result<()> {
    let earlier = replace(tx, baselines).await?;
    let text = (!earlier.is_empty()).then(|| serde_json::json!(earlier).to_string());
    replace(tx, &[(plan_source(plan), text)].into()).await.map(drop)
}

/// Restores the rows that `plan` replaced.
pub(super) async fn undo_plan(tx: &mut DbTransaction, plan: u64) -> sqlx::Result<()> {
    let text = replace(tx, &[(plan_source(plan), None)].into()).await?.into_values().next().flatten();
    replace(tx, &parse(text)?).await.map(drop)
}

/// Deletes the rows that were kept for `plan` and all earlier plans.
pub(super) async fn forget_plans(tx: &mut DbTransaction, plan: u64) -> sqlx::Result<()> {
    let delete = sql("DELETE FROM import_baselines WHERE source LIKE 'plan:%' AND source <= $1");
    tx.run(delete.bind(plan_source(plan).as_str())).await.map(drop)
}

/// The fixed width makes the rows sort by plan.
fn plan_source(plan: u64) -> String {
    format!("plan:{plan:020}")
}

fn parse(text: Option<String>) -> sqlx::Result<Baselines> {
    serde_json::from_str(text.as_deref().unwrap_or("{}")).map_err(|_| decode_error("settings", "is not valid JSON"))
}

/// Returns the earlier text of each row that changes.
async fn replace(tx: &mut DbTransaction, baselines: &Baselines) -> sqlx::Result<Baselines> {
    let mut earlier = Baselines::new();
    for (source, text) in baselines {
        let delete = sql("DELETE FROM import_baselines WHERE source = $1 RETURNING settings").bind(source.as_str());
        let old = tx.fetch_optional(delete).await?.map(|row| row.text("settings")).transpose()?;
        if let Some(text) = text {
            let insert = sql("INSERT INTO import_baselines (source, settings) VALUES ($1, $2) \
                              ON CONFLICT (source) DO UPDATE SET settings = excluded.settings");
            tx.run(insert.bind(source.as_str()).bind(text.as_str())).await?;
        }
        earlier.extend((old != *text).then(|| (source.clone(), old)));
    }
    Ok(earlier)
}
