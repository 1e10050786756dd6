//! Defines a model's price list. `prices/bill.rs` applies it to usage, and `price_book.rs` in the store crate holds the
//! prices in effect.

mod bill;
mod cache_premium;
mod fallback;
mod fields;
mod images;
mod rate;
#[cfg(test)]
mod tests;

pub use bill::{BillingTerms, Charge};
pub use fallback::FamilyPrices;
pub use fields::{OPTIONAL_PRICES, OptionalPrice, PriceUnit};
pub use images::ImagePrice;
use model_types::endpoints::{EndpointKind, OutputKind, REALTIME, Unit};
use model_types::usage::Modality;
pub use rate::{Rate, ServiceClass};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The price list of a model. A price that is 0 or absent is unknown, unless the field specifies otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Price {
    /// The price of a thousand input tokens, in nano-USD.
    pub input_nano_usd_per_1k: u64,
    /// The price of a thousand output tokens, in nano-USD.
    pub output_nano_usd_per_1k: u64,
    /// The price of a thousand input tokens read from the provider's cache, in nano-USD. 0 means the regular input
    /// price.
    pub cached_input_nano_usd_per_1k: u64,
    /// The price of a thousand tokens written to the provider's short-lived prompt cache, which lasts minutes, in
    /// nano-USD. 0 means the provider's usual rate.
    #[serde(skip_serializing_if = "is_default")]
    pub cache_write_nano_usd_per_1k: u64,
    /// The price of a thousand tokens written to the provider's cache for an hour or longer, in nano-USD. 0 means the
    /// provider's usual rate.
    #[serde(skip_serializing_if = "is_default")]
    pub cache_write_1h_nano_usd_per_1k: u64,
    /// The token prices for requests that are guaranteed to be processed in one region, as a percentage of the regular
    /// prices, e.g. 110 for a 10% surcharge.
    #[serde(skip_serializing_if = "is_default")]
    pub region_percent: Option<u64>,
    /// The price of a web search with the provider's built-in tool, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub web_search_nano_usd: Option<u64>,
    /// The price of a file search with the provider's built-in tool, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub file_search_nano_usd: Option<u64>,
    /// The price of a code execution session at the provider, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub code_run_nano_usd: Option<u64>,
    /// The price of a Google Maps search, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub maps_search_nano_usd: Option<u64>,
    /// The price of a thousand audio input tokens, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub audio_input_nano_usd_per_1k: Option<u64>,
    /// The price of a thousand audio output tokens, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub audio_output_nano_usd_per_1k: Option<u64>,
    /// The price of a thousand cached audio input tokens, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub cached_audio_input_nano_usd_per_1k: Option<u64>,
    /// The price of a thousand image input tokens, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub image_input_nano_usd_per_1k: Option<u64>,
    /// The price of a thousand image output tokens, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub image_output_nano_usd_per_1k: Option<u64>,
    /// The price of a thousand cached image input tokens, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub cached_image_input_nano_usd_per_1k: Option<u64>,
    /// The price of a thousand video input tokens, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub video_input_nano_usd_per_1k: Option<u64>,
    /// The price of a thousand video output tokens, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub video_output_nano_usd_per_1k: Option<u64>,
    /// The fallback price of a thousand audio or image input tokens without a specific price, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub media_input_nano_usd_per_1k: Option<u64>,
    /// The fallback price of a thousand audio, image or video output tokens without a specific price, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub media_output_nano_usd_per_1k: Option<u64>,
    /// The price of a generated image, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub image_nano_usd: Option<u64>,
    /// The price of a minute of input audio, in nano-USD. It is charged by the millisecond.
    #[serde(skip_serializing_if = "is_default")]
    pub minute_nano_usd: Option<u64>,
    /// The price of a thousand characters of synthesized speech, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub characters_nano_usd_per_1k: Option<u64>,
    /// The price of a processed page, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub page_nano_usd: Option<u64>,
    /// The price in nano-USD of one rerank, score, classification or moderation request. If the provider counts such a
    /// request as several searches, the price applies to each search.
    #[serde(skip_serializing_if = "is_default")]
    pub request_nano_usd: Option<u64>,
    /// Whether the model is explicitly free. Without this flag, prices of 0 mean that the price is unknown.
    #[serde(skip_serializing_if = "is_default")]
    pub free: bool,
    /// Alternative token prices that apply to long prompts or to service tiers other than the standard tier.
    #[serde(skip_serializing_if = "<[Rate]>::is_empty")]
    pub rates: Arc<[Rate]>,
    /// Prices of images by size and quality. They take precedence over `image_nano_usd`.
    #[serde(skip_serializing_if = "<[ImagePrice]>::is_empty")]
    pub images: Arc<[ImagePrice]>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Price {
    /// Returns the price of an explicitly free model.
    pub fn free() -> Self {
        Self { free: true, ..Self::default() }
    }

    /// Creates a price from the standard token prices and the `rates` for other tiers and long prompts.
    /// `nano_usd_per_1k` is `[input, output, cached input, cache write, one-hour cache write]`.
    pub fn new(nano_usd_per_1k: [u64; 5], rates: Arc<[Rate]>) -> Self {
        let [input, output, cached, write, write_1h] = nano_usd_per_1k;
        Self {
            input_nano_usd_per_1k: input,
            output_nano_usd_per_1k: output,
            cached_input_nano_usd_per_1k: cached,
            cache_write_nano_usd_per_1k: write,
            cache_write_1h_nano_usd_per_1k: write_1h,
            rates,
            ..Self::default()
        }
    }

    /// Returns a sample price with every field set, so that serializing it lists every valid configuration key.
    pub fn with_every_key() -> Self {
        let mut price = Self {
            cache_write_nano_usd_per_1k: 1,
            cache_write_1h_nano_usd_per_1k: 1,
            free: true,
            rates: Arc::new([Rate::default()]),
            images: Arc::new([ImagePrice { quality: "hd".to_owned(), ..ImagePrice::default() }]),
            ..Self::default()
        };
        OPTIONAL_PRICES.iter().for_each(|field| field.set(&mut price, Some(0)));
        price
    }

    /// Returns whether a price has been set, including an explicitly free price.
    pub fn is_known(&self) -> bool {
        self.free || self.has_cost()
    }

    fn has_cost(&self) -> bool {
        self.standard_rate().is_priced()
            || self.rates.iter().any(Rate::is_priced)
            || self.images.iter().any(|image| image.nano_usd > 0)
            || self.has_positive(|field| field.unit != PriceUnit::Percent)
    }

    fn has_positive(&self, which: impl Fn(&OptionalPrice) -> bool) -> bool {
        OPTIONAL_PRICES.iter().any(|field| which(field) && field.get(self).is_some_and(|price| price > 0))
    }

    /// Returns whether the model has a price for something other than text, such as images or minutes of audio, and
    /// therefore needs no text token prices.
    pub fn replaces_text_prices(&self) -> bool {
        !self.images.is_empty() || OPTIONAL_PRICES.iter().any(|field| field.replaces_text && field.get(self).is_some())
    }

    /// Returns whether any per-token price is above zero, for text or for another modality.
    pub fn has_token_price(&self) -> bool {
        self.standard_rate().is_priced() || self.has_positive(|field| field.unit == PriceUnit::Tokens)
    }

    /// Returns whether the model has a price for the given billing unit, such as tokens, images or pages.
    pub fn has_unit_price(&self, unit: Unit) -> bool {
        match unit {
            Unit::Token => self.has_token_price(),
            Unit::Image => self.image_nano_usd.is_some() || !self.images.is_empty(),
            Unit::Second => self.minute_nano_usd.is_some(),
            Unit::Character => self.characters_nano_usd_per_1k.is_some(),
            Unit::Page => self.page_nano_usd.is_some(),
            Unit::Request => self.request_nano_usd.is_some(),
        }
    }

    /// Returns whether this price list has the prices that are needed to bill requests to the endpoint type `kind`.
    ///
    /// Token prices do not cover pages, because providers report no tokens for them. Text prices do not cover realtime
    /// audio, which costs many times more.
    pub fn covers_endpoint(&self, kind: &EndpointKind) -> bool {
        let has_voice = self.media_input(Modality::Audio).is_some() && self.media_output(Modality::Audio).is_some();
        match kind.unit {
            _ if self.free || kind.output == OutputKind::Lookup => true,
            _ if *kind == REALTIME => has_voice,
            Unit::Page => self.has_unit_price(Unit::Page),
            unit => self.has_unit_price(unit) || self.has_token_price(),
        }
    }

    /// Returns the price of a thousand audio, image or video input tokens, in nano-USD. Returns `None` for text, or if
    /// the modality has no separate price.
    pub fn media_input(&self, modality: Modality) -> Option<u64> {
        match modality {
            Modality::Text => None,
            Modality::Audio => self.audio_input_nano_usd_per_1k.or(self.media_input_nano_usd_per_1k),
            Modality::Image => self.image_input_nano_usd_per_1k.or(self.media_input_nano_usd_per_1k),
            Modality::Video => self.video_input_nano_usd_per_1k,
        }
    }

    /// Returns the price of a thousand audio, image or video output tokens, in nano-USD. Returns `None` for text, or if
    /// the modality has no separate price.
    pub fn media_output(&self, modality: Modality) -> Option<u64> {
        let own = match modality {
            Modality::Text => return None,
            Modality::Audio => self.audio_output_nano_usd_per_1k,
            Modality::Image => self.image_output_nano_usd_per_1k,
            Modality::Video => self.video_output_nano_usd_per_1k,
        };
        own.or(self.media_output_nano_usd_per_1k)
    }

    /// Returns a copy in which the text token prices are raised to the audio token prices if those are higher. Use it
    /// when it is not yet known whether tokens will be text or audio.
    #[must_use]
    pub fn with_max_modality_price(&self) -> Self {
        Self {
            input_nano_usd_per_1k: self.input_nano_usd_per_1k.max(self.media_input(Modality::Audio).unwrap_or(0)),
            output_nano_usd_per_1k: self.output_nano_usd_per_1k.max(self.media_output(Modality::Audio).unwrap_or(0)),
            ..self.clone()
        }
    }

    /// Returns whether the model is explicitly free.
    pub fn is_free(&self) -> bool {
        self.free
    }

    /// Marks the model as explicitly free if all of its prices are 0. Without this flag, prices of 0 mean that the
    /// price is unknown.
    pub fn mark_free_if_zero(self) -> Self {
        Self { free: !self.is_known() || self.free, ..self }
    }

    /// Validates the price. Returns the name of an invalid field and a message, or `None` if the price is valid.
    pub fn problem(&self) -> Option<(&'static str, &'static str)> {
        if self.free && self.has_cost() {
            return Some(("free", "cannot be combined with prices; remove either `free` or the prices"));
        }
        let is_twice =
            |(place, rate): (usize, &Rate)| self.rates[..place].iter().any(|other| other.has_same_scope(rate));
        if self.rates.iter().enumerate().any(is_twice) {
            return Some(("rates", "has two entries with the same `class` and `above_tokens`"));
        }
        if self.rates.iter().any(|rate| rate.has_same_scope(&Rate::default())) {
            return Some(("rates", "must set `class` (service tier) or `above_tokens` (prompt length) in each entry"));
        }
        ImagePrice::problem(&self.images).map(|problem| ("images", problem))
    }

    /// Returns the base token prices, which apply in the standard service tier to prompts below any long-prompt
    /// threshold.
    pub fn standard_rate(&self) -> Rate {
        let prices = [
            self.input_nano_usd_per_1k,
            self.output_nano_usd_per_1k,
            self.cached_input_nano_usd_per_1k,
            self.cache_write_nano_usd_per_1k,
            self.cache_write_1h_nano_usd_per_1k,
        ];
        Rate::new(ServiceClass::Standard, 0, prices)
    }

    /// Returns the token prices for a prompt of `prompt` tokens in the service tier `class`. The flag is `false` if
    /// that tier has no price for such a prompt, in which case the standard tier's prices are returned.
    ///
    /// If the prompt exceeds a long-prompt threshold, the higher rate applies to all of its tokens, and not only to the
    /// excess. See <https://platform.claude.com/docs/en/models/haiku-5-5/overview> and
    /// <https://developers.openai.com/api/docs/models/gpt-6.1-sol>.
    fn rate(&self, class: ServiceClass, prompt: u64) -> (Rate, bool) {
        let step = |class| {
            let of_class = self.rates.iter().filter(move |rate| rate.class == class && rate.applies_to(prompt));
            of_class.max_by_key(|rate| rate.above_tokens).copied()
        };
        let standard = step(ServiceClass::Standard).unwrap_or_else(|| self.standard_rate());
        match class {
            ServiceClass::Standard => (standard, true),
            // A tier without a rate for such a long prompt cannot be assumed to be cheaper.
            class => match step(class).filter(|rate| rate.above_tokens >= standard.above_tokens) {
                Some(rate) => (rate, true),
                None => (standard, false),
            },
        }
    }
}

/// A source of model prices.
pub trait Prices: std::fmt::Debug + Send + Sync {
    /// Returns the price of a model, if it has one. The lookup uses only memory and returns immediately.
    fn get(&self, model: &str) -> Option<Price>;

    /// Returns whether the built-in list prices apply to models without their own price.
    fn uses_list_prices(&self) -> bool;

    /// Returns the price that was deliberately set on an alias. A price that a deleted model of the same name left
    /// behind does not count, and neither does an imported price.
    fn get_for_alias(&self, alias: &str) -> Option<Price>;

    /// Returns whether hard budgets charge a fallback price for hosted models without a price.
    fn uses_fallback_prices(&self) -> bool;

    /// Returns the fallback price of the model that its provider calls `model`. See [`FamilyPrices`].
    fn fallback_price(&self, model: &str) -> Price;
}
