//! Reads and writes log probabilities in OpenAI's formats. Chat Completions and Responses describe a token in the same
//! way.

use crate::chat::TokenLogprob;
use crate::json;
use crate::json_writer::{Array, Object};
use serde::Deserialize;
use serde_json::value::RawValue;

/// The value of `include` with which a Responses request enables log probabilities.
pub(crate) const INCLUDE: &str = "message.output_text.logprobs";

#[derive(Deserialize)]
struct Token {
    token: String,
    logprob: Option<f64>,
    bytes: Option<Vec<u8>>,
    top_logprobs: Option<Vec<Token>>,
}

fn convert(tokens: Option<Vec<Token>>) -> Vec<TokenLogprob> {
    let alternative = |token: Token| TokenLogprob::new(token.token, token.logprob, token.bytes);
    let chosen = |mut token: Token| {
        let alternatives = token.top_logprobs.take().into_iter().flatten().map(alternative).collect();
        TokenLogprob { alternatives, ..alternative(token) }
    };
    tokens.into_iter().flatten().map(chosen).collect()
}

/// Returns the log probabilities in a Chat Completions response or chunk, or `None` if they are malformed.
pub(crate) fn parse_chat(data: &str) -> Option<Vec<TokenLogprob>> {
    #[derive(Deserialize)]
    struct Chunk {
        choices: Option<Vec<Choice>>,
    }
    #[derive(Deserialize)]
    struct Choice {
        logprobs: Option<Logprobs>,
    }
    #[derive(Deserialize)]
    struct Logprobs {
        content: Option<Vec<Token>>,
    }
    let chunk: Chunk = json::parse_deduplicated(data, &mut String::new())?;
    // A translated request has only one choice.
    let logprobs = chunk.choices.into_iter().flatten().next().and_then(|choice| choice.logprobs);
    Some(convert(logprobs.and_then(|logprobs| logprobs.content)))
}

/// Returns the log probabilities in a response or text delta event of the Responses API, or `None` if they are
/// malformed. Other events only repeat the deltas' values, and yield an empty list.
pub(crate) fn parse_responses(data: &str) -> Option<Vec<TokenLogprob>> {
    /// A response, event, output item or content part.
    #[derive(Deserialize)]
    struct Node<'a> {
        r#type: Option<String>,
        #[serde(borrow)]
        output: Option<&'a RawValue>,
        #[serde(borrow)]
        content: Option<&'a RawValue>,
        #[serde(borrow)]
        logprobs: Option<&'a RawValue>,
    }
    fn list<'a, T: Deserialize<'a>>(raw: Option<&'a RawValue>) -> Option<Vec<T>> {
        serde_json::from_str(raw.map_or("[]", RawValue::get)).ok()
    }
    let mut repaired = String::new();
    let top: Node<'_> = json::parse_deduplicated(data, &mut repaired)?;
    let mut tokens: Vec<Token> = Vec::new();
    match top.r#type.as_deref() {
        Some("response.output_text.delta") => tokens = list(top.logprobs)?,
        Some(_) => {}
        None => {
            let items: Vec<Node<'_>> = list(top.output)?;
            for message in items.iter().filter(|item| item.r#type.as_deref() == Some("message")) {
                for part in list::<Node<'_>>(message.content)? {
                    tokens.extend(list::<Token>(part.logprobs)?);
                }
            }
        }
    }
    Some(convert(Some(tokens)))
}

/// Writes the `logprobs` field of a Chat Completions choice, which is `null` if there are no tokens.
pub(crate) fn write_chat(o: &mut Object<'_>, tokens: &[TokenLogprob]) {
    if tokens.is_empty() {
        o.null("logprobs");
    } else {
        o.object("logprobs", |o| _ = o.array("content", |array| write_tokens(array, tokens)).null("refusal"));
    }
}

/// Writes the `logprobs` field of a Responses text part or text event.
pub(crate) fn write_responses(o: &mut Object<'_>, tokens: &[TokenLogprob]) {
    o.array("logprobs", |array| write_tokens(array, tokens));
}

fn write_tokens(array: &mut Array<'_>, tokens: &[TokenLogprob]) {
    for token in tokens {
        array.object(|o| {
            write_token(o, token);
            o.array("top_logprobs", |top| {
                token.alternatives.iter().for_each(|one| top.object(|o| write_token(o, one)))
            });
        });
    }
}

fn write_token(o: &mut Object<'_>, token: &TokenLogprob) {
    o.text("token", &token.token).number("logprob", token.logprob);
    o.array("bytes", |bytes| token.bytes.iter().for_each(|byte| bytes.raw(&byte.to_string())));
}
