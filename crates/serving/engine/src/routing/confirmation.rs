//! Reports the ends of calls to a circuit breaker, and confirms failures first.
//!
//! A request can make a healthy server fail. A failure therefore affects other callers only if the gateway's own fixed
//! request, the health check, fails too. Model targets and MCP servers each supply their own health check.

use super::CallEnd;
use super::circuits::{Circuits, Probe};
use dialects::FailureClass;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::Instant;

/// The time for which a failed health check also confirms later failures.
const CONFIRMED_FOR: Duration = Duration::from_secs(5);

/// The pause after a health check that confirms nothing. It doubles up to the maximum while that continues, which
/// bounds the checks that a caller can cause.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The time for which a client's request can hold an open circuit breaker's probe before a health check replaces it.
const PROBE_PATIENCE: Duration = Duration::from_secs(5);

/// A health check that has not started yet.
pub type HealthCheck = BoxFuture<'static, CheckResult>;

/// The result of a health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckResult {
    Healthy,
    Failed(FailureClass),
    /// The check could not be sent, or its response says nothing about other requests.
    Inconclusive,
}

/// The circuit breaker to which one call reports.
#[derive(Debug)]
pub struct CircuitReport {
    pub circuits: Circuits,
    pub name: Arc<str>,
    /// The probe, if the call tested an open circuit breaker.
    pub probe: Option<Probe>,
}

impl CircuitReport {
    pub fn send(&mut self, end: CallEnd) {
        self.circuits.record(&self.name, end, self.probe.take());
    }
}

/// The unconfirmed failures of one target or MCP server on this node. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct Confirmation(Arc<ConfirmationState>);

#[derive(Debug, Default)]
struct ConfirmationState {
    /// Whether a call has failed since the last success. Other successes skip the lock.
    is_suspect: AtomicBool,
    schedule: Mutex<Schedule>,
}

#[derive(Debug, Default)]
struct Schedule {
    /// The consecutive failures that count toward the circuit breaker if the next check fails.
    unconfirmed: u32,
    is_checking: bool,
    /// The end of the last check, and the pause that follows it.
    last_check: Option<(Instant, Duration)>,
    /// Whether the last check confirmed a failure that opens the circuit breaker, and no call has succeeded since.
    is_confirmed: bool,
}

impl Confirmation {
    /// Records a call that ended with `class`. `check` is called if the failure needs to be confirmed.
    pub fn record(&self, mut report: CircuitReport, class: FailureClass, check: impl FnOnce() -> HealthCheck) {
        match class {
            FailureClass::Policy => report.send(CallEnd::Canceled),
            FailureClass::Success => {
                self.clear();
                report.send(CallEnd::Ok);
            }
            _ if class.opens_circuit() || class.needs_operator() => self.confirm(report, class, check),
            _ => {
                self.0.schedule.lock().unconfirmed = 0;
                report.send(CallEnd::Rejected);
            }
        }
    }

    /// Forgets all failures, because the target works or has changed.
    pub(super) fn clear(&self) {
        if self.0.is_suspect.load(Ordering::Acquire) {
            let mut schedule = self.0.schedule.lock();
            self.0.is_suspect.store(false, Ordering::Release);
            (schedule.unconfirmed, schedule.is_confirmed) = (0, false);
        }
    }

    fn confirm(&self, mut report: CircuitReport, class: FailureClass, check: impl FnOnce() -> HealthCheck) {
        let Ok(runtime) = Handle::try_current() else { return };
        let mut schedule = self.0.schedule.lock();
        self.0.is_suspect.store(true, Ordering::Release);
        // A probe gets its own check at once, because the ledger already limits the rate of probes.
        let is_probe = report.probe.is_some();
        let start = schedule.last_check.filter(|_| !is_probe).map_or_else(Instant::now, |(at, pause)| at + pause);
        if !is_probe {
            if schedule.is_confirmed && class.opens_circuit() && Instant::now() < start {
                return report.send(CallEnd::Failed);
            }
            schedule.unconfirmed = schedule.unconfirmed.saturating_add(class.opens_circuit().into());
            if std::mem::replace(&mut schedule.is_checking, true) {
                return;
            }
        }
        drop(schedule);
        let state = self.0.clone();
        let check = check();
        runtime.spawn(async move {
            tokio::time::sleep_until(start).await;
            let is_needed = is_probe || state.is_suspect.load(Ordering::Acquire);
            let result = if is_needed { Some(check.await) } else { None };
            state.conclude(report, result);
        });
    }
}

impl ConfirmationState {
    /// Reports the failures that have waited for a check. `result` is `None` if a success made the check unnecessary.
    fn conclude(&self, mut report: CircuitReport, result: Option<CheckResult>) {
        let mut schedule = self.schedule.lock();
        let is_probe = report.probe.is_some();
        let waiting = std::mem::take(&mut schedule.unconfirmed);
        schedule.is_checking &= is_probe;
        let Some(result) = result else { return };
        let recent_pause = schedule.last_check.filter(|(at, _)| at.elapsed() < 2 * PAUSE_MAX && !schedule.is_confirmed);
        let pause = match result {
            CheckResult::Failed(_) => CONFIRMED_FOR,
            _ => recent_pause.map_or(PAUSE_MIN, |(_, pause)| PAUSE_MAX.min(2 * pause)),
        };
        schedule.last_check = Some((Instant::now(), pause));
        let is_down = matches!(result, CheckResult::Failed(class) if class.opens_circuit());
        schedule.is_confirmed = is_down && self.is_suspect.load(Ordering::Acquire);
        drop(schedule);
        if is_down {
            (0..if is_probe { 1 } else { waiting }).for_each(|_| report.send(CallEnd::Failed));
        } else if is_probe || result == CheckResult::Healthy {
            // Without evidence against the target, a circuit breaker must not stay open.
            report.send(CallEnd::Rejected);
        }
    }
}

/// Closes the circuit breaker if `probe` takes long and `check` succeeds. Otherwise, one caller's slow request would
/// keep a recovered target from all others.
pub fn watch_probe(probe: &Probe, check: HealthCheck) {
    let probe = probe.watch();
    tokio::spawn(async move {
        tokio::time::sleep(PROBE_PATIENCE).await;
        if probe.is_running() && check.await == CheckResult::Healthy {
            probe.succeed();
        }
    });
}
