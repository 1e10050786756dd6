//! Records the start and the end of a tool call in the usage journal, the request log, the metrics, the trace and the
//! server's circuit breaker, and settles the call's reservation.

use super::{RunningCall, Target, ToolCall, ToolCallEnd, ToolRejection, health_check};
use crate::admission::{AdmissionPermit, Rejection};
use crate::error::{Error, envelope};
use crate::observability::request_log::{FinishedRequest, error_outcome, log_error};
use crate::observability::traces::{Attribute, AttributeValue, CallTrace};
use crate::request::decisions::caller_ids;
use crate::request::rejected_requests::RejectedRequest;
use crate::routing::CallEnd;
use crate::routing::confirmation::CircuitReport;
use base::clock::{boot_us, wall_us};
use dialects::FailureClass;
use ledger::model::Spend;
use std::sync::Arc;
use store::usage::request_log::{
    AttemptDetails, AttemptEnd, AttemptHead, CallDetails, Decision, DecisionDetails, DecisionParams, FINAL_ATTEMPT,
    Head, LogDetails, LogError, LogHead, LogRecord, LogUsage, Outcome, RecordedError, RejectionDetails,
    STATUS_CLIENT_CLOSED, ShortText, Wait, WaitCause,
};
use store::usage::{
    IncompleteReason, Intent, LogWrite, OpenAttempt, SettledAttempt, Status, UnsentReason, UnsentRequest,
};

/// The consequences of the way in which a call ended.
struct Ending {
    outcome: Outcome,
    /// The status in the request log. MCP sends errors with HTTP 200, so this is the status that a model request would
    /// have for the same outcome.
    status: u16,
    /// The status in the usage record, or 0 if no response was received.
    server_status: u16,
    error: Option<Box<LogError>>,
    /// Whether the server may have received the call.
    was_sent: bool,
    is_charged: bool,
    /// The class of the outcome, or `None` for a failure to connect, which needs no confirmation.
    class: Option<FailureClass>,
}

impl Ending {
    /// `end` is `None` if the client canceled the call.
    fn new(end: Option<ToolCallEnd>) -> Self {
        let success = Self {
            outcome: Outcome::Success,
            status: 200,
            server_status: 200,
            error: None,
            was_sent: true,
            is_charged: true,
            class: Some(FailureClass::Success),
        };
        let failure = |status, server_status, code: &str, message: &str, class| Self {
            outcome: Outcome::UpstreamError,
            status,
            server_status,
            error: Some(stored_error(code, message.into())),
            was_sent: true,
            is_charged: true,
            class,
        };
        match end {
            Some(ToolCallEnd::Completed) => success,
            Some(ToolCallEnd::InputRequired) => Self { is_charged: false, ..success },
            Some(ToolCallEnd::ToolError) => {
                failure(422, 422, "tool_error", "the tool returned an error", Some(FailureClass::Generation))
            }
            Some(ToolCallEnd::Blocked(error)) => Self {
                outcome: error_outcome(&error),
                status: envelope::status_and_reason(&error).0,
                error: Some(log_error(&error)),
                ..success
            },
            Some(ToolCallEnd::Refused { http_status }) => {
                let status = http_status.max(400);
                let message = "the MCP server rejected the request";
                Self { is_charged: false, ..failure(status, status, "mcp_error", message, Some(FailureClass::Request)) }
            }
            Some(ToolCallEnd::Failed { code, message }) => failure(502, 0, code, &message, Some(FailureClass::Target)),
            Some(ToolCallEnd::NotSent { class, code, message }) => {
                Self { was_sent: false, is_charged: false, ..failure(502, 0, code, &message, Some(class)) }
            }
            Some(ToolCallEnd::Unreachable { code, message }) => {
                Self { was_sent: false, is_charged: false, ..failure(502, 0, code, &message, None) }
            }
            None => Self {
                outcome: Outcome::Canceled,
                status: STATUS_CLIENT_CLOSED,
                server_status: 0,
                class: Some(FailureClass::Policy),
                ..success
            },
        }
    }
}

impl ToolCall {
    /// Writes the journal record that charges the call even if this process exits, and starts the call.
    pub(super) fn record_start(
        &mut self,
        target: &Target,
        mut permit: AdmissionPermit,
        arguments: &[u8],
    ) -> Result<(), Error> {
        let Self { app, caller, context, .. } = self;
        let intent = Intent {
            call: context.arrival.id.into(),
            incarnation: permit.incarnation,
            reservation: permit.reservation,
            epoch: permit.epoch,
            spent: permit.lease_tokens_spent,
            served: None,
            pool: target.pool.clone(),
            model: target.name.clone(),
            target: target.pool.clone(),
            key_id: caller.key_id(),
            user: caller.user(),
            team: caller.team(),
            session: context.content.session_id,
            tag: context.content.tag.clone().unwrap_or_default(),
            priority: target.priority,
            tokens_reserved: 0,
            cost_reserved_nano_usd: target.price_nano_usd,
            counted: permit.counted_quotas.for_record(caller.team(), caller.ancestors()),
            started_wall_us: wall_us(),
        };
        let open = app.journal.record_intent(intent).map_err(|cause| {
            tracing::error!(request_id = %context.arrival.id, %cause, "failed to write to the usage journal");
            permit.mark_unprocessed();
            Error::JournalUnavailable
        })?;
        if let Some(decision) = &mut context.admission.decision {
            decision.head.params.target = Some(target.pool.clone());
        }
        let recording = app.capture.record_tool_call(context.arrival.id, caller, &target.name, arguments);
        context.log.is_captured = recording.is_some();
        app.activity.running_calls.start(&target.pool, caller.key_id());
        let trace = context.trace.as_ref().map(|trace| CallTrace::start(trace, "execute_tool"));
        self.running = Some(Box::new(RunningCall { permit, open, started_us: boot_us(), trace, recording }));
        Ok(())
    }

    /// Records that `error` ended the call, and returns the rejection for the agent.
    pub(super) fn record_error(&mut self, error: &Error) -> ToolRejection {
        let rejection = self.describe(error);
        let stored = match error {
            Error::CircuitOpen { .. } => "the MCP server's circuit breaker was open".into(),
            _ => log_error(error).message,
        };
        self.record_rejection(&rejection, stored, Some(error));
        rejection
    }

    /// Records a rejection. `stored` is its message for the request log, and `error` is its cause, if it has one.
    pub(super) fn record_rejection(&mut self, rejection: &ToolRejection, stored: Arc<str>, error: Option<&Error>) {
        let ToolRejection { code, status, .. } = *rejection;
        let stored_error = Some(stored_error(code, stored.clone()));
        if self.running.is_some() {
            let ending = Ending { outcome: Outcome::Rejected, status, error: stored_error, ..Ending::new(None) };
            return self.record_ending(ending, &[]);
        }
        if std::mem::replace(&mut self.has_ended, true) {
            return;
        }
        let limit_owner = match error {
            Some(Error::Rejected(Rejection::Tenant { scope, .. } | Rejection::QuotaReserved { scope, .. })) => {
                Some(*scope).filter(|scope| !scope.is_mcp())
            }
            _ => None,
        };
        self.app.activity.rejected_requests.push(RejectedRequest {
            at_us: wall_us(),
            id: self.context.arrival.id,
            status,
            reason: code,
            message: rejection.message.as_str().into(),
            key: Some((self.caller.key_id(), self.caller.key_name.clone())),
            user: self.caller.user(),
            client: self.context.arrival.client,
            model: self.context.pool.clone(),
            limit_owner,
        });
        self.count_unsent(UnsentReason::Rejected);
        let decision = self.final_decision().map(|mut decision| {
            let known = if let AttemptEnd::Rejected(known) = decision.details.end {
                known
            } else {
                RejectionDetails::default()
            };
            let retry_after = error.and_then(Error::retry_after).unwrap_or_default();
            let retry_ms = u64::try_from(retry_after.as_millis()).unwrap_or(u64::MAX);
            decision.details.end = AttemptEnd::Rejected(RejectionDetails { retry_ms, ..known });
            decision.head.rejection = Some(Box::new(RecordedError { status, reason: code.into(), message: stored }));
            decision
        });
        let record = self.log_record(Outcome::Rejected, status, stored_error);
        self.report(decision, record, error);
    }

    /// Records the end of the call, unless it has been recorded. `end` is `None` if the client canceled the call.
    pub(super) fn record_end(&mut self, end: Option<ToolCallEnd>, result: &[u8]) {
        if !self.has_ended {
            self.record_ending(Ending::new(end), result);
        }
    }

    fn record_ending(&mut self, mut ending: Ending, result: &[u8]) {
        self.has_ended = true;
        if let Some(Target { server, pool, .. }) = &self.target {
            let circuits = self.app.routing_policy.circuits.clone();
            let mut report = CircuitReport { circuits, name: pool.clone(), probe: self.probe.take() };
            match ending.class {
                Some(class) => server.confirmation.record(report, class, || health_check::new(&self.app, server)),
                None => report.send(CallEnd::Failed),
            }
        }
        let Some(running) = self.running.take() else {
            ending.was_sent = false;
            return self.record_unsent(&ending);
        };
        let RunningCall { mut permit, open, started_us, trace, recording } = *running;
        let intent = open.intent();
        self.app.activity.running_calls.end(&intent.pool, intent.key_id);
        if let Some(recording) = recording {
            let status = (ending.outcome != Outcome::Canceled).then_some(ending.status);
            recording.finish_tool_call(status, result, ending.error.as_ref().map(|error| &*error.message));
        }
        let cost_nano_usd = if ending.is_charged { intent.cost_reserved_nano_usd } else { 0 };
        if let Some(trace) = trace {
            self.end_call_span(trace, &ending, cost_nano_usd);
        }
        let written = if ending.was_sent {
            let written = self.record_usage(open, &ending, started_us, cost_nano_usd);
            self.settle_permit(permit, &ending, cost_nano_usd);
            written
        } else {
            permit.mark_unprocessed();
            self.record_unsent(&ending);
            open.void()
        };
        if let Err(cause) = written {
            tracing::error!(request_id = %self.context.arrival.id, %cause, "failed to write to the usage journal; \
                after a restart, this tool call will be charged its full price");
        }
    }

    /// Releases the call's reservation. A server keeps working until it notices that a call was abandoned, so the
    /// capacity of such a call stays reserved for a grace period.
    fn settle_permit(&self, permit: AdmissionPermit, ending: &Ending, cost_nano_usd: u64) {
        let used = Spend { cost_nano_usd, ..Spend::default() };
        let grace = self.app.client.cancel_grace;
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) if ending.server_status == 0 && !grace.is_zero() => {
                runtime.spawn(async move {
                    tokio::time::sleep(grace).await;
                    permit.settle(used);
                });
            }
            _ => permit.settle(used),
        }
    }

    /// Writes the usage record, the decision and the log entry of a call that was sent.
    fn record_usage(
        &mut self,
        mut open: OpenAttempt,
        ending: &Ending,
        started_us: u64,
        cost_nano_usd: u64,
    ) -> std::io::Result<()> {
        let duration_us = boot_us().saturating_sub(started_us);
        let is_interrupted = ending.server_status == 0;
        let mut record = self.log_record(ending.outcome, ending.status, ending.error.clone());
        let usage = LogUsage { cost_nano_usd, ..LogUsage::default() };
        let start_us = started_us.saturating_sub(self.context.arrival.at_us);
        record.push_attempt(self.attempt_head(ending), AttemptDetails { start_us, duration_us, usage });
        if let Some(mut decision) = self.context.admission.decision.take() {
            decision.details.end = AttemptEnd::Sent(CallDetails {
                http_status: ending.server_status,
                is_interrupted,
                charged: Spend { cost_nano_usd, ..Spend::default() }.into(),
                duration_us,
                quotas: open.intent().counted.quotas,
                ..CallDetails::default()
            });
            open.set_decision(decision);
        }
        let settled = SettledAttempt {
            status: if is_interrupted { Status::Cut } else { Status::Ok },
            prompt_tokens: 0,
            completion_tokens: 0,
            charged_tokens: 0,
            cost_nano_usd,
            incomplete: (is_interrupted && cost_nano_usd > 0).then_some(IncompleteReason::Estimated),
            http_status: ending.server_status,
            streamed: false,
            latency_us: duration_us,
            wait_us: record.details.queue_us,
            guardrail_matches: self.context.content.findings.text(),
            provider_request_id: None,
            reported_nano_usd: None,
            billing_details: None,
        };
        self.app.metrics.models.record_usage(&open.intent().pool, self.caller.team(), usage);
        self.observe(&record);
        let entry = self.writes_entries().then(|| LogWrite::new(&mut record, self.app.activity.decisions.is_enabled()));
        open.settle_request(&settled, entry)
    }

    /// Records a call that did not reach its server, because the connection failed or the client canceled the call.
    fn record_unsent(&mut self, ending: &Ending) {
        let is_canceled = ending.outcome == Outcome::Canceled;
        let mut record = self.log_record(ending.outcome, ending.status, ending.error.clone());
        let mut decision = self.final_decision();
        if let Some(since_us) = self.context.log.queued_since_us {
            record.details.queue_us = boot_us().saturating_sub(since_us);
            record.head.limit = self.app.admission.binding_pool_limit(self.context.pool.as_slice(), None).map(Box::new);
            if let Some(decision) = &mut decision {
                decision.head.limit.clone_from(&record.head.limit);
                decision.details.wait = Wait { cause: WaitCause::Capacity, us: record.details.queue_us, position: 0 };
            }
        }
        if !is_canceled {
            self.count_unsent(UnsentReason::Unreachable);
            record.push_attempt(self.attempt_head(ending), AttemptDetails::default());
            if let Some(decision) = &mut decision {
                decision.head.params.target.clone_from(&self.context.pool);
                decision.details.end = AttemptEnd::ConnectFailed;
            }
        }
        self.report(decision, record, None);
    }

    /// Takes the decision of a call that has no usage record. Returns `None` if decisions are not recorded.
    fn final_decision(&mut self) -> Option<Decision> {
        let before_admission = || {
            let model = self.context.content.model.clone();
            let params = DecisionParams { model, pool: self.context.pool.clone(), ..DecisionParams::default() };
            Decision {
                head: Head { caller: caller_ids(&self.caller), params, ..Head::default() },
                request: self.context.arrival.id.0,
                attempt: FINAL_ATTEMPT,
                at_us: wall_us(),
                details: DecisionDetails { size: None, wait: Wait::default(), end: AttemptEnd::ClientDisconnected },
            }
        };
        let known = self.context.admission.decision.as_deref().cloned();
        let decision = known.or_else(|| self.app.activity.decisions.is_recording(boot_us()).then(before_admission))?;
        Some(Decision { attempt: FINAL_ATTEMPT, ..decision })
    }

    fn count_unsent(&self, reason: UnsentReason) {
        let request = UnsentRequest {
            key: Some(self.caller.key_id()),
            user: self.caller.user(),
            team: self.caller.team(),
            session: self.context.content.session_id,
            model: self.context.content.model.clone(),
            provider: self.context.pool.clone().filter(|_| reason == UnsentReason::Unreachable),
            tag: self.context.content.tag.clone().unwrap_or_default(),
        };
        self.app.activity.rejections.count(request, reason, wall_us());
    }

    fn log_record(&self, outcome: Outcome, status: u16, error: Option<Box<LogError>>) -> LogRecord {
        let context = &self.context;
        LogRecord {
            request: context.arrival.id.0,
            caller: caller_ids(&self.caller),
            tag: context.content.tag.clone().unwrap_or_default(),
            head: LogHead {
                outcome,
                status,
                error,
                limit: context.log.limit.clone(),
                endpoint: ShortText::new(context.log.endpoint),
                client: context.log.client,
                model: context.content.model.clone(),
                pool: context.pool.clone(),
                ..LogHead::default()
            },
            details: LogDetails {
                latency_us: boot_us().saturating_sub(context.arrival.at_us),
                queue_us: context.admission.queue_us(),
                session: context.content.session_id,
                is_captured: context.log.is_captured,
                ..LogDetails::default()
            },
            turn: None,
        }
    }

    fn attempt_head(&self, ending: &Ending) -> AttemptHead {
        AttemptHead {
            model: self.context.content.model.clone().unwrap_or_default(),
            target: self.context.pool.clone().unwrap_or_default(),
            outcome: ending.outcome,
            status: ending.server_status,
            error: ending.error.clone(),
            was_sent: ending.was_sent,
            ..AttemptHead::default()
        }
    }

    fn writes_entries(&self) -> bool {
        self.app.activity.decisions.has_disk_space(boot_us())
    }

    fn report(&self, decision: Option<Decision>, record: LogRecord, error: Option<&Error>) {
        self.observe(&record);
        self.app.activity.decisions.record_rejection(decision, self.writes_entries().then_some(record), error);
    }

    /// Shows the finished call to the metrics and the trace.
    fn observe(&self, record: &LogRecord) {
        let trace = self.context.trace.as_deref();
        if let Some(trace) = trace {
            let mut attributes = self.span_attributes();
            attributes.push(("tokligence.request_id", AttributeValue::Request(self.context.arrival.id)));
            attributes.push(("tokligence.key", AttributeValue::Text(self.caller.key_name.clone())));
            trace.annotate(("request", self.context.pool.clone()), attributes, false);
        }
        self.app.activity.request_log.observe(&FinishedRequest { record, caller: Some(&self.caller), trace });
    }

    /// Returns the attributes that OpenTelemetry's conventions define for MCP requests, and the server's name.
    fn span_attributes(&self) -> Vec<Attribute> {
        let Some(target) = &self.target else { return Vec::new() };
        let mut attributes = vec![
            ("mcp.method.name", AttributeValue::Text(target.method.clone())),
            ("tokligence.mcp_server", AttributeValue::Text(target.server.name.clone())),
        ];
        attributes.extend(target.tool.clone().map(|tool| ("gen_ai.tool.name", AttributeValue::Text(tool))));
        attributes
    }

    fn end_call_span(&self, trace: CallTrace, ending: &Ending, cost_nano_usd: u64) {
        let mut attributes = self.span_attributes();
        attributes.push(("gen_ai.operation.name", AttributeValue::StaticText(trace.operation())));
        attributes.push(("gen_ai.usage.cost", AttributeValue::NanoUsd(cost_nano_usd)));
        let error = ending.error.as_ref().filter(|_| ending.outcome == Outcome::UpstreamError);
        let code = error.and_then(|error| error.code.non_empty());
        attributes.extend(code.map(|code| ("error.type", AttributeValue::Text(code.into()))));
        trace.end(self.context.content.model.clone().unwrap_or_default(), attributes, false, error.is_some());
    }
}

fn stored_error(code: &str, message: Arc<str>) -> Box<LogError> {
    Box::new(LogError { code: ShortText::new(code), message, is_from_provider: false })
}
