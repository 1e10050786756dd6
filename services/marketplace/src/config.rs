//! Loads the configuration. A file overrides the defaults, and `MARKETPLACE_*` environment variables override the file.

use crate::gateways::Gateway;
use anyhow::{Context, bail};
use gateway_config::Secret;
use serde::{Deserialize, Serialize};
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::Path;
use toml::{Table, Value};

/// The default configuration file, with a comment for every key. `tokligence-marketplace config` prints it.
pub const DEFAULT_FILE: &str = include_str!("default.toml");

/// The database that is used if none is configured.
const DEFAULT_DATABASE: &str = "sqlite:data/marketplace/marketplace.db";

const PREFIX: &str = "MARKETPLACE_";

/// The configuration of the marketplace service.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The address on which the service listens.
    pub listen: SocketAddr,
    /// The database URL, as `postgres://..` or `sqlite:PATH`. An empty value selects [`DEFAULT_DATABASE`].
    pub database_url: Secret,
    /// The API key that authenticates the marketplace's administrator.
    pub admin_key: Secret,
    /// The hexadecimal seed of the marketplace's signing key. This key signs passes, which are the tokens that
    /// authorize a buyer to call a supplier.
    pub signing_key: Secret,
    /// Whether the marketplace is private, e.g. internal to one company. On a private marketplace, only the admin can
    /// create accounts by default, and suppliers' endpoints do not have to use HTTPS or be in their verified domain.
    pub private: bool,
    /// The command that sends an email from its standard input, e.g. `sendmail -t`.
    pub mail_command: String,
    /// Whether anyone who can reach the marketplace can create an account without verification. This setting applies
    /// only to a private marketplace.
    pub open_accounts: bool,
    /// The commission that is added to suppliers' prices.
    pub commission_percent: Commission,
    /// The amount, in USD, that is reserved from a buyer's balance for each pass. A pass is a signed token that lets
    /// the buyer spend up to that amount at one supplier.
    pub pass_usd: f64,
    /// The average number of trial requests that the marketplace sends to each offer per day, to check that the
    /// supplier responds correctly. 0 disables trials.
    pub trials_per_day: u64,
    /// The gateways that are run by the same company as the marketplace. For an account with such a gateway, `GET
    /// /users/{id}/keys` fetches the gateway's API keys and lists them with their tier and priority.
    pub gateways: Vec<Gateway>,
    /// The latest gateway version. The marketplace returns it to gateways that send telemetry, so that they can compare
    /// it with their own.
    pub newest_version: String,
}

/// The commission that is added to suppliers' prices, which is either `auto` or a percentage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Commission {
    /// The commission depends on the marketplace type: 0% if it is private, and 5% if it is public.
    Auto,
    /// A fixed percentage.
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
            .ok_or_else(|| serde::de::Error::custom("must be \"auto\" or a whole percentage from 0 to 100"))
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
    /// Loads the configuration from an optional file and the environment.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or a setting is invalid. The error identifies the file, variable or
    /// key.
    pub fn load(file: Option<&Path>, environment: impl Iterator<Item = (OsString, OsString)>) -> anyhow::Result<Self> {
        let mut table = Table::new();
        if let Some(path) = file {
            let text = base::text_file::read(path).with_context(|| format!("failed to read {}", path.display()))?;
            table = text.parse().with_context(|| path.display().to_string())?;
            check_known_keys(&table).with_context(|| path.display().to_string())?;
        }
        let defaults = Table::try_from(Self::default())?;
        for (name, value) in environment {
            let (Some(name), Some(value)) = (name.to_str(), value.to_str()) else { continue };
            let Some(key) = name.strip_prefix(PREFIX).map(str::to_lowercase) else { continue };
            // Ignore unknown variables, such as those that Kubernetes creates for services.
            let Some(default) = defaults.get(&key) else { continue };
            let read = match default {
                Value::String(_) => Some(Value::String(value.to_owned())),
                _ => format!("it = {value}").parse::<Table>().ok().and_then(|mut read| read.remove("it")),
            };
            table.insert(key, read.with_context(|| format!("{name}: `{value}` has the wrong type for this setting"))?);
        }
        let config: Self = table.try_into()?;
        if !(0.000_001..=1_000_000.0).contains(&config.pass_usd) {
            bail!("pass_usd: must be between 0.000001 and 1000000");
        }
        if config.trials_per_day > 86_400 {
            bail!("trials_per_day: must be at most 86400 (one per second)");
        }
        Ok(config)
    }

    pub(crate) fn database_address(&self) -> Result<String, gateway_config::SecretError> {
        let address = self.database_url.reveal_address()?;
        Ok(if address.is_empty() { DEFAULT_DATABASE.to_owned() } else { address })
    }

    /// Returns how accounts are created, as reported to gateways: `open` (anyone, without verification), `by_admin`
    /// (only the admin) or `by_mail` (anyone, with email verification).
    pub(crate) fn signup_mode(&self) -> &'static str {
        match (self.private, self.open_accounts) {
            (true, true) => "open",
            (true, false) => "by_admin",
            (false, _) => "by_mail",
        }
    }

    /// Returns the commission that is added to suppliers' prices, in percent.
    pub(crate) fn commission_percent(&self) -> u64 {
        match self.commission_percent {
            Commission::Percent(percent) => percent,
            Commission::Auto if self.private => 0,
            Commission::Auto => market_protocol::money::COMMISSION_PERCENT,
        }
    }

    /// Returns `pass_usd` in nanodollars. This is the amount that is reserved from a buyer's balance for each pass (a
    /// signed token that lets the buyer call one supplier).
    pub(crate) fn pass_nano_usd(&self) -> u64 {
        (self.pass_usd * 1e9).round() as u64
    }
}

fn check_known_keys(table: &Table) -> anyhow::Result<()> {
    let defaults = Table::try_from(Config::default())?;
    let Some(key) = table.keys().find(|key| !defaults.contains_key(*key)) else { return Ok(()) };
    let nearest = gateway_config::nearest(key, defaults.keys().map(String::as_str));
    let nearest = nearest.map(|near| format!("; did you mean `{near}`?"));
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
    fn env_vars_override_the_file_and_the_file_overrides_defaults() {
        let config =
            load("private = true\npass_usd = 2.5", &[("MARKETPLACE_PASS_USD", "3"), ("MARKETPLACE_PORT", "tcp://x")]);
        let config = config.unwrap();
        assert_eq!((config.private, config.pass_nano_usd(), config.listen.port()), (true, 3_000_000_000, 8090));
    }

    #[test]
    fn a_typo_is_reported_with_a_suggestion() {
        let said = format!("{:#}", load("pas_usd = 1", &[]).unwrap_err());
        assert!(said.ends_with("pas_usd: unknown key; did you mean `pass_usd`?"), "{said}");
        assert!(
            format!("{:#}", load("", &[("MARKETPLACE_PRIVATE", "yes")]).unwrap_err()).contains("MARKETPLACE_PRIVATE")
        );
    }

    #[test]
    fn out_of_range_numbers_are_rejected_by_name() {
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
