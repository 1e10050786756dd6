//! `gateway replica`: the replicas of your own models, and which parts of a model belong to teams.

use super::Context;
use super::client::Call;
use super::failure::Failure;
use super::output::{cell, table};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

#[derive(Debug, Subcommand)]
pub(super) enum ReplicaCommand {
    /// List the replicas, how full each is, how many are wanted, and shares and bookings.
    List {
        /// Of this model only.
        model: Option<String>,
    },
    /// Give a team a part of a model; others use it while the team does not.
    Share {
        #[command(flatten)]
        part: Part,
    },
    /// Book a part of a model for some time; refused unless it can be kept.
    Book {
        #[command(flatten)]
        part: Part,
        /// When it begins, as `tuesday 22:00` or 2026-12-29T22:00:00Z; now, if it is left out.
        #[arg(long, value_name = "TIME")]
        from: Option<String>,
        /// When it ends, as 06:00.
        #[arg(long, value_name = "TIME")]
        until: String,
    },
    /// End a team's share, or one of its bookings.
    Cancel {
        /// Of which model.
        model: String,
        /// Whose.
        #[arg(long, value_name = "NAME")]
        team: String,
        /// The beginning of the booking; without it, the share.
        #[arg(long, value_name = "TIME")]
        from: Option<String>,
    },
}

#[derive(Debug, Args)]
pub(super) struct Part {
    /// Of which model.
    model: String,
    /// For whom.
    #[arg(long, value_name = "NAME")]
    team: String,
    /// How much of all replicas that serve.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=100))]
    percent: u8,
}

impl ReplicaCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let (Part { model, team, percent }, from, until) = match self {
            Self::List { model: None } => {
                let all: Value = context.client.json(Call::get(&["replicas"])).await?;
                return context.output.show(&all["models"], |all| match each(all).map(shown).collect::<Vec<_>>() {
                    models if models.is_empty() => {
                        "No model has replicas: `replicas.find` in its table says how they are found.".to_owned()
                    }
                    models => models.join("\n\n"),
                });
            }
            Self::List { model: Some(model) } => {
                return context.output.show(&context.client.json(Call::get(&["replicas", &model])).await?, shown);
            }
            Self::Share { part } => (part, None, None),
            Self::Book { part, from, until } => (part, from, Some(until)),
            Self::Cancel { model, team, from } => (Part { model, team, percent: 0 }, from, None),
        };
        let mut body = json!({ "team": team, "percent": percent, "from": from, "until": until });
        body.as_object_mut().into_iter().for_each(|body| body.retain(|_, value| !value.is_null()));
        context.output.show(&context.client.json(Call::put(&["guarantees", &model], &body)).await?, shown)
    }
}

fn each(all: &Value) -> impl Iterator<Item = &Value> {
    all.as_array().into_iter().flatten()
}

fn shown(model: &Value) -> String {
    let [name, ready, wanted, waiting] = ["model", "ready", "wanted", "waiting"].map(|field| cell(&model[field]));
    let mut parts = vec![format!("{name}: {ready} ready, {wanted} wanted; waiting requests: {waiting}")];
    if !model["problem"].is_null() {
        parts.push(format!("the list may be outdated: {}", cell(&model["problem"])));
    }
    let replicas = each(&model["replicas"]).map(|one| {
        let of = |used: &str, all: &str| format!("{}/{}", cell(&one[used]), cell(&one[all]));
        let [id, address, state, queue, ended, problem] =
            ["id", "address", "state", "engine_waiting", "ended", "problem"].map(|field| cell(&one[field]));
        [id, address, state, of("running", "slots"), of("kv_held_tokens", "kv_tokens"), queue, ended, problem]
    });
    if !model["replicas"][0].is_null() {
        parts.push(table(
            &["ID", "ADDRESS", "STATE", "RUNNING", "KV TOKENS", "OWN QUEUE", "ENDED", "PROBLEM"],
            replicas,
        ));
    }
    let guarantees = each(&model["guarantees"]).map(|one| {
        [
            cell(&one["team"]),
            format!("{}%", cell(&one["percent"])),
            cell(&one["from"]),
            cell(&one["until"]),
            cell(&one["running"]),
        ]
    });
    if !model["guarantees"][0].is_null() {
        parts.push(format!("\n{}", table(&["TEAM", "PART", "FROM", "UNTIL", "RUNNING"], guarantees)));
    }
    parts.join("\n")
}
