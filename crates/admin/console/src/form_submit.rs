//! Handles form submissions. Each form makes one call to an admin route and then redirects back to its page.
//! [`crate::form_body`] builds the request body.
//!
//! Fields that start with `_` control the form:
//!
//! - `_call` is the form's [`crate::form_action::FormAction`]. `_of` replaces its `*`.
//! - `_back` is the page to return to. After a success, `_then` replaces it, with `_of` in place of a `*`.
//! - `_name` and `_value` set a limit by name.
//! - `_sure` indicates that the user confirmed the action.

use crate::admin::url_segment;
use crate::cookie_auth::{self, safe_redirect};
use crate::form_action::FormCall;
use crate::form_body::to_request_body;
use crate::form_result::CompletedForm;
use crate::{Console, confirmation, form};
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Redirect, Response};
use serde_json::Value;

pub(crate) async fn submit(State(console): State<Console>, request: Request) -> Response {
    let Some((admin, _)) = console.admin(&request) else {
        return cookie_auth::page(&console, &request, Some("Your session has expired. Sign in again.")).await;
    };
    let authority = request.uri().authority().map(http::uri::Authority::as_str);
    let origin = gateway_config::request_base_url(request.headers(), authority);
    let fields = match form::read(request).await {
        Ok(fields) => fields,
        Err(form_error) => return form_error.into_response(),
    };
    let field_value = |name: &str| form::value(&fields, name);
    let back = safe_redirect(field_value("_back"));
    let call = FormCall::from_fields(&fields);
    let body = match to_request_body(&fields).and_then(|body| crate::mcp::to_api_body(&call, body)) {
        Ok(body) => body,
        Err(error) => return error.into_response(),
    };
    if field_value("_sure").is_empty()
        && let Some(confirmation) = confirmation::for_request(&admin, &call, &body).await
    {
        return confirmation.page(&fields, back).into_response();
    }
    let response: Value = match call.send(&admin, &body).await {
        Ok(response) => response,
        Err(error) => return error.into_response(),
    };
    let then = field_value("_then").replacen('*', &url_segment(field_value("_of")), 1);
    let next = if then.is_empty() { back } else { safe_redirect(&then) };
    let completed = CompletedForm { call: &call, body: &body, response: &response, back, next, origin: &origin };
    completed.page(&admin).await.map_or_else(|| Redirect::to(next).into_response(), IntoResponse::into_response)
}
