//! Tracks the usage records that were charged a fallback price, until their model has a price and they are refunded.

use super::record::{Intent, SettledAttempt};
use crate::db::sql::{Query, Row, decode_error, sql};
use crate::db::{Database, DbTransaction};
use crate::price_names::PriceNames;
use gateway_config::prices::Price;
use std::collections::BTreeMap;

/// The usage records of one model and target that were charged a fallback price.
#[derive(Clone, Debug)]
pub struct FallbackCharges {
    /// The names under which the missing price can be set.
    pub names: PriceNames<String>,
    /// The time at which the last of the requests started, in microseconds since the Unix epoch.
    pub last_at: u64,
}

/// Returns whether a usage record was charged a fallback price. A failed attempt without tokens costs nothing.
pub(super) fn is_charged(intent: &Intent, settled: &SettledAttempt) -> bool {
    intent.served.as_ref().is_some_and(|served| served.has_fallback_price) && settled.charged_tokens > 0
}

fn bind_names<T: AsRef<str>>(query: Query, names: &PriceNames<T>) -> Query {
    let PriceNames { requested, via_alias, model, pool, target, upstream } = names;
    let query = query.bind(requested.as_ref()).bind(u64::from(*via_alias)).bind(model.as_ref());
    query.bind(pool.as_ref()).bind(target.as_ref()).bind(upstream.as_ref())
}

fn read(row: &Row) -> Result<FallbackCharges, sqlx::Error> {
    let names = PriceNames {
        requested: row.text("model")?,
        via_alias: row.unsigned("via_alias")? > 0,
        model: row.text("served_model")?,
        pool: row.text("pool")?,
        target: row.text("provider")?,
        upstream: row.text("upstream_model")?,
    };
    Ok(FallbackCharges { names, last_at: row.unsigned("last_at")? })
}

/// Adds those of `rows` that were charged a fallback price to their groups. Adding a record again changes nothing.
pub(super) async fn add(tx: &mut DbTransaction, rows: &[(Intent, SettledAttempt)]) -> Result<(), sqlx::Error> {
    let mut groups = BTreeMap::new();
    for (intent, _) in rows.iter().filter(|(intent, settled)| is_charged(intent, settled)) {
        let Some(served) = &intent.served else { continue };
        let names = PriceNames {
            requested: &*intent.model,
            via_alias: served.via_alias,
            model: &served.model,
            pool: &intent.pool,
            target: &intent.target,
            upstream: &served.upstream_model,
        };
        let at = intent.started_wall_us;
        let (first, last) = groups.entry(names).or_insert((at, at));
        (*first, *last) = (at.min(*first), at.max(*last));
    }
    for (names, (first, last)) in groups {
        let upsert = sql("INSERT INTO fallback_charges AS f VALUES ($1, $2, $3, $4, $5, $6, 0, NULL, $7, $8) \
             ON CONFLICT (correction, model, via_alias, served_model, pool, provider, upstream_model) DO UPDATE SET \
             first_at = CASE WHEN f.first_at < $7 THEN f.first_at ELSE $7 END, \
             last_at = CASE WHEN f.last_at > $8 THEN f.last_at ELSE $8 END");
        tx.run(bind_names(upsert, &names).bind(first).bind(last)).await?;
    }
    Ok(())
}

/// Returns the groups that are waiting for a price, most recently charged first.
pub async fn unrefunded(database: &Database) -> Result<Vec<FallbackCharges>, sqlx::Error> {
    let query = sql("SELECT * FROM fallback_charges WHERE correction = 0 ORDER BY last_at DESC");
    database.fetch_all(query).await?.iter().map(read).collect()
}

/// Schedules the price correction that applies `price` to a group. A record that arrives later starts a new group.
pub async fn start_refund(database: &Database, names: &PriceNames<String>, price: &Price) -> Result<(), sqlx::Error> {
    let id = base::clock::wall_us();
    let claim = sql(
        "UPDATE fallback_charges SET correction = $7, price = $8 WHERE correction = 0 AND model = $1 AND via_alias = $2 \
         AND served_model = $3 AND pool = $4 AND provider = $5 AND upstream_model = $6",
    );
    let schedule = sql(
        "INSERT INTO price_corrections (id, actor, model, valid_from, prices_before, passes, due_at, place_at, place_id) \
         SELECT correction, $2, served_model, first_at, '{}', 0, 0, first_at, '' FROM fallback_charges WHERE correction = $1",
    );
    let mut tx = database.begin().await?;
    tx.run(bind_names(claim, names).bind(id).bind(serde_json::json!(price).to_string().as_str())).await?;
    tx.run(schedule.bind(id).bind(crate::audit::Actor::node().to_string().as_str())).await?;
    tx.commit().await
}

/// Returns the group that the price correction `id` refunds and its price, or `None` for a backdated price.
pub(crate) async fn refund(database: &Database, id: u64) -> Result<Option<(FallbackCharges, Price)>, sqlx::Error> {
    let query = sql("SELECT * FROM fallback_charges WHERE correction = $1").bind(id);
    let Some(row) = database.fetch_optional(query).await? else { return Ok(None) };
    let price = serde_json::from_str(&row.text("price")?).map_err(|_| decode_error("price", "is not a valid price"))?;
    Ok(Some((read(&row)?, price)))
}

/// Completes the refund that the price correction `id` makes. It needs no rescans.
pub(crate) async fn end_refund(database: &Database, id: u64) -> Result<(), sqlx::Error> {
    let mut tx = database.begin().await?;
    tx.run(sql("UPDATE price_corrections SET passes = 1, due_at = NULL WHERE id = $1").bind(id)).await?;
    tx.run(sql("DELETE FROM fallback_charges WHERE correction = $1").bind(id)).await?;
    tx.commit().await
}
