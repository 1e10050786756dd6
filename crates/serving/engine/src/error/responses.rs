//! The reasons that the gateway does not process an upstream's response.

use super::Error;

/// The reason that a response was not read or parsed. Its message completes the sentence "The response ...".
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResponseError {
    /// The body ended early.
    #[error("was interrupted")]
    Interrupted,
    /// The body exceeds its size limit.
    #[error("is too large")]
    TooLarge,
    /// One event of a stream exceeds its size limit.
    #[error("contains a stream event that is too large")]
    EventTooLarge,
    /// The body exceeds the limit on JSON values.
    #[error("has too many JSON values")]
    TooManyValues,
    /// The response can never fit in the memory budget.
    #[error(
        "needs about {} MiB of memory to process, but one response can use at most {} MiB",
        needed.div_ceil(1 << 20),
        limit >> 20
    )]
    NeedsTooMuchMemory {
        /// The estimated memory that the response needs, in bytes.
        needed: usize,
        /// The maximum memory that one response can use, in bytes.
        limit: usize,
    },
    /// Other requests and responses have exhausted the memory budget.
    #[error("could not be processed, because the gateway is short of memory")]
    NoMemory,
}

impl From<ResponseError> for Error {
    fn from(error: ResponseError) -> Self {
        match error {
            ResponseError::Interrupted => Self::UpstreamInterrupted,
            ResponseError::TooLarge => Self::UpstreamBroken("is too large"),
            ResponseError::EventTooLarge => Self::UpstreamBroken("contains a stream event that is too large"),
            ResponseError::TooManyValues => Self::UpstreamBroken("has too many JSON values"),
            ResponseError::NeedsTooMuchMemory { .. } | ResponseError::NoMemory => Self::ResponseMemory(error),
        }
    }
}
