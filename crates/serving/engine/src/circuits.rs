//! The circuits of upstream targets, as this node sees them and reports to them. What opens and closes one, and who may probe,
//! is decided in the ledger; a node calls no target whose circuit its own copy shows as open.

use crate::routing::CallEnd;
use base::clock;
use ledger::entry::{Op, Outcome, ProbeId};
use ledger::model::{CircuitLimits, Incarnation, NodeId};
use ledger::state::Phase;
use raft::{Leader, Unproposed};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;

/// A probe goes out so soon after it was asked for, or not at all: the ledger counts its life from the grant. The grant is one
/// decision by the leader, under 400 ms at the largest supported distance between nodes (150 ms).
const SENT_WITHIN_US: u64 = 2_000_000;

/// What the ledger allows a probe beside the longest request: the way out, the close, and clocks that drift.
const MARGIN: Duration = Duration::from_secs(5);

/// How long a refusal asks to wait where the end is not known: a probe is out, or an operator opened the circuit.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// How long the reporter waits after a proposal that came to nothing.
const AGAIN: Duration = Duration::from_millis(50);

/// Whether a target may be called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CircuitStatus {
    /// Yes.
    Closed,
    /// As a probe, if one is granted.
    ProbeDue,
    /// Not before so long.
    Open(Duration),
}

/// The circuits of all targets. Clones share them.
#[derive(Clone, Debug)]
pub struct Circuits {
    /// Nothing where there is no ledger to ask: then every target may be called.
    shared: Option<Arc<CircuitReporter>>,
}

/// Gives this process's incarnation, once the ledger knows it.
type Life = Box<dyn Fn() -> Option<Incarnation> + Send + Sync>;

struct CircuitReporter {
    leader: Leader,
    node: NodeId,
    life: Life,
    limits: CircuitLimits,
    /// The version of the ledger's circuits, raised in the moment in which an entry is applied.
    version: Arc<AtomicU64>,
    /// A version at which all circuits were at rest.
    quiet: AtomicU64,
    pending: Mutex<PendingReports>,
    wake: Notify,
    /// Targets that a probe is being asked for.
    asking: Mutex<BTreeSet<Arc<str>>>,
    next_probe: AtomicU64,
}

impl fmt::Debug for CircuitReporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CircuitReporter").field("limits", &self.limits).finish_non_exhaustive()
    }
}

/// What the ledger has not got yet.
#[derive(Debug, Default)]
struct PendingReports {
    calls: BTreeMap<Arc<str>, CallResults>,
    probes: Vec<(Arc<str>, ProbeId, CallResults)>,
}

/// How calls went: an answer first, then so many failures in a row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct CallResults {
    answered: bool,
    failures: u32,
}

impl CallResults {
    fn of(end: CallEnd) -> Self {
        match end {
            CallEnd::Ok | CallEnd::Refused => Self { answered: true, failures: 0 },
            CallEnd::Failed => Self { answered: false, failures: 1 },
            CallEnd::Left => Self::default(),
        }
    }

    /// What went so first and then `later`. Enough failures to open the circuit are reported, whatever came after them.
    fn then(self, later: Self, opens: u32) -> Self {
        if later.answered && self.failures < opens {
            return later;
        }
        Self { answered: self.answered, failures: self.failures.saturating_add(later.failures) }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // What is kept there stays right when a thread panics beside it.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Circuits {
    /// The way to the ledger that has them; none where there is none.
    pub fn leader(&self) -> Option<&Leader> {
        self.shared.as_ref().map(|shared| &shared.leader)
    }

    /// Without a ledger: no circuit ever opens.
    pub fn off() -> Self {
        Self { shared: None }
    }

    /// The circuits in the ledger. Failures are reported from now on; with `limits.failures` of 0 none ever is.
    pub fn start(leader: Leader, node: NodeId, life: Life, limits: CircuitLimits) -> Self {
        let version = leader.group().with_machine(raft::Replica::circuits_version);
        let shared = Arc::new(CircuitReporter {
            leader,
            node,
            life,
            limits,
            version,
            quiet: AtomicU64::new(u64::MAX),
            pending: Mutex::default(),
            wake: Notify::new(),
            asking: Mutex::default(),
            next_probe: AtomicU64::new(1),
        });
        // Reports only fail while the cluster has no leader, which has its own finding.
        let job = jobs::Job::new("circuit-reports").reported_elsewhere();
        shared
            .leader
            .group()
            .jobs()
            .supervise(job, shared.clone(), |shared, reporter| Box::pin(shared.report(reporter)));
        Self { shared: Some(shared) }
    }

    /// The targets whose circuits are open, or that a probe tries.
    pub fn open(&self) -> BTreeSet<Arc<str>> {
        let Some(shared) = self.shared.as_ref().filter(|shared| !shared.is_quiet()) else { return BTreeSet::new() };
        shared.leader.with_state(|state| {
            let open = state.circuits().filter(|(_, circuit)| circuit.phase() != Phase::Closed);
            open.map(|(target, _)| target.clone()).collect()
        })
    }

    /// Whether a target may be called now.
    pub fn status(&self, target: &str) -> CircuitStatus {
        let Some(shared) = self.shared.as_ref().filter(|shared| !shared.is_quiet()) else {
            return CircuitStatus::Closed;
        };
        let now = shared.leader.stamp();
        shared.leader.with_state(|state| {
            if state.circuits().next().is_none() {
                shared.quiet.store(state.circuits_version(), Ordering::Release);
            }
            let Some(circuit) = state.circuit(target) else { return CircuitStatus::Closed };
            match (circuit.phase(), circuit.probe_due()) {
                (Phase::Closed, _) => CircuitStatus::Closed,
                (_, Some(due)) if now >= due => CircuitStatus::ProbeDue,
                (_, Some(due)) if circuit.probe().is_none() => {
                    CircuitStatus::Open(Duration::from_micros(due.0 - now.0).max(Duration::from_millis(1)))
                }
                _ => CircuitStatus::Open(LOOK_AGAIN),
            }
        })
    }

    /// Asks for the probe of a target whose circuit is open; none when another request has it, on whatever node.
    pub(crate) async fn ask(&self, target: &Arc<str>, request_max: Duration) -> Option<Probe> {
        let shared = self.shared.as_ref()?;
        let _asking = Asking::begin(shared, target)?;
        let number = shared.next_probe.fetch_add(1, Ordering::Relaxed);
        let id = ProbeId { node: shared.node, incarnation: (shared.life)()?, number };
        // From here on its end is reported, however this goes on: whether it was granted may stay unknown.
        let mut probe = Probe {
            shared: shared.clone(),
            target: target.clone(),
            id,
            asked_us: clock::boot_us(),
            went: Some(CallResults::default()),
        };
        let probe_us_max = u64::try_from((request_max + MARGIN).as_micros()).unwrap_or(u64::MAX);
        let op = Op::ProbeGrant { id, target: target.clone(), probe_us_max };
        let asked = tokio::time::timeout(Duration::from_micros(SENT_WITHIN_US), shared.leader.propose(vec![op])).await;
        match asked {
            Ok(Ok(outcomes)) if outcomes.first() == Some(&Outcome::Done) => {
                tracing::info!(circuit = %target, "this node probes the target");
                Some(probe)
            }
            Ok(Ok(_)) => {
                probe.went = None;
                None
            }
            Ok(Err(_)) | Err(_) => None,
        }
    }

    /// Takes note of how a call ended, and reports it at once where it matters.
    pub fn note(&self, target: &Arc<str>, end: CallEnd, probe: Option<Probe>) {
        if let Some(mut probe) = probe {
            probe.went = Some(CallResults::of(end));
            return;
        }
        let Some(shared) = &self.shared else { return };
        let went = CallResults::of(end);
        if went == CallResults::default()
            || went.answered && !shared.counts_failures_of(target)
            || shared.limits.failures == 0
        {
            return;
        }
        let mut pending = lock(&shared.pending);
        let calls = pending.calls.entry(target.clone()).or_default();
        *calls = calls.then(went, shared.limits.failures);
        drop(pending);
        shared.wake.notify_one();
    }
}

impl CircuitReporter {
    /// Whether all circuits are at rest, as far as one number shows.
    fn is_quiet(&self) -> bool {
        self.version.load(Ordering::Acquire) == self.quiet.load(Ordering::Acquire)
    }

    /// Whether an answer of the target is news.
    fn counts_failures_of(&self, target: &str) -> bool {
        let pending = lock(&self.pending).calls.contains_key(target);
        pending || !self.is_quiet() && self.leader.with_state(|state| state.circuit(target).is_some())
    }

    /// Tells the ledger, as long as the process lives. While one report is on its way the next gather.
    async fn report(&self, reporter: &jobs::Reporter) {
        loop {
            loop {
                let pending = std::mem::take(&mut *lock(&self.pending));
                let ops = pending.ops(self.limits);
                if ops.is_empty() {
                    break;
                }
                let proposed = self.leader.propose(ops).await;
                reporter.report(&proposed);
                match proposed {
                    Ok(_) => continue,
                    Err(Unproposed::Stopped(_)) => return,
                    Err(Unproposed::NotLeader { .. }) => self.keep(pending),
                    // Calls that may have been counted are not counted twice; a probe ends once.
                    Err(Unproposed::Indeterminate) => self.keep(PendingReports { calls: BTreeMap::new(), ..pending }),
                }
                tokio::time::sleep(AGAIN).await;
            }
            self.wake.notified().await;
        }
    }

    fn keep(&self, earlier: PendingReports) {
        let mut pending = lock(&self.pending);
        for (target, went) in earlier.calls {
            let later = pending.calls.remove(&target).unwrap_or_default();
            pending.calls.insert(target, went.then(later, self.limits.failures));
        }
        pending.probes.extend(earlier.probes);
    }
}

impl PendingReports {
    fn ops(&self, limits: CircuitLimits) -> Vec<Op> {
        let op = |target: &Arc<str>, went: CallResults, probe| {
            let CallResults { answered, failures } = went;
            Op::ReportCalls { target: target.clone(), answered, failures, probe, limits }
        };
        let probes = self.probes.iter().map(|(target, id, went)| op(target, *went, Some(*id)));
        let calls = self.calls.iter().filter(|(_, went)| **went != CallResults::default());
        probes.chain(calls.map(|(target, went)| op(target, *went, None))).collect()
    }
}

/// One request of this node asks for a target's probe at a time.
struct Asking<'a> {
    shared: &'a CircuitReporter,
    target: &'a Arc<str>,
}

impl<'a> Asking<'a> {
    fn begin(shared: &'a CircuitReporter, target: &'a Arc<str>) -> Option<Self> {
        let is_first = lock(&shared.asking).insert(target.clone());
        // Made only then, and without the lock: its end is the end of the first one's asking, and takes the lock again.
        is_first.then(|| Self { shared, target })
    }
}

impl Drop for Asking<'_> {
    fn drop(&mut self) {
        lock(&self.shared.asking).remove(self.target);
    }
}

/// The right to try a target whose circuit is open, once. Dropping it reports to the ledger how that went: nothing, unless a call
/// of it has ended.
pub struct Probe {
    shared: Arc<CircuitReporter>,
    target: Arc<str>,
    id: ProbeId,
    asked_us: u64,
    /// Nothing when the ledger knows already.
    went: Option<CallResults>,
}

impl Probe {
    /// Whether it may still go out.
    pub(crate) fn may_go(&self) -> bool {
        clock::boot_us() < self.asked_us + SENT_WITHIN_US
    }
}

impl fmt::Debug for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Probe").field("target", &self.target).field("id", &self.id).finish_non_exhaustive()
    }
}

impl Drop for Probe {
    fn drop(&mut self) {
        let Some(went) = self.went.take() else { return };
        lock(&self.shared.pending).probes.push((self.target.clone(), self.id, went));
        self.shared.wake.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_that_open_a_circuit_are_told_whatever_came_after_them() {
        let answered = CallResults { answered: true, failures: 0 };
        let failed = |failures| CallResults { answered: false, failures };
        assert_eq!(failed(2).then(answered, 3), answered);
        assert_eq!(failed(3).then(answered, 3), failed(3));
        assert_eq!(answered.then(failed(1), 3).then(failed(1), 3), CallResults { answered: true, failures: 2 });
        assert_eq!(CallResults::default().then(CallResults::of(CallEnd::Left), 3), CallResults::default());
    }
}
