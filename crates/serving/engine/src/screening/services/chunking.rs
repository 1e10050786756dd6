//! Packs texts into chunks of a size that a cloud guardrail accepts. Short texts are combined, because each request is
//! billed, and long texts are split.

use super::{Failure, Verdict};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt};

/// The number of bytes by which consecutive chunks of a long text overlap, so that a phrase at a chunk boundary still
/// appears whole in one chunk.
const OVERLAP_BYTES: usize = 400;
/// The maximum number of concurrent guardrail calls for one request.
const CONCURRENCY_MAX: usize = 8;

/// The text that is sent in one call to a cloud guardrail. It contains several short texts joined together, or one part
/// of a long text.
pub(super) struct TextChunk {
    /// The index, in the list of input texts, of the first text that was packed into this chunk.
    pub(super) first: usize,
    pub(super) text: String,
}

/// Splits a text into overlapping parts of at most `bytes_max` bytes. Limiting bytes also satisfies a service that
/// limits characters, because every character takes at least one byte.
pub(super) fn split_overlapping(text: &str, bytes_max: usize) -> Vec<&str> {
    let mut all = Vec::new();
    let mut rest = text;
    while rest.len() > bytes_max {
        all.push(&rest[..rest.floor_char_boundary(bytes_max)]);
        rest = &rest[rest.floor_char_boundary(bytes_max - OVERLAP_BYTES)..];
    }
    all.push(rest);
    all
}

/// Packs all texts into chunks of at most `bytes_max` bytes, separated by blank lines.
pub(super) fn pack(texts: &[&str], bytes_max: usize) -> Vec<TextChunk> {
    let mut all: Vec<TextChunk> = Vec::new();
    for (number, text) in texts.iter().enumerate() {
        for part in split_overlapping(text, bytes_max) {
            match all.last_mut().filter(|last| last.text.len() + 2 + part.len() <= bytes_max) {
                Some(last) => last.text.extend(["\n\n", part]),
                None => all.push(TextChunk { first: number, text: part.to_owned() }),
            }
        }
    }
    all
}

/// Runs the calls with bounded concurrency and returns their results in order.
pub(super) async fn run_concurrently<T>(calls: Vec<BoxFuture<'_, Result<T, Failure>>>) -> Result<Vec<T>, Failure> {
    futures_util::stream::iter(calls).buffered(CONCURRENCY_MAX).try_collect().await
}

/// Builds one verdict per text, where `texts` is the number of texts. The verdict is `Blocked` at each index that
/// `blocked` yields, and `Clean` everywhere else.
pub(super) fn block_verdicts(texts: usize, blocked: impl Iterator<Item = usize>) -> Vec<Verdict> {
    let mut verdicts = vec![Verdict::Clean; texts];
    blocked.for_each(|at| verdicts[at] = Verdict::Blocked);
    verdicts
}
