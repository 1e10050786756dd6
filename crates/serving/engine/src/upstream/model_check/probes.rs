//! The requests that the full model check sends, written as a client would write them.

use dialects::Wire;
use dialects::chat::PromptCaching;
use serde_json::{Value, json};

/// The output token limit of a test request. It leaves room for a reasoning model to think briefly.
pub(super) const OUTPUT_TOKENS: u64 = 512;
/// The output token limit of the request that tests whether the provider applies the limit.
pub(super) const SHORT_OUTPUT_TOKENS: u64 = 16;
/// The last number that the model is asked to count to, which does not fit in [`SHORT_OUTPUT_TOKENS`].
pub(super) const LAST_NUMBER: &str = "60";
/// The last number of the stream that is canceled. The whole output fits in [`OUTPUT_TOKENS`].
const CANCELED_LAST_NUMBER: &str = "110";
/// A lower bound on the tokens of that output, in which each number and each comma is at least one token.
pub(super) const UNCANCELED_TOKENS_MIN: u64 = 200;

pub(super) const TOOL_NAME: &str = "get_door_code";
pub(super) const TOOL_RESULT: &str = "4817";
pub(super) const IMAGE_COLOR: &str = "yellow";

/// A PNG image of 64 by 64 pixels in [`IMAGE_COLOR`].
const IMAGE_URL: &str = "data:image/png;base64,\
    iVBORw0KGgoAAAANSUhEUgAAAEAAAABACAIAAAAlC+aJAAAATElEQVR42u3PMQkAAAwDsPo33UnoPQjEQNLmtQgICAgICAgICAgICAgICAgICA\
    gICAgICAgICAgICAgICAgICAgICAgICAgICAgILAcyl+HSEp61MQAAAABJRU5ErkJggg==";

/// The allowance for input tokens that a provider adds to a request, such as its instructions for tool use.
const ADDED_TOKENS_MAX: u64 = 1_000;
/// The most tokens that a known model counts for a small image (`gpt-4o-mini`).
const IMAGE_TOKENS_MAX: u64 = 8_500;
/// The size of the prompt that is cached. Its spaced digits make it longer than 4,096 tokens, the largest minimum that
/// a known provider sets for caching.
const CACHED_PROMPT_BYTES: usize = 9_000;

/// One test request.
pub(super) struct Probe {
    /// The client's API format.
    pub(super) format: Wire,
    pub(super) is_stream: bool,
    /// Whether to close the stream after its first output.
    pub(super) cancels: bool,
    pub(super) body: Value,
    pub(super) output_max: u64,
    /// Whether to mark the prompt for providers that cache only on request.
    marks_cache: bool,
    image_tokens: u64,
}

impl Probe {
    fn chat(messages: &Value) -> Self {
        Self {
            format: Wire::Chat,
            is_stream: false,
            cancels: false,
            body: json!({ "messages": messages }),
            output_max: OUTPUT_TOKENS,
            marks_cache: false,
            image_tokens: 0,
        }
    }

    /// Requests a one-word response in a client's API format.
    pub(super) fn text(format: Wire, is_stream: bool) -> Self {
        let prompt = "Say the word OK.";
        let chat = Self::chat(&json!([{ "role": "user", "content": prompt }]));
        let body = match format {
            Wire::Responses => json!({ "input": prompt, "store": false }),
            Wire::Anthropic => json!({ "messages": chat.body["messages"], "max_tokens": OUTPUT_TOKENS }),
            Wire::Gemini => json!({ "contents": [{ "role": "user", "parts": [{ "text": prompt }] }] }),
            _ => chat.body.clone(),
        };
        Self { format, is_stream, body, ..chat }
    }

    fn count_to(last: &str) -> Self {
        let prompt = format!("Count from 1 to {last}, separated by commas. Write only the numbers.");
        Self::chat(&json!([{ "role": "user", "content": prompt }]))
    }

    /// Requests a stream that is long enough to be canceled.
    pub(super) fn canceled_stream() -> Self {
        Self { is_stream: true, cancels: true, ..Self::count_to(CANCELED_LAST_NUMBER) }
    }

    /// Requests more output than the output token limit allows.
    pub(super) fn long_output() -> Self {
        Self { output_max: SHORT_OUTPUT_TOKENS, ..Self::count_to(LAST_NUMBER) }
    }

    /// Requests a tool call. `tool_choice` is not set, because some models reject it and some servers ignore it.
    pub(super) fn tool_call(is_stream: bool) -> Self {
        let prompt = format!("Call {TOOL_NAME} for the room \"lab\". Then reply with the code.");
        let mut probe = Self { is_stream, ..Self::chat(&json!([{ "role": "user", "content": prompt }])) };
        let schema = json!({ "type": "object", "properties": { "room": { "type": "string" } }, "required": ["room"] });
        let tool = json!({ "name": TOOL_NAME, "description": "Returns a room's door code.", "parameters": schema });
        probe.body["tools"] = json!([{ "type": "function", "function": tool }]);
        probe
    }

    /// Continues [`Self::tool_call`] with the model's `message` and a result for each of its tool calls.
    pub(super) fn tool_result(message: &Value) -> Self {
        let mut probe = Self::tool_call(false);
        let calls = message["tool_calls"].as_array().into_iter().flatten();
        let results = calls.map(|call| json!({ "role": "tool", "tool_call_id": call["id"], "content": TOOL_RESULT }));
        let first = probe.body["messages"][0].take();
        probe.body["messages"] = [first, message.clone()].into_iter().chain(results).collect();
        probe
    }

    /// Asks for the color of an image.
    pub(super) fn image() -> Self {
        let question = json!({ "type": "text", "text": "What color is this image? Reply with one English word." });
        let content = json!([{ "type": "image_url", "image_url": { "url": IMAGE_URL } }, question]);
        Self { image_tokens: IMAGE_TOKENS_MAX, ..Self::chat(&json!([{ "role": "user", "content": content }])) }
    }

    /// Sends a prompt that is long enough to be cached. `run` keeps it distinct from the prompts of earlier checks.
    pub(super) fn cacheable(run: u64) -> Self {
        let mut table = format!("Sensor readings of run {run}:\n");
        table.extend("3 1 4 1 5 9 2 6 5 3 5 8 9 7 9 3 2 3 8 4\n".chars().cycle().take(CACHED_PROMPT_BYTES));
        let messages =
            json!([{ "role": "system", "content": table }, { "role": "user", "content": "Say the word OK." }]);
        Self { marks_cache: true, ..Self::chat(&messages) }
    }

    pub(super) fn caching(&self) -> PromptCaching<'static> {
        if self.marks_cache { PromptCaching::Always } else { PromptCaching::Off }
    }

    /// Returns an upper bound on the input tokens. No tokenizer produces more than one token per byte.
    pub(super) fn input_tokens_max(&self) -> u64 {
        self.body.to_string().len() as u64 + ADDED_TOKENS_MAX + self.image_tokens
    }

    /// Returns the request body that a client sends for `model`.
    pub(super) fn body_for(&self, model: &str) -> Value {
        let mut body = self.body.clone();
        // Gemini clients specify both in the path.
        if self.format != Wire::Gemini {
            body["model"] = model.into();
            body["stream"] = self.is_stream.into();
        }
        body
    }
}
