//! What others may read of the state: the leader's policy, metrics, and the admin's tables.

use super::node::{ChargedQuota, Reservation};
use super::slice::LentSlice;
use super::{Bucket, NodeRow, Pool, State, Tenant};
use crate::entry::{Amounts, LeaseId, LogPos, Retry};
use crate::model::{
    BucketLimit, ByRate, CallerAmounts, Credential, DegradedMode, Dimension, Epoch, FirewallRules, Incarnation,
    LocalClock, ModelList, NodeId, PoolId, PoolLimits, PoolTerms, QuotaKind, QuotaLimit, Scope, Spend, TenantLimits,
    Windows,
};
use crate::rules::Rules;
use crate::time::{LEASE_US, Stamp};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// A pool, as read at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolView {
    /// Its id.
    pub id: PoolId,
    /// Its label.
    pub name: Arc<str>,
    /// Its limits.
    pub limits: PoolLimits,
    /// What of them the ledger grants, the rest being shared out.
    pub common: PoolLimits,
    /// How nodes go on without a majority; none while that was never set.
    pub mode: Option<DegradedMode>,
    /// The longest that a request lives.
    pub request_us_max: u64,
    /// Another one whenever the limits were set; never 0.
    pub version: u64,
    /// Tokens.
    pub tokens: Option<BucketView>,
    /// Requests.
    pub requests: Option<BucketView>,
    /// Permits that nodes hold, used or not.
    pub permits_out: u64,
    /// Why nothing is granted any more, if so.
    pub frozen: Option<String>,
    /// Tokens of prompts, where these are limited apart.
    pub input_tokens: Option<BucketView>,
    /// Tokens of answers, where these are limited apart.
    pub output_tokens: Option<BucketView>,
    /// How its limits bind a request: what the ledger grants, and whose limits these are.
    pub terms: PoolTerms,
    /// What its provider says.
    pub provider: ProviderView,
}

/// What a pool's provider says of its limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProviderView {
    /// Its limits, as far as it named any.
    pub limits: PoolLimits,
    /// Until then it is left alone, since it refused a request.
    pub rests_until: Option<Stamp>,
    /// It is, or only the first request after that has gone.
    pub is_resting: bool,
}

/// A bucket, as read at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketView {
    /// Its limit.
    pub limit: BucketLimit,
    /// Units at hand.
    pub level: u64,
    /// Units with nodes.
    pub outstanding: u64,
    /// Units still owed.
    pub debt: u64,
}

/// A quota, as read at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaView {
    /// Which.
    pub kind: QuotaKind,
    /// Its limit.
    pub limit: QuotaLimit,
    /// The present window.
    pub window: u64,
    /// What is used of it.
    pub used: u64,
    /// What open reservations hold of it.
    pub pending: u64,
    /// What was used in the window before.
    pub used_before: u64,
    /// When it begins anew.
    pub next: Retry,
}

/// What a tenant's requests used of a quota in one window, by the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaTotal {
    /// Whose.
    pub scope: Scope,
    /// Of which quota.
    pub kind: QuotaKind,
    /// In which window.
    pub window: u64,
    /// What requests that have ended used, whatever was corrected by hand.
    pub used: u64,
    /// What open reservations hold.
    pub pending: u64,
    /// The clock that its windows go by, where the tenant has its own.
    pub clock: Option<LocalClock>,
}

/// A tenant, as read at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantView {
    /// Its limits.
    pub limits: TenantLimits,
    /// Its quotas.
    pub quotas: Vec<QuotaView>,
    /// Requests in flight, and what nodes hold for more.
    pub permits: u64,
    /// Requests over time.
    pub requests: Option<BucketView>,
    /// Tokens over time.
    pub tokens: Option<BucketView>,
    /// Tokens of prompts over time.
    pub input_tokens: Option<BucketView>,
    /// Tokens of answers over time.
    pub output_tokens: Option<BucketView>,
}

/// Tokens of a pool that a life of a node held at its end, charged in full by the ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The life.
    pub incarnation: Incarnation,
    /// Its last lease.
    pub epoch: Epoch,
    /// Label of the pool.
    pub pool: Arc<str>,
    /// What it had reported as spent under that lease.
    pub spent: u64,
    /// What it held beyond that.
    pub out: u64,
}

impl State {
    /// Where the log has been applied to.
    pub fn at(&self) -> LogPos {
        self.at
    }

    /// Ledger time.
    pub fn stamp(&self) -> Stamp {
        self.stamp
    }

    /// The windows that quotas count for.
    pub fn windows(&self) -> Windows {
        self.windows
    }

    /// Changes whenever a pool's limits do.
    pub fn pools_version(&self) -> u64 {
        self.pools_version
    }

    /// Every pool at `now`.
    pub fn pools(&self, now: Stamp) -> Vec<PoolView> {
        self.pools.iter().map(|(&id, pool)| pool_view(id, pool, now, self.rules_in_force())).collect()
    }

    /// Pools at `now`, each with the permits that `node` holds of it: those behind `after`, and so many at the most, since whoever
    /// reads holds up whoever applies entries.
    pub fn pools_behind(&self, after: Option<PoolId>, most: usize, now: Stamp, node: NodeId) -> Vec<(PoolView, u64)> {
        let first = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut attached: BTreeMap<PoolId, u64> = BTreeMap::new();
        let open = self.nodes.get(&node).into_iter().flat_map(|row| row.open.values());
        for reservation in open.filter(|reservation| reservation.attached) {
            *attached.entry(reservation.pool).or_default() += reservation.amounts.permits;
        }
        let pools = self.pools.range((first, Bound::Unbounded)).take(most).map(|(&id, pool)| {
            let leased = pool.leases.get(&node).map_or(0, |lease| lease.permits.out());
            (pool_view(id, pool, now, self.rules_in_force()), leased + attached.get(&id).copied().unwrap_or(0))
        });
        pools.collect()
    }

    /// One pool at `now`.
    pub fn pool(&self, name: &str, now: Stamp) -> Option<PoolView> {
        let id = *self.names.get(name)?;
        Some(pool_view(id, self.pools.get(&id)?, now, self.rules_in_force()))
    }

    /// Nodes with a lease that may hold a slice of a tenant's quotas: a reservation that takes nothing of a pool.
    pub(crate) fn holders(&self, scope: Scope) -> impl Iterator<Item = NodeId> {
        let is_slice = move |open: &Reservation| {
            !open.attached && open.amounts == Amounts::default() && open.tenants.iter().any(|hold| hold.scope == scope)
        };
        let leased = self.nodes.iter().filter(|(_, row)| self.stamp.0 < row.renewed.0 + LEASE_US);
        leased.filter(move |(_, row)| row.open.values().any(|open| is_slice(open))).map(|(&node, _)| node)
    }

    /// Returns the nodes with a lease that hold permits of each of these scopes, for requests or in slices.
    pub(crate) fn permit_holders(&self, scopes: BTreeSet<Scope>) -> BTreeMap<Scope, BTreeSet<NodeId>> {
        let mut holders: BTreeMap<Scope, BTreeSet<NodeId>> = BTreeMap::new();
        let leased = self.nodes.iter().filter(|(_, row)| !scopes.is_empty() && self.stamp.0 < row.renewed.0 + LEASE_US);
        for (&node, row) in leased {
            let holds = row.open.values().flat_map(|open| &open.tenants);
            for hold in holds.filter(|hold| hold.permit_held && scopes.contains(&hold.scope)) {
                holders.entry(hold.scope).or_default().insert(node);
            }
        }
        holders
    }

    /// Reservations of earlier lives of a node that were charged in full and may yet be corrected, with what that was.
    pub fn charged(&self, node: NodeId) -> Vec<(Incarnation, u64, Spend)> {
        let charged = self.charged.iter().filter(|((owner, ..), _)| *owner == node);
        let spend = |charges: &[ChargedQuota]| charges.first().map(|charge| charge.spend).unwrap_or_default();
        charged.map(|(&(_, incarnation, seq), charges)| (incarnation, seq, spend(charges))).collect()
    }

    /// What earlier lives of a node held at their ends, until the first report of its present life.
    pub fn losses(&self, node: NodeId) -> Vec<Loss> {
        let losses = self.nodes.get(&node).map_or(&[][..], |row| &row.losses);
        let losses = losses.iter().filter_map(|&(incarnation, burned)| {
            let pool = self.pools.get(&burned.pool)?.name.clone();
            Some(Loss { incarnation, epoch: burned.epoch, pool, spent: burned.spent, out: burned.out })
        });
        losses.collect()
    }

    /// One tenant at `now`.
    pub fn tenant_view(&self, scope: Scope, now: Stamp) -> Option<TenantView> {
        let tenant = self.rolled(self.tenants.get(&scope)?);
        let [tokens, requests, input_tokens, output_tokens] =
            tenant.buckets().map(|bucket| bucket.map(|bucket| bucket_view(bucket, now)));
        Some(TenantView {
            limits: tenant.limits,
            quotas: quota_views(&tenant),
            permits: tenant.permits,
            requests,
            tokens,
            input_tokens,
            output_tokens,
        })
    }

    /// At most so many tenants with quotas, in their order, those behind `after` only.
    pub fn quotas_behind(&self, after: Option<Scope>, most: usize) -> Vec<(Scope, Vec<QuotaView>)> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let with_quotas = self
            .tenants
            .range((from, Bound::Unbounded))
            .filter(|(_, tenant)| !tenant.quotas.is_empty() && tenant.session.is_none());
        with_quotas.take(most).map(|(&scope, tenant)| (scope, quota_views(&self.rolled(tenant)))).collect()
    }

    /// What was used of every quota that ever was, in the two windows that are open.
    pub fn quota_totals(&self) -> Vec<QuotaTotal> {
        let mut totals = Vec::new();
        for (&scope, tenant) in self.tenants.iter().filter(|(_, tenant)| tenant.session.is_none()) {
            for quota in &self.rolled(tenant).quotas {
                for window in [quota.now, quota.last].into_iter().filter(|window| window.index > 0) {
                    let used = window.used.saturating_add_signed(window.adjusted.saturating_neg());
                    let (kind, window, pending) = (quota.kind, window.index, window.pending);
                    totals.push(QuotaTotal { scope, kind, window, used, pending, clock: tenant.limits.clock });
                }
            }
        }
        totals
    }

    /// A tenant's row in the present windows.
    fn rolled(&self, tenant: &Tenant) -> Tenant {
        let mut tenant = tenant.clone();
        let windows = tenant.windows(self.windows);
        tenant.quotas.iter_mut().for_each(|quota| quota.roll(windows));
        tenant
    }

    /// Whether a key must be refused, by its SHA-256, whatever any store of keys has.
    pub fn is_revoked(&self, hash: &[u8; 32]) -> bool {
        self.revoked.contains(Credential::Hash(*hash))
    }

    /// Whether every key of a tenant must be refused.
    pub fn is_scope_revoked(&self, scope: Scope) -> bool {
        self.revoked.contains(Credential::Scope(scope))
    }

    /// How many keys and tenants are revoked.
    pub fn revoked_count(&self) -> usize {
        self.revoked.rows.len()
    }

    /// Changes whenever what is revoked does: whoever keeps keys then checks them again.
    pub fn revoked_version(&self) -> u64 {
        self.revoked.version
    }

    /// The limits that a tenant is held to, if the ledger has a row of it. They bind only above the version at hand.
    pub fn limits_of(&self, scope: Scope) -> Option<TenantLimits> {
        self.time_rules.limits_of(scope).or_else(|| self.tenants.get(&scope).map(|tenant| tenant.limits))
    }

    /// Changes whenever an operation sets a tenant's limits: whoever keeps limits then compares versions.
    pub fn limits_version(&self) -> u64 {
        self.limits_version
    }

    /// The level that the group has finalized: what it may write is known to builds of this level, and of higher ones.
    pub fn level(&self) -> u32 {
        self.level.max(1)
    }

    /// The rules of the firewall that hold.
    pub fn firewall(&self) -> FirewallRules {
        self.firewall
    }

    /// The models that were added to those of the nodes' files.
    pub fn models(&self) -> ModelList {
        self.models
    }

    /// Why a tenant's limit would refuse a request now, beside what waits already.
    pub fn tenant_refuses(
        &self,
        limits: &TenantLimits,
        amounts: CallerAmounts,
        queued: CallerAmounts,
        now: Stamp,
    ) -> Option<(Dimension, Retry)> {
        self.tenant_at(limits, now).refuses(amounts, queued, self.rules_in_force())
    }

    /// A tenant as it is at `now`, with these limits unless newer ones are known.
    pub(super) fn tenant_at(&self, limits: &TenantLimits, now: Stamp) -> Tenant {
        let limits = &self.time_rules.limits_with(limits);
        let mut tenant = match self.tenants.get(&limits.scope) {
            Some(tenant) => tenant.clone(),
            None => Tenant::new(*limits, self.windows, now, self.reserved),
        };
        tenant.touch(Some(limits), self.windows, now, self.reserved, self.rules_in_force());
        tenant
    }

    /// The present lease of a node.
    pub fn who(&self, node: NodeId) -> Option<LeaseId> {
        self.nodes.get(&node).map(|row| row.who(node))
    }

    /// A node's row.
    pub fn node(&self, node: NodeId) -> Option<&NodeRow> {
        self.nodes.get(&node)
    }

    /// Every node.
    pub fn nodes(&self) -> impl Iterator<Item = (NodeId, &NodeRow)> {
        self.nodes.iter().map(|(&node, row)| (node, row))
    }

    /// Leases that nobody renewed in time and that still hold something.
    pub(crate) fn due_expiries(&self, now: Stamp) -> impl Iterator<Item = LeaseId> + '_ {
        let due = self.nodes.iter().filter(move |(_, row)| now.0 >= row.renewed.0 + LEASE_US);
        due.filter(|&(&node, row)| self.holds_units(node, row)).map(|(&node, row)| row.who(node))
    }

    /// When the next lease ends unless it is renewed, or a lost permit comes back.
    pub(crate) fn next_expiry(&self) -> Option<Stamp> {
        let holding = self.nodes.iter().filter(|&(&node, row)| self.holds_units(node, row));
        let leases = holding.map(|(_, row)| Stamp(row.renewed.0 + LEASE_US));
        leases.chain(self.lost_dues()).min()
    }

    /// Whether permits of lost incarnations come back at `now`.
    pub(crate) fn lost_is_due(&self, now: Stamp) -> bool {
        self.lost_dues().any(|due| due <= now)
    }

    fn lost_dues(&self) -> impl Iterator<Item = Stamp> + '_ {
        let pools = self.pools.returning().flat_map(|(_, pool)| pool.lost.iter().map(|&(back, _)| back));
        let tenants = self.with_lost.iter().filter_map(|scope| self.tenants.get(scope));
        let tenants = tenants.flat_map(|tenant| tenant.lost.iter().map(|&(back, _)| back));
        let silent = self.pools.returning().flat_map(move |(_, pool)| {
            let held = pool.leases.iter().filter(|(_, lease)| lease.permits_unsettled && lease.permits.out() > 0);
            held.filter_map(|(node, _)| {
                let row = self.nodes.get(node)?;
                Some(Stamp(row.renewed.0 + LEASE_US + pool.request_us_max))
            })
        });
        let slices = self.nodes.values().filter_map(|row| self.silent_due(row));
        pools.chain(tenants).chain(silent).chain(slices)
    }

    /// Whether a node holds anything that its lease's end takes away, or puts in doubt.
    pub(crate) fn holds_units(&self, node: NodeId, row: &NodeRow) -> bool {
        let is_lent = |slice: LentSlice| slice.is_leased || (slice.permits > 0 && !row.is_silent);
        let is_held = |open: &Reservation| open.attached || open.slice.is_some_and(is_lent);
        self.pools.are_held_by(node) || row.open.values().any(|open| is_held(open))
    }

    #[cfg(test)]
    pub(crate) fn has_open(&self, node: u64, seq: u64) -> bool {
        self.nodes.get(&NodeId(node)).is_some_and(|row| row.open.contains_key(&seq))
    }

    /// Units that are out on any resource: zero after quiet.
    pub fn outstanding(&self) -> u64 {
        let out = |buckets: ByRate<Option<&Bucket>>| {
            buckets.into_iter().flatten().map(|bucket| bucket.outstanding).sum::<u64>()
        };
        let pools = self.pools.values().map(|pool| out(pool.buckets()) + pool.permits_out());
        let pending = |tenant: &Tenant| {
            let windows = tenant.quotas.iter().flat_map(|quota| [(quota.kind, quota.now), (quota.kind, quota.last)]);
            let now = tenant.windows(self.windows);
            let open = windows.filter(|(kind, window)| window.index + 1 >= now.of(*kind));
            open.map(|(_, window)| window.pending).fold(0, u64::saturating_add)
        };
        let tenants = self
            .tenants
            .values()
            .map(|tenant| out(tenant.buckets()).saturating_add(tenant.permits).saturating_add(pending(tenant)));
        pools.sum::<u64>() + tenants.sum::<u64>() + self.replicas.placed.len() as u64
    }

    /// What is wrong with the books of pools and tenants, if anything: L1, L5.
    pub fn breach(&self) -> Option<String> {
        for pool in self.pools.values() {
            if let Some(why) = pool.breach(self.rules) {
                return Some(format!("{}: {why}", pool.name));
            }
        }
        for tenant in self.tenants.values() {
            if let Some(why) = tenant.buckets().into_iter().flatten().find_map(|bucket| bucket.breach(self.rules)) {
                return Some(format!("{:?}: {why}", tenant.limits.scope));
            }
        }
        None
    }
}

pub(super) fn quota_views(tenant: &Tenant) -> Vec<QuotaView> {
    let views = tenant.quotas_in_force().map(|(quota, limit)| QuotaView {
        kind: quota.kind,
        limit: QuotaLimit { most: tenant.most(quota.kind, limit), ..limit },
        window: quota.now.index,
        used: quota.now.used,
        pending: quota.now.pending,
        used_before: quota.last.used,
        next: tenant.next_window(quota.kind),
    });
    views.collect()
}

fn pool_view(id: PoolId, pool: &Pool, now: Stamp, rules: Rules) -> PoolView {
    let (buckets, limits) = (pool.buckets(), pool.in_force().rates());
    let [tokens, requests, input_tokens, output_tokens] =
        std::array::from_fn(|kind| limits[kind].and(buckets[kind]).map(|bucket| bucket_view(bucket, now)));
    PoolView {
        id,
        name: pool.name.clone(),
        limits: pool.limits,
        common: pool.common,
        mode: pool.sharing.mode,
        request_us_max: pool.request_us_max,
        version: pool.version,
        tokens,
        requests,
        input_tokens,
        output_tokens,
        terms: pool.terms(rules),
        provider: ProviderView {
            limits: pool.provider.limits,
            rests_until: pool.rests_until(now, Rules::ALL),
            is_resting: pool.is_resting(),
        },
        permits_out: pool.permits_out(),
        frozen: pool.frozen.clone(),
    }
}

fn bucket_view(bucket: &Bucket, now: Stamp) -> BucketView {
    BucketView { limit: bucket.limit, level: bucket.level_at(now), outstanding: bucket.outstanding, debt: bucket.debt }
}

impl NodeRow {
    /// The number of the process's life, which grows with each start of the node.
    pub fn life(&self) -> u64 {
        self.life
    }

    /// When the lease was last renewed.
    pub fn renewed(&self) -> Stamp {
        self.renewed
    }
}
