//! Generates key lifecycles. Each key is created, used, revoked and used again before the next key is created.

use super::{Generator, Step};
use crate::history::{Call, Chat};
use crate::rng::Rng;

const USES_BEFORE: u64 = 4;
const USES_AFTER: u64 = 6;

/// Generates one client's operations for the key revocation test. The client repeatedly creates its own API key, uses
/// it, revokes it and tries to use it again.
#[derive(Clone, Debug)]
pub(crate) struct RevocationGenerator {
    client: u64,
    model: String,
    key: u64,
    step: u64,
}

impl RevocationGenerator {
    /// Creates the generator for the client with the given number.
    pub(crate) fn new(client: u64, model: &str) -> Self {
        Self { client, model: model.to_owned(), key: 0, step: 0 }
    }

    fn use_key(&self, key: String) -> Call {
        Call::Chat(Chat {
            model: self.model.clone(),
            key,
            priority: 5,
            max_tokens: 20,
            output_tokens: 20,
            ..Chat::default()
        })
    }
}

impl Generator for RevocationGenerator {
    fn next(&mut self, rng: &mut Rng) -> Step {
        let key = format!("revoking-{}-{}", self.client, self.key);
        let call = match self.step {
            0 => Call::CreateKey { key },
            step if step == USES_BEFORE + 1 => Call::RevokeKey { key },
            _ => self.use_key(key),
        };
        self.step += 1;
        if self.step > USES_BEFORE + 1 + USES_AFTER {
            (self.key, self.step) = (self.key + 1, 0);
        }
        Step { pause: rng.millis(20, 200), not_before: None, call }
    }
}
