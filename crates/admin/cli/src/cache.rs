//! `gateway cache`: manages response caching for keys and teams.

use super::Context;
use super::client::Call;
use super::failure::Failure;
use super::output::{cell, table};
use clap::Subcommand;
use serde_json::{Value, json};
use std::time::Duration;

#[derive(Debug, Subcommand)]
pub(super) enum CacheCommand {
    /// List response caches and the number of responses in each.
    List,
    /// Enable response caching for an API key or team, or update the cache settings. The cache starts empty.
    #[command(after_help = "Examples:\n  \
                            gateway cache on team:search --ttl 1h\n  \
                            gateway cache on key:support-bot --models gpt-5-mini --price-percent 10")]
    On {
        /// API key or team, as key:NAME or team:NAME.
        scope: String,
        /// How long responses stay in the cache, e.g. 1h. Defaults to 24h when you first enable caching.
        #[arg(long, value_name = "DURATION", value_parser = crate::duration::parse)]
        ttl: Option<Duration>,
        /// Price of a cache hit, as a percentage of the original request's cost. Defaults to 0 when you first enable
        /// caching.
        #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(..=100))]
        price_percent: Option<u8>,
        /// Comma-separated list of models to enable caching for. Names can contain the `*` wildcard. Defaults to all
        /// models when you first enable caching.
        #[arg(long, value_name = "MODELS", value_delimiter = ',')]
        models: Option<Vec<String>>,
    },
    /// Clear the response cache for an API key or team on all nodes.
    Clear {
        /// API key or team, as key:NAME or team:NAME.
        scope: String,
    },
    /// Disable response caching for an API key or team and delete its cached responses.
    Off {
        /// API key or team, as key:NAME or team:NAME.
        scope: String,
    },
}

impl CacheCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        // A change waits for unresponsive nodes.
        let client = context.client.with_min_timeout(context.client.timeout() + Duration::from_secs(6));
        let shown: Value = match self {
            Self::List => {
                let all: Value = client.json(Call::get(&["caches"])).await?;
                return context
                    .output
                    .show(&all["caches"], |all| render_list(all.as_array().map_or(&[], Vec::as_slice)));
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
                return context
                    .output
                    .show(&gone, |gone| format!("Disabled response caching for \"{}\".", cell(&gone["name"])));
            }
        };
        context.output.show(&shown, |shown| render_list(std::slice::from_ref(shown)))
    }
}

fn render_list(caches: &[Value]) -> String {
    let rows = caches.iter().map(|cache| {
        let kind = cache["scope"].as_str().and_then(|scope| scope.split(':').next()).unwrap_or_default();
        let models: Vec<String> = cache["models"].as_array().into_iter().flatten().map(cell).collect();
        [
            format!("{kind}:{}", cell(&cache["name"])),
            if models.is_empty() { "all".to_owned() } else { models.join(", ") },
            base::format::duration(cache["ttl_s"].as_u64().unwrap_or(0).saturating_mul(1_000_000)),
            format!("{}%", cell(&cache["price_percent"])),
            cell(&cache["answers"]),
            cell(&cache["begun_at"]),
        ]
    });
    table(&["SCOPE", "MODELS", "TTL", "HIT PRICE", "RESPONSES", "SINCE"], rows)
}
