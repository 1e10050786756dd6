//! Relays the playground's requests with the session's credential, which a script cannot read from the cookie.
//!
//! A chat request goes to the gateway's own Chat Completions route, so it is authenticated, limited and logged like a
//! request from any other client. The exception is load shedding, which cannot read the session cookie and gives the
//! request the lowest priority.

use crate::admin::{ConsoleError, url_segment};
use crate::{Console, form, markdown};
use admin_api::diagnostics::request_logs;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use http::header::CONTENT_TYPE;
use http::{Method, StatusCode};
use serde_json::json;

/// Handles `POST /console/playground/chat`, and streams the response.
pub(crate) async fn chat(State(console): State<Console>, request: Request) -> Response {
    let Some((admin, _)) = console.admin(&request) else { return signed_out() };
    admin.with_routes(console.inference).send(Method::POST, "/v1/chat/completions", request.into_body()).await
}

/// Handles `GET /console/playground/chat/{request}`, which returns the log entry of one of the user's own requests.
pub(crate) async fn log_entry(State(console): State<Console>, Path(id): Path<String>, request: Request) -> Response {
    let Some((admin, _)) = console.admin(&request) else { return signed_out() };
    let uri = request_logs::GET_OWN.operation.full_path().replace("{request}", &url_segment(&id));
    admin.send(Method::GET, &uri, Body::empty()).await
}

fn signed_out() -> Response {
    let body = json!({ "error": { "message": "Your session has expired. Reload the page to sign in again." } });
    (StatusCode::UNAUTHORIZED, [(CONTENT_TYPE, "application/json")], body.to_string()).into_response()
}

/// Renders the Markdown in the form field `text`.
pub(crate) async fn render_markdown(State(console): State<Console>, request: Request) -> Result<String, ConsoleError> {
    console.admin(&request).ok_or_else(|| ConsoleError::new(StatusCode::UNAUTHORIZED, "Sign in again.".to_owned()))?;
    let fields = form::read(request).await?;
    Ok(markdown::render(form::value(&fields, "text"), &|_| None).into_string())
}
