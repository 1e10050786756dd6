//! `gatewayd dev --demo`: runs dev mode with sample data, separately from any real data and configuration.

use super::data_dir::DataDir;
use super::dev_container::ContainerArgs;
use admin::Admin;
use anyhow::{Context, bail};
use clap::Args;
use config_loader::Config;
use demo::{Demo, DemoNode, DirectoryKind, Volume};
use gateway_config::Secret;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use tokio_util::sync::CancellationToken;

/// The whole configuration of a demo. The sample models are added through the admin API, so that users can edit them.
pub(super) const CONFIG_FILE: &str = r#"
[node]
data_dir = "data/demo"

[http]
listen = "127.0.0.1:8081"
drain_notice_ms = 0
drain_timeout_ms = 10000

[usage]
decisions_days = 45

[log]
format = "human"
level = "warn,openraft=error,sqlx=error"
"#;

/// The arguments of `gatewayd dev` that select demo mode. The hidden ones are for tests and `make bench-console`.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct DemoArgs {
    /// Fill a separate data directory with sample data, and simulate its models [default directory: data/demo].
    #[arg(long, conflicts_with_all = ["config", "local"])]
    demo: bool,
    /// Days of past traffic.
    #[arg(long, hide = true, requires = "demo", value_parser = clap::value_parser!(u64).range(1..=45))]
    demo_days: Option<u64>,
    /// Requests per weekday.
    #[arg(long, hide = true, requires = "demo", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    demo_requests: Option<u64>,
    /// Additional API keys to create at the first start.
    #[arg(long, hide = true, requires = "demo", value_parser = clap::value_parser!(u64).range(..=100_000))]
    demo_keys: Option<u64>,
}

impl DemoArgs {
    /// Returns the amount of sample data, or `None` outside demo mode.
    pub(super) fn volume(self) -> Option<Volume> {
        self.demo.then(|| Volume {
            days: self.demo_days.unwrap_or(Volume::DEFAULT.days),
            requests_per_day: self.demo_requests.unwrap_or(Volume::DEFAULT.requests_per_day),
            extra_keys: self.demo_keys.unwrap_or(Volume::DEFAULT.extra_keys),
        })
    }
}

/// Warns that a demo ignores the gateway's environment variables, which could connect it to a real database.
pub(super) fn warn_about_environment() {
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let names: Vec<String> = names.filter(|name| name.starts_with("TOKLIGENCE_")).collect();
    if !names.is_empty() {
        // If standard error is closed, there is nowhere to report the warning.
        let _ = writeln!(std::io::stderr(), "gatewayd: warning: demo mode ignores {}", names.join(", "));
    }
}

/// Locks a data directory for real data, unless it belongs to a demo.
pub(super) fn open_regular_directory(path: &Path) -> anyhow::Result<DataDir> {
    if matches!(demo::inspect_directory(path), Ok(DirectoryKind::Demo | DirectoryKind::IncompleteDemo)) {
        let path = path.display();
        bail!("the data directory {path} contains sample data; run `gatewayd dev --demo`, or choose another directory");
    }
    DataDir::open(path)
}

/// Locks the demo's data directory. A directory that contains anything other than a demo is rejected before anything is
/// written to it.
pub(super) fn open_directory(config: &Config) -> anyhow::Result<DataDir> {
    let path = &config.raft.node.data_dir;
    let kind = demo::inspect_directory(path)?;
    if kind == DirectoryKind::Other {
        bail!(
            "the data directory {} is not empty and was not created by --demo; pass a new directory with --data-dir",
            path.display()
        );
    }
    let data = DataDir::open(path)?;
    if kind == DirectoryKind::IncompleteDemo {
        bail!("the sample data in {} is incomplete; delete that directory and start again", path.display());
    }
    if kind == DirectoryKind::Empty {
        demo::mark_directory(data.path())?;
    }
    Ok(data)
}

/// A demo whose node is about to serve.
pub(super) struct PendingDemo {
    admin: Admin,
    admin_key: String,
    volume: Volume,
    container: ContainerArgs,
}

impl PendingDemo {
    /// Makes the node's built-in upstream simulate the sample models.
    pub(super) fn new(
        admin: Admin,
        admin_key: &Secret,
        volume: Volume,
        container: ContainerArgs,
    ) -> anyhow::Result<Self> {
        admin.services().0.client.simulator.get_or_init(|| demo::simulate);
        Ok(Self { admin, admin_key: admin_key.reveal().context("failed to read the admin key")?, volume, container })
    }

    /// Writes the sample data, and sends sample requests until `stop` is canceled. Returns a console link that signs in
    /// as the sample company's admin, if that user can still sign in.
    pub(super) async fn start(
        self,
        address: SocketAddr,
        data_dir: &Path,
        stop: CancellationToken,
    ) -> anyhow::Result<Option<String>> {
        // A closed standard output is no reason to stop.
        let _ = writeln!(std::io::stdout(), "Preparing sample data in {}...", data_dir.display());
        let (app, leader) = self.admin.services();
        let calendar = self.admin.calendar().clone();
        let admin_key = self.admin_key.clone();
        let link_address = self.container.link_address(address);
        let address = self.container.own_address(address);
        let node = DemoNode { app, leader, calendar, address, admin_key, data_dir: data_dir.to_owned() };
        let progress = |percent| _ = writeln!(std::io::stdout(), "  Writing past requests: {percent}%");
        let demo = Demo::prepare(node, self.volume, progress).await.context("failed to create the sample data")?;
        let link = |key| console::link_for_root_admin(link_address, &self.admin_key, demo::ADMIN_USER, key);
        let link = demo.console_key().await.map(link);
        demo.start(stop);
        Ok(link)
    }
}
