//! Token prices for one service tier and one range of prompt lengths.

use model_types::usage::BillingTier;
use serde::{Deserialize, Serialize};

/// The token prices for one service tier and for prompts above a given length.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rate {
    /// The service tier.
    pub class: ServiceClass,
    /// The prompt length in tokens above which this rate applies. 0 means that it applies to all prompts.
    pub above_tokens: u64,
    /// The price of a thousand input tokens, in nano-USD. The other prices in this struct use the same unit.
    pub input_nano_usd_per_1k: u64,
    /// The price of a thousand output tokens, in nano-USD.
    pub output_nano_usd_per_1k: u64,
    /// The price of a thousand input tokens read from the provider's prompt cache, in nano-USD. 0 means the regular
    /// input price.
    pub cached_input_nano_usd_per_1k: u64,
    /// The price of a thousand tokens written to the provider's short-lived prompt cache, which lasts minutes, in
    /// nano-USD. 0 means the provider's usual rate.
    pub cache_write_nano_usd_per_1k: u64,
    /// The price of a thousand tokens written to the provider's prompt cache for an hour or longer, in nano-USD. 0
    /// means the provider's usual rate.
    pub cache_write_1h_nano_usd_per_1k: u64,
}

/// A provider's service tier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServiceClass {
    /// The default tier.
    #[default]
    Standard,
    /// The tier whose requests are served first.
    Priority,
    /// The tier whose requests are served when capacity is available.
    Flex,
    /// The tier for the provider's batch API, which serves requests within a day.
    Batch,
    /// The tier whose requests are served several times faster than in the standard tier.
    Ultrafast,
}

impl ServiceClass {
    /// All service tiers.
    pub const ALL: [Self; 5] = [Self::Standard, Self::Priority, Self::Flex, Self::Batch, Self::Ultrafast];

    /// Returns the name of the tier.
    pub fn name(self) -> &'static str {
        match self {
            Self::Standard => "standard",
            Self::Priority => "priority",
            Self::Flex => "flex",
            Self::Batch => "batch",
            Self::Ultrafast => "ultrafast",
        }
    }
}

impl ServiceClass {
    /// Returns the tier at which a response was billed, or `None` if the tier is unknown.
    pub(super) fn from_billed_as(billed_as: BillingTier) -> Option<Self> {
        match billed_as {
            BillingTier::Standard => Some(Self::Standard),
            BillingTier::Priority => Some(Self::Priority),
            BillingTier::Flex => Some(Self::Flex),
            BillingTier::Batch => Some(Self::Batch),
            BillingTier::Ultrafast => Some(Self::Ultrafast),
            BillingTier::Unknown => None,
        }
    }
}

impl Rate {
    /// Creates a rate for a service tier and a prompt length threshold. `nano_usd_per_1k` is `[input, output, cached
    /// input, cache write, one-hour cache write]`.
    pub fn new(class: ServiceClass, above_tokens: u64, nano_usd_per_1k: [u64; 5]) -> Self {
        let [input, output, cached, write, write_1h] = nano_usd_per_1k;
        Self {
            class,
            above_tokens,
            input_nano_usd_per_1k: input,
            output_nano_usd_per_1k: output,
            cached_input_nano_usd_per_1k: cached,
            cache_write_nano_usd_per_1k: write,
            cache_write_1h_nano_usd_per_1k: write_1h,
        }
    }

    /// Returns the prices as `[input, output, cached input, cache write, one-hour cache write]`, in nano-USD per
    /// thousand tokens.
    pub(crate) fn prices(&self) -> [u64; 5] {
        [
            self.input_nano_usd_per_1k,
            self.output_nano_usd_per_1k,
            self.cached_input_nano_usd_per_1k,
            self.cache_write_nano_usd_per_1k,
            self.cache_write_1h_nano_usd_per_1k,
        ]
    }

    /// Returns whether any price in this rate is above zero.
    pub(crate) fn is_priced(&self) -> bool {
        self.prices().iter().any(|price| *price > 0)
    }

    /// Returns whether this rate and `other` have the same service tier and prompt length threshold, and would
    /// therefore apply to the same requests.
    pub(super) fn has_same_scope(&self, other: &Self) -> bool {
        (self.class, self.above_tokens) == (other.class, other.above_tokens)
    }

    /// Returns whether this rate applies to a prompt of `prompt` tokens.
    pub(super) fn applies_to(&self, prompt: u64) -> bool {
        self.above_tokens == 0 || prompt > self.above_tokens
    }

    /// Returns the price of a thousand cached input tokens in nano-USD, which is the regular input price if no cached
    /// price is set.
    pub(super) fn cached_input_price(&self) -> u64 {
        match self.cached_input_nano_usd_per_1k {
            0 => self.input_nano_usd_per_1k,
            price => price,
        }
    }
}
