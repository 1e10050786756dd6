//! What a request needs of a pool: how many tokens it may read and write, what that costs, and the cap that its upstream gets.

mod kinds;
mod surcharges;

use crate::prompt_tokens;
use crate::settlement::Learns;
use crate::target_prices::TargetPrices;
use crate::tool_costs::ToolCosts;
use bytes::Bytes;
use dialects::Wire;
use dialects::asked::RequestOutline;
use dialects::chat::Usage;
use dialects::kinds::{Attached, Measure, Sent};
use dialects::provider_tools::ToolCap;
use engine::admission::{LimitOwner, Refusal, Session};
use engine::app::App;
use engine::error::{Error, short};
use engine::off_reactor::{pass_off_reactor, words_off_reactor};
use engine::routing::{ResolvedModel, full_price, typical_output};
use kinds::OfKind;
use ledger::model::{Dimension, QuotaKind, QuotaUnit, QuotaWindow, Spend, TenantLimits, Tenants};
use std::sync::Arc;
use store::identity::Caller;
use store::prices::{Price, Terms};
use surcharges::{Surcharges, TokenOptions};

/// What a model may write whose own maximum nobody knows.
const UNKNOWN_OUTPUT_MAX: u64 = 32_768;

/// The highest cap that an answer by voice takes as a number, which is over three minutes of it. Source: `realtime_response_create_params.py` of
/// OpenAI's SDK.
pub(crate) const SPOKEN_OUTPUT_MAX: u64 = 4_096;

/// What an answer may have while others hold a part of its quota; where its client named no cap, so many times what is usual.
const OUTPUT_WHILE_HELD: u64 = 8_192;
const TIMES_USUAL: u64 = 8;

/// Without a cap a request holds one part in so many of what is left of its quotas, where that is more.
const HELD_PART: u64 = 8;

/// What a request needs of one pool.
pub(crate) struct CostEstimate {
    pub(crate) found: ResolvedModel,
    /// The model that its tokens are counted and paid for.
    pub(crate) model: Arc<str>,
    /// The limits of its caller that bind it, with those for this model.
    pub(crate) tenants: Tenants,
    pub(crate) prompt_tokens: u64,
    /// The most that each choice may write, or is expected to where nobody chose a cap.
    pub(crate) output_max: u64,
    /// The cap that the upstream gets, of each choice.
    pub(crate) cap: Option<u64>,
    /// What its tokens cost.
    pub(crate) price: Price,
    /// What they cost at each target, where that differs; `price` is then the dearest.
    pub(crate) target_prices: TargetPrices,
    /// What they cost where no supplier serves it, while one is to.
    own_price: Option<Box<Price>>,
    /// What it takes of limits: of rates as expected, and at worst of what refuses: quotas and budgets.
    pub(crate) spend: Spend,
    worst: Option<WorstCase>,
    /// What made its answer shorter: a limit of its session, or the model's context.
    pub(crate) capped_by: Option<&'static str>,
    /// What its row of the table of kinds says of it.
    pub(crate) of_kind: Option<Box<OfKind>>,
    /// Its provider-run tools, if they affect its cost.
    pub(crate) tools: Option<Arc<ToolCosts>>,
    /// The limit on their calls that the provider gets.
    pub(crate) tool_cap: Option<ToolCap>,
    /// Whether a budget counts it, so that items without a price cost the conservative rates.
    pub(crate) is_budgeted: bool,
    /// Whether no answer's length is open in what it spends.
    is_fixed: bool,
}

/// The worst case of a request, where a quota or a budget refuses what is beyond it.
#[derive(Clone, Copy, Debug)]
struct WorstCase {
    /// Whether a quota of tokens is to hold it.
    tokens: bool,
    /// Whether a budget is to hold it.
    money: bool,
    /// What each choice may write.
    output_max: u64,
    /// Of that, what the client has set for thoughts. Claude takes no cap that is not above it.
    thoughts: u64,
    choices: u64,
    /// What is enough beside the thoughts while others hold a part of the quota.
    while_held: u64,
    /// What a token of the prompt may cost, which may go into a cache.
    prompt_percent: u64,
    /// The options that raise the price of its tokens.
    options: TokenOptions,
    /// Whether its session has a budget, which nothing may pass: then whatever the answer may say is covered.
    is_hard: bool,
    /// The reservation for tools without a cap and for referenced files, in nano-USD.
    reserve_nano_usd: u64,
}

impl CostEstimate {
    /// What its tokens cost if it uses as many as are expected.
    pub(crate) fn expected(&self) -> Spend {
        if self.is_fixed {
            return Spend { extra_tokens: 0, ..self.spend };
        }
        self.price.spend(self.prompt_tokens, self.spend.tokens.saturating_sub(self.prompt_tokens))
    }

    /// What is left of a quota and a budget beside it, if it uses as much as is expected.
    pub(crate) fn left(&self, quota: Option<u64>, budget: Option<u64>) -> (Option<u64>, Option<u64>) {
        let on_top = self.spend.cost_nano_usd.saturating_sub(self.expected().cost_nano_usd);
        let add = |left: Option<u64>, more: u64| left.map(|left| left.saturating_add(more));
        (add(quota, self.spend.extra_tokens), add(budget, on_top))
    }

    /// Which pool learns from its end what is usual, if it asks for so many choices.
    pub(crate) fn learns(&self, choices: u64) -> Option<Learns> {
        if self.is_fixed || self.of_kind.as_ref().is_some_and(|of| !of.measure.kind.is_like_chat()) {
            return None;
        }
        let is_small = self.cap.is_some_and(|cap| cap <= typical_output::FIRST);
        Some(Learns { pool: self.found.pool.clone(), choices: (!is_small).then_some(choices) })
    }

    /// Counts at a supplier's price, or without one at the model's own again.
    pub(crate) fn price_at(&mut self, supplier: Option<Price>) {
        let price = match supplier {
            Some(price) => {
                self.own_price.get_or_insert_with(|| Box::new(self.price.clone()));
                price
            }
            None => match self.own_price.take() {
                Some(own) => *own,
                None => return,
            },
        };
        self.price = price;
        self.spend.cost_nano_usd = self.expected().cost_nano_usd;
        if let Some(worst) = self.worst {
            self.hold(worst);
        }
    }

    /// Takes what quotas and budgets have to hold.
    fn hold(&mut self, worst: WorstCase) {
        let WorstCase { tokens, money, output_max, choices, .. } = worst;
        if money {
            self.spend.cost_nano_usd = self.cost_at_worst(&worst);
        }
        if tokens {
            self.spend.extra_tokens = output_max.saturating_sub(self.output_max).saturating_mul(choices);
        }
        self.worst = Some(worst);
    }

    fn cost_at_worst(&self, worst: &WorstCase) -> u64 {
        let of_tools = self.tools.as_ref().zip(self.tool_cap).map_or(0, |(tools, cap)| tools.capped_nano_usd(cap));
        self.cost_without_capped_tools(worst).saturating_add(of_tools)
    }

    fn cost_without_capped_tools(&self, worst: &WorstCase) -> u64 {
        let is_conservative = self.is_budgeted && self.price.is_known() && self.own_price.is_none();
        let terms = Terms { cache_write_percent: [worst.prompt_percent; 2], kind: None, is_conservative };
        let completion = worst.output_max.saturating_mul(worst.choices);
        let usage = worst.options.worst_usage(self.prompt_tokens, completion, &self.price, terms);
        let cost = match worst.is_hard {
            true => self.price.worst(&usage, terms),
            false => self.price.bill(&Usage { cache_written: self.prompt_tokens, ..usage }, terms).nano_usd,
        };
        cost.saturating_add(worst.reserve_nano_usd)
    }

    /// Lowers the cap on tool calls so that they take at most half of what `free` leaves beside a response of `output` tokens. One call
    /// always remains. Returns whether the cap changed.
    pub(crate) fn fit_tool_calls(&mut self, kind: QuotaKind, free: u64, output: u64) -> bool {
        let (Some(tools), Some(cap), Some(worst)) = (&self.tools, self.tool_cap, self.worst) else { return false };
        let least = self.cost_without_capped_tools(&WorstCase { output_max: output.min(worst.output_max), ..worst });
        let allowed = free.saturating_sub(least) / 2;
        let (mut fits, mut most) = (1, cap.most);
        while fits < most {
            let middle = most - (most - fits) / 2;
            if tools.capped_nano_usd(ToolCap { most: middle, ..cap }) <= allowed {
                fits = middle
            } else {
                most = middle - 1
            }
        }
        let is_lower = kind.is_money() && fits < cap.most;
        if is_lower {
            self.tool_cap = Some(ToolCap { most: fits, ..cap });
            self.hold(worst);
        }
        is_lower
    }

    /// What the request takes of a session's quota at worst, if each choice writes at most so much.
    pub(crate) fn needs(&self, kind: QuotaKind, output_max: u64) -> u64 {
        let Some(worst) = self.worst else { return kind.of(self.spend) };
        let output_max = output_max.min(worst.output_max);
        if kind.is_money() {
            return self.cost_at_worst(&WorstCase { output_max, ..worst });
        }
        self.prompt_tokens.saturating_add(output_max.saturating_mul(worst.choices))
    }

    /// The most that each choice may write so that the request takes no more than this.
    pub(crate) fn output_for(&self, kind: QuotaKind, free: u64) -> u64 {
        let (mut fits, mut most) = (0, self.output_max_at_worst());
        while fits < most {
            let middle = most - (most - fits) / 2;
            if self.needs(kind, middle) <= free { fits = middle } else { most = middle - 1 }
        }
        fits
    }

    /// What each choice may write at worst.
    pub(crate) fn output_max_at_worst(&self) -> u64 {
        self.worst.map_or(self.output_max, |worst| worst.output_max)
    }

    /// The lowest cap with which each choice may write so much beside its thoughts.
    pub(crate) fn beside_thoughts(&self, output: u64) -> u64 {
        self.worst.map_or(output, |worst| output.saturating_add(worst.thoughts))
    }

    /// Has each choice write so much at the most; whether that is less than it was.
    pub(crate) fn cap_at(&mut self, output_max: u64) -> bool {
        let Some(worst) = self.worst.filter(|worst| output_max < worst.output_max) else { return false };
        if output_max < self.output_max {
            self.output_max = output_max;
            self.spend = self.price.spend(self.prompt_tokens, output_max.saturating_mul(worst.choices));
        }
        self.hold(WorstCase { output_max, ..worst });
        self.cap = Some(output_max);
        true
    }

    /// What each choice may write while others hold a part of the same quota: they will hardly use all that they hold.
    pub(crate) fn output_while_held(&self) -> u64 {
        let most = self.output_max_at_worst();
        self.worst.map_or(most, |worst| worst.while_held.saturating_add(worst.thoughts).min(most))
    }

    /// Nobody has said how much it may write, and others run: it holds what answers usually have, or a part of what is left where that is more.
    /// Else a few such requests would hold a whole budget, of which they use little.
    fn hold_part_of(&mut self, quotas: impl Iterator<Item = (QuotaKind, u64)>) {
        let least = self.output_while_held();
        let parts = quotas.map(|(kind, free)| self.output_for(kind, free / HELD_PART));
        if let Some(part) = parts.min() {
            self.cap_at(part.max(least));
        }
    }
}

/// Works out how much a request may cost a pool at worst; of a prompt that is too long for it, the pool for larger ones.
pub(crate) async fn estimate_cost(
    app: &App,
    (caller, session): (&Caller, Option<&Session>),
    asked: &Arc<RequestOutline>,
    (body, attached): (&Bytes, Attached),
    mut found: ResolvedModel,
    model: Arc<str>,
) -> Result<CostEstimate, Error> {
    let (head, is_embedding) = (&asked.head, asked.wire.is_embedding());
    let tokenizer = found.pool.tokenizer;
    let measure = match asked.kind {
        Some(kind) => Some(Box::new(
            Box::pin(words_off_reactor(body, move |body| Measure::of(kind, body, tokenizer, attached))).await?,
        )),
        None => None,
    };
    if let Some(measure) = measure.as_deref().filter(|measure| measure.kind.cap.is_none()) {
        return kinds::estimate(app, (caller, session), measure.clone(), (found, model));
    }
    // Which model it will be is known only when the prompt is counted.
    let tenants = || {
        caller
            .tenants
            .iter()
            .chain(caller.tenants_of_models())
            .chain(session.iter().flat_map(|session| &session.tenants))
    };
    let of_money = refuses(tenants(), QuotaKind::is_money);
    let of_tokens = refuses(tenants(), |kind| kind.unit() == QuotaUnit::Tokens);
    let of_session = session.filter(|session| has_budget(session));
    let prompt_tokens = match &measure {
        Some(measure) => measure.text_tokens(),
        None => prompt_tokens::count(asked, body, tokenizer).await?,
    };
    // Each of several prompts has the context to itself, and a provider shortens a conversation by voice as it needs.
    let is_spoken = asked.kind.is_some_and(|kind| kind.sent == Sent::Socket);
    let in_context = if is_spoken { 0 } else { prompt_tokens / asked.prompt_count };
    let outline = asked.clone();
    let has_surcharges = tenants().any(has_money_quota) || Surcharges::affect_charge(asked, body);
    let read = move |body: &[u8]| {
        (outline.thoughts(body), if has_surcharges { Surcharges::read(&outline, body) } else { Surcharges::default() })
    };
    let (thoughts, Surcharges { options, tools, file }) =
        if has_surcharges || of_tokens { pass_off_reactor(body, read).await? } else { (0, Surcharges::default()) };
    // The first release knows no reservation that quotas count otherwise than rates.
    let holds_more = of_tokens && app.admission.has_release(2);
    let is_ours = caller.request_tokens_max.is_some() || of_tokens && !holds_more;
    let mut capped_by = None;
    let output_max = loop {
        // What becomes a cap does not shrink with what is usual.
        let typical_output = if is_ours { typical_output::FIRST } else { found.pool.typical_output.tokens() };
        match found.pool.output_max(in_context, if is_embedding { Some(0) } else { head.output_max }, typical_output) {
            Ok(output_max) if head.output_max.is_none() => break output_max.saturating_add(head.thinking),
            Ok(output_max) => break output_max,
            Err(error) => match app.pools.larger(&found).filter(|_| caller.pass.is_none()) {
                Some(larger) => found = larger,
                // Agents ask for the longest answer that any model gives.
                None => {
                    capped_by = Some("context");
                    break found.pool.output_left(in_context).ok_or(error)?;
                }
            },
        }
    };
    let output_max = match is_embedding {
        true => 0,
        false => within_allowance(caller, prompt_tokens, output_max, head.choices)?,
    };
    let is_chosen = head.output_max.or(found.pool.default_output).is_some();
    let is_capped = is_chosen || is_ours;
    let (price, target_prices) = match asked.kind {
        Some(kind) => kinds::prices_of(app, (caller, session), kind, (&model, &found))?,
        None => prices(app, caller, &model, &found),
    };
    let of_kind = measure.map(|measure| Box::new(OfKind { measure: *measure, price: price.clone() }));
    let price = if is_spoken { price.at_dearest_medium() } else { price };
    let cap = is_capped.then_some(output_max);
    // Agents name caps that they hardly ever use: rates reserve what is usual, and quotas what may be.
    let is_large = output_max > typical_output::FIRST && !is_ours && !is_embedding;
    let output_max = if is_large && (holds_more || !of_tokens) {
        output_max.min(found.pool.typical_output.tokens().max(typical_output::FIRST))
    } else {
        output_max
    };
    let spend = price.spend(prompt_tokens, output_max.saturating_mul(head.choices));
    let tools = (!tools.is_empty() && caller.pass.is_none()).then(|| {
        Arc::new(ToolCosts::new(app, (tools, asked.wire == Wire::Responses), (&found.pool, &price), prompt_tokens))
    });
    let uncapped = tools.as_ref().and_then(|tools| tools.uncapped_nano_usd()).or(file.map(|_| 0));
    let configured = match of_session {
        Some(session) => {
            let unbounded = tools.as_ref().and_then(|tools| tools.needs_session_reserve());
            let unbounded = unbounded.or(file.filter(|file| *file != "cachedContent"));
            session_reserve(session, &model, target_prices.unknown().unwrap_or(&price), unbounded)?
        }
        None => None,
    };
    let is_charged = price.is_known() && !price.is_free() && caller.pass.is_none();
    let configured = configured.or((uncapped.is_some() && is_charged).then_some(app.budgets.tool_reserve_nano_usd));
    let reserve_nano_usd = configured.max(uncapped).unwrap_or(0);
    let tenants = caller.tenants_for(&[&model, &found.model, &found.pool.label]);
    let binding = || tenants.iter().chain(session.iter().flat_map(|session| &session.tenants));
    let is_hard_budget = refuses(binding(), QuotaKind::is_money);
    let mut fit = CostEstimate {
        is_budgeted: caller.pass.is_none() && binding().any(has_money_quota),
        tool_cap: tools
            .as_ref()
            .filter(|_| is_hard_budget)
            .and_then(|tools| tools.initial_cap(app.budgets.max_tool_calls)),
        tools,
        tenants,
        found,
        model,
        prompt_tokens,
        output_max,
        cap,
        price,
        target_prices,
        own_price: None,
        spend,
        worst: None,
        capped_by,
        of_kind,
        is_fixed: false,
    };
    if holds_more || of_money {
        let profile = fit.found.pool.profile(&fit.model);
        let [for_minutes, for_hours] = profile.cache_write_percent();
        let known = if is_spoken { SPOKEN_OUTPUT_MAX } else { profile.limits().1.unwrap_or(UNKNOWN_OUTPUT_MAX) };
        let left = fit.found.pool.context_max.map_or(u64::MAX, |most| most.saturating_sub(in_context));
        fit.hold(WorstCase {
            tokens: holds_more,
            money: of_money,
            output_max: match is_embedding {
                true => 0,
                false => cap.unwrap_or(known.min(left).max(output_max)),
            },
            thoughts,
            choices: head.choices,
            while_held: match cap {
                Some(_) => OUTPUT_WHILE_HELD,
                None => {
                    let usual = fit.found.pool.typical_output.tokens().saturating_mul(TIMES_USUAL);
                    // More than what teaches nothing of answers without a cap.
                    usual.clamp(2 * typical_output::FIRST, OUTPUT_WHILE_HELD)
                }
            },
            prompt_percent: if options.has_long_cache { for_hours } else { for_minutes },
            options: options.or_in_region(fit.price.region_percent.is_some() && is_regional(&fit.found)),
            is_hard: session.is_some(),
            reserve_nano_usd,
        });
        // What its provider may write is what its session holds: no more, no less.
        if (session.is_some() || is_spoken) && !is_embedding {
            fit.cap = fit.worst.map(|worst| worst.output_max);
        } else if cap.is_none() && !is_embedding {
            fit.hold_part_of(free_beside_others(app, &fit.tenants.clone()));
        }
    }
    Ok(fit)
}

/// The price that a request is admitted by, and those that its calls are charged by where they differ.
fn prices(app: &App, caller: &Caller, model: &str, found: &ResolvedModel) -> (Price, TargetPrices) {
    if let Some(pass) = &caller.pass {
        return (full_price(pass.price), TargetPrices::default());
    }
    TargetPrices::for_request(&*app.prices, model, found)
}

fn is_regional(found: &ResolvedModel) -> bool {
    found.pool.targets.iter().any(|target| target.is_regional(&found.model))
}

fn has_money_quota(tenant: &TenantLimits) -> bool {
    tenant.quotas.iter().any(|(kind, _)| kind.is_money())
}

/// What is free of each quota of tokens or money that refuses this caller what is beyond it, and that others hold a part of.
fn free_beside_others(app: &App, tenants: &[TenantLimits]) -> impl Iterator<Item = (QuotaKind, u64)> {
    tenants.iter().flat_map(|limits| {
        let hard = limits.quotas.iter().filter(|(kind, limit)| !limit.soft && kind.unit() != QuotaUnit::Requests);
        let rooms = hard.filter_map(|(kind, _)| Some((kind, app.admission.quota_room(limits, kind)?)));
        rooms.filter(|(_, room)| room.held > 0).map(|(kind, room)| (kind, room.free()))
    })
}

fn has_budget(session: &Session) -> bool {
    session.tenants.iter().any(|limits| limits.quotas.get(QuotaWindow::Total.money()).is_some())
}

/// What a request of a session with a budget has to reserve beside its tokens, in nano-USD.
///
/// # Errors
/// [`Error::Invalid`] for a model without a price, and for what nobody reserved anything for.
fn session_reserve(
    session: &Session,
    model: &str,
    price: &Price,
    unbounded: Option<&str>,
) -> Result<Option<u64>, Error> {
    if !price.is_known() {
        let model = short(model);
        let word = store::written::word(&model);
        return Err(Error::invalid(
            "model",
            format!(
                "the model `{model}` has no price, so that a session with a budget cannot use it: set one with \
                 `gateway price set {word} --input-usd-per-million 3 --output-usd-per-million 15`, or with \
                 `--free` if it costs nothing"
            ),
        ));
    }
    match (unbounded, session.terms.reserve_nano_usd) {
        (None, _) => Ok(None),
        (Some(_), Some(reserve)) => Ok(Some(reserve)),
        (Some(part), None) => Err(Error::invalid(
            "tools",
            format!(
                "`{part}` is billed by what the provider does with it, and this session has a budget: leave it out, or \
                 have the key set something aside for it with `gateway key update KEY --session-reserve-usd 0.5`"
            ),
        )),
    }
}

/// Whether a quota of these kinds refuses the caller what is beyond it. Rates even out.
fn refuses<'a>(tenants: impl Iterator<Item = &'a TenantLimits>, which: impl Fn(QuotaKind) -> bool) -> bool {
    let mut quotas = tenants.flat_map(|tenant| tenant.quotas.iter());
    quotas.any(|(kind, limit)| !limit.soft && which(kind))
}

/// The output that a caller within a strict allowance may have.
fn within_allowance(caller: &Caller, prompt: u64, output_max: u64, choices: u64) -> Result<u64, Error> {
    let Some(most) = caller.request_tokens_max else { return Ok(output_max) };
    match most.saturating_sub(prompt) / choices.max(1) {
        0 => Err(Refusal::NeverFits { dimension: Dimension::Tokens, most, of: LimitOwner::UncheckedKeys }.into()),
        left => Ok(output_max.min(left)),
    }
}
