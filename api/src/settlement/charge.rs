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
use store::usage::request_log::{AttemptDetails, AttemptEnd, CallDetails, LogUsage};
use store::usage::{BillingDetails, IncompleteReason, Intent, SettledAttempt, Status};
use tokio::runtime::Handle;

impl Call {
    /// Charges a call that was sent upstream. Writes its usage record, settles its reservation, and updates the metrics
    /// and any batch or marketplace deal that it belongs to.
    pub(super) fn settle(&mut self, closing: Closing) {
        let Closing { mut open, permit, decision, ref ending, outcome, ref target } = closing;
        let terms = &self.terms;
        let (status, http_status, counted) = self.final_usage(ending);
        let mut usage = counted.clone();
        self.raise_to_upper_estimate(&mut usage, ending, target);
        // A response from the cache uses no model's tokens.
        let is_cached = usage.cache_hit_price_percent.is_some();
        let charged = if is_cached { 0 } else { usage.total() };
        let is_known = usage.basis != UsageBasis::Implausible && !matches!(ending, CallEnding::Unknown { .. });
        let is_response = is_known && matches!(ending, CallEnding::Completed { http_status: 200..=299, .. });
        let (charge, billed) = self.bill(&usage, target);
        if is_known && !is_cached && (200..300).contains(&http_status) {
            self.report_billing(target, &counted, charge);
        }
        let reported_nano_usd = usage.reported_nano_usd.filter(|_| usage.basis == UsageBasis::Reported && !is_cached);
        let cost_nano_usd = self.cost_to_charge(&usage, is_known, charge, reported_nano_usd);
        // An upper estimate protects budgets. In a rate limit, it would only delay other callers.
        let tokens = charged.min(counted.total().max(self.reserved));
        let mut used = Spend { tokens, extra_tokens: charged - tokens, cost_nano_usd, ..Spend::default() };
        if let Some(percent) = terms.cached_percent {
            used = rate_limit_tokens::actual_spend(&usage, used, percent);
        }
        if let Some(learner) = terms.learner.as_ref().filter(|_| is_response && usage == counted) {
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
            incomplete: self.incomplete_reason(&usage, charge.is_unpriced),
            http_status,
            streamed: terms.streamed,
            latency_us: base::clock::boot_us().saturating_sub(self.started_us),
            wait_us: u64::try_from(self.wait.as_micros()).unwrap_or(u64::MAX),
            guardrail_matches: terms.findings.as_ref().and_then(|findings| findings.settle()),
            provider_request_id: self.provider_request_id.clone(),
            billing_details: (is_known || terms.usage_estimate.is_some()).then_some(billed),
            reported_nano_usd,
        };
        self.report_to_batch(&usage, &settled);
        self.metrics.record_upstream_time(&open.intent().target, settled.latency_us);
        let call = open.intent().call;
        if let Some(mut decision) = decision {
            decision.details.end = decision_outcome(&settled, used, open.intent());
            open.set_decision(decision);
        }
        let details = attempt_details(&settled, &usage);
        self.metrics.models.record_usage(&open.intent().pool, open.intent().team, details.usage);
        let gate_status = GateStatus::Passed;
        let ended =
            EndedCall { intent: open.intent(), target, ending, usage: &usage, gate_status, http_status, details };
        let mut finished = self.report_attempt(ended, outcome);
        let entry = self.terms.log.as_ref().and_then(|log| log.tracker.journal_entry(finished.as_mut()?));
        if let Err(cause) = open.settle_request(&settled, entry) {
            tracing::error!(request_id = %call.request, %cause, "failed to write to the usage journal; after a restart, this request will be charged its full \
                reservation");
        }
        // The usage is in the journal before the ledger learns of it, so that a crash in between loses no charge.
        if let Some(permit) = permit {
            self.settle_permit(permit, used, ending);
        }
        self.record_metrics(&usage, status, http_status);
    }

    /// Chooses between the cost at the gateway's price, the cost that the provider reported and the worst case.
    fn cost_to_charge(&self, usage: &Usage, is_known: bool, charge: Charge, reported_nano_usd: Option<u64>) -> u64 {
        let terms = &self.terms;
        let has_unknown_input = usage.basis == UsageBasis::Counted && terms.interruption.input_max.is_some();
        // A session budget must never be exceeded, so an unknown outcome costs the worst case.
        let worst = terms.worst_nano_usd.filter(|_| !is_known || has_unknown_input);
        worst.or(reported_nano_usd.filter(|_| terms.charges_reported_cost)).unwrap_or(charge.nano_usd)
    }

    /// Settles the reservation. The target's slot stays held while a canceled request may still be running there.
    fn settle_permit(&self, mut permit: AdmissionPermit, used: Spend, ending: &CallEnding) {
        if !self.was_canceled(ending) {
            // A broken connection can lose output that the provider has generated.
            let has_ended = self.progress.is_finished || self.progress.has_failed;
            let is_broken = ending.interrupted_by() == Some(InterruptSource::Upstream) && !has_ended;
            return if is_broken { permit.settle_canceled(used) } else { permit.settle(used) };
        }
        if ending.interrupted_by() == Some(InterruptSource::Client) {
            permit.release_caller_slot();
        }
        settle_after_grace(permit, used, self.cancel_grace);
    }

    /// Returns the cost of `usage` and the billing details for the usage record.
    fn bill(&self, usage: &Usage, target: &Target) -> (Charge, BillingDetails) {
        let terms = &self.terms;
        let CallTerms { cache_write_percent, kind, is_conservative, .. } = **terms;
        let biller = Biller {
            price: &terms.price,
            terms: BillingTerms { cache_write_percent, kind, is_conservative },
            prices: &*self.prices,
            target,
            tools: terms.tools.as_deref(),
            has_marketplace_price: terms.deal.is_some(),
            has_fallback_price: terms.has_fallback_price,
        };
        biller.bill(usage)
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
            CallEnding::Interrupted { by, .. } | CallEnding::Unknown { by } => {
                *by != InterruptSource::Upstream && !self.has_complete_response
            }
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

    /// Returns the call's status for the usage record, its HTTP status (0 if there was no response), and the reported
    /// or counted usage. Ends the deal of a marketplace purchase.
    fn final_usage(&self, ending: &CallEnding) -> (Status, u16, Usage) {
        let terms = &self.terms;
        let (status, http_status, mut usage) = match ending {
            CallEnding::Completed { http_status, usage } => (Status::Ok, *http_status, usage.clone()),
            CallEnding::Interrupted { http_status, usage, .. } => (Status::Cut, *http_status, usage.clone()),
            CallEnding::Unread => (Status::Cut, 0, Usage::default()),
            CallEnding::Unknown { .. } if terms.usage_estimate.is_some() => {
                (Status::Cut, 0, self.endpoint_usage(&ReportedUsage::default()))
            }
            CallEnding::Unknown { .. } => (
                Status::Cut,
                0,
                Usage { basis: UsageBasis::Counted, ..Usage::worst_case(terms.prompt_tokens, self.reserved) },
            ),
        };
        // A purchase costs what the buyer signs.
        let is_paid = |deal: &&Deal| deal.is_bought() && (200..300).contains(&http_status) && usage.total() > 0;
        if let Some(signed) = terms.deal.as_ref().filter(is_paid).and_then(Deal::end) {
            let basis = if usage.basis == UsageBasis::Implausible { UsageBasis::Counted } else { usage.basis };
            usage = Usage { prompt: signed.prompt, completion: signed.completion, basis, ..Usage::default() };
        }
        if terms.uses_batch_service() {
            usage.billed_as = BillingTier::Batch;
        }
        usage.in_region |= terms.in_region && usage.total() > 0;
        if let Some(tools) = terms.tools.as_ref().filter(|_| terms.deal.is_none()) {
            match ending {
                CallEnding::Unknown { .. } if terms.is_conservative => tools.assume_one_call(&mut usage),
                CallEnding::Interrupted { .. }
                    if terms.is_conservative
                        && terms.streamed
                        && usage.completion > 0
                        && !self.has_complete_response =>
                {
                    tools.assume_unannounced_searches(&mut usage)
                }
                _ => {}
            }
            tools.fill_in_usage(&mut usage);
        }
        (status, http_status, usage)
    }

    /// Returns the reason why the recorded cost may differ from the provider's bill, or `None` if the cost is exact.
    fn incomplete_reason(&self, usage: &Usage, is_unpriced: bool) -> Option<IncompleteReason> {
        let is_reported = usage.basis == UsageBasis::Reported && self.progress.is_finished;
        match usage.basis {
            _ if usage.total() == 0 && usage.hosted == HostedCalls::default() && usage.units == Units::default() => {
                None
            }
            UsageBasis::Implausible => Some(IncompleteReason::Implausible),
            // A refund removes the mark `unpriced`, but the tokens remain an estimate.
            _ if !is_reported && self.terms.has_fallback_price => Some(IncompleteReason::Estimated),
            _ if is_unpriced || usage.is_incomplete => Some(IncompleteReason::Unpriced),
            _ => (!is_reported).then_some(IncompleteReason::Estimated),
        }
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
