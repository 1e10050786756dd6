//! The credentials that an operator route can require.

use store::role::Role;

/// The credential that a route requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// No credential.
    Public,
    /// Any valid API key or token is accepted. The handler must return only the data that the caller is allowed to see.
    AnyKey,
    /// An SSO session, or a user's API key with the `own` scope, which lets users manage their own keys.
    OwnScope,
    /// An interactive SSO session. API keys are not accepted.
    SignIn,
    /// An API key or token with the `admin` scope, whose user has one of the listed roles.
    Roles(Vec<Role>),
}
