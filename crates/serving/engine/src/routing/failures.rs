//! Classifies and counts the failures of upstream requests to a target.

use parking_lot::Mutex;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The cause of an upstream request failure for which the target, not the client, is at fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The connection was refused.
    Refused,
    /// The host name could not be resolved.
    Dns,
    /// The TLS handshake failed.
    Tls,
    /// The request timed out.
    Timeout,
    /// The connection failed for another reason, or was interrupted.
    Connection,
    /// The target returned a 5xx status or rejected the gateway's API key.
    Status,
}

impl Cause {
    pub(crate) const ALL: [(Self, &'static str); 6] = [
        (Self::Refused, "refused"),
        (Self::Dns, "dns"),
        (Self::Tls, "tls"),
        (Self::Timeout, "timeout"),
        (Self::Connection, "connection"),
        (Self::Status, "status"),
    ];

    /// Classifies a request that failed without a response.
    pub(crate) fn from_failure(failure: &CallFailure) -> Self {
        let causes = || failure.causes();
        let io = causes().filter_map(|cause| cause.downcast_ref::<std::io::Error>()).map(std::io::Error::kind);
        let mentions = |word: &str| causes().any(|cause| cause.to_string().to_lowercase().contains(word));
        match () {
            () if failure.is_timeout() => Self::Timeout,
            () if io.clone().any(|kind| kind == std::io::ErrorKind::ConnectionRefused) => Self::Refused,
            () if mentions("dns error") || mentions("failed to lookup") => Self::Dns,
            () if failure.is_connect() && (mentions("certificate") || mentions("tls") || mentions("handshake")) => {
                Self::Tls
            }
            () => Self::Connection,
        }
    }
}

/// The HTTP-level signal which proves that an upstream server did not process a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnprocessedReason {
    /// The upstream was closing the connection. Either it sent an HTTP/2 GOAWAY frame whose last stream ID is below
    /// this request's, or it closed the connection before the request was written.
    ConnectionClosing,
    /// The upstream reset the stream with `REFUSED_STREAM`.
    StreamRefused,
}

/// The stage at which an upstream request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureKind {
    /// No connection could be opened, so nothing was sent.
    Connect,
    /// The upstream provably did not process the request.
    Unprocessed(UnprocessedReason),
    /// The upstream closed an idle connection within one round trip after the request was sent. It most likely closed
    /// the connection before the request arrived, and so did not process it.
    IdleClose,
    /// The upstream closed an idle connection a little later than that. The cause can be an idle timeout, but the
    /// upstream may also have processed the request.
    EarlyClose,
    /// The connection or the stream broke. The upstream may have processed the request.
    Broken,
}

/// The failure of an upstream request that got no response.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}", self.root_cause())]
pub struct CallFailure {
    pub(crate) kind: FailureKind,
    /// Whether another request on the same connection has already counted this failure toward the circuit breaker.
    pub(crate) is_duplicate: bool,
    #[source]
    cause: Arc<dyn Error + Send + Sync>,
}

impl CallFailure {
    pub(crate) fn new(kind: FailureKind, cause: impl Error + Send + Sync + 'static) -> Self {
        Self { kind, is_duplicate: false, cause: Arc::new(cause) }
    }

    pub(crate) fn connect(cause: impl Error + Send + Sync + 'static) -> Self {
        Self::new(FailureKind::Connect, cause)
    }

    pub(crate) fn is_connect(&self) -> bool {
        self.kind == FailureKind::Connect
    }

    pub(crate) fn is_timeout(&self) -> bool {
        self.causes().any(|cause| {
            let of_http2 = || cause.downcast_ref::<h2::Error>()?.get_io();
            let kind = cause.downcast_ref::<std::io::Error>().or_else(of_http2).map(std::io::Error::kind);
            kind == Some(std::io::ErrorKind::TimedOut) || cause.downcast_ref().is_some_and(reqwest::Error::is_timeout)
        })
    }

    /// Returns the chain of causes, outermost first.
    pub(crate) fn causes(&self) -> impl Iterator<Item = &(dyn Error + 'static)> + Clone {
        let outermost: &(dyn Error + 'static) = &*self.cause;
        std::iter::successors(Some(outermost), |&cause| cause.source())
    }

    /// Returns the message of the innermost cause. The message never contains a URL.
    pub(crate) fn root_cause(&self) -> String {
        self.causes().last().map(ToString::to_string).unwrap_or_default()
    }
}

impl From<reqwest::Error> for CallFailure {
    fn from(cause: reqwest::Error) -> Self {
        Self::new(if cause.is_connect() { FailureKind::Connect } else { FailureKind::Broken }, cause.without_url())
    }
}

/// The number of consecutive failures after which a target counts as persistently failing.
const FAILING_THRESHOLD: u64 = 5;

/// The failure statistics of one target.
#[derive(Debug, Default)]
pub struct FailureStats {
    counts: [AtomicU64; Cause::ALL.len()],
    last_message: Mutex<Option<String>>,
    /// The number of failures since the last success.
    consecutive: AtomicU64,
}

impl FailureStats {
    pub(crate) fn record_failure(&self, cause: Cause, message: String) {
        self.counts[cause as usize].fetch_add(1, Ordering::Relaxed);
        self.consecutive.fetch_add(1, Ordering::Relaxed);
        *self.last_message.lock() = Some(message);
    }

    pub(crate) fn record_success(&self) {
        self.consecutive.store(0, Ordering::Relaxed);
    }

    /// Returns whether at least the last `FAILING_THRESHOLD` requests have all failed. With circuit breakers disabled,
    /// this is the only sign of a failing target.
    pub fn is_always_failing(&self) -> bool {
        self.consecutive.load(Ordering::Relaxed) >= FAILING_THRESHOLD
    }

    /// Returns the name and count of each failure cause.
    pub(crate) fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> + '_ {
        Cause::ALL.into_iter().map(|(cause, name)| (name, self.counts[cause as usize].load(Ordering::Relaxed)))
    }

    /// Returns the message of the last failure. Returns `None` if a request has succeeded since, because a resolved
    /// failure does not explain current problems.
    pub fn last_message(&self) -> Option<String> {
        if self.consecutive.load(Ordering::Relaxed) == 0 {
            return None;
        }
        self.last_message.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resolved_fault_does_not_explain_current_failures() {
        let faults = FailureStats::default();
        faults.record_failure(Cause::Status, "HTTP status 503".to_owned());
        assert_eq!(faults.last_message().as_deref(), Some("HTTP status 503"));
        faults.record_success();
        assert_eq!(faults.last_message(), None);
    }
}
