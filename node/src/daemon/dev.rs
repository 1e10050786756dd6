//! `gatewayd dev`: runs one node on loopback with generated keys, so that one command is enough to get started.
//!
//! Dev mode runs the same node as `serve`. Only the configuration and the output differ.

use super::data_dir::{DataDir, write_private};
use super::dev_container::ContainerArgs;
use super::dev_demo::{self, DemoArgs, PendingDemo};
use super::dev_models::{self, DiscoveredProvider};
use super::{StartupPlan, fault_messages, format_error_chain};
use anyhow::Context;
use clap::Args;
use config_loader::{Config, DEV_FILE, Layer, Sources};
use gateway_config::{Dialect, Secret};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{IsTerminal as _, Write as _};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;
use store::audit::Actor;
use store::error::StoreError;
use store::identity::{Identity, KeyRef, KeySettings, LookupError};

/// The name of the API key that dev mode creates.
const KEY_NAME: &str = "dev";

/// The number of times that dev mode checks whether the database is available after its migration.
const RECOVERY_CHECKS: u32 = 100;

/// The arguments of `gatewayd dev`.
#[derive(Debug, Args)]
pub(super) struct DevArgs {
    /// Directory for keys, usage records and other data [default: data/dev].
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Loopback address and port to listen on. Use port 0 to pick a free port [default: 127.0.0.1:8081].
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,
    /// Configuration file, or a directory that contains dev/gateway.toml [default: config].
    #[arg(long, value_name = "DIR_OR_FILE")]
    config: Option<PathBuf>,
    /// Serve the models of an Ollama, vLLM or LM Studio server running on this machine.
    #[arg(long)]
    local: bool,
    /// Do not open the console in a browser.
    #[arg(long)]
    no_browser: bool,
    #[command(flatten)]
    demo: DemoArgs,
    #[command(flatten)]
    container: ContainerArgs,
}

impl DevArgs {
    /// Prepares everything that a dev mode node needs to run: loads the configuration, locks the data directory and
    /// ensures that an admin key exists. On failure, returns the error messages to print.
    pub(super) fn plan(self) -> Result<StartupPlan, Vec<String>> {
        let mut data = None;
        let mut found = Vec::new();
        let demo = self.demo.volume();
        let loaded = config_loader::load_with_origin(&self.sources()?, |config, origin| {
            let opened = if demo.is_some() {
                dev_demo::open_directory(config)
            } else {
                found = self.add_models(config, origin);
                dev_demo::open_regular_directory(&config.raft.node.data_dir)
            };
            data = Some(opened.and_then(|data| ensure_keys(config, data)));
            if config.api.identity.admin_key.is_empty() {
                // The data directory error is reported below. Avoid an additional error about the admin key.
                config.api.identity.admin_key = Secret::new("unavailable");
            }
            Ok(())
        });
        let loaded = loaded.map_err(fault_messages)?;
        let ignored = loaded.ignored_settings();
        let mut config = loaded.config;
        let data = data.expect("load_with prepares every configuration").map_err(format_error_chain)?;
        for (key, listen) in [("http.listen", &config.api.http.listen), ("peer.listen", &config.raft.peer.listen)] {
            require_loopback(key, listen)?;
        }
        self.container.widen(&mut config.api.http.listen)?;
        let banner = Banner {
            container: self.container,
            discovered: found,
            searched_local: self.local,
            opens_browser: !self.no_browser && !self.container.is_enabled(),
            demo,
            ..Banner::from_config(&config)
        };
        Ok(StartupPlan { config, ignored, data, dev: Some(banner), files: None })
    }

    /// Applies the dev mode defaults, and adds the models of the providers and local servers that are found.
    fn add_models(&self, config: &mut Config, origin: &BTreeMap<String, Layer>) -> Vec<DiscoveredProvider> {
        if let Some(warning) = apply_defaults(config, origin, Path::new("")) {
            // If standard error is closed, there is nowhere to report the failure.
            let _ = writeln!(std::io::stderr(), "gatewayd: warning: {warning}");
        }
        let mut found = dev_models::add_providers(&mut config.api);
        if self.local {
            found.extend(dev_models::add_local_servers(&mut config.api));
        }
        found
    }

    fn sources(&self) -> Result<Sources, Vec<String>> {
        let mut flags = Vec::new();
        if let Some(dir) = &self.data_dir {
            let dir = dir.to_str().ok_or_else(|| vec!["--data-dir: the path is not valid UTF-8".to_owned()])?;
            flags.push(("--data-dir", "node.data_dir", dir.to_owned()));
        }
        if let Some(listen) = self.listen {
            flags.push(("--listen", "http.listen", listen.to_string()));
        }
        if self.demo.volume().is_some() {
            dev_demo::warn_about_environment();
            let file = (PathBuf::from("built-in demo configuration"), dev_demo::CONFIG_FILE.to_owned());
            return Ok(Sources { file: Some(file), flags, ..Sources::default() });
        }
        let file = match config_loader::find_file(self.config.as_deref(), "dev") {
            Ok(file) => file,
            Err(fault) if self.config.is_some() => return Err(vec![fault.to_string()]),
            Err(_) => (PathBuf::from("built-in dev configuration"), DEV_FILE.to_owned()),
        };
        Ok(Sources { file: Some(file), environment: std::env::vars_os().collect(), flags })
    }
}

fn require_loopback(key: &str, listen: &str) -> Result<(), Vec<String>> {
    if listen.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback()) {
        return Ok(());
    }
    Err(vec![format!(
        "{key}: dev mode can only listen on a loopback address, not on {listen}; use `gatewayd serve` to accept remote \
         connections, or pass only --container in a container"
    )])
}

/// Applies the dev mode defaults to `config`: the built-in test model if no models are configured, and the dev data
/// directory if no directory is configured. `root` is the base directory for relative paths.
///
/// Earlier releases stored dev data in the default data directory of `gatewayd serve`. If that directory still contains
/// dev data, it stays in use, and the function returns a warning to print.
fn apply_defaults(config: &mut Config, origin: &BTreeMap<String, Layer>, root: &Path) -> Option<String> {
    let sources = Sources { file: Some((PathBuf::new(), DEV_FILE.to_owned())), ..Sources::default() };
    let built_in = config_loader::load_with(&sources, |config| {
        config.api.identity.admin_key = Secret::new("unused");
        Ok(())
    });
    let built_in = built_in.expect("the built-in dev configuration is valid").config;
    if config.api.provider.local.pools.is_empty() {
        config.api.provider.local.pools = built_in.api.provider.local.pools;
    }
    if origin.contains_key("node.data_dir") {
        return None;
    }
    // Only dev mode writes this file.
    if root.join(&config.raft.node.data_dir).join("key").exists() {
        let earlier = config.raft.node.data_dir.display();
        let default = built_in.raft.node.data_dir.display();
        return Some(format!(
            "using the data directory {earlier} because it contains dev data from an earlier release. The default is \
             now {default}. To choose a directory, pass `--data-dir {earlier}` or `--data-dir {default}`"
        ));
    }
    config.raft.node.data_dir = built_in.raft.node.data_dir;
    None
}

/// Ensures that `config` has an admin key and an encryption key. A key that is not configured is generated in the data
/// directory on the first start. Returns the `data` argument so that the caller keeps the directory lock.
fn ensure_keys(config: &mut Config, data: DataDir) -> anyhow::Result<DataDir> {
    let generated = |name: &str, prefix: &str| -> anyhow::Result<Secret> {
        let path = data.path().join(name);
        if !path.exists() {
            let random = store::identity::Secret::generate().with_context(|| format!("failed to generate {name}"))?;
            write_private(&path, &format!("{}\n", random.expose().replacen("tok_", prefix, 1)))?;
        }
        Ok(Secret::new(format!("file:{}", path.display())))
    };
    if config.api.identity.admin_key.is_empty() {
        config.api.identity.admin_key = generated("admin-key", "adm_")?;
    }
    let seal = &mut config.api.seal;
    if seal.key.is_empty() {
        seal.key = generated("seal-key", "")?;
    } else if data.path().join("seal-key").exists() {
        // The generated key has encrypted the data from before a key was configured.
        seal.earlier_keys.push(generated("seal-key", "")?);
    }
    Ok(data)
}

/// Waits for the migration of a SQLite database. `serve` starts without a database that is slow to migrate, but dev mode
/// needs the database for its API key.
async fn wait_for_migration(identity: &Identity) -> anyhow::Result<()> {
    if identity.database().is_postgres() {
        return Ok(());
    }
    identity.database().prepare().await.context("failed to prepare the database")?;
    // The database counts as down until the next probe succeeds.
    for _ in 0..RECOVERY_CHECKS {
        if !identity.database_is_down() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

/// Returns the dev mode API key from `<data-dir>/key`. Creates a new key if that key is missing, unknown or revoked.
pub(super) async fn ensure_api_key(identity: &Identity, data_dir: &Path) -> anyhow::Result<String> {
    wait_for_migration(identity).await?;
    let path = data_dir.join("key");
    if let Ok(text) = std::fs::read_to_string(&path) {
        match identity.lookup(text.trim()).await {
            Ok(_) => return Ok(text.trim().to_owned()),
            Err(LookupError::StoresDown) => anyhow::bail!("the key database is unavailable"),
            Err(
                LookupError::Unknown
                | LookupError::Revoked
                | LookupError::Expired
                | LookupError::Token(_)
                | LookupError::NodeStarting,
            ) => {}
        }
    }
    // An existing key with this name is useless without its secret, and would conflict with the new key.
    match identity.revoke_key(&KeyRef::Name(KEY_NAME.to_owned()), &Actor::node()).await {
        Ok(_) | Err(StoreError::NotFound(_)) => {}
        Err(error) => return Err(error).context("failed to revoke the previous dev API key"),
    }
    let (_, secret) = identity
        .create_key(&KeySettings::named(KEY_NAME), None, &Actor::node())
        .await
        .context("failed to create the dev API key")?;
    write_private(&path, &format!("{}\n", secret.expose()))?;
    Ok(secret.expose().to_owned())
}

/// The message that dev mode prints once the node is serving.
#[derive(Debug, Default)]
pub(super) struct Banner {
    model: Option<String>,
    /// The providers whose API keys were found in the environment, and the model servers that were found on this
    /// machine.
    discovered: Vec<DiscoveredProvider>,
    /// Whether the user passed `--local` to search for model servers on this machine, such as Ollama.
    searched_local: bool,
    /// Whether to open the console in a browser.
    opens_browser: bool,
    /// The amount of sample data, or `None` outside demo mode.
    demo: Option<demo::Volume>,
    container: ContainerArgs,
    admin_key: Secret,
}

impl Banner {
    /// Creates a banner from the configuration. The example requests use a built-in test model if one is configured, or
    /// otherwise the first model without a wildcard.
    fn from_config(config: &Config) -> Self {
        let exact_pools = || config.api.pools().filter(|(label, _)| !label.contains('*'));
        let built_in = exact_pools().find(|(_, pool)| pool.dialect == Dialect::Loopback);
        let model = built_in.or_else(|| exact_pools().next()).map(|(label, _)| label.to_owned());
        let admin_key = config.api.identity.admin_key.clone();
        Self { model, admin_key, ..Self::default() }
    }

    /// Prepares the demo of the node that `admin` belongs to. Returns `None` outside demo mode.
    pub(super) fn pending_demo(&self, admin: admin::Admin) -> Option<anyhow::Result<PendingDemo>> {
        self.demo.map(|volume| PendingDemo::new(admin, &self.admin_key, volume, self.container))
    }

    /// Prints the startup banner with the base URL, the API key and two example `curl` commands. Also opens the console
    /// in a browser if that is enabled and possible. Without `console`, the console link uses the admin key.
    pub(super) fn print(&self, address: SocketAddr, key: &str, data_dir: &Path, console: Option<String>) {
        let notice = self.container.notice(address).unwrap_or_default();
        let address = self.container.link_address(address);
        let console = console.or_else(|| self.admin_key.reveal().ok().map(|key| console::link(address, &key)));
        let text = notice + &self.text(address, key, data_dir, console.as_deref().unwrap_or_default());
        // A closed standard output is no reason to stop.
        let _ = std::io::stdout().write_all(text.as_bytes());
        if let Some(console) = console.filter(|_| self.opens_browser && has_browser()) {
            // If no browser opens, the user can still use the printed link.
            let _ = open::that_detached(console);
        }
    }

    fn text(&self, address: SocketAddr, key: &str, data_dir: &Path, console: &str) -> String {
        let host = match address.ip() {
            IpAddr::V4(ip) => ip.to_string(),
            IpAddr::V6(ip) => format!("[{ip}]"),
        };
        let url = format!("http://{host}:{}", address.port());
        let dir = data_dir.display();
        let mut text = format!(
            "Tokligence Gateway {} is running in dev mode (single node)\n\n  Base URL   {url}/v1\n  API key    {key}\n  Admin key  stored in {dir}/admin-key\n  Console    {console}\n",
            env!("CARGO_PKG_VERSION")
        );
        for DiscoveredProvider { source: by, models, .. } in &self.discovered {
            let _ = writeln!(text, "  Models     {} (from {by})", models.join(", "));
        }
        if self.demo.is_some() {
            text.push_str(
                "\nThis gateway contains sample data, and its models are simulated on this machine.\nTo start with an \
                 empty gateway, restart without --demo.\n",
            );
        } else if self.discovered.is_empty() {
            let next = if self.container.is_enabled() {
                "To pass a variable to the container, add e.g. `--env OPENAI_API_KEY` before the image name."
            } else if self.searched_local {
                "No Ollama, vLLM or LM Studio server was found on this machine."
            } else {
                "To use Ollama, vLLM or LM Studio on this machine, restart with --local."
            };
            let _ = writeln!(
                text,
                "\nTo use a provider's models, set its API key (e.g. OPENAI_API_KEY) and restart.\n{next}"
            );
        }
        let Some(model) = self.demo.map(|_| demo::EXAMPLE_MODEL).or(self.model.as_deref()) else { return text };
        for (title, flag, stream) in
            [("Send a test request", "", ""), ("Send a streaming request", " -N", r#","stream":true"#)]
        {
            let _ = write!(
                text,
                "\n{title}:\n\ncurl{flag} {url}/v1/chat/completions -H 'Authorization: Bearer {key}' \
                 -H 'Content-Type: application/json' \
                 -d '{{\"model\":\"{model}\",\"messages\":[{{\"role\":\"user\",\"content\":\"hello\"}}]{stream}}}'\n"
            );
        }
        if let Some(DiscoveredProvider { example, .. }) = self.discovered.first() {
            let _ = write!(text, "\nTo call a real model, use \"model\":\"{example}\".\n");
        }
        text.push('\n');
        text
    }
}

/// Returns whether the process runs in a terminal on a graphical desktop, where a browser can be opened. Without a
/// desktop, a text browser could take over the terminal.
fn has_browser() -> bool {
    std::io::stdout().is_terminal() && base::os::has_desktop()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_defaults(file: &str, root: &Path) -> (Config, Option<String>) {
        let sources = Sources { file: Some(("gateway.toml".into(), file.to_owned())), ..Sources::default() };
        let mut warning = None;
        let loaded = config_loader::load_with_origin(&sources, |config, origin| {
            warning = apply_defaults(config, origin, root);
            config.api.identity.admin_key = Secret::new("unused");
            Ok(())
        });
        (loaded.unwrap().config, warning)
    }

    #[test]
    fn a_config_file_keeps_the_dev_data_directory_and_model() {
        let root = tempfile::tempdir().unwrap();
        let (config, warning) = with_defaults("[quotas]\ntime_zone = \"UTC\"\n", root.path());
        assert_eq!(config.raft.node.data_dir, Path::new("data/dev"));
        assert!(config.api.provider.local.pools.contains_key("loopback"));
        assert_eq!(warning, None);

        let file = "[node]\ndata_dir = \"data/n1\"\n[provider.local.own]\ndialect = \"loopback\"\n";
        let (config, warning) = with_defaults(file, root.path());
        assert_eq!(config.raft.node.data_dir, Path::new("data/n1"));
        assert!(!config.api.provider.local.pools.contains_key("loopback"));
        assert_eq!(warning, None);
    }

    #[test]
    fn dev_data_from_an_earlier_release_stays_in_use_with_a_warning() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(root.path().join("data/n1")).unwrap();
        std::fs::write(root.path().join("data/n1/key"), "tok_x\n").unwrap();
        let (config, warning) = with_defaults("", root.path());
        assert_eq!(config.raft.node.data_dir, Path::new("data/n1"));
        assert!(warning.unwrap().contains("`--data-dir data/dev`"));
    }

    #[tokio::test]
    async fn the_dev_key_is_created_once_and_reused() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}", dir.path().join("identity.db").display());
        let first = ensure_api_key(&Identity::open(&url).await.unwrap(), dir.path()).await.unwrap();
        assert!(first.starts_with("tok_"));
        assert_eq!(ensure_api_key(&Identity::open(&url).await.unwrap(), dir.path()).await.unwrap(), first);
    }

    #[tokio::test]
    async fn a_lost_dev_key_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let identity = Identity::open(&format!("sqlite:{}", dir.path().join("identity.db").display())).await.unwrap();
        let first = ensure_api_key(&identity, dir.path()).await.unwrap();
        std::fs::remove_file(dir.path().join("key")).unwrap();
        let second = ensure_api_key(&identity, dir.path()).await.unwrap();
        assert_ne!(first, second);
        assert_eq!(identity.lookup(&first).await.unwrap_err(), LookupError::Revoked);
        assert!(identity.lookup(&second).await.is_ok());
    }

    #[test]
    fn the_banner_shows_two_lines_to_paste() {
        let banner = Banner { model: Some("loopback".into()), ..Banner::default() };
        let text = banner.text("127.0.0.1:8081".parse().unwrap(), "tok_x", Path::new("data/dev"), "http://c");
        assert_eq!(text.lines().filter(|line| line.starts_with("curl")).count(), 2);
        assert!(
            text.contains(r#"-d '{"model":"loopback","messages":[{"role":"user","content":"hello"}],"stream":true}'"#)
        );
    }
}
