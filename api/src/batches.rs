//! The interface for the `batches` crate: authentication and responses for its routes, and the request pipeline for the
//! individual requests (lines) of a batch.

use crate::origin::Origin;
use crate::{credential, inference, pipeline, request_rules, response_headers, routes};
use axum::body::Body;
use axum::extract::{Request, State};
use bytes::Bytes;
use dialects::{Family, Route};
use engine::app::App;
use engine::error::Error;
use engine::request::batch_line::BatchLine;
use engine::request::context::RequestContext;
use engine::routing::ResolvedModel;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Response};
use std::net::IpAddr;
use std::sync::Arc;
use store::identity::Caller;

/// Creates the `RequestContext` that tracks a newly arrived request. `family` is the API format that the client uses.
pub fn new_context(app: &App, request: &Request, family: Family) -> RequestContext {
    inference::new_context(app, request, family)
}

/// Detects the client's API format on a route that several formats share.
pub fn detect_family(request: &Request) -> Family {
    routes::detect_family(request)
}

/// Authenticates the caller, determines who pays, and checks the `client` address against the IP allow-lists. It does
/// not check which routes the API key may use.
pub fn authenticate<'a>(
    app: &'a App,
    head: &'a http::request::Parts,
    client: Option<IpAddr>,
) -> BoxFuture<'a, Result<Arc<Caller>, Error>> {
    Box::pin(async move {
        let caller = credential::authenticate_key(&app.identity, &head.headers, &head.uri, client).await?;
        credential::check_address(credential::resolve_payer(&app.identity, caller, &head.headers).await?, client)
    })
}

/// Authenticates a request to an MCP endpoint, and determines who pays.
pub fn authenticate_mcp<'a>(
    app: &'a App,
    head: &'a http::request::Parts,
    client: Option<IpAddr>,
) -> BoxFuture<'a, Result<Arc<Caller>, Error>> {
    Box::pin(async move {
        let caller = credential::authenticate_mcp(&app.identity, head, client).await?;
        let caller = credential::resolve_payer(&app.identity, caller, &head.headers).await?;
        credential::check_address(app.identity.with_shared_end_user(caller).await?, client)
    })
}

/// Determines who pays for the request. Returns `caller` acting as the end user, or in the team, that the headers
/// specify, or `caller` unchanged if they specify neither.
pub fn resolve_payer<'a>(
    app: &'a App,
    caller: Arc<Caller>,
    headers: &'a HeaderMap,
) -> BoxFuture<'a, Result<Arc<Caller>, Error>> {
    Box::pin(credential::resolve_payer(&app.identity, caller, headers))
}

/// Resolves the model name `model` to the pool of targets that serves it, and checks that the caller may use the model.
///
/// # Errors
/// Returns [`Error::UnknownModel`] if the model does not exist, and [`Error::ModelNotAllowed`] if the caller may not
/// use it.
pub fn find_model(app: &App, caller: &Caller, model: &str) -> Result<ResolvedModel, Error> {
    pipeline::resolve_allowed_model(app, caller, model)
}

/// Executes one request from a batch file through the inference pipeline. `context` must already contain the request's
/// caller, and `body` must already be counted against the node's memory limit for request bodies.
pub fn serve_line<'a>(
    app: &'a App,
    route: Route,
    line: Arc<dyn BatchLine>,
    (headers, body): (HeaderMap, Bytes),
    context: &'a mut RequestContext,
) -> BoxFuture<'a, Result<Response<Body>, Error>> {
    context.content.tag = request_rules::tag(&headers);
    context.body = Some(body);
    let mut request = Box::new(Request::new(Body::empty()));
    *request.headers_mut() = headers;
    Box::pin(pipeline::infer(app, route, Origin::Batch(line), request, context))
}

/// Converts a request's outcome into the HTTP response. An error is also recorded as a rejected request.
pub fn finish_response(app: &App, context: &RequestContext, outcome: Result<Response<Body>, Error>) -> Response<Body> {
    if let Err(error) = &outcome {
        engine::app::unsent_requests::count(app, context, error);
    }
    response_headers::finish(app, context, outcome)
}

/// Returns the response for an HTTP method that a route does not support.
pub fn wrong_method(app: Arc<App>, request: Request) -> BoxFuture<'static, Response<Body>> {
    Box::pin(routes::wrong_method(State(app), request.method().clone(), request))
}
