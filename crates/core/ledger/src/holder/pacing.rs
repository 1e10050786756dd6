//! Decides when the next message to the leader can be sent.
//!
//! Near the leader, a node has one message in flight, and everything that happens in the meantime is batched into the
//! next. Far from the leader, that would add up to two round trips to each decision, so an urgent message overtakes the
//! ones in flight.

use super::LeaseHolder;
use crate::time::{BootTime, RENEW_US};

/// The maximum time that a node waits for a reply before it sends everything again. A reply that arrives later is still
/// used, so distance can only cause a redundant message.
const REPLY_TIMEOUT_US: u64 = 2 * RENEW_US;

/// Urgent messages per round trip. Each repeats everything that is unacknowledged, so more messages would mostly add
/// repeats.
const MESSAGES_PER_ROUND_TRIP: u64 = 4;

/// A message that has no reply yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentMessage {
    pub(super) number: u64,
    pub(super) sent_at: BootTime,
    /// Whether the leader can delay this message. If so, an urgent message does not wait for its reply.
    pub(super) deferrable: bool,
}

/// The state for sending messages that overtake earlier messages.
#[derive(Debug, Default)]
pub(super) struct Pacing {
    /// The minimum time between urgent messages; `None` if they wait for the previous reply.
    spacing_us: Option<u64>,
    /// The unacknowledged message that requested slices of pools. These requests are relative, so a repeat would be
    /// granted twice.
    pub(super) lease_requests_in: Option<u64>,
    /// The send time of the newest acknowledged message.
    pub(super) acknowledged_until: BootTime,
}

impl LeaseHolder {
    /// Sets the measured round-trip time to a distant leader or majority; `None` if both are nearby.
    pub fn set_round_trip(&mut self, round_trip_us: Option<u64>) {
        self.pacing.spacing_us = round_trip_us.map(|round_trip_us| round_trip_us / MESSAGES_PER_ROUND_TRIP);
    }

    /// Returns whether a message is to be sent without waiting for a reply: now, or at [`Self::next_message_due`] if it
    /// overtakes another.
    pub fn is_urgent(&self) -> bool {
        self.urgent && self.in_flight.is_none_or(|sent| sent.deferrable || self.overtakes_after_us(sent).is_some())
    }

    /// Returns the earliest time for the next message.
    pub(super) fn earliest_send_time(&self, now: BootTime) -> BootTime {
        match self.in_flight {
            None => now,
            Some(sent) if !self.urgent => BootTime(sent.sent_at.0 + REPLY_TIMEOUT_US),
            Some(sent) if sent.deferrable => now,
            Some(sent) => BootTime(sent.sent_at.0 + self.overtakes_after_us(sent).unwrap_or(REPLY_TIMEOUT_US)),
        }
    }

    /// Returns whether a message sent now only adds to the ones in flight, instead of replacing them.
    pub(super) fn is_overtaking(&self, now: BootTime) -> bool {
        self.in_flight.is_some_and(|sent| !sent.deferrable && now.0 < sent.sent_at.0 + REPLY_TIMEOUT_US)
    }

    /// Returns the delay after which a message can overtake `sent`. Returns `None` if the leader is unresponsive, so
    /// that the last message times out and everything is sent again.
    fn overtakes_after_us(&self, sent: SentMessage) -> Option<u64> {
        let is_responsive = self.unanswered_since.is_none_or(|since| sent.sent_at.0 < since.0 + 2 * REPLY_TIMEOUT_US);
        self.pacing.spacing_us.filter(|_| is_responsive).map(|spacing_us| spacing_us.min(REPLY_TIMEOUT_US))
    }
}
