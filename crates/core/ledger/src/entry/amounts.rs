//! Units of a pool's limits, and what a node counted of them.

use crate::model::{ByRate, PoolId, SinceForm};
use crate::state::form;
use serde::ser::SerializeStruct;
use serde::{Deserialize, Serialize, Serializer};

/// Units of a pool's limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Deserialize)]
pub struct Amounts {
    /// Tokens.
    pub tokens: u64,
    /// Requests.
    pub requests: u64,
    /// Requests in flight.
    pub permits: u64,
    /// Tokens of prompts, where these are limited apart.
    #[serde(deserialize_with = "form::read::<2, _, _>")]
    pub input_tokens: u64,
    /// Tokens of answers, where these are limited apart.
    #[serde(deserialize_with = "form::read::<2, _, _>")]
    pub output_tokens: u64,
}

impl Amounts {
    /// So much of each rate, and so many permits.
    pub fn new([tokens, requests, input_tokens, output_tokens]: ByRate<u64>, permits: u64) -> Self {
        Self { tokens, requests, permits, input_tokens, output_tokens }
    }

    /// Units of rates.
    pub fn rates(self) -> ByRate<u64> {
        [self.tokens, self.requests, self.input_tokens, self.output_tokens]
    }

    /// Each unit by itself.
    pub(crate) fn map(self, work: impl Fn(u64) -> u64) -> Self {
        Self::new(self.rates().map(&work), work(self.permits))
    }

    /// Each unit with that of another.
    pub(crate) fn with(self, other: Self, work: impl Fn(u64, u64) -> u64) -> Self {
        let (own, others) = (self.rates(), other.rates());
        Self::new(std::array::from_fn(|kind| work(own[kind], others[kind])), work(self.permits, other.permits))
    }

    /// Whether each unit fits into that of another.
    pub(crate) fn is_within(self, other: Self) -> bool {
        self.permits <= other.permits && self.rates().into_iter().zip(other.rates()).all(|(own, other)| own <= other)
    }
}

/// People see units that came later only where there are any.
impl Serialize for Amounts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let is_stored = !serializer.is_human_readable();
        let later = [("input_tokens", self.input_tokens), ("output_tokens", self.output_tokens)];
        let later = later.into_iter().filter(|&(_, units)| is_stored || units > 0);
        let mut fields = serializer.serialize_struct("Amounts", 3 + later.clone().count())?;
        fields.serialize_field("tokens", &self.tokens)?;
        fields.serialize_field("requests", &self.requests)?;
        fields.serialize_field("permits", &self.permits)?;
        later.into_iter().try_for_each(|(name, units)| fields.serialize_field(name, &SinceForm::<2>(units)))?;
        fields.end()
    }
}

/// What a node did with the units of one rate, since its epoch began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct RateReport {
    /// Spent.
    pub spent: u64,
    /// Given back unspent.
    pub returned: u64,
    /// Used beyond reservations, since the process began; nothing of requests.
    pub overrun: u64,
}

/// What the reservations of one slot did not use, so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Refund {
    /// The slot.
    pub slot: u64,
    /// Units of each rate.
    pub units: ByRate<u64>,
}

/// The names of rates.
const RATES: ByRate<&str> = ["tokens", "requests", "input_tokens", "output_tokens"];

/// The names under which people see what nodes report: spent, given back, and used beyond reservations.
const REPORTED: ByRate<[&str; 3]> = [
    ["tokens_spent", "tokens_returned", "tokens_overrun"],
    ["requests_spent", "requests_returned", ""],
    ["input_tokens_spent", "input_tokens_returned", "input_tokens_overrun"],
    ["output_tokens_spent", "output_tokens_returned", "output_tokens_overrun"],
];

/// A node's counters of one pool, since its epoch began.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct PoolReport {
    /// The pool.
    pub pool: PoolId,
    /// Units of each rate.
    pub rates: ByRate<RateReport>,
    /// Permits that were in use when the epoch began.
    pub permits_base: u64,
    /// Permits given back.
    pub permits_returned: u64,
    /// Refunds by slot of their reservations.
    pub refunds: Vec<Refund>,
    /// No further refund comes for a slot before this one.
    pub oldest_slot: u64,
}

/// People see the first two rates in any case, the others where there is anything of them.
impl Serialize for PoolReport {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let counters = REPORTED.into_iter().zip(self.rates).enumerate().flat_map(|(kind, (names, rate))| {
            let units = [rate.spent, rate.returned, rate.overrun];
            names.into_iter().zip(units).filter(move |&(name, units)| !name.is_empty() && (kind < 2 || units > 0))
        });
        let mut fields = serializer.serialize_struct("PoolReport", 5 + counters.clone().count())?;
        fields.serialize_field("pool", &self.pool)?;
        counters.into_iter().try_for_each(|(name, units)| fields.serialize_field(name, &units))?;
        fields.serialize_field("permits_base", &self.permits_base)?;
        fields.serialize_field("permits_returned", &self.permits_returned)?;
        fields.serialize_field("refunds", &self.refunds)?;
        fields.serialize_field("oldest_slot", &self.oldest_slot)?;
        fields.end()
    }
}

/// What is left of each rate, under its name.
pub(super) fn left<S: Serializer>(left: &ByRate<Option<u64>>, serializer: S) -> Result<S::Ok, S::Error> {
    let named = RATES.into_iter().zip(left).filter_map(|(name, left)| Some((name, (*left)?)));
    serializer.collect_map(named)
}

/// The same of refunds.
impl Serialize for Refund {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let rates = RATES.into_iter().zip(self.units).enumerate();
        let rates = rates.filter(|&(kind, (_, units))| kind < 2 || units > 0);
        let mut fields = serializer.serialize_struct("Refund", 1 + rates.clone().count())?;
        fields.serialize_field("slot", &self.slot)?;
        rates.into_iter().try_for_each(|(_, (name, units))| fields.serialize_field(name, &units))?;
        fields.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_that_came_later_are_stored_only_in_their_form_and_shown_only_where_there_are_any() {
        let first = Amounts { tokens: 7, requests: 8, permits: 9, ..Amounts::default() };
        let all = Amounts { input_tokens: 5, output_tokens: 2, ..first };
        let write = |form, amounts: Amounts| {
            form::within(form, || bincode::serde::encode_to_vec(amounts, bincode::config::standard()).unwrap())
        };
        let read = |form, bytes: &[u8]| -> Amounts {
            form::within(form, || bincode::serde::decode_from_slice(bytes, bincode::config::standard()).unwrap().0)
        };
        assert_eq!((write(1, all), write(2, all)), (vec![7, 8, 9], vec![7, 8, 9, 5, 2]));
        assert_eq!((read(1, &[7, 8, 9]), read(2, &[7, 8, 9, 5, 2])), (first, all));
        let shown = |amounts: Amounts| serde_json::to_string(&amounts).unwrap();
        assert_eq!(shown(first), r#"{"tokens":7,"requests":8,"permits":9}"#);
        assert_eq!(shown(all), r#"{"tokens":7,"requests":8,"permits":9,"input_tokens":5,"output_tokens":2}"#);
    }
}
