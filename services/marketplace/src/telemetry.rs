//! Collects telemetry on the number and versions of running gateways. IP addresses are not stored.

use crate::api_error::{ApiError, invalid, json_response, parse_json};
use crate::app::Market;
use axum::body::Bytes;
use axum::extract::{ConnectInfo, State};
use axum::response::Response;
use base::clock::{DAY_US, wall_us};
use http::{HeaderMap, StatusCode};
use serde::Deserialize;
use serde_json::json;
use std::net::SocketAddr;
use store::db::sql::sql;
use store::format::format_day;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Heartbeat {
    install_id: String,
    version: String,
    platform: String,
    database: String,
    nodes: u64,
}

/// Handles `POST /v1/telemetry`, with which a gateway reports that it is active. The route requires no API key, and its
/// response contains the latest gateway version.
pub(crate) async fn record_heartbeat(
    State(market): State<Market>,
    ConnectInfo(from): ConnectInfo<SocketAddr>,
    body: Bytes,
) -> Result<Response, ApiError> {
    let now_us = wall_us();
    market.signups.admit(from.ip(), now_us)?;
    let Heartbeat { install_id, version, platform, database, nodes } = parse_json(&body)?;
    let is_plain = |text: &String| {
        (1..=64).contains(&text.len()) && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_. ".contains(c))
    };
    if ![&install_id, &version, &platform, &database].into_iter().all(is_plain) || nodes > 1_000 {
        return Err(invalid(
            "`install_id`, `version`, `platform` and `database` must be 1 to 64 characters long and contain only \
             letters, digits, spaces and `-_.`. `nodes` must be at most 1,000.",
        ));
    }
    let mut tx = market.database.begin().await?;
    let text = "INSERT INTO installations (id, version, platform, database_type, nodes, first_us, last_us) \
                VALUES ($1, $2, $3, $4, $5, $6, $6) ON CONFLICT (id) DO UPDATE SET version = excluded.version, \
                platform = excluded.platform, database_type = excluded.database_type, nodes = excluded.nodes, last_us = excluded.last_us";
    let installation = sql(text).bind(&*install_id).bind(&*version).bind(&*platform).bind(&*database);
    tx.run(installation.bind(nodes).bind(now_us)).await?;
    let text = "INSERT INTO installation_days (day, id) VALUES ($1, $2) ON CONFLICT (day, id) DO NOTHING";
    tx.run(sql(text).bind(now_us / DAY_US).bind(&*install_id)).await?;
    tx.commit().await?;
    Ok(json_response(StatusCode::OK, &json!({ "newest_version": market.config.newest_version })))
}

/// Handles `GET /v1/telemetry/stats`, which counts the active installations per day and per week. Weeks start on
/// Monday.
pub(crate) async fn stats(State(market): State<Market>, headers: HeaderMap) -> Result<Response, ApiError> {
    market.require_admin(&headers).await?;
    let today = wall_us() / DAY_US;
    // The Unix epoch was a Thursday, so weeks need an offset of three days.
    let counted = async |per: u64, offset: u64, last: u64| {
        let text = "SELECT (day + $1) / $2 AS span, count(DISTINCT id) AS active FROM installation_days WHERE day > $3 GROUP BY 1 ORDER BY 1 DESC";
        let rows = market.database.fetch_all(sql(text).bind(offset).bind(per).bind(today.saturating_sub(last))).await?;
        let rows = rows.iter().map(|row| {
            let first = (row.unsigned("span")? * per).saturating_sub(offset);
            Ok(json!({ "from": format_day(first), "active": row.unsigned("active")? }))
        });
        rows.collect::<Result<Vec<_>, sqlx::Error>>()
    };
    let days = counted(1, 0, 30).await?;
    let weeks = counted(7, 3, 84).await?;
    Ok(json_response(StatusCode::OK, &json!({ "days": days, "weeks": weeks })))
}
