//! Admin API errors and their HTTP representation.
//!
//! The body is `{"error":{"code","message","field"}}`. `field` is present only if a specific field caused the error.

use crate::format::{capitalize, ensure_period};
use admin_api::{ErrorDetail, ErrorResponse};
use axum::response::{IntoResponse, Response};
use http::header::{CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderValue, StatusCode};
use store::error::StoreError;
use tenants::error::SettingsError;

/// The maximum length of a name that an error message may repeat if the name starts like an API key, e.g. with `sk-`. A
/// longer name could be a complete secret, so it is omitted.
const KEY_PREFIX_CHARS_MAX: usize = 16;

const SCIM_TYPES: [&str; 5] = ["invalidFilter", "invalidPath", "invalidSyntax", "mutability", "noTarget"];

/// An error from an admin API request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AdminError {
    /// The request has no usable credential.
    #[error(
        "Authentication is required. Send the admin key or an API key in the `Authorization: Bearer KEY` header, or \
         sign in again."
    )]
    Unauthorized,
    /// The request has a key, but the key is not valid.
    #[error("The admin key or API key is invalid. Check that it is correct and has not expired or been revoked.")]
    InvalidKey,
    /// A request to a SCIM endpoint has no valid token.
    #[error("The SCIM token is missing or invalid. Send the issuer's `scim_token` as a bearer token.")]
    InvalidScimToken,
    /// The request uses an optional part of SCIM that the gateway lacks.
    #[error("This SCIM endpoint is not supported.")]
    NotImplemented,
    /// The admin's role does not permit the request.
    #[error("{0}")]
    Forbidden(String),
    /// A field has an invalid value.
    #[error("{}", field_message(.field, .problem))]
    Invalid {
        /// The name of the invalid field.
        field: String,
        /// A description of the problem.
        problem: String,
    },
    /// The requested object does not exist. Contains the type of the object, e.g. `key`. Prefer [`Self::not_found`] if
    /// the object's name is known.
    #[error("{}", not_found_message(.0, None))]
    NotFound(String),
    /// The requested object does not exist. Contains the complete error message for the client.
    #[error("{0}")]
    NotFoundWithMessage(String),
    /// No model or target with this name is configured, so no request would be routed to it. A "pool" is a model or
    /// target that has limits.
    #[error("{}", unknown_model_message(.name, .nearest.as_deref()))]
    UnknownPool {
        /// The name that was given.
        name: String,
        /// The most similar configured name, to suggest as a correction, or `None` if no name is similar.
        nearest: Option<String>,
    },
    /// The route exists but does not support the request's method.
    #[error("This endpoint does not support the HTTP method of the request.")]
    MethodNotAllowed,
    /// The body is larger than any valid request to this route.
    #[error("The request is too large. The limit is {} KiB. Reduce the size of `{field}`.", base::format::count(*.bytes_max as u64 >> 10))]
    TooLarge {
        /// The field that exceeded the limit.
        field: String,
        /// The route's body limit.
        bytes_max: usize,
    },
    /// The request conflicts with the existing state.
    #[error("{}", field_message(.field, .problem))]
    Conflict {
        /// The name of the conflicting field.
        field: String,
        /// A description of the conflict.
        problem: String,
    },
    /// Another request changed the object after the client read it, so the update was rejected. Contains the error
    /// message.
    #[error("{0}")]
    Stale(String),
    /// The gateway is already generating too many reports, so the client must retry later.
    #[error("{problem}")]
    Busy {
        /// A message that describes the running work and when to retry.
        problem: String,
        /// The time to wait before retrying, in seconds.
        retry_after_s: u64,
    },
    /// A component that the request needs, such as the database or the cluster's leader, is unavailable. Contains the
    /// component's name. Nothing was changed.
    #[error("{}", unavailable_message(.0))]
    Unavailable(String),
    /// This node cannot read the cluster state yet. It has not reached a Raft majority since it started, so it cannot
    /// tell which log entries are committed.
    #[error(
        "This node has not been able to contact a majority of the nodes since it started, so it does not have the \
         current cluster state. Retry later, or send the request to another node. If the other nodes are permanently \
         lost, run `gateway cluster recover` to inspect the data on this node's disk."
    )]
    CommitIndexUnknown,
    /// A member keeps the cluster below [`ledger::SERVING_LEVEL`]. Contains the member, the cause and the fix.
    #[error("{0}")]
    UpgradeBlocked(String),
    /// A change may or may not have been applied, e.g. because a connection was lost. Contains advice on how to check
    /// the outcome.
    #[error("The change may or may not have been applied. {0}")]
    Indeterminate(String),
    /// An internal error occurred in the gateway.
    #[error("An internal error occurred. Check the gateway's log for details.")]
    Internal,
}

impl AdminError {
    /// Builds the error for an invalid field. URLs in the message are redacted.
    pub(crate) fn invalid(field: &str, problem: impl Into<String>) -> Self {
        Self::Invalid { field: field.to_owned(), problem: gateway_config::redact::text(&problem.into()) }
    }

    /// Builds the error for a named object that does not exist.
    pub(crate) fn not_found(kind: &str, name: &str) -> Self {
        // A secret that was passed by mistake is not repeated.
        let is_secret =
            name.len() > KEY_PREFIX_CHARS_MAX && ["tok_", "adm_", "sk-"].iter().any(|start| name.starts_with(start));
        Self::NotFoundWithMessage(not_found_message(kind, (!is_secret).then_some(name)))
    }

    /// Builds the error for a personal key that does not exist or belongs to another user.
    pub(crate) fn own_key_not_found() -> Self {
        Self::NotFoundWithMessage(
            "You do not have an API key with this name or ID. To list your keys, call `GET /api/v1/me/keys` (CLI: \
             `gateway me keys`)."
                .to_owned(),
        )
    }

    /// Returns a closure for `map_err` that converts a store error to an `AdminError`, adding `name` to the message if
    /// the object was not found.
    pub(crate) fn from_lookup(name: &str) -> impl FnOnce(StoreError) -> Self + '_ {
        move |error| match error {
            StoreError::NotFound(kind) => Self::not_found(kind, name),
            other => other.into(),
        }
    }

    /// Returns the error in SCIM's format (RFC 7644, 3.12). The field of an invalid request can be a `scimType`.
    pub(crate) fn into_scim_response(self) -> Response {
        let (status, scim_type) = match self.status_code_and_field() {
            (status @ StatusCode::CONFLICT, ..) => (status, Some("uniqueness")),
            (status @ StatusCode::BAD_REQUEST, _, field) => {
                (status, field.filter(|field| SCIM_TYPES.contains(field)).or(Some("invalidValue")))
            }
            (status, ..) => (status, None),
        };
        let schemas = ["urn:ietf:params:scim:api:messages:2.0:Error"];
        let mut body = serde_json::json!({ "schemas": schemas, "status": status.as_str(), "detail": self.to_string() });
        if let Some(scim_type) = scim_type {
            body["scimType"] = scim_type.into();
        }
        let challenge = (status == StatusCode::UNAUTHORIZED).then_some([(WWW_AUTHENTICATE, "Bearer")]);
        (challenge, scim_json(status, &body)).into_response()
    }

    fn status_code_and_field(&self) -> (StatusCode, &'static str, Option<&str>) {
        match self {
            Self::Unauthorized | Self::InvalidKey | Self::InvalidScimToken => {
                (StatusCode::UNAUTHORIZED, "unauthorized", None)
            }
            Self::NotImplemented => (StatusCode::NOT_IMPLEMENTED, "not_implemented", None),
            Self::Forbidden(_) => (StatusCode::FORBIDDEN, "forbidden", None),
            Self::Invalid { field, .. } => (StatusCode::BAD_REQUEST, "invalid", Some(field)),
            Self::NotFound(_) | Self::NotFoundWithMessage(_) | Self::UnknownPool { .. } => {
                (StatusCode::NOT_FOUND, "not_found", None)
            }
            Self::MethodNotAllowed => (StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", None),
            Self::TooLarge { field, .. } => (StatusCode::PAYLOAD_TOO_LARGE, "too_large", Some(field)),
            Self::Conflict { field, .. } => (StatusCode::CONFLICT, "conflict", Some(field)),
            Self::Stale(_) => (StatusCode::PRECONDITION_FAILED, "stale", Some("version")),
            Self::Busy { .. } => (StatusCode::SERVICE_UNAVAILABLE, "busy", None),
            Self::Unavailable(_) | Self::CommitIndexUnknown | Self::UpgradeBlocked(_) => {
                (StatusCode::SERVICE_UNAVAILABLE, "unavailable", None)
            }
            Self::Indeterminate(_) => (StatusCode::GATEWAY_TIMEOUT, "outcome_unknown", None),
            Self::Internal => (StatusCode::INTERNAL_SERVER_ERROR, "internal", None),
        }
    }
}

/// Builds the error message for an invalid or conflicting field by combining `field` and `problem` into a sentence. If
/// `problem` is already a complete sentence, it is returned unchanged.
fn field_message(field: &str, problem: &str) -> String {
    const VERBS: [&str; 8] = ["must ", "is ", "cannot ", "can ", "applies ", "needs ", "has ", "requires "];
    if VERBS.iter().any(|verb| problem.starts_with(verb)) {
        ensure_period(&format!("`{field}` {problem}"))
    } else if problem.ends_with(['.', '?']) && !problem.starts_with(char::is_lowercase) {
        problem.to_owned()
    } else if ["level", "member", "index"].contains(&field) {
        // These problems come from the cluster and name their own subject.
        ensure_period(&capitalize(problem))
    } else {
        ensure_period(&format!("Invalid `{field}`: {problem}"))
    }
}

/// Returns the message for a missing object, with the command that lists the objects of its kind.
fn not_found_message(kind: &str, name: Option<&str>) -> String {
    let (noun, command) = match kind {
        "key" => ("API key", "key"),
        "model limits" => ("model", "model limits"),
        "target" => ("target", "model target"),
        "alias" => ("alias", "model alias"),
        "price" => ("price", "model price"),
        "MCP server" => ("MCP server", "mcp"),
        other => (other, other),
    };
    let subject = name.map_or_else(|| format!("The {noun}"), |name| format!("{} \"{name}\"", capitalize(noun)));
    let ending = if ["alias", "batch"].contains(&noun) { "es" } else { "s" };
    format!("{subject} was not found. Run `gateway {command} list` to see all {noun}{ending}.")
}

/// Returns the message for a missing model, with the name that was probably meant.
pub(crate) fn unknown_model_message(name: &str, nearest: Option<&str>) -> String {
    match nearest {
        Some(nearest) => format!("Model \"{name}\" was not found. Did you mean \"{nearest}\"?"),
        None => not_found_message("model", Some(name)),
    }
}

/// Returns the error message for the unavailable component `part`, such as the database or the leader. Do not change
/// the strings that callers pass as `part`, because clients match on them in the response's `error.part` field.
fn unavailable_message(part: &str) -> String {
    match part {
        "the database" | "the key store" => "The database is unavailable. Try again later.".to_owned(),
        "the ledger" | "the leader of the group" | "the cluster's leader" => {
            "The cluster's leader is unavailable. Try again in a few seconds.".to_owned()
        }
        "a majority of the group" | "a majority of the nodes" => {
            "This node cannot reach a majority of the cluster. Try again later.".to_owned()
        }
        "another voter" => {
            "No other voting node is available to become the leader. Run `gateway cluster status` to check the nodes."
                .to_owned()
        }
        other => format!("The gateway could not load {other}. Try again later."),
    }
}

impl From<firewall::rules::BadRule> for AdminError {
    fn from(error: firewall::rules::BadRule) -> Self {
        let subject = if error.rule == "rules" {
            "The guardrail settings are".to_owned()
        } else {
            format!("Guardrail \"{}\" is", error.rule)
        };
        Self::invalid(&error.rule, ensure_period(&format!("{subject} invalid: {}", error.problem)))
    }
}

impl IntoResponse for AdminError {
    fn into_response(self) -> Response {
        let (status, code, field) = self.status_code_and_field();
        let error = ErrorDetail {
            code: code.to_owned(),
            field: field.map(str::to_owned),
            message: self.to_string(),
            part: if let Self::Unavailable(part) = &self { Some(part.clone()) } else { None },
        };
        let mut response = json(status, &ErrorResponse { error });
        if status == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        if let Self::Busy { retry_after_s, .. } = self {
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from(retry_after_s));
        }
        response
    }
}

impl From<SettingsError> for AdminError {
    fn from(error: SettingsError) -> Self {
        StoreError::from(error).into()
    }
}

impl From<StoreError> for AdminError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Invalid { field, problem } => Self::invalid(field, problem),
            StoreError::Conflict { field, problem } => Self::Conflict { field: field.to_owned(), problem },
            StoreError::Forbidden(_) | StoreError::SignIn(_) => Self::Forbidden(error.to_string()),
            StoreError::NotFound(kind) => Self::NotFound(kind.to_owned()),
            StoreError::Stale { .. } => Self::Stale(error.to_string()),
            StoreError::Busy { retry_after, .. } => {
                Self::Busy { problem: error.to_string(), retry_after_s: retry_after.as_secs() }
            }
            StoreError::Down(cause) => database_unavailable(&cause),
            StoreError::Indeterminate(cause) => {
                tracing::warn!(%cause, "lost the database connection during a change");
                Self::Indeterminate(
                    "The database connection was lost. Check the current state before you try again.".to_owned(),
                )
            }
            StoreError::Corrupt(_) | StoreError::Random(_) => {
                tracing::error!(%error, "an admin request failed");
                Self::Internal
            }
        }
    }
}

/// Logs a database failure and returns the error for an unavailable database.
fn database_unavailable(cause: &sqlx::Error) -> AdminError {
    tracing::warn!(%cause, "the database did not respond to an admin request");
    AdminError::Unavailable("the database".to_owned())
}

/// Builds a JSON response that must not be cached.
pub(super) fn json(status: StatusCode, body: &impl serde::Serialize) -> Response {
    match serde_json::to_vec(body) {
        Ok(body) => (status, [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")], body).into_response(),
        Err(cause) => {
            tracing::error!(%cause, "failed to serialize an admin API response");
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
    }
}

/// Builds a SCIM response that must not be cached.
pub(crate) fn scim_json(status: StatusCode, body: &serde_json::Value) -> Response {
    (status, [(CONTENT_TYPE, "application/scim+json"), (CACHE_CONTROL, "no-store")], body.to_string()).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[tokio::test]
    async fn too_many_reports_get_a_retry_after() {
        let busy = StoreError::Busy { running: 3, waiting: 100, retry_after: Duration::from_secs(12) };
        let message = busy.to_string();
        assert!(message.contains("12 s"), "{message}");
        let response = AdminError::from(busy).into_response();
        assert_eq!(
            (response.status(), &response.headers()[RETRY_AFTER]),
            (StatusCode::SERVICE_UNAVAILABLE, &HeaderValue::from(12))
        );
        let body = axum::body::to_bytes(response.into_body(), 1_000).await.unwrap();
        let json_body: serde_json::Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(json_body["error"]["message"], message);
    }

    #[test]
    fn messages_are_sentences_without_a_field_prefix() {
        for (field, problem, expected) in [
            ("name", "is required", "`name` is required."),
            ("name", "A team named \"search\" already exists.", "A team named \"search\" already exists."),
            ("time_zone", "unknown time zone", "Invalid `time_zone`: unknown time zone."),
        ] {
            assert_eq!(AdminError::invalid(field, problem).to_string(), expected);
        }
    }

    #[test]
    fn a_secret_is_not_repeated_when_its_key_is_not_found() {
        assert_eq!(
            AdminError::not_found("key", "tok_0123456789abcdefghij").to_string(),
            "The API key was not found. Run `gateway key list` to see all API keys."
        );
    }
}
