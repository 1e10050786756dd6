//! What requests cost: turns what a request used into money, for budgets and usage rows. The prices in force stand in `price_book.rs`.

mod rate;
#[cfg(test)]
mod tests;

use dialects::chat::{Units, Usage};
use dialects::kinds::{Gives, Kind, REALTIME, Unit};
use ledger::model::Spend;
pub use rate::{Rate, ServiceClass};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Parts of a nano-USD in which costs are added up: prices are for 1,000 tokens, and two percentages may go on top.
const PARTS: u128 = 1_000 * 100 * 100;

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
    /// A thousand tokens of sound or pictures that it reads, in nano-USD; without it they cost what text does.
    #[serde(skip_serializing_if = "is_default")]
    pub media_input_nano_usd_per_1k: Option<u64>,
    /// A thousand such tokens that it writes, in nano-USD.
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
        Self {
            cache_write_nano_usd_per_1k: 1,
            cache_write_1h_nano_usd_per_1k: 1,
            region_percent: Some(100),
            web_search_nano_usd: Some(0),
            file_search_nano_usd: Some(0),
            code_run_nano_usd: Some(0),
            media_input_nano_usd_per_1k: Some(0),
            media_output_nano_usd_per_1k: Some(0),
            image_nano_usd: Some(0),
            minute_nano_usd: Some(0),
            characters_nano_usd_per_1k: Some(0),
            page_nano_usd: Some(0),
            request_nano_usd: Some(0),
            free: true,
            rates: Arc::new([Rate::default()]),
            ..Self::default()
        }
    }

    /// Whether anybody has said what the model costs.
    pub fn is_known(&self) -> bool {
        self.free || self.costs_something()
    }

    fn costs_something(&self) -> bool {
        let fees = [self.web_search_nano_usd, self.file_search_nano_usd, self.code_run_nano_usd];
        self.standard().is_priced()
            || self.rates.iter().any(Rate::is_priced)
            || fees.into_iter().flatten().any(|fee| fee > 0)
            || self.of_kinds().into_iter().any(|(_, price)| price.is_some_and(|price| price > 0))
    }

    /// What only kinds of calls have, by the names of its fields.
    pub fn of_kinds(&self) -> [(&'static str, Option<u64>); 7] {
        [
            ("media_input_nano_usd_per_1k", self.media_input_nano_usd_per_1k),
            ("media_output_nano_usd_per_1k", self.media_output_nano_usd_per_1k),
            ("image_nano_usd", self.image_nano_usd),
            ("minute_nano_usd", self.minute_nano_usd),
            ("characters_nano_usd_per_1k", self.characters_nano_usd_per_1k),
            ("page_nano_usd", self.page_nano_usd),
            ("request_nano_usd", self.request_nano_usd),
        ]
    }

    /// Whether tokens cost anything.
    pub fn goes_by_tokens(&self) -> bool {
        let of_media = [self.media_input_nano_usd_per_1k, self.media_output_nano_usd_per_1k];
        self.standard().is_priced() || of_media.into_iter().flatten().any(|price| price > 0)
    }

    /// Whether it names what one of this unit costs.
    pub fn goes_by(&self, unit: Unit) -> bool {
        match unit {
            Unit::Token => self.goes_by_tokens(),
            Unit::Image => self.image_nano_usd.is_some(),
            Unit::Second => self.minute_nano_usd.is_some(),
            Unit::Character => self.characters_nano_usd_per_1k.is_some(),
            Unit::Page => self.page_nano_usd.is_some(),
            Unit::Request => self.request_nano_usd.is_some(),
        }
    }

    /// Whether it says what a call of this kind costs. Nobody tells the tokens of pages, and a voice costs many times what text does.
    pub fn covers(&self, kind: &Kind) -> bool {
        let has_voice = self.media_input_nano_usd_per_1k.is_some() && self.media_output_nano_usd_per_1k.is_some();
        match kind.unit {
            _ if self.free || kind.gives == Gives::Lookup => true,
            _ if *kind == REALTIME => has_voice,
            Unit::Page => self.goes_by(Unit::Page),
            unit => self.goes_by(unit) || self.goes_by_tokens(),
        }
    }

    /// The price with every token at the dearer of text and sound, for what may turn out to be either.
    #[must_use]
    pub fn at_dearest_medium(&self) -> Self {
        Self {
            input_nano_usd_per_1k: self.input_nano_usd_per_1k.max(self.media_input_nano_usd_per_1k.unwrap_or(0)),
            output_nano_usd_per_1k: self.output_nano_usd_per_1k.max(self.media_output_nano_usd_per_1k.unwrap_or(0)),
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

    /// What a request with so many tokens read and written takes of quotas.
    pub fn spend(&self, prompt: u64, completion: u64) -> Spend {
        self.charge(Usage { prompt, completion, ..Usage::default() }, ALIKE)
    }

    /// What a request that used this takes of quotas. Where the price does not name tokens that were put into a cache, for minutes and for
    /// hours, they cost so many percent of others that are read. Parts of a nano-USD count as a whole one.
    pub fn charge(&self, usage: Usage, usual_write_percent: [u64; 2]) -> Spend {
        let tokens = usage.total();
        if self.free {
            return Spend { tokens, ..Spend::default() };
        }
        let (text, of_media) = self.media_apart(usage);
        let cost_as =
            |class| self.rate(class, usage.prompt).0.cost(&text, usual_write_percent).saturating_add(of_media);
        let percent = self.region_percent.filter(|_| usage.in_region).unwrap_or(100);
        let of_tokens = match ServiceClass::of(usage.billed_as) {
            Some(class) => cost_as(class),
            // No budget is passed by a word that nobody here knows.
            None => ServiceClass::ALL.map(cost_as).into_iter().max().unwrap_or(0),
        };
        let of_tokens = of_tokens.saturating_mul(u128::from(percent));
        let cost = self.fees(&usage).fold(of_tokens, |cost, (calls, fee)| {
            let fee = u128::from(calls) * u128::from(fee.unwrap_or(0));
            cost.saturating_add(fee.saturating_mul(PARTS))
        });
        let cost = cost.saturating_add(self.of_units(usage.units));
        let cost = usage.repeated_at_percent.map_or(cost, |percent| cost.saturating_mul(u128::from(percent)) / 100);
        Spend { tokens, cost_nano_usd: rounded_up(cost), ..Spend::default() }
    }

    /// A usage without the tokens of sound and pictures that have a price of their own, and what these cost, as a [`Rate`] counts.
    fn media_apart(&self, usage: Usage) -> (Usage, u128) {
        let priced = |tokens: u64, price: Option<u64>| price.map_or((0, 0), |price| (tokens, u128::from(price)));
        let fresh = usage.prompt.saturating_sub(usage.cached);
        let (read, read_at) = priced(usage.media_prompt.min(fresh), self.media_input_nano_usd_per_1k);
        let (written, written_at) =
            priced(usage.media_completion.min(usage.completion), self.media_output_nano_usd_per_1k);
        let cost = (u128::from(read) * read_at).saturating_add(u128::from(written) * written_at);
        (
            Usage { prompt: usage.prompt - read, completion: usage.completion - written, ..usage },
            cost.saturating_mul(100),
        )
    }

    /// What is billed beside tokens, in [`PARTS`].
    fn of_units(&self, units: Units) -> u128 {
        let all = [
            (units.images, self.image_nano_usd, 1),
            (units.milliseconds, self.minute_nano_usd, 60_000),
            (units.characters, self.characters_nano_usd_per_1k, 1_000),
            (units.pages, self.page_nano_usd, 1),
            (units.requests, self.request_nano_usd, 1),
        ];
        all.into_iter()
            .filter(|(count, ..)| *count > 0)
            .map(|(count, price, per)| u128::from(count) * u128::from(price.unwrap_or(0)) * PARTS / per)
            .sum()
    }

    /// The most that a request with so many tokens read and written can cost, in nano-USD, whatever its answer says: in the dearest class, which
    /// is ultrafast only where that was asked for, in a region, and with all of the prompt put into a cache, at so many percent where the price does not name that. Calls of the vendor's own
    /// tools come on top.
    pub fn worst(&self, prompt: u64, completion: u64, cache_write_percent: u64, is_ultrafast: bool) -> u64 {
        if self.free {
            return 0;
        }
        let percent = self.region_percent.unwrap_or(100).max(100);
        let of_class = |class| self.rate(class, prompt).0.worst(prompt, completion, cache_write_percent);
        let classes = ServiceClass::ALL.into_iter().filter(|class| is_ultrafast || *class != ServiceClass::Ultrafast);
        let most = classes.map(of_class).max().unwrap_or(0);
        rounded_up(most.saturating_mul(u128::from(percent)))
    }

    /// Whether something that was used has no price here, so that it costs more than is charged.
    pub fn unknown_part(&self, usage: &Usage) -> bool {
        if self.free || *usage == Usage::default() {
            return false;
        }
        !self.is_known()
            || !ServiceClass::of(usage.billed_as).is_some_and(|class| self.rate(class, usage.prompt).1)
            || usage.in_region && self.region_percent.is_none()
            || self.fees(usage).any(|(calls, fee)| calls > 0 && fee.is_none())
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
        None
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

    /// Calls that are paid for by number, with the fee for each.
    fn fees(&self, usage: &Usage) -> impl Iterator<Item = (u32, Option<u64>)> + use<> {
        let hosted = usage.hosted;
        [
            (hosted.web_searches, self.web_search_nano_usd),
            (hosted.file_searches, self.file_search_nano_usd),
            (hosted.code_runs, self.code_run_nano_usd),
        ]
        .into_iter()
    }
}

fn rounded_up(parts: u128) -> u64 {
    u64::try_from(parts.div_ceil(PARTS)).unwrap_or(u64::MAX)
}

/// What goes into a cache costs what all costs that is read.
const ALIKE: [u64; 2] = [100, 100];

/// Where prices come from.
pub trait Prices: Send + Sync {
    /// The price of a model, if there is one. Answers from memory, at once.
    fn of(&self, model: &str) -> Option<Price>;
}

/// The price of a request by its names in order: the model that it asks for, the model behind that alias, the pool, and what the provider calls
/// it. Else one of which nothing is known.
pub fn price_of(prices: &dyn Prices, names: [&str; 3], there: impl FnOnce() -> Arc<str>) -> Price {
    names.into_iter().find_map(|name| prices.of(name)).or_else(|| prices.of(&there())).unwrap_or_default()
}
