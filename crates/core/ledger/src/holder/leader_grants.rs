//! Turns the leader's grant for a single request into a ticket, and reports when that request has started.

use super::local_pool::AckState;
use super::ticket::TicketSource;
use super::{LeaseHolder, Ticket, WaitingRequest};
use crate::entry::Hold;
use crate::model::{Epoch, PoolLimits, Spend, TenantLimits};
use crate::time::BootTime;

impl LeaseHolder {
    /// Converts the leader's grant for a waiting request into a `Ticket`, the permission to send the request upstream.
    /// Returns `None` if the pool no longer exists or the lease `epoch` is no longer valid. The calling code must then
    /// give the grant back to the ledger.
    pub(super) fn accept_grant(
        &mut self,
        now: BootTime,
        waiting: &WaitingRequest,
        epoch: Epoch,
        hold: &Hold,
    ) -> Option<Ticket> {
        let leased = !self.rules.holder_checks_expiry || now < self.lease_until;
        if epoch != self.lease_id.epoch || !leased {
            return None;
        }
        let pool_limits = self.pools.get(waiting.request.pool)?.terms.limits;
        let is_held = hold.holds_tenant_limits || hold.replica.is_some();
        if is_held {
            let frees =
                hold.replica.is_some() || waiting.request.tenants.iter().any(TenantLimits::releases_on_completion);
            self.running_reservations.insert(waiting.seq, frees);
        }
        let mut ticket = Ticket {
            pool: waiting.request.pool,
            epoch,
            amounts: hold.amounts,
            slot: hold.slot,
            tokens_spent: 0,
            issued_at: now,
            seq: is_held.then_some(waiting.seq),
            replica: hold.replica,
            is_batch: waiting.request.is_batch(),
            has_caller_permit: true,
            blocks_refill: takes_most_of_a_burst(pool_limits, &waiting.request.tenants, waiting.request.spend),
            max_usage: waiting.request.spend,
            remaining_quota: self.caller_slices.update_remaining(&waiting.request.tenants, hold, &mut self.next_seq),
            source: TicketSource::Lease,
            send_by: self.send_deadline(now),
        };
        if waiting.is_provisional {
            self.hold_grant(waiting.seq, &mut ticket);
        } else {
            self.start_grant(waiting.seq, &mut ticket);
        }
        Some(ticket)
    }

    /// Counts the leader's grant `seq` as spent, and reports in the next message that its request has started.
    pub(super) fn start_grant(&mut self, seq: u64, ticket: &mut Ticket) {
        let Some(local_pool) = self.pools.get_mut(ticket.pool) else { return };
        local_pool.record_leader_grant(ticket.amounts, ticket.slot, ticket.is_batch);
        // The units refill only after the report, so it can wait only if the next request does not depend on them.
        self.urgent |= local_pool.contended || ticket.blocks_refill;
        ticket.tokens_spent = local_pool.tokens_spent();
        ticket.source = TicketSource::Lease;
        let mut ack_state = AckState::default();
        ack_state.mark_changed();
        self.absorbed.push((seq, ack_state));
    }
}

/// Returns whether a request that needs `spend` takes more than half the burst size of any rate limit of its pool or
/// its caller.
pub fn takes_most_of_a_burst(pool: PoolLimits, tenants: &[TenantLimits], spend: Spend) -> bool {
    let all_rates = tenants.iter().map(TenantLimits::rates).chain([pool.rates()]);
    let mut charges = all_rates.flat_map(|rates| rates.into_iter().zip(spend.rates(1)));
    charges.any(|(limit, units)| limit.is_some_and(|limit| units > limit.burst / 2))
}
