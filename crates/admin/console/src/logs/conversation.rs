//! Shows the captured prompt and response of a request.
//!
//! Every read is audited, so only a `POST` reads content. A link, a reload or a live update never does.

use super::labels::request_url;
use super::search::sees_all;
use crate::admin::{ConsoleError, url_segment};
use crate::form_action::FormAction;
use crate::formatting::count;
use crate::ui::{EmptyState, code_block, icon};
use crate::view::View;
use crate::{Console, cookie_auth, form, layout};
use admin_api::capture::{self, CaptureContent};
use admin_api::diagnostics::request_logs::RequestLogEntry;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::{StatusCode, Uri};
use icondata_lu::{LuEye, LuEyeOff, LuLock, LuWrench};
use maud::{Markup, html};
use serde_json::Value;

/// Renders the section of a request's page that offers to read the content, or to capture future requests.
pub(super) fn section(view: &View, request: &RequestLogEntry) -> Markup {
    // The gateway captures only the requests that reach a provider or the response cache.
    if !request.captured && request.attempts.is_empty() && request.outcome != "success" {
        return html! {};
    }
    let key =
        request.key.as_deref().filter(|_| sees_all(view) && view.can_call(&FormAction::new(&capture::SET_POLICY)));
    html! { section.log-panel {
        h2 { "Conversation" }
        div #conversation tabindex="-1" {
            @if request.captured {
                form.content-offer method="post" action="/console/content" data-plain {
                    input type="hidden" name="id" value=(request.id);
                    p { "The prompt and response were captured. Viewing them is recorded in the audit log." }
                    button.primary { (icon(LuEye)) "View content" }
                    output role="alert" {}
                }
            } @else {
                div.content-offer {
                    p { "The prompt and response of this request were not captured." }
                    @if let Some(key) = key {
                        a.button href={ "/console/logs?tab=capture&dialog=create&key=" (url_segment(key)) } {
                            "Capture future requests"
                        }
                    }
                }
            }
        }
    } }
}

/// Responds with a whole page, so that the form also works without the script. The script inserts `#conversation`.
pub(super) async fn serve(State(console): State<Console>, request: Request) -> Response {
    let Some((admin, account)) = console.admin(&request) else {
        return cookie_auth::page(&console, &request, Some("Your session has expired. Sign in again.")).await;
    };
    let id = match form::read(request).await {
        Ok(fields) => fields.into_iter().find(|field| field.0 == "id").unwrap_or_default().1,
        Err(error) => return error.into_response(),
    };
    let uri: Uri = request_url(&id).parse().unwrap_or_default();
    let view = View::new(admin, account, &uri, console.calendar.clone());
    // Unlike `fetch`, `call` keeps no copy that could be shown later without a permission check or an audit entry.
    let (status, body) = match view.admin.call(capture::GET.request().at(&id)).await {
        Ok(content) => (StatusCode::OK, render(&content)),
        Err(error) => (error.status, render_error(&view, &error)),
    };
    let body = html! { div.door {
        h1 { "Request content" }
        div #conversation { (body) }
        a.button href=(view.path()) { "Back to the request" }
    } };
    (status, layout::bare_page("Request content", &body)).into_response()
}

fn render_error(view: &View, error: &ConsoleError) -> Markup {
    if error.status != StatusCode::FORBIDDEN {
        return html! { (EmptyState::new(LuEyeOff, "The content is unavailable", &error.message)) };
    }
    let description = match view.account.role {
        None => {
            "The admin key cannot read content, because it does not identify a person. Grant access to an API key \
                 or a user, and sign in with it."
        }
        Some(_) => "No role includes this permission. A root admin can grant it under Logs, Content capture.",
    };
    let action =
        html! { @if view.is_root() { a.button href="/console/logs?tab=capture&dialog=grant" { "Grant access" } } };
    html! { (EmptyState::new(LuLock, "You need permission to read content", description).action(action)) }
}

fn render(content: &CaptureContent) -> Markup {
    let has_messages = content.input_messages.is_array();
    html! {
        @if content.truncated { p.notice { "The content is incomplete because of a size limit." } }
        @if content.client_disconnected { p.notice { "The client disconnected before the end of the response." } }
        ol.transcript {
            @if content.system_instructions.is_array() { (message("system", &content.system_instructions, None)) }
            @for item in items(&content.input_messages) { (message(text(item, "role"), &item["parts"], None)) }
            @for item in items(&content.output_messages) {
                (message("response", &item["parts"], item["finish_reason"].as_str()))
            }
        }
        @if let Some(error) = &content.error { p.attempt-error { (error) } }
        @let bodies = [
            ("Request JSON", &content.request, !has_messages),
            ("Response JSON", &content.response, !content.output_messages.is_array()),
        ];
        @for (title, body, is_open) in bodies { @if !body.is_null() {
            details.disclosure open[is_open] { summary { (title) } (code_block(&pretty(body), title)) }
        } }
        @if content.response.is_null() {
            @if content.output_messages.is_array() { details.disclosure {
                summary { "Response JSON (assembled from the stream)" }
                (code_block(&pretty(&content.output_messages), "Response JSON"))
            } } @else { p.hint { "The response of " (count(content.response_bytes)) " bytes was not stored." } }
        }
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn text<'a>(object: &'a Value, field: &str) -> &'a str {
    object[field].as_str().unwrap_or_default()
}

fn pretty(value: &Value) -> String {
    value.as_str().map_or_else(|| format!("{value:#}"), str::to_owned)
}

fn message(role: &str, parts: &Value, finish_reason: Option<&str>) -> Markup {
    html! { li.response[role == "response"] {
        div.speaker { strong { (role) } @if let Some(reason) = finish_reason { "Finish reason: " (reason) } }
        @for item in items(parts) { (part(item)) }
    } }
}

/// Renders a part of an OpenTelemetry message. Images and links appear as text, so that the browser loads nothing.
fn part(item: &Value) -> Markup {
    html! { @match text(item, "type") {
        "text" => p { (text(item, "content")) },
        "reasoning" => details.disclosure { summary { "Reasoning" } p { (text(item, "content")) } },
        "refusal" => p { span.request-tag { "Refusal" } (text(item, "content")) },
        "tool_call" => div.tool {
            div { (icon(LuWrench)) "Tool call " code { b { (text(item, "name")) } " " (text(item, "id")) } }
            pre { (pretty(&item["arguments"])) }
        },
        "tool_call_response" => div.tool {
            div { (icon(LuWrench)) "Tool result " code { (text(item, "id")) } }
            @for inner in items(&item["response"]) { (part(inner)) }
        },
        "media" | "uri" => p {
            span.request-tag { (text(item, "modality")) } (text(item, "mime_type")) " " (text(item, "uri"))
        },
        _ => pre { (pretty(item)) },
    } }
}
