//! The reasons that a request to an MCP server fails, and whether the request may have run.

use base::format;
use std::time::Duration;

/// A failed request. Its message contains no credentials.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The server certainly did not process the request, so it is safe to repeat.
    #[error(transparent)]
    NotRun(Cause),
    /// The server may have processed the request. A tool call that failed in this way must not be repeated.
    #[error(transparent)]
    MayHaveRun(Cause),
}

impl Failure {
    /// Returns whether the server may have processed the request.
    pub fn may_have_run(&self) -> bool {
        matches!(self, Self::MayHaveRun(_))
    }

    /// Returns the cause.
    pub fn cause(&self) -> &Cause {
        let (Self::NotRun(cause) | Self::MayHaveRun(cause)) = self;
        cause
    }

    pub(crate) fn into_cause(self) -> Cause {
        let (Self::NotRun(cause) | Self::MayHaveRun(cause)) = self;
        cause
    }
}

/// The cause of a failure. Its message is a lowercase clause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    /// No connection could be opened.
    #[error("the connection failed: {0}")]
    Unreachable(String),
    /// The request did not complete within its timeout.
    #[error("the server did not respond within {}", format::duration(u64::try_from(.0.as_micros()).unwrap_or(0)))]
    Timeout(Duration),
    /// The connection or the stream ended before the response.
    #[error("the connection closed before the response was complete")]
    Interrupted,
    /// The server rejected the credentials.
    #[error("the server rejected the credentials with HTTP {status}")]
    Unauthorized {
        /// The HTTP status, 401 or 403.
        status: u16,
    },
    /// The server responded with HTTP 429.
    #[error("the server's rate limit is exceeded")]
    RateLimited {
        /// The value of the `Retry-After` header.
        retry_after: Option<Duration>,
    },
    /// The server responded with another HTTP error.
    #[error("the server returned HTTP {status}{}{detail}", if .detail.is_empty() { "" } else { ": " })]
    Status {
        /// The HTTP status.
        status: u16,
        /// The start of the server's error message, which can be empty.
        detail: String,
    },
    /// The server returned a JSON-RPC error for a handshake or a list.
    #[error("{method} returned error {code}: {message}")]
    Rpc {
        /// The method that failed.
        method: String,
        /// The JSON-RPC error code.
        code: i64,
        /// The start of the server's error message.
        message: String,
    },
    /// The response violates the protocol.
    #[error("the server's response is invalid: {0}")]
    InvalidResponse(String),
    /// The response exceeds the size limit.
    #[error("the server's response exceeds the limit of {} bytes", format::count(*.limit as u64))]
    TooLarge {
        /// The limit, in bytes.
        limit: usize,
    },
    /// The response has too many values, or does not fit in the memory budget. The value gives the reason.
    #[error("the server's response {0}")]
    Unprocessed(String),
    /// The server sent a redirect that is not followed. The value is the target without its query.
    #[error("the server redirects to {0}; if you trust that address, set it as the server's URL")]
    Redirect(String),
    /// A metadata or token URL points to a network that is not allowed.
    #[error("the host {host} is on a private network that is not in the server's allowed networks")]
    AddressNotAllowed {
        /// The host of the URL.
        host: String,
    },
    /// No access token could be obtained with the client credentials or an authorization code.
    #[error("the token request failed: {0}")]
    Token(String),
    /// A user's access token could not be refreshed, although the connection may still be valid.
    #[error("your access token could not be refreshed: {0}")]
    Refresh(String),
    /// A user's authorization could not be started or completed. The value gives the reason.
    #[error("{0}")]
    Authorization(String),
    /// The authorization server could not be discovered.
    #[error("the OAuth settings could not be discovered, because {0}")]
    Discovery(String),
    /// The store of shared sessions failed.
    #[error("the server's session could not be loaded or stored: {0}")]
    Store(String),
    /// The caller's account has opened too many legacy sessions in a short time.
    #[error("the caller is opening sessions too quickly")]
    TooManySessions,
}

impl Cause {
    /// Returns a stable identifier for logs and metrics.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Unreachable(_) => "unreachable",
            Self::Timeout(_) => "timeout",
            Self::Interrupted => "interrupted",
            Self::Unauthorized { .. } => "unauthorized",
            Self::RateLimited { .. } => "rate_limited",
            Self::Status { .. } => "http_error",
            Self::Rpc { .. } => "rpc_error",
            Self::InvalidResponse(_) => "invalid_response",
            Self::TooLarge { .. } | Self::Unprocessed(_) => "response_too_large",
            Self::Redirect(_) => "redirect",
            Self::AddressNotAllowed { .. } => "address_not_allowed",
            Self::Token(_) | Self::Refresh(_) | Self::Authorization(_) => "token_error",
            Self::Discovery(_) => "discovery_error",
            Self::Store(_) => "session_store_error",
            Self::TooManySessions => "too_many_sessions",
        }
    }
}

/// Returns the start of a server's text as one line, for use in an error message.
pub(crate) fn excerpt(text: &str) -> String {
    text.trim().chars().take(200).map(|letter| if letter.is_control() { ' ' } else { letter }).collect()
}
