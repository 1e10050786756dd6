//! Relays a stream, forwarding each event as soon as it is complete.
//!
//! The relay runs in the connection's task, without a separate task or channel. When the client disconnects, the relay
//! is dropped, which closes the upstream connection and settles the call.

use super::deadline::Deadline;
use super::{LINGER, MALFORMED_TOOL_CALL, RelayOptions};
use crate::responses::StoredConversation;
use crate::settlement::{Call, CallEnding, InterruptSource};
use bytes::Bytes;
use dialects::chat::{Event, EventAction, Failure, ResponseSummary, StopReason};
use dialects::endpoints::{self, EndpointKind};
use dialects::gemini::reply::Framing;
use dialects::openai::summary;
use dialects::responses::reply::error_event;
use dialects::sse::EventInspector;
use dialects::tokens::INLINE_BYTES_MAX;
use dialects::{Family, Wire, Writer};
use engine::error::{Error, envelope};
use engine::resources::memory::EventScanner;
use engine::screening::{DeferredCompletion, Findings, StreamScreener};
use engine::upstream::Client;
use futures_util::future::BoxFuture;
use http::StatusCode;
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use store::usage::RequestId;
use tokio::time::{Instant, Sleep};

/// The body of a streaming response.
pub(super) struct Relay {
    /// The upstream body, or `None` once the stream has ended.
    upstream: Option<reqwest::Body>,
    /// The chunks that were read before the relay started.
    first_chunks: std::vec::IntoIter<Bytes>,
    /// The stored conversation that the response belongs to.
    conversation: Option<Arc<StoredConversation>>,
    /// Whether the upstream has sent any data.
    has_started: bool,
    /// The request body, if it is small and no output has arrived. A provider's error is compared with it before the
    /// error is stored.
    request: Option<Bytes>,
    /// A future that saves the response to its stored conversation and then yields the stream's final bytes. `None` if
    /// no save is in progress.
    delayed_end: Option<BoxFuture<'static, Bytes>>,
    scanner: EventScanner,
    reader: Reader,
    /// The guardrail filter for the stream.
    screening: Option<Box<StreamScreener>>,
    call: Option<Call>,
    /// Defers settling the call until the external guardrails have returned their results. `None` if no external
    /// guardrail inspects the stream.
    pub(super) completion: Option<DeferredCompletion>,
    id: RequestId,
    http_status: u16,
    idle_max: Duration,
    last_byte: Instant,
    /// The idle time after which the client receives a ping.
    ping_after: Duration,
    /// The time at which data was last sent to the client.
    last_sent: Instant,
    deadline: Deadline,
    timer: Pin<Box<Sleep>>,
}

/// Parses upstream events, and translates them if the client uses another format.
struct Reader {
    summary: ResponseSummary,
    client: Wire,
    family: Family,
    id: RequestId,
    usage_injected: bool,
    /// The event parser, or `None` when OpenAI chat completions pass through unchanged.
    reader: Option<dialects::Reader>,
    /// The endpoint type, if its stream events do not use a chat format, as with images and audio.
    kind: Option<&'static EndpointKind>,
    mode: ForwardMode,
    /// The maximum number of bytes that may be buffered until the response ends.
    buffered_bytes_max: usize,
    events: Vec<Event>,
    /// The output that is ready to be sent to the client.
    out: Vec<u8>,
    /// The reason why the upstream's events are invalid, if they are.
    invalid_reason: Option<&'static str>,
    /// Whether the upstream sent an error event.
    failed: bool,
    /// The first error event that the upstream sent.
    provider_error: Option<Box<Failure>>,
    /// The part of the response that was lost in translation, if any.
    untranslatable_part: Option<&'static str>,
}

/// The way in which upstream events are forwarded.
enum ForwardMode {
    /// Events pass through unchanged.
    Passthrough,
    /// Events become the elements of a JSON array.
    Array(Framing),
    /// Events are translated to another API format.
    Translated(Box<Writer>),
}

impl Reader {
    fn new(terms: RelayOptions, buffered_bytes_max: usize) -> Self {
        let reader = dialects::Reader::new(terms.upstream, &terms.meta.id).with_rewrites(terms.rewrites);
        let form = match terms.client == terms.upstream {
            true if terms.meta.is_array => ForwardMode::Array(Framing::new(true)),
            true => ForwardMode::Passthrough,
            false => ForwardMode::Translated(Box::new(Writer::new(terms.client, terms.meta))),
        };
        Self {
            summary: ResponseSummary::new(terms.meter),
            client: terms.client,
            family: terms.client.family(),
            id: terms.id,
            usage_injected: terms.usage_injected,
            reader: (terms.upstream != Wire::Chat || terms.client != Wire::Chat).then_some(reader),
            kind: terms.kind.filter(|kind| !kind.has_chat_responses()),
            mode: form,
            buffered_bytes_max,
            events: Vec::new(),
            out: Vec::new(),
            invalid_reason: None,
            failed: false,
            provider_error: None,
            untranslatable_part: None,
        }
    }

    /// Writes the closing events or bytes of a completed stream to `out`. Passthrough mode needs none, because the
    /// upstream's own ending is forwarded.
    ///
    /// A stream that lost a part in translation ends with an error. Waiting until here lets the upstream report its
    /// usage, and does not count against the target's health.
    fn end(&mut self) {
        if matches!(self.mode, ForwardMode::Translated(_))
            && let Some(part) = self.reader.as_mut().and_then(dialects::Reader::untranslatable_part)
        {
            self.untranslatable_part = Some(part);
            return self.write_interruption(&Error::UntranslatableResponse(part));
        }
        match &mut self.mode {
            ForwardMode::Passthrough => {}
            ForwardMode::Array(framing) => framing.end(&mut self.out),
            ForwardMode::Translated(writer) => {
                writer.set_completed_at(base::clock::wall_us() / 1_000_000);
                writer.end(&mut self.out);
            }
        }
    }

    fn write(&mut self, event: Event) {
        if event == Event::Stop(StopReason::Malformed) && matches!(self.mode, ForwardMode::Translated(_)) {
            self.invalid_reason = Some(MALFORMED_TOOL_CALL);
            return;
        }
        if let Event::Failed(failure) = &event {
            self.failed = true;
            self.provider_error.get_or_insert_with(|| Box::new(failure.clone()));
            match &mut self.mode {
                ForwardMode::Translated(writer) if self.client == Wire::Responses => {
                    writer.fail(&envelope::with_openai_code(failure, self.id), &mut self.out);
                }
                ForwardMode::Translated(_) => self.write_error(&envelope::failure_text(failure, self.family, self.id)),
                ForwardMode::Passthrough | ForwardMode::Array(_) => {}
            }
            return;
        }
        if let ForwardMode::Translated(writer) = &mut self.mode {
            writer.write_event(event, &mut self.out);
            if writer.buffered_bytes() > self.buffered_bytes_max {
                self.invalid_reason = Some("is too large");
            }
        }
    }

    /// Writes the error that ends a stream, as an event or as the last element of an array.
    fn write_error(&mut self, error: &str) {
        let is_element = match &mut self.mode {
            ForwardMode::Array(framing) => {
                framing.write_element(&mut self.out, error);
                framing.end(&mut self.out);
                true
            }
            ForwardMode::Translated(writer) => writer.end_array(error, &mut self.out),
            ForwardMode::Passthrough => false,
        };
        if !is_element {
            self.out.extend_from_slice(envelope::as_event(error, self.family).as_bytes());
        }
    }

    /// Writes the end of an interrupted stream.
    fn write_interruption(&mut self, error: &Error) {
        if self.client != Wire::Responses {
            return self.write_error(&envelope::error_body_text(error, self.family, self.id));
        }
        let failure = envelope::to_failure(error);
        match &mut self.mode {
            ForwardMode::Translated(writer) => writer.fail(&failure, &mut self.out),
            ForwardMode::Passthrough | ForwardMode::Array(_) => {
                let sequence = self.reader.as_ref().map_or(0, dialects::Reader::next_sequence);
                self.out.extend_from_slice(error_event(&failure, sequence).as_bytes());
            }
        }
    }

    /// Takes the complete response object, as JSON, that was assembled from the stream. Returns `None` if there is no
    /// such object, e.g. because the client's API format has none.
    fn full_response(&mut self) -> Option<String> {
        match &mut self.mode {
            ForwardMode::Translated(writer) => writer.take_response(),
            ForwardMode::Passthrough | ForwardMode::Array(_) => {
                self.reader.as_mut().and_then(dialects::Reader::take_response)
            }
        }
    }

    /// Returns the next bytes to send to the client. In passthrough mode these are the upstream bytes `passed`, and
    /// otherwise they are taken from the buffer of translated output.
    fn client_bytes(&mut self, passed: Bytes) -> Bytes {
        if matches!(self.mode, ForwardMode::Passthrough) { passed } else { Bytes::from(std::mem::take(&mut self.out)) }
    }
}

impl EventInspector for Reader {
    fn inspect(&mut self, data: &[u8]) -> EventAction {
        if self.failed || self.invalid_reason.is_some() {
            return EventAction::Forward;
        }
        // The events of these streams are not parsed in full.
        if (self.kind.is_some() || self.reader.is_none()) && is_error_object(data) {
            let parse = || Box::new(dialects::parse_error(Family::Openai, StatusCode::BAD_GATEWAY.as_u16(), data));
            self.provider_error.get_or_insert_with(parse);
        }
        if let Some(kind) = self.kind {
            return endpoints::read_event(kind, data, &mut self.summary);
        }
        let Some(reader) = &mut self.reader else {
            return summary::read_event(data, self.usage_injected, &mut self.summary);
        };
        let mut events = std::mem::take(&mut self.events);
        let outcome = reader.parse_event(data, &mut events);
        for event in events.drain(..) {
            self.summary.record(&event);
            self.write(event);
        }
        // Reuse the allocation.
        self.events = events;
        if let ForwardMode::Array(framing) = &mut self.mode {
            framing.write_element(&mut self.out, &String::from_utf8_lossy(data));
        }
        if let (Err(cause), false) = (outcome, matches!(self.mode, ForwardMode::Passthrough)) {
            self.invalid_reason = Some(cause);
        }
        EventAction::Forward
    }

    fn is_done(&self) -> bool {
        self.summary.done
    }
}

/// Returns whether the event `data` starts with a field `error` that is an object or a string.
fn is_error_object(data: &[u8]) -> bool {
    data.strip_prefix(b"{\"error\":").is_some_and(|value| matches!(value.trim_ascii_start(), [b'{' | b'"', ..]))
}

impl Relay {
    pub(super) fn new(
        client: &Client,
        call: Call,
        status: StatusCode,
        upstream: reqwest::Body,
        mut terms: RelayOptions,
    ) -> Self {
        let now = Instant::now();
        let screened = |rules| Box::new(StreamScreener::new(rules, terms.client, terms.meta.is_array));
        Self {
            screening: terms.screening.take().map(screened),
            upstream: Some(upstream),
            first_chunks: std::mem::take(&mut terms.first_chunks).into_iter(),
            conversation: terms.conversation.clone(),
            has_started: false,
            request: Some(std::mem::take(&mut terms.request)).filter(|body| body.len() <= INLINE_BYTES_MAX),
            delayed_end: None,
            scanner: EventScanner::new(client.event_bytes_max, terms.memory.sibling()),
            id: terms.id,
            deadline: Deadline::new(terms.deadline, terms.limit_status.clone()),
            call: Some(call),
            completion: None,
            http_status: status.as_u16(),
            idle_max: client.idle_max,
            last_byte: now,
            ping_after: client.ping_after,
            last_sent: now,
            timer: Box::pin(tokio::time::sleep_until(terms.deadline.min(now + client.idle_max.min(client.ping_after)))),
            reader: Reader::new(terms, client.response_bytes_max),
        }
    }

    /// Processes an upstream chunk and returns the bytes to forward, if any.
    fn process_chunk(&mut self, chunk: Bytes) -> Option<Bytes> {
        self.last_byte = Instant::now();
        self.call.iter_mut().for_each(|call| call.detect_preemption(&chunk));
        if let ForwardMode::Translated(writer) = &self.reader.mode {
            self.scanner.retained_bytes = writer.buffered_bytes();
        }
        match self.scanner.push(chunk, &mut self.reader) {
            Err(error) => Some(self.fail(&error.into())),
            Ok(passed) => {
                self.record_progress();
                if let Some(final_bytes) = self.abort_on_error() {
                    return Some(final_bytes);
                }
                if !self.has_started && !self.reader.failed {
                    self.has_started = true;
                    self.call.iter_mut().for_each(Call::mark_first_token);
                }
                let is_done = self.reader.summary.done;
                if is_done {
                    self.reader.end();
                }
                let out = match self.screen_chunk(passed, false) {
                    Ok(out) => out,
                    Err(final_bytes) => return Some(final_bytes),
                };
                if !is_done {
                    return (!out.is_empty()).then_some(out);
                }
                self.settle(None);
                self.drain_upstream();
                self.defer_until_stored(out)
            }
        }
    }

    /// Records the provider's error or the first output for the request log, as soon as either has been read.
    fn record_progress(&mut self) {
        let Some(call) = &mut self.call else { return };
        if let Some(failure) = self.reader.provider_error.take() {
            call.set_provider_error(&failure, self.request.as_ref());
        } else if self.reader.kind.is_some() {
            call.mark_output();
        }
        if !self.reader.summary.output_meter.is_empty() {
            self.request = None;
            call.mark_output();
        }
    }

    /// Applies guardrails to the next part of the stream and returns the bytes to send to the client. If a rule blocks
    /// the stream, settles the call and returns `Err` with the bytes that end the stream.
    fn screen_chunk(&mut self, passed: Bytes, is_last: bool) -> Result<Bytes, Bytes> {
        let out = self.reader.client_bytes(passed);
        let Some(screening) = &mut self.screening else { return Ok(out) };
        let outcome = screening.screen_events(out).and_then(|out| match is_last {
            true => Ok(Bytes::from([&out, screening.finish()?.as_bytes()].concat())),
            false => Ok(out),
        });
        let blocked = match outcome {
            Ok(out) => return Ok(out),
            Err(blocked) => blocked,
        };
        let end = screening.finish_blocked(&blocked, self.reader.summary.output_meter.tokens());
        tracing::warn!(request_id = %self.id, rule = %blocked.rule, "a guardrail stopped a stream");
        self.upstream = None;
        if let Some(findings) = self.call.as_mut().and_then(Call::findings) {
            findings.record_block(&blocked);
        }
        self.settle(Some(InterruptSource::Gateway));
        Err(Bytes::from(end))
    }

    /// Ends a translated or JSON-array stream if the upstream sent an error or an unreadable event. Returns the final
    /// bytes for the client, or `None` if the stream continues.
    fn abort_on_error(&mut self) -> Option<Bytes> {
        if matches!(self.reader.mode, ForwardMode::Passthrough) {
            return None;
        }
        if let Some(cause) = self.reader.invalid_reason {
            return Some(self.fail(&Error::UpstreamBroken(cause)));
        }
        if self.reader.failed {
            self.upstream = None;
            self.settle(Some(InterruptSource::Upstream));
            if let ForwardMode::Array(framing) = &mut self.reader.mode {
                framing.end(&mut self.reader.out);
            }
            return Some(self.reader.client_bytes(Bytes::new()));
        }
        None
    }

    /// Finishes the stream after the upstream has closed it, and settles the call. Returns any final bytes that can be
    /// sent to the client immediately.
    fn close(&mut self) -> Option<Bytes> {
        self.upstream = None;
        let rest = match self.scanner.finish(&mut self.reader) {
            Ok(rest) => rest,
            Err(error) => return Some(self.fail(&error.into())),
        };
        self.record_progress();
        if let Some(final_bytes) = self.abort_on_error() {
            return Some(final_bytes);
        }
        if !self.reader.summary.done && !self.reader.summary.finished {
            return Some(self.fail(&Error::UpstreamInterrupted));
        }
        if !self.reader.summary.done {
            self.reader.end();
        }
        let rest = match self.screen_chunk(rest, true) {
            Ok(rest) => rest,
            Err(final_bytes) => return Some(final_bytes),
        };
        self.settle(None);
        self.defer_until_stored(rest)
    }

    /// Withholds `last`, the stream's final bytes, until the response has been saved to its stored conversation. If the
    /// response does not need to be saved, returns `last` immediately.
    fn defer_until_stored(&mut self, last: Bytes) -> Option<Bytes> {
        let whole = self
            .conversation
            .take()
            .filter(|conversation| conversation.should_store())
            .and_then(|conversation| Some((conversation, self.full_response()?)));
        if let Some((conversation, whole)) = whole {
            let rules = self.screening.as_ref().and_then(|screening| screening.external_rules());
            self.delayed_end = Some(Box::pin(async move {
                let Some(rules) = rules else { return conversation.store_response(whole.into(), last).await };
                // A response that an external guardrail blocks is not stored.
                match rules.screen(&whole, &mut Findings::default()).await {
                    Ok(screened) => conversation.store_response(screened.unwrap_or(whole).into(), last).await,
                    Err(_) => last,
                }
            }));
            return None;
        }
        (!last.is_empty()).then_some(last)
    }

    /// Takes the complete response object, as JSON, with guardrails applied so that it matches what the client
    /// received. Returns `None` if no such object is available.
    fn full_response(&mut self) -> Option<String> {
        let whole = self.reader.full_response()?;
        let Some(screening) = &self.screening else { return Some(whole) };
        screening.screen_assembled(&whole).map(|screened| screened.unwrap_or(whole))
    }

    /// Settles the usage of an interrupted stream, and ends the client's stream with an error.
    fn fail(&mut self, error: &Error) -> Bytes {
        tracing::warn!(request_id = %self.id, %error, "a stream was interrupted");
        self.upstream = None;
        // Flush buffered text first, unless a rule blocks it.
        let rest = self.screening.as_mut().and_then(|screening| screening.finish().ok()).unwrap_or_default();
        self.reader.out.extend_from_slice(rest.as_bytes());
        self.call.iter_mut().for_each(|call| call.set_error(error));
        self.settle(Some(InterruptSource::from_error(error)));
        self.reader.write_interruption(error);
        Bytes::from(std::mem::take(&mut self.reader.out))
    }

    fn settle(&mut self, cut: Option<InterruptSource>) {
        let Some(mut call) = self.call.take() else { return };
        if let (Some(screening), Some(findings)) = (&mut self.screening, call.findings()) {
            findings.response.extend(std::mem::take(&mut screening.findings));
        }
        if let Some(part) = self.reader.untranslatable_part {
            call.set_error(&Error::UntranslatableResponse(part));
        }
        call.compare_token_counts(&self.reader.summary);
        let usage = call.usage(&mut self.reader.summary);
        let http_status = self.http_status;
        let ending = match cut {
            None => CallEnding::Completed { http_status, usage },
            Some(by) => CallEnding::Interrupted { http_status, usage, by },
        };
        let Some(completion) = &self.completion else { return call.end(ending) };
        completion.register(move |external| {
            if let Some(findings) = call.findings() {
                findings.external = external;
            }
            call.end(ending);
        });
    }

    /// Drains the upstream after the end marker so that the connection can be reused. The remaining bytes have almost
    /// always arrived already.
    fn drain_upstream(&mut self) {
        let Some(mut upstream) = self.upstream.take() else { return };
        let mut cx = Context::from_waker(std::task::Waker::noop());
        loop {
            match Pin::new(&mut upstream).poll_frame(&mut cx) {
                Poll::Ready(Some(Ok(_))) => {}
                Poll::Ready(Some(Err(_)) | None) => return,
                Poll::Pending => break,
            }
        }
        tokio::spawn(async move {
            let rest = async { while let Some(Ok(_)) = upstream.frame().await {} };
            // After the timeout, the connection is closed instead of reused.
            let _ = tokio::time::timeout(LINGER, rest).await;
        });
    }

    /// Returns the bytes to send while the upstream is idle: a ping, or an error after a timeout.
    fn poll_idle(&mut self, cx: &mut Context<'_>) -> Option<Bytes> {
        while self.timer.as_mut().poll(cx).is_ready() {
            let now = Instant::now();
            let is_over = self.deadline.has_expired(now);
            let until = self.deadline.expires_at().min(self.last_byte + self.idle_max);
            if is_over || now >= until {
                return Some(self.fail(&Error::UpstreamTimeout));
            }
            let is_due = now >= self.last_sent + self.ping_after;
            if is_due {
                self.last_sent = now;
            }
            self.timer.as_mut().reset(until.min(self.last_sent + self.ping_after));
            if is_due {
                return Some(Bytes::from_static(self.reader.family.vendor().ping.as_bytes()));
            }
        }
        None
    }
}

impl Body for Relay {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let this = &mut *self;
        while let Some(upstream) = &mut this.upstream {
            if let Some(chunk) = this.first_chunks.next() {
                if let Some(out) = this.process_chunk(chunk) {
                    return Poll::Ready(Some(Ok(Frame::data(this.scanner.finish_chunk(out)))));
                }
                continue;
            }
            let out = match Pin::new(upstream).poll_frame(cx) {
                Poll::Ready(Some(Ok(frame))) => frame.into_data().ok().and_then(|chunk| this.process_chunk(chunk)),
                Poll::Ready(Some(Err(_))) => Some(this.fail(&Error::UpstreamInterrupted)),
                Poll::Ready(None) => this.close(),
                Poll::Pending => match this.poll_idle(cx) {
                    Some(sign) => return Poll::Ready(Some(Ok(Frame::data(sign)))),
                    None => return Poll::Pending,
                },
            };
            if let Some(out) = out {
                this.last_sent = this.last_byte;
                return Poll::Ready(Some(Ok(Frame::data(this.scanner.finish_chunk(out)))));
            }
        }
        let Some(saving) = &mut this.delayed_end else { return Poll::Ready(None) };
        let last = std::task::ready!(saving.as_mut().poll(cx));
        this.delayed_end = None;
        Poll::Ready((!last.is_empty()).then(|| Ok(Frame::data(last))))
    }

    fn is_end_stream(&self) -> bool {
        self.upstream.is_none() && self.delayed_end.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.settle(Some(InterruptSource::Client));
    }
}
