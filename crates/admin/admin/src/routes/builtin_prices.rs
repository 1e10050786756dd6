//! `/api/v1/admin/builtin-prices`: the list prices that ship with the gateway.

use super::Admin;
use super::fields::Fields;
use super::prices::{reload, to_json};
use super::principal::AdminPrincipal;
use crate::error::{AdminError, json, require_release};
use axum::extract::{Request, State};
use axum::response::Response;
use gateway_config::list_prices;
use gateway_config::prices::Prices;
use http::StatusCode;
use serde_json::{Value, json as value};
use store::served_models::ServedModel;

/// Returns the models without a price of their own that have a list price at one of their targets.
pub(super) fn covered_models(admin: &Admin) -> Vec<ServedModel> {
    let mut models = admin.prices.without_own_price();
    models.retain(|served| served.has_list_prices() || served.list_prices().any(|(_, price)| price.is_some()));
    models
}

/// Returns a row for each list price of these models. Behind a pattern, the price depends on the requested name, so it has none.
fn rows(models: &[ServedModel]) -> Vec<Value> {
    let of_model = |served: &ServedModel| {
        let rows = served.list_prices().filter_map(|(upstream, price)| {
            let mut row = to_json(upstream.priced_as.as_ref().unwrap_or(&served.model), price?, None);
            (row["source"], row["as_of"], row["host"]) =
                ("builtin".into(), list_prices::date().into(), value!(upstream.host));
            Some(row)
        });
        rows.collect::<Vec<_>>()
    };
    models.iter().flat_map(of_model).collect()
}

/// Returns the list prices that currently apply.
pub(super) fn active_prices(admin: &Admin) -> Vec<Value> {
    if admin.prices.uses_list_prices() { rows(&covered_models(admin)) } else { Vec::new() }
}

pub(super) async fn show(State(admin): State<Admin>) -> Result<Response, AdminError> {
    let setting = admin.identity.list_price_setting().await?;
    let models = covered_models(&admin);
    let shown = value!({
        "enabled": setting.is_enabled,
        "set_by_admin": setting.is_explicit,
        "as_of": list_prices::date(),
        "source": list_prices::source(),
        "models": models.iter().map(|served| &served.model).collect::<Vec<_>>(),
        "prices": rows(&models),
    });
    Ok(json(StatusCode::OK, &shown))
}

pub(super) async fn set(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    request: Request,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_body(request.into_body()).await?;
    if !fields.has("enabled") {
        return Err(AdminError::invalid("enabled", "is required"));
    }
    let is_enabled = fields.flag("enabled")?;
    fields.finish()?;
    if is_enabled {
        // Nodes of earlier releases would keep charging nothing.
        admin.capacity.leader().with_state(|state| require_release("built-in prices", 4, state))?;
    }
    admin.identity.set_list_prices(is_enabled, &who.actor).await?;
    reload(&admin).await;
    show(State(admin)).await
}
