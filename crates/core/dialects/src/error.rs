//! The error for requests that cannot be parsed or translated to another API format.

use std::borrow::Cow;

/// An error in a client's request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The request is invalid, and the client must correct it.
    #[error("{message}")]
    Invalid {
        /// The error message.
        message: String,
        /// The name of the invalid request field in the client's API format, or `None` if the error is not about a
        /// specific field.
        param: Option<Cow<'static, str>>,
    },
}

impl Error {
    /// Creates an error for a request with one invalid field.
    pub(crate) fn invalid(param: impl Into<Cow<'static, str>>, message: impl Into<String>) -> Self {
        Self::Invalid { message: message.into(), param: Some(param.into()) }
    }
}

/// Returns the error for a body that is not valid JSON. The message does not quote the body.
pub(crate) fn invalid_json_error(cause: &serde_json::Error) -> Error {
    let line = cause.line();
    let column = cause.column();
    let message = match (line, column) {
        // The body is empty, or it is an array.
        (1, 0) => "The request body must be a JSON object.".to_owned(),
        _ => format!("The request body is not valid JSON (line {line}, column {column})."),
    };
    Error::Invalid { message, param: None }
}
