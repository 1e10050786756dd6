//! The request types that users and teams share.

use crate::{LimitsUpdate, Patch, is_false};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The filters for a list of users or teams.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListOwnersQuery {
    /// The pagination cursor. Pass the `next` value of the previous page to get the following page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The text that a name must contain.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub find: Option<String>,
    /// Whether to include each user's or team's `fullest_quota`, which is its quota or budget with the highest
    /// utilization.
    #[serde(default, skip_serializing_if = "is_false")]
    pub used: bool,
    /// The field to sort by: `name`, `status`, `spend`, `rpm` or `created`, and for users also `team` or `role`. Prefix
    /// it with `-` for descending order. `spend` is the spend in the current month. In a sorted list, `after` is the
    /// number of users or teams to skip. The default order is oldest first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sort: Option<String>,
    /// The maximum number of users or teams on a page. The default is 500.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 500))]
    pub limit: Option<u64>,
    /// Whether to include `month_spend_nano_usd`.
    #[serde(default, skip_serializing_if = "is_false")]
    pub spend: bool,
    /// The name or ID of a team. Only that team, or only its users, are listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
}

/// The settings that both users and teams have.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct OwnerSettings {
    /// The default tag that labels the usage of the user or team in reports, or `null` for no tag. It applies if
    /// neither the request nor its API key has a tag.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub tag: Patch<String>,
    /// The name of the limit profile (a reusable set of limits) to apply to the user or team, or `null` for no profile.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub profile: Patch<String>,
    /// Whether the user or team is suspended, so that requests with its API keys are rejected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspended: Option<bool>,
    /// The limits for all API keys of the user or team combined.
    #[serde(flatten)]
    pub limits: LimitsUpdate,
}
