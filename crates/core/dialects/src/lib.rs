//! The wire dialects of models. Each reads its own form into the hub of `chat.rs` and writes it from there; none knows another.
//! This file only chooses: which dialect reads, which one writes. Nothing here waits, opens a connection or reads a file.

pub mod anthropic;
pub mod asked;
mod billing;
mod build;
mod caches;
pub mod chat;
pub mod cloud;
pub mod conversation;
pub mod embed;
pub mod error;
mod failures;
mod fields;
mod fit;
mod full_context;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
pub mod gemini;
pub mod habits;
mod halves;
pub mod json;
pub mod kinds;
mod lanes;
pub mod messages;
pub mod model_fields;
pub mod models;
pub mod openai;
mod outgoing;
pub mod own;
pub mod person;
mod pieces;
pub mod prefixes;
pub mod provider_tools;
pub mod refusal;
mod refused_parts;
pub mod repeatable;
pub mod responses;
mod schema;
mod seals;
pub mod shape;
mod splice;
pub mod sse;
mod stop_words;
mod stretches;
pub mod strings;
#[cfg(test)]
mod tests;
pub mod tokens;
mod unsealed;
pub mod vendor;
mod words;

use asked::RequestOutline;
use build::escaped;
use chat::{Answer, Block, Event, Failure};
pub use error::Error;
pub use failures::{FailedAnswer, failed_answer, failure};
pub use fit::Turned;
pub use full_context::FullContext;
use halves::Halves;
use outgoing::read_request;
pub use outgoing::{SMALL_BYTES_MAX, UpstreamBody, outgoing, shared};
pub use pieces::Pieces;
use simdutf8::basic::from_utf8;
use stop_words::Cutter;
pub use unsealed::without_seals;

/// Whose clients speak so: decides the envelope of errors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Family {
    /// OpenAI and everything alike.
    #[default]
    Openai,
    /// Anthropic.
    Anthropic,
    /// Gemini.
    Gemini,
}

/// What stands behind a model in paths of Gemini's.
const GEMINIS_VERBS: [&str; 5] =
    ["generateContent", "streamGenerateContent", "embedContent", "batchEmbedContents", "countTokens"];

impl Family {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Openai, Self::Anthropic, Self::Gemini];

    /// Tells the family on routes that several share, and on unknown ones.
    pub fn of(path: &str, query: Option<&str>, has_header: impl Fn(&str) -> bool) -> Self {
        // Most requests go here, and need no look at their headers.
        if matches!(path, "/v1/chat/completions" | "/v1/responses" | "/v1/embeddings") {
            return Self::Openai;
        }
        let keyed = query.is_some_and(|query| query.split('&').any(|pair| pair.starts_with("key=")));
        // Names of models may have a colon too: `llama3:8b`.
        let is_of_models = ["/v1/models/", "/models/"].iter().any(|start| path.starts_with(start));
        let verb = path.rsplit_once(':').is_some_and(|(_, verb)| !is_of_models || GEMINIS_VERBS.contains(&verb));
        let is_gemini_path = path.starts_with("/v1beta/") && !path.starts_with("/v1beta/openai/");
        let bare = path.trim_start_matches("/v1");
        let is_anthropic_path =
            path.starts_with("/anthropic/") || bare == "/messages" || bare.starts_with("/messages/");
        if is_anthropic_path {
            Self::Anthropic
        } else if has_header("x-goog-api-key") || keyed || verb || is_gemini_path {
            Self::Gemini
        } else if has_header("anthropic-version") {
            Self::Anthropic
        } else {
            Self::Openai
        }
    }
}

/// A form that requests and answers have on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wire {
    /// OpenAI's chat completions.
    Chat,
    /// OpenAI's responses.
    Responses,
    /// Anthropic's messages.
    Anthropic,
    /// Gemini's generateContent.
    Gemini,
    /// OpenAI's embeddings.
    Embeddings,
    /// Gemini's embedContent.
    GeminiEmbed,
    /// Gemini's batchEmbedContents.
    GeminiEmbedBatch,
}

/// What a route says of a request before its body is read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// Its form.
    pub wire: Wire,
    /// The model, where it stands in the path.
    pub model: Option<String>,
    /// Whether the path asks for a stream.
    pub stream: bool,
    /// Whether a stream is to be a JSON array.
    pub is_array: bool,
    /// Its kind, where it is no chat and no embedding.
    pub kind: Option<&'static kinds::Kind>,
}

impl Route {
    /// A route that says nothing else.
    pub fn of(wire: Wire) -> Self {
        Self { wire, model: None, stream: false, is_array: false, kind: None }
    }

    /// That of a kind.
    pub fn of_kind(kind: &'static kinds::Kind) -> Self {
        Self { kind: Some(kind), ..Self::of(kind.wire) }
    }
}

/// What a reply says beside what the model said.
#[derive(Clone, Debug)]
pub struct Meta {
    /// What its id is made of.
    pub id: String,
    /// Units: seconds of the wall clock since the Unix epoch.
    pub created_s: u64,
    /// The model that was asked for.
    pub model: String,
    /// Our own count of what it read, for clients that want to know before the upstream says.
    pub prompt_tokens: u64,
    /// Whether the client wants the usage at the end of a stream, where that is a wish.
    pub wants_usage: bool,
    /// Whether a stream is to be a JSON array.
    pub is_array: bool,
    /// What a response repeats of its request, as JSON.
    pub echo: Vec<(&'static str, String)>,
    /// Namespaces of its tools, where its dialect has them.
    pub namespaces: Vec<String>,
    /// Its tools whose input is a text, where its dialect has them.
    pub custom: Vec<String>,
}

impl Meta {
    /// Whether a block calls a tool whose input is a text.
    fn is_custom(&self, block: &Block) -> bool {
        matches!(block, Block::Tool { name, .. } if self.custom.contains(name))
    }
}

impl Wire {
    /// Those that ask for answers.
    const OF_ANSWERS: [Self; 4] = [Self::Chat, Self::Responses, Self::Anthropic, Self::Gemini];

    /// Whose clients speak so.
    pub fn family(self) -> Family {
        match self {
            Self::Chat | Self::Responses | Self::Embeddings => Family::Openai,
            Self::Anthropic => Family::Anthropic,
            Self::Gemini | Self::GeminiEmbed | Self::GeminiEmbedBatch => Family::Gemini,
        }
    }

    /// The member that holds the turns of a conversation; none where there is none.
    pub fn turns(self) -> Option<&'static str> {
        match self {
            Self::Chat | Self::Anthropic => Some("messages"),
            Self::Responses => Some("input"),
            Self::Gemini => Some("contents"),
            Self::Embeddings | Self::GeminiEmbed | Self::GeminiEmbedBatch => None,
        }
    }

    /// The lists in which sealed thoughts stand: turns, and their parts where these have any; none where the dialect seals nothing.
    fn sealed_lists(self) -> Option<(&'static str, &'static str)> {
        match self {
            Self::Anthropic => Some(("messages", "content")),
            Self::Gemini => Some(("contents", "parts")),
            Self::Responses => Some(("input", "")),
            Self::Chat | Self::Embeddings | Self::GeminiEmbed | Self::GeminiEmbedBatch => None,
        }
    }

    /// The member with the cap of the output, and the member that this one stands in; none where a target says how it is called.
    fn output_cap(self) -> Option<(&'static str, &'static str)> {
        match self {
            Self::Anthropic => Some(("", "max_tokens")),
            Self::Gemini => Some(("generationConfig", "maxOutputTokens")),
            Self::Responses => Some(("", "max_output_tokens")),
            Self::Chat | Self::Embeddings | Self::GeminiEmbed | Self::GeminiEmbedBatch => None,
        }
    }

    /// What traces call a request.
    pub fn operation(self) -> &'static str {
        if self.is_embedding() { "embeddings" } else { self.family().vendor().operation }
    }

    /// Reads the head of a request whose tokens are to be counted.
    ///
    /// # Errors
    /// As [`Self::head`].
    pub fn head_to_count(self, body: &[u8]) -> Result<RequestOutline, Error> {
        match self {
            Self::Anthropic => anthropic::head_to_count(body),
            Self::Responses => responses::head(body),
            // No route counts the others.
            Self::Gemini | Self::Chat | Self::Embeddings | Self::GeminiEmbed | Self::GeminiEmbedBatch => {
                gemini::head_to_count(body)
            }
        }
    }

    /// Writes what such a request is answered.
    pub fn counted(self, tokens: u64) -> String {
        match self {
            Self::Anthropic => format!(r#"{{"input_tokens":{tokens}}}"#),
            Self::Responses => format!(r#"{{"object":"response.input_tokens","input_tokens":{tokens}}}"#),
            Self::Gemini | Self::Chat | Self::Embeddings | Self::GeminiEmbed | Self::GeminiEmbedBatch => {
                embed::counted(tokens)
            }
        }
    }

    /// Whether it asks for embeddings.
    pub fn is_embedding(self) -> bool {
        matches!(self, Self::Embeddings | Self::GeminiEmbed | Self::GeminiEmbedBatch)
    }

    /// Reads the head of a request.
    ///
    /// # Errors
    /// [`Error::Invalid`] names the member that is missing or of a wrong type.
    pub fn head(route: &Route, body: &[u8]) -> Result<RequestOutline, Error> {
        if let Some(kind) = route.kind {
            return kinds::head(kind, body);
        }
        let mut asked = match route.wire {
            Self::Chat => openai::head(body)?,
            Self::Responses => responses::head(body)?,
            Self::Anthropic => anthropic::head(body)?,
            Self::Gemini => gemini::head(body)?,
            Self::Embeddings | Self::GeminiEmbed | Self::GeminiEmbedBatch => embed::head(route.wire, body)?,
        };
        if let Some(model) = &route.model {
            asked.head.model.clone_from(model);
        }
        asked.head.stream |= route.stream;
        Ok(asked)
    }

    /// Where an upstream of this form takes a request, behind its base URL.
    pub fn path(self, model: &str, is_stream: bool) -> String {
        let verb = match self {
            Self::Chat => return "/chat/completions".to_owned(),
            Self::Responses => return "/responses".to_owned(),
            Self::Embeddings => return "/embeddings".to_owned(),
            Self::Anthropic => return "/messages".to_owned(),
            Self::Gemini if is_stream => "streamGenerateContent?alt=sse",
            Self::Gemini => "generateContent",
            Self::GeminiEmbed => "embedContent",
            Self::GeminiEmbedBatch => "batchEmbedContents",
        };
        let kind = if model.contains('/') { "" } else { "models/" };
        format!("/{kind}{}:{verb}", escaped(model))
    }
}

/// Reads an upstream's answer, plain or streamed, into the events of the hub.
#[derive(Debug)]
pub struct Reader {
    reading: Reading,
    turned: Turned,
    /// Makes ids where the upstream gives none.
    seed: String,
    /// Ends the answer at stop words that the model does not take.
    cutter: Option<Cutter>,
    halves: Halves,
}

#[derive(Debug)]
enum Reading {
    Chat(openai::stream::Reader),
    Anthropic(anthropic::stream::Reader),
    Gemini(gemini::stream::Reader),
    Responses(responses::stream::Reader),
}

impl Reader {
    /// `seed` makes ids where the upstream gives none.
    pub fn new(wire: Wire, seed: &str) -> Self {
        let reading = match wire {
            Wire::Anthropic => Reading::Anthropic(anthropic::stream::Reader::default()),
            Wire::Gemini => Reading::Gemini(gemini::stream::Reader::new(seed)),
            Wire::Responses => Reading::Responses(responses::stream::Reader::default()),
            Wire::Chat | Wire::Embeddings | Wire::GeminiEmbed | Wire::GeminiEmbedBatch => {
                Reading::Chat(openai::stream::Reader::default())
            }
        };
        Self { reading, turned: Turned::default(), seed: seed.to_owned(), cutter: None, halves: Halves::default() }
    }

    /// Turns back what was said otherwise in the request.
    #[must_use]
    pub fn turning(self, turned: Turned) -> Self {
        Self { cutter: Cutter::new(&turned.stop_words), turned, ..self }
    }

    fn turn_back(&mut self, events: &mut Vec<Event>, from: usize) {
        if !self.turned.is_empty() {
            events[from..].iter_mut().for_each(|event| self.turned.back(event, &self.seed));
        }
        if let Some(cutter) = &mut self.cutter {
            cutter.cut(events, from);
        }
    }

    /// Reads the data of one event.
    ///
    /// # Errors
    /// Says what is wrong with it.
    pub fn event(&mut self, data: &[u8], out: &mut Vec<Event>) -> Result<(), &'static str> {
        let text = from_utf8(data).map_err(|_| "is not valid UTF-8")?;
        let text = text.trim();
        // What is no JSON keeps the connection open, and says nothing.
        if !text.starts_with('{') && text != "[DONE]" {
            return Ok(());
        }
        let joined = self.halves.join(text);
        let text = &*joined;
        let known = out.len();
        let read = match &mut self.reading {
            Reading::Chat(reader) => reader.read(text, out),
            Reading::Anthropic(reader) => reader.event(text, out),
            Reading::Gemini(reader) => reader.read(text, out),
            Reading::Responses(reader) => reader.event(text, out),
        };
        self.turn_back(out, known);
        read
    }

    /// Reads a whole answer.
    ///
    /// # Errors
    /// Says what is wrong with it.
    pub fn answer(&mut self, body: &[u8], out: &mut Vec<Event>) -> Result<(), &'static str> {
        let text = from_utf8(body).map_err(|_| "is not valid UTF-8")?;
        if !text.trim_start().starts_with('{') {
            return Err("is not a JSON object");
        }
        let known = out.len();
        let read = match &mut self.reading {
            Reading::Chat(reader) => reader.answer(text, out),
            Reading::Anthropic(reader) => reader.answer(text, out),
            Reading::Gemini(reader) => reader.read(text, out),
            Reading::Responses(reader) => reader.answer(text, out),
        };
        self.turn_back(out, known);
        read
    }

    /// The whole response as the upstream sent it at the end, where its dialect has such a thing.
    pub fn whole(&mut self) -> Option<String> {
        if let Reading::Responses(reader) = &mut self.reading { reader.whole.take() } else { None }
    }

    /// The number of the event that comes next, where events are numbered.
    pub fn next_sequence(&self) -> u64 {
        if let Reading::Responses(reader) = &self.reading { reader.sequence + 1 } else { 0 }
    }
}

/// Writes a stream for a client out of the hub's events.
#[derive(Debug)]
pub struct Writer(Writing);

#[derive(Debug)]
enum Writing {
    Chat(openai::reply::Writer),
    Anthropic(anthropic::reply::Writer),
    Gemini(gemini::reply::Writer),
    Responses(responses::reply::Writer),
}

impl Writer {
    /// `meta` is what the reply says beside what the model said.
    pub fn new(wire: Wire, meta: Meta) -> Self {
        Self(match wire {
            Wire::Anthropic => Writing::Anthropic(anthropic::reply::Writer::new(meta)),
            Wire::Gemini => Writing::Gemini(gemini::reply::Writer::new(meta)),
            Wire::Responses => Writing::Responses(responses::reply::Writer::new(meta)),
            Wire::Chat | Wire::Embeddings | Wire::GeminiEmbed | Wire::GeminiEmbedBatch => {
                Writing::Chat(openai::reply::Writer::new(meta))
            }
        })
    }

    /// Writes what an event means.
    pub fn event(&mut self, event: Event, out: &mut Vec<u8>) {
        match &mut self.0 {
            Writing::Chat(writer) => writer.event(event, out),
            Writing::Anthropic(writer) => writer.event(event, out),
            Writing::Gemini(writer) => writer.event(event, out),
            Writing::Responses(writer) => writer.event(event, out),
        }
    }

    /// Writes the end.
    pub fn end(&mut self, out: &mut Vec<u8>) {
        match &mut self.0 {
            Writing::Chat(writer) => writer.end(out),
            Writing::Anthropic(writer) => writer.end(out),
            Writing::Gemini(writer) => writer.end(out),
            Writing::Responses(writer) => writer.end(out),
        }
    }

    /// Writes the end of a stream that broke, where the dialect has a way of its own for that.
    pub fn fail(&mut self, failure: &Failure, out: &mut Vec<u8>) {
        if let Writing::Responses(writer) = &mut self.0 {
            writer.fail(failure, out);
        }
    }

    /// Ends an answer that is one JSON array with an error as its last element; whether it is one.
    pub fn end_array(&mut self, error: &str, out: &mut Vec<u8>) -> bool {
        if let Writing::Gemini(writer) = &mut self.0 { writer.end_array(error, out) } else { false }
    }

    /// Bytes of the answer that are held until its end.
    pub fn held_bytes(&self) -> usize {
        match &self.0 {
            Writing::Responses(writer) => writer.held_bytes(),
            Writing::Gemini(writer) => writer.held_bytes(),
            Writing::Chat(_) | Writing::Anthropic(_) => 0,
        }
    }

    /// The whole response that was written, where the dialect has such a thing.
    pub fn whole(&mut self) -> Option<String> {
        if let Writing::Responses(writer) = &mut self.0 { writer.whole.take() } else { None }
    }
}

/// Writes an answer in one piece.
pub fn write_answer(wire: Wire, answer: &Answer, meta: &Meta) -> Vec<u8> {
    match wire {
        Wire::Anthropic => anthropic::reply::answer(answer, meta),
        Wire::Gemini => gemini::reply::answer(answer, meta),
        Wire::Responses => responses::reply::answer(answer, meta),
        Wire::Chat | Wire::Embeddings | Wire::GeminiEmbed | Wire::GeminiEmbedBatch => {
            openai::reply::answer(answer, meta)
        }
    }
}

/// Says that a body is no JSON, without repeating what it holds.
pub(crate) fn not_json(cause: &serde_json::Error) -> Error {
    let (line, column) = (cause.line(), cause.column());
    let message = format!("the request body is not valid JSON (line {line} column {column})");
    Error::Invalid { message, param: None }
}
