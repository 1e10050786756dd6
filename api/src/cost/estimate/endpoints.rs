//! Estimates the cost of endpoint types whose size is known from the request. Their worst case is a fixed amount that
//! no output cap can lower. The same applies to cached responses.

use super::{CostEstimate, cap_to_request_limit, has_hard_quota, has_money_quota, prices_for_request};
use crate::cost::target_prices::TargetPrices;
use dialects::chat::Usage;
use dialects::endpoints::{EndpointKind, REALTIME, REALTIME_TRANSCRIPTION, Unit, UsageEstimate};
use engine::admission::Session;
use engine::app::App;
use engine::error::Error;
use engine::routing::ResolvedModel;
use engine::routing::price_lookup::{explicit_secondary_price, secondary_list_price};
use gateway_config::prices::{BillingTerms, Price};
use ledger::model::{QuotaKind, QuotaUnit, Spend, TenantLimits};
use std::sync::Arc;
use store::identity::Caller;

/// The estimated usage and price of a request to a special endpoint type, such as image generation or audio, as known
/// before the upstream call.
#[derive(Debug)]
pub(crate) struct EndpointEstimate {
    pub(crate) usage: UsageEstimate,
    /// The price at which the request is charged. Budget may have been reserved at a higher price.
    pub(crate) price: Price,
}

/// Returns the caller's and the session's limits that apply to a request for one model. `names` contains every name
/// that a per-model limit can use to refer to the model.
fn applicable_limits(caller: &Caller, session: Option<&Session>, names: &[&str]) -> Vec<TenantLimits> {
    caller.limits_for_model(names).iter().chain(session.iter().flat_map(|session| &session.tenants)).copied().collect()
}

/// Returns the admission price and the per-target prices of a request to the endpoint type `kind`.
///
/// # Errors
/// Returns [`Error::NoPrice`] if a hard budget applies and the call has no price.
pub(super) fn endpoint_prices(
    app: &App,
    (caller, session): (&Caller, Option<&Session>),
    kind: &EndpointKind,
    (model, found): (&str, &ResolvedModel),
) -> Result<(Price, TargetPrices), Error> {
    let (price, of_targets) = match *kind == REALTIME_TRANSCRIPTION {
        // Transcription runs alongside the conversation's model and has a separate price.
        true => {
            let listed =
                || found.pool.targets.iter().find_map(|target| secondary_list_price(&*app.prices, target, model));
            (
                explicit_secondary_price(&*app.prices, &app.pools, model).or_else(listed).unwrap_or_default(),
                TargetPrices::default(),
            )
        }
        false => prices_for_request(app, caller, model, found, false),
    };
    let is_priced = of_targets.unset_price().unwrap_or(&price).covers_endpoint(kind);
    if !is_priced
        && has_hard_quota(
            applicable_limits(caller, session, &[model, &found.model, &found.pool.label]).iter(),
            QuotaKind::is_budget,
        )
    {
        return Err(Error::NoPrice { model: model.to_owned(), kind: kind.name, options: price_flags_hint(kind) });
    }
    Ok((price, of_targets))
}

/// Returns example options of `gateway model price set` that set the price of an endpoint type.
fn price_flags_hint(kind: &EndpointKind) -> &'static str {
    match kind.unit {
        Unit::Token if *kind == REALTIME => {
            "--input-price 4 --output-price 16 --audio-input-price 32 --audio-output-price 64"
        }
        Unit::Token => "--input-price 3 --output-price 15",
        Unit::Image => "--image-usd 0.04",
        Unit::Second => "--minute-usd 0.006",
        Unit::Character => "--characters-usd-per-million 15",
        Unit::Page => "--page-usd 0.002",
        Unit::Request => "--request-usd 0.002",
    }
}

/// Estimates the cost of a request whose size is known in advance, such as an image or speech request. Rate limits
/// reserve its text tokens, while quotas and budgets reserve its worst case.
pub(super) fn estimate(
    app: &App,
    payer: (&Caller, Option<&Session>),
    mut measure: UsageEstimate,
    (found, model): (ResolvedModel, Arc<str>),
) -> Result<CostEstimate, Error> {
    if found.pool.targets.iter().any(|target| target.endpoint_wire(measure.kind) != measure.kind.wire) {
        measure.allow_for_image_translation();
    }
    let caller = payer.0;
    let names = [&*model, &found.model, &found.pool.label];
    let (price, target_prices) = endpoint_prices(app, payer, measure.kind, (&model, &found))?;
    cap_to_request_limit(caller, measure.worst_case.total(), 1, 1)?;
    let is_budgeted = caller.pass.is_none() && applicable_limits(caller, payer.1, &names).iter().any(has_money_quota);
    let terms = BillingTerms {
        kind: Some(measure.kind),
        is_conservative: is_budgeted && price.covers_endpoint(measure.kind),
        ..BillingTerms::default()
    };
    let prompt_tokens = measure.text_tokens();
    let in_region = price.region_percent.is_some() && super::is_regional(&found);
    let cost_nano_usd = price.bill(&Usage { in_region, ..measure.worst_case.clone() }, terms).nano_usd;
    let of_tokens =
        has_hard_quota(applicable_limits(caller, payer.1, &names).iter(), |kind| kind.unit() == QuotaUnit::Tokens);
    // A model that is priced only per unit reports no tokens.
    let has_tokens = price.has_token_price() || !price.has_unit_price(measure.kind.unit);
    let extra_tokens = if of_tokens && has_tokens { measure.worst_case.total() - prompt_tokens } else { 0 };
    Ok(CostEstimate {
        tenants: caller.limits_for_model(&names),
        rules: None,
        spend: Spend { tokens: prompt_tokens, extra_tokens, cost_nano_usd, ..Spend::default() },
        endpoint: Some(Box::new(EndpointEstimate { usage: measure, price: price.clone() })),
        resolved: found,
        model,
        prompt_tokens,
        output_max: 0,
        cap: None,
        price,
        target_prices,
        has_unknown_input: false,
        own_price: None,
        worst_case: None,
        capped_by: None,
        tools: None,
        tool_cap: None,
        is_budgeted,
        is_fixed: true,
    })
}

impl CostEstimate {
    /// Updates the estimate for a response that is served from the response cache. The request then reserves only the
    /// cost of the cached `usage`, and no tokens.
    pub(crate) fn apply_cache_hit(&mut self, usage: &Usage, cache_write_percent: [u64; 2]) {
        self.spend = Spend {
            cost_nano_usd: self.price.spend_for_usage(usage, cache_write_percent).cost_nano_usd,
            ..Spend::default()
        };
        (self.prompt_tokens, self.output_max, self.cap, self.capped_by) = (0, 0, None, None);
        (self.worst_case, self.endpoint, self.is_fixed) = (None, None, true);
        (self.tools, self.tool_cap, self.is_budgeted) = (None, None, false);
    }
}
