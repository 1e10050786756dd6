//! Estimates a request's input and output tokens, their cost, and the output cap that is sent upstream.

mod endpoints;
mod estimator;
mod surcharges;

pub(crate) use estimator::estimate_cost;

use crate::cost::target_prices::TargetPrices;
use crate::cost::tool_costs::ToolCosts;
use crate::cost::usage_learner::UsageLearner;
use dialects::chat::Usage;
use dialects::provider_tools::ToolCap;
use endpoints::EndpointEstimate;
use engine::admission::{LimitOwner, Rejection, Session};
use engine::app::App;
use engine::error::Error;
use engine::routing::rules::Rule;
use engine::routing::{Pool, ResolvedModel, TargetSequence, full_price, typical_output};
use gateway_config::prices::{BillingTerms, Price};
use ledger::model::{Dimension, QuotaKind, Spend, TenantLimits, Tenants};
use std::sync::Arc;
use store::identity::Caller;
use surcharges::TokenOptions;

/// The highest numeric output cap that a voice response accepts. It corresponds to over three minutes of audio. Source:
/// `realtime_response_create_params.py` in OpenAI's SDK.
pub(crate) const VOICE_OUTPUT_MAX: u64 = 4_096;

/// A request without an output cap may reserve at most `1 / QUOTA_SHARE_DIVISOR` of the remaining quota, which leaves
/// quota for concurrent requests. If that share is less than the request's minimum output allowance
/// (`contended_output`), the allowance applies instead.
const QUOTA_SHARE_DIVISOR: u64 = 8;

/// The estimated tokens and cost of a request if one particular model serves it.
pub(crate) struct CostEstimate {
    pub(crate) resolved: ResolvedModel,
    /// The name of the model whose limits and price apply to the request.
    pub(crate) model: Arc<str>,
    /// The caller's limits that apply to the request, including the limits for this model.
    pub(crate) tenants: Tenants,
    pub(crate) prompt_tokens: u64,
    /// The maximum output tokens for each choice (alternative completion) of the response. If the request has no output
    /// cap, this is the expected output instead.
    pub(crate) output_max: u64,
    /// The output token limit that is sent upstream, for each choice (alternative completion). `None` if no limit is
    /// sent.
    pub(crate) cap: Option<u64>,
    /// The price of the request's tokens.
    pub(crate) price: Price,
    /// The price at each of the model's targets, if their prices differ. The `price` field then contains the highest of
    /// these prices.
    pub(crate) target_prices: TargetPrices,
    /// The model's regular price, saved so that it can be restored while `price` is replaced by a marketplace
    /// supplier's price.
    own_price: Option<Box<Price>>,
    /// The amount to reserve: the expected usage for rate limits, and the worst case for hard quotas and budgets.
    pub(crate) spend: Spend,
    worst_case: Option<WorstCase>,
    /// The name of the limit that lowered the request's output cap: a session setting such as `"session_tokens"`, or
    /// `"context"` for the model's context length. `None` if neither lowered the cap.
    pub(crate) capped_by: Option<&'static str>,
    /// The estimated usage and price of a request to a special endpoint type, such as image generation or audio. `None`
    /// for other requests.
    pub(crate) endpoint: Option<Box<EndpointEstimate>>,
    /// The request's provider-run tools, if they affect its cost.
    pub(crate) tools: Option<Arc<ToolCosts>>,
    /// Whether the provider adds input of unknown size, such as a file or a stored conversation.
    pub(crate) has_unknown_input: bool,
    /// The maximum number of calls to provider-run tools, such as web search. The gateway sends this limit to the
    /// provider to bound the request's cost.
    pub(crate) tool_cap: Option<ToolCap>,
    /// Whether a budget applies to the request. If so, usage that has no listed price is charged at conservative
    /// fallback rates.
    pub(crate) is_budgeted: bool,
    /// Whether the request's cost is known in advance because it does not depend on the response's length, as for image
    /// generation or a cache hit.
    is_fixed: bool,
    /// The result of routing rules, or `None` if the request has reached no model with rules.
    pub(crate) rules: Option<Box<RuleRoute>>,
}

/// The way in which routing rules led a request to the model of its estimate.
pub(crate) struct RuleRoute {
    /// The first model whose rules were checked, and the name under which it would be charged.
    pub(crate) entry: ChargedModel,
    /// The last model that a rule moved the request to.
    pub(crate) destination: Option<Arc<Pool>>,
    /// The rules whose budget threshold the request's cost must stay below.
    pub(crate) thresholds: Vec<Arc<Rule>>,
    /// The order of the model's targets, until the route step takes it. `None` if weights determine the order.
    pub(crate) sequence: Option<TargetSequence>,
}

/// The worst-case usage of a request that is subject to a hard quota or budget.
#[derive(Clone, Copy, Debug)]
struct WorstCase {
    /// Whether the worst case is reserved against a token quota.
    reserves_tokens: bool,
    /// Whether the worst case is reserved against a budget.
    reserves_budget: bool,
    /// The maximum output tokens per choice.
    output_max: u64,
    /// The part of `output_max` that the client allotted to reasoning. Claude requires a cap above this value.
    reasoning: u64,
    choices: u64,
    /// The output tokens to allow for each choice when concurrent requests have reserved part of the same quota. It can
    /// be less than `output_max`, and it excludes reasoning tokens.
    contended_output: u64,
    /// The highest possible cost of an input token, as a percentage of the regular input price. It can exceed 100
    /// because providers charge extra for writing to the prompt cache.
    prompt_percent: u64,
    /// The request options that raise the price of its tokens.
    options: TokenOptions,
    /// Whether the request has a session budget, which must never be exceeded. The reservation then covers any possible
    /// response.
    has_session_budget: bool,
    /// The extra amount to reserve for costs that cannot be estimated, in nano-USD. It covers provider-run tools
    /// without a call limit and files that the request references.
    reserve_nano_usd: u64,
}

impl CostEstimate {
    /// Returns the tokens and cost of the request at its expected usage.
    pub(crate) fn expected_spend(&self) -> Spend {
        if self.is_fixed {
            return Spend { extra_tokens: 0, ..self.spend };
        }
        self.price.spend_for_tokens(self.prompt_tokens, self.spend.tokens.saturating_sub(self.prompt_tokens))
    }

    /// Returns the remaining `(quota, budget)` to report to the client. The arguments have the request's full
    /// worst-case reservation deducted, so this adds back the part that exceeds its expected usage.
    pub(crate) fn remaining_at_expected_usage(
        &self,
        quota: Option<u64>,
        budget: Option<u64>,
    ) -> (Option<u64>, Option<u64>) {
        let on_top = self.spend.cost_nano_usd.saturating_sub(self.expected_spend().cost_nano_usd);
        let add = |left: Option<u64>, more: u64| left.map(|left| left.saturating_add(more));
        (add(quota, self.spend.extra_tokens), add(budget, on_top))
    }

    /// Returns a `UsageLearner`, which updates the model's typical token usage when the request completes. `choices` is
    /// the number of completions requested. Returns `None` if the request has a fixed cost or its endpoint does not
    /// return chat responses.
    pub(crate) fn usage_learner(&self, choices: u64) -> Option<UsageLearner> {
        if self.is_fixed || self.endpoint.as_ref().is_some_and(|endpoint| !endpoint.usage.kind.has_chat_responses()) {
            return None;
        }
        let is_small = self.cap.is_some_and(|cap| cap <= typical_output::INITIAL_OUTPUT_TOKENS);
        Some(UsageLearner { pool: self.resolved.pool.clone(), choices: (!is_small).then_some(choices) })
    }

    /// Switches the estimate to a supplier's price, or back to the model's own price if `supplier` is `None`.
    pub(crate) fn set_supplier_price(&mut self, supplier: Option<Price>) {
        let price = match supplier {
            Some(price) => {
                self.own_price.get_or_insert_with(|| Box::new(self.price.clone()));
                price
            }
            None => match self.own_price.take() {
                Some(model_price) => *model_price,
                None => return,
            },
        };
        self.price = price;
        self.spend.cost_nano_usd = self.expected_spend().cost_nano_usd;
        if let Some(worst) = self.worst_case {
            self.reserve_worst_case(worst);
        }
    }

    /// Raises the amount to reserve against token quotas and budgets to the worst case `worst`, and stores `worst` for
    /// later recalculation.
    fn reserve_worst_case(&mut self, worst: WorstCase) {
        let WorstCase { reserves_tokens: tokens, reserves_budget: money, output_max, choices, .. } = worst;
        if money {
            self.spend.cost_nano_usd = self.worst_case_cost(&worst);
        }
        if tokens {
            self.spend.extra_tokens = output_max.saturating_sub(self.output_max).saturating_mul(choices);
        }
        self.worst_case = Some(worst);
    }

    fn worst_case_cost(&self, worst: &WorstCase) -> u64 {
        let of_tools = self.tools.as_ref().zip(self.tool_cap).map_or(0, |(tools, cap)| tools.capped_nano_usd(cap));
        self.cost_without_capped_tools(worst).saturating_add(of_tools)
    }

    fn cost_without_capped_tools(&self, worst: &WorstCase) -> u64 {
        let is_conservative = self.is_budgeted && self.price.is_known() && self.own_price.is_none();
        let terms = BillingTerms { cache_write_percent: [worst.prompt_percent; 2], kind: None, is_conservative };
        let completion = worst.output_max.saturating_mul(worst.choices);
        let usage = worst.options.worst_usage(self.prompt_tokens, completion, &self.price, terms);
        let cache_written = self.prompt_tokens;
        let cache_written_long = if worst.options.has_long_cache { cache_written } else { 0 };
        let cost = match worst.has_session_budget {
            true => self.price.max_cost(&usage, terms),
            false => self.price.bill(&Usage { cache_written, cache_written_long, ..usage }, terms).nano_usd,
        };
        cost.saturating_add(worst.reserve_nano_usd)
    }

    /// Lowers the cap on provider-run tool calls to fit a budget that has `free` nano-USD left, and returns whether the
    /// cap changed. Does nothing unless `kind` is a budget.
    ///
    /// The tool calls may cost at most half of what remains after paying for a response of `output` tokens, but at
    /// least one call is always allowed.
    pub(crate) fn fit_tool_calls(&mut self, kind: QuotaKind, free: u64, output: u64) -> bool {
        let (Some(tools), Some(cap), Some(worst)) = (&self.tools, self.tool_cap, self.worst_case) else { return false };
        let minimum = self.cost_without_capped_tools(&WorstCase { output_max: output.min(worst.output_max), ..worst });
        let allowed = free.saturating_sub(minimum) / 2;
        let mut fits = 1;
        let mut maximum = cap.max;
        while fits < maximum {
            let middle = maximum - (maximum - fits) / 2;
            if tools.capped_nano_usd(ToolCap { max: middle, ..cap }) <= allowed {
                fits = middle
            } else {
                maximum = middle - 1
            }
        }
        let is_lower = kind.is_budget() && fits < cap.max;
        if is_lower {
            self.tool_cap = Some(ToolCap { max: fits, ..cap });
            self.reserve_worst_case(worst);
        }
        is_lower
    }

    /// Returns the worst-case amount that the request needs from a quota of type `kind` if each choice is capped at
    /// `output_max` tokens. The amount is in the quota's unit, e.g. nano-USD for a budget.
    pub(crate) fn quota_needed(&self, kind: QuotaKind, output_max: u64) -> u64 {
        let Some(worst) = self.worst_case else { return kind.units_for_request(self.spend) };
        let output_max = output_max.min(worst.output_max);
        if kind.is_budget() {
            return self.worst_case_cost(&WorstCase { output_max, ..worst });
        }
        self.prompt_tokens.saturating_add(output_max.saturating_mul(worst.choices))
    }

    /// Returns the highest output cap per choice at which the request's worst case fits into `free`, the unreserved
    /// amount of a quota or budget of type `kind`.
    pub(crate) fn affordable_output(&self, kind: QuotaKind, free: u64) -> u64 {
        let mut fits = 0;
        let mut maximum = self.worst_case_output();
        while fits < maximum {
            let middle = maximum - (maximum - fits) / 2;
            if self.quota_needed(kind, middle) <= free { fits = middle } else { maximum = middle - 1 }
        }
        fits
    }

    /// Returns the worst-case output tokens per choice.
    pub(crate) fn worst_case_output(&self) -> u64 {
        self.worst_case.map_or(self.output_max, |worst| worst.output_max)
    }

    /// Returns whether a hard quota or budget has reserved [`Self::worst_case_output`].
    pub(crate) fn reserves_worst_case(&self) -> bool {
        self.worst_case.is_some()
    }

    /// Returns the lowest cap that allows `output` tokens per choice in addition to reasoning tokens.
    pub(crate) fn cap_with_reasoning(&self, output: u64) -> u64 {
        self.worst_case.map_or(output, |worst| output.saturating_add(worst.reasoning))
    }

    /// Caps each choice at `output_max` tokens. Returns whether this lowered the cap.
    pub(crate) fn lower_output_cap(&mut self, output_max: u64) -> bool {
        let Some(worst) = self.worst_case.filter(|worst| output_max < worst.output_max) else { return false };
        if output_max < self.output_max {
            self.output_max = output_max;
            self.spend = self.price.spend_for_tokens(self.prompt_tokens, output_max.saturating_mul(worst.choices));
        }
        self.reserve_worst_case(WorstCase { output_max, ..worst });
        self.cap = Some(output_max);
        true
    }

    /// Returns the output tokens, including reasoning, to allow for each choice when concurrent requests have reserved
    /// part of the same quota. The result can be below this request's worst case, because the other requests are
    /// unlikely to use their full reservations.
    pub(crate) fn contended_output(&self) -> u64 {
        let maximum = self.worst_case_output();
        self.worst_case.map_or(maximum, |worst| worst.contended_output.saturating_add(worst.reasoning).min(maximum))
    }

    /// Sets an output cap on a request that has none, so that a few uncapped requests cannot reserve a whole budget and
    /// use little of it. `quotas` lists the type and unreserved amount of each quota.
    ///
    /// The cap is the output that fits into `1 / QUOTA_SHARE_DIVISOR` of every quota, but at least `contended_output`.
    fn cap_to_quota_share(&mut self, quotas: impl Iterator<Item = (QuotaKind, u64)>) {
        let minimum = self.contended_output();
        let parts = quotas.map(|(kind, free)| self.affordable_output(kind, free / QUOTA_SHARE_DIVISOR));
        if let Some(part) = parts.min() {
            self.lower_output_cap(part.max(minimum));
        }
    }
}

/// Returns `(admission price, per-target prices)`. The admission price is used to reserve budget, and the per-target
/// prices determine the final charge.
fn prices_for_request(
    app: &App,
    caller: &Caller,
    model: &str,
    found: &ResolvedModel,
    uses_fallback: bool,
) -> (Price, TargetPrices) {
    if let Some(pass) = &caller.pass {
        return (full_price(pass.price), TargetPrices::default());
    }
    TargetPrices::for_request(&*app.prices, model, found, uses_fallback)
}

fn is_regional(found: &ResolvedModel) -> bool {
    found.pool.targets.iter().any(|target| target.is_regional(&found.model))
}

fn has_money_quota(tenant: &TenantLimits) -> bool {
    tenant.quotas.iter().any(|(kind, _)| kind.is_budget())
}

/// Returns whether the caller has a hard quota of a kind that `which` selects. Rate limits are ignored because they
/// even out over time.
fn has_hard_quota<'a>(mut tenants: impl Iterator<Item = &'a TenantLimits>, which: impl Fn(QuotaKind) -> bool) -> bool {
    tenants.any(|tenant| {
        // A routing rule's threshold is enforced even on a soft budget.
        let has_threshold = |kind: QuotaKind| tenant.threshold_percent.is_some() && kind.is_budget();
        tenant.quotas.iter().any(|(kind, limit)| (!limit.soft || has_threshold(kind)) && which(kind))
    })
}

/// Returns `output_max`, lowered if necessary so that `prompt` input tokens plus the output of `choices` completions
/// fit the caller's per-request token limit. Returns an error if the prompt leaves no tokens for output.
fn cap_to_request_limit(caller: &Caller, prompt: u64, output_max: u64, choices: u64) -> Result<u64, Error> {
    let Some(maximum) = caller.request_tokens_max else { return Ok(output_max) };
    match maximum.saturating_sub(prompt) / choices.max(1) {
        0 => Err(Rejection::NeverFits {
            dimension: Dimension::Tokens,
            limit: maximum,
            owner: LimitOwner::UncheckedKeys,
            oversize: None,
        }
        .into()),
        left => Ok(output_max.min(left)),
    }
}

/// The caller and the session whose limits a request counts toward.
#[derive(Clone, Copy)]
pub(crate) struct Payer<'a> {
    pub(crate) caller: &'a Arc<Caller>,
    pub(crate) session: Option<&'a Session>,
}

/// A model, with the name under which a request to it is charged.
#[derive(Clone, Debug)]
pub(crate) struct ChargedModel {
    pub(crate) name: Arc<str>,
    pub(crate) resolved: ResolvedModel,
}
