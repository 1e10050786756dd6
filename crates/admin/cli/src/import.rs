//! `gateway import`: imports the configuration and data of another gateway.

mod bedrock;
mod deployments;
mod input;
mod limits;
mod model_access;
mod models;
mod providers;
mod report;
mod request;
mod secrets;
mod source;
mod spend;
mod tenants;
mod unused;
mod yaml;
mod yaml_limits;

use super::Context;
use super::client::Client;
use super::duration;
use super::failure::Failure;
use super::output::{sanitize, table, text_cell};
use admin_api::access::sync::SyncStep;
use admin_api::spend::external_usage::{self, ImportUsageRequest};
use base::format::plural;
use clap::{Args, Subcommand};
use models::Models;
use report::ImportReport;
use request::ImportResult;
use serde_json::json;
use source::Source;
use spend::SpendOutcome;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;
use tenants::Tenants;

/// The shortest interval at which `gateway import litellm --follow` reads spend from LiteLLM's database.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The timeout for the import, which writes thousands of users in one transaction.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(600);
/// The name under which the gateway records the origin of imported data.
const ORIGIN: &str = "litellm";
/// The subject under which the settings of the whole proxy are reported.
const PROXY: &str = "the proxy";

#[derive(Debug, Subcommand)]
pub(super) enum ImportCommand {
    /// Import models, teams, users, budgets and API keys from a LiteLLM proxy. Existing API keys keep working.
    #[command(after_help = "Examples:\n  \
                            gateway import litellm config.yaml --dry-run\n  \
                            gateway import litellm config.yaml --database postgres://localhost/litellm --follow")]
    Litellm(LitellmArgs),
}

#[derive(Debug, Args)]
pub(super) struct LitellmArgs {
    /// Path to LiteLLM's config.yaml.
    file: PathBuf,
    /// URL of the LiteLLM database. The import never writes to this database. Defaults to `database_url` in LiteLLM's
    /// configuration file.
    #[arg(long, env = "LITELLM_DATABASE_URL", hide_env_values = true, value_name = "URL")]
    database: Option<String>,
    /// LiteLLM's salt key, used to decrypt credentials stored in its database [default: LiteLLM's master key].
    #[arg(long, env = "LITELLM_SALT_KEY", hide_env_values = true, value_name = "KEY")]
    salt_key: Option<String>,
    /// Show how each setting would be imported, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Keep running and sync spend from LiteLLM every minute, so that spend on both gateways counts toward your budgets
    /// during the migration.
    #[arg(long, conflicts_with = "dry_run")]
    follow: bool,
    /// Time between two syncs of `--follow`, e.g. 10s.
    #[arg(long, default_value = "1m", value_parser = duration::parse, requires = "follow", value_name = "DURATION")]
    interval: Duration,
}

impl ImportCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let Self::Litellm(args) = self;
        args.run(context).await
    }
}

impl LitellmArgs {
    async fn run(self, context: &Context) -> Result<(), Failure> {
        let mut source = Source::from_file(&self.file)?;
        let in_file = source.database_url();
        let database = self.database.clone().filter(|url| !url.trim().is_empty()).or(in_file);
        if let Some(url) = &database {
            source.read_database(url, self.salt_key.clone()).await?;
        }
        let client = context.client.with_min_timeout(IMPORT_TIMEOUT);
        let time_zone = client.call(external_usage::GET_BASELINE.request().at(ORIGIN)).await?.into_inner().time_zone;
        let mut report = ImportReport::default();
        let mut models = Models::read(&source, &mut report);
        let mut tenants = Tenants::read(&source, &time_zone, &mut models, &mut report);
        let usage = ImportUsageRequest { from: ORIGIN.to_owned(), rows: spend::daily_usage(&source, &mut report) };
        source.report_unused(&mut report);
        tenants.suspend_unenforced(&report);
        if database.is_none() {
            let note = "No database URL was found. Add `--database URL` to import teams, users and API keys";
            report.add_manual(PROXY, "database_url", note);
        }
        let unenforced = unenforced_error(&report);
        let dry_run = self.dry_run || unenforced.is_some();
        let result = request::send(&client, &models, database.is_some().then_some(&tenants), dry_run).await?;
        result.add_to_report(&mut report);
        let rejection = unenforced.or_else(|| result.rejection());
        let mut skipped = Vec::new();
        let spent = if self.dry_run {
            json!({ "counted": tenants.spend.len() })
        } else {
            let spent = spend::record(&client, &tenants.spend).await?;
            // These records replace the last import's records. Their API keys must exist first.
            if database.is_some() && rejection.is_none() {
                client.call(external_usage::IMPORT_USAGE.with_body(&usage)).await?;
            }
            skipped.clone_from(&spent.skipped);
            json!(spent)
        };
        let output = json!({
            "verdicts": report, "models": result.models_json(), "people": result.tenants_json(), "spent": spent,
            "dry_run": self.dry_run, "previous_version": result.sync.previous_version,
        });
        context.output.show(&output, |_| render_result(&report, &result, rejection.is_some()))?;
        match (rejection, self.follow) {
            (None, _) => context.output.print_notes(&skipped)?,
            (Some(rejection), true) => context.output.progress(&rejection)?,
            (Some(rejection), false) => return Err(Failure::rejected(rejection)),
        }
        match (self.follow, &database) {
            (true, Some(url)) => self.follow_spend(context, &client, url, skipped.into_iter().collect()).await,
            (true, None) => Err(Failure::Usage(
                "`--follow` keeps syncing spend from LiteLLM's database, so it needs the database's URL. Add \
                 `--database URL`."
                    .to_owned(),
            )),
            (false, _) => Ok(()),
        }
    }

    /// Keeps counting LiteLLM's spend against the gateway's budgets. `shown` contains the messages about skipped rows
    /// that have already been printed.
    async fn follow_spend(
        &self,
        context: &Context,
        client: &Client,
        url: &str,
        mut shown: BTreeSet<String>,
    ) -> Result<(), Failure> {
        let interval = self.interval.max(INTERVAL_MIN);
        let delay = humantime::format_duration(interval);
        let progress = |text: &str| context.output.progress(text);
        progress(&format!(
            "\nSyncing spend from LiteLLM every {delay}. Press Ctrl-C to stop once no clients use LiteLLM."
        ))?;
        loop {
            tokio::time::sleep(interval).await;
            match self.sync_spend(client, url).await {
                Ok(SpendOutcome { counted, skipped, .. }) => {
                    skipped
                        .iter()
                        .filter(|note| !shown.contains(*note))
                        .try_for_each(|note| progress(&sanitize(note)))?;
                    shown = skipped.into_iter().collect();
                    if counted > 0 {
                        progress(&format!("Synced new LiteLLM spend for {}.", plural(counted, "budget")))?;
                    }
                }
                Err(error) => {
                    progress(&format!("Failed to sync spend from LiteLLM. Retrying in {delay}. Cause: {error}"))?;
                }
            }
        }
    }

    async fn sync_spend(&self, client: &Client, url: &str) -> Result<SpendOutcome, Failure> {
        // Spend does not depend on the configuration file, or on the gateway's time zone.
        let mut source = Source::default();
        source.read_database(url, None).await?;
        let tenants = Tenants::read(&source, "UTC", &mut Models::default(), &mut ImportReport::default());
        spend::record(client, &tenants.spend).await
    }
}

/// Returns the error for the restrictions of the whole proxy that the gateway cannot enforce, if there are any.
fn unenforced_error(report: &ImportReport) -> Option<String> {
    let fields = report.unenforced().filter(|(subject, _)| *subject == PROXY).map(|(_, field)| sanitize(field));
    let fields = Vec::from_iter(fields.collect::<BTreeSet<_>>()).join(", ");
    (!fields.is_empty()).then(|| {
        format!(
            "Cannot import, because the gateway cannot enforce these restrictions of the whole proxy: {fields}. \
             Plan their replacements, set them to `false` in a copy of LiteLLM's configuration file, and import the copy."
        )
    })
}

fn render_result(report: &ImportReport, result: &ImportResult, is_rejected: bool) -> String {
    let mut parts = vec![report.render()];
    let tenants = &*result.sync;
    let row =
        |step: &SyncStep| [Some(step.kind.as_str()), Some(step.name.as_str()), step.why.as_deref()].map(text_cell);
    let rejected: Vec<_> = tenants.steps.iter().filter(|step| step.did == "refuse").map(row).collect();
    if !rejected.is_empty() {
        parts.push(table(&["TYPE", "NAME", "ERROR"], rejected));
    }
    let skipped: Vec<_> = tenants.skipped.iter().filter(|step| !request::is_model_step(step)).map(row).collect();
    if !skipped.is_empty() {
        parts.push(table(&["TYPE", "NAME", "REASON SKIPPED"], skipped));
    }
    let revoked = match if result.has_tenants { tenants.missing_keys.len() } else { 0 } {
        0 => String::new(),
        count => format!(", {} revoked (deleted in LiteLLM)", plural(count as u64, "API key")),
    };
    parts.push(format!(
        "Models and aliases: {}\nTeams, users and API keys: {} created, {} updated, {} unchanged, {} rejected{revoked}",
        plural(tenants.models.as_ref().map_or(0, |models| models.changes.len()) as u64, "change"),
        tenants.made,
        tenants.changed,
        tenants.same,
        tenants.refused
    ));
    let unpriced: Vec<_> = result.without_price.iter().flatten().map(|model| text_cell(model.as_str())).collect();
    if !unpriced.is_empty() {
        parts.push(format!(
            "These models have no price, so budgets count them at $0 or at a fallback price: {}.\nRun `gateway model price import FILE` \
             with LiteLLM's catalog, `gateway model price builtin`, or `gateway model price set MODEL`.",
            unpriced.join(", ")
        ));
    }
    let next_step = match (tenants.done, result.has_tenants) {
        _ if is_rejected => "Nothing was imported.",
        (false, _) => "Nothing was changed. Run the command without `--dry-run` to import.",
        (true, true) => {
            "Your LiteLLM API keys now work with this gateway, unless they are suspended. Run `gateway model test \
             MODEL` to check a provider, and `gateway key list --imported` to see which keys are in use."
        }
        (true, false) => "Run `gateway model test MODEL` to check a provider.",
    };
    parts.extend(tenants.notes.iter().map(|note| sanitize(note)));
    parts.push(next_step.to_owned());
    let undo = |version| format!("To undo the import, run `gateway config rollback {version}`.");
    parts.extend(tenants.previous_version.map(undo));
    parts.join("\n\n")
}
