//! Relays a stream: each event goes on as soon as it is whole. Runs inside the connection's task, without one of its
//! own and without a channel; dropping it (the client is gone) drops the upstream's connection and settles.

use super::deadline::Deadline;
use super::{LINGER, NO_CALL, Terms};
use crate::responses::StoredConversation;
use crate::settlement::{Call, EndedBy, Ending};
use bytes::Bytes;
use dialects::chat::{AnswerSummary, Event, Keep, Stop};
use dialects::gemini::reply::Framing;
use dialects::kinds::{self, Kind};
use dialects::openai::answer;
use dialects::responses::reply::error_event;
use dialects::sse::{Judge, Scanner};
use dialects::{Family, Wire, Writer};
use engine::envelope;
use engine::error::Error;
use engine::screening::{AnswerStream, Findings, LateEnd};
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

/// The body of a streamed reply.
pub(super) struct Relay {
    /// Gone once the stream has ended.
    upstream: Option<reqwest::Body>,
    /// What was read of it already.
    first: std::vec::IntoIter<Bytes>,
    /// The conversation that the answer is a part of.
    conversation: Option<Arc<StoredConversation>>,
    /// Whether the upstream has said anything yet.
    has_begun: bool,
    /// The last bytes, which wait until the answer is kept.
    held: Option<BoxFuture<'static, Bytes>>,
    scanner: Scanner,
    reader: Reader,
    /// What the firewall does with it.
    screening: Option<Box<AnswerStream>>,
    call: Option<Call>,
    /// Ends the call where filters outside look at what is relayed.
    pub(super) late_end: Option<LateEnd>,
    id: RequestId,
    http_status: u16,
    idle_max: Duration,
    last_byte: Instant,
    /// After so much silence the client gets a ping.
    ping_after: Duration,
    /// When the client last got anything.
    last_sent: Instant,
    deadline: Deadline,
    alarm: Pin<Box<Sleep>>,
}

/// Reads the upstream's events as they pass, and writes the client's where those are others.
struct Reader {
    seen: AnswerSummary,
    client: Wire,
    family: Family,
    id: RequestId,
    usage_injected: bool,
    /// None where OpenAI's chat completions only pass.
    reader: Option<dialects::Reader>,
    /// Its kind, where that has events of its own.
    kind: Option<&'static Kind>,
    form: Form,
    /// What of an answer may be held until its end.
    held_bytes_max: usize,
    events: Vec<Event>,
    /// What was written for the client since it was last taken.
    out: Vec<u8>,
    /// What is wrong with the upstream's events.
    broken: Option<&'static str>,
    /// The upstream sent an error of its own.
    failed: bool,
}

/// What becomes of the upstream's events.
enum Form {
    /// They pass.
    Same,
    /// They pass as the elements of an array.
    Array(Framing),
    /// They are written anew.
    Other(Box<Writer>),
}

impl Reader {
    fn new(terms: Terms, held_bytes_max: usize) -> Self {
        let reader = dialects::Reader::new(terms.upstream, &terms.meta.id).turning(terms.turned);
        let form = match terms.client == terms.upstream {
            true if terms.meta.is_array => Form::Array(Framing::new(true)),
            true => Form::Same,
            false => Form::Other(Box::new(Writer::new(terms.client, terms.meta))),
        };
        Self {
            seen: AnswerSummary::new(terms.meter),
            client: terms.client,
            family: terms.client.family(),
            id: terms.id,
            usage_injected: terms.usage_injected,
            reader: (terms.upstream != Wire::Chat || terms.client != Wire::Chat).then_some(reader),
            kind: terms.kind.filter(|kind| !kind.is_like_chat()),
            form,
            held_bytes_max,
            events: Vec::new(),
            out: Vec::new(),
            broken: None,
            failed: false,
        }
    }

    /// Writes the end of a stream that came to it.
    fn end(&mut self) {
        match &mut self.form {
            Form::Same => {}
            Form::Array(framing) => framing.end(&mut self.out),
            Form::Other(writer) => writer.end(&mut self.out),
        }
    }

    fn write(&mut self, event: Event) {
        if event == Event::Stop(Stop::Malformed) && matches!(self.form, Form::Other(_)) {
            self.broken = Some(NO_CALL);
            return;
        }
        if let Event::Failed(failure) = &event {
            self.failed = true;
            match &mut self.form {
                Form::Other(writer) if self.client == Wire::Responses => {
                    writer.fail(&envelope::in_openai_words(failure, self.id), &mut self.out);
                }
                Form::Other(_) => self.put_error(&envelope::failure_text(failure, self.family, self.id)),
                Form::Same | Form::Array(_) => {}
            }
            return;
        }
        if let Form::Other(writer) = &mut self.form {
            writer.event(event, &mut self.out);
            if writer.held_bytes() > self.held_bytes_max {
                self.broken = Some("is too large");
            }
        }
    }

    /// Writes the error that a stream ends with: an event, or the last element of an array.
    fn put_error(&mut self, error: &str) {
        let is_element = match &mut self.form {
            Form::Array(framing) => {
                framing.put(&mut self.out, error);
                framing.end(&mut self.out);
                true
            }
            Form::Other(writer) => writer.end_array(error, &mut self.out),
            Form::Same => false,
        };
        if !is_element {
            self.out.extend_from_slice(envelope::as_event(error, self.family).as_bytes());
        }
    }

    /// Writes the end of a stream that broke.
    fn break_off(&mut self, error: &Error) {
        if self.client != Wire::Responses {
            return self.put_error(&envelope::text(error, self.family, self.id));
        }
        let failure = envelope::failure(error);
        match &mut self.form {
            Form::Other(writer) => writer.fail(&failure, &mut self.out),
            Form::Same | Form::Array(_) => {
                let sequence = self.reader.as_ref().map_or(0, dialects::Reader::next_sequence);
                self.out.extend_from_slice(error_event(&failure, sequence).as_bytes());
            }
        }
    }

    /// The whole response, where the client's dialect has such a thing.
    fn whole(&mut self) -> Option<String> {
        match &mut self.form {
            Form::Other(writer) => writer.whole(),
            Form::Same | Form::Array(_) => self.reader.as_mut().and_then(dialects::Reader::whole),
        }
    }

    /// What goes on to the client: the scanned bytes, or what was written instead of them.
    fn goes_on(&mut self, passed: Bytes) -> Bytes {
        if matches!(self.form, Form::Same) { passed } else { Bytes::from(std::mem::take(&mut self.out)) }
    }
}

impl Judge for Reader {
    fn judge(&mut self, data: &[u8]) -> Keep {
        if self.failed || self.broken.is_some() {
            return Keep::All;
        }
        if let Some(kind) = self.kind {
            return kinds::read_event(kind, data, &mut self.seen);
        }
        let Some(reader) = &mut self.reader else {
            return answer::read_event(data, self.usage_injected, &mut self.seen);
        };
        let mut events = std::mem::take(&mut self.events);
        let outcome = reader.event(data, &mut events);
        for event in events.drain(..) {
            self.seen.note(&event);
            self.write(event);
        }
        // Its room is used again.
        self.events = events;
        if let Form::Array(framing) = &mut self.form {
            framing.put(&mut self.out, &String::from_utf8_lossy(data));
        }
        if let (Err(cause), false) = (outcome, matches!(self.form, Form::Same)) {
            self.broken = Some(cause);
        }
        Keep::All
    }

    fn is_done(&self) -> bool {
        self.seen.done
    }
}

impl Relay {
    pub(super) fn new(
        client: &Client,
        call: Call,
        status: StatusCode,
        upstream: reqwest::Body,
        mut terms: Terms,
    ) -> Self {
        let now = Instant::now();
        let screened = |rules| Box::new(AnswerStream::new(rules, terms.client, terms.meta.is_array));
        Self {
            screening: terms.screening.take().map(screened),
            upstream: Some(upstream),
            first: std::mem::take(&mut terms.first).into_iter(),
            conversation: terms.conversation.clone(),
            has_begun: false,
            held: None,
            scanner: Scanner::new(client.event_bytes_max),
            id: terms.id,
            deadline: Deadline::new(terms.deadline, terms.lasts.clone()),
            call: Some(call),
            late_end: None,
            http_status: status.as_u16(),
            idle_max: client.idle_max,
            last_byte: now,
            ping_after: client.ping_after,
            last_sent: now,
            alarm: Box::pin(tokio::time::sleep_until(terms.deadline.min(now + client.idle_max.min(client.ping_after)))),
            reader: Reader::new(terms, client.answer_bytes_max),
        }
    }

    /// Takes bytes of the upstream; gives what goes on, if anything.
    fn take(&mut self, chunk: Bytes) -> Option<Bytes> {
        self.last_byte = Instant::now();
        self.call.iter_mut().for_each(|call| call.hears_its_supplier(&chunk));
        match self.scanner.push(chunk, &mut self.reader) {
            Err(_) => Some(self.fail(&Error::UpstreamBroken("holds an event that is too large"))),
            Ok(passed) => {
                if let Some(ended) = self.break_off() {
                    return Some(ended);
                }
                if !self.has_begun && !self.reader.failed {
                    self.has_begun = true;
                    self.call.iter_mut().for_each(Call::answer_begins);
                }
                let is_done = self.reader.seen.done;
                if is_done {
                    self.reader.end();
                }
                let out = match self.screened(passed, false) {
                    Ok(out) => out,
                    Err(ended) => return Some(ended),
                };
                if !is_done {
                    return (!out.is_empty()).then_some(out);
                }
                self.settle(None);
                self.linger();
                self.hold(out)
            }
        }
    }

    /// What goes on to the client, as the firewall lets it; else the end of the stream.
    fn screened(&mut self, passed: Bytes, is_last: bool) -> Result<Bytes, Bytes> {
        let out = self.reader.goes_on(passed);
        let Some(screening) = &mut self.screening else { return Ok(out) };
        let outcome = screening.pass(out).and_then(|out| match is_last {
            true => Ok(Bytes::from([&out, screening.finish()?.as_bytes()].concat())),
            false => Ok(out),
        });
        let blocked = match outcome {
            Ok(out) => return Ok(out),
            Err(blocked) => blocked,
        };
        let end = screening.blocked(&blocked, self.reader.seen.written.tokens());
        tracing::warn!(request_id = %self.id, rule = %blocked.rule, "the firewall ends a stream");
        self.upstream = None;
        if let Some(findings) = self.call.as_mut().and_then(Call::findings) {
            findings.blocked(&blocked);
        }
        self.settle(Some(EndedBy::Us));
        Err(Bytes::from(end))
    }

    /// Ends a translated stream whose upstream sent an error, or what nobody can read.
    fn break_off(&mut self) -> Option<Bytes> {
        if matches!(self.reader.form, Form::Same) {
            return None;
        }
        if let Some(cause) = self.reader.broken {
            return Some(self.fail(&Error::UpstreamBroken(cause)));
        }
        if self.reader.failed {
            self.upstream = None;
            self.settle(Some(EndedBy::Upstream));
            if let Form::Array(framing) = &mut self.reader.form {
                framing.end(&mut self.reader.out);
            }
            return Some(self.reader.goes_on(Bytes::new()));
        }
        None
    }

    /// The upstream closed the stream.
    fn close(&mut self) -> Option<Bytes> {
        self.upstream = None;
        let rest = self.scanner.finish(&mut self.reader);
        if let Some(ended) = self.break_off() {
            return Some(ended);
        }
        if !self.reader.seen.done && !self.reader.seen.finished {
            return Some(self.fail(&Error::UpstreamCut));
        }
        if !self.reader.seen.done {
            self.reader.end();
        }
        let rest = match self.screened(rest, true) {
            Ok(rest) => rest,
            Err(ended) => return Some(ended),
        };
        self.settle(None);
        self.hold(rest)
    }

    /// Holds the last bytes back until the answer is kept; gives them out at once where it is not to be kept.
    fn hold(&mut self, last: Bytes) -> Option<Bytes> {
        let whole = self
            .conversation
            .take()
            .filter(|conversation| conversation.keeps())
            .and_then(|conversation| Some((conversation, self.whole()?)));
        if let Some((conversation, whole)) = whole {
            let rules = self.screening.as_ref().and_then(|screening| screening.outside());
            self.held = Some(Box::pin(async move {
                let Some(rules) = rules else { return conversation.keep(whole.into(), last).await };
                // What a filter outside withholds is not kept either.
                match rules.screen(&whole, &mut Findings::default()).await {
                    Ok(screened) => conversation.keep(screened.unwrap_or(whole).into(), last).await,
                    Err(_) => last,
                }
            }));
            return None;
        }
        (!last.is_empty()).then_some(last)
    }

    /// The whole response, as its client got it.
    fn whole(&mut self) -> Option<String> {
        let whole = self.reader.whole()?;
        let Some(screening) = &self.screening else { return Some(whole) };
        screening.whole(&whole).map(|screened| screened.unwrap_or(whole))
    }

    /// Ends a stream that broke: settles what came, and ends the client's stream with an error.
    fn fail(&mut self, error: &Error) -> Bytes {
        tracing::warn!(request_id = %self.id, %error, "stream broke");
        self.upstream = None;
        // What still waits of its texts goes first, unless a rule withholds it.
        let rest = self.screening.as_mut().and_then(|screening| screening.finish().ok()).unwrap_or_default();
        self.reader.out.extend_from_slice(rest.as_bytes());
        self.settle(Some(EndedBy::of(error)));
        self.reader.break_off(error);
        Bytes::from(std::mem::take(&mut self.reader.out))
    }

    fn settle(&mut self, cut: Option<EndedBy>) {
        let Some(mut call) = self.call.take() else { return };
        if let (Some(screening), Some(findings)) = (&mut self.screening, call.findings()) {
            findings.answer.extend(std::mem::take(&mut screening.findings));
        }
        call.compare(&self.reader.seen);
        let usage = call.usage(&mut self.reader.seen);
        let http_status = self.http_status;
        let ending = match cut {
            None => Ending::Answered { http_status, usage },
            Some(by) => Ending::Cut { http_status, usage, by },
        };
        let Some(late_end) = &self.late_end else { return call.end(ending) };
        late_end.is_due(move |outside| {
            if let Some(findings) = call.findings() {
                findings.outside = outside;
            }
            call.end(ending);
        });
    }

    /// Reads the rest behind the end mark, which is almost always there already, so that the connection is used again.
    fn linger(&mut self) {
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
            // A connection that lingers longer is closed instead of used again.
            let _ = tokio::time::timeout(LINGER, rest).await;
        });
    }

    /// What the client gets when nothing comes: a ping, or an error after too long.
    fn poll_silence(&mut self, cx: &mut Context<'_>) -> Option<Bytes> {
        while self.alarm.as_mut().poll(cx).is_ready() {
            let now = Instant::now();
            let is_over = self.deadline.is_over(now);
            let until = self.deadline.at().min(self.last_byte + self.idle_max);
            if is_over || now >= until {
                return Some(self.fail(&Error::UpstreamTimeout));
            }
            let is_due = now >= self.last_sent + self.ping_after;
            if is_due {
                self.last_sent = now;
            }
            self.alarm.as_mut().reset(until.min(self.last_sent + self.ping_after));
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
            if let Some(chunk) = this.first.next() {
                if let Some(out) = this.take(chunk) {
                    return Poll::Ready(Some(Ok(Frame::data(out))));
                }
                continue;
            }
            let out = match Pin::new(upstream).poll_frame(cx) {
                Poll::Ready(Some(Ok(frame))) => frame.into_data().ok().and_then(|chunk| this.take(chunk)),
                Poll::Ready(Some(Err(_))) => Some(this.fail(&Error::UpstreamCut)),
                Poll::Ready(None) => this.close(),
                Poll::Pending => match this.poll_silence(cx) {
                    Some(sign) => return Poll::Ready(Some(Ok(Frame::data(sign)))),
                    None => return Poll::Pending,
                },
            };
            if let Some(out) = out {
                this.last_sent = this.last_byte;
                return Poll::Ready(Some(Ok(Frame::data(out))));
            }
        }
        let Some(keeping) = &mut this.held else { return Poll::Ready(None) };
        let last = std::task::ready!(keeping.as_mut().poll(cx));
        this.held = None;
        Poll::Ready((!last.is_empty()).then(|| Ok(Frame::data(last))))
    }

    fn is_end_stream(&self) -> bool {
        self.upstream.is_none() && self.held.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.settle(Some(EndedBy::Client));
    }
}
