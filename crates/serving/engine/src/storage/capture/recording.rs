//! Copies the bytes of a running request and its response, and queues them when the request ends in any way.

use super::queue::{Exchange, Format, Loss, Queue};
use crate::error::{Error, envelope};
use crate::screening::ResponseRules;
use axum::body::Body;
use bytes::Bytes;
use dialects::request_outline::RequestOutline;
use http::Response;
use http::header::CONTENT_TYPE;
use http_body::{Body as _, Frame, SizeHint};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use store::identity::Caller;
use store::usage::RequestId;

/// The size up to which a request is recorded. The longest prompts that models accept have about 4 million characters.
const REQUEST_BYTES_MAX: usize = 8 << 20;

/// The size up to which a response is recorded. A stream takes up to 300 bytes per token.
const RESPONSE_BYTES_MAX: usize = 32 << 20;

/// The memory that is reserved for a recording in addition to its bodies, which also limits the length of the queue.
const OVERHEAD_BYTES: usize = 1_024;

/// A request as one attempt sends it.
pub struct Attempt<'a> {
    pub request: RequestId,
    pub caller: &'a Caller,
    pub model: &'a Arc<str>,
    pub outline: &'a RequestOutline,
    /// The body after guardrails, in the client's API format.
    pub body: &'a [u8],
    pub screening: Option<&'a Arc<ResponseRules>>,
}

/// The recording of a running request. Dropping it queues what has been recorded.
pub struct Recording {
    queue: Arc<Queue>,
    /// The recorded data, or `None` if there was no memory for the request.
    exchange: Option<Exchange>,
    /// The guardrail rules of each attempt so far.
    rules: Vec<Option<Arc<ResponseRules>>>,
}

impl fmt::Debug for Recording {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recording").finish_non_exhaustive()
    }
}

impl Recording {
    pub(super) fn new(queue: Arc<Queue>) -> Self {
        Self { queue, exchange: None, rules: Vec::new() }
    }

    /// Records the request, replacing the request of any earlier attempt.
    ///
    /// The body is copied. A shared body would keep its reservation in the memory budget for requests, so slow storage
    /// could cause rejections.
    pub(super) fn set_request(&mut self, attempt: &Attempt<'_>) {
        self.rules.push(attempt.screening.cloned());
        let format = Format::Model(attempt.outline.wire, attempt.outline.kind);
        self.start_exchange((attempt.request, attempt.caller, attempt.model), format, attempt.body);
    }

    pub(super) fn start_exchange(
        &mut self,
        (request, caller, model): (RequestId, &Caller, &Arc<str>),
        format: Format,
        body: &[u8],
    ) {
        let is_truncated = body.len() > REQUEST_BYTES_MAX;
        let body = if is_truncated { &[] } else { body };
        // Release the earlier attempt's memory first.
        self.exchange = None;
        self.exchange = self.queue.reserve(OVERHEAD_BYTES + body.len()).map(|memory| Exchange {
            request,
            key: caller.key_id(),
            user: caller.user(),
            team: caller.team(),
            model: model.clone(),
            format,
            request_body: body.to_vec(),
            rules: Vec::new(),
            http_status: None,
            error: None,
            response_body: Vec::new(),
            is_event_stream: false,
            response_bytes: 0,
            is_truncated,
            is_complete: false,
            memory,
        });
    }

    /// Records the outcome of a tool call. `status` is `None` if the client canceled the call. `error` is stored only
    /// if there is no `result`.
    pub(crate) fn finish_tool_call(mut self: Box<Self>, status: Option<u16>, result: &[u8], error: Option<&str>) {
        let Self { queue, exchange: Some(exchange), .. } = &mut *self else { return };
        exchange.http_status = status;
        exchange.is_complete = status.is_some();
        exchange.error = error.filter(|_| result.is_empty()).map(str::to_owned);
        exchange.response_bytes = result.len() as u64;
        match (result.len() <= RESPONSE_BYTES_MAX).then(|| queue.reserve(result.len())).flatten() {
            Some(memory) => {
                exchange.memory.merge(memory);
                exchange.response_body = result.to_vec();
            }
            None => exchange.is_truncated = true,
        }
    }

    /// Records the outcome of the request. A response is wrapped, so that its body is copied as the client reads it.
    pub fn finish(mut self: Box<Self>, outcome: Result<Response<Body>, Error>) -> Result<Response<Body>, Error> {
        let Some(exchange) = &mut self.exchange else { return outcome };
        let response = outcome.inspect_err(|error| {
            exchange.http_status = Some(envelope::status_and_reason(error).0);
            exchange.error = Some(error.to_string());
            exchange.is_complete = true;
        })?;
        let media_type = response.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let media_type = media_type.unwrap_or_default().to_ascii_lowercase();
        let is_text = media_type.starts_with("text/") || media_type.contains("json") || media_type.is_empty();
        let has_vectors = matches!(exchange.format, Format::Model(wire, None) if wire.is_embedding());
        let is_copied = !response.status().is_success() || is_text && !has_vectors;
        exchange.http_status = Some(response.status().as_u16());
        exchange.is_event_stream = media_type.starts_with("text/event-stream");
        exchange.is_complete = response.body().is_end_stream();
        Ok(response.map(|body| Body::new(RecordingBody { body, recording: self, is_copied })))
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        match self.exchange.take() {
            Some(exchange) => self.queue.push(Exchange { rules: std::mem::take(&mut self.rules), ..exchange }),
            None => self.queue.count_lost(Loss::MemoryFull, 1),
        }
    }
}

struct RecordingBody {
    body: Body,
    recording: Box<Recording>,
    /// Whether further chunks are copied. Audio and vectors are only measured.
    is_copied: bool,
}

impl http_body::Body for RecordingBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Self { body, recording, is_copied } = &mut *self;
        let frame = ready!(Pin::new(&mut *body).poll_frame(cx));
        let Recording { queue, exchange: Some(exchange), .. } = &mut **recording else { return Poll::Ready(frame) };
        exchange.is_complete = !matches!(frame, Some(Ok(_))) || body.is_end_stream();
        let Some(data) = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()) else {
            return Poll::Ready(frame);
        };
        exchange.response_bytes += data.len() as u64;
        if *is_copied {
            // Only whole chunks are copied, so that a restored value is never cut in half and then overlooked.
            let fits = exchange.response_body.len() + data.len() <= RESPONSE_BYTES_MAX;
            if let Some(memory) = fits.then(|| queue.reserve(data.len())).flatten() {
                exchange.memory.merge(memory);
                exchange.response_body.extend_from_slice(data);
            } else {
                exchange.is_truncated = true;
                *is_copied = false;
            }
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
