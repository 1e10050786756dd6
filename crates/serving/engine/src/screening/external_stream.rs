//! Screens a streamed response with external guardrails. The stream is buffered into segments of a few sentences, and
//! each segment is forwarded once the guardrails have returned their verdicts.

use super::counts::ResponseCounts;
use super::deferred_completion::DeferredCompletion;
use super::external_filters::{FilterInput, Verdicts};
use super::findings::Findings;
use super::requests::BlockReason;
use super::responses::ResponseRules;
use super::streams::{StreamScreener, write_with_data};
use crate::error::Error;
use axum::body::Body;
use bytes::Bytes;
use dialects::gemini::reply::Framing;
use dialects::text_visitor::stream::{self, EndedTexts, TextId};
use dialects::text_visitor::{self, TextContext, TextVisitor};
use dialects::{Wire, sse};
use futures_util::future::BoxFuture;
use http_body::Frame;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use store::usage::RequestId;

/// The amount of streamed text, in bytes, to buffer before calling external guardrails. Once this much is buffered, the
/// text is sent at the next sentence boundary, or unconditionally at twice this size.
pub(crate) const SEGMENT_BYTES: usize = 400;

/// The size in bytes at which held events are checked and forwarded, however little text they contain.
const HELD_BYTES_MAX: usize = 1 << 20;

/// A response body that passes a stream through external guardrails.
pub struct ExternalFilterStream {
    /// The underlying stream, or `None` once it has ended.
    inner: Option<Body>,
    rules: Arc<ResponseRules>,
    counts: Arc<ResponseCounts>,
    /// The matches that the external guardrails found.
    findings: Findings,
    completion: DeferredCompletion,
    /// Tracks the stream's state, so that a valid ending can be written if the stream is blocked midway.
    end_tracker: StreamScreener,
    wire: Wire,
    /// The converter from SSE events to a JSON array, or `None` if the client did not request that format.
    framing: Option<Framing>,
    id: RequestId,
    /// The raw SSE events that are held back until the external guardrails have checked their text.
    events: String,
    texts: BTreeMap<TextId, String>,
    /// The texts that appear whole in the buffered stream events, rather than as incremental chunks. They are tool call
    /// arguments, and texts that a final event repeats after they were streamed.
    complete_texts: BTreeSet<String>,
    pending_check: Option<BoxFuture<'static, Result<Verdicts, Error>>>,
}

impl std::fmt::Debug for ExternalFilterStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OutsideStream").field("id", &self.id).finish_non_exhaustive()
    }
}

impl ExternalFilterStream {
    /// Wraps the response stream `inner`, which the gateway's built-in guardrail rules have already screened, so that
    /// the external guardrails check it too.
    pub fn new(
        inner: Body,
        rules: Arc<ResponseRules>,
        (counts, completion): (Arc<ResponseCounts>, DeferredCompletion),
        (wire, is_array): (Wire, bool),
        id: RequestId,
    ) -> Self {
        let ends = StreamScreener::new(Arc::new(ResponseRules::none()), wire, false);
        let events = String::new();
        let texts = BTreeMap::new();
        let whole = BTreeSet::new();
        let framing = is_array.then(|| Framing::new(true));
        Self {
            inner: Some(inner),
            rules,
            counts,
            findings: Findings::default(),
            completion,
            end_tracker: ends,
            wire,
            framing,
            id,
            events,
            texts,
            complete_texts: whole,
            pending_check: None,
        }
    }

    /// Adds SSE events to the buffer. Returns whether the buffered text should now be sent to the external guardrails,
    /// because there is enough of it or a text has ended.
    fn buffer_events(&mut self, events: &str) -> bool {
        let mut is_over = false;
        for data in sse::data_text(events) {
            let data = data.trim();
            let found = stream::find_chunks(self.wire, data);
            is_over |= data == "[DONE]" || found.ended != EndedTexts::Others;
            text_visitor::visit_event(
                data,
                &found.chunks,
                &mut EventTextCollector { texts: &mut self.texts, complete_texts: &mut self.complete_texts },
            );
        }
        self.events.push_str(events);
        let bytes: usize = self.texts.values().map(String::len).sum();
        let is_sentence = || {
            let ends = |text: &String| text.trim_end_matches(' ').ends_with(['.', '!', '?', '\n', '。']);
            self.texts.values().all(ends)
        };
        let is_full = bytes >= 2 * SEGMENT_BYTES || self.events.len() >= HELD_BYTES_MAX;
        is_over || is_full || bytes >= SEGMENT_BYTES && is_sentence()
    }

    fn start_check(&mut self) {
        // Some API formats repeat a text in full when it ends. Deduplicate, so that the text gets a single verdict.
        let texts: BTreeSet<&String> =
            self.texts.values().chain(&self.complete_texts).filter(|text| !text.is_empty()).collect();
        let rules = self.rules.clone();
        let texts = texts.into_iter().map(|text| FilterInput::from_text(text)).collect();
        self.pending_check = Some(Box::pin(async move {
            let Some(external) = &rules.external else { return Ok(Verdicts::default()) };
            external.check((&rules.scanner, &rules.modes), true, texts).await
        }));
    }

    /// Applies the external guardrails' `verdicts` to the buffered events, and returns the bytes to forward to the
    /// client. Returns an error if a rule blocks the response.
    fn release_checked_events(&mut self, verdicts: &Verdicts) -> Result<Bytes, BlockReason> {
        let texts = std::mem::take(&mut self.texts);
        self.complete_texts.clear();
        let mut findings = Findings::default();
        let mut changed = BTreeMap::new();
        let mut blocked = None;
        for (lane, text) in texts {
            match self.rules.apply_verdicts(&text, verdicts, &mut findings) {
                Ok(new) if new != text => _ = changed.insert(lane, new.into_owned()),
                Ok(_) => {}
                Err(rule) => blocked = Some(rule),
            }
        }
        self.record_findings(findings);
        if let Some(rule) = blocked {
            return Err(self.record_block(rule));
        }
        let mut replace = TextReplacer { rules: &self.rules, verdicts, changed: &mut changed, blocked: None };
        let mut out = String::with_capacity(self.events.len());
        for event in sse::events(&self.events) {
            let new = sse::data_text(event).next().and_then(|data| {
                let data = data.trim();
                text_visitor::visit_event(data, &stream::find_chunks(self.wire, data).chunks, &mut replace)
            });
            match new {
                Some(new) => write_with_data(&mut out, event, &stream::strip_logprobs(new)),
                None => out.push_str(event),
            }
        }
        if let Some((rule, findings)) = replace.blocked {
            self.record_findings(findings);
            return Err(self.record_block(rule));
        }
        self.events.clear();
        self.end_tracker.screen_events(out.into())
    }

    /// Adds matches to the counters and to the usage record.
    fn record_findings(&mut self, findings: Findings) {
        self.counts.record(&findings);
        self.findings.extend(findings);
    }

    /// Records that `rule` blocked the response, and returns the reason to send to the client.
    fn record_block(&self, rule: u16) -> BlockReason {
        let rule = self.rules.scanner.rule_name(rule).clone();
        self.counts.record_block(&rule, self.rules.external.as_ref().and_then(|external| external.caller.team()));
        BlockReason { rule }
    }

    /// Converts SSE events to JSON array elements if the client requested that format, and otherwise returns them
    /// unchanged. `is_last` closes the array.
    fn frame_events(&mut self, events: Bytes, is_last: bool) -> Bytes {
        let Some(framing) = &mut self.framing else { return events };
        let mut out = Vec::with_capacity(events.len());
        for data in sse::data_text(&String::from_utf8_lossy(&events)) {
            framing.write_element(&mut out, data.trim());
        }
        if is_last {
            framing.end(&mut out);
            self.framing = None;
        }
        out.into()
    }

    /// Stops the stream early, and returns the final events to send to the client. `cause` is `Ok` if a guardrail rule
    /// blocked the response, and `Err` if an external guardrail was unavailable.
    fn end_early(&mut self, cause: Result<BlockReason, Error>) -> Bytes {
        self.inner = None;
        match cause {
            Ok(blocked) => {
                tracing::warn!(request_id = %self.id, rule = %blocked.rule, "a guardrail stopped a stream");
                for data in sse::data_text(&self.events) {
                    self.end_tracker.start_if_needed(data.trim());
                }
                self.end_tracker.finish_blocked(&blocked, 0).into()
            }
            Err(error) => {
                let end = self.end_tracker.finish_failed(&error, self.id);
                *self.counts.stop_reason.lock() = Some(error);
                end.into()
            }
        }
    }
}

/// A visitor that collects the texts from stream events, so that they can be sent to the external guardrails.
struct EventTextCollector<'a> {
    texts: &'a mut BTreeMap<TextId, String>,
    complete_texts: &'a mut BTreeSet<String>,
}

impl TextVisitor for EventTextCollector<'_> {
    fn visit_text(&mut self, _: &TextContext<'_>, text: &str) -> Option<String> {
        if text.contains(char::is_alphanumeric) {
            self.complete_texts.insert(text.to_owned());
        }
        None
    }

    fn visit_chunk(&mut self, lane: TextId, chunk: &str) -> Option<String> {
        self.texts.entry(lane).or_default().push_str(chunk);
        None
    }
}

/// A visitor that rewrites buffered stream events after a guardrail has changed their text. The text can span several
/// chunks, so the first chunk gets the entire new text and the remaining chunks are emptied.
struct TextReplacer<'a> {
    rules: &'a ResponseRules,
    verdicts: &'a Verdicts,
    changed: &'a mut BTreeMap<TextId, String>,
    /// The rule that blocked a complete text, and the matches in that text.
    blocked: Option<(u16, Findings)>,
}

impl TextVisitor for TextReplacer<'_> {
    fn visit_text(&mut self, _: &TextContext<'_>, text: &str) -> Option<String> {
        // A complete text was already streamed in chunks and counted then, except for tool arguments in some API
        // formats.
        let mut findings = Findings::default();
        match self.rules.apply_verdicts(text, self.verdicts, &mut findings) {
            Ok(new) => (new != text).then(|| new.into_owned()),
            Err(rule) => {
                self.blocked.get_or_insert((rule, findings));
                None
            }
        }
    }

    fn visit_chunk(&mut self, lane: TextId, _: &str) -> Option<String> {
        self.changed.get_mut(&lane).map(std::mem::take)
    }
}

impl http_body::Body for ExternalFilterStream {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let this = &mut *self;
        loop {
            if let Some(pending_check) = &mut this.pending_check {
                let verdicts = ready!(pending_check.as_mut().poll(cx));
                this.pending_check = None;
                let out = match verdicts.map(|verdicts| this.release_checked_events(&verdicts)) {
                    Ok(Ok(out)) => out,
                    Ok(Err(blocked)) => this.end_early(Ok(blocked)),
                    Err(error) => this.end_early(Err(error)),
                };
                // If the upstream has ended, this segment contained its last events, so the attempt can complete.
                this.completion.complete(&mut this.findings);
                let is_last = this.inner.is_none();
                let out = this.frame_events(out, is_last);
                if !out.is_empty() {
                    return Poll::Ready(Some(Ok(Frame::data(out))));
                }
            }
            let Some(inner) = &mut this.inner else {
                this.completion.complete(&mut this.findings);
                let end = this.frame_events(Bytes::new(), true);
                return Poll::Ready((!end.is_empty()).then(|| Ok(Frame::data(end))));
            };
            match ready!(Pin::new(inner).poll_frame(cx)) {
                None => {
                    this.inner = None;
                    if !this.events.is_empty() {
                        this.start_check();
                    }
                }
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                Some(Ok(frame)) => {
                    let Ok(data) = frame.into_data() else { continue };
                    let events = String::from_utf8_lossy(&data);
                    let is_ping = events.starts_with("event: ping") && events.matches("data:").count() == 1;
                    if is_ping || !events.contains("data:") {
                        // Keepalives are forwarded immediately.
                        return Poll::Ready(Some(Ok(Frame::data(data))));
                    }
                    if this.buffer_events(&events) {
                        this.start_check();
                    }
                }
            }
        }
    }
}

impl Drop for ExternalFilterStream {
    fn drop(&mut self) {
        // Drop the relay first, because dropping it ends the attempt.
        self.inner = None;
        self.completion.complete(&mut self.findings);
    }
}
