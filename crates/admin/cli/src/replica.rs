//! `gateway model replica`: the replicas of your own models, and which parts of a model belong to teams.

use super::Context;
use super::client::Call;
use super::failure::Failure;
use super::output::{cell, table};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

const BOOK_EXAMPLES: &str = "Examples:
  gateway model replica book llama --team search --percent 50 --from 22:00 --until 06:00";

#[derive(Debug, Subcommand)]
pub(super) enum ReplicaCommand {
    /// List the replicas (server instances) of self-hosted models and their load. Also shows the desired replica count
    /// and the capacity reserved for teams.
    List {
        /// Show only the replicas of this model. By default, all models are included.
        model: Option<String>,
    },
    /// Guarantee a team a share of a model's capacity. Other teams can borrow this capacity while it is idle.
    #[command(after_help = "Examples:\n  gateway model replica share llama --team search --percent 30")]
    Share {
        #[command(flatten)]
        part: GuaranteeArgs,
    },
    /// Reserve a share of a model's capacity for a team during a time window. The command fails if there is not enough
    /// capacity available.
    #[command(after_help = BOOK_EXAMPLES)]
    Book {
        #[command(flatten)]
        part: GuaranteeArgs,
        /// Start time, e.g. 'tuesday 22:00' or 2026-12-29T22:00:00Z. Defaults to now.
        #[arg(long, value_name = "TIME")]
        from: Option<String>,
        /// End time, e.g. 06:00.
        #[arg(long, value_name = "TIME")]
        until: String,
    },
    /// Cancel a team's guaranteed share of capacity, or a reservation made with `gateway model replica book`.
    Cancel {
        /// Model name.
        model: String,
        /// Team whose guaranteed share or reservation you want to cancel.
        #[arg(long, value_name = "NAME")]
        team: String,
        /// Start time of the reservation to cancel. Omit this option to cancel the team's guaranteed share.
        #[arg(long, value_name = "TIME")]
        from: Option<String>,
    },
}

#[derive(Debug, Args)]
pub(super) struct GuaranteeArgs {
    /// Model name.
    model: String,
    /// Team to reserve the capacity for.
    #[arg(long, value_name = "NAME")]
    team: String,
    /// Percentage of the total capacity of all ready replicas, from 1 to 100.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=100))]
    percent: u8,
}

impl ReplicaCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let (GuaranteeArgs { model, team, percent }, from, until) = match self {
            Self::List { model: None } => {
                let all: Value = context.client.json(Call::get(&["replicas"])).await?;
                return context.output.show(&all["models"], |all| {
                    match array_items(all).map(render).collect::<Vec<_>>() {
                        models if models.is_empty() => {
                            "No models have replicas. To discover them, set `replicas.find` for a model.".to_owned()
                        }
                        models => models.join("\n\n"),
                    }
                });
            }
            Self::List { model: Some(model) } => {
                return context.output.show(&context.client.json(Call::get(&["replicas", &model])).await?, render);
            }
            Self::Share { part } => (part, None, None),
            Self::Book { part, from, until } => (part, from, Some(until)),
            Self::Cancel { model, team, from } => (GuaranteeArgs { model, team, percent: 0 }, from, None),
        };
        let mut body = json!({ "team": team, "percent": percent, "from": from, "until": until });
        body.as_object_mut().into_iter().for_each(|body| body.retain(|_, value| !value.is_null()));
        context.output.show(&context.client.json(Call::put(&["guarantees", &model], &body)).await?, render)
    }
}

fn array_items(all: &Value) -> impl Iterator<Item = &Value> {
    all.as_array().into_iter().flatten()
}

fn render(model: &Value) -> String {
    let [name, ready, wanted, waiting] = ["model", "ready", "wanted", "waiting"].map(|field| cell(&model[field]));
    let mut parts = vec![format!("{name}: {ready} ready, {wanted} desired; queued requests: {waiting}")];
    if !model["problem"].is_null() {
        parts.push(format!("The replica list may be out of date: {}", cell(&model["problem"])));
    }
    let replicas = array_items(&model["replicas"]).map(|one| {
        let of = |used: &str, all: &str| format!("{}/{}", cell(&one[used]), cell(&one[all]));
        let [id, address, state, queue, ended, problem] =
            ["id", "address", "state", "engine_waiting", "ended", "problem"].map(|field| cell(&one[field]));
        [id, address, state, of("running", "slots"), of("kv_held_tokens", "kv_tokens"), queue, ended, problem]
    });
    if !model["replicas"][0].is_null() {
        parts.push(table(
            &["ID", "ADDRESS", "STATE", "RUNNING", "KV TOKENS", "ENGINE QUEUE", "COMPLETED", "ERROR"],
            replicas,
        ));
    }
    let guarantees = array_items(&model["guarantees"]).map(|one| {
        [
            cell(&one["team"]),
            format!("{}%", cell(&one["percent"])),
            cell(&one["from"]),
            cell(&one["until"]),
            cell(&one["running"]),
        ]
    });
    if !model["guarantees"][0].is_null() {
        parts.push(format!("\n{}", table(&["TEAM", "SHARE", "FROM", "UNTIL", "RUNNING"], guarantees)));
    }
    parts.join("\n")
}
