//! Tracks the alerts that have been raised and not yet resolved, and the destinations that they were sent to.
//!
//! The leader stores this state in the database. The next leader therefore resolves the open alerts, and resends an
//! alert only to the destinations that may not have received it.

use super::dispatcher::Dispatcher;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use store::identity::Identity;

/// The fields of an alert that are stored. The others can contain the names of users, or change with every evaluation.
const STORED_FIELDS: [&str; 9] = ["id", "dedup_key", "type", "state", "kind", "severity", "since", "rule", "model"];

/// An alert, and its progress at each destination.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct OpenAlert {
    pub(crate) body: Value,
    /// The destinations for which the alert was queued, each with whether it was critical.
    recipients: BTreeMap<String, bool>,
    /// The destinations that had not received the alert when it was stored.
    pub(crate) undelivered: BTreeSet<String>,
}

/// Returns the stored alerts of `source` by key, including those whose resolution is still being delivered.
pub(crate) async fn stored_open_alerts(identity: &Identity, source: &str) -> sqlx::Result<BTreeMap<String, OpenAlert>> {
    let Some(text) = identity.run_while_up(identity.database().open_alerts(source)).await? else {
        return Ok(BTreeMap::new());
    };
    serde_json::from_str(&text).map_err(|error| sqlx::Error::Decode(error.into()))
}

/// The open alerts of one source, by key.
pub(crate) struct OpenAlerts {
    dispatcher: Dispatcher,
    source: &'static str,
    open: BTreeMap<String, OpenAlert>,
    /// The alerts whose resolution is being delivered.
    resolving: BTreeMap<String, OpenAlert>,
    /// The text in the database, or `None` if this node has not taken the stored alerts over.
    saved: Option<String>,
}

impl OpenAlerts {
    pub(crate) fn new(dispatcher: Dispatcher, source: &'static str) -> Self {
        Self { dispatcher, source, open: BTreeMap::new(), resolving: BTreeMap::new(), saved: None }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub(crate) fn keys(&self) -> BTreeSet<String> {
        self.open.keys().cloned().collect()
    }

    /// Returns the latest body of the open alert `key`.
    pub(crate) fn body(&self, key: &str) -> Option<&Value> {
        self.open.get(key).map(|alert| &alert.body)
    }

    /// Opens or updates the alert `key`. Sends it to the `destinations` that have not received it, or that received it
    /// before it became critical. An open alert keeps its `id` and `since`.
    pub(crate) fn raise(&mut self, key: &str, mut body: Value, mut destinations: BTreeSet<String>) {
        if destinations.is_empty() && !self.open.contains_key(key) {
            return;
        }
        self.resolving.remove(key);
        let alert = self.open.entry(key.to_owned()).or_default();
        for field in ["id", "since"] {
            if let Some(value) = alert.body.get(field) {
                body[field] = value.clone();
            }
        }
        let is_critical = body["severity"] == "critical";
        destinations.retain(|destination| {
            let is_outdated = alert.recipients.get(destination).is_none_or(|was_critical| is_critical && !was_critical);
            alert.undelivered.remove(destination) || is_outdated
        });
        alert.recipients.extend(destinations.iter().map(|destination| (destination.clone(), is_critical)));
        self.dispatcher.queues().push(key, &body, &destinations);
        alert.body = body;
    }

    /// Sends the resolution of the alert `key` to all of its recipients. The fields of the object `changes` replace
    /// the alert's fields.
    pub(crate) fn resolve(&mut self, key: &str, changes: Value) {
        let Some(mut alert) = self.open.remove(key) else { return };
        if let (Value::Object(body), Value::Object(changes)) = (&mut alert.body, changes) {
            body.extend(changes);
        }
        alert.body["state"] = "over".into();
        alert.undelivered.clear();
        self.dispatcher.queues().push(key, &alert.body, alert.recipients.keys());
        self.resolving.insert(key.to_owned(), alert);
    }

    /// Continues with the alerts that an earlier leader stored. Does nothing after the first success.
    pub(crate) async fn take_over(&mut self) -> sqlx::Result<()> {
        if self.saved.is_some() {
            return Ok(());
        }
        let stored = stored_open_alerts(self.dispatcher.identity(), self.source).await?;
        self.saved = Some(serde_json::json!(stored).to_string());
        for (key, mut alert) in stored {
            add_summary(&mut alert.body);
            if let Some(raised) = self.open.get_mut(&key) {
                // This node raised the alert again while the database was unavailable.
                alert.recipients.append(&mut raised.recipients);
                raised.recipients = alert.recipients;
            } else if alert.body["state"] == "over" {
                self.dispatcher.queues().push(&key, &alert.body, &std::mem::take(&mut alert.undelivered));
                self.resolving.insert(key, alert);
            } else {
                self.open.insert(key, alert);
            }
        }
        Ok(())
    }

    /// Leaves all alerts to the next leader. A late delivery from this node could reopen or close an incident.
    pub(crate) fn release(&mut self) {
        self.dispatcher.queues().cancel(|key| self.open.contains_key(key) || self.resolving.contains_key(key));
        self.open.clear();
        self.resolving.clear();
        self.saved = None;
    }

    /// Stops tracking the alerts whose resolution has been delivered.
    pub(crate) fn forget_delivered(&mut self) {
        if !self.resolving.is_empty() {
            let undelivered = self.dispatcher.queues().undelivered();
            self.resolving.retain(|key, _| undelivered.contains_key(key));
        }
    }

    /// Stores the alerts for the next leader, if they have changed since [`Self::take_over`] or the last call.
    pub(crate) async fn save(&mut self) -> sqlx::Result<()> {
        self.forget_delivered();
        let Some(saved) = &self.saved else { return Ok(()) };
        let mut queued = self.dispatcher.queues().undelivered();
        let mut stored = BTreeMap::new();
        for (key, alert) in self.open.iter().chain(&self.resolving) {
            let fields = STORED_FIELDS.iter().filter_map(|field| Some((*field, alert.body.get(field)?.clone())));
            let mut undelivered = queued.remove(key).unwrap_or_default();
            undelivered.extend(alert.undelivered.iter().cloned());
            stored.insert(key, OpenAlert { body: fields.collect(), recipients: alert.recipients.clone(), undelivered });
        }
        let text = serde_json::json!(stored).to_string();
        if text != *saved {
            let identity = self.dispatcher.identity();
            identity.run_while_up(identity.database().set_open_alerts(self.source, &text)).await?;
            self.saved = Some(text);
        }
        Ok(())
    }
}

/// Adds a description to a stored alert, for use in its resolution.
fn add_summary(body: &mut Value) {
    let text = |field: &str| body[field].as_str().unwrap_or_default();
    let summary = match body["model"].as_str() {
        Some(model) => format!("The `{}` alert for model \"{model}\" that started at {}.", text("type"), text("since")),
        None => format!("The `{}` issue that started at {}.", text("kind"), text("since")),
    };
    body["what"] = summary.into();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alerting::{SecretCipher, SettingsCache};
    use engine::observability::webhook::DestinationSecrets;
    use serde_json::json;
    use std::time::Duration;
    use store::alerts::StoredDestination;
    use support::WebhookReceiver;

    async fn start_node(dir: &std::path::Path) -> Dispatcher {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let identity = Identity::open(&format!("sqlite:{}", dir.join("i.db").display())).await.unwrap();
        let settings = SettingsCache::open(identity.clone(), SecretCipher::new("admin key"), None, dir).await;
        Dispatcher::start(identity, settings)
    }

    async fn add_destination(node: &Dispatcher, name: &str, statuses: &[u16]) -> WebhookReceiver {
        let hook = WebhookReceiver::start(statuses).await.unwrap();
        let values = DestinationSecrets { url: hook.url().to_owned(), ..Default::default() };
        let secrets =
            node.settings().cipher().encrypt(name, &crate::alerting::StoredSecrets { values, references: None });
        let stored = StoredDestination { kind: "webhook".to_owned(), secrets, version: 1 };
        node.identity().database().set_alert_destination(name, &stored).await.unwrap();
        node.settings().refresh().await.unwrap();
        hook
    }

    /// Waits for `count` requests, and returns the ID and state of each.
    async fn received(hook: &WebhookReceiver, count: usize) -> Vec<String> {
        let calls = tokio::time::timeout(Duration::from_secs(20), hook.wait_calls(count)).await.unwrap();
        let alerts = calls.iter().map(|call| serde_json::from_slice::<Value>(&call.body).unwrap());
        alerts.map(|alert| format!("{} {}", alert["id"], alert["state"].as_str().unwrap())).collect()
    }

    fn finding(id: u8) -> Value {
        json!({ "id": id, "type": "finding", "kind": "x", "state": "began", "since": "noon", "what": "User Ann" })
    }

    #[tokio::test]
    async fn a_new_leader_resends_only_undelivered_alerts_and_resolves_all_of_them() {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(dir.path()).await;
        let healthy = add_destination(&node, "healthy", &[]).await;
        let failing = add_destination(&node, "failing", &[503]).await;
        let both = || BTreeSet::from(["healthy".to_owned(), "failing".to_owned()]);
        let mut first = OpenAlerts::new(node.clone(), "findings");
        first.take_over().await.unwrap();
        first.raise("key", finding(1), both());
        received(&healthy, 1).await;
        received(&failing, 1).await;
        while node.queues().undelivered()["key"].contains("healthy") {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        first.save().await.unwrap();
        first.release();
        let stored = node.identity().database().open_alerts("findings").await.unwrap().unwrap();
        assert!(!stored.contains("Ann"), "{stored}");

        let mut second = OpenAlerts::new(node.clone(), "findings");
        second.take_over().await.unwrap();
        second.raise("key", finding(2), both());
        second.raise("key", finding(3), both());
        second.resolve("key", json!({}));
        assert_eq!(received(&failing, 3).await, ["1 began", "1 began", "1 over"]);
        assert_eq!(received(&healthy, 2).await, ["1 began", "1 over"]);
    }

    #[tokio::test]
    async fn a_rejected_alert_blocks_only_its_own_resolution() {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(dir.path()).await;
        let hook = add_destination(&node, "ops", &[400]).await;
        let mut alerts = OpenAlerts::new(node, "findings");
        alerts.raise("first", finding(1), BTreeSet::from(["ops".to_owned()]));
        alerts.resolve("first", json!({}));
        alerts.raise("second", finding(2), BTreeSet::from(["ops".to_owned()]));
        assert_eq!(received(&hook, 4).await, ["1 began", "2 began", "1 began", "1 over"]);
    }

    #[tokio::test]
    async fn a_node_that_starts_without_its_database_has_its_destinations() {
        let dir = tempfile::tempdir().unwrap();
        let node = start_node(dir.path()).await;
        add_destination(&node, "ops", &[]).await;
        node.identity().database().close().await;
        for (admin_key, is_usable) in [("admin key", true), ("another key", false)] {
            let cipher = SecretCipher::new(admin_key);
            let settings = SettingsCache::open(node.identity().clone(), cipher, None, dir.path()).await;
            assert_eq!(settings.active().destinations["ops"].webhook.is_ok(), is_usable);
        }
    }
}
