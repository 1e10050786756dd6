//! The document that contains all settings of a cluster.
//!
//! Each entry embeds the request type that sets the object, so a new field of that type is part of the document.

use crate::access::keys::KeySettings;
use crate::access::profiles::SetProfileRequest;
use crate::access::teams::TeamSettings;
use crate::access::users::{Role, UserSettings};
use crate::diagnostics::alert_destinations::SetAlertDestinationRequest;
use crate::diagnostics::alert_rules::AlertRuleSettings;
use crate::guardrails::changes::GuardrailUpdate;
use crate::limits::caches::SetCacheRequest;
use crate::limits::pools::ModelLimitValues;
use crate::limits::replicas::ReserveCapacityRequest;
use crate::limits::schedules::SetScheduleRequest;
use crate::mcp::servers::McpSecrets;
use crate::mcp::settings::McpServerSettings;
use crate::spend::builtin_prices::SetBuiltinPricesRequest;
use crate::spend::prices::PriceInput;
use crate::{JsonObject, LimitsUpdate, Row, is_false};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The `format` that every document must have.
pub const FORMAT: u8 = 2;

/// The entries of one section, by name.
pub type Entries<T> = BTreeMap<String, Row<T>>;

/// All settings of a cluster, without secrets. Objects refer to each other by name. An omitted entry stays unchanged,
/// unless an apply prunes it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SettingsDocument {
    /// The document format. It must be `2`. A setting that an entry omits is reset to its default.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 2, max = 2))]
    pub format: Option<u8>,
    /// The name under which the document owns its entries. An apply prunes only entries of the same owner.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub owner: Option<String>,
    /// The settings of each model that was created through the admin API, with the keys of a `[provider.local.NAME]`
    /// table in the configuration file.
    #[serde(default)]
    pub models: JsonObject,
    /// The name of the model that each alias points to.
    #[serde(default)]
    pub aliases: JsonObject,
    /// The limit profiles.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub profiles: Option<Entries<SetProfileRequest>>,
    /// The teams.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub teams: Option<Entries<TeamEntry>>,
    /// The users, except for the end users that API keys create automatically.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub users: Option<Entries<UserEntry>>,
    /// The API keys, except for the keys of SSO sessions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<Entries<KeyEntry>>,
    /// The limits that override the configuration file, by model or `MODEL@TARGET`. A limit of 0 means unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub model_limits: Option<Entries<ModelLimitValues>>,
    /// The current and future prices, by model.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prices: Option<Entries<PriceEntry>>,
    /// The setting for built-in list prices, in an entry named `list`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub builtin_prices: Option<Entries<SetBuiltinPricesRequest>>,
    /// The replica capacity that is reserved for teams, by model.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reservations: Option<Entries<ReservationsEntry>>,
    /// The schedules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_rules: Option<Entries<SetScheduleRequest>>,
    /// The alert destinations. A URL or key must be a `secret:NAME` reference.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alert_destinations: Option<Entries<SetAlertDestinationRequest>>,
    /// The alert rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alert_rules: Option<Entries<AlertRuleSettings>>,
    /// The MCP servers and their grants. A secret must be a `secret:NAME` reference.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mcp_servers: Option<Entries<McpServerEntry>>,
    /// The guardrails.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub firewall: Option<Entries<GuardrailEntry>>,
    /// The settings that apply to all guardrails, in an entry named `all`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub firewall_settings: Option<Entries<GuardrailSettingsEntry>>,
}

/// A team in a settings document.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TeamEntry {
    /// The team's settings.
    #[serde(flatten)]
    pub settings: TeamSettings,
    /// The other names by which identity providers refer to the team. An apply only adds names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_names: Vec<String>,
    /// The quotas and budgets that apply to specific models.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub model_quotas: Vec<ModelQuotaEntry>,
    /// The team's response cache, if caching is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cache: Option<SetCacheRequest>,
    /// The recording of the team's prompts and responses, if content capture is on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub capture: Option<CaptureEntry>,
    /// The marketplace suppliers that the team can use.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub marketplace_suppliers: Vec<String>,
}

/// A user in a settings document.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UserEntry {
    /// The user's settings.
    #[serde(flatten)]
    pub settings: UserSettings,
    /// Whether the user's SSO sessions can read captured content.
    #[serde(default, skip_serializing_if = "is_false")]
    pub reads_captures: bool,
    /// The quotas and budgets that apply to specific models.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub model_quotas: Vec<ModelQuotaEntry>,
}

/// An API key in a settings document, without its secret.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct KeyEntry {
    /// The key's settings.
    #[serde(flatten)]
    pub settings: KeySettings,
    /// The time at which the key expires, in RFC 3339 format.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
    /// The restrictions on a key whose rights were inherited from its team or granted by a less privileged role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bounds: Option<KeyBounds>,
    /// The quotas and budgets that apply to specific models.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub model_quotas: Vec<ModelQuotaEntry>,
    /// The key's response cache, if caching is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cache: Option<SetCacheRequest>,
    /// The recording of the key's prompts and responses, if content capture is on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub capture: Option<CaptureEntry>,
    /// Whether the key can read captured content.
    #[serde(default, skip_serializing_if = "is_false")]
    pub reads_captures: bool,
    /// The marketplace suppliers that the key can use.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub marketplace_suppliers: Vec<String>,
}

/// An MCP server in a settings document.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct McpServerEntry {
    /// The server's settings.
    #[serde(flatten)]
    pub settings: McpServerSettings,
    /// The references to the server's secrets.
    #[serde(flatten)]
    pub secrets: McpSecrets,
    /// The tools that each `key:NAME`, `user:NAME`, `team:NAME` or `profile:NAME` can use. `*` is the whole server.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub grants: BTreeMap<String, Vec<String>>,
}

/// The capture policy of a key or team.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CaptureEntry {
    /// The percentage of requests to record. The default is 100.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub sample_percent: Option<u8>,
    /// The time at which recording stops, in RFC 3339 format. A policy whose time has passed is the same as no policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
}

/// The restrictions that follow from how an API key received its rights.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct KeyBounds {
    /// The role that created the key, unless it was an admin. Such a key works only while its user is in its team. It
    /// has no effect on an existing key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub creator: Option<Role>,
    /// The most privileged role that the key can act with.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
    /// Whether the key never inherits the teams of its user.
    #[serde(default, skip_serializing_if = "is_false")]
    pub team: bool,
    /// Whether the team's `member_models` also restrict the key's models.
    #[serde(default, skip_serializing_if = "is_false")]
    pub models: bool,
    /// If set, the team's `member_priority` caps the key's priority, and this value applies if the team has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 9))]
    pub priority: Option<u8>,
}

/// The quotas and budgets of a key, user or team for a set of models.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ModelQuotaEntry {
    /// The models whose combined usage these quotas limit.
    pub models: Vec<String>,
    /// The quotas and budgets.
    #[serde(flatten)]
    pub limits: LimitsUpdate,
}

/// A model's current and future prices.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PriceEntry {
    /// The price that is in effect.
    #[serde(flatten)]
    pub price: PriceInput,
    /// Whether the price comes from a catalog. It never replaces another imported price, which may be newer.
    #[serde(default, skip_serializing_if = "is_false")]
    pub imported: bool,
    /// The time at which a changed price takes effect. The default is the time at which it is applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The prices that will take effect in the future.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub later: Vec<FuturePrice>,
}

/// A price that will take effect in the future.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FuturePrice {
    /// The date or time at which the price takes effect.
    pub from: String,
    /// The price.
    #[serde(flatten)]
    pub price: PriceInput,
}

/// The capacity of one model that is reserved for teams.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ReservationsEntry {
    /// The permanent shares and the bookings. A booking needs both `from` and `until`, as absolute times.
    #[serde(default)]
    pub teams: Vec<ReserveCapacityRequest>,
}

/// A guardrail in a settings document. A word list is exported as `["***"]`, which keeps the stored list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GuardrailEntry {
    /// The guardrail's settings.
    #[serde(flatten)]
    pub rule: GuardrailUpdate,
    /// The mode in each scope: `cluster`, `team:NAME`, `key:NAME` or `model:NAME`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub modes: BTreeMap<String, String>,
    /// The additional allowlist of each team, key or model.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub allow_for: BTreeMap<String, Vec<String>>,
}

/// The settings that apply to all guardrails.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GuardrailSettingsEntry {
    /// The policy for content that cannot be scanned, for guardrails without their own policy: `pass` or `refuse`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreadable: Option<String>,
    /// The tools that receive the original values instead of redaction placeholders.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trusted_tools: Vec<String>,
    /// The keys, teams and models in coding agent mode, as `key:NAME`, `team:NAME` or `model:NAME`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub coding_agents: Vec<String>,
}
