//! Relays an upstream response to the client, either event by event or buffered, and settles the call before the last
//! byte.

mod cached;
mod deadline;
mod endpoints;
mod first_event;
mod held_call;
mod stream;

use crate::response_headers::BUFFERING;
use crate::responses::StoredConversation;
use crate::settlement::{Call, EndedBy, Ending};
use axum::body::Body;
use bytes::{Bytes, BytesMut};
pub(crate) use cached::{CacheStep, Keeper};
use dialects::chat::{Answer as WholeAnswer, AnswerSummary, Event, Stop, Usage};
use dialects::endpoints::{Gives, Kind};
use dialects::openai::summary;
use dialects::tokens::Meter;
use dialects::{Meta, Reader, Turned, Wire, embed, json};
pub(crate) use endpoints::is_sound;
use engine::envelope;
use engine::error::Error;
use engine::limit_status::Board;
use engine::off_reactor::pass_off_reactor;
use engine::screening::{AnswerRules, Findings, LateEnd, OutsideStream, Unscreened};
use engine::upstream::{Answer, Client, OfCloud, passed_back};
pub(crate) use first_event::listen;
pub(crate) use held_call::{HeldCall, Line, OnLine};
use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use http::{Response, StatusCode};
use http_body_util::BodyExt;
use simdutf8::basic::from_utf8;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The request details that the relay needs.
pub(crate) struct Terms {
    pub(crate) id: store::usage::RequestId,
    /// The client's API format.
    pub(crate) client: Wire,
    /// The upstream's API format.
    pub(crate) upstream: Wire,
    /// The parts of the request that were expressed differently for the upstream.
    pub(crate) turned: Turned,
    /// The metadata that a translated response contains in addition to the model's output.
    pub(crate) meta: Meta,
    /// The stored conversation that the response belongs to.
    pub(crate) conversation: Option<Arc<StoredConversation>>,
    /// Whether embeddings are encoded as base64.
    pub(crate) is_base64: bool,
    /// Whether only the gateway requested usage, in which case it is hidden from the client.
    pub(crate) usage_injected: bool,
    /// The token counter that is used if the upstream reports no usage.
    pub(crate) meter: Meter,
    /// The time by which the call must complete.
    pub(crate) deadline: Instant,
    /// The source of deadline extensions for a stream, or `None` if the deadline is fixed.
    pub(crate) lasts: Option<Arc<dyn Board>>,
    /// The response chunks that have already been read.
    pub(crate) first: Vec<Bytes>,
    /// The firewall rules for the response.
    pub(crate) screening: Option<Arc<AnswerRules>>,
    /// The endpoint type, unless it is chat or embeddings.
    pub(crate) kind: Option<&'static Kind>,
    /// The response cache's action for the request.
    pub(crate) cache: Option<Box<CacheStep>>,
    /// The WebSocket details, if the response arrives on a WebSocket.
    pub(crate) on_line: Option<Box<OnLine>>,
}

/// Returns whether a response is a successful event stream.
pub(crate) fn is_stream(reply: &Answer) -> bool {
    reply.status().is_success() && is(reply.headers(), b"text/event-stream")
}

/// Returns whether the headers describe an event stream.
pub(crate) fn is_stream_of(headers: &HeaderMap) -> bool {
    is(headers, b"text/event-stream")
}

/// Relays a response whose headers have arrived.
///
/// # Errors
/// Returns an error if a non-streaming response is truncated, too large or invalid.
pub(crate) async fn relay(
    client: &Client,
    mut call: Call,
    reply: Answer,
    mut terms: Box<Terms>,
) -> Result<Response<Body>, Error> {
    if !reply.status().is_success() {
        return Box::pin(refusal(client, call, reply, terms)).await.map(|response| response.map(Body::from));
    }
    if let Some(on) = terms.on_line.take() {
        return Ok(HeldCall::reply(call, *on, &reply, *terms));
    }
    let keeper = match terms.cache.take().map(|step| *step) {
        Some(CacheStep::Hit { stored, usage, .. }) => return Ok(cached::give(call, stored, *usage)),
        Some(CacheStep::Miss(keeper)) => Some((keeper, terms.client, call.tell_use())),
        None => None,
    };
    let (head, body) = reply.into_parts();
    let is_translated = terms.client != terms.upstream || terms.meta.is_array;
    let is_stream = is(&head.headers, b"text/event-stream");
    let mut response = if is_stream {
        // Image and audio events contain no text to screen.
        terms.screening.take_if(|_| terms.kind.is_some_and(|kind| kind.gives != Gives::Text));
        let outside = terms.screening.clone().filter(|rules| rules.outside.is_some());
        let wire = terms.client;
        let id = terms.id;
        let counts = call.findings().map(|findings| findings.counts());
        let content_type = if terms.meta.is_array { "application/json" } else { "text/event-stream; charset=utf-8" };
        let is_array = terms.meta.is_array;
        // External guardrails inspect events, so the array is built from their output.
        terms.meta.is_array &= outside.is_none();
        let mut relay = stream::Relay::new(client, call, head.status, body, *terms);
        let body = if let (Some(rules), Some(counts)) = (outside, counts) {
            let late_end = LateEnd::default();
            relay.late_end = Some(late_end.clone());
            Body::new(OutsideStream::new(Body::new(relay), rules, (counts, late_end), (wire, is_array), id))
        } else {
            Body::new(relay)
        };
        let mut response = Response::new(body);
        if is_translated {
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        }
        response
    } else if is_sound(&terms, &head.headers) {
        Response::new(endpoints::sound(client, call, head.status, body, &terms))
    } else if let Some(kind) = terms.kind.filter(|kind| !kind.is_like_chat()) {
        Response::new(Box::pin(endpoints::whole(client, (call, kind), head.status, body, &terms)).await?)
    } else {
        whole(client, call, head.status, body, terms).await?
    };
    *response.status_mut() = head.status;
    let rewritten = response.headers_mut().remove(CONTENT_TYPE);
    *response.headers_mut() = passed_back(&head.headers, is_translated);
    if let Some(content_type) = rewritten {
        response.headers_mut().insert(CONTENT_TYPE, content_type);
    }
    if is_stream {
        response.headers_mut().insert(BUFFERING, HeaderValue::from_static("no"));
    }
    Ok(match keeper {
        Some((keeper, wire, used)) => keeper.copy(response, wire, used),
        None => response,
    })
}

fn is(headers: &HeaderMap, media_type: &[u8]) -> bool {
    let value = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    value.is_some_and(|value| {
        value.len() >= media_type.len() && value[..media_type.len()].eq_ignore_ascii_case(media_type)
    })
}

async fn whole(
    client: &Client,
    mut call: Call,
    status: StatusCode,
    body: reqwest::Body,
    terms: Box<Terms>,
) -> Result<Response<Body>, Error> {
    let bytes = match collect(client, body, terms.deadline, client.first_byte_max).await {
        Ok(bytes) => bytes,
        Err(error) => {
            call.end(Ending::Unknown { by: EndedBy::of(&error) });
            return Err(error);
        }
    };
    let mut seen = AnswerSummary::new(terms.meter);
    let wire = terms.upstream;
    let seed = &terms.meta.id;
    let reader = Reader::new(wire, seed).turning(terms.turned);
    let events = match read(wire, reader, terms.client == wire, &bytes, &mut seen) {
        Ok(events) if terms.client == wire || !events.contains(&Event::Stop(Stop::Malformed)) => events,
        Ok(_) => {
            let usage = call.usage(&mut seen);
            call.end(Ending::Cut { http_status: status.as_u16(), usage, by: EndedBy::Upstream });
            return Err(Error::UpstreamBroken(NO_CALL));
        }
        Err(cause) => {
            call.end(Ending::Unknown { by: EndedBy::Upstream });
            return Err(Error::UpstreamBroken(cause));
        }
    };
    call.compare(&seen);
    let usage = call.usage(&mut seen);
    let written = if terms.client == wire {
        Ok(bytes)
    } else if wire.is_embedding() {
        embed::answer(terms.client, wire, &bytes, &terms.meta.model, &usage, terms.is_base64).map(Bytes::from)
    } else {
        let answer = WholeAnswer { usage: Some(usage.clone()), ..WholeAnswer::of(events) };
        Ok(Bytes::from(dialects::write_answer(terms.client, &answer, &terms.meta)))
    };
    let screening = terms.screening.filter(|_| !wire.is_embedding());
    let written = match (written, screening) {
        (Ok(written), Some(rules)) => match Box::pin(screened(&rules, written, &mut call)).await {
            Ok(written) => Ok(written),
            Err(blocked) => {
                call.end(Ending::Cut { http_status: status.as_u16(), usage, by: EndedBy::Upstream });
                return Err(blocked);
            }
        },
        (written, _) => written,
    };
    call.end(Ending::Answered { http_status: status.as_u16(), usage });
    let mut written = written.map_err(Error::UpstreamBroken)?;
    if let Some(conversation) = terms.conversation {
        written = Box::pin(conversation.keep(written.clone(), written)).await;
    }
    let mut response = Response::new(Body::from(written));
    if terms.client != wire {
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    }
    Ok(response)
}

/// Applies the firewall to a response.
async fn screened(rules: &AnswerRules, answer: Bytes, call: &mut Call) -> Result<Bytes, Error> {
    let Ok(text) = from_utf8(&answer) else { return Ok(answer) };
    let mut findings = Findings::default();
    let outcome = rules.screen(text, &mut findings).await;
    if let Some(of_call) = call.findings() {
        of_call.answer.extend(findings);
        if let Err(Unscreened::Blocked(blocked)) = &outcome {
            of_call.blocked(blocked);
        }
    }
    Ok(outcome?.map_or_else(|| answer.clone(), Bytes::from))
}

/// Parses a non-streaming response for its usage, and returns its events for translation.
fn read(
    wire: Wire,
    mut reader: Reader,
    is_passed: bool,
    body: &[u8],
    seen: &mut AnswerSummary,
) -> Result<Vec<Event>, &'static str> {
    if wire.is_embedding() {
        seen.usage = embed::usage(body);
        return if json::is_object(body) { Ok(Vec::new()) } else { Err("is not a JSON object") };
    }
    if is_passed && wire == Wire::Chat {
        return if summary::read(body, seen) { Ok(Vec::new()) } else { Err("is not a JSON object") };
    }
    let mut events = Vec::new();
    let outcome = reader.answer(body, &mut events);
    events.iter().for_each(|event| seen.note(event));
    match outcome {
        // A response that passes through unchanged is left for the client to parse.
        Err("cannot be read") if is_passed && json::is_object(body) => Ok(Vec::new()),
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
pub(crate) async fn refusal(
    client: &Client,
    call: Call,
    reply: Answer,
    terms: Box<Terms>,
) -> Result<Response<Bytes>, Error> {
    let (head, body) = reply.into_parts();
    let status = head.status;
    let bytes = collect(client, body, terms.deadline, client.idle_max).await;
    let http_status = status.as_u16();
    let ending = match &bytes {
        Ok(_) if terms.kind.is_some_and(|kind| !kind.is_like_chat()) => {
            Ending::Answered { http_status, usage: Usage::default() }
        }
        Ok(bytes) => Ending::Answered { http_status, usage: named_usage(bytes, &call, terms.meter) },
        Err(error) => Ending::Cut { http_status, usage: Usage::default(), by: EndedBy::of(error) },
    };
    call.end(ending);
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
    let failure = dialects::failure(terms.upstream.family(), http_status, &bytes);
    let is_foreign =
        head.extensions.get::<OfCloud>().is_some() && !dialects::error_body::is_in_envelope(family, &bytes);
    if is_json && !is_foreign && dialects::error_body::is_understood(&failure, terms.upstream, terms.client) {
        let mut response = Response::new(bytes);
        *response.status_mut() = status;
        *response.headers_mut() = passed_back(&head.headers, false);
        return Ok(response);
    }
    let mut response = envelope::respond_failure(&failure, family, terms.id);
    let theirs = std::mem::replace(response.headers_mut(), passed_back(&head.headers, true));
    for (name, value) in &theirs {
        response.headers_mut().entry(name).or_insert_with(|| value.clone());
    }
    Ok(response)
}

/// Returns the usage that an upstream error reports. Providers normally bill and report nothing for an error, so
/// reported usage means that the model ran.
fn named_usage(bytes: &[u8], call: &Call, meter: Meter) -> Usage {
    let mut seen = AnswerSummary::new(meter);
    let is_read = summary::read(bytes, &mut seen);
    if is_read && seen.usage.is_some() { call.usage(&mut seen) } else { Usage::default() }
}

/// The error for a response that contains a malformed tool call. Only Gemini has a finish reason for this. Other
/// clients retry after an error and treat anything else as a normal end.
const NO_CALL: &str = "contains a malformed tool call";

/// Reads a complete body within the size and time limits. A body that arrives in one chunk is not copied.
pub(crate) async fn collect(
    client: &Client,
    mut body: reqwest::Body,
    deadline: Instant,
    first_byte_max: Duration,
) -> Result<Bytes, Error> {
    let mut first = Bytes::new();
    let mut all = BytesMut::new();
    loop {
        let is_silent = first.is_empty() && all.is_empty();
        let silence_max = if is_silent { first_byte_max.max(client.idle_max) } else { client.idle_max };
        let until = deadline.min(Instant::now() + silence_max);
        let frame = tokio::time::timeout_at(until, body.frame()).await.map_err(|_| Error::UpstreamTimeout)?;
        let Some(frame) = frame else { break };
        let frame = frame.map_err(|_| Error::UpstreamCut)?;
        let Ok(data) = frame.into_data() else { continue };
        if first.len() + all.len() + data.len() > client.answer_bytes_max {
            return Err(Error::UpstreamBroken("is too large"));
        }
        if first.is_empty() && all.is_empty() {
            first = data;
        } else {
            all.extend_from_slice(&std::mem::take(&mut first));
            all.extend_from_slice(&data);
        }
    }
    let bytes = if all.is_empty() { first } else { all.freeze() };
    match pass_off_reactor(&bytes, dialects::shape::is_acceptable_response).await? {
        true => Ok(bytes),
        false => Err(Error::UpstreamBroken("has too many JSON values")),
    }
}

/// The time for which the rest of an upstream stream is read after its end marker, so that the connection can be reused. Distance does not
/// matter, because the remaining bytes travel directly behind the marker.
const LINGER: Duration = Duration::from_secs(1);
