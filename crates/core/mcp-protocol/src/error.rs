//! JSON-RPC errors, and the reasons that a message is rejected.

use crate::names::code;
use crate::object::Object;
use crate::revision::Revision;
use http::StatusCode;
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};

/// The reason that a text is not an acceptable MCP message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// The text is not valid JSON.
    #[error("the message is not valid JSON: {0}")]
    Syntax(String),
    /// The text is a JSON array.
    #[error("JSON-RPC batches are not supported; send one message per request")]
    Batch,
    /// The text is nested too deeply.
    #[error("the message is nested more than 100 levels deep")]
    TooDeep,
    /// The text is JSON, but not a JSON-RPC message.
    #[error("the message is not valid JSON-RPC: {0}")]
    Invalid(String),
}

impl ParseError {
    /// Returns the error for the sender. Send it with HTTP status 400 and without an ID.
    pub fn to_error(&self) -> RpcError {
        let code = if matches!(self, Self::Syntax(_)) { code::PARSE_ERROR } else { code::INVALID_REQUEST };
        RpcError::new(code, format!("Invalid request: {self}."))
    }
}

/// The `error` member of a JSON-RPC response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RpcError {
    /// The error code, such as one of [`code`].
    pub code: i64,
    /// The error message.
    pub message: String,
    /// The member `data`, and any unknown members.
    pub extra: Object,
}

impl RpcError {
    /// Creates an error without data.
    pub fn new(code: i64, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), extra: Object::new() }
    }

    /// Returns the error with its member `data` set.
    #[must_use]
    pub fn with_data(mut self, data: &(impl Serialize + ?Sized)) -> Self {
        self.extra.set("data", data);
        self
    }

    /// Creates the error for an unknown or unsupported method.
    pub fn method_not_found(method: &str) -> Self {
        Self::new(code::METHOD_NOT_FOUND, format!("The method \"{method:.128}\" is not supported."))
    }

    /// Creates the error for an invalid parameter.
    pub fn invalid_params(message: impl Into<String>) -> Self {
        Self::new(code::INVALID_PARAMS, message)
    }

    /// Creates the error for an unsupported revision, which lists the `offered` revisions.
    pub fn unsupported_version(requested: &str, offered: &[Revision]) -> Self {
        let requested = format!("{requested:.64}");
        let supported = offered.iter().map(|revision| revision.as_str()).collect::<Vec<_>>().join(", ");
        let message = format!("The protocol version \"{requested}\" is not supported. Use one of {supported}.");
        let data = Object::new().with("supported", offered).with("requested", &requested);
        Self::new(code::UNSUPPORTED_VERSION, message).with_data(&data)
    }

    /// Returns whether only a modern server returns this error.
    pub fn is_modern(&self) -> bool {
        matches!(self.code, code::HEADER_MISMATCH | code::MISSING_CAPABILITY | code::UNSUPPORTED_VERSION)
    }

    pub(crate) fn from_object(mut extra: Object) -> Result<Self, ParseError> {
        let Some((code, message)) = extra.decode("code").zip(extra.string("message")) else {
            return Err(ParseError::Invalid("\"error\" must have an integer code and a message".into()));
        };
        extra.remove("code");
        extra.remove("message");
        Ok(Self { code, message, extra })
    }
}

impl Serialize for RpcError {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("code", &self.code)?;
        map.serialize_entry("message", &self.message)?;
        self.extra.iter().try_for_each(|(key, value)| map.serialize_entry(key, value))?;
        map.end()
    }
}

/// The response to a request that violates the rules of the HTTP transport.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The HTTP status of the response.
    pub status: StatusCode,
    /// The error in the response body.
    pub error: RpcError,
}

impl Rejection {
    pub(crate) fn bad_request(error: RpcError) -> Self {
        Self { status: StatusCode::BAD_REQUEST, error }
    }

    pub(crate) fn header_mismatch(header: &str, field: &str) -> Self {
        let message = format!("The {header} header must be sent once and match {field} in the request body.");
        Self::bad_request(RpcError::new(code::HEADER_MISMATCH, message))
    }
}
