//! The endpoints that manage teams.

use super::effective::EffectiveRules;
use super::owners::{ListOwnersQuery, OwnerSettings};
use crate::limits::quotas::QuotaStatus;
use crate::{Access, Endpoint, Limits, NoBody, NoQuery, Page, Patch, Tag, is_false};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const TAG: Tag = Tag {
    name: "Teams",
    description: "Manage teams and the defaults for their members' keys. A team's limits apply to all of its API keys.",
};

/// `GET /teams`
pub const LIST: Endpoint<ListOwnersQuery, NoBody, TeamList> =
    Endpoint::new("get", "/teams", TAG, "list_teams", "List teams").access(Access::AdminLeadOrFinance);

/// `POST /teams`
pub const CREATE: Endpoint<NoQuery, CreateTeamRequest, Team> =
    Endpoint::new("post", "/teams", TAG, "create_team", "Create a team");

/// `GET /teams/{team}`
pub const GET: Endpoint<NoQuery, NoBody, Team> =
    Endpoint::new("get", "/teams/{team}", TAG, "get_team", "Get a team").access(Access::AdminLeadOrFinance);

/// `PATCH /teams/{team}`
pub const UPDATE: Endpoint<NoQuery, UpdateTeamRequest, Team> =
    Endpoint::new("patch", "/teams/{team}", TAG, "update_team", "Update a team")
        .description("Omitted fields keep their values. A team lead can change only the teams below their own.")
        .access(Access::AdminOrLead);

/// `DELETE /teams/{team}`
pub const DELETE: Endpoint<NoQuery, NoBody, Team> =
    Endpoint::new("delete", "/teams/{team}", TAG, "delete_team", "Permanently delete a team and revoke its API keys")
        .access(Access::RootAdmin);

/// A new team.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CreateTeamRequest {
    /// The team's name, which must be unique.
    pub name: String,
    /// The team's settings.
    #[serde(flatten)]
    pub settings: TeamSettings,
}

/// Changes to a team.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UpdateTeamRequest {
    /// The team's new name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The team's expected current `version`. The update is rejected if the team has changed since you read that
    /// version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// Whether to stop schedules from changing the limits that this update sets. If true, the values stay in effect
    /// until you update them again.
    #[serde(default, skip_serializing_if = "is_false")]
    pub keep: bool,
    /// The settings to change.
    #[serde(flatten)]
    pub settings: TeamSettings,
}

/// The settings that you can specify when you create or update a team.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TeamSettings {
    /// The name or ID of the parent team, or `null` for none. The parent's limits and rules also apply to this team.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub parent: Patch<String>,
    /// The name of the default limit profile (a reusable set of limits) for the API keys of team members, or `null` for
    /// no profile.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub member_profile: Patch<String>,
    /// The models that members' API keys can use. An empty list allows all models.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub member_models: Patch<Vec<String>>,
    /// The default priority of members' API keys from 0 (highest) to 9 (lowest), or `null` for the gateway's default.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    #[schemars(range(max = 9))]
    pub member_priority: Patch<u8>,
    /// The maximum number of API keys that each member can create for themselves.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 1_000))]
    pub member_keys: Option<u64>,
    /// The regions of the targets that can serve the team's requests. An empty list allows any region.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub regions: Patch<Vec<String>>,
    /// The IP addresses or CIDR ranges that requests must come from. An empty list allows any address.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub allowed_ips: Patch<Vec<String>>,
    /// The settings that teams and users have in common: tag, limit profile, suspension and limits.
    #[serde(flatten)]
    pub owner: OwnerSettings,
}

/// A team.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Team {
    /// The team's ID, as 32 hexadecimal digits.
    pub id: String,
    /// The team's name.
    pub name: String,
    /// The name of the parent team. It is omitted if the team has no parent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// The ID of the parent team. It is omitted if the team has no parent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent_id: Option<String>,
    /// The name of the default limit profile (a reusable set of limits) for the API keys of team members, or `null` if
    /// there is none.
    pub member_profile: Option<String>,
    /// The models that members' API keys can use. An empty list allows all models.
    pub member_models: Vec<String>,
    /// The default priority of members' API keys, from 0 (highest) to 9 (lowest), or `null` if the gateway's default
    /// applies.
    pub member_priority: Option<u8>,
    /// The maximum number of API keys that each member can create for themselves.
    pub member_keys: u64,
    /// The regions of the targets that can serve the team's requests. An empty list allows any region.
    pub regions: Vec<String>,
    /// The IP addresses or CIDR ranges that requests must come from. An empty list allows any address.
    pub allowed_ips: Vec<String>,
    /// The default tag that labels the team's usage in reports, or `null` for no tag. It applies if neither the request
    /// nor its API key has a tag.
    pub tag: Option<String>,
    /// The name of the team's limit profile (a reusable set of limits), or `null` if it has none.
    pub profile: Option<String>,
    /// The gateway from which the team was imported and the team's ID there, e.g. `litellm:ID`. It is omitted if the
    /// team was not imported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// The team's version number, which increases with every change. Pass it in an update to detect concurrent changes.
    pub version: u64,
    /// The time at which the team was created, in RFC 3339 format.
    pub created_at: String,
    /// The time at which the team was last updated.
    pub updated_at: String,
    /// The time at which the team was deleted, or `null` if it has not been deleted.
    pub removed_at: Option<String>,
    /// The time at which the team was suspended, or `null` if it is not suspended.
    pub suspended_at: Option<String>,
    /// The limits for all of the team's API keys combined.
    #[serde(flatten)]
    pub limits: Limits,
    /// The status of the team's quota or budget that is closest to its limit. It is included only when you list teams
    /// with `used=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fullest_quota: Option<QuotaStatus>,
    /// The spend of the team and its subteams in the current month, in nano-USD. It is included only when you list teams with `spend=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub month_spend_nano_usd: Option<i64>,
    /// The rules that apply after inheritance. Included only when you get one team.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub effective: Option<EffectiveRules>,
    /// The warnings about settings that are valid but may be a mistake.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// One page of teams.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TeamList {
    /// The teams.
    pub teams: Vec<Team>,
    /// The `after` value for the next page, or `null` on the last page.
    pub next: Option<String>,
    /// The number of teams on all pages. It is included only if you set `sort`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total: Option<u64>,
}

impl Page for TeamList {
    type Item = Team;
    const ITEMS: &str = "teams";
}
