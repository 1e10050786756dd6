//! The rules of one key and its owners, in the form that caches store.

use crate::allowed_ips::AllowedIps;
use crate::limits::Limits;
use crate::model_quotas::ModelQuotas;
use crate::role::Role;
use crate::scopes::Scopes;
use crate::tier::Tier;
use ledger::model::KeyId;
use std::sync::Arc;

/// Everything that a request needs to know about a key, its user, its team and that team's ancestors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// The key's ID.
    pub id: KeyId,
    /// The key's name.
    pub name: String,
    /// The first characters of the key's secret.
    pub prefix: String,
    /// The key's tier.
    pub tier: Tier,
    /// The priority of requests that specify none, before the caps of ancestors.
    pub priority: u8,
    /// The most urgent priority that a request can specify, before the caps of ancestors.
    pub ceiling: u8,
    /// The key's version.
    pub version: u64,
    /// The key's own limits.
    pub limits: Limits,
    /// The key's user.
    pub user: Option<OwnerPolicy>,
    /// The team that the key bills.
    pub team: Option<OwnerPolicy>,
    /// The teams above `team`, starting with its parent.
    pub ancestors: Vec<OwnerPolicy>,
    /// The role that the key can act with.
    pub role: Option<Role>,
    /// The groups of API routes that the key can use.
    pub scopes: Scopes,
    /// The key's own model list.
    pub models: Vec<String>,
    /// Whether a team lead or a member chose `models`.
    pub models_bounded: bool,
    /// The time at which the secret that was used to look up this policy stops working, in microseconds since the Unix
    /// epoch. It is per secret, because a rotated key's old and new secrets expire at different times.
    pub expires_at: Option<u64>,
    /// Whether the key cannot call models or tools, because nothing would limit its requests.
    pub lacks_access: bool,
    /// The key's own per-model quotas.
    pub model_quotas: Vec<ModelQuotas>,
    /// The key's end-user settings, if it identifies end users.
    pub end_users: Option<EndUserSettings>,
    /// The key's profile, if the profile has an MCP grant.
    pub mcp_profile: Option<String>,
    /// Whether a team lead can know the key's secret.
    pub is_secret_shared: bool,
    /// The IP allow-lists of the key, its profile and its user's profile. Empty lists are omitted.
    pub allowed_ips: Vec<AllowedIps>,
}

/// The settings of an API key that is shared by many end users: how a request identifies its end user, and which limits
/// new end users get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndUserSettings {
    /// The source of the end-user identity in a request: the name of an HTTP header, or `user` for the `user` field of
    /// the request body.
    pub source: String,
    /// The limits for a new end user.
    pub limits: Limits,
}

/// The limits and rules that a user or team contributes to a [`Policy`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnerPolicy {
    /// The ID of the user or team.
    pub id: [u8; 16],
    /// The name of the user or team, for use in error messages. Caches store it only for ancestors.
    pub name: Option<Arc<str>>,
    /// The version of the user or team.
    pub version: u64,
    /// The limits that all of the owner's keys share.
    pub limits: Limits,
    /// The owner's per-model quotas.
    pub model_quotas: Vec<ModelQuotas>,
    /// The owner's profile. It can be omitted if the profile has no MCP grant.
    pub mcp_profile: Option<String>,
    /// The models that a team's keys can use. An empty list allows all models.
    pub member_models: Vec<String>,
    /// For an ancestor, the most urgent priority that its subteams' keys can use.
    pub member_priority: u8,
    /// The regions in which a team's requests must stay. An empty list allows all regions.
    pub regions: Vec<String>,
    /// The IP allow-lists of a team and its profile. Empty lists are omitted.
    pub allowed_ips: Vec<AllowedIps>,
}
