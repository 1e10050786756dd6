//! Reports the end of a call to its target's circuit breaker and health.

use super::{Call, CallEnding, InterruptSource};
use dialects::FailureClass;
use dialects::chat::Failure;
use engine::routing::confirmation::CircuitReport;
use engine::routing::{CallEnd, Target};
use engine::upstream::send_gate::GateStatus;
use store::usage::request_log::LogError;

/// The first failure of a call, for its target's health.
#[derive(Debug)]
pub(super) struct ClassifiedFailure {
    pub(super) class: FailureClass,
    /// The provider's error without any request content, if a rule has classified it.
    pub(super) description: Option<String>,
}

impl Call {
    /// Records the class of a failure that the call's ending does not show.
    pub(crate) fn set_failure_class(&mut self, class: FailureClass) {
        self.failure.get_or_insert_with(|| Box::new(ClassifiedFailure { class, description: None }));
    }

    /// Records what `ending` shows about the target, and completes the circuit breaker's probe.
    pub(super) fn report_health(&mut self, ending: &CallEnding) {
        let mut gate = self.gate.lock();
        let mut report =
            CircuitReport { circuits: gate.circuits.clone(), name: gate.target.name.clone(), probe: gate.probe.take() };
        let Some(call) = self.terms.checked.take() else { return };
        let is_excluded = gate.is_failure_excluded;
        let status = gate.status;
        drop(gate);
        match (status, ending) {
            (GateStatus::Passed, CallEnding::Unread) => {}
            (GateStatus::Passed, _) if is_excluded => call.target.outcomes.count(CallEnd::Failed),
            (GateStatus::Passed, _) => match self.failure.take() {
                Some(failure) => call.record(report, failure.class, failure.description),
                None => call.record(report, class_of_ending(ending), None),
            },
            // No request can cause a failure to connect, so it needs no confirmation.
            (GateStatus::Pending, CallEnding::Unknown { by: InterruptSource::Upstream }) => {
                call.target.outcomes.count(CallEnd::Failed);
                if !is_excluded {
                    report.send(CallEnd::Failed);
                }
            }
            _ => {}
        }
    }
}

/// Classifies a call for which the provider has reported no failure.
fn class_of_ending(ending: &CallEnding) -> FailureClass {
    match (ending, ending.interrupted_by()) {
        (CallEnding::Completed { http_status: 200..=299, .. }, _) => FailureClass::Success,
        (CallEnding::Completed { http_status: 400..=499, .. }, _) => FailureClass::Request,
        (_, Some(InterruptSource::Client | InterruptSource::Policy)) => FailureClass::Policy,
        _ => FailureClass::Target,
    }
}

/// Describes a provider's `failure`, whose stored form is `error`.
pub(super) fn describe(failure: &Failure, error: &LogError) -> String {
    match &failure.code {
        Some(reason) if failure.is_finish_reason => format!("the finish reason \"{reason}\""),
        _ => format!("HTTP status {}: {}", failure.status, error.message),
    }
}

/// Counts `failure` for `gateway doctor` if no rule classifies it.
pub(super) fn count_unknown(target: &Target, failure: &Failure, error: &LogError) {
    if failure.is_unclassified {
        let (status, code) = match &failure.code {
            Some(reason) if failure.is_finish_reason => (200, reason.as_str()),
            _ => (failure.status, error.code.non_empty().unwrap_or_default()),
        };
        target.health.record_unknown(status, code, describe(failure, error));
    }
}
