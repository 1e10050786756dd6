//! Prices billable items. [`Price::bill`] is the only function that converts usage to cost. Reservations, charges and
//! corrections all call it.

use super::{ImagePrice, Price, Rate, ServiceClass};
use ledger::model::Spend;
use model_types::endpoints::EndpointKind;
use model_types::usage::{CacheState, Item, ItemUnit, Modality, Usage};

/// The number of fixed-point units in one nano-USD, used to add up costs without rounding. Token prices are per
/// thousand tokens, and up to two percentages can apply to them, so the scale is 1,000 × 100 × 100.
const PARTS_PER_NANO_USD: u128 = 1_000 * 100 * 100;

/// Deliberately high fallback prices, which are charged for usage without a known price when a request counts against a
/// budget. Except for the text token prices, each fallback is at least as high as the highest built-in list price of
/// its type. `docs/reference/accounting.md` lists the values.
pub(super) mod conservative {
    use model_types::usage::Modality;

    pub(in crate::prices) const WEB_SEARCH: u64 = 35_000_000;
    pub(in crate::prices) const FILE_SEARCH: u64 = 2_500_000;
    pub(in crate::prices) const CODE_RUN: u64 = 50_000_000;
    pub(in crate::prices) const MAPS_SEARCH: u64 = 25_000_000;
    pub(in crate::prices) const PRIORITY_PERCENT: u64 = 250;
    pub(in crate::prices) const ULTRAFAST_PERCENT: u64 = 600;
    pub(in crate::prices) const REGION_PERCENT: u64 = 110;

    /// Returns the fallback price of a thousand input tokens of `modality`, in nano-USD.
    pub(in crate::prices) fn input(modality: Modality) -> u64 {
        match modality {
            Modality::Audio => 44_000_000,
            Modality::Text | Modality::Image | Modality::Video => 30_000_000,
        }
    }

    /// Returns the fallback price of a thousand output tokens of `modality`, in nano-USD.
    pub(in crate::prices) fn output(modality: Modality) -> u64 {
        match modality {
            Modality::Text => 180_000_000,
            Modality::Audio => 88_000_000,
            Modality::Image | Modality::Video => 120_000_000,
        }
    }
}

/// The properties of a request, other than its usage, that affect its cost.
#[derive(Clone, Copy, Debug)]
pub struct BillingTerms {
    /// The provider's usual price of prompt cache writes in percent of the input price, as `[short-lived, long-lived]`.
    /// It is used if the model's price list has no cache write prices.
    pub cache_write_percent: [u64; 2],
    /// The type of endpoint that the request used, such as image generation. `None` for chat and embeddings.
    pub kind: Option<&'static EndpointKind>,
    /// Whether usage without a price is charged at deliberately high fallback prices. If `false`, unpriced tokens cost
    /// the same as text tokens, and other unpriced usage is free.
    pub is_conservative: bool,
}

impl Default for BillingTerms {
    fn default() -> Self {
        Self { cache_write_percent: [100; 2], kind: None, is_conservative: false }
    }
}

/// The cost of one model's usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Charge {
    /// The cost in nano-USD, rounded up.
    pub nano_usd: u64,
    /// Whether some of the usage had no known price, in which case the provider's actual bill can differ from
    /// `nano_usd`.
    pub is_unpriced: bool,
}

/// The prices that apply to one request.
struct Tariff<'a> {
    price: &'a Price,
    terms: BillingTerms,
    /// The text token prices for the request's service tier and prompt length.
    rate: Rate,
    /// The multiplier on token prices for the service tier and the region, scaled by 10,000. For example, 10,000 means
    /// no surcharge, and 11,000 means 10% more.
    surcharge: u128,
    /// Whether the model has no price that applies to the request's endpoint type, e.g. only a per-image price for a
    /// chat request.
    is_uncovered: bool,
}

/// A cost or a unit price, with a flag that is `true` if it comes from the model's price list and `false` if it is a
/// fallback.
type PricedValue<T> = (T, bool);

impl Price {
    /// Returns the cost of `usage` at this price. Usage from sub-requests to other models is excluded, because it is
    /// charged at those models' prices.
    pub fn bill(&self, usage: &Usage, terms: BillingTerms) -> Charge {
        if self.free {
            return Charge::default();
        }
        let Some(class) = ServiceClass::from_billed_as(usage.billed_as) else {
            // An unknown tier could be any of the tiers that have a price.
            let priced = self.priced_classes(usage.prompt).map(|class| self.bill_as(class, usage, terms).nano_usd);
            return Charge { nano_usd: priced.max().unwrap_or(0), is_unpriced: true };
        };
        self.bill_as(class, usage, terms)
    }

    fn priced_classes(&self, prompt: u64) -> impl Iterator<Item = ServiceClass> {
        ServiceClass::ALL.into_iter().filter(move |class| self.rate(*class, prompt).1)
    }

    fn bill_as(&self, class: ServiceClass, usage: &Usage, terms: BillingTerms) -> Charge {
        let (rate, has_tier) = self.rate(class, usage.prompt);
        let or_conservative = |percent: u64| if terms.is_conservative { percent } else { 100 };
        let tier_percent = match class {
            ServiceClass::Priority if !has_tier => or_conservative(conservative::PRIORITY_PERCENT),
            ServiceClass::Ultrafast if !has_tier => or_conservative(conservative::ULTRAFAST_PERCENT),
            _ => 100,
        };
        let region_percent = match usage.in_region {
            true => self.region_percent.unwrap_or(or_conservative(conservative::REGION_PERCENT)),
            false => 100,
        };
        let is_uncovered = match terms.kind.filter(|kind| !kind.has_chat_responses()) {
            Some(kind) => !self.covers_endpoint(kind),
            // A price per image or per minute does not cover a chat.
            None => !self.has_token_price() && (!self.is_known() || self.replaces_text_prices()),
        };
        let surcharge = u128::from(tier_percent) * u128::from(region_percent);
        let tariff = Tariff { price: self, terms, rate, surcharge, is_uncovered };
        let lacks_terms = is_uncovered || !has_tier || usage.in_region && self.region_percent.is_none();
        let mut parts = 0_u128;
        let mut is_unpriced = false;
        usage.for_each_item(|item| {
            let (cost, is_priced) = tariff.cost(item);
            parts = parts.saturating_add(cost);
            is_unpriced |= !is_priced || lacks_terms;
        });
        let parts = usage.cache_hit_price_percent.map_or(parts, |percent| parts.saturating_mul(percent.into()) / 100);
        Charge { nano_usd: u64::try_from(parts.div_ceil(PARTS_PER_NANO_USD)).unwrap_or(u64::MAX), is_unpriced }
    }

    /// Returns the tokens and the cost that a chat request with this usage counts against quotas. `cache_write_percent`
    /// is the default price of short-lived and long-lived cache writes, in percent of the input price.
    pub fn spend_for_usage(&self, usage: &Usage, cache_write_percent: [u64; 2]) -> Spend {
        let cost_nano_usd = self.bill(usage, BillingTerms { cache_write_percent, ..BillingTerms::default() }).nano_usd;
        Spend { tokens: usage.total(), cost_nano_usd, ..Spend::default() }
    }

    /// Returns the tokens and the cost that a chat request with `prompt` input tokens and `completion` output tokens
    /// counts against quotas.
    pub fn spend_for_tokens(&self, prompt: u64, completion: u64) -> Spend {
        self.spend_for_usage(&Usage { prompt, completion, ..Usage::default() }, [100; 2])
    }

    /// Returns an upper bound on the cost of `usage` in nano-USD, whichever caching outcome, region and service tier
    /// the provider reports. The ultrafast tier and tiers without a price are considered only if `usage` specifies such
    /// a tier.
    pub fn max_cost(&self, usage: &Usage, terms: BillingTerms) -> u64 {
        if self.free {
            return 0;
        }
        let in_region = usage.in_region || self.region_percent.is_some_and(|percent| percent > 100);
        let priced = self.priced_classes(usage.prompt).filter(|class| *class != ServiceClass::Ultrafast);
        let mut max_cost = 0;
        for class in priced.chain(ServiceClass::from_billed_as(usage.billed_as)) {
            for shares in [[0, 0, 0], [1, 0, 0], [0, 1, 0], [0, 1, 1]] {
                let [cached, cache_written, cache_written_long] = shares.map(|share| share * usage.prompt);
                let usage = Usage { cached, cache_written, cache_written_long, in_region, ..usage.clone() };
                max_cost = max_cost.max(self.bill_as(class, &usage, terms).nano_usd);
            }
        }
        max_cost
    }
}

impl Tariff<'_> {
    /// Returns the cost of one usage item in units of `1 / PARTS_PER_NANO_USD` nano-USD, and whether the price came
    /// from the model's price list.
    fn cost(&self, Item { unit, quantity, .. }: Item) -> PricedValue<u128> {
        let price = self.price;
        let quantity = u128::from(quantity);
        let tokens = |(hundredths, is_priced): PricedValue<u128>| {
            (quantity.saturating_mul(hundredths).saturating_mul(self.surcharge) / 100, is_priced)
        };
        let each = |nano_usd: u64, per: u128| quantity * u128::from(nano_usd) * PARTS_PER_NANO_USD / per;
        // A model is priced by its unit or by its tokens, so a unit without a price does not count as unpriced.
        let units = |nano_usd: Option<u64>, per| (each(nano_usd.unwrap_or(0), per), true);
        let calls = |fee: Option<u64>, fallback| {
            (each(fee.unwrap_or(if self.terms.is_conservative { fallback } else { 0 }), 1), fee.is_some())
        };
        match unit {
            ItemUnit::Input(modality, cache) => tokens(self.input_price(modality, cache)),
            ItemUnit::Output(modality) => tokens(self.output_price(modality)),
            ItemUnit::Image(options) => {
                let (nano_usd, is_sure) =
                    ImagePrice::find(&price.images, price.image_nano_usd, options).unwrap_or((0, true));
                (each(nano_usd, 1), is_sure)
            }
            ItemUnit::Millisecond => units(price.minute_nano_usd, 60_000),
            ItemUnit::Character => units(price.characters_nano_usd_per_1k, 1_000),
            ItemUnit::Page => units(price.page_nano_usd, 1),
            ItemUnit::Request => units(price.request_nano_usd, 1),
            ItemUnit::WebSearch => calls(price.web_search_nano_usd, conservative::WEB_SEARCH),
            ItemUnit::FileSearch => calls(price.file_search_nano_usd, conservative::FILE_SEARCH),
            ItemUnit::CodeRun => calls(price.code_run_nano_usd, conservative::CODE_RUN),
            ItemUnit::MapsSearch => calls(price.maps_search_nano_usd, conservative::MAPS_SEARCH),
        }
    }

    /// Returns the price of a thousand input tokens of the given modality and cache state, in hundredths of a nano-USD.
    /// The flag is `false` if the model has no such price and a fallback was used.
    fn input_price(&self, modality: Modality, cache: CacheState) -> PricedValue<u128> {
        let rate = &self.rate;
        let standard = self.price.standard_rate();
        let [short, long] = self.terms.cache_write_percent;
        let or_percent = |own: u64, percent: u64| match own {
            0 => u128::from(rate.input_nano_usd_per_1k) * u128::from(percent),
            own => hundredths(own),
        };
        let text = match cache {
            CacheState::Uncached => hundredths(rate.input_nano_usd_per_1k),
            CacheState::Read => hundredths(rate.cached_input_price()),
            CacheState::Write => or_percent(rate.cache_write_nano_usd_per_1k, short),
            CacheState::LongWrite => or_percent(rate.cache_write_1h_nano_usd_per_1k, long),
        };
        let cached = match modality {
            Modality::Audio => self.price.cached_audio_input_nano_usd_per_1k,
            Modality::Image => self.price.cached_image_input_nano_usd_per_1k,
            Modality::Text | Modality::Video => None,
        };
        // A media price changes with the tier, the prompt length and caching in the same proportion as the text price.
        let like_text = |media: u64| scale_price(media, text, standard.input_nano_usd_per_1k);
        match (self.price.media_input(modality), cached.filter(|_| cache == CacheState::Read)) {
            (_, Some(cached)) => (scale_price(cached, text, standard.cached_input_price()), true),
            (Some(own), None) if cache != CacheState::Read || own <= standard.input_nano_usd_per_1k => {
                (like_text(own), true)
            }
            (Some(own), None) => self.fallback_price(text, like_text(own)),
            (None, None) if self.is_uncovered => self.fallback_price(text, hundredths(conservative::input(modality))),
            (None, None) if modality == Modality::Audio && self.is_chat() => {
                self.fallback_price(text, like_text(conservative::input(modality)))
            }
            // Providers bill images and video in a prompt as text, unless their price list specifies otherwise.
            (None, None) => (text, true),
        }
    }

    /// Returns the price of a thousand output tokens of the given modality, in hundredths of a nano-USD. The flag is
    /// `false` if the model has no such price and a fallback was used.
    fn output_price(&self, modality: Modality) -> PricedValue<u128> {
        let text = hundredths(self.rate.output_nano_usd_per_1k);
        let standard = self.price.standard_rate();
        if let Some(own) = self.price.media_output(modality) {
            let (now, usual) = match standard.output_nano_usd_per_1k {
                0 => (hundredths(self.rate.input_nano_usd_per_1k), standard.input_nano_usd_per_1k),
                usual => (text, usual),
            };
            return (scale_price(own, now, usual), true);
        }
        // For an image or speech endpoint, the output price or the unit price is the price of its media.
        let is_own_output =
            !self.is_chat() && (text > 0 || self.terms.kind.is_some_and(|kind| self.price.has_unit_price(kind.unit)));
        match !self.is_uncovered && (modality == Modality::Text || is_own_output) {
            true => (text, true),
            false => self.fallback_price(text, hundredths(conservative::output(modality))),
        }
    }

    fn is_chat(&self) -> bool {
        self.terms.kind.is_none_or(EndpointKind::has_chat_responses)
    }

    fn fallback_price(&self, text: u128, conservative: u128) -> PricedValue<u128> {
        (if self.terms.is_conservative { text.max(conservative) } else { text }, false)
    }
}

fn hundredths(nano_usd: u64) -> u128 {
    u128::from(nano_usd) * 100
}

/// Scales the media token price `price` by `now / usual`, so that it changes by the same factor as the text token
/// price, e.g. for a service tier or caching. `now` is this request's text price and `usual` is the standard text
/// price. `price` and `usual` are in nano-USD, whereas `now` and the result are in hundredths of a nano-USD.
fn scale_price(price: u64, now: u128, usual: u64) -> u128 {
    u128::from(price).saturating_mul(now).checked_div(usual.into()).unwrap_or(hundredths(price))
}
