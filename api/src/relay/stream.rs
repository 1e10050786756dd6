//! Relays a stream, forwarding each event as soon as it is complete.
//!
//! The relay runs in the connection's task, without a separate task or channel. Dropping it closes the upstream
//! connection and settles the call.

use super::deadline::Deadline;
use super::event_reader::{ForwardMode, Reader};
use super::{LINGER, MALFORMED_TOOL_CALL, RelayOptions};
use crate::responses::StoredConversation;
use crate::settlement::{Call, CallEnding, InterruptSource};
use bytes::Bytes;
use dialects::FailureClass;
use dialects::tokens::INLINE_BYTES_MAX;
use engine::error::Error;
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

/// The time for which a client may leave a chunk unread before it counts as delaying the response.
const CLIENT_DELAY_MAX: Duration = Duration::from_millis(100);

/// The error for a stream that is ended because it has run past its output limit.
const OVERRUN: Error = Error::UpstreamBroken("exceeds the output token limit");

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
    pub(super) delayed_end: Option<BoxFuture<'static, Bytes>>,
    scanner: EventScanner,
    pub(super) reader: Reader,
    /// The size of the counted output after the previous chunk.
    pub(super) output_size: u64,
    /// Whether the client has been given a chunk and has not asked for the next.
    waits_for_client: bool,
    /// Why the gateway has ended the client's stream while the upstream is still open.
    pub(super) stop: Option<Stop>,
    /// The guardrail filter for the stream.
    screening: Option<Box<StreamScreener>>,
    pub(super) call: Option<Call>,
    /// Defers settling the call until the external guardrails have returned their results. `None` if no external
    /// guardrail inspects the stream.
    pub(super) completion: Option<DeferredCompletion>,
    id: RequestId,
    http_status: u16,
    idle_max: Duration,
    pub(super) last_byte: Instant,
    /// The idle time after which the client receives a ping.
    ping_after: Duration,
    /// The time at which data was last sent to the client.
    last_sent: Instant,
    deadline: Deadline,
    timer: Pin<Box<Sleep>>,
}

/// A reason for which the gateway ends a stream whose upstream works.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    Guardrail,
    OutputLimit,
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
        let labels = call.new_labels();
        let screened = |rules| Box::new(StreamScreener::new(rules, terms.client, terms.meta.is_array));
        Self {
            screening: terms.screening.take().map(screened),
            upstream: Some(upstream),
            first_chunks: std::mem::take(&mut terms.first_chunks).into_iter(),
            conversation: terms.conversation.clone(),
            has_started: false,
            output_size: 0,
            waits_for_client: false,
            stop: None,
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
            reader: Reader::new(terms, labels, client.response_bytes_max),
        }
    }

    /// Processes an upstream chunk and returns the bytes to forward, if any.
    fn process_chunk(&mut self, chunk: Bytes) -> Option<Bytes> {
        self.last_byte = Instant::now();
        self.call.iter_mut().for_each(|call| call.observe_purchase(&chunk, true));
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
                if self.reader.has_ended_empty() {
                    return Some(self.fail(&Error::UpstreamInterrupted));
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
                if !is_done && self.call.as_ref().is_some_and(|call| call.has_overrun(&mut self.reader.summary)) {
                    return self.end_at_limit(&out);
                }
                if !is_done {
                    return (!out.is_empty()).then_some(out);
                }
                self.settle(None);
                self.drain_upstream();
                self.defer_until_stored(out)
            }
        }
    }

    /// Ends the client's stream after `out`, because the upstream has ignored the output limit.
    fn end_at_limit(&mut self, out: &Bytes) -> Option<Bytes> {
        let call = self.call.as_mut()?;
        call.set_error(&OVERRUN);
        self.stop = Some(Stop::OutputLimit);
        let usage = call.usage(&mut self.reader.summary);
        let Some(ending) = self.reader.end_at_limit(call.choices(), &usage) else {
            return Some([out, &self.interruption(&OVERRUN)[..]].concat().into());
        };
        match self.screen(ending, true) {
            Ok(ending) => self.defer_until_stored([&out[..], &ending].concat().into()),
            Err(final_bytes) => Some([&out[..], &final_bytes].concat().into()),
        }
    }

    /// Records the provider's error and the timing of the output, as soon as they have been read.
    fn record_progress(&mut self) {
        let Some(call) = &mut self.call else { return };
        if let Some(failure) = self.reader.take_failure() {
            call.set_provider_error(&failure, self.request.as_ref());
        } else if self.reader.kind.is_some() {
            call.mark_output();
        }
        let seen = &self.reader.summary;
        if std::mem::replace(&mut self.output_size, seen.output_meter.size()) != self.output_size {
            self.request = None;
            call.mark_output();
            call.progress.record_output(self.last_byte, seen.is_reasoning);
        }
        // With several choices, a finish reason ends only one of them.
        call.progress.is_finished = seen.done || seen.finished && call.choices() <= 1;
    }

    /// Applies guardrails to the next part of the stream and returns the bytes to send to the client. If a rule blocks
    /// the stream, returns `Err` with the bytes that end the stream.
    fn screen_chunk(&mut self, passed: Bytes, is_last: bool) -> Result<Bytes, Bytes> {
        let out = self.reader.client_bytes(passed);
        self.screen(out, is_last)
    }

    fn screen(&mut self, out: Bytes, is_last: bool) -> Result<Bytes, Bytes> {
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
        self.stop.get_or_insert(Stop::Guardrail);
        if let Some(findings) = self.call.as_mut().and_then(Call::findings) {
            findings.record_block(&blocked);
        }
        Err(Bytes::from(end))
    }

    /// Ends a translated or JSON-array stream if the upstream sent an error or an unreadable event. Returns the final
    /// bytes for the client, or `None` if the stream continues.
    fn abort_on_error(&mut self) -> Option<Bytes> {
        if matches!(self.reader.mode, ForwardMode::Passthrough) {
            return None;
        }
        if let Some(cause) = self.reader.invalid_reason {
            if cause == MALFORMED_TOOL_CALL {
                self.call.iter_mut().for_each(|call| call.set_failure_class(FailureClass::Generation));
            }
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
        if !self.reader.summary.done && !self.reader.summary.finished || self.reader.has_ended_empty() {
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
        self.call.iter_mut().for_each(|call| call.set_error(error));
        let final_bytes = self.interruption(error);
        self.settle(Some(InterruptSource::from_error(error)));
        final_bytes
    }

    /// Returns the bytes that end the client's stream with `error`.
    fn interruption(&mut self, error: &Error) -> Bytes {
        // Flush buffered text first, unless a rule blocks it.
        let rest = self.screening.as_mut().and_then(|screening| screening.finish().ok()).unwrap_or_default();
        self.reader.out.extend_from_slice(rest.as_bytes());
        self.reader.write_interruption(error);
        Bytes::from(std::mem::take(&mut self.reader.out))
    }

    /// Returns whether output can wait for later chunks. The end of a stream and audio cannot. Guardrails withhold text
    /// themselves, so any of their chunks could contain the first token.
    pub(super) fn can_delay_output(&self) -> bool {
        let is_running = self.call.as_ref().is_some_and(|call| !call.progress.is_finished);
        is_running
            && self.stop.is_none()
            && !self.reader.failed
            && self.reader.kind.is_none()
            && self.screening.is_none()
    }

    /// Drops everything that serves only the client, so that the rest of the stream is just counted. Returns whether
    /// the upstream has more to send.
    pub(super) fn detach_client(&mut self) -> bool {
        self.collect_findings();
        (self.screening, self.conversation, self.delayed_end, self.stop) = (None, None, None, None);
        self.waits_for_client = false;
        self.reader.count_only();
        self.upstream.is_some() && !self.reader.summary.done
    }

    fn collect_findings(&mut self) {
        if let (Some(screening), Some(findings)) = (&mut self.screening, self.call.as_mut().and_then(Call::findings)) {
            findings.response.extend(std::mem::take(&mut screening.findings));
        }
    }

    pub(super) fn settle(&mut self, cut: Option<InterruptSource>) {
        self.collect_findings();
        let Some(mut call) = self.call.take() else { return };
        if let Some(part) = self.reader.untranslatable_part {
            call.set_error(&Error::UntranslatableResponse(part));
        }
        call.record_labels(&mut self.reader.summary);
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
        if std::mem::take(&mut this.waits_for_client) && this.last_byte.elapsed() > CLIENT_DELAY_MAX {
            this.call.iter_mut().for_each(|call| call.progress.is_delayed = true);
        }
        while let Some(upstream) = this.upstream.as_mut().filter(|_| this.stop.is_none()) {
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
                (this.last_sent, this.waits_for_client) = (this.last_byte, true);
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
        let by = self.call.as_ref().and_then(|call| call.abandoned_by);
        self.settle(Some(by.unwrap_or(InterruptSource::Client)));
    }
}
