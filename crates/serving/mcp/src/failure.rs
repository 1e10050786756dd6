//! Records why a forwarded request ended without a server's response, and explains it to the agent.
//!
//! Agents do not retry HTTP errors, and show their bodies poorly. A failed tool call is therefore a result with
//! `isError`, whose text tells the model whether the tool ran and whether to call it again.

use crate::reply::{Reply, gateway_error};
use engine::Error;
use engine::error::envelope;
use engine::tool_calls::{FailureClass, ToolCall, ToolCallEnd, ToolRejection};
use mcp_client::{Cause, Failure};
use mcp_protocol::{Id, Rejection, Response, Revision};
use std::sync::Arc;
use store::usage::RequestId;

/// The reason that a forwarded request ended early.
pub(crate) enum Stop {
    /// Admission rejected the request, and has recorded the rejection.
    Limit(ToolRejection),
    /// The caller cannot use the tool or the server.
    Denied(Problem),
    /// The request violates the protocol.
    Invalid(Rejection),
    /// A guardrail or the node rejected the request before it was sent.
    Rejected(Error),
    /// The server could not be called, or did not return a valid response.
    Upstream(UpstreamFailure),
    /// The server has processed the request, but its response cannot be passed on.
    Withheld(Error),
}

/// A failed exchange with a server.
pub(crate) struct UpstreamFailure {
    pub(crate) server: Arc<str>,
    pub(crate) failure: Failure,
    /// The URL of the page on which the caller stores a personal token, if the request used one.
    pub(crate) token_page: Option<String>,
    /// Whether that token comes from an OAuth connection.
    pub(crate) uses_oauth: bool,
    /// Whether the client can see the text of the server's HTTP error, which guardrails do not scan.
    pub(crate) shows_server_text: bool,
}

/// An error for the client.
pub(crate) struct Problem {
    /// The HTTP status that the request log shows.
    pub(crate) status: u16,
    pub(crate) code: &'static str,
    pub(crate) message: String,
}

/// The properties of a request that determine the form of its error.
pub(crate) struct Recipient {
    pub(crate) id: Id,
    pub(crate) revision: Revision,
    pub(crate) is_tool_call: bool,
    pub(crate) request: RequestId,
}

impl Stop {
    /// Records the end of `call`, and returns the HTTP status, the code and the message of its error.
    pub(crate) fn record(self, call: ToolCall) -> (u16, String, String) {
        match self {
            Self::Limit(ToolRejection { status, code, message, .. }) => (status, code.to_owned(), message),
            Self::Denied(Problem { status, code, message }) => {
                call.deny(status, code, &message);
                (status, code.to_owned(), message)
            }
            Self::Invalid(rejection) => {
                call.deny(400, "invalid_request_error", &rejection.error.message);
                (400, "invalid_request_error".to_owned(), rejection.error.message)
            }
            Self::Rejected(error) => {
                let ToolRejection { status, code, message, .. } = call.reject(&error);
                (status, code.to_owned(), message)
            }
            Self::Upstream(failure) => {
                let Problem { status, code, message } = failure.problem();
                match failure.failure.cause() {
                    // Neither the gateway's database nor one user's connection is the server's fault.
                    Cause::Store(_) | Cause::Refresh(_) => call.deny(503, code, &failure.summary()),
                    Cause::TooManySessions => call.deny(status, code, &message),
                    _ => call.settle(failure.end(), &[]),
                }
                (status, code.to_owned(), message)
            }
            Self::Withheld(error) => {
                let failure = envelope::to_failure(&error);
                let message = withheld_message(&error);
                call.settle(ToolCallEnd::Blocked(error), &[]);
                (failure.status, failure.code.unwrap_or_default(), message)
            }
        }
    }

    /// Records the end of `call`, and returns the reply to its client.
    pub(crate) fn finish(self, call: ToolCall, recipient: Recipient) -> Reply {
        let rejection = if let Self::Invalid(rejection) = &self { Some(rejection.clone()) } else { None };
        let (status, code, message) = self.record(call);
        if let Some(rejection) = rejection {
            return Reply::from_rejection(Some(recipient.id), rejection);
        }
        let Recipient { id, revision, is_tool_call, request } = recipient;
        // Agents show only the message, and `gateway why` needs the request ID.
        let request = request.to_string();
        let message = if message.contains(&request) { message } else { format!("{message} (request {request})") };
        let response = match is_tool_call {
            true => Response::tool_error(id, message, revision),
            false => Response::error(Some(id), gateway_error(status, &code, &message)),
        };
        Reply::new(&response, revision)
    }
}

/// Explains a withheld response. The usual advice to try again would run the tool a second time.
fn withheld_message(error: &Error) -> String {
    let cause = match error {
        Error::Rule { problem, .. } => return problem.clone(),
        Error::RulesUnavailable => "guardrails are temporarily unavailable",
        Error::NoMemory { .. } => "the gateway is short of memory",
        _ => "of an internal error",
    };
    format!(
        "The MCP server's response could not be delivered because {cause}. The server has already processed the \
         request, so check its effect before you repeat it."
    )
}

impl UpstreamFailure {
    /// Returns the error for the client.
    pub(crate) fn problem(&self) -> Problem {
        let server = &self.server;
        let cause = self.failure.cause();
        let advice = match (cause, &self.token_page) {
            _ if self.failure.may_have_run() => {
                "The request may have run, so the gateway did not retry it. Check its effect before you repeat it."
                    .to_owned()
            }
            (Cause::Unauthorized { .. }, Some(page)) if self.uses_oauth => {
                let message = format!(
                    "Your connection to MCP server \"{server}\" has expired or lacks a permission. The request did \
                     not run. Connect again at {page} and then repeat the request."
                );
                return Problem { status: 403, code: "personal_token_rejected", message };
            }
            (Cause::Refresh(_), Some(page)) => {
                format!("The request did not run. Try again later, or connect again at {page} if the error persists.")
            }
            (Cause::Unauthorized { .. }, Some(page)) => {
                let message = format!(
                    "MCP server \"{server}\" rejected your personal token, which may have expired or lack a \
                     permission. The request did not run. Store a new token at {page} and try again."
                );
                return Problem { status: 403, code: "personal_token_rejected", message };
            }
            (Cause::Unauthorized { status: 403 }, None) => {
                "The request did not run. The gateway's credentials for the server do not allow it, so do not retry."
                    .to_owned()
            }
            (Cause::TooManySessions, _) => {
                let message = format!(
                    "This API key is opening sessions with MCP server \"{server}\" too quickly. The request did not \
                     run. Reuse your MCP session, or try again in 1 s."
                );
                return Problem { status: 429, code: cause.code(), message };
            }
            (Cause::Unauthorized { .. } | Cause::Token(_), _) => {
                "The request did not run. Do not retry until an administrator has updated the server's credentials."
                    .to_owned()
            }
            (Cause::RateLimited { retry_after: Some(after) }, _) => {
                format!("The request did not run. Try again in {} s.", after.as_secs().max(1))
            }
            _ => "The request did not run. Try again later.".to_owned(),
        };
        let status = match cause {
            Cause::RateLimited { .. } => 429,
            Cause::Timeout(_) => 504,
            _ => 502,
        };
        let what = match self.shows_server_text {
            true => format!("MCP server \"{server}\" failed: {}.", cause.to_string().trim_end_matches('.')),
            false => self.summary(),
        };
        Problem { status, code: cause.code(), message: format!("{what} {advice}") }
    }

    /// Describes the failure without the server's own words, which can repeat the arguments.
    fn summary(&self) -> String {
        let cause = match self.failure.cause() {
            Cause::Status { status, .. } => format!("the server returned HTTP {status}"),
            Cause::Rpc { method, code, .. } => format!("{method} returned error {code}"),
            cause => cause.to_string(),
        };
        format!("MCP server \"{}\" failed: {cause}.", self.server)
    }

    /// Returns how the failure is charged, and whether it counts toward the circuit breaker. One user's expired token
    /// or oversized result must not open the circuit for everyone.
    fn end(&self) -> ToolCallEnd {
        let code = self.failure.cause().code();
        let message = self.summary();
        match self.failure.cause() {
            Cause::TooLarge { .. } | Cause::Unprocessed(_) if self.failure.may_have_run() => {
                ToolCallEnd::Blocked(Error::UpstreamBroken("is too large"))
            }
            _ if self.failure.may_have_run() => ToolCallEnd::Failed { code, message },
            Cause::Unauthorized { status } if self.token_page.is_some() => {
                ToolCallEnd::Refused { http_status: *status }
            }
            // The server accepts the shared credentials, but not for this request.
            Cause::Unauthorized { status: 403 } => ToolCallEnd::Refused { http_status: 403 },
            Cause::RateLimited { .. } => ToolCallEnd::Refused { http_status: 429 },
            Cause::Status { status: status @ 400..500, .. } => ToolCallEnd::Refused { http_status: *status },
            Cause::Unreachable(_) => ToolCallEnd::Unreachable { code, message },
            Cause::Unauthorized { .. } | Cause::Token(_) => {
                ToolCallEnd::NotSent { class: FailureClass::Key, code, message }
            }
            _ => ToolCallEnd::NotSent { class: FailureClass::Target, code, message },
        }
    }
}
