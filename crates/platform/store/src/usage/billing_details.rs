//! The billing details of an upstream attempt, stored so that a price correction can recompute the attempt's cost.
//!
//! SQL stores the details as `name=value` pairs, such as `cached=1200 class=flex`. The journal stores a bit mask
//! followed by the numbers in [`NAMES`] and the remaining pairs as text.

use gateway_config::prices::BillingTerms;
use model_types::endpoints::{EndpointKind, KINDS, Unit};
use model_types::usage::{BillingTier, HostedCalls, ImageOptions, MediaTokens, Units, Usage};
use std::fmt::Write;

const NAMES: [&str; 19] = [
    "cached",
    "cache_written",
    "cache_written_1h",
    "write_percent",
    "write_1h_percent",
    "web_searches",
    "file_searches",
    "code_runs",
    "in_region",
    "dealt",
    "media_read",
    "media_written",
    "images",
    "milliseconds",
    "characters",
    "pages",
    "requests",
    "repeated",
    "repeated_percent",
];
const CLASSES: [(BillingTier, &str); 6] = [
    (BillingTier::Standard, "standard"),
    (BillingTier::Priority, "priority"),
    (BillingTier::Flex, "flex"),
    (BillingTier::Batch, "batch"),
    (BillingTier::Ultrafast, "ultrafast"),
    (BillingTier::Unknown, "unknown"),
];
/// The index of the service tier in `BillingDetails::numbers`. It follows the values listed in `NAMES`.
const CLASS_INDEX: usize = NAMES.len();
/// The index of the endpoint type in `BillingDetails::numbers`. The value at this index is 0 for chat and embeddings.
const KIND_INDEX: usize = CLASS_INDEX + 1;

/// The order in which the usage journal encodes `BillingDetails::numbers`, as two groups of indexes into that array.
/// Each group is written as a bit mask of its nonzero values, followed by those values.
pub(super) const JOURNAL_ORDER: [&[usize]; 2] =
    [&[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, CLASS_INDEX], &[10, 11, 12, 13, 14, 15, 16, 17, 18, KIND_INDEX]];

/// The names under which media token counts are stored. The rows are audio, image and video,
/// and the columns are input, cached and output tokens.
///
/// The endpoint's main modality is an exception: its input and output counts are stored as `media_read` and
/// `media_written`. The main modality is image for image endpoints, and audio otherwise.
const MEDIA_NAMES: [[&str; 3]; 3] = [
    ["audio_read", "audio_cached", "audio_written"],
    ["image_read", "image_cached", "image_written"],
    ["video_read", "video_cached", "video_written"],
];
const OTHER_NAMES: [&str; 6] = ["maps_searches", "size", "quality", "conservative", "served_by", "sub_call"];

/// The inputs to an upstream attempt's cost other than its input and output token counts, such as cached tokens, web
/// searches and the service tier. They allow the cost to be recalculated later.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BillingDetails {
    pub(super) numbers: [u32; KIND_INDEX + 1],
    /// Additional details that have no slot in `numbers`, as space-separated `name=value` pairs.
    pub(super) words: String,
}

impl BillingDetails {
    /// Builds the billing details of an attempt from its usage and billing terms. `is_marketplace` is whether the
    /// attempt was charged at a marketplace supplier's price.
    pub fn from_usage(usage: &Usage, terms: BillingTerms, is_marketplace: bool) -> Self {
        let [percent, percent_1h] = if usage.cache_written > 0 { terms.cache_write_percent } else { [0; 2] };
        let [cached, written, written_1h, percent, percent_1h] =
            [usage.cached, usage.cache_written, usage.cache_written_long, percent, percent_1h]
                .map(|n| u32::try_from(n).unwrap_or(u32::MAX));
        let HostedCalls { web_searches, file_searches, code_runs, maps_searches, .. } = usage.hosted;
        let mut media = [usage.audio, usage.image, usage.video];
        let primary_media = &mut media[main_modality_index(terms.kind)];
        let [media_read, media_written] = [&mut primary_media.input, &mut primary_media.output].map(std::mem::take);
        let Units { images, milliseconds, characters, pages, requests } = usage.units;
        let class = CLASSES.iter().position(|(class, _)| *class == usage.billed_as).unwrap_or(0) as u32;
        let numbers = [
            cached,
            written,
            written_1h,
            percent,
            percent_1h,
            web_searches,
            file_searches,
            code_runs,
            usage.in_region.into(),
            is_marketplace.into(),
            media_read,
            media_written,
            images,
            milliseconds,
            characters,
            pages,
            requests,
            usage.cache_hit_price_percent.is_some().into(),
            usage.cache_hit_price_percent.unwrap_or(0).into(),
            class,
            terms.kind.map_or(0, EndpointKind::number),
        ];
        let mut billed = Self { numbers, words: String::new() };
        let counts = media.into_iter().flat_map(|tokens| [tokens.input, tokens.cached, tokens.output]);
        let counts = MEDIA_NAMES.into_iter().flatten().zip(counts);
        let counts = counts.chain([("maps_searches", maps_searches), ("conservative", terms.is_conservative.into())]);
        counts.filter(|(_, count)| *count > 0).for_each(|(name, count)| billed.add(name, count));
        usage.image_options.size_text().into_iter().for_each(|size| billed.add("size", size));
        usage.image_options.quality_text().into_iter().for_each(|quality| billed.add("quality", quality));
        usage.served_by.iter().for_each(|model| billed.add("served_by", model));
        billed
    }

    fn add(&mut self, name: &str, value: impl std::fmt::Display) {
        let separator = if self.words.is_empty() { "" } else { " " };
        let _ = write!(self.words, "{separator}{name}={value}");
    }

    fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.words.split(' ').filter_map(move |word| word.strip_prefix(name)?.strip_prefix('='))
    }

    /// Adds a sub-request that this attempt made to another model to the billing details, with its input tokens, output
    /// tokens and cost in nano-USD.
    pub fn add_sub_call(&mut self, model: Option<&str>, usage: &Usage, nano_usd: u64) {
        let model = model.unwrap_or("unknown");
        self.add("sub_call", format_args!("{model},{},{},{nano_usd}", usage.prompt, usage.completion));
    }

    /// Returns the part of the cost that is for sub-requests to other models.
    pub fn sub_call_nano_usd(&self) -> u64 {
        let costs = self.values("sub_call").filter_map(|call| call.rsplit(',').next()?.parse::<u64>().ok());
        costs.fold(0, u64::saturating_add)
    }

    /// Returns the endpoint type, or `None` for chat and embeddings.
    pub fn kind(&self) -> Option<&'static EndpointKind> {
        EndpointKind::from_number(self.numbers[KIND_INDEX])
    }

    /// Formats the attempt's usage in a unit other than tokens, e.g. `seconds=12.5`. Returns `None` if there is no such
    /// usage or it cannot be rebuilt from these details.
    pub(super) fn format_units(&self) -> Option<String> {
        let Units { images, milliseconds, characters, pages, requests } = self.to_usage(0, 0)?.0.units;
        let [images, characters, pages, requests] = [images, characters, pages, requests].map(f64::from);
        let seconds = f64::from(milliseconds) / 1_000.0;
        let all = [
            ("images", images),
            ("seconds", seconds),
            ("characters", characters),
            ("pages", pages),
            ("requests", requests),
        ];
        all.into_iter().find(|(_, amount)| *amount > 0.0).map(|(name, amount)| format!("{name}={amount}"))
    }

    /// Rebuilds the attempt's `Usage` (without sub-requests) and `BillingTerms` from these details and its `prompt` and
    /// `completion` token counts. Returns `None` if the attempt was charged at a marketplace price or at another
    /// model's price, because the model's own price then does not apply.
    pub fn to_usage(&self, prompt: u64, completion: u64) -> Option<(Usage, BillingTerms)> {
        let [
            cached,
            written,
            written_1h,
            percent,
            percent_1h,
            web_searches,
            file_searches,
            code_runs,
            in_region,
            marketplace,
            media_read,
            media_written,
            images,
            milliseconds,
            characters,
            pages,
            requests,
            repeated,
            repeated_percent,
            class,
            _,
        ] = self.numbers;
        let count = |name| self.values(name).next().and_then(|count| count.parse().ok()).unwrap_or(0);
        let mut media = MEDIA_NAMES.map(|names| names.map(count)).map(|[input, cached, output]| MediaTokens {
            input,
            cached,
            output,
        });
        let primary_media = &mut media[main_modality_index(self.kind())];
        (primary_media.input, primary_media.output) = (media_read, media_written);
        let [audio, image, video] = media;
        let usage = Usage {
            prompt,
            completion,
            cached: cached.into(),
            cache_written: written.into(),
            cache_written_long: written_1h.into(),
            audio,
            image,
            video,
            image_options: ImageOptions::parse(self.values("size").next(), self.values("quality").next()),
            units: Units { images, milliseconds, characters, pages, requests },
            cache_hit_price_percent: u8::try_from(repeated_percent).ok().filter(|_| repeated > 0),
            hosted: HostedCalls {
                web_searches,
                file_searches,
                code_runs,
                maps_searches: count("maps_searches"),
                ..HostedCalls::default()
            },
            billed_as: CLASSES.get(class as usize).map_or(BillingTier::Unknown, |(class, _)| *class),
            in_region: in_region > 0,
            ..Usage::default()
        };
        let cache_write_percent = [percent.into(), percent_1h.into()];
        let terms = BillingTerms { cache_write_percent, kind: self.kind(), is_conservative: count("conservative") > 0 };
        (marketplace == 0 && self.values("served_by").next().is_none()).then_some((usage, terms))
    }

    /// Formats the details as space-separated `name=value` pairs, for the `billed` column of a usage record.
    pub fn encode(&self) -> String {
        let numbers = NAMES
            .iter()
            .zip(self.numbers)
            .filter(|(_, value)| *value > 0)
            .map(|(name, value)| format!("{name}={value}"));
        let class = CLASSES
            .get(self.numbers[CLASS_INDEX] as usize)
            .filter(|_| self.numbers[CLASS_INDEX] > 0)
            .map(|(_, name)| format!("class={name}"));
        let kind = self.kind().map(|kind| format!("kind={}", kind.name));
        let words = Some(self.words.clone()).filter(|words| !words.is_empty());
        numbers.chain(class).chain(kind).chain(words).collect::<Vec<_>>().join(" ")
    }

    /// Parses the `billed` column of a usage record. Returns `None` if it contains anything that this release does not
    /// recognize.
    pub fn parse(text: &str) -> Option<Self> {
        let mut read = Self::default();
        for part in text.split_whitespace() {
            match part.split_once('=')? {
                ("class", name) => {
                    read.numbers[CLASS_INDEX] = CLASSES.iter().position(|(_, known)| *known == name)? as u32
                }
                ("kind", name) => read.numbers[KIND_INDEX] = KINDS.iter().find(|kind| kind.name == name)?.number(),
                (name, value) if MEDIA_NAMES.as_flattened().contains(&name) || OTHER_NAMES.contains(&name) => {
                    read.add(name, value)
                }
                (name, value) => read.numbers[NAMES.iter().position(|known| *known == name)?] = value.parse().ok()?,
            }
        }
        Some(read)
    }
}

/// Returns the index in [`MEDIA_NAMES`] of the modality whose tokens are stored as `media_read` and `media_written`. It
/// is 1 (image) for image endpoints and 0 (audio) for all others.
fn main_modality_index(kind: Option<&EndpointKind>) -> usize {
    kind.is_some_and(|kind| kind.unit == Unit::Image).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_that_affects_the_price_is_restored() {
        let usage = Usage {
            prompt: 90,
            completion: 9,
            cached: 1,
            cache_written: 3,
            cache_written_long: 2,
            billed_as: BillingTier::Flex,
            in_region: true,
            hosted: HostedCalls {
                web_searches: 4,
                file_searches: 5,
                code_runs: 6,
                maps_searches: 7,
                ..HostedCalls::default()
            },
            audio: MediaTokens { input: 11, cached: 12, output: 13 },
            image: MediaTokens { input: 14, cached: 15, output: 16 },
            video: MediaTokens { input: 17, cached: 18, output: 19 },
            image_options: ImageOptions::parse(Some("1792x1024"), Some("auto")),
            ..Usage::default()
        };
        for kind in [None, Some(KINDS[1])] {
            let mut billed = BillingDetails::from_usage(
                &usage,
                BillingTerms { cache_write_percent: [125, 200], kind, is_conservative: true },
                false,
            );
            billed.add_sub_call(Some("a=b"), &usage, 40);
            billed.add_sub_call(None, &usage, 2);
            let read = BillingDetails::parse(&billed.encode()).unwrap();
            let (restored, terms) = read.to_usage(90, 9).unwrap();
            assert_eq!((&restored, read.sub_call_nano_usd()), (&usage, 42));
            assert_eq!((terms.cache_write_percent, terms.kind, terms.is_conservative), ([125, 200], kind, true));
        }
        assert_eq!(BillingDetails::from_usage(&Usage::default(), BillingTerms::default(), false).encode(), "");
        assert!(BillingDetails::from_usage(&usage, BillingTerms::default(), true).to_usage(1, 1).is_none());
        assert_eq!(BillingDetails::parse("seconds=4"), None);
    }
}
