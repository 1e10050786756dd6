//! The configuration: these defaults < a file < variables that begin with `MARKETPLACE_`.

use crate::gateways::Gateway;
use anyhow::{Context, bail};
use serde::{Deserialize, Serialize};
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::Path;
use store::config::Secret;
use toml::{Table, Value};

/// The documented file that `tokligence-marketplace config` prints.
pub const DEFAULT_FILE: &str = include_str!("default.toml");

/// The database of a service that names none.
const DEFAULT_DATABASE: &str = "sqlite:data/marketplace/marketplace.db";

const PREFIX: &str = "MARKETPLACE_";

/// Everything the service is configured by.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Where it listens.
    pub listen: SocketAddr,
    /// `postgres://..` or `sqlite:PATH`; empty: [`DEFAULT_DATABASE`].
    pub database_url: Secret,
    /// The key of the admin.
    pub admin_key: Secret,
    /// The seed of the key that signs passes, in hexadecimal digits.
    pub signing_key: Secret,
    /// Whether accounts are made by the admin alone, and endpoints may be anywhere.
    pub private: bool,
    /// The program that takes a mail on its standard input, as `sendmail -t`.
    pub mail_command: String,
    /// Whether on a private service whoever reaches it gets an account.
    pub open_accounts: bool,
    /// What it takes on top of what suppliers ask for.
    pub commission_percent: Commission,
    /// What each pass holds back of its buyer's balance, in dollars.
    pub pass_usd: f64,
    /// How many requests of the marketplace's own each supplier gets in a day.
    pub trials_per_day: u64,
    /// Gateways of the same company, whose keys' tiers and priorities may be read.
    pub gateways: Vec<Gateway>,
    /// The newest version of the gateway, for those who send telemetry.
    pub newest_version: String,
}

/// What the service takes on top of what suppliers ask for: `auto`, or percent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Commission {
    /// Nothing on a private service, five percent on a public one.
    Auto,
    /// So much.
    Percent(u64),
}

impl Serialize for Commission {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Auto => serializer.serialize_str("auto"),
            Self::Percent(percent) => serializer.serialize_u64(*percent),
        }
    }
}

impl<'de> Deserialize<'de> for Commission {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let written = Value::deserialize(deserializer)?;
        let percent = match &written {
            Value::String(word) if word == "auto" => return Ok(Self::Auto),
            Value::String(text) => text.trim().trim_end_matches('%').trim_end().parse().ok(),
            Value::Integer(percent) => u64::try_from(*percent).ok(),
            _ => None,
        };
        let percent = percent.filter(|percent| *percent <= 100);
        percent
            .map(Self::Percent)
            .ok_or_else(|| serde::de::Error::custom("must be auto, or whole percent from 0 to 100"))
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from(([127, 0, 0, 1], 8090)),
            database_url: Secret::default(),
            admin_key: Secret::default(),
            signing_key: Secret::default(),
            private: false,
            mail_command: String::new(),
            open_accounts: false,
            commission_percent: Commission::Auto,
            pass_usd: 1.0,
            trials_per_day: 4,
            gateways: Vec::new(),
            newest_version: String::new(),
        }
    }
}

impl Config {
    /// Reads a file, if there is one, and the environment.
    ///
    /// # Errors
    /// What is wrong, with its layer.
    pub fn load(file: Option<&Path>, environment: impl Iterator<Item = (OsString, OsString)>) -> anyhow::Result<Self> {
        let mut table = Table::new();
        if let Some(path) = file {
            let text = std::fs::read_to_string(path).with_context(|| format!("{} cannot be read", path.display()))?;
            table = text.trim_start_matches('\u{feff}').parse().with_context(|| path.display().to_string())?;
            known(&table).with_context(|| path.display().to_string())?;
        }
        let defaults = Table::try_from(Self::default())?;
        for (name, value) in environment {
            let (Some(name), Some(value)) = (name.to_str(), value.to_str()) else { continue };
            let Some(key) = name.strip_prefix(PREFIX).map(str::to_lowercase) else { continue };
            // Variables that name services, as Kubernetes makes them, are no configuration.
            let Some(default) = defaults.get(&key) else { continue };
            let read = match default {
                Value::String(_) => Some(Value::String(value.to_owned())),
                _ => format!("it = {value}").parse::<Table>().ok().and_then(|mut read| read.remove("it")),
            };
            table.insert(key, read.with_context(|| format!("{name}: `{value}` is not of the right kind"))?);
        }
        let config: Self = table.try_into()?;
        if !(0.000_001..=1_000_000.0).contains(&config.pass_usd) {
            bail!("pass_usd: must be above 0");
        }
        if config.trials_per_day > 86_400 {
            bail!("trials_per_day: must be 86400 at the most, one a second");
        }
        Ok(config)
    }

    pub(crate) fn database_address(&self) -> Result<String, store::config::SecretError> {
        let address = self.database_url.reveal_address()?;
        Ok(if address.is_empty() { DEFAULT_DATABASE.to_owned() } else { address })
    }

    /// Who makes accounts, as gateways are told.
    pub(crate) fn accounts(&self) -> &'static str {
        match (self.private, self.open_accounts) {
            (true, true) => "open",
            (true, false) => "by_admin",
            (false, _) => "by_mail",
        }
    }

    /// What it takes on top of what suppliers ask for, in percent.
    pub(crate) fn commission_percent(&self) -> u64 {
        match self.commission_percent {
            Commission::Percent(percent) => percent,
            Commission::Auto if self.private => 0,
            Commission::Auto => trade::money::COMMISSION_PERCENT,
        }
    }

    /// What each pass holds back, in nano-dollars.
    pub(crate) fn pass_nano_usd(&self) -> u64 {
        (self.pass_usd * 1e9).round() as u64
    }
}

fn known(table: &Table) -> anyhow::Result<()> {
    let defaults = Table::try_from(Config::default())?;
    let Some(key) = table.keys().find(|key| !defaults.contains_key(*key)) else { return Ok(()) };
    let nearest = store::nearest(key, defaults.keys().map(String::as_str));
    let nearest = nearest.map(|near| format!("; the nearest known one is {near}"));
    bail!("{key}: unknown key{}", nearest.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(file: &str, variables: &[(&str, &str)]) -> anyhow::Result<Config> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("m.toml");
        std::fs::write(&path, file).unwrap();
        Config::load(Some(&path), variables.iter().map(|(name, value)| (name.into(), value.into())))
    }

    #[test]
    fn variables_beat_the_file_and_the_file_beats_the_defaults() {
        let config =
            load("private = true\npass_usd = 2.5", &[("MARKETPLACE_PASS_USD", "3"), ("MARKETPLACE_PORT", "tcp://x")]);
        let config = config.unwrap();
        assert_eq!((config.private, config.pass_nano_usd(), config.listen.port()), (true, 3_000_000_000, 8090));
    }

    #[test]
    fn a_slip_is_named_with_what_was_meant() {
        let said = format!("{:#}", load("pas_usd = 1", &[]).unwrap_err());
        assert!(said.ends_with("pas_usd: unknown key; the nearest known one is pass_usd"), "{said}");
        assert!(
            format!("{:#}", load("", &[("MARKETPLACE_PRIVATE", "yes")]).unwrap_err()).contains("MARKETPLACE_PRIVATE")
        );
    }

    #[test]
    fn numbers_out_of_bounds_are_refused_by_name() {
        for slip in ["pass_usd = 0.0", "trials_per_day = 86401"] {
            let said = format!("{:#}", load(slip, &[]).unwrap_err());
            assert!(said.starts_with(slip.split(' ').next().unwrap()), "{said}");
        }
    }

    #[test]
    fn the_documented_file_has_every_key_with_its_default() {
        let documented: Table = DEFAULT_FILE.parse().unwrap();
        assert_eq!(documented, Table::try_from(Config::default()).unwrap());
    }
}
