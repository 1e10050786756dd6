//! The `gatewayd` command line, from argument parsing to the exit code. The node itself is assembled in `compose.rs`.

mod data_dir;
mod dev;
mod dev_container;
mod dev_demo;
mod dev_models;
mod file_limit;
mod log;
mod migrate;
mod ready;
mod reload;
mod signal;

pub(crate) use data_dir::DataDir;

use crate::compose::Node;
use crate::man_pages;
use admin::{OpenFileShortage, StartupSettings};
use anyhow::Context;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use config_loader::{Config, DEFAULT_FILE, Fault, FileArgs, LoadedConfig};
use engine::{CoreThreads, Cores};
use futures_util::future::LocalBoxFuture;
use std::io::{Write, stderr, stdout};
use std::path::PathBuf;
use std::process::ExitCode;

/// The exit code for a failed start, such as a port conflict, an invalid configuration or a locked data directory.
const EXIT_START_FAILED: u8 = 2;

/// The exit code of a node that started serving but did not shut down cleanly.
const EXIT_UNCLEAN: u8 = 1;

/// Run the Tokligence Gateway server: one API for all your LLM providers, with rate limits and budgets.
#[derive(Debug, Parser)]
#[command(name = "gatewayd", version, arg_required_else_help = true)]
pub struct Command {
    #[command(subcommand)]
    run: DaemonCommand,
}

#[derive(Debug, Subcommand)]
enum DaemonCommand {
    /// Start a local development gateway with generated keys and a built-in test model.
    Dev(dev::DevArgs),
    /// Start a gateway node from a configuration file.
    Serve(FileArgs),
    /// Apply database migrations and exit. Nodes also apply them automatically at startup.
    Migrate(FileArgs),
    /// Print the default configuration or validate a configuration file.
    Config {
        #[command(subcommand)]
        show: ConfigSubcommand,
    },
    /// Generate man pages for gatewayd.
    #[command(hide = true)]
    Man {
        /// Output directory.
        dir: PathBuf,
    },
}

#[derive(Debug, Subcommand)]
enum ConfigSubcommand {
    /// Print a configuration file that documents every key and its default value.
    Default,
    /// Validate the configuration and list each problem with its location. Exits with code 2 if there are errors.
    Check(FileArgs),
}

/// The inputs for running a node: a validated configuration, the locked data directory and, in dev mode, the startup
/// banner.
struct StartupPlan {
    config: Config,
    /// The warnings about settings that do not take effect as written.
    ignored: Vec<Fault>,
    data: DataDir,
    /// The banner that dev mode prints once the node is serving.
    dev: Option<dev::Banner>,
    /// The location of the configuration file, which is watched for changes. It is `None` if the configuration did not
    /// come from a file.
    files: Option<FileArgs>,
}

/// Runs the command given by the process arguments. `version` is the text of `--version`, and `commit` is logged.
pub fn main(version: &'static str, commit: Option<&'static str>) -> ExitCode {
    forbid_crash_dumps();
    let arguments = Command::command().version(version).get_matches();
    let outcome = match Command::from_arg_matches(&arguments).unwrap_or_else(|error| error.exit()).run {
        DaemonCommand::Config { show: ConfigSubcommand::Default } => print(DEFAULT_FILE),
        DaemonCommand::Config { show: ConfigSubcommand::Check(args) } => {
            args.load().and_then(|loaded| check(&loaded)).and_then(|()| print("The configuration is valid.\n"))
        }
        DaemonCommand::Migrate(args) => migrate::run(&args),
        DaemonCommand::Man { dir } => {
            let written = man_pages::write(Command::command(), &dir);
            written.map(|()| ExitCode::SUCCESS).map_err(|error| vec![format!("{}: {error}", dir.display())])
        }
        DaemonCommand::Serve(args) => args.load().and_then(|loaded| {
            let data =
                dev_demo::open_regular_directory(&loaded.config.raft.node.data_dir).map_err(format_error_chain)?;
            let ignored = loaded.ignored_settings();
            run(StartupPlan { ignored, config: loaded.config, data, dev: None, files: Some(args) }, commit)
        }),
        DaemonCommand::Dev(args) => args.plan().and_then(|plan| run(plan, commit)),
    };
    let messages = match outcome {
        Ok(code) => return code,
        Err(messages) => messages,
    };
    for message in messages {
        // If standard error is closed, there is nowhere to report the failure.
        let _ = writeln!(stderr(), "gatewayd: {message}");
    }
    ExitCode::from(EXIT_START_FAILED)
}

/// Checks the certificate files that the configuration refers to, and prints warnings about settings that are probably
/// unintended. On failure, returns the error messages to print.
fn check(loaded: &LoadedConfig) -> Result<(), Vec<String>> {
    let (faults, warnings) = config_loader::check_certificates(loaded);
    for warning in warnings.into_iter().chain(loaded.warnings()) {
        // If standard error is closed, there is nowhere to report the warning.
        let _ = writeln!(stderr(), "gatewayd: warning: {warning}");
    }
    if faults.is_empty() { Ok(()) } else { Err(fault_messages(faults)) }
}

fn fault_messages(faults: Vec<Fault>) -> Vec<String> {
    faults.iter().map(Fault::to_string).collect()
}

/// Formats an error and its causes as one message, skipping causes that the message already includes.
fn format_error_chain(error: anyhow::Error) -> Vec<String> {
    let mut message = String::new();
    for cause in error.chain().map(ToString::to_string).filter(|cause| !cause.is_empty()) {
        if message.is_empty() {
            message = cause;
        } else if !message.contains(&cause) {
            message = format!("{message}: {cause}");
        }
    }
    vec![message]
}

fn print(text: &str) -> Result<ExitCode, Vec<String>> {
    stdout().write_all(text.as_bytes()).map(|()| ExitCode::SUCCESS).map_err(|error| format_error_chain(error.into()))
}

fn run(plan: StartupPlan, commit: Option<&'static str>) -> Result<ExitCode, Vec<String>> {
    log::start(&plan.config.log).map_err(format_error_chain)?;
    reload::log_ignored_settings(&plan.ignored);
    // Two crypto providers are compiled in, so rustls cannot choose a default automatically.
    let _ = rustls::crypto::ring::default_provider().install_default();
    for warning in base::os::warnings() {
        tracing::warn!("{warning}");
    }
    let files_max = base::os::raise_open_file_limit();
    let threads = CoreThreads::start().context("failed to start the connection threads").map_err(format_error_chain)?;
    let runtime = jobs::blocking::build_runtime(tokio::runtime::Builder::new_multi_thread().thread_name("gatewayd"))
        .context("failed to start the async runtime")
        .map_err(format_error_chain)?;
    // Boxing prevents tokio from compiling the whole future once for each of its blocking strategies.
    let serving: LocalBoxFuture<'_, anyhow::Result<ExitCode>> =
        Box::pin(serve(plan, files_max, threads.cores(), commit));
    let outcome = runtime.block_on(serving).map_err(format_error_chain);
    drop(threads);
    // Leftover blocking work, such as I/O on a hung disk, must not keep a stopped node alive. This waits only for local
    // threads, so network distance does not matter.
    runtime.shutdown_timeout(std::time::Duration::from_secs(1));
    outcome
}

fn warn_about_connection_limit(connections: usize, wanted: usize, files_max: Option<u64>) {
    if connections < wanted {
        tracing::warn!(
            connections,
            wanted,
            open_files = files_max,
            "the open file limit is too low for `http.max_connections`, so fewer connections will be accepted; raise \
             it with `ulimit -n` or LimitNOFILE"
        );
    }
}

/// Serves requests until a signal arrives or a fatal error occurs.
async fn serve(
    mut plan: StartupPlan,
    files_max: Option<u64>,
    cores: Cores,
    commit: Option<&str>,
) -> anyhow::Result<ExitCode> {
    let jobs = jobs::Jobs::default();
    let stop = signal::ShutdownSignals::listen(plan.dev.is_some(), &jobs)?;
    let data_dir = plan.data.path().to_owned();
    ready::ReadyFile::clear(&data_dir);
    let node_id = plan.config.raft.node.id;
    let reload = plan.files.map(|files| reload::ConfigReloader::new(files, plan.config.clone()));
    let wanted = plan.config.api.http.max_connections;
    let connections = file_limit::max_connections(wanted, files_max);
    plan.config.api.http.max_connections = connections;
    let required = file_limit::required_limit(wanted);
    let settings = StartupSettings {
        is_dev_mode: plan.dev.is_some(),
        has_peer_tls: plan.config.raft.peer.tls == raft::config::Tls::Mutual,
        open_file_shortage: files_max
            .filter(|limit| *limit < required)
            .map(|limit| OpenFileShortage { limit, required }),
        ..StartupSettings::from_config(&plan.config.api)
    };
    let node = Node::open(plan.config, plan.data, jobs.clone()).await?.with_development_mode(plan.dev.is_some());
    node.admin().set_startup_settings(settings);
    let key = if plan.dev.is_some() { Some(dev::ensure_api_key(node.identity(), &data_dir).await?) } else { None };
    if let Some(reload) = reload {
        reload.start(&jobs, node.admin());
    }
    let demo = plan.dev.as_ref().and_then(|banner| banner.pending_demo(node.admin())).transpose()?;
    let mut serving = node.serve(cores)?;
    let stop_demo = tokio_util::sync::CancellationToken::new();
    let console_link = match demo {
        // The first signal takes effect once the sample data is complete, so that the next start can use the data.
        Some(demo) => tokio::select! {
            link = demo.start(serving.address(), &data_dir, stop_demo.clone()) => link?,
            () = stop.wait_second() => return Ok(ExitCode::from(EXIT_UNCLEAN)),
        },
        None => None,
    };
    let ready = ready::ReadyFile::write(&data_dir, serving.address(), node_id)?;
    tracing::info!(address = %serving.address(), node_id, version = env!("CARGO_PKG_VERSION"), commit, "serving");
    // This is a no-op if no supervisor is waiting for the notification.
    if let Err(error) = sd_notify::notify(&[sd_notify::NotifyState::Ready]) {
        tracing::warn!(%error, "failed to notify systemd that the node is ready");
    }
    warn_about_connection_limit(connections, wanted, files_max);
    if let (Some(banner), Some(key)) = (plan.dev, key) {
        banner.print(serving.address(), &key, &data_dir, console_link);
    }
    let failed = tokio::select! {
        () = stop.wait_first() => {
            tracing::info!("shutting down; waiting for in-flight requests to finish");
            false
        }
        cause = serving.wait_for_failure() => {
            tracing::error!(cause, "the node is exiting because of a fatal error");
            true
        }
    };
    ready.remove();
    stop_demo.cancel();
    if failed {
        return Ok(ExitCode::from(EXIT_UNCLEAN));
    }
    tokio::select! {
        () = serving.drain() => {
            tracing::info!("stopped");
            Ok(ExitCode::SUCCESS)
        }
        () = stop.wait_second() => {
            tracing::warn!("received a second signal; exiting immediately");
            Ok(ExitCode::from(EXIT_UNCLEAN))
        }
    }
}

/// Disables core dumps, because a dump would contain the keys that are in the node's memory.
fn forbid_crash_dumps() {
    if let Err(error) = base::os::disable_core_dumps() {
        let _ = writeln!(
            stderr(),
            "gatewayd: warning: failed to disable core dumps, so a crash could write API keys to disk: {error}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_is_printed_once() {
        let refused = || std::io::Error::other("connection refused");
        let twice = anyhow::Error::new(refused()).context("cannot open the database a: connection refused");
        assert_eq!(format_error_chain(twice), ["cannot open the database a: connection refused"]);
        assert_eq!(
            format_error_chain(anyhow::Error::new(refused()).context("no database")),
            ["no database: connection refused"]
        );
    }
}
