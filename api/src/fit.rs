//! What a request needs of a pool: how many tokens it may read and write, what that costs, and the cap that its upstream gets.

mod kinds;

use crate::prompt_tokens;
use crate::settlement::Learns;
use crate::target_prices::TargetPrices;
use crate::unbounded_parts::unbounded_part;
use bytes::Bytes;
use dialects::asked::RequestOutline;
use dialects::chat::{BilledAs, Usage};
use dialects::kinds::{Attached, Measure, Sent};
use engine::admission::{LimitOwner, Refusal, Session};
use engine::app::App;
use engine::error::{Error, short};
use engine::off_reactor::{pass_off_reactor, words_off_reactor};
use engine::routing::{ResolvedModel, full_price, typical_output};
use kinds::OfKind;
use ledger::model::{Dimension, QuotaKind, QuotaUnit, QuotaWindow, Spend, TenantLimits, Tenants};
use memchr::memmem;
use std::sync::Arc;
use store::identity::Caller;
use store::prices::{Price, price_of};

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
    /// Whether it asks for the dearest class of service.
    is_ultrafast: bool,
    /// Whether its session has a budget, which nothing may pass: then whatever the answer may say is covered.
    is_hard: bool,
    /// What is reserved for the vendor's own tools and for files by id, in nano-USD.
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
        let usage = Usage {
            prompt: self.prompt_tokens,
            cache_written: self.prompt_tokens,
            completion: worst.output_max.saturating_mul(worst.choices),
            billed_as: if worst.is_ultrafast { BilledAs::Ultrafast } else { BilledAs::Standard },
            ..Usage::default()
        };
        if !worst.is_hard {
            return self.price.charge(usage, [worst.prompt_percent; 2]).cost_nano_usd;
        }
        let cost = self.price.worst(usage.prompt, usage.completion, worst.prompt_percent, worst.is_ultrafast);
        cost.saturating_add(worst.reserve_nano_usd)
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
        return kinds::estimate(app, (caller, session), *measure, (found, model));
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
    let is_bound = of_session.is_some();
    let prompt_tokens = match &measure {
        Some(measure) => measure.text_tokens(),
        None => prompt_tokens::count(asked, body, tokenizer).await?,
    };
    // Each of several prompts has the context to itself, and a provider shortens a conversation by voice as it needs.
    let is_spoken = asked.kind.is_some_and(|kind| kind.sent == Sent::Socket);
    let in_context = if is_spoken { 0 } else { prompt_tokens / asked.prompt_count };
    let outline = asked.clone();
    let read = move |body: &[u8]| {
        // Whether it is to be kept in a cache for an hour, which is dearer.
        let has = |word: &str| of_money && memmem::find(body, word.as_bytes()).is_some();
        let (is_long, is_ultrafast) = (has("\"1h\"") || has("\"12h\""), has("\"ultrafast\""));
        let thoughts = if of_money || of_tokens { outline.thoughts(body) } else { 0 };
        let unbounded = if is_bound { unbounded_part(&outline, body) } else { None };
        (is_long, is_ultrafast, thoughts, unbounded)
    };
    let (is_long, is_ultrafast, thoughts, unbounded) =
        if of_money || of_tokens || is_bound { pass_off_reactor(body, read).await? } else { (false, false, 0, None) };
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
    let reserve_nano_usd = match of_session {
        Some(session) => session_reserve(session, &model, target_prices.unknown().unwrap_or(&price), unbounded)?,
        None => 0,
    };
    let mut fit = CostEstimate {
        tenants: caller.tenants_for(&[&model, &found.model, &found.pool.label]),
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
            prompt_percent: if is_long { for_hours } else { for_minutes },
            is_ultrafast,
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
    let of_targets = TargetPrices::of(&*app.prices, model, found);
    let there = || found.pool.first().model_named(&found.model);
    let of_model = || price_of(&*app.prices, [model, &found.model, &found.pool.label], there);
    (of_targets.dearest().unwrap_or_else(of_model), of_targets)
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
fn session_reserve(session: &Session, model: &str, price: &Price, unbounded: Option<String>) -> Result<u64, Error> {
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
        (None, _) => Ok(0),
        (Some(_), Some(reserve)) => Ok(reserve),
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
