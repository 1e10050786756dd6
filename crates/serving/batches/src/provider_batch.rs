//! Sends batch lines (the individual requests of a batch) to a provider's batch API.
//!
//! Each line passes through the request pipeline up to the upstream request, and waits there with its budget reserved.
//! Lines that arrive together are submitted as one batch at the provider. The database records that batch for each
//! line, so that a worker that takes over the line polls the same batch.

mod api_client;

use crate::context::BatchContext;
use crate::input;
use crate::worker_state::{BatchWork, LineSlot, Stage};
use api_client::{BatchApiClient, LineResponses, ProviderBatchStatus};
use base::clock::HOUR_US;
use bytes::Bytes;
use engine::App;
use engine::routing::Target;
use engine::routing::destinations::{AllowedDestination, BatchService, Denial, allow_batch_service};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, WeakShared};
use gateway_config::prices::ServiceClass;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response};
use ledger::model::TenantLimits;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use store::batches::{Batch, SAMPLE_LINES};
use store::identity::{Caller, OwnerVersion};
use tokio::sync::oneshot;
use tokio::time::sleep;

/// The maximum number of requests from one batch that a node can have pending at a provider's batch API.
pub(crate) const LINES_MAX: u64 = 2_000;

/// The minimum completion window, in microseconds, that a batch must have to be forwarded to a provider's batch API.
/// The gateway sends the requests of a batch with a shorter window as regular requests.
const WINDOW_US_MIN: u64 = 4 * HOUR_US;

/// The time without a new request after which the queued requests are submitted to the provider's batch API. They are
/// submitted after at most `SUBMIT_WAITS_MAX` such intervals, even if more keep arriving.
const SUBMIT_IDLE_TIME: Duration = Duration::from_secs(1);
const SUBMIT_WAITS_MAX: usize = 60;

/// The initial interval for polling a provider's batch. The interval grows to `POLL_INTERVAL_MAX`.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(30);

/// Decides whether a new batch should be forwarded to a provider's batch API. Returns the name of the target to forward
/// it to, or `None` if the gateway should run the batch itself. Only the model's first target is eligible, and only if
/// its batch price is lower than its regular price.
pub(crate) fn eligible_target(
    shared: &BatchContext,
    caller: &Caller,
    batch: &Batch,
    tenants: &[TenantLimits],
) -> Option<String> {
    let found = shared.app.pools.find(&batch.model)?;
    let target = found.pool.first_target();
    let price = engine::routing::price_lookup::first_target_price(&*shared.app.prices, &batch.model, &found)?;
    let is_cheaper = price
        .rates
        .iter()
        .any(|rate| rate.class == ServiceClass::Batch && rate.input_nano_usd_per_1k < price.input_nano_usd_per_1k);
    let is_possible = shared.config.provider_services
        && target.may_have_batch_service()
        && found.pool.replicas.is_none()
        // Routing rules choose the model and the target for each line.
        && found.pool.routing.is_none()
        && input::route_for_endpoint(&batch.params.endpoint)?.kind.is_none()
        && batch.params.expires_at - batch.created_at >= WINDOW_US_MIN
        // The lines would occupy all concurrency slots for hours.
        && tenants.iter().all(|limits| limits.concurrent.is_none())
        && allow_batch_service(&shared.app.pools, caller, &found, target).is_ok();
    (is_cheaper && is_possible).then(|| target.name.to_string())
}

/// Returns whether the gateway should cancel the provider's batch now and send the unfinished requests as regular
/// requests, in order to meet the deadline. `local_us` is the longest time in microseconds that those requests would
/// take. The provider is always given at least half of the completion window.
pub(crate) fn should_finish_locally(batch: &Batch, now: u64, local_us: u64) -> bool {
    let window = batch.params.expires_at - batch.created_at;
    now + local_us.saturating_add(HOUR_US).min(window / 2) >= batch.params.expires_at
}

/// The error returned when a request is meant for a provider's batch API, but the target has been removed from the
/// configuration or no longer supports batches.
#[derive(Debug)]
pub(crate) struct TargetGone;

/// Returns the target whose batch API should serve the batch request in `slot`, or `None` if the gateway should send it
/// as a regular request.
///
/// The first requests of a long batch are sent as regular requests, because their results are needed early to estimate
/// the batch's cost.
pub(crate) fn target_for(slot: &LineSlot) -> Result<Option<Arc<Target>>, TargetGone> {
    let work = &slot.work;
    let is_at_provider = slot.state().provider_batch_id.is_some();
    let progress = work.progress.borrow();
    let is_sample = slot.line.number < SAMPLE_LINES && work.batch.params.lines > SAMPLE_LINES;
    if !is_at_provider && (is_sample || slot.line.remote_batch_id.is_some() || progress.service_in_use().is_none()) {
        return Ok(None);
    }
    let found = work.shared.app.pools.find(&work.batch.model).ok_or(TargetGone)?;
    let is_named = |target: &&Arc<Target>| Some(&*target.name) == progress.service.as_deref();
    let target = found.pool.targets.iter().find(is_named).filter(|target| target.may_have_batch_service());
    target.cloned().map(Some).ok_or(TargetGone)
}

/// Checks that the batch API of `target` may receive the lines of `work`. Returns `None` if the model no longer exists.
pub(crate) fn allow_service<'a>(
    work: &BatchWork,
    caller: &Caller,
    target: &'a Target,
) -> Option<Result<AllowedDestination<BatchService<'a>>, Denial>> {
    let pools = &work.shared.app.pools;
    Some(allow_batch_service(pools, caller, &pools.find(&work.batch.model)?, target))
}

type PendingResponses = WeakShared<BoxFuture<'static, Arc<LineResponses>>>;

/// Collects the requests of one batch worker, submits them in groups to a provider's batch API, and waits for the
/// responses.
#[derive(Default)]
pub(crate) struct BatchSubmitter {
    queued: Mutex<Vec<QueuedLine>>,
    /// For each batch ID at the provider, a weak handle to the shared future that polls for its responses. The future
    /// stays alive as long as a request is waiting for it.
    pending: Mutex<HashMap<String, PendingResponses>>,
}

impl fmt::Debug for BatchSubmitter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Service").finish_non_exhaustive()
    }
}

/// A snapshot of the policy that a batch request was checked against: the caller's owners, and the versions of
/// their limits, the guardrails and the models. A request can wait a long time before it is submitted to the provider, so it is
/// checked again if the snapshot is outdated by then.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CheckedPolicy {
    owners: Vec<OwnerVersion>,
    firewall_version: u64,
    models_version: u64,
}

impl CheckedPolicy {
    pub(crate) fn current(app: &App, caller: &Caller) -> Self {
        Self {
            owners: caller.owners.as_slice().to_vec(),
            firewall_version: app.firewall.version(),
            models_version: *app.pools.subscribe().borrow(),
        }
    }
}

/// The result of trying to run one batch request through a provider's batch API.
pub(crate) enum ServiceResult {
    Response(Response<Bytes>),
    /// The provider's batch API returned no response for the request, so it has to be sent as a regular request.
    NoResponse,
    /// The request was not submitted, because the limits, guardrails or models changed after it was checked. It has to
    /// go through the request pipeline again.
    PolicyChanged,
}

struct QueuedLine {
    checked: CheckedPolicy,
    target: Arc<Target>,
    slot: Arc<LineSlot>,
    path: String,
    body: Bytes,
    /// A channel to the waiting request. A message means that `checked` is outdated and the request must be checked
    /// again. Dropping the sender without a message means that the submission has finished or been abandoned.
    policy_changed: oneshot::Sender<()>,
}

impl BatchSubmitter {
    /// Queues a batch request for submission to the provider's batch API, unless it was already submitted, and waits
    /// for its result. `path` is the provider endpoint that `body` is formatted for.
    pub(crate) async fn submit_and_wait(
        self: &Arc<Self>,
        slot: &Arc<LineSlot>,
        (target, checked): (&Arc<Target>, &CheckedPolicy),
        (path, body): (&str, Bytes),
    ) -> ServiceResult {
        if slot.state().provider_batch_id.is_none() {
            let (over, is_over) = oneshot::channel();
            slot.set_stage(Stage::Gathering);
            self.enqueue(QueuedLine {
                checked: checked.clone(),
                target: target.clone(),
                slot: slot.clone(),
                path: path.to_owned(),
                body,
                policy_changed: over,
            });
            if is_over.await.is_ok() {
                return ServiceResult::PolicyChanged;
            }
        }
        self.await_response(slot, target).await.map_or(ServiceResult::NoResponse, ServiceResult::Response)
    }

    /// Waits for the provider's batch to finish, and returns its response to the request in `slot`. Returns `None` if
    /// the request was not submitted or the provider returned no response for it.
    async fn await_response(&self, slot: &LineSlot, target: &Arc<Target>) -> Option<Response<Bytes>> {
        let id = slot.state().provider_batch_id.clone()?;
        slot.set_stage(Stage::AtProvider);
        let responses = {
            let mut awaited = self.pending.lock();
            awaited.get(&id).and_then(WeakShared::upgrade).unwrap_or_else(|| {
                let responses = await_provider_batch(slot.work.clone(), target.clone(), id.clone()).boxed().shared();
                awaited.retain(|_, known| known.upgrade().is_some());
                awaited.extend(responses.downgrade().map(|weak| (id, weak)));
                responses
            })
        };
        let (status, body) = responses.await.get(&slot.line.number).cloned()?;
        let mut response = Response::new(body.clone().unwrap_or_default());
        if body.is_none() {
            // The provider bills the request, so it must be charged instead of being treated as not run.
            response.extensions_mut().insert(engine::error::ResponseError::NoMemory);
        }
        *response.status_mut() = status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        Some(response)
    }

    fn enqueue(self: &Arc<Self>, line: QueuedLine) {
        let work = line.slot.work.clone();
        let mut gathered = self.queued.lock();
        if gathered.is_empty() {
            tokio::spawn(self.clone().submit_all(work));
        }
        gathered.push(line);
    }

    async fn submit_all(self: Arc<Self>, work: Arc<BatchWork>) {
        let mut before = 0;
        for _ in 0..SUBMIT_WAITS_MAX {
            sleep(SUBMIT_IDLE_TIME).await;
            if std::mem::replace(&mut before, self.queued.lock().len()) == before {
                break;
            }
        }
        let gathered = std::mem::take(&mut *self.queued.lock());
        let caller = work.caller().await.ok();
        let current = caller.as_ref().map(|caller| CheckedPolicy::current(&work.shared.app, caller));
        let (gathered, outdated): (Vec<_>, Vec<_>) =
            gathered.into_iter().partition(|line| current.as_ref() == Some(&line.checked));
        for line in outdated {
            // A line that was released is no longer listening.
            let _ = line.policy_changed.send(());
        }
        let Some(target) = gathered.last().map(|line| line.target.clone()) else { return };
        let Some(Ok(service)) = caller.and_then(|caller| allow_service(&work, &caller, &target)) else { return };
        let mut by_path: BTreeMap<String, Vec<QueuedLine>> = BTreeMap::new();
        let may_go = work.progress.borrow().service_in_use().is_some() && !work.closing.is_cancelled();
        for line in gathered.into_iter().filter(|line| may_go && line.slot.set_stage(Stage::Submitting)) {
            by_path.entry(line.path.clone()).or_default().push(line);
        }
        for (path, lines) in by_path {
            submit(&work, service, &path, lines).await;
        }
    }
}

async fn submit(work: &BatchWork, service: AllowedDestination<BatchService<'_>>, path: &str, lines: Vec<QueuedLine>) {
    let target = service.target;
    let bodies: Vec<(u64, Bytes)> = lines.iter().map(|line| (line.slot.line.number, line.body.clone())).collect();
    let id = match BatchApiClient::new(work, target).create(service, path, &bodies).await {
        Ok(id) => id,
        Err(reason) => return fall_back_to_local(work, &reason).await,
    };
    tracing::info!(batch = work.batch.name(), provider = %target.name, id, lines = lines.len(), "submitted requests to the provider's batch API");
    let numbers: Vec<u64> = bodies.iter().map(|(number, _)| *number).collect();
    while work.shared.store.set_remote_id(work.batch.id, &numbers, &id).await.is_err() {
        sleep(SUBMIT_IDLE_TIME).await;
    }
    lines.iter().for_each(|line| line.slot.state().provider_batch_id = Some(id.clone()));
}

/// Stops using the provider's batch API for the reason `why`, so that the gateway sends the batch's remaining requests
/// as regular requests.
pub(crate) async fn fall_back_to_local(work: &BatchWork, why: &str) {
    tracing::warn!(
        batch = work.batch.name(),
        why,
        "the provider's batch API did not accept the requests; the gateway will run them itself"
    );
    let why = format!("the provider's batch API did not accept the requests ({why}), so the gateway runs them itself");
    work.progress.send_if_modified(|progress| {
        progress.service_ended.get_or_insert_with(|| why.clone());
        false
    });
    // If the database is unavailable, later lines will detect the failure again.
    let _ = work
        .shared
        .store
        .update_progress(work.batch.id, |progress| _ = progress.service_ended.get_or_insert(why))
        .await;
}

/// Polls the provider's batch `id` until it finishes, and returns its responses. Cancels the provider's batch if the
/// gateway decides to send the requests itself, or if the client's batch is ending.
async fn await_provider_batch(work: Arc<BatchWork>, target: Arc<Target>, id: String) -> Arc<LineResponses> {
    let remote = BatchApiClient::new(&work, &target);
    let mut pause = POLL_INTERVAL;
    let mut is_cancelled = false;
    let mut updates = work.progress.subscribe();
    let is_recalled = |progress: &store::batches::Progress| progress.is_recalled || progress.ending.is_some();
    loop {
        if !is_cancelled && is_recalled(&updates.borrow()) {
            is_cancelled = remote.cancel(&id).await;
            pause = if is_cancelled { POLL_INTERVAL } else { pause };
        }
        match remote.fetch_status(&id).await {
            Ok(ProviderBatchStatus::Running) => {}
            Ok(ProviderBatchStatus::Ended(responses)) => return Arc::new(responses),
            Ok(ProviderBatchStatus::Failed(why)) => {
                fall_back_to_local(&work, &why).await;
                return Arc::default();
            }
            Err(why) => {
                tracing::warn!(batch = work.batch.name(), id, why, "the provider's batch API is not responding")
            }
        }
        let was_wanted = is_recalled(&updates.borrow());
        let news = updates.wait_for(|progress| !was_wanted && is_recalled(progress)).map(drop);
        let _ = tokio::time::timeout(pause, news).await;
        pause = (pause * 3 / 2).min(POLL_INTERVAL_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use store::batches::BatchParams;

    #[test]
    fn lines_are_recalled_in_time_to_run_locally_but_never_in_the_first_half() {
        let batch =
            Batch { params: BatchParams { expires_at: 24 * HOUR_US, ..BatchParams::default() }, ..Batch::default() };
        let back_at = |here: u64| (0..24).find(|hour| should_finish_locally(&batch, hour * HOUR_US, here * HOUR_US));
        assert_eq!([0, 3, 100].map(back_at), [Some(23), Some(20), Some(12)]);
    }
}
