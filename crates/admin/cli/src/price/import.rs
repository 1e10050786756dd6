//! `gateway model price import`: selects the catalog models that the gateway needs, and imports their prices.

use super::display::{extra_prices, standard_prices};
use crate::Context;
use crate::client::Call;
use crate::failure::{Failure, ensure_period};
use crate::output::table;
use crate::sheet::decode;
use gateway_config::price_catalogue::{Catalogue, Selection, ServedModel};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// The options of a price import.
#[derive(Clone, Copy, Debug)]
pub(super) struct PriceImportOptions {
    pub(super) all: bool,
    pub(super) replace: bool,
    pub(super) dry_run: bool,
}

/// The gateway's report of the models that it serves.
#[derive(Debug, Deserialize)]
struct ServedModelsReport {
    served: Vec<ServedModel>,
    without_price: BTreeSet<String>,
}

pub(super) async fn run(context: &Context, file: &Path, choice: &PriceImportOptions) -> Result<(), Failure> {
    let wrong = |why: String| Failure::Usage(ensure_period(&format!("Could not import \"{}\": {why}", file.display())));
    let bytes = std::fs::read(file).map_err(|error| wrong(error.to_string()))?;
    let text = decode(&bytes).map_err(wrong)?;
    let catalogue = Catalogue::parse(&text).map_err(wrong)?;
    let selection = if choice.all {
        Selection::for_all(&catalogue).map_err(wrong)?
    } else {
        let answer: Value = context.client.json(Call::get(&["prices"])).await?;
        let Ok(ServedModelsReport { served, without_price }) = serde_json::from_value(answer) else {
            return Err(Failure::Refused(
                "This gateway version does not support price imports. Upgrade the gateway and try again.".to_owned(),
            ));
        };
        let mut selection = Selection::for_served(&catalogue, &served).map_err(wrong)?;
        // Do not report models that already have a price.
        selection.not_found.retain(|model| without_price.contains(model));
        selection.at_nothing.retain(|model| without_price.contains(model));
        selection
    };
    let prices = selection.prices.iter().map(|(model, price)| {
        let mut price = serde_json::to_value(price).expect("a price is a plain struct");
        price["model"] = model.as_str().into();
        price
    });
    let body = json!({
        "prices": prices.collect::<Vec<_>>(),
        "replace": choice.replace,
        "dry_run": choice.dry_run,
    });
    let mut answer: Value = context.client.json(Call::put(&["prices"], &body)).await?;
    answer["not_found"] = json!(selection.not_found);
    answer["at_nothing"] = json!(selection.at_nothing);
    answer["not_taken"] = json!(selection.not_taken);
    context.output.show(&answer, |answer| summary(answer, choice))
}

/// Asks the gateway to compare its prices with its configured catalog.
pub(super) async fn update(context: &Context, accept: bool) -> Result<(), Failure> {
    let client = context.client.with_min_timeout(Duration::from_secs(90));
    let answer: Value = client.json(Call::post(&["price-updates"], &json!({ "accept": accept }))).await?;
    let choice = PriceImportOptions { all: false, replace: false, dry_run: false };
    context.output.show(&answer, |answer| summary(answer, &choice))
}

/// Formats the result of an import.
fn summary(answer: &Value, choice: &PriceImportOptions) -> String {
    let rows: Vec<&Value> = answer["changes"].as_array().into_iter().flatten().collect();
    let count = |change: &str| rows.iter().filter(|row| row["change"] == change).count();
    let shown = rows.iter().filter(|row| row["change"] != "unchanged").map(|row| {
        let before = &row["before"];
        let after = &row["catalogue"];
        let is_kept = row["change"] == "kept";
        let [input, output, cached] =
            [0, 1, 2].map(|place| change(&standard_prices(before)[place], &standard_prices(after)[place], is_kept));
        let more = if is_kept { extra_prices(before) } else { extra_prices(after) };
        [
            row["model"].as_str().unwrap_or("-").to_owned(),
            row["change"].as_str().unwrap_or("-").to_owned(),
            input,
            output,
            cached,
            more,
        ]
    });
    let mut said = table(&["MODEL", "CHANGE", "INPUT/M", "OUTPUT/M", "CACHED/M", "OTHER PRICES"], shown);
    let [new, changed, kept, unchanged] = ["new", "changed", "kept", "unchanged"].map(count);
    said += &format!("\n\n{new} new, {changed} changed, {kept} kept, {unchanged} unchanged.");
    if choice.dry_run {
        said += " This was a dry run, so nothing was changed.";
    }
    let held = count("held");
    if held > 0 {
        said += &format!(
            "\n{held} held for review because the price would change by more than 50%. To apply held prices, run \
             `gateway model price update --accept`."
        );
    }
    if kept > 0 {
        said += "\nPrices that were set manually were kept. To overwrite them, import with `--replace`.";
    }
    for (field, what) in [
        ("not_found", "Not in the catalog (set a price with `gateway model price set`)"),
        ("at_nothing", "No price in the catalog (if a model is free, run `gateway model price set MODEL --free`)"),
    ] {
        let names: Vec<&str> = answer[field].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        if !names.is_empty() {
            said += &format!("\n{what}: {}", truncate_list(&names));
        }
    }
    let not_taken = answer["not_taken"].as_object().into_iter().flatten();
    let not_taken: Vec<String> = not_taken.map(|(field, models)| format!("{field} ({models})")).collect();
    if !not_taken.is_empty() {
        said += &format!("\nSkipped unsupported price fields (number of models): {}", not_taken.join(", "));
    }
    said
}

/// Formats the first few names, followed by the number of remaining names.
fn truncate_list(names: &[&str]) -> String {
    const LISTED_MAX: usize = 10;
    let shown = names[..names.len().min(LISTED_MAX)].join(", ");
    if names.len() > LISTED_MAX { format!("{shown} and {} more", names.len() - LISTED_MAX) } else { shown }
}

/// Formats a price change, or a kept price along with the catalog price.
fn change(before: &str, after: &str, is_kept: bool) -> String {
    match before {
        _ if before == after => after.to_owned(),
        _ if is_kept => format!("{before} (catalog: {after})"),
        "-" => after.to_owned(),
        _ => format!("{before} -> {after}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_changed_and_kept_models_are_listed_with_prices() {
        let price =
            |input: u64| json!({ "input_nano_usd_per_1k": input * 1_000_000, "output_nano_usd_per_1k": 5_000_000 });
        let answer = json!({
            "changes": [
                { "model": "a", "change": "new", "before": null, "catalogue": price(2) },
                { "model": "b", "change": "changed", "before": price(2), "catalogue": price(3) },
                { "model": "c", "change": "kept", "before": price(1), "catalogue": price(3) },
                { "model": "d", "change": "unchanged", "before": price(1), "catalogue": null },
            ],
            "not_found": ["llama"], "at_nothing": [], "not_taken": { "input_cost_per_audio_token": 2 },
        });
        let said = summary(&answer, &PriceImportOptions { all: false, replace: false, dry_run: true });
        let rows: Vec<Vec<&str>> = said.lines().take(4).map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(rows[1], ["a", "new", "$2", "$5", "-", "-"]);
        assert_eq!(rows[2], ["b", "changed", "$2", "->", "$3", "$5", "-", "-"]);
        assert_eq!(rows[3], ["c", "kept", "$1", "(catalog:", "$3)", "$5", "-", "-"]);
        for part in [
            "1 new, 1 changed, 1 kept, 1 unchanged. This was a dry run",
            "--replace",
            ": llama",
            "input_cost_per_audio_token (2)",
        ] {
            assert!(said.contains(part), "{part}\n{said}");
        }
    }
}
