//! Counts the tokens of a prompt. A conversation turn adds little new text and known text is looked up quickly, so only
//! prompts with much new text are counted on another thread.

use bytes::Bytes;
use dialects::request_outline::RequestOutline;
use dialects::tokens::{Meter, Tokenizer};
use engine::error::Error;
use engine::resources::blocking_work::analyze_off_reactor;
use std::sync::Arc;

/// The largest request body, in bytes, whose token count is looked up in the token count cache directly on the async
/// runtime thread. The lookup blocks for up to 0.1 ms at this size.
const INLINE_LOOKUP_BYTES_MAX: usize = 1 << 20;

/// Counts the input tokens of a request body.
pub(crate) async fn count(outline: &Arc<RequestOutline>, body: &Bytes, tokenizer: Tokenizer) -> Result<u64, Error> {
    if body.len() <= INLINE_LOOKUP_BYTES_MAX
        && let Some(tokens) = outline.count_cached_prompt(body, tokenizer)
    {
        return Ok(tokens);
    }
    let outline = outline.clone();
    analyze_off_reactor(body, move |body| outline.count_prompt(body, Meter::new(tokenizer))).await
}
