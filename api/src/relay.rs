//! Relays an upstream response to the client, either event by event or buffered, and settles the call before the last
//! byte.

mod cached;
mod client_stream;
mod deadline;
mod endpoints;
mod event_reader;
mod first_event;
mod framing;
mod runtime_load;
mod socket_call;
mod stream;
mod write_batch;

use crate::response_headers::BUFFERING;
use crate::responses::StoredConversation;
use crate::settlement::{Call, CallEnding, InterruptSource};
use axum::body::Body;
use bytes::{Bytes, BytesMut};
pub(crate) use cached::{CacheStep, CacheWriter};
use client_stream::ClientStream;
use dialects::chat::{Event, ModelResponse as WholeAnswer, ResponseSummary, StopReason, Usage};
use dialects::endpoints::{EndpointKind, OutputKind};
use dialects::json_limits::Input;
use dialects::openai::summary;
use dialects::tokens::Meter;
use dialects::{FailureClass, FailureRules, Reader, ResponseMeta, Rewrites, Wire, embed, json};
pub(crate) use endpoints::is_audio;
use engine::admission::limit_status::LimitStatus;
use engine::error::envelope;
use engine::error::{Error, ResponseError};
use engine::resources::memory::ResponseMemory;
use engine::screening::{DeferredCompletion, ExternalFilterStream, Findings, ResponseRules, ScreeningError};
use engine::upstream::{Client, CloudResponseMarker, UpstreamResponse, headers_for_client};
pub(crate) use first_event::read_until_content;
pub(crate) use framing::{correct_framing, has_other_framing, stream_buffered};
use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use http::{Response, StatusCode};
use http_body_util::BodyExt;
use simdutf8::basic::from_utf8;
pub(crate) use socket_call::{HeldCall, SocketCallInfo};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The settings for relaying one upstream response to the client, such as the API formats to translate between, the
/// deadline and the guardrail rules.
pub(crate) struct RelayOptions {
    pub(crate) id: store::usage::RequestId,
    /// The client's API format.
    pub(crate) client: Wire,
    /// The upstream's API format.
    pub(crate) upstream: Wire,
    /// The changes that were made to the request to fit the upstream's API, which are needed to interpret its response.
    pub(crate) rewrites: Rewrites,
    /// The target's rules for errors and finish reasons.
    pub(crate) rules: FailureRules,
    /// The metadata that a translated response contains in addition to the model's output.
    pub(crate) meta: ResponseMeta,
    /// The stored conversation that the response belongs to.
    pub(crate) conversation: Option<Arc<StoredConversation>>,
    /// Whether embeddings are encoded as base64.
    pub(crate) is_base64: bool,
    /// Whether the gateway asked the upstream for usage in the stream although the client did not. If so, the usage is
    /// not forwarded to the client.
    pub(crate) usage_injected: bool,
    /// The token counter that is used if the upstream reports no usage.
    pub(crate) meter: Meter,
    /// The time by which the call must complete.
    pub(crate) deadline: Instant,
    /// Used to check that this node is still in contact with a Raft majority. While it is, an active stream may run
    /// past `deadline`. `None` if the deadline is fixed.
    pub(crate) limit_status: Option<Arc<dyn LimitStatus>>,
    /// The response chunks that have already been read.
    pub(crate) first_chunks: Vec<Bytes>,
    /// The body of a non-streaming response, if it has already been read and counted.
    pub(crate) buffered: Option<Bytes>,
    /// Whether the upstream sent a stream instead of a complete response, or the reverse.
    pub(crate) is_reframed: bool,
    /// The response's reservation in the memory budget.
    pub(crate) memory: ResponseMemory,
    /// The request body, which must not appear in the stored form of a provider's error.
    pub(crate) request: Bytes,
    /// The guardrail rules for the response.
    pub(crate) screening: Option<Arc<ResponseRules>>,
    /// The special endpoint type of the request, such as images or audio. `None` for chat and embeddings requests.
    pub(crate) kind: Option<&'static EndpointKind>,
    /// The result of the response cache lookup: a hit to serve, or a miss whose response will be stored. `None` if the
    /// request does not use the cache.
    pub(crate) cache: Option<Box<CacheStep>>,
    /// The WebSocket details, if the response arrives on a WebSocket.
    pub(crate) socket_call: Option<Box<SocketCallInfo>>,
}

impl RelayOptions {
    /// Returns whether the client receives the upstream's own bytes. No Chat Completions upstream writes the calls of
    /// custom tools in the form that the client expects.
    fn is_passed_through(&self) -> bool {
        let has_custom_tools = self.client == Wire::Chat && !self.meta.custom_tools.is_empty();
        self.client == self.upstream && !has_custom_tools && !self.is_reframed
    }
}

/// Returns whether a response is a successful event stream.
pub(crate) fn is_stream(reply: &UpstreamResponse) -> bool {
    reply.status().is_success() && has_media_type(reply.headers(), b"text/event-stream")
}

/// Returns whether the headers describe an event stream.
pub(crate) fn is_event_stream(headers: &HeaderMap) -> bool {
    has_media_type(headers, b"text/event-stream")
}

/// Converts an upstream response into the response for the client, translating its API format and applying guardrails
/// as needed. The call is settled when the body ends.
///
/// # Errors
/// Returns an error if a non-streaming response is truncated, too large or invalid.
pub(crate) async fn relay(
    client: &Client,
    mut call: Call,
    reply: UpstreamResponse,
    mut terms: Box<RelayOptions>,
) -> Result<Response<Body>, Error> {
    if !reply.status().is_success() {
        return Box::pin(relay_error(client, call, reply, terms)).await.map(|response| response.map(Body::from));
    }
    if let Some(socket_call) = terms.socket_call.take() {
        return Ok(HeldCall::wrap_in_response(call, *socket_call, &reply, *terms));
    }
    let cache_writer = match terms.cache.take().map(|step| *step) {
        Some(CacheStep::Hit { stored, usage, .. }) => return Ok(cached::serve_hit(call, stored, *usage)),
        Some(CacheStep::Miss(cache_writer)) => Some((cache_writer, terms.client, call.usage_cell())),
        None => None,
    };
    let (head, body) = reply.into_parts();
    let is_translated = !terms.is_passed_through() || terms.meta.is_array;
    let is_stream = has_media_type(&head.headers, b"text/event-stream");
    let mut response = if is_stream {
        // Image and audio events contain no text to screen.
        terms.screening.take_if(|_| terms.kind.is_some_and(|kind| kind.output != OutputKind::Text));
        let external = terms.screening.clone().filter(|rules| rules.external.is_some());
        let wire = terms.client;
        let id = terms.id;
        let counts = call.findings().map(|findings| findings.counts());
        let content_type = if terms.meta.is_array { "application/json" } else { "text/event-stream; charset=utf-8" };
        let is_array = terms.meta.is_array;
        // External guardrails inspect events, so the array is built from their output.
        terms.meta.is_array &= external.is_none();
        let memory = terms.memory.sibling();
        let mut relay = Box::new(stream::Relay::new(client, call, head.status, body, *terms));
        let body = if let (Some(rules), Some(counts)) = (external, counts) {
            let completion = DeferredCompletion::default();
            relay.completion = Some(completion.clone());
            Body::new(ExternalFilterStream::new(
                Body::new(ClientStream::new(relay, memory)),
                rules,
                (counts, completion),
                (wire, is_array),
                id,
            ))
        } else {
            Body::new(ClientStream::new(relay, memory))
        };
        let mut response = Response::new(body);
        if is_translated {
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        }
        response
    } else if is_audio(&terms, &head.headers) {
        Response::new(endpoints::relay_audio(client, call, head.status, body, &terms))
    } else if terms.kind.is_some() && is_translated {
        Box::pin(endpoints::relay_translated_images(client, call, head.status, body, &mut terms)).await?
    } else if let Some(kind) = terms.kind.filter(|kind| !kind.has_chat_responses()) {
        Response::new(Box::pin(endpoints::relay_buffered(client, (call, kind), head.status, body, &mut terms)).await?)
    } else {
        relay_buffered(client, call, head.status, body, terms).await?
    };
    *response.status_mut() = head.status;
    let rewritten = response.headers_mut().remove(CONTENT_TYPE);
    *response.headers_mut() = headers_for_client(&head.headers, is_translated);
    if let Some(content_type) = rewritten {
        response.headers_mut().insert(CONTENT_TYPE, content_type);
    }
    if is_stream {
        response.headers_mut().insert(BUFFERING, HeaderValue::from_static("no"));
    }
    Ok(match cache_writer {
        Some((cache_writer, wire, used)) => cache_writer.tee_response(response, wire, used),
        None => response,
    })
}

fn has_media_type(headers: &HeaderMap, media_type: &[u8]) -> bool {
    let value = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    value.is_some_and(|value| {
        value.len() >= media_type.len() && value[..media_type.len()].eq_ignore_ascii_case(media_type)
    })
}

async fn relay_buffered(
    client: &Client,
    mut call: Call,
    status: StatusCode,
    body: reqwest::Body,
    mut terms: Box<RelayOptions>,
) -> Result<Response<Body>, Error> {
    let bytes = match collect_body(client, body, &mut terms, client.first_byte_max).await {
        Ok(bytes) => bytes,
        Err(error) => {
            call.end(CallEnding::Unknown { by: InterruptSource::from_error(&error) });
            return Err(error);
        }
    };
    call.observe_purchase(&bytes, false);
    call.progress.is_finished = true;
    let is_passed = terms.is_passed_through();
    let mut seen = ResponseSummary::new(terms.meter);
    seen.done = true;
    seen.labels = call.new_labels();
    let wire = terms.upstream;
    let http_status = status.as_u16();
    let mut reader = Reader::new(wire, &terms.meta.id).with_rewrites(terms.rewrites).with_rules(terms.rules);
    let events = match parse_response(wire, &mut reader, is_passed, &bytes, &mut seen) {
        Ok(events) if is_passed || !events.contains(&Event::Stop(StopReason::Malformed)) => events,
        Ok(_) => {
            call.set_failure_class(FailureClass::Generation);
            let usage = call.usage(&mut seen);
            call.end(CallEnding::Interrupted { http_status, usage, by: InterruptSource::Upstream });
            return Err(Error::UpstreamBroken(MALFORMED_TOOL_CALL));
        }
        Err(cause) => {
            call.end(CallEnding::Unknown { by: InterruptSource::Upstream });
            return Err(Error::UpstreamBroken(cause));
        }
    };
    call.record_labels(&mut seen);
    call.compare_token_counts(&seen);
    let usage = call.usage(&mut seen);
    let written = if is_passed {
        Ok(bytes)
    } else if let Some(part) = reader.untranslatable_part() {
        Err(Error::UntranslatableResponse(part))
    } else if wire.is_embedding() {
        embed::translate_response(terms.client, wire, &bytes, &terms.meta.model, &usage, terms.is_base64)
            .map(Bytes::from)
            .map_err(Error::UpstreamBroken)
    } else {
        let completed_s = Some(base::clock::wall_us() / 1_000_000);
        let assembled = WholeAnswer { usage: Some(usage.clone()), completed_s, ..WholeAnswer::from_events(events) };
        Ok(Bytes::from(dialects::write_response(terms.client, &assembled, &terms.meta)))
    };
    let screening = terms.screening.filter(|_| !wire.is_embedding());
    let written = match (written, screening) {
        (Ok(written), Some(rules)) => match Box::pin(screen_response(&rules, written, &mut call)).await {
            Ok(written) => Ok(written),
            Err(blocked) => {
                call.abandon(InterruptSource::Policy);
                call.end(CallEnding::Completed { http_status, usage });
                return Err(blocked);
            }
        },
        (written, _) => written,
    };
    if written.is_err() {
        call.keep_request_open();
    }
    call.end(CallEnding::Completed { http_status, usage });
    let mut written = written?;
    if let Some(conversation) = terms.conversation {
        written = Box::pin(conversation.store_response(written.clone(), written)).await;
    }
    let mut response = Response::new(Body::from(terms.memory.attach_to(written)));
    if !is_passed {
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    }
    Ok(response)
}

/// Applies guardrails to a non-streaming response, records the matches in `call`, and returns the body, which may be
/// redacted. Returns an error if a rule blocks the response.
async fn screen_response(rules: &ResponseRules, body: Bytes, call: &mut Call) -> Result<Bytes, Error> {
    let Ok(text) = from_utf8(&body) else { return Ok(body) };
    let mut findings = Findings::default();
    let outcome = rules.screen(text, &mut findings).await;
    if let Some(of_call) = call.findings() {
        of_call.response.extend(findings);
        if let Err(ScreeningError::Blocked(blocked)) = &outcome {
            of_call.record_block(blocked);
        }
    }
    Ok(outcome?.map_or_else(|| body.clone(), Bytes::from))
}

/// Parses a non-streaming upstream response, records its usage in `seen`, and returns its content as format-neutral
/// events for translation. If `is_passed` is set, the response is forwarded untranslated and the list may be empty.
fn parse_response(
    wire: Wire,
    reader: &mut Reader,
    is_passed: bool,
    body: &[u8],
    seen: &mut ResponseSummary,
) -> Result<Vec<Event>, &'static str> {
    if wire.is_embedding() {
        embed::reported_usage(body).into_iter().for_each(|usage| seen.record_usage(usage));
        return if json::is_object(body) { Ok(Vec::new()) } else { Err("is not a JSON object") };
    }
    if is_passed && wire == Wire::Chat {
        return if summary::read(body, seen) { Ok(Vec::new()) } else { Err("is not a JSON object") };
    }
    let mut events = Vec::new();
    let outcome = reader.parse_response(body, &mut events);
    events.iter().for_each(|event| seen.record(event));
    match outcome {
        // A response that passes through unchanged is left for the client to parse.
        Err(json::UNREADABLE) if is_passed && json::is_object(body) => Ok(Vec::new()),
        Err(cause) => Err(cause),
        Ok(()) if events.iter().any(|event| matches!(event, Event::Failed(_))) && !is_passed => {
            Err("contains an error instead of a result")
        }
        Ok(()) => Ok(events),
    }
}

/// Relays an upstream error. It is forwarded unchanged to a client with the same API format, and is translated
/// otherwise.
///
/// # Errors
/// Returns an error if the response is neither a result nor an upstream error.
pub(crate) async fn relay_error(
    client: &Client,
    call: Call,
    reply: UpstreamResponse,
    mut terms: Box<RelayOptions>,
) -> Result<Response<Bytes>, Error> {
    let (head, body) = reply.into_parts();
    let status = head.status;
    let bytes = collect_body(client, body, &mut terms, client.idle_max).await;
    let http_status = status.as_u16();
    let ending = match &bytes {
        Ok(_) if terms.kind.is_some_and(|kind| !kind.has_chat_responses()) => {
            CallEnding::Completed { http_status, usage: Usage::default() }
        }
        Ok(bytes) => CallEnding::Completed { http_status, usage: usage_from_error(bytes, &call, terms.meter) },
        Err(error) => {
            CallEnding::Interrupted { http_status, usage: Usage::default(), by: InterruptSource::from_error(error) }
        }
    };
    // Guardrails have not restored any redacted text yet, so the message can only repeat what the provider received.
    let failure = terms.rules.parse_error(terms.upstream.family(), http_status, bytes.as_deref().unwrap_or_default());
    call.end_with_failure(ending, &failure, &terms.request).await;
    if !(status.is_client_error() || status.is_server_error()) {
        return Err(Error::UpstreamBroken("contains neither a result nor an error"));
    }
    let mut bytes = bytes.unwrap_or_default();
    if let Some(rules) = &terms.screening {
        // Error messages can quote the request.
        let text = String::from_utf8_lossy(&bytes).into_owned();
        bytes = rules.screen(&text, &mut Findings::default()).await?.map_or(bytes, Bytes::from);
    }
    let family = terms.client.family();
    let is_json = serde_json::from_slice::<serde::de::IgnoredAny>(&bytes).is_ok();
    let failure = terms.rules.parse_error(terms.upstream.family(), http_status, &bytes);
    let is_foreign = head.extensions.get::<CloudResponseMarker>().is_some()
        && !dialects::error_body::has_standard_format(family, &bytes);
    if is_json && !is_foreign && dialects::error_body::can_forward(&failure, terms.upstream, terms.client) {
        let mut response = Response::new(terms.memory.attach_to(bytes));
        *response.status_mut() = status;
        *response.headers_mut() = headers_for_client(&head.headers, false);
        return Ok(response);
    }
    let mut response = envelope::respond_failure(&failure, family, terms.id);
    let theirs = std::mem::replace(response.headers_mut(), headers_for_client(&head.headers, true));
    for (name, value) in &theirs {
        response.headers_mut().entry(name).or_insert_with(|| value.clone());
    }
    Ok(response)
}

/// Returns the usage that is reported in the body of an upstream error, or zero usage if none is reported. Providers
/// normally do not bill for an error, so reported usage means that the model ran and must be charged.
fn usage_from_error(bytes: &[u8], call: &Call, meter: Meter) -> Usage {
    let mut seen = ResponseSummary::new(meter);
    let is_read = summary::read(bytes, &mut seen);
    if is_read && seen.usage.is_some() { call.usage(&mut seen) } else { Usage::default() }
}

/// The error message for a response that contains a malformed tool call. Only Gemini's API has a finish reason for this
/// case. Clients of other APIs would treat any finish reason as success, so they receive this error instead, which
/// makes them retry.
const MALFORMED_TOOL_CALL: &str = "contains a malformed tool call";

/// Reads a complete body within the size and time limits, and reserves the memory for processing it in `terms`. A body
/// that arrives in one chunk is not copied.
pub(crate) async fn collect_body(
    client: &Client,
    mut body: reqwest::Body,
    terms: &mut RelayOptions,
    first_byte_max: Duration,
) -> Result<Bytes, Error> {
    if let Some(buffered) = terms.buffered.take() {
        return Ok(buffered);
    }
    let deadline = terms.deadline;
    let mut first = Bytes::new();
    let mut all = BytesMut::new();
    loop {
        let is_silent = first.is_empty() && all.is_empty();
        let silence_max = if is_silent { first_byte_max.max(client.idle_max) } else { client.idle_max };
        let until = deadline.min(Instant::now() + silence_max);
        let frame = tokio::time::timeout_at(until, body.frame()).await.map_err(|_| Error::UpstreamTimeout)?;
        let Some(frame) = frame else { break };
        let frame = frame.map_err(|_| Error::UpstreamInterrupted)?;
        let Ok(data) = frame.into_data() else { continue };
        let length = first.len() + all.len() + data.len();
        if length > client.response_bytes_max {
            return Err(ResponseError::TooLarge.into());
        }
        terms.memory.resize(length, Some(deadline)).await?;
        if first.is_empty() && all.is_empty() {
            first = data;
        } else {
            all.extend_from_slice(&std::mem::take(&mut first));
            all.extend_from_slice(&data);
        }
    }
    let bytes = if all.is_empty() { first } else { all.freeze() };
    terms.memory.reserve_for_parsing(Input::Response, &bytes, Some(deadline)).await?;
    Ok(bytes)
}

/// The maximum time for which an upstream stream is drained after its final event, so that the connection can be
/// reused. It need not allow for network latency, because the remaining bytes directly follow that event.
const LINGER: Duration = Duration::from_secs(1);
