//! `gateway database`: shows which database the nodes use, and migrates data to another database.

use super::Context;
use super::failure::{Failure, ensure_period};
use super::output::{pairs, table, text_cell};
use admin_api::cluster::database;
use base::clock::{boot, boot_us};
use base::format::{count, plural};
use clap::{Args, Subcommand};
use config_loader::FileArgs;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::json;
use std::time::Duration;
use store::db::{CopySummary, Database, DatabaseTransfer, Progress, TransferError};

/// The interval at which `gateway database move` copies new changes to the destination database and checks which
/// database each node uses.
const SYNC_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Subcommand)]
pub(super) enum DatabaseCommand {
    /// Show which database each node uses.
    Status,
    /// Migrate all data to another database while the gateway continues to serve requests.
    #[command(after_help = "Examples:\n  gateway database move --to env:NEW_DATABASE_URL --config gateway.toml")]
    Move(MoveArgs),
}

#[derive(Debug, Args)]
pub(super) struct MoveArgs {
    /// Destination database: `postgres://USER:PASSWORD@HOST/NAME`, `sqlite:PATH`, or `env:NAME` to read the URL from an
    /// environment variable.
    #[arg(long, value_name = "URL")]
    to: String,
    /// Source database. Defaults to the database in the node's configuration file.
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    /// Exit after copying the existing data once. By default, the command keeps copying new changes until every node
    /// has switched to the destination database.
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    node: FileArgs,
}

impl DatabaseCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            DatabaseCommand::Status => {
                let status = context.client.call(database::STATUS.request()).await?;
                context.output.show(&status, |status| {
                    let rows = status.nodes.iter().map(|node| [node.node.to_string(), text_cell(node.name.as_deref())]);
                    table(&["NODE", "DATABASE"], rows)
                })
            }
            DatabaseCommand::Move(args) => args.run(context).await,
        }
    }
}

impl MoveArgs {
    async fn run(self, context: &Context) -> Result<(), Failure> {
        let to = resolve_url(&self.to)?;
        let from = match self.from {
            Some(from) => resolve_url(&from)?,
            None => {
                let loaded = self.node.load().map_err(|problems| Failure::Usage(problems.join("; ")))?;
                let dir = raft::recovery::NodeLocation::from_config(&loaded.config.raft).data_dir;
                config_loader::database_address(&loaded.config.api, &dir)
                    .map_err(|error| Failure::Usage(error.to_string()))?
            }
        };
        if let Some(path) = from.strip_prefix("sqlite:").filter(|path| !std::path::Path::new(path).exists()) {
            let message = format!(
                "The source database \"{path}\" does not exist. Pass the node's configuration file with `--config`, or \
                 the database URL with `--from`."
            );
            return Err(Failure::rejected(message));
        }
        let from = open_database(&from).await?;
        let to = open_database(&to).await?;
        let from_id = from.id().await.map_err(|error| unhealthy_error(&error))?;
        let name = to.name().to_owned();
        let mover = DatabaseTransfer::start(from, to).await.map_err(to_failure)?;
        let mut moved = copy(context, &mover).await?;
        let shown = json!({ "to": name, "rows": moved.rows });
        context.output.show(&shown, |_| render_copy_summary(&name, &moved))?;
        if self.once {
            return Ok(());
        }
        context.output.progress(&format!(
            "\nNext, switch the nodes one at a time: set `identity.database_url` and restart the node.\n\
             This command keeps copying new changes, and exits when all nodes use {name}."
        ))?;
        self::sync_until_cutover(context, &mover, &mut moved, &from_id).await
    }
}

/// Keeps copying new changes to the destination database until no node uses the source database, whose ID is `from`.
async fn sync_until_cutover(
    context: &Context,
    mover: &DatabaseTransfer,
    moved: &mut CopySummary,
    from: &str,
) -> Result<(), Failure> {
    let mut copied: usize = 0;
    let mut reported = Vec::new();
    loop {
        copied += mover.sync_changes(&mut moved.cursor).await.map_err(to_failure)?;
        let status = context.client.call(database::STATUS.request()).await;
        // A starting node may not respond or may not know its peers yet, so it could be using either database.
        let nodes = status.map(|status| status.into_inner().nodes).unwrap_or_default();
        let remaining: Vec<String> =
            nodes.iter().filter(|node| node.id.as_deref() == Some(from)).map(|node| node.node.to_string()).collect();
        let are_all_known = !nodes.is_empty() && nodes.iter().all(|node| node.id.is_some());
        if are_all_known && remaining.is_empty() {
            // Copy anything that the last node wrote while it was stopping.
            copied += mover.sync_changes(&mut moved.cursor).await.map_err(to_failure)?;
            return context.output.progress(&format!(
                "All nodes use the new database. Copied {} after the initial copy. \
                 The old database still has its data.",
                plural(copied as u64, "change")
            ));
        }
        if are_all_known && remaining != reported {
            context.output.progress(&format!("Still using the old database: node {}", remaining.join(", ")))?;
            reported = remaining;
        }
        tokio::time::sleep(SYNC_INTERVAL).await;
    }
}

async fn copy(context: &Context, mover: &DatabaseTransfer) -> Result<CopySummary, Failure> {
    let bar = if context.output.is_table() { ProgressBar::new(0) } else { ProgressBar::hidden() };
    // An invalid template only affects the appearance.
    let style = ProgressStyle::with_template("{bar:30} {pos}/{len} usage records  {elapsed} (eta {eta})  {msg}");
    bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    let on_progress = |progress: Progress| {
        bar.set_length(progress.total);
        bar.set_position(progress.done);
        bar.set_message(progress.table);
    };
    let started_us = boot_us();
    let moved = mover.copy(on_progress).await.map_err(to_failure);
    bar.finish_and_clear();
    tracing::debug!(took_us = boot_us() - started_us, at = ?boot(), "finished copying the rows");
    moved
}

fn render_copy_summary(name: &str, moved: &CopySummary) -> String {
    let shown = [
        ("teams", "teams"),
        ("users", "users"),
        ("api_keys", "API keys"),
        ("prices", "prices"),
        ("usage_entries", "usage records"),
        ("audit_events", "audit log entries"),
        ("responses", "conversations"),
    ];
    let counts = shown.map(|(table, name)| (name, count(moved.rows.get(table).copied().unwrap_or(0))));
    format!("Copied all data to {name} and verified it:\n\n{}", pairs(counts))
}

/// Returns the database URL that `text` specifies, either directly or as a reference to an environment variable
/// (`env:NAME`) or a file (`file:PATH`).
fn resolve_url(text: &str) -> Result<String, Failure> {
    let secret = gateway_config::Secret::new(text.to_owned());
    secret.reveal_address().map_err(|error| Failure::Usage(ensure_period(&format!("Invalid database URL: {error}"))))
}

async fn open_database(address: &str) -> Result<Database, Failure> {
    let database = Database::open(address).await.map_err(|error| unhealthy_error(&error))?;
    database.prepare().await.map_err(|error| unhealthy_error(&error))?;
    Ok(database)
}

fn unhealthy_error(error: &dyn std::error::Error) -> Failure {
    Failure::Unhealthy(ensure_period(&format!("Could not access the database: {error}")))
}

fn to_failure(transfer_error: TransferError) -> Failure {
    match transfer_error {
        TransferError::Database(error) => Failure::Unhealthy(format!(
            "The migration was interrupted by a database error ({error}). Run the command again to resume."
        )),
        transfer_error => {
            Failure::rejected(ensure_period(&format!("Could not migrate the database: {transfer_error}")))
        }
    }
}
