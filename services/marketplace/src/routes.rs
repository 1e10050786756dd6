//! Maps routes to their handlers. `openapi.rs` documents the same routes.

use crate::api_error::{json_response, not_found, reject};
use crate::app::Market;
use crate::{
    accounting, accounts, blocks, discovery, gateways, health, models, offers, openapi, payment_cycles, statement,
    telemetry, usage,
};
use axum::Router;
use axum::extract::{DefaultBodyLimit, State};
use axum::handler::Handler;
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post, put};
use http::StatusCode;
use serde_json::json;
use store::db::sql::sql;

/// The maximum size of a request body, in bytes. It is small, because some routes require no key.
const BODY_MAX: usize = 16 << 10;
/// The maximum size of a body with usage reports, in bytes. It is enough for 1,000 reports.
const USAGE_BODY_MAX: usize = 1 << 20;

/// Returns the router with all routes of the service. Serve it with `into_make_service_with_connect_info`, because some
/// handlers need the client's address.
pub fn router(market: Market) -> Router {
    let report_usage = usage::report.layer(DefaultBodyLimit::max(USAGE_BODY_MAX));
    Router::new()
        .route("/health", get(health_check))
        .route("/openapi.json", get(async || json_response(StatusCode::OK, &openapi::document())))
        .route("/users", get(accounts::list).post(accounts::create))
        .route("/users/me", get(accounts::show_own_account))
        .route("/users/me/gateway-key", put(accounts::set_gateway_key))
        .route("/users/me/key", post(accounts::rotate_key))
        .route("/users/{id}/key", post(accounts::rotate_key_as_admin).delete(accounts::revoke_key))
        .route("/users/{id}/keys", get(gateways::list_keys))
        .route("/users/{id}/proof", post(accounts::verify_email))
        .route("/models", get(models::list))
        .route("/models/{*name}", put(models::add).delete(models::remove))
        .route("/services", get(offers::list).post(offers::publish))
        .route("/services/alive", post(offers::heartbeat))
        .route("/services/{id}", delete(offers::withdraw))
        .route("/providers", get(offers::providers))
        .route("/v1/marketplace/discover", post(discovery::discover))
        .route("/v1/marketplace/health", post(health::report))
        .route("/v1/marketplace/usage", post(report_usage.clone()))
        .route("/usage", get(usage::list).post(report_usage))
        .route("/usage/summary", get(usage::summary))
        .route("/v1/telemetry", post(telemetry::record_heartbeat))
        .route("/v1/telemetry/stats", get(telemetry::stats))
        .route("/admin/credit", post(accounting::credit))
        .route("/admin/payout", post(accounting::payout))
        .route("/admin/books", get(accounting::audit_balances))
        .route("/admin/statement", get(statement::show))
        .route("/admin/blocks", get(blocks::list))
        .route("/admin/blocks/{buyer}/{supplier}", delete(blocks::lift))
        .route("/admin/circles", get(payment_cycles::list))
        .fallback(async || not_found("The endpoint"))
        .method_not_allowed_fallback(async || {
            reject(
                StatusCode::METHOD_NOT_ALLOWED,
                "method_not_allowed",
                "This endpoint does not support the HTTP method of the request.",
            )
        })
        .layer(DefaultBodyLimit::max(BODY_MAX))
        .layer(axum::middleware::map_response(explain_size_limit))
        .with_state(market)
}

/// Replaces axum's plain text rejection of a large body.
async fn explain_size_limit(response: Response) -> Response {
    if response.status() != StatusCode::PAYLOAD_TOO_LARGE {
        return response;
    }
    let message = format!(
        "The request body exceeds the limit of {} KiB, or {} MiB for usage reports. Send less in each request.",
        BODY_MAX >> 10,
        USAGE_BODY_MAX >> 20
    );
    reject(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message).into_response()
}

/// Handles `GET /health`, which checks that the service and its database are available.
async fn health_check(State(market): State<Market>) -> Response {
    match market.database.fetch_optional(sql("SELECT 1 AS one")).await {
        Ok(_) => json_response(
            StatusCode::OK,
            &json!({ "status": "ok", "version": env!("CARGO_PKG_VERSION"), "accounts": market.config.signup_mode() }),
        ),
        Err(cause) => crate::api_error::ApiError::from(cause).into_response(),
    }
}
