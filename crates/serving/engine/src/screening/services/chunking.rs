//! Texts in pieces of a size that a cloud's guard takes: many short ones in one, since each question costs, and a long one in several.

use super::{Failure, Verdict};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt};

/// What two pieces of one text share, so that no phrase is torn.
///
/// Units: bytes.
const SHARED: usize = 400;
/// Questions that are on their way for one request.
const AT_ONCE: usize = 8;

/// One question's text.
pub(super) struct Piece {
    /// The first of the texts that it has.
    pub(super) first: usize,
    pub(super) text: String,
}

/// One text in parts of at most so many bytes, and so of at most so many characters, however a service counts those.
pub(super) fn parts(text: &str, most: usize) -> Vec<&str> {
    let (mut all, mut rest) = (Vec::new(), text);
    while rest.len() > most {
        all.push(&rest[..rest.floor_char_boundary(most)]);
        rest = &rest[rest.floor_char_boundary(most - SHARED)..];
    }
    all.push(rest);
    all
}

/// All texts in such pieces, with an empty line between two.
pub(super) fn packed(texts: &[&str], most: usize) -> Vec<Piece> {
    let mut all: Vec<Piece> = Vec::new();
    for (number, text) in texts.iter().enumerate() {
        for part in parts(text, most) {
            match all.last_mut().filter(|last| last.text.len() + 2 + part.len() <= most) {
                Some(last) => last.text.extend(["\n\n", part]),
                None => all.push(Piece { first: number, text: part.to_owned() }),
            }
        }
    }
    all
}

/// The answers to questions, in their order.
pub(super) async fn answers<T>(asked: Vec<BoxFuture<'_, Result<T, Failure>>>) -> Result<Vec<T>, Failure> {
    futures_util::stream::iter(asked).buffered(AT_ONCE).try_collect().await
}

/// The verdicts on so many texts of which these must not pass.
pub(super) fn blocking(texts: usize, blocked: impl Iterator<Item = usize>) -> Vec<Verdict> {
    let mut verdicts = vec![Verdict::Clean; texts];
    blocked.for_each(|at| verdicts[at] = Verdict::Blocked);
    verdicts
}
