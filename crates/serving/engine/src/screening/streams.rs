//! Screens a streamed response in the client's API format.
//!
//! Text is forwarded as it arrives, except for a suffix that could still become a match. The remainder of each text is
//! flushed before the event that ends the text.

use super::external_filters::Verdicts;
use super::findings::Findings;
use super::requests::BlockReason;
use super::responses::{ResponseRules, ResponseVisitor};
use crate::error::{Error, envelope};
use bytes::Bytes;
use dialects::text_visitor::stream::{self, EndedTexts, TextId, TextKind};
use dialects::text_visitor::{self, TextContext, TextVisitor};
use dialects::{Wire, sse};
use firewall::json_filter::JsonFilter;
use firewall::response_filter::{FilterEvent, ResponseFilter};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::usage::RequestId;

/// The screening state of one streamed response.
#[derive(Debug)]
pub struct StreamScreener {
    rules: Arc<ResponseRules>,
    wire: Wire,
    /// Whether the stream is a JSON array instead of server-sent events.
    is_array: bool,
    lanes: BTreeMap<TextId, OpenText>,
    /// The name of the tool in each streamed tool call, keyed by the choice index and the index of the part within that
    /// choice.
    tools: BTreeMap<(u64, u64), String>,
    /// The number of extra events that the gateway has inserted into the stream. It is added to the sequence numbers of
    /// later events, so that they stay consecutive.
    inserted_events: u64,
    /// The index of the content block that has started but not ended yet, in API formats that stream content blocks.
    open_block: Option<u64>,
    /// The last event that was forwarded.
    last_event: String,
    /// The JSON of the response object that opened the stream, in API formats that send one. It is needed to build the
    /// final event if a rule blocks the stream.
    initial_response: Option<String>,
    pub findings: Findings,
    /// Whether the stream has contained any incremental text chunks. If so, the full texts in its final events only
    /// repeat those chunks, so their matches must not be counted again.
    has_chunks: bool,
    /// Screened output that has not been sent yet because a rule blocked a later event in the same batch.
    /// `finish_blocked` sends this output before the events that close the stream.
    output_before_block: String,
    /// The stream's opening event, if it was withheld together with the blocked text.
    opening_event: String,
}

/// A streamed text, such as a message or a tool call's arguments, that has not ended yet and can receive more chunks.
#[derive(Debug)]
struct OpenText {
    text: Text,
    /// The JSON of the stream event that carried this text's most recent chunk. When the text ends, a copy of this
    /// event is used to send any characters that were held back as a possible match.
    event: String,
}

#[derive(Debug)]
enum Text {
    Plain(ResponseFilter),
    Json(JsonFilter),
}

impl StreamScreener {
    pub fn new(rules: Arc<ResponseRules>, wire: Wire, is_array: bool) -> Self {
        Self {
            rules,
            wire,
            is_array,
            lanes: BTreeMap::new(),
            tools: BTreeMap::new(),
            inserted_events: 0,
            open_block: None,
            last_event: String::new(),
            initial_response: None,
            findings: Findings::default(),
            has_chunks: false,
            output_before_block: String::new(),
            opening_event: String::new(),
        }
    }

    /// Screens a batch of complete events and returns the bytes to forward.
    ///
    /// # Errors
    ///
    /// Returns an error that names the rule that blocks the stream. [`StreamScreener::finish_blocked`] then returns the
    /// final events.
    pub fn screen_events(&mut self, events: Bytes) -> Result<Bytes, BlockReason> {
        let Ok(text) = std::str::from_utf8(&events) else { return Ok(events) };
        let mut out = String::with_capacity(text.len() + 64);
        let outcome = self.screen_each(text, &mut out);
        if outcome.is_err() {
            self.output_before_block = std::mem::take(&mut out);
        }
        outcome.map(|()| out.into())
    }

    fn screen_each(&mut self, text: &str, out: &mut String) -> Result<(), BlockReason> {
        if self.is_array {
            let mut from = 0;
            for at in object_ranges(text) {
                out.push_str(&text[from..at.start]);
                let mut added = Vec::new();
                let event = self.screen_event(&text[at.clone()], &mut added);
                added.iter().for_each(|event| out.extend([event, ",\r\n"]));
                out.push_str(event?.as_deref().unwrap_or(&text[at.clone()]));
                from = at.end;
            }
            out.push_str(&text[from..]);
            return Ok(());
        }
        for event in sse::events(text) {
            let data = sse::data_text(event).next().unwrap_or_default();
            let mut added = Vec::new();
            let changed = if data.is_empty() { Ok(None) } else { self.screen_event(&data, &mut added) };
            added.iter().for_each(|event| self.write(event, out));
            match changed? {
                None => out.push_str(event),
                Some(changed) => write_with_data(out, event, &changed),
            }
        }
        Ok(())
    }

    /// Returns stream events that contain all text that was held back because it could have been the start of a
    /// guardrail match. Call this when a stream ends without a final event.
    pub fn finish(&mut self) -> Result<String, BlockReason> {
        let mut added = Vec::new();
        let mut out = String::new();
        self.flush_texts(&[], EndedTexts::All, &mut added)?;
        for event in &added {
            if self.is_array { out.extend([",\r\n", event]) } else { self.write(event, &mut out) }
        }
        Ok(out)
    }

    /// Returns the guardrail rules for this response if they include an external guardrail, and `None` otherwise.
    pub fn external_rules(&self) -> Option<Arc<ResponseRules>> {
        self.rules.external.is_some().then(|| self.rules.clone())
    }

    /// Applies the built-in guardrail rules to the full response that was assembled from a stream, so that it has the
    /// same redactions as the stream that the client received.
    ///
    /// Returns `None` if a rule would block the response, `Some(None)` if the response is unchanged, and
    /// `Some(Some(text))` with the redacted response otherwise.
    pub fn screen_assembled(&self, response: &str) -> Option<Option<String>> {
        self.rules.screen_with_verdicts(response, &Verdicts::default(), &mut Findings::default()).ok()
    }

    /// Returns the last bytes to send on a stream that the rule in `by` has blocked: the content before the match,
    /// followed by closing events in the client's API format. `written` is the number of output tokens so far.
    pub fn finish_blocked(&mut self, by: &BlockReason, written: u64) -> String {
        let mut choices: Vec<u64> = self.lanes.keys().map(|lane| lane.choice).chain([0]).collect();
        choices.sort_unstable();
        choices.dedup();
        // Add an SSE comment that names the rule for human readers.
        let mut out = std::mem::take(&mut self.output_before_block) + &self.opening_event;
        if self.wire.family().vendor().ignores_sse_comments {
            out.extend([": firewall_blocked ", &by.rule, "\n\n"]);
        }
        let end = stream::content_filter_events(
            self.wire,
            &self.last_event,
            self.open_block,
            &choices,
            self.initial_response.as_deref(),
            written,
        );
        for (name, data) in end {
            if self.is_array {
                // The comma before the withheld event may already have been written.
                let is_begun = out.trim_end().ends_with([',', '[']);
                let before = if is_begun {
                    ""
                } else if self.last_event.is_empty() {
                    "["
                } else {
                    ",\r\n"
                };
                out.extend([before, &data, "]"]);
            } else {
                if !name.is_empty() {
                    out.extend(["event: ", name, "\n"]);
                }
                out.extend(["data: ", &data, "\n\n"]);
            }
        }
        out
    }

    /// Prepares a valid ending for a stream that is blocked before any event was forwarded. `withheld` is the data of
    /// an event that the client has not received.
    pub(super) fn start_if_needed(&mut self, withheld: &str) {
        if !self.last_event.is_empty() {
            return;
        }
        let Some(opening) = stream::opening_without_text(self.wire, withheld) else { return };
        if self.wire != Wire::Chat {
            let name = if self.wire == Wire::Responses { "response.created" } else { "message_start" };
            self.opening_event = format!("event: {name}\ndata: {opening}\n\n");
        }
        self.initial_response = stream::initial_response(self.wire, &opening);
        // The final event copies its ID, model and sequence number from the last event.
        self.last_event = opening;
    }

    /// Returns the event that ends the stream with `error`, in the client's API format.
    pub(super) fn finish_failed(&self, error: &Error, id: RequestId) -> String {
        if self.wire != Wire::Responses {
            return envelope::stream_error_event(error, self.wire.family(), id);
        }
        let sequence = stream::sequence_number(self.wire, &self.last_event).map_or(0, |(_, number)| number + 1);
        dialects::responses::reply::error_event(&envelope::to_failure(error), sequence)
    }

    /// Appends `event`, the JSON data of an event that the gateway generated, to `out` as a server-sent event.
    fn write(&self, event: &str, out: &mut String) {
        let name = match self.wire {
            Wire::Anthropic | Wire::Responses => {
                event.split("\"type\":").nth(1).and_then(|rest| rest.trim_start().split('"').nth(1))
            }
            Wire::Chat | Wire::Gemini | Wire::Embeddings | Wire::GeminiEmbed | Wire::GeminiEmbedBatch => None,
            Wire::Converse | Wire::BedrockEmbed => None,
        };
        if let Some(name) = name {
            out.extend(["event: ", name, "\n"]);
        }
        out.extend(["data: ", event, "\n\n"]);
    }

    /// Screens the data of one event. Returns the replacement data if it changed, and appends any events that must
    /// precede it to `added`.
    fn screen_event(&mut self, event: &str, added: &mut Vec<String>) -> Result<Option<String>, BlockReason> {
        if !event.starts_with('{') {
            self.flush_texts(&[], EndedTexts::All, added)?;
            return Ok(None);
        }
        let found = stream::find_chunks(self.wire, event);
        // Some servers send an empty chunk for one text along with each chunk of another. That must not end any text.
        let has_content = !found.tools.is_empty() || found.chunks.iter().any(|(at, _)| at.len() > 2);
        for (choice, part, name) in found.tools {
            self.tools.insert((choice, part), name);
        }
        if self.initial_response.is_none() {
            self.initial_response = stream::initial_response(self.wire, event);
        }
        let lanes: Vec<TextId> = found.chunks.iter().map(|(_, lane)| *lane).collect();
        if has_content || found.ended != EndedTexts::Others {
            self.flush_texts(&lanes, found.ended, added)?;
        }
        self.has_chunks |= !lanes.is_empty();
        let rules = self.rules.clone();
        let none = Verdicts::default();
        let mut repeated = Findings::default();
        let is_repeated = self.wire == Wire::Responses && self.has_chunks && lanes.is_empty();
        let findings = if is_repeated { &mut repeated } else { &mut self.findings };
        let mut visitor = EventVisitor {
            response_visitor: ResponseVisitor { rules: &rules, verdicts: &none, findings, blocked: None },
            lanes: &mut self.lanes,
            tools: &self.tools,
            ends: found.ended,
            event,
        };
        let mut changed = text_visitor::visit_event(event, &found.chunks, &mut visitor);
        let blocked = visitor.response_visitor.blocked;
        if let Some(rule) = blocked {
            self.start_if_needed(event);
            return Err(BlockReason { rule: rules.scanner.rule_name(rule).clone() });
        }
        // After a match, even an unchanged event can contain the log probabilities of the redacted text.
        let may_reveal = changed.is_some() || !self.findings.is_empty() && event.contains("\"logprobs");
        if may_reveal && rules.can_modify_or_block() {
            changed = Some(stream::strip_logprobs(changed.unwrap_or_else(|| event.to_owned())));
        }
        let forwarded = changed.as_deref().unwrap_or(event);
        if self.inserted_events > 0
            && let Some((at, number)) = stream::sequence_number(self.wire, forwarded)
        {
            let number = (number + self.inserted_events).to_string();
            changed = Some([&forwarded[..at.start], &number, &forwarded[at.end..]].concat());
        }
        if let Some((block, is_start)) = found.block {
            self.open_block = is_start.then_some(block);
        }
        self.last_event.clear();
        self.last_event.push_str(changed.as_deref().unwrap_or(event));
        Ok(changed)
    }

    /// Finishes the streamed texts that `ends` marks as ended. For each such text, appends an event to `added` with the
    /// characters that were held back as a possible guardrail match. The texts in `except` stay open, because the
    /// current event continues them.
    fn flush_texts(&mut self, except: &[TextId], ends: EndedTexts, added: &mut Vec<String>) -> Result<(), BlockReason> {
        let is_over = |lane: &TextId| {
            !except.contains(lane)
                && match ends {
                    EndedTexts::All => true,
                    EndedTexts::Choice(choice) => lane.choice == choice,
                    EndedTexts::Others => except.iter().any(|other| other.choice == lane.choice),
                }
        };
        let over: Vec<TextId> = self.lanes.keys().copied().filter(is_over).collect();
        for lane in over {
            let Some(mut open) = self.lanes.remove(&lane) else { continue };
            let none = Verdicts::default();
            let mut visitor =
                ResponseVisitor { rules: &self.rules, verdicts: &none, findings: &mut self.findings, blocked: None };
            let rest = open.text.feed(None, &mut visitor);
            if let Some(rule) = visitor.blocked {
                return Err(BlockReason { rule: self.rules.scanner.rule_name(rule).clone() });
            }
            if rest.is_empty() {
                continue;
            }
            let mut event = stream::text_delta_event(self.wire, &open.event, lane, &rest);
            if self.rules.can_modify_or_block() {
                // The event is a copy of an earlier one, whose token probabilities could reveal a redacted value.
                event = stream::strip_logprobs(event);
            }
            if let Some((at, _)) = stream::sequence_number(self.wire, &event) {
                // The inserted event takes the current event's sequence number, and the current event gets the next
                // one.
                let last = stream::sequence_number(self.wire, &self.last_event).map_or(0, |(_, number)| number + 1);
                event.replace_range(at, &last.to_string());
                self.last_event.clone_from(&event);
            }
            self.inserted_events += 1;
            added.push(event);
        }
        Ok(())
    }
}

impl Text {
    /// Passes the next chunk of a streamed text through the guardrail filter, or finishes the text if `chunk` is
    /// `None`. Returns the screened text to forward to the client.
    fn feed(&mut self, chunk: Option<&str>, visitor: &mut ResponseVisitor<'_>) -> String {
        let ResponseVisitor { rules, findings, blocked, .. } = visitor;
        let mut out = String::new();
        let mut write = |step: FilterEvent<'_>| match step {
            // Nothing counts after a match that blocks the stream.
            FilterEvent::Unchanged(text) | FilterEvent::Replaced { text, .. } => out.push_str(text),
            FilterEvent::Found(rule) => rules.record_match(rule, findings),
            FilterEvent::Blocked(rule) => _ = blocked.get_or_insert(rule),
        };
        match (self, chunk) {
            (Self::Plain(text), Some(chunk)) => text.push(&rules.placeholders, chunk, "", &mut write),
            (Self::Plain(text), None) => text.finish(&rules.placeholders, "", &mut write),
            (Self::Json(text), Some(chunk)) => text.push(&rules.placeholders, chunk, &mut write),
            (Self::Json(text), None) => text.finish(&rules.placeholders, &mut write),
        }
        out
    }
}

struct EventVisitor<'a> {
    response_visitor: ResponseVisitor<'a>,
    lanes: &'a mut BTreeMap<TextId, OpenText>,
    tools: &'a BTreeMap<(u64, u64), String>,
    ends: EndedTexts,
    event: &'a str,
}

impl TextVisitor for EventVisitor<'_> {
    fn visit_text(&mut self, place: &TextContext<'_>, text: &str) -> Option<String> {
        self.response_visitor.visit_text(place, text)
    }

    fn visit_chunk(&mut self, lane: TextId, chunk: &str) -> Option<String> {
        let rules = self.response_visitor.rules;
        let open = self.lanes.entry(lane).or_insert_with(|| {
            let tool = match lane.kind {
                TextKind::Arguments | TextKind::Input => {
                    Some(self.tools.get(&(lane.choice, lane.part)).map_or("", String::as_str))
                }
                _ => None,
            };
            let destination = rules.destination(lane.kind == TextKind::Reasoning, tool);
            let scanner = rules.scanner.clone();
            let modes = rules.modes.clone();
            let text = match lane.kind {
                TextKind::Arguments => Text::Json(JsonFilter::new(scanner, modes, destination)),
                _ => Text::Plain(ResponseFilter::new(scanner, modes, destination)),
            };
            OpenText { text, event: String::new() }
        });
        let mut output = open.text.feed(Some(chunk), &mut self.response_visitor);
        if self.ends == EndedTexts::Choice(lane.choice) {
            output.push_str(&open.text.feed(None, &mut self.response_visitor));
            self.lanes.remove(&lane);
        } else {
            open.event.clear();
            open.event.push_str(self.event);
        }
        (output != chunk).then_some(output)
    }
}

/// Appends `event` to `out` with its data replaced by `data`.
pub(super) fn write_with_data(out: &mut String, event: &str, data: &str) {
    let others = event.lines().filter(|line| !line.is_empty() && !line.starts_with("data:"));
    others.for_each(|line| out.extend([line, "\n"]));
    data.split('\n').for_each(|line| out.extend(["data: ", line, "\n"]));
    out.push('\n');
}

/// Returns the byte ranges of the top-level objects in a fragment of a JSON array.
fn object_ranges(text: &str) -> Vec<std::ops::Range<usize>> {
    let mut found = Vec::new();
    let mut depth = 0_usize;
    let mut start = 0;
    let mut is_text = false;
    let mut is_escaped = false;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' if is_text => is_escaped = true,
            b'"' => is_text = !is_text,
            _ if is_text => {}
            b'{' => {
                if depth == 0 {
                    start = at;
                }
                depth += 1;
            }
            b'}' if depth > 0 => {
                depth -= 1;
                if depth == 0 {
                    found.push(start..at + 1);
                }
            }
            _ => {}
        }
    }
    found
}
