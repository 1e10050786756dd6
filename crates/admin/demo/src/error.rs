//! The errors that prevent sample data from being created.

use std::path::PathBuf;

/// An error that prevents sample data from being created.
#[derive(Debug, thiserror::Error)]
pub enum DemoError {
    /// A file in the data directory cannot be read or written.
    #[error("failed to access {0}: {1}")]
    File(PathBuf, std::io::Error),
    /// A request to the node failed.
    #[error("failed to call the gateway: {0}")]
    Http(#[from] reqwest::Error),
    /// The admin API rejected a change.
    #[error("{call} returned {status}: {body}")]
    Rejected {
        /// The method and the path.
        call: String,
        /// The HTTP status.
        status: u16,
        /// The response body.
        body: String,
    },
    /// Another step failed. The fields are the step and the cause.
    #[error("failed to {0}: {1}")]
    Step(&'static str, String),
}

impl DemoError {
    /// Returns a function that converts the error of `step`.
    pub(crate) fn in_step<E: ToString>(step: &'static str) -> impl Fn(E) -> Self {
        move |cause| Self::Step(step, cause.to_string())
    }
}
