//! The reasons for resending a request that its target did not process, and the maximum number of resends for each
//! reason. A resend does not count toward the request's retries.

use std::time::Duration;

/// The reason for resending a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResendReason {
    /// The request needs a new admission. Between getting a connection and sending, its admission expired or the
    /// target's circuit breaker opened.
    NewAdmission,
    /// The target closed an idle connection just as the request was sent.
    OtherConnection,
    /// The gateway's pass (its access token) for a marketplace supplier has reached its spending limit, so the request
    /// is resent with a new pass.
    NewPass,
    /// The target was closing the connection and did not process the request.
    ConnectionClosing,
    /// The target rejected the HTTP/2 stream and did not process the request.
    StreamRefused,
}

impl ResendReason {
    const fn limit(self) -> u8 {
        match self {
            // A node that is late more often than this is overloaded.
            Self::NewAdmission => 7,
            Self::OtherConnection => 3,
            // An immediate renewal can precede the usage reports that top up the pass. The second renewal waits for them.
            Self::NewPass => 2,
            // A server that closes connections after every few requests rejects most of a burst several times.
            Self::ConnectionClosing => 30,
            Self::StreamRefused => 5,
        }
    }
}

/// The number of times that one request was resent, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ResendCounts([u8; 5]);

impl ResendCounts {
    pub fn can_resend(self, reason: ResendReason) -> bool {
        self.0[reason as usize] < reason.limit()
    }

    /// Returns whether the request was resent for this reason.
    pub fn has_resent(self, reason: ResendReason) -> bool {
        self.0[reason as usize] > 0
    }

    pub fn record(&mut self, reason: ResendReason) {
        self.0[reason as usize] += 1;
    }

    /// Returns the delay before the next resend for `reason`. The delay is zero unless the server has already refused
    /// an HTTP/2 stream for this request. Such a server is short of capacity, so the delay doubles with each refusal.
    pub fn backoff(self, reason: ResendReason) -> Duration {
        match (reason, self.0[reason as usize]) {
            (ResendReason::StreamRefused, earlier @ 1..) => Duration::from_millis(25 << earlier),
            _ => Duration::ZERO,
        }
    }
}
