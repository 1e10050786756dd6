//! Counts the tokens of a text as OpenAI's models do. Pure, and without a regular expression: the two vocabularies have one
//! splitting rule each, which `split` spells out, and `merge` joins bytes by rank.
//!
//! `data/*.vocab` are the vocabularies that OpenAI publishes with tiktoken (MIT licence): the tokens by rank, each behind one byte
//! with its length.

mod class;
mod merge;
mod split;
mod table;

use std::sync::LazyLock;
use table::Table;

/// A vocabulary, and how texts are split for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vocabulary {
    /// GPT-4o and later.
    O200kBase,
    /// GPT-4 and GPT-3.5.
    Cl100kBase,
}

static O200K: LazyLock<Table> = LazyLock::new(|| Table::new(include_bytes!("../data/o200k_base.vocab")));
static CL100K: LazyLock<Table> = LazyLock::new(|| Table::new(include_bytes!("../data/cl100k_base.vocab")));

impl Vocabulary {
    /// Counts the tokens of a text; marks of a conversation's format are text like any other. The time grows with the length of the
    /// text, and within one endless word by its logarithm, too.
    pub fn count(self, text: &str) -> usize {
        match self {
            Self::O200kBase => split::o200k(text).map(|piece| merge::count(&O200K, piece.as_bytes())).sum(),
            Self::Cl100kBase => split::cl100k(text).map(|piece| merge::count(&CL100K, piece.as_bytes())).sum(),
        }
    }

    /// The text that tokens stand for, as far as it is one; those beyond the vocabulary are left out.
    pub fn text(self, tokens: &[u32]) -> String {
        let table: &Table = match self {
            Self::O200kBase => &O200K,
            Self::Cl100kBase => &CL100K,
        };
        let bytes: Vec<u8> = tokens.iter().filter_map(|&token| table.bytes(token)).flatten().copied().collect();
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

#[cfg(test)]
mod tests;
