//! The endpoints with which users see their own limits and manage their own API keys.

use super::keys::{ApiKey, EXPIRES_S_MAX, KeyRevocation, KeyWithSecret, RotateKeyRequest};
use crate::capture::CapturePolicy;
use crate::spend::usage_summary::UsageGroup;
use crate::{Access, Endpoint, NoBody, NoQuery, Patch, Tag, is_false};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const TAG: Tag = Tag {
    name: "Self-service",
    description: "See your own limits and usage, and manage your own API keys. No admin role is required.",
};

/// `GET /api/v1/me`
pub const GET: Endpoint<NoQuery, NoBody, Me> =
    Endpoint::new("get", "/api/v1/me", TAG, "get_me", "Show the caller's limits, usage and models")
        .access(Access::AnyKey)
        .description("For the admin key, the response has only `admin`, `key`, `limits` and `models`.");

/// `GET /api/v1/me/keys`
pub const LIST_KEYS: Endpoint<NoQuery, NoBody, PersonalKeyList> =
    Endpoint::new("get", "/api/v1/me/keys", TAG, "list_personal_keys", "List the user's keys").access(Access::OwnScope);

/// `POST /api/v1/me/keys`
pub const CREATE_KEY: Endpoint<NoQuery, CreatePersonalKeyRequest, KeyWithSecret> =
    Endpoint::new("post", "/api/v1/me/keys", TAG, "create_personal_key", "Create a personal key")
        .access(Access::OwnScope)
        .description("The key gets the limit profile and priority that your team sets for its members.");

/// `POST /api/v1/me/keys/{key}/rotate`
pub const ROTATE_KEY: Endpoint<NoQuery, RotateKeyRequest, KeyWithSecret> =
    Endpoint::new("post", "/api/v1/me/keys/{key}/rotate", TAG, "rotate_personal_key", "Rotate a personal key")
        .access(Access::OwnScope);

/// `DELETE /api/v1/me/keys/{key}`
pub const REVOKE_KEY: Endpoint<NoQuery, NoBody, KeyRevocation> =
    Endpoint::new("delete", "/api/v1/me/keys/{key}", TAG, "revoke_personal_key", "Revoke a personal key")
        .access(Access::OwnScope);

/// `POST /api/v1/me/team`
pub const CHOOSE_TEAM: Endpoint<NoQuery, ChooseTeamRequest, TeamChoice> = Endpoint::new(
    "post",
    "/api/v1/me/team",
    TAG,
    "choose_team",
    "Choose the team that is billed for the user's requests",
)
.access(Access::OwnScope);

/// The caller's identity, limits, usage and models.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Me {
    /// Whether the caller authenticated with the gateway's admin key instead of an API key. The field is omitted if
    /// false.
    #[serde(default, skip_serializing_if = "is_false")]
    pub admin: bool,
    /// The API key that the caller authenticated with, or `null` if the caller used the gateway's admin key.
    pub key: Option<CallerKey>,
    /// The name of the key's user.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub user: Patch<String>,
    /// The name of the team that is billed for the caller's requests.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub team: Patch<String>,
    /// The names of all of the user's teams.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub teams: Option<Vec<String>>,
    /// The user's role.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub role: Patch<String>,
    /// Whether the caller's API key has the `admin` scope, which is required to call the admin API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub opens_admin_routes: Option<bool>,
    /// Whether the caller can create and manage personal API keys for its user. This requires an API key that belongs
    /// to a user and has the `own` scope.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub makes_keys: Option<bool>,
    /// The current month's usage of the key's user, or of the key itself if it has no user. It is `null` if the
    /// database is unavailable.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub used: Patch<CallerUsage>,
    /// The limits of the key, its user and its team.
    pub limits: Vec<CallerLimit>,
    /// The models that the caller can use.
    pub models: Vec<CallerModel>,
    /// The reason why the caller cannot call models or tools, and whom to ask. It is omitted if the caller has access.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub no_access: Option<String>,
    /// The policies under which the caller's prompts and responses are recorded. The field is omitted if there are
    /// none. A caller who can manage personal keys also gets the policies of those keys.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub capture: Vec<CapturePolicy>,
}

/// The API key that the caller is using.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CallerKey {
    /// The key's name.
    pub name: String,
    /// The groups of routes that the key can call, e.g. `chat` or `admin`.
    pub scopes: Vec<String>,
    /// The first 12 characters of the secret.
    pub prefix: String,
    /// The time at which the key expires, in RFC 3339 format.
    pub expires_at: Option<String>,
}

/// The caller's usage in the current month.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CallerUsage {
    /// The month, e.g. `2026-11`.
    pub month: String,
    /// The usage of each model.
    pub models: Vec<UsageGroup>,
}

/// A limit that applies to the caller. For a quota or budget, `quota` contains the limit's name, and usage fields such
/// as `used` are present. For a rate or concurrency limit, `limit_of` contains the name instead.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CallerLimit {
    /// The key, user or team that has the limit.
    pub whose: LimitHolder,
    /// The maximum that the limit allows, in requests or tokens, or in nano-USD for a budget.
    pub limit: u64,
    /// The name of the limit if it is a rate or concurrency limit rather than a quota or budget, e.g. `rpm`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_of: Option<String>,
    /// The name of the quota or budget, e.g. `tokens_per_day`. It is omitted for a rate or concurrency limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// The models that the quota applies to, if it does not apply to all models.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub models: Option<Vec<String>>,
    /// Whether exceeding the quota only causes a warning.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub soft: Option<bool>,
    /// The amount of the quota or budget that was used in the current period, in the same unit as `limit`. It is
    /// omitted for other limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub used: Option<u64>,
    /// The amount of the quota or budget that is reserved for requests in flight, in the same unit as `limit`. It is
    /// omitted for other limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending: Option<u64>,
    /// The remaining amount of the quota or budget, which is neither used nor reserved, in the same unit as `limit`. It
    /// is omitted for other limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub left: Option<u64>,
    /// The sequence number of the quota's current period: the number of hours, days, weeks or months since January
    /// 1970, depending on the quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window: Option<u64>,
    /// The amount of the quota or budget that was used in the previous period, in the same unit as `limit`. It is
    /// omitted for other limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub used_before: Option<u64>,
    /// The time at which the quota resets, or `null` if it never resets.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub resets_at: Patch<String>,
    /// The time at which the quota will be exhausted if usage continues at the current rate. It is set only if that
    /// time is before the quota resets.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub spent_at_this_pace: Patch<String>,
}

/// The key, user or team that has a limit.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LimitHolder {
    /// The type of the limit's owner: `key`, `user` or `team`.
    pub of: String,
    /// The name of the key, user or team.
    pub name: String,
}

/// A model that the caller can use.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CallerModel {
    /// The name of the model or alias.
    pub name: String,
    /// The price of a million input tokens in US dollars, as a decimal string, if the model has a price.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub input_usd_per_million: Option<String>,
    /// The price of a million output tokens in US dollars, as a decimal string, if the model has a price.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output_usd_per_million: Option<String>,
}

/// The user's own API keys.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PersonalKeyList {
    /// The user's active API keys. SSO sessions and tokens are not listed.
    pub keys: Vec<ApiKey>,
    /// The maximum number of personal API keys that the user can have at one time, as set by the user's team.
    pub most: u64,
}

/// A new API key for the caller.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CreatePersonalKeyRequest {
    /// The key's name, which must be unique among active keys.
    pub name: String,
    /// The models that the key can use. The default is all models that the caller can use.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub models: Patch<Vec<String>>,
    /// The default tag that labels the key's usage in reports. It applies to requests that do not specify their own
    /// tag.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub tag: Patch<String>,
    /// The number of seconds until the key expires (at least 1).
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    #[schemars(range(min = 1, max = EXPIRES_S_MAX))]
    pub expires_in_s: Patch<u64>,
}

/// The team to bill for the user's requests.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ChooseTeamRequest {
    /// The name or ID of one of the user's teams.
    pub team: String,
}

/// The team that is now billed for the user's requests.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TeamChoice {
    /// The user's name.
    pub user: String,
    /// The team's name.
    pub team: String,
}
