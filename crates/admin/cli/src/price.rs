//! `gateway model price`: what models cost.

mod builtin;
mod display;
mod import;
mod set;

use super::failure::Failure;
use super::{Context, corrections};
use admin_api::Response;
use admin_api::spend::corrections::PriceCorrection;
use admin_api::spend::prices::{self, ModelPrice, SetPriceResult};
use clap::Subcommand;
use serde::Serialize;
use serde_json::json;
pub(super) use set::parse_token_price;
use std::path::PathBuf;

const SET_EXAMPLES: &str = "Examples:
  gateway model price set acme-large --input-price 3 --output-price 15
  gateway model price set llama --free
  gateway model price set gpt-6-sol --input-price 1 --output-price 8 --from 2026-12-01 --dry-run";

#[derive(Debug, Subcommand)]
pub(super) enum PriceCommand {
    /// List model prices in USD per million tokens. Models that have no price are also listed.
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
        /// Also overwrite prices that were set manually. By default, they are kept.
        #[arg(long)]
        replace: bool,
        /// Show the changes without applying them.
        #[arg(long)]
        dry_run: bool,
    },
    /// Fetch the latest prices now instead of waiting for the daily update. Prices come from the catalog URL in the
    /// `price_catalogue.url` setting.
    Update {
        /// Also apply price changes of more than 50%. By default, such changes are listed for your review but not
        /// applied.
        #[arg(long)]
        accept: bool,
    },
    /// Show, enable or disable the built-in list prices for major model providers and cloud platforms.
    Builtin {
        /// Whether to enable or disable the built-in list prices. Omit this argument to show whether they are enabled,
        /// along with the list prices for your models.
        action: Option<builtin::Action>,
    },
    /// Show, enable or disable the fallback prices that hard budgets charge for hosted models without a price.
    Fallback {
        /// Whether to enable or disable fallback prices. Omit this argument to show whether they are enabled.
        action: Option<builtin::Action>,
    },
    /// Delete a model's stored prices. If the configuration file sets a price for the model, the gateway reverts to
    /// that price.
    Delete {
        /// Model name or wildcard pattern.
        model: String,
    },
}

/// Formats a model's input and output prices on one line, in dollars per million tokens.
pub(super) fn summary(price: &ModelPrice) -> String {
    match [price.input_nano_usd_per_1k, price.output_nano_usd_per_1k] {
        _ if price.free => "free".to_owned(),
        [0, 0] => display::extra_prices(price),
        amounts => {
            let [input, output] = amounts.map(base::format::price_per_million);
            format!("{input} input, {output} output per million tokens")
        }
    }
}

/// Fetches the price currently in effect for `model` and formats it as one line of text.
pub(super) async fn fetch_current_summary(context: &Context, model: &str) -> Result<String, Failure> {
    let list = context.client.call(prices::LIST.request()).await?;
    Ok(match active_price(&list.prices, model, base::clock::wall_us()) {
        Some(price) => summary(price),
        None if list.without_price.iter().any(|name| name == model) => "not set".to_owned(),
        // The price belongs to a target, an upstream model or each model behind a pattern.
        None => "see `gateway model price list`".to_owned(),
    })
}

/// Returns the price that applies to `model` at the time `now_us`, or `None` if it has no price.
///
/// The price with the latest start date that has passed takes precedence. Otherwise, the first price without a start
/// date is used. In `prices`, configured prices come before built-in prices.
fn active_price<'a>(prices: &'a [ModelPrice], model: &str, now_us: u64) -> Option<&'a ModelPrice> {
    let mut prices = prices.iter().filter(|price| price.model == model);
    let dated =
        prices.clone().filter_map(|price| Some((super::output::parse_timestamp_us(price.from.as_deref()?)?, price)));
    let newest = dated.filter(|(from_us, _)| *from_us <= now_us).max_by_key(|(from_us, _)| *from_us);
    newest.map(|(_, price)| price).or_else(|| prices.find(|price| price.from.is_none()))
}

impl PriceCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            PriceCommand::List => list(context).await,
            PriceCommand::Set(args) => set_price(context, &args).await,
            PriceCommand::Import { file, all, replace, dry_run } => {
                import::run(context, &file, &import::PriceImportOptions { all, replace, dry_run }).await
            }
            PriceCommand::Update { accept } => import::update(context, accept).await,
            PriceCommand::Builtin { action } => builtin::run(context, action).await,
            PriceCommand::Fallback { action } => builtin::run_fallback(context, action).await,
            PriceCommand::Delete { model } => {
                let removed = context.client.call(prices::DELETE.request().at(&model)).await?;
                context.output.show(&removed, |_| format!("Deleted the stored prices of model \"{model}\"."))
            }
        }
    }
}

async fn list(context: &Context) -> Result<(), Failure> {
    let list = context.client.call(prices::LIST.request()).await?;
    // The JSON output has the prices as the gateway returned them, followed by a row for each model without a price.
    let mut rows = list.json()["prices"].as_array().cloned().unwrap_or_default();
    rows.extend(list.without_price.iter().map(|model| json!({ "model": model, "from": null, "source": null })));
    context.output.show(&rows, |_| display::render_list(&list.prices, &list.without_price))
}

/// The output of `gateway model price set`.
#[derive(Serialize)]
struct SetOutput {
    #[serde(flatten)]
    result: Response<SetPriceResult>,
    /// The result of recalculating past costs, if the new price starts in the past and the recalculation has finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    corrected: Option<Response<PriceCorrection>>,
}

async fn set_price(context: &Context, args: &set::SetArgs) -> Result<(), Failure> {
    let request = prices::SET.with_body(&args.body()).at(&args.model);
    let result =
        if args.dry_run { context.client.call_slow(request).await? } else { context.client.call(request).await? };
    let corrected = match result.correction {
        Some(id) => corrections::wait_for_completion(context, id).await?,
        None => None,
    };
    let output = SetOutput { result, corrected };
    context.output.show(&output, |SetOutput { result, corrected }| {
        let price = display::render_list(std::slice::from_ref(&result.price), &[]);
        match (&result.preview, corrected) {
            (Some(preview), _) => format!("{price}\n\n{}", corrections::render_preview(preview)),
            (None, Some(correction)) => format!("{price}\n\n{}", corrections::render_months(&correction.months)),
            (None, None) => price,
        }
    })?;
    context.output.print_notes(&output.result.notes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_price_in_effect_is_the_newest_that_has_started() {
        let prices = json!([
            { "model": "m", "from": "1970-01-01T00:00:10Z", "source": "first" },
            { "model": "m", "from": "1970-01-01T00:00:20.5Z", "source": "second" },
            { "model": "m", "from": null, "source": "configured" },
        ]);
        let prices: Vec<ModelPrice> = serde_json::from_value(prices).unwrap();
        let at = |seconds: u64| active_price(&prices, "m", seconds * 1_000_000).unwrap().source.clone();
        assert_eq!([5, 20, 21].map(at), ["configured", "first", "second"]);
        assert_eq!(active_price(&prices, "other", 0), None);
    }
}
