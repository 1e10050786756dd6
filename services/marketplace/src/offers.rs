//! Publishes suppliers' offers (`POST /services`), and lists them for users and gateways.

use crate::api_error::{
    ApiError, QueryResult, invalid, json_response, not_found, parse_json, parse_query, reject, validate_text,
};
use crate::app::{Account, Market};
use crate::passes::HEARTBEAT_TIMEOUT_US;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::response::Response;
use base::clock::wall_us;
use http::{HeaderMap, StatusCode, Uri};
use market_protocol::money::Price;
use market_protocol::vendors::{find_vendor, is_in_domain};
use serde::Deserialize;
use serde_json::{Value, json};
use store::db::sql::{Row, sql};

const PAGE_SIZE: u64 = 100;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewService {
    model: String,
    endpoint: String,
    region: String,
    input_usd_per_million: f64,
    output_usd_per_million: f64,
    #[serde(default)]
    context: u64,
    /// The available capacity in tokens per second.
    #[serde(default)]
    capacity: u64,
    /// The endpoint of another supplier that offers the same model and serves as a reference, or empty for none. To
    /// check this offer, the marketplace sends the same test request to both suppliers and compares their responses.
    #[serde(default)]
    reference: String,
}

/// Handles `POST /services`, which publishes an offer. The offer replaces the account's existing offer for the same
/// model and endpoint.
pub(crate) async fn publish(State(market): State<Market>, account: Account, body: Bytes) -> Result<Response, ApiError> {
    let new: NewService = parse_json(&body)?;
    let model = validate_text("model", &new.model, 128)?;
    let region = validate_text("region", &new.region, 64)?;
    let (endpoint, host) = parse_endpoint(&new.endpoint, market.config.private, &account.domain)?;
    let reference = match new.reference.trim() {
        "" => String::new(),
        text => validate_text("reference", text, 512)?.trim_end_matches('/').to_owned(),
    };
    let price = Price {
        input_nano_usd_per_1k: to_nano_usd_per_1k("input_usd_per_million", new.input_usd_per_million)?,
        output_nano_usd_per_1k: to_nano_usd_per_1k("output_usd_per_million", new.output_usd_per_million)?,
        ..Price::default()
    };
    if market.database.fetch_optional(sql("SELECT name FROM models WHERE name = $1").bind(&*model)).await?.is_none() {
        let message = format!(
            "Model \"{model}\" cannot be sold on this marketplace. Use `GET /models` to list the allowed models."
        );
        return Err(reject(StatusCode::UNPROCESSABLE_ENTITY, "unknown_model", message));
    }
    let id = crate::app::new_id()?;
    let now = wall_us();
    let mut tx = market.database.begin().await?;
    let text =
        "UPDATE services SET ended_us = $1 WHERE user_id = $2 AND model = $3 AND endpoint = $4 AND ended_us IS NULL";
    tx.run(sql(text).bind(now).bind(&*account.id).bind(&*model).bind(&*endpoint)).await?;
    let text = "INSERT INTO services (id, user_id, model, endpoint, host, region, input_nano_usd_per_1k, output_nano_usd_per_1k, \
                context, tokens_per_sec, made_us, reference, trial_us) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13)";
    let service = sql(text).bind(&*id).bind(&*account.id).bind(&*model).bind(&*endpoint).bind(&*host).bind(&*region);
    let service = service.bind(price.input_nano_usd_per_1k).bind(price.output_nano_usd_per_1k);
    let service = service.bind(new.context).bind(new.capacity).bind(now).bind(&*reference);
    tx.run(service.bind(market.next_trial_us(now)?)).await?;
    tx.commit().await?;
    Ok(json_response(
        StatusCode::CREATED,
        &json!({ "id": id, "model": model, "endpoint": endpoint, "signing_key": market.signing_key.public_key() }),
    ))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SupplierHeartbeat {
    endpoint: String,
}

/// Handles `POST /services/alive`, the heartbeat of a supplier's gateway. If the heartbeats stop, the gateway's offers
/// are hidden after one minute.
pub(crate) async fn heartbeat(
    State(market): State<Market>,
    account: Account,
    body: Bytes,
) -> Result<Response, ApiError> {
    let SupplierHeartbeat { endpoint } = parse_json(&body)?;
    let text = "UPDATE services SET seen_us = $1 WHERE user_id = $2 AND endpoint = $3 AND ended_us IS NULL";
    let services = sql(text).bind(wall_us()).bind(&*account.id).bind(endpoint.trim().trim_end_matches('/'));
    Ok(json_response(StatusCode::OK, &json!({ "services": market.database.run(services).await? })))
}

/// Handles `DELETE /services/{id}`, which withdraws an offer. The passes (signed authorizations to call the supplier)
/// that buyers already have for the offer remain valid until they expire.
pub(crate) async fn withdraw(
    State(market): State<Market>,
    headers: HeaderMap,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    let account = market.require_account(&headers).await?;
    let text = "UPDATE services SET ended_us = $1 WHERE id = $2 AND user_id = $3 AND ended_us IS NULL";
    match market.database.run(sql(text).bind(wall_us()).bind(&*id).bind(&*account.id)).await? {
        0 => Err(not_found("An offer with this ID in your account")),
        _ => Ok(json_response(StatusCode::OK, &json!({ "id": id, "ended": true }))),
    }
}

/// The query parameters for listing offers.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Filter {
    #[serde(default)]
    model: String,
    #[serde(default)]
    region: String,
    max_price: Option<f64>,
    /// The pagination cursor, which is the ID of the last offer on the previous page. It is empty for the first page.
    #[serde(default)]
    after: String,
}

/// Handles `GET /services`, which lists all offers with 100 per page.
pub(crate) async fn list(
    State(market): State<Market>,
    headers: HeaderMap,
    query: QueryResult<Filter>,
) -> Result<Response, ApiError> {
    market.authenticate(&headers).await?;
    let rows = load_page(&market, &parse_query(query)?).await?;
    let services = rows.iter().map(offer_json).collect::<Result<Vec<_>, _>>()?;
    let next = (rows.len() as u64 == PAGE_SIZE).then(|| services.last().map(|service| service["id"].clone())).flatten();
    Ok(json_response(StatusCode::OK, &json!({ "services": services, "next": next })))
}

/// Handles `GET /providers`, which lists the offers grouped by supplier.
pub(crate) async fn providers(
    State(market): State<Market>,
    headers: HeaderMap,
    query: QueryResult<Filter>,
) -> Result<Response, ApiError> {
    market.authenticate(&headers).await?;
    let rows = load_page(&market, &parse_query(query)?).await?;
    let mut providers: Vec<Value> = Vec::new();
    for row in &rows {
        let id = row.text("user_id")?;
        let service = offer_json(row)?;
        match providers.iter_mut().find(|provider| provider["id"] == id.as_str()) {
            Some(provider) => provider["services"].as_array_mut().into_iter().for_each(|all| all.push(service.clone())),
            None => providers.push(json!({ "id": id, "name": row.text("display_name")?, "services": [service] })),
        }
    }
    let next = if rows.len() as u64 == PAGE_SIZE { rows.last().map(|row| row.text("id")).transpose()? } else { None };
    Ok(json_response(StatusCode::OK, &json!({ "providers": providers, "next": next })))
}

async fn load_page(market: &Market, filter: &Filter) -> Result<Vec<Row>, ApiError> {
    let text = "SELECT s.id, s.user_id, u.display_name, s.model, s.endpoint, s.region, s.input_nano_usd_per_1k, \
                s.output_nano_usd_per_1k, s.context, s.tokens_per_sec, CAST(h.latency_p50_ms AS BIGINT) AS latency_p50_ms, \
                CAST(h.latency_p99_ms AS BIGINT) AS latency_p99_ms, CAST(round(h.success_rate * 10000) AS BIGINT) AS success_rate, \
                s.reference, t.requests, t.answered, t.compared, t.same, t.prompt, t.completion, t.reference_prompt, t.reference_completion \
                FROM services s JOIN users u ON u.id = s.user_id \
                LEFT JOIN provider_health h ON CAST(h.provider_id AS TEXT) = s.user_id AND h.endpoint = s.endpoint AND h.model = s.model \
                LEFT JOIN (SELECT provider_id, endpoint, model, count(*) AS requests, CAST(sum(is_answered) AS BIGINT) AS answered, \
                CAST(sum(is_compared) AS BIGINT) AS compared, CAST(sum(is_same) AS BIGINT) AS same, CAST(sum(prompt_tokens) AS BIGINT) AS prompt, \
                CAST(sum(completion_tokens) AS BIGINT) AS completion, CAST(sum(reference_prompt_tokens) AS BIGINT) AS reference_prompt, \
                CAST(sum(reference_completion_tokens) AS BIGINT) AS reference_completion FROM trials GROUP BY provider_id, endpoint, model) t \
                ON t.provider_id = s.user_id AND t.endpoint = s.endpoint AND t.model = s.model \
                WHERE s.ended_us IS NULL AND s.id > $1 AND ($2 = '' OR s.model = $2) AND ($3 = '' OR s.region = $3) \
                AND s.input_nano_usd_per_1k <= $4 AND s.output_nano_usd_per_1k <= $4 \
                AND (s.seen_us IS NULL OR s.seen_us > $6) ORDER BY s.id LIMIT $5";
    let max_price = filter.max_price.map_or(Ok(u64::MAX >> 1), |price| to_nano_usd_per_1k("max_price", price))?;
    let query =
        sql(text).bind(&*filter.after).bind(&*filter.model).bind(&*filter.region).bind(max_price).bind(PAGE_SIZE);
    Ok(market.database.fetch_all(query.bind(wall_us().saturating_sub(HEARTBEAT_TIMEOUT_US))).await?)
}

fn offer_json(row: &Row) -> Result<Value, sqlx::Error> {
    let usd = |column: &str| row.unsigned(column).map(|nano| nano as f64 / 1e6);
    let health = row.optional_unsigned("success_rate")?.map(|rate| {
        Ok::<_, sqlx::Error>(json!({
            "latency_p50_ms": row.unsigned("latency_p50_ms")?, "latency_p99_ms": row.unsigned("latency_p99_ms")?, "success_rate": rate as f64 / 1e4,
        }))
    });
    let trials = match row.optional_unsigned("requests")? {
        Some(requests) => json!({
            "requests": requests, "answered": row.unsigned("answered")?, "reference": row.text("reference")?, "compared": row.unsigned("compared")?,
            "same_tool_calls": row.unsigned("same")?, "prompt_tokens": row.unsigned("prompt")?, "completion_tokens": row.unsigned("completion")?,
            "reference_prompt_tokens": row.unsigned("reference_prompt")?, "reference_completion_tokens": row.unsigned("reference_completion")?,
        }),
        None => Value::Null,
    };
    Ok(json!({
        "id": row.text("id")?, "provider_id": row.text("user_id")?, "model": row.text("model")?, "endpoint": row.text("endpoint")?,
        "region": row.text("region")?, "input_usd_per_million": usd("input_nano_usd_per_1k")?,
        "output_usd_per_million": usd("output_nano_usd_per_1k")?, "context": row.unsigned("context")?,
        "capacity": row.unsigned("tokens_per_sec")?, "health": health.transpose()?, "trials": trials,
    }))
}

/// Validates a price in USD per million tokens, and converts it to the stored unit of nanodollars per 1,000 tokens.
pub(crate) fn to_nano_usd_per_1k(name: &str, usd_per_million: f64) -> Result<u64, ApiError> {
    if !(0.0..=1_000_000.0).contains(&usd_per_million) {
        return Err(invalid(format!("`{name}` must be a price in USD per million tokens, from 0 to 1,000,000.")));
    }
    Ok((usd_per_million * 1e6).round() as u64)
}

/// Validates the URL of a supplier's gateway, and returns `(URL without a trailing slash, host)`. Unless the
/// marketplace is private (`is_private`), the URL must use HTTPS and be in `domain`, the domain of the account's
/// verified email address.
fn parse_endpoint(endpoint: &str, is_private: bool, domain: &str) -> Result<(String, String), ApiError> {
    let endpoint = validate_text("endpoint", endpoint, 512)?.trim_end_matches('/').to_owned();
    let uri: Uri = endpoint.parse().map_err(|_| invalid("`endpoint` must be a valid URL."))?;
    let host = uri.host().unwrap_or_default().trim_end_matches('.').to_lowercase();
    if host.is_empty()
        || uri.authority().is_some_and(|authority| authority.as_str().contains('@'))
        || uri.query().is_some()
    {
        return Err(invalid("`endpoint` must be a base URL, e.g. https://llm.example.org."));
    }
    if let Some(vendor) = find_vendor(&host) {
        return Err(invalid(format!(
            "`endpoint` points to the commercial provider {vendor}. Capacity bought from a provider cannot be resold."
        )));
    }
    match uri.scheme_str() {
        Some("https") => {}
        Some("http") if is_private => {}
        _ => return Err(invalid("`endpoint` must start with https://.")),
    }
    if !is_private && !is_in_domain(&host, domain) {
        return Err(invalid(format!(
            "`endpoint` must be in {domain}, the domain of the account's verified email address."
        )));
    }
    Ok((endpoint, host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_must_be_under_the_verified_domain_and_not_a_providers() {
        let at = |endpoint: &str, is_private: bool| {
            parse_endpoint(endpoint, is_private, "example.org").map(|(endpoint, _)| endpoint)
        };
        assert_eq!(at("https://llm.Example.org:8443/", false).unwrap(), "https://llm.Example.org:8443");
        for wrong in [
            "https://example.com",
            "https://notexample.org",
            "http://llm.example.org",
            "https://a:b@llm.example.org",
            "llm.example.org",
            "https://llm.example.org?x=1",
            "https://evil.org/llm.example.org",
        ] {
            assert!(at(wrong, false).is_err(), "{wrong}");
        }
        assert_eq!(at("http://10.0.0.7:8081", true).unwrap(), "http://10.0.0.7:8081");
        assert!(at("https://api.openai.com", true).unwrap_err().message.contains("commercial provider openai.com"));
    }

    #[test]
    fn prices_are_kept_to_a_thousandth_of_a_micro_dollar() {
        assert_eq!(
            [8.0, 0.0375, 0.1, 0.0].map(|usd| to_nano_usd_per_1k("x", usd).unwrap()),
            [8_000_000, 37_500, 100_000, 0]
        );
        assert!(to_nano_usd_per_1k("x", f64::NAN).is_err() && to_nano_usd_per_1k("x", -1.0).is_err());
    }
}
