//! Liveness, readiness and metrics endpoints for monitoring systems. They require no API key. The team
//! metrics require the metrics token.

use crate::response_headers::json_response;
use axum::body::Body;
use engine::admission::limit_status::{Health, mode_name};
use engine::app::App;
use engine::observability::metrics::{ScrapeAccess, findings, replicas, targets};
use gateway_config::KeyMode;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use http::{Response, StatusCode};
use ledger::model::DegradedMode;
use serde_json::json;
use std::collections::HashSet;

/// Reports that the process is running.
pub(crate) fn live() -> Response<Body> {
    json_response(StatusCode::OK, &json!({"status": "alive"}))
}

/// Reports whether this node can serve requests.
pub(crate) fn ready(app: &App) -> Response<Body> {
    match reason_not_ready(app) {
        None => json_response(StatusCode::OK, &json!({"status": "ready"})),
        Some(reason) => {
            json_response(StatusCode::SERVICE_UNAVAILABLE, &json!({"status": "not_ready", "reason": reason}))
        }
    }
}

/// Reports liveness, readiness and any degradation.
pub(crate) fn health(app: &App) -> Response<Body> {
    let reason = reason_not_ready(app);
    let degraded = scheduling_degraded(app).or_else(|| keys_degraded(app));
    let status = match (&reason, degraded) {
        (Some(_), _) => "not_ready",
        (None, Some(_)) => "degraded",
        (None, None) => "ok",
    };
    let node = app.node.to_str().unwrap_or_default();
    let body = json!({
        "status": status, "node": node, "reason": reason, "degraded": degraded, "warnings": app.limit_status.warnings(),
        "version": env!("CARGO_PKG_VERSION"), "in_flight": app.metrics.in_flight.get(),
        "priority_enabled": app.settings.priorities.are_enabled(), "findings": app.findings.kinds(),
    });
    json_response(if reason.is_some() { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK }, &body)
}

/// Returns the metrics in the Prometheus text format.
pub(crate) async fn metrics(app: &App, headers: &HeaderMap) -> Response<Body> {
    let access = match app.metrics.models.authorize(headers).await {
        Ok(ScrapeAccess::Denied) => return invalid_token_response(),
        Ok(access) => access,
        Err(cause) => {
            tracing::warn!(%cause, "failed to read `metrics.token`");
            let message = "The gateway cannot read its metrics token. Check the server log for the cause.";
            return json_response(StatusCode::SERVICE_UNAVAILABLE, &json!({ "error": message }));
        }
    };
    app.limit_status.refresh().await;
    app.metrics.body_bytes.set(app.body_limits.memory.reserved_bytes() as f64);
    match app.metrics.render(&*app.limit_status, &app.identity) {
        Ok(mut text) => {
            targets::write(&mut text, &app.pools, &app.routing_policy.circuits);
            replicas::write(&mut text, &app.replicas);
            findings::write(&mut text, &app.findings.kinds(), &app.journal);
            let pools = app.pools.all();
            let models: HashSet<&str> = pools.iter().map(|pool| &*pool.label).collect();
            let servers = app.mcp_servers.snapshot();
            let is_server = |name: &str| {
                name.strip_prefix(store::tool_limits::MCP_PREFIX).is_some_and(|name| servers.server(name).is_some())
            };
            app.metrics.models.remove_deleted_models(|model| models.contains(model) || is_server(model));
            app.metrics.models.write(&mut text, access);
            let mut response = Response::new(Body::from(text));
            let text_form = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
            response.headers_mut().insert(CONTENT_TYPE, text_form);
            response
        }
        Err(cause) => {
            tracing::error!(%cause, "failed to encode metrics");
            json_response(StatusCode::INTERNAL_SERVER_ERROR, &json!({"error": "Failed to encode metrics."}))
        }
    }
}

fn invalid_token_response() -> Response<Body> {
    let message = "The metrics token is invalid. Send the value of `metrics.token` as a bearer token, or omit the \
                   Authorization header to get the metrics without team and spend data.";
    let mut response = json_response(StatusCode::UNAUTHORIZED, &json!({ "error": message }));
    response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    response
}

/// Returns the name of the degraded mode for the health report, or `None` if no model is degraded. A model is degraded
/// while this node cannot reach a Raft majority. If models are in different modes, the most permissive mode is
/// returned.
fn scheduling_degraded(app: &App) -> Option<&'static str> {
    let active = app.limit_status.degraded_modes();
    let modes = [DegradedMode::FailOpen, DegradedMode::FairShare, DegradedMode::FailClosed];
    modes.into_iter().find(|mode| active.contains(mode)).map(mode_name)
}

/// Returns the name of the degraded authentication mode for the health report: `identity_fail_closed` or
/// `identity_fail_open`. Returns `None` unless the stores that contain API keys are down.
fn keys_degraded(app: &App) -> Option<&'static str> {
    app.identity.stores_are_down().then(|| match app.identity.degraded_mode() {
        KeyMode::FailClosed => "identity_fail_closed",
        KeyMode::FailOpen => "identity_fail_open",
    })
}

fn reason_not_ready(app: &App) -> Option<String> {
    if let Some(blocker) = app.admission.upgrade_blocker() {
        return Some(blocker);
    }
    let reason = match app.limit_status.health() {
        _ if app.is_draining() => "draining",
        _ if app.journal.has_failed() => "the usage journal cannot be written",
        Health::NotReady(reason) => reason,
        _ if !app.identity.can_serve() => "the key store is unavailable and no API keys are cached",
        Health::Ready | Health::Degraded(_) => return None,
    };
    Some(reason.to_owned())
}
