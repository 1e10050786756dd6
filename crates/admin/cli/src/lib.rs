//! The `gateway` CLI, from argument parsing to the exit code. It calls the admin API with JSON over HTTP and has no
//! business rules of its own.

mod advise;
mod alerts;
mod batch;
mod bench;
mod cache;
mod capture;
mod catalog;
mod circuit;
mod client;
mod cluster;
mod columns;
mod config;
mod corrections;
mod database;
mod describe;
#[cfg(test)]
mod docs;
mod doctor;
mod duration;
mod effective;
mod events;
mod failure;
mod firewall;
mod guesses;
mod help;
mod impact;
mod import;
mod init;
mod job_list;
mod key;
mod limits;
mod login;
mod logs;
mod marketplace;
mod mcp;
mod me;
mod model;
mod model_limits;
mod output;
mod preview;
mod price;
mod profile;
mod provider;
mod quota;
mod replica;
mod required_roles;
mod schedule;
mod scope;
mod session;
mod sheet;
mod short_help;
mod spend;
mod stats;
mod status;
mod target;
mod telemetry;
mod time_range;
mod top;
mod unknown_names;
mod usage;
mod users;
mod why;

use bench::BenchArgs;
use clap::{Args, CommandFactory, Parser, Subcommand, ValueEnum};
use client::{Client, Endpoints};
use failure::Failure;
use futures_util::future::LocalBoxFuture;
use output::Output;
use std::io::{BufRead, Read, Write, stderr, stdin};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// Manage and monitor a Tokligence Gateway.
#[derive(Debug, Parser)]
#[command(name = "gateway", version, arg_required_else_help = true, after_help = AFTER_HELP)]
struct Command {
    #[command(flatten)]
    global: GlobalArgs,
    #[command(subcommand)]
    run: TopLevelCommand,
}

const AFTER_HELP: &str = "Examples:
  gateway status
  gateway model create gpt-6-sol --key-file openai.key
  gateway key create my-app --rpm 600

Run `gateway COMMAND --help` for a command's options and examples.

Exit codes:
  0  Success
  1  The request was rejected or the operation failed
  2  Invalid arguments
  3  The gateway is unhealthy, or a check failed
  4  The gateway is unreachable
  5  The cluster has no quorum
  6  The change conflicts with the current state
  7  The key is missing, invalid or lacks permission
  8  The change may or may not have been applied";

/// The help heading of the options that every command accepts.
const GLOBAL_HEADING: &str = "Global options";

/// The options that every command accepts.
#[derive(Clone, Debug, Args)]
struct GlobalArgs {
    /// URL of the gateway. Separate several URLs with commas to try them in order.
    #[arg(
        long,
        global = true,
        env = "TOKLIGENCE_ENDPOINT",
        default_value = "http://127.0.0.1:8081",
        value_name = "URL",
        help_heading = GLOBAL_HEADING
    )]
    endpoint: String,
    /// Admin key to authenticate with. If omitted, the CLI uses your `gateway login` session or, for a local gateway,
    /// the key in ./data/dev/admin-key.
    #[arg(
        long,
        global = true,
        env = "TOKLIGENCE_ADMIN_KEY",
        hide_env_values = true,
        value_name = "KEY",
        help_heading = GLOBAL_HEADING
    )]
    admin_key: Option<String>,
    /// Output format.
    #[arg(
        long,
        short,
        global = true,
        value_enum,
        value_name = "FORMAT",
        default_value_t = Format::Table,
        help_heading = GLOBAL_HEADING
    )]
    output: Format,
    /// Maximum time to wait for a response, e.g. 500ms, 10s or 2m.
    #[arg(
        long,
        global = true,
        default_value = "10s",
        value_name = "DURATION",
        value_parser = crate::duration::parse,
        help_heading = GLOBAL_HEADING
    )]
    timeout: Duration,
    // `help::command` shows the next two options on the commands that prompt.
    /// Skip the confirmation prompt.
    #[arg(long, global = true, hide = true)]
    yes: bool,
    /// Confirm without a prompt by passing the text that the prompt would ask you to type, e.g. the name of the
    /// resource to delete. Unlike --yes, the command fails if the text does not match.
    #[arg(long, global = true, hide = true, value_name = "VALUE", conflicts_with = "yes")]
    confirm: Option<String>,
}

/// The output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    Table,
    Json,
}

/// The top-level commands. `help::GROUPS` sets their order in the help.
#[derive(Debug, Subcommand)]
enum TopLevelCommand {
    /// Manage API keys.
    Key {
        #[command(subcommand)]
        run: key::KeyCommand,
    },
    /// Manage users.
    User {
        #[command(subcommand)]
        run: users::UserCommand,
    },
    /// Manage teams.
    Team {
        #[command(subcommand)]
        run: users::TeamCommand,
    },
    /// Manage models and their targets, prices, limits and aliases.
    Model {
        #[command(subcommand)]
        run: model::ModelCommand,
    },
    /// List providers and their models, and create several models at once.
    Provider {
        #[command(subcommand)]
        run: provider::ProviderCommand,
    },
    /// Update the list prices, limits and retirement dates of providers' models.
    Catalog {
        #[command(subcommand)]
        run: catalog::CatalogCommand,
    },
    /// Manage MCP servers, access to their tools, and your personal tokens.
    Mcp {
        #[command(subcommand)]
        run: mcp::McpCommand,
    },
    /// Manage reusable sets of limits for API keys, users and teams.
    Profile {
        #[command(subcommand)]
        run: profile::ProfileCommand,
    },
    /// Import models, users, teams and API keys from another gateway.
    Import {
        #[command(subcommand)]
        run: import::ImportCommand,
    },
    /// Show the current database, or migrate to a different database.
    Database {
        #[command(subcommand)]
        run: database::DatabaseCommand,
    },
    /// Export, compare, apply and roll back settings such as models, limits and prices.
    Config {
        #[command(subcommand)]
        run: config::ConfigCommand,
    },
    /// Manage budgets and quotas for API keys, users and teams.
    #[command(name = "budget")]
    Quota {
        #[command(subcommand)]
        run: quota::QuotaCommand,
    },
    /// Change limits, load balancing weights and priorities on a schedule.
    Schedule {
        #[command(subcommand)]
        run: schedule::TimeRuleCommand,
    },
    /// Manage response caching for API keys and teams.
    Cache {
        #[command(subcommand)]
        run: cache::CacheCommand,
    },
    /// Record, read and export the prompts and responses of API keys and teams (off by default).
    Capture {
        #[command(subcommand)]
        run: capture::CaptureCommand,
    },
    /// Manage agent sessions (single runs of an AI agent) and their budgets.
    Session {
        #[command(subcommand)]
        run: session::SessionCommand,
    },
    /// Run large sets of requests in the background, on spare capacity.
    Batch(batch::BatchArgs),
    /// Manage guardrails such as PII redaction and prompt injection detection.
    Guardrail {
        #[command(subcommand)]
        run: firewall::FirewallCommand,
    },
    /// View, export and reconcile usage and spend.
    Usage {
        #[command(subcommand)]
        run: usage::UsageCommand,
    },
    /// Manage cluster nodes, upgrades and backups.
    Cluster {
        #[command(subcommand)]
        run: cluster::ClusterCommand,
    },
    /// Stream the cluster's event log, or view the cluster's state at an earlier time.
    Events {
        #[command(subcommand)]
        run: events::EventsCommand,
    },
    /// Show a summary of cluster health, models and active issues.
    #[command(after_help = "Examples:\n  gateway status\n  gateway status --output json")]
    Status,
    /// Diagnose active issues and suggest fixes.
    ///
    /// Shows when each issue started, what it affects and what to do next. Exits with code 3 if there are any issues.
    Doctor(doctor::DoctorArgs),
    /// Manage alert destinations and rules, and test alert delivery.
    Alert {
        #[command(subcommand)]
        run: alerts::AlertsCommand,
    },
    /// Sign in with single sign-on (SSO) in your browser.
    Login(login::LoginArgs),
    /// Sign out and revoke the login session on this machine.
    Logout,
    /// View your limits and usage, and manage your API keys.
    Me(me::MeArgs),
    /// Search and follow the request log, or show one request with its attempts.
    Logs(Box<logs::LogsArgs>),
    /// List recently rejected requests, even while the database is down. Otherwise, use `gateway logs --errors`.
    #[command(hide = true)]
    Rejections(doctor::RejectionsArgs),
    /// Show error rate, latency, throughput, spend and usage against limits over time.
    Stats(Box<stats::StatsArgs>),
    /// Explain why a request was rejected or queued.
    Why(why::WhyArgs),
    /// Preview how a limit change would have affected past requests.
    Preview(preview::PreviewArgs),
    /// Recommend limit changes, and show what prompt cache misses cost.
    ///
    /// By default, the command analyzes the requests of the last 7 days.
    Advise(time_range::TimeRangeArgs),
    /// Show which API keys had requests rejected or delayed by a limit. You can also refund the usage that was charged
    /// to budgets and quotas.
    Impact(impact::ImpactArgs),
    /// Show the audit log, newest first.
    Audit(doctor::AuditArgs),
    /// Show the anonymous telemetry report. Telemetry is disabled by default.
    Telemetry {
        #[command(subcommand)]
        run: telemetry::TelemetryCommand,
    },
    /// Buy and sell model capacity on the marketplace (disabled by default).
    Marketplace {
        #[command(subcommand)]
        run: marketplace::MarketplaceCommand,
    },
    /// Monitor nodes, utilization, queues and circuit breakers in real time.
    Top(top::TopArgs),
    /// Create the configuration file and admin key for a new node.
    Init(init::InitArgs),
    /// Run a load test and report throughput and latency.
    ///
    /// Exits with code 3 if any request fails or is rejected. Exits with code 1 if the test cannot start or no request
    /// receives a response.
    Bench {
        #[command(flatten)]
        args: Box<BenchArgs>,
        /// API key for the requests. For a local gateway, defaults to the key in ./data/dev/key.
        #[arg(long, value_name = "KEY", hide_env_values = true, help_heading = None::<&str>)]
        api_key: Option<String>,
    },
    /// Print a shell completion script.
    #[command(after_help = "Examples:\n  gateway completions bash > /etc/bash_completion.d/gateway")]
    Completions {
        /// Shell to generate the script for.
        shell: clap_complete::Shell,
    },
    /// Generate the man pages.
    #[command(hide = true)]
    Man {
        /// Directory to write the pages to.
        dir: PathBuf,
    },
}

/// The state that all commands share.
struct Context {
    client: Client,
    output: Output,
    yes: bool,
    confirmation: Option<String>,
}

impl Context {
    /// Switches to the caller's own API key if there is one and no admin key is available. Also returns whether it did.
    fn or_own_key(self, api_key: Option<String>, endpoints: Endpoints) -> Result<(Self, bool), Failure> {
        if api_key.is_none() || self.client.admin_key().is_some() {
            return Ok((self, false));
        }
        Ok((Self { client: Client::new(endpoints, api_key, self.client.timeout())?, ..self }, true))
    }

    /// Prints `warning` and asks the user to confirm a destructive action by typing `name`. Returns an error if the
    /// input does not match. `--yes` skips the prompt, and `--confirm` supplies the input in advance.
    fn confirm(&self, warning: &str, name: &str) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        if let Some(confirmed) = &self.confirmation {
            let other = || {
                Failure::rejected(format!(
                    "The `--confirm` value \"{confirmed}\" does not match \"{name}\". Nothing was changed."
                ))
            };
            return (confirmed == name).then_some(()).ok_or_else(other);
        }
        let prompted = write!(stderr(), "{warning}. Type \"{name}\" to confirm: ").and_then(|()| stderr().flush());
        let mut typed = String::new();
        prompted.and_then(|()| stdin().lock().read_line(&mut typed)).map_err(Failure::io)?;
        if !typed.ends_with('\n') {
            // No line was entered, so end the prompt's line. A write error means that there is no reader.
            let _ = writeln!(stderr());
        }
        if typed.trim() == name {
            return Ok(());
        }
        Err(Failure::rejected(format!(
            "The action was not confirmed, so nothing was changed. To skip the prompt, pass `--confirm '{name}'` or \
             `--yes`."
        )))
    }
}

/// Reads all of standard input as a text file.
fn read_stdin() -> std::io::Result<String> {
    let mut bytes = Vec::new();
    stdin().read_to_end(&mut bytes)?;
    base::text_file::decode(&bytes)
}

/// Runs the command given by the process arguments. `version` is the text of `--version`.
pub fn main(version: &'static str) -> ExitCode {
    let given = help::parse(&std::env::args_os().collect::<Vec<_>>(), version).unwrap_or_else(|error| error.exit());
    let command = <Command as clap::FromArgMatches>::from_arg_matches(&given).unwrap_or_else(|error| error.exit());
    // Two crypto providers are compiled in, so rustls cannot choose a default automatically.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    // Boxing prevents tokio from compiling all commands once for each of its blocking strategies.
    let work: LocalBoxFuture<'_, Result<(), Failure>> = Box::pin(async {
        let global = command.global.clone();
        run(command).await?;
        unknown_names::warn(&given, &global).await;
        Ok(())
    });
    let outcome = match runtime {
        Ok(runtime) => runtime.block_on(work),
        Err(error) => Err(Failure::io(error)),
    };
    let Err(failure) = outcome else { return ExitCode::SUCCESS };
    // If standard error is closed, there is nowhere to report the failure.
    let _ = writeln!(stderr(), "gateway: {failure}");
    ExitCode::from(failure.exit_code())
}

async fn run(command: Command) -> Result<(), Failure> {
    let GlobalArgs { endpoint, admin_key, output, timeout, yes, confirm } = command.global;
    let endpoints = Endpoints::parse(&endpoint)?;
    let uses_api_key = match &command.run {
        TopLevelCommand::Batch(args) => !args.needs_admin(),
        other => matches!(other, TopLevelCommand::Me(_) | TopLevelCommand::Bench { .. }),
    };
    // The environment variable is often set for other commands, so only the flag causes a warning.
    if uses_api_key && admin_key.is_some() && admin_key != std::env::var("TOKLIGENCE_ADMIN_KEY").ok() {
        Output::new(output).progress("Warning: This command ignores `--admin-key`. Use `--api-key` instead.")?;
    }
    let context = |endpoints: Endpoints| -> Result<Context, Failure> {
        let admin_key = match admin_key {
            Some(key) => Some(key),
            None => login::stored_key(&endpoints).or_else(|| endpoints.read_dev_key("admin-key")),
        };
        let client = Client::new(endpoints, admin_key, timeout)?;
        Ok(Context { client, output: Output::new(output), yes, confirmation: confirm.clone() })
    };
    match command.run {
        TopLevelCommand::Key { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::User { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Team { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Model { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Provider { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Profile { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Import { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Database { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Config { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Quota { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Schedule { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Cache { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Mcp { run } => run.run(&context(endpoints.clone())?, endpoints).await,
        TopLevelCommand::Capture { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Session { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Batch(args) if args.needs_admin() => args.run(&context(endpoints)?).await,
        TopLevelCommand::Batch(args) => {
            let key = args
                .api_key
                .clone()
                .or_else(|| login::stored_key(&endpoints))
                .or_else(|| endpoints.read_dev_key("key"));
            let message = "An API key is required. Pass `--api-key`, set `TOKLIGENCE_API_KEY`, or run `gateway login`.";
            let key = key.ok_or_else(|| Failure::NotAllowed(message.to_owned()))?;
            let client = Client::new(endpoints, Some(key), timeout)?;
            args.run(&Context { client, output: Output::new(output), yes, confirmation: confirm }).await
        }
        TopLevelCommand::Catalog { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Guardrail { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Usage { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Cluster { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Events { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Status => status::run(&context(endpoints)?).await,
        TopLevelCommand::Doctor(args) => args.run(&context(endpoints)?).await,
        TopLevelCommand::Alert { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Login(args) => {
            // The user has no key before signing in.
            let client = Client::new(endpoints.clone(), Some("-".to_owned()), timeout)?;
            args.run(&Context { client, output: Output::new(output), yes, confirmation: None }, &endpoints).await
        }
        TopLevelCommand::Logout => login::log_out(&endpoints, timeout, Output::new(output)).await,
        TopLevelCommand::Me(args) => {
            let key = args.key()?.or_else(|| login::stored_key(&endpoints)).or_else(|| endpoints.read_dev_key("key"));
            let message =
                "An API key is required. Run `gateway login`, set `TOKLIGENCE_API_KEY`, or pass `--key-file`.";
            let key = key.ok_or_else(|| Failure::NotAllowed(message.to_owned()))?;
            let client = Client::new(endpoints, Some(key), timeout)?;
            args.run(&Context { client, output: Output::new(output), yes, confirmation: confirm }).await
        }
        TopLevelCommand::Rejections(args) => args.run(&context(endpoints)?).await,
        TopLevelCommand::Logs(mut args) => {
            let (context, is_own) = context(endpoints.clone())?.or_own_key(args.api_key.take(), endpoints)?;
            args.run(&context, is_own).await
        }
        TopLevelCommand::Why(mut args) => {
            let (context, is_own) = context(endpoints.clone())?.or_own_key(args.api_key.take(), endpoints)?;
            args.run(&context, is_own).await
        }
        TopLevelCommand::Preview(args) => args.run(&context(endpoints)?).await,
        TopLevelCommand::Stats(mut args) => {
            let (context, _) = context(endpoints.clone())?.or_own_key(args.api_key.take(), endpoints)?;
            args.run(&context).await
        }
        TopLevelCommand::Advise(time) => advise::run(&context(endpoints)?, &time).await,
        TopLevelCommand::Impact(args) => args.run(&context(endpoints)?).await,
        TopLevelCommand::Audit(args) => args.run(&context(endpoints)?).await,
        TopLevelCommand::Telemetry { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Marketplace { run } => run.run(&context(endpoints)?).await,
        TopLevelCommand::Top(args) => args.run(&context(endpoints)?).await,
        TopLevelCommand::Init(args) => args.run(&context(endpoints)?).await,
        TopLevelCommand::Bench { args, api_key } => {
            let key = api_key.or_else(|| endpoints.read_dev_key("key")).ok_or_else(|| {
                let message =
                    "An API key is required. Pass `--api-key`, or create a key with `gateway key create NAME`.";
                Failure::NotAllowed(message.to_owned())
            })?;
            bench::run(*args, endpoint, key, output == Format::Json).await
        }
        TopLevelCommand::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Command::command(), "gateway", &mut script);
            output::write(&script)
        }
        TopLevelCommand::Man { dir } => std::fs::create_dir_all(&dir)
            .and_then(|()| clap_mangen::generate_to(help::command(), &dir))
            .map_err(Failure::io),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_argument_definitions_are_consistent() {
        help::command().debug_assert();
    }

    #[test]
    fn global_flags_work_before_or_after_the_command() {
        for line in ["gateway --output json key list", "gateway key list --output json"] {
            let command = Command::try_parse_from(line.split(' ')).unwrap();
            assert_eq!(command.global.output, Format::Json);
        }
    }
}
