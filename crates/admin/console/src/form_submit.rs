//! Handles form submissions. Each form makes one call to an admin route and then redirects back to its page.
//! [`crate::form_body`] builds the request body.
//!
//! Fields that start with `_` control the form:
//!
//! - `_call` is the method and path. `_of` replaces the `*` in the path.
//! - `_back` is the page to return to. After a success, `_then` replaces it, with `_of` in place of a `*`.
//! - `_name` and `_value` set a limit by name.
//! - `_sure` indicates that the user confirmed the action.

use crate::Console;
use crate::admin::url_segment;
use crate::cookie_auth::{self, safe_redirect};
use crate::form::{self, Fields};
use crate::form_body::to_request_body;
use crate::navigation::scope_url;
use crate::ui::code_block;
use crate::{confirmation, layout, preview};
use admin_api::access::keys::{ApiKey, KeyWithSecret};
use admin_api::models::definitions::ModelTest;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Redirect, Response};
use http::Method;
use maud::{Markup, html};
use serde::Deserialize;
use serde_json::Value;

/// The maximum size of a submitted form, in bytes. It is large enough for the longest field, a guardrail word list.
const FORM_BYTES_MAX: usize = 2 << 20;

pub(crate) async fn submit(State(console): State<Console>, request: Request) -> Response {
    let Some((admin, _)) = console.admin(&request) else {
        return cookie_auth::page(&console, &request, Some("Your session has expired. Sign in again.")).await;
    };
    let fields = match form::read(request, FORM_BYTES_MAX).await {
        Ok(fields) => fields,
        Err(form_error) => return form_error.into_response(),
    };
    let field_value = |name: &str| fields.iter().find(|field| field.0 == name).map_or("", |field| field.1.trim());
    let back = safe_redirect(field_value("_back")).to_owned();
    let (method, path) = field_value("_call").split_once(' ').unwrap_or_default();
    let method = method.to_uppercase().parse::<Method>().unwrap_or_default();
    let path = path.replacen('*', &url_segment(field_value("_of")), 1);
    let body = match to_request_body(&fields) {
        Ok(body) => body,
        Err(error) => return error.into_response(),
    };
    if field_value("_sure").is_empty() {
        // Prefer the preview, which is more informative than a request count.
        let question = match preview::for_change(&admin, &method, &path, &body).await {
            None => {
                confirmation::prompt_for(&admin, &method, &path, &body).await.map(|question| html! { p { (question) } })
            }
            preview => preview,
        };
        if let Some(question) = question {
            return confirmation_page(&question, &fields, &back).into_response();
        }
    }
    let body = (method != Method::DELETE).then_some(Value::Object(body));
    let response: Value = match admin.forward_form(method, &path, body.as_ref()).await {
        Ok(response) => response,
        Err(error) => return error.into_response(),
    };
    let test_result = crate::alerts::test_result(&path, &response, &back)
        .or_else(|| crate::guardrails::test_result(&path, body.as_ref(), &response));
    if let Some(result) = test_result {
        return layout::bare_page("Test result", &result).into_response();
    }
    // The response's type depends on the form. Most responses match neither of these types.
    if let Ok(KeyWithSecret { key: Some(secret), details }) = KeyWithSecret::deserialize(&response)
        && !details.prefix.is_empty()
    {
        return new_key_page(&details, &secret, path.starts_with("/me/")).into_response();
    }
    let then = field_value("_then").replacen('*', &url_segment(field_value("_of")), 1);
    let next = if then.is_empty() { &back } else { safe_redirect(&then) };
    if let Ok(ModelTest { tried, .. }) = ModelTest::deserialize(&response)
        && !tried.is_empty()
    {
        return crate::models::test_results_page(&tried, next).into_response();
    }
    Redirect::to(next).into_response()
}

/// Renders a page that shows `question` and lets the user confirm or cancel. The original form `fields` are included as
/// hidden inputs, so confirming submits them again.
fn confirmation_page(question: &Markup, fields: &Fields, back: &str) -> impl IntoResponse {
    layout::bare_page(
        "Are you sure?",
        &html! {
            form.door method="post" action="/console/call" {
                h1 { "Are you sure?" }
                (question)
                @for (name, value) in fields { input type="hidden" name=(name) value=(value); }
                input type="hidden" name="_sure" value="yes";
                output role="alert" {}
                div.actions { a.button href=(back) data-close { "Cancel" } button.primary { "Confirm" } }
            }
        },
    )
}

/// Renders the page that shows the secret of a new API key, which is never shown again. `is_own` is whether the key
/// belongs to the signed-in user, and determines where the Done link leads.
fn new_key_page(key: &ApiKey, secret: &str, is_own: bool) -> impl IntoResponse {
    let address = match is_own {
        true => "/console/me".to_owned(),
        false => scope_url(&format!("key:{}", key.id)),
    };
    layout::bare_page(
        "API key",
        &html! {
            div.door {
                h1 { "API key for " (key.name) }
                p { "Copy this key now. It will not be shown again." }
                (code_block(secret, "API key"))
                div.actions { a.button.primary href=(address) data-done { "Done" } }
            }
        },
    )
}
