//! Pipeline step 1: identifies the caller, and the model if the request's URL contains an Azure deployment.

use super::IdentifiedRequest;
use crate::origin::Origin;
use crate::{azure, credential};
use axum::body::Body;
use dialects::json_limits::Input;
use dialects::{Route, model_fields};
use engine::app::App;
use engine::error::Error;
use engine::request::body;
use engine::request::context::RequestContext;
use engine::resources::blocking_work::scan_off_reactor;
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
    let deployment = azure::deployment(&head.extensions);
    let mut request =
        Box::new(IdentifiedRequest { route, origin, caller, headers: head.headers, uri: head.uri, body, upload });
    if let Some(deployment) = deployment {
        Box::pin(apply_deployment(app, &mut request, deployment, context)).await?;
    }
    Ok(request)
}

/// Reads the body into `context`, and sets its model to `deployment`. As at Azure, the deployment overrides any model
/// in the body. Later steps see an ordinary OpenAI request.
async fn apply_deployment(
    app: &App,
    request: &mut IdentifiedRequest,
    deployment: String,
    context: &mut RequestContext,
) -> Result<(), Error> {
    let limits = &app.body_limits;
    let key_id = request.caller.key_id();
    let unread = std::mem::take(&mut request.body);
    let (body, form) = body::collect_body_or_form(limits, (&request.route, &request.headers), unread, context).await?;
    request.upload = request.upload.take().or(form);
    let _parsing = body::reserve_for_parsing(&limits.memory, key_id, Input::from_route(&request.route), &body).await?;
    context.body =
        Some(match scan_off_reactor(&body, move |body| model_fields::with_model(body, &deployment)).await? {
            Some(changed) => limits.memory.track_body(key_id, changed)?,
            None => body,
        });
    Ok(())
}
