//! Ends a call that was never sent upstream. It costs nothing and leaves no usage record.

use super::attempt_log::EndedCall;
use super::{Call, CallEnding, Closing, InterruptSource};
use dialects::chat::Usage;
use engine::upstream::send_gate::GateStatus;
use store::usage::request_log::{AttemptDetails, AttemptEnd};

impl Call {
    /// Logs the attempt, refunds its reservation and cancels its intent in the journal.
    pub(super) fn void(&mut self, closing: Closing, gate_status: GateStatus) {
        let Closing { mut open, permit, decision, ending, outcome, target } = closing;
        let duration_us = base::clock::boot_us().saturating_sub(self.started_us);
        let details = AttemptDetails { duration_us, ..AttemptDetails::default() };
        let intent = open.intent();
        let usage = &Usage::default();
        let ended = EndedCall { intent, target: &target, ending: &ending, usage, gate_status, http_status: 0, details };
        // A call that was not sent never completes its request.
        self.report_attempt(ended, outcome);
        // After any other gate status, the request is sent again and its next call records a decision.
        if let Some(mut decision) = decision.filter(|_| gate_status == GateStatus::Pending) {
            let has_disconnected = matches!(
                ending,
                CallEnding::Interrupted { by: InterruptSource::Client, .. }
                    | CallEnding::Unknown { by: InterruptSource::Client }
            );
            decision.details.end =
                if has_disconnected { AttemptEnd::ClientDisconnected } else { AttemptEnd::ConnectFailed };
            open.set_decision(decision);
        }
        // Dropping a permit that was never used refunds it in full.
        drop(permit);
        let call = open.intent().call;
        if let Err(cause) = open.void() {
            tracing::error!(request_id = %call.request, %cause, "failed to write to the usage journal; after a restart, this request will be charged although \
                it was never sent");
        }
    }
}
