//! This node's copy of the alert destinations and rules. The copy is also kept on disk, so that a node that starts
//! while the database is down can send the alert about that outage.

use super::rule::{Event, Rule};
use super::secrets::SecretCipher;
use admin_api::diagnostics::alert_destinations::AlertDestinationType;
use admin_api::diagnostics::alert_rules::AlertRuleSettings;
use engine::observability::webhook::{DestinationClient, PayloadFormat, Webhook};
use gateway_config::encryption;
use jobs::Outcome;
use ledger::model::TeamId;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use store::alerts::{StoredAlertSettings, StoredDestination};
use store::identity::Identity;
use store::setting_copy::{CopyFile, SettingCopy};
use tokio::sync::{OnceCell, watch};

const FILE: &str = "alerts.json";
/// The name of the destination and the rule that represent the webhook in the configuration file. A stored destination
/// or rule cannot have this name.
const CONFIGURED: &str = "quotas.alert_url";

/// A receiver of alerts.
#[derive(Clone, Debug)]
pub(crate) struct Destination {
    /// A number that changes when the secrets are replaced.
    pub(crate) version: u64,
    /// The client, or the reason that this node cannot send to the destination.
    pub(crate) webhook: Result<Webhook, String>,
}

/// The destinations and rules that are in effect, by name.
#[derive(Clone, Debug, Default)]
pub(crate) struct ActiveSettings {
    pub(crate) destinations: BTreeMap<String, Destination>,
    pub(crate) rules: BTreeMap<String, Rule>,
    /// The database rows that these settings were built from.
    stored: StoredAlertSettings,
    /// The number of encryption keys that this node had. A key that arrives later can make more secrets readable.
    key_count: usize,
}

impl ActiveSettings {
    /// Returns the destinations of the alert `body`, which is about `team`.
    pub(crate) fn route(&self, body: &Value, team: Option<TeamId>) -> BTreeSet<String> {
        let rules = self.rules.values().filter(|rule| (rule.team.is_none() || rule.team == team) && rule.matches(body));
        rules.flat_map(|rule| rule.settings.destinations.iter().cloned()).collect()
    }

    /// Returns whether the destinations of the alert `body` depend on its team.
    pub(crate) fn has_team_rule(&self, body: &Value) -> bool {
        self.rules.values().any(|rule| rule.team.is_some() && rule.matches(body))
    }

    pub(crate) fn has_rule(&self, event: Event) -> bool {
        self.rules.values().any(|rule| rule.has_event(event))
    }
}

/// Loads the alert settings, and provides the latest version to the alert jobs.
#[derive(Debug)]
pub(crate) struct SettingsCache {
    identity: Identity,
    cipher: SecretCipher,
    /// The settings from the configuration file.
    configured: ActiveSettings,
    client: OnceCell<DestinationClient>,
    active: SettingCopy<ActiveSettings>,
}

impl SettingsCache {
    /// Starts with the settings on disk and with `webhook`, which is the webhook in the configuration file.
    pub(crate) async fn open(
        identity: Identity,
        cipher: SecretCipher,
        webhook: Option<Webhook>,
        data_dir: &Path,
    ) -> Self {
        let mut configured = ActiveSettings::default();
        if let Some(webhook) = webhook.filter(Webhook::has_alert_url) {
            let events = Event::GENERAL.map(|event| event.name().to_owned()).into();
            let settings =
                AlertRuleSettings { events, destinations: vec![CONFIGURED.to_owned()], ..Default::default() };
            configured.rules.insert(CONFIGURED.to_owned(), Rule { settings, team: None });
            configured.destinations.insert(CONFIGURED.to_owned(), Destination { version: 0, webhook: Ok(webhook) });
        }
        let (active, stored) = SettingCopy::open(CopyFile::Private(data_dir.join(FILE))).await;
        let cache = Self { identity, cipher, configured, client: OnceCell::new(), active };
        cache.active.restore(cache.build(stored).await);
        cache
    }

    pub(crate) fn active(&self) -> Arc<ActiveSettings> {
        self.active.get()
    }

    /// Returns a receiver that is notified when the settings change.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<ActiveSettings>> {
        self.active.subscribe()
    }

    pub(crate) fn cipher(&self) -> &SecretCipher {
        &self.cipher
    }

    /// Reloads the settings from the database.
    pub(crate) async fn refresh(&self) -> Outcome {
        let mut reload = self.active.start_reload().await;
        let stored = self.identity.run_while_up(self.identity.database().alert_settings()).await?;
        if stored != self.active().stored || encryption::key_count() != self.active().key_count {
            reload.publish(self.build(stored).await);
        }
        Ok(reload.save(|active| serde_json::to_vec(&active.stored)).await?)
    }

    /// Encrypts the secrets of all destinations with the current key, so that an earlier key can be removed.
    pub(crate) async fn reencrypt(&self) -> Outcome {
        let database = self.identity.database();
        for (name, stored) in self.identity.run_while_up(database.alert_settings()).await?.destinations {
            let Some(secrets) = self.cipher.decrypt(&name, &stored.secrets) else { continue };
            let new = self.cipher.encrypt(&name, &secrets);
            self.identity.run_while_up(database.reencrypt_alert_destination(&name, &stored.secrets, &new)).await?;
        }
        Ok(())
    }

    async fn build(&self, stored: StoredAlertSettings) -> ActiveSettings {
        let previous = self.active();
        let mut active = ActiveSettings { key_count: encryption::key_count(), ..self.configured.clone() };
        for (name, destination) in &stored.destinations {
            // During a key rotation, another node may have re-encrypted the secrets with a key that this node lacks.
            let known = previous.destinations.get(name).filter(|known| known.version == destination.version);
            let webhook = match known.and_then(|known| known.webhook.clone().ok()) {
                Some(webhook) => Ok(webhook),
                None => self.build_webhook(name, destination).await,
            };
            active.destinations.insert(name.clone(), Destination { version: destination.version, webhook });
        }
        for (name, text) in &stored.rules {
            match Rule::parse(text) {
                Some(rule) => _ = active.rules.insert(name.clone(), rule),
                None => tracing::error!(rule = name, "skipped an alert rule that this release cannot read"),
            }
        }
        ActiveSettings { stored, ..active }
    }

    async fn build_webhook(&self, name: &str, stored: &StoredDestination) -> Result<Webhook, String> {
        let format = match AlertDestinationType::parse(&stored.kind).ok_or("this release does not support its type")? {
            AlertDestinationType::Slack => PayloadFormat::Slack,
            AlertDestinationType::Webhook => PayloadFormat::Json,
            AlertDestinationType::PagerDuty => PayloadFormat::PagerDuty,
        };
        if stored.secrets.is_empty() {
            return Err("its URL or key has not been set".to_owned());
        }
        let secrets = self.cipher.decrypt(name, &stored.secrets);
        let secrets = secrets.ok_or("its URL or key was encrypted with a key that this node does not have")?;
        let client = self.client.get_or_try_init(|| jobs::blocking::run(DestinationClient::new)).await;
        Ok(client.map_err(|error| error.to_string())?.webhook(format, secrets.values))
    }
}
