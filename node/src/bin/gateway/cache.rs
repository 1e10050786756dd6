//! `gateway cache`: keys and teams whose requests get the stored answer when they ask the same again.

use super::Context;
use super::client::Call;
use super::failure::Failure;
use super::output::{cell, table};
use clap::Subcommand;
use serde_json::{Value, json};
use std::time::Duration;

#[derive(Debug, Subcommand)]
pub(super) enum CacheCommand {
    /// List the caches, and what the nodes hold of each.
    List,
    /// Give a key or a team a cache, or change its terms; it begins empty.
    On {
        /// Whose: key:NAME or team:NAME.
        scope: String,
        /// For how long an answer is given again, as 1h; a day at first.
        #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
        ttl: Option<Duration>,
        /// What such an answer costs, in percent of what it did the first time; 0 at first.
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(..=100))]
        price_percent: Option<u8>,
        /// The models that it is for, names or patterns with `*`, with commas between; all at first.
        #[arg(long, value_name = "MODELS", value_delimiter = ',')]
        models: Option<Vec<String>>,
    },
    /// Remove its answers; when this ends, no node gives one of them any more.
    Clear {
        /// Whose: key:NAME or team:NAME.
        scope: String,
    },
    /// Remove its answers, and keep no more.
    Off {
        /// Whose: key:NAME or team:NAME.
        scope: String,
    },
}

impl CacheCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        // A change waits for nodes that do not answer.
        let client = context.client.patient(context.client.timeout() + Duration::from_secs(6));
        let shown: Value = match self {
            Self::List => {
                let all: Value = client.json(Call::get(&["caches"])).await?;
                return context.output.show(&all["caches"], |all| listed(all.as_array().map_or(&[], Vec::as_slice)));
            }
            Self::On { scope, ttl, price_percent, models } => {
                let mut body =
                    json!({ "ttl_s": ttl.map(|ttl| ttl.as_secs()), "price_percent": price_percent, "models": models });
                body.as_object_mut().into_iter().for_each(|body| body.retain(|_, value| !value.is_null()));
                client.json(Call::put(&["caches", &scope], &body)).await?
            }
            Self::Clear { scope } => client.json(Call::delete(&["caches", &scope, "answers"])).await?,
            Self::Off { scope } => {
                let gone: Value = client.json(Call::delete(&["caches", &scope])).await?;
                return context.output.show(&gone, |gone| format!("{} has no cache any more", cell(&gone["name"])));
            }
        };
        context.output.show(&shown, |shown| listed(std::slice::from_ref(shown)))
    }
}

fn listed(caches: &[Value]) -> String {
    let rows = caches.iter().map(|cache| {
        let kind = cache["scope"].as_str().and_then(|scope| scope.split(':').next()).unwrap_or_default();
        let models: Vec<String> = cache["models"].as_array().into_iter().flatten().map(cell).collect();
        [
            format!("{kind}:{}", cell(&cache["name"])),
            if models.is_empty() { "all".to_owned() } else { models.join(", ") },
            humantime::format_duration(Duration::from_secs(cache["ttl_s"].as_u64().unwrap_or(0))).to_string(),
            format!("{}%", cell(&cache["price_percent"])),
            cell(&cache["answers"]),
            cell(&cache["begun_at"]),
        ]
    });
    table(&["OF", "MODELS", "KEPT FOR", "PRICE", "ANSWERS", "SINCE"], rows)
}
