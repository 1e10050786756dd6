//! Exports spans to a collector in batches, using OTLP over HTTP, and encodes batches as JSON.
//!
//! Source: <https://opentelemetry.io/docs/specs/otlp/#json-protobuf-encoding>. IDs are hexadecimal, and 64-bit numbers
//! are strings.

use super::attributes::{ExportContext, OtlpValue, RESOURCE};
use super::names::NameCache;
use super::{Attribute, AttributeValue, Message, Span, protobuf};
use crate::routing::server_time::retry_after;
use base::clock::{boot_us, wall_us};
use bytes::Bytes;
use gateway_config::TraceProtocol;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use reqwest::redirect::Policy;
use std::time::Duration;
use store::identity::Identity;
use tokio::sync::mpsc::Receiver;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The maximum number of spans in one batch.
const BATCH_SPANS_MAX: usize = 512;
/// The amount of captured prompt and response text, in bytes, at which a batch of spans is closed. The span that
/// crosses this threshold is still included, so a batch can be larger.
const CONTENT_MAX: usize = 2 << 20;
const EXPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The time between checks for a full batch. Waking the exporter for each span would cost every request a task switch.
const QUEUE_CHECK_INTERVAL: Duration = Duration::from_millis(50);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of attempts to export one batch of spans. Retries also stop once the total backoff would exceed
/// `WAIT_MAX`, because new spans accumulate in the meantime.
const ATTEMPTS_MAX: u32 = 4;
const WAIT_MAX: Duration = Duration::from_secs(30);

/// A client for the trace collector.
pub(super) struct Collector {
    http: reqwest::Client,
    url: String,
    headers: HeaderMap,
    protocol: TraceProtocol,
    identity: Identity,
}

impl Collector {
    pub(super) fn from_config(config: &gateway_config::Traces, identity: &Identity) -> Result<Option<Self>, String> {
        let url = config.endpoint.reveal().map_err(|error| format!("traces.endpoint: {error}"))?;
        if url.is_empty() {
            return Ok(None);
        }
        let base = url.trim_end_matches('/');
        let url = if base.ends_with("/v1/traces") { base.to_owned() } else { format!("{base}/v1/traces") };
        let tls = net::tls::config().map_err(|error| error.to_string())?;
        let http = reqwest::Client::builder().tls_backend_preconfigured(tls).timeout(RESPONSE_TIMEOUT);
        // A redirect to another host removes only the `Authorization` header, and would reveal the other headers.
        let http = http.redirect(if config.headers.is_empty() { Policy::default() } else { Policy::none() });
        let http = http.build().map_err(|error| error.to_string())?;
        let mut headers = config.export_headers().map_err(|found| format!("{}: {}", found[0].key, found[0].message))?;
        let content_type = match config.protocol {
            TraceProtocol::Json => "application/json",
            TraceProtocol::Protobuf => "application/x-protobuf",
        };
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        Ok(Some(Self { http, url, headers, protocol: config.protocol, identity: identity.clone() }))
    }

    /// Receives spans from the channel `waiting` and exports them to the trace collector as they arrive.
    pub(super) async fn run(&self, waiting: &mut Receiver<Message>, reporter: &jobs::Reporter) {
        let mut messages = Vec::with_capacity(BATCH_SPANS_MAX);
        let mut spans = Vec::new();
        let mut names = NameCache::new();
        loop {
            let count = waiting.recv_many(&mut messages, BATCH_SPANS_MAX).await;
            if count == 0 {
                return;
            }
            let mut flushed: Vec<oneshot::Sender<()>> = Vec::new();
            for message in messages.drain(..) {
                match message {
                    Message::Span(span) => spans.push(*span),
                    Message::Flush(done) => flushed.push(done),
                }
            }
            let scope =
                |(_, value): &Attribute| if let AttributeValue::Name(scope) = value { Some(*scope) } else { None };
            let scopes = spans.iter().flat_map(|span| span.shared.iter()).filter_map(scope).collect();
            names.refresh(&self.identity, scopes).await;
            for batch in split_batches(&spans) {
                let sent = self.send(self.encode(batch, &names)).await;
                reporter.report(&sent.and_then(|()| check_room(waiting)));
            }
            spans.clear();
            if flushed.is_empty() && count < BATCH_SPANS_MAX {
                wait_for_batch(waiting, EXPORT_INTERVAL).await;
            }
            flushed.into_iter().for_each(|done| _ = done.send(()));
        }
    }

    fn encode(&self, spans: &[Span], names: &NameCache) -> Bytes {
        let context = ExportContext { epoch_us: wall_us().saturating_sub(boot_us()), names };
        Bytes::from(match self.protocol {
            TraceProtocol::Json => encode_batch(spans, &context),
            TraceProtocol::Protobuf => protobuf::encode_batch(spans, &context),
        })
    }

    async fn send(&self, batch: Bytes) -> Result<(), String> {
        let mut tries = 1;
        let mut waited = Duration::ZERO;
        let failed = loop {
            let (problem, wait) = match self.send_once(batch.clone()).await {
                Ok(()) => break None,
                Err(problem) => problem,
            };
            let wait = wait.map(|wait| wait.unwrap_or(EXPORT_INTERVAL * (1 << tries)));
            let Some(wait) = wait.filter(|wait| tries < ATTEMPTS_MAX && waited + *wait <= WAIT_MAX) else {
                break Some(problem);
            };
            tokio::time::sleep(wait).await;
            (tries, waited) = (tries + 1, waited + wait);
        };
        failed.map_or(Ok(()), |cause| {
            Err(format!("the trace collector did not accept spans, so they were dropped: {cause}"))
        })
    }

    /// Makes one attempt to send a batch of spans to the collector. The returned error allows a retry only after a
    /// network failure or an HTTP status that OTLP defines as retryable.
    ///
    /// Source: <https://opentelemetry.io/docs/specs/otlp/#otlphttp-response>.
    async fn send_once(&self, batch: Bytes) -> Result<(), ExportError> {
        let request = self.http.post(&self.url).headers(self.headers.clone());
        let response =
            request.body(batch).send().await.map_err(|error| (error.without_url().to_string(), Some(None)))?;
        let status = response.status().as_u16();
        if response.status().is_success() {
            return Ok(());
        }
        let wait = matches!(status, 429 | 502..=504).then(|| retry_after(response.headers(), wall_us()));
        let advice = match (status, self.protocol) {
            (415, TraceProtocol::Json) => "; set `traces.protocol` to \"http/protobuf\"",
            (300..=399, _) => "; set `traces.endpoint` to the URL that the collector redirects to",
            (401 | 403, _) => "; check `traces.authorization` and `traces.headers`",
            _ => "",
        };
        Err((format!("the collector returned HTTP status {status}{advice}"), wait))
    }
}

/// Lets spans accumulate for `interval`, or until they fill a batch. A busy node would overflow the queue within a
/// whole interval.
async fn wait_for_batch(waiting: &Receiver<Message>, interval: Duration) {
    let deadline = Instant::now() + interval;
    while waiting.len() < BATCH_SPANS_MAX && Instant::now() < deadline {
        tokio::time::sleep(QUEUE_CHECK_INTERVAL).await;
    }
}

/// Fails if the queue is full, because new spans are then dropped although every export succeeds.
fn check_room(waiting: &Receiver<Message>) -> Result<(), String> {
    if waiting.capacity() == 0 {
        return Err("the trace collector is too slow, so spans were dropped; lower `traces.sample_percent`".into());
    }
    Ok(())
}

/// A failed span export, as `(error message, retry delay)`. The delay is `None` if the batch must not be retried,
/// `Some(None)` if it can be retried but the collector gave no delay, and `Some(Some(delay))` if the collector asked
/// for a delay.
type ExportError = (String, Option<Option<Duration>>);

/// Splits spans into batches by content size. Collectors limit the request size, e.g. to 20 MiB in OpenTelemetry's
/// collector.
fn split_batches(spans: &[Span]) -> impl Iterator<Item = &[Span]> {
    let mut bytes = 0;
    spans.chunk_by(move |before, _| {
        bytes += before.content_bytes();
        let fits = bytes < CONTENT_MAX;
        if !fits {
            bytes = 0;
        }
        fits
    })
}

/// Serializes a batch. The JSON is written directly, because building a value tree would cost more than all other work
/// for a span.
fn encode_batch(spans: &[Span], context: &ExportContext<'_>) -> Vec<u8> {
    let mut text = Vec::with_capacity(200 + spans.len() * 800);
    text.extend_from_slice(br#"{"resourceSpans":[{"resource":{"attributes":["#);
    RESOURCE.into_iter().for_each(|(name, value)| put_attribute(&mut text, name, value));
    text.extend_from_slice(br#"]},"scopeSpans":[{"scope":{"name":"tokligence"},"spans":["#);
    for (at, span) in spans.iter().enumerate() {
        if at > 0 {
            text.push(b',');
        }
        put_span(&mut text, span, context);
    }
    text.extend_from_slice(b"]}]}]}");
    text
}

fn put_span(text: &mut Vec<u8>, span: &Span, context: &ExportContext<'_>) {
    text.extend_from_slice(br#"{"traceId":""#);
    put_id(text, span.trace);
    text.extend_from_slice(br#"","spanId":""#);
    put_id(text, span.id.to_be_bytes());
    if let Some(parent) = span.parent {
        text.extend_from_slice(br#"","parentSpanId":""#);
        put_id(text, parent.to_be_bytes());
    }
    text.extend_from_slice(br#"","name":"#);
    match &span.name {
        (word, None) => put_json_string(text, word),
        (word, Some(with)) => {
            text.push(b'"');
            text.extend_from_slice(word.as_bytes());
            let gap = text.len();
            put_json_string(text, with);
            // Replace the subject's opening quote with a space to join the two parts.
            text[gap] = b' ';
        }
    }
    text.extend_from_slice(br#","kind":"#);
    put_number(text, span.kind as u64);
    for (name, us) in
        [(&br#","startTimeUnixNano":""#[..], span.started_us), (&br#"","endTimeUnixNano":""#[..], span.ended_us)]
    {
        text.extend_from_slice(name);
        put_number(text, context.unix_ns(us));
    }
    text.extend_from_slice(br#"","attributes":["#);
    for attribute in span.all_attributes() {
        context.convert(attribute, |name, value| put_attribute(text, name, value));
    }
    text.extend_from_slice(if span.is_error { br#"],"status":{"code":2}}"# } else { b"]}" });
}

/// Appends an attribute to an open JSON array.
fn put_attribute(text: &mut Vec<u8>, name: &str, value: OtlpValue<'_>) {
    text.extend_from_slice(if text.ends_with(b"[") { br#"{"key":""# } else { br#",{"key":""# });
    text.extend_from_slice(name.as_bytes());
    text.extend_from_slice(br#"","value":{""#);
    match value {
        OtlpValue::String(word) => {
            text.extend_from_slice(br#"stringValue":"#);
            put_json_string(text, word);
        }
        OtlpValue::Strings(words) => {
            text.extend_from_slice(br#"arrayValue":{"values":["#);
            for (index, word) in words.iter().enumerate() {
                text.extend((index > 0).then_some(b','));
                text.extend_from_slice(br#"{"stringValue":"#);
                put_json_string(text, word);
                text.push(b'}');
            }
            text.extend_from_slice(b"]}");
        }
        OtlpValue::Bool(flag) => {
            text.extend_from_slice(if flag { br#"boolValue":true"# } else { br#"boolValue":false"# });
        }
        OtlpValue::Int(number) => {
            text.extend_from_slice(br#"intValue":""#);
            put_number(text, number);
            text.push(b'"');
        }
        OtlpValue::Double(number) => {
            text.extend_from_slice(br#"doubleValue":"#);
            serde_json::to_writer(&mut *text, &number).expect("writing to memory cannot fail");
        }
    }
    text.extend_from_slice(b"}}");
}

/// Writes a quoted and escaped JSON string.
fn put_json_string(text: &mut Vec<u8>, word: &str) {
    serde_json::to_writer(text, word).expect("memory takes what is written");
}

fn put_number(text: &mut Vec<u8>, number: u64) {
    text.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

fn put_id<const N: usize>(text: &mut Vec<u8>, id: [u8; N]) {
    let at = text.len();
    text.resize(at + 2 * N, 0);
    hex::encode_to_slice(id, &mut text[at..]).expect("there is room for its digits");
}

#[cfg(test)]
mod tests {
    use super::super::SpanKind;
    use super::*;
    use serde_json::{Value, json};
    use store::usage::RequestId;
    use tokio::sync::mpsc;

    /// Returns a queue with room for `capacity` messages that holds `count` of them.
    fn queue(capacity: usize, count: usize) -> (mpsc::Sender<Message>, Receiver<Message>) {
        let (sender, waiting) = mpsc::channel(capacity);
        (0..count).for_each(|_| assert!(sender.try_send(Message::Flush(oneshot::channel().0)).is_ok()));
        (sender, waiting)
    }

    #[tokio::test]
    async fn the_exporter_waits_for_one_interval_unless_a_batch_fills() {
        let (sender, waiting) = queue(BATCH_SPANS_MAX, BATCH_SPANS_MAX - 1);
        let interval = QUEUE_CHECK_INTERVAL * 2;
        let started = Instant::now();
        wait_for_batch(&waiting, interval).await;
        assert!(started.elapsed() >= interval);

        let wait = tokio::time::timeout(Duration::from_secs(30), wait_for_batch(&waiting, Duration::from_hours(1)));
        let fill = async {
            tokio::time::sleep(interval).await;
            assert!(sender.try_send(Message::Flush(oneshot::channel().0)).is_ok());
        };
        assert!(tokio::join!(wait, fill).0.is_ok(), "a full batch ends the wait");
    }

    #[test]
    fn only_a_full_queue_is_reported() {
        assert_eq!(check_room(&queue(2, 1).1), Ok(()));
        assert!(check_room(&queue(2, 2).1).unwrap_err().contains("spans were dropped"));
    }

    #[test]
    fn a_batch_is_encoded_as_otlp_json() {
        let id = RequestId([0x0c; 16]);
        let span = Span {
            trace: [0x4b; 16],
            id: 0xab,
            parent: None,
            name: ("chat", Some("\"x\"\n".into())),
            kind: SpanKind::Client,
            started_us: 5,
            ended_us: 1_005,
            attributes: vec![
                ("a", AttributeValue::Text("t\\".into())),
                ("b", AttributeValue::StaticText("w")),
                ("c", AttributeValue::Number(7)),
                ("d", AttributeValue::Request(id)),
                ("e", AttributeValue::Flag(true)),
                ("f", AttributeValue::DurationUs(1_500)),
                ("g", AttributeValue::TimeUs(250_000)),
            ],
            shared: std::sync::Arc::default(),
            is_error: true,
        };
        let inner = Span { parent: Some(0xab), attributes: Vec::new(), is_error: false, ..span.clone() };
        let context = ExportContext { epoch_us: 1_800_000_000_000_000, names: &NameCache::new() };
        let said: Value = serde_json::from_slice(&encode_batch(&[span, inner], &context)).unwrap();
        let spans = &said["resourceSpans"][0]["scopeSpans"][0]["spans"];
        let time = |at: usize, field: &str| spans[at][field].as_str().unwrap().parse::<u64>().unwrap();
        assert_eq!(time(0, "endTimeUnixNano") - time(0, "startTimeUnixNano"), 1_000_000);
        let mut first = spans[0].clone();
        first.as_object_mut().unwrap().retain(|name, _| !name.ends_with("UnixNano"));
        let attributes = json!([
            { "key": "a", "value": { "stringValue": "t\\" } }, { "key": "b", "value": { "stringValue": "w" } },
            { "key": "c", "value": { "intValue": "7" } }, { "key": "d", "value": { "stringValue": id.to_string() } },
            { "key": "e", "value": { "boolValue": true } }, { "key": "f", "value": { "doubleValue": 0.0015 } },
            { "key": "g", "value": { "stringValue": "2027-01-15T08:00:00.250000Z" } },
        ]);
        let expected = json!({
            "traceId": "4b".repeat(16), "spanId": "00000000000000ab", "name": "chat \"x\"\n", "kind": 3, "attributes": attributes,
            "status": { "code": 2 },
        });
        assert_eq!(first, expected);
        assert_eq!((&spans[1]["parentSpanId"], &spans[1]["attributes"]), (&json!("00000000000000ab"), &json!([])));
        let service = &said["resourceSpans"][0]["resource"]["attributes"][0]["value"];
        assert_eq!(service, &json!({ "stringValue": "tokligence-gateway" }));
    }
}
