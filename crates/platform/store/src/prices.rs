//! SQL storage for prices. Each price has the time at which it takes effect, and older prices are kept as history.

use super::audit::{self, Actor, Target};
use crate::db::sql::{Query, Row, Value, dynamic_sql, sql};
use crate::error::StoreError;
use crate::identity::Identity;
use crate::identity::LIMIT_MAX;
use crate::identity::store::{Store, commit};
use gateway_config::prices::{OPTIONAL_PRICES, Price, Rate};
use serde_json::json;
use std::collections::BTreeMap;

/// The maximum length of a model name, in characters.
const MODEL_CHARS_MAX: usize = 200;
/// The number of prices inserted per statement.
const PRICES_PER_INSERT: usize = 50;
/// The maximum number of model names in the audit event of an import.
const AUDIT_NAMES_MAX: usize = 100;
/// The columns of the `prices` table, in the order in which their values are bound.
const COLUMNS: [&str; 8] = [
    "model",
    "valid_from",
    "prompt_nano_usd_per_1k",
    "completion_nano_usd_per_1k",
    "cached_nano_usd_per_1k",
    "terms",
    "is_imported",
    "is_for_model",
];

/// One entry of a model's price history in the database, with the time at which it takes effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredPrice {
    /// The model that the price applies to, as a model name or as the name or pattern of a model in the configuration.
    pub model: String,
    /// The model's price.
    pub price: Price,
    /// The time at which the price takes effect, in wall-clock microseconds.
    pub valid_from: u64,
    /// Whether the price was imported from a catalog instead of being set manually.
    pub is_imported: bool,
    /// Whether the price was set or imported for a model, so that it does not apply to an alias with the same name.
    pub is_for_model: bool,
}

/// A source of prices that an admin can turn on or off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PriceSwitch {
    /// The built-in list prices, for models that have no price of their own.
    List,
    /// The fallback prices that hard budgets charge for hosted models without any price.
    Fallback,
}

impl PriceSwitch {
    /// Returns the special `provider` value of the switch's row in the `prices` table. The setting is stored in that
    /// table so that backups and database moves copy it.
    fn provider(self) -> &'static str {
        match self {
            Self::List => "builtin",
            Self::Fallback => "fallback",
        }
    }
}

/// The position of a [`PriceSwitch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PriceSetting {
    /// Whether the prices apply.
    pub is_enabled: bool,
    /// Whether an admin chose the setting explicitly.
    pub is_explicit: bool,
}

impl Identity {
    /// Returns the stored price history of all models, with each model's oldest price first.
    pub async fn prices(&self) -> Result<Vec<StoredPrice>, StoreError> {
        self.read(self.store().prices()).await
    }

    /// Returns the stored position of `switch`.
    pub async fn price_setting(&self, switch: PriceSwitch) -> Result<PriceSetting, StoreError> {
        self.read(self.store().price_setting(switch)).await
    }

    /// Enables or disables the prices that `switch` controls.
    pub async fn set_price_setting(
        &self,
        switch: PriceSwitch,
        is_enabled: bool,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        self.write(self.store().set_price_setting(switch, is_enabled, actor)).await
    }

    /// Marks the prices of a deleted model, so that they never apply to an alias with its name.
    pub async fn bind_prices_to_model(&self, model: &str) -> Result<(), StoreError> {
        let update = sql(
            "UPDATE prices SET is_for_model = 1 WHERE provider = '' AND model = $1 AND coalesce(is_for_model, 0) = 0",
        )
        .bind(model);
        let write = async {
            let mut tx = self.store().begin().await?;
            if tx.run(update).await? > 0 {
                // The event makes the other nodes reload their prices.
                let target = Target { kind: "price", id: model, name: model };
                audit::record_event(&mut tx, &Actor::node(), "price.retire", target, &json!({})).await?;
            }
            commit(tx).await
        };
        self.write(write).await
    }

    /// Sets a model's price, effective from the time `from` in microseconds since the Unix epoch.
    pub async fn set_price(&self, model: &str, price: Price, from: u64, actor: &Actor) -> Result<(), StoreError> {
        self.write(self.store().set_price(model, price, from, actor)).await
    }

    /// Sets a model's price to `new`, and records the previous price `before` for rollback. If `corrects` is set, the
    /// requests since `new.valid_from` are also repriced, and the ID of that correction is returned. Otherwise the
    /// result is `None`.
    pub async fn replace_price(
        &self,
        new: &StoredPrice,
        before: Option<&Price>,
        corrects: bool,
        actor: &Actor,
    ) -> Result<Option<u64>, StoreError> {
        self.write(self.store().replace_price(new, before, corrects, actor)).await
    }

    /// Deletes the price of a model that starts at the wall-clock time `from`, unless it has already taken effect.
    pub async fn remove_future_price(&self, model: &str, from: u64, actor: &Actor) -> Result<(), StoreError> {
        self.write(self.store().remove_future_price(model, from, actor)).await
    }

    /// Imports the prices of a catalog, effective from the time `from` in microseconds since the Unix epoch.
    pub async fn import_prices(
        &self,
        prices: &BTreeMap<String, Price>,
        from: u64,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        self.write(self.store().import_prices(prices, from, actor)).await
    }

    /// Deletes all prices of a model.
    pub async fn remove_price(&self, model: &str, actor: &Actor) -> Result<(), StoreError> {
        self.write(self.store().remove_price(model, actor)).await
    }
}

impl Store {
    /// Returns the stored price history of all models, with each model's oldest price first.
    pub(crate) async fn prices(&self) -> Result<Vec<StoredPrice>, StoreError> {
        let query = sql("SELECT model, valid_from, prompt_nano_usd_per_1k, completion_nano_usd_per_1k, \
                         cached_nano_usd_per_1k, terms, is_imported, is_for_model FROM prices WHERE provider = '' \
                         ORDER BY model, valid_from");
        self.fetch_all(query).await?.iter().map(read).collect()
    }

    /// Sets a model's price, effective from `valid_from` in microseconds since the Unix epoch. Replaces any existing
    /// price with the same start time.
    pub(crate) async fn set_price(
        &self,
        model: &str,
        price: Price,
        valid_from: u64,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        let new = StoredPrice { model: model.to_owned(), price, valid_from, is_imported: false, is_for_model: false };
        self.replace_price(&new, None, false, actor).await.map(drop)
    }

    /// Stores the manually entered price `new`, and writes the previous price `before` to the audit log so that the
    /// change can be rolled back. If `corrects` is true, also schedules a correction that recomputes the cost of
    /// requests since `new.valid_from`, and returns the correction's ID.
    pub(crate) async fn replace_price(
        &self,
        new: &StoredPrice,
        before: Option<&Price>,
        corrects: bool,
        actor: &Actor,
    ) -> Result<Option<u64>, StoreError> {
        let StoredPrice { model, price, valid_from, .. } = new;
        check(model, price)?;
        let now = base::clock::wall_us();
        let mut tx = self.begin().await?;
        if corrects {
            let old = sql("SELECT * FROM prices WHERE provider = '' AND model = $1").bind(model.as_str());
            let old = tx.fetch_all(old).await?;
            let old: BTreeMap<u64, Price> =
                old.iter().map(|row| read(row).map(|old| (old.valid_from, old.price))).collect::<Result<_, _>>()?;
            let insert = sql(
                "INSERT INTO price_corrections (id, actor, model, valid_from, prices_before, passes, due_at, place_at, place_id) \
                              VALUES ($1, $2, $3, $4, $5, 0, 0, $4, '')",
            );
            let insert = insert.bind(now).bind(actor.to_string().as_str()).bind(model.as_str()).bind(*valid_from);
            tx.run(insert.bind(json!(old).to_string().as_str())).await?;
        }
        tx.run(insert_query(1).bind_all(values(model, price, *valid_from, [false, new.is_for_model]))).await?;
        let mut detail = json!({ "price": price, "valid_from": valid_from });
        if let Some(before) = before {
            detail["before"] = json!(before);
            detail["before"]["from"] = crate::format::rfc3339(*valid_from).into();
        }
        audit::record_event(&mut tx, actor, "price.set", Target { kind: "price", id: model, name: model }, &detail)
            .await?;
        commit(tx).await?;
        Ok(corrects.then_some(now))
    }

    /// Imports the prices of a catalog in one transaction, effective from `valid_from`.
    pub(crate) async fn import_prices(
        &self,
        prices: &BTreeMap<String, Price>,
        valid_from: u64,
        actor: &Actor,
    ) -> Result<(), StoreError> {
        prices.iter().try_for_each(|(model, price)| check(model, price))?;
        let mut tx = self.begin().await?;
        let all: Vec<_> = prices.iter().collect();
        for chunk in all.chunks(PRICES_PER_INSERT) {
            let values = chunk.iter().flat_map(|(model, price)| values(model, price, valid_from, [true; 2]));
            tx.run(insert_query(chunk.len()).bind_all(values)).await?;
        }
        let first: Vec<&String> = prices.keys().take(AUDIT_NAMES_MAX).collect();
        let detail = json!({ "prices": prices.len(), "models": first, "valid_from": valid_from });
        audit::record_event(&mut tx, actor, "price.import", Target { kind: "price", id: "", name: "" }, &detail)
            .await?;
        commit(tx).await
    }

    /// Returns the position of `switch`, which is on by default. An installation that predates the switch has the value
    /// `undecided`, which is off.
    async fn price_setting(&self, switch: PriceSwitch) -> Result<PriceSetting, StoreError> {
        Ok(match self.stored_setting(switch.provider()).await? {
            Some(value) => PriceSetting { is_enabled: value == "enabled", is_explicit: value != "undecided" },
            None => PriceSetting { is_enabled: true, is_explicit: false },
        })
    }

    /// Returns the value of a setting that is stored as a row of `prices`, with its name in the `provider` column.
    pub(crate) async fn stored_setting(&self, name: &str) -> Result<Option<String>, StoreError> {
        let row = self.database.fetch_optional(sql("SELECT terms FROM prices WHERE provider = $1").bind(name)).await?;
        Ok(row.map(|row| row.text("terms")).transpose()?)
    }

    async fn set_price_setting(&self, switch: PriceSwitch, is_enabled: bool, actor: &Actor) -> Result<(), StoreError> {
        let mut tx = self.begin().await?;
        let upsert = sql(
            "INSERT INTO prices (provider, model, valid_from, prompt_nano_usd_per_1k, completion_nano_usd_per_1k, terms) \
                          VALUES ($1, '', 0, 0, 0, $2) ON CONFLICT (provider, model, valid_from) DO UPDATE SET terms = excluded.terms",
        );
        tx.run(upsert.bind(switch.provider()).bind(if is_enabled { "enabled" } else { "disabled" })).await?;
        let target = Target { kind: "price", id: "", name: "" };
        let field = if switch == PriceSwitch::List { "enabled" } else { "fallback" };
        audit::record_event(&mut tx, actor, "price.builtin", target, &json!({ field: is_enabled })).await?;
        commit(tx).await
    }

    /// Deletes the price of a model that starts at `from`, unless it has already taken effect.
    pub(crate) async fn remove_future_price(&self, model: &str, from: u64, actor: &Actor) -> Result<(), StoreError> {
        let delete =
            sql("DELETE FROM prices WHERE provider = '' AND model = $1 AND valid_from = $2 AND valid_from > $3");
        let mut tx = self.begin().await?;
        if tx.run(delete.bind(model).bind(from).bind(base::clock::wall_us())).await? > 0 {
            let target = Target { kind: "price", id: model, name: model };
            audit::record_event(&mut tx, actor, "price.cancel", target, &json!({ "valid_from": from })).await?;
        }
        commit(tx).await
    }

    /// Deletes all prices of a model.
    pub(crate) async fn remove_price(&self, model: &str, actor: &Actor) -> Result<(), StoreError> {
        let mut tx = self.begin().await?;
        let removed = tx.run(sql("DELETE FROM prices WHERE provider = '' AND model = $1").bind(model)).await?;
        if removed == 0 {
            return Err(StoreError::NotFound("price"));
        }
        let target = Target { kind: "price", id: model, name: model };
        audit::record_event(&mut tx, actor, "price.remove", target, &json!({})).await?;
        commit(tx).await
    }
}

/// Builds a SQL upsert for the `prices` table, with placeholders for the given number of rows. Each row replaces any
/// existing price with the same model and start time.
fn insert_query(prices: usize) -> Query {
    let placeholders = |price: usize| {
        let placeholders = (1..=COLUMNS.len()).map(|column| format!("${}", price * COLUMNS.len() + column));
        format!("('', {})", placeholders.collect::<Vec<_>>().join(", "))
    };
    let rows = (0..prices).map(placeholders).collect::<Vec<_>>().join(", ");
    let replaced = COLUMNS[2..].iter().map(|column| format!("{column} = excluded.{column}"));
    dynamic_sql(format!(
        "INSERT INTO prices (provider, {}) VALUES {rows} ON CONFLICT (provider, model, valid_from) DO UPDATE SET {}",
        COLUMNS.join(", "),
        replaced.collect::<Vec<_>>().join(", ")
    ))
}

fn values(
    model: &str,
    price: &Price,
    valid_from: u64,
    [is_imported, is_for_model]: [bool; 2],
) -> [Value; COLUMNS.len()] {
    let terms = serde_json::to_string(price).expect("a price is a plain struct");
    [
        model.into(),
        valid_from.into(),
        price.input_nano_usd_per_1k.into(),
        price.output_nano_usd_per_1k.into(),
        price.cached_input_nano_usd_per_1k.into(),
        terms.as_str().into(),
        u64::from(is_imported).into(),
        u64::from(is_for_model).into(),
    ]
}

fn check(model: &str, price: &Price) -> Result<(), StoreError> {
    if model.is_empty() || model.chars().count() > MODEL_CHARS_MAX || model.chars().any(char::is_control) {
        let problem = format!("The model name must contain 1 to {MODEL_CHARS_MAX} printable characters.");
        return Err(StoreError::invalid("model", problem));
    }
    let of_rate = |rate: Rate| {
        [
            ("input_nano_usd_per_1k", rate.input_nano_usd_per_1k),
            ("output_nano_usd_per_1k", rate.output_nano_usd_per_1k),
            ("cached_input_nano_usd_per_1k", rate.cached_input_nano_usd_per_1k),
            ("cache_write_nano_usd_per_1k", rate.cache_write_nano_usd_per_1k),
            ("cache_write_1h_nano_usd_per_1k", rate.cache_write_1h_nano_usd_per_1k),
            ("above_tokens", rate.above_tokens),
        ]
    };
    let rates = std::iter::once(price.standard_rate()).chain(price.rates.iter().copied()).flat_map(of_rate);
    let optional = OPTIONAL_PRICES.iter().map(|field| (field.name, field.get(price).unwrap_or(0)));
    let mut all = rates.chain(optional).chain(price.images.iter().map(|image| ("images", image.nano_usd)));
    if let Some((field, _)) = all.find(|(_, value)| *value > LIMIT_MAX) {
        return Err(StoreError::invalid(field, format!("The price `{field}` must be at most {LIMIT_MAX}.")));
    }
    let Some((field, problem)) = price.problem() else { return Ok(()) };
    Err(StoreError::invalid(field, format!("The price is invalid: `{field}` {problem}.")))
}

fn read(row: &Row) -> Result<StoredPrice, StoreError> {
    let of_columns = Price {
        input_nano_usd_per_1k: row.unsigned("prompt_nano_usd_per_1k")?,
        output_nano_usd_per_1k: row.unsigned("completion_nano_usd_per_1k")?,
        cached_input_nano_usd_per_1k: row.unsigned("cached_nano_usd_per_1k")?,
        ..Price::default()
    };
    // If this build cannot parse the terms that a newer build wrote, fall back to the price columns.
    let terms = row.optional_text("terms")?.and_then(|terms| serde_json::from_str::<Price>(&terms).ok());
    let terms = terms.filter(|terms| {
        terms.input_nano_usd_per_1k == of_columns.input_nano_usd_per_1k
            && terms.output_nano_usd_per_1k == of_columns.output_nano_usd_per_1k
            && terms.cached_input_nano_usd_per_1k == of_columns.cached_input_nano_usd_per_1k
    });
    Ok(StoredPrice {
        model: row.text("model")?,
        valid_from: row.unsigned("valid_from")?,
        is_imported: row.unsigned("is_imported")? > 0 && terms.is_some(),
        is_for_model: row.unsigned("is_imported")? > 0 || row.optional_signed("is_for_model")? == Some(1),
        price: terms.unwrap_or(of_columns).mark_free_if_zero(),
    })
}
