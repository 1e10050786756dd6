//! `gateway me`: shows callers their own permissions, usage and remaining quotas, and manages their API keys.

use super::Context;
use super::describe::{format_value, label, render_fields};
use super::failure::Failure;
use super::key::render_created;
use super::output::{list_cell, table, text_cell};
use super::usage::TOTAL_COLUMNS;
use admin_api::Patch;
use admin_api::access::keys::RotateKeyRequest;
use admin_api::access::me::{self, CallerLimit, ChooseTeamRequest, CreatePersonalKeyRequest, Me, PersonalKeyList};
use admin_api::spend::usage_summary::UsageGroup;
use base::format::plural;
use clap::{Args, Subcommand};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
                        gateway me\n  \
                        gateway me create-key laptop --expires 30d")]
pub(super) struct MeArgs {
    /// Your API key. We recommend using the environment variable instead of this option. For a local gateway, defaults
    /// to the key in ./data/dev/key.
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
        #[arg(long = "expires", value_name = "DURATION")]
        #[arg(value_parser = crate::duration::parse)]
        expires_in: Option<Duration>,
    },
    /// Generate a new secret for one of your API keys. The old secret remains valid for 24 hours.
    RotateKey {
        /// API key name or ID.
        key: String,
    },
    /// Permanently revoke one of your API keys.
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
    /// Returns the API key from `--key-file`, `--api-key` or `TOKLIGENCE_API_KEY`, or `None` if none of them is set.
    pub(super) fn key(&self) -> Result<Option<String>, Failure> {
        let Some(path) = &self.key_file else { return Ok(self.api_key.clone()) };
        let key = base::text_file::read(path);
        key.map(|key| Some(key.trim().to_owned()))
            .map_err(|error| Failure::rejected(format!("Cannot read the API key from {}: {error}.", path.display())))
    }

    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let client = &context.client;
        match self.run {
            None => context.output.show(&client.call(me::GET.request()).await?, |me| render(me)),
            Some(MeCommand::Keys) => {
                context.output.show(&client.call(me::LIST_KEYS.request()).await?, |list| render_keys(list))
            }
            Some(MeCommand::CreateKey { name, models, tag, expires_in }) => {
                let body = CreatePersonalKeyRequest {
                    name,
                    models: if models.is_empty() { Patch::Keep } else { Patch::Set(models) },
                    tag: Patch::set_if_some(tag),
                    expires_in_s: Patch::set_if_some(expires_in.map(|lifetime| lifetime.as_secs())),
                };
                let created = client.call(me::CREATE_KEY.with_body(&body)).await?;
                context.output.show(&created, render_created)?;
                context.output.print_notes(&created.details.notes)
            }
            Some(MeCommand::RotateKey { key }) => {
                let request = me::ROTATE_KEY.with_body(&RotateKeyRequest::default()).at(key);
                context.output.show(&client.call(request).await?, render_created)
            }
            Some(MeCommand::RevokeKey { key }) => {
                context.confirm(&format!("This permanently revokes API key \"{key}\""), &key)?;
                let revoked = client.call(me::REVOKE_KEY.request().at(key)).await?;
                context.output.show(&revoked, |revoked| render_fields(revoked.json()))
            }
            Some(MeCommand::Team { team }) => {
                let choice = client.call(me::CHOOSE_TEAM.with_body(&ChooseTeamRequest { team })).await?;
                context.output.show(&choice, |choice| render_fields(choice.json()))
            }
        }
    }
}

fn render_keys(list: &PersonalKeyList) -> String {
    let rows = list.keys.iter().map(|key| {
        [Some(key.name.as_str()), Some(key.prefix.as_str()), Some(key.created_at.as_str()), key.expires_at.as_deref()]
            .map(text_cell)
    });
    let hint = match list.most {
        0 => "You cannot create your own API keys. Ask your team lead for one.".to_owned(),
        keys_max => {
            format!("You can have up to {}. Create one with `gateway me create-key NAME`.", plural(keys_max, "API key"))
        }
    };
    format!("{}\n\n{hint}", table(&["NAME", "PREFIX", "CREATED", "EXPIRES"], rows))
}

fn render(me: &Me) -> String {
    let identity = match &me.key {
        Some(key) => {
            format!(
                "API key: {}, user: {}, team: {}",
                text_cell(key.name.as_str()),
                patch_cell(&me.user),
                patch_cell(&me.team)
            )
        }
        None => "You are using the admin key, which has no limits.".to_owned(),
    };
    if let Some(reason) = &me.no_access {
        return format!("{identity}\n\n{}", text_cell(reason.as_str()));
    }
    let limits = match me.limits.is_empty() {
        true => "No key, user or team limits apply.".to_owned(),
        false => {
            table(&["APPLIES TO", "TYPE", "USED", "REMAINING", "LIMIT", "RESETS"], me.limits.iter().map(limit_row))
        }
    };
    let usage = match &me.used {
        Patch::Set(usage) if !usage.models.is_empty() => render_usage(&usage.models) + "\n\n",
        _ => String::new(),
    };
    let models = me.models.iter().map(|model| {
        let price = |price: &Option<String>| price.clone().unwrap_or_else(|| "unknown".to_owned());
        [text_cell(model.name.as_str()), price(&model.input_usd_per_million), price(&model.output_usd_per_million)]
    });
    let models = table(&["MODEL", "INPUT ($ PER 1M TOKENS)", "OUTPUT ($ PER 1M TOKENS)"], models);
    let notices: String = me.capture.iter().map(|policy| super::capture::render_notice(policy) + "\n\n").collect();
    format!("{identity}\n\n{notices}{limits}\n\n{usage}{models}")
}

fn limit_row(limit: &CallerLimit) -> [String; 6] {
    let holder = match limit.whose.of.as_str() {
        "key" => "this key".to_owned(),
        kind => format!("{kind} {}", text_cell(limit.whose.name.as_str())),
    };
    let name = limit.quota.as_deref().or(limit.limit_of.as_deref()).unwrap_or_default();
    let models = limit.models.as_deref().map(|models| format!(" for {}", list_cell(models))).unwrap_or_default();
    let [used, left, total] =
        [limit.used, limit.left, Some(limit.limit)].map(|value| format_value(name, &value.into()));
    [holder, label(name) + &models, used, left, total, patch_cell(&limit.resets_at)]
}

/// Formats the usage of each model, with the same columns as a usage report.
fn render_usage(groups: &[UsageGroup]) -> String {
    let head: Vec<&str> = ["USAGE THIS MONTH"].into_iter().chain(TOTAL_COLUMNS.map(|(heading, _)| heading)).collect();
    let rows = groups.iter().map(|group| {
        let totals = serde_json::to_value(&group.totals).expect("totals are plain numbers");
        let totals = TOTAL_COLUMNS.map(|(_, field)| format_value(field, &totals[field]));
        [text_cell(group.model.as_deref())].into_iter().chain(totals)
    });
    table(&head, rows)
}

fn patch_cell(text: &Patch<String>) -> String {
    text_cell(text.clone().into_value_or_empty().as_deref())
}
