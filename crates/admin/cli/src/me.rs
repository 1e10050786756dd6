//! `gateway me`: shows the holder of a key its permissions, usage and remaining quota.

use super::Context;
use super::client::Call;
use super::describe::{amount, label, models_suffix, render_fields};
use super::failure::Failure;
use super::key::render_created;
use super::output::{cell, table};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
                        gateway me\n  \
                        gateway me create-key laptop --expires 30d")]
pub(super) struct MeArgs {
    /// Your API key. We recommend setting the key with the environment variable instead of this option. For a local
    /// gateway, defaults to the key in ./data/dev/key.
    #[arg(long, env = "TOKLIGENCE_API_KEY", hide_env_values = true, value_name = "KEY")]
    api_key: Option<String>,
    /// Read your API key from this file.
    #[arg(long, value_name = "PATH", conflicts_with = "api_key")]
    key_file: Option<PathBuf>,
    #[command(subcommand)]
    run: Option<MeCommand>,
}

/// The self-service commands for signed-in users.
#[derive(Debug, Subcommand)]
enum MeCommand {
    /// List your API keys.
    Keys,
    /// Create an API key for yourself. The secret is shown only once.
    #[command(alias = "new-key")]
    CreateKey {
        /// Name for the new API key.
        name: String,
        /// Comma-separated list of models that the key can use. Defaults to all models that are available to your team.
        #[arg(long, value_delimiter = ',')]
        models: Vec<String>,
        /// Tag for this key's requests in usage reports.
        #[arg(long)]
        tag: Option<String>,
        /// Time until the key expires, e.g. 30d.
        #[arg(long = "expires", alias = "expires-in", value_name = "DURATION")]
        #[arg(value_parser = crate::duration::parse)]
        expires_in: Option<Duration>,
    },
    /// Generate a new secret for one of your API keys. The old secret remains valid for 24 hours.
    #[command(alias = "renew-key")]
    RotateKey {
        /// API key name or ID.
        key: String,
    },
    /// Permanently revoke one of your API keys.
    #[command(alias = "end-key")]
    RevokeKey {
        /// API key name or ID.
        key: String,
    },
    /// Choose which of your teams is billed for your requests.
    Team {
        /// Team name.
        team: String,
    },
}

impl MeArgs {
    /// Returns the API key to authenticate with.
    pub(super) fn key(&self) -> Result<Option<String>, Failure> {
        let Some(path) = &self.key_file else { return Ok(self.api_key.clone()) };
        let key = std::fs::read_to_string(path);
        key.map(|key| Some(key.trim().to_owned()))
            .map_err(|error| Failure::Refused(format!("Cannot read the API key from {}: {error}.", path.display())))
    }
}

impl MeArgs {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let client = &context.client;
        let call = match &self.run {
            None => {
                let me: Value = client.fetch_me().await?;
                return context.output.show(&me, render);
            }
            Some(MeCommand::Keys) => {
                let keys: Value = client.json(Call::get(&["me", "keys"])).await?;
                return context.output.show(&keys, own_keys);
            }
            Some(MeCommand::CreateKey { name, models, tag, expires_in }) => {
                let mut body = json!({ "name": name });
                if !models.is_empty() {
                    body["models"] = json!(models);
                }
                if let Some(tag) = tag {
                    body["tag"] = json!(tag);
                }
                if let Some(span) = expires_in {
                    body["expires_in_s"] = json!(span.as_secs());
                }
                let made: Value = client.json(Call::post(&["me", "keys"], &body)).await?;
                return context.output.show(&made, render_created);
            }
            Some(MeCommand::RotateKey { key }) => {
                let path = ["me", "keys", key, "rotate"];
                let renewed: Value = client.json(Call::post(&path, &json!({}))).await?;
                return context.output.show(&renewed, render_created);
            }
            Some(MeCommand::RevokeKey { key }) => {
                context.confirm(&format!("This permanently revokes API key \"{key}\""), key)?;
                let ended: Value = client.json(Call::delete(&["me", "keys", key])).await?;
                return context.output.show(&ended, render_fields);
            }
            Some(MeCommand::Team { team }) => Call::post(&["me", "team"], &json!({ "team": team })),
        };
        let done: Value = client.json(call).await?;
        context.output.show(&done, render_fields)
    }
}

fn own_keys(keys: &Value) -> String {
    let rows = keys["keys"].as_array().into_iter().flatten();
    let rows = rows.map(|key| ["name", "prefix", "created_at", "expires_at"].map(|name| cell(&key[name])));
    let most = keys["most"].as_u64().unwrap_or(0);
    let may = match most {
        0 => "You cannot create your own API keys. Ask your team lead for one.".to_owned(),
        _ => format!(
            "You can have up to {}. Create one with `gateway me create-key NAME`.",
            base::format::plural(most, "API key")
        ),
    };
    format!("{}\n\n{may}", table(&["NAME", "PREFIX", "CREATED", "EXPIRES"], rows))
}

fn render(me: &Value) -> String {
    let rows = |name: &str| me[name].as_array().cloned().unwrap_or_default();
    let whose = |limit: &Value| match limit["whose"]["of"].as_str() {
        Some("key") => "this key".to_owned(),
        Some(of) => format!("{of} {}", cell(&limit["whose"]["name"])),
        None => String::new(),
    };
    let limits = rows("limits").into_iter().map(|limit| match limit["quota"].as_str() {
        Some(name) => {
            let [used, left, most] = ["used", "left", "limit"].map(|field| amount(name, &limit[field]));
            [whose(&limit), label(name) + &models_suffix(&limit), used, left, most, cell(&limit["resets_at"])]
        }
        None => {
            let name = cell(&limit["limit_of"]);
            [
                whose(&limit),
                label(&name),
                "-".to_owned(),
                "-".to_owned(),
                amount(&name, &limit["limit"]),
                "-".to_owned(),
            ]
        }
    });
    let limits: Vec<_> = limits.collect();
    let models = rows("models").into_iter().map(|model| {
        let price = |field: &str| model[field].as_str().map_or_else(|| "unknown".to_owned(), str::to_owned);
        [cell(&model["name"]), price("input_usd_per_million"), price("output_usd_per_million")]
    });
    let models = table(&["MODEL", "INPUT ($ PER 1M TOKENS)", "OUTPUT ($ PER 1M TOKENS)"], models);
    let who = match me["key"]["name"].as_str() {
        Some(_) => {
            format!("API key: {}, user: {}, team: {}", cell(&me["key"]["name"]), cell(&me["user"]), cell(&me["team"]))
        }
        None => "You are using the admin key, which has no limits.".to_owned(),
    };
    let limits = match limits.is_empty() {
        true => "No key, user or team limits apply.".to_owned(),
        false => table(&["APPLIES TO", "TYPE", "USED", "REMAINING", "LIMIT", "RESETS"], limits),
    };
    let used = me["used"]["models"].as_array().filter(|used| !used.is_empty()).map_or_else(String::new, |used| {
        let columns = [("USAGE THIS MONTH", "model")].into_iter().chain(crate::usage::TOTAL_COLUMNS);
        let (head, fields): (Vec<&str>, Vec<&str>) = columns.unzip();
        let rows = used.iter().map(|one| fields.iter().map(|name| amount(name, &one[*name])).collect::<Vec<_>>());
        table(&head, rows) + "\n\n"
    });
    format!("{who}\n\n{limits}\n\n{used}{models}")
}
