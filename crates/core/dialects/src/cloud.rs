//! What is particular to the clouds that serve the vendors' models. They speak the vendors' dialects: a request is written as for the vendor, and
//! then gets another path, and a few members more or less.

mod betas;
mod claude;
mod edit;
mod openai;
#[cfg(test)]
mod tests;

use crate::{Error, Wire, escaped};
use edit::{edited, has, visit};
use openai::MISTRAL;

/// An API of a cloud.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cloud {
    /// Vertex AI.
    Vertex,
    /// Azure OpenAI and Microsoft Foundry.
    Azure,
    /// Amazon Bedrock, at `bedrock-runtime`.
    Bedrock,
    /// Amazon Bedrock, at `bedrock-mantle`.
    BedrockMantle,
}

/// What Anthropic's clients say in headers, and some clouds want in the body.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClaudeHeaders {
    /// `anthropic-version`.
    pub version: Option<String>,
    /// Those of `anthropic-beta` that go on.
    pub betas: Vec<String>,
}

/// How paths of Bedrock's own API begin, behind its host.
pub const INVOKE_PATH: &str = "/model/";

impl Cloud {
    /// What people call it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Vertex => "Vertex AI",
            Self::Azure => "Azure",
            Self::Bedrock | Self::BedrockMantle => "Bedrock",
        }
    }

    /// Whether it takes requests of a form. Embeddings have forms of their own at Bedrock, and at Vertex but for Gemini's single one.
    pub fn takes(self, wire: Wire) -> bool {
        !wire.is_embedding() || self == Self::Azure || self == Self::Vertex && wire == Wire::GeminiEmbed
    }

    /// Where it takes a request: at Vertex behind project and location, else as [`Wire::path`] or [`INVOKE_PATH`].
    ///
    /// Sources: `vertex/_client.py` and `bedrock/_client.py` of anthropic, `_transformers.py` of google-genai; Google, "Call Vertex AI models by
    /// using the OpenAI library".
    pub fn path(self, wire: Wire, model: &str, is_stream: bool) -> String {
        let name = |model: &str| escaped(model).replace('/', "%2F");
        let predict = if is_stream { "streamRawPredict" } else { "rawPredict" };
        match (self, wire) {
            (Self::Vertex, Wire::Anthropic) => format!("/publishers/anthropic/models/{}:{predict}", name(model)),
            (Self::Vertex, Wire::Chat) if model.starts_with(MISTRAL) => {
                format!("/publishers/mistralai/models/{}:{predict}", name(&model[MISTRAL.len()..]))
            }
            (Self::Vertex, Wire::Chat | Wire::Responses | Wire::Embeddings) => {
                format!("/endpoints/openapi{}", wire.path(model, is_stream))
            }
            // A tuned model is `endpoints/ID`.
            (Self::Vertex, _) if model.starts_with("endpoints/") => wire.path(model, is_stream),
            (Self::Vertex, _) => format!("/publishers/google{}", wire.path(model, is_stream)),
            (_, Wire::Anthropic) if self.invokes(model) => {
                let verb = if is_stream { "invoke-with-response-stream" } else { "invoke" };
                format!("{INVOKE_PATH}{}/{verb}", name(model).replace('@', "%40"))
            }
            _ => wire.path(model, is_stream),
        }
    }

    /// A request that was written for the vendor, as the cloud takes it; nothing where that is the same.
    ///
    /// # Errors
    /// Names what the cloud lacks.
    pub fn fitted(self, wire: Wire, model: &str, body: &[u8], said: &ClaudeHeaders) -> Result<Option<String>, Error> {
        let text = || simdutf8::basic::from_utf8(body).expect("a request is written as UTF-8");
        match wire {
            Wire::Anthropic => claude::fitted(self, model, text(), said),
            Wire::Gemini => self.gemini(text()),
            Wire::Responses => openai::check_tools(self, text()).map(|()| None),
            Wire::Chat if self == Self::Vertex => {
                Ok(model.strip_prefix(MISTRAL).and_then(|name| openai::for_mistral(name, text())))
            }
            _ => Ok(None),
        }
    }

    /// Whether a Claude is one that Bedrock serves by `InvokeModel` alone: 4.6 and older, and whatever an ARN stands for.
    ///
    /// Source: Anthropic, "Claude on Amazon Bedrock (Opus 4.6 and earlier)".
    fn invokes(self, model: &str) -> bool {
        self == Self::Bedrock && ["arn:", "-v1", "-v2", "claude-sonnet-4-6"].iter().any(|mark| model.contains(mark))
    }

    fn gemini(self, body: &str) -> Result<Option<String>, Error> {
        // Source: what `models.py` of google-genai refuses to send to Vertex.
        let mut lacked = None;
        visit(body, &["tools"], &mut |tool| {
            let searches = tool.iter().any(|(name, _)| matches!(&**name, "fileSearch" | "file_search"));
            lacked = lacked.or(searches.then_some(("tools", "the tool `fileSearch`")));
        });
        const FILES: &str = "generativelanguage.googleapis.com";
        if has(body, FILES) {
            visit(body, &["contents", "parts", "fileData|file_data"], &mut |file| {
                let is_uploaded = file.iter().any(|(_, raw)| raw.contains(FILES));
                lacked = lacked.or(is_uploaded.then_some(("contents", "files that were uploaded to the Gemini API")));
            });
        }
        if let Some((member, what)) = lacked {
            return Err(self.lacks(member, what));
        }
        // Vertex wants a role in each turn, and refuses the ids of calls (vercel/ai#15664): their order pairs them with their answers.
        let with_roles = edited(body, &["contents"], &mut |turn| {
            let lacks_role = turn.iter().all(|(name, _)| name != "role");
            turn.extend(lacks_role.then(|| ("role".into(), "\"user\"")));
            lacks_role
        });
        let body = with_roles.as_deref().unwrap_or(body);
        let calls = ["contents", "parts", "functionCall|function_call|functionResponse|function_response"];
        let without_ids = has(body, "\"id\"").then(|| edited(body, &calls, &mut |call| edit::remove(call, "id")));
        Ok(without_ids.flatten().or(with_roles))
    }

    fn lacks(self, member: &'static str, what: &str) -> Error {
        let cloud = self.name();
        Error::invalid(
            member,
            format!(
                "this model is served by {cloud}, which does not take {what}: leave that out, or ask a model that is served by its vendor"
            ),
        )
    }
}
