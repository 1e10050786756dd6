//! A complete, format-independent request, used to translate between API formats.
//!
//! If the target format cannot express part of the request, its writer rejects the request and names the field as this
//! representation does.

use super::{Text, Thinking};
use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

/// A chat request in a form that is independent of any API format: the conversation so far and the parameters for
/// generating the next response.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Request {
    pub(crate) turns: Vec<Turn>,
    pub(crate) tools: Vec<Tool>,
    /// The field that offers tools that only the client's own provider can run, if there is one.
    pub(crate) provider_tools_field: Option<&'static str>,
    pub(crate) tool_choice: Option<ToolChoice>,
    /// Whether several tools may be called in one turn.
    pub(crate) parallel_tool_calls: Option<bool>,
    pub(crate) sampling: Sampling,
    pub(crate) logprobs: Option<super::LogprobsRequest>,
    pub(crate) stop: Vec<String>,
    pub(crate) format: Format,
    pub(crate) reasoning: Option<Reasoning>,
    pub(crate) image_output: Option<super::ImageRequest>,
    /// The request field in which the client sent back images that a model generated earlier, if it sent any.
    pub(crate) history_images_field: Option<&'static str>,
    /// The response verbosity, as an OpenAI `verbosity` value.
    pub(crate) verbosity: Option<String>,
    /// The end user identifier that the client provided.
    pub(crate) user: Option<String>,
    /// An estimate of the request's serialized size in bytes, used to preallocate the buffer for the translated
    /// request.
    pub(crate) bytes: usize,
    /// The names of the request fields that were dropped during translation. Such fields are specific to the client's
    /// API format, and the request works without them.
    pub(crate) omitted: Vec<Cow<'static, str>>,
}

/// One turn of a conversation: consecutive content parts that have the same author (`role`).
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Turn {
    pub(crate) role: Role,
    pub(crate) parts: Vec<Part>,
}

/// The author of a conversation turn. Tool results are part of user turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    System,
    User,
    Assistant,
}

/// One piece of content in a conversation message, such as text, an attachment, a tool call or a tool result.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Part {
    Text(Text),
    Media(Media),
    ToolUse(ToolUse),
    ToolResult {
        id: String,
        parts: Vec<Part>,
        is_error: bool,
    },
    Thinking {
        text: String,
        signature: Option<String>,
    },
    /// Encrypted reasoning that only its provider can read.
    Redacted(String),
    Refusal(Text),
    /// An Anthropic cache breakpoint. Contains the raw `cache_control` value, which sets how long the prompt up to this
    /// point is cached.
    CacheBreakpoint(String),
}

/// A tool call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ToolUse {
    pub(crate) id: String,
    pub(crate) name: String,
    /// The arguments, as a raw JSON object.
    pub(crate) input: String,
    /// Gemini's opaque thought signature for this tool call, which must be sent back to Gemini with the call in later
    /// requests.
    pub(crate) signature: Option<String>,
}

/// An image, document or audio attachment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Media {
    pub(crate) kind: MediaKind,
    pub(crate) source: Source,
    /// The file name.
    pub(crate) name: Option<String>,
}

/// The type of a media attachment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MediaKind {
    Image,
    Document,
    Audio,
}

/// The location of a media attachment's data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// A remote URL, with the media type if one was specified.
    Url { url: String, mime: Option<String> },
    /// Inline data, encoded as base64.
    Inline { mime: String, data: String },
}

impl Source {
    /// Returns the type of an attached file, for API formats that attach audio in the same way as documents.
    pub(crate) fn file_kind(&self) -> MediaKind {
        match self {
            Self::Inline { mime, .. } if mime.starts_with("audio/") => MediaKind::Audio,
            _ => MediaKind::Document,
        }
    }

    /// Parses a URL. A base64 `data:` URL becomes an inline source.
    pub(crate) fn from_url(url: String) -> Self {
        let inline = url.strip_prefix("data:").and_then(|rest| rest.split_once(";base64,"));
        match inline {
            Some((mime, data)) => Self::Inline { mime: mime.to_owned(), data: data.to_owned() },
            None => Self::Url { url, mime: None },
        }
    }

    /// Returns the source as a URL, using a `data:` URL for inline data.
    pub(crate) fn to_url(&self) -> String {
        match self {
            Self::Url { url, .. } => url.clone(),
            Self::Inline { mime, data } => format!("data:{mime};base64,{data}"),
        }
    }
}

/// A function that the model may call.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tool {
    pub(crate) name: String,
    pub(crate) description: Option<Text>,
    /// The raw JSON Schema of the parameters.
    pub(crate) schema: Option<String>,
    pub(crate) strict: Option<bool>,
}

/// The tool choice, which controls whether the model calls tools and which tools it may call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ToolChoice {
    Auto,
    None,
    /// The model must call at least one of the named tools. An empty list allows any tool.
    Any(Vec<String>),
}

/// The parameters for token sampling.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Sampling {
    pub(crate) temperature: Option<f64>,
    pub(crate) top_p: Option<f64>,
    pub(crate) top_k: Option<i64>,
    pub(crate) seed: Option<i64>,
    pub(crate) presence_penalty: Option<f64>,
    pub(crate) frequency_penalty: Option<f64>,
}

/// The required format of the response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Format {
    #[default]
    Text,
    /// Any JSON object.
    Json,
    /// JSON that matches `schema`, which is a raw JSON Schema.
    Schema { name: Option<String>, schema: String, strict: Option<bool> },
}

/// The reasoning settings of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reasoning {
    pub(crate) thinking: Thinking,
    /// Whether the client wants the reasoning included in the response.
    pub(crate) is_shown: Option<bool>,
}

impl Request {
    /// Records that `field` offers a tool that the client's provider runs, and that the model will not receive.
    pub(crate) fn omit_provider_tools(&mut self, field: &'static str) {
        self.provider_tools_field = Some(field);
        self.omitted.push(field.into());
    }

    /// Appends a part to the last turn if that turn has the same role, or starts a new turn otherwise.
    pub(crate) fn push_part(&mut self, role: Role, part: Part) {
        match self.turns.last_mut() {
            Some(turn) if turn.role == role => turn.parts.push(part),
            _ => self.turns.push(Turn { role, parts: vec![part] }),
        }
    }

    /// Returns the parts of all system turns, regardless of their position in the conversation.
    pub(crate) fn system_parts(&self) -> Vec<&Part> {
        self.turns.iter().filter(|turn| turn.role == Role::System).flat_map(|turn| &turn.parts).collect()
    }

    /// Returns the user and assistant turns. Turns of the same role that were separated by a system turn are merged.
    pub(crate) fn non_system_turns(&self) -> Vec<(Role, Vec<&Part>)> {
        let mut turns: Vec<(Role, Vec<&Part>)> = Vec::with_capacity(self.turns.len());
        for turn in self.turns.iter().filter(|turn| turn.role != Role::System) {
            match turns.last_mut() {
                Some((role, parts)) if *role == turn.role => parts.extend(&turn.parts),
                _ => turns.push((turn.role, turn.parts.iter().collect())),
            }
        }
        turns
    }

    /// Returns a map from tool call IDs to tool names. If an ID is reused, the last call wins.
    pub(crate) fn tool_names_by_call_id(&self) -> HashMap<&str, &str> {
        let parts = self.turns.iter().flat_map(|turn| &turn.parts);
        let calls = parts.filter_map(|part| if let Part::ToolUse(call) = part { Some(call) } else { None });
        calls.map(|call| (call.id.as_str(), call.name.as_str())).collect()
    }

    /// Returns the tool definitions to send upstream. If `tool_choice` names two or more tools, returns only the named
    /// tools. Otherwise returns all tools.
    pub(crate) fn allowed_tools(&self) -> impl Iterator<Item = &Tool> {
        let named: HashSet<&str> = match &self.tool_choice {
            Some(ToolChoice::Any(names)) if names.len() > 1 => names.iter().map(String::as_str).collect(),
            _ => HashSet::new(),
        };
        self.tools.iter().filter(move |tool| named.is_empty() || named.contains(tool.name.as_str()))
    }
}
