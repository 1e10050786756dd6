//! A provider's own limits: buckets that fill evenly up to what they allow in a minute, as Anthropic describes its own. What does not fit is
//! refused with 429, and every answer says what is left.

use serde::{Deserialize, Serialize};
use std::sync::{Mutex, PoisonError};
use tokio::time::Instant;

/// What the provider allows; 0 is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Allowance {
    /// Requests each minute.
    pub requests_per_min: u64,
    /// Tokens of prompts each minute, those of a cache not counted.
    pub input_tokens_per_min: u64,
    /// How many of them each request has.
    pub input_tokens_each: u64,
    /// What is there at first of each, in seconds of its rate.
    pub begins_with_s: u64,
}

/// The buckets of an [`Allowance`].
#[derive(Debug)]
pub(crate) struct Buckets {
    allowance: Allowance,
    levels: Mutex<([f64; 2], Instant)>,
}

impl Buckets {
    pub(crate) fn new(allowance: Allowance) -> Self {
        let first = allowance.rates().map(|per_min| per_min * allowance.begins_with_s as f64 / 60.0);
        Self { allowance, levels: Mutex::new((first, Instant::now())) }
    }

    /// Takes one request; false when it does not fit. Gives the headers that say what is left.
    pub(crate) fn take(&self) -> (bool, Vec<(String, String)>) {
        let mut guard = self.levels.lock().unwrap_or_else(PoisonError::into_inner);
        let (levels, at) = &mut *guard;
        let (now, costs) = (Instant::now(), [1.0, self.allowance.input_tokens_each as f64]);
        let passed = now.duration_since(std::mem::replace(at, now)).as_secs_f64();
        let rates = self.allowance.rates();
        let mut fits = true;
        for ((level, per_min), cost) in levels.iter_mut().zip(rates).zip(costs) {
            *level = (*level + per_min * passed / 60.0).min(per_min);
            fits &= per_min == 0.0 || *level >= cost;
        }
        if fits {
            levels.iter_mut().zip(costs).for_each(|(level, cost)| *level -= cost);
        }
        let mut headers = Vec::new();
        let mut wait: f64 = 0.0;
        for ((name, (level, per_min)), cost) in
            ["requests", "input-tokens"].into_iter().zip(levels.iter().zip(rates)).zip(costs)
        {
            if per_min > 0.0 {
                let full = (per_min - level) * 60.0 / per_min;
                let full = time::OffsetDateTime::now_utc() + time::Duration::seconds_f64(full);
                // In whole seconds, as Anthropic writes them.
                let full = full.replace_nanosecond(0).expect("no second is without its beginning");
                let full = full.format(&time::format_description::well_known::Rfc3339).expect("a moment has a form");
                for (what, value) in
                    [("limit", per_min.to_string()), ("remaining", level.max(0.0).floor().to_string()), ("reset", full)]
                {
                    headers.push((format!("anthropic-ratelimit-{name}-{what}"), value));
                }
                wait = wait.max((cost - level) * 60.0 / per_min);
            }
        }
        if !fits {
            headers.push(("retry-after".to_owned(), wait.ceil().max(1.0).to_string()));
        }
        (fits, headers)
    }
}

impl Allowance {
    fn rates(&self) -> [f64; 2] {
        [self.requests_per_min as f64, self.input_tokens_per_min as f64]
    }
}
