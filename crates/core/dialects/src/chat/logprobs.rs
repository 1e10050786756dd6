//! The log probabilities of generated tokens, and a client's request for them.

use super::{Block, Event};
use crate::error::Error;
use crate::fields::{Fields, type_error};

/// The value that OpenAI reports for a token that is too unlikely to have a finite log probability.
const UNLIKELY: f64 = -9_999.0;

/// A client's request for log probabilities.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogprobsRequest {
    /// The number of most likely tokens to report at each position.
    pub(crate) alternatives: u64,
    /// The request field to name in the error if the provider has no log probabilities.
    pub(crate) field: String,
}

impl LogprobsRequest {
    /// Reads the number of alternatives from the field `count` of `fields`. `switch` is the field with which the client
    /// enabled log probabilities, if it did. A request for alternatives also enables them.
    pub(crate) fn parse(fields: &mut Fields<'_>, count: &str, switch: Option<&str>) -> Result<Option<Self>, Error> {
        let alternatives = u64::try_from(fields.integer(count)?.unwrap_or(0))
            .map_err(|_| type_error(&fields.path(count), "a non-negative integer"))?;
        let field = switch.map(|name| fields.path(name)).or_else(|| (alternatives > 0).then(|| fields.path(count)));
        Ok(field.map(|field| Self { alternatives, field }))
    }
}

/// A token and its log probability.
#[derive(Clone, Debug, PartialEq)]
pub struct TokenLogprob {
    /// The text of the token.
    pub token: String,
    /// The natural logarithm of the token's probability.
    pub logprob: f64,
    /// The bytes of the token. They differ from `token` if the token contains only part of a UTF-8 character.
    pub bytes: Vec<u8>,
    /// The most likely tokens at this position. They have no alternatives themselves.
    pub alternatives: Vec<TokenLogprob>,
}

impl TokenLogprob {
    /// Creates a token without alternatives. `logprob` is `None` if the provider reported no finite number, and `bytes`
    /// defaults to the token's UTF-8 encoding.
    pub(crate) fn new(token: String, logprob: Option<f64>, bytes: Option<Vec<u8>>) -> Self {
        let bytes = bytes.unwrap_or_else(|| token.as_bytes().to_vec());
        Self { token, logprob: logprob.unwrap_or(UNLIKELY), bytes, alternatives: Vec::new() }
    }

    /// Returns the approximate size of `tokens` in memory, in bytes.
    pub(crate) fn memory_bytes(tokens: &[Self]) -> usize {
        let size = |one: &Self| one.token.len() + one.bytes.len() + Self::memory_bytes(&one.alternatives);
        size_of_val(tokens) + tokens.iter().map(size).sum::<usize>()
    }
}

impl Event {
    /// Adds the log probabilities of one upstream chunk to that chunk's events, `events[from..]`. They are placed
    /// inside the block that they describe, before its text.
    pub(crate) fn insert_logprobs(tokens: Vec<TokenLogprob>, events: &mut Vec<Self>, from: usize) {
        if tokens.is_empty() {
            return;
        }
        let chunk = &events[from..];
        let first_content = chunk.iter().position(|event| matches!(event, Self::Open(_) | Self::Delta(_)));
        let text_start = chunk.iter().position(|event| *event == Self::Open(Block::Text));
        let start = text_start.or(first_content.filter(|at| matches!(chunk[*at], Self::Open(_))));
        events.insert(from + start.map_or(0, |at| at + 1), Self::Logprobs(tokens));
    }
}
