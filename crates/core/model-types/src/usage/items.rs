//! Splits a [`Usage`] into billable items. Each token and tool call appears in exactly one item, so pricing code does
//! not have to handle provider counts that include each other, such as input tokens and cached tokens.

use super::{BillingTier, MediaTokens, Usage};

/// One billable line item of a response: a quantity of one unit, such as cached input tokens or images, at one service
/// tier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Item {
    /// The unit that is billed, e.g. an input token or a generated image.
    pub unit: ItemUnit,
    /// The provider service tier whose price applies to this item.
    pub tier: BillingTier,
    /// The number of billed units of the type `unit`, e.g. the number of tokens. Never 0.
    pub quantity: u64,
}

/// The unit of an [`Item`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ItemUnit {
    /// An input token, with its content type and whether it was read from or written to the provider's prompt cache.
    Input(Modality, CacheState),
    /// An output token.
    Output(Modality),
    /// A generated image.
    Image(ImageOptions),
    /// A millisecond of input audio, e.g. for transcription.
    Millisecond,
    /// A character that is converted to speech.
    Character,
    /// A page of a document.
    Page,
    /// One request to an endpoint that is priced per request. For reranking, this is one search unit, which Cohere
    /// defines as one query over up to 100 documents.
    Request,
    /// A web search by the provider.
    WebSearch,
    /// A search of files that are stored at the provider.
    FileSearch,
    /// A container in which the provider runs code.
    CodeRun,
    /// A search of Google Maps.
    MapsSearch,
}

/// The type of content that a token represents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Modality {
    /// Text, including documents and reasoning.
    Text,
    /// Audio.
    Audio,
    /// Images.
    Image,
    /// Video.
    Video,
}

/// Whether an input token was read from or written to the provider's prompt cache, which affects its price.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CacheState {
    /// Neither read from the cache nor written to it.
    Uncached,
    /// Read from the cache.
    Read,
    /// Written to the provider's prompt cache with the default lifetime of a few minutes.
    Write,
    /// Written to the cache for an hour or longer.
    LongWrite,
}

/// The size and quality of a generated image, which determine its price. Either can be omitted or unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ImageOptions {
    /// The width and height in pixels.
    pub size: ImageOption<(u16, u16)>,
    /// The index of the quality in [`ImageOptions::QUALITIES`].
    pub quality: ImageOption<u8>,
}

/// The size or quality of a generated image, which can be omitted, unrecognized or known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ImageOption<T> {
    /// The request omits the option, so the provider's default applies.
    #[default]
    Omitted,
    /// The value cannot be determined, because it is `auto`, is not recognized, or appears more than once in the
    /// request.
    Unknown,
    /// The value is known.
    Known(T),
}

impl ImageOptions {
    /// The image quality levels that can have their own price. Usage records store an index into this list, so add new
    /// entries only at the end.
    pub const QUALITIES: [&str; 7] = ["standard", "hd", "low", "medium", "high", "xhigh", "max"];

    /// Parses an image size such as `1024x1536` and a quality such as `hd`. An argument of `None` means that the option
    /// was omitted.
    pub fn parse(size: Option<&str>, quality: Option<&str>) -> Self {
        fn parse_option<T>(text: Option<&str>, parse: impl Fn(&str) -> Option<T>) -> ImageOption<T> {
            text.map_or(ImageOption::Omitted, |text| {
                parse(text.trim()).map_or(ImageOption::Unknown, ImageOption::Known)
            })
        }
        let sides = |size: &str| {
            let (width, height) = size.split_once(['x', 'X'])?;
            Some((width.parse().ok()?, height.parse().ok()?))
        };
        let index = |quality: &str| (0..).zip(Self::QUALITIES).find(|(_, known)| known.eq_ignore_ascii_case(quality));
        Self { size: parse_option(size, sides), quality: parse_option(quality, |quality| Some(index(quality)?.0)) }
    }

    /// Returns the size as text that [`Self::parse`] accepts, e.g. `1024x1536`. Returns `auto` if the size is unknown,
    /// and `None` if it was omitted.
    pub fn size_text(self) -> Option<String> {
        match self.size {
            ImageOption::Omitted => None,
            ImageOption::Unknown => Some("auto".to_owned()),
            ImageOption::Known((width, height)) => Some(format!("{width}x{height}")),
        }
    }

    /// Returns the quality as text that [`Self::parse`] accepts, e.g. `hd`. Returns `auto` if the quality is unknown,
    /// and `None` if it was omitted.
    pub fn quality_text(self) -> Option<&'static str> {
        match self.quality {
            ImageOption::Omitted => None,
            ImageOption::Unknown => Some("auto"),
            ImageOption::Known(index) => Self::QUALITIES.get(usize::from(index)).copied(),
        }
    }

    /// Combines the requested image options (`self`) with the options that the provider `reported`. For both size and
    /// quality, the reported value is used if it is known, and the requested value otherwise.
    #[must_use]
    pub fn with_reported(self, reported: Self) -> Self {
        Self {
            size: if matches!(reported.size, ImageOption::Known(_)) { reported.size } else { self.size },
            quality: if matches!(reported.quality, ImageOption::Known(_)) { reported.quality } else { self.quality },
        }
    }
}

impl Usage {
    /// Returns a mutable reference to the audio, image or video token counts, or `None` for `Modality::Text`.
    pub fn media_mut(&mut self, modality: Modality) -> Option<&mut MediaTokens> {
        match modality {
            Modality::Text => None,
            Modality::Audio => Some(&mut self.audio),
            Modality::Image => Some(&mut self.image),
            Modality::Video => Some(&mut self.video),
        }
    }

    /// Splits this usage into billable line items and calls `visit` with each. [`Self::sub_calls`] are not included and
    /// must be itemized separately. Subtotals such as cached or audio tokens are capped, so that the input items add up
    /// to `prompt` and the output items to `completion`.
    pub fn for_each_item(&self, mut visit: impl FnMut(Item)) {
        let mut add = |unit, quantity: u64| {
            if quantity > 0 {
                visit(Item { unit, tier: self.billed_as, quantity });
            }
        };
        let take = |total: &mut u64, part: u64| {
            let taken = part.min(*total);
            *total -= taken;
            taken
        };
        let mut uncached = self.prompt;
        let mut cached = take(&mut uncached, self.cached);
        let mut output = self.completion;
        for (modality, tokens) in
            [(Modality::Audio, self.audio), (Modality::Image, self.image), (Modality::Video, self.video)]
        {
            if (tokens.input | tokens.cached | tokens.output) == 0 {
                continue;
            }
            let fresh = take(&mut uncached, tokens.input.into());
            // Without a breakdown of the cache, media tokens that do not fit among the uncached ones must have been cached.
            let read = u64::from(tokens.cached) + u64::from(tokens.input) - fresh;
            add(ItemUnit::Input(modality, CacheState::Uncached), fresh);
            add(ItemUnit::Input(modality, CacheState::Read), take(&mut cached, read));
            add(ItemUnit::Output(modality), take(&mut output, tokens.output.into()));
        }
        let mut written = take(&mut uncached, self.cache_written);
        let long = take(&mut written, self.cache_written_long);
        add(ItemUnit::Input(Modality::Text, CacheState::Uncached), uncached);
        add(ItemUnit::Input(Modality::Text, CacheState::Read), cached);
        add(ItemUnit::Input(Modality::Text, CacheState::Write), written);
        add(ItemUnit::Input(Modality::Text, CacheState::LongWrite), long);
        add(ItemUnit::Output(Modality::Text), output);
        add(ItemUnit::Image(self.image_options), self.units.images.into());
        add(ItemUnit::Millisecond, self.units.milliseconds.into());
        add(ItemUnit::Character, self.units.characters.into());
        add(ItemUnit::Page, self.units.pages.into());
        add(ItemUnit::Request, self.units.requests.into());
        add(ItemUnit::WebSearch, self.hosted.web_searches.into());
        add(ItemUnit::FileSearch, self.hosted.file_searches.into());
        add(ItemUnit::CodeRun, self.hosted.code_runs.into());
        add(ItemUnit::MapsSearch, self.hosted.maps_searches.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_items_add_up_to_the_totals_even_if_the_details_do_not() {
        let sizes = [0, 3, 10, 50];
        for seed in 0..4_usize.pow(7) {
            let size = |place: u32| sizes[seed / 4_usize.pow(place) % 4];
            let usage = Usage {
                prompt: 20,
                completion: 12,
                cached: size(0),
                cache_written: size(1),
                cache_written_long: size(2),
                audio: MediaTokens::new(size(3), size(4), size(5)),
                image: MediaTokens::new(size(6), 0, size(6)),
                ..Usage::default()
            };
            let mut sums = [0; 3];
            usage.for_each_item(|item| match item.unit {
                ItemUnit::Input(_, CacheState::Read) => sums[0] += item.quantity,
                ItemUnit::Input(..) => sums[1] += item.quantity,
                _ => sums[2] += item.quantity,
            });
            let cached = usage.cached.min(20);
            assert_eq!(sums, [cached, 20 - cached, 12], "{usage:?}");
        }
    }
}
