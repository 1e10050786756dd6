//! `/api/v1/admin/prices`: prices by model or pool.

use super::fields::{Fields, PathName};
use super::principal::AdminPrincipal;
use super::{Admin, builtin_prices, corrections};
use crate::error::{AdminError, json};
use axum::extract::{Request, State};
use axum::response::Response;
use base::clock::wall_us;
use gateway_config::prices::{ImagePrice, OPTIONAL_PRICES, Price, Rate, ServiceClass};
use http::StatusCode;
use serde_json::{Value, json as value};
use store::format::rfc3339;
use store::identity::StoredPrice;

/// Lists all prices that were ever set in the database, the configured prices, and the models without a price.
pub(super) async fn list(State(admin): State<Admin>) -> Result<Response, AdminError> {
    let stored = admin.identity.prices().await?;
    let stored = stored.iter().map(|row| {
        let mut shown = to_json(&row.model, &row.price, Some(row.valid_from));
        shown["imported"] = row.is_imported.into();
        shown
    });
    let configured = admin.prices.configured_prices().iter().map(|(model, price)| to_json(model, price, None));
    let prices: Vec<Value> = stored.chain(configured).chain(builtin_prices::active_prices(&admin)).collect();
    let without_price = admin.prices.unpriced_models();
    let served = admin.prices.served_models();
    let setting = admin.identity.list_price_setting().await?;
    let builtin = value!({ "enabled": setting.is_enabled, "set_by_admin": setting.is_explicit });
    Ok(json(
        StatusCode::OK,
        &value!({ "prices": prices, "without_price": without_price, "served": served, "builtin": builtin }),
    ))
}

pub(super) async fn set(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    PathName(model): PathName,
    request: Request,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_body(request.into_body()).await?;
    let price = read(&mut fields)?;
    let from = super::period::instant(fields.text("from")?.as_deref(), "from", admin.calendar())?;
    let is_preview = fields.flag("dry_run")?;
    fields.finish()?;
    let is_past = from.is_some_and(|from| from < wall_us());
    let new =
        StoredPrice { model, price: price.complete()?, valid_from: from.unwrap_or_else(wall_us), is_imported: false };
    let history = corrections::history(&admin).await?;
    let mut shown = to_json(&new.model, &new.price, Some(new.valid_from));
    let mut notes: Vec<String> = unserved_warning(&admin, &new.model).into_iter().collect();
    let may_correct = admin.require_upgrade("price corrections for past requests");
    if is_past {
        notes.extend(may_correct.as_ref().err().map(ToString::to_string));
        notes.extend(corrections::notes(&admin, &history, &new).await?);
    }
    if is_preview {
        shown["preview"] = corrections::preview(&admin, history, new).await?;
    } else {
        let before = history.price_at(&[&new.model], new.valid_from).map(|(_, price)| price);
        if let Some(id) = admin.identity.replace_price(&new, before, is_past && may_correct.is_ok(), &who.actor).await?
        {
            shown["correction"] = id.into();
        }
        reload(&admin).await;
    }
    if !notes.is_empty() {
        shown["notes"] = notes.into();
    }
    Ok(json(StatusCode::OK, &shown))
}

/// Returns a warning if a price matches nothing that is served, by either model name or upstream name.
fn unserved_warning(admin: &Admin, model: &str) -> Option<String> {
    let served = admin.prices.served_models();
    let is_upstream = served.iter().any(|served| served.has_upstream_name(model) || served.has_target(model));
    admin.unknown_model(model).filter(|_| !is_upstream)
}

pub(super) async fn remove(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    PathName(model): PathName,
) -> Result<Response, AdminError> {
    admin.identity.remove_price(&model, &who.actor).await.map_err(AdminError::with_name(&model))?;
    reload(&admin).await;
    Ok(json(StatusCode::OK, &value!({ "model": model, "removed": true })))
}

/// Reloads the prices so that a change takes effect on this node immediately. Other nodes apply the change when they
/// next read the database.
pub(super) async fn reload(admin: &Admin) {
    if let Err(error) = admin.prices.refresh(&admin.identity).await {
        tracing::warn!(%error, "failed to reload prices, so the new price is not in effect on this node yet");
    }
}

/// A price from a request, which may lack required fields.
pub(super) struct PriceFields {
    price: Price,
    missing: Option<&'static str>,
}

impl PriceFields {
    /// Returns the price, or an error if a required field is missing. A price whose amounts are all 0 is free.
    pub(super) fn complete(self) -> Result<Price, AdminError> {
        self.missing.map_or(Ok(self.price.or_free()), |field| Err(AdminError::invalid(field, "is required")))
    }
}

/// Reads all fields of a price.
pub(super) fn read(fields: &mut Fields) -> Result<PriceFields, AdminError> {
    let free = fields.flag("free")?;
    let [input, output] = ["input_nano_usd_per_1k", "output_nano_usd_per_1k"].map(|name| (name, fields.limit(name)));
    let input = (input.0, input.1?);
    let output = (output.0, output.1?);
    let mut price = Price {
        input_nano_usd_per_1k: input.1.unwrap_or(0),
        output_nano_usd_per_1k: output.1.unwrap_or(0),
        cached_input_nano_usd_per_1k: fields.limit("cached_input_nano_usd_per_1k")?.unwrap_or(0),
        cache_write_nano_usd_per_1k: fields.limit("cache_write_nano_usd_per_1k")?.unwrap_or(0),
        cache_write_1h_nano_usd_per_1k: fields.limit("cache_write_1h_nano_usd_per_1k")?.unwrap_or(0),
        free,
        rates: fields.objects("rates")?.into_iter().map(rate).collect::<Result<_, _>>()?,
        images: fields.objects("images")?.into_iter().map(image).collect::<Result<_, _>>()?,
        ..Price::default()
    };
    for field in &OPTIONAL_PRICES {
        field.set(&mut price, fields.limit(field.name)?);
    }
    let needs_tokens = !free && !price.replaces_text_prices();
    let missing = [input, output].into_iter().find(|(_, price)| price.is_none() && needs_tokens).map(|(name, _)| name);
    Ok(PriceFields { price, missing })
}

fn image(mut fields: Fields) -> Result<ImagePrice, AdminError> {
    let image = ImagePrice {
        size: fields.text("size")?.unwrap_or_default().to_lowercase(),
        quality: fields.text("quality")?.unwrap_or_default().to_lowercase(),
        nano_usd: fields
            .limit("nano_usd")?
            .ok_or_else(|| AdminError::invalid("images", "Every entry in `images` must have a `nano_usd` price."))?,
    };
    fields.finish()?;
    Ok(image)
}

fn rate(mut fields: Fields) -> Result<Rate, AdminError> {
    let class = fields.text("class")?.unwrap_or_else(|| ServiceClass::Standard.name().to_owned());
    let class = ServiceClass::ALL.into_iter().find(|known| known.name() == class);
    let names = || ServiceClass::ALL.map(ServiceClass::name).join(", ");
    let mut limit = |field| Ok::<_, AdminError>(fields.limit(field)?.unwrap_or(0));
    let rate = Rate {
        class: class.ok_or_else(|| AdminError::invalid("class", format!("must be one of {}", names())))?,
        above_tokens: limit("above_tokens")?,
        input_nano_usd_per_1k: limit("input_nano_usd_per_1k")?,
        output_nano_usd_per_1k: limit("output_nano_usd_per_1k")?,
        cached_input_nano_usd_per_1k: limit("cached_input_nano_usd_per_1k")?,
        cache_write_nano_usd_per_1k: limit("cache_write_nano_usd_per_1k")?,
        cache_write_1h_nano_usd_per_1k: limit("cache_write_1h_nano_usd_per_1k")?,
    };
    fields.finish()?;
    Ok(rate)
}

pub(super) fn to_json(model: &str, price: &Price, from: Option<u64>) -> Value {
    let mut shown = serde_json::to_value(price).expect("a price is a plain struct");
    shown["model"] = model.into();
    shown["from"] = from.map(rfc3339).into();
    shown["source"] = if from.is_some() { "database" } else { "configuration" }.into();
    shown
}
