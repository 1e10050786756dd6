//! The command line of `tokligence-marketplace`.

use anyhow::Context;
use clap::{Parser, Subcommand};
use futures_util::future::LocalBoxFuture;
use marketplace::config::{Config, DEFAULT_FILE};
use marketplace::{Market, router};
use std::io::{IsTerminal, Write, stderr, stdout};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::EnvFilter;

/// Run a marketplace where gateways buy and sell spare capacity on self-hosted models.
#[derive(Debug, Parser)]
#[command(name = "tokligence-marketplace", version, arg_required_else_help = true)]
struct Command {
    #[command(subcommand)]
    run: Run,
}

#[derive(Debug, Subcommand)]
enum Run {
    /// Start a private marketplace for local development, with SQLite and generated keys.
    Dev {
        /// Address and port to listen on.
        #[arg(long, default_value = "127.0.0.1:8090")]
        listen: SocketAddr,
        /// Directory for the database and keys.
        #[arg(long, value_name = "DIR", default_value = "data/marketplace")]
        data_dir: PathBuf,
    },
    /// Start the marketplace from a configuration file or environment variables.
    Serve {
        /// Configuration file. If omitted, only `MARKETPLACE_*` environment variables are used.
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
    /// Export a month's purchases by buyer and supplier as CSV.
    Statement {
        /// Month to export (UTC), e.g. 2026-12.
        month: String,
        /// Configuration file. If omitted, only `MARKETPLACE_*` environment variables are used, and the database defaults to the `dev` database.
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
    /// Print a configuration file that documents every key and its default value.
    Config,
    /// Generate and print a new admin key and signing key.
    Keys,
}

fn main() -> ExitCode {
    let work: LocalBoxFuture<'_, anyhow::Result<()>> = Box::pin(run(Command::parse().run));
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let outcome = runtime.context("failed to start the async runtime").and_then(|runtime| runtime.block_on(work));
    let Err(error) = outcome else { return ExitCode::SUCCESS };
    // Standard error is the last resort. If it is closed, the error cannot be reported.
    let _ = writeln!(stderr(), "tokligence-marketplace: {error:#}");
    ExitCode::from(2)
}

async fn run(command: Run) -> anyhow::Result<()> {
    match command {
        Run::Config => Ok(stdout().write_all(DEFAULT_FILE.as_bytes())?),
        Run::Keys => {
            let [admin, signing] = [new_key()?, new_key()?];
            Ok(writeln!(stdout(), "MARKETPLACE_ADMIN_KEY=mka_{}\nMARKETPLACE_SIGNING_KEY={signing}", &admin[..48])?)
        }
        Run::Statement { month, config } => {
            let config = Config::load(config.as_deref(), std::env::vars_os())?;
            Ok(stdout().write_all(marketplace::statement_of(&config, &month).await?.as_bytes())?)
        }
        Run::Serve { config } => serve(Config::load(config.as_deref(), std::env::vars_os())?, None).await,
        Run::Dev { listen, data_dir } => {
            std::fs::create_dir_all(&data_dir).with_context(|| format!("failed to create {}", data_dir.display()))?;
            let key = |name: &str, prefix: &str, length: usize| {
                let path = data_dir.join(name);
                if !path.exists() {
                    write_secret(&path, &format!("{prefix}{}", &new_key()?[..length]))?;
                }
                Ok::<_, anyhow::Error>(path)
            };
            let admin = key("admin-key", "mka_", 48)?;
            let signing = key("signing-key", "", 64)?;
            let secret = |path: &PathBuf| gateway_config::Secret::new(format!("file:{}", path.display()));
            let database_url =
                gateway_config::Secret::new(format!("sqlite:{}", data_dir.join("marketplace.db").display()));
            let admin_key = secret(&admin);
            let signing_key = secret(&signing);
            let config = Config {
                listen,
                database_url,
                admin_key,
                signing_key,
                private: true,
                open_accounts: true,
                ..Config::load(None, std::env::vars_os())?
            };
            serve(config, Some(admin)).await
        }
    }
}

async fn serve(config: Config, admin_key: Option<PathBuf>) -> anyhow::Result<()> {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info,sqlx=warn"));
    let lines = tracing_subscriber::fmt().with_env_filter(filter).with_writer(stderr);
    if stderr().is_terminal() {
        lines.with_target(false).init()
    } else {
        lines.json().flatten_event(true).init()
    }
    let listen = config.listen;
    let listener = net::bind(listen).with_context(|| format!("listen: failed to listen on {listen}"))?;
    let market = Market::open(config).await?;
    let address = listener.local_addr()?;
    match admin_key {
        Some(path) => {
            let greeting = format!(
                "A private marketplace is running at http://{address}. The admin key is stored in {0}.\n\nAdd a model and create an account:\n\n  export MARKETPLACE=http://{address} ADMIN=\"Authorization: Bearer $(cat {0})\"\n  curl $MARKETPLACE/models/llama-3.3-70b -X PUT -H \"$ADMIN\"\n  curl $MARKETPLACE/users -H \"$ADMIN\" -d '{{\"email\":\"research@example.org\"}}'\n\nSee $MARKETPLACE/openapi.json for all endpoints.",
                path.display()
            );
            // Keep serving even if standard output is closed.
            let _ = writeln!(stdout(), "{greeting}");
        }
        None => tracing::info!(%address, "the marketplace is listening"),
    }
    let jobs = jobs::Jobs::default();
    market.start_sweeps(&jobs);
    market.start_trials(&jobs);
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let stopped = async move {
        tokio::select! { _ = terminate.recv() => {}, _ = interrupt.recv() => {} }
    };
    let service = router(market).into_make_service_with_connect_info::<SocketAddr>();
    axum::serve(listener, service).with_graceful_shutdown(stopped).await?;
    jobs.stop().await;
    Ok(())
}

fn new_key() -> anyhow::Result<String> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| anyhow::anyhow!("failed to generate random bytes: {error}"))?;
    Ok(hex::encode(bytes))
}

/// Writes a secret to a new file that only its owner can read.
fn write_secret(path: &std::path::Path, secret: &str) -> anyhow::Result<()> {
    use std::os::unix::fs::OpenOptionsExt;
    let file = std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let written = file.and_then(|mut file| file.write_all(secret.as_bytes()));
    written.with_context(|| format!("failed to write {}", path.display()))
}
