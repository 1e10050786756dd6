//! Reduces a provider's error to text that is safe to store: bounded, without secrets, and without request content.
//!
//! Providers quote requests in many forms, so the message is checked span by span. A span is a run of characters
//! without spaces, quotes or brackets. It is replaced if it looks like a secret, or if one of its words could come from
//! the request. The words in `error_words.txt` are common in error messages, and are replaced only as part of a phrase.

use super::echoes::{Word, find_echoes};
use crate::resources::blocking_work::analyze_off_reactor;
use crate::routing::{Target, TargetLocation};
use bytes::Bytes;
use dialects::chat::Failure;
use gateway_config::redact::SentSecrets;
use std::collections::HashSet;
use std::sync::{Arc, LazyLock};
use store::usage::request_log::{ERROR_MESSAGE_MAX, LogError, ShortText};

const PLACEHOLDER: &str = "[redacted]";
/// The code of an error that has no code that can be stored.
const DEFAULT_CODE: &str = "upstream_error";
/// The number of bytes of a message that are examined. The rest is dropped.
const MESSAGE_BYTES_MAX: usize = 2 * ERROR_MESSAGE_MAX;
/// The size of the largest request that is compared with a message. Comparing a larger one would delay its retry.
const REQUEST_BYTES_MAX: usize = 4 << 20;
const QUOTES: [char; 3] = ['"', '\'', '`'];

static ERROR_WORDS: LazyLock<HashSet<&str>> =
    LazyLock::new(|| include_str!("error_words.txt").split_ascii_whitespace().collect());

/// A provider's error that may still contain request content.
#[derive(Debug)]
pub struct ProviderError {
    code: String,
    message: String,
    /// The names of the model, at the gateway and at the provider. They occur in the request, but are not content.
    models: [Arc<str>; 2],
}

impl ProviderError {
    /// Takes the error that `target` returned for a request to `model`, and removes the target's own secrets from it.
    pub fn new(failure: &Failure, target: &Target, model: &Arc<str>) -> Self {
        let mut texts = [failure.code.clone().unwrap_or_default(), failure.message.clone()];
        // Responses with an error status are already masked, but an error can also arrive with status 200.
        if let TargetLocation::Http { base, credentials } = &target.address {
            let keys = credentials.active();
            for key in keys.credential.iter().chain(keys.previous.iter().map(|previous| &previous.credential)) {
                let secrets = SentSecrets::new(key.key(), base);
                texts = texts.map(|text| secrets.remove_from(&text));
            }
        }
        let [code, message] = texts;
        Self { code, message, models: [model.clone(), target.upstream_model(model)] }
    }

    /// Returns the stored form of the error for the request body `request`, which may be large. Returns `None` if the
    /// body is too large to compare.
    pub async fn sanitize_large(self, request: &Bytes) -> Option<Box<LogError>> {
        if request.len() > REQUEST_BYTES_MAX {
            return None;
        }
        analyze_off_reactor(request, move |request| self.sanitize(Some(request))).await.ok()
    }

    /// Returns the stored form of the error. If the body of the `request` is no longer available, the message ends
    /// before its first word that is not common in error messages.
    pub fn sanitize(&self, request: Option<&[u8]>) -> Box<LogError> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
        let code = Some(&*self.code).filter(|code| code.len() < 48 && code.bytes().all(is_plain)).unwrap_or_default();
        let text = format!("{code} {}", first_spans(self.message.trim()));
        let words = find_echoes(&text, &String::from_utf8_lossy(request.unwrap_or_default()));
        let filter = SpanFilter { text: &text, words: &words, models: &self.models, has_request: request.is_some() };
        let code = if code.is_empty() || filter.must_hide(0, code, false) { DEFAULT_CODE } else { code };
        let message = filter.redact_from(text.find(' ').unwrap_or(0) + 1);
        let message = message[..message.floor_char_boundary(ERROR_MESSAGE_MAX)].trim_end();
        Box::new(LogError { code: ShortText::new(code), message: message.into(), is_from_provider: true })
    }
}

/// Returns at most `MESSAGE_BYTES_MAX` bytes of `message`. It avoids cutting a word, which could then go unrecognized.
fn first_spans(message: &str) -> &str {
    if message.len() <= MESSAGE_BYTES_MAX {
        return message;
    }
    let start = &message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)];
    start.rfind(is_separator).map_or(start, |end| &start[..end])
}

fn is_separator(character: char) -> bool {
    let is_symbol = !character.is_ascii_graphic() && !character.is_alphanumeric();
    is_symbol || QUOTES.contains(&character) || "()[]{}<>,;".contains(character)
}

struct SpanFilter<'a> {
    text: &'a str,
    words: &'a [Word],
    models: &'a [Arc<str>],
    has_request: bool,
}

impl SpanFilter<'_> {
    /// Returns the text from byte `start` on, with a placeholder for each run of spans that must be hidden.
    fn redact_from(&self, mut start: usize) -> String {
        let mut out = String::new();
        let mut open_quote = None;
        let mut follows_bearer = false;
        // The length of `out` after the last placeholder, while only separators have followed it.
        let mut placeholder_end = None;
        while let Some(first) = self.text[start..].chars().next() {
            let rest = &self.text[start..];
            if is_separator(first) {
                open_quote = self.quote_after(open_quote, first, start);
                if first.is_ascii_graphic() {
                    out.push(first);
                } else if !out.ends_with(' ') {
                    out.push(' ');
                }
                start += first.len_utf8();
                continue;
            }
            let span = &rest[..rest.find(is_separator).unwrap_or(rest.len())];
            if follows_bearer || self.must_hide(start, span, open_quote.is_some()) {
                match placeholder_end {
                    Some(end) => out.truncate(end),
                    None => out.push_str(PLACEHOLDER),
                }
                placeholder_end = Some(out.len());
                if !self.has_request {
                    break;
                }
            } else {
                out.push_str(span);
                placeholder_end = None;
            }
            follows_bearer = span.eq_ignore_ascii_case("bearer");
            start += span.len();
        }
        out
    }

    /// Returns the quote that is open after the separator `character` at byte `at`. An apostrophe is not a quote.
    fn quote_after(&self, open_quote: Option<char>, character: char, at: usize) -> Option<char> {
        let follows_word = self.text[..at].ends_with(char::is_alphanumeric);
        let precedes_word = self.text[at + character.len_utf8()..].starts_with(char::is_alphanumeric);
        match open_quote {
            None => (QUOTES.contains(&character) && !follows_word).then_some(character),
            Some(quote) => (quote != character || precedes_word).then_some(quote),
        }
    }

    /// Returns whether `span`, which starts at byte `start`, could be a secret or request content. Quoted text is
    /// suspect even if the request does not contain it, because it can come from a file or a turn that the provider
    /// stores.
    fn must_hide(&self, start: usize, span: &str, is_quoted: bool) -> bool {
        let name = span.trim_end_matches(['.', ':']);
        if self.models.iter().any(|model| **model == *name) {
            return false;
        }
        let first = self.words.partition_point(|word| word.range.start < start);
        let mut words = self.words[first..].iter().take_while(|word| word.range.start < start + span.len());
        looks_encoded(span)
            || words.any(|word| {
                let text = &self.text[word.range.clone()];
                let is_suspect = word.is_repeated || is_quoted || !self.has_request;
                word.is_in_repeated_phrase || looks_random(text) || is_suspect && !is_common(text)
            })
    }
}

/// Returns whether `span` has the form of an address, a URL with parameters, an API key or escaped text.
fn looks_encoded(span: &str) -> bool {
    let inner = span.trim_end_matches(['.', '?', '%', ':']);
    inner.contains(['@', '\\', '%', '?', '&']) && inner.len() > 1 || span.contains("sk-") && !span.contains("ask-")
}

/// Returns whether `word` has the form of a key, a token, an account number or encoded data.
fn looks_random(word: &str) -> bool {
    let digits = word.bytes().filter(u8::is_ascii_digit).count();
    let case_changes =
        word.as_bytes().windows(2).filter(|pair| pair[0].is_ascii_lowercase() && pair[1].is_ascii_uppercase());
    let is_mixed = digits > 0 && digits < word.len();
    word.is_ascii() && (word.len() >= 32 || digits >= 9 || is_mixed && word.len() >= 8 || case_changes.count() > 3)
}

fn is_common(word: &str) -> bool {
    word.len() == 1 || ERROR_WORDS.contains(&*word.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn stored(code: &str, message: &str, prompt: Option<&str>) -> (String, String) {
        let models = ["chat".into(), "gpt-4o-2024-08-06".into()];
        let error = ProviderError { code: code.to_owned(), message: message.to_owned(), models };
        let body = prompt.map(|text| json!({"model": "chat", "messages": [{"role": "user", "content": text}]}));
        let error = error.sanitize(body.map(|body| body.to_string()).as_deref().map(str::as_bytes));
        (error.code.to_string(), error.message.to_string())
    }

    #[test]
    fn ordinary_messages_survive_a_prompt_that_shares_their_words() {
        let prompt = "Is the model overloaded? Your maximum is the limit of this context, please try harder.";
        for message in [
            "This model's maximum context length is 8192 tokens. However, your messages resulted in 9000 tokens.",
            "Unsupported parameter: 'max_tokens' is not supported. Use 'max_completion_tokens' instead.",
            "The model `gpt-4o-2024-08-06` does not exist or you do not have access to it.",
            "Invalid value for 'messages[0].role': the frobnicator exploded (50%).",
            "服务器内部错误",
        ] {
            let expected = ("context_length_exceeded".to_owned(), message.to_owned());
            assert_eq!(stored("context_length_exceeded", message, Some(prompt)), expected);
        }
    }

    #[test]
    fn request_content_is_removed_in_any_form() {
        let prompt = "Dear Bob,\nZebrafinch is not the value. PIN 4711, Größe, 秘密计划";
        for (message, expected) in [
            ("Cannot process Zebrafinch today", "Cannot process [redacted] today"),
            ("Cannot process ZEBRAFI... today", "Cannot process [redacted] today"),
            ("bad input=xxzebrafinchxx", "bad [redacted]"),
            ("Dear Bob,\nZebrafinch is not the value. Sorry", "[redacted] Sorry"),
            (r"near Bob,\nZebrafinch", "near [redacted]"),
            ("got 4711 and GRÖßE", "got [redacted] and [redacted]"),
            ("错误：秘密", "错误 [redacted]"),
            (r"bytes \xe7\xa7\x98 or PIN%204711", "bytes [redacted] or [redacted]"),
            ("in base64 WmVicmFmaW5jaCBpcw==", "in base64 [redacted]"),
            ("the stored file says 'Aardvark merger' here", "the stored file says '[redacted]' here"),
        ] {
            assert_eq!(stored("", message, Some(prompt)).1, expected, "{message}");
        }
        assert_eq!(stored("no_zebrafinch", "", Some(prompt)).0, DEFAULT_CODE);
    }

    #[test]
    fn escapes_in_the_request_do_not_hide_its_words() {
        let error =
            ProviderError { code: String::new(), message: "Größe Okapi ok".into(), models: Default::default() };
        let request = br#"{"text": "Gr\u00f6\u00dfe", "arguments": "{\"a\": \"x\\nOkapi\"}"}"#;
        assert_eq!(&*error.sanitize(Some(request)).message, "[redacted] ok");
    }

    #[test]
    fn secrets_are_removed_even_if_the_request_does_not_contain_them() {
        for secret in ["sk-abc", "AKIAIOSFODNN7EXAMPLE", "Bearer hunter", "ann@example.com", "https://a/b?key=c"] {
            let message = stored("", &format!("denied for {secret} today"), Some("hi")).1;
            assert_eq!(message.replace("Bearer ", ""), "denied for [redacted] today");
        }
    }

    #[test]
    fn without_the_request_a_message_ends_at_its_first_uncommon_word() {
        assert_eq!(stored("overloaded_error", "Overloaded", None), ("overloaded_error".into(), "Overloaded".into()));
        let (code, message) = stored("zebrafinch", "Failed to process Zebrafinch is not the value", None);
        assert_eq!((&*code, &*message), (DEFAULT_CODE, "Failed to process [redacted]"));
    }

    #[test]
    fn a_long_message_is_bounded() {
        assert_eq!(stored("", &"too long ".repeat(10_000), Some("hi")).1, "too long ".repeat(44) + "too");
        assert_eq!(stored("", &"错".repeat(10_000), Some("hi")).1.len(), ERROR_MESSAGE_MAX / 3 * 3);
    }
}
