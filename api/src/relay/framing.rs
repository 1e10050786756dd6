//! Handles providers that ignore `stream` or send a stream under another media type. A client cannot read a response
//! in the other form, and an SDK that expects a stream reports a JSON response as a success without output.

use super::{RelayOptions, is_event_stream};
use dialects::Reader;
use engine::upstream::{UpstreamResponse, as_one_event};
use futures_util::StreamExt;
use http::header::{CONTENT_TYPE, HeaderValue};
use http_body_util::BodyExt;
use std::pin::Pin;
use tokio::time::{Instant, timeout_at};

/// Returns whether a successful chat response has another media type than the request asked for.
pub(crate) fn has_other_framing(reply: &UpstreamResponse, terms: &RelayOptions, wants_stream: bool) -> bool {
    is_event_stream(reply.headers()) != wants_stream
        && reply.status().is_success()
        && terms.kind.is_none()
        && !terms.upstream.is_embedding()
}

/// Corrects the media type of a response for which [`has_other_framing`] holds. The response is labelled as a stream
/// only if it is one and the client wants one. Any other response is buffered and then rewritten.
pub(crate) async fn correct_framing(reply: &mut UpstreamResponse, terms: &mut RelayOptions, until: Instant) {
    let mut is_stream = false;
    if !is_event_stream(reply.headers()) {
        let mut chunks = std::mem::take(reply.body_mut()).into_data_stream().peekable();
        let first = timeout_at(until, Pin::new(&mut chunks).peek()).await;
        is_stream = matches!(first, Ok(Some(Ok(chunk))) if dialects::sse::starts_stream(chunk));
        *reply.body_mut() = reqwest::Body::wrap_stream(chunks);
    }
    let media_type = if is_stream { "text/event-stream" } else { "application/json" };
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    terms.is_reframed = !is_stream;
}

/// Turns a buffered response into a stream that has the response as its only event. An unreadable response, such
/// as a proxy's web page, stays buffered, so that the client gets an error status instead of a stream that fails.
pub(crate) fn stream_buffered(reply: &mut UpstreamResponse, terms: &mut RelayOptions) {
    let reader = Reader::new(terms.upstream, &terms.meta.id).with_rewrites(terms.rewrites.clone());
    let mut reader = reader.with_rules(terms.rules.clone());
    if let Some(whole) = terms.buffered.take_if(|whole| reader.parse_response(whole, &mut Vec::new()).is_ok()) {
        *reply = as_one_event(std::mem::take(reply).map(|_| whole));
    }
}
