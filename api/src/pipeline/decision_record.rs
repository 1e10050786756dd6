//! Builds the record of an admission decision. The record is started before admission, and is written when the call
//! completes, the request is rejected, or the client disconnects.

use super::{ReadRequest, RoutedRequest};
use crate::counted_spend;
use dialects::chat::{BilledAs, Usage};
use engine::admission::{Admission, Admitted, Path, Refusal};
use engine::app::App;
use engine::decisions::who;
use engine::request_context::RequestContext;
use engine::routing::typical_output;
use gateway_config::prices::Price;
use ledger::model::{QuotaWindow, Spend};
use std::sync::Arc;
use std::time::Duration;
use store::usage::decisions::{Decision, End, Facts, Head, Size, Terms, Wait, Waited};

/// The longest admission that is assumed not to have waited for capacity reserved by other requests. The measured time
/// of a decision by the leader is added.
const ROUND_US_MAX: u64 = 100_000;

/// A pending admission. Dropping it before the decision records that the client disconnected.
pub(super) struct Asking<'a> {
    app: &'a App,
    began_us: u64,
    /// The record being built, or `None` if decisions are not recorded.
    decision: Option<Box<Decision>>,
}

impl<'a> Asking<'a> {
    pub(super) fn begin(app: &'a App, read: &ReadRequest, context: &RequestContext, began_us: u64) -> Self {
        let decision = app.writes_decisions(began_us).then(|| {
            let fit = &read.fit;
            let caller = &read.caller;
            let terms = Terms {
                model: Some(fit.model.clone()),
                pool: Some(match read.is_for_service() {
                    true => Admission::service_pool(&fit.found.pool.label),
                    false => fit.found.pool.label.clone(),
                }),
                target: None,
                priority: read.priority.0,
                chose_priority: read.priority != app.timed_priorities.of(caller).unwrap_or(caller.priority),
                wait_ms_max: micros(read.max_wait) / 1_000,
                price: price(&fit.price),
            };
            Box::new(Decision {
                head: Head { who: who(caller), terms, limit: None, refusal: None },
                request: context.arrival.id.0,
                call: read.attempts.calls,
                // Filled in at the end of admission, which reads the clock anyway.
                at_us: 0,
                facts: Facts { size: Some(size(app, read)), wait: Wait::default(), end: End::Left },
            })
        });
        Self { app, began_us, decision }
    }

    /// Returns the decision that was made at wall-clock time `wall_us`. The outcome of the call is added later.
    pub(super) fn end(
        mut self,
        routed: &RoutedRequest,
        outcome: &Result<Box<Admitted>, Refusal>,
        wall_us: u64,
    ) -> Option<Box<Decision>> {
        let mut decision = self.decision.take()?;
        let admission = &self.app.admission;
        if let (Ok(admitted), Some(size)) = (outcome, &mut decision.facts.size) {
            size.reserved = admitted.spend.into();
        }
        if outcome.as_ref().is_ok_and(|admitted| admitted.path == Path::Local) {
            decision.at_us = wall_us;
            return Some(decision);
        }
        let us = base::clock::boot_us().saturating_sub(self.began_us);
        let pools = || -> Vec<Arc<str>> {
            [routed.read.fit.found.pool.label.clone()].into_iter().chain(routed.chosen.own_pool(admission)).collect()
        };
        let round_us_max = ROUND_US_MAX + micros(admission.decision_time());
        let mut for_what = Waited::Leader;
        let mut position = 0;
        match outcome {
            Ok(admitted) if admitted.path == Path::Queued => {
                (for_what, position) = (Waited::Capacity, admitted.queue_position.unwrap_or(0));
                decision.head.limit = admission.limit_of_pools(&pools(), None).map(Box::new);
            }
            // Time spent waiting for a quota is not part of the last admission's wait time.
            Ok(admitted) if us > micros(admitted.wait) + round_us_max => for_what = Waited::Capacity,
            Ok(_) => {}
            Err(refusal) => {
                if us > round_us_max || matches!(refusal, Refusal::QueueTimeout { .. }) {
                    for_what = Waited::Capacity;
                }
                if let Some((limit, stood)) = admission.limit_behind(refusal, &pools(), &routed.read.fit.tenants) {
                    (decision.head.limit, decision.facts.end) = (Some(Box::new(limit)), End::Refused(stood));
                }
            }
        }
        (decision.at_us, decision.facts.wait) = (wall_us.saturating_sub(us), Wait { for_what, us, position });
        Some(decision)
    }
}

impl Drop for Asking<'_> {
    fn drop(&mut self) {
        let Some(mut decision) = self.decision.take() else { return };
        let us = base::clock::boot_us().saturating_sub(self.began_us);
        decision.at_us = base::clock::wall_us().saturating_sub(us);
        decision.facts.wait = Wait { for_what: Waited::Capacity, us, position: 0 };
        decision.head.limit =
            self.app.admission.limit_of_pools(decision.head.terms.pool.as_slice(), None).map(Box::new);
        self.app.decisions.left(*decision);
    }
}

/// Returns the amount that the request currently needs from the limits.
pub(super) fn spend(app: &App, read: &ReadRequest) -> Spend {
    if app.admission.waits_for_providers() {
        counted_spend::expected(read.fit.spend, read.fit.prompt_tokens, &read.fit.found.pool)
    } else {
        read.fit.spend
    }
}

fn size(app: &App, read: &ReadRequest) -> Size {
    let fit = &read.fit;
    let least = fit.beside_thoughts(typical_output::FIRST);
    Size {
        prompt_tokens: fit.prompt_tokens,
        reserved: spend(app, read).into(),
        expected_nano_usd: fit.expected().cost_nano_usd,
        least_tokens: fit.needs(QuotaWindow::Day.tokens(), least),
        least_nano_usd: fit.needs(QuotaWindow::Day.money(), least),
    }
}

/// Returns the input and output prices for a decision record.
pub(super) fn price(price: &Price) -> Option<[u64; 2]> {
    price.is_known().then_some([price.input_nano_usd_per_1k, price.output_nano_usd_per_1k])
}

/// Returns the input and output prices for the decision record of a line that a provider's batch service served.
pub(super) fn price_at_service(price: &Price) -> Option<[u64; 2]> {
    let of = |(prompt, completion)| Usage { prompt, completion, billed_as: BilledAs::Batch, ..Usage::default() };
    price.is_known().then(|| [(1_000, 0), (0, 1_000)].map(|tokens| price.charge(&of(tokens), [100; 2]).cost_nano_usd))
}

fn micros(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}
