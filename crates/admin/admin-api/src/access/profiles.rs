//! The endpoints that manage limit profiles.

use crate::{Access, Endpoint, Limits, LimitsUpdate, NoBody, NoQuery, Patch, Tag};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const TAG: Tag =
    Tag { name: "Limit profiles", description: "Manage reusable sets of limits for API keys, users and teams." };

/// `GET /profiles`
pub const LIST: Endpoint<NoQuery, NoBody, ProfileList> = Endpoint::new(
    "get",
    "/profiles",
    TAG,
    "list_profiles",
    "List limit profiles and how many keys, users and teams use each",
)
.access(Access::AdminOrLead);

/// `PUT /profiles/{profile}`
pub const SET: Endpoint<NoQuery, SetProfileRequest, LimitProfile> =
    Endpoint::new("put", "/profiles/{profile}", TAG, "set_profile", "Create or update a limit profile").description(
        "Changes apply to every API key, user and team that uses the profile. A profile cannot have a time zone.",
    );

/// `DELETE /profiles/{profile}`
pub const DELETE: Endpoint<NoQuery, NoBody, ProfileDeletion> =
    Endpoint::new("delete", "/profiles/{profile}", TAG, "delete_profile", "Delete an unused limit profile");

/// The settings of a limit profile. Omitted fields keep their values.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SetProfileRequest {
    /// The IP addresses or CIDR ranges that requests must come from. An empty list allows any address.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub allowed_ips: Patch<Vec<String>>,
    /// The profile's limits.
    #[serde(flatten)]
    pub limits: LimitsUpdate,
}

/// A reusable set of limits.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LimitProfile {
    /// The profile's name.
    pub name: String,
    /// The IP addresses or CIDR ranges that requests must come from. An empty list allows any address.
    pub allowed_ips: Vec<String>,
    /// The limit profile's version number, which increases with every change.
    pub version: u64,
    /// The number of API keys, users and teams that use the profile.
    pub had_by: ProfileAssignments,
    /// The profile's limits.
    #[serde(flatten)]
    pub limits: Limits,
}

/// The number of API keys, users and teams that use a profile.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProfileAssignments {
    /// The number of API keys that use the limit profile.
    pub keys: u64,
    /// The number of users that use the limit profile.
    pub users: u64,
    /// The number of teams that use the limit profile.
    pub teams: u64,
}

/// All limit profiles.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProfileList {
    /// The profiles.
    pub profiles: Vec<LimitProfile>,
}

/// The result of deleting a limit profile.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProfileDeletion {
    /// The profile's name.
    pub name: String,
    /// Whether the profile was deleted, which is always true.
    pub removed: bool,
}
