//! Gets the upstream connection for an admitted request, and renews the admission if that took too long.
//!
//! An admission is valid for 100 ms, and opening a connection can take much longer. The request therefore keeps the
//! connection and exchanges its admission for a new one, ahead of the queue. The request is not routed again, so the
//! renewal does not count as a retry.

use super::admit::admit;
use super::reserve::spend_to_reserve;
use super::{AdmissionDenial, ParsedRequest, ReadyRequest, RoutedRequest};
use engine::admission::{AdmissionPermit, ExpiredAdmission, Rejection};
use engine::app::App;
use engine::request::context::RequestContext;
use engine::routing::circuits::CircuitStatus;
use engine::upstream::attempts::ChosenTarget;
use engine::upstream::{Checkout, Destination};
use ledger::model::Dimension;
use std::pin::pin;
use std::time::Duration;
use store::usage::request_log::Decision;
use tokio::time::Instant;

/// The maximum time for which a request keeps its upstream connection while it waits for a new admission permit. The
/// connection then returns to the connection pool, so that queued requests do not each occupy a connection.
///
/// A renewal that is not queued finishes well within this time, because it takes at most 2.5 round trips to the Raft
/// leader.
const CONNECTION_HOLD_TIME: Duration = Duration::from_secs(2);

/// The minimum timeout for replacing an expired admission permit. It is just over a minute because a permit that
/// already counts as spent may not be refunded in full, and a rate limit can take a minute to refill.
const RENEWAL_WAIT_MIN: Duration = Duration::from_secs(65);

/// The interval at which a request retries renewing its admission permit while the caller is at its concurrency limit.
/// This is a polling interval, not a deadline.
const CONCURRENCY_POLL: Duration = Duration::from_millis(100);

/// The time by which a batch line's renewal is moved ahead in the queue, to allow for the delay of messages.
///
/// A line keeps its priority, but must go before the lines that arrived with it, because it may already be marked as
/// sent. It would otherwise lose an attempt if its node failed, and delay the cancellation of its batch.
const BATCH_RENEWAL_LEAD: Duration = Duration::from_secs(1);

/// A request that was admitted but not processed by its target, and that needs a new admission permit before it is sent
/// again.
pub(super) struct RequestToRenew {
    pub(super) routed: RoutedRequest,
    pub(super) expired: AdmissionPermit,
    /// The upstream connection that the request already obtained, if any. It is reused after the admission permit is
    /// renewed.
    pub(super) checkout: Option<Checkout>,
    /// The time to wait before requesting the new admission permit.
    pub(super) backoff: Duration,
}

/// The state of a request while its expired admission permit is being exchanged for a new one.
pub(super) struct Renewal {
    pub(super) expired: ExpiredAdmission,
    /// The time that the request spent in the queue for its previous, now expired, admission permit.
    pub(super) earlier_wait: Duration,
    /// The time that the request has already spent waiting since it arrived. It determines the order of renewing
    /// requests in the queue.
    pub(super) age: Duration,
    pub(super) until: Instant,
}

impl Renewal {
    /// Returns how long to wait before retrying the renewal after a rejection by the caller's rate or concurrency
    /// limit. The request waits instead of failing because the caller was within its limits at the first admission.
    /// Returns `None` for other rejections, or if the wait would pass the deadline.
    pub(super) fn retry_after(&self, rejection: &Rejection) -> Option<Duration> {
        let wait = match rejection {
            Rejection::Tenant { dimension: Dimension::Quota(_), .. } => return None,
            Rejection::Tenant { dimension: Dimension::Concurrent, .. } => CONCURRENCY_POLL,
            Rejection::Tenant { retry_after, .. } => *retry_after,
            _ => return None,
        };
        (Instant::now() + wait < self.until).then_some(wait)
    }
}

/// Returns whether the request needs a pooled connection. Requests served from the cache, by a batch service or over a
/// WebSocket do not.
fn needs_connection(request: &ParsedRequest) -> bool {
    let is_websocket = request.origin.is_realtime() || request.is_on_socket();
    !is_websocket && !request.is_cached() && !request.uses_batch_service()
}

/// Opens an upstream connection before admission, so that the short-lived admission permit does not expire while
/// connecting.
///
/// It does so only if no connection is idle and the request needs more than half of a rate limit's burst. Such a permit
/// would keep the bucket from refilling while the connection opens.
pub(super) async fn warm_up(app: &App, request: &ParsedRequest, chosen: &ChosenTarget, context: &mut RequestContext) {
    let destination = Destination { target: &chosen.target, replica: None };
    // Admission chooses the replica, so its address is not known yet.
    if !needs_connection(request)
        || request.attempts.replicas.need.is_some()
        || !app.client.needs_new_connection(destination)
    {
        return;
    }
    let mut pools =
        std::iter::once(request.estimate.resolved.pool.label.clone()).chain(chosen.own_pool(&app.admission));
    let is_worthwhile = pools.any(|pool| {
        app.admission.takes_most_of_a_burst(&pool, &request.estimate.tenants, spend_to_reserve(app, request))
    });
    if is_worthwhile && app.routing_policy.circuits.status(&chosen.target.name) == CircuitStatus::Closed {
        let started_us = base::clock::boot_us();
        Box::pin(app.client.warm_up(destination)).await;
        context.external_us += base::clock::boot_us().saturating_sub(started_us);
    }
}

/// The result of getting an upstream connection for a request.
pub(super) struct ConnectOutcome {
    pub(super) checkout: Option<Checkout>,
    /// Whether the request had to wait because no idle connection was available.
    pub(super) has_waited: bool,
}

/// Gets an upstream connection if the request needs one. Prefers `kept`, the connection that the request already had
/// before its admission permit was renewed.
pub(super) async fn connect(
    app: &App,
    request: &mut ParsedRequest,
    chosen: &ChosenTarget,
    permit: &mut AdmissionPermit,
    kept: Option<Checkout>,
    context: &mut RequestContext,
) -> ConnectOutcome {
    let destination = Destination { target: &chosen.target, replica: request.attempts.replicas.current.as_deref() };
    if !needs_connection(request) || !destination.is_remote() {
        return ConnectOutcome { checkout: None, has_waited: false };
    }
    if let Some(checkout) = app.client.try_checkout(destination, kept) {
        return ConnectOutcome { checkout: Some(checkout), has_waited: false };
    }
    let started = Instant::now();
    let mut pending = PendingDecision { app, decision: context.admission.decision.take() };
    let checkout = Box::pin(permit.hold_during(Box::pin(app.client.checkout(destination)))).await;
    context.admission.decision = pending.decision.take();
    let elapsed = started.elapsed();
    // This time counts neither as the gateway's overhead nor against the request's maximum queue time.
    context.external_us += u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
    request.wait_until = request.wait_until.map(|until| until + elapsed);
    ConnectOutcome { checkout, has_waited: true }
}

/// A drop guard that records the request's admission decision if the client disconnects while the upstream connection
/// is being opened.
struct PendingDecision<'a> {
    app: &'a App,
    decision: Option<Box<Decision>>,
}

impl Drop for PendingDecision<'_> {
    fn drop(&mut self) {
        if let Some(decision) = self.decision.take() {
            self.app.activity.decisions.record_disconnect(*decision);
        }
    }
}

/// Replaces a request's expired admission permit with a new permit, after waiting for the request's backoff.
pub(super) async fn renew_admission(
    app: &App,
    to_renew: Box<RequestToRenew>,
    context: &mut RequestContext,
) -> Result<ReadyRequest, AdmissionDenial> {
    let RequestToRenew { mut routed, expired, mut checkout, backoff } = *to_renew;
    // Encoding must not use up the new admission. An error here occurs again when the request is sent.
    let _ = routed.request.encode_early(&routed.chosen.target).await;
    if !backoff.is_zero() {
        tokio::time::sleep(backoff).await;
    }
    let age = match routed.request.origin.is_batch() {
        true => {
            Duration::from_micros(base::clock::boot_us().saturating_sub(context.arrival.at_us)) + BATCH_RENEWAL_LEAD
        }
        false => context.admission.wait + Duration::from_micros(context.external_us),
    };
    routed.request.renewal = Some(Box::new(Renewal {
        earlier_wait: expired.wait,
        expired: ExpiredAdmission::new(expired),
        age,
        until: Instant::now() + routed.request.max_wait.max(RENEWAL_WAIT_MIN),
    }));
    let mut renewing = pin!(admit(app, routed, context));
    let renewed = match tokio::time::timeout(CONNECTION_HOLD_TIME, &mut renewing).await {
        Ok(renewed) => renewed,
        Err(_) => {
            checkout = None;
            renewing.await
        }
    };
    let mut ready = renewed?;
    ready.routed.request.checkout = checkout;
    Ok(ready)
}
