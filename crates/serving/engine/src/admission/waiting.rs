//! The admission state of this node, behind one lock: the capacity that the leader has leased to the node, and the
//! requests that are queued for capacity.

mod queues;
mod spillover;
mod urgent;

pub use queues::WaitingKey;

use super::report_throttle::ReportedProviders;
use super::{LimitOwner, Rejection, clock_now};
use crate::error::is_quota;
use base::clock;
use gateway_config::calendar::Calendar;
use ledger::SERVING_LEVEL;
use ledger::entry::{Reply, Retry};
use ledger::holder::{Estimate, LeaseHolder, Request, WaitId, WaitOutcome};
use ledger::model::{DegradedMode, Dimension, Incarnation, NodeId, PoolId, Scope, ScopeKind};
use ledger::policy::Config;
use ledger::state::State;
use ledger::time::Stamp;
use parking_lot::{Mutex, MutexGuard};
use raft::Leader;
use raft::shares::OwnPool;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

/// The interval at which the background loop that renews the node's lease runs while requests are queued on this node.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The longest sleep of the background loop that renews the node's lease, while no requests are queued on this node.
const IDLE_POLL_INTERVAL_MAX: Duration = Duration::from_millis(100);

/// The minimum `Retry-After` for a model that is at capacity. SDKs retry only twice, and a sooner retry would be wasted
/// because the queue would still be as long.
const RETRY_MIN: Duration = Duration::from_secs(1);

/// The admission state of one node, shared by all requests.
pub struct SharedAdmission {
    state: Mutex<AdmissionState>,
    leader: OnceLock<Leader>,
    incarnation: OnceLock<Incarnation>,
    aged_grants: AtomicU64,
    /// Caches that the upgrade is finalized, which can never be undone.
    is_finalized: AtomicBool,
    /// The reason that the cluster stays below [`ledger::SERVING_LEVEL`].
    upgrade_blocker: Mutex<Option<String>>,
    /// Whether `upgrade_blocker` is set, so that requests need no lock to find out.
    has_upgrade_blocker: AtomicBool,
    queue_depth: usize,
    pub(super) calendar: Calendar,
    pub(super) reported_providers: ReportedProviders,
    /// Wakes the background task that sends delayed urgent messages to the leader. A message is delayed if it would
    /// follow the previous message too closely.
    paced_send: Notify,
}

/// The mutable part of a node's admission state, which `SharedAdmission` protects with a lock.
pub struct AdmissionState {
    /// The component that holds this node's lease, and admits requests from the capacity that the leader has granted to
    /// the node.
    pub holder: LeaseHolder,
    pool_ids: HashMap<Arc<str>, PoolId>,
    pools_version: Option<u64>,
    /// The oldest version of the pool settings that this node accepts from its copy of the ledger. It is the version
    /// that the node last saved to disk, so a lagging ledger cannot replace newer settings.
    pools_version_min: u64,
    waiters: HashMap<WaitId, Waiter>,
    /// The number of queued requests per pool and priority. Empty queues have no entry.
    queue_depths: BTreeMap<(PoolId, u8), usize>,
    /// The number of live [`urgent::Batch`] guards. While it is above zero, no message is sent to the leader, so that
    /// several changes can be sent together.
    open_batches: usize,
}

struct Waiter {
    outcome: oneshot::Sender<WaitOutcome>,
    queue_key: (PoolId, u8),
    since_us: u64,
    caller: Option<Scope>,
}

impl fmt::Debug for SharedAdmission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedAdmission").finish_non_exhaustive()
    }
}

impl AdmissionState {
    pub(crate) fn pool(&self, name: &str) -> Option<PoolId> {
        self.pool_ids.get(name).copied()
    }

    /// Registers `pools` from the node's shares file on disk, so that they can be used before the ledger is available.
    pub(crate) fn register_pools(&mut self, pools_version: u64, pools: &[OwnPool]) {
        self.pools_version_min = pools_version;
        for pool in pools {
            self.pool_ids.insert(pool.name.clone(), pool.id);
            self.holder.set_pool(pool.id, pool.common);
        }
    }

    fn estimate_wait(&self, request: &Request, place: Option<WaitId>) -> (Dimension, Duration) {
        let Estimate { wait_us, dimension } = self.holder.estimate_wait(clock_now(), request, place);
        (dimension, Duration::from_micros(wait_us).max(RETRY_MIN))
    }

    fn remove_waiter(&mut self, id: WaitId) -> Option<Waiter> {
        let waiter = self.waiters.remove(&id)?;
        if let Entry::Occupied(mut depth) = self.queue_depths.entry(waiter.queue_key) {
            *depth.get_mut() -= 1;
            if *depth.get() == 0 {
                depth.remove();
            }
        }
        Some(waiter)
    }
}

impl SharedAdmission {
    /// Returns the calendar that determines when quotas reset.
    pub fn calendar(&self) -> &Calendar {
        &self.calendar
    }

    pub(crate) fn new(queue_depth: usize, degraded_after: Duration, order: Config, calendar: Calendar) -> Arc<Self> {
        let mut holder = LeaseHolder::new(raft::rules());
        holder.start(clock_now(), u64::try_from(degraded_after.as_micros()).unwrap_or(u64::MAX), order);
        let state = AdmissionState {
            holder,
            pool_ids: HashMap::new(),
            pools_version: None,
            pools_version_min: 0,
            waiters: HashMap::new(),
            queue_depths: BTreeMap::new(),
            open_batches: 0,
        };
        Arc::new(Self {
            state: Mutex::new(state),
            leader: OnceLock::new(),
            incarnation: OnceLock::new(),
            aged_grants: AtomicU64::new(0),
            is_finalized: AtomicBool::new(false),
            upgrade_blocker: Mutex::new(None),
            has_upgrade_blocker: AtomicBool::new(false),
            queue_depth,
            calendar,
            reported_providers: ReportedProviders::default(),
            paced_send: Notify::new(),
        })
    }

    /// Locks the admission state. All admissions on this node are blocked until the guard is dropped.
    pub fn lock(&self) -> MutexGuard<'_, AdmissionState> {
        self.state.lock()
    }

    /// Runs `work` on the locked admission state, then sends a message to the leader if the changes require one
    /// immediately.
    pub(crate) fn with_state<T>(&self, work: impl FnOnce(&mut AdmissionState) -> T) -> T {
        let mut state = self.lock();
        let done = work(&mut state);
        self.send_urgent(&mut state);
        done
    }

    pub(crate) fn leader(&self) -> Option<&Leader> {
        self.leader.get()
    }

    /// Returns the ID that the ledger assigned to this run of the node's process, or zero if it has not been assigned
    /// yet.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation.get().copied().unwrap_or_default()
    }

    /// Returns whether the upgrade to this release is finalized.
    pub(crate) fn is_finalized(&self) -> bool {
        if !self.is_finalized.load(Ordering::Relaxed)
            && self.leader().is_some_and(|leader| leader.with_state(State::is_finalized))
        {
            self.is_finalized.store(true, Ordering::Relaxed);
        }
        self.is_finalized.load(Ordering::Relaxed)
    }

    /// Returns the reason that the cluster cannot reach the feature level at which nodes serve, if there is one.
    pub fn upgrade_blocker(&self) -> Option<String> {
        self.has_upgrade_blocker.load(Ordering::Relaxed).then(|| self.upgrade_blocker.lock().clone())?
    }

    /// Sets or clears the upgrade blocker. While it is set, the node is unready and rejects client requests.
    pub fn set_upgrade_blocker(&self, reason: Option<String>) {
        let mut blocker = self.upgrade_blocker.lock();
        self.has_upgrade_blocker.store(reason.is_some(), Ordering::Relaxed);
        *blocker = reason;
    }

    /// Returns whether this process has registered with the cluster.
    pub fn has_joined(&self) -> bool {
        self.incarnation.get().is_some()
    }

    /// Returns whether this node has loaded the cluster state, from a snapshot or from the log.
    pub(crate) fn has_ledger_state(&self) -> bool {
        self.has_joined() || self.leader().is_some_and(|leader| leader.with_state(State::level) >= SERVING_LEVEL)
    }

    pub(crate) fn set_leader(&self, leader: Leader) {
        // The leader handle is set only once, at startup.
        let _ = self.leader.set(leader);
    }

    pub(crate) fn mark_registered(&self, node: NodeId, incarnation: Incarnation, stamp: Stamp) {
        let _ = self.incarnation.set(incarnation);
        self.lock().holder.record_registration(node, incarnation, stamp);
    }

    pub(crate) fn count_aged_grant(&self) {
        self.aged_grants.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the number of requests that were admitted ahead of higher-priority requests, because their long wait had
    /// raised their priority (aging).
    pub fn aged_grants(&self) -> u64 {
        self.aged_grants.load(Ordering::Relaxed)
    }

    /// Adds `request` to this node's queue under the ID `id`, after `LeaseHolder::admit` has decided that it must wait.
    /// Rejects the request if the queue is full or the node cannot serve it.
    ///
    /// The caller must still hold the lock on `state`, so that the leader's decision cannot arrive before the request
    /// is registered.
    pub(crate) fn enqueue(
        self: &Arc<Self>,
        state: &mut AdmissionState,
        id: WaitId,
        request: &Request,
        is_renewal: bool,
    ) -> Result<QueuePlace, Rejection> {
        if state.holder.is_unservable(clock_now(), request) {
            state.holder.cancel_wait(id);
            return Err(Rejection::Unavailable { retry_after: Duration::from_secs(1) });
        }
        let at = (request.pool, request.priority.0);
        let is_full =
            state.queue_depths.get(&at).is_some_and(|&depth| depth >= self.queue_depth) || self.queue_depth == 0;
        if is_full && !is_renewal {
            state.holder.cancel_wait(id);
            let (dimension, retry_after) = state.estimate_wait(request, None);
            return Err(Rejection::QueueFull { dimension, retry_after });
        }
        *state.queue_depths.entry(at).or_default() += 1;
        let (sender, outcome) = oneshot::channel();
        state
            .waiters
            .insert(id, Waiter { outcome: sender, queue_key: at, since_us: clock::boot_us(), caller: request.tenant });
        Ok(QueuePlace { shared: self.clone(), id, outcome, has_outcome: false })
    }

    /// Processes a reply from the leader and wakes the affected requests.
    pub(crate) fn handle_reply(&self, reply: &Reply) {
        let applied = self.applied_index();
        self.with_state(|state| {
            let now = clock_now();
            let mut outcomes = state.holder.set_applied(now, applied);
            outcomes.extend(state.holder.handle_reply(now, reply));
            self.wake(state, outcomes);
        });
    }

    /// Returns the index of the last log entry that was applied to this node's copy of the ledger.
    pub(super) fn applied_index(&self) -> u64 {
        self.leader().map_or(0, |leader| leader.with_state(|state| state.last_applied().index))
    }

    pub(super) fn wake(&self, state: &mut AdmissionState, outcomes: Vec<(WaitId, WaitOutcome)>) {
        for (id, outcome) in outcomes {
            let Some(waiter) = state.remove_waiter(id) else {
                release_unused_grant(&mut state.holder, outcome);
                continue;
            };
            if let Err(outcome) = waiter.outcome.send(outcome) {
                release_unused_grant(&mut state.holder, outcome);
            }
        }
    }

    /// Returns the degraded mode of each pool if the node is cut off from a majority, and `None` otherwise.
    pub fn degraded_modes(&self) -> Option<Vec<DegradedMode>> {
        let state = self.lock();
        let is_cut_off = state.holder.is_partitioned(clock_now());
        is_cut_off.then(|| state.pool_ids.values().map(|&pool| state.holder.mode(pool)).collect())
    }

    /// Returns the degraded mode that each pool would use if the node were cut off from a majority of the cluster.
    pub fn modes_if_isolated(&self) -> Vec<DegradedMode> {
        let state = self.lock();
        state.pool_ids.values().map(|&pool| state.holder.mode(pool)).collect()
    }

    /// Returns whether the node has loaded the settings of all of these `pools`. A restarted node that cannot reach a
    /// majority loads only the pools in its ledger snapshot or its file of capacity shares, and rejects requests for
    /// the other pools.
    pub fn has_pools<'a>(&self, mut pools: impl Iterator<Item = &'a str>) -> bool {
        let state = self.lock();
        pools.all(|pool| state.pool(pool).is_some())
    }

    /// Returns the degraded mode of one pool if the node is cut off from a majority, and `None` otherwise.
    pub fn degraded_mode(&self, pool: &str) -> Option<DegradedMode> {
        let state = self.lock();
        let mode = || state.pool(pool).map_or(DegradedMode::FailClosed, |id| state.holder.mode(id));
        state.holder.is_partitioned(clock_now()).then(mode)
    }

    /// Builds the rejection for a request that exceeds the limit `dimension` of the tenant `scope`. The retry delay is
    /// derived from `retry`. `delay` is the time until a retry can succeed, and is used if `retry` is `Retry::At`.
    pub(crate) fn rejection(&self, scope: Scope, dimension: Dimension, retry: Retry, delay: Duration) -> Rejection {
        let retry_after = match retry {
            Retry::At(_) => delay.max(Duration::from_millis(1)),
            Retry::NextDay | Retry::NextMonth | Retry::NextWeek | Retry::Quarter(_) => {
                self.calendar.time_until_reset(retry, clock::wall_us()).unwrap_or(Duration::from_secs(60))
            }
            // The limit can be raised at any time.
            Retry::Ended if scope.kind != ScopeKind::Session => Duration::from_secs(86_400),
            Retry::OnRelease if is_quota(dimension) || scope.kind == ScopeKind::Session => {
                return Rejection::QuotaReserved { scope, dimension, retry_after: Duration::from_secs(1) };
            }
            Retry::OnRelease | Retry::Ended => Duration::from_secs(1),
            Retry::Never(limit) => {
                return Rejection::NeverFits { dimension, limit, owner: LimitOwner::Caller(scope), oversize: None };
            }
        };
        Rejection::Tenant { scope, dimension, retry_after, limit: None, shortfall: None }
    }

    /// Updates the lease holder's view of the current quota windows (day, month and quarter hour). It receives both the
    /// windows according to this node's wall clock and the windows that the ledger is currently counting in.
    pub(crate) fn update_quota_windows(&self) {
        let Some(leader) = self.leader() else { return };
        let shown = self.calendar.windows(clock::wall_us());
        let ledger = leader.with_state(State::windows);
        let mut state = self.lock();
        state.holder.set_windows(shown, ledger);
        state.holder.enable_all_slice_kinds();
    }

    /// Returns how long the background loop that renews the node's lease can sleep before its next iteration. A change
    /// in the ledger wakes the loop earlier.
    pub(super) fn sleep_duration(&self) -> Duration {
        let state = self.lock();
        let now = clock_now();
        if !state.waiters.is_empty() {
            return POLL_INTERVAL;
        }
        let due = state.holder.next_message_due(now).map(|due| Duration::from_micros(due.0.saturating_sub(now.0)));
        due.unwrap_or(IDLE_POLL_INTERVAL_MAX).clamp(POLL_INTERVAL, IDLE_POLL_INTERVAL_MAX)
    }

    /// Admits the queued requests that the node can serve without the leader, e.g. in degraded mode, and rejects those
    /// that can no longer be served.
    pub(super) fn serve_degraded(&self, state: &mut AdmissionState) {
        let now = clock_now();
        let served = state.holder.admit_waiting_locally(now);
        self.wake(state, served);
        for id in state.holder.evict_unservable(now) {
            // Dropping the sender signals to the request that no decision will arrive.
            state.remove_waiter(id);
        }
    }

    /// Loads the pools' limits from this node's copy of the ledger if they have changed.
    pub fn reload_pools(&self) {
        let Some(leader) = self.leader() else { return };
        let (known, version_min) = {
            let state = self.lock();
            (state.pools_version, state.pools_version_min)
        };
        let pools = leader.with_state(|state| {
            let version = state.pools_version();
            let is_new = known != Some(version) && version >= version_min;
            is_new.then(|| (version, state.last_applied().index, state.pools(state.stamp())))
        });
        let Some((version, index, pools)) = pools else { return };
        self.with_state(|state| {
            state.pools_version = Some(version);
            state.pool_ids = pools.iter().map(|pool| (pool.name.clone(), pool.id)).collect();
            for pool in &pools {
                state.holder.set_pool(pool.id, pool.terms);
                if pool.provider.is_backing_off {
                    state.holder.back_off_pool(pool.id, index);
                }
            }
            for id in state.holder.retain_pools(|id| pools.binary_search_by_key(&id, |pool| pool.id).is_ok()) {
                state.remove_waiter(id);
            }
            for id in state.holder.evict_oversized() {
                state.remove_waiter(id);
            }
        });
    }

    pub(super) fn send_leader_message(&self, state: &mut AdmissionState) {
        if let Some(leader) = self.leader().filter(|_| state.open_batches == 0)
            && let Some(contact) = state.holder.next_message(clock_now())
        {
            leader.send_message(contact);
        }
    }
}

/// A request's place in the queue, through which it receives the leader's decision.
///
/// Dropping this value removes the request from the queue, and releases any grant that arrived but was not used.
pub(crate) struct QueuePlace {
    shared: Arc<SharedAdmission>,
    id: WaitId,
    outcome: oneshot::Receiver<WaitOutcome>,
    has_outcome: bool,
}

impl QueuePlace {
    /// Waits for the leader's decision on the request. Returns `None` if the node removed the request from the queue
    /// without a decision, e.g. because the node is cut off from the cluster.
    pub(crate) async fn outcome(&mut self) -> Option<WaitOutcome> {
        let outcome = (&mut self.outcome).await.ok();
        self.has_outcome = true;
        outcome
    }

    /// Builds the rejection for a request that timed out in the queue.
    ///
    /// The request is still queued at this point, so the `Retry-After` estimate can take its position in the leader's
    /// queue into account.
    pub(crate) fn timeout_rejection(&self, request: &Request) -> Rejection {
        let (dimension, retry_after) = self.shared.lock().estimate_wait(request, Some(self.id));
        Rejection::QueueTimeout { dimension, retry_after }
    }
}

impl Drop for QueuePlace {
    fn drop(&mut self) {
        if self.has_outcome {
            return;
        }
        let id = self.id;
        let outcome = &mut self.outcome;
        self.shared.with_state(|state| {
            state.remove_waiter(id);
            state.holder.cancel_wait(id);
            // Outcomes are sent under this lock, so any outcome that was sent has already arrived.
            if let Ok(outcome) = outcome.try_recv() {
                release_unused_grant(&mut state.holder, outcome);
            }
        });
    }
}

/// Releases a grant that no request is waiting for.
fn release_unused_grant(holder: &mut LeaseHolder, outcome: WaitOutcome) {
    if let WaitOutcome::Granted { ticket, .. } = outcome {
        holder.release(ticket);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::shares::Shares;
    use ledger::entry::{Op, Outcome};
    use ledger::holder::Decision;
    use ledger::model::{BucketLimit, PoolLimits, Priority, Rate, Spend};
    use ledger::policy::Discipline;
    use ledger::time::BootTime;
    use raft::group::{Peer, Settings};
    use raft::{Group, Replica};

    const SOON: Duration = Duration::from_secs(20);

    /// Starts three nodes with real logs and connections. Requests arrive at the first node.
    async fn three_nodes(dir: &std::path::Path) -> (Arc<SharedAdmission>, Vec<Leader>) {
        let addresses = support::free_addresses(3).unwrap();
        let order = Config { discipline: Discipline::Strict, levels: 10, aging_us: 0 };
        let shared = SharedAdmission::new(10, Duration::from_secs(60), order.clone(), Calendar::utc());
        let mut nodes = Vec::new();
        for (id, &listen) in (1..).zip(&addresses) {
            let peer = Some(Peer { listen, tls: None, address_overrides: BTreeMap::default() });
            let members = (1..).zip(&addresses).map(|(id, address)| (id, address.to_string())).collect();
            let settings = Settings { peer, members, ..Settings::new(dir.join(id.to_string()), id) };
            let group = Group::start(settings, Replica::new()).await.unwrap();
            let waiting = (id == 1).then(|| shared.clone());
            let on_reply = move |reply| waiting.iter().for_each(|shared| shared.handle_reply(&reply));
            nodes.push(Leader::start(group, order.clone(), Box::new(on_reply)));
        }
        shared.set_leader(nodes[0].clone());
        tokio::spawn(shared.clone().run(Shares::open(dir.to_owned(), NodeId(1)).unwrap()));
        (shared, nodes)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_new_leader_learns_of_waiters_immediately_even_if_the_last_never_responded() {
        let dir = tempfile::tempdir().unwrap();
        let (shared, nodes) = three_nodes(dir.path()).await;
        let tokens = Some(BucketLimit { rate: Rate::per_sec(1_000_000), burst: 1_000 });
        let pool = Op::SetPool {
            name: "m".into(),
            limits: PoolLimits { tokens, ..PoolLimits::default() },
            request_us_max: 1_000_000,
        };
        let up = Op::NodeUp { node: NodeId(1), boot_id: "boot".into(), life: 1 };
        let begun = async {
            while nodes[0].propose(vec![Op::Finalize { level: ledger::LEVEL }]).await.is_err() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            loop {
                match nodes[0].propose(vec![pool.clone(), up.clone()]).await.as_deref() {
                    Ok([Outcome::Pool(pool), Outcome::Up(incarnation)]) => return (*pool, *incarnation),
                    _ => tokio::time::sleep(Duration::from_millis(20)).await,
                }
            }
        };
        let (pool, incarnation) = tokio::time::timeout(SOON, begun).await.unwrap();
        shared.mark_registered(NodeId(1), incarnation, nodes[0].ledger_time());
        shared.reload_pools();
        // The request needs more than half of the burst, so no node admits it in memory.
        let spend = Spend::tokens(600);
        let priority = Priority(5);
        let request =
            Request { pool, priority, spend, weight: 600, tenant: None, tenants: Arc::from([]), replica: None };
        let first = nodes[0].group().leadership().borrow().leader.unwrap();
        // Each of the three nodes becomes the leader once, including this node.
        for next in [first % 3 + 1, (first + 1) % 3 + 1, first] {
            let lose = || {
                let mut state = shared.lock();
                let Decision::Wait(id) = state.holder.admit(clock_now(), &request) else { panic!("it was admitted") };
                // Drop the message that lists the request. The message is dated so late that the wait for its reply
                // outlasts the test.
                let late = BootTime(clock_now().0 + 60_000_000);
                if state.holder.next_message(late).is_some_and(|contact| !contact.queued.is_empty()) {
                    return Some(shared.enqueue(&mut state, id, &request, false).unwrap());
                }
                // An earlier message has no reply yet, so the node would consider itself cut off at that time.
                state.holder.cancel_wait(id);
                None
            };
            let lost = async {
                loop {
                    match lose() {
                        Some(place) => return place,
                        None => tokio::time::sleep(Duration::from_millis(20)).await,
                    }
                }
            };
            let mut place = tokio::time::timeout(SOON, lost).await.unwrap();
            nodes[0].group().transfer_leader(next).await.unwrap();
            let outcome = tokio::time::timeout(SOON, place.outcome()).await;
            assert!(matches!(outcome, Ok(Some(WaitOutcome::Granted { .. }))), "node {next} leads: {outcome:?}");
        }
        for node in nodes {
            node.group().shutdown().await;
        }
    }
}
