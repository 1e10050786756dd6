//! The errors that a request can fail with. Only `envelope.rs` converts them to HTTP responses.

pub mod catalog;
pub mod envelope;
mod limits;
pub mod rejection;
mod responses;

pub use limits::{Subject, budget_form_url, reset_time_s};
pub(crate) use limits::{describe_quota, describe_rate_limit, format_amount, retry_hint};
pub use responses::ResponseError;

use ledger::model::Dimension;
use limits::rejection_message;
use rejection::Rejection;
use std::borrow::Cow;
use std::time::Duration;

/// The maximum number of characters of client input that an error message quotes.
const QUOTED_CHARS_MAX: usize = 200;

/// The reason why a request does not get an upstream response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The request is invalid, and the client must fix it.
    #[error("{message}")]
    Invalid {
        /// The description of the problem.
        message: String,
        /// The name of the invalid request field, if the problem concerns a single field.
        param: Option<Cow<'static, str>>,
    },
    /// The input and output tokens together exceed the model's context length.
    #[error(
        "This model's maximum context length is {limit} tokens. However, you requested {needed} tokens ({prompt} in \
         the messages, {output} in the completion). Shorten the messages or lower the output token limit."
    )]
    ContextLength {
        /// The model's maximum context length, in tokens.
        limit: u64,
        /// The total number of tokens that the request needs.
        needed: u64,
        /// The number of input tokens in the request.
        prompt: u64,
        /// The number of output tokens that the request asks for.
        output: u64,
        /// The sentence that names a larger model that the caller may not use.
        skipped: Option<Box<str>>,
    },
    /// The request has no credentials.
    #[error("No API key was provided. Send your key in the `Authorization: Bearer KEY` header.")]
    NoKey,
    /// The API key is unknown, revoked or expired. All cases share one message so that guessing keys reveals nothing.
    #[error(
        "Incorrect API key provided. Check that the key is complete and has not expired or been revoked or suspended."
    )]
    BadKey,
    /// An SSO access token was rejected. The error message includes the reason, because the reason reveals nothing
    /// confidential about the gateway.
    #[error("The access token was rejected: {}.", .reason.trim_end_matches('.'))]
    BadToken {
        /// The reason why the token was rejected.
        reason: &'static str,
    },
    /// The request cannot be attributed to the end user or team that it specifies, e.g. because the user is suspended
    /// or is not a member of the team.
    #[error(transparent)]
    Payer(#[from] store::identity::PayerError),
    /// The API key is not allowed to use this model.
    #[error(
        "This API key is not allowed to use model \"{}\". Call `GET /v1/models` to list the models that you can use.",
        truncate_input(model)
    )]
    ModelNotAllowed {
        /// The requested model.
        model: String,
    },
    /// None of the model's targets runs in a region that the API key's team allows.
    #[error("{}", outside_regions(regions, &Subject::default()))]
    OutsideRegions {
        /// The team's allowed regions.
        regions: String,
    },
    /// The API key does not have the scope (group of routes) that this endpoint requires.
    #[error(
        "This API key does not have the `{group}` scope, which this endpoint requires. Ask an administrator to add it."
    )]
    RouteNotAllowed {
        /// The scope (group of routes) that the API key is missing.
        group: &'static str,
    },
    /// The client's address is not on the key's IP allow-lists.
    #[error(
        "This API key cannot be used from {address}. Connect from an allowed network, or ask an administrator to \
         add this address to the IP allowlist (`allowed_ips`)."
    )]
    AddressNotAllowed {
        /// The client's IP address. If the request came through a trusted proxy, this is the forwarded address.
        address: String,
    },
    /// The requested model does not exist on this gateway.
    #[error("Model \"{}\" does not exist. Call `GET /v1/models` to list the available models.", truncate_input(model))]
    UnknownModel {
        /// The requested model.
        model: String,
    },
    /// A budget applies to the request, but the model has no price for this endpoint type, so the request cannot be
    /// charged.
    #[error(
        "Model \"{}\" has no price for {kind}, so the request cannot be charged to your budget. Ask an \
         administrator to set a price, e.g. with `gateway model price set {} {options}`. If the model is free, the \
         administrator can use `--free` instead of the price options.",
        truncate_input(model),
        store::format::shell_quote(&truncate_input(model))
    )]
    NoPrice {
        /// The requested model.
        model: String,
        /// The endpoint type.
        kind: &'static str,
        /// The CLI options that set the missing price.
        options: &'static str,
    },
    /// None of the model's targets supports this endpoint type.
    #[error(
        "The provider of model \"{}\" does not support this endpoint ({kind}). Use a model from a provider with \
         an OpenAI-compatible API.",
        truncate_input(model)
    )]
    UnsupportedEndpoint {
        /// The requested model.
        model: String,
        /// The endpoint type.
        kind: &'static str,
    },
    /// An external guardrail must check the caller's responses, but it cannot check Realtime (voice) sessions.
    #[error(
        "firewall_blocked: An external guardrail must check your responses, but it cannot check Realtime \
         sessions. Use an HTTP endpoint instead."
    )]
    NotScreened,
    /// A WebSocket connection is closing between two responses, because its node is shutting down or the connection is
    /// an hour old.
    #[error("This WebSocket connection is closing. Open a new connection and send the request again.")]
    SocketClosing,
    /// The uploaded files cannot be written to disk.
    #[error("This gateway node cannot accept file uploads because its disk is full or failing. Try again later.")]
    UploadWriteFailed,
    /// The previous response that the request continues from is not stored or is incomplete.
    #[error("Previous response with id '{}' not found.", truncate_input(id))]
    UnknownPreviousResponse {
        /// The requested response ID.
        id: String,
    },
    /// The API key has no response with this ID.
    #[error("Response with id '{}' not found.", truncate_input(id))]
    UnknownResponse {
        /// The requested response ID.
        id: String,
    },
    /// The caller has no such file, batch or provider-side state.
    #[error("No {object_type} with ID \"{}\" was found.", truncate_input(id))]
    UnknownObject {
        /// The type of the requested object, such as `file` or `batch`.
        object_type: &'static str,
        /// The requested object ID.
        id: String,
    },
    /// Files and batches are unavailable.
    #[error("Files and batches are temporarily unavailable because {reason}. Try again later.")]
    BatchesUnavailable {
        /// The cause of the outage. It names the failing component and completes the sentence "Files and batches are
        /// temporarily unavailable because ...".
        reason: &'static str,
    },
    /// A different request has used the same idempotency key.
    #[error("This Idempotency-Key was already used for a different request. Use a new key for each distinct request.")]
    IdempotencyKeyReused,
    /// An earlier request used the same idempotency key, but its response is unavailable, so its outcome is unknown.
    #[error(
        "The outcome of the original request with this Idempotency-Key is unknown, because the node that handled it \
         is unreachable or did not store the response. To run the request again, use a new Idempotency-Key."
    )]
    OutcomeUnknown,
    /// The cluster cannot currently determine whether another request has already claimed the idempotency key.
    #[error("The gateway cannot check the Idempotency-Key right now. Try again in 1 s.")]
    IdempotencyUnavailable,
    /// The cluster cannot currently determine whether a marketplace buyer has already used a request ID.
    #[error("The seller's gateway cannot check the request ID right now. Try again in 1 s.")]
    ReplayCheckUnavailable,
    /// Stored responses are unavailable.
    #[error("Stored responses are temporarily unavailable. Try again in 1 s.")]
    ResponsesUnavailable,
    /// The owners of the provider-side state that a request uses cannot be read.
    #[error("Access to this request's items, containers and files cannot be checked right now. Try again in 1 s.")]
    StateOwnersUnavailable,
    /// This node has not loaded the cluster's guardrail rules yet, or an external guardrail that the rules use is not
    /// responding.
    #[error("Guardrails are temporarily unavailable, so the content could not be checked. Try again later.")]
    RulesUnavailable,
    /// A guardrail or request policy blocked the request.
    #[error("{problem}")]
    Rule {
        /// The rule's machine-readable error code.
        code: &'static str,
        /// The error message for the caller.
        problem: String,
    },
    /// The route does not exist.
    #[error(
        "Unknown request URL: {} {}. Check the path and your client's base URL.",
        truncate_input(method),
        truncate_input(path)
    )]
    UnknownRoute {
        /// The request's method.
        method: String,
        /// The request's path.
        path: String,
    },
    /// The route belongs to a feature of a provider's API that the gateway does not support.
    #[error("The gateway does not support {feature}. {advice}")]
    UnsupportedRoute {
        /// The name of the feature, e.g. `vector stores`.
        feature: &'static str,
        /// A sentence that tells the client what to do instead.
        advice: &'static str,
    },
    /// The route does not support this HTTP method.
    #[error(
        "This endpoint does not support the {} method. Check the HTTP method and the path.",
        truncate_input(method)
    )]
    MethodNotAllowed {
        /// The request's method.
        method: String,
    },
    /// The route does not support WebSocket connections.
    #[error("This endpoint does not support WebSocket connections. Send the request with HTTP POST.")]
    NoWebSocket,
    /// The request headers exceed a limit.
    #[error(
        "The request headers are too large. Send at most {count} headers with a total size of at most {} bytes.",
        base::format::count(*bytes as u64)
    )]
    HeadersTooLarge {
        /// The maximum total size of the headers, in bytes.
        bytes: usize,
        /// The maximum number of headers.
        count: usize,
    },
    /// The request body exceeds the size limit.
    #[error(
        "The request body exceeds the limit of {} bytes. Send a smaller request.",
        base::format::count(*limit as u64)
    )]
    BodyTooLarge {
        /// The limit, in bytes.
        limit: usize,
    },
    /// Processing the request would need more memory than one API key is allowed to use. The estimate includes both the
    /// raw body and its parsed form.
    #[error(
        "This request needs about {} MiB of memory to process, but one API key can use at most {} MiB. Split the \
         request, or ask an administrator to raise `http.max_bodies_mb`.",
        needed.div_ceil(1 << 20),
        limit >> 20
    )]
    NeedsTooMuchMemory {
        /// The estimated memory that the request needs, in bytes.
        needed: usize,
        /// The maximum memory that one API key can use, in bytes.
        limit: usize,
    },
    /// Queued and running requests have exhausted the memory budget for request bodies.
    #[error("{} {}", no_memory_message(*is_key_limit), retry_hint(*retry_after))]
    NoMemory {
        /// Whether only this API key's share of the memory budget is exhausted, as opposed to the whole node's budget.
        is_key_limit: bool,
        /// The time until memory might be available.
        retry_after: Duration,
    },
    /// The API key has counted the tokens of too many stored files and conversations.
    #[error(
        "This API key has counted the tokens of too many large files or stored conversations. {}",
        retry_hint(*retry_after)
    )]
    CountRateLimited {
        /// The time until the key can count tokens again.
        retry_after: Duration,
    },
    /// The client did not send its body in time.
    #[error("The gateway timed out while waiting for the request body. Check your connection and try again.")]
    BodyTimeout,
    /// The request body was interrupted.
    #[error("The connection was interrupted before the full request body arrived. Send the request again.")]
    BodyInterrupted,
    /// Admission control rejected the request.
    #[error("{}", rejection_message(.0, &Subject::default()))]
    Rejected(Rejection),
    /// The API key cannot be verified, because the key stores are unreachable and the key is not cached.
    #[error("The gateway cannot verify your API key because the key store is unavailable. Try again in 1 s.")]
    KeysUnavailable,
    /// This node's usage journal cannot be written. Nothing was sent upstream.
    #[error("This gateway node cannot record usage because its disk is full or failing. Try again later.")]
    JournalUnavailable,
    /// The node is shutting down.
    #[error("This gateway node is shutting down. Try again in 1 s.")]
    Draining,
    /// The provider has reported that its rate limit is exhausted. The request was not sent.
    #[error("The provider's rate limit for this model has been reached. {}", retry_hint(*retry_after))]
    UpstreamBusy {
        /// The time until the provider might accept the request.
        retry_after: Duration,
    },
    /// The provider account is out of credit. The request was not sent.
    #[error("The provider account for this model is out of credit. Ask an administrator to add credit to the account.")]
    UpstreamOutOfCredit,
    /// The target's circuit breaker is open after repeated failures. The request was not sent.
    #[error(
        "This model is unavailable after repeated provider errors (circuit breaker open). {}",
        retry_hint(*retry_after)
    )]
    CircuitOpen {
        /// The time until the target can be called again.
        retry_after: Duration,
    },
    /// The process has reached its limit on open file descriptors, so it cannot open a connection.
    #[error("This gateway node has reached its limit on open connections. Try again in 1 s.")]
    NoFileDescriptors,
    /// The provider rejected the gateway's credentials. The client's API key was valid.
    #[error(
        "The provider rejected the gateway's credentials for this model. Your own API key is valid. Ask an \
         administrator to update the provider API key."
    )]
    UpstreamKey,
    /// The target's cloud provider did not issue an access token to the gateway. The request was not sent.
    #[error(
        "The gateway could not get a cloud access token for this model. Ask an administrator to run `gateway \
         doctor` to find the cause."
    )]
    UpstreamToken,
    /// The target's Google Cloud project cannot be determined. The request was not sent.
    #[error(
        "No Google Cloud project is configured for this model. Ask an administrator to set `project` on the target."
    )]
    UpstreamProject,
    /// The connection to the provider failed, or was lost before a response arrived.
    #[error("The gateway could not connect to the provider of this model. Try again later.")]
    UpstreamUnreachable,
    /// The upstream request timed out. It is unknown whether the provider processed it.
    #[error("The request to the provider of this model timed out. Try again later.")]
    UpstreamTimeout,
    /// The node is overloaded. Several times in a row, the request was admitted, but the admission expired before the
    /// node could send the request upstream.
    #[error("This gateway node is overloaded and could not send the request in time. Try again in 1 s.")]
    NodeOverloaded,
    /// The node was short of CPU, and rejected the request without reading its body.
    #[error("This gateway node is overloaded and did not process the request. Try again in 1 s.")]
    Shed,
    /// The cluster is below the feature level at which nodes serve.
    #[error("This gateway node cannot serve requests until every node in the cluster is upgraded. Try again later.")]
    Upgrading,
    /// The provider closed the connection just as the request was sent on it, before any response arrived.
    #[error("The provider of this model closed the connection before responding. Try again.")]
    UpstreamClosed,
    /// The provider interrupted the response.
    #[error("The provider's response was interrupted before it was complete. Try again.")]
    UpstreamInterrupted,
    /// The provider's response is unusable. The value describes the defect, and completes the sentence "The provider's
    /// response ...".
    #[error("The provider's response {0}. Try again, and contact an administrator if the problem persists.")]
    UpstreamBroken(&'static str),
    /// The provider's response does not fit in the memory budget, which is no fault of the provider.
    #[error(
        "The provider's response {0}. Request a smaller response, or ask an administrator to raise \
         `http.max_bodies_mb`."
    )]
    ResponseMemory(ResponseError),
    /// The provider's response is valid, but the client's API format cannot express the part that the value describes.
    #[error(
        "The model's response contains {0}, which cannot be translated to the API format of your request. Call this \
         model in its provider's API format, or use another model."
    )]
    UntranslatableResponse(&'static str),
    /// No marketplace supplier can serve this request or this caller.
    #[error("No marketplace supplier can serve this request: {reason}.")]
    NoSupplier {
        /// The reason why no supplier is available.
        reason: String,
    },
    /// A marketplace buyer's pass (its access token) or request signature is not valid for this gateway.
    #[error("The marketplace pass was rejected. {}.", capitalize(reason.trim_end_matches('.')))]
    BadPass {
        /// The reason why the pass was rejected.
        reason: String,
    },
    /// A marketplace buyer's pass (its access token) has reached its spending limit.
    #[error("This marketplace pass has reached its spending limit. Request a new pass from the marketplace.")]
    PassSpent,
    /// The response to a marketplace buyer was cut off, because this gateway needs the capacity for one of its own
    /// requests.
    #[error("The marketplace supplier stopped this request because it needs the capacity itself. Try again.")]
    Preempted,
    /// The gateway has hit an internal bug.
    #[error(
        "The gateway encountered an internal error. Try again, and give the request ID to an administrator if \
         the problem persists."
    )]
    Internal,
}

impl From<dialects::Error> for Error {
    fn from(error: dialects::Error) -> Self {
        match error {
            dialects::Error::Invalid { message, param } => Self::Invalid { message, param },
        }
    }
}

impl Error {
    /// Creates an error for a request with an invalid field.
    pub fn invalid(param: impl Into<Cow<'static, str>>, message: impl Into<String>) -> Self {
        Self::Invalid { message: message.into(), param: Some(param.into()) }
    }

    /// Returns the error message for the client. Where relevant, the message includes the key, user, team and model
    /// names and the limits in `subject`.
    pub(crate) fn describe(&self, subject: &Subject<'_>) -> String {
        match self {
            Self::Rejected(rejection) => rejection_message(rejection, subject),
            Self::OutsideRegions { regions } => outside_regions(regions, subject),
            Self::UpstreamBusy { .. }
            | Self::UpstreamOutOfCredit
            | Self::CircuitOpen { .. }
            | Self::UpstreamKey
            | Self::UpstreamToken
            | Self::UpstreamProject
            | Self::UpstreamUnreachable
            | Self::UpstreamTimeout
            | Self::UpstreamClosed => {
                let model = subject.model();
                let text = self.to_string();
                match text.strip_prefix("This model") {
                    Some(rest) => format!("{}{rest}", capitalize(&model)),
                    None => text.replacen("this model", &model, 1),
                }
            }
            _ => self.to_string(),
        }
    }

    /// Returns the sentence that names the larger model that would have prevented this error.
    pub(crate) fn skipped_model(&self) -> Option<&str> {
        if let Self::ContextLength { skipped, .. } = self { skipped.as_deref() } else { None }
    }

    /// Returns the time until a retry might succeed, if known.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Rejected(
                Rejection::QueueFull { retry_after, .. }
                | Rejection::QueueTimeout { retry_after, .. }
                | Rejection::Tenant { retry_after, .. }
                | Rejection::QuotaReserved { retry_after, .. }
                | Rejection::Unavailable { retry_after },
            )
            | Self::UpstreamBusy { retry_after }
            | Self::NoMemory { retry_after, .. }
            | Self::CountRateLimited { retry_after }
            | Self::CircuitOpen { retry_after } => Some(*retry_after),
            Self::Upgrading
            | Self::KeysUnavailable
            | Self::IdempotencyUnavailable
            | Self::ReplayCheckUnavailable
            | Self::ResponsesUnavailable
            | Self::StateOwnersUnavailable
            | Self::BatchesUnavailable { .. }
            | Self::JournalUnavailable
            | Self::UploadWriteFailed
            | Self::NoFileDescriptors
            | Self::NodeOverloaded
            | Self::Shed
            | Self::Preempted
            | Self::Draining => Some(Duration::from_secs(1)),
            _ => None,
        }
    }
}

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

/// Shortens client input to `QUOTED_CHARS_MAX` characters for use in an error message. If the input contains an API
/// key, the text is cut off after the key's identifying prefix, so that the secret is not echoed.
pub fn truncate_input(text: &str) -> String {
    let long = text.char_indices().nth(QUOTED_CHARS_MAX).map(|(end, _)| end);
    let key = text.find("tok_").map(|at| at + 12).filter(|&end| end < text.len() && text.is_char_boundary(end));
    match long.into_iter().chain(key).min() {
        Some(end) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

/// Makes the first letter of `text` upper case.
pub(crate) fn capitalize(text: &str) -> String {
    let mut text = text.to_owned();
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}

fn outside_regions(regions: &str, subject: &Subject<'_>) -> String {
    format!(
        "{} is restricted to specific regions ({regions}), and {} is not available there. Use another model.",
        capitalize(&subject.team()),
        subject.model()
    )
}

fn no_memory_message(is_key_limit: bool) -> &'static str {
    match is_key_limit {
        true => "This API key has too many large requests queued or in progress.",
        false => "This gateway node has too many large requests queued or in progress.",
    }
}

/// Returns whether a limit is a quota. Once a quota is exhausted, retries fail until its window resets.
pub(crate) fn is_quota(dimension: Dimension) -> bool {
    matches!(dimension, Dimension::Quota(_))
}
