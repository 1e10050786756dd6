//! Parses a request's outline during pipeline step 2, after removing the deviations that providers would reject.

use bytes::Bytes;
use dialects::Route;
use dialects::agent_forms::standardize;
use dialects::litellm_fields::strip_litellm_fields;
use dialects::request_outline::RequestOutline;
use engine::app::App;
use engine::error::Error;
use engine::request::context::RequestContext;
use engine::resources::blocking_work::scan_off_reactor;
use http::{HeaderMap, HeaderName};
use std::sync::Arc;
use store::identity::{Caller, read_tag};

/// Returns the outline, the body in its standard form, and the tools whose calls the client expects as plain text.
pub(super) async fn parse(
    app: &App,
    (caller, route, headers): (&Caller, &Route, &HeaderMap),
    mut body: Bytes,
    context: &mut RequestContext,
) -> Result<(Arc<RequestOutline>, Bytes, Vec<String>), Error> {
    let route = route.clone();
    let (outline, standard, plain) = scan_off_reactor(&body, move |body| {
        let outline = dialects::parse_outline(&route, body);
        let standard = if route.kind.is_none() { standardize(route.wire, outline.as_ref().ok(), body)? } else { None };
        // An outline refers to positions in its body, so each changed body needs a new outline.
        let (outline, body) = match &standard {
            Some(standard) => (dialects::parse_outline(&route, &standard.body)?, &standard.body[..]),
            None => (outline?, body),
        };
        let Some(plain) = strip_litellm_fields(&outline, body) else { return Ok((outline, standard, None)) };
        dialects::parse_outline(&route, &plain.body).map(|outline| (outline, standard, Some(plain)))
    })
    .await??;
    let mut custom_tools = Vec::new();
    let mut changed = None;
    let report = &mut context.content;
    if let Some(standard) = standard {
        for name in standard.omitted {
            if !report.unsupported_options.iter().any(|known| *known == name) {
                report.unsupported_options.push(name.into_owned());
            }
        }
        (changed, custom_tools) = (Some(standard.body), standard.custom_tools);
    }
    if let Some(plain) = plain {
        // A tag in the headers takes precedence over a tag in the body.
        if matches!(report.tag, Ok(None)) {
            report.tag = Ok(plain.tag.and_then(|tag| read_tag(&tag).ok()?));
        }
        report.unsupported_options.extend(plain.omitted.into_iter().map(str::to_owned));
        changed = Some(plain.body);
    }
    if let Some(changed) = changed {
        drop(body);
        body = app.body_limits.memory.track_body(caller.key_id(), changed)?;
    }
    report.unsupported_options.extend(unsupported_litellm_headers(headers));
    context.log.is_stream = outline.params.stream;
    Ok((Arc::new(outline), body, custom_tools))
}

/// Returns the names of the request's LiteLLM headers that have no equivalent in this gateway.
fn unsupported_litellm_headers(headers: &HeaderMap) -> impl Iterator<Item = String> + '_ {
    const SUPPORTED_HEADERS: [&str; 4] =
        ["x-litellm-api-key", "x-litellm-tags", "x-litellm-session-id", "x-litellm-trace-id"];
    let names = headers.keys().map(HeaderName::as_str).filter(|name| name.starts_with("x-litellm-"));
    names.filter(|name| !SUPPORTED_HEADERS.contains(name)).map(str::to_owned)
}
