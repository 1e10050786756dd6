//! One model's entry in the catalog, and its text form.
//!
//! Tabs separate the columns: the prices, the other facts, the last approved prices, and the prices that wait for
//! approval. In a column of prices, ` >2027-01-01 ` precedes a price that starts at midnight UTC on that day.

use super::price_text::{parse_price, write_price};
use crate::prices::Price;
use jiff::civil::Date;
use model_types::models::{Efforts, ModelFacts};

const NO_PRICE: &str = "-";

/// A model's prices, each with its first day, in order. It is empty if the model has no price.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PriceSchedule(pub(super) Vec<(Date, Price)>);

/// All that the catalog states about one model at one provider.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The list prices that are in effect.
    pub prices: PriceSchedule,
    /// The limits and accepted parameters.
    pub facts: ModelFacts,
    /// The day on which the provider stops serving the model.
    pub retires: Option<Date>,
    /// The last approved prices, if small changes have been applied since.
    pub(super) approved: Option<PriceSchedule>,
    /// The prices that wait for approval.
    pub held: Option<PriceSchedule>,
}

impl PriceSchedule {
    /// Returns the schedule of a price that does not change.
    pub(super) fn fixed(price: Option<Price>) -> Self {
        Self(price.filter(Price::is_known).map(|price| (Date::MIN, price)).into_iter().collect())
    }

    /// Returns the price on `day`.
    pub fn on(&self, day: Date) -> Option<&Price> {
        self.0.iter().rfind(|(start, _)| *start <= day).map(|(_, price)| price)
    }

    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split(" >");
        let Some(first) = parts.next().filter(|first| *first != NO_PRICE) else { return Some(Self::default()) };
        let mut prices = vec![(Date::MIN, parse_price(first)?)];
        for part in parts {
            let (day, price) = part.split_once(' ')?;
            prices.push((day.parse().ok()?, parse_price(price)?));
        }
        Some(Self(prices))
    }

    fn to_text(&self) -> String {
        let Some(((_, first), later)) = self.0.split_first() else { return NO_PRICE.to_owned() };
        later.iter().fold(write_price(first), |text, (day, price)| format!("{text} >{day} {}", write_price(price)))
    }
}

impl Entry {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut columns = text.split('\t');
        let mut entry = Self { prices: PriceSchedule::parse(columns.next()?)?, ..Self::default() };
        for word in columns.next().unwrap_or_default().split_whitespace() {
            match word.split_once('=')? {
                ("context", tokens) => entry.facts.context = Some(tokens.parse().ok()?),
                ("max_output", tokens) => entry.facts.output = Some(tokens.parse().ok()?),
                ("efforts", words) => entry.facts.efforts = Some(Efforts::from_words(words.split(','))),
                ("sampling", flag) => entry.facts.sampling = Some(flag.parse().ok()?),
                ("retires", day) => entry.retires = Some(day.parse().ok()?),
                // A later release can add facts.
                _ => {}
            }
        }
        for (schedule, column) in [&mut entry.approved, &mut entry.held].into_iter().zip(columns) {
            *schedule = if column.is_empty() { None } else { Some(PriceSchedule::parse(column)?) };
        }
        Some(entry)
    }

    pub(super) fn to_text(&self) -> String {
        let facts: Vec<String> = self.fact_values().map(|(name, value)| format!("{name}={value}")).collect();
        let optional = |prices: &Option<PriceSchedule>| prices.as_ref().map(PriceSchedule::to_text).unwrap_or_default();
        let columns = [self.prices.to_text(), facts.join(" "), optional(&self.approved), optional(&self.held)];
        columns.join("\t").trim_end().to_owned()
    }

    /// Returns the name and value of each known fact other than prices.
    pub fn fact_values(&self) -> impl Iterator<Item = (&'static str, String)> + use<> {
        let list = |efforts: Efforts| match efforts {
            Efforts::NONE => "unsupported".to_owned(),
            efforts => efforts.words().collect::<Vec<_>>().join(","),
        };
        let values = [
            ("context", self.facts.context.map(|tokens| tokens.to_string())),
            ("max_output", self.facts.output.map(|tokens| tokens.to_string())),
            ("efforts", self.facts.efforts.map(list)),
            ("sampling", self.facts.sampling.map(|flag| flag.to_string())),
            ("retires", self.retires.map(|day| day.to_string())),
        ];
        values.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }
}
