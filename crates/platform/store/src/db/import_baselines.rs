//! Stores the settings that were last imported from each other gateway, as the base of the next three-way merge.

use super::database::Database;
use super::sql::sql;

impl Database {
    /// Returns the JSON text of the settings that were last imported from the gateway named `source`.
    pub async fn import_baseline(&self, source: &str) -> Result<Option<String>, sqlx::Error> {
        let query = sql("SELECT settings FROM import_baselines WHERE source = $1").bind(source);
        self.fetch_optional(query).await?.map(|row| row.text("settings")).transpose()
    }

    /// Replaces the settings that were last imported from the gateway named `source`.
    pub async fn set_import_baseline(&self, source: &str, settings: &str) -> Result<(), sqlx::Error> {
        let upsert = sql("INSERT INTO import_baselines (source, settings) VALUES ($1, $2) \
                          ON CONFLICT (source) DO UPDATE SET settings = excluded.settings");
        self.run(upsert.bind(source).bind(settings)).await?;
        Ok(())
    }
}
