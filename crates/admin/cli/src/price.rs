//! `gateway model price`: what models cost.

mod builtin;
mod display;
mod import;
mod set;

use super::client::Call;
use super::failure::Failure;
use super::time_range::entries;
use super::{Context, corrections};
use clap::Subcommand;
use serde_json::{Value, json};
pub(super) use set::parse_token_price;
use std::path::PathBuf;

const SET_EXAMPLES: &str = "Examples:
  gateway model price set acme-large --input-price 3 --output-price 15
  gateway model price set llama --free
  gateway model price set gpt-5 --input-price 1 --output-price 8 --from 2026-12-01 --dry-run";

#[derive(Debug, Subcommand)]
pub(super) enum PriceCommand {
    /// List model prices in USD per million tokens. Also lists models that have no price.
    List,
    /// Set a model's price.
    #[command(after_help = SET_EXAMPLES)]
    Set(Box<set::SetArgs>),
    /// Import prices for your models from a LiteLLM price catalog. Prices that were set manually are kept.
    #[command(after_help = "Examples:\n  gateway model price import model_prices_and_context_window.json --dry-run")]
    Import {
        /// Path to LiteLLM's `model_prices_and_context_window.json`.
        file: PathBuf,
        /// Import every model in the catalog, including models that the gateway does not serve.
        #[arg(long)]
        all: bool,
        /// Also replace prices that were set manually.
        #[arg(long)]
        replace: bool,
        /// Show the changes without applying them.
        #[arg(long)]
        dry_run: bool,
    },
    /// Fetch the latest prices from the catalog at `price_catalogue.url` instead of waiting for the daily update.
    Update {
        /// Also apply price changes of more than 50%, which are held for review by default.
        #[arg(long)]
        accept: bool,
    },
    /// Show, enable or disable the built-in list prices for major model providers and cloud platforms.
    Builtin {
        /// Action to take. Omit it to show the current setting and the list prices for your models.
        action: Option<builtin::Action>,
    },
    /// Delete a model's stored prices. If the configuration file sets a price for the model, the gateway reverts to
    /// that price.
    #[command(alias = "rm")]
    Delete {
        /// Model name or wildcard pattern.
        model: String,
    },
}

/// Formats the input and output price for one line of text.
pub(super) fn summary(price: &Value) -> String {
    match display::standard_prices(price) {
        _ if price["free"] == true => "free".to_owned(),
        [input, output, _] if input == "$0" && output == "$0" => display::extra_prices(price),
        [input, output, _] => format!("{input} input, {output} output per million tokens"),
    }
}

/// Describes the price that applies to a model now.
pub(super) async fn current(context: &Context, model: &str) -> Result<String, Failure> {
    let listed: Value = context.client.json(Call::get(&["prices"])).await?;
    Ok(match active_price(&listed, model, base::clock::wall_us()) {
        Some(price) => summary(price),
        None if entries(&listed, "without_price").any(|name| name == model) => "not set".to_owned(),
        // The price belongs to a target, an upstream model or each model behind a pattern.
        None => "see `gateway model price list`".to_owned(),
    })
}

/// Returns the newest stored price that has started, or else the first undated one: configured, then built in.
fn active_price<'a>(listed: &'a Value, model: &str, now_us: u64) -> Option<&'a Value> {
    let prices: Vec<&Value> = entries(listed, "prices").filter(|price| price["model"] == model).collect();
    let dated = prices.iter().filter_map(|price| Some((super::output::wall_us(price["from"].as_str()?)?, *price)));
    let newest = dated.filter(|(from_us, _)| *from_us <= now_us).max_by_key(|(from_us, _)| *from_us);
    newest.map(|(_, price)| price).or_else(|| prices.iter().copied().find(|price| price["from"].is_null()))
}

impl PriceCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            PriceCommand::List => {
                let mut answer: Value = context.client.json(Call::get(&["prices"])).await?;
                let mut prices = answer["prices"].take();
                let without = answer["without_price"].as_array().into_iter().flatten();
                // List each model without a price as a row with empty price columns.
                let without = without.map(|model| json!({ "model": model, "from": null, "source": null }));
                prices.as_array_mut().into_iter().for_each(|prices| prices.extend(without.clone()));
                context
                    .output
                    .show(&prices, |prices| display::render_list(prices.as_array().map_or(&[], Vec::as_slice)))
            }
            PriceCommand::Set(args) => {
                let path = ["prices", &args.model];
                let call = Call::put(&path, &args.body());
                let mut set: Value =
                    context.client.json(if args.dry_run { call.with_long_timeout() } else { call }).await?;
                if set["correction"].is_u64()
                    && let Some(done) = corrections::wait_for_completion(context, &set["correction"]).await?
                {
                    set["corrected"] = done;
                }
                context.output.show(&set, |set| {
                    let more = set
                        .get("preview")
                        .map(corrections::preview)
                        .or_else(|| set.get("corrected").map(corrections::months));
                    display::render_list(std::slice::from_ref(set))
                        + &more.map(|more| format!("\n\n{more}")).unwrap_or_default()
                })?;
                context.output.notes(&set)
            }
            PriceCommand::Import { file, all, replace, dry_run } => {
                import::run(context, &file, &import::PriceImportOptions { all, replace, dry_run }).await
            }
            PriceCommand::Update { accept } => import::update(context, accept).await,
            PriceCommand::Builtin { action } => builtin::run(context, action).await,
            PriceCommand::Delete { model } => {
                let removed: Value = context.client.json(Call::delete(&["prices", &model])).await?;
                context.output.show(&removed, |_| format!("Deleted the stored prices of model \"{model}\"."))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_price_in_effect_is_the_newest_that_has_started() {
        let listed = json!({ "prices": [
            { "model": "m", "from": "1970-01-01T00:00:10Z", "id": "first" },
            { "model": "m", "from": "1970-01-01T00:00:20.5Z", "id": "second" },
            { "model": "m", "from": null, "id": "configured" },
        ] });
        let at =
            |seconds: u64| active_price(&listed, "m", seconds * 1_000_000).unwrap()["id"].as_str().unwrap().to_owned();
        assert_eq!([5, 20, 21].map(at), ["configured", "first", "second"]);
        assert_eq!(active_price(&listed, "other", 0), None);
    }
}
