//! The endpoints that manage users.

use super::effective::EffectiveRules;
use super::owners::{ListOwnersQuery, OwnerSettings};
use crate::limits::quotas::QuotaStatus;
use crate::{Access, Endpoint, Limits, NoBody, NoQuery, Page, Patch, Row, Tag, is_false};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(super) const TAG: Tag =
    Tag { name: "Users", description: "Manage users and their roles. A user's limits apply to all of their API keys." };

/// `GET /users`
pub const LIST: Endpoint<ListOwnersQuery, NoBody, UserList> =
    Endpoint::new("get", "/users", TAG, "list_users", "List users").access(Access::AdminOrLead);

/// `POST /users`
pub const CREATE: Endpoint<NoQuery, CreateUserRequest, User> =
    Endpoint::new("post", "/users", TAG, "create_user", "Create a user").access(Access::AdminOrLead);

/// `PUT /users`
pub const IMPORT: Endpoint<NoQuery, ImportUsersRequest, UserImport> =
    Endpoint::new("put", "/users", TAG, "import_users", "Create multiple users in one transaction")
        .description("If any row is invalid, no users are created. The status is still 200, so check `refused`.");

/// `GET /users/{user}`
pub const GET: Endpoint<NoQuery, NoBody, User> =
    Endpoint::new("get", "/users/{user}", TAG, "get_user", "Get a user").access(Access::AdminOrLead);

/// `PATCH /users/{user}`
pub const UPDATE: Endpoint<NoQuery, UpdateUserRequest, User> =
    Endpoint::new("patch", "/users/{user}", TAG, "update_user", "Update a user")
        .access(Access::AdminOrLead)
        .description("Omitted fields keep their values.");

/// `DELETE /users/{user}`
pub const DELETE: Endpoint<NoQuery, NoBody, User> =
    Endpoint::new("delete", "/users/{user}", TAG, "delete_user", "Permanently delete a user and revoke their API keys")
        .access(Access::AdminOrLead);

/// `GET /users/{user}/keys`
pub const LIST_KEYS: Endpoint<NoQuery, NoBody, UserKeys> = Endpoint::new(
    "get",
    "/users/{user}/keys",
    TAG,
    "list_user_keys",
    "List the API keys that deleting a user would revoke or keep",
)
.access(Access::AdminOrLead);

/// `GET /users/{user}/accounts`
pub const LIST_ACCOUNTS: Endpoint<NoQuery, NoBody, UserAccounts> = Endpoint::new(
    "get",
    "/users/{user}/accounts",
    TAG,
    "list_user_accounts",
    "List the accounts that erasing a user's personal data would erase",
)
.access(Access::RootAdmin);

/// `POST /users/{user}/forget`
pub const FORGET: Endpoint<NoQuery, NoBody, UserErasure> =
    Endpoint::new("post", "/users/{user}/forget", TAG, "forget_user", "Delete a user and erase their personal data")
        .access(Access::RootAdmin)
        .description(
            "End users and deleted users with the same email address are erased too. Usage totals are kept. The \
             response lists the data that remains.",
        );

/// `POST /users/{user}/unlink`
pub const UNLINK: Endpoint<NoQuery, NoBody, User> = Endpoint::new(
    "post",
    "/users/{user}/unlink",
    TAG,
    "unlink_user",
    "Unlink a user from their identity provider account",
)
.access(Access::RootAdmin)
.description("The user is signed out. The next sign-in with the user's verified email address creates a new link.");

/// A new user.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CreateUserRequest {
    /// The user's name, which must be unique.
    pub name: String,
    /// The user's settings.
    #[serde(flatten)]
    pub settings: UserSettings,
}

/// Changes to a user.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UpdateUserRequest {
    /// The user's new name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The user's expected current `version`. The update is rejected if the user has changed since you read that
    /// version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// Whether to stop schedules from changing the limits that this update sets. If true, the values stay in effect
    /// until you update them again.
    #[serde(default, skip_serializing_if = "is_false")]
    pub keep: bool,
    /// The settings to change.
    #[serde(flatten)]
    pub settings: UserSettings,
}

/// The settings that you can specify when you create or update a user.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UserSettings {
    /// The user's email address, or `null` for no address.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub email: Patch<String>,
    /// The user's role. The default is `gateway_user`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
    /// The name or ID of the user's team, or `null` for no team.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub team: Patch<String>,
    /// The settings that users and teams have in common: tag, limit profile, suspension and limits.
    #[serde(flatten)]
    pub owner: OwnerSettings,
}

/// A role, which determines what a user can do in the admin API, the CLI and the console.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Can access only their own API keys and usage.
    GatewayUser,
    /// Can manage users, teams, API keys, limits and prices, and view usage.
    GatewayAdmin,
    /// Has full access.
    RootAdmin,
    /// Can manage the users, API keys and budgets of their own team.
    TeamLead,
    /// Has read-only access to everything that admins can see.
    Auditor,
    /// Can view usage, prices and budgets.
    Finance,
}

/// The users to create in one transaction.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ImportUsersRequest {
    /// The users, each with the same fields as a request to create one user.
    #[serde(default)]
    pub users: Vec<Row<CreateUserRequest>>,
    /// Whether to only validate the rows, without creating any users.
    #[serde(default)]
    pub dry_run: bool,
}

/// A user.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct User {
    /// The user's ID, as 32 hexadecimal digits.
    pub id: String,
    /// The user's name.
    pub name: String,
    /// The user's email address, in lowercase.
    pub email: Option<String>,
    /// The role: `gateway_user`, `gateway_admin`, `root_admin`, `team_lead`, `auditor` or `finance`.
    pub role: String,
    /// The ID of the user's team.
    pub team_id: Option<String>,
    /// The name of the user's team.
    pub team: Option<String>,
    /// The user's other teams, which SSO or SCIM assigns. Included only when you get or update one user.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub other_teams: Vec<String>,
    /// Whether the user is linked to an identity provider account.
    pub linked: bool,
    /// The time at which the user's API keys will stop working unless the user signs in through SSO again. The identity
    /// provider's `away_days` setting determines this time. It is omitted if there is no such deadline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signed_in_until: Option<String>,
    /// The default tag that labels the user's usage in reports, or `null` for no tag. It applies if neither the request
    /// nor its API key has a tag.
    pub tag: Option<String>,
    /// The name of the user's limit profile (a reusable set of limits), or `null` if the user has none.
    pub profile: Option<String>,
    /// The gateway from which the user was imported and the user's ID there, e.g. `litellm:ID`. It is omitted if the
    /// user was not imported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// The user's version number, which increases with every change. Pass it in an update to detect concurrent changes.
    pub version: u64,
    /// The time at which the user was created, in RFC 3339 format.
    pub created_at: String,
    /// The time at which the user was last updated.
    pub updated_at: String,
    /// The time at which the user was deleted, or `null` if the user has not been deleted.
    pub removed_at: Option<String>,
    /// The time at which the user was suspended, or `null` if the user is not suspended.
    pub suspended_at: Option<String>,
    /// The limits for all of the user's API keys combined.
    #[serde(flatten)]
    pub limits: Limits,
    /// The status of the user's quota or budget that is closest to its limit. It is included only when you list users
    /// with `used=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fullest_quota: Option<QuotaStatus>,
    /// The user's spend in the current month, in nano-USD. It is included only when you list users with `spend=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub month_spend_nano_usd: Option<i64>,
    /// The rules that apply after inheritance. Included only when you get one user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub effective: Option<EffectiveRules>,
    /// The warnings about settings that are valid but may be a mistake.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// The accounts that belong to one person.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UserAccounts {
    /// The specified user, followed by the end users and deleted users with the same email address.
    pub accounts: Vec<AccountSummary>,
}

/// The name and status of a user or end user.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AccountSummary {
    /// The user's ID.
    pub id: String,
    /// The user's name.
    pub name: String,
    /// Whether the account is an end user of a chat server.
    pub end_user: bool,
    /// Whether the account has already been deleted.
    pub deleted: bool,
}

impl AccountSummary {
    /// Describes the account for a confirmation prompt, e.g. `deleted user "ann"`.
    pub fn describe(&self) -> String {
        let status = if self.deleted { "deleted " } else { "" };
        let noun = if self.end_user { "end user" } else { "user" };
        format!("{status}{noun} \"{}\"", self.name)
    }
}

/// The result of erasing a user's personal data.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UserErasure {
    /// The user after the erasure.
    #[serde(flatten)]
    pub user: User,
    /// The IDs of the end users and deleted users that were also erased, because they have the same email address.
    pub also_erased: Vec<String>,
    /// The places that can still contain the user's data.
    pub remaining: Vec<RemainingData>,
}

/// Personal data that can remain after a user is erased.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RemainingData {
    /// A stable identifier for the place that contains the data, e.g. `usage_journal`.
    pub store: String,
    /// The data that remains.
    pub data: String,
    /// Why the data remains, and when or how it is deleted.
    pub reason: String,
}

/// One page of users.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UserList {
    /// The users.
    pub users: Vec<User>,
    /// The `after` value for the next page, or `null` on the last page.
    pub next: Option<String>,
    /// The number of users on all pages. It is included only if you set `sort`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total: Option<u64>,
}

impl Page for UserList {
    type Item = User;
    const ITEMS: &str = "users";
}

/// The result of importing users.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UserImport {
    /// The number of users that were created.
    pub made: u64,
    /// The rejected rows.
    pub refused: Vec<UserImportError>,
}

/// A rejected row of a user import.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UserImportError {
    /// The row's index in `users`, starting at 0.
    pub at: usize,
    /// The error message.
    pub why: String,
}

/// The API keys that deleting a user would revoke, and the team keys that would stay valid.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UserKeys {
    /// The user's name.
    pub user: String,
    /// The user's own API keys, which would be revoked if you deleted the user.
    pub stop: Vec<KeySummary>,
    /// The shared API keys of the user's teams, which belong to no individual user. These keys would stay valid if you
    /// deleted the user.
    pub stay: Vec<KeySummary>,
}

/// The name and team of an API key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeySummary {
    /// The key's ID.
    pub id: String,
    /// The key's name.
    pub name: String,
    /// The name of the key's team.
    pub team: Option<String>,
}
