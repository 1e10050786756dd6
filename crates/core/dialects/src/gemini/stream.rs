//! Parses streaming and non-streaming Gemini `generateContent` responses into format-independent events. A
//! non-streaming response has the same structure as a stream chunk.

use super::usage::{Grounding, Searches, UsageMetadata};
use crate::chat::{Block, Event, Failure, GeneratedImage, StopReason};
use crate::fields::Members;
use crate::json::{self, lenient};
use crate::untranslatable::{SkippedParts, UNKNOWN_PART};
use serde::Deserialize;
use serde_json::value::RawValue;

/// The fields of a part that the reader translates.
const CONTENT_FIELDS: [&str; 4] = ["text", "functionCall", "inlineData", "inline_data"];

/// Parses an upstream's Gemini response, streaming or not, into format-independent events.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    has_started: bool,
    open: Option<BlockKind>,
    call_count: u64,
    searches: Searches,
    /// The model that generates the response.
    model: Option<String>,
    /// A value unique to this response. It is included in the IDs that the gateway generates for tool calls that Gemini
    /// returned without an ID.
    seed: String,
    pub(crate) skipped: SkippedParts,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BlockKind {
    Text,
    Thinking,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Chunk<'a> {
    #[serde(default, deserialize_with = "lenient")]
    response_id: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    model_version: Option<String>,
    #[serde(borrow, default)]
    candidates: Vec<Candidate<'a>>,
    prompt_feedback: Option<PromptFeedback>,
    #[serde(default, deserialize_with = "lenient")]
    usage_metadata: Option<UsageMetadata>,
    #[serde(borrow)]
    error: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Candidate<'a> {
    #[serde(default)]
    index: u64,
    #[serde(borrow)]
    content: Option<Content<'a>>,
    #[serde(default, deserialize_with = "lenient")]
    finish_reason: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    grounding_metadata: Option<Grounding>,
}

#[derive(Deserialize)]
struct Content<'a> {
    #[serde(borrow, default)]
    parts: Vec<Part<'a>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Part<'a> {
    #[serde(default, deserialize_with = "lenient")]
    text: Option<String>,
    #[serde(default)]
    thought: bool,
    #[serde(default, deserialize_with = "lenient")]
    thought_signature: Option<String>,
    #[serde(borrow)]
    function_call: Option<FunctionCall<'a>>,
    #[serde(alias = "inline_data")]
    inline_data: Option<Blob>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Blob {
    #[serde(default, alias = "mime_type", deserialize_with = "lenient")]
    mime_type: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    data: Option<String>,
}

/// A chunk whose parts are still raw JSON.
#[derive(Deserialize)]
struct RawChunk<'a> {
    #[serde(borrow)]
    candidates: Vec<RawCandidate<'a>>,
}

#[derive(Deserialize)]
struct RawCandidate<'a> {
    #[serde(default)]
    index: u64,
    #[serde(borrow)]
    content: Option<RawContent<'a>>,
}

#[derive(Deserialize)]
struct RawContent<'a> {
    #[serde(borrow, default)]
    parts: Vec<&'a RawValue>,
}

#[derive(Deserialize)]
struct FunctionCall<'a> {
    #[serde(default, deserialize_with = "lenient")]
    id: Option<String>,
    #[serde(default, deserialize_with = "lenient")]
    name: Option<String>,
    #[serde(borrow)]
    args: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PromptFeedback {
    #[serde(default, deserialize_with = "lenient")]
    block_reason: Option<String>,
}

impl Reader {
    pub(crate) fn new(seed: &str) -> Self {
        Self { seed: seed.to_owned(), ..Self::default() }
    }

    /// Parses the data of one stream event, or a non-streaming response.
    pub(crate) fn read(&mut self, data: &str, out: &mut Vec<Event>) -> Result<(), &'static str> {
        let mut repaired = String::new();
        let chunk: Chunk<'_> = json::parse_deduplicated(data, &mut repaired).ok_or(json::UNREADABLE)?;
        if let Some(error) = chunk.error {
            out.push(Event::Failed(parse_error(0, &format!(r#"{{"error":{error}}}"#))));
            return Ok(());
        }
        if !std::mem::replace(&mut self.has_started, true) {
            self.model.clone_from(&chunk.model_version);
            out.push(Event::Start { id: chunk.response_id, model: chunk.model_version });
        }
        let mut has_other_parts = false;
        for candidate in chunk.candidates {
            candidate.grounding_metadata.into_iter().for_each(|grounding| self.searches.add(grounding));
            if candidate.index != 0 {
                continue;
            }
            for part in candidate.content.map(|content| content.parts).unwrap_or_default() {
                has_other_parts |= part.text.is_none() && part.function_call.is_none() && part.inline_data.is_none();
                self.handle_part(part, out)?;
            }
            let reason = candidate.finish_reason.filter(|reason| reason != "FINISH_REASON_UNSPECIFIED");
            out.extend(reason.map(|reason| Event::Stop(parse_stop(&reason, self.call_count > 0))));
        }
        if has_other_parts {
            self.record_other_parts(data);
        }
        if chunk.prompt_feedback.is_some_and(|feedback| feedback.block_reason.is_some()) {
            out.push(Event::Stop(StopReason::Filter));
        }
        let extras = self.searches.billing_extras(self.model.as_deref());
        out.extend(chunk.usage_metadata.and_then(|counts| counts.usage_with_extras(extras)).map(Event::Usage));
        Ok(())
    }

    /// Records the parts in the chunk `data` that have none of the `CONTENT_FIELDS`. Such parts are rare, so the chunk
    /// is parsed again to find the names of their fields. Source: `Part` in google-genai.
    fn record_other_parts(&mut self, data: &str) {
        let mut repaired = String::new();
        let Some(RawChunk { candidates }) = json::parse_deduplicated(data, &mut repaired) else { return };
        let contents =
            candidates.into_iter().filter(|candidate| candidate.index == 0).filter_map(|first| first.content);
        for Members(mut fields) in
            contents.flat_map(|content| content.parts).filter_map(|raw| Members::parse(raw.get()))
        {
            fields.retain(|(_, raw)| *raw != "null");
            if fields.iter().any(|(name, _)| CONTENT_FIELDS.contains(&&**name)) {
                continue;
            }
            for (name, _) in fields {
                match &*name {
                    "thought" | "thoughtSignature" | "partMetadata" | "mediaResolution" | "videoMetadata"
                    | "speechMetadata" => {}
                    "executableCode" | "codeExecutionResult" | "toolCall" | "toolResponse" | "mediaProcessing" => {
                        self.skipped.add_tool_step();
                    }
                    "fileData" => self.skipped.add_content("a file reference"),
                    _ => self.skipped.add_content(UNKNOWN_PART),
                }
            }
        }
    }

    fn handle_inline_data(&mut self, blob: Blob, out: &mut Vec<Event>) {
        let mime = blob.mime_type.unwrap_or_default();
        match (mime.split('/').next(), blob.data.filter(|data| !data.is_empty())) {
            (Some("image"), Some(data)) => {
                self.open = None;
                out.push(Event::Open(Block::Image(GeneratedImage { mime, data })));
            }
            (Some("audio"), _) => self.skipped.add_content("audio"),
            (Some("video"), _) => self.skipped.add_content("a video"),
            _ => self.skipped.add_content("a file"),
        }
    }

    fn handle_part(&mut self, part: Part<'_>, out: &mut Vec<Event>) -> Result<(), &'static str> {
        if let Some(call) = part.function_call {
            let name = call.name.ok_or("contains a function call without a name")?;
            let id = call.id.filter(|id| !id.is_empty());
            let id = id.unwrap_or_else(|| format!("call_{}_{}", self.seed, self.call_count));
            self.call_count += 1;
            self.open = None;
            out.push(Event::Open(Block::Tool { id, name }));
            out.push(Event::Delta(call.args.map_or("{}", RawValue::get).to_owned()));
            out.extend(part.thought_signature.map(Event::Signature));
            return Ok(());
        }
        if let Some(text) = part.text.filter(|text| !text.is_empty()) {
            let (kind, block) =
                if part.thought { (BlockKind::Thinking, Block::Thinking) } else { (BlockKind::Text, Block::Text) };
            if self.open != Some(kind) {
                self.open = Some(kind);
                out.push(Event::Open(block));
            }
            out.push(Event::Delta(text));
        }
        // Images in the model's reasoning are drafts. The final image follows in a separate part.
        if let Some(blob) = part.inline_data {
            if !part.thought {
                self.handle_inline_data(blob, out);
            }
            return Ok(());
        }
        if self.open.is_some() {
            out.extend(part.thought_signature.map(Event::Signature));
        }
        Ok(())
    }
}

fn parse_stop(reason: &str, has_tools: bool) -> StopReason {
    match reason {
        "STOP" if has_tools => StopReason::Tool,
        "STOP" => StopReason::End,
        // `CONTINUATION` also means that the request's output limit was reached (google-genai, `FinishReason`).
        "MAX_TOKENS" | "CONTINUATION" => StopReason::Length,
        "MALFORMED_FUNCTION_CALL"
        | "UNEXPECTED_TOOL_CALL"
        | "MALFORMED_RESPONSE"
        | "TOO_MANY_TOOL_CALLS"
        | "MISSING_THOUGHT_SIGNATURE" => StopReason::Malformed,
        "SAFETY"
        | "RECITATION"
        | "LANGUAGE"
        | "BLOCKLIST"
        | "PROHIBITED_CONTENT"
        | "SPII"
        | "MODEL_ARMOR"
        | "NO_IMAGE"
        | "IMAGE_SAFETY"
        | "IMAGE_PROHIBITED_CONTENT"
        | "IMAGE_RECITATION"
        | "IMAGE_OTHER" => StopReason::Filter,
        _ => StopReason::Other(reason.into()),
    }
}

/// Parses a Gemini error body. Pass 0 as `status` for an error that arrived inside a successful response, so that the
/// HTTP status is taken from the body.
pub(crate) fn parse_error(status: u16, body: &str) -> Failure {
    #[derive(Default, Deserialize)]
    struct ErrorEnvelope {
        #[serde(default)]
        error: ErrorFields,
    }
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct ErrorFields {
        code: Option<u16>,
        message: Option<String>,
        status: Option<String>,
        details: Vec<serde_json::Value>,
    }
    // Without `alt=sse`, a stream error is also wrapped in an array.
    let body = body.trim().strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(body);
    let parsed = crate::json_limits::is_small_tree(body.as_bytes()).then(|| serde_json::from_str(body).ok());
    let ErrorEnvelope { error } = parsed.flatten().unwrap_or_default();
    let delay = error.details.iter().find_map(|detail| detail["retryDelay"].as_str());
    let seconds = delay.and_then(|text| text.trim_end_matches('s').parse::<f64>().ok());
    Failure {
        status: if status == 0 { error.code.unwrap_or(500) } else { status },
        message: error.message.unwrap_or_default(),
        code: error.status,
        retry_after_s: seconds.filter(|s| (0.0..1e9).contains(s)).map(|s| s.ceil() as u64),
        ..Failure::default()
    }
}
