//! Prices from a past day: the calls since then are priced again, in rows, sums and budgets (decision 0039).
//!
//! [`plan`] decides what becomes of a call, [`budgets`] in which windows that counts, and [`books`] writes a page of such decisions in one
//! transaction. A preview goes the same way and writes nothing.

mod books;
mod budgets;
mod plan;
#[cfg(test)]
mod tests;

pub use books::{Correction, list, return_budget_changes, take_budget_changes};
pub use budgets::{BudgetWindow, Budgets};
pub use plan::{MonthChange, PriceHistory};

use crate::calendar::Calendar;
use crate::db::Lane;
use crate::identity::{Identity, StoreError, StoredPrice};
use crate::usage::{Closed, Month, UsagePlace, closed};
use base::clock::wall_us;
use plan::{Call, Repriced};
use std::collections::{BTreeMap, HashMap};

/// Gives the other names of a model that was asked for.
pub type OtherNames<'a> = &'a (dyn Fn(&str) -> Names + Sync);

/// What else than its own name the price of a model may be set for.
#[derive(Clone, Debug)]
pub struct Names {
    /// The model behind an alias.
    pub behind: String,
    /// What its provider calls that.
    pub there: String,
    /// Whether each of its targets may have a price, as `MODEL@TARGET`.
    pub by_target: bool,
}

impl Names {
    /// Of a model that is served no more.
    pub fn unknown(model: &str) -> Self {
        Self { behind: model.to_owned(), there: model.to_owned(), by_target: true }
    }
}

/// What a correction changes.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    /// By the month of the calls, and the month in which it is booked.
    pub months: BTreeMap<(String, String), MonthChange>,
    /// What is added to what budgets have used.
    pub budgets: BTreeMap<BudgetWindow, i64>,
}

/// Prices calls again.
pub struct Corrector<'a> {
    /// Where rows, prices and budgets are.
    pub identity: &'a Identity,
    /// The days and months of the quotas.
    pub calendar: &'a Calendar,
    /// The prices as they are set now.
    pub prices: PriceHistory,
    /// By what a call's price is found.
    pub other_names: OtherNames<'a>,
}

/// One way over the calls that a correction is about.
struct Pass<'a> {
    correction: Correction,
    /// The prices with it, and without.
    prices: [PriceHistory; 2],
    names: HashMap<String, Names>,
    budgets: Budgets<'a>,
    calendar: &'a Calendar,
}

impl<'a> Corrector<'a> {
    /// What a price would change.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn preview(self, new: &StoredPrice) -> Result<Changes, StoreError> {
        let database = self.identity.database().on(Lane::Reports);
        let prices = [self.prices.clone().with(new), self.prices.clone()];
        let mut pass = self.pass(Correction::of(new, wall_us()), prices).await?;
        let (closed, mut changes) = (closed(&database).await?, Changes::default());
        loop {
            let calls = books::page(&database, &pass.correction, &pass.models(), pass.until()).await?;
            let Some(last) = calls.last() else { return Ok(changes) };
            pass.correction.place = last.place.clone();
            pass.decide(&calls, &closed, &mut changes).await?;
        }
    }

    /// Goes on with a correction to the end of its pass. Stops where anything has changed meanwhile: the next try goes on there.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn run(self, correction: Correction) -> Result<(), StoreError> {
        let database = self.identity.database();
        let before = self.prices.clone().with_all(&correction.model, correction.prices_before.clone());
        let mut pass = self.pass(correction, [self.prices.clone(), before]).await?;
        let closed = closed(database).await?;
        loop {
            let calls =
                books::page(&database.on(Lane::Reports), &pass.correction, &pass.models(), pass.until()).await?;
            let Some(last) = calls.last() else { return Ok(books::end_pass(database, &pass.correction).await?) };
            let mut changes = Changes::default();
            let repriced = pass.decide(&calls, &closed, &mut changes).await?;
            let began_us = base::clock::boot_us();
            if !books::write(database, &pass.correction, &last.place, &closed, &repriced, &changes).await? {
                return Ok(());
            }
            pass.correction.place = last.place.clone();
            // New rows and changes of keys wait for the same lock, and get it half of the time.
            tokio::time::sleep(std::time::Duration::from_micros(base::clock::boot_us().saturating_sub(began_us))).await;
        }
    }

    async fn pass(&self, correction: Correction, prices: [PriceHistory; 2]) -> Result<Pass<'a>, StoreError> {
        let models = books::models(self.identity.database()).await?.into_iter();
        let names = models.map(|model| (model.clone(), (self.other_names)(&model))).collect();
        Ok(Pass { correction, prices, names, budgets: Budgets::new(self.identity), calendar: self.calendar })
    }
}

impl Pass<'_> {
    /// Nodes learn of a price within seconds, and a request may have waited for minutes with the one before.
    const LEARNED_US: u64 = 900_000_000;

    /// The names that calls were asked by, beside its own, which the price may be for.
    fn models(&self) -> Vec<&str> {
        let priced = self.correction.names();
        let is_priced = |others: &Names| priced.contains(&&*others.behind) || priced.contains(&&*others.there);
        self.names.iter().filter(|(_, others)| is_priced(others)).map(|(model, _)| model.as_str()).collect()
    }

    fn until(&self) -> u64 {
        let next = self.prices[0].next_after(&self.correction.model, self.correction.valid_from);
        next.unwrap_or(u64::MAX).min(self.correction.id + Self::LEARNED_US)
    }

    async fn decide<'c>(
        &mut self,
        calls: &'c [Call],
        closed: &Closed,
        changes: &mut Changes,
    ) -> Result<Vec<Repriced<'c>>, StoreError> {
        let now = self.calendar.windows(wall_us());
        let mut months: HashMap<u64, String> = HashMap::new();
        let mut month = |day: u64| {
            let named = || Month::of_day(day, self.calendar).map(|month| month.to_string()).unwrap_or_default();
            months.entry(day).or_insert_with(named).clone()
        };
        let mut all = Vec::new();
        for call in calls {
            let UsagePlace { started_at, .. } = call.place;
            let others = self.names.get(&call.model);
            let [behind, there] = others.map_or([&call.model; 2], |others| [&others.behind, &others.there]);
            let own = [&call.model, behind, &call.pool, there].map(String::as_str);
            // In the order in which a request looks for its price.
            let of_target = [behind, &call.pool].map(|name| format!("{name}@{}", call.provider));
            let of_target = of_target.iter().filter(|_| others.is_none_or(|others| others.by_target));
            let names: Vec<&str> = of_target.map(String::as_str).chain(own).collect();
            let Some((_, new)) =
                self.prices[0].of(&names, started_at).filter(|(name, _)| *name == self.correction.model)
            else {
                continue;
            };
            let Some(cost) = plan::cost(call, new, self.prices[1].of(&names, started_at).map(|(_, old)| old)) else {
                continue;
            };
            let is_closed = closed.has(started_at, call.counted.windows.day);
            if is_closed && cost.nano_usd == call.cost_nano_usd {
                continue;
            }
            let of = month(
                Some(call.counted.windows.day)
                    .filter(|day| *day > 0)
                    .unwrap_or_else(|| self.calendar.windows(started_at).day),
            );
            let months = (of.clone(), if is_closed { month(now.day) } else { of });
            changes.months.entry(months.clone()).or_default().add(call, cost);
            for window in self.budgets.windows_of(call, &own[..3], now).await? {
                // What a closed month has used stays in budgets, too.
                if !is_closed || window.kind.is_total() {
                    *changes.budgets.entry(window).or_default() += cost.nano_usd - call.cost_nano_usd;
                }
            }
            all.push(Repriced { call, cost, carried: is_closed.then_some(months) });
        }
        Ok(all)
    }
}
