//! A tenant's row: its buckets, its permits and its quotas. It exists only while it differs from a new one.

use super::bucket::Bucket;
use super::form;
use super::node::ChargedQuota;
use super::quota::{HeldQuotas, Quota};
use super::session::Session;
use crate::entry::{Effect, Outcome, Retry};
use crate::model::{
    BucketLimit, ByRate, CallerAmounts, Dimension, QuotaKind, QuotaLimit, QuotaUnit, QuotaWindow, ScopeKind, Spend,
    TenantLimits, Windows,
};
use crate::rules::Rules;
use crate::time::Stamp;
use serde::{Deserialize, Serialize};

/// Minima of headroom kept for a tenant's bucket; older ones merge, so a late refund may count less, never more.
const TENANT_MINIMA: usize = 32;

/// What a tenant has used of its limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenant {
    pub(crate) limits: TenantLimits,
    pub(crate) requests: Option<Bucket>,
    pub(crate) tokens: Option<Bucket>,
    /// Permits held by open reservations.
    pub(crate) permits: u64,
    /// Permits of lost incarnations, with the time at which they come back.
    pub(crate) lost: Vec<(Stamp, u64)>,
    /// One for each kind that was ever limited.
    pub(crate) quotas: Vec<Quota>,
    /// The day on which its limits were set by an operation of their own.
    pub(crate) set_on: Option<u64>,
    /// What it is as a session, if it is one.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub(crate) session: Option<Box<Session>>,
    /// Tokens of prompts over time.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub(crate) input_tokens: Option<Bucket>,
    /// Tokens of answers over time.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub(crate) output_tokens: Option<Bucket>,
}

/// What one reservation holds of one tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TenantHold {
    pub(crate) scope: crate::model::Scope,
    pub(crate) spend: Spend,
    /// Whether the tenant had that limit when the hold was made.
    pub(crate) requests_held: bool,
    pub(crate) tokens_held: bool,
    pub(crate) permit_held: bool,
    pub(crate) quotas: HeldQuotas,
    /// The count of reservations that it was: refunds go back to here.
    pub(crate) mark: u64,
    /// Whether the tenant limited tokens of prompts, and of answers, apart.
    #[serde(serialize_with = "form::write::<2, _, _>", deserialize_with = "form::read::<2, _, _>")]
    pub(crate) apart_held: [bool; 2],
}

impl TenantHold {
    /// Whether it holds of each rate.
    fn rates_held(&self) -> ByRate<bool> {
        [self.tokens_held, self.requests_held, self.apart_held[0], self.apart_held[1]]
    }
}

impl Tenant {
    /// A tenant that has used nothing, where `mark` reservations have been made.
    pub(crate) fn new(limits: TenantLimits, windows: Windows, now: Stamp, mark: u64) -> Self {
        let bucket = |limit: BucketLimit| Bucket::new_since(mark, limit, now, TENANT_MINIMA);
        let [tokens, requests, input_tokens, output_tokens] = limits.rates().map(|limit| limit.map(bucket));
        Self {
            limits,
            requests,
            tokens,
            input_tokens,
            output_tokens,
            permits: 0,
            lost: Vec::new(),
            quotas: limits.quotas.iter().map(|(kind, _)| Quota::new(kind, limits.windows(windows))).collect(),
            set_on: None,
            session: (limits.scope.kind == ScopeKind::Session).then(|| Box::new(Session::on(windows.day))),
        }
    }

    /// Its buckets; none where nothing is limited.
    pub(crate) fn buckets(&self) -> ByRate<Option<&Bucket>> {
        [self.tokens.as_ref(), self.requests.as_ref(), self.input_tokens.as_ref(), self.output_tokens.as_ref()]
    }

    fn buckets_mut(&mut self) -> ByRate<Option<&mut Bucket>> {
        self.places().map(Option::as_mut)
    }

    /// Where its buckets stand, or would.
    fn places(&mut self) -> ByRate<&mut Option<Bucket>> {
        [&mut self.tokens, &mut self.requests, &mut self.input_tokens, &mut self.output_tokens]
    }

    /// Brings the row to the present: time, windows, and limits when these are newer.
    pub(crate) fn touch(
        &mut self,
        limits: Option<&TenantLimits>,
        windows: Windows,
        now: Stamp,
        mark: u64,
        rules: Rules,
    ) {
        // Time that has passed counts by the old limits.
        for bucket in self.buckets_mut().into_iter().flatten() {
            bucket.mark = mark;
            bucket.advance(now, rules);
        }
        let known = self.limits.rates();
        for (bucket, limit) in self.places().into_iter().zip(known) {
            bucket.take_if(|bucket| limit.is_none() && bucket.outstanding == 0);
        }
        if let Some(limits) = limits {
            self.limits.clock = self.limits.latest_clock(limits);
        }
        let windows = self.windows(windows);
        self.quotas.iter_mut().for_each(|quota| quota.roll(windows));

        // Nodes may bring older copies of the limits for a while, so only a newer version counts.
        let is_newer = |limits: &&TenantLimits| {
            limits.is_newer_than(self.limits.version)
                || rules.large_requests_go && limits.bursts_more_than(&self.limits)
        };
        let Some(limits) = limits.filter(is_newer) else { return };
        let before = std::mem::replace(&mut self.limits, *limits);
        // What was spent for good may go on if more is allowed; if not, the next request is refused again.
        let is_session = limits.scope.kind == ScopeKind::Session;
        let is_changed = |kind| is_session || before.quotas.get(kind) != limits.quotas.get(kind);
        let totals = self.quotas.iter_mut().filter(|quota| quota.kind.is_total());
        totals.filter(|quota| is_changed(quota.kind)).for_each(Quota::reopen);
        // A quota that is no longer limited keeps its use: it may be limited again within its window.
        for (kind, _) in limits.quotas.iter() {
            if self.quota(kind).is_none() {
                self.quotas.push(Quota::new(kind, windows));
            }
        }
        for (bucket, limit) in self.places().into_iter().zip(limits.rates()) {
            match (bucket.as_mut(), limit) {
                (Some(bucket), Some(limit)) => bucket.set_limit(limit),
                // What nodes hold of a limit that is gone has yet to come back.
                (Some(bucket), None) if bucket.outstanding > 0 => {}
                (_, limit) => *bucket = limit.map(|limit| Bucket::new_since(mark, limit, now, TENANT_MINIMA)),
            }
        }
    }

    /// Why one more request, or a slice, does not fit beside those that are `queued` already; none when it does.
    pub(crate) fn refuses(
        &self,
        amounts: CallerAmounts,
        queued: CallerAmounts,
        rules: Rules,
    ) -> Option<(Dimension, Retry)> {
        if self.session.as_deref().is_some_and(Session::is_stopped) {
            return Some((Dimension::Quota(QuotaWindow::Total.money()), Retry::Ended));
        }
        // Quotas come first, since their wait is the longest: after a shorter one the request would be refused again.
        // What costs nothing passes one that is spent.
        let hard = self.limits.quotas.iter().filter(|&(kind, limit)| !limit.soft && kind.of_all(amounts) > 0);
        let mut held_up = None;
        for (kind, limit) in hard {
            let (used, held) = self.quota(kind).map_or((0, 0), |quota| (quota.now.used, quota.now.pending));
            // What running requests may use counts as used (rule m).
            let held = if rules.holds_count { held.saturating_add(kind.of_all(queued)) } else { 0 };
            let wanted = used.saturating_add(kind.of_all(amounts));
            let most = self.most(kind, limit);
            if wanted > most {
                return Some((kind.dimension(), self.next_window(kind)));
            }
            if wanted.saturating_add(held) > most && held_up.is_none() {
                // Running requests will hardly use all that they hold, but each of them counts as one.
                let is_spent = kind.unit() == QuotaUnit::Requests;
                held_up = Some((kind.dimension(), if is_spent { self.next_window(kind) } else { Retry::OnRelease }));
            }
        }
        if held_up.is_some() {
            return held_up;
        }
        if let Some(limit) = self.limits.concurrent.filter(|_| amounts.permits > 0) {
            let lost: u64 = self.lost.iter().map(|&(_, permits)| permits).sum();
            let out = self.permits.saturating_add(lost).saturating_add(queued.permits);
            if out.saturating_add(amounts.permits) > limit {
                return Some((Dimension::Concurrent, Retry::OnRelease));
            }
        }
        let (limits, buckets) = (self.limits.rates(), self.buckets());
        let (costs, queued) = (amounts.rates(), queued.rates());
        // Requests come first: they are what a client sees at once.
        for kind in [1, 0, 2, 3].into_iter().filter(|_| amounts.requests > 0) {
            let (Some(_), Some(bucket)) = (limits[kind], buckets[kind]) else { continue };
            let (dimension, cost) = (Dimension::RATES[kind], costs[kind]);
            let wanted = cost.saturating_add(queued[kind]);
            if !(bucket.covers(wanted) || queued[kind] == 0 && bucket.lets_through(cost, rules)) {
                let most = if rules.large_requests_go { bucket.limit.request_max() } else { bucket.limit.burst };
                let retry = match bucket.has(wanted, rules) {
                    Some(at) => Retry::At(at),
                    None if cost > most => Retry::Never(most),
                    // It would fit alone, but never beside those that wait: some of them have to end first.
                    None => Retry::OnRelease,
                };
                return Some((dimension, retry));
            }
        }
        None
    }

    /// Takes what `refuses` allowed, as reservation number `mark`. What `is_lent` is leased of rates, and not spent.
    pub(crate) fn take(&mut self, amounts: CallerAmounts, is_lent: bool, windows: Windows, mark: u64) -> TenantHold {
        let (limits, spend) = (self.limits, amounts.spend);
        for ((bucket, limit), units) in self.buckets_mut().into_iter().zip(limits.rates()).zip(amounts.rates()) {
            let (Some(bucket), Some(_)) = (bucket, limit) else { continue };
            bucket.mark = mark;
            bucket.lease(units);
            if !is_lent {
                bucket.spend(units);
            }
        }
        if let Some(session) = &mut self.session {
            session.note_request(windows);
        }
        let permit_held = limits.concurrent.is_some();
        if permit_held {
            self.permits += amounts.permits;
        }
        let mut quotas = HeldQuotas::new(self.windows(windows), limits.clock.map(|clock| clock.ahead));
        for (kind, _) in limits.quotas.iter().filter(|_| !amounts.is_of_permits()) {
            if let Some(quota) = self.quotas.iter_mut().find(|quota| quota.kind == kind) {
                quota.take(kind.of_all(amounts));
                quotas.hold(kind);
            }
        }
        TenantHold {
            scope: limits.scope,
            spend,
            requests_held: limits.requests.is_some(),
            tokens_held: limits.tokens.is_some(),
            permit_held,
            quotas,
            mark,
            apart_held: [limits.input_tokens.is_some(), limits.output_tokens.is_some()],
        }
    }

    /// The request of a hold has started: what was leased for it of rates is spent, and what comes back is refunded from here on.
    pub(crate) fn start(&mut self, hold: &mut TenantHold, mark: u64) {
        let (held, units) = (hold.rates_held(), hold.spend.rates(1));
        for (kind, bucket) in self.buckets_mut().into_iter().enumerate().filter(|&(kind, _)| held[kind]) {
            let Some(bucket) = bucket else { continue };
            bucket.mark = mark;
            bucket.spend(units[kind]);
        }
        hold.mark = mark;
    }

    /// Ends the hold of one request with what was used, its permit apart; `None` gives everything back.
    pub(crate) fn end(&mut self, hold: &TenantHold, used: Option<Spend>, rules: Rules, effects: &mut Vec<Effect>) {
        let spent = used.unwrap_or_default();
        // Only limits that it was held to when it was made count its end: a limit may have come, or gone, since. A request that was sent
        // stays counted in a rate of requests, whatever it used.
        let (spent_rates, held_rates) = (spent.rates(0), hold.spend.rates(1));
        let mut is_settled = hold.rates_held();
        is_settled[1] &= used.is_none();
        for (kind, bucket) in self.buckets_mut().into_iter().enumerate().filter(|&(kind, _)| is_settled[kind]) {
            let Some(bucket) = bucket else { continue };
            let (used, held) = (spent_rates[kind], held_rates[kind]);
            if used > held {
                bucket.overrun(used - held);
            } else {
                bucket.refund(hold.mark, held - used, rules);
            }
        }
        self.settle_quotas(hold, used, effects);
    }

    /// Books what was used of the quotas that a hold was of; `None` gives everything back.
    pub(crate) fn settle_quotas(&mut self, hold: &TenantHold, used: Option<Spend>, effects: &mut Vec<Effect>) {
        let is_session = self.session.is_some();
        for quota in &mut self.quotas {
            let Some(window) = hold.quotas.window(quota.kind) else { continue };
            let spent = used.map_or(0, |used| quota.kind.of(used));
            quota.settle(window, quota.kind.of(hold.spend), spent);
            if let Some(limit) = self.limits.quotas.get(quota.kind).filter(|_| !is_session) {
                quota.note_levels(self.limits.scope, limit, effects);
            }
        }
    }

    /// What is left of the smallest quota that refuses, of those that count this.
    pub(crate) fn quota_left(&self, unit: QuotaUnit) -> Option<u64> {
        let hard = self.limits.quotas.iter().filter(|(kind, limit)| !limit.soft && kind.unit() == unit);
        hard.map(|(kind, limit)| self.most(kind, limit).saturating_sub(self.taken(kind))).min()
    }

    /// What a quota allows; of a session that is what its client asked for, and what was added.
    pub(crate) fn most(&self, kind: QuotaKind, limit: QuotaLimit) -> u64 {
        self.session.as_deref().map_or(limit.most, |session| session.most(kind, limit))
    }

    /// A request was refused since a quota has too little left.
    pub(crate) fn exhausted(&mut self, kind: QuotaKind, effects: &mut Vec<Effect>) -> Outcome {
        let (Some(limit), scope) = (self.limits.quotas.get(kind), self.limits.scope) else { return Outcome::Nothing };
        let Some(quota) = self.quotas.iter_mut().find(|quota| quota.kind == kind) else { return Outcome::Nothing };
        if quota.is_exhausted() || limit.soft {
            return Outcome::Nothing;
        }
        quota.exhausted(scope, limit, effects);
        Outcome::Done
    }

    /// Lowers what an expired hold was charged, in the windows that it names.
    pub(crate) fn correct(&mut self, charge: &ChargedQuota, used: Spend) {
        for quota in &mut self.quotas {
            if let Some(window) = charge.quotas.window(quota.kind) {
                quota.correct(window, quota.kind.of(charge.spend), quota.kind.of(used));
            }
        }
    }

    /// Adds to what was used of a quota in the present window, or takes from it.
    pub(crate) fn adjust(&mut self, kind: QuotaKind, delta: i64, effects: &mut Vec<Effect>) -> Outcome {
        let Some(limit) = self.limits.quotas.get(kind) else { return Outcome::Nothing };
        let Some(quota) = self.quotas.iter_mut().find(|quota| quota.kind == kind) else { return Outcome::Nothing };
        quota.adjust(delta);
        quota.note_levels(self.limits.scope, limit, effects);
        Outcome::Done
    }

    /// Calls of a window cost more than they were charged, or less.
    pub(crate) fn reprice(&mut self, kind: QuotaKind, window: u64, delta: i64, effects: &mut Vec<Effect>) -> Outcome {
        let Some(quota) = self.quotas.iter_mut().find(|quota| quota.kind == kind) else { return Outcome::Nothing };
        if !quota.reprice(window, delta) {
            return Outcome::Nothing;
        }
        if let Some(limit) = self.limits.quotas.get(kind) {
            quota.note_levels(self.limits.scope, limit, effects);
        }
        Outcome::Done
    }

    /// A tenant's quota of a kind, if it is or was limited.
    pub(crate) fn quota(&self, kind: QuotaKind) -> Option<&Quota> {
        self.quotas.iter().find(|quota| quota.kind == kind)
    }

    /// The quotas in force, with their use.
    pub(crate) fn quotas_in_force(&self) -> impl Iterator<Item = (&Quota, QuotaLimit)> {
        self.limits.quotas.iter().filter_map(|(kind, limit)| Some((self.quota(kind)?, limit)))
    }

    /// The windows that it counts for when these are the group's. None goes back, whatever its clocks do: a day that has begun goes on.
    pub(crate) fn windows(&self, group: Windows) -> Windows {
        let windows = self.limits.windows(group);
        self.quotas.iter().fold(windows, |windows, quota| windows.not_before(quota.kind, quota.now.index))
    }

    /// When a quota begins anew.
    pub(crate) fn next_window(&self, kind: QuotaKind) -> Retry {
        Retry::of_window(self.limits.clock, kind, self.quota(kind).map_or(0, |quota| quota.now.index))
    }

    fn taken(&self, kind: QuotaKind) -> u64 {
        self.quota(kind).map_or(0, Quota::taken)
    }

    /// Whether time moves nothing in the row, or has moved it already.
    pub(crate) fn is_present(&self, windows: Windows) -> bool {
        let windows = self.windows(windows);
        self.buckets().iter().all(Option::is_none) && self.quotas.iter().all(|quota| quota.is_present(windows))
    }

    /// Whether it is a session that had no request for long and has none now.
    pub(crate) fn is_over(&self, windows: Windows, rules: Rules) -> bool {
        let is_quiet =
            self.permits == 0 && self.lost.is_empty() && self.quotas.iter().all(|quota| quota.now.pending == 0);
        is_quiet && self.session.as_deref().is_some_and(|session| session.is_over(windows, rules))
    }

    /// Whether, brought to the present, it is as a new row would be. One whose limits were set stays through the next day: by
    /// then every node has read them from the store.
    pub(crate) fn is_idle(&self, windows: Windows, now: Stamp) -> bool {
        let is_known = self.set_on.is_none_or(|day| windows.day > day + 1);
        let own = self.windows(windows);
        let quota_idle = self.quotas.iter().all(|quota| quota.is_empty(own));
        let buckets_full = self.buckets().into_iter().flatten().all(|bucket| bucket.is_full_at(now));
        is_known && self.permits == 0 && self.lost.is_empty() && quota_idle && buckets_full
    }
}
