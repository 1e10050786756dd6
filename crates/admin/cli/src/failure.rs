//! CLI errors. Each variant has its own exit code, and its message includes the next step.

use admin_api::{ErrorDetail, ErrorResponse};
use serde_json::Value;
use std::fmt;
use std::path::Path;

/// The first sentence of the error message when it is unknown whether a change was applied. The gateway uses the same
/// sentence, which lets the CLI recognize it and avoid printing it twice.
const UNKNOWN_OUTCOME: &str = "The change may or may not have been applied.";

/// The advice that is appended to an error message when it is unknown whether a change was applied.
pub(super) const CHECK_FIRST: &str = "Check the current state before you try again.";

const INVALID_KEY: &str = "The gateway rejected the key as invalid. Check that it is correct and has not expired or \
                           been revoked. If you use SSO, run `gateway login` again.";

/// The names that a 503 response uses for an unavailable storage component. If the response names one of these, the CLI
/// reports `Failure::Unhealthy` instead of `Failure::NoQuorum`, because the cluster itself is still working.
const STORES: [&str; 2] = ["the database", "the key store"];

/// The reason that a command failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// The gateway rejected the request, or the resource does not exist. Only an error from the gateway has a code.
    Rejected(Box<ErrorDetail>),
    /// The arguments are invalid or inconsistent.
    Usage(String),
    /// The gateway responds but is unhealthy.
    Unhealthy(String),
    /// None of the gateway URLs in `--endpoint` responds.
    Unreachable(String),
    /// The gateway responds, but cannot handle the request because it cannot reach a majority of the cluster's nodes.
    NoQuorum(String),
    /// The change conflicts with the current state.
    Conflict(String),
    /// The credential that the CLI sent is missing, is invalid, or lacks permission for the request.
    NotAllowed(String),
    /// The change may or may not have been applied.
    OutcomeUnknown(String),
}

impl Failure {
    /// Creates a rejection that has no error code.
    pub(super) fn rejected(message: String) -> Self {
        Failure::Rejected(Box::new(ErrorDetail { message, ..ErrorDetail::default() }))
    }

    /// Returns the process exit code for this failure, from 1 (`Rejected`) to 8 (`OutcomeUnknown`).
    pub(super) fn exit_code(&self) -> u8 {
        match self {
            Failure::Rejected(_) => 1,
            Failure::Usage(_) => 2,
            Failure::Unhealthy(_) => 3,
            Failure::Unreachable(_) => 4,
            Failure::NoQuorum(_) => 5,
            Failure::Conflict(_) => 6,
            Failure::NotAllowed(_) => 7,
            Failure::OutcomeUnknown(_) => 8,
        }
    }

    /// Creates the failure for a read or write error on the local machine.
    #[expect(clippy::needless_pass_by_value, reason = "passed to map_err")]
    pub(super) fn io(error: std::io::Error) -> Self {
        Failure::rejected(format!("An I/O operation failed on this machine: {error}."))
    }

    /// Creates the failure for a file operation (`verb`) that failed, e.g. `Could not read "a.key": permission denied.`
    pub(super) fn file(verb: &str, path: &Path, cause: &dyn fmt::Display) -> Self {
        Failure::rejected(ensure_period(&format!("Could not {verb} \"{}\": {cause}", path.display())))
    }

    /// Creates the failure for a response that has a success status but does not have the expected form.
    pub(super) fn unexpected_response(cause: &dyn fmt::Display) -> Self {
        Failure::Unhealthy(format!(
            "Could not parse the response ({cause}). Check that `--endpoint` points to a gateway of a \
             compatible version."
        ))
    }

    /// Prepends the sentence `first` to the error message. The exit code does not change.
    pub(super) fn with_prefix(mut self, first: &str) -> Self {
        let message = format!("{first} {self}");
        *self.message_mut() = message;
        self
    }

    /// Appends the sentence `last` to the error message. The exit code does not change.
    pub(super) fn with_suffix(mut self, last: &str) -> Self {
        let message = self.message_mut();
        *message = format!("{} {last}", ensure_period(message));
        self
    }

    fn message_mut(&mut self) -> &mut String {
        match self {
            Failure::Rejected(error) => &mut error.message,
            Failure::Usage(message)
            | Failure::Unhealthy(message)
            | Failure::Unreachable(message)
            | Failure::NoQuorum(message)
            | Failure::Conflict(message)
            | Failure::NotAllowed(message)
            | Failure::OutcomeUnknown(message) => message,
        }
    }

    /// Converts the `status` and `body` of a gateway error response to the matching failure, e.g. `Conflict` for status
    /// 409.
    pub(super) fn from_response(status: u16, body: &str) -> Self {
        let ErrorDetail { code, field, message, part } = parse_error(body);
        let message = if message.is_empty() { format!("The server returned status {status}.") } else { message };
        match status {
            // The CLI always sends a key, so advice to send one would mislead.
            401 if code == "unauthorized" => Failure::NotAllowed(INVALID_KEY.to_owned()),
            401 | 403 => Failure::NotAllowed(message),
            409 | 412 => Failure::Conflict(message),
            // The gateway's message for this code already says what to check.
            _ if code == "outcome_unknown" => Failure::OutcomeUnknown(message),
            _ if status == 504 || code == "indeterminate" => Failure::OutcomeUnknown(message).with_suffix(CHECK_FIRST),
            503 if code == "busy" => Failure::rejected(message),
            503 if STORES.contains(&part.as_deref().unwrap_or_default()) => Failure::Unhealthy(message)
                .with_suffix("The nodes are still running. Run `gateway doctor` for details."),
            503 if part.as_deref() == Some("another voter") => Failure::NoQuorum(message),
            503 => Failure::NoQuorum(message).with_suffix("Run `gateway cluster status` to see which nodes are up."),
            500.. if code == "internal" => Failure::Unhealthy(message),
            500.. => Failure::Unhealthy(message)
                .with_suffix(&format!("Check the gateway's log for details (HTTP {status}).")),
            _ => Failure::Rejected(Box::new(ErrorDetail { code, field, message, part })),
        }
    }
}

/// Parses the body of an error response. If the body has no message, e.g. because a proxy sent it, the whole body is
/// the message.
fn parse_error(body: &str) -> ErrorDetail {
    let message_only = |message: &str| ErrorDetail { message: message.to_owned(), ..ErrorDetail::default() };
    let mut json: Value = serde_json::from_str(body).unwrap_or_default();
    match json.get_mut("error") {
        Some(Value::String(message)) => return message_only(message),
        Some(Value::Object(fields)) => {
            // Errors in a provider's API format can have a `code` that is null or a number.
            fields.retain(|_, value| value.is_string());
            fields.entry("message").or_insert_with(|| body.trim().into());
        }
        _ => return message_only(body.trim()),
    }
    serde_json::from_value::<ErrorResponse>(json).unwrap_or_default().error
}

/// Ends text with a period, unless it already ends like a sentence.
pub(super) fn ensure_period(text: &str) -> String {
    if text.ends_with(['.', '?', '!']) { text.to_owned() } else { format!("{text}.") }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Rejected(error) => f.write_str(&error.message),
            Failure::Usage(message)
            | Failure::Unhealthy(message)
            | Failure::Unreachable(message)
            | Failure::NoQuorum(message)
            | Failure::Conflict(message)
            | Failure::NotAllowed(message) => f.write_str(message),
            Failure::OutcomeUnknown(message) if message.contains(UNKNOWN_OUTCOME) => f.write_str(message),
            Failure::OutcomeUnknown(message) => write!(f, "{UNKNOWN_OUTCOME} {message}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_response_maps_to_its_exit_code() {
        let envelope = r#"{"error":{"message":"no such key","type":"x","code":"y"}}"#;
        let codes = [(412, 6), (404, 1), (400, 1), (401, 7), (403, 7), (409, 6), (503, 5), (504, 8), (500, 3)];
        for (status, code) in codes {
            let failure = Failure::from_response(status, envelope);
            assert_eq!(failure.exit_code(), code, "{status}");
            assert!(failure.to_string().contains("no such key"));
        }
    }

    #[test]
    fn a_wrong_key_is_reported_as_invalid() {
        let failure =
            Failure::from_response(401, r#"{"error":{"message":"Send the admin key.","code":"unauthorized"}}"#);
        assert!(failure.to_string().starts_with("The gateway rejected the key as invalid."), "{failure}");
        assert_eq!(failure.exit_code(), 7);
    }

    #[test]
    fn a_database_outage_is_not_reported_as_missing_nodes() {
        let body = |code: &str, part: &str| {
            format!(r#"{{"error":{{"message":"{part} is not available, try again","code":"{code}","part":"{part}"}}}}"#)
        };
        assert_eq!(Failure::from_response(503, &body("unavailable", "the database")).exit_code(), 3);
        assert_eq!(Failure::from_response(503, &body("unavailable", "the ledger")).exit_code(), 5);
        assert_eq!(Failure::from_response(503, &body("busy", "")).exit_code(), 1);
    }

    #[test]
    fn an_unknown_outcome_is_never_folded_into_failure() {
        let failure =
            Failure::from_response(503, r#"{"error":{"message":"lost the leader","code":"outcome_unknown"}}"#);
        assert_eq!(failure.exit_code(), 8);
    }

    #[test]
    fn errors_in_other_formats_keep_their_message() {
        for body in [r#"{"error":{"message":"too long","code":null}}"#, r#"{"error":"too long"}"#] {
            assert_eq!(Failure::from_response(400, body), Failure::rejected("too long".into()));
        }
        for body in [r#"{"error":{"code":400}}"#, r#"{"detail":"too long"}"#] {
            assert_eq!(Failure::from_response(400, body), Failure::rejected(body.into()));
        }
    }

    #[test]
    fn a_non_json_response_is_shown_verbatim() {
        assert_eq!(Failure::from_response(404, "not here\n"), Failure::rejected("not here".into()));
        assert_eq!(Failure::from_response(404, ""), Failure::rejected("The server returned status 404.".into()));
    }
}
