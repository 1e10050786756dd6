//! The lifecycle of a request on a simulated node, from arrival to settlement.

use super::*;
use crate::holder::LeaseHolder;
use crate::model::KeyId;

impl World {
    pub(super) fn arrive(&mut self, node: usize) {
        if self.now >= self.setup.busy_us {
            return;
        }
        let gap = self.chance.between(1, 2 * self.gap_us);
        self.after(gap, Event::Arrive(node));
        if !self.nodes[node].alive {
            return;
        }
        if self.setup.hours {
            self.look_at_hours(node);
        }
        let jerk = if self.setup.plenty { self.chance.between(1, 12) } else { 1 };
        (0..jerk).for_each(|_| self.ask(node));
    }

    pub(super) fn ask(&mut self, node: usize) {
        let is_large = self.setup.large && self.chance.per_mille(2);
        let tokens =
            if is_large { self.chance.between(LARGE_MAX / 4, LARGE_MAX) } else { self.chance.between(10, 400) };
        let least = if self.setup.saturated { tokens * 3 / 4 } else { tokens / 20 };
        let limited = self.setup.tenants && self.next_job.is_multiple_of(3);
        let tenant = tenant(self.setup.plenty);
        let tenants = match (limited, self.setup.sessions) {
            (true, true) => Arc::from([tenant, session()]),
            (true, false) if self.setup.rates => Arc::from([with_rates(tenant)]),
            (true, false) => Arc::from([tenant]),
            (false, _) => Arc::from([]),
        };
        // Some requests have no output cap, so they reserve more from quotas than from rate limits.
        let extra_tokens = if self.chance.per_mille(50) { self.chance.between(1, 4 * tokens) } else { 0 };
        let request = Request {
            pool: POOL,
            priority: Priority(self.chance.between(0, 9) as u8),
            spend: Spend { tokens, cost_nano_usd: tokens * PRICE, extra_tokens, ..Spend::default() },
            weight: tokens,
            tenant: None,
            tenants,
            replica: None,
        };
        let used = self.chance.between(least, tokens);
        let longest = match (self.setup.saturated, self.setup.plenty) {
            (true, _) => 500_000,
            // Some requests outlive the quota slice that admitted them.
            (_, true) if limited && self.chance.per_mille(50) => 3_000_000,
            (_, true) => 40_000,
            _ => 3_000_000,
        };
        let runs_us = self.chance.between(1_000, longest);
        self.next_job += 1;
        let job = Job { id: self.next_job, request, arrived_us: self.now, used, runs_us };
        let job = self.maybe_of_rare_caller(job);
        let job = self.assign_one_of_many_callers(job);
        let job = self.assign_subteam(node, job);
        self.admit(node, job);
    }

    pub(super) fn admit(&mut self, node: usize, job: Job) {
        let life = self.nodes[node].life;
        let now = self.nodes[node].boot(self.now);
        let holder = &mut self.nodes[node].holder;
        // The gateway confirms an admission when it sends the request, except for a provider's batch service.
        let admit = if job.id.is_multiple_of(7) { LeaseHolder::admit } else { LeaseHolder::admit_provisionally };
        match admit(holder, now, &job.request) {
            Decision::Admit(ticket) => {
                self.check_rest(node);
                self.report.local += u64::from(!ticket.is_without_lease() && self.now >= WARM_US);
                self.report.served_from_quota_slices += u64::from(ticket.reservation().is_some());
                self.record_slice_admission(node, ticket.reservation(), &job);
                self.go(node, ticket, job);
            }
            Decision::Wait(wait) => {
                self.nodes[node].waiting.insert(wait, job);
                if self.chance.per_mille(100) {
                    let patience = self.chance.between(100_000, 8_000_000);
                    self.after(patience, Event::Leave { node, life, wait });
                }
            }
            Decision::TooLarge { .. } | Decision::UnknownPool => {}
        }
        self.schedule_poll(node);
    }

    pub(super) fn go(&mut self, node: usize, ticket: crate::holder::Ticket, job: Job) {
        self.report.admitted += u64::from(self.now >= WARM_US);
        self.report.served_from_shares += u64::from(ticket.is_without_lease());
        let id = job.id;
        let life = self.nodes[node].life;
        self.nodes[node].running.insert(id, Running { ticket, job, arrival: None, of_tenant: None });
        let stall = if self.setup.faults.pauses && self.chance.per_mille(10) { 300_000 } else { 3_000 };
        let delay = self.chance.between(0, stall);
        self.after(delay, Event::Send { node, life, id });
    }

    pub(super) fn send_request(&mut self, node: usize, life: u64, id: u64) {
        if self.nodes[node].life != life {
            return;
        }
        let now = self.nodes[node].boot(self.now);
        let Some(mut running) = self.nodes[node].running.remove(&id) else { return };
        if !running.ticket.is_expired(now) {
            self.nodes[node].holder.confirm(&mut running.ticket);
            self.schedule_poll(node);
        }
        if !self.nodes[node].holder.can_send(now, &running.ticket) {
            self.nodes[node].holder.release(running.ticket);
            self.admit(node, running.job);
            return;
        }
        // A request counts for its reservation until it settles, and for its actual usage afterward.
        let tokens = self.tokens.book(self.now, running.job.used);
        self.requests.book(self.now, 1);
        running.arrival = Some(tokens);
        self.upstream.insert(id);
        let in_flight = self.upstream.len() as u64;
        if let Some(permits) = self.limits.concurrent {
            self.report.in_flight_max = self.report.in_flight_max.max(in_flight);
            self.report.in_flight_excess = self.report.in_flight_excess.max(in_flight.saturating_sub(permits));
        }
        self.report.served += 1;
        if self.setup.rates && !running.job.request.tenants.is_empty() {
            running.of_tenant = Some(self.tenant.tokens.book(self.now, running.job.used));
            self.tenant.requests.book(self.now, 1);
            self.tenant.upstream.insert(id);
            let beyond = (self.tenant.upstream.len() as u64).saturating_sub(TENANT_PERMITS);
            self.report.in_flight_excess = self.report.in_flight_excess.max(beyond);
        }
        self.check_rare_caller(&running.job);
        self.record_caller_usage(&running.job);
        self.record_subteam_usage(&running.job);
        if self.setup.tenants && !running.job.request.tenants.is_empty() {
            self.report.cost += monthly(self.setup.plenty).0.units_for_request(spent(&running.job));
            self.report.session_cost += u64::from(self.setup.sessions) * spent(&running.job).cost_nano_usd;
        }
        let runs_us = running.job.runs_us;
        self.nodes[node].running.insert(id, running);
        if self.setup.rates && id.is_multiple_of(4) {
            self.after(runs_us / 2, Event::Abandon { node, life, id });
        }
        self.after(runs_us, Event::UpstreamDone(id));
        self.after(runs_us + 10, Event::Finish { node, life, id });
    }

    /// Lets the client of a running request leave, which frees its tenant's permit while the upstream continues.
    pub(super) fn abandon(&mut self, node: usize, life: u64, id: u64) {
        let here = &mut self.nodes[node];
        let is_serving = here.life == life && here.state.level() >= crate::SERVING_LEVEL;
        if let Some(running) = here.running.get_mut(&id).filter(|_| is_serving) {
            here.holder.release_caller_permit(&mut running.ticket);
            self.tenant.upstream.remove(&id);
            self.schedule_poll(node);
        }
    }

    pub(super) fn finish(&mut self, node: usize, life: u64, id: u64) {
        if self.nodes[node].life != life {
            return;
        }
        let Some(running) = self.nodes[node].running.remove(&id) else { return };
        if let Some(number) = running.arrival {
            self.tokens.set(number, running.job.used);
        }
        if let Some(number) = running.of_tenant {
            self.tenant.tokens.set(number, running.job.used);
        }
        self.nodes[node].holder.settle(running.ticket, spent(&running.job));
        if self.setup.circuits {
            self.call_target(node);
        }
        self.schedule_poll(node);
    }

    pub(super) fn leave(&mut self, node: usize, life: u64, wait: WaitId) {
        if self.nodes[node].life == life && self.nodes[node].waiting.remove(&wait).is_some() {
            self.nodes[node].holder.cancel_wait(wait);
            self.schedule_poll(node);
        }
    }
}

/// The size of the largest request: three times the largest pool bucket, or twelve seconds of the token rate.
pub(super) const LARGE_MAX: u64 = 24_000;

/// Returns the tenant's monthly quota. With `is_plenty`, it is a token quota, so that nodes hold slices of it.
pub(super) fn monthly(is_plenty: bool) -> (QuotaKind, u64) {
    if is_plenty { (QuotaWindow::Month.tokens(), 150_000) } else { (QuotaWindow::Month.budget(), 12_000) }
}

/// Returns a tenant with a daily token quota and a monthly quota. A run exhausts both quotas.
pub(super) fn tenant(is_plenty: bool) -> TenantLimits {
    let (kind, most) = monthly(is_plenty);
    let quotas = Quotas::default()
        .with(QuotaWindow::Day.tokens(), Some(QuotaLimit::hard(if is_plenty { 50_000 } else { 2_500 })))
        .with(QuotaWindow::Hour.requests(), (!is_plenty).then_some(QuotaLimit::hard(10)))
        .with(kind, Some(QuotaLimit::hard(most)));
    let scope = Scope { kind: ScopeKind::Key, id: [1; 16] };
    TenantLimits { quotas, ..TenantLimits::unlimited(scope, 1) }
}

pub(super) const TENANT_TOKENS: BucketLimit =
    BucketLimit { rate: Rate { units: 6_000, per_us: 1_000_000 }, burst: 9_000 };
pub(super) const TENANT_REQUESTS: BucketLimit = BucketLimit { rate: Rate { units: 60, per_us: 1_000_000 }, burst: 90 };
pub(super) const TENANT_PERMITS: u64 = 24;

/// The tenant's usage of its rate limits, and its requests in flight at the upstream.
#[derive(Default)]
pub(super) struct TenantUse {
    pub(super) tokens: Arrivals,
    pub(super) requests: Arrivals,
    pub(super) upstream: BTreeSet<u64>,
}

/// Adds request, token and concurrency limits to a tenant.
pub(super) fn with_rates(limits: TenantLimits) -> TenantLimits {
    let requests = Some(TENANT_REQUESTS);
    let tokens = Some(TENANT_TOKENS);
    TenantLimits { requests, tokens, concurrent: Some(TENANT_PERMITS), ..limits }
}

pub(super) const SESSION_BUDGET: u64 = 4_000;

/// Returns a session whose budget is exhausted before the quotas of its tenant.
pub(super) fn session() -> TenantLimits {
    let quotas = Quotas::default().with(QuotaWindow::Total.budget(), Some(QuotaLimit::hard(SESSION_BUDGET)));
    let scope = Scope::session(KeyId([1; 16]), [0x80; 8]);
    TenantLimits { concurrent: Some(4), quotas, ..TenantLimits::unlimited(scope, 1) }
}

pub(super) fn spent(job: &Job) -> Spend {
    let reserved = job.request.spend;
    // Any reserved cost beyond the price of the tokens is a fixed fee.
    let fee = reserved.cost_nano_usd.saturating_sub(reserved.tokens * PRICE);
    Spend { tokens: job.used, cost_nano_usd: job.used * PRICE + fee, ..Spend::default() }
}
