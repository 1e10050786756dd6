//! The errors of the OAuth endpoints, in the format of RFC 6749, section 5.2.

use crate::error::{AdminError, json};
use axum::response::Response;
use http::StatusCode;
use serde::Serialize;
use store::error::StoreError;

/// The `error` field of a rejected request.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ErrorCode {
    AccessDenied,
    AuthorizationPending,
    ExpiredToken,
    InvalidClientMetadata,
    InvalidGrant,
    InvalidRedirectUri,
    InvalidRequest,
    InvalidTarget,
    UnsupportedGrantType,
}

impl ErrorCode {
    pub(super) fn response(self, status: StatusCode) -> Response {
        json(status, &serde_json::json!({ "error": self }))
    }
}

/// The reason that no tokens were issued.
pub(super) enum TokenError {
    /// The grant is not valid.
    Rejected(ErrorCode),
    /// The gateway could not check the grant, so the client must keep it and retry.
    Failed(AdminError),
}

impl From<ErrorCode> for TokenError {
    fn from(code: ErrorCode) -> Self {
        Self::Rejected(code)
    }
}

impl From<StoreError> for TokenError {
    fn from(error: StoreError) -> Self {
        Self::Failed(error.into())
    }
}
