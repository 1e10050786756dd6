//! Counts the tokens of a prompt. A turn of a conversation brings little that is new, and what is known is found again in no time, so that
//! only a prompt with much new text goes to another thread.

use bytes::Bytes;
use dialects::asked::RequestOutline;
use dialects::tokens::{Meter, Tokenizer};
use engine::error::Error;
use engine::off_reactor::words_off_reactor;
use std::sync::Arc;

/// Up to so many bytes what is known is found in a tenth of a millisecond.
const KNOWN_BYTES_MAX: usize = 1 << 20;

/// Counts the prompt of a body.
///
/// # Errors
/// When the node is ending.
pub(crate) async fn count(asked: &Arc<RequestOutline>, body: &Bytes, tokenizer: Tokenizer) -> Result<u64, Error> {
    if body.len() <= KNOWN_BYTES_MAX
        && let Some(tokens) = asked.count_known_prompt(body, tokenizer)
    {
        return Ok(tokens);
    }
    let asked = asked.clone();
    words_off_reactor(body, move |body| asked.count_prompt(body, Meter::new(tokenizer))).await
}
