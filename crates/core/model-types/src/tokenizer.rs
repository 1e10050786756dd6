//! The choice of a method for counting a model's input tokens.

use serde::{Deserialize, Serialize};

/// The method used to count input tokens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tokenizer {
    /// The model's own tokenizer if it is known, or an estimate otherwise.
    #[default]
    #[serde(rename = "auto")]
    Auto,
    /// The `o200k_base` tokenizer, which OpenAI's newer models such as GPT-4o use.
    #[serde(rename = "o200k_base")]
    O200kBase,
    /// The `cl100k_base` tokenizer, which OpenAI uses for GPT-4, GPT-3.5 and its embedding models.
    #[serde(rename = "cl100k_base")]
    Cl100kBase,
    /// One token per byte, which is a safe upper bound.
    #[serde(rename = "bytes")]
    Bytes,
    /// An estimate of 1.5 times the `o200k_base` count, for providers that do not publish their tokenizer.
    #[serde(rename = "estimate")]
    Estimate,
}

impl Tokenizer {
    /// All tokenizers except `Auto`, which only selects one of the others.
    pub const CONCRETE: [Self; 4] = [Self::O200kBase, Self::Cl100kBase, Self::Bytes, Self::Estimate];

    /// Returns the name used in configuration and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::O200kBase => "o200k_base",
            Self::Cl100kBase => "cl100k_base",
            Self::Bytes => "bytes",
            Self::Estimate => "estimate",
        }
    }

    /// Returns the tokenizer to use for `model`. `Auto` becomes an OpenAI tokenizer if `is_openai` is set, meaning that
    /// every target of the model uses OpenAI's API format, and `Estimate` otherwise. Any other value is returned
    /// unchanged.
    pub fn resolve(self, model: &str, is_openai: bool) -> Self {
        let older = ["gpt-4-", "gpt-3.5", "text-embedding-"];
        let is_older = model == "gpt-4" || older.iter().any(|start| model.starts_with(start));
        match self {
            Self::Auto if !is_openai => Self::Estimate,
            Self::Auto if is_older => Self::Cl100kBase,
            Self::Auto => Self::O200kBase,
            chosen => chosen,
        }
    }

    /// Removes the safety margin from `tokens`, a count of this tokenizer.
    pub fn lower_bound(self, tokens: u64) -> u64 {
        match self {
            Self::Bytes => tokens / 8,
            Self::Estimate => tokens - tokens / 3,
            Self::Auto | Self::O200kBase | Self::Cl100kBase => tokens,
        }
    }
}
