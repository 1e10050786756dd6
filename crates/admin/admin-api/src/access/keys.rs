//! The endpoints that manage API keys.

use super::effective::EffectiveRules;
use crate::limits::quotas::QuotaStatus;
use crate::{Access, Endpoint, Limits, LimitsUpdate, NoBody, NoQuery, Page, Patch, Tag, is_false};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const TAG: Tag = Tag {
    name: "API keys",
    description: "Create and manage the keys that applications and users send with their requests.",
};

/// The longest lifetime of a key, in seconds: 100 years.
pub(super) const EXPIRES_S_MAX: u64 = 100 * 366 * 24 * 3_600;
/// The longest time for which a key's old secret can stay valid after a rotation, in seconds: 90 days.
const OVERLAP_S_MAX: u64 = 90 * 24 * 3_600;

/// `GET /keys`
pub const LIST: Endpoint<ListKeysQuery, NoBody, KeyList> =
    Endpoint::new("get", "/keys", TAG, "list_keys", "List API keys").access(Access::AdminOrLead);

/// `POST /keys`
pub const CREATE: Endpoint<NoQuery, CreateKeyRequest, KeyWithSecret> =
    Endpoint::new("post", "/keys", TAG, "create_key", "Create an API key (the secret is returned only once)")
        .access(Access::AdminOrLead)
        .description("A retry with the same `Idempotency-Key` returns the existing key without its secret.");

/// `GET /keys/{key}`
pub const GET: Endpoint<NoQuery, NoBody, ApiKey> =
    Endpoint::new("get", "/keys/{key}", TAG, "get_key", "Get an API key").access(Access::AdminOrLead);

/// `PATCH /keys/{key}`
pub const UPDATE: Endpoint<NoQuery, UpdateKeyRequest, ApiKey> =
    Endpoint::new("patch", "/keys/{key}", TAG, "update_key", "Update an API key")
        .access(Access::AdminOrLead)
        .description("Omitted fields keep their values.");

/// `DELETE /keys/{key}`
pub const REVOKE: Endpoint<NoQuery, NoBody, KeyRevocation> =
    Endpoint::new("delete", "/keys/{key}", TAG, "revoke_key", "Permanently revoke an API key")
        .access(Access::AdminOrLead)
        .description("During a database outage, the response has only `id`, `revoked_at` and `pending`.");

/// `POST /keys/{key}/rotate`
pub const ROTATE: Endpoint<NoQuery, RotateKeyRequest, KeyWithSecret> = Endpoint::new(
    "post",
    "/keys/{key}/rotate",
    TAG,
    "rotate_key",
    "Rotate an API key (the old secret stays valid for a grace period)",
)
.access(Access::AdminOrLead)
.description("The key keeps its ID, settings and usage.");

/// The filters for a list of API keys.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListKeysQuery {
    /// Whether to include revoked keys.
    #[serde(default, skip_serializing_if = "is_false")]
    pub revoked: bool,
    /// The pagination cursor. Pass the `next` value of the previous page to get the following page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The text that a key's name must contain.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub find: Option<String>,
    /// Whether to include each key's `fullest_quota`, which is its quota or budget with the highest utilization.
    #[serde(default, skip_serializing_if = "is_false")]
    pub used: bool,
    /// The field to sort by: `name`, `status`, `team`, `spend`, `rpm`, `last_used`, `expires` or `created`. Prefix it
    /// with `-` for descending order. `spend` is the spend in the current month. In a sorted list, `after` is the
    /// number of keys to skip. The default order is oldest first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sort: Option<String>,
    /// The maximum number of keys on a page. The default is 500.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 500))]
    pub limit: Option<u64>,
    /// Whether to include `month_spend_nano_usd`.
    #[serde(default, skip_serializing_if = "is_false")]
    pub spend: bool,
    /// The name or ID of the team whose keys to list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// The name, ID or email address of the user whose keys to list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
}

/// A new API key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CreateKeyRequest {
    /// The key's name, which must be unique among active keys.
    pub name: String,
    /// The key's settings.
    #[serde(flatten)]
    pub settings: KeySettings,
}

/// Changes to an API key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UpdateKeyRequest {
    /// The key's new name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The key's expected current `version`. The update is rejected if the key has changed since you read that version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// Whether to stop schedules from changing the limits and priority that this update sets. If true, the values stay
    /// in effect until you update them again.
    #[serde(default, skip_serializing_if = "is_false")]
    pub keep: bool,
    /// The settings to change.
    #[serde(flatten)]
    pub settings: KeySettings,
}

/// The settings that you can specify when you create or update an API key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct KeySettings {
    /// The key's service tier, a named priority level. The tier determines the key's priority unless you also specify
    /// `priority`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tier: Option<Tier>,
    /// The priority of the key's requests, from 0 (highest) to 9 (lowest).
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 9))]
    pub priority: Option<u8>,
    /// The highest priority (lowest number) that a request can specify in the `X-Tokligence-Priority` header.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 9))]
    pub priority_ceiling: Option<u8>,
    /// The name, ID or email address of the user who owns the key, or `null` for no user.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub user: Patch<String>,
    /// The name or ID of the key's team, or `null` to inherit the user's team.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub team: Patch<String>,
    /// The key's scopes, which are the groups of endpoints that it can call: `chat`, `embeddings`, `images`, `audio`,
    /// `models`, `admin` (the admin API) or `own` (managing the user's other keys). An empty list grants every scope
    /// except `admin` and `own`.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub scopes: Patch<Vec<String>>,
    /// The models that the key can use, each with at most one `*` wildcard. The lists of the key's team and of the teams
    /// above it apply too. An empty list removes the key's own restriction.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub models: Patch<Vec<String>>,
    /// The default tag that labels the key's usage in reports, or `null` for no tag. It applies to requests that do not
    /// specify their own tag.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub tag: Patch<String>,
    /// The number of seconds until the key expires (at least 1), or `null` for a key that never expires.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    #[schemars(range(min = 1, max = EXPIRES_S_MAX))]
    pub expires_in_s: Patch<u64>,
    /// The last day on which the key is valid, e.g. `2027-01-31`, in the time zone of the key's team. If you set both
    /// fields, this date overrides `expires_in_s`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_on: Option<String>,
    /// The name of the limit profile (a reusable set of limits) to apply to the key, or `null` for no profile.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub profile: Patch<String>,
    /// Whether the key is suspended, so that its requests are rejected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspended: Option<bool>,
    /// The place where the gateway finds the ID of the end user behind each request: the name of a request header, or
    /// `user` for the `user` field in the request body. Set it to `null` to stop tracking end users.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub people_by: Patch<String>,
    /// The name of the limit profile (a reusable set of limits) to apply to each new end user that `people_by`
    /// identifies, or `null` for no profile.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub people_profile: Patch<String>,
    /// The IP addresses or CIDR ranges that requests must come from. An empty list allows any address.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub allowed_ips: Patch<Vec<String>>,
    /// The key's limits.
    #[serde(flatten)]
    pub limits: LimitsUpdate,
}

/// A service tier, which sets a key's default priority. Requests with a lower priority number are served first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Tier {
    /// The `internal` tier, which has priority 1 and is served before the other tiers.
    Internal,
    /// The `partner` tier, which has priority 3 on a scale from 0 (highest) to 9 (lowest).
    Partner,
    /// The `standard` tier, which has priority 5 on a scale from 0 (highest) to 9 (lowest).
    Standard,
    /// The `external` tier, which has priority 7 and is served after the other tiers.
    External,
}

/// The options for rotating an API key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RotateKeyRequest {
    /// The number of seconds for which the old secret stays valid. The default is 24 hours.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = OVERLAP_S_MAX))]
    pub overlap_s: Option<u64>,
}

/// An API key, without its secret.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ApiKey {
    /// The key's ID, as 32 hexadecimal digits.
    pub id: String,
    /// The first 12 characters of the secret.
    pub prefix: String,
    /// The key's name.
    pub name: String,
    /// The key's service tier, a named priority level: `internal`, `partner`, `standard` or `external`.
    pub tier: String,
    /// The priority of the key's requests, from 0 (highest) to 9 (lowest).
    pub priority: u8,
    /// The highest priority (lowest number) that a request can specify in the `X-Tokligence-Priority` header.
    pub priority_ceiling: u8,
    /// The ID of the user who owns the key, or `null` if the key has no user.
    pub user_id: Option<String>,
    /// The name of the user who owns the key, or `null` if the key has no user.
    pub user: Option<String>,
    /// The ID of the key's team. If the key has no team of its own, this is the team of the key's user. It is `null` if
    /// neither has a team.
    pub team_id: Option<String>,
    /// The name of the team in `team_id`.
    pub team: Option<String>,
    /// The key's scopes, which are the groups of endpoints that it can call. An empty list grants every scope except
    /// `admin` (the admin API) and `own` (managing the user's other keys).
    pub scopes: Vec<String>,
    /// The models that the key can use. An empty list allows all models.
    pub models: Vec<String>,
    /// The default tag that labels the key's usage in reports, or `null` for no tag. It applies to requests that do not
    /// specify their own tag.
    pub tag: Option<String>,
    /// The key's version number, which increases with every change. Pass it in an update to detect concurrent changes.
    pub version: u64,
    /// The time until which the key's previous secret stays valid after a rotation, or `null` if no previous secret is
    /// valid.
    pub previous_until: Option<String>,
    /// The time at which the key was created, in RFC 3339 format.
    pub created_at: String,
    /// The time at which the key expires, or `null` if it never expires.
    pub expires_at: Option<String>,
    /// The time at which the key was revoked, or `null` if it has not been revoked.
    pub revoked_at: Option<String>,
    /// The time at which the key was suspended, or `null` if it is not suspended.
    pub suspended_at: Option<String>,
    /// The last day on which the key was used, in the time zone of the `quotas.time_zone` setting. It is included only
    /// when you list or get keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_used_on: Option<String>,
    /// The name of the key's limit profile (a reusable set of limits), or `null` if it has none.
    pub profile: Option<String>,
    /// The gateway from which the key was imported and the key's ID there, e.g. `litellm:ID`. It is omitted if the key
    /// was not imported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// The place where the gateway finds the ID of the end user behind each request: the name of a request header, or
    /// `user` for the `user` field in the request body. It is omitted if the key does not track end users.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub people_by: Option<String>,
    /// The name of the limit profile (a reusable set of limits) that is applied to each new end user that `people_by`
    /// identifies. It is omitted if no profile is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub people_profile: Option<String>,
    /// The IP addresses or CIDR ranges that requests must come from. An empty list allows any address.
    pub allowed_ips: Vec<String>,
    /// The role of the user who created the key, or `null` if the key was created by an older gateway version that did
    /// not record the role.
    pub created_by_role: Option<String>,
    /// The key's limits.
    #[serde(flatten)]
    pub limits: Limits,
    /// The status of the key's quota or budget that is closest to its limit. It is included only when you list keys
    /// with `used=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fullest_quota: Option<QuotaStatus>,
    /// The key's spend in the current month, in nano-USD. It is included only when you list keys with `spend=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub month_spend_nano_usd: Option<i64>,
    /// The rules that apply after inheritance. Included only when you get one key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub effective: Option<EffectiveRules>,
    /// The warnings about settings that are valid but may be a mistake.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// An API key with its new secret.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeyWithSecret {
    /// The key's secret, which you cannot retrieve again. It is omitted if you repeat a request with the same
    /// `Idempotency-Key` header.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The key's settings.
    #[serde(flatten)]
    pub details: ApiKey,
}

/// A revoked API key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeyRevocation {
    /// The revoked key. It is omitted if the database is unavailable.
    #[serde(flatten)]
    pub details: Option<ApiKey>,
    /// The ID and revocation time of the key, which are returned instead of the full key if the database is
    /// unavailable.
    #[serde(flatten)]
    pub pending: Option<PendingRevocation>,
}

/// A revocation that is in effect, but is not yet stored in the database.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PendingRevocation {
    /// The key's ID, as 32 hexadecimal digits.
    pub id: String,
    /// The time at which the key was revoked.
    pub revoked_at: String,
    /// The step of the revocation that is still pending, which is always `database`. The key is already rejected, and
    /// the revocation will be stored when the database is available again.
    pub pending: String,
}

/// One page of API keys.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeyList {
    /// The keys.
    pub keys: Vec<ApiKey>,
    /// The `after` value for the next page, or `null` on the last page.
    pub next: Option<String>,
    /// The number of keys on all pages. It is included only if you set `sort`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total: Option<u64>,
}

impl Page for KeyList {
    type Item = ApiKey;
    const ITEMS: &str = "keys";
}
