//! A model's price list. `bill.rs` applies it to usage, and `price_book.rs` holds the prices in effect.

mod bill;
mod fields;
mod images;
mod rate;
#[cfg(test)]
mod tests;

pub use bill::{Charge, Terms};
use dialects::chat::Modality;
use dialects::kinds::{Gives, Kind, REALTIME, Unit};
pub use fields::{OPTIONAL_PRICES, OptionalPrice, PriceUnit};
pub use images::ImagePrice;
pub use rate::{Rate, ServiceClass};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// What a model costs. Of what is 0 or not there nothing is known, unless it says otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Price {
    /// A thousand tokens that the model reads, in nano-USD.
    pub input_nano_usd_per_1k: u64,
    /// A thousand tokens that it writes, in nano-USD.
    pub output_nano_usd_per_1k: u64,
    /// A thousand tokens that it reads from the provider's cache, in nano-USD; 0 is the price of any that it reads.
    pub cached_input_nano_usd_per_1k: u64,
    /// A thousand tokens that go into the provider's cache for minutes, in nano-USD; 0 is what the vendor usually takes.
    #[serde(skip_serializing_if = "is_default")]
    pub cache_write_nano_usd_per_1k: u64,
    /// A thousand tokens that go there for an hour and longer, in nano-USD; 0 is what the vendor usually takes.
    #[serde(skip_serializing_if = "is_default")]
    pub cache_write_1h_nano_usd_per_1k: u64,
    /// What tokens cost in a request that is served in one region, in percent of these prices.
    #[serde(skip_serializing_if = "is_default")]
    pub region_percent: Option<u64>,
    /// A search of the web by the vendor's own tool, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub web_search_nano_usd: Option<u64>,
    /// A search of stored files by the vendor's own tool, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub file_search_nano_usd: Option<u64>,
    /// A session in which the vendor runs code, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub code_run_nano_usd: Option<u64>,
    /// A search of Google Maps, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub maps_search_nano_usd: Option<u64>,
    /// A thousand audio input tokens, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub audio_input_nano_usd_per_1k: Option<u64>,
    /// A thousand audio output tokens, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub audio_output_nano_usd_per_1k: Option<u64>,
    /// A thousand cached audio input tokens, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub cached_audio_input_nano_usd_per_1k: Option<u64>,
    /// A thousand image input tokens, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub image_input_nano_usd_per_1k: Option<u64>,
    /// A thousand image output tokens, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub image_output_nano_usd_per_1k: Option<u64>,
    /// A thousand cached image input tokens, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub cached_image_input_nano_usd_per_1k: Option<u64>,
    /// A thousand video input tokens, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub video_input_nano_usd_per_1k: Option<u64>,
    /// A thousand video output tokens, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub video_output_nano_usd_per_1k: Option<u64>,
    /// A thousand audio or image input tokens that have no price above, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub media_input_nano_usd_per_1k: Option<u64>,
    /// A thousand audio, image or video output tokens that have no price above, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub media_output_nano_usd_per_1k: Option<u64>,
    /// A picture that it makes, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub image_nano_usd: Option<u64>,
    /// A minute that it hears, in nano-USD; charged by the millisecond.
    #[serde(skip_serializing_if = "is_default")]
    pub minute_nano_usd: Option<u64>,
    /// A thousand characters that it speaks, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub characters_nano_usd_per_1k: Option<u64>,
    /// A page that it reads, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub page_nano_usd: Option<u64>,
    /// A request to rank, score, classify or moderate, or a search that its provider makes of one, in nano-USD.
    #[serde(skip_serializing_if = "is_default")]
    pub request_nano_usd: Option<u64>,
    /// It costs nothing, on purpose.
    #[serde(skip_serializing_if = "is_default")]
    pub free: bool,
    /// Prices of long prompts and of other classes of service.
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
    /// The price of what costs nothing, on purpose.
    pub fn free() -> Self {
        Self { free: true, ..Self::default() }
    }

    /// One with the prices of most requests in the order of [`Rate`]'s fields, and with others.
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

    /// One in which every key has a value, for those who ask which there are.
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

    /// Whether anybody has said what the model costs.
    pub fn is_known(&self) -> bool {
        self.free || self.costs_something()
    }

    fn costs_something(&self) -> bool {
        self.standard().is_priced()
            || self.rates.iter().any(Rate::is_priced)
            || self.images.iter().any(|image| image.nano_usd > 0)
            || self.has_positive(|field| field.unit != PriceUnit::Percent)
    }

    fn has_positive(&self, which: impl Fn(&OptionalPrice) -> bool) -> bool {
        OPTIONAL_PRICES.iter().any(|field| which(field) && field.get(self).is_some_and(|price| price > 0))
    }

    /// Whether it prices something that makes prices for text tokens optional, such as images or minutes.
    pub fn replaces_text_prices(&self) -> bool {
        !self.images.is_empty() || OPTIONAL_PRICES.iter().any(|field| field.replaces_text && field.get(self).is_some())
    }

    /// Whether tokens cost anything.
    pub fn goes_by_tokens(&self) -> bool {
        self.standard().is_priced() || self.has_positive(|field| field.unit == PriceUnit::Tokens)
    }

    /// Whether it names what one of this unit costs.
    pub fn goes_by(&self, unit: Unit) -> bool {
        match unit {
            Unit::Token => self.goes_by_tokens(),
            Unit::Image => self.image_nano_usd.is_some() || !self.images.is_empty(),
            Unit::Second => self.minute_nano_usd.is_some(),
            Unit::Character => self.characters_nano_usd_per_1k.is_some(),
            Unit::Page => self.page_nano_usd.is_some(),
            Unit::Request => self.request_nano_usd.is_some(),
        }
    }

    /// Whether it says what a call of this kind costs. Nobody tells the tokens of pages, and a voice costs many times what text does.
    pub fn covers(&self, kind: &Kind) -> bool {
        let has_voice = self.media_input(Modality::Audio).is_some() && self.media_output(Modality::Audio).is_some();
        match kind.unit {
            _ if self.free || kind.gives == Gives::Lookup => true,
            _ if *kind == REALTIME => has_voice,
            Unit::Page => self.goes_by(Unit::Page),
            unit => self.goes_by(unit) || self.goes_by_tokens(),
        }
    }

    /// Returns the price of a thousand input tokens of a modality, if it has its own.
    pub fn media_input(&self, modality: Modality) -> Option<u64> {
        match modality {
            Modality::Text => None,
            Modality::Audio => self.audio_input_nano_usd_per_1k.or(self.media_input_nano_usd_per_1k),
            Modality::Image => self.image_input_nano_usd_per_1k.or(self.media_input_nano_usd_per_1k),
            Modality::Video => self.video_input_nano_usd_per_1k,
        }
    }

    /// Returns the price of a thousand output tokens of a modality, if it has its own.
    pub fn media_output(&self, modality: Modality) -> Option<u64> {
        let own = match modality {
            Modality::Text => return None,
            Modality::Audio => self.audio_output_nano_usd_per_1k,
            Modality::Image => self.image_output_nano_usd_per_1k,
            Modality::Video => self.video_output_nano_usd_per_1k,
        };
        own.or(self.media_output_nano_usd_per_1k)
    }

    /// Returns this price with text tokens at the audio price where that is higher, for tokens that can turn out to be either.
    #[must_use]
    pub fn at_dearest_medium(&self) -> Self {
        Self {
            input_nano_usd_per_1k: self.input_nano_usd_per_1k.max(self.media_input(Modality::Audio).unwrap_or(0)),
            output_nano_usd_per_1k: self.output_nano_usd_per_1k.max(self.media_output(Modality::Audio).unwrap_or(0)),
            ..self.clone()
        }
    }

    /// Whether somebody has said that it costs nothing.
    pub fn is_free(&self) -> bool {
        self.free
    }

    /// This price as one that somebody set: where all of it is 0, that is what it costs.
    pub fn or_free(self) -> Self {
        Self { free: !self.is_known() || self.free, ..self }
    }

    /// What is wrong with it, and with which of its fields.
    pub(crate) fn problem(&self) -> Option<(&'static str, &'static str)> {
        if self.free && self.costs_something() {
            return Some(("free", "is for models that cost nothing: leave it out, or all prices"));
        }
        let is_twice = |(place, rate): (usize, &Rate)| self.rates[..place].iter().any(|other| other.is_for(rate));
        if self.rates.iter().enumerate().any(is_twice) {
            return Some(("rates", "has two of one class above the same length of prompt"));
        }
        if self.rates.iter().any(|rate| rate.is_for(&Rate::default())) {
            return Some(("rates", "each must have a class, or be for prompts above some length"));
        }
        ImagePrice::problem(&self.images).map(|problem| ("images", problem))
    }

    /// The prices of most requests.
    pub(crate) fn standard(&self) -> Rate {
        let prices = [
            self.input_nano_usd_per_1k,
            self.output_nano_usd_per_1k,
            self.cached_input_nano_usd_per_1k,
            self.cache_write_nano_usd_per_1k,
            self.cache_write_1h_nano_usd_per_1k,
        ];
        Rate::new(ServiceClass::Standard, 0, prices)
    }

    /// The prices of a prompt of this length in a class of service, and whether they are those of that class. A prompt above a step has the
    /// prices of that step for all of its tokens: <https://platform.claude.com/docs/en/models/haiku-5-5/overview>,
    /// <https://developers.openai.com/api/docs/models/gpt-6.1-sol>.
    fn rate(&self, class: ServiceClass, prompt: u64) -> (Rate, bool) {
        let step = |class| {
            let of_class = self.rates.iter().filter(move |rate| rate.class == class && rate.reaches(prompt));
            of_class.max_by_key(|rate| rate.above_tokens).copied()
        };
        let standard = step(ServiceClass::Standard).unwrap_or_else(|| self.standard());
        match class {
            ServiceClass::Standard => (standard, true),
            // One that has no price for so long a prompt is not known to be cheaper.
            class => match step(class).filter(|rate| rate.above_tokens >= standard.above_tokens) {
                Some(rate) => (rate, true),
                None => (standard, false),
            },
        }
    }
}

/// Where prices come from.
pub trait Prices: std::fmt::Debug + Send + Sync {
    /// The price of a model, if there is one. Answers from memory, at once.
    fn of(&self, model: &str) -> Option<Price>;

    /// Whether the built-in list prices apply to models without a price of their own.
    fn uses_list_prices(&self) -> bool;
}
