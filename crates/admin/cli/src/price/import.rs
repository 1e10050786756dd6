//! `gateway model price import`: selects the catalog models that the gateway needs, and imports their prices.

use super::display::{extra_prices, standard_prices};
use crate::Context;
use crate::failure::{Failure, ensure_period};
use crate::output::table;
use admin_api::Response;
use admin_api::spend::price_imports::{
    CatalogPrice, IMPORT, ImportPricesRequest, PriceChange, PriceImport, UPDATE, UpdatePricesRequest,
};
use admin_api::spend::prices::{self, ModelPrice};
use gateway_config::price_catalogue::{Catalogue, Selection, ServedModel};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// The `--all`, `--replace` and `--dry-run` flags of `gateway model price import`.
#[derive(Clone, Copy, Debug)]
pub(super) struct PriceImportOptions {
    pub(super) all: bool,
    pub(super) replace: bool,
    pub(super) dry_run: bool,
}

/// The part of the gateway's price list response that a price import uses to choose catalog entries: the models that
/// the gateway serves, and the models that have no price.
#[derive(Debug, Deserialize)]
struct ServedModelsReport {
    served: Vec<ServedModel>,
    without_price: BTreeSet<String>,
}

/// The output of `gateway model price import`: the gateway's response, and the parts of the catalog that were skipped.
#[derive(Serialize)]
struct ImportOutput<'a> {
    #[serde(flatten)]
    result: &'a Response<PriceImport>,
    not_found: &'a BTreeSet<String>,
    at_nothing: &'a BTreeSet<String>,
    not_taken: &'a BTreeMap<String, u64>,
}

pub(super) async fn run(context: &Context, file: &Path, options: &PriceImportOptions) -> Result<(), Failure> {
    let import_failure =
        |cause: String| Failure::Usage(ensure_period(&format!("Could not import \"{}\": {cause}", file.display())));
    let text = base::text_file::read(file).map_err(|error| import_failure(error.to_string()))?;
    let catalogue = Catalogue::parse(&text).map_err(|error| import_failure(error.to_string()))?;
    let selection = if options.all {
        Selection::for_all(&catalogue).map_err(|error| import_failure(error.to_string()))?
    } else {
        let list = context.client.call(prices::LIST.request()).await?;
        let ServedModelsReport { served, without_price } =
            ServedModelsReport::deserialize(list.json()).map_err(|error| Failure::unexpected_response(&error))?;
        let mut selection =
            Selection::for_served(&catalogue, &served).map_err(|error| import_failure(error.to_string()))?;
        // Do not report models that already have a price.
        selection.not_found.retain(|model| without_price.contains(model));
        selection.zero_priced.retain(|model| without_price.contains(model));
        selection
    };
    let catalog = selection
        .prices
        .iter()
        .map(|(model, price)| CatalogPrice { model: model.clone(), price: admin_shared::prices::price_input(price) });
    let body = ImportPricesRequest { prices: catalog.collect(), replace: options.replace, dry_run: options.dry_run };
    let result = context.client.call(IMPORT.with_body(&body)).await?;
    let Selection { prices: _, not_found, zero_priced: at_nothing, unsupported_fields: not_taken } = &selection;
    let output = ImportOutput { result: &result, not_found, at_nothing, not_taken };
    context.output.show(&output, |_| summary(&result) + &describe_skipped(&selection))
}

/// Runs `gateway model price update`, which makes the gateway update its prices from the configured catalog URL. With
/// `accept`, changes of more than 50% are also applied instead of being held for review.
pub(super) async fn update(context: &Context, accept: bool) -> Result<(), Failure> {
    let client = context.client.with_min_timeout(Duration::from_secs(90));
    let result = client.call(UPDATE.with_body(&UpdatePricesRequest { accept })).await?;
    context.output.show(&result, |result| summary(result))
}

fn change_cells(row: &PriceChange) -> [String; 6] {
    let standard = |price: Option<&ModelPrice>| price.map_or_else(|| ["-"; 3].map(str::to_owned), standard_prices);
    let before = standard(row.before.as_ref());
    let after = standard(row.catalogue.as_ref());
    let is_kept = row.change == "kept";
    let [input, output, cached] = [0, 1, 2].map(|index| change_cell(&before[index], &after[index], is_kept));
    let resulting_price = if is_kept { &row.before } else { &row.catalogue };
    let extra = resulting_price.as_ref().map_or_else(|| "-".to_owned(), extra_prices);
    [row.model.clone(), row.change.clone(), input, output, cached, extra]
}

/// Formats the result of a price import as a table of price changes, followed by the number of new, changed, kept and
/// unchanged prices.
fn summary(result: &PriceImport) -> String {
    let count = |change: &str| result.changes.iter().filter(|row| row.change == change).count();
    let rows = result.changes.iter().filter(|row| row.change != "unchanged").map(change_cells);
    let mut text = table(&["MODEL", "CHANGE", "INPUT/M", "OUTPUT/M", "CACHED/M", "OTHER PRICES"], rows);
    let [new, changed, kept, unchanged] = ["new", "changed", "kept", "unchanged"].map(count);
    text += &format!("\n\n{new} new, {changed} changed, {kept} kept, {unchanged} unchanged.");
    if result.dry_run {
        text += " This was a dry run, so nothing was changed.";
    }
    let held = count("held");
    if held > 0 {
        text += &format!(
            "\n{held} held for review because the price would change by more than 50%. To apply held prices, run \
             `gateway model price update --accept`."
        );
    }
    if kept > 0 {
        text += "\nPrices that were set manually were kept. To overwrite them, import with `--replace`.";
    }
    text
}

/// Formats a list of the models and price fields that the import skipped. Each entry is preceded by a line break, so
/// that the text can be appended to the summary.
fn describe_skipped(selection: &Selection) -> String {
    let mut text = String::new();
    for (models, label) in [
        (&selection.not_found, "Not in the catalog (set a price with `gateway model price set`)"),
        (
            &selection.zero_priced,
            "No price in the catalog (if a model is free, run `gateway model price set MODEL --free`)",
        ),
    ] {
        let names: Vec<&str> = models.iter().map(String::as_str).collect();
        if !names.is_empty() {
            text += &format!("\n{label}: {}", truncate_list(&names));
        }
    }
    let not_taken: Vec<String> =
        selection.unsupported_fields.iter().map(|(field, models)| format!("{field} ({models})")).collect();
    if !not_taken.is_empty() {
        text += &format!("\nSkipped unsupported price fields (number of models): {}", not_taken.join(", "));
    }
    text
}

/// Joins the first ten `names` with commas, and appends "and N more" if there are others.
fn truncate_list(names: &[&str]) -> String {
    const LISTED_MAX: usize = 10;
    let listed = names[..names.len().min(LISTED_MAX)].join(", ");
    if names.len() > LISTED_MAX { format!("{listed} and {} more", names.len() - LISTED_MAX) } else { listed }
}

/// Formats a table cell that shows a price change as `before -> after`. If `is_kept` is true, the import kept the
/// existing price, and the cell reads `before (catalog: after)` instead.
fn change_cell(before: &str, after: &str, is_kept: bool) -> String {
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
    use serde_json::json;

    #[test]
    fn new_changed_and_kept_models_are_listed_with_prices() {
        let price =
            |input: u64| json!({ "input_nano_usd_per_1k": input * 1_000_000, "output_nano_usd_per_1k": 5_000_000 });
        let result = json!({
            "changes": [
                { "model": "a", "change": "new", "before": null, "catalogue": price(2) },
                { "model": "b", "change": "changed", "before": price(2), "catalogue": price(3) },
                { "model": "c", "change": "kept", "before": price(1), "catalogue": price(3) },
                { "model": "d", "change": "unchanged", "before": price(1), "catalogue": null },
            ],
            "dry_run": true,
        });
        let selection = Selection {
            not_found: ["llama".to_owned()].into(),
            unsupported_fields: [("input_cost_per_audio_token".to_owned(), 2)].into(),
            ..Selection::default()
        };
        let text = summary(&serde_json::from_value(result).unwrap()) + &describe_skipped(&selection);
        let rows: Vec<Vec<&str>> = text.lines().take(4).map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(rows[1], ["a", "new", "$2.00", "$5.00", "-", "-"]);
        assert_eq!(rows[2], ["b", "changed", "$2.00", "->", "$3.00", "$5.00", "-", "-"]);
        assert_eq!(rows[3], ["c", "kept", "$1.00", "(catalog:", "$3.00)", "$5.00", "-", "-"]);
        for part in [
            "1 new, 1 changed, 1 kept, 1 unchanged. This was a dry run",
            "--replace",
            ": llama",
            "input_cost_per_audio_token (2)",
        ] {
            assert!(text.contains(part), "{part}\n{text}");
        }
    }
}
