//! Serves the request of a buyer, who comes with a pass of the marketplace: as any other request, but last in line, and only for as long as
//! none of our own needs the place.

use crate::{pipeline, relay};
use axum::body::Body;
use bytes::Bytes;
use dialects::Route;
use engine::app::App;
use engine::body;
use engine::error::Error;
use engine::marketplace::{RunningSale, TAKEN_BACK};
use engine::off_reactor::off_reactor;
use engine::refusal::Refusal;
use engine::request_context::RequestContext;
use http::{HeaderName, HeaderValue, Request, Response};
use http_body::{Frame, SizeHint};
use ledger::model::QuotaWindow;
use sha2::{Digest, Sha256};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio_util::sync::WaitForCancellationFutureOwned;

/// How long a buyer's request waits for a place, in milliseconds. Its gateway has others to turn to.
const WAIT_MS: HeaderValue = HeaderValue::from_static("1000");

/// Serves one request.
///
/// # Errors
/// Those of [`pipeline::infer`], [`Error::BadPass`] and [`Error::TakenBack`].
pub(crate) async fn infer(
    app: &App,
    route: Route,
    request: Box<Request<Body>>,
    context: &mut RequestContext,
) -> Result<Response<Body>, Error> {
    let (mut head, body) = request.into_parts();
    let visit = app.marketplace.visit(&head.headers)?;
    let found = app.pools.find(visit.pool()).ok_or_else(|| Error::UnknownModel { model: visit.pool().to_owned() })?;
    let limits = app.board.limits(&found.pool.label).unwrap_or(found.pool.limits);
    context.caller = Some(visit.caller(&limits));
    let body = body::collect(&app.bodies, &head.headers, body, context).await?;
    let hash = off_reactor(&body, |body| hex::encode(Sha256::digest(body))).await?;
    let (deal, sale) = visit.accept(&head.headers, &hash, context.arrival.id.0).await?;
    (context.body, context.deal) = (Some(body), Some(deal));
    head.headers.insert(const { HeaderName::from_static("x-tokligence-timeout-ms") }, WAIT_MS);
    let ended = sale.ended.clone();
    let request = Box::new(Request::from_parts(head, Body::empty()));
    tokio::select! {
        outcome = pipeline::infer(app, route, request, context) => {
            let sold = |response: Response<Body>| {
                let is_stream = relay::is_stream_of(response.headers());
                response.map(|body| Body::new(SoldBody::new(body, sale, is_stream)))
            };
            outcome.map(sold).map_err(of_buyer)
        }
        () = ended.cancelled() => Err(Error::TakenBack),
    }
}

/// What a buyer gets of an error: that its pass is spent, where that is all.
fn of_buyer(error: Error) -> Error {
    match error {
        Error::Refused(
            Refusal::Tenant { dimension, .. } | Refusal::Held { dimension, .. } | Refusal::NeverFits { dimension, .. },
        ) if dimension == QuotaWindow::Total.money().dimension() => Error::PassSpent,
        other => other,
    }
}

/// An answer that breaks off when its capacity is taken back.
struct SoldBody {
    /// Gone once it was taken back.
    body: Option<Body>,
    ended: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Whether its buyer can be told why it ends.
    is_stream: bool,
    _sale: RunningSale,
}

impl SoldBody {
    fn new(body: Body, sale: RunningSale, is_stream: bool) -> Self {
        Self { body: Some(body), ended: Box::pin(sale.ended.clone().cancelled_owned()), is_stream, _sale: sale }
    }
}

impl http_body::Body for SoldBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        // Its call ends with it.
        if self.body.is_some()
            && self.ended.as_mut().poll(cx).is_ready()
            && self.body.take().is_some()
            && self.is_stream
        {
            return Poll::Ready(Some(Ok(Frame::data(Bytes::from_static(TAKEN_BACK)))));
        }
        let is_stream = self.is_stream;
        match &mut self.body {
            Some(body) => Pin::new(body).poll_frame(cx),
            None if is_stream => Poll::Ready(None),
            None => Poll::Ready(Some(Err(axum::Error::new(Error::TakenBack)))),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_some_and(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or_else(SizeHint::default, Body::size_hint)
    }
}
