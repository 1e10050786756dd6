//! Backdated prices: reprices past requests in usage records, totals and budgets. Refunds of
//! fallback prices take the same steps.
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
use crate::price_names::PriceNames;
use crate::prices::StoredPrice;
use crate::tool_limits::is_mcp_name;
use crate::usage::fallback_charges::{self, FallbackCharges};
use crate::usage::{ClosedMonth, Month, UsageCursor, last_closed_month};
use base::clock::wall_us;
use gateway_config::calendar::Calendar;
use gateway_config::prices::Price;
use plan::{Call, Cost, RepricedCall};
use std::collections::{BTreeMap, HashMap};

/// A function that resolves a model name with the current configuration. It is needed only for the usage records of
/// earlier releases, which do not name what served them.
pub type ResolveName<'a> = &'a (dyn Fn(&str) -> Option<PriceNames<String>> + Sync);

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
    /// The function that resolves the model names in the records of earlier releases.
    pub resolve: ResolveName<'a>,
}

/// The state of one scan over the usage records that a backdated price correction affects.
struct CorrectionScan<'a> {
    correction: Correction,
    /// The two price histories to compare, as `[with the correction, without the correction]`.
    prices: [PriceHistory; 2],
    /// The requested names, such as aliases, that currently resolve to the model whose price is corrected.
    other_names: Vec<String>,
    resolve: ResolveName<'a>,
    /// The records to reprice and their price, if the correction refunds a fallback price.
    refund: Option<(FallbackCharges, Price)>,
    budgets: Budgets<'a>,
    calendar: &'a Calendar,
}

impl<'a> Corrector<'a> {
    /// Returns the changes to monthly costs and budgets that applying the price `new` to past requests would cause,
    /// without writing them.
    pub async fn preview(self, new: &StoredPrice) -> Result<Changes, StoreError> {
        let database = self.identity.database().with_lane(Lane::Reports);
        let prices = [self.prices.clone().with_price(new), self.prices.clone()];
        let mut pass = self.start_scan(Correction::new(new, wall_us()), prices).await?;
        let closed = last_closed_month(&database).await?;
        let mut changes = Changes::default();
        loop {
            let calls = storage::read_page(&database, &pass.correction, &pass.other_names, pass.end_time()).await?;
            let Some(last) = calls.last() else { return Ok(changes) };
            pass.correction.cursor = last.cursor.clone();
            pass.reprice(&calls, &closed, &mut changes).await?;
        }
    }

    /// Applies a backdated price correction to past requests, page by page, until one full scan of the usage records is
    /// complete. If a page conflicts with a concurrent change, this function stops early, and the next call resumes at
    /// that page.
    pub async fn run(self, correction: Correction) -> Result<(), StoreError> {
        let database = self.identity.database();
        let before = self.prices.clone().with_model_prices(&correction.model, correction.prices_before.clone());
        let mut pass = self.start_scan(correction, [self.prices.clone(), before]).await?;
        let closed = last_closed_month(database).await?;
        loop {
            let calls = storage::read_page(
                &database.with_lane(Lane::Reports),
                &pass.correction,
                &pass.other_names,
                pass.end_time(),
            )
            .await?;
            let Some(last) = calls.last() else {
                match pass.refund {
                    Some(_) => fallback_charges::end_refund(database, pass.correction.id).await?,
                    None => storage::end_pass(database, &pass.correction).await?,
                }
                return Ok(());
            };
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
        let database = self.identity.database();
        let resolve = self.resolve;
        let priced = correction.search_names();
        let is_priced =
            |names: PriceNames<String>| names.find(|name, _| priced.contains(&name).then_some(())).is_some();
        let mut other_names = storage::requested_models(database).await?;
        other_names.retain(|model| resolve(model).is_some_and(is_priced));
        let refund = fallback_charges::refund(database, correction.id).await?;
        let budgets = Budgets::new(self.identity);
        Ok(CorrectionScan { correction, prices, other_names, resolve, refund, budgets, calendar: self.calendar })
    }
}

impl CorrectionScan<'_> {
    /// The time in microseconds after a price correction during which new requests can still be charged the old price.
    /// Nodes receive a new price within seconds, but a request can be queued for minutes with the old price.
    const PROPAGATION_US: u64 = 900_000_000;

    /// Returns the names under which the price of `call` is looked up. For a record of an earlier release, the current
    /// configuration is trusted only if it still leads to the configured model that served the request.
    fn names(&self, call: &Call) -> PriceNames<String> {
        let requested = call.model.clone();
        let pool = call.pool.clone();
        let target = call.provider.clone();
        let current = |name| (self.resolve)(name).filter(|names| names.pool == call.pool);
        let (via_alias, model, upstream) = match &call.served {
            Some(served) => served.clone(),
            None if let Some(names) = current(&call.model) => (names.via_alias, names.model, names.upstream),
            None if pool.contains('*') => (false, requested.clone(), requested.clone()),
            None => (false, pool.clone(), current(&call.pool).map_or_else(|| pool.clone(), |names| names.upstream)),
        };
        PriceNames { requested, via_alias, model, pool, target, upstream }
    }

    /// Returns the new cost of `call`, or `None` if the correction does not change it.
    fn new_cost(&self, call: &Call, names: &PriceNames<String>) -> Option<Cost> {
        if let Some((group, price)) = &self.refund {
            return (call.has_fallback_price && group.names == *names).then(|| plan::refund_cost(call, price))?;
        }
        let [new, old] = self.prices.each_ref().map(|history| {
            names.find(|name, is_alias| {
                Some((name == self.correction.model, history.price_at(name, is_alias, call.cursor.started_at)?))
            })
        });
        let (is_corrected, new) = new?;
        is_corrected.then(|| plan::recompute_cost(call, new, old.map(|(_, old)| old)))?
    }

    fn end_time(&self) -> u64 {
        if let Some((group, _)) = &self.refund {
            return group.last_at + 1;
        }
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
            let names = self.names(call);
            // The price of a tool call is not a model price, even if a wildcard matches its name.
            let Some(cost) = self.new_cost(call, &names).filter(|_| !is_mcp_name(&call.model)) else { continue };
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
            for window in self.budgets.open_windows(call, &[&call.model, &names.model, &call.pool], now).await? {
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
