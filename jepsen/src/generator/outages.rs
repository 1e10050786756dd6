//! Calls of a target in changing weather: for a part of each round every call fails.

use super::{Generator, Step};
use crate::chance::Chance;
use crate::history::{Call, Chat};
use std::time::Duration;

const ROUND_MS: u128 = 15_000;
const STORM_MS: u128 = 9_000;

/// One client.
#[derive(Clone, Debug)]
pub(crate) struct Weather {
    model: String,
    key: String,
    at: Duration,
}

impl Weather {
    /// A client of this pool, with this key.
    pub(crate) fn new(model: &str, key: &str) -> Self {
        Self { model: model.to_owned(), key: key.to_owned(), at: Duration::ZERO }
    }
}

impl Generator for Weather {
    fn next(&mut self, chance: &mut Chance) -> Step {
        self.at += chance.millis(30, 300);
        let chat = Chat {
            model: self.model.clone(),
            key: self.key.clone(),
            priority: 5,
            max_tokens: 20,
            output_tokens: 20,
            fails: self.at.as_millis() % ROUND_MS < STORM_MS,
            ..Chat::default()
        };
        Step { pause: Duration::ZERO, not_before: Some(self.at), call: Call::Chat(chat) }
    }
}
