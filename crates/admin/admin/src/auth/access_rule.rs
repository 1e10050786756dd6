//! The credentials that an operator route can require.

use admin_api::{Access, Operation};
use admin_shared::roles::allowed_roles;
use store::role::Role;

/// The credential that a route requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AccessRule {
    /// No credential.
    Public,
    /// Any valid API key or token is accepted. The handler must return only the data that the caller is allowed to see.
    AnyKey,
    /// An SSO session, or a user's API key with the `own` scope, which lets users manage their own keys.
    OwnScope,
    /// An interactive SSO session. API keys are not accepted.
    SignIn,
    /// An issuer's SCIM token, which no other rule accepts.
    ScimToken,
    /// An API key or token with the `admin` scope, whose user has one of the listed roles.
    Roles(Vec<Role>),
}

impl From<&Operation> for AccessRule {
    fn from(operation: &Operation) -> Self {
        match operation.access {
            Access::Public => Self::Public,
            Access::AnyKey => Self::AnyKey,
            Access::OwnScope => Self::OwnScope,
            Access::SignIn => Self::SignIn,
            _ => Self::Roles(allowed_roles(operation)),
        }
    }
}
