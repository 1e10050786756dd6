//! Processing of a node's report, which updates counters, starts and ends reservations, and renews the lease.

use super::State;
use super::node::NodeRow;
use crate::entry::{LeaseId, Outcome, Report, ReservationEnd};
use crate::time::LEASE_US;

impl State {
    pub(crate) fn apply_report(&mut self, lease_id: LeaseId, report: &Report) -> Outcome {
        let Some(mut row) = self.nodes.remove(&lease_id.node) else { return Outcome::Stale(None) };
        let outcome = self.apply_report_to_row(lease_id, &mut row, report);
        self.nodes.insert(lease_id.node, row);
        self.rebalance_shares();
        outcome
    }

    fn apply_report_to_row(&mut self, lease_id: LeaseId, row: &mut NodeRow, report: &Report) -> Outcome {
        if row.incarnation != lease_id.incarnation || row.fenced {
            return Outcome::Stale(None);
        }
        // A report that arrives after the lease has expired does not renew it, even if no operation has ended the lease
        // yet.
        if row.epoch == lease_id.epoch
            && self.stamp.0 >= row.renewed.0 + LEASE_US
            && self.holds_units(lease_id.node, row)
        {
            self.expire_lease(lease_id.node, row);
        }
        let is_current = row.epoch == lease_id.epoch;

        // Reservations outlive leases, so their ends are accepted from any epoch. A reservation's units must be added
        // to the node's counters before the counters report them as spent.
        if is_current {
            self.record_started_requests(lease_id, row, &report.absorbed);
        }
        for lowered in &report.lowered {
            self.reduce_slice(row, *lowered);
        }
        for end in &report.ends {
            self.end_reservation(row, *end);
            self.end_placement(lease_id, *end);
        }
        row.raise_low_water_mark(report.low);
        self.acknowledge_shares(lease_id.node, &report.shares);

        // The counters of an ended lease refer to units that are already burned (rule d).
        if !is_current {
            return Outcome::Stale(Some(row.epoch));
        }
        row.is_silent = false;
        row.burned.clear();
        row.losses.clear();
        for pool_report in &report.pools {
            if let Some(pool) = self.pools.get_mut(&pool_report.pool) {
                pool.advance(self.stamp, self.rules);
                pool.apply_report(lease_id, pool_report, self.rules);
                if let Some(reason) = pool.invariant_violation(self.rules) {
                    pool.freeze(&reason);
                }
            }
        }
        row.renewed = self.stamp;
        Outcome::Done
    }

    /// Handles a node's report that it has started the requests whose sequence numbers are in `absorbed`. The pool
    /// capacity reserved for each request moves from its reservation to the node's lease counters.
    fn record_started_requests(&mut self, lease_id: LeaseId, row: &mut NodeRow, absorbed: &[u64]) {
        for &seq in absorbed {
            let Some(reservation) = row.open.get_mut(&seq).filter(|reservation| reservation.attached) else { continue };
            reservation.attached = false;
            self.start_reservation(reservation);
            if let Some(pool) = self.pools.get_mut(&reservation.pool) {
                pool.lease_mut(lease_id).grant(reservation.amounts);
                pool.attached_permits -= reservation.amounts.permits;
            }
            if reservation.tenants.is_empty() {
                row.open.remove(&seq);
                row.mark_ended(seq);
            }
        }
    }

    /// Ends a reservation and settles its usage exactly once (invariant L6 in the crate documentation). A duplicate
    /// report has no effect, because the reservation is already closed.
    fn end_reservation(&mut self, row: &mut NodeRow, end: ReservationEnd) {
        let Some(mut reservation) = row.open.remove(&end.seq) else {
            row.mark_ended(end.seq);
            return;
        };
        row.mark_ended(end.seq);
        let may_withdraw_probe = end.used.is_none() && self.has_release(5);
        if reservation.attached
            && let Some(pool) = self.pools.get_mut(&reservation.pool)
        {
            pool.advance(self.stamp, self.rules);
            pool.release(reservation.amounts);
            if may_withdraw_probe {
                pool.withdraw_probe(reservation.slot);
            }
            pool.attached_permits -= reservation.amounts.permits;
        }
        self.start_reservation(&mut reservation);
        self.end_slice(&mut reservation, end);
        for hold in &reservation.tenants {
            if let Some(tenant) = self.tenants.get_mut(&hold.scope) {
                tenant.refresh(None, self.windows, self.stamp, self.reserved, self.rules);
                if reservation.slice.is_none() {
                    let rate_usage = end.used.map(|used| used.with_forfeited(end.forfeited_tokens, hold.spend));
                    tenant.settle_rates(hold, rate_usage, self.rules);
                    tenant.release_permits(hold, 1);
                }
                tenant.settle_quotas(hold, end.used, &mut self.effects);
            }
        }
    }
}
