//! Charges a call that was sent upstream: computes its cost, writes its usage record and settles its reservation.

use super::attempt_log::EndedCall;
use super::{Call, CallEnding, CallTerms, Closing, InterruptSource};
use crate::cost::billing::Biller;
use crate::cost::rate_limit_tokens;
use dialects::chat::{BillingTier, HostedCalls, Units, Usage, UsageBasis};
use dialects::endpoints::ReportedUsage;
use engine::admission::AdmissionPermit;
use engine::marketplace::Deal;
use engine::observability::metrics::RequestOutcome;
use engine::request::batch_line::RecordedUsage;
use engine::routing::Target;
use engine::upstream::send_gate::GateStatus;
use gateway_config::prices::{BillingTerms, Charge};
use ledger::model::Spend;
use std::time::Duration;
use store::usage::decisions::{AttemptDetails, AttemptEnd, CallDetails, LogUsage};
use store::usage::{BillingDetails, IncompleteReason, Intent, SettledAttempt, Status};
use tokio::runtime::Handle;

impl Call {
    /// Charges a call that was sent upstream. Writes its usage record, settles its reservation, and updates the metrics
    /// and any batch or marketplace deal that it belongs to.
    pub(super) fn settle(&mut self, closing: Closing) {
        let Closing { mut open, permit, decision, ref ending, outcome, ref target } = closing;
        let terms = &self.terms;
        let (status, http_status, usage) = self.final_usage(ending);
        // A response from the cache uses no model's tokens.
        let charged = if usage.cache_hit_price_percent.is_some() { 0 } else { usage.total() };
        let is_known = usage.basis != UsageBasis::Implausible && !matches!(ending, CallEnding::Unknown { .. });
        let is_response = is_known && matches!(ending, CallEnding::Completed { http_status: 200..=299, .. });
        let (charge, billed) = self.bill(&usage, target);
        let mut used = Spend { tokens: charged, cost_nano_usd: charge.nano_usd, ..Spend::default() };
        // A session budget must never be exceeded, so an unknown outcome costs the worst case.
        if let Some(worst) = terms.worst_nano_usd.filter(|_| !is_known) {
            used.cost_nano_usd = worst;
        }
        if let Some(percent) = terms.cached_percent {
            used = rate_limit_tokens::actual_spend(&usage, used, percent);
        }
        if let Some(learner) = terms.learner.as_ref().filter(|_| is_response) {
            learner.record(&usage, used, terms.prompt_tokens);
        }
        if let Some(cell) = terms.usage_cell.as_ref().filter(|_| is_response) {
            cell.get_or_init(|| (usage.clone(), terms.cache_write_percent));
        }
        let settled = SettledAttempt {
            status,
            prompt_tokens: usage.prompt,
            completion_tokens: usage.completion,
            charged_tokens: charged,
            cost_nano_usd: used.cost_nano_usd,
            incomplete: incomplete_reason(ending, &usage, charge.is_unpriced),
            http_status,
            streamed: terms.streamed,
            latency_us: base::clock::boot_us().saturating_sub(self.started_us),
            wait_us: u64::try_from(self.wait.as_micros()).unwrap_or(u64::MAX),
            guardrail_matches: terms.findings.as_ref().and_then(|findings| findings.settle()),
            provider_request_id: self.provider_request_id.clone(),
            billing_details: billed.filter(|_| self.records_terms && (is_known || terms.usage_estimate.is_some())),
        };
        self.report_to_batch(&usage, &settled);
        let has_marketplace_price = is_known && (200..300).contains(&http_status) && usage.total() > 0;
        if let Some(deal) = terms.deal.as_ref().filter(|_| has_marketplace_price) {
            deal.end(usage.prompt, usage.completion, status == Status::Cut);
        }
        self.metrics.record_upstream_time(&open.intent().target, settled.latency_us);
        let call = open.intent().call;
        if let Some(mut decision) = decision {
            decision.details.end = decision_outcome(&settled, used, open.intent());
            open.set_decision(decision);
        }
        let details = attempt_details(&settled, &usage);
        self.metrics.models.record_usage(&open.intent().pool, open.intent().team, details.usage);
        let gate_status = GateStatus::Passed;
        let ended = EndedCall { intent: open.intent(), target, ending, gate_status, http_status, details };
        let mut finished = self.report_attempt(ended, outcome);
        let entry = self.terms.log.as_ref().and_then(|log| log.tracker.journal_entry(finished.as_mut()?));
        if let Err(cause) = open.settle_request(&settled, entry) {
            tracing::error!(request_id = %call.request, %cause, "failed to write to the usage journal; after a restart, this request will be charged its full \
                reservation");
        }
        // The usage is in the journal before the ledger learns of it, so that a crash in between loses no charge.
        match permit {
            Some(permit) if self.was_canceled(ending) => settle_after_grace(permit, used, self.cancel_grace),
            Some(permit) => permit.settle(used),
            None => {}
        }
        self.record_metrics(&usage, status, http_status);
    }

    /// Returns the cost of `usage` and the billing details for the usage record. During a rolling upgrade, the details
    /// are limited to what the previous release can read.
    fn bill(&self, usage: &Usage, target: &Target) -> (Charge, Option<BillingDetails>) {
        let terms = &self.terms;
        let CallTerms { cache_write_percent, kind, is_conservative, .. } = **terms;
        let biller = Biller {
            price: &terms.price,
            terms: BillingTerms { cache_write_percent, kind, is_conservative },
            prices: &*self.prices,
            target,
            tools: terms.tools.as_deref(),
            has_marketplace_price: terms.deal.is_some(),
        };
        let (charge, billed) = biller.bill(usage);
        let billed = if self.records_all_terms { Some(billed) } else { billed.for_previous_release() };
        (charge, billed)
    }

    /// Reports the call's usage and cost to its batch, if it has one.
    fn report_to_batch(&self, usage: &Usage, settled: &SettledAttempt) {
        let Some(line) = &self.terms.batch else { return };
        line.on_usage_recorded(&RecordedUsage {
            usage,
            cost_nano_usd: settled.cost_nano_usd,
            price: &self.terms.price,
            cache_write_percent: self.terms.cache_write_percent,
            duration_us: settled.latency_us,
        });
    }

    /// Returns whether the gateway disconnected from the upstream. An upstream keeps working until it notices, so
    /// releasing the call's permit or its unused tokens right away could exceed the upstream's limits.
    fn was_canceled(&self, ending: &CallEnding) -> bool {
        match ending {
            CallEnding::Completed { .. } => false,
            CallEnding::Unread => self.terms.deal.as_ref().is_some_and(Deal::was_preempted),
            CallEnding::Interrupted { by, .. } | CallEnding::Unknown { by } => *by != InterruptSource::Upstream,
        }
    }

    /// Adds the call's tokens to the metrics. If this call is the request's final attempt, also counts the request's
    /// outcome.
    fn record_metrics(&self, usage: &Usage, status: Status, http_status: u16) {
        if usage.cache_hit_price_percent.is_none() {
            self.metrics.record_settlement(usage.prompt, usage.completion, self.reserved);
        }
        if self.is_last {
            self.metrics.record_outcome(match status {
                Status::Ok if (200..300).contains(&http_status) => RequestOutcome::Ok,
                Status::Ok => RequestOutcome::Rejected,
                Status::Cut | Status::Lost => RequestOutcome::Interrupted,
            });
        }
    }

    /// Returns the call's status for the usage record, its HTTP status (0 if there was no response), and the usage to
    /// charge.
    fn final_usage(&self, ending: &CallEnding) -> (Status, u16, Usage) {
        let terms = &self.terms;
        let (status, http_status, mut usage) = match ending {
            CallEnding::Completed { http_status, usage } => (Status::Ok, *http_status, usage.clone()),
            CallEnding::Interrupted { http_status, usage, .. } => (Status::Cut, *http_status, usage.clone()),
            CallEnding::Unread => (Status::Cut, 0, Usage::default()),
            CallEnding::Unknown { .. } if terms.usage_estimate.is_some() => {
                (Status::Cut, 0, self.endpoint_usage(&ReportedUsage::default()))
            }
            CallEnding::Unknown { .. } => (Status::Cut, 0, Usage::worst_case(terms.prompt_tokens, self.reserved)),
        };
        if terms.uses_batch_service() {
            usage.billed_as = BillingTier::Batch;
        }
        usage.in_region |= terms.in_region && usage.total() > 0;
        if let Some(tools) = terms.tools.as_ref().filter(|_| terms.deal.is_none()) {
            match ending {
                CallEnding::Unknown { .. } if terms.is_conservative => tools.assume_one_call(&mut usage),
                CallEnding::Interrupted { .. } if terms.is_conservative && terms.streamed && usage.completion > 0 => {
                    tools.assume_unannounced_searches(&mut usage)
                }
                _ => {}
            }
            tools.fill_in_usage(&mut usage);
        }
        (status, http_status, usage)
    }
}

/// Returns the reason why the recorded cost of a call may differ from the provider's bill, or `None` if the cost is
/// exact.
fn incomplete_reason(ending: &CallEnding, usage: &Usage, is_unpriced: bool) -> Option<IncompleteReason> {
    let is_reported = matches!(ending, CallEnding::Completed { .. }) && usage.basis == UsageBasis::Reported;
    match usage.basis {
        _ if usage.total() == 0 && usage.hosted == HostedCalls::default() && usage.units == Units::default() => None,
        UsageBasis::Implausible => Some(IncompleteReason::Implausible),
        _ if is_unpriced || usage.is_incomplete => Some(IncompleteReason::Unpriced),
        _ => (!is_reported).then_some(IncompleteReason::Estimated),
    }
}

/// Returns the duration and usage of a call for the request log, which match its usage record.
fn attempt_details(settled: &SettledAttempt, usage: &Usage) -> AttemptDetails {
    let usage = LogUsage {
        input_tokens: settled.prompt_tokens,
        output_tokens: settled.completion_tokens,
        cached_tokens: usage.cached,
        cost_nano_usd: settled.cost_nano_usd,
    };
    AttemptDetails { start_us: 0, duration_us: settled.latency_us, usage }
}

/// Builds the part of the admission decision record that describes how the call ended: its status, tokens, charge and
/// duration.
fn decision_outcome(settled: &SettledAttempt, used: Spend, intent: &Intent) -> AttemptEnd {
    AttemptEnd::Sent(CallDetails {
        http_status: settled.http_status,
        is_interrupted: settled.status != Status::Ok,
        prompt_tokens: settled.prompt_tokens,
        completion_tokens: settled.completion_tokens,
        charged: used.into(),
        duration_us: settled.latency_us,
        quotas: intent.counted.quotas,
    })
}

/// Settles the admission permit of a canceled call with the known usage `used`, after waiting for `grace`. The delay
/// keeps the capacity reserved until the upstream has noticed that the gateway disconnected.
fn settle_after_grace(permit: AdmissionPermit, used: Spend, grace: Duration) {
    match Handle::try_current() {
        Ok(runtime) if !grace.is_zero() => {
            #[cfg(feature = "sabotage")]
            if base::faults::is_enabled("leak-on-cancel") {
                return std::mem::forget(permit);
            }
            runtime.spawn(async move {
                tokio::time::sleep(grace).await;
                permit.settle_canceled(used);
            });
        }
        _ => permit.settle_canceled(used),
    }
}
