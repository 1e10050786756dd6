//! The endpoints for single sign-on.

use crate::{Access, Endpoint, NoBody, NoQuery, Tag};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const TAG: Tag = Tag { name: "Sign-in", description: "Start and end SSO sessions with an identity provider." };

/// `GET /api/v1/sign-in`
pub const LIST_PROVIDERS: Endpoint<NoQuery, NoBody, IdentityProviderList> =
    Endpoint::new("get", "/api/v1/sign-in", TAG, "list_identity_providers", "List the identity providers")
        .access(Access::Public);

/// `POST /api/v1/sign-in`
pub const SIGN_IN: Endpoint<NoQuery, SignInRequest, SsoSession> =
    Endpoint::new("post", "/api/v1/sign-in", TAG, "sign_in", "Exchange an authorization code")
        .access(Access::Public)
        .description("This completes the OpenID Connect authorization code flow with PKCE.");

/// `DELETE /api/v1/sign-in`
pub const SIGN_OUT: Endpoint<NoQuery, NoBody, SignOutResult> =
    Endpoint::new("delete", "/api/v1/sign-in", TAG, "sign_out", "Sign out").access(Access::Public).description(
        "This revokes the SSO session in the `Authorization` header and the device logins that it approved.",
    );

/// `POST /api/v1/me/devices`
pub const APPROVE_DEVICE: Endpoint<NoQuery, ApproveDeviceRequest, DeviceApproval> =
    Endpoint::new("post", "/api/v1/me/devices", TAG, "approve_device", "Approve a device login").access(Access::SignIn);

/// The identity providers that users can sign in with.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct IdentityProviderList {
    /// The identity providers.
    pub issuers: Vec<IdentityProvider>,
}

/// The parameters for starting a sign-in with an identity provider.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct IdentityProvider {
    /// The provider's name in the configuration.
    pub name: String,
    /// The identity provider's authorization URL, which the browser opens to start signing in. It is `null` while the
    /// provider is not responding.
    pub authorization_endpoint: Option<String>,
    /// The gateway's client ID at the provider.
    pub client_id: String,
    /// The scopes to request, separated by spaces.
    pub scope: String,
    /// The console's public URL, which browsers use during sign-in. It is an empty string if the gateway derives the
    /// URL from each request.
    pub address: String,
}

/// An authorization code, with the parameters of the request that obtained it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SignInRequest {
    /// The identity provider's name.
    pub issuer: String,
    /// The authorization code.
    pub code: String,
    /// The PKCE code verifier.
    pub verifier: String,
    /// The redirect URI of the authorization request.
    pub redirect_uri: String,
    /// The nonce of the authorization request.
    pub nonce: String,
}

/// A new SSO session.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SsoSession {
    /// The session's secret, which you send as a bearer token.
    pub key: String,
    /// The user's name.
    pub user: String,
    /// The name of the team that is billed for the user's requests, or `null` if there is no such team.
    pub team: Option<String>,
    /// The names of all of the user's teams.
    pub teams: Vec<String>,
    /// The user's role.
    pub role: String,
    /// The time at which the session expires, in RFC 3339 format.
    pub ends_at: String,
}

/// The result of signing out.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SignOutResult {
    /// Whether the session was revoked, which is always true.
    pub signed_out: bool,
    /// The status of the device logins (sign-ins of applications) that the user approved in this SSO session:
    /// `revoked`, `none` (there were none), or `pending` (they will be revoked when the database is available).
    pub device_logins: String,
}

/// A request to approve a device login, which signs an application in as your user after you confirm its code.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ApproveDeviceRequest {
    /// The 12-letter code that the application shows. Case, hyphens and spaces are ignored.
    #[serde(default)]
    pub code: String,
}

/// An approved device login.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DeviceApproval {
    /// The time at which the device login expires, in RFC 3339 format. A program can extend it with its refresh
    /// token for as long as the user has a console session.
    pub ends_at: String,
}
