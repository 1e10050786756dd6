//! `gateway catalog`: updates what the gateway knows about providers' models.

use crate::Context;
use crate::failure::{Failure, ensure_period};
use crate::output::{table, text_cell, time_text};
use admin_api::models::catalog::{
    self as api, ApproveCatalogRequest, CatalogChange, CatalogStatus, RollBackCatalogRequest, UpdateCatalogRequest,
};
use base::format::plural;
use clap::Subcommand;
use gateway_config::catalog::{SOURCE_BYTES_MAX, Sources};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Debug, Subcommand)]
pub(crate) enum CatalogCommand {
    /// Show the catalog's date, and the price changes that need approval.
    Show,
    /// Update the catalog on all nodes, and show what changed for the models in use.
    Update {
        /// JSON files of LiteLLM, genai-prices or pi-ai. Without files, the gateway downloads all three catalogs.
        #[arg(value_name = "FILE")]
        files: Vec<PathBuf>,
        /// Show the changes without applying them.
        #[arg(long)]
        dry_run: bool,
    },
    /// Apply price changes that need approval.
    Approve {
        /// The catalog's names for the models, e.g. openai/gpt-6-luna. Default: all that `gateway catalog show` lists.
        #[arg(value_name = "MODEL")]
        models: Vec<String>,
    },
    /// List the stored versions of the catalog.
    History,
    /// Restore an earlier version of the catalog.
    Rollback {
        /// The version, or 0 for the built-in catalog. Default: the previous version.
        #[arg(value_name = "VERSION")]
        to: Option<u64>,
    },
}

impl CatalogCommand {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let (request, render): (_, fn(&CatalogStatus) -> String) = match self {
            Self::Show => (api::GET.request(), render_status),
            Self::History => (api::GET.request(), render_history),
            Self::Update { files, dry_run } => {
                context.output.progress("Reading the sources...")?;
                let mut sources = Sources::default();
                let files = files.iter().map(|file| read_source(file, &mut sources)).collect::<Result<_, _>>()?;
                (api::UPDATE.with_body(&UpdateCatalogRequest { files, dry_run }), render_change)
            }
            Self::Approve { models } => (api::APPROVE.with_body(&ApproveCatalogRequest { models }), render_change),
            Self::Rollback { to } => (api::ROLL_BACK.with_body(&RollBackCatalogRequest { version: to }), render_change),
        };
        let status = context.client.with_min_timeout(Duration::from_secs(120)).call(request).await?;
        context.output.show(&status, |status| render(status))?;
        context.output.print_notes(&status.notes)
    }
}

/// Returns the text of a source file. It is checked here as well as by the gateway, so that an error can name the file.
fn read_source(file: &Path, sources: &mut Sources) -> Result<String, Failure> {
    let failure =
        |cause: String| Failure::Usage(ensure_period(&format!("Could not read \"{}\": {cause}", file.display())));
    let mut bytes = Vec::new();
    // UTF-16 takes twice the space.
    let read =
        std::fs::File::open(file).and_then(|file| file.take(2 * SOURCE_BYTES_MAX as u64 + 4).read_to_end(&mut bytes));
    let text = read.and_then(|_| base::text_file::decode(&bytes)).map_err(|error| failure(error.to_string()))?;
    sources.add(&text).map_err(|error| failure(error.to_string()))?;
    Ok(text)
}

fn change_table(changes: &[CatalogChange]) -> String {
    let row = |change: &CatalogChange| {
        [Some(&*change.model), Some(&*change.field), change.before.as_deref(), change.after.as_deref()].map(text_cell)
    };
    table(&["MODEL", "FIELD", "BEFORE", "AFTER"], changes.iter().map(row))
}

fn render_status(status: &CatalogStatus) -> String {
    let [date, source] = [&*status.as_of, &*status.source].map(text_cell);
    let state = match status.dry_run {
        true => "This was a dry run, so nothing was applied.".to_owned(),
        false => format!("The catalog is at version {}, with data of {date} from {source}.", status.version),
    };
    if status.held.is_empty() {
        return state;
    }
    format!(
        "These prices apply only after you run `gateway catalog approve`:\n{}\n\n{state}",
        change_table(&status.held)
    )
}

fn render_change(status: &CatalogStatus) -> String {
    let in_use = match status.changes.is_empty() {
        true => "Nothing changes for the models in use.".to_owned(),
        false => {
            format!("Changes to the models in use (token prices are per million):\n{}", change_table(&status.changes))
        }
    };
    format!("Found differences in {}. {in_use}\n\n{}", plural(status.changed_models, "model"), render_status(status))
}

fn render_history(status: &CatalogStatus) -> String {
    let stored = status
        .history
        .iter()
        .map(|row| [row.version.to_string(), time_text(&row.created_at), text_cell(&*row.summary)]);
    table(&["VERSION", "TIME", "CHANGE"], stored.chain([["0", "-", "Built-in catalog"].map(str::to_owned)]))
}
