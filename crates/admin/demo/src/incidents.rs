//! Plans how providers respond to past requests, including their outages. This module performs no I/O.

use crate::company::Model;
use crate::random::Random;
use crate::traffic::SampleRequest;
use base::clock::{DAY_US, HOUR_US, MINUTE_US};

const ATTEMPTS_MAX: usize = 3;
/// The time after which each incident happens again.
const CYCLE_US: u64 = 9 * DAY_US;

pub(crate) struct ProviderFailure {
    pub(crate) status: u16,
    pub(crate) code: &'static str,
    pub(crate) message: &'static str,
}

const UNAVAILABLE: ProviderFailure = ProviderFailure {
    status: 503,
    code: "service_unavailable",
    message: "The service is temporarily unavailable. Please try again later.",
};
const THROTTLED: ProviderFailure = ProviderFailure {
    status: 429,
    code: "rate_limit_exceeded",
    message: "This deployment has exceeded its token rate limit. Please retry after 6 seconds.",
};
const OVERLOADED: ProviderFailure = ProviderFailure { status: 529, code: "overloaded_error", message: "Overloaded" };
const INTERNAL: ProviderFailure =
    ProviderFailure { status: 500, code: "server_error", message: "An error occurred while processing your request." };
const INVALID: ProviderFailure = ProviderFailure {
    status: 400,
    code: "invalid_function_parameters",
    message: "Invalid schema for a function: the parameters must be an object.",
};

struct Incident {
    /// The start as a time of day in UTC, in microseconds.
    start_us: u64,
    duration_us: u64,
    /// The number of whole days between the incident and the demo's first start.
    days_before: u64,
    /// The affected targets, each with the percentage of its requests that fail, and their error.
    targets: &'static [(&'static str, f64, &'static ProviderFailure)],
}

const INCIDENTS: [Incident; 2] = [
    // An outage at one provider overloads the alternatives.
    Incident {
        start_us: 14 * HOUR_US + 10 * MINUTE_US,
        duration_us: 70 * MINUTE_US,
        days_before: 0,
        targets: &[
            ("openai-gpt-6-sol", 85.0, &UNAVAILABLE),
            ("openai-mini", 70.0, &UNAVAILABLE),
            ("azure-gpt-6-sol", 60.0, &THROTTLED),
            ("anthropic-sonnet", 25.0, &OVERLOADED),
        ],
    },
    Incident {
        start_us: 9 * HOUR_US + 35 * MINUTE_US,
        duration_us: 45 * MINUTE_US,
        days_before: 4,
        targets: &[("anthropic-sonnet", 75.0, &OVERLOADED)],
    },
];

/// The way in which an attempt ends.
#[derive(Clone, Copy)]
pub(crate) enum Ending {
    Success,
    /// The response cache served the request.
    CacheHit,
    Failure(&'static ProviderFailure),
    /// The provider's stream failed after it had started.
    Interrupted,
    /// The client disconnected during the stream.
    Canceled,
}

pub(crate) struct SampleAttempt {
    pub(crate) model: &'static Model,
    pub(crate) target: &'static str,
    pub(crate) ending: Ending,
    pub(crate) output_tokens: u64,
    pub(crate) first_token_us: u64,
    pub(crate) duration_us: u64,
}

/// Returns the attempts of a request that was admitted. `created_us` is the time of the demo's first start.
pub(crate) fn attempts(request: &SampleRequest, created_us: u64) -> Vec<SampleAttempt> {
    let mut random = Random::new(("attempts", request.seed));
    if request.is_repeat {
        let SampleRequest { model, output_tokens, .. } = *request;
        let duration_us = random.around(2_500, 0.3);
        let target = "answer-cache";
        let ending = Ending::CacheHit;
        return vec![SampleAttempt { model, target, ending, output_tokens, first_token_us: duration_us, duration_us }];
    }
    let mut attempts = Vec::new();
    for model in std::iter::once(request.model).chain(request.model.fallback) {
        let first =
            Random::new(request.thread.unwrap_or(random.number())).weighted(model.targets, |(_, weight)| *weight);
        for (target, _) in model.targets.iter().cycle().skip(first).take(model.targets.len()) {
            let attempt = attempt(request, (model, target), created_us, &mut random);
            let is_retried = matches!(attempt.ending, Ending::Failure(failure) if failure.status != INVALID.status);
            attempts.push(attempt);
            if !is_retried || attempts.len() == ATTEMPTS_MAX {
                return attempts;
            }
        }
    }
    attempts
}

fn attempt(
    request: &SampleRequest,
    (model, target): (&'static Model, &'static str),
    created_us: u64,
    random: &mut Random,
) -> SampleAttempt {
    let active = INCIDENTS.iter().filter(|incident| incident.is_active(request.at_us, created_us));
    let outage = active.flat_map(|incident| incident.targets).find(|(name, ..)| *name == target);
    let is_stream = request.workload().application.streams();
    let ending = match outage {
        Some((_, percent, failure)) if random.chance(*percent) => Ending::Failure(failure),
        Some(_) if is_stream && random.chance(20.0) => Ending::Interrupted,
        _ if random.chance(0.4) => Ending::Failure(&INTERNAL),
        _ if !is_stream && random.chance(0.5) => Ending::Failure(&INVALID),
        _ if is_stream && random.chance(0.4) => Ending::Canceled,
        _ => Ending::Success,
    };
    let slowdown = if outage.is_some() { 3 } else { 1 };
    let first_token_us = random.around(model.first_token_ms * 1_000 + request.input_tokens * 12, 0.35) * slowdown;
    let output_tokens = match ending {
        Ending::Success | Ending::CacheHit => request.output_tokens,
        Ending::Interrupted | Ending::Canceled => request.output_tokens.div_ceil(3),
        Ending::Failure(_) => 0,
    };
    let duration_us = match ending {
        Ending::Failure(failure) if failure.status < 500 => random.around(140_000, 0.3),
        _ => first_token_us + output_tokens * random.around(1_000_000 / model.tokens_per_s, 0.15),
    };
    SampleAttempt { model, target, ending, output_tokens, first_token_us, duration_us }
}

impl Incident {
    fn is_active(&self, at_us: u64, created_us: u64) -> bool {
        let day = (created_us - self.start_us - self.duration_us) / DAY_US - self.days_before;
        (at_us + CYCLE_US - (day * DAY_US + self.start_us) % CYCLE_US) % CYCLE_US < self.duration_us
    }
}
