//! What a call costs by another price. No IO lives here.

use crate::identity::StoredPrice;
use crate::prices::Price;
use crate::usage::{Billed, COST_MAX, UsagePlace};
use ledger::model::Counted;
use serde::Serialize;
use std::collections::BTreeMap;

/// All prices that were ever set, and those of the configuration, which hold where no other does.
#[derive(Clone, Debug, Default)]
pub struct PriceHistory {
    stored: BTreeMap<String, BTreeMap<u64, Price>>,
    configured: BTreeMap<String, Price>,
}

impl PriceHistory {
    /// Of these.
    pub fn new(stored: &[StoredPrice], configured: BTreeMap<String, Price>) -> Self {
        stored.iter().fold(Self { stored: BTreeMap::new(), configured }, Self::with)
    }

    pub(super) fn with(mut self, new: &StoredPrice) -> Self {
        self.stored.entry(new.model.clone()).or_default().insert(new.valid_from, new.price.clone());
        self
    }

    pub(super) fn with_all(mut self, model: &str, prices: BTreeMap<u64, Price>) -> Self {
        self.stored.insert(model.to_owned(), prices);
        self
    }

    /// The first of these names that had a price at a moment, and that price.
    pub fn of<'n>(&self, names: &[&'n str], at: u64) -> Option<(&'n str, &Price)> {
        names.iter().find_map(|name| {
            let stored = self.stored.get(*name).and_then(|prices| prices.range(..=at).next_back());
            Some((*name, stored.map(|(_, price)| price).or_else(|| self.configured.get(*name))?))
        })
    }

    /// When the next price of a model begins.
    pub fn next_after(&self, model: &str, at: u64) -> Option<u64> {
        self.stored.get(model)?.range(at + 1..).next().map(|(from, _)| *from)
    }
}

/// A usage row, as far as its price matters.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) place: UsagePlace,
    /// Its key, user and team.
    pub(super) owners: [Option<[u8; 16]>; 3],
    pub(super) pool: String,
    pub(super) model: String,
    pub(super) provider: String,
    pub(super) tag: Option<String>,
    /// Of its prompt, and of its answer.
    pub(super) tokens: [u64; 2],
    pub(super) billed: Option<Billed>,
    pub(super) is_unpriced: bool,
    /// With all corrections so far.
    pub(super) cost_nano_usd: i64,
    pub(super) counted: Counted,
}

/// What it costs now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cost {
    pub(super) nano_usd: i64,
    /// Its row does not say all that a price goes by.
    pub(super) is_estimated: bool,
    /// It lacked a price, and has one now.
    pub(super) is_mended: bool,
}

/// A call with another cost.
#[derive(Debug)]
pub(super) struct Repriced<'a> {
    pub(super) call: &'a Call,
    pub(super) cost: Cost,
    /// Where its month is closed: that month, and the one that has the difference.
    pub(super) carried: Option<(String, String)>,
}

/// What becomes of the calls of one month.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct MonthChange {
    /// Calls with another cost.
    pub calls: u64,
    /// Those of them whose rows do not say all that a price goes by.
    pub estimated: u64,
    /// What they cost before.
    pub before_nano_usd: i64,
    /// What they cost after.
    pub after_nano_usd: i64,
}

impl MonthChange {
    pub(super) fn add(&mut self, call: &Call, cost: Cost) {
        self.calls += 1;
        self.estimated += u64::from(cost.is_estimated);
        self.before_nano_usd = self.before_nano_usd.saturating_add(call.cost_nano_usd);
        self.after_nano_usd = self.after_nano_usd.saturating_add(cost.nano_usd);
    }
}

/// What a call costs by a new price, that was charged by an old one; none where it stays as it is.
pub(super) fn cost(call: &Call, new: &Price, old: Option<&Price>) -> Option<Cost> {
    let [prompt, completion] = call.tokens;
    let was = u64::try_from(call.cost_nano_usd).ok().filter(|was| *was <= COST_MAX)?;
    let billed = call.billed.clone().unwrap_or_default();
    let (usage, terms) = billed.usage(prompt, completion)?;
    let by = |price: &Price| u128::from(price.bill(&usage, terms).nano_usd);
    let nano_usd = match (&call.billed, old.map_or(0, by)) {
        // Calls of other models keep their cost.
        (Some(_), _) => by(new) + u128::from(billed.sub_call_nano_usd()),
        (None, 0) if was == 0 => by(new),
        // Nothing here explains what it was charged.
        (None, 0) => return None,
        // What a cache saved, or a guess added, stays the same part of it.
        (None, plain) => (by(new) * u128::from(was)).div_ceil(plain),
    };
    let nano_usd = i64::try_from(nano_usd.min(COST_MAX.into())).ok()?;
    let lacks = |price: &Price| price.bill(&usage, terms).is_unpriced;
    let is_mended = call.is_unpriced && !lacks(new) && old.is_none_or(lacks);
    (nano_usd != call.cost_nano_usd || is_mended).then_some(Cost {
        nano_usd,
        is_estimated: call.billed.is_none(),
        is_mended,
    })
}
