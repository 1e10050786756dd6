//! Generates requests to a target with periodic outages. Every request fails during a part of each round.

use super::{Generator, Step};
use crate::history::{Call, Chat};
use crate::rng::Rng;
use std::time::Duration;

const ROUND_MS: u128 = 15_000;
const OUTAGE_MS: u128 = 9_000;

/// Generates one client's requests for the circuit breaker test. During part of each cycle, the requests instruct the
/// mock upstream to fail them, which simulates periodic outages.
#[derive(Clone, Debug)]
pub(crate) struct OutageGenerator {
    model: String,
    key: String,
    at: Duration,
}

impl OutageGenerator {
    /// Creates a generator for the given model and key.
    pub(crate) fn new(model: &str, key: &str) -> Self {
        Self { model: model.to_owned(), key: key.to_owned(), at: Duration::ZERO }
    }
}

impl Generator for OutageGenerator {
    fn next(&mut self, rng: &mut Rng) -> Step {
        self.at += rng.millis(30, 300);
        let chat = Chat {
            model: self.model.clone(),
            key: self.key.clone(),
            priority: 5,
            max_tokens: 20,
            output_tokens: 20,
            fails: self.at.as_millis() % ROUND_MS < OUTAGE_MS,
            ..Chat::default()
        };
        Step { pause: Duration::ZERO, not_before: Some(self.at), call: Call::Chat(chat) }
    }
}
