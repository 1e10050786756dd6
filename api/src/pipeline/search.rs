//! Redirects a web search that the requested model cannot run, to a search model or to an MCP tool.

use super::ParsedRequest;
use super::policy::ScreenedRequest;
use crate::model_policy::{ModelNames, resolve_allowed_model};
use axum::body::Body;
use bytes::Bytes;
use dialects::request_outline::RequestOutline;
use dialects::web_search::{self, Search};
use dialects::{ResponseMeta, Route, Wire};
use engine::admission::session_names::RequestedSession;
use engine::app::App;
use engine::error::{Error, envelope};
use engine::mcp::search_tool::SearchCall;
use engine::request::context::RequestContext;
use engine::resources::blocking_work::scan_off_reactor;
use engine::routing::Target;
use engine::routing::destinations::{Restrictions, allow_target};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Response};
use std::sync::Arc;
use store::identity::Caller;

/// The service that runs a search in place of the requested model.
pub(super) enum Redirect {
    /// The search model, and the names of the requested model, whose guardrails still apply.
    Model(Arc<str>, ModelNames),
    Tool,
}

/// Returns where a request goes if it is only a web search and its model is not known to search.
///
/// # Errors
/// Returns an error if the caller's models or regions exclude every service that could run the search.
pub(super) async fn redirect(
    app: &App,
    caller: &Caller,
    outline: &Arc<RequestOutline>,
    body: &Bytes,
) -> Result<Option<Redirect>, Error> {
    let scanned = outline.clone();
    if outline.kind.is_some() || !scan_off_reactor(body, move |body| web_search::is_only_tool(&scanned, body)).await? {
        return Ok(None);
    }
    let name = outline.params.model.as_str();
    let Ok(requested) = resolve_allowed_model(app, caller, name) else { return Ok(None) };
    let restrictions = Restrictions::for_caller(caller);
    let is_allowed = |target: &&Arc<Target>| restrictions.check_region(target, &requested.model).is_ok();
    let mut targets = requested.pool.targets.iter().filter(is_allowed);
    if targets.any(|target| target.has_web_search(outline.wire, &requested.model)) {
        return Ok(None);
    }
    let settings = &app.settings.routing;
    let mut models: Vec<_> =
        settings.search_models.iter().filter_map(|model| Some((model, app.pools.find(model)?))).collect();
    // A listed model runs its own searches.
    models.sort_by_key(|(_, found)| found.model != requested.model);
    let mut denial = None;
    for (model, found) in models {
        // A provider's tool is never translated.
        for target in found.pool.targets.iter().filter(|target| target.passes_through(outline.wire, &found.model)) {
            denial = match allow_target(&app.pools, caller, &found, target) {
                Ok(_) if found.model == requested.model => return Ok(None),
                Ok(_) => {
                    return Ok(Some(Redirect::Model(model.as_str().into(), ModelNames::new(name.into(), &requested))));
                }
                Err(denied) => Some(denied.to_error(caller, model)),
            };
        }
    }
    match settings.search_tool.is_empty() {
        true => denial.map_or(Ok(None), Err),
        false => Ok(Some(Redirect::Tool)),
    }
}

/// Returns whether `target` only copies Anthropic's API, so that it could ignore the search tool and answer from the
/// model's memory. Translation makes its own check.
pub(super) fn may_ignore_search(request: &ParsedRequest, target: &Target) -> bool {
    let wire = request.outline.wire;
    let model = &request.estimate.resolved.model;
    wire == Wire::Anthropic && target.passes_through(wire, model) && !target.has_web_search(wire, model)
}

/// Checks a request for a target that may ignore a search.
///
/// # Errors
/// Returns an error if the request is only a web search, and the operator has not listed its model as able to search.
pub(super) async fn require_listed_model(app: &App, request: &ParsedRequest) -> Result<(), Error> {
    let mut listed = app.settings.routing.search_models.iter().filter_map(|model| app.pools.find(model));
    let outline = request.outline.clone();
    if listed.any(|found| found.model == request.estimate.resolved.model)
        || outline.kind.is_some()
        || !scan_off_reactor(&request.body, move |body| web_search::is_only_tool(&outline, body)).await?
    {
        return Ok(());
    }
    let message = "This model is not known to search the web. An administrator can set `routing.search_tool`, or \
        list a model that can search in `routing.search_models`.";
    Err(Error::invalid("tools", message.to_owned()))
}

/// Responds with the results of the search tool. The request is admitted, charged and logged as that tool's call.
/// `removed_user_id` is the request's `metadata.user_id`, if it was removed from the body along with the end user.
pub(super) async fn call_tool(
    app: &App,
    (caller, headers, removed_user_id): (Arc<Caller>, HeaderMap, Option<String>),
    (route, ScreenedRequest { outline, body, .. }): (&Route, ScreenedRequest),
    context: &mut RequestContext,
) -> Result<Response<Body>, Error> {
    let scanned = outline.clone();
    let search = scan_off_reactor(&body, move |body| Search::read(&scanned, body)).await??;
    let session = RequestedSession::read(&headers, || removed_user_id.or_else(|| outline.user_id(&body)))?.name;
    let tool = app.search_tool.get().ok_or(Error::Internal)?;
    let id = context.arrival.id;
    let findings = context.content.findings.clone();
    context.log.is_reported = true;
    context.pool = None;
    let call = SearchCall { search: search.clone(), arrival: context.arrival, caller, headers, session, findings };
    let hits = match tool(call).await {
        Ok(hits) => hits,
        Err(failure) => {
            let mut response = envelope::respond_failure(&failure, context.family, id);
            // The call may have been charged, so the model decides whether to repeat it, as for any MCP tool.
            response.headers_mut().insert("x-should-retry", HeaderValue::from_static("false"));
            return Ok(response.map(Body::from));
        }
    };
    let params = &outline.params;
    let meta = ResponseMeta {
        id: format!("{:032x}", u128::from_be_bytes(id.0)),
        created_s: base::clock::wall_us() / 1_000_000,
        model: params.model.clone(),
        wants_usage: params.wants_usage,
        is_array: route.is_array,
        echoed_fields: vec![("store", "false".to_owned())],
        ..ResponseMeta::default()
    };
    let media_type = if params.stream && !route.is_array { "text/event-stream" } else { "application/json" };
    let mut response = Response::new(search.write_response(&hits, (route.wire, params.stream), meta).into());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    Ok(response)
}
