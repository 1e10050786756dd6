//! Pipeline step 1: authenticates the caller.

use super::IdentifiedRequest;
use crate::credential;
use crate::origin::Origin;
use axum::body::Body;
use dialects::Route;
use engine::app::App;
use engine::error::Error;
use engine::request_context::RequestContext;
use http::Request;
use store::identity::RouteGroup;

/// Authenticates the caller of a request.
pub(super) async fn identify(
    app: &App,
    route: Route,
    origin: Origin,
    request: Box<Request<Body>>,
    context: &mut RequestContext,
) -> Result<Box<IdentifiedRequest>, Error> {
    let (mut head, body) = request.into_parts();
    let client = context.arrival.client;
    let group = RouteGroup::for_route(&route);
    let caller = match &context.caller {
        // Batch lines, buyers and requests with an idempotency key have already been authenticated.
        Some(caller) => caller.clone(),
        None => credential::authenticate(&app.identity, &head.headers, &head.uri, group, client).await?,
    };
    context.caller = Some(caller.clone());
    let upload = head.extensions.remove();
    Ok(Box::new(IdentifiedRequest { route, origin, caller, headers: head.headers, uri: head.uri, body, upload }))
}
