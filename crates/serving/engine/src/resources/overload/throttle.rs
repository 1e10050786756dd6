//! Decides which requests of one runtime start, wait, or are shed. The throttle reads no clock. Its caller reports the
//! duration of each round, which is one pass through the runtime's task queue.
//!
//! The amount of work that may start per round halves after a long round and grows after a short round. A request that
//! waits too long is shed. As in `CoDel`, the maximum wait is shorter during sustained overload than during a burst.
//! The 503 responses are paced, because a client that retries immediately would otherwise use the CPU for rejections.
//! An API key whose requests are being shed has its newest requests served first.

use super::fair_queue::{Class, FairQueue, QueuedItem};
use ledger::model::Priority;
use tokio::sync::oneshot::Sender;

/// The target duration of a round, in microseconds. A round is one pass through the runtime's task queue, and a request
/// needs about five rounds from its first byte to its response. After a round that exceeds the target, the throttle
/// lets fewer requests start.
const TARGET_DELAY_US: u64 = 5_000;
/// The runtime queueing delay above which the throttle can pause. While it is paused, it starts requests only for API
/// keys that have few queued requests. If the delay stays this high even when very few requests start, the running
/// requests already use all of the CPU.
pub(super) const PAUSE_DELAY_US: u64 = 10_000;
/// The maximum total CPU cost, in work units, of the requests that can start in one pass through the runtime's task
/// queue.
const ALLOWANCE_MAX: u64 = 128;
/// The largest number of queued requests that an API key can have at one priority and still be served while severe
/// overload has paused the throttle. While it is paused, the throttle starts one such request per pass through the
/// runtime's task queue.
const SMALL_BACKLOG: usize = 8;

/// The time, in microseconds, for which the queue must stay non-empty to count as sustained overload rather than a
/// burst. During a burst, it is also the longest that a request can wait before it is shed (rejected with 503).
const BURST_US: u64 = 2_000_000;
/// The longest that a request can wait during sustained overload before it is shed (rejected with 503), in
/// microseconds.
const STANDING_WAIT_US: u64 = 500_000;
/// The longest that a request can wait before it is shed (rejected with 503) when overload is sustained and the queues
/// also exceed their capacity, in microseconds.
const CROWDED_WAIT_US: u64 = 100_000;
/// The interval, in microseconds, between checks for queued requests that have waited too long.
const EXPIRY_INTERVAL_US: u64 = 25_000;
/// The cap on how much a single measured queueing delay adds to the wait time of queued requests. A longer delay means
/// that the process was suspended, which should not count as overload.
const ROUND_COUNTED_US: u64 = 100_000;

/// The delay between 503 responses to shed requests, in microseconds per unit of the request's estimated CPU cost. It
/// applies while other requests are waiting to start, and keeps the cost of rejections to about 3% of a core.
const REJECTION_INTERVAL_US: u64 = 2_000;
/// The maximum time that a shed request waits for its 503 response. Responses are normally paced to save CPU, but after
/// this time the response is sent immediately.
const REJECTION_DELAY_MAX_US: u64 = 30_000_000;

/// The overload throttle's decision for a queued request: either it can start, or it is shed with a 503 response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Start,
    Shed,
}

pub(super) struct Throttle {
    /// The total CPU cost, in work units, of the requests that may start in each round (one pass through the runtime's
    /// task queue). It shrinks after slow rounds and grows after fast ones.
    allowance: u64,
    /// The number of work units (estimated CPU cost) that are still available for starting requests in the current pass
    /// through the runtime's task queue. It is refilled from `allowance` after each pass.
    credit: u64,
    /// The number of requests that have bypassed the throttle since `credit` was last refilled. Each one adds a unit to
    /// the next refill, so that exempt requests cannot starve throttled requests.
    exempt: u64,
    waiting: FairQueue<Sender<Verdict>>,
    /// The requests that were shed and are still waiting for their 503 response, which is delayed to save CPU.
    shed: FairQueue<Sender<Verdict>>,
    /// The limit on queued requests, counted across both of the runtime's throttles. Above this limit, requests are
    /// shed after a shorter wait, and their 503 responses are sent sooner.
    capacity: usize,
    /// The number of requests that are queued in the other overload throttle of this runtime (each runtime has two).
    /// These requests also count toward `capacity`.
    held_elsewhere: usize,
    has_rounds: bool,
    /// The throttle's virtual clock, in microseconds, which advances by each delay that is reported to the throttle.
    /// All other timestamps in this struct use this clock.
    clock_us: u64,
    last_empty_us: u64,
    next_expiry_us: u64,
    next_rejection_us: u64,
}

impl Throttle {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            allowance: ALLOWANCE_MAX,
            credit: ALLOWANCE_MAX,
            exempt: 0,
            waiting: FairQueue::new(),
            shed: FairQueue::new(),
            capacity,
            held_elsewhere: 0,
            has_rounds: false,
            clock_us: 0,
            last_empty_us: 0,
            next_expiry_us: 0,
            next_rejection_us: 0,
        }
    }

    pub(super) fn try_start(&mut self, cost: u64) -> bool {
        let may_start = self.credit > 0 && self.waiting.is_empty();
        if may_start {
            self.credit = self.credit.saturating_sub(cost);
        }
        may_start
    }

    pub(super) fn record_exempt(&mut self) {
        self.exempt += u64::from(self.has_rounds);
    }

    pub(super) fn enqueue(&mut self, class: Class, cost: u64, verdict: Sender<Verdict>) {
        self.waiting.push(QueuedItem { class, cost, since_us: self.clock_us, item: verdict });
    }

    /// Returns the number of requests that occupy a connection in this throttle, because they are waiting either to
    /// start or for their 503 response.
    pub(super) fn pending_count(&self) -> usize {
        self.waiting.len() + self.shed.len()
    }

    pub(super) fn set_other_pending(&mut self, requests: usize) {
        self.held_elsewhere = requests;
    }

    pub(super) fn has_sustained_queue(&self) -> bool {
        self.clock_us - self.last_empty_us >= BURST_US
    }

    /// Returns `true` if the caller must now start a task that measures queueing delays and reports them with
    /// `end_round`, which refills the budget for starting requests. Measuring starts as soon as half of the budget is
    /// used or a request is queued, so that normal traffic never has to wait.
    pub(super) fn start_rounds(&mut self) -> bool {
        let is_needed = !self.has_rounds && (self.credit <= self.allowance / 2 || !self.waiting.is_empty());
        self.has_rounds |= is_needed;
        is_needed
    }

    /// Advances the throttle's clock by `elapsed_us`, capped at `ROUND_COUNTED_US`. The time counts toward the waits of
    /// queued requests, but does not affect how many requests may start.
    pub(super) fn advance_time(&mut self, elapsed_us: u64) {
        self.clock_us += elapsed_us.min(ROUND_COUNTED_US);
    }

    /// Reports that one pass through the monitored queue (a round) took `delay_us`. Adjusts how much work may start,
    /// then starts or sheds queued requests. Returns `true` if requests are still queued, so that the caller must
    /// report another round.
    pub(super) fn end_round(&mut self, delay_us: u64) -> bool {
        self.advance_time(delay_us);
        self.allowance = next_allowance(self.allowance, delay_us);
        self.credit = self.allowance + std::mem::take(&mut self.exempt);
        self.shed_overdue();
        self.start_waiting();
        self.reject_shed();
        self.has_rounds = !self.waiting.is_empty() || !self.shed.is_empty();
        if !self.has_rounds {
            self.last_empty_us = self.clock_us;
        }
        self.has_rounds
    }

    fn is_over_capacity(&self) -> bool {
        self.pending_count() + self.held_elsewhere > self.capacity
    }

    fn shed_overdue(&mut self) {
        if self.clock_us < self.next_expiry_us {
            return;
        }
        self.next_expiry_us = self.clock_us + EXPIRY_INTERVAL_US;
        let wait_max_us = match self.has_sustained_queue() {
            true if self.waiting.len() + self.held_elsewhere > self.capacity => CROWDED_WAIT_US,
            true => STANDING_WAIT_US,
            false => BURST_US,
        };
        for mut queued in self.waiting.take_queued_before(self.clock_us.saturating_sub(wait_max_us)) {
            queued.class = class_when_shed(queued.class);
            self.shed.push(queued);
        }
        for queued in self.shed.take_queued_before(self.clock_us.saturating_sub(REJECTION_DELAY_MAX_US)) {
            let _ = queued.item.send(Verdict::Shed);
        }
    }

    fn start_waiting(&mut self) {
        if self.credit == 0
            && let Some(queued) = self.waiting.pop_small_backlog(SMALL_BACKLOG)
        {
            let _ = queued.item.send(Verdict::Start);
        }
        // Part of the backlog of a key that is being shed will be shed regardless of order. Its newest requests are
        // still in the CPU caches and have live clients.
        let newest_first = |class: Class| self.shed.contains(class_when_shed(class));
        while self.credit > 0
            && let Some(queued) = self.waiting.pop_in_order(newest_first)
        {
            // A request whose client has disconnected costs nothing.
            if queued.item.send(Verdict::Start).is_ok() {
                self.credit = self.credit.saturating_sub(queued.cost);
            }
        }
    }

    /// Releases shed requests so that they receive their 503 responses. Rejections are paced to save CPU, but more are
    /// released if there is spare CPU credit or the queues exceed their capacity.
    fn reject_shed(&mut self) {
        // Unused pacing time accumulates for at most one long round.
        self.next_rejection_us = self.next_rejection_us.max(self.clock_us.saturating_sub(PAUSE_DELAY_US));
        let mut spare = self.credit;
        while (self.next_rejection_us <= self.clock_us || spare > 0 || self.is_over_capacity())
            && let Some(queued) = self.shed.pop()
        {
            if queued.item.send(Verdict::Shed).is_err() {
                continue;
            }
            if self.next_rejection_us <= self.clock_us {
                self.next_rejection_us += queued.cost * REJECTION_INTERVAL_US;
            } else {
                spare = spare.saturating_sub(queued.cost);
            }
        }
    }
}

/// Returns the fair-queue class in which a shed request waits for its 503 response. The class keeps the API key but
/// ignores the priority, so that a flood of high-priority requests cannot delay another key's 503.
fn class_when_shed(class: Class) -> Class {
    Class { priority: Priority(0), ..class }
}

fn next_allowance(allowance: u64, delay_us: u64) -> u64 {
    match delay_us {
        0..=TARGET_DELAY_US => (allowance + 1 + allowance / 8).min(ALLOWANCE_MAX),
        _ if delay_us > PAUSE_DELAY_US => allowance / 2,
        _ => (allowance / 2).max(1),
    }
}

#[cfg(test)]
mod tests;
