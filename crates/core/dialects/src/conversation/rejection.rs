//! Recognizes the errors with which providers reject state that belongs to another account.
//!
//! Sources: platform.claude.com ("Preserved thinking", "Files API"), github.com/openai/codex/issues/8145,
//! github.com/vercel/ai/issues/7543, github.com/google-gemini/deprecated-generative-ai-python/issues/692.

use crate::chat::Failure;

/// The reason why a provider rejected the provider-side state in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateRejection {
    /// The provider cannot verify encrypted or signed content, or does not have an item of an earlier response.
    ForeignHistory,
    /// The messages before a thinking block were edited, so no account accepts the block.
    EditedHistory,
    /// The provider does not have a file, cache, container, vector store, conversation or prompt template.
    MissingResource,
}

impl StateRejection {
    /// Classifies an upstream error. Returns `None` if the error is not about provider-side state.
    pub fn from_failure(failure: &Failure) -> Option<Self> {
        let text = failure.message.to_lowercase().replace('`', "").replace('_', " ");
        let has = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));
        let is_missing = has(&["not found", "no such", "permission to access"]);
        if has(&["bound to a different conversation"]) {
            Some(Self::EditedHistory)
        } else if failure.code.as_deref() == Some("invalid_encrypted_content")
            || has(&["encrypted content"]) && has(&["could not be verified", "could not be decrypted"])
            || has(&["invalid signature in thinking", "invalid data in redacted thinking"])
            || has(&["thought signature"]) && has(&["invalid", "not valid", "corrupted"])
            || has(&["created under a different azure openai resource"])
            || has(&["item with id"]) && is_missing
        {
            Some(Self::ForeignHistory)
        } else {
            let is_resource = has(&["file", "cachedcontent", "cached content", "container", "vector store"])
                || has(&["conversation with id", "prompt with id"]);
            (is_resource && is_missing).then_some(Self::MissingResource)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::StateRejection::{EditedHistory, ForeignHistory, MissingResource};
    use super::*;

    #[test]
    fn errors_about_provider_state_are_recognized() {
        for (message, expected) in [
            ("The encrypted content gAAA...DQ== could not be verified.", Some(ForeignHistory)),
            ("Item with id 'rs_1' not found. Items are not persisted when `store` is false.", Some(ForeignHistory)),
            ("The requested item was created under a different Azure OpenAI resource.", Some(ForeignHistory)),
            ("messages.1.content.0: Invalid `signature` in `thinking` block", Some(ForeignHistory)),
            ("messages.1.content.0: Invalid `data` in `redacted_thinking` block", Some(ForeignHistory)),
            ("Invalid thought signature.", Some(ForeignHistory)),
            (
                "Invalid `signature` in `thinking` block. The block is bound to a different conversation.",
                Some(EditedHistory),
            ),
            ("File not found: file_011CNha8iCJcU1wXNR6q4V8w", Some(MissingResource)),
            ("Conversation with id 'conv_1' not found.", Some(MissingResource)),
            ("Prompt with id 'pmpt_1' not found.", Some(MissingResource)),
            ("CachedContent not found (or permission denied)", Some(MissingResource)),
            ("You do not have permission to access the File abc or it may not exist.", Some(MissingResource)),
            ("Function call is missing a thought_signature in functionCall parts.", None),
            ("The caller does not have permission", None),
            ("model: claude-1 not found", None),
        ] {
            let failure = Failure { status: 400, message: message.into(), ..Failure::default() };
            assert_eq!(StateRejection::from_failure(&failure), expected, "{message}");
        }
    }
}
