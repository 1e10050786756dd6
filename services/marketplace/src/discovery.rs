//! Implements `POST /v1/marketplace/discover`, which returns the suppliers of a model, best first. Each comes with a
//! pass, a signed token that authorizes the buyer to call that supplier.

use crate::api_error::{ApiError, json_response, parse_json, reject, validate_text};
use crate::app::{Account, Market};
use crate::health::Health;
use crate::offers::to_nano_usd_per_1k;
use crate::passes::{self, AvailableOffer, HEARTBEAT_TIMEOUT_US, PassSize};
use axum::body::Bytes;
use axum::extract::State;
use axum::response::Response;
use base::clock::wall_us;
use http::StatusCode;
use market_protocol::money::Price;
use market_protocol::pass::{LONG_LIFETIME_S, Pass};
use market_protocol::ranking::Offer;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use store::db::sql::{Row, sql};

/// The maximum number of offers in one response to a buyer's discovery request.
const OFFERS_MAX: usize = 5;

/// The maximum number of offers that are loaded from the database, cheapest first, and then ranked when a buyer
/// searches for a model's suppliers.
const CANDIDATES_MAX: u64 = 1_000;

/// The number of responses that a buyer must have received before the marketplace enforces usage reporting. From then
/// on, the buyer can no longer buy if it has failed to report the usage of more than 1% of its responses.
const RESPONSES_MIN: u64 = 100;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DiscoverRequest {
    model: String,
    #[serde(default)]
    region: String,
    max_price: f64,
}

pub(crate) async fn discover(State(market): State<Market>, buyer: Account, body: Bytes) -> Result<Response, ApiError> {
    let wanted: DiscoverRequest = parse_json(&body)?;
    let model = validate_text("model", &wanted.model, 128)?;
    let max_price = to_nano_usd_per_1k("max_price", wanted.max_price)?;
    let key = buyer.public_key.ok_or_else(|| {
        reject(
            StatusCode::CONFLICT,
            "no_gateway_key",
            "This account's gateway has not registered its signing key yet. It does so automatically a few seconds \
             after `gateway marketplace enable`.",
        )
    })?;
    if buyer.responses >= RESPONSES_MIN && buyer.unreported_responses * 100 > buyer.responses {
        let message = format!(
            "This account cannot buy because it did not report usage for {} of its {} responses. Contact the \
             marketplace administrator.",
            buyer.unreported_responses, buyer.responses
        );
        return Err(reject(StatusCode::FORBIDDEN, "unsigned", message));
    }
    let offers = market.ranked_offers(&buyer, &model, max_price, wanted.region.trim()).await?;
    if offers.is_empty()
        && let Some(blocked) = crate::blocks::explain(&market, &buyer.id, &model).await?
    {
        return Ok(json_response(StatusCode::OK, &json!({ "providers": [], "blocked": blocked })));
    }
    let (mut providers, now_us): (BTreeMap<usize, Value>, u64) = (BTreeMap::new(), wall_us());
    let mut tx = market.database.begin().await?;
    passes::release_unavailable(&mut tx, Some(&buyer.id), now_us).await?;
    // By default, a buyer with a region discards the offers of other regions, so their passes must not use up its credit.
    let region = wanted.region.trim();
    let is_elsewhere = |offer: &AvailableOffer| {
        !region.is_empty() && ![region, "anywhere"].iter().any(|own| own.eq_ignore_ascii_case(&offer.region))
    };
    let mut in_turn: Vec<_> = offers.iter().enumerate().collect();
    in_turn.sort_by_key(|(_, (offer, _))| is_elsewhere(offer));
    for (rank, (offer, score)) in in_turn {
        // A buyer whose balance does not cover a full pass can still buy from the best supplier.
        let size = PassSize { nano_usd: market.config.pass_nano_usd(), allows_partial: providers.is_empty() };
        // If the balance does not cover this pass, it does not cover the passes for lower-ranked offers either.
        let Some((pass, remaining)) = passes::renew(&mut tx, &buyer, &key, offer, size, now_us).await? else { break };
        providers.insert(rank, json!({
            "provider_id": offer.supplier, "endpoint": offer.endpoint, "model": offer.model, "score": score,
            "input_usd_per_million": offer.price.input_nano_usd_per_1k as f64 / 1e6,
            "output_usd_per_million": offer.price.output_nano_usd_per_1k as f64 / 1e6,
            "region": offer.region, "commission_percent": offer.price.commission_percent,
            "pass": pass.sign(&market.signing_key), "left_nano_usd": remaining,
            "lasting_pass": Pass { until_s: now_us / 1_000_000 + LONG_LIFETIME_S, ..pass.clone() }.sign(&market.signing_key),
        }));
    }
    tx.commit().await?;
    if providers.is_empty() && !offers.is_empty() {
        return Err(reject(
            StatusCode::PAYMENT_REQUIRED,
            "no_balance",
            "This account has insufficient balance. Ask the marketplace administrator to add credit (POST \
             /admin/credit).",
        ));
    }
    Ok(json_response(StatusCode::OK, &json!({ "providers": Vec::from_iter(providers.values()) })))
}

impl Market {
    /// Returns up to `OFFERS_MAX` offers for `model` that are available to `buyer`, each with its ranking score, best
    /// first. `max_price` is in nano-USD per 1,000 tokens.
    ///
    /// On a public marketplace, suppliers with the buyer's own email domain or host are excluded. On a private
    /// marketplace, only the buyer's own account is excluded.
    async fn ranked_offers(
        &self,
        buyer: &Account,
        model: &str,
        max_price: u64,
        region: &str,
    ) -> Result<Vec<(AvailableOffer, f64)>, ApiError> {
        let text = "SELECT s.id, s.user_id, s.endpoint, s.model, s.region, s.input_nano_usd_per_1k, s.output_nano_usd_per_1k, \
                    s.tokens_per_sec, CAST(h.latency_p99_ms AS BIGINT) AS latency_p99_ms, \
                    CAST(round(h.success_rate * 10000) AS BIGINT) AS success_rate \
                    FROM services s JOIN users u ON u.id = s.user_id \
                    LEFT JOIN provider_health h ON CAST(h.provider_id AS TEXT) = s.user_id AND h.endpoint = s.endpoint AND h.model = s.model \
                    WHERE s.model = $1 AND s.ended_us IS NULL AND s.input_nano_usd_per_1k <= $2 AND s.output_nano_usd_per_1k <= $2 \
                    AND s.user_id <> $3 AND ($4 = 1 OR (u.domain <> $5 AND s.host NOT IN (SELECT host FROM services WHERE user_id = $3))) \
                    AND NOT EXISTS (SELECT 1 FROM parted p WHERE p.buyer_id = $3 AND p.supplier_id = s.user_id AND p.lifted_at_us IS NULL) \
                    AND (s.seen_us IS NULL OR s.seen_us > $7) ORDER BY s.output_nano_usd_per_1k, s.id LIMIT $6";
        let query = sql(text).bind(model).bind(max_price).bind(&*buyer.id).bind(u64::from(self.config.private));
        let query =
            query.bind(&*buyer.domain).bind(CANDIDATES_MAX).bind(wall_us().saturating_sub(HEARTBEAT_TIMEOUT_US));
        let rows = self.database.fetch_all(query).await?;
        let percent = self.config.commission_percent();
        let mut offers = rows.iter().map(|row| read_offer(row, region, percent)).collect::<Result<Vec<_>, _>>()?;
        // Prefer offers in the buyer's region when truncating the list, because the buyer might not accept any others.
        offers.sort_by(|(_, a), (_, b)| b.is_in_region.cmp(&a.is_in_region).then_with(|| a.cmp_by_rank(b)));
        offers.truncate(OFFERS_MAX);
        offers.sort_by(|(_, a), (_, b)| a.cmp_by_rank(b));
        Ok(offers.into_iter().map(|(available, offer)| (available, offer.score())).collect())
    }
}

/// Reads the price of an offer from its database row.
pub(crate) fn read_price(row: &Row, commission_percent: u64) -> Result<Price, sqlx::Error> {
    let read_column = |column: &str| row.unsigned(column);
    Ok(Price {
        input_nano_usd_per_1k: read_column("input_nano_usd_per_1k")?,
        output_nano_usd_per_1k: read_column("output_nano_usd_per_1k")?,
        commission_percent,
    })
}

fn read_offer(row: &Row, region: &str, percent: u64) -> Result<(AvailableOffer, Offer), sqlx::Error> {
    let price = read_price(row, percent)?;
    let p99_ms = row.optional_unsigned("latency_p99_ms")?.unwrap_or(Health::NEUTRAL.p99_ms);
    let success = row.optional_unsigned("success_rate")?.unwrap_or(Health::NEUTRAL.success);
    let offer = Offer {
        usd_per_million: price.usd_per_million(),
        first_byte_p99_ms: p99_ms as f64,
        availability: success as f64 / 1e4,
        tokens_per_sec: row.unsigned("tokens_per_sec")? as f64,
        is_in_region: !region.is_empty() && row.text("region")? == region,
    };
    let available = AvailableOffer {
        service: row.text("id")?,
        supplier: row.text("user_id")?,
        endpoint: row.text("endpoint")?,
        model: row.text("model")?,
        price,
        region: row.text("region")?,
    };
    Ok((available, offer))
}
