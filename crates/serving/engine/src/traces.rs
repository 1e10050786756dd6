//! Traces of requests over OTLP: a span for each, and below it the wait for capacity, every upstream call, and its stream. Without a
//! collector in the configuration nothing is done, and never does a request wait for one. What clients and models said is in a span only where
//! the configuration asks for it.
//!
//! Names: <https://opentelemetry.io/docs/specs/semconv/gen-ai/gen-ai-spans/>; what goes with requests:
//! <https://www.w3.org/TR/trace-context/>.

mod content;
mod current;
mod otlp;

pub use current::Traced;
pub use current::current;

use axum::body::Body;
use base::clock::boot_us;
use bytes::Bytes;
use content::{Content, CopiedBody, Room};
use dialects::Wire;
use http::{HeaderMap, HeaderName, HeaderValue, Response};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use store::config;
use store::usage::RequestId;
use tokio::sync::{mpsc, oneshot};

pub const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

/// Spans that wait for the collector; what comes beyond them is left out.
const WAITING_MAX: usize = 8_192;

/// What an attribute says.
#[derive(Clone, Debug)]
pub enum Said {
    Text(Arc<str>),
    Word(&'static str),
    Request(RequestId),
    Number(u64),
    /// Says its own names of attributes.
    Content(Arc<Content>),
}

pub(crate) type Attribute = (&'static str, Said);

/// What a span is called: a word, and what it was done with.
pub(crate) type Name = (&'static str, Option<Arc<str>>);

/// On which side of a call a span is, by the numbers of OTLP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SpanKind {
    Internal = 1,
    Server = 2,
    Client = 3,
}

/// Something that took time.
#[derive(Clone, Debug)]
pub(crate) struct Span {
    trace: [u8; 16],
    id: u64,
    parent: Option<u64>,
    name: Name,
    kind: SpanKind,
    /// Units of both: microseconds of the boot clock.
    began_us: u64,
    ended_us: u64,
    attributes: Vec<Attribute>,
    is_error: bool,
}

impl Span {
    /// Bytes of what clients and models said.
    fn content_bytes(&self) -> usize {
        let of = |(_, said): &Attribute| if let Said::Content(content) = said { content.len() } else { 0 };
        self.attributes.iter().map(of).sum()
    }
}

enum Message {
    Span(Box<Span>),
    Flush(oneshot::Sender<()>),
}

/// The way to the collector. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Traces(Option<Arc<Exporter>>);

#[derive(Debug)]
struct Exporter {
    messages: mpsc::Sender<Message>,
    sample_percent: u64,
    /// None where nobody asks for what was said.
    content: Option<Room>,
    /// Ids of spans follow from it.
    next: AtomicU64,
}

impl Traces {
    /// Sends spans to the collector of the configuration, if it has one.
    ///
    /// # Errors
    /// When a secret cannot be read.
    pub(crate) fn start(config: &config::Traces, jobs: &jobs::Jobs) -> Result<Self, String> {
        let Some(collector) = otlp::Collector::of(config)? else { return Ok(Self::default()) };
        let (messages, waiting) = mpsc::channel(WAITING_MAX);
        let job = jobs::Job::new("trace-export");
        jobs.supervise(job, (collector, waiting), |(collector, waiting), reporter| {
            Box::pin(collector.run(waiting, reporter))
        });
        let mut seed = [0; 8];
        getrandom::fill(&mut seed).map_err(|error| error.to_string())?;
        let (sample_percent, next) = (config.sample_percent.into(), AtomicU64::new(u64::from_le_bytes(seed)));
        let content = config.content.then(Room::new);
        Ok(Self(Some(Arc::new(Exporter { messages, sample_percent, content, next }))))
    }

    /// Begins the trace of a request, or goes on with that of its client.
    pub fn begin(&self, headers: &HeaderMap, request: [u8; 16], began_us: u64) -> Option<Arc<RequestTrace>> {
        let exporter = self.0.as_ref()?;
        let of_client = headers.get(TRACEPARENT).and_then(|value| read(value.to_str().ok()?));
        let id = exporter.id();
        let (trace, parent, is_sampled) = match of_client {
            Some((trace, parent, is_sampled)) => (trace, Some(parent), is_sampled),
            // A request that began its trace has the same id as that.
            None => (request, None, id % 100 < exporter.sample_percent),
        };
        is_sampled.then(|| {
            let exporter = exporter.clone();
            Arc::new(RequestTrace { exporter, trace, id, parent, began_us, known: Mutex::default() })
        })
    }

    /// Sends what waits.
    pub(crate) async fn flush(&self) {
        let Some(exporter) = &self.0 else { return };
        let (done, is_done) = oneshot::channel();
        if exporter.messages.send(Message::Flush(done)).await.is_ok() {
            let _ = is_done.await;
        }
    }
}

impl Exporter {
    /// Another id for each span, never 0.
    ///
    /// Source: SplitMix64, Steele et al. 2014.
    fn id(&self) -> u64 {
        let mut id = self.next.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
        id = (id ^ id >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        id = (id ^ id >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (id ^ id >> 31).max(1)
    }

    fn send(&self, span: Span) {
        // A collector that is slow or gone costs spans, and no request.
        let _ = self.messages.try_send(Message::Span(Box::new(span)));
    }
}

/// What is known of a request's end.
#[derive(Debug, Default)]
struct Known {
    name: Option<Name>,
    attributes: Vec<Attribute>,
    is_error: bool,
    /// What the client speaks, where its answer is to be in the trace.
    answer: Option<Wire>,
    content: Vec<Attribute>,
}

/// The trace of a request that runs. Its span ends when the last that has it is gone: with the last byte of a stream.
#[derive(Debug)]
pub struct RequestTrace {
    exporter: Arc<Exporter>,
    trace: [u8; 16],
    id: u64,
    parent: Option<u64>,
    began_us: u64,
    known: Mutex<Known>,
}

impl RequestTrace {
    pub fn id(&self) -> [u8; 16] {
        self.trace
    }

    /// What the request came to.
    pub fn note(&self, name: Name, attributes: Vec<Attribute>, is_error: bool) {
        let mut known = self.known();
        (known.name, known.attributes, known.is_error) = (Some(name), attributes, is_error);
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes what the client asked, if that is wanted. An answer that the firewall looks at is not noted: it may have what the model did not
    /// get to see.
    pub fn asked(&self, wire: Wire, body: &Bytes, is_screened: bool) {
        if self.exporter.content.is_some() {
            self.known().answer = (!is_screened).then_some(wire);
            self.hold(wire, body.clone(), false);
        }
    }

    /// Notes what is answered, too.
    pub fn answered(self: &Arc<Self>, response: Response<Body>) -> Response<Body> {
        let Some(wire) = self.known().answer.filter(|_| response.status().is_success()) else { return response };
        response.map(|body| Body::new(CopiedBody::new(body, self.clone(), wire)))
    }

    fn hold(&self, wire: Wire, text: Bytes, is_answer: bool) {
        let held = self.exporter.content.as_ref().and_then(|room| room.hold(wire, text, is_answer));
        self.known().content.extend(held.map(|content| ("", Said::Content(Arc::new(content)))));
    }

    /// Something that the request did from then until now.
    pub fn did(&self, name: &'static str, began_us: u64) {
        self.exporter.send(Span {
            id: self.exporter.id(),
            parent: Some(self.id),
            ..self.span((name, None), SpanKind::Internal, began_us)
        });
    }

    fn span(&self, name: Name, kind: SpanKind, began_us: u64) -> Span {
        let (trace, id, parent) = (self.trace, self.id, self.parent);
        Span { trace, id, parent, name, kind, began_us, ended_us: boot_us(), attributes: Vec::new(), is_error: false }
    }
}

impl Drop for RequestTrace {
    fn drop(&mut self) {
        let Known { name, mut attributes, is_error, content, .. } = std::mem::take(&mut *self.known());
        attributes.extend(content);
        let span = self.span(name.unwrap_or(("request", None)), SpanKind::Server, self.began_us);
        self.exporter.send(Span { attributes, is_error, ..span });
    }
}

/// The span of one upstream call.
#[derive(Debug)]
pub struct CallTrace {
    request: Arc<RequestTrace>,
    id: u64,
    began_us: u64,
    operation: &'static str,
    first_byte_us: Option<u64>,
}

impl CallTrace {
    pub fn begin(request: &Arc<RequestTrace>, operation: &'static str) -> Self {
        let id = request.exporter.id();
        Self { request: request.clone(), id, began_us: boot_us(), operation, first_byte_us: None }
    }

    /// What the upstream gets, so that its own trace goes on with this one.
    pub fn header(&self) -> HeaderValue {
        let mut text = *b"00-0123456789abcdef0123456789abcdef-0123456789abcdef-01";
        let written = hex::encode_to_slice(self.request.trace, &mut text[3..35])
            .and_then(|()| hex::encode_to_slice(self.id.to_be_bytes(), &mut text[36..52]));
        written.expect("there is room for its digits");
        HeaderValue::from_bytes(&text).expect("digits are plain ASCII")
    }

    pub fn answered(&mut self) {
        self.first_byte_us = Some(boot_us());
    }

    pub fn operation(&self) -> &'static str {
        self.operation
    }

    /// The call is over; a stream has a span of its own, from its first byte on.
    pub fn end(self, model: Arc<str>, attributes: Vec<Attribute>, is_stream: bool, is_error: bool) {
        let Self { request, id, began_us, operation, first_byte_us } = self;
        let span = request.span((operation, Some(model)), SpanKind::Client, began_us);
        if let Some(first) = first_byte_us.filter(|_| is_stream) {
            let stream = request.span(("stream", None), SpanKind::Internal, first);
            request.exporter.send(Span { id: request.exporter.id(), parent: Some(id), ..stream });
        }
        request.exporter.send(Span { id, parent: Some(request.id), attributes, is_error, ..span });
    }
}

/// Reads `00-TRACE-PARENT-FLAGS`; later versions begin alike.
fn read(header: &str) -> Option<([u8; 16], u64, bool)> {
    let mut parts = header.trim().split('-');
    let (version, trace, parent, flags) = (parts.next()?, parts.next()?, parts.next()?, parts.next()?);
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
    fn the_trace_of_a_client_is_read_and_what_is_none_is_not() {
        let header = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        let (trace, parent, is_sampled) = read(header).unwrap();
        assert_eq!((hex::encode(trace).as_str(), parent, is_sampled), (&header[3..35], 0x00f0_67aa_0ba9_02b7, true));
        assert!(!read(&header.replace("-01", "-00")).unwrap().2);
        assert!(read(&header.replace("00-4", "cc-4")).is_some(), "a later version");
        for wrong in ["", "00", &header[..40], &header.replace("00-4", "ff-4"), &header.replace("4bf9", "zzzz")] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
    }
}
