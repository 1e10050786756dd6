//! `/api/v1/admin/prices`: prices by model or pool.

use super::price_fields::{parse, view};
use super::{builtin_prices, corrections, reload_prices};
use crate::auth::principal::AdminPrincipal;
use crate::changes::authorize;
use crate::error::AdminError;
use crate::input::handler::{Input, Outcome, Reply};
use crate::state::Admin;
use admin_api::spend::prices::{
    self, ModelPrice, PriceDeletion, PriceList, PriceLookup, PriceLookupUpstream, SetPriceRequest, SetPriceResult,
};
use axum::extract::State;
use base::clock::wall_us;
use store::prices::StoredPrice;
use store::served_models::{ServedModel, UpstreamModel};

/// Lists all prices that were ever set in the database, the configured prices, the built-in prices in use, and the
/// models that have no price.
pub(crate) async fn list(State(admin): State<Admin>, _: Input) -> Outcome<PriceList> {
    let stored = admin.identity.prices().await?;
    let stored = stored.iter().map(|row| ModelPrice {
        imported: Some(row.is_imported),
        ..view(&row.model, &row.price, Some(row.valid_from))
    });
    let configured = admin.prices.configured_prices().iter().map(|(model, price)| view(model, price, None));
    let prices = stored.chain(configured).chain(builtin_prices::active_prices(&admin)).collect();
    let without_price = admin.prices.unpriced_models();
    let served = admin.prices.served_models().into_iter().map(price_lookup).collect();
    let builtin = builtin_prices::load_setting(&admin).await?;
    Ok(Reply::ok(&PriceList { prices, without_price, served, builtin }))
}

fn price_lookup(ServedModel { model, upstreams, .. }: ServedModel) -> PriceLookup {
    let upstream = |UpstreamModel { model, host, dialect, priced_as, in_catalogue, seller: _ }| PriceLookupUpstream {
        model,
        host,
        dialect: dialect.name().to_owned(),
        priced_as,
        in_catalogue,
    };
    PriceLookup { model, upstreams: upstreams.into_iter().map(upstream).collect() }
}

pub(crate) async fn set(
    admin: &Admin,
    principal: &AdminPrincipal,
    model: &str,
    request: SetPriceRequest,
) -> Result<SetPriceResult, AdminError> {
    authorize(principal, &prices::SET.operation)?;
    let SetPriceRequest { price, from, dry_run } = request;
    let from = crate::input::period::parse_instant(from.as_deref(), "from", admin.calendar())?;
    let is_past = from.is_some_and(|from| from < wall_us());
    let is_for_model =
        admin.app.pools.find(model).is_some_and(|found| !found.via_alias && !found.pool.label.contains('*'));
    let valid_from = from.unwrap_or_else(wall_us);
    let new =
        StoredPrice { model: model.to_owned(), price: parse(price)?, valid_from, is_imported: false, is_for_model };
    let history = corrections::load_price_history(admin).await?;
    let price = view(&new.model, &new.price, Some(new.valid_from));
    let mut notes: Vec<String> = unserved_warning(admin, &new.model).into_iter().collect();
    if is_past {
        notes.extend(corrections::repricing_warnings(admin, &history, &new).await?);
    }
    if dry_run {
        let preview = Some(corrections::preview(admin, history, new).await?);
        return Ok(SetPriceResult { price, preview, correction: None, notes });
    }
    let before = history.price_at(&new.model, false, new.valid_from);
    let correction = admin.identity.replace_price(&new, before, is_past, &principal.actor).await?;
    reload_prices(admin).await;
    Ok(SetPriceResult { price, preview: None, correction, notes })
}

/// Returns a warning if `model`, the name that a price is set for, matches no served model, upstream model name or
/// target.
fn unserved_warning(admin: &Admin, model: &str) -> Option<String> {
    let served = admin.prices.served_models();
    let is_upstream = served.iter().any(|served| served.has_upstream_name(model) || served.has_target(model));
    admin.unknown_model_warning(model).filter(|_| !is_upstream)
}

pub(crate) async fn remove(
    admin: &Admin,
    principal: &AdminPrincipal,
    model: &str,
) -> Result<PriceDeletion, AdminError> {
    authorize(principal, &prices::DELETE.operation)?;
    admin.identity.remove_price(model, &principal.actor).await.map_err(AdminError::from_lookup(model))?;
    reload_prices(admin).await;
    Ok(PriceDeletion { model: model.to_owned(), removed: true })
}
