//! Converts the gateway's own errors into the form that the request log and decision records store.

use crate::error::rejection::Rejection;
use crate::error::{Error, envelope, truncate_input};
use store::usage::request_log::{LogError, Outcome, ShortText};

/// Returns the stored form of `error`.
pub fn log_error(error: &Error) -> Box<LogError> {
    let (_, code) = envelope::status_and_reason(error);
    Box::new(LogError { code: ShortText::new(code), message: sanitized_message(error).into(), is_from_provider: false })
}

/// Returns the outcome of a request or an attempt that `error` ended.
pub fn error_outcome(error: &Error) -> Outcome {
    match error {
        Error::UpstreamKey
        | Error::UpstreamToken
        | Error::UpstreamProject
        | Error::UpstreamUnreachable
        | Error::UpstreamTimeout
        | Error::UpstreamClosed
        | Error::UpstreamInterrupted
        | Error::UpstreamBroken(_)
        | Error::ResponseMemory(_)
        | Error::UntranslatableResponse(_) => Outcome::UpstreamError,
        _ => Outcome::Rejected,
    }
}

/// Returns an error's message without any content from the request body and without retry delays.
fn sanitized_message(error: &Error) -> String {
    let text = match error {
        Error::Invalid { param: Some(param), .. } => return format!("`{}` is invalid", truncate_input(param)),
        Error::Invalid { param: None, .. } => "the request is invalid",
        Error::Rule { .. } => "a guardrail or request policy blocked the request",
        Error::Rejected(Rejection::SessionEnded { .. }) => "the request's session has ended",
        Error::Rejected(Rejection::QueueFull { .. }) => "the queue was full",
        Error::Rejected(Rejection::QueueTimeout { .. }) => "the request timed out in the queue",
        Error::Rejected(Rejection::NeverFits { .. }) => "the request is larger than the limit allows",
        Error::Rejected(Rejection::QuotaReserved { .. }) => "the remaining quota was reserved by requests in progress",
        Error::Rejected(Rejection::Tenant { .. }) => "the limit was reached",
        other => {
            let message = other.to_string();
            let cause = message.split(" Try again").next().unwrap_or_default();
            return cause.trim_end_matches('.').to_owned();
        }
    };
    text.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_message_quotes_no_body_and_is_the_same_for_equal_rejections() {
        let invalid = Error::invalid("messages[0].role", "unknown variant `my secret`");
        assert_eq!(sanitized_message(&invalid), "`messages[0].role` is invalid");
        assert!(
            !sanitized_message(&Error::Rule { code: "tool_loop", problem: "my secret".to_owned() }).contains("secret")
        );
        let open = Error::CircuitOpen { retry_after: Duration::from_millis(1_234) };
        assert_eq!(
            sanitized_message(&open),
            "This model is unavailable after repeated provider errors (circuit breaker open)"
        );
    }
}
