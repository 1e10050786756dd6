//! Parses the outline of a request without building a JSON tree.
//!
//! The outline contains the fields that the gateway needs and the byte ranges that it may have to rewrite. Each API
//! format maps its field names through [`FieldNames`], and this module handles the values.
//!
//! Parsers disagree on which duplicate of a field takes effect. The gateway therefore uses the value that allows the
//! highest usage and rewrites every duplicate, so that no upstream can interpret the request differently.

use super::fields::{Members, elements};
use super::json::{self, Field, Member, range_in};
use super::{Wire, invalid_json_error};
use crate::chat::{RequestParams, RequestedTier};
use crate::error::Error;
use crate::hashed_chunks::{self, ChunkBoundaries};
use crate::model_fields::ModelField;
use crate::tokens::{INLINE_BYTES_MAX, Meter, PER_REQUEST, TextHash, TokenSource, Tokenizer};
use memchr::memmem::Finder;
use model_types::endpoints::EndpointKind;
use serde::Deserialize;
use simdutf8::basic::from_utf8;
use std::marker::PhantomData;
use std::ops::Range;
use std::sync::LazyLock;

/// The maximum number of completions that one request may ask for. It matches OpenAI's limit on the `n` parameter.
const CHOICES_MAX: u64 = 128;
/// The largest accepted output token limit. No model generates more in one response, so larger values are mistakes.
const OUTPUT_MAX: u64 = 1 << 31;

/// A shallow summary of a request body: the parameters that the gateway needs, such as the model, and the byte ranges
/// of the fields that it may read or rewrite later.
#[derive(Clone, Debug)]
pub struct RequestOutline {
    /// The wire format of the request.
    pub wire: Wire,
    /// The endpoint type, for endpoints other than chat and embeddings.
    pub kind: Option<&'static EndpointKind>,
    /// The number of independent prompts in the request, each of which gets its own completion. It is 1 except for
    /// legacy completions requests, whose `prompt` can be an array.
    pub prompt_count: u64,
    /// The request parameters that the gateway needs.
    pub params: RequestParams,
    /// The offset just after the opening brace of the body.
    pub(super) fields_start: usize,
    pub(super) model_ranges: Vec<Range<usize>>,
    /// Whether the request has a field other than `model`, such as `fallbacks`, that could make the upstream use a
    /// different model.
    pub has_extra_model_fields: bool,
    pub(super) caps: Vec<OutputCapField>,
    /// The positions of the Gemini `generationConfig` objects that have no output token limit, so that the gateway can
    /// insert one.
    pub(super) cap_parents: Vec<OutputCapParent>,
    pub(super) stream_options: Vec<Range<usize>>,
    prompts: Vec<NamedRange>,
    schemas: Vec<NamedRange>,
    /// The lists of tools that the input items of a Responses request define.
    item_tools: Vec<Range<usize>>,
    other_fields: Vec<NamedRange>,
    chunk_boundaries: ChunkBoundaries,
}

/// The name of a top-level field and the byte range of its value.
type NamedRange = (&'static str, Range<usize>);

#[derive(Clone, Debug)]
pub(super) struct OutputCapField {
    pub(super) name: &'static str,
    pub(super) is_null: bool,
    pub(super) value: Range<usize>,
}

#[derive(Clone, Debug)]
pub(super) struct OutputCapParent {
    /// The byte offset in the request body just after the opening brace of the `generationConfig` object, where the
    /// output token limit is inserted.
    pub(super) fields_start: usize,
    pub(super) is_empty: bool,
}

/// The role of a top-level request field, which determines how the parser handles its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TopField {
    Model,
    /// A field that contains the prompt or part of it, such as `messages`. The payload is the field name.
    Prompt(&'static str),
    Stream,
    StreamOptions,
    /// A field that contains an output token limit, such as `max_tokens`. The payload is the field name.
    Cap(&'static str),
    Choices,
    ServiceTier,
    /// A field that contains tool definitions or an output schema, whose raw JSON counts toward the input tokens. The
    /// payload is the field name.
    Schema(&'static str),
    /// A field that the parser does not interpret. Its byte range is recorded so that the value can be looked up later.
    /// The payload is the field name.
    Other(&'static str),
    /// Gemini's `generationConfig`.
    Generation,
    /// A field other than `model`, such as `fallbacks`, that could make the upstream use a different model.
    ExtraModel,
}

fn extra_model_field(name: &str) -> Option<TopField> {
    ModelField::from_name(name).map(|_| TopField::ExtraModel)
}

/// Describes the top-level request fields of one API format, so that a single parser can read requests in every format.
pub(crate) trait FieldNames {
    /// The name of the required top-level field that contains the prompt, e.g. `messages`.
    const PROMPT: &'static str;
    /// The name of the field that refers to a prompt template at the provider. It makes the prompt field optional.
    const TEMPLATE: Option<&'static str> = None;
    /// Whether the prompt field must be a non-empty array.
    const IS_LIST: bool = true;
    /// Whether the body contains the model name.
    const HAS_MODEL: bool = true;
    /// Returns the meaning of the top-level field `name`, or `None` if the field is not recognized.
    fn classify(name: &str) -> Option<TopField>;
}

struct KnownTopField<N>(TopField, PhantomData<N>);

impl<N: FieldNames> Field for KnownTopField<N> {
    fn from_name(name: &str) -> Option<Self> {
        N::classify(name).or_else(|| extra_model_field(name)).map(|top| Self(top, PhantomData))
    }
}

/// Parses a request body into a [`RequestOutline`] without building a JSON tree. `N` supplies the field names of the
/// API format.
pub(crate) fn read<N: FieldNames>(wire: Wire, body: &[u8]) -> Result<RequestOutline, Error> {
    let text = body_as_str(body)?;
    let mut cuts = ChunkBoundaries::default();
    let cut = |start, at| cuts.handle_comma(body, start, at);
    let members = json::members_with::<KnownTopField<N>>(text, cut).map_err(|cause| invalid_json_error(&cause))?;
    let mut outline = RequestOutline { chunk_boundaries: cuts, ..RequestOutline::empty(wire, text) };
    let mut has_prompt = false;
    for Member { field: KnownTopField(top, _), raw } in members {
        has_prompt |= top == TopField::Prompt(N::PROMPT);
        has_prompt |= N::TEMPLATE.is_some_and(|name| top == TopField::Prompt(name)) && raw.starts_with('{');
        outline.record_field::<N>(text, top, raw)?;
        if wire == Wire::Responses && top == TopField::Prompt(N::PROMPT) {
            outline.item_tools.extend(crate::item_tools::lists(raw).map(|list| range_in(text, list)));
        }
    }
    if N::HAS_MODEL && outline.model_ranges.is_empty() {
        return Err(Error::invalid("model", "You must provide a model parameter."));
    }
    if !has_prompt {
        return Err(Error::invalid(N::PROMPT, format!("Missing required parameter: '{}'.", N::PROMPT)));
    }
    Ok(outline)
}

/// Parses a request for the endpoint type `kind` into a [`RequestOutline`]. `named` maps each top-level field name to
/// its meaning for that endpoint type.
pub(crate) fn read_for_endpoint(
    kind: &'static EndpointKind,
    body: &[u8],
    named: impl Fn(&str) -> Option<TopField>,
) -> Result<RequestOutline, Error> {
    struct EndpointFields;
    impl FieldNames for EndpointFields {
        const PROMPT: &'static str = "";
        fn classify(_: &str) -> Option<TopField> {
            None
        }
    }
    let text = body_as_str(body)?;
    let Members(members) = serde_json::from_str(text).map_err(|cause| invalid_json_error(&cause))?;
    let mut outline = RequestOutline { kind: Some(kind), ..RequestOutline::empty(kind.wire, text) };
    for (name, raw) in members {
        match named(&name).or_else(|| extra_model_field(&name)) {
            // Form fields are strings, so also accept a quoted `true`.
            Some(TopField::Stream) => outline.params.stream |= raw.trim_matches('"').eq_ignore_ascii_case("true"),
            Some(top) => outline.record_field::<EndpointFields>(text, top, raw)?,
            None => {}
        }
    }
    Ok(outline)
}

fn body_as_str(body: &[u8]) -> Result<&str, Error> {
    from_utf8(body)
        .map_err(|_| Error::Invalid { message: "The request body is not valid UTF-8.".to_owned(), param: None })
}

impl RequestOutline {
    fn empty(wire: Wire, text: &str) -> Self {
        Self {
            wire,
            kind: None,
            prompt_count: 1,
            params: RequestParams { choices: 1, ..RequestParams::default() },
            fields_start: text.find('{').map_or(0, |at| at + 1),
            model_ranges: Vec::new(),
            has_extra_model_fields: false,
            caps: Vec::new(),
            cap_parents: Vec::new(),
            stream_options: Vec::new(),
            prompts: Vec::new(),
            schemas: Vec::new(),
            item_tools: Vec::new(),
            other_fields: Vec::new(),
            chunk_boundaries: ChunkBoundaries::default(),
        }
    }

    /// Returns the operation name for this request's trace: the name of the endpoint type if `kind` is set, and
    /// otherwise the operation name of the API format, e.g. `embeddings`.
    pub fn operation(&self) -> &'static str {
        self.kind.map_or_else(|| self.wire.operation(), |kind| kind.name)
    }

    fn record_field<N: FieldNames>(&mut self, text: &str, top: TopField, raw: &str) -> Result<(), Error> {
        let at = range_in(text, raw);
        let head = &mut self.params;
        match top {
            TopField::Model => {
                head.model = parse_string("model", raw)?.ok_or_else(|| type_error("model", "a string"))?;
                if head.model.is_empty() {
                    return Err(Error::invalid("model", "You must provide a model parameter."));
                }
                self.model_ranges.push(at);
            }
            TopField::Prompt(name) => {
                if name == N::PROMPT && N::IS_LIST {
                    check_non_empty_array(name, raw)?;
                }
                self.prompts.push((name, at));
            }
            TopField::Stream => head.stream |= parse_bool("stream", raw)?,
            TopField::StreamOptions => {
                head.wants_usage |= wants_usage(raw)?;
                self.stream_options.push(at);
            }
            TopField::Cap(name) => self.record_cap(name, raw, at)?,
            TopField::Choices => self.record_choices("n", raw)?,
            TopField::ServiceTier => {
                head.service_tier = match parse_string("service_tier", raw)?.as_deref() {
                    Some("priority") => RequestedTier::Priority,
                    Some("flex") => RequestedTier::Flex,
                    _ => RequestedTier::Standard,
                };
                self.other_fields.push(("service_tier", at));
            }
            TopField::Schema(name) => self.schemas.push((name, at)),
            TopField::Other(name) => self.other_fields.push((name, at)),
            TopField::Generation => self.record_generation_config(text, raw, at.start)?,
            TopField::ExtraModel => self.has_extra_model_fields = true,
        }
        Ok(())
    }

    fn record_cap(&mut self, name: &'static str, raw: &str, value: Range<usize>) -> Result<(), Error> {
        // Anthropic accepts a limit of 0 to warm its cache without generating output (platform.claude.com, prompt
        // caching). Evaluations use the same limit on legacy completions to get the log probabilities of a prompt.
        let min = u64::from(self.wire != Wire::Anthropic && !self.kind.is_some_and(EndpointKind::has_chat_responses));
        let cap = parse_integer(name, raw, min, OUTPUT_MAX)?;
        self.params.output_max = self.params.output_max.max(cap);
        self.caps.push(OutputCapField { name, is_null: cap.is_none(), value });
        Ok(())
    }

    fn record_choices(&mut self, name: &'static str, raw: &str) -> Result<(), Error> {
        if let Some(choices) = parse_integer(name, raw, 1, CHOICES_MAX)? {
            self.params.choices = self.params.choices.max(choices);
        }
        Ok(())
    }

    fn record_generation_config(&mut self, text: &str, raw: &str, start: usize) -> Result<(), Error> {
        if raw == "null" {
            return Ok(());
        }
        let not_an_object = || type_error("generationConfig", "an object");
        let members = json::members::<GenerationField>(raw).map_err(|_| not_an_object())?;
        let mut has_cap = false;
        for Member { field, raw } in members {
            match field {
                GenerationField::Cap => {
                    has_cap = true;
                    self.record_cap("maxOutputTokens", raw, range_in(text, raw))?;
                }
                GenerationField::Choices => self.record_choices("candidateCount", raw)?,
                GenerationField::Schema => self.schemas.push(("responseSchema", range_in(text, raw))),
                GenerationField::Thinking => {
                    let members = json::members::<ThinkingBudgetField>(raw).unwrap_or_default();
                    let budgets = members.iter().filter_map(|member| member.raw.parse::<u64>().ok());
                    self.params.thinking_tokens = budgets.fold(self.params.thinking_tokens, u64::max).min(OUTPUT_MAX);
                }
            }
        }
        if !has_cap {
            let is_empty = raw[1..].trim_start() == "}";
            self.cap_parents.push(OutputCapParent { fields_start: start + 1, is_empty });
        }
        Ok(())
    }

    /// Returns the byte range of each `"developer"` role value in the messages of an OpenAI request, so that the role
    /// can be replaced for servers that do not recognize it.
    pub(super) fn developer_role_ranges(&self, body: &[u8]) -> Vec<Range<usize>> {
        const DEVELOPER: &str = "\"developer\"";
        static FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(DEVELOPER));
        // This runs for every request and few contain the role, so search the bytes before parsing.
        let prompts =
            self.prompts.iter().filter(|(_, at)| FINDER.find(&body[at.clone()]).is_some()).collect::<Vec<_>>();
        if prompts.is_empty() {
            return Vec::new();
        }
        let Ok(text) = from_utf8(body) else { return Vec::new() };
        let prompts = prompts.into_iter().map(|(_, at)| &text[at.clone()]);
        let messages = prompts.flat_map(|prompt| elements("messages", prompt).unwrap_or_default());
        let members = messages.filter_map(|message| Members::parse(message.raw)).flat_map(|Members(members)| members);
        members.filter(|(name, raw)| name == "role" && *raw == DEVELOPER).map(|(_, raw)| range_in(text, raw)).collect()
    }

    /// Returns the byte range of the value of the top-level field `name` in the request body. Returns `None` if the
    /// field is absent, or is not one of the fields that the outline records in `other_fields`, such as `metadata`.
    pub(super) fn field_range(&self, name: &str) -> Option<Range<usize>> {
        self.other_fields.iter().rfind(|(known, _)| *known == name).map(|(_, at)| at.clone())
    }

    /// Returns the raw JSON value of the top-level field `name`, or `None` if the field is absent or the outline does
    /// not track it. If the field is duplicated, returns the last value.
    pub fn member<'a>(&self, body: &'a [u8], name: &str) -> Option<&'a str> {
        self.members(body, name).last()
    }

    /// Returns the parts of `body` outside its prompts and tools. They contain the request's settings, and are short
    /// enough to search.
    pub(super) fn setting_parts<'a>(&self, body: &'a [u8]) -> Vec<&'a [u8]> {
        let tools = self.schemas.iter().filter(|(name, _)| *name == "tools");
        let mut skipped: Vec<_> = self.prompts.iter().chain(tools).map(|(_, at)| (at.start, at.end)).collect();
        skipped.sort_unstable();
        skipped.push((body.len(), body.len()));
        let mut from = 0;
        skipped.into_iter().filter_map(|(start, end)| body.get(std::mem::replace(&mut from, end)..start)).collect()
    }

    /// Works like [`Self::member`], but yields the value of every duplicate.
    pub fn members<'a>(&self, body: &'a [u8], name: &str) -> impl Iterator<Item = &'a str> {
        let known = self.other_fields.iter().chain(&self.schemas).chain(&self.prompts);
        known.filter(move |(known, _)| *known == name).filter_map(|(_, at)| from_utf8(body.get(at.clone())?).ok())
    }

    /// Returns the raw JSON value of every `tools` field, at the top level and in input items.
    pub fn tool_lists<'a>(&self, body: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        let top = self.schemas.iter().filter(|(name, _)| *name == "tools").map(|(_, at)| at);
        top.chain(&self.item_tools).filter_map(|at| body.get(at.clone()))
    }

    /// Returns the name and raw value of each prompt field.
    pub fn prompts<'a>(&self, body: &'a [u8]) -> impl Iterator<Item = (&'static str, &'a str)> {
        self.prompts.iter().filter_map(|(name, at)| Some((*name, from_utf8(body.get(at.clone())?).ok()?)))
    }

    /// Returns `thinking.budget_tokens` of an Anthropic request, or 0 if it is not set. These reasoning tokens count
    /// toward the request's output token limit.
    pub fn thinking_budget(&self, body: &[u8]) -> u64 {
        #[derive(Deserialize)]
        struct Thinking {
            budget_tokens: Option<u64>,
        }
        let set = self.member(body, "thinking").and_then(|raw| serde_json::from_str::<Thinking>(raw).ok());
        set.and_then(|set| set.budget_tokens).unwrap_or(0)
    }

    /// Returns the end user ID in the request's `metadata.user_id` field, or `None` if it is missing or not a string.
    pub fn user_id(&self, body: &[u8]) -> Option<String> {
        #[derive(Deserialize)]
        struct Metadata {
            user_id: Option<String>,
        }
        serde_json::from_str::<Metadata>(self.member(body, "metadata")?).ok()?.user_id
    }

    /// Counts input tokens like [`RequestOutline::count_prompt`], but only if that is quick. Returns `None` if more
    /// than [`INLINE_BYTES_MAX`] bytes of text are not in the token count cache and would have to be tokenized.
    pub fn count_cached_prompt(&self, body: &[u8], tokenizer: Tokenizer) -> Option<u64> {
        let mut meter = Meter::new(tokenizer).with_byte_limit(INLINE_BYTES_MAX);
        let tokens = self.count_with_meter(&mut meter, body);
        meter.is_within_limit().then_some(tokens)
    }

    /// Counts the input tokens of the request `body` with the token counter `meter`.
    pub fn count_prompt(&self, body: &[u8], mut meter: Meter) -> u64 {
        self.count_with_meter(&mut meter, body)
    }

    fn count_with_meter(&self, meter: &mut Meter, body: &[u8]) -> u64 {
        let text = |range: &Range<usize>| from_utf8(&body[range.clone()]).unwrap_or_default();
        for (_, prompt) in &self.prompts {
            for (stretch, hash) in self.chunk_boundaries.chunks(prompt) {
                let count = |meter: &mut Meter| json::visit_raw_texts(text(&stretch), &mut |piece| meter.add(piece));
                if stretch.len() >= hashed_chunks::BYTES_MIN / 2 {
                    meter.add_cached(hash.unwrap_or_else(|| TextHash::new(&body[stretch.clone()])), count)
                } else {
                    count(meter)
                }
            }
        }
        for (_, schema) in &self.schemas {
            meter.add(TokenSource::Text(text(schema)));
        }
        meter.tokens().saturating_add(PER_REQUEST)
    }
}

enum GenerationField {
    Cap,
    Choices,
    Schema,
    Thinking,
}

impl Field for GenerationField {
    fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "maxOutputTokens" | "max_output_tokens" => Self::Cap,
            "candidateCount" | "candidate_count" => Self::Choices,
            "responseSchema" | "response_schema" | "responseJsonSchema" | "response_json_schema" => Self::Schema,
            "thinkingConfig" | "thinking_config" => Self::Thinking,
            _ => return None,
        })
    }
}

struct ThinkingBudgetField;

impl Field for ThinkingBudgetField {
    fn from_name(name: &str) -> Option<Self> {
        matches!(name, "thinkingBudget" | "thinking_budget").then_some(Self)
    }
}

fn check_non_empty_array(name: &'static str, raw: &str) -> Result<(), Error> {
    // Google also accepts a single turn that is not wrapped in an array.
    if name == "contents" && raw.starts_with('{') {
        return Ok(());
    }
    if !raw.starts_with('[') {
        return Err(type_error(name, "an array"));
    }
    if raw[1..].trim_start().starts_with(']') {
        return Err(Error::invalid(name, format!("'{name}' must contain at least one element.")));
    }
    Ok(())
}

fn type_error(param: &'static str, expected: &str) -> Error {
    super::fields::type_error(param, expected)
}

fn parse_string(param: &'static str, raw: &str) -> Result<Option<String>, Error> {
    serde_json::from_str(raw).map_err(|_| type_error(param, "a string"))
}

/// Returns whether `raw`, the JSON value of a request's `stream_options` field, sets `include_usage` to `true`.
fn wants_usage(raw: &str) -> Result<bool, Error> {
    if raw == "null" {
        return Ok(false);
    }
    let members = json::members::<IncludeUsage>(raw).map_err(|_| type_error("stream_options", "an object"))?;
    let mut wants = false;
    for member in members {
        wants |= parse_bool("stream_options", member.raw)?;
    }
    Ok(wants)
}

/// The `include_usage` field of `stream_options`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IncludeUsage;

impl Field for IncludeUsage {
    fn from_name(name: &str) -> Option<Self> {
        (name == "include_usage").then_some(Self)
    }
}

pub(super) fn parse_bool(param: &'static str, raw: &str) -> Result<bool, Error> {
    match raw {
        "true" => Ok(true),
        "false" | "null" => Ok(false),
        _ => Err(type_error(param, "a boolean")),
    }
}

fn parse_integer(param: &'static str, raw: &str, min: u64, max: u64) -> Result<Option<u64>, Error> {
    if raw == "null" {
        return Ok(None);
    }
    let digits = raw.strip_prefix('-').unwrap_or(raw);
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(type_error(param, "an integer"));
    }
    match raw.parse::<u64>() {
        Ok(value) if (min..=max).contains(&value) => Ok(Some(value)),
        Ok(value) if value < min => Err(Error::invalid(param, format!("'{param}' must be at least {min}."))),
        Err(_) if raw.starts_with('-') => Err(Error::invalid(param, format!("'{param}' must be at least {min}."))),
        _ => Err(Error::invalid(param, format!("'{param}' must be at most {max}."))),
    }
}

#[cfg(test)]
mod tests {
    use crate::tokens::{Meter, PER_MESSAGE, PER_REQUEST, Tokenizer};
    use crate::{Route, Wire};
    use serde_json::json;

    #[test]
    fn a_growing_conversation_is_counted_by_its_texts_and_only_new_text_is_cached() {
        let said = |turn: usize| format!("{turn}\t\"é\",\n").repeat([3, 900, 40][turn % 3]);
        for tokenizer in Tokenizer::CONCRETE {
            let mut turns = Vec::new();
            let mut expected = PER_REQUEST;
            for turn in 0..40 {
                turns.push(json!({"role": "user", "content": said(turn)}));
                expected += PER_MESSAGE + crate::tokens::count(tokenizer, &said(turn));
                let body = format!("{:#}", json!({"model": "m", "messages": turns, "stop": ["a", "b"]})).into_bytes();
                let asked = crate::parse_outline(&Route::from_wire(Wire::Chat), &body).unwrap();
                assert_eq!(asked.count_prompt(&body, Meter::new(tokenizer)), expected, "{tokenizer:?} {turn}");
                assert_eq!(asked.count_cached_prompt(&body, tokenizer), Some(expected));
            }
        }
    }

    #[test]
    fn a_chunk_that_did_not_fit_is_not_cached() {
        let turns: Vec<_> = (0..9).map(|turn| json!({"content": format!("new {turn} ").repeat(3_000)})).collect();
        let body = json!({"model": "m", "messages": turns}).to_string().into_bytes();
        let asked = crate::parse_outline(&Route::from_wire(Wire::Chat), &body).unwrap();
        assert_eq!(asked.count_cached_prompt(&body, Tokenizer::O200kBase), None);
        let counted = asked.count_prompt(&body, Meter::new(Tokenizer::O200kBase));
        let each =
            turns.iter().map(|turn| crate::tokens::count(Tokenizer::O200kBase, turn["content"].as_str().unwrap()));
        assert_eq!(counted, each.sum::<u64>() + PER_REQUEST);
    }

    #[test]
    fn recorded_fields_are_found_by_name_and_the_last_duplicate_wins() {
        let body = br#"{"model":"m","max_tokens":9,"messages":[{}],"tools":[1],"tools":[2],"metadata":{"user_id":"u"},
            "thinking":{"type":"enabled","budget_tokens":7}}"#;
        let asked = crate::parse_outline(&Route::from_wire(Wire::Anthropic), body).unwrap();
        assert_eq!((asked.member(body, "tools"), asked.member(body, "functions")), (Some("[2]"), None));
        assert_eq!((asked.user_id(body).as_deref(), asked.thinking_budget(body)), (Some("u"), 7));
        assert_eq!(asked.prompts(body).collect::<Vec<_>>(), [("messages", "[{}]")]);
    }
}
