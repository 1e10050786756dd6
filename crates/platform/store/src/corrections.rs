//! Backdated prices: reprices past requests in usage records, totals and budgets (decision 0039).
//!
//! [`plan`] computes the new cost of a request, [`budgets`] finds the affected budget windows, and [`storage`] writes
//! each page of changes in one transaction. A preview follows the same steps but writes nothing.

mod budgets;
mod plan;
mod storage;
#[cfg(test)]
mod tests;

pub use budgets::{BudgetWindow, Budgets};
pub use plan::{MonthChange, PriceHistory};
pub use storage::{Correction, list, return_budget_changes, take_budget_changes};

use crate::db::Lane;
use crate::error::StoreError;
use crate::identity::Identity;
use crate::prices::StoredPrice;
use crate::usage::{ClosedMonth, Month, UsageCursor, last_closed_month};
use base::clock::wall_us;
use gateway_config::calendar::Calendar;
use plan::{Call, RepricedCall};
use std::collections::{BTreeMap, HashMap};

/// A function that maps a requested model name to the other names under which the model's price can be set, such as the
/// target of an alias.
pub type OtherNames<'a> = &'a (dyn Fn(&str) -> PriceNames + Sync);

/// The names, other than the requested name, under which a model's price may be set.
#[derive(Clone, Debug)]
pub struct PriceNames {
    /// The model name after alias resolution.
    pub resolved_model: String,
    /// The provider's name for the resolved model.
    pub upstream_model: String,
    /// Whether each target of the model may have its own price, named `MODEL@TARGET`.
    pub has_target_prices: bool,
}

impl PriceNames {
    /// Returns the price lookup names for a model that is no longer configured. `model` itself is used as both the
    /// resolved name and the upstream name.
    pub fn unknown(model: &str) -> Self {
        Self { resolved_model: model.to_owned(), upstream_model: model.to_owned(), has_target_prices: true }
    }
}

/// The effect of a backdated price correction on monthly costs and on budgets.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    /// The cost changes per month, keyed by `(month of the requests, month in which the change is recorded)`. The two
    /// differ if the requests' month is already closed for accounting, in which case the change is recorded in the
    /// current month.
    pub months: BTreeMap<(String, String), MonthChange>,
    /// The change in spend for each affected budget and time window, in nano-USD.
    pub budgets: BTreeMap<BudgetWindow, i64>,
}

/// Applies backdated price corrections, by recalculating the cost of past requests.
pub struct Corrector<'a> {
    /// The store that contains usage records, prices and budgets.
    pub identity: &'a Identity,
    /// The calendar that defines quota windows.
    pub calendar: &'a Calendar,
    /// All known prices of all models, with the times at which they took effect.
    pub prices: PriceHistory,
    /// The function that returns the names under which a request's price is looked up.
    pub other_names: OtherNames<'a>,
}

/// The state of one scan over the usage records that a backdated price correction affects.
struct CorrectionScan<'a> {
    correction: Correction,
    /// The two price histories to compare, as `[with the correction, without the correction]`.
    prices: [PriceHistory; 2],
    names: HashMap<String, PriceNames>,
    budgets: Budgets<'a>,
    calendar: &'a Calendar,
}

impl<'a> Corrector<'a> {
    /// Returns the changes to monthly costs and budgets that applying the price `new` to past requests would cause,
    /// without writing them.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn preview(self, new: &StoredPrice) -> Result<Changes, StoreError> {
        let database = self.identity.database().with_lane(Lane::Reports);
        let prices = [self.prices.clone().with_price(new), self.prices.clone()];
        let mut pass = self.start_scan(Correction::new(new, wall_us()), prices).await?;
        let closed = last_closed_month(&database).await?;
        let mut changes = Changes::default();
        loop {
            let calls = storage::read_page(&database, &pass.correction, &pass.models(), pass.end_time()).await?;
            let Some(last) = calls.last() else { return Ok(changes) };
            pass.correction.cursor = last.cursor.clone();
            pass.reprice(&calls, &closed, &mut changes).await?;
        }
    }

    /// Applies a backdated price correction to past requests, page by page, until one full scan of the usage records is
    /// complete. If a page conflicts with a concurrent change, this function stops early, and the next call resumes at
    /// that page.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn run(self, correction: Correction) -> Result<(), StoreError> {
        let database = self.identity.database();
        let before = self.prices.clone().with_model_prices(&correction.model, correction.prices_before.clone());
        let mut pass = self.start_scan(correction, [self.prices.clone(), before]).await?;
        let closed = last_closed_month(database).await?;
        loop {
            let calls = storage::read_page(
                &database.with_lane(Lane::Reports),
                &pass.correction,
                &pass.models(),
                pass.end_time(),
            )
            .await?;
            let Some(last) = calls.last() else { return Ok(storage::end_pass(database, &pass.correction).await?) };
            let mut changes = Changes::default();
            let repriced = pass.reprice(&calls, &closed, &mut changes).await?;
            let started_us = base::clock::boot_us();
            if !storage::write_page(database, &pass.correction, &last.cursor, &closed, &repriced, &changes).await? {
                return Ok(());
            }
            pass.correction.cursor = last.cursor.clone();
            // New usage records and key changes need the same lock, so leave it free half of the time.
            tokio::time::sleep(std::time::Duration::from_micros(base::clock::boot_us().saturating_sub(started_us)))
                .await;
        }
    }

    async fn start_scan(
        &self,
        correction: Correction,
        prices: [PriceHistory; 2],
    ) -> Result<CorrectionScan<'a>, StoreError> {
        let models = storage::requested_models(self.identity.database()).await?.into_iter();
        // The price of a tool call is not a model price, even if a wildcard matches its name.
        let models = models.filter(|model| !crate::tool_limits::is_mcp_name(model));
        let names = models.map(|model| (model.clone(), (self.other_names)(&model))).collect();
        Ok(CorrectionScan { correction, prices, names, budgets: Budgets::new(self.identity), calendar: self.calendar })
    }
}

impl CorrectionScan<'_> {
    /// The time in microseconds after a price correction during which new requests can still be charged the old price.
    /// Nodes receive a new price within seconds, but a request can be queued for minutes with the old price.
    const PROPAGATION_US: u64 = 900_000_000;

    /// Returns the model names in the usage records, including aliases, that resolve to the model whose price is being
    /// corrected.
    fn models(&self) -> Vec<&str> {
        let priced = self.correction.search_names();
        let is_priced = |others: &PriceNames| {
            priced.contains(&&*others.resolved_model) || priced.contains(&&*others.upstream_model)
        };
        self.names.iter().filter(|(_, others)| is_priced(others)).map(|(model, _)| model.as_str()).collect()
    }

    fn end_time(&self) -> u64 {
        let next = self.prices[0].next_change_after(&self.correction.model, self.correction.valid_from);
        next.unwrap_or(u64::MAX).min(self.correction.id + Self::PROPAGATION_US)
    }

    async fn reprice<'c>(
        &mut self,
        calls: &'c [Call],
        closed: &ClosedMonth,
        changes: &mut Changes,
    ) -> Result<Vec<RepricedCall<'c>>, StoreError> {
        let now = self.calendar.windows(wall_us());
        let mut months: HashMap<u64, String> = HashMap::new();
        let mut month = |day: u64| {
            let month_name = || Month::from_day(day, self.calendar).map(|month| month.to_string()).unwrap_or_default();
            months.entry(day).or_insert_with(month_name).clone()
        };
        let mut all = Vec::new();
        for call in calls {
            let UsageCursor { started_at, .. } = call.cursor;
            let others = self.names.get(&call.model);
            let [resolved_model, upstream_model] =
                others.map_or([&call.model; 2], |others| [&others.resolved_model, &others.upstream_model]);
            let model_names = [&call.model, resolved_model, &call.pool, upstream_model].map(String::as_str);
            // Try the names in the same order as the price lookup of a request.
            let target_names = [resolved_model, &call.pool].map(|name| format!("{name}@{}", call.provider));
            let target_names = target_names.iter().filter(|_| others.is_none_or(|others| others.has_target_prices));
            let names: Vec<&str> = target_names.map(String::as_str).chain(model_names).collect();
            let Some((_, new)) =
                self.prices[0].price_at(&names, started_at).filter(|(name, _)| *name == self.correction.model)
            else {
                continue;
            };
            let Some(cost) =
                plan::recompute_cost(call, new, self.prices[1].price_at(&names, started_at).map(|(_, old)| old))
            else {
                continue;
            };
            let is_closed = closed.contains(started_at, call.counted.windows.day);
            if is_closed && cost.nano_usd == call.cost_nano_usd {
                continue;
            }
            let request_month = month(
                Some(call.counted.windows.day)
                    .filter(|day| *day > 0)
                    .unwrap_or_else(|| self.calendar.windows(started_at).day),
            );
            let months = (request_month.clone(), if is_closed { month(now.day) } else { request_month });
            changes.months.entry(months.clone()).or_default().add(call, cost);
            for window in self.budgets.open_windows(call, &model_names[..3], now).await? {
                // The spend of a closed month also stays unchanged in budgets, except for lifetime budgets.
                if !is_closed || window.kind.is_lifetime() {
                    *changes.budgets.entry(window).or_default() += cost.nano_usd - call.cost_nano_usd;
                }
            }
            all.push(RepricedCall { call, cost, carry_over: is_closed.then_some(months) });
        }
        Ok(all)
    }
}
