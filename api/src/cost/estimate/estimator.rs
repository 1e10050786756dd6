//! Builds the cost estimate of a request: counts its prompt, chooses its pool and output cap, and computes its worst
//! case.

use super::endpoints::{self, EndpointEstimate};
use super::surcharges::{Surcharges, TokenOptions};
use super::{
    CostEstimate, VOICE_OUTPUT_MAX, WorstCase, cap_to_request_limit, has_hard_quota, has_money_quota, is_regional,
    prices_for_request,
};
use crate::cost::prompt_tokens;
use crate::cost::tool_costs::ToolCosts;
use bytes::Bytes;
use dialects::Wire;
use dialects::endpoints::{Attachments, RequestEncoding, UsageEstimate};
use dialects::provider_tools::ProviderTool;
use dialects::request_outline::RequestOutline;
use engine::admission::Session;
use engine::app::App;
use engine::error::{Error, truncate_input};
use engine::resources::blocking_work::{analyze_off_reactor, off_reactor, scan_off_reactor};
use engine::routing::destinations::Restrictions;
use engine::routing::{Pool, ResolvedModel, typical_output};
use gateway_config::prices::Price;
use ledger::model::{QuotaKind, QuotaUnit, QuotaWindow, TenantLimits};
use std::sync::Arc;
use store::identity::Caller;

/// The assumed maximum output of a model whose real maximum is unknown, in tokens.
const UNKNOWN_OUTPUT_MAX: u64 = 32_768;

/// The output tokens to allow a response while concurrent requests have reserved part of the same quota.
///
/// If the client set no cap, this constant is an upper bound, and the allowance is `TYPICAL_OUTPUT_FACTOR` times the
/// model's typical output.
const CONTENDED_OUTPUT_TOKENS: u64 = 8_192;
const TYPICAL_OUTPUT_FACTOR: u64 = 8;

/// Estimates the tokens and the worst-case cost of a request to the model `found`. If the prompt exceeds that model's
/// context window, the estimate is for the configured fallback model with a larger context.
pub(crate) async fn estimate_cost(
    app: &App,
    (caller, session): (&Caller, Option<&Session>),
    outline: &Arc<RequestOutline>,
    (body, attached): (&Bytes, Attachments),
    found: ResolvedModel,
    model: Arc<str>,
) -> Result<CostEstimate, Error> {
    let tokenizer = found.pool.tokenizer;
    let measure = match outline.kind {
        Some(kind) => Some(Box::new(
            Box::pin(analyze_off_reactor(body, move |body| UsageEstimate::new(kind, body, tokenizer, attached)))
                .await?,
        )),
        None => None,
    };
    if let Some(measure) = measure.as_deref().filter(|measure| measure.kind.output_cap_field.is_none()) {
        return endpoints::estimate(app, (caller, session), measure.clone(), (found, model));
    }
    let prompt_tokens = match &measure {
        Some(measure) => measure.text_tokens(),
        None => prompt_tokens::count(outline, body, tokenizer).await?,
    };

    // The final model is not known yet, so the caller's limits for every model are considered.
    let tenants = || caller.tenants.iter().chain(caller.model_quota_limits()).chain(session_limits(session));
    let has_hard_budget = has_hard_quota(tenants(), QuotaKind::is_budget);
    let has_hard_token_quota = has_hard_quota(tenants(), |kind| kind.unit() == QuotaUnit::Tokens);
    let has_surcharges = tenants().any(has_money_quota) || Surcharges::affect_charge(outline, body);
    // Another pass over the body is made only if its result can change the reservation or the charge.
    let (reasoning, Surcharges { options, tools, file }) = if has_surcharges || has_hard_token_quota {
        let outline = outline.clone();
        scan_off_reactor(body, move |body| {
            let surcharges = if has_surcharges { Surcharges::read(&outline, body) } else { Surcharges::default() };
            (outline.thinking_budget(body), surcharges)
        })
        .await?
    } else {
        (0, Surcharges::default())
    };

    let estimator = Estimator {
        app,
        caller,
        session,
        outline,
        prompt_tokens,
        media_tokens: uncertain_media_tokens(&found.pool, outline, body, prompt_tokens).await?,
        has_hard_budget,
        has_hard_token_quota,
        enforces_estimate: caller.request_tokens_max.is_some(),
    };
    let mut estimate = estimator.estimate_expected(found, model, measure, tools)?;
    estimate.has_unknown_input = file.is_some();
    let reserve_nano_usd = estimator.unbounded_cost_reserve(&estimate, file)?;
    if has_hard_token_quota || has_hard_budget {
        estimate.reserve_worst_case(estimator.worst_case(&estimate, reasoning, options, reserve_nano_usd));
        estimator.cap_to_reservation(&mut estimate);
    }
    Ok(estimate)
}

/// Returns the input tokens that were estimated from the size of inline documents, audio and video, if the prompt does
/// not fit into the context window with them. The estimate is far too high to reject a request or to shorten its
/// response, so the provider decides whether these media fit.
async fn uncertain_media_tokens(
    pool: &Pool,
    outline: &RequestOutline,
    body: &Bytes,
    prompt_tokens: u64,
) -> Result<u64, Error> {
    let output = outline.params.output_max.or(pool.default_output).unwrap_or(typical_output::INITIAL_OUTPUT_TOKENS);
    if outline.kind.is_some() || pool.output_max(prompt_tokens, Some(output), 0).is_ok() {
        return Ok(0);
    }
    Box::pin(off_reactor(body, dialects::files::media_tokens)).await
}

/// Calculates a request's `CostEstimate`, and holds the request data that each step of the calculation needs.
struct Estimator<'a> {
    app: &'a App,
    caller: &'a Caller,
    session: Option<&'a Session>,
    outline: &'a RequestOutline,
    prompt_tokens: u64,
    /// The part of `prompt_tokens` that does not count toward the model's context window.
    media_tokens: u64,
    /// Whether the session or the caller has a hard budget, for any model.
    has_hard_budget: bool,
    /// Whether a hard token quota applies. The request reserves its worst case against such a quota, and its expected
    /// usage against rate limits.
    has_hard_token_quota: bool,
    /// Whether the output estimate is sent upstream as the output cap. This is needed if the caller has a per-request
    /// token limit.
    enforces_estimate: bool,
}

/// The result of fitting a prompt into a context window: the model that has room for the prompt, and the maximum output
/// tokens to allow there.
struct ContextFit {
    resolved: ResolvedModel,
    output_max: u64,
    /// Whether `output_max` was lowered so that the prompt and the output fit into the model's context window.
    is_shortened: bool,
}

impl Estimator<'_> {
    fn is_embedding(&self) -> bool {
        self.outline.wire.is_embedding()
    }

    fn is_voice(&self) -> bool {
        self.outline.kind.is_some_and(|kind| kind.encoding == RequestEncoding::Socket)
    }

    /// Returns whether the caller is a marketplace buyer. A buyer authenticates with a pass, a signed authorization
    /// that fixes the model and the price.
    fn has_pass(&self) -> bool {
        self.caller.pass.is_some()
    }

    /// Returns the input tokens that must fit into the model's context window, per prompt if the request has several
    /// prompts. Returns 0 for a voice conversation, which the provider truncates as needed.
    fn context_tokens(&self) -> u64 {
        // Each prompt of a request has the full context, and providers truncate voice conversations as needed.
        if self.is_voice() {
            0
        } else {
            self.prompt_tokens.saturating_sub(self.media_tokens) / self.outline.prompt_count
        }
    }

    /// Builds the request's `CostEstimate` from its expected usage. The worst-case reservation for hard quotas and
    /// budgets is added in a later step.
    fn estimate_expected(
        &self,
        found: ResolvedModel,
        model: Arc<str>,
        measure: Option<Box<UsageEstimate>>,
        tools: Vec<ProviderTool>,
    ) -> Result<CostEstimate, Error> {
        let Self { app, caller, session, outline, prompt_tokens, .. } = *self;
        let head = &outline.params;
        let ContextFit { resolved: found, output_max, is_shortened } = self.fit_context(found)?;
        let output_max = match self.is_embedding() {
            true => 0,
            false => cap_to_request_limit(caller, prompt_tokens, output_max, head.choices)?,
        };
        let is_capped = head.output_max.or(found.pool.default_output).is_some() || self.enforces_estimate;
        let expected_output = self.expected_output(&found.pool, output_max);

        let tenants = caller.limits_for_model(&[&model, &found.model, &found.pool.label]);
        let limits = || tenants.iter().chain(session_limits(session));
        let has_hard_budget = has_hard_quota(limits(), QuotaKind::is_budget);
        // A session's budget is too small for a guess, so it rejects a model without a price.
        let uses_fallback = has_hard_budget && !session.is_some_and(has_budget) && app.prices.uses_fallback_prices();
        let (price, target_prices) = match outline.kind {
            Some(kind) => endpoints::endpoint_prices(app, (caller, session), kind, (&model, &found))?,
            None => prices_for_request(app, caller, &model, &found, uses_fallback),
        };
        let endpoint = measure.map(|measure| Box::new(EndpointEstimate { usage: *measure, price: price.clone() }));
        // The mix of text and audio is not known in advance, so the reservation assumes the most expensive medium.
        let price = if self.is_voice() { price.with_max_modality_price() } else { price };
        let tools = (!tools.is_empty() && !self.has_pass()).then(|| {
            let tools = (tools, outline.wire == Wire::Responses);
            Arc::new(ToolCosts::new(app, tools, (&found.pool, &price), prompt_tokens))
        });

        let capped_tools = tools.as_ref().filter(|_| has_hard_budget);
        Ok(CostEstimate {
            is_budgeted: !self.has_pass() && limits().any(has_money_quota),
            tool_cap: capped_tools.and_then(|tools| tools.initial_cap(app.settings.budgets.max_tool_calls)),
            spend: price.spend_for_tokens(prompt_tokens, expected_output.saturating_mul(head.choices)),
            tools,
            tenants,
            resolved: found,
            model,
            prompt_tokens,
            output_max: expected_output,
            cap: is_capped.then_some(output_max),
            price,
            target_prices,
            has_unknown_input: false,
            own_price: None,
            worst_case: None,
            capped_by: is_shortened.then_some("context"),
            endpoint,
            is_fixed: false,
            rules: None,
        })
    }

    /// Finds a model whose context window fits the prompt and its output, starting at `found` and following the
    /// configured larger-context fallbacks. If the last model fits only the prompt, the output is shortened.
    fn fit_context(&self, mut found: ResolvedModel) -> Result<ContextFit, Error> {
        let head = &self.outline.params;
        let requested = if self.is_embedding() { Some(0) } else { head.output_max };
        // A client's cap includes its reasoning tokens, but a default does not.
        let reasoning = if head.output_max.is_none() { head.thinking_tokens } else { 0 };
        loop {
            // An estimate that becomes a cap must not shrink with the typical output.
            let typical = if self.enforces_estimate {
                typical_output::INITIAL_OUTPUT_TOKENS
            } else {
                found.pool.typical_output.tokens()
            };
            let mut error = match found.pool.output_max(self.context_tokens(), requested, typical) {
                Ok(output) => {
                    return Ok(ContextFit {
                        resolved: found,
                        output_max: output.saturating_add(reasoning),
                        is_shortened: false,
                    });
                }
                Err(error) => error,
            };
            let Some(larger) = self.larger_model(&found, &mut error) else {
                // Agents request the longest output that any model supports, so cap it instead of rejecting.
                let output_max = found.pool.remaining_output(self.context_tokens()).ok_or(error)?;
                return Ok(ContextFit { resolved: found, output_max, is_shortened: true });
            };
            found = larger;
        }
    }

    /// Returns the first model that the caller may use in the chain of larger models after `found`. A model that is
    /// skipped is named in `too_long`, the error at `found`.
    fn larger_model(&self, found: &ResolvedModel, too_long: &mut Error) -> Option<ResolvedModel> {
        let pools = &self.app.pools;
        let restrictions = Restrictions::for_caller(self.caller);
        let mut larger = pools.larger_context_model(found).filter(|_| !self.has_pass())?;
        while let Err(denial) = restrictions.check_model(pools, &larger) {
            if let Error::ContextLength { skipped: skipped @ None, .. } = too_long {
                let reason = denial.describe(&larger.model);
                *skipped = Some(format!("A larger model was skipped, because {reason}.").into());
            }
            larger = pools.larger_context_model(&larger)?;
        }
        Some(larger)
    }

    /// Returns the output tokens per choice to reserve against rate limits, at most `output_max`. A large cap is
    /// usually replaced by the model's typical output, because agents set caps that they rarely reach.
    fn expected_output(&self, pool: &Pool, output_max: u64) -> u64 {
        if self.enforces_estimate || output_max <= typical_output::INITIAL_OUTPUT_TOKENS {
            return output_max;
        }
        // Agents set caps that they rarely reach, so only quotas reserve the maximum.
        output_max.min(pool.typical_output.tokens().max(typical_output::INITIAL_OUTPUT_TOKENS))
    }

    /// Returns the extra amount to reserve for costs that cannot be estimated, in nano-USD. It covers provider-run
    /// tools without a call limit and a file that the request references.
    fn unbounded_cost_reserve(&self, estimate: &CostEstimate, file: Option<&str>) -> Result<u64, Error> {
        let CostEstimate { tools, model, price, target_prices, .. } = estimate;
        let uncapped = tools.as_ref().and_then(|tools| tools.uncapped_nano_usd()).or(file.map(|_| 0));
        let configured = match self.session.filter(|session| has_budget(session)) {
            Some(session) => {
                let unbounded = tools.as_ref().and_then(|tools| tools.needs_session_reserve());
                let unbounded = unbounded.or(file.filter(|file| *file != "cachedContent"));
                session_reserve(session, model, target_prices.unset_price().unwrap_or(price), unbounded)?
            }
            None => None,
        };
        let is_charged = price.is_known() && !price.is_free() && !self.has_pass();
        let default = (uncapped.is_some() && is_charged).then_some(self.app.settings.budgets.tool_reserve_nano_usd);
        Ok(configured.or(default).max(uncapped).unwrap_or(0))
    }

    /// Calculates the request's highest possible usage. Hard quotas and budgets reserve this amount so that the request
    /// cannot exceed them.
    fn worst_case(
        &self,
        estimate: &CostEstimate,
        reasoning: u64,
        options: TokenOptions,
        reserve_nano_usd: u64,
    ) -> WorstCase {
        let pool = &estimate.resolved.pool;
        let profile = pool.profile(&estimate.model);
        let [for_minutes, for_hours] = profile.cache_write_percent();
        let options = options.with_long_cache(pool.has_long_cache());
        let model_max = if self.is_voice() { VOICE_OUTPUT_MAX } else { profile.output_to_reserve(UNKNOWN_OUTPUT_MAX) };
        let context_left = pool.context_max.map_or(u64::MAX, |maximum| maximum.saturating_sub(self.context_tokens()));
        WorstCase {
            reserves_tokens: self.has_hard_token_quota,
            reserves_budget: self.has_hard_budget,
            output_max: match self.is_embedding() {
                true => 0,
                false => estimate.cap.unwrap_or(model_max.min(context_left).max(estimate.output_max)),
            },
            reasoning,
            choices: self.outline.params.choices,
            contended_output: match estimate.cap {
                Some(_) => CONTENDED_OUTPUT_TOKENS,
                None => {
                    let usual = pool.typical_output.tokens().saturating_mul(TYPICAL_OUTPUT_FACTOR);
                    // Stay above `INITIAL_OUTPUT_TOKENS`: the pool does not learn its typical output from responses
                    // with such small caps.
                    usual.clamp(2 * typical_output::INITIAL_OUTPUT_TOKENS, CONTENDED_OUTPUT_TOKENS)
                }
            },
            prompt_percent: if options.has_long_cache { for_hours } else { for_minutes },
            options: options
                .with_regional_pricing(estimate.price.region_percent.is_some() && is_regional(&estimate.resolved)),
            has_session_budget: self.session.is_some(),
            reserve_nano_usd,
        }
    }

    /// Sets the output cap that is sent upstream, so that the response cannot exceed the request's reservation.
    ///
    /// A voice request or a request in a session is capped at its worst-case output. Any other request without a cap is
    /// limited to a share of each quota that concurrent requests are using.
    fn cap_to_reservation(&self, estimate: &mut CostEstimate) {
        if self.is_embedding() {
            return;
        }
        if self.session.is_some() || self.is_voice() {
            // The provider's output cap must be exactly what the session reserves.
            estimate.cap = estimate.worst_case.map(|worst| worst.output_max);
        } else if estimate.cap.is_none() {
            estimate.cap_to_quota_share(contended_quotas(self.app, &estimate.tenants.clone()));
        }
    }
}

fn session_limits(session: Option<&Session>) -> &[TenantLimits] {
    session.map_or(&[], |session| &session.tenants[..])
}

/// Returns the type and unreserved amount of each hard token quota or budget in `tenants` on which other requests
/// currently have reservations.
fn contended_quotas(app: &App, tenants: &[TenantLimits]) -> impl Iterator<Item = (QuotaKind, u64)> {
    tenants.iter().flat_map(|limits| {
        let hard = limits.quotas.iter().filter(|(kind, limit)| !limit.soft && kind.unit() != QuotaUnit::Requests);
        let headrooms = hard.filter_map(|(kind, _)| Some((kind, app.admission.quota_headroom(limits, kind)?)));
        headrooms.filter(|(_, headroom)| headroom.held > 0).map(|(kind, headroom)| (kind, headroom.free()))
    })
}

fn has_budget(session: &Session) -> bool {
    session.tenants.iter().any(|limits| limits.quotas.get(QuotaWindow::Total.budget()).is_some())
}

/// Returns the extra amount that a request in a budgeted session must reserve for a tool or file whose cost cannot be
/// estimated, in nano-USD. `unbounded` names that tool or file, and the result is `None` if there is none.
///
/// # Errors
/// Returns [`Error::Invalid`] if the model has no price, or if the request has an unbounded cost and no reserve is
/// configured.
fn session_reserve(
    session: &Session,
    model: &str,
    price: &Price,
    unbounded: Option<&str>,
) -> Result<Option<u64>, Error> {
    if !price.is_known() {
        let model = truncate_input(model);
        let word = store::format::shell_quote(&model);
        return Err(Error::invalid(
            "model",
            format!(
                "Model \"{model}\" has no price, so it cannot be used in a session that has a budget. Ask an \
                 administrator to set a price, e.g. with `gateway model price set {word} --input-price 3 \
                 --output-price 15`. If the model is free, the administrator can use `--free` instead of the price \
                 options."
            ),
        ));
    }
    match (unbounded, session.terms.reserve_nano_usd) {
        (None, _) => Ok(None),
        (Some(_), Some(reserve)) => Ok(Some(reserve)),
        (Some(part), None) => Err(Error::invalid(
            "tools",
            format!(
                "The cost of `{part}` cannot be estimated in advance, and this session has a budget. Remove `{part}` \
                 from the request, or ask an administrator to set how much of the budget such a request reserves, \
                 e.g. with `gateway key update KEY --session-reserve-usd 0.5`."
            ),
        )),
    }
}
