//! Stores alert destinations, alert rules and the alerts that are still open.

use crate::db::Database;
use crate::db::sql::sql;
use ledger::model::{Scope, ScopeKind, TeamId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// All alert destinations and rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredAlertSettings {
    /// The destinations, by name.
    pub destinations: BTreeMap<String, StoredDestination>,
    /// The JSON text of each rule, by name.
    pub rules: BTreeMap<String, String>,
}

/// A receiver of alerts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredDestination {
    /// `slack`, `webhook` or `pagerduty`.
    pub kind: String,
    /// The encrypted URL and keys, or an empty string if they have not been set.
    pub secrets: String,
    /// The wall-clock time at which the secrets were set, in microseconds. Re-encryption does not change it.
    pub version: u64,
}

/// The result of the most recent deliveries to a destination.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeliveryStatus {
    /// The wall-clock time of the last successful delivery, in microseconds.
    pub delivered_at: Option<u64>,
    /// The reason that the last attempt failed, or `None` if it succeeded.
    pub error: Option<String>,
}

impl Database {
    /// Returns all alert destinations and rules.
    pub async fn alert_settings(&self) -> Result<StoredAlertSettings, sqlx::Error> {
        let mut settings = StoredAlertSettings::default();
        // Rules are read first, because a destination is created before the rules that use it.
        for row in self.fetch_all(sql("SELECT name, settings FROM alert_rules")).await? {
            settings.rules.insert(row.text("name")?, row.text("settings")?);
        }
        for row in self.fetch_all(sql("SELECT name, kind, secrets, version FROM alert_destinations")).await? {
            let destination = StoredDestination {
                kind: row.text("kind")?,
                secrets: row.text("secrets")?,
                version: row.unsigned("version")?,
            };
            settings.destinations.insert(row.text("name")?, destination);
        }
        Ok(settings)
    }

    /// Creates or replaces a destination, and clears its last error.
    pub async fn set_alert_destination(&self, name: &str, new: &StoredDestination) -> Result<(), sqlx::Error> {
        let upsert = sql("INSERT INTO alert_destinations (name, kind, secrets, version) VALUES ($1, $2, $3, $4) \
                          ON CONFLICT (name) DO UPDATE SET kind = excluded.kind, secrets = excluded.secrets, \
                          version = excluded.version, last_error = NULL");
        self.run(upsert.bind(name).bind(&*new.kind).bind(&*new.secrets).bind(new.version)).await.map(drop)
    }

    /// Replaces the ciphertext of a destination's secrets, unless it no longer equals `old`.
    pub async fn reencrypt_alert_destination(&self, name: &str, old: &str, new: &str) -> Result<(), sqlx::Error> {
        let update = sql("UPDATE alert_destinations SET secrets = $1 WHERE name = $2 AND secrets = $3");
        self.run(update.bind(new).bind(name).bind(old)).await.map(drop)
    }

    /// Deletes a destination, and returns whether it existed.
    pub async fn remove_alert_destination(&self, name: &str) -> Result<bool, sqlx::Error> {
        Ok(self.run(sql("DELETE FROM alert_destinations WHERE name = $1").bind(name)).await? > 0)
    }

    /// Returns the delivery status of each destination, by name.
    pub async fn alert_delivery_statuses(&self) -> Result<BTreeMap<String, DeliveryStatus>, sqlx::Error> {
        let mut statuses = BTreeMap::new();
        for row in self.fetch_all(sql("SELECT name, delivered_at, last_error FROM alert_destinations")).await? {
            let delivered_at = row.optional_unsigned("delivered_at")?;
            statuses
                .insert(row.text("name")?, DeliveryStatus { delivered_at, error: row.optional_text("last_error")? });
        }
        Ok(statuses)
    }

    /// Records the result of a delivery, unless the destination has changed since `version`.
    pub async fn set_alert_delivery_status(
        &self,
        name: &str,
        version: u64,
        status: &DeliveryStatus,
    ) -> Result<(), sqlx::Error> {
        let update = sql("UPDATE alert_destinations SET delivered_at = coalesce($1, delivered_at), last_error = $2 \
                          WHERE name = $3 AND version = $4");
        self.run(update.bind(status.delivered_at).bind(status.error.as_deref()).bind(name).bind(version))
            .await
            .map(drop)
    }

    /// Creates or replaces a rule. `settings` is its JSON text.
    pub async fn set_alert_rule(&self, name: &str, settings: &str) -> Result<(), sqlx::Error> {
        let upsert = sql("INSERT INTO alert_rules (name, settings) VALUES ($1, $2) \
                          ON CONFLICT (name) DO UPDATE SET settings = excluded.settings");
        self.run(upsert.bind(name).bind(settings)).await.map(drop)
    }

    /// Deletes a rule, and returns whether it existed.
    pub async fn remove_alert_rule(&self, name: &str) -> Result<bool, sqlx::Error> {
        Ok(self.run(sql("DELETE FROM alert_rules WHERE name = $1").bind(name)).await? > 0)
    }

    /// Returns the JSON text that lists the open alerts of `source`.
    pub async fn open_alerts(&self, source: &str) -> Result<Option<String>, sqlx::Error> {
        let query = sql("SELECT alerts FROM open_alerts WHERE source = $1").bind(source);
        self.fetch_optional(query).await?.map(|row| row.text("alerts")).transpose()
    }

    /// Replaces the JSON text that lists the open alerts of `source`.
    pub async fn set_open_alerts(&self, source: &str, alerts: &str) -> Result<(), sqlx::Error> {
        let upsert = sql("INSERT INTO open_alerts (source, alerts) VALUES ($1, $2) \
                          ON CONFLICT (source) DO UPDATE SET alerts = excluded.alerts");
        self.run(upsert.bind(source).bind(alerts)).await.map(drop)
    }

    /// Returns the team of a key, the primary team of a user, or a team itself.
    pub async fn tenant_team(&self, scope: Scope) -> Result<Option<TeamId>, sqlx::Error> {
        let text = match scope.kind {
            ScopeKind::Team => return Ok(Some(TeamId(scope.id))),
            ScopeKind::User => "SELECT team_id FROM users WHERE id = $1",
            ScopeKind::Key => {
                "SELECT coalesce(k.team_id, u.team_id) AS team_id FROM api_keys AS k \
                 LEFT JOIN users AS u ON u.id = k.user_id WHERE k.id = $1"
            }
            _ => return Ok(None),
        };
        self.fetch_optional(sql(text).bind(scope.id)).await?.map_or(Ok(None), |row| row.optional_id("team_id"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn settings_and_statuses_round_trip_on_both_databases() {
        let dir = tempfile::tempdir().unwrap();
        let server = support::PostgresServer::start().unwrap();
        let sqlite = format!("sqlite:{}", dir.path().join("i.db").display());
        for url in [sqlite, server.create_database("alerts").unwrap()] {
            let database = Database::open(&url).await.unwrap();
            database.prepare().await.unwrap();
            let destination = StoredDestination { kind: "slack".to_owned(), secrets: "a".to_owned(), version: 2 };
            database.set_alert_destination("ops", &destination).await.unwrap();
            database.reencrypt_alert_destination("ops", "a", "b").await.unwrap();
            database.reencrypt_alert_destination("ops", "a", "outdated").await.unwrap();
            for text in ["{}", "[]"] {
                database.set_alert_rule("all", text).await.unwrap();
                database.set_open_alerts("models", text).await.unwrap();
            }
            let settings = database.alert_settings().await.unwrap();
            assert_eq!((&*settings.destinations["ops"].secrets, &*settings.rules["all"]), ("b", "[]"));
            assert_eq!(database.open_alerts("models").await.unwrap().as_deref(), Some("[]"));
            let status =
                |delivered_at, error: Option<&str>| DeliveryStatus { delivered_at, error: error.map(Into::into) };
            for (version, new) in
                [(2, status(Some(7), None)), (2, status(None, Some("404"))), (1, status(Some(9), None))]
            {
                database.set_alert_delivery_status("ops", version, &new).await.unwrap();
            }
            assert_eq!(database.alert_delivery_statuses().await.unwrap()["ops"], status(Some(7), Some("404")));
            for kind in [ScopeKind::Key, ScopeKind::User] {
                assert_eq!(database.tenant_team(Scope { kind, id: [1; 16] }).await.unwrap(), None);
            }
            assert!(database.remove_alert_rule("all").await.unwrap());
            assert!(database.remove_alert_destination("ops").await.unwrap());
            assert_eq!(database.alert_settings().await.unwrap(), StoredAlertSettings::default());
        }
    }
}
