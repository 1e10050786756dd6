//! The entry point for inference requests over HTTP or a WebSocket. It creates the context and trace, chooses the path
//! to the pipeline, and builds the response.

use crate::boxed_future::box_in_place;
use crate::origin::Origin;
use crate::stream_keepalive::KeepaliveFuture;
use crate::{buyer_requests, idempotency, pipeline, request_rules, response_headers};
use axum::body::Body;
use axum::extract::Request;
use dialects::responses::compaction::COMPACT_PATH;
use dialects::{Family, Route, Wire};
use engine::app::App;
use engine::error::{Error, envelope};
use engine::marketplace;
use engine::observability::metrics::RequestOutcome;
use engine::observability::request_log::LogFields;
use engine::observability::traces::TracedFuture;
use engine::request::context::{Arrival, ContentReport, RequestContext};
use futures_util::future::BoxFuture;
use http::header::USER_AGENT;
use http::{HeaderName, Response};
use std::sync::Arc;

/// A request extension that contains a body which is already buffered and counted against the node's memory limit. The
/// pipeline reads this copy instead of the HTTP body, so that the memory is not counted twice.
#[derive(Clone)]
pub(crate) struct CountedBody(pub(crate) bytes::Bytes);

pub(crate) fn infer(app: Arc<App>, route: Route, mut request: Box<Request>) -> KeepaliveFuture {
    let mut context = new_context(&app, &request, route.wire.family());
    context.log.set_route(Some(&route));
    context.body = request.extensions_mut().remove().map(|CountedBody(body)| body);
    context.client.is_codex = route.wire == Wire::Responses && request.headers().contains_key("x-codex-turn-metadata");
    context.client.is_claude_code = route.wire == Wire::Anthropic
        && request.headers().get(USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"claude-cli/"));
    context.client.is_compaction = route.wire == Wire::Responses && request.uri().path().ends_with(COMPACT_PATH);
    context.trace = app.traces.start_trace(request.headers(), context.arrival.id.0, context.arrival.at_us);
    let trace = context.trace.as_ref().map(|trace| trace.id());
    let wire = route.wire;
    let watched = (context.arrival.id, context.link.clone());
    let mut survives_disconnect = false;
    let watching = app.clone();
    let serving: BoxFuture<'static, Response<Body>> =
        // A buyer's request may carry an idempotency key, which the buyer's own gateway handles.
        if request.headers().contains_key(marketplace::PASS_HEADER) && route.kind.is_none() {
            Box::pin(async move {
                let outcome = buyer_requests::serve_buyer_request(&app, route, request, &mut context).await;
                finish(&app, &context, outcome)
            })
        } else if request.headers().contains_key(const { HeaderName::from_static(idempotency::KEY_HEADER) }) {
            survives_disconnect = true;
            Box::pin(infer_idempotent(app, route, request, context))
        } else {
            box_in_place(|| async move {
                // A realtime session attaches its origin to the request. It always takes this branch, because the
                // handshake removes passes and idempotency keys.
                let origin = request.extensions_mut().remove().unwrap_or(Origin::Client);
                let outcome = pipeline::infer(&app, route, origin, request, &mut context).await;
                finish(&app, &context, outcome)
            })
        };
    let serving = match trace {
        Some(trace) => Box::pin(TracedFuture::new(trace, serving)),
        None => serving,
    };
    KeepaliveFuture::new(watching, watched, (wire, survives_disconnect), serving)
}

/// Serves a request with an idempotency key in a separate task, so that it continues if the client disconnects.
async fn infer_idempotent(
    app: Arc<App>,
    route: Route,
    request: Box<Request>,
    mut context: RequestContext,
) -> Response<Body> {
    let family = context.family;
    let id = context.arrival.id;
    let served = tokio::spawn(async move {
        let outcome = idempotency::serve_idempotent(&app, route, request, &mut context).await;
        finish(&app, &context, outcome)
    });
    served.await.unwrap_or_else(|error| {
        tracing::error!(request_id = %id, %error, "a request handler exited without a response");
        envelope::respond(&Error::Internal, family, id)
    })
}

pub(crate) fn finish(app: &App, context: &RequestContext, outcome: Result<Response<Body>, Error>) -> Response<Body> {
    if let Err(error) = &outcome
        && !context.attempt.was_sent
    {
        app.metrics.record_outcome(RequestOutcome::Rejected);
        engine::app::unsent_requests::count(app, context, error);
    }
    response_headers::finish(app, context, outcome)
}

pub(crate) fn new_context(app: &App, request: &Request, family: Family) -> RequestContext {
    let arrival = request.extensions().get::<Arrival>().copied();
    let arrival =
        arrival.unwrap_or_else(|| Arrival { id: app.request_ids.next(), at_us: base::clock::boot_us(), client: None });
    let headers = request.headers();
    RequestContext {
        content: ContentReport { tag: request_rules::tag(headers), ..ContentReport::default() },
        log: LogFields::from_headers(headers),
        ..RequestContext::new(arrival, family)
    }
}
