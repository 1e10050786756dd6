//! Generates waves of requests that all clients send at the same times, with idle periods in between.

use super::{Generator, Step};
use crate::history::{Call, Chat};
use crate::rng::Rng;
use std::time::Duration;

/// The generator for one client that takes part in the waves.
#[derive(Clone, Debug)]
pub(crate) struct Waves {
    /// The request to send.
    pub(crate) chat: Chat,
    /// The number of requests in each wave.
    pub(crate) calls: u64,
    /// The range of the interval between the starts of consecutive waves, in milliseconds.
    pub(crate) gap_ms: (u64, u64),
    /// This client's delay after the start of each wave.
    pub(crate) late: Duration,
    /// The random stream that schedules the waves. Clients with identical streams have the same waves.
    pub(crate) tide: Rng,
    /// The start time of the current wave.
    pub(crate) at: Duration,
    /// The number of requests sent in the current wave.
    pub(crate) made: u64,
}

impl Generator for Waves {
    fn next(&mut self, _: &mut Rng) -> Step {
        if self.made == self.calls {
            self.at += self.tide.millis(self.gap_ms.0, self.gap_ms.1);
            self.made = 0;
        }
        self.made += 1;
        Step { pause: Duration::ZERO, not_before: Some(self.at + self.late), call: Call::Chat(self.chat.clone()) }
    }
}
