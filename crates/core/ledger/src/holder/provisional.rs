//! Provisional admissions, which a request can give back without losing any capacity.
//!
//! A request gives back its admission if the admission expires before the request is sent, or if a second pool that
//! the request needs is full. Once the ledger has counted units as spent, it refunds them only as far as the bucket has
//! had room (rule f), and a full bucket has none. The node therefore reports a provisional admission only after it is
//! confirmed. Until then, the ledger counts its units as leased, and the request cannot be sent.

use super::ticket::TicketSource;
use super::{Decision, LeaseHolder, Request, Ticket};
use crate::time::BootTime;

impl LeaseHolder {
    /// Works like [`Self::admit`], but the ticket must be passed to [`Self::confirm`] before its request is sent.
    pub fn admit_provisionally(&mut self, now: BootTime, request: &Request) -> Decision {
        let mut decision = self.decide(now, request);
        match &mut decision {
            Decision::Admit(ticket) if ticket.source == TicketSource::Lease => {
                ticket.source = TicketSource::ProvisionalSlice;
                self.pools.get_mut(ticket.pool).into_iter().for_each(|pool| pool.hide_spend(ticket.amounts));
            }
            Decision::Wait(id) => self.waiting.get_mut(id).into_iter().for_each(|entry| entry.is_provisional = true),
            Decision::Admit(_) | Decision::TooLarge { .. } | Decision::UnknownPool => {}
        }
        decision
    }

    /// Makes a provisional ticket usable. If the ticket's lease has ended, it stays provisional and must be released.
    pub fn confirm(&mut self, ticket: &mut Ticket) {
        self.own_shares.confirm(ticket);
        let Some(pool) = self.pools.get_mut(ticket.pool).filter(|_| ticket.epoch == self.lease_id.epoch) else {
            return;
        };
        match ticket.source {
            TicketSource::ProvisionalSlice => {
                pool.reveal_spend(ticket.amounts);
                ticket.source = TicketSource::Lease;
                // The bucket has no room to refill for queued requests until these units are reported as spent.
                self.urgent |= pool.contended;
                self.top_up_slice(ticket.pool);
            }
            TicketSource::ProvisionalGrant { seq } => {
                pool.close_slot(ticket.slot);
                self.provisional_grants.remove(&seq);
                self.start_grant(seq, ticket);
            }
            TicketSource::Lease
            | TicketSource::Share
            | TicketSource::ProvisionalShare { .. }
            | TicketSource::Unlimited => {}
        }
    }

    /// Keeps the leader's grant `seq` open without reporting that its request has started.
    pub(super) fn hold_grant(&mut self, seq: u64, ticket: &mut Ticket) {
        ticket.source = TicketSource::ProvisionalGrant { seq };
        self.provisional_grants.insert(seq);
        if let Some(pool) = self.pools.get_mut(ticket.pool) {
            ticket.tokens_spent = pool.tokens_spent() + ticket.amounts.tokens;
            // A refund for the grant's time slot can still follow.
            pool.open_slot(ticket.slot);
        }
    }

    /// Gives back a grant that was never confirmed. To the ledger, the request left the queue before the grant arrived.
    pub(super) fn withdraw_grant(&mut self, seq: u64, ticket: &Ticket) {
        if let Some(pool) = self.pools.get_mut(ticket.pool).filter(|_| ticket.epoch == self.lease_id.epoch) {
            pool.close_slot(ticket.slot);
        }
        self.provisional_grants.remove(&seq);
        self.running_reservations.remove(&seq);
        self.release_reservation(seq);
        self.urgent = true;
    }
}
