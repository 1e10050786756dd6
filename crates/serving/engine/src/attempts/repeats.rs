//! The reasons for resending a request to the same target without using a retry, and the limit for each reason.

use std::time::Duration;

/// The reason for a repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repeat {
    /// The admission expired, or the circuit breaker opened, between getting the connection and sending.
    NewAdmission,
    /// The target closed an idle connection just as the request was sent.
    OtherConnection,
    /// The supplier's pass is spent.
    NewPass,
    /// The target was closing the connection and did not process the request.
    ConnectionClosing,
    /// The target rejected the HTTP/2 stream and did not process the request.
    StreamRefused,
}

impl Repeat {
    const fn most(self) -> u8 {
        match self {
            // A node that is late more often than this is overloaded.
            Self::NewAdmission => 7,
            Self::OtherConnection => 3,
            Self::NewPass => 1,
            // A server that closes connections after every few requests rejects most of a burst several times.
            Self::ConnectionClosing => 30,
            Self::StreamRefused => 5,
        }
    }
}

/// The number of times that one request was repeated, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Repeats([u8; 5]);

impl Repeats {
    pub fn allow(self, why: Repeat) -> bool {
        self.0[why as usize] < why.most()
    }

    /// Returns whether the request was repeated for this reason.
    pub fn has(self, why: Repeat) -> bool {
        self.0[why as usize] > 0
    }

    pub fn note(&mut self, why: Repeat) {
        self.0[why as usize] += 1;
    }

    /// Returns the pause before the next repeat. A server that keeps rejecting streams is short of capacity, so the
    /// wait doubles.
    pub fn backoff(self, why: Repeat) -> Duration {
        match (why, self.0[why as usize]) {
            (Repeat::StreamRefused, earlier @ 1..) => Duration::from_millis(25 << earlier),
            _ => Duration::ZERO,
        }
    }
}
