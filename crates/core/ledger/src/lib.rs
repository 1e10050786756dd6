//! The capacity ledger, which decides whether a request can use a model's capacity now, later or never.
//!
//! The ledger counts usage against *pools* (the capacity of a model) and against the limits and quotas of keys, users
//! and teams. It also records which keys are revoked, which upstream targets can be called, and which request owns an
//! idempotency key. The crate is pure: the current time is always an argument, and no code reads a clock, a socket or a
//! file.
//!
//! # Request lifecycle
//!
//! 1. The node that receives the request calls [`holder::LeaseHolder::admit`]. The node holds a *lease*, which includes
//!    a *slice* of each pool and of each busy caller's limits, for admission in memory. If the slices cover the request
//!    and no requests are queued for the pool, the request is admitted immediately ([`holder::Decision::Admit`]).
//!    Otherwise **the request waits** ([`holder::Decision::Wait`]), and the node includes it in its next message to the
//!    leader ([`holder::LeaseHolder::next_message`]).
//! 2. On the leader, [`policy::Policy::plan`] adds the request to its pool's queue. When the request reaches the head
//!    of the queue, the leader proposes a *reservation* for its maximum usage, as one operation in a log entry.
//! 3. On every node, [`state::State::apply`] applies the entry. It accepts the reservation only if every limit has
//!    enough capacity, regardless of what the leader expected. A faulty or stale leader can therefore be unfair, but
//!    cannot exceed a limit.
//! 4. On the leader, [`policy::Policy::finish`] turns the outcomes into replies. On the request's node,
//!    [`holder::LeaseHolder::handle_reply`] processes the reply and ends the wait with a grant or a rejection. The only
//!    requests that a node rejects on its own are those too large to ever fit in a limit.
//! 5. When the request completes, [`holder::LeaseHolder::settle`] records its actual usage, which the node reports in
//!    its next message.
//!
//! # Invariants
//!
//! [`state::State::apply`] maintains these invariants, and tests and comments cite them by number. A pool whose
//! accounting violates L1 or L5 is frozen, which means that no more of its capacity is granted.
//!
//! * **L1** A bucket's available units plus the units leased to nodes never exceed its burst size B, unless a single
//!   request has taken more than the whole bucket (rule t). If B is lowered below the leased amount, nothing is granted
//!   until the invariant holds again. Refill repays debt first.
//! * **L2** Therefore, a pool with rate R admits at most B + R t units in *every* interval of length t. If a request is
//!   larger than B, its size replaces B in this bound. At the upstream, the bound is B + R (t + 0.1 s), plus one
//!   request for each thread that stalled between its last clock check and its write.
//! * **L3** No permit is granted beyond a pool's concurrency limit, and a node never has more requests in flight than
//!   permits.
//! * **L4** When a request is admitted, a quota's usage plus the amount held by open reservations does not exceed the
//!   quota. Soft quotas are counted, but only warn and never reject a request.
//! * **L5** The units of a bucket are conserved: initial level + minted + debt =
//!   level + leased + spent + burned + overflowed + trimmed.
//! * **L6** A reservation ends exactly once: it is settled, returned, or charged in full when its process is lost. A
//!   full charge can be corrected downward once, during the quota's window or the next window.
//! * **L7** Ledger time, as given by the timestamps of log entries, never decreases and never runs ahead of real time.
//! * **L8** A circuit has at most one outstanding probe across the cluster.
//! * **L9** The same log produces the same ledger state and the same digest on every node and in every build.
//! * **L10** Given enough demand, the cluster serves at least 95% of what the limits allow. This holds while a minority
//!   of the nodes is down, and again within five seconds after any other fault. Each fault can cause a one-time loss of
//!   one second of capacity.
//! * **L11** A request is placed only on a replica that is ready. It shares a replica with other requests only if a
//!   slot and enough KV memory are free.
//! * **L12** The guarantees on a model never add up to more than its whole capacity at any time.
//!
//! Three kinds of usage can exceed the limits:
//!
//! - Usage beyond a request's reservation, which is recorded as debt and repaid by refill.
//! - Requests to a pool in `fail_open` mode on a node that is cut off from the majority.
//! - Upstream requests that are still running in a process that was fenced by mistake.
//!
//! # Rules
//!
//! Twenty-one rules preserve these invariants despite node failures, lost messages and clock drift. Each rule is a
//! switch in [`rules`] that only tests and test builds can turn off. Each rule also has a test that shows a limit being
//! violated without it.
//!
//! * **a** Leased units still occupy the bucket. *Otherwise:* the bucket would refill while a node holds a slice, and
//!   both the slice and the refill would be spent.
//! * **b** The lease holder checks the lease's expiration on its own clock at every admission. *Otherwise:* a node that
//!   is cut off would spend units that the ledger has burned and refilled.
//! * **c** A lease is measured from the send time of the message that renewed it. *Otherwise:* a delayed reply would
//!   extend the lease beyond the expiration that the ledger has recorded.
//! * **d** The rate units of an expired lease are burned, and a late return is ignored. *Otherwise:* units that the
//!   node spent without reporting them would be granted again. (The units in a caller's slice count as spent, and the
//!   unused part is refunded under rule f.)
//! * **e** Refill is based on ledger time. *Otherwise:* a leader whose clock is ahead would instantly fill every
//!   bucket.
//! * **f** A refund is capped at the bucket's smallest headroom since the reservation. *Otherwise:* units would be
//!   refunded that would have overflowed the bucket in the meantime.
//! * **g** The clock is checked again just before a request is sent. *Otherwise:* a process that stalled would send the
//!   request after its lease has expired.
//! * **h** The shares that nodes own for use without a majority are subtracted from the common part of a pool.
//!   *Otherwise:* that capacity would be granted twice.
//! * **i** A share shrinks only after its owner has acknowledged that the change is on disk. *Otherwise:* an owner that
//!   is cut off would use capacity that was given to other nodes.
//! * **j** A process starts with empty shares. *Otherwise:* it would spend its share again after a restart.
//! * **k** While a circuit has an outstanding probe, no other probe is granted. *Otherwise:* several nodes would probe
//!   a failing target at the same time.
//! * **l** A node is fenced only after its lease has expired. *Otherwise:* it could still spend the capacity that
//!   fencing releases.
//! * **m** The maximum usage of running requests counts as used. *Otherwise:* parallel subagents would spend their
//!   shared budget several times over.
//! * **n** A lost process's reservations are charged in full. *Otherwise:* the cost that the provider bills for its
//!   requests would never be counted.
//! * **o** A session's usage is kept for 7 days after its last request. *Otherwise:* an agent that pauses would resume
//!   with a fresh budget.
//! * **p** Schedules take effect only when the wall clocks of a majority agree. *Otherwise:* one wrong clock could
//!   apply a nighttime limit at noon.
//! * **q** A provider's limits also apply to the pool. *Otherwise:* the nodes together would send more than the
//!   provider accepts.
//! * **r** No node calls a provider during a backoff that the provider requested. *Otherwise:* each node would be rate
//!   limited separately.
//! * **s** A new leader's timestamps continue from the last timestamp in the log. *Otherwise:* after a restart, no
//!   bucket would refill for a period as long as the age of the cluster.
//! * **t** A request that is larger than the burst size is admitted when the bucket is full, and refill repays the
//!   excess. *Otherwise:* the request would never be admitted, although the rate allows for it. Requires cluster
//!   level 6.
//! * **u** A full bucket does not admit a request that is larger than one minute of its rate. *Otherwise:* the first
//!   request of a new or idle tenant could be of any size. Requires cluster level 7.
//!
//! `docs/internals/ledger.md` explains why no interval exceeds its limit, and where to find each rule's test.

pub mod entry;
pub mod holder;
pub mod model;
pub mod policy;
pub mod rules;
pub mod state;
pub mod time;

/// The cluster feature level that each release introduced, oldest release first. The level determines which log and
/// state features the cluster may use, so that nodes on older releases keep working during an upgrade.
///
/// Development builds between releases used other levels, and current builds cannot open their data. A release's
/// additions to the log or the ledger are used only once the cluster has reached that release's level.
///
/// - Release 2 adds reservations that hold more of a quota than of a rate limit ([`model::Spend::extra_tokens`]),
///   sessions ([`entry::Op::BeginSession`]), slices of every type of limit ([`model::CallerAmounts`]), guardrail rules,
///   provider limits and schedules.
/// - Release 3 adds requests that are larger than the burst size, models that are added at runtime, and provider IDs in
///   usage journals.
/// - Release 4 adds IP allowlists, which nodes on earlier releases would not enforce, rule (u), and forfeited
///   tokens ([`entry::ReservationEnd::forfeited_tokens`]).
/// - Release 5 adds the early release of a caller's concurrency permit ([`holder::LeaseHolder::release_caller_permit`]),
///   and quota alerts that follow confirmed usage.
/// - Release 6 adds suspensions ([`entry::Op::SetSuspension`]), and the record that shows when the database has gone
///   back in time ([`entry::Op::MarkDatabase`]).
pub const LEVELS: [u32; 6] = [1, 5, 6, 7, 8, 9];

/// The highest cluster feature level that this build supports.
pub const LEVEL: u32 = LEVELS[LEVELS.len() - 1];

/// The lowest feature level at which a node serves requests. Lower levels are only replayed from the log.
pub const SERVING_LEVEL: u32 = 8;

#[cfg(test)]
mod schedules;

#[cfg(test)]
#[path = "../../../../tests/sim/mod.rs"]
mod sim;
