//! A single gateway with a scripted upstream, which is the starting point of most tests.

use crate::client::GatewayClient;
use crate::config::{Config, Pool};
use crate::gateway::{GatewayBuilder, GatewayProcess};
use crate::upstream::{Script, Upstream};
use crate::wall_clock::WallClock;
use serde_json::json;
use std::path::PathBuf;
use toml::Value;

pub(crate) const ADMIN_KEY: &str = "adm_test-only-0123456789abcdef0123456789abcdef";

/// A builder for a [`TestApp`].
#[derive(Debug)]
pub struct TestAppBuilder {
    binary: PathBuf,
    script: Script,
    settings: Vec<(String, Value)>,
    pools: Vec<PoolChange>,
    env: Vec<(String, String)>,
    counters_only: bool,
}

type PoolSetup = Box<dyn FnOnce(Pool) -> Pool>;

struct PoolChange {
    model: String,
    change: PoolSetup,
}

impl std::fmt::Debug for PoolChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PoolChange").field("model", &self.model).finish_non_exhaustive()
    }
}

/// A gateway in front of a scripted upstream, with an API key and a client.
#[derive(Debug)]
pub struct TestApp {
    /// The upstream that serves every pool.
    pub upstream: Upstream,
    /// The gateway process.
    pub gateway: GatewayProcess,
    /// A client whose API key has a priority ceiling of 0 and no limits.
    pub client: GatewayClient,
    _dir: tempfile::TempDir,
}

impl TestApp {
    /// Creates a builder for one node and a scripted upstream. Pass `env!("CARGO_BIN_EXE_gatewayd")` as `binary`.
    pub fn builder(binary: impl Into<PathBuf>) -> TestAppBuilder {
        TestAppBuilder {
            binary: binary.into(),
            script: Script::default(),
            settings: Vec::new(),
            pools: Vec::new(),
            env: Vec::new(),
            counters_only: false,
        }
    }

    /// Restarts the gateway with its existing data and points the client at the new port.
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        self.gateway.restart().await?;
        self.client = GatewayClient::new(&self.gateway.base_url(), self.client.key(), ADMIN_KEY);
        Ok(())
    }
}

impl TestAppBuilder {
    /// Adds a pool that is served by the scripted upstream. `change` sets the pool's limits.
    #[must_use]
    pub fn pool(mut self, model: &str, change: impl FnOnce(Pool) -> Pool + 'static) -> Self {
        self.pools.push(PoolChange { model: model.to_owned(), change: Box::new(change) });
        self
    }

    /// Sets a configuration key by its dotted path.
    #[must_use]
    pub fn set(mut self, path: &str, value: impl Into<Value>) -> Self {
        self.settings.push((path.to_owned(), value.into()));
        self
    }

    /// Sets the upstream's initial script.
    #[must_use]
    pub fn script(mut self, script: impl Into<Script>) -> Self {
        self.script = script.into();
        self
    }

    /// Sets an environment variable for the gateway.
    #[must_use]
    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.env.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Makes the gateway read the date and time from `clock`.
    #[must_use]
    pub fn clock(self, clock: &WallClock) -> Self {
        clock.env().iter().fold(self, |app, (name, value)| app.env(name, value))
    }

    /// Makes the upstream record only counters.
    #[must_use]
    pub fn counters_only(mut self) -> Self {
        self.counters_only = true;
        self
    }

    /// Starts the upstream and the gateway, and creates an API key.
    pub async fn start(self) -> anyhow::Result<TestApp> {
        let dir = tempfile::tempdir()?;
        let data = dir.path().join("data");
        let options = crate::upstream::Options { listen: None, counters_only: self.counters_only, script: self.script };
        let upstream = Upstream::start_with(options).await?;
        let mut config = Config::one_node(&data, ADMIN_KEY);
        for PoolChange { model, change } in self.pools {
            config = config.pool(change(Pool::new(&model, &upstream.base_url())));
        }
        for (path, value) in self.settings {
            config = config.set(&path, value);
        }
        crate::sqlite_template::create_database(&self.binary, &config).await?;
        let builder = GatewayBuilder::serve(self.binary, data, config);
        let builder = self.env.iter().fold(builder, |builder, (name, value)| builder.env(name, value));
        let gateway = builder.start().await?;
        let admin = GatewayClient::new(&gateway.base_url(), "", ADMIN_KEY);
        let key = admin.create_key(&json!({"name": "test", "priority_ceiling": 0})).await?;
        Ok(TestApp { client: admin.with_key(&key), upstream, gateway, _dir: dir })
    }
}
