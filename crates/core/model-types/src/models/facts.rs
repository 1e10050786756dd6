//! The few capabilities that a public catalog or a model's own server can state. None of them changes a prompt.

use super::Effort;
use super::efforts::{Efforts, OffWord};
use super::{Profile, SamplingSupport, ThinkingStyle};
use crate::Wire;

/// The facts that one source states about one model. `None` means that the source is silent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ModelFacts {
    /// The context window, in tokens.
    pub context: Option<u64>,
    /// The maximum number of output tokens.
    pub output: Option<u64>,
    /// The accepted reasoning efforts. The set is empty if the model accepts no effort.
    pub efforts: Option<Efforts>,
    /// Whether the model accepts `temperature` and `top_p`.
    pub sampling: Option<bool>,
}

impl ModelFacts {
    /// Returns `tokens` if that is a believable limit for a model's context or output.
    pub fn limit(tokens: Option<u64>) -> Option<u64> {
        tokens.filter(|tokens| (1_024..=100_000_000).contains(tokens))
    }

    /// Returns these facts, completed with those of `other`.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            context: self.context.or(other.context),
            output: self.output.or(other.output),
            efforts: self.efforts.or(other.efforts),
            sampling: self.sampling.or(other.sampling),
        }
    }
}

impl Profile {
    /// Applies the facts of a public catalog. They cannot lower a family's limits, which reservations rely on.
    pub fn add_listed(&mut self, facts: ModelFacts) {
        // A family's limit can be slightly lower on purpose, to suit all of its hosts.
        let raised = |own: Option<u64>, listed: Option<u64>| listed.filter(|listed| Some(listed - listed / 100) > own);
        let is_unverified = self.output.is_none();
        let context = raised(self.context, facts.context);
        self.add_reported(ModelFacts { context, output: raised(self.output, facts.output), ..facts });
        self.origin.has_unverified_output = is_unverified;
    }

    /// Applies the facts that the model's server reports.
    pub fn add_reported(&mut self, facts: ModelFacts) {
        self.context = facts.context.or(self.context);
        self.output = facts.output.or(self.output);
        if facts.sampling == Some(false) {
            self.sampling = SamplingSupport::None;
        }
        let Some(efforts) = facts.efforts else { return };
        let has_levels = efforts.nearest(Effort::Medium).is_some();
        match self.origin.wire {
            Wire::Chat | Wire::Responses if has_levels => {
                self.thinking = ThinkingStyle::Effort;
                self.efforts = efforts;
                self.off = OffWord(efforts.words().find(|word| *word == "none"));
            }
            Wire::Chat | Wire::Responses => self.thinking = ThinkingStyle::None,
            // These formats have other ways to control reasoning, which the model's family describes.
            Wire::Anthropic | Wire::Gemini if has_levels => self.efforts = efforts,
            Wire::Anthropic if self.is_claude() => self.efforts = efforts,
            _ => {}
        }
    }
}
