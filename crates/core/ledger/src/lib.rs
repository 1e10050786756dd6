//! The capacity ledger decides which requests may use a model's capacity: now, later, or never. It counts what requests take of *pools*
//! (the capacity behind a model) and of the limits and quotas of keys, users and teams. It also records which keys are revoked, which
//! upstream targets may be called, and which request answers under an idempotency key. Everything here is pure: time is an argument, and
//! nothing reads a clock, a socket or a file.
//!
//! # The way of a request
//! 1. On the node where it comes in, [`holder::LeaseHolder::admit`] decides. The node holds a *lease*: a *slice* of each pool, to admit
//!    from in memory, and one of the limits of each busy caller. If these cover the request and nobody waits for the pool, it goes at once ([`holder::Decision::Go`]). Otherwise
//!    **it waits** ([`holder::Decision::Wait`]), and the node's next message names it to the leader ([`holder::LeaseHolder::contact`]).
//! 2. On the leader, [`policy::Policy::plan`] puts it into its pool's queue. When its turn comes, the leader proposes a *reservation* of
//!    all that the request may take, as one operation of a log entry.
//! 3. On every node, [`state::State::apply`] applies the entry. It takes the reservation only if every limit has room, whatever the leader
//!    believed: a wrong or outdated leader can be unfair, and never exceeds a limit.
//! 4. On the leader, [`policy::Policy::finish`] turns the outcomes into replies. [`holder::LeaseHolder::reply`] takes them in on the
//!    request's node, and ends its wait with a grant or a refusal. A node by itself refuses only what is larger than a limit ever holds.
//! 5. When the request has ended, [`holder::LeaseHolder::settle`] books what it really used, and the next message reports that.
//!
//! # Invariants
//! [`state::State::apply`] keeps them. Tests and comments cite them by number. A pool whose books break L1 or L5 is frozen: nothing of it
//! is granted any more.
//!
//! * **L1** In a bucket, units at hand and units leased to nodes are together never above its burst B, unless one request has all of it and
//!   more (rule t). If B was lowered below what is
//!   leased, nothing is granted until that is true again. Refill pays debt first.
//! * **L2** So in *every* interval t, at most B + R t units of a pool are admitted at its rate R; where one request is larger than B, its size
//!   stands in the place of B. At the upstream it is B + R (t + 0.1 s),
//!   and one request for each thread that stood still between its last check of the clock and the write.
//! * **L3** No permit is granted beyond a pool's limit of requests in flight, and a node has no more requests in flight than permits.
//! * **L4** When a request is admitted, a quota's use and what open reservations hold of it are together not above the quota. Quotas that
//!   only warn are counted and never refuse.
//! * **L5** No unit of a bucket appears or vanishes: first level + minted + debt = level + leased + spent + burned + overflowed + trimmed.
//! * **L6** A reservation ends once: settled, given back, or charged in full with its lost process. What was charged so can be corrected
//!   once, downward, while its quota's window or the next one is open.
//! * **L7** Ledger time, the stamps of log entries, never decreases and never runs ahead of real time.
//! * **L8** At most one probe of a circuit is out over the whole cluster.
//! * **L9** The same log gives the same ledger, and the same digest, on every node and in every build.
//! * **L10** What the limits allow is served: while enough is asked for, at least 95 % of it, also while a minority of the nodes is down, and
//!   within five seconds after every other fault. A fault may cost what comes in within a second, once.
//! * **L11** A request is placed only on a replica that is ready; beside another one, only where a slot and KV memory are free for it.
//! * **L12** The guarantees of a model are together never more than all of it, at any time.
//!
//! Three things come on top of the limits: what a request uses beyond its reservation, which is counted as debt and paid by refill;
//! requests of a pool in the mode `fail_open` on a node that is cut off from a majority; and calls that still run in a process that was
//! fenced by mistake.
//!
//! # Rules
//! Twenty-one rules keep these invariants over nodes that fail, messages that are lost, and clocks that drift. Each is a switch in [`rules`],
//! which only tests and test builds can turn off, and has a test that breaks a limit without it.
//!
//! * **a** Leased units still occupy the bucket. *Otherwise:* it would refill while a node holds a slice, and both would be spent.
//! * **b** The holder checks its lease's end on its own clock at every admission. *Otherwise:* a node that is cut off would spend units
//!   that the ledger has burned and refilled.
//! * **c** A lease runs from the sending of the message that renewed it. *Otherwise:* a late reply would make it longer than the ledger
//!   knows.
//! * **d** Rate units of an ended lease are burned, and a late return is ignored. *Otherwise:* units that the node has spent without a
//!   report would be granted again. (Those of a caller's slice count as spent; what was not used is a refund, by rule f.)
//! * **e** Refill goes by ledger time. *Otherwise:* a leader whose clock is ahead would fill every bucket at once.
//! * **f** A refund is at most the smallest headroom since its reservation. *Otherwise:* units would come back that the bucket had no room
//!   for meanwhile.
//! * **g** The clock is read again right before a request is sent. *Otherwise:* a process that stood still would send after its lease.
//! * **h** The shares that nodes own for times without a majority are taken off the common part of a pool. *Otherwise:* they would be
//!   granted a second time.
//! * **i** A share shrinks only once its owner has acknowledged that from disk. *Otherwise:* an owner that is cut off would use what others
//!   were given.
//! * **j** A process begins with empty shares. *Otherwise:* after a restart it would spend its share again.
//! * **k** While a probe of a circuit is out, no other is granted. *Otherwise:* several nodes would try a broken target at once.
//! * **l** A node is fenced only once its lease has ended. *Otherwise:* it might still spend what the fence frees.
//! * **m** What running requests may use counts as used. *Otherwise:* sub-agents in parallel would spend their budget together several times.
//! * **n** A reservation of a lost process is charged in full. *Otherwise:* what a provider bills for its calls would never count.
//! * **o** A session keeps its use for 7 days after its last request. *Otherwise:* an agent that pauses would begin with a new budget.
//! * **p** Rules by time change once a majority's wall clocks show it. *Otherwise:* one wrong clock would give a limit of the night at noon.
//! * **q** What a provider limits is a limit of the pool. *Otherwise:* nodes together would send more than it takes.
//! * **r** While a provider wants to be left alone, no node calls it. *Otherwise:* each would be refused by itself.
//! * **s** A new leader's stamps go on from the last one. *Otherwise:* after a restart no limit would fill up for as long as the group is old.
//! * **t** A request that is larger than a burst goes when the bucket is full, and refill pays for the rest of it. *Otherwise:* it would
//!   never go, though the rate has room for it. In groups of level 6.
//! * **u** A full bucket admits no request that is larger than one minute of its rate. *Otherwise:* the first request of a new or idle tenant
//!   could be of any size. In groups of level 7.
//!
//! `docs/ledger.md` explains why no interval exceeds its limit, and names the test of each rule.

pub mod entry;
pub mod holder;
pub mod model;
pub mod policy;
pub mod rules;
pub mod state;
pub mod time;

/// The level of the groups of each release, the first one first; builds between releases had others, which no build opens any more. What a
/// release adds to the log or to the ledger is used from its level on.
///
/// Release 2: reservations that hold more of quotas than of rates ([`model::Spend::extra_tokens`]), sessions ([`entry::Op::BeginSession`]),
/// slices of every limit ([`model::CallerAmounts`]), rules of the firewall, what providers limit, and rules by time. Release 3: requests that
/// are larger than a burst, models that are added while the group serves, and ids of providers in usage journals. Release 4: IP
/// allow-lists, which nodes of earlier releases would not enforce, and rule (u).
pub const LEVELS: [u32; 4] = [1, 5, 6, 7];

/// The level of this build.
pub const LEVEL: u32 = LEVELS[LEVELS.len() - 1];

#[cfg(test)]
mod schedules;

#[cfg(test)]
#[path = "../../tests/sim/mod.rs"]
mod sim;
