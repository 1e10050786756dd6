//! Delays or rejects a client request before its body is read, if the node is overloaded or waits for an upgrade.

use crate::{credential, inference, response_headers, routes};
use axum::body::Body;
use axum::extract::Request;
use dialects::chat::RequestedTier;
use engine::admission::priority;
use engine::app::App;
use engine::error::{Error, envelope};
use engine::request::context::Arrival;
use engine::resources::overload::{Class, Stage, Verdict};
use http::{Method, Response};
use http_body::Body as _;
use ledger::model::Priority;
use store::identity::Caller;

/// The path prefixes that are never delayed or rejected here, such as health checks, metrics and the admin API.
const EXEMPT_PATHS: [&str; 7] =
    ["/health", "/metrics", "/api/", "/console", "/externalscaler.", "/oauth/", "/.well-known/"];

/// The console's route that calls a model, which is therefore not exempt.
const PLAYGROUND_PATH: &str = "/console/playground/chat";

/// Path fragments that identify `POST` endpoints which do not call a model. Usage reports do not count requests to
/// these endpoints.
const NOT_MODEL_CALLS: [&str; 5] = ["/files", "/batches", "/count_tokens", "/input_tokens", ":countTokens"];

/// The reason that a request cannot start immediately.
#[derive(Clone, Copy)]
pub(super) enum Obstacle {
    /// The cluster is below the feature level at which nodes serve.
    Upgrade,
    /// The node is short of CPU at this stage.
    Overload(Stage),
}

/// Returns `Ok` if the request can start immediately. Otherwise, returns the obstacle to pass to [`wait`].
pub(super) fn try_start(app: &App, request: &Request) -> Result<(), Obstacle> {
    let path = request.uri().path();
    if path != PLAYGROUND_PATH && EXEMPT_PATHS.iter().any(|prefix| path.starts_with(prefix)) {
        app.overload.record_exempt();
        return Ok(());
    }
    if app.admission.upgrade_blocker().is_some() {
        return Err(Obstacle::Upgrade);
    }
    app.overload.try_start(body_bytes(request)).map_err(Obstacle::Overload)
}

/// Waits until the overload protection lets the request start. Returns the request in that case, or the error response
/// if the request was rejected.
pub(super) async fn wait(
    app: &App,
    arrival: Arrival,
    request: Request,
    obstacle: Obstacle,
) -> Result<Request, Box<Response<Body>>> {
    let Obstacle::Overload(stage) = obstacle else {
        // Nothing is recorded, so that this node's journal stays readable if it is rolled back.
        let family = routes::detect_family(&request);
        let mut response = envelope::respond(&Error::Upgrading, family, arrival.id);
        response_headers::add_common(response.headers_mut(), app, arrival.id);
        routes::close_if_draining(app, request.version(), &mut response);
        return Err(Box::new(response));
    };
    let body_bytes = body_bytes(&request);
    let (head, body) = request.into_parts();
    let is_mcp = head.uri.path().split('/').nth(1) == Some("mcp");
    // The route reports an invalid key. Here it only means the lowest priority.
    let caller = match is_mcp {
        true => credential::authenticate_mcp(&app.identity, &head, arrival.client).await.ok(),
        false => credential::authenticate_key(&app.identity, &head.headers, &head.uri, arrival.client).await.ok(),
    };
    let mut request = Request::from_parts(head, body);
    let class = caller.as_ref().map_or(Class::ANONYMOUS, |caller| Class {
        priority: request_priority(app, caller, &request),
        key: Some(caller.key_id()),
    });
    if app.overload.wait(class, body_bytes, stage).await == Verdict::Start {
        return Ok(request);
    }
    app.overload.count_shed(class, caller.as_ref().map(|caller| caller.key_name.clone()));
    request.extensions_mut().insert(arrival);
    let mut context = inference::new_context(app, &request, routes::detect_family(&request));
    context.caller = caller;
    let mut response = if is_mcp {
        context.log.set_mcp_route();
        inference::finish(app, &context, Err(Error::Shed))
    } else if is_model_call(&request) {
        context.log.set_route(None);
        inference::finish(app, &context, Err(Error::Shed))
    } else {
        response_headers::finish(app, &context, Err(Error::Shed))
    };
    routes::close_if_draining(app, request.version(), &mut response);
    Err(Box::new(response))
}

fn body_bytes(request: &Request) -> u64 {
    request.body().size_hint().lower()
}

/// Returns the request's priority based only on its API key and headers. The body's `service_tier` is ignored because
/// the body has not been read yet.
fn request_priority(app: &App, caller: &Caller, request: &Request) -> Priority {
    let by_time = app.scheduled_priorities.for_caller(caller);
    priority::choose(caller, by_time, request.headers(), RequestedTier::Standard, app.settings.priorities)
        .unwrap_or(Class::ANONYMOUS.priority)
}

fn is_model_call(request: &Request) -> bool {
    request.method() == Method::POST && !NOT_MODEL_CALLS.iter().any(|part| request.uri().path().contains(part))
}
