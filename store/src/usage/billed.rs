//! What else than its tokens a call was priced by, so that it can be priced again.
//!
//! Shape: in the journal the numbers that are not 0, behind a bit for each; in SQL `cached=1200 class=flex`, and the empty text
//! where there is nothing to say.

use dialects::chat::{BilledAs, HostedCalls, Units, Usage};
use dialects::kinds::{KINDS, Kind};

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
const CLASSES: [(BilledAs, &str); 6] = [
    (BilledAs::Standard, "standard"),
    (BilledAs::Priority, "priority"),
    (BilledAs::Flex, "flex"),
    (BilledAs::Batch, "batch"),
    (BilledAs::Ultrafast, "ultrafast"),
    (BilledAs::Unknown, "unknown"),
];
/// Where the class stands, behind the others.
const CLASS: usize = NAMES.len();
/// Where the number of its kind stands; 0 for a chat or an embedding.
const KIND: usize = CLASS + 1;

/// The places of the numbers in the journal: in two parts, each behind its bits.
pub(super) const IN_JOURNAL: [&[usize]; 2] =
    [&[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, CLASS], &[10, 11, 12, 13, 14, 15, 16, 17, 18, KIND]];

/// The terms of one call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Billed(pub(super) [u32; KIND + 1]);

impl Billed {
    /// Of a usage, with what its vendor takes for writing a cache; `is_dealt`: it has a price of the marketplace.
    pub fn of(usage: &Usage, write_percent: [u64; 2], is_dealt: bool) -> Self {
        let [percent, percent_1h] = if usage.cache_written > 0 { write_percent } else { [0; 2] };
        let [cached, written, written_1h, percent, percent_1h] =
            [usage.cached, usage.cache_written, usage.cache_written_long, percent, percent_1h]
                .map(|n| u32::try_from(n).unwrap_or(u32::MAX));
        let HostedCalls { web_searches, file_searches, code_runs } = usage.hosted;
        let [media_read, media_written] =
            [usage.media_prompt, usage.media_completion].map(|n| u32::try_from(n).unwrap_or(u32::MAX));
        let Units { images, milliseconds, characters, pages, requests } = usage.units;
        let class = CLASSES.iter().position(|(class, _)| *class == usage.billed_as).unwrap_or(0) as u32;
        Self([
            cached,
            written,
            written_1h,
            percent,
            percent_1h,
            web_searches,
            file_searches,
            code_runs,
            usage.in_region.into(),
            is_dealt.into(),
            media_read,
            media_written,
            images,
            milliseconds,
            characters,
            pages,
            requests,
            usage.repeated_at_percent.is_some().into(),
            usage.repeated_at_percent.unwrap_or(0).into(),
            class,
            0,
        ])
    }

    /// The same of a call of this kind.
    #[must_use]
    pub fn of_kind(mut self, kind: Option<&Kind>) -> Self {
        self.0[KIND] = kind.map_or(0, Kind::number);
        self
    }

    /// Its kind, where it was no chat and no embedding.
    pub fn kind(self) -> Option<&'static Kind> {
        Kind::numbered(self.0[KIND])
    }

    /// What it used beside tokens, as people read it: `seconds=12.5`.
    pub(super) fn units(self) -> Option<String> {
        let Units { images, milliseconds, characters, pages, requests } = self.usage(0, 0)?.0.units;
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

    /// The usage again, and what the vendor takes for writing a cache; none where the price was one of the marketplace.
    pub fn usage(self, prompt: u64, completion: u64) -> Option<(Usage, [u64; 2])> {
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
            dealt,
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
        ] = self.0;
        let usage = Usage {
            prompt,
            completion,
            cached: cached.into(),
            cache_written: written.into(),
            cache_written_long: written_1h.into(),
            media_prompt: media_read.into(),
            media_completion: media_written.into(),
            units: Units { images, milliseconds, characters, pages, requests },
            repeated_at_percent: u8::try_from(repeated_percent).ok().filter(|_| repeated > 0),
            hosted: HostedCalls { web_searches, file_searches, code_runs },
            billed_as: CLASSES.get(class as usize).map_or(BilledAs::Unknown, |(class, _)| *class),
            in_region: in_region > 0,
            ..Usage::default()
        };
        (dealt == 0).then_some((usage, [percent.into(), percent_1h.into()]))
    }

    /// Its column.
    pub fn written(self) -> String {
        let numbers =
            NAMES.iter().zip(self.0).filter(|(_, value)| *value > 0).map(|(name, value)| format!("{name}={value}"));
        let class =
            CLASSES.get(self.0[CLASS] as usize).filter(|_| self.0[CLASS] > 0).map(|(_, name)| format!("class={name}"));
        numbers.chain(class).chain(self.kind().map(|kind| format!("kind={}", kind.name))).collect::<Vec<_>>().join(" ")
    }

    /// Reads its column; none of what this build does not know all of.
    pub fn parse(text: &str) -> Option<Self> {
        let mut read = Self::default();
        for part in text.split_whitespace() {
            match part.split_once('=')? {
                ("class", name) => read.0[CLASS] = CLASSES.iter().position(|(_, known)| *known == name)? as u32,
                ("kind", name) => read.0[KIND] = KINDS.iter().find(|kind| kind.name == name)?.number(),
                (name, value) => read.0[NAMES.iter().position(|known| *known == name)?] = value.parse().ok()?,
            }
        }
        Some(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_that_a_price_goes_by_comes_back() {
        let usage = Usage {
            prompt: 90,
            completion: 9,
            cached: 1,
            cache_written: 3,
            cache_written_long: 2,
            billed_as: BilledAs::Flex,
            in_region: true,
            hosted: HostedCalls { web_searches: 4, file_searches: 5, code_runs: 6 },
            ..Usage::default()
        };
        let read = Billed::parse(&Billed::of(&usage, [125, 200], false).written()).unwrap();
        assert_eq!(read.usage(90, 9), Some((usage, [125, 200])));
        assert_eq!(Billed::of(&Usage::default(), [125, 200], false).written(), "");
        assert_eq!((Billed::of(&usage, [0; 2], true).usage(1, 1), Billed::parse("seconds=4")), (None, None));
    }
}
