//! `PUT /api/v1/admin/prices`: imports all prices of a catalog in one step. Manually set prices are kept unless
//! `replace` is set.

use super::price_fields::{parse, view};
use super::reload_prices;
use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::input::handler::{BodyInput, Outcome, Reply};
use crate::state::Admin;
use admin_api::spend::price_imports::{CatalogPrice, ImportPricesRequest, PriceChange, PriceImport};
use axum::extract::State;
use base::clock::wall_us;
use gateway_config::prices::Price;
use std::collections::{BTreeMap, HashMap};
use store::audit::Actor;

/// A model's current price, with the time at which it took effect and whether it was imported from a catalog.
struct CurrentPrice {
    price: Price,
    from: Option<u64>,
    is_imported: bool,
}

pub(crate) async fn import(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<ImportPricesRequest>,
) -> Outcome<PriceImport> {
    let ImportPricesRequest { prices, replace, dry_run } = input.body().await?;
    let mut catalog = BTreeMap::new();
    for CatalogPrice { model, price } in prices {
        if catalog.insert(model.clone(), parse(price)?).is_some() {
            return Err(AdminError::invalid(
                "prices",
                format!("The price list contains model \"{model}\" more than once."),
            ));
        }
    }
    let changes =
        apply_catalog(&admin, catalog, ImportOptions { replace, dry_run, change_percent_max: None }, &principal.actor)
            .await?;
    Ok(Reply::ok(&PriceImport { changes, dry_run }))
}

/// The options of a price import, which control when a catalog price replaces a model's current price.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ImportOptions {
    /// Whether manually set prices are also replaced.
    pub(crate) replace: bool,
    /// Whether to report the changes without applying them.
    pub(crate) dry_run: bool,
    /// The largest price change, in percent, that the import applies. If a price would change by more, the current
    /// price is kept. `None` means no limit.
    pub(crate) change_percent_max: Option<u64>,
}

/// Imports the prices in `catalog` that are new or changed, subject to `options`. Returns the outcome for every model
/// in the catalog, including the unchanged ones.
pub(crate) async fn apply_catalog(
    admin: &Admin,
    mut catalog: BTreeMap<String, Price>,
    options: ImportOptions,
    actor: &Actor,
) -> Result<Vec<PriceChange>, AdminError> {
    let now = active_prices(admin).await?;
    let at = wall_us();
    let mut changes = Vec::new();
    let served = admin.prices.served_models();
    // A target's first price would override its model's price.
    let set_for_model = |name: &str| {
        let model = &served.iter().find(|served| served.has_target(name))?.model;
        now.get(model).filter(|price| !price.is_imported && !options.replace)
    };
    catalog.retain(|model, price| {
        let before = set_for_model(model).filter(|_| !now.contains_key(model)).or(now.get(model));
        let change = match before {
            None => "new",
            Some(before) if before.price == *price => "unchanged",
            Some(before) if !before.is_imported && !options.replace => "kept",
            Some(before)
                if options.change_percent_max.is_some_and(|percent| differs_by_over(&before.price, price, percent)) =>
            {
                "held"
            }
            Some(_) => "changed",
        };
        let before = before.map(|before| view(model, &before.price, before.from));
        let catalogue = (change != "unchanged").then(|| view(model, price, Some(at)));
        changes.push(PriceChange { model: model.clone(), change: change.to_owned(), before, catalogue });
        ["new", "changed"].contains(&change)
    });
    if !options.dry_run && !catalog.is_empty() {
        admin.identity.import_prices(&catalog, at, actor).await?;
        reload_prices(admin).await;
    }
    Ok(changes)
}

/// Returns whether the input or output price rises or falls by more than `percent` percent from `before` to `after`.
/// This check catches errors in price catalogs, which are occasionally wrong by a factor of ten.
fn differs_by_over(before: &Price, after: &Price, percent: u64) -> bool {
    [(1_000, 0), (0, 1_000)].into_iter().any(|(input, output)| {
        let cost = |price: &Price| u128::from(price.spend_for_tokens(input, output).cost_nano_usd);
        cost(before).abs_diff(cost(after)) * 100 > cost(before) * u128::from(percent)
    })
}

/// Returns the prices in effect. For each model, this is the newest database price that has taken effect, or else the
/// configured price.
async fn active_prices(admin: &Admin) -> Result<HashMap<String, CurrentPrice>, AdminError> {
    let configured = admin.prices.configured_prices().iter();
    let configured = configured.filter(|(_, price)| price.is_known());
    let from_config = |price: &Price| CurrentPrice { price: price.clone(), from: None, is_imported: false };
    let mut now: HashMap<_, _> = configured.map(|(model, price)| (model.clone(), from_config(price))).collect();
    let now_us = wall_us();
    for row in admin.identity.prices().await?.into_iter().filter(|row| row.valid_from <= now_us) {
        let price = CurrentPrice { price: row.price, from: Some(row.valid_from), is_imported: row.is_imported };
        now.insert(row.model, price);
    }
    Ok(now)
}
