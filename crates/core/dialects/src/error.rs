//! Why a request cannot be read, or not be said in another dialect.

use std::borrow::Cow;

/// What is wrong with a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The client mends it.
    #[error("{message}")]
    Invalid {
        /// What is wrong.
        message: String,
        /// The member that is wrong, as the client named it.
        param: Option<Cow<'static, str>>,
    },
}

impl Error {
    /// A request that is not understood because of one member.
    pub(crate) fn invalid(param: impl Into<Cow<'static, str>>, message: impl Into<String>) -> Self {
        Self::Invalid { message: message.into(), param: Some(param.into()) }
    }
}
