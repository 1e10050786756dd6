//! The state of limits and of the cluster, as reported in response headers, metrics and the admin API.

use crate::error::AdminError;
use crate::limits::cluster_usage::{ClusterUsage, pool_usage};
use crate::limits::declared_limits::SeedTable;
use crate::limits::model_limits::sources;
use crate::limits::pool_view::PoolChange;
use crate::limits::quotas::QuotaLedger;
use crate::limits::revocations::KeyLedger;
use crate::limits::sessions::SessionLedger;
use crate::limits::time_rule_views::{base_limits, limit_origins, override_op};
use admin_api::limits::pools::{ModelLimitUsage, ModelLimitValues, ModelLimits};
use engine::admission::limit_status::{Health, LimitStatus, PoolGauge, Queue, RateGauge, Rates, mode_name};
use engine::admission::start::degraded_mode_op;
use engine::admission::waiting::SharedAdmission;
use engine::admission::{NodeLedger, clock_now};
use engine::{Circuits, ResponseStoreHandle};
use futures_util::future::BoxFuture;
use ledger::entry::{Op, Outcome};
use ledger::holder::HeldCapacity;
use ledger::model::{CircuitLimits, DegradedMode, NodeId, PoolLimits, Rate, Tenants};
use ledger::state::{BucketView, PoolView as LedgerPool, State};
use ledger::time::{BootTime, lease_end};
use raft::group::membership_check::ContactStatus;
use raft::{Leader, ProposeError};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The reason that the readiness check reports while the node is being drained.
pub(crate) const DRAINED_REASON: &str = "this node is being drained";
pub(crate) const REMOVED_REASON: &str = "this node was removed from the cluster";
pub(crate) const LEFT_REASON: &str = "this node has stopped participating in the cluster";
const JOINING_REASON: &str = "this node is still loading the cluster's state and settings";

/// The number of pools (models or targets with limits) to read from the replicated state at a time. Reads are batched
/// because each read blocks the node from applying log entries and admitting requests.
const READ_BATCH_SIZE: usize = 256;

/// The maximum time that a read waits for this node to catch up with the Raft leader. After that, the read uses this
/// node's possibly outdated copy of the replicated state, so that reads also work without a majority.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);

/// The maximum number of attempts to change a model's or target's limits when other requests are changing them
/// concurrently.
const ATTEMPTS_MAX: usize = 10;

/// The handle through which this node reads and changes the cluster's model limits, their current usage and the
/// cluster's membership. The admin API, the metrics and the rate limit response headers use it.
pub struct Capacity {
    shared: Arc<SharedAdmission>,
    pub(crate) leader: Leader,
    pub(crate) node: NodeId,
    keys: KeyLedger,
    /// The limits that the configuration declares for each pool (a model or target), by pool name.
    pub(crate) seeds: SeedTable,
    pub(crate) share_percent: u8,
    /// The tracker of each model's usage of its limits, summed over all nodes.
    pub(crate) cluster_usage: Arc<ClusterUsage>,
    /// Whether this process has joined the cluster, and has then tried to fetch the models and guardrail rules.
    pub(crate) has_synced: Arc<AtomicBool>,
}

impl Capacity {
    /// Creates the handle from `ledger`, this node's copy of the replicated cluster state.
    pub fn new(ledger: NodeLedger) -> Self {
        let NodeLedger { shared, leader, node, share_percent, pools } = ledger;
        let keys = KeyLedger::new(leader.clone());
        let seeds = SeedTable::default();
        seeds.replace_all(pools);
        let cluster_use = Arc::new(ClusterUsage::new(shared.clone(), leader.clone()));
        Self {
            shared,
            leader,
            node,
            keys,
            seeds,
            share_percent,
            cluster_usage: cluster_use,
            has_synced: Arc::default(),
        }
    }

    /// Returns whether this process has registered with the cluster.
    pub(crate) fn has_joined(&self) -> bool {
        self.shared.has_joined()
    }

    /// Returns the handle for revoking API keys in the replicated cluster state (the ledger).
    pub fn keys(&self) -> KeyLedger {
        self.keys.clone()
    }

    /// Returns the handle that reads the replicated cluster state and proposes changes to the Raft leader.
    pub fn leader(&self) -> &Leader {
        &self.leader
    }

    /// Returns the handle for reading and adjusting quota usage in the replicated cluster state (the ledger).
    pub fn quotas(&self) -> QuotaLedger {
        QuotaLedger::new(self.leader.clone(), self.shared.calendar().clone())
    }

    /// Returns the handle for listing, stopping and extending agent sessions in the replicated cluster state (the
    /// ledger).
    pub fn sessions(&self) -> SessionLedger {
        SessionLedger::new(self.leader.clone())
    }

    /// Starts the circuit breakers for upstream targets.
    pub fn start_circuits(&self, config: &gateway_config::Circuit) -> Circuits {
        let shared = self.shared.clone();
        let current_incarnation = Box::new(move || Some(shared.incarnation()).filter(|incarnation| incarnation.0 > 0));
        let limits = CircuitLimits { failures: config.failures, open_us: config.open_ms.saturating_mul(1_000) };
        Circuits::start(self.leader.clone(), self.node, current_incarnation, limits)
    }

    /// Starts the store that saves responses in `folder`, so that a retry with the same idempotency key gets the
    /// original response.
    pub fn start_response_store(&self, folder: PathBuf, config: &gateway_config::Idempotency) -> ResponseStoreHandle {
        ResponseStoreHandle::start(self.leader.clone(), self.node, folder, config)
    }

    fn pool(&self, name: &str) -> Option<LedgerPool> {
        let stamp = self.leader.ledger_time();
        self.leader.with_state(|state| state.pool(name, stamp))
    }

    /// Returns every pool (a model or target with limits) in this node's copy of the replicated state, reading them in
    /// batches of `READ_BATCH_SIZE`.
    fn all_pools(&self) -> Vec<LedgerPool> {
        let stamp = self.leader.ledger_time();
        let mut pools = Vec::<LedgerPool>::new();
        loop {
            let last = pools.last().map(|pool| pool.id);
            let read = |state: &State| state.pools_after(last, READ_BATCH_SIZE, stamp, self.node);
            let portion = self.leader.with_state(read);
            if portion.is_empty() {
                return pools;
            }
            pools.extend(portion.into_iter().map(|(pool, _)| pool));
        }
    }

    /// Builds the admin API view of a model's limits and current usage. `leased` is the capacity that nodes have
    /// reserved from the limits ahead of their requests. The part of `leased` that is not spent yet is shown as
    /// available.
    fn pool_view(&self, pool: &LedgerPool, leased: HeldCapacity) -> ModelLimits {
        let context = self.seeds.get(&pool.name).and_then(|seed| seed.context);
        let declared = |limits: &PoolLimits, mode| {
            ModelLimitValues::from(PoolChange { context, ..PoolChange::from_limits(limits, Some(mode)) })
        };
        let (share, waited_for) = self.leader.with_state(|state| state.share(pool.id, self.node));
        let share = share.filter(|_| waited_for.is_none());
        let mode = pool.mode.unwrap_or_default();
        let (base, set_by) = self.leader.with_state(|state| {
            let rules = state.time_rules();
            (base_limits(rules, &pool.name, pool.limits), limit_origins(rules, &pool.name, pool.limits))
        });
        let in_file = self.seeds.file_entry(&pool.name).filter(|seed| seed.limits != base || seed.mode != mode);
        let provider = pool.provider;
        let now = self.leader.ledger_time();
        ModelLimits {
            model: pool.name.to_string(),
            version: pool.version,
            limits: declared(&pool.limits, mode),
            usage: ModelLimitUsage {
                tokens_level: pool.tokens.map(|bucket| (bucket.level + leased.unspent[0]).min(bucket.limit.burst)),
                requests_level: pool.requests.map(|bucket| (bucket.level + leased.unspent[1]).min(bucket.limit.burst)),
                in_flight: leased.in_use,
                waiting: self.shared.queued_for_pool(pool.id),
            },
            own_share: share.map(|share| PoolChange::from_limits(&share, None).into()),
            in_file: in_file.map(|seed| declared(&seed.limits, seed.mode)),
            provider: (provider.limits != PoolLimits::default()).then(|| {
                let limits = PoolChange::from_limits(&provider.limits, None);
                PoolChange { burst_tokens: None, burst_requests: None, ..limits }.into()
            }),
            provider_rests_ms: provider.backoff_until.map(|until| until.0.saturating_sub(now.0).div_ceil(1_000)),
            sources: sources(&self.seeds, &pool.name, &pool.limits, mode, &set_by),
            set_by,
        }
    }

    /// Returns the limits of the model or target `name` from this node's copy of the replicated state, or `None` if it
    /// is unknown. The usage figures do not take the capacity that nodes have leased into account.
    pub(crate) fn local_pool(&self, name: &str) -> Option<ModelLimits> {
        Some(self.pool_view(&self.pool(name)?, HeldCapacity::default()))
    }

    /// Waits up to `CATCH_UP_TIMEOUT` for this node's copy of the cluster state to catch up with the leader. A failure
    /// is ignored, so that reads still work without a Raft majority.
    pub(crate) async fn try_catch_up(&self) {
        let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, self.leader.catch_up()).await;
    }

    /// Returns the limits and usage of all models, after waiting for this node to catch up with the Raft leader.
    pub(crate) async fn list_pools(&self) -> Result<Vec<ModelLimits>, AdminError> {
        self.catch_up().await?;
        Ok(self.list_local_pools().await)
    }

    /// Returns the limits and usage of all models from this node's copy of the cluster state, without waiting for the
    /// Raft leader. The limits may be outdated.
    pub(crate) async fn list_local_pools(&self) -> Vec<ModelLimits> {
        self.cluster_usage.refresh().await;
        let leases = self.cluster_usage.total_leases();
        let leased_for = |pool: &LedgerPool| leases.get(&pool.id).copied().unwrap_or_default();
        // The pool of a removed model is hidden once it has no limits and no running requests.
        let is_known = |pool: &&LedgerPool| {
            !self.seeds.is_orphaned(&pool.name) || pool.limits != PoolLimits::default() || leased_for(pool).in_use > 0
        };
        let pools = self.all_pools();
        let of_models = pools.iter().filter(|pool| !store::tool_limits::is_mcp_name(&pool.name));
        of_models.filter(is_known).map(|pool| self.pool_view(pool, leased_for(pool))).collect()
    }

    /// Waits until this node's copy of the replicated state has caught up with the cluster. Fails if a majority of the
    /// nodes cannot be reached.
    async fn catch_up(&self) -> Result<(), AdminError> {
        let caught_up = self.leader.catch_up().await;
        caught_up.then_some(()).ok_or_else(|| AdminError::Unavailable("a majority of the group".to_owned()))
    }

    /// Proposes one change to the replicated cluster state through Raft, and returns the outcome of applying it.
    pub(crate) async fn propose(&self, op: Op) -> Result<Option<Outcome>, AdminError> {
        self.propose_all(vec![op]).await
    }

    /// Proposes several changes to the replicated cluster state as one Raft log entry, and returns the outcome of
    /// applying the first change.
    async fn propose_all(&self, ops: Vec<Op>) -> Result<Option<Outcome>, AdminError> {
        match self.leader.propose_with_retry(ops).await {
            Ok(outcomes) => {
                self.shared.reload_pools();
                Ok(outcomes.into_iter().next())
            }
            Err(ProposeError::NotLeader { .. } | ProposeError::Stopped(_)) => {
                Err(AdminError::Unavailable("the ledger".to_owned()))
            }
            Err(ProposeError::Indeterminate) => Err(AdminError::Indeterminate(
                "Check the model's limits with `gateway model limits list` before you try again.".to_owned(),
            )),
        }
    }

    /// Sets the limits of a pool (a model or target), creating the pool if necessary.
    ///
    /// Limits that `change` omits keep their values, even if they are changed concurrently. If `version` is given, the
    /// change applies only if the limits are still at that version.
    pub(crate) async fn set_pool(
        &self,
        name: String,
        change: PoolChange,
        version: Option<u64>,
    ) -> Result<ModelLimits, AdminError> {
        if change.context.is_some() {
            return Err(AdminError::invalid(
                "context",
                "This endpoint cannot change a model's context length. Set `max_context_length` in the model's \
                 configuration instead.",
            ));
        }
        let Some(seed) = self.seeds.get(&name) else {
            let seeds = self.seeds.all();
            let nearest = gateway_config::nearest(&name, seeds.keys().map(|name| &**name)).map(str::to_owned);
            return Err(AdminError::UnknownPool { name, nearest });
        };
        let request_us_max = seed.request_us_max();
        // The ledger replaces all limits together, and only at the version that was read. Retrying on a conflict
        // preserves concurrent changes to the limits that `change` omits.
        for _ in 0..ATTEMPTS_MAX {
            self.catch_up().await?;
            let (now, read) = self.pool(&name).map(|pool| (pool.limits, pool.version)).unwrap_or_default();
            if version.is_some_and(|version| version != read) {
                return Err(AdminError::Stale(format!(
                    "The limits of model \"{name}\" were changed by another request, so your change was not saved. \
                     Review the current limits (version {read}) and try again."
                )));
            }
            let limits = change.apply_to(now)?;
            let op = Op::ChangePool { name: seed.name.clone(), version: read, limits, request_us_max };
            let held = self.leader.with_state(|state| override_op(state.time_rules(), &name, &change));
            if let Some(Outcome::Pool(_)) = self.propose_all([op].into_iter().chain(held).collect()).await? {
                if let Some(mode) = change.degraded_mode {
                    self.propose(degraded_mode_op(&self.leader, &seed.name, mode, self.share_percent)).await?;
                }
                let pool = self.pool(&name).ok_or_else(|| AdminError::not_found("model limits", &name))?;
                self.cluster_usage.refresh().await;
                let held = self.cluster_usage.total_leases().get(&pool.id).copied();
                return Ok(self.pool_view(&pool, held.unwrap_or_default()));
            }
        }
        Err(AdminError::Stale(format!(
            "The limits of model \"{name}\" are being changed by another request. Try again."
        )))
    }

    /// Removes the limits of the model or target `name`. If the name is still in the configuration, its entry in the
    /// replicated state is kept without limits. Otherwise, the entry is deleted.
    pub(crate) async fn remove_pool(&self, name: String) -> Result<(), AdminError> {
        self.catch_up().await?;
        if self.pool(&name).is_none() || store::tool_limits::is_mcp_name(&name) {
            return Err(AdminError::not_found("model limits", &name));
        }
        let op = match self.seeds.get(&name) {
            Some(seed) => {
                let request_us_max = seed.request_us_max();
                let limits = PoolLimits::default();
                Op::SetPool { name: seed.name.clone(), limits, request_us_max }
            }
            None => Op::RemovePool { name: name.as_str().into() },
        };
        self.propose(op).await.map(drop)
    }
}

impl LimitStatus for Capacity {
    fn rates(&self, pool: &str, tenants: &Tenants) -> Rates {
        let stamp = self.leader.ledger_time();
        let (pool, tenant_buckets) = self.leader.with_state(|state| {
            let tenant_buckets = tenants.iter().map(|limits| (limits, state.tenant_buckets(limits.scope, stamp)));
            (state.pool(pool, stamp), tenant_buckets.collect::<Vec<_>>())
        });
        let Some(pool) = pool else { return Rates::default() };
        let (held, caller_holdings) = {
            let state = self.shared.lock();
            (state.holder.pool_holdings(pool.id), state.holder.caller_holdings(tenants))
        };
        let (_, tokens, requests) = held;
        let mut rates = Rates {
            requests: pool.requests.map(|bucket| rate_gauge(bucket, requests)),
            tokens: pool.tokens.map(|bucket| rate_gauge(bucket, tokens)),
        };
        for (limits, [tokens, requests, ..]) in tenant_buckets {
            let full = |limit| BucketView { limit, level: limit.burst, outstanding: 0, debt: 0, spent: 0 };
            let bucket = |kept: Option<BucketView>, limit: Option<_>| kept.or_else(|| limit.map(full));
            let requests = bucket(requests, limits.requests);
            let tokens = bucket(tokens, limits.tokens);
            rates.requests =
                tighter_gauge(rates.requests, requests.map(|bucket| rate_gauge(bucket, caller_holdings.1)));
            rates.tokens = tighter_gauge(rates.tokens, tokens.map(|bucket| rate_gauge(bucket, caller_holdings.0)));
        }
        rates
    }

    fn refresh(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.cluster_usage.refresh())
    }

    fn pools(&self) -> Vec<PoolGauge> {
        let leases = self.cluster_usage.total_leases();
        let pools = self.all_pools();
        let now_us = base::clock::boot_us();
        let mut history = self.cluster_usage.history.lock();
        history.record(now_us, &pools);
        let gauge = |pool: LedgerPool| {
            let used = pool_usage(&pool, leases.get(&pool.id).copied().unwrap_or_default());
            PoolGauge {
                pool: pool.name.to_string(),
                limits: pool.limits,
                used: used.rates.map(Option::unwrap_or_default),
                rate_per_mille: history.per_mille(now_us, &pool),
                in_flight: used.in_flight,
            }
        };
        pools.into_iter().map(gauge).collect()
    }

    fn limits(&self, pool: &str) -> Option<PoolLimits> {
        self.pool(pool).map(|pool| pool.limits)
    }

    fn queued_by_priority(&self) -> Vec<u64> {
        self.shared.queued_by_priority()
    }

    fn queues(&self) -> Vec<Queue> {
        self.shared.queues()
    }

    fn starvation_prevented(&self) -> u64 {
        self.shared.aged_grants()
    }

    fn inversion_max(&self) -> Duration {
        self.leader.inversion_max()
    }

    fn lease_age(&self) -> Option<Duration> {
        let until = self.shared.lock().holder.lease_until();
        let sent_us = until.0.checked_sub(lease_end(BootTime(0)).0)?;
        Some(Duration::from_micros(clock_now().0.saturating_sub(sent_us)))
    }

    fn is_confirmed(&self) -> bool {
        self.leader.group().contact_status() == ContactStatus::Confirmed
    }

    fn warnings(&self) -> Vec<&'static str> {
        self.own_warnings()
    }

    fn nodes_too_far(&self) -> Vec<(u64, Duration)> {
        self.leader.group().members_too_far()
    }

    fn last_stall(&self) -> Option<(Duration, Duration)> {
        self.leader.group().last_stall()
    }

    fn ledgers_differ(&self) -> bool {
        self.leader.group().ledgers_differ()
    }

    fn overdue_period(&self) -> Option<&'static str> {
        // Without a majority, this node's copy of the ledger is outdated, and another finding names the cause.
        self.shared.overdue_period().filter(|_| self.is_confirmed())
    }

    fn health(&self) -> Health {
        if self.leader.group().watch_fatal_error().borrow().is_some() {
            return Health::NotReady(LEFT_REASON);
        }
        if self.leader.with_state(|state| state.is_leaving(self.node)) {
            return Health::NotReady(DRAINED_REASON);
        }
        // A lease was also confirmed by a majority, and a busy node always has a lease.
        let has_lease = self.shared.lock().holder.lease_until() > clock_now();
        let contact = self.leader.group().contact_status();
        let ready =
            if self.has_synced.load(Ordering::Acquire) { Health::Ready } else { Health::NotReady(JOINING_REASON) };
        let modes = match (contact, self.shared.degraded_modes()) {
            (ContactStatus::Isolated, _) if has_lease => return ready,
            (ContactStatus::Removed, _) => return Health::NotReady(REMOVED_REASON),
            (ContactStatus::Confirmed, None) => return ready,
            (_, Some(modes)) => modes,
            // These are the modes that would apply if a request arrived.
            (ContactStatus::Isolated, None) => self.shared.modes_if_isolated(),
        };
        for mode in [DegradedMode::FailOpen, DegradedMode::FairShare] {
            if modes.contains(&mode) {
                return Health::Degraded(mode_name(mode));
            }
        }
        Health::NotReady("this node cannot reach a majority of the cluster")
    }

    fn degraded_modes(&self) -> Vec<DegradedMode> {
        let has_lease = self.shared.lock().holder.lease_until() > clock_now();
        let mut modes = match (self.leader.group().contact_status(), self.shared.degraded_modes()) {
            (_, Some(modes)) => modes,
            // Report the modes that would apply if a request arrived, so that an alert does not depend on traffic.
            (ContactStatus::Isolated, None) if !has_lease => self.shared.modes_if_isolated(),
            _ => return Vec::new(),
        };
        if modes.is_empty() || !self.shared.has_pools(self.seeds.all().keys().map(|name| &**name)) {
            modes.push(DegradedMode::FailClosed);
        }
        modes
    }

    fn degraded_mode_name(&self, pool: &str) -> Option<&'static str> {
        self.shared.degraded_mode(pool).map(mode_name)
    }

    fn served_without_lease(&self) -> (u64, u64) {
        self.shared.lock().holder.leaseless_request_counts()
    }
}

fn rate_gauge(bucket: BucketView, held: u64) -> RateGauge {
    let remaining = (bucket.level + held).min(bucket.limit.burst);
    let missing = bucket.limit.burst - remaining + bucket.debt;
    RateGauge { limit: bucket.limit.burst, remaining, reset: refill_time(missing, bucket.limit.rate) }
}

fn refill_time(units: u64, rate: Rate) -> Duration {
    let us = u128::from(units) * u128::from(rate.per_us) / u128::from(rate.units.max(1));
    Duration::from_micros(u64::try_from(us).unwrap_or(u64::MAX))
}

fn tighter_gauge(one: Option<RateGauge>, other: Option<RateGauge>) -> Option<RateGauge> {
    match (one, other) {
        (Some(one), Some(other)) if other.remaining < one.remaining => Some(other),
        (one, other) => one.or(other),
    }
}
