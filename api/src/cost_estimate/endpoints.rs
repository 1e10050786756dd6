//! What a call of a kind needs whose size its request tells: its worst case is one amount, which no cap makes smaller. So is that of an answer
//! out of the cache.

use super::{CostEstimate, has_money_quota, prices, refuses, within_allowance};
use crate::target_prices::TargetPrices;
use dialects::chat::Usage;
use dialects::kinds::{Kind, Measure, REALTIME, REALTIME_TRANSCRIPTION, Unit};
use engine::admission::Session;
use engine::app::App;
use engine::error::Error;
use engine::price_lookup::{own_secondary_price, secondary_list_price};
use engine::routing::ResolvedModel;
use ledger::model::{QuotaKind, QuotaUnit, Spend, TenantLimits};
use std::sync::Arc;
use store::identity::Caller;
use store::prices::{Price, Terms};

/// What is known of a call of a kind before it is made.
#[derive(Debug)]
pub(crate) struct OfKind {
    pub(crate) measure: Measure,
    /// What it is charged by, which may be less than what it is held by.
    pub(crate) price: Price,
}

/// The limits that bind a request for this model.
fn binding(caller: &Caller, session: Option<&Session>, names: &[&str]) -> Vec<TenantLimits> {
    caller.tenants_for(names).iter().chain(session.iter().flat_map(|session| &session.tenants)).copied().collect()
}

/// The prices of a call of a kind.
///
/// # Errors
/// [`Error::NoPrice`] where a budget holds that could not count it.
pub(super) fn prices_of(
    app: &App,
    (caller, session): (&Caller, Option<&Session>),
    kind: &Kind,
    (model, found): (&str, &ResolvedModel),
) -> Result<(Price, TargetPrices), Error> {
    let (price, of_targets) = match *kind == REALTIME_TRANSCRIPTION {
        // It runs beside the conversation's model, whose price is not its own.
        true => {
            let listed =
                || found.pool.targets.iter().find_map(|target| secondary_list_price(&*app.prices, target, model));
            (
                own_secondary_price(&*app.prices, &app.pools, model).or_else(listed).unwrap_or_default(),
                TargetPrices::default(),
            )
        }
        false => prices(app, caller, model, found),
    };
    let is_priced = of_targets.unknown().unwrap_or(&price).covers(kind);
    if !is_priced
        && refuses(binding(caller, session, &[model, &found.model, &found.pool.label]).iter(), QuotaKind::is_money)
    {
        return Err(Error::NoPrice { model: model.to_owned(), kind: kind.name, options: options(kind) });
    }
    Ok((price, of_targets))
}

/// Options of `gateway price set` that give a kind its price.
fn options(kind: &Kind) -> &'static str {
    match kind.unit {
        Unit::Token if *kind == REALTIME => {
            "--input-usd-per-million 4 --output-usd-per-million 16 --audio-input-usd-per-million 32 --audio-output-usd-per-million 64"
        }
        Unit::Token => "--input-usd-per-million 3 --output-usd-per-million 15",
        Unit::Image => "--image-usd 0.04",
        Unit::Second => "--minute-usd 0.006",
        Unit::Character => "--characters-usd-per-million 15",
        Unit::Page => "--page-usd 0.002",
        Unit::Request => "--request-usd 0.002",
    }
}

/// Rates reserve its texts; quotas and budgets all that it may use.
pub(super) fn estimate(
    app: &App,
    of: (&Caller, Option<&Session>),
    measure: Measure,
    (found, model): (ResolvedModel, Arc<str>),
) -> Result<CostEstimate, Error> {
    let (caller, names) = (of.0, [&*model, &found.model, &found.pool.label]);
    let (price, target_prices) = prices_of(app, of, measure.kind, (&model, &found))?;
    within_allowance(caller, measure.worst.total(), 1, 1)?;
    let is_budgeted = caller.pass.is_none() && binding(caller, of.1, &names).iter().any(has_money_quota);
    let terms = Terms {
        kind: Some(measure.kind),
        is_conservative: is_budgeted && price.covers(measure.kind),
        ..Terms::default()
    };
    let prompt_tokens = measure.text_tokens();
    let in_region = price.region_percent.is_some() && super::is_regional(&found);
    let cost_nano_usd = price.bill(&Usage { in_region, ..measure.worst.clone() }, terms).nano_usd;
    let of_tokens = refuses(binding(caller, of.1, &names).iter(), |kind| kind.unit() == QuotaUnit::Tokens);
    // A model that is priced by its unit alone tells no tokens.
    let has_tokens = price.goes_by_tokens() || !price.goes_by(measure.kind.unit);
    let holds_more = of_tokens && has_tokens && app.admission.has_release(2);
    let extra_tokens = if holds_more { measure.worst.total() - prompt_tokens } else { 0 };
    Ok(CostEstimate {
        tenants: caller.tenants_for(&names),
        spend: Spend { tokens: prompt_tokens, extra_tokens, cost_nano_usd, ..Spend::default() },
        of_kind: Some(Box::new(OfKind { measure, price: price.clone() })),
        found,
        model,
        prompt_tokens,
        output_max: 0,
        cap: None,
        price,
        target_prices,
        own_price: None,
        worst: None,
        capped_by: None,
        tools: None,
        tool_cap: None,
        is_budgeted,
        is_fixed: true,
    })
}

impl CostEstimate {
    /// It gets an answer of the cache, which takes money and no tokens.
    pub(crate) fn repeat(&mut self, usage: &Usage, cache_write_percent: [u64; 2]) {
        self.spend =
            Spend { cost_nano_usd: self.price.charge(usage, cache_write_percent).cost_nano_usd, ..Spend::default() };
        (self.prompt_tokens, self.output_max, self.cap, self.capped_by) = (0, 0, None, None);
        (self.worst, self.of_kind, self.is_fixed) = (None, None, true);
        (self.tools, self.tool_cap, self.is_budgeted) = (None, None, false);
    }
}
