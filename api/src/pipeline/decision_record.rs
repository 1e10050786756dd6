//! Builds the record of an admission decision. The record is started before admission, and is written when the call
//! completes, the request is rejected, or the client disconnects.

use super::reserve::spend_to_reserve;
use super::{ParsedRequest, RoutedRequest};
use dialects::chat::{BillingTier, Usage};
use engine::admission::{Admission, AdmissionPath, AdmissionPermit, Rejection};
use engine::app::App;
use engine::request::context::RequestContext;
use engine::request::decisions::caller_ids;
use engine::routing::typical_output;
use gateway_config::prices::Price;
use ledger::model::QuotaWindow;
use std::sync::Arc;
use std::time::Duration;
use store::usage::request_log::{
    AttemptEnd, Decision, DecisionDetails, DecisionParams, Head, ReachedLimit, RequestSize, Wait, WaitCause,
};

/// The admission time, in microseconds, above which a decision record reports a request as queued. A shorter time is
/// attributed to the round trip to the Raft leader. The leader's measured decision time is added to this threshold.
const UNQUEUED_US_MAX: u64 = 100_000;

/// Tracks a request that is waiting for admission, in order to build its decision record. If it is dropped before
/// `finish`, it records that the client disconnected.
pub(super) struct PendingAdmission<'a> {
    app: &'a App,
    started_us: u64,
    /// The record being built, or `None` if decisions are not recorded.
    decision: Option<Box<Decision>>,
}

impl<'a> PendingAdmission<'a> {
    pub(super) fn start(app: &'a App, request: &ParsedRequest, context: &RequestContext, started_us: u64) -> Self {
        let decision = app.activity.decisions.is_recording(started_us).then(|| {
            let estimate = &request.estimate;
            let caller = &request.caller;
            let terms = DecisionParams {
                model: Some(estimate.model.clone()),
                pool: Some(match request.uses_batch_service() {
                    true => Admission::batch_service_pool(&estimate.resolved.pool.label),
                    false => estimate.resolved.pool.label.clone(),
                }),
                target: None,
                priority: request.priority.0,
                chose_priority: request.priority
                    != app.scheduled_priorities.for_caller(caller).unwrap_or(caller.priority),
                wait_ms_max: micros(request.max_wait) / 1_000,
                price: token_prices(&estimate.price),
            };
            Box::new(Decision {
                head: Head { caller: caller_ids(caller), params: terms, limit: None, rejection: None },
                request: context.arrival.id.0,
                attempt: request.attempts.calls,
                // Filled in at the end of admission, which reads the clock anyway.
                at_us: 0,
                details: DecisionDetails {
                    size: Some(request_size(app, request)),
                    wait: Wait::default(),
                    end: AttemptEnd::ClientDisconnected,
                },
            })
        });
        Self { app, started_us, decision }
    }

    /// Ends the admission without a record, because the request is routed again before it is decided.
    pub(super) fn discard(mut self) {
        self.decision = None;
    }

    /// Completes and returns the decision record with the admission's `outcome`, which was decided at wall-clock time
    /// `wall_us`. The outcome of the upstream call is added later. Returns `None` if decisions are not recorded.
    pub(super) fn finish(
        mut self,
        routed: &RoutedRequest,
        outcome: &Result<Box<AdmissionPermit>, Rejection>,
        wall_us: u64,
    ) -> Option<Box<Decision>> {
        let mut decision = self.decision.take()?;
        let admission = &self.app.admission;
        if let (Ok(admitted), Some(size)) = (outcome, &mut decision.details.size) {
            size.reserved = admitted.spend.into();
        }
        if outcome.as_ref().is_ok_and(|admitted| admitted.path == AdmissionPath::Local) {
            decision.at_us = wall_us;
            return Some(decision);
        }
        let us = base::clock::boot_us().saturating_sub(self.started_us);
        let pools = || limited_pools(admission, routed);
        let round_us_max = UNQUEUED_US_MAX + micros(admission.leader_decision_time());
        let mut cause = WaitCause::Leader;
        let mut position = 0;
        match outcome {
            Ok(admitted) if admitted.path == AdmissionPath::Queued => {
                (cause, position) = (WaitCause::Capacity, admitted.queue_position.unwrap_or(0));
                decision.head.limit = admission.binding_pool_limit(&pools(), None).map(Box::new);
            }
            // Time spent waiting for a quota is not part of the last admission's wait time.
            Ok(admitted) if us > micros(admitted.wait) + round_us_max => cause = WaitCause::Capacity,
            Ok(_) => {}
            Err(rejection) => {
                if us > round_us_max || matches!(rejection, Rejection::QueueTimeout { .. }) {
                    cause = WaitCause::Capacity;
                }
                if let Some((limit, details)) =
                    admission.limit_for_rejection(rejection, &pools(), &routed.request.estimate.tenants)
                {
                    (decision.head.limit, decision.details.end) =
                        (Some(Box::new(limit)), AttemptEnd::Rejected(details));
                }
            }
        }
        (decision.at_us, decision.details.wait) = (wall_us.saturating_sub(us), Wait { cause, us, position });
        Some(decision)
    }
}

impl Drop for PendingAdmission<'_> {
    fn drop(&mut self) {
        let Some(mut decision) = self.decision.take() else { return };
        let us = base::clock::boot_us().saturating_sub(self.started_us);
        decision.at_us = base::clock::wall_us().saturating_sub(us);
        decision.details.wait = Wait { cause: WaitCause::Capacity, us, position: 0 };
        decision.head.limit =
            self.app.admission.binding_pool_limit(decision.head.params.pool.as_slice(), None).map(Box::new);
        self.app.activity.decisions.record_disconnect(*decision);
    }
}

/// Returns the limit that rejected or delayed an admission with `outcome`, for the request log. `decision` is `None` if
/// decisions are not recorded.
pub(super) fn reached_limit(
    app: &App,
    routed: &RoutedRequest,
    outcome: &Result<Box<AdmissionPermit>, Rejection>,
    decision: Option<&Decision>,
) -> Option<Box<ReachedLimit>> {
    if let Some(decision) = decision {
        return decision.head.limit.clone();
    }
    let rejection = outcome.as_ref().err()?;
    let pools = limited_pools(&app.admission, routed);
    Some(Box::new(app.admission.limit_for_rejection(rejection, &pools, &routed.request.estimate.tenants)?.0))
}

/// Returns the names under which the limits of the request's model and target are tracked.
fn limited_pools(admission: &Admission, routed: &RoutedRequest) -> Vec<Arc<str>> {
    [routed.request.estimate.resolved.pool.label.clone()].into_iter().chain(routed.chosen.own_pool(admission)).collect()
}

fn request_size(app: &App, request: &ParsedRequest) -> RequestSize {
    let estimate = &request.estimate;
    let minimum = estimate.cap_with_reasoning(typical_output::INITIAL_OUTPUT_TOKENS);
    RequestSize {
        prompt_tokens: estimate.prompt_tokens,
        reserved: spend_to_reserve(app, request).into(),
        expected_nano_usd: estimate.expected_spend().cost_nano_usd,
        min_tokens: estimate.quota_needed(QuotaWindow::Day.tokens(), minimum),
        min_nano_usd: estimate.quota_needed(QuotaWindow::Day.budget(), minimum),
    }
}

/// Returns the `[input, output]` prices for a decision record, in nano-USD per 1,000 tokens, or `None` if the price is
/// unknown.
pub(super) fn token_prices(price: &Price) -> Option<[u64; 2]> {
    price.is_known().then_some([price.input_nano_usd_per_1k, price.output_nano_usd_per_1k])
}

/// Returns the `[input, output]` prices at the provider's batch rate, in nano-USD per 1,000 tokens, or `None` if the
/// price is unknown. They go into the decision record of a request that a provider's batch API served.
pub(super) fn batch_service_price(price: &Price) -> Option<[u64; 2]> {
    let batch_usage =
        |(prompt, completion)| Usage { prompt, completion, billed_as: BillingTier::Batch, ..Usage::default() };
    price.is_known().then(|| {
        [(1_000, 0), (0, 1_000)].map(|tokens| price.spend_for_usage(&batch_usage(tokens), [100; 2]).cost_nano_usd)
    })
}

fn micros(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}
