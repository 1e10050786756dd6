//! Reads the events of an upstream stream, and writes what the client receives for them.

use super::{MALFORMED_TOOL_CALL, RelayOptions};
use bytes::Bytes;
use dialects::chat::{Event, EventAction, Failure, ResponseLabels, ResponseSummary, StopReason, Usage};
use dialects::endpoints::{self, EndpointKind};
use dialects::gemini::reply::Framing;
use dialects::openai::summary;
use dialects::responses::reply::error_event;
use dialects::sse::{self, EventInspector};
use dialects::{FailureRules, Family, Wire, Writer};
use engine::error::{Error, envelope};
use serde_json::{Value, json};
use store::usage::RequestId;

/// Parses upstream events, and translates them if the client uses another format.
pub(super) struct Reader {
    pub(super) summary: ResponseSummary,
    client: Wire,
    pub(super) family: Family,
    id: RequestId,
    usage_injected: bool,
    rules: FailureRules,
    /// The requested model, if the upstream uses Chat Completions.
    chat_model: Option<String>,
    /// The event parser, or `None` when OpenAI chat completions pass through unchanged.
    reader: Option<dialects::Reader>,
    /// Whether the stream's only event is a complete response.
    is_one_response: bool,
    /// The endpoint type, if its stream events do not use a chat format, as with images and audio.
    pub(super) kind: Option<&'static EndpointKind>,
    pub(super) mode: ForwardMode,
    /// The maximum number of bytes that may be buffered until the response ends.
    buffered_bytes_max: usize,
    events: Vec<Event>,
    /// The output that is ready to be sent to the client.
    pub(super) out: Vec<u8>,
    /// The reason why the upstream's events are invalid, if they are.
    pub(super) invalid_reason: Option<&'static str>,
    /// Whether the upstream sent an error event.
    pub(super) failed: bool,
    /// The first error event that the upstream sent.
    provider_error: Option<Box<Failure>>,
    /// Whether `provider_error` has been taken.
    has_reported_error: bool,
    /// The part of the response that was lost in translation, if any.
    pub(super) untranslatable_part: Option<&'static str>,
}

/// The way in which upstream events are forwarded.
pub(super) enum ForwardMode {
    /// Events pass through unchanged.
    Passthrough,
    /// Events become the elements of a JSON array.
    Array(Framing),
    /// Events are translated to another API format.
    Translated(Box<Writer>),
}

impl Reader {
    pub(super) fn new(terms: RelayOptions, labels: Option<Box<ResponseLabels>>, buffered_bytes_max: usize) -> Self {
        let is_passed = terms.is_passed_through();
        let reader = dialects::Reader::new(terms.upstream, &terms.meta.id)
            .with_rewrites(terms.rewrites)
            .with_rules(terms.rules.clone());
        let chat_model = (terms.upstream == Wire::Chat && terms.kind.is_none()).then(|| terms.meta.model.clone());
        let form = match is_passed {
            true if terms.meta.is_array => ForwardMode::Array(Framing::new(true)),
            true => ForwardMode::Passthrough,
            false => ForwardMode::Translated(Box::new(Writer::new(terms.client, terms.meta))),
        };
        let mut summary = ResponseSummary::new(terms.meter);
        summary.labels = labels;
        Self {
            summary,
            client: terms.client,
            family: terms.client.family(),
            id: terms.id,
            usage_injected: terms.usage_injected,
            rules: terms.rules,
            chat_model,
            reader: (terms.upstream != Wire::Chat || !is_passed).then_some(reader),
            is_one_response: terms.is_reframed,
            kind: terms.kind.filter(|kind| !kind.has_chat_responses()),
            mode: form,
            buffered_bytes_max,
            events: Vec::new(),
            out: Vec::new(),
            invalid_reason: None,
            failed: false,
            provider_error: None,
            has_reported_error: false,
            untranslatable_part: None,
        }
    }

    /// Writes the closing events or bytes of a completed stream to `out`. Passthrough mode needs none, because the
    /// upstream's own ending is forwarded.
    ///
    /// A stream that lost a part in translation ends with an error. Waiting until here lets the upstream report its
    /// usage, and does not count against the target's health.
    pub(super) fn end(&mut self) {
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

    /// Returns the end of a stream whose upstream has ignored the output limit, as the upstream should have sent it.
    /// Returns `None` unless the upstream uses Chat Completions, which is the format of the servers that do this.
    pub(super) fn end_at_limit(&mut self, choices: u64, usage: &Usage) -> Option<Bytes> {
        let model = self.chat_model.take()?;
        let chunk = |choices: Vec<Value>| {
            let created = base::clock::wall_us() / 1_000_000;
            json!({ "id": self.id.to_string(), "object": "chat.completion.chunk", "created": created, "model": model, "choices": choices })
        };
        let stop = chunk(
            (0..choices).map(|index| json!({ "index": index, "delta": {}, "finish_reason": "length" })).collect(),
        );
        let mut counts = chunk(Vec::new());
        counts["usage"] = json!({ "prompt_tokens": usage.prompt, "completion_tokens": usage.completion, "total_tokens": usage.total() });
        let counts = (!self.usage_injected || self.reader.is_some()).then(|| counts.to_string());
        let mut events = Vec::new();
        for data in [Some(stop.to_string()), counts, Some("[DONE]".to_owned())].into_iter().flatten() {
            match &mut self.reader {
                Some(reader) => reader.parse_event(data.as_bytes(), &mut events).ok()?,
                None => sse::write(&mut self.out, None, &data),
            }
        }
        events.into_iter().for_each(|event| self.write(event));
        self.end();
        // The parser has seen an ending that the upstream has yet to send.
        self.reader = None;
        Some(std::mem::take(&mut self.out).into())
    }

    /// Takes the provider's error, or the failure that its finish reason reports.
    pub(super) fn take_failure(&mut self) -> Option<Box<Failure>> {
        let early_end = self.summary.other_finish_reason.take().and_then(|reason| self.rules.finish_failure(&reason));
        self.has_reported_error |= self.provider_error.is_some();
        self.provider_error.take().or(early_end.map(Box::new))
    }

    /// Returns whether a chat has reached its end marker without output, a finish reason or an error.
    pub(super) fn has_ended_empty(&self) -> bool {
        let ResponseSummary { done, finished, output_meter, .. } = &self.summary;
        *done && !finished && output_meter.size() == 0 && self.kind.is_none() && !self.has_reported_error
    }

    /// Stops producing output, because no client receives it any more.
    pub(super) fn count_only(&mut self) {
        (self.mode, self.out) = (ForwardMode::Passthrough, Vec::new());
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
    pub(super) fn write_interruption(&mut self, error: &Error) {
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
    pub(super) fn full_response(&mut self) -> Option<String> {
        match &mut self.mode {
            ForwardMode::Translated(writer) => writer.take_response(),
            ForwardMode::Passthrough | ForwardMode::Array(_) => {
                self.reader.as_mut().and_then(dialects::Reader::take_response)
            }
        }
    }

    /// Returns the next bytes to send to the client. In passthrough mode these are the upstream bytes `passed`, and
    /// otherwise they are taken from the buffer of translated output.
    pub(super) fn client_bytes(&mut self, passed: Bytes) -> Bytes {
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
            let parse = || Box::new(self.rules.parse_error(Family::Openai, 0, data));
            self.provider_error.get_or_insert_with(parse);
        }
        if let Some(kind) = self.kind {
            return endpoints::read_event(kind, data, &mut self.summary);
        }
        let Some(reader) = &mut self.reader else {
            return summary::read_event(data, self.usage_injected, &mut self.summary);
        };
        let mut events = std::mem::take(&mut self.events);
        let outcome = match self.is_one_response {
            true => reader.parse_response(data, &mut events).map(|()| events.push(Event::Done)),
            false => reader.parse_event(data, &mut events),
        };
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
