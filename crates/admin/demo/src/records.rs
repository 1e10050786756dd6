//! Writes one past request to the usage journal, with the same records that the request path writes.

use crate::budgets::Charges;
use crate::company::{Application, cached_percent};
use crate::incidents::{Ending, SampleAttempt};
use crate::prompt_caches::{PromptCaches, WRITE_PERCENT};
use crate::random::Random;
use crate::traffic::SampleRequest;
use dialects::chat::Usage;
use engine::observability::request_log::log_error;
use engine::request::decisions::caller_ids;
use engine::{App, Error};
use gateway_config::prices::{BillingTerms, Price};
use ledger::model::{CountedQuotas, Epoch, Incarnation, Spend};
use std::io;
use std::sync::Arc;
use store::identity::Caller;
use store::usage::request_log::{
    AttemptDetails, AttemptEnd, AttemptHead, CacheStatus, CallDetails, Decision, DecisionDetails, DecisionParams,
    FINAL_ATTEMPT, Head, LogDetails, LogError, LogHead, LogRecord, LogUsage, Outcome, ReachedLimit, RecordedError,
    RejectionDetails, RequestSize, ShortText, Wait,
};
use store::usage::{
    BillingDetails, CallId, Intent, LogWrite, RequestId, SettledAttempt, Status, UnsentReason, UnsentRequest,
};

/// The time from a request's arrival or its previous attempt to its next attempt.
const OVERHEAD_US: u64 = 400;

/// A past request whose records are being written.
pub(crate) struct PastRequest<'a> {
    app: &'a App,
    request: &'a SampleRequest,
    caller: &'a Caller,
    entry: LogRecord,
}

/// Returns the ID of a past request, which starts with its arrival time like any other.
pub(crate) fn request_id(request: &SampleRequest) -> RequestId {
    let mut id = [0; 16];
    id[..6].copy_from_slice(&(request.at_us / 1_000).to_be_bytes()[2..]);
    id[6..12].copy_from_slice(b"sample");
    id[12..].copy_from_slice(&request.seed.to_be_bytes()[4..]);
    RequestId(id)
}

impl<'a> PastRequest<'a> {
    pub(crate) fn new(app: &'a App, request: &'a SampleRequest, caller: &'a Caller, is_captured: bool) -> Self {
        let workload = request.workload();
        let session = request.session.filter(|_| caller.session.is_some()).map(|number| {
            // A session's ID starts like the ID of its API key.
            let mut id = caller.key_id().0;
            id[8..].copy_from_slice(&Random::new(("session", number)).number().to_be_bytes());
            id
        });
        let head = LogHead {
            endpoint: ShortText::new("chat"),
            client: ShortText::new(workload.client),
            model: Some(request.model.name.into()),
            pool: Some(request.model.name.into()),
            is_stream: workload.application.streams(),
            cache: match workload.application {
                Application::Search if request.is_repeat => CacheStatus::Hit,
                Application::Search => CacheStatus::Miss,
                _ => CacheStatus::Off,
            },
            ..LogHead::default()
        };
        let entry = LogRecord {
            request: request_id(request).0,
            caller: caller_ids(caller),
            tag: request.tag.map(Arc::from),
            head,
            details: LogDetails { session, is_captured, ..LogDetails::default() },
            turn: None,
        };
        Self { app, request, caller, entry }
    }

    /// Records that the gateway rejected the request with `status` and `error`. It reached `limit`, if any.
    pub(crate) fn reject(mut self, status: u16, error: &Error, limit: Option<ReachedLimit>) -> io::Result<()> {
        let logged = log_error(error);
        let retry_ms = error.retry_after().map_or(0, |delay| delay.as_millis() as u64);
        let end = AttemptEnd::Rejected(RejectionDetails { retry_ms, ..RejectionDetails::default() });
        let mut decision = self.decision(self.request.model.name, FINAL_ATTEMPT, end);
        decision.details.size.take_if(|_| limit.is_none());
        decision.head.limit = limit.map(Box::new);
        let message = logged.message.clone();
        decision.head.rejection =
            Some(Box::new(RecordedError { status, reason: logged.code.as_str().into(), message }));
        let limit = decision.head.limit.clone();
        self.entry.head = LogHead { outcome: Outcome::Rejected, status, error: Some(logged), limit, ..self.entry.head };
        self.entry.details.latency_us = OVERHEAD_US;
        let unsent = UnsentRequest {
            key: Some(self.caller.key_id()),
            user: self.caller.user(),
            team: self.caller.team(),
            session: self.entry.details.session,
            model: self.entry.head.model.clone(),
            provider: None,
            tag: self.entry.tag.clone(),
        };
        self.app.activity.rejections.count(unsent, UnsentReason::Rejected, self.request.at_us);
        self.app.journal.record_request(Some(decision), Some(LogWrite::new(&mut self.entry, true)))
    }

    /// Records the request's `attempts`, and adds their usage to `charges`.
    pub(crate) fn serve(
        mut self,
        attempts: &[SampleAttempt],
        charges: &mut Charges,
        caches: &mut PromptCaches,
    ) -> io::Result<()> {
        for (number, attempt) in (0..).zip(attempts) {
            let mut usage = self.usage(attempt);
            let price = self.price(attempt.model.name);
            self.entry.turn = caches.next_turn(self.caller.key_id(), (self.request, attempt), &price, &mut usage);
            let settled = self.settlement(attempt, &usage);
            let charged = Spend {
                tokens: settled.charged_tokens,
                output_tokens: settled.completion_tokens.min(settled.charged_tokens),
                cost_nano_usd: settled.cost_nano_usd,
                ..Spend::default()
            };
            let counted = charges.add(self.caller, self.next_start_us(), charged);
            let call = CallDetails {
                http_status: settled.http_status,
                is_interrupted: settled.status == Status::Cut,
                prompt_tokens: settled.prompt_tokens,
                completion_tokens: settled.completion_tokens,
                charged: charged.into(),
                duration_us: settled.latency_us,
                quotas: counted.quotas,
            };
            let mut decision = self.decision(attempt.model.name, number, AttemptEnd::Sent(call));
            decision.head.params.target = Some(attempt.target.into());
            let mut open = self.app.journal.record_intent(self.intent(attempt, number, counted))?;
            open.set_decision(Box::new(decision));
            self.log_attempt(attempt, number, &settled, usage.cached);
            let is_last = usize::from(number) + 1 == attempts.len();
            open.settle_request(&settled, is_last.then(|| LogWrite::new(&mut self.entry, true)))?;
        }
        Ok(())
    }

    fn next_start_us(&self) -> u64 {
        self.request.at_us + self.entry.details.latency_us + OVERHEAD_US
    }

    fn price(&self, model: &str) -> Price {
        self.app.prices.get(model).unwrap_or_default()
    }

    fn reservation(&self, price: &Price) -> Spend {
        price.spend_for_tokens(self.request.input_tokens, self.request.output_tokens * 2)
    }

    fn usage(&self, attempt: &SampleAttempt) -> Usage {
        let prompt = if matches!(attempt.ending, Ending::Failure(_)) { 0 } else { self.request.input_tokens };
        Usage {
            prompt,
            completion: attempt.output_tokens,
            cached: prompt * cached_percent(prompt) / 100,
            cache_hit_price_percent: matches!(attempt.ending, Ending::CacheHit).then_some(0),
            ..Usage::default()
        }
    }

    fn settlement(&self, attempt: &SampleAttempt, usage: &Usage) -> SettledAttempt {
        let terms = BillingTerms { cache_write_percent: WRITE_PERCENT, ..BillingTerms::default() };
        let matches =
            self.request.guardrail.map(|guardrail| format!("{}={}:1", guardrail.rule, guardrail.mode.as_str()));
        let is_cached = usage.cache_hit_price_percent.is_some();
        SettledAttempt {
            status: if matches!(attempt.ending, Ending::Interrupted | Ending::Canceled) {
                Status::Cut
            } else {
                Status::Ok
            },
            prompt_tokens: usage.prompt,
            completion_tokens: usage.completion,
            charged_tokens: if is_cached { 0 } else { usage.total() },
            cost_nano_usd: self.price(attempt.model.name).bill(usage, terms).nano_usd,
            incomplete: None,
            http_status: if let Ending::Failure(failure) = attempt.ending { failure.status } else { 200 },
            streamed: self.entry.head.is_stream,
            latency_us: attempt.duration_us,
            wait_us: 0,
            guardrail_matches: matches.map(Arc::from),
            provider_request_id: (!is_cached)
                .then(|| format!("sample-{:x}", self.request.seed ^ attempt.duration_us).into()),
            reported_nano_usd: None,
            billing_details: Some(BillingDetails::from_usage(usage, terms, false)),
        }
    }

    fn intent(&self, attempt: &SampleAttempt, number: u8, counted: CountedQuotas) -> Intent {
        let reserved = self.reservation(&self.price(attempt.model.name));
        Intent {
            call: CallId { request: RequestId(self.entry.request), attempt: number },
            incarnation: Incarnation::default(),
            reservation: 0,
            epoch: Epoch::default(),
            spent: 0,
            served: None,
            pool: attempt.model.name.into(),
            model: attempt.model.name.into(),
            target: attempt.target.into(),
            key_id: self.caller.key_id(),
            user: self.caller.user(),
            team: self.caller.team(),
            session: self.entry.details.session,
            tag: self.entry.tag.clone(),
            priority: self.caller.priority,
            tokens_reserved: reserved.tokens,
            cost_reserved_nano_usd: reserved.cost_nano_usd,
            counted,
            started_wall_us: self.next_start_us(),
        }
    }

    fn decision(&self, model: &str, attempt: u8, end: AttemptEnd) -> Decision {
        let price = self.price(model);
        let reserved = self.reservation(&price);
        let params = DecisionParams {
            model: Some(model.into()),
            pool: Some(model.into()),
            target: None,
            priority: self.caller.priority.0,
            chose_priority: false,
            wait_ms_max: self.app.settings.queue_wait.as_millis() as u64,
            price: Some([price.input_nano_usd_per_1k, price.output_nano_usd_per_1k]),
        };
        let size = RequestSize {
            prompt_tokens: self.request.input_tokens,
            reserved: reserved.into(),
            expected_nano_usd: reserved.cost_nano_usd,
            min_tokens: reserved.tokens,
            min_nano_usd: reserved.cost_nano_usd,
        };
        Decision {
            head: Head { caller: self.entry.caller, params, ..Head::default() },
            request: self.entry.request,
            attempt,
            at_us: self.next_start_us(),
            details: DecisionDetails { size: Some(size), wait: Wait::default(), end },
        }
    }

    /// Adds an attempt to the log entry. The entry then describes a request that ends with this attempt.
    fn log_attempt(&mut self, attempt: &SampleAttempt, number: u8, settled: &SettledAttempt, cached_tokens: u64) {
        let (outcome, error) = match attempt.ending {
            Ending::Success | Ending::CacheHit => (Outcome::Success, None),
            Ending::Canceled => (Outcome::Canceled, None),
            Ending::Interrupted => (Outcome::Interrupted, Some(log_error(&Error::UpstreamInterrupted))),
            Ending::Failure(failure) => {
                let code = ShortText::new(failure.code);
                let error = LogError { code, message: failure.message.into(), is_from_provider: true };
                (Outcome::UpstreamError, Some(Box::new(error)))
            }
        };
        let start_us = self.next_start_us() - self.request.at_us;
        let LogRecord { head, details, .. } = &mut self.entry;
        head.outcome = outcome;
        head.status = settled.http_status;
        head.error.clone_from(&error);
        details.latency_us = start_us + attempt.duration_us;
        details.ttft_us = (head.is_stream && attempt.output_tokens > 0).then_some(start_us + attempt.first_token_us);
        let head = AttemptHead {
            number,
            model: attempt.model.name.into(),
            target: attempt.target.into(),
            outcome,
            status: settled.http_status,
            error,
            was_sent: true,
            is_fallback: attempt.model.name != self.request.model.name,
        };
        let usage = LogUsage {
            input_tokens: settled.prompt_tokens,
            output_tokens: settled.completion_tokens,
            cached_tokens,
            cost_nano_usd: settled.cost_nano_usd,
        };
        self.entry.push_attempt(head, AttemptDetails { start_us, duration_us: attempt.duration_us, usage });
    }
}
