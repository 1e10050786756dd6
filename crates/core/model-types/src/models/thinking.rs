//! The amount of reasoning that a request asks for.

/// The amount of reasoning that the model should perform.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Thinking {
    /// The model decides how much to reason.
    #[default]
    Adaptive,
    /// The model does not reason.
    Off,
    /// A maximum number of reasoning tokens.
    Budget(u64),
    /// A named level.
    Effort(Effort),
}

/// A named level of reasoning effort.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effort {
    /// The level `minimal`.
    Minimal,
    /// The level `low`.
    Low,
    /// The level `medium`.
    Medium,
    /// The level `high`.
    High,
    /// The level `xhigh`.
    ExtraHigh,
    /// The level `max`.
    Max,
}

impl Effort {
    /// Parses an effort level.
    pub fn parse(word: &str) -> Option<Self> {
        Some(match word {
            "minimal" => Self::Minimal,
            "low" => Self::Low,
            "medium" => Self::Medium,
            "high" => Self::High,
            "xhigh" => Self::ExtraHigh,
            "max" => Self::Max,
            _ => return None,
        })
    }

    /// Returns the reasoning token budget that corresponds to this effort level.
    ///
    /// The values are attributed to the `reasoning_effort` table in Google's OpenAI compatibility guide
    /// (ai.google.dev), but have not been verified against it.
    pub fn budget(self) -> u64 {
        match self {
            Self::Minimal | Self::Low => 1_024,
            Self::Medium => 8_192,
            Self::High => 24_576,
            Self::ExtraHigh | Self::Max => 32_768,
        }
    }

    /// Returns the effort level that corresponds to a reasoning token budget.
    pub fn from_budget(tokens: u64) -> Self {
        match tokens {
            0..=1_024 => Self::Low,
            1_025..=8_192 => Self::Medium,
            8_193..=24_576 => Self::High,
            _ => Self::ExtraHigh,
        }
    }
}
