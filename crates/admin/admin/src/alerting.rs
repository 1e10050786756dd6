//! Routes alerts to destinations and delivers them. The jobs that detect events are in `background/alerts.rs` and
//! `doctor/finding_alerts.rs`, and the admin API is in `alerts.rs`.

mod delivery;
mod dispatcher;
mod open_alerts;
pub(crate) mod rule;
mod secrets;
mod settings;

pub(crate) use dispatcher::{Alert, Dispatcher, alert_id};
pub(crate) use open_alerts::{OpenAlerts, stored_open_alerts};
pub(crate) use rule::{DEFAULT_PERCENTS, Event, Rule, normalize_rule};
pub(crate) use secrets::{SecretCipher, StoredSecrets, start_reencryption};
pub(crate) use settings::{ActiveSettings, SettingsCache};
