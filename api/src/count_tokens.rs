//! Counts a request's tokens without sending it: Anthropic's `count_tokens`, Gemini's `countTokens` and OpenAI's
//! `input_tokens`.
//!
//! The count is the one that the gateway uses to reserve capacity. Counting itself reserves no capacity.

use crate::cost::prompt_tokens;
use crate::prompt_files::{FileOwner, inline_files};
use crate::{credential, pipeline, responses, state_access};
use axum::body::Body;
use base::clock::boot_us;
use dialects::Route;
use dialects::json_limits::Input;
use engine::app::App;
use engine::error::Error;
use engine::request::body;
use engine::request::context::RequestContext;
use engine::resources::blocking_work::scan_off_reactor;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Request, Response};
use std::sync::Arc;
use store::identity::RouteGroup;

/// Counts the input tokens of a request.
///
/// # Errors
/// Returns an error if an inference request with the same content would fail before admission, or if the API key
/// has exceeded its allowance of stored content.
pub(crate) async fn count(
    app: &App,
    route: Route,
    request: Request<Body>,
    context: &mut RequestContext,
) -> Result<Response<Body>, Error> {
    let (mut head, body) = request.into_parts();
    let mut caller = credential::authenticate(
        &app.identity,
        &head.headers,
        &head.uri,
        RouteGroup::for_route(&route),
        context.arrival.client,
    )
    .await?;
    context.caller = Some(caller.clone());
    let mut body = body::collect(&app.body_limits, &head.headers, body, context).await?;
    let mut parsing =
        body::reserve_for_parsing(&app.body_limits.memory, caller.key_id(), Input::from_route(&route), &body).await?;
    let file_owner = FileOwner::new(&caller);
    // The stored responses that the request continues belong to its end user.
    pipeline::take_end_user(app, &mut caller, &mut head.headers, &mut body, context).await?;
    let allowances = &app.activity.count_allowances;
    allowances.check(caller.key_id(), boot_us())?;
    let sent_bytes = body.len();
    let (body, _) = responses::load_conversation(app, route.wire, &caller, context, body, &mut parsing).await?;
    let (body, _) = inline_files(app, &route, file_owner, body, &mut parsing).await?;
    allowances.charge(caller.key_id(), body.len().saturating_sub(sent_bytes), boot_us());
    let wire = route.wire;
    let outline = scan_off_reactor(&body, move |body| dialects::parse_count_outline(wire, body)).await??;
    let model = route.model.as_deref().unwrap_or(&outline.params.model);
    let found = pipeline::resolve_allowed_model(app, &caller, model)?;
    context.pool = Some(found.pool.label.clone());
    state_access::check(app, &caller, wire, &body).await?;
    let tokens = prompt_tokens::count(&Arc::new(outline), &body, found.pool.tokenizer).await?;
    let mut response = Response::new(Body::from(dialects::token_count_body(wire, tokens)));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Ok(response)
}
