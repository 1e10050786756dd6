//! The endpoints that invite users and accept invitations.

use super::owners::OwnerSettings;
use super::sign_in::SsoSession;
use super::users::{Role, TAG};
use crate::{Access, Endpoint, NoBody, NoQuery};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `POST /invitations`
pub const CREATE: Endpoint<NoQuery, InviteRequest, InvitationList> =
    Endpoint::new("post", "/invitations", TAG, "invite_users", "Invite users").access(Access::AdminOrLead).description(
        "Creates the users that do not exist, and returns a link for each user. A link works once and expires \
             after 7 days. If any entry is invalid, nobody is invited.",
    );
/// `GET /invitations`
pub const LIST: Endpoint<NoQuery, NoBody, InvitationList> =
    Endpoint::new("get", "/invitations", TAG, "list_invitations", "List pending invitations")
        .access(Access::AdminOrLead);
/// `DELETE /invitations/{user}`
pub const CANCEL: Endpoint<NoQuery, NoBody, InvitationList> =
    Endpoint::new("delete", "/invitations/{user}", TAG, "cancel_invitation", "Cancel an invitation")
        .access(Access::AdminOrLead)
        .description(
            "Also deletes an invited user who has no keys and has never signed in, who could otherwise join with SSO.",
        );
/// `GET /api/v1/invitations/{token}`
pub const GET: Endpoint<NoQuery, NoBody, Invitation> =
    Endpoint::new("get", "/api/v1/invitations/{token}", TAG, "get_invitation", "Show an invitation")
        .access(Access::Public);
/// `POST /api/v1/invitations/{token}`
pub const ACCEPT: Endpoint<NoQuery, NoBody, SsoSession> =
    Endpoint::new("post", "/api/v1/invitations/{token}", TAG, "accept_invitation", "Accept an invitation")
        .access(Access::Public)
        .description("Starts a session that lasts 30 days from its last use. If SSO is configured, sign in instead.");

/// The people to invite.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct InviteRequest {
    /// The email addresses of the people, or the names or IDs of existing users. An entry can contain several addresses
    /// and display names, e.g. `Ann <ann@example.com>; bob@example.com`.
    pub users: Vec<String>,
    /// The role of the new users. The default is `gateway_user`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
    /// The name or ID of the new users' team. The default is a team lead's own team, or else the only team. Members and
    /// team leads need a team, a profile or a budget.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// The tag, limit profile and limits of each new user.
    #[serde(flatten)]
    pub owner: OwnerSettings,
}

/// A list of invitations.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct InvitationList {
    /// The invitations. New ones are in the order of the request.
    pub invitations: Vec<Invitation>,
    /// The warnings about settings that are valid but may be a mistake.
    pub notes: Vec<String>,
}

/// An invitation that has not been accepted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Invitation {
    /// The user's name.
    pub user: String,
    /// The user's ID.
    pub user_id: String,
    /// The user's email address.
    pub email: Option<String>,
    /// The user's role.
    pub role: String,
    /// The name of the user's team.
    pub team: Option<String>,
    /// The link to send to the user. It is returned only when the invitation is created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The time at which the link expires, in RFC 3339 format.
    pub expires_at: String,
}
