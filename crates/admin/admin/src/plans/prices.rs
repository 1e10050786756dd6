//! The entries of model prices. An entry has the price that is in effect, and lists future prices in `later`.

use super::author::{Author, ignore_missing};
use super::entries::{Section, Settings, Step, to_object};
use crate::error::AdminError;
use crate::input::period::parse_instant;
use crate::input::validation::parse;
use crate::routes::spend::{builtin_prices, price_fields, prices};
use crate::state::Admin;
use admin_api::JsonObject;
use admin_api::models::settings_document::{FuturePrice, PriceEntry};
use admin_api::spend::prices::{BuiltinPriceSetting, PriceInput};
use base::clock::wall_us;
use futures_util::FutureExt;
use gateway_config::prices::Price;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use store::format::rfc3339;
use store::prices::StoredPrice;

/// The current and future prices of one model.
#[derive(Default)]
struct Timeline {
    /// The price that is in effect, and whether it was imported.
    current: Option<(Price, bool)>,
    later: BTreeMap<u64, Price>,
}

impl Timeline {
    /// Adds a price. Prices must be added in the order in which they take effect.
    fn add(&mut self, from: u64, price: Price, is_imported: bool) {
        if from <= wall_us() {
            self.current = Some((price, is_imported));
        } else {
            self.later.insert(from, price);
        }
    }

    /// Parses an entry. A future price whose time has come replaces the current price.
    fn parse(admin: &Admin, fields: Option<&JsonObject>) -> Result<Self, AdminError> {
        let PriceEntry { price, imported, from, later } = parse(fields.cloned().unwrap_or_default())?;
        let instant = |text: Option<&str>| parse_instant(text, "from", admin.calendar()).map(Option::unwrap_or_default);
        let mut all = BTreeMap::new();
        if price != PriceInput::default() {
            all.insert(instant(from.as_deref())?, (price_fields::parse(price)?, imported));
        }
        for FuturePrice { from, price } in later {
            all.entry(instant(Some(&from))?).or_insert((price_fields::parse(price)?, false));
        }
        let mut timeline = Self::default();
        all.into_iter().for_each(|(from, (price, is_imported))| timeline.add(from, price, is_imported));
        Ok(timeline)
    }

    fn fields(&self) -> JsonObject {
        let (price, imported) =
            self.current.as_ref().map(|(price, imported)| (input(price), *imported)).unwrap_or_default();
        let later = self.later.iter().map(|(from, price)| FuturePrice { from: rfc3339(*from), price: input(price) });
        to_object(&PriceEntry { price, imported, from: None, later: later.collect() })
    }
}

/// Returns the request fields that set `price`, without those that have no effect.
fn input(price: &Price) -> PriceInput {
    let mut input = admin_shared::prices::price_input(price);
    input.cached_input_nano_usd_per_1k.take_if(|amount| *amount == 0);
    input.input_nano_usd_per_1k.take_if(|_| price.free);
    input.output_nano_usd_per_1k.take_if(|_| price.free);
    input
}

pub(super) async fn read(admin: &Admin, settings: &mut Settings) -> Result<(), AdminError> {
    let mut timelines = BTreeMap::<String, Timeline>::new();
    let aliases = admin.app.pools.aliases();
    for StoredPrice { model, price, valid_from, is_imported, is_for_model } in admin.identity.prices().await? {
        // Applying a deleted model's price would set it on the alias that has taken the model's name.
        if !(is_for_model && !is_imported && aliases.contains_key(model.as_str())) {
            timelines.entry(model).or_default().add(valid_from, price, is_imported);
        }
    }
    for (model, timeline) in timelines {
        settings.set(Section::Prices, &model, Some(timeline.fields()));
    }
    let BuiltinPriceSetting { enabled, fallback, .. } = builtin_prices::load_setting(admin).await?;
    settings.set(Section::BuiltinPrices, "list", Some(to_object(&json!({ "enabled": enabled, "fallback": fallback }))));
    Ok(())
}

/// Makes the latest future price of an entry whose time has come its current price.
pub(super) fn advance(admin: &Admin, fields: &mut JsonObject) {
    if fields.contains_key("later")
        && let Ok(timeline) = Timeline::parse(admin, Some(fields))
    {
        *fields = timeline.fields();
    }
}

pub(super) fn is_imported(fields: &JsonObject) -> bool {
    fields.contains_key("imported")
}

/// Validates a price entry and converts it to normal form.
pub(super) fn normalize(
    admin: &Admin,
    fields: JsonObject,
    current: Option<&JsonObject>,
) -> Result<JsonObject, AdminError> {
    if fields.is_empty() {
        return Err(AdminError::invalid("input_nano_usd_per_1k", "is required"));
    }
    let mut wanted = Timeline::parse(admin, Some(&fields))?;
    let current = Timeline::parse(admin, current)?.current;
    // The catalog may have updated the price since the export.
    let is_from_catalog = [&current, &wanted.current].iter().all(|price| matches!(price, Some((_, true))));
    if is_from_catalog || wanted.current.is_none() {
        wanted.current = current;
    }
    Ok(wanted.fields())
}

/// Runs a step that changes a model's prices. `from` is the past time from which a changed current price applies.
pub(super) async fn write(author: &Author, step: &Step, from: Option<&Value>) -> Result<(), AdminError> {
    let Author { admin, principal } = author;
    let model = step.name.as_str();
    let mut old = Timeline::parse(admin, step.before.as_ref())?;
    let new = Timeline::parse(admin, step.after.as_ref())?;
    if new.current.is_none() && old.current.is_some() {
        ignore_missing(prices::remove(admin, principal, model).await)?;
        old = Timeline::default();
    }
    let set = async |price: &Price, from: Value| {
        let mut body = to_object(&input(price));
        body.insert("from".to_owned(), from);
        prices::set(admin, principal, model, parse(body)?).boxed().await
    };
    for from in old.later.keys().filter(|from| !new.later.contains_key(from)) {
        admin.identity.remove_future_price(model, *from, &principal.actor).await?;
    }
    match &new.current {
        Some((price, true)) if new.current != old.current => {
            let catalog = BTreeMap::from([(model.to_owned(), price.clone())]);
            admin.identity.import_prices(&catalog, wall_us(), &principal.actor).await?;
        }
        Some((price, false)) if new.current != old.current => {
            // A price that was set after `from` would otherwise stay in effect.
            if let Some(from) = from {
                set(price, from.clone()).await?;
            }
            set(price, Value::Null).await?;
        }
        _ => {}
    }
    for (from, price) in new.later.iter().filter(|(from, price)| old.later.get(from) != Some(price)) {
        set(price, rfc3339(*from).into()).await?;
    }
    crate::routes::spend::reload_prices(admin).await;
    Ok(())
}

/// Returns the `from` of a price entry if that time is in the past.
pub(super) fn backdated_start(admin: &Admin, fields: &JsonObject) -> Option<Value> {
    let from = parse_instant(fields.get("from")?.as_str(), "from", admin.calendar()).ok()??;
    (from <= wall_us()).then(|| rfc3339(from).into())
}
