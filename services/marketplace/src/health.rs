//! Tracks the latency and success rate of suppliers, based on reports from paying buyers.

use crate::api_error::{ApiError, invalid, json_response, not_found, parse_json};
use crate::app::{Account, Market};
use axum::body::Bytes;
use axum::extract::State;
use axum::response::Response;
use base::clock::wall_us;
use http::StatusCode;
use serde::Deserialize;
use serde_json::json;
use store::db::DbTransaction;
use store::db::sql::{Row, sql};

/// The age, in microseconds, after which buyers' health reports and trial results no longer count toward a supplier's
/// health.
pub(crate) const REPORT_TTL_US: u64 = 7 * 24 * 3_600_000_000;

/// The minimum number of buyer reports needed to rate a supplier's health from those reports. With fewer reports, the
/// rating is based on the marketplace's own test requests (trials), provided that there are at least this many trials.
const REPORTERS_MIN: usize = 5;

/// The latency and success rate of one supplier for one model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Health {
    pub(crate) p50_ms: u64,
    pub(crate) p99_ms: u64,
    /// The success rate, as the number of successful requests per 10,000 requests.
    pub(crate) success: u64,
}

impl Health {
    /// The health that is assumed for a supplier with too few buyer reports and too few test requests by the
    /// marketplace: a 50% success rate and moderate latency.
    pub(crate) const NEUTRAL: Self = Self { p50_ms: 1_250, p99_ms: 2_500, success: 5_000 };

    /// Returns the weighted mean of buyers' health reports. Each element of `reports` is `(report, weight)`, where the
    /// weight is the total amount that the buyer has paid. Returns `None` if there are too few reports.
    fn from_reports(reports: &[(Self, u64)]) -> Option<Self> {
        let all: u128 = reports.iter().map(|(_, weight)| u128::from(*weight)).sum();
        if reports.len() < REPORTERS_MIN || all == 0 {
            return None;
        }
        let mean = |field: fn(&Self) -> u64| {
            let sum: u128 =
                reports.iter().map(|(health, weight)| u128::from(field(health)) * u128::from(*weight)).sum();
            u64::try_from(sum / all).unwrap_or(u64::MAX)
        };
        Some(Self {
            p50_ms: mean(|report| report.p50_ms),
            p99_ms: mean(|report| report.p99_ms),
            success: mean(|report| report.success),
        })
    }

    /// Computes a supplier's health from the marketplace's trial requests. Each element of `trials` is a latency in
    /// milliseconds, or `None` for a failed trial. Returns `None` if there are too few trials.
    fn from_trials(trials: &[Option<u64>]) -> Option<Self> {
        let mut latencies: Vec<u64> = trials.iter().flatten().copied().collect();
        latencies.sort_unstable();
        let percentile = |percent: usize| latencies.get((latencies.len() * percent).div_ceil(100).saturating_sub(1));
        let success = latencies.len() as u64 * 10_000 / trials.len().max(1) as u64;
        let percentile_or = |percent: usize, otherwise: u64| percentile(percent).copied().unwrap_or(otherwise);
        let health = Self {
            p50_ms: percentile_or(50, Self::NEUTRAL.p50_ms),
            p99_ms: percentile_or(99, Self::NEUTRAL.p99_ms),
            success,
        };
        (trials.len() >= REPORTERS_MIN).then_some(health)
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Report {
    provider_id: String,
    endpoint: String,
    latency_ms: f64,
    success_rate: f64,
    #[serde(default)]
    model: String,
    /// The supplier's region. The value is ignored, because the supplier's offer already specifies the region. The
    /// field is accepted only because it was part of the original protocol and some gateways still send it.
    #[serde(default, rename = "region")]
    _region: String,
    latency_p99_ms: Option<f64>,
}

/// Handles `POST /v1/marketplace/health`, which records a buyer's measurements of a supplier that it has used.
pub(crate) async fn report(State(market): State<Market>, buyer: Account, body: Bytes) -> Result<Response, ApiError> {
    let report: Report = parse_json(&body)?;
    if !(0.0..=1.0).contains(&report.success_rate) {
        return Err(invalid("`success_rate` must be between 0 and 1."));
    }
    let ms = |name: &str, ms: f64| match (0.0..=86_400_000.0).contains(&ms) {
        true => Ok(ms.round() as u64),
        false => Err(invalid(format!("`{name}` must be between 0 and 86,400,000 milliseconds."))),
    };
    let p50_ms = ms("latency_ms", report.latency_ms)?;
    let p99_ms = report.latency_p99_ms.map_or(Ok(p50_ms), |p99| ms("latency_p99_ms", p99))?.max(p50_ms);
    let health = Health { p50_ms, p99_ms, success: (report.success_rate * 1e4).round() as u64 };
    let endpoint = report.endpoint.trim_end_matches('/');
    let text = "SELECT model, region FROM services WHERE user_id = $1 AND endpoint = $2 AND ended_us IS NULL AND ($3 = '' OR model = $3)";
    let query = sql(text).bind(&*report.provider_id).bind(endpoint).bind(&*report.model);
    let services = market.database.fetch_all(query).await?;
    if services.is_empty() {
        return Err(not_found("An active offer with this `provider_id`, `endpoint` and `model`"));
    }
    // Ignore reports from the supplier itself and from accounts that have never paid for anything.
    let counts = buyer.paid_nano_usd > 0 && buyer.id != report.provider_id;
    if counts {
        let mut tx = market.database.begin().await?;
        for service in &services {
            let model = service.text("model")?;
            let region = service.text("region")?;
            store_report(
                &mut tx,
                &buyer.id,
                [&report.provider_id, endpoint, &model, &region],
                health,
                market.database.is_postgres(),
            )
            .await?;
        }
        tx.commit().await?;
    }
    Ok(json_response(StatusCode::OK, &json!({ "acknowledged": true, "counts": counts })))
}

async fn store_report(
    tx: &mut DbTransaction,
    buyer: &str,
    offer_key: [&str; 4],
    health: Health,
    is_postgres: bool,
) -> Result<(), sqlx::Error> {
    let [provider, endpoint, model, _] = offer_key;
    let text = "INSERT INTO health_reports (provider_id, endpoint, model, reporter_id, latency_ms, latency_p99_ms, success_rate, at_us) \
                VALUES ($1, $2, $3, $4, $5, $6, $7, $8) ON CONFLICT (provider_id, endpoint, model, reporter_id) DO UPDATE SET \
                latency_ms = excluded.latency_ms, latency_p99_ms = excluded.latency_p99_ms, success_rate = excluded.success_rate, \
                at_us = excluded.at_us";
    let row = sql(text).bind(provider).bind(endpoint).bind(model).bind(buyer);
    tx.run(row.bind(health.p50_ms).bind(health.p99_ms).bind(health.success).bind(wall_us())).await?;
    recompute(tx, offer_key, is_postgres).await
}

/// Recomputes and stores the health of one offer from recent buyer reports and trial requests. `offer_key` is
/// `[supplier ID, endpoint, model, region]`.
pub(crate) async fn recompute(
    tx: &mut DbTransaction,
    offer_key: [&str; 4],
    is_postgres: bool,
) -> Result<(), sqlx::Error> {
    let [provider, endpoint, model, region] = offer_key;
    let now = wall_us();
    let since = now.saturating_sub(REPORT_TTL_US);
    let text = "SELECT r.latency_ms, r.latency_p99_ms, r.success_rate, u.settled FROM health_reports r JOIN users u ON u.id = r.reporter_id \
                WHERE r.provider_id = $1 AND r.endpoint = $2 AND r.model = $3 AND r.at_us > $4";
    let rows = tx.fetch_all(sql(text).bind(provider).bind(endpoint).bind(model).bind(since)).await?;
    let reports: Vec<(Health, u64)> = rows.iter().map(read_report).collect::<Result<_, _>>()?;
    let text = "SELECT is_answered, latency_ms FROM trials WHERE provider_id = $1 AND endpoint = $2 AND model = $3 AND at_us > $4";
    let rows = tx.fetch_all(sql(text).bind(provider).bind(endpoint).bind(model).bind(since)).await?;
    let trials = rows.iter().map(|row| Ok((row.unsigned("is_answered")? > 0).then_some(row.unsigned("latency_ms")?)));
    let trials = trials.collect::<Result<Vec<_>, sqlx::Error>>()?;
    let known = Health::from_reports(&reports).or_else(|| Health::from_trials(&trials)).unwrap_or(Health::NEUTRAL);
    let query = sql(if is_postgres { POSTGRES } else { SQLITE }).bind(provider).bind(endpoint).bind(model).bind(region);
    tx.run(query.bind(known.p50_ms).bind(known.p99_ms).bind(known.success).bind(now)).await?;
    Ok(())
}

fn read_report(row: &Row) -> Result<(Health, u64), sqlx::Error> {
    let p50_ms = row.unsigned("latency_ms")?;
    let p99_ms = row.unsigned("latency_p99_ms")?;
    Ok((Health { p50_ms, p99_ms, success: row.unsigned("success_rate")? }, row.unsigned("settled")?))
}

const POSTGRES: &str = "INSERT INTO provider_health VALUES (CAST($1 AS UUID), $2, $3, $4, $5, $6, $7 / 10000.0, to_timestamp($8 / 1000000.0)) \
    ON CONFLICT (provider_id, endpoint, model) DO UPDATE SET region = excluded.region, latency_p50_ms = excluded.latency_p50_ms, \
    latency_p99_ms = excluded.latency_p99_ms, success_rate = excluded.success_rate, last_check = excluded.last_check";

const SQLITE: &str = "INSERT INTO provider_health VALUES ($1, $2, $3, $4, $5, $6, $7 / 10000.0, strftime('%Y-%m-%dT%H:%M:%fZ', $8 / 1000000.0, 'unixepoch')) \
    ON CONFLICT (provider_id, endpoint, model) DO UPDATE SET region = excluded.region, latency_p50_ms = excluded.latency_p50_ms, \
    latency_p99_ms = excluded.latency_p99_ms, success_rate = excluded.success_rate, last_check = excluded.last_check";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_are_weighted_by_spend_and_need_five_paying_buyers() {
        let good = Health { p50_ms: 100, p99_ms: 200, success: 10_000 };
        let bad = Health { p50_ms: 4_000, p99_ms: 9_000, success: 0 };
        assert_eq!(Health::from_reports(&[(good, 10); 4]), None);
        let mut five = vec![(good, 10); 4];
        five.push((bad, 40));
        assert_eq!(Health::from_reports(&five), Some(Health { p50_ms: 2_050, p99_ms: 4_600, success: 5_000 }));
    }

    #[test]
    fn five_trials_yield_median_and_max_latency_and_response_count() {
        let trials = [Some(300), None, Some(100), Some(900), Some(200)];
        assert_eq!(Health::from_trials(&trials), Some(Health { p50_ms: 200, p99_ms: 900, success: 8_000 }));
        assert_eq!(Health::from_trials(&trials[1..]), None);
        assert_eq!(Health::from_trials(&[None; 5]).unwrap().success, 0);
    }
}
