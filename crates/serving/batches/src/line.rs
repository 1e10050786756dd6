//! Runs one batch line (one request of a batch) through the request pipeline until it has a result. After an error that
//! an ordinary client would retry, this module waits and retries the line.

use crate::provider_batch::{self, BatchSubmitter, CheckedPolicy, ServiceResult};
use crate::worker_state::{LineSlot, Outcome, Stage, caller_limits};
use crate::{input, results};
use axum::body::Body;
use bytes::Bytes;
use dialects::chat::{BillingTier, Usage};
use dialects::{Route, SegmentedBytes};
use engine::admission::{Rejection, Session};
use engine::error::{Error, envelope};
use engine::request::batch_line::{BatchLine, RecordedUsage};
use engine::request::context::{Arrival, RequestContext};
use engine::routing::Target;
use engine::routing::destinations::Denial;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::header::RETRY_AFTER;
use http::{Response, StatusCode};
use ledger::model::Dimension;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use store::batches::{Costs, LineResult, Totals};
use store::identity::{Caller, PayerError};
use tokio::time::{Instant, sleep};

/// The maximum number of retries of a batch request after provider errors for which nothing was charged. The delay
/// doubles with each retry. If the last retry also fails, its error becomes the request's result.
const FAILURES_MAX: u32 = 3;

/// The default delay before a retry, if the error specifies none. `RETRY_DELAY_MAX` is the maximum delay.
const RETRY_DELAY: Duration = Duration::from_secs(2);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);

/// The time for which a batch request keeps retrying while this node cannot reach a Raft leader. After that, the node
/// releases its batch requests for other nodes to claim, and claims no new requests for `NO_LEADER_BACKOFF`.
const NO_LEADER_TIMEOUT: Duration = Duration::from_secs(8);
const NO_LEADER_BACKOFF: Duration = Duration::from_secs(3);

/// The next step for a batch request after one attempt to run it: keep the result, retry, or pause the batch.
#[derive(Debug, PartialEq, Eq)]
enum NextAction {
    /// Store the response as the request's result.
    Keep,
    /// Retry after this delay, with no limit on the number of retries.
    Wait(Duration),
    /// The provider failed. Retry with backoff, up to `FAILURES_MAX` times.
    Failed,
    /// No Raft leader could admit the request. Retry shortly, or hand the request back to other nodes if this lasts too
    /// long.
    NoLeader,
    /// Pause the batch, because a user or operator has to intervene first.
    Pause(String),
}

pub(crate) async fn run(slot: Arc<LineSlot>, submitter: Arc<BatchSubmitter>) {
    let tries = AssertUnwindSafe(retry_until_result(&slot, &submitter)).catch_unwind();
    let outcome = tokio::select! {
        biased;
        () = slot.await_release() => Some(Outcome::Released),
        outcome = tries => outcome.ok(),
    };
    let outcome = match outcome {
        Some(outcome) => outcome,
        None => {
            let context = new_request_context(&slot, None);
            to_line_outcome(&slot, &context, envelope::respond(&Error::Internal, context.family, context.arrival.id))
                .await
        }
    };
    slot.end(outcome);
}

async fn retry_until_result(slot: &Arc<LineSlot>, submitter: &Arc<BatchSubmitter>) -> Outcome {
    let work = &slot.work;
    let mut failures = 0;
    let mut leaderless = None;
    let route = input::route_for_endpoint(&work.batch.params.endpoint);
    loop {
        let mut context = new_request_context(slot, route.as_ref());
        let Ok(target) = provider_batch::target_for(slot) else { return Outcome::NoResponse };
        let is_unanswered = Arc::new(AtomicBool::new(false));
        let line = LineAttempt {
            slot: slot.clone(),
            submitter: submitter.clone(),
            session: None,
            target,
            checked: CheckedPolicy::default(),
            is_unanswered: is_unanswered.clone(),
        };
        let outcome = run_attempt(line, route.clone(), &mut context).await;
        if is_unanswered.load(Ordering::Relaxed) {
            return Outcome::NoResponse;
        }
        let next = match &outcome {
            _ if context.attempt.was_charged => NextAction::Keep,
            Ok(response) => action_for_response(response),
            Err(error) => action_for_error(error),
        };
        if next == NextAction::Keep || next == NextAction::Failed && failures == FAILURES_MAX {
            let response =
                outcome.unwrap_or_else(|error| api::batches::finish_response(&work.shared.app, &context, Err(error)));
            return to_line_outcome(slot, &context, response).await;
        }
        if std::mem::take(&mut slot.state().is_marked_sent) {
            work.sent_log.clear_sent(slot.line.number);
        }
        slot.set_stage(Stage::Waiting);
        leaderless = leaderless.or_else(|| Some(Instant::now())).filter(|_| next == NextAction::NoLeader);
        match next {
            NextAction::Pause(reason) => pause(slot, reason).await,
            NextAction::NoLeader if leaderless.is_some_and(|since| since.elapsed() > NO_LEADER_TIMEOUT) => {
                work.state().backoff_until = Some(Instant::now() + NO_LEADER_BACKOFF);
                return Outcome::Released;
            }
            NextAction::NoLeader => sleep(Duration::from_millis(100)).await,
            NextAction::Wait(time) => sleep(time.min(RETRY_DELAY_MAX)).await,
            NextAction::Failed | NextAction::Keep => {
                sleep(Duration::from_secs(1 << failures)).await;
                failures += 1;
            }
        }
    }
}

fn new_request_context(slot: &LineSlot, route: Option<&Route>) -> RequestContext {
    let arrival = Arrival { id: slot.work.shared.app.request_ids.next(), at_us: base::clock::boot_us(), client: None };
    let route = route.cloned().or_else(|| input::route_for_endpoint(&slot.work.batch.params.endpoint));
    let family = route.as_ref().map_or(dialects::Family::Openai, |route| route.wire.family());
    let mut context = RequestContext::new(arrival, family);
    context.log.set_route(route.as_ref());
    context.log.is_batch = true;
    context
}

async fn run_attempt(
    mut line: LineAttempt,
    route: Option<Route>,
    context: &mut RequestContext,
) -> Result<Response<Body>, Error> {
    let slot = line.slot.clone();
    let work = &slot.work;
    let app = &*slot.work.shared.app;
    let route = route.ok_or(Error::Internal)?;
    let mut poll_interval = Duration::from_millis(5);
    let caller = loop {
        let caller = work.caller().await?;
        let tenants = caller_limits(app, &caller, &work.batch.model);
        if work.state().tenants.replace(tenants.clone()).is_none() {
            work.changed.notify_one();
        }
        // A line that is already at a provider must reserve its budget, regardless of how much capacity that leaves.
        if slot.state().provider_batch_id.is_some() || app.admission.has_headroom(&tenants) {
            break caller;
        }
        sleep(poll_interval).await;
        poll_interval = (poll_interval * 2).min(Duration::from_millis(100));
    };
    context.caller = Some(caller.clone());
    work.check_scope(&caller)?;
    line.checked = CheckedPolicy::current(app, &caller);
    if line.target.is_some() && slot.state().provider_batch_id.is_none() {
        // The target must be at least as recent as `line.checked`.
        line.target = provider_batch::target_for(&slot).ok().flatten();
        let allowed = line.target.as_ref().and_then(|target| provider_batch::allow_service(work, &caller, target));
        // The pipeline rejects a line whose model is not allowed.
        if matches!(allowed, Some(Err(Denial::OutsideRegions))) {
            line.target = None;
            provider_batch::fall_back_to_local(work, "the team is restricted to specific regions").await;
        }
    }
    line.session = app.admission.batch_session(&caller, &work.batch).await?;
    if let Some(found) = line.target.as_ref().and_then(|_| app.pools.find(&work.batch.model)) {
        app.admission.open_service_pool(&found.pool.label).await;
    }
    let reserved =
        app.body_limits.memory.reserve(caller.key_id(), usize::try_from(slot.line.bytes).unwrap_or(usize::MAX))?;
    let mut text = work.input.read(slot.line.offset, slot.line.bytes).await?;
    if let Some(reserved) = reserved {
        text = reserved.attach_to(text);
    }
    let body = text.slice_ref(input::request_body(&text).ok_or(Error::Internal)?);
    api::batches::serve_line(app, route, Arc::new(line), (work.headers.clone(), body), context).await
}

fn action_for_response(response: &Response<Body>) -> NextAction {
    let is_final = response.headers().get("x-should-retry").is_some_and(|header| header == "false");
    match response.status() {
        StatusCode::TOO_MANY_REQUESTS => {
            let header = response.headers().get(RETRY_AFTER).and_then(|header| header.to_str().ok()?.parse().ok());
            NextAction::Wait(header.map_or(RETRY_DELAY, |seconds: u64| Duration::from_secs(seconds.max(1))))
        }
        status if status.is_server_error() && !is_final => NextAction::Failed,
        _ => NextAction::Keep,
    }
}

fn action_for_error(error: &Error) -> NextAction {
    match error {
        Error::Rejected(
            Rejection::SessionEnded { .. }
            | Rejection::Tenant { dimension: Dimension::Quota(_), .. }
            | Rejection::NeverFits { dimension: Dimension::Quota(_), .. },
        )
        | Error::Payer(PayerError::EndUserRejected | PayerError::NotMember | PayerError::NoAccess)
        | Error::BatchesUnavailable { .. }
        | Error::UpstreamKey
        | Error::UpstreamOutOfCredit => NextAction::Pause(error.to_string()),
        Error::BadKey => NextAction::Pause("The batch's API key is suspended, revoked or expired.".to_owned()),
        Error::Rejected(Rejection::Unavailable { .. }) => NextAction::NoLeader,
        Error::Rejected(Rejection::QueueTimeout { .. }) => NextAction::Wait(Duration::ZERO),
        Error::UpstreamClosed => NextAction::Failed,
        Error::UpstreamUnreachable
        | Error::UpstreamToken
        | Error::UpstreamProject
        | Error::NoSupplier { .. }
        | Error::RulesUnavailable
        | Error::Payer(PayerError::StoresDown) => NextAction::Wait(RETRY_DELAY),
        other => other.retry_after().map_or(NextAction::Keep, NextAction::Wait),
    }
}

/// Marks the batch as paused for `reason`, and waits until this request should be retried. While the batch is paused,
/// only one of the worker's requests retries periodically. The others wait until that request is admitted.
async fn pause(slot: &LineSlot, reason: String) {
    slot.work.pause(reason);
    let own_probe = slot.state().probe.take();
    let probe = match own_probe {
        Some(probe) => probe,
        None => slot.work.probe.clone().lock_owned().await,
    };
    if slot.work.state().is_paused {
        slot.state().probe = Some(probe);
        sleep(RETRY_DELAY).await;
    }
}

async fn to_line_outcome(slot: &LineSlot, context: &RequestContext, response: Response<Body>) -> Outcome {
    let mut status = response.status();
    let id = context.arrival.id;
    let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap_or_else(|_| {
        status = StatusCode::BAD_GATEWAY;
        envelope::error_body_text(&Error::UpstreamInterrupted, context.family, id).into()
    });
    let booked = slot.state().totals;
    let bytes = slot.line.bytes;
    let totals = match status.is_success() {
        true => Totals { answered: 1, bytes, answered_bytes: bytes, ..booked },
        false => Totals { failed: 1, bytes, cost: booked.cost, ..Totals::default() },
    };
    let text = results::format_response(slot.work.batch.dialect, status.as_u16(), id, &body);
    Outcome::Result(Box::new(LineResult { number: slot.line.number, totals, text }))
}

/// One attempt to run a request from a batch. It implements `BatchLine`, the hooks through which the request pipeline
/// calls back into the batch worker.
#[derive(Debug)]
struct LineAttempt {
    slot: Arc<LineSlot>,
    submitter: Arc<BatchSubmitter>,
    session: Option<Session>,
    /// The target whose provider-side batch API will receive this request, or `None` if the request is sent as a
    /// regular request.
    target: Option<Arc<Target>>,
    checked: CheckedPolicy,
    is_unanswered: Arc<AtomicBool>,
}

impl LineAttempt {
    /// Records in the database that this batch request is about to be sent, and returns whether sending may proceed.
    /// Returns `false` if the batch is ending or other nodes may have declared this worker dead.
    ///
    /// The database record ensures that a request is sent at most twice, even if nodes fail repeatedly.
    async fn may_send(&self) -> bool {
        let slot = &self.slot;
        let work = &self.slot.work;
        if work.closing.is_cancelled() || !work.state().has_valid_lease() || !slot.set_stage(Stage::Running) {
            return false;
        }
        // If the database write outlasts the admission, the line is admitted again and can then be sent immediately.
        let is_marked_sent = slot.state().is_marked_sent;
        let is_marked_sent = is_marked_sent || work.sent_log.mark_sent(slot.line.number).await;
        slot.state().is_marked_sent = is_marked_sent;
        is_marked_sent
    }
}

impl BatchLine for LineAttempt {
    fn session(&self) -> Option<Session> {
        self.session.clone()
    }

    fn caller(&self) -> BoxFuture<'_, Result<Arc<Caller>, Error>> {
        Box::pin(async {
            let caller = self.slot.work.caller().await?;
            self.slot.work.check_scope(&caller)?;
            Ok(caller)
        })
    }

    fn service_target(&self) -> Option<&Arc<Target>> {
        self.target.as_ref()
    }

    fn before_call<'a>(
        &'a self,
        path: &'a str,
        body: &'a SegmentedBytes,
    ) -> BoxFuture<'a, Result<Option<Response<Bytes>>, Error>> {
        Box::pin(async move {
            self.slot.work.resume();
            self.slot.state().probe = None;
            let Some(target) = &self.target else {
                return self.may_send().await.then_some(None).ok_or(Error::Draining);
            };
            let result =
                self.submitter.submit_and_wait(&self.slot, (target, &self.checked), (path, body.to_bytes())).await;
            self.is_unanswered.store(matches!(result, ServiceResult::NoResponse), Ordering::Relaxed);
            self.slot.set_stage(Stage::Running);
            match result {
                ServiceResult::Response(response) => Ok(Some(response)),
                ServiceResult::NoResponse | ServiceResult::PolicyChanged => Err(Error::Draining),
            }
        })
    }

    fn on_usage_recorded(&self, recorded: &RecordedUsage<'_>) {
        let RecordedUsage { usage, cost_nano_usd: cost, price, cache_write_percent, duration_us: took_us } = *recorded;
        let costs_as = |billed_as| {
            let cost_of =
                |usage: Usage| price.spend_for_usage(&Usage { billed_as, ..usage }, cache_write_percent).cost_nano_usd;
            let Usage {
                prompt,
                cached,
                cache_written,
                cache_written_long,
                cache_hit_price_percent: repeated_at_percent,
                ..
            } = *usage;
            let prompts = cost_of(Usage {
                prompt,
                cached,
                cache_written,
                cache_written_long,
                cache_hit_price_percent: repeated_at_percent,
                ..Usage::default()
            });
            Costs { prompts, answers: cost_of(usage.clone()).saturating_sub(prompts) }
        };
        let is_served = self.target.is_some();
        let mut state = self.slot.state();
        // Earlier failed attempts count only toward the cost.
        state.totals = Totals {
            cost: state.totals.cost.saturating_add(cost),
            served: is_served.into(),
            input_tokens: usage.prompt,
            cached_tokens: usage.cached,
            output_tokens: usage.completion,
            reasoning_tokens: usage.reasoning,
            took_us: if is_served { 0 } else { took_us },
            here: costs_as(if is_served { BillingTier::Standard } else { usage.billed_as }),
            at_service: costs_as(BillingTier::Batch),
            ..Totals::default()
        };
    }
}
