//! `gateway import`: imports the configuration and data of another gateway.

mod models;
mod providers;
mod report;
mod secrets;
mod source;
mod tenants;
mod yaml_limits;

use super::Context;
use super::client::{Call, Client};
use super::failure::Failure;
use super::output::{cell, table};
use base::format::plural;
use clap::{Args, Subcommand};
use models::Models;
use report::ImportReport;
use serde_json::{Map, Value, json};
use source::Source;
use std::path::PathBuf;
use std::time::Duration;
use tenants::Tenants;

/// The interval at which spend is read from the other gateway.
const SYNC_INTERVAL: Duration = Duration::from_secs(60);
/// The timeout for the import, which writes thousands of users in one transaction.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(600);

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
    /// Keep running and sync spend from LiteLLM every minute, so that budgets cover both gateways during the migration.
    #[arg(long, conflicts_with = "dry_run")]
    follow: bool,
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
        let database = self.database.clone().or_else(|| source.database());
        if let Some(url) = &database {
            source.read_database(url, self.salt_key.clone()).await?;
        }
        let mut said = ImportReport::default();
        let mut models = Models::read(&source, &mut said);
        let people = Tenants::read(&source, &mut models, &mut said);
        if database.is_none() {
            said.add_manual(
                "the proxy",
                "database_url",
                "No database URL was found. Add `--database URL` to import teams, users and API keys",
            );
        }
        let client = context.client.with_min_timeout(IMPORT_TIMEOUT);
        let done = apply_import(&client, &models, &people, self.dry_run).await?;
        let spent = match self.dry_run {
            true => json!({ "counted": people.spent.len() }),
            false => client.json(Call::put(&["spent-elsewhere"], &json!({ "rows": people.spent }))).await?,
        };
        if !self.dry_run {
            client
                .json::<Value>(Call::put(
                    &["used-elsewhere"],
                    &json!({ "from": "litellm", "rows": daily_usage(&source) }),
                ))
                .await?;
        }
        let all = json!({ "verdicts": said, "models": done.models, "people": done.people, "spent": spent, "dry_run": self.dry_run });
        context.output.show(&all, |_| text(&said, &done, self.dry_run))?;
        let refused = done.people["refused"].as_u64().unwrap_or(0);
        if refused > 0 {
            return Err(Failure::Refused(format!(
                "No teams, users or API keys were imported because {} failed validation. Fix the errors listed \
                 above and import again.",
                plural(refused, "record")
            )));
        }
        match (self.follow, database) {
            (true, Some(url)) => sync_spend(context, &self.file, (&url, self.salt_key)).await,
            (true, None) => {
                Err(Failure::Usage("`--follow` requires LiteLLM's database. Add `--database URL`.".to_owned()))
            }
            (false, _) => Ok(()),
        }
    }
}

/// The changes that were applied, or that a dry run would apply.
struct ImportResult {
    models: Value,
    people: Value,
}

async fn apply_import(
    client: &Client,
    models: &Models,
    people: &Tenants,
    dry_run: bool,
) -> Result<ImportResult, Failure> {
    // Keep the entries that others have added.
    let now: Value = client.json(Call::get(&["config"])).await?;
    let with = |part: &str, ours: Map<String, Value>| {
        let mut all = now[part].as_object().cloned().unwrap_or_default();
        all.extend(ours);
        all
    };
    let tables = models.tables.iter().map(|(name, table)| (name.clone(), table.clone().into())).collect();
    let aliases = models.aliases.iter().map(|(alias, model)| (alias.clone(), model.as_str().into())).collect();
    let body = json!({ "models": with("models", tables), "aliases": with("aliases", aliases), "version": now["version"], "dry_run": dry_run });
    let mut changed: Value = client.json(Call::put(&["config"], &body)).await?;
    if !dry_run {
        let known: Value = client.json(Call::get(&["prices"])).await?;
        for (model, price) in &models.prices {
            let is_same = |row: &&Value| {
                row["model"] == **model
                    && price.as_object().into_iter().flatten().all(|(field, value)| row[field] == *value)
            };
            if known["prices"].as_array().into_iter().flatten().find(is_same).is_none() {
                client.json::<Value>(Call::put(&["prices", model], price)).await?;
            }
        }
        let known: Value = client.json(Call::get(&["prices"])).await?;
        let without_price = known["without_price"].as_array().into_iter().flatten();
        changed["without_price"] =
            without_price.filter(|model| models.tables.contains_key(&cell(model))).cloned().collect();
        for (name, limits) in &people.profiles {
            client.json::<Value>(Call::put(&["profiles", name], limits)).await?;
        }
    }
    let keys = people.keys.iter().map(|key| inline_profile(key, people, dry_run)).collect::<Vec<_>>();
    let body = |dry_run: bool| json!({ "from": "litellm", "teams": people.teams, "users": people.users, "keys": keys, "dry_run": dry_run });
    if people.keys.is_empty() {
        return Ok(ImportResult { models: changed, people: json!({}) });
    }
    let mut planned: Value = client.json(Call::put(&["people"], &body(true))).await?;
    if dry_run || planned["refused"].as_u64() > Some(0) {
        return Ok(ImportResult { models: changed, people: planned });
    }
    // Revoke keys that were deleted in LiteLLM, because a replacement key may reuse the name.
    for gone in planned["missing_keys"].as_array().into_iter().flatten() {
        client.json::<Value>(Call::delete(&["keys", gone["id"].as_str().unwrap_or_default()])).await?;
    }
    let missing = planned["missing_keys"].take();
    let mut done: Value = client.json(Call::put(&["people"], &body(false))).await?;
    done["missing_keys"] = missing;
    Ok(ImportResult { models: changed, people: done })
}

/// Inlines a key's profile for a dry run, in which the profile does not exist yet.
fn inline_profile(key: &Value, people: &Tenants, dry_run: bool) -> Value {
    let mut key = key.clone();
    let profile = key["profile"].as_str().and_then(|name| people.profiles.get(name)).filter(|_| dry_run).cloned();
    if let (Some(profile), Some(fields)) = (profile, key.as_object_mut()) {
        fields.remove("profile");
        fields.extend(profile);
    }
    key
}

/// Returns the daily usage that LiteLLM recorded.
fn daily_usage(source: &Source) -> Vec<Value> {
    let rows = source.rows("LiteLLM_DailyUserSpend").iter().filter(|row| row["api_requests"].as_u64() > Some(0));
    let day = |row: &Value| {
        let model = row["model_group"].as_str().filter(|name| !name.is_empty()).or_else(|| row["model"].as_str());
        json!({
            "day": row["date"], "sha256": row["api_key"], "model": model.unwrap_or("unknown"), "calls": row["api_requests"],
            "failed": row["failed_requests"], "input_tokens": row["prompt_tokens"], "output_tokens": row["completion_tokens"],
            "cost_nano_usd": (row["spend"].as_f64().unwrap_or(0.0).max(0.0) * 1e9).round() as u64,
        })
    };
    rows.map(day).collect()
}

/// Reads spend from LiteLLM every minute and counts it against the gateway's budgets.
async fn sync_spend(
    context: &Context,
    file: &std::path::Path,
    (url, salt): (&str, Option<String>),
) -> Result<(), Failure> {
    context
        .output
        .progress("\nSyncing spend from LiteLLM every minute. Press Ctrl-C to stop once no clients use LiteLLM.")?;
    loop {
        tokio::time::sleep(SYNC_INTERVAL).await;
        let read = async {
            let mut source = Source::from_file(file)?;
            source.read_database(url, salt.clone()).await?;
            let mut said = ImportReport::default();
            let mut models = Models::default();
            let people = Tenants::read(&source, &mut models, &mut said);
            let client = context.client.with_min_timeout(IMPORT_TIMEOUT);
            client.json::<Value>(Call::put(&["spent-elsewhere"], &json!({ "rows": people.spent }))).await
        };
        match read.await {
            Ok(spent) if spent["counted"].as_u64() > Some(0) => {
                let budgets = plural(spent["counted"].as_u64().unwrap_or(0), "budget");
                context.output.progress(&format!("Synced new LiteLLM spend for {budgets}."))?;
            }
            Ok(_) => {}
            Err(why) => context
                .output
                .progress(&format!("Failed to sync spend from LiteLLM. Retrying in one minute. Cause: {why}"))?,
        }
    }
}

fn text(said: &ImportReport, done: &ImportResult, dry_run: bool) -> String {
    let mut parts = vec![said.render()];
    let changes = done.models["changes"].as_array().map_or(0, Vec::len);
    let count = |name: &str| done.people[name].as_u64().unwrap_or(0);
    let refused = done.people["steps"].as_array().into_iter().flatten().filter(|step| step["did"] == "refuse");
    let refused: Vec<[String; 3]> =
        refused.map(|step| [cell(&step["kind"]), cell(&step["name"]), cell(&step["why"])]).collect();
    if !refused.is_empty() {
        parts.push(table(&["TYPE", "NAME", "ERROR"], refused));
    }
    let skipped = done.people["skipped"].as_array().into_iter().flatten();
    let skipped: Vec<[String; 3]> =
        skipped.map(|step| ["kind", "name", "why"].map(|field| cell(&step[field]))).collect();
    if !skipped.is_empty() {
        parts.push(table(&["TYPE", "NAME", "REASON SKIPPED"], skipped));
    }
    let gone = done.people["missing_keys"].as_array().map_or(0, Vec::len);
    let gone = if gone > 0 {
        format!(", {} revoked (deleted in LiteLLM)", plural(gone as u64, "API key"))
    } else {
        String::new()
    };
    let sums = format!(
        "Models and aliases: {}\nTeams, users and API keys: {} created, {} updated, {} unchanged, {} rejected{gone}",
        plural(changes as u64, "change"),
        count("made"),
        count("changed"),
        count("same"),
        count("refused")
    );
    parts.push(sums);
    let unpriced: Vec<_> = done.models["without_price"].as_array().into_iter().flatten().map(cell).collect();
    if !unpriced.is_empty() {
        parts.push(format!(
            "These models have no price, so budgets do not limit them: {}.\nRun `gateway model price import FILE` \
             with LiteLLM's catalog, `gateway model price builtin`, or `gateway model price set MODEL`.",
            unpriced.join(", ")
        ));
    }
    parts.push(match dry_run {
        true => "Nothing was changed. Run the command without `--dry-run` to import.".to_owned(),
        false => "Your LiteLLM API keys now work with this gateway. Run `gateway model test MODEL` to check a \
                  provider, and `gateway key list --imported` to see which keys are in use."
            .to_owned(),
    });
    parts.join("\n\n")
}
