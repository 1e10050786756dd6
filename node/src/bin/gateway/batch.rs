//! `gateway batch`: work that can wait, with an API key by the routes that the SDKs use; and for admins the batches of all keys.

mod answers;
mod run;
mod words;

use super::Context;
use super::client::Call;
use super::failure::Failure;
use super::output::{cell, pairs, table};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

#[derive(Debug, Args)]
pub(super) struct BatchArgs {
    /// Your API key; best in the variable. On loopback ./data/dev/key when not given.
    #[arg(long, global = true, env = "TOKLIGENCE_API_KEY", hide_env_values = true, value_name = "KEY")]
    pub(super) api_key: Option<String>,
    #[command(subcommand)]
    run: BatchCommand,
}

#[derive(Debug, Subcommand)]
enum BatchCommand {
    /// Ask a model each prompt of a table, and write the table with the answers. Typed again, it goes on where it was.
    Run(Box<run::RunArgs>),
    /// List your batches, the latest first.
    List {
        /// Those of all keys, with the admin key.
        #[arg(long)]
        all_keys: bool,
    },
    /// Show how far a batch of yours is, what it costs and when it will end.
    Show {
        /// Its id.
        batch: String,
    },
    /// Have no further line of a batch start. What was answered stays.
    Cancel {
        /// Its id.
        batch: String,
        /// It is of any key, with the admin key.
        #[arg(long)]
        all_keys: bool,
    },
}

impl BatchArgs {
    pub(super) fn is_of_admin(&self) -> bool {
        matches!(self.run, BatchCommand::List { all_keys: true } | BatchCommand::Cancel { all_keys: true, .. })
    }

    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let is_of_admin = self.is_of_admin();
        self.run.run(context).await.map_err(|failure| match failure {
            Failure::NotAllowed(said) if !is_of_admin => {
                let said = said.split("; give the admin key").next().unwrap_or_default();
                Failure::NotAllowed(format!("{said}; `gateway me` shows what the key in TOKLIGENCE_API_KEY may"))
            }
            other => other,
        })
    }
}

impl BatchCommand {
    async fn run(self, context: &Context) -> Result<(), Failure> {
        let client = &context.client;
        let batch: Value = match self {
            Self::Run(args) => return args.run(context).await,
            Self::List { all_keys } => {
                let all = if all_keys {
                    client.pages("batches", || Call::get(&["batches"])).await?
                } else {
                    own(context).await?
                };
                return context.output.show(&all, |all| listed(all));
            }
            Self::Show { batch } => client.json(Call::get(&["v1", "batches", &batch])).await?,
            Self::Cancel { batch, all_keys: true } => client.json(Call::delete(&["batches", &batch])).await?,
            Self::Cancel { batch, .. } => {
                client.json(Call::post(&["v1", "batches", &batch, "cancel"], &json!({}))).await?
            }
        };
        context.output.show(&batch, shown)
    }
}

/// All batches of the key, the latest first.
async fn own(context: &Context) -> Result<Vec<Value>, Failure> {
    let mut all: Vec<Value> = Vec::new();
    loop {
        let after = all.last().and_then(|last| last["id"].as_str());
        let mut page: Value =
            context.client.json(Call::get(&["v1", "batches"]).query("limit", Some(100)).query("after", after)).await?;
        all.append(page["data"].as_array_mut().unwrap_or(&mut Vec::new()));
        if page["has_more"] != true {
            return Ok(all);
        }
    }
}

fn listed(batches: &[Value]) -> String {
    let has_keys = batches.iter().any(|batch| batch.get("key").is_some());
    let rows = batches.iter().map(|batch| {
        let key = has_keys.then(|| cell(&batch["key"]));
        let rest =
            [cell(&batch["model"]), words::state(batch), words::lines(batch), words::cost(batch), words::end(batch)];
        [cell(&batch["id"])].into_iter().chain(key).chain(rest)
    });
    let head = ["BATCH", "KEY", "MODEL", "STATE", "ANSWERED", "COST", "END"].into_iter();
    table(&head.filter(|name| has_keys || *name != "KEY").collect::<Vec<_>>(), rows)
}

fn shown(batch: &Value) -> String {
    pairs([
        ("batch", cell(&batch["id"])),
        ("model", cell(&batch["model"])),
        ("state", words::state(batch)),
        ("why", words::why(batch).unwrap_or_default()),
        ("answered", words::lines(batch)),
        ("cost", words::cost(batch)),
        ("end", words::end(batch)),
        ("provider", words::service(batch).unwrap_or_default()),
        ("answers", cell(&batch["output_file_id"])),
        ("errors", cell(&batch["error_file_id"])),
    ])
}
