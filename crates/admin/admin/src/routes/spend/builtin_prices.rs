//! `/api/v1/admin/builtin-prices`: the list prices that ship with the gateway.

use super::price_fields::view;
use super::reload_prices;
use crate::auth::principal::AdminPrincipal;
use crate::changes::authorize;
use crate::error::AdminError;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::routes::shared::unpriced::covered_models;
use crate::state::Admin;
use admin_api::spend::builtin_prices::{self, BuiltinPrices, SetBuiltinPricesRequest};
use admin_api::spend::prices::{BuiltinPriceSetting, ModelPrice};
use axum::extract::State;
use gateway_config::catalog::Catalog;
use gateway_config::prices::Prices;
use store::prices::PriceSwitch;
use store::served_models::ServedModel;

/// Returns one API row for each built-in list price of `models`. Models that are defined by a name pattern get no rows,
/// because their price depends on the requested name.
fn list_price_views(models: &[ServedModel]) -> Vec<ModelPrice> {
    let model_rows = |served: &ServedModel| {
        let rows = served.list_prices().filter_map(|(upstream, price)| {
            Some(ModelPrice {
                source: "builtin".to_owned(),
                as_of: Some(Catalog::current().date.clone()),
                host: Some(upstream.host.clone()),
                ..view(upstream.priced_as.as_ref().unwrap_or(&served.model), &price?, None)
            })
        });
        rows.collect::<Vec<_>>()
    };
    models.iter().flat_map(model_rows).collect()
}

/// Returns the built-in list prices of the models that have no custom price. Returns an empty list if built-in prices
/// are disabled.
pub(crate) fn active_prices(admin: &Admin) -> Vec<ModelPrice> {
    if admin.prices.uses_list_prices() { list_price_views(&covered_models(admin)) } else { Vec::new() }
}

pub(crate) async fn load_setting(admin: &Admin) -> Result<BuiltinPriceSetting, AdminError> {
    let setting = admin.identity.price_setting(PriceSwitch::List).await?;
    let fallback = admin.identity.price_setting(PriceSwitch::Fallback).await?.is_enabled;
    Ok(BuiltinPriceSetting { enabled: setting.is_enabled, set_by_admin: setting.is_explicit, fallback })
}

async fn status(admin: &Admin) -> Outcome<BuiltinPrices> {
    let setting = load_setting(admin).await?;
    let models = covered_models(admin);
    Ok(Reply::ok(&BuiltinPrices {
        setting,
        as_of: Catalog::current().date.clone(),
        source: Catalog::current().source.clone(),
        prices: list_price_views(&models),
        models: models.into_iter().map(|served| served.model).collect(),
    }))
}

pub(crate) async fn show(State(admin): State<Admin>, _: Input) -> Outcome<BuiltinPrices> {
    status(&admin).await
}

pub(crate) async fn set(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<SetBuiltinPricesRequest>,
) -> Outcome<BuiltinPrices> {
    apply(&admin, &principal, input.body().await?).await?;
    status(&admin).await
}

pub(crate) async fn apply(
    admin: &Admin,
    principal: &AdminPrincipal,
    request: SetBuiltinPricesRequest,
) -> Result<(), AdminError> {
    authorize(principal, &builtin_prices::SET.operation)?;
    let SetBuiltinPricesRequest { enabled, fallback } = request;
    if enabled.or(fallback).is_none() {
        return Err(AdminError::invalid("enabled", "is required"));
    }
    for (switch, is_enabled) in [(PriceSwitch::List, enabled), (PriceSwitch::Fallback, fallback)] {
        let Some(is_enabled) = is_enabled else { continue };
        admin.identity.set_price_setting(switch, is_enabled, &principal.actor).await?;
    }
    reload_prices(admin).await;
    Ok(())
}
