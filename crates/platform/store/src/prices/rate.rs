//! What tokens cost in one class of service, from one length of prompt on.

use dialects::chat::BilledAs;
use serde::{Deserialize, Serialize};

/// What tokens cost in one class of service, in prompts above one length.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rate {
    /// The class of service.
    pub class: ServiceClass,
    /// It is for requests whose prompts have more tokens than this.
    pub above_tokens: u64,
    /// As in [`Price`](super::Price), and so are those that follow.
    pub input_nano_usd_per_1k: u64,
    /// What the model writes.
    pub output_nano_usd_per_1k: u64,
    /// What it reads from a cache; 0 is the price of any that it reads.
    pub cached_input_nano_usd_per_1k: u64,
    /// What goes into a cache for minutes; 0 is what the vendor usually takes.
    pub cache_write_nano_usd_per_1k: u64,
    /// What goes there for an hour and longer; 0 is what the vendor usually takes.
    pub cache_write_1h_nano_usd_per_1k: u64,
}

/// A class of service by its name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServiceClass {
    /// The usual one.
    #[default]
    Standard,
    /// Served before others.
    Priority,
    /// Served when there is room.
    Flex,
    /// Served within a day.
    Batch,
    /// Served at several times the speed.
    Ultrafast,
}

impl ServiceClass {
    /// Each of them.
    pub const ALL: [Self; 5] = [Self::Standard, Self::Priority, Self::Flex, Self::Batch, Self::Ultrafast];

    /// Its name.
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
    /// The class that an answer was billed as; none where that is not known here.
    pub(super) fn of(billed_as: BilledAs) -> Option<Self> {
        match billed_as {
            BilledAs::Standard => Some(Self::Standard),
            BilledAs::Priority => Some(Self::Priority),
            BilledAs::Flex => Some(Self::Flex),
            BilledAs::Batch => Some(Self::Batch),
            BilledAs::Ultrafast => Some(Self::Ultrafast),
            BilledAs::Unknown => None,
        }
    }
}

impl Rate {
    /// One with its prices in the order of its fields.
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

    /// Returns its prices in the order of its fields.
    pub(crate) fn prices(&self) -> [u64; 5] {
        [
            self.input_nano_usd_per_1k,
            self.output_nano_usd_per_1k,
            self.cached_input_nano_usd_per_1k,
            self.cache_write_nano_usd_per_1k,
            self.cache_write_1h_nano_usd_per_1k,
        ]
    }

    /// Whether anything in it has a price.
    pub(super) fn is_priced(&self) -> bool {
        self.prices().iter().any(|price| *price > 0)
    }

    /// Whether it is for the same requests as another.
    pub(super) fn is_for(&self, other: &Self) -> bool {
        (self.class, self.above_tokens) == (other.class, other.above_tokens)
    }

    /// Whether it is for a prompt of this length.
    pub(super) fn reaches(&self, prompt: u64) -> bool {
        self.above_tokens == 0 || prompt > self.above_tokens
    }

    /// Returns the price of cached input.
    pub(super) fn cached(&self) -> u64 {
        match self.cached_input_nano_usd_per_1k {
            0 => self.input_nano_usd_per_1k,
            price => price,
        }
    }
}
