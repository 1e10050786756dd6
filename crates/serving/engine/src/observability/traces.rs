//! Request tracing over OTLP. Each request has a span, with child spans for the wait for capacity, each upstream
//! request and its stream.
//!
//! Tracing is disabled unless a collector is configured, and requests never wait for the collector. Spans include
//! prompts and responses only if the configuration enables that.
//!
//! A request's spans are exported together when it ends, because its team, session and content are known only then.
//!
//! Attribute names follow <https://github.com/open-telemetry/semantic-conventions-genai>. Context propagation
//! follows <https://www.w3.org/TR/trace-context/>.

mod attributes;
mod content;
mod current;
mod names;
mod otlp;
mod protobuf;
mod request_span;

pub use attributes::{Attribute, AttributeValue};
pub use current::TracedFuture;
pub use current::current;

use crate::admission::session_names::RequestedSession;
use axum::body::Body;
use base::clock::boot_us;
use bytes::Bytes;
use content::{CapturingBody, ContentBudget};
use dialects::Wire;
use dialects::chat::ResponseLabels;
use gateway_config::TraceUser;
use http::{HeaderMap, HeaderName, HeaderValue, Response};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use store::identity::Identity;
use store::usage::request_log::LogRecord;
use tokio::sync::{mpsc, oneshot};

pub const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

/// The maximum number of spans that are queued for the collector. Further spans are dropped.
const QUEUED_SPANS_MAX: usize = 8_192;

/// The two parts of a span's name: the operation and an optional subject, such as the model. They are joined with a
/// space on export.
pub(crate) type SpanName = (&'static str, Option<Arc<str>>);

/// The kind of a span, with the numeric values that OTLP defines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SpanKind {
    Internal = 1,
    Server = 2,
    Client = 3,
}

/// A timed operation in a trace.
#[derive(Clone, Debug)]
pub(crate) struct Span {
    trace: [u8; 16],
    id: u64,
    parent: Option<u64>,
    name: SpanName,
    kind: SpanKind,
    /// The start time. Like the end time, it is in microseconds on the boot clock.
    started_us: u64,
    ended_us: u64,
    attributes: Vec<Attribute>,
    /// The attributes that all spans of the request have.
    shared: Arc<[Attribute]>,
    is_error: bool,
}

impl Span {
    fn all_attributes(&self) -> impl Iterator<Item = &Attribute> {
        self.attributes.iter().chain(self.shared.iter())
    }

    /// Returns the size of the prompt and response content in this span, in bytes.
    fn content_bytes(&self) -> usize {
        let content_len =
            |(_, value): &Attribute| if let AttributeValue::Content(content) = value { content.len() } else { 0 };
        self.attributes.iter().map(content_len).sum()
    }
}

enum Message {
    Span(Box<Span>),
    Flush(oneshot::Sender<()>),
}

/// A handle to the trace exporter. Clones share the same exporter.
#[derive(Clone, Debug, Default)]
pub struct Traces(Option<Arc<Exporter>>);

#[derive(Debug)]
struct Exporter {
    messages: mpsc::Sender<Message>,
    sample_percent: u64,
    user: TraceUser,
    /// The memory budget for prompt and response bodies that are waiting to be exported, or `None` if capturing them is
    /// disabled.
    content: Option<ContentBudget>,
    /// The state of the pseudorandom generator from which span IDs are drawn.
    next: AtomicU64,
}

impl Traces {
    /// Starts exporting spans to the configured collector, if there is one.
    pub(crate) fn start(config: &gateway_config::Traces, identity: &Identity) -> Result<Self, String> {
        let Some(collector) = otlp::Collector::from_config(config, identity)? else { return Ok(Self::default()) };
        let (messages, waiting) = mpsc::channel(QUEUED_SPANS_MAX);
        let job = jobs::Job::new("trace-export");
        identity.jobs().supervise(job, (collector, waiting), |(collector, waiting), reporter| {
            Box::pin(collector.run(waiting, reporter))
        });
        let mut seed = [0; 8];
        getrandom::fill(&mut seed).map_err(|error| error.to_string())?;
        let sample_percent = config.sample_percent.into();
        let next = AtomicU64::new(u64::from_le_bytes(seed));
        let content = config.content.then(ContentBudget::new);
        Ok(Self(Some(Arc::new(Exporter { messages, sample_percent, user: config.user, content, next }))))
    }

    /// Starts a request's trace, or continues the client's trace. Returns `None` if the request is not sampled.
    pub fn start_trace(&self, headers: &HeaderMap, request: [u8; 16], started_us: u64) -> Option<Arc<RequestTrace>> {
        let exporter = self.0.as_ref()?;
        let client_context = headers.get(TRACEPARENT).and_then(|value| parse_traceparent(value.to_str().ok()?));
        let id = exporter.next_span_id();
        let (trace, parent, is_sampled) = match client_context {
            Some((trace, parent, is_sampled)) => (trace, Some(parent), is_sampled),
            // A request that starts a new trace uses its request ID as the trace ID.
            None => (request, None, id % 100 < exporter.sample_percent),
        };
        is_sampled.then(|| {
            let exporter = exporter.clone();
            let session = RequestedSession::read(headers, || None).ok().and_then(|session| session.name);
            let session = session.map_or_else(OnceLock::new, OnceLock::from);
            Arc::new(RequestTrace { exporter, trace, id, parent, started_us, session, data: Mutex::default() })
        })
    }

    /// Exports all queued spans.
    pub(crate) async fn flush(&self) {
        let Some(exporter) = &self.0 else { return };
        let (done, is_done) = oneshot::channel();
        if exporter.messages.send(Message::Flush(done)).await.is_ok() {
            let _ = is_done.await;
        }
    }
}

impl Exporter {
    /// Returns a new span ID, which is never 0.
    ///
    /// Source: `SplitMix64`, Steele et al. 2014.
    fn next_span_id(&self) -> u64 {
        let mut id = self.next.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
        id = (id ^ id >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        id = (id ^ id >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (id ^ id >> 31).max(1)
    }

    fn send(&self, span: Span) {
        // A slow or unavailable collector causes dropped spans, but never affects requests.
        let _ = self.messages.try_send(Message::Span(Box::new(span)));
    }
}

/// The data collected for a request's span, which is exported when the request ends.
#[derive(Debug, Default)]
struct RequestSpanData {
    name: Option<SpanName>,
    attributes: Vec<Attribute>,
    is_error: bool,
    /// The client's API format, which is needed to parse the captured response body. It is `None` if the response must
    /// not be captured.
    response_wire: Option<Wire>,
    content: Vec<Attribute>,
    /// The attributes for all spans of the request.
    shared: Arc<[Attribute]>,
    /// The child spans that have ended.
    children: Vec<Span>,
}

/// The trace of a running request. Its span ends when the last reference is dropped, which for a stream is after the
/// last byte.
#[derive(Debug)]
pub struct RequestTrace {
    exporter: Arc<Exporter>,
    trace: [u8; 16],
    id: u64,
    parent: Option<u64>,
    started_us: u64,
    /// The session name from the request's headers, or else from a tool call's metadata.
    session: OnceLock<Arc<str>>,
    data: Mutex<RequestSpanData>,
}

impl RequestTrace {
    pub fn id(&self) -> [u8; 16] {
        self.trace
    }

    /// Sets the name of the request's session, unless the request's headers specify one.
    pub(crate) fn set_default_session(&self, name: Arc<str>) {
        self.session.get_or_init(|| name);
    }

    /// Sets the name of the request's span, and adds attributes and the error status to it.
    pub fn annotate(&self, name: SpanName, attributes: Vec<Attribute>, is_error: bool) {
        let mut data = self.data.lock();
        data.name = Some(name);
        data.attributes.extend(attributes);
        data.is_error |= is_error;
    }

    /// Adds the source and the result of the finished request to its spans.
    pub fn record_result(&self, record: &LogRecord) {
        let shared = request_span::source_attributes(record, self.session.get(), self.exporter.user);
        let mut data = self.data.lock();
        data.shared = shared.into();
        // The span has no name yet if the client disconnected before the response started.
        data.name.get_or_insert_with(|| ("request", record.head.pool.clone()));
        data.attributes.extend(request_span::result_attributes(record));
        data.is_error |= request_span::is_error(record);
    }

    /// Captures the request body if content capture is enabled.
    ///
    /// `is_screened` means that guardrails screen the response. The response is then not captured, because it can
    /// contain values that were hidden from the model.
    pub fn capture_request(&self, wire: Wire, body: &Bytes, is_screened: bool) {
        if self.exporter.content.is_some() {
            self.data.lock().response_wire = (!is_screened).then_some(wire);
            self.capture_content(wire, body.clone(), false);
        }
    }

    /// Wraps a successful response so that its body is copied into the trace, if content capture is enabled.
    pub fn capture_response(self: &Arc<Self>, response: Response<Body>) -> Response<Body> {
        let Some(wire) = self.data.lock().response_wire.filter(|_| response.status().is_success()) else {
            return response;
        };
        response.map(|body| Body::new(CapturingBody::new(body, self.clone(), wire)))
    }

    fn capture_content(&self, wire: Wire, text: Bytes, is_response: bool) {
        let reserved = self.exporter.content.as_ref().and_then(|budget| budget.reserve(wire, text, is_response));
        self.data.lock().content.extend(reserved.map(|content| ("", AttributeValue::Content(Arc::new(content)))));
    }

    /// Adds a child span that runs from `started_us` until now.
    pub fn record_span(&self, name: &'static str, started_us: u64) {
        let span = self.span((name, None), SpanKind::Internal, started_us);
        self.data.lock().children.push(Span { id: self.exporter.next_span_id(), parent: Some(self.id), ..span });
    }

    fn span(&self, name: SpanName, kind: SpanKind, started_us: u64) -> Span {
        Span {
            trace: self.trace,
            id: self.id,
            parent: self.parent,
            name,
            kind,
            started_us,
            ended_us: boot_us(),
            attributes: Vec::new(),
            shared: Arc::default(),
            is_error: false,
        }
    }
}

impl Drop for RequestTrace {
    fn drop(&mut self) {
        let RequestSpanData { name, mut attributes, is_error, content, shared, mut children, .. } =
            std::mem::take(self.data.get_mut());
        // The conventions put the messages on the span of the model call, which is where tools display them.
        if let Some(last_attempt) = children.iter_mut().rfind(|span| span.kind == SpanKind::Client) {
            last_attempt.attributes.extend(content.iter().cloned());
        }
        attributes.extend(content);
        // Langfuse would otherwise count every span that has a model as a model call.
        attributes.push(("langfuse.observation.type", AttributeValue::StaticText("span")));
        // Langfuse would otherwise estimate a cost from this span's messages, and add it to the attempts' cost.
        attributes.push(("langfuse.observation.cost_details", AttributeValue::StaticText(r#"{"total":0}"#)));
        let span = self.span(name.unwrap_or(("request", None)), SpanKind::Server, self.started_us);
        for span in children.into_iter().chain([Span { attributes, is_error, ..span }]) {
            self.exporter.send(Span { shared: shared.clone(), ..span });
        }
    }
}

/// The span of one upstream call.
#[derive(Debug)]
pub struct CallTrace {
    request: Arc<RequestTrace>,
    id: u64,
    started_us: u64,
    operation: &'static str,
    first_byte_us: Option<u64>,
    /// The ID and finish reasons of the response, once it has ended.
    pub labels: Option<Box<ResponseLabels>>,
}

impl CallTrace {
    pub fn start(request: &Arc<RequestTrace>, operation: &'static str) -> Self {
        let id = request.exporter.next_span_id();
        Self { request: request.clone(), id, started_us: boot_us(), operation, first_byte_us: None, labels: None }
    }

    /// Returns the `traceparent` header value with which the upstream continues this trace.
    pub fn traceparent_header(&self) -> HeaderValue {
        let mut text = *b"00-0123456789abcdef0123456789abcdef-0123456789abcdef-01";
        let written = hex::encode_to_slice(self.request.trace, &mut text[3..35])
            .and_then(|()| hex::encode_to_slice(self.id.to_be_bytes(), &mut text[36..52]));
        written.expect("there is room for its digits");
        HeaderValue::from_bytes(&text).expect("digits are plain ASCII")
    }

    pub fn mark_responded(&mut self) {
        self.first_byte_us = Some(boot_us());
    }

    /// Returns the boot clock time at which the call started, in microseconds.
    pub fn started_us(&self) -> u64 {
        self.started_us
    }

    pub fn operation(&self) -> &'static str {
        self.operation
    }

    /// Ends the span of the upstream call. For a streamed response, also adds a `stream` child span that
    /// covers the time from the first byte to the end.
    pub fn end(self, model: Arc<str>, attributes: Vec<Attribute>, is_stream: bool, is_error: bool) {
        let Self { request, id, started_us: began_us, operation, first_byte_us, labels: _ } = self;
        let span = request.span((operation, Some(model)), SpanKind::Client, began_us);
        let children = &mut request.data.lock().children;
        if let Some(first) = first_byte_us.filter(|_| is_stream) {
            let stream = request.span(("stream", None), SpanKind::Internal, first);
            children.push(Span { id: request.exporter.next_span_id(), parent: Some(id), ..stream });
        }
        children.push(Span { id, parent: Some(request.id), attributes, is_error, ..span });
    }
}

/// Parses a W3C `traceparent` header of the form `00-TRACE-PARENT-FLAGS`, and returns the trace ID, the parent span ID
/// and whether the trace is sampled. Later header versions are accepted too, because they start with the same fields.
fn parse_traceparent(header: &str) -> Option<([u8; 16], u64, bool)> {
    let mut parts = header.trim().split('-');
    let version = parts.next()?;
    let trace = parts.next()?;
    let parent = parts.next()?;
    let flags = parts.next()?;
    let mut id = [0; 16];
    hex::decode_to_slice(trace, &mut id).ok()?;
    let parent = u64::from_str_radix(parent, 16).ok().filter(|id| *id > 0 && parent.len() == 16)?;
    let flags = u8::from_str_radix(flags, 16).ok()?;
    (version.len() == 2 && version != "ff" && id != [0; 16]).then_some((id, parent, flags & 1 > 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_valid_client_trace_is_parsed_and_an_invalid_one_is_ignored() {
        let header = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        let (trace, parent, is_sampled) = parse_traceparent(header).unwrap();
        assert_eq!((hex::encode(trace).as_str(), parent, is_sampled), (&header[3..35], 0x00f0_67aa_0ba9_02b7, true));
        assert!(!parse_traceparent(&header.replace("-01", "-00")).unwrap().2);
        assert!(parse_traceparent(&header.replace("00-4", "cc-4")).is_some(), "a later version");
        for wrong in ["", "00", &header[..40], &header.replace("00-4", "ff-4"), &header.replace("4bf9", "zzzz")] {
            assert_eq!(parse_traceparent(wrong), None, "{wrong}");
        }
    }
}
