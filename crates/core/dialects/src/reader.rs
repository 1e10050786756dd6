//! Reads an upstream response in any API format as format-independent events.

use crate::chat::{Block, Event};
use crate::delta_template::DeltaTemplate;
use crate::stop_sequences::StopFilter;
use crate::surrogates::SurrogateJoiner;
use crate::untranslatable::SkippedParts;
use crate::{FailureRules, Rewrites, Wire, anthropic, converse, gemini, openai, responses, sse};
use simdutf8::basic::from_utf8;

/// A parser that converts a streaming or non-streaming upstream response into format-independent events.
#[derive(Debug)]
pub struct Reader {
    format_reader: FormatReader,
    rewrites: Rewrites,
    /// A value unique to this response, from which the reader generates the IDs that the upstream omits.
    seed: String,
    /// The filter that truncates the response at the client's stop sequences. It is set only if the upstream cannot
    /// apply those sequences itself.
    stop_filter: Option<StopFilter>,
    surrogates: SurrogateJoiner,
    template: DeltaTemplate,
    rules: FailureRules,
}

#[derive(Debug)]
enum FormatReader {
    Chat(openai::stream::Reader),
    Anthropic(anthropic::stream::Reader),
    Gemini(gemini::stream::Reader),
    Responses(responses::stream::Reader),
    Converse(converse::stream::Reader),
}

impl FormatReader {
    fn skipped(&mut self) -> &mut SkippedParts {
        match self {
            Self::Chat(reader) => &mut reader.skipped,
            Self::Anthropic(reader) => &mut reader.skipped,
            Self::Gemini(reader) => &mut reader.skipped,
            Self::Responses(reader) => &mut reader.skipped,
            Self::Converse(reader) => &mut reader.skipped,
        }
    }
}

impl Reader {
    /// Creates a reader for `wire`. `seed` is used to generate IDs that the upstream does not provide.
    pub fn new(wire: Wire, seed: &str) -> Self {
        let format_reader = match wire {
            Wire::Anthropic => FormatReader::Anthropic(anthropic::stream::Reader::default()),
            Wire::Gemini => FormatReader::Gemini(gemini::stream::Reader::new(seed)),
            Wire::Responses => FormatReader::Responses(responses::stream::Reader::default()),
            Wire::Converse => FormatReader::Converse(converse::stream::Reader::default()),
            Wire::Chat | Wire::Embeddings | Wire::GeminiEmbed | Wire::GeminiEmbedBatch | Wire::BedrockEmbed => {
                FormatReader::Chat(openai::stream::Reader::new(seed))
            }
        };
        Self {
            format_reader,
            rewrites: Rewrites::default(),
            seed: seed.to_owned(),
            stop_filter: None,
            surrogates: SurrogateJoiner::default(),
            template: DeltaTemplate::default(),
            rules: FailureRules::default(),
        }
    }

    /// Sets the target's rules for errors and finish reasons.
    #[must_use]
    pub fn with_rules(self, rules: FailureRules) -> Self {
        Self { rules, ..self }
    }

    /// Sets the changes that were made to the request to suit the upstream, such as renamed tools, so that the reader
    /// undoes them in the response.
    #[must_use]
    pub fn with_rewrites(mut self, mut rewrites: Rewrites) -> Self {
        if let FormatReader::Chat(reader) = &mut self.format_reader {
            reader.details.exchange = rewrites.chat_exchange.take();
        }
        Self { stop_filter: StopFilter::new(&rewrites.stop_sequences), rewrites, ..self }
    }

    /// Describes a part of the response that cannot be translated for the client, e.g. `audio`. Returns `None` if there
    /// is no such part. Call this when the response is complete.
    pub fn untranslatable_part(&mut self) -> Option<&'static str> {
        self.format_reader.skipped().loss()
    }

    fn revert_rewrites(&mut self, events: &mut Vec<Event>, from: usize) {
        events[from..].iter_mut().for_each(|event| self.rules.apply(event));
        let skipped = self.format_reader.skipped();
        skipped.observe(&events[from..]);
        let is_image = |event: &mut Event| matches!(event, Event::Open(Block::Image(_)));
        if self.rewrites.rejects_images() && events.extract_if(from.., is_image).count() > 0 {
            skipped.add_content("an image");
        }
        if !self.rewrites.is_empty() {
            events[from..].iter_mut().for_each(|event| self.rewrites.revert(event, &self.seed));
        }
        if let Some(stop_filter) = &mut self.stop_filter {
            stop_filter.apply(events, from);
        }
    }

    /// Adds the log probabilities in `data` to its events, `events[from..]`, if the client requested them.
    fn read_logprobs(&self, data: &str, events: &mut Vec<Event>, from: usize) -> Result<(), &'static str> {
        if !self.rewrites.wants_logprobs || !data.contains("\"logprobs") {
            return Ok(());
        }
        let tokens = match self.format_reader {
            FormatReader::Chat(_) => openai::logprobs::parse_chat(data),
            FormatReader::Responses(_) => openai::logprobs::parse_responses(data),
            FormatReader::Gemini(_) => gemini::logprobs::parse(data),
            FormatReader::Anthropic(_) | FormatReader::Converse(_) => return Ok(()),
        };
        Event::insert_logprobs(tokens.ok_or("contains malformed log probabilities")?, events, from);
        Ok(())
    }

    /// Parses the data of one stream event and appends the resulting events to `out`.
    pub fn parse_event(&mut self, data: &[u8], out: &mut Vec<Event>) -> Result<(), &'static str> {
        let text = from_utf8(data).map_err(|_| "is not valid UTF-8")?;
        let text = text.trim();
        // Data that is not JSON is only a keep-alive.
        if !text.starts_with('{') && text != "[DONE]" {
            return Ok(());
        }
        let joined = self.surrogates.join(text);
        let text = &*joined;
        let known = out.len();
        let read = self.read_event(text, out).and_then(|()| self.read_logprobs(text, out, known));
        self.revert_rewrites(out, known);
        read
    }

    fn read_event(&mut self, data: &str, out: &mut Vec<Event>) -> Result<(), &'static str> {
        if let Some(text) = self.template.read(data).and_then(|(text, _)| text.decode()) {
            out.push(Event::Delta(text.into_owned()));
            return Ok(());
        }
        let known = out.len();
        // Similar events can skip the parser only if they would not change its state.
        let is_repeatable = match &mut self.format_reader {
            FormatReader::Chat(reader) => reader.read(data, out).map(|()| reader.has_read_only_text),
            FormatReader::Anthropic(reader) => reader.parse_event(data, out).map(|()| reader.has_read_delta),
            FormatReader::Gemini(reader) => reader.read(data, out).map(|()| false),
            FormatReader::Responses(reader) => reader.parse_event(data, out).map(|()| false),
            FormatReader::Converse(reader) => reader.parse_event(data, out).map(|()| false),
        }?;
        if let (true, [Event::Delta(text)]) = (is_repeatable, &out[known..]) {
            self.template.learn(data, text);
        }
        Ok(())
    }

    /// Parses a non-streaming response and appends the resulting events to `out`.
    pub fn parse_response(&mut self, body: &[u8], out: &mut Vec<Event>) -> Result<(), &'static str> {
        let text = from_utf8(body).map_err(|_| "is not valid UTF-8")?;
        if sse::starts_stream(body) {
            return self.parse_stream(text, out);
        }
        if !text.trim_start().starts_with('{') {
            return Err("is not a JSON object");
        }
        let known = out.len();
        let read = match &mut self.format_reader {
            FormatReader::Chat(reader) => reader.parse_response(text, out),
            FormatReader::Anthropic(reader) => reader.parse_response(text, out),
            FormatReader::Gemini(reader) => reader.read(text, out),
            FormatReader::Responses(reader) => reader.parse_response(text, out),
            FormatReader::Converse(reader) => reader.parse_response(text, out),
        };
        let read = read.and_then(|()| self.read_logprobs(text, out, known));
        self.revert_rewrites(out, known);
        read
    }

    /// Parses a stream that an upstream sent in place of a non-streaming response.
    fn parse_stream(&mut self, text: &str, out: &mut Vec<Event>) -> Result<(), &'static str> {
        let known = out.len();
        for data in crate::sse::data(text.as_bytes()) {
            if !matches!(out[known..].last(), Some(Event::Done | Event::Failed(_))) {
                self.parse_event(&data, out)?;
            }
        }
        let has_ended = out[known..].iter().any(|event| matches!(event, Event::Stop(_) | Event::Failed(_)));
        if has_ended { Ok(()) } else { Err("is an incomplete stream") }
    }

    /// Removes and returns the JSON of the complete response object that the upstream sent at the end of a Responses
    /// API stream. Returns `None` for other formats, or if the object has not arrived.
    pub fn take_response(&mut self) -> Option<String> {
        if let FormatReader::Responses(reader) = &mut self.format_reader { reader.final_response.take() } else { None }
    }

    /// Returns the `sequence_number` that follows the last event read from a Responses API stream. Returns 0 for other
    /// formats, which do not number their events.
    pub fn next_sequence(&self) -> u64 {
        if let FormatReader::Responses(reader) = &self.format_reader { reader.sequence + 1 } else { 0 }
    }
}
