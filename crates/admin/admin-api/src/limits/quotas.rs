//! The endpoints for the quotas and budgets of keys, users and teams, and for temporary increases.

use crate::{Access, Endpoint, LimitsUpdate, NoBody, NoQuery, Page, Tag, is_false};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub(super) const TAG: Tag = Tag {
    name: "Quotas and budgets",
    description: "View, set and adjust quotas and budgets. The `scope` parameter is `key:NAME`, `user:NAME` or \
                  `team:NAME`, and accepts an ID in place of the name.",
};

/// `GET /quotas`
pub const LIST: Endpoint<ListQuotasQuery, NoBody, QuotaList> =
    Endpoint::new("get", "/quotas", TAG, "list_quotas", "List the keys, users and teams that have quota usage")
        .access(Access::AdminOrFinance);

/// `GET /quotas/{scope}`
pub const GET: Endpoint<NoQuery, NoBody, ScopeQuotas> =
    Endpoint::new("get", "/quotas/{scope}", TAG, "get_quotas", "Get the quotas and budgets of a key, user or team")
        .access(Access::AdminLeadOrFinance);

/// `PUT /quotas/{scope}`
pub const SET: Endpoint<NoQuery, SetQuotasRequest, ScopeQuotas> = Endpoint::new(
    "put",
    "/quotas/{scope}",
    TAG,
    "set_quotas",
    "Set quotas and budgets (omitted fields stay unchanged)",
)
.access(Access::AdminOrLead)
.description(
    "This endpoint rejects rate, concurrency and session limits. To change those limits, update the key, user \
             or team.",
);

/// `POST /quotas/{scope}/adjust`
pub const ADJUST: Endpoint<NoQuery, AdjustQuotaRequest, ScopeQuotas> =
    Endpoint::new("post", "/quotas/{scope}/adjust", TAG, "adjust_quota", "Adjust the recorded usage of a quota")
        .description("The adjustment applies to the current period. Send an `Idempotency-Key` header to retry safely.");

/// `GET /extras` lists the temporary quota increases.
pub const LIST_INCREASES: Endpoint<NoQuery, NoBody, QuotaIncreaseList> =
    Endpoint::new("get", "/extras", TAG, "list_quota_increases", "List temporary quota increases")
        .access(Access::AdminOrFinance);

/// `PUT /quotas/{scope}/extra` increases a quota temporarily.
pub const INCREASE: Endpoint<NoQuery, IncreaseQuotaRequest, ScopeQuotas> =
    Endpoint::new("put", "/quotas/{scope}/extra", TAG, "increase_quota", "Increase a quota temporarily")
        .access(Access::AdminOrLead)
        .description("The increase replaces an existing increase of the same quota, unless you set `on_top`.");

/// The filters for the list of quotas.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListQuotasQuery {
    /// The pagination cursor. Pass the `next` value of the previous page to get the following page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The minimum utilization to filter by, as a percentage. Only keys, users and teams that have used at least this
    /// percentage of a quota are listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 100))]
    pub near: Option<u8>,
}

/// A change to the quotas and budgets of a key, user or team.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SetQuotasRequest {
    /// The quotas and budgets to change.
    #[serde(flatten)]
    pub limits: LimitsUpdate,
    /// The models that these quotas apply to. The usage of all listed models is added together. Each name can contain
    /// one `*` wildcard, and the default is all models.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub models: Vec<String>,
    /// The `version` of the key, user or team that you last read. If you set it, the update is rejected if the key,
    /// user or team has changed since that version. The `If-Match` header overrides this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// Whether to stop schedules from changing the quotas that this update sets. If true, the values stay in effect
    /// until you set them again.
    #[serde(default, skip_serializing_if = "is_false")]
    pub keep: bool,
}

/// An adjustment of a quota's recorded usage.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AdjustQuotaRequest {
    /// The name of the quota or budget, e.g. `tokens_per_day` or `budget_nano_usd`.
    pub quota: String,
    /// The amount to add to the usage, in tokens, requests or nano-USD. A negative amount is a refund.
    pub delta: i64,
}

/// A request to increase a quota temporarily.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct IncreaseQuotaRequest {
    /// The name of the quota or budget to increase, e.g. `tokens_per_day`. If you omit it, the key, user or team must
    /// have exactly one budget, and that budget is increased.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// The amount to add to the limit (required), in the quota's unit: tokens, requests or nano-USD. Use 0 to cancel an
    /// existing increase.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub amount: Option<u64>,
    /// The day or time at which the increase expires, e.g. `monday` or `2026-12-28T12:00`. It can be at most one year
    /// from now, and is required unless `amount` is 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// Whether to add `amount` to the quota's existing temporary increase instead of replacing it. The combined
    /// increase expires at the later of the two expiry times.
    #[serde(default, skip_serializing_if = "is_false")]
    pub on_top: bool,
}

/// The limit and usage of one quota or budget. All amounts are in the quota's unit: tokens, requests or nano-USD.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct QuotaStatus {
    /// The name of the quota or budget, e.g. `tokens_per_day` or `budget_nano_usd`.
    pub quota: String,
    /// The amount that is allowed in each period, including any temporary increase.
    pub limit: u64,
    /// Whether exceeding the quota only causes a warning.
    pub soft: bool,
    /// The amount used in the current period.
    pub used: u64,
    /// The amount reserved for requests in flight.
    pub pending: u64,
    /// The amount that is neither used nor reserved.
    pub left: u64,
    /// The sequence number of the quota's current period: the number of hours, days, weeks or months since January
    /// 1970, depending on the quota.
    pub window: u64,
    /// The amount used in the previous period.
    pub used_before: u64,
    /// The time at which the quota resets, or `null` if it never resets.
    pub resets_at: Option<String>,
    /// The time at which the quota will be exhausted if usage continues at the current rate. It is set only if that
    /// time is before the quota resets.
    pub spent_at_this_pace: Option<String>,
    /// The models that the quota applies to, if it does not apply to all models.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub models: Option<Vec<String>>,
    /// The temporary increase that is included in `limit`, if there is one. It is returned only when you get the quotas
    /// of a single key, user or team.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub extra: Option<QuotaExtra>,
}

/// A temporary increase that is included in a quota's limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct QuotaExtra {
    /// The added amount, in the quota's unit.
    pub amount: u64,
    /// The time at which the increase expires.
    pub until: String,
}

/// The quotas and budgets of a key, user or team.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ScopeQuotas {
    /// The key, user or team, as `key:ID`, `user:ID` or `team:ID`.
    pub scope: String,
    /// The name of the key, user or team.
    pub name: String,
    /// The version number of the key, user or team. Pass it in an update to detect concurrent changes.
    pub version: u64,
    /// The quotas and budgets that apply to all models.
    pub quotas: Vec<QuotaStatus>,
    /// The quotas and budgets that apply to specific models.
    pub model_quotas: Vec<QuotaStatus>,
    /// The warnings about possible mistakes, such as a budget that covers a model without a price.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notes: Option<Vec<String>>,
}

/// A page of the keys, users and teams that have quota usage.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct QuotaList {
    /// The entries of this page. A key, user or team has a separate entry for each set of models that it has quotas for.
    pub scopes: Vec<QuotaListEntry>,
    /// The `after` value for the next page, or `null` on the last page.
    pub next: Option<String>,
}

impl Page for QuotaList {
    type Item = QuotaListEntry;
    const ITEMS: &str = "scopes";
}

/// The quota usage of a key, user or team, either for all models or for one set of models.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct QuotaListEntry {
    /// The key, user or team, as `key:ID`, `user:ID` or `team:ID`.
    pub scope: String,
    /// The name of the key, user or team, or `null` if it is unknown.
    pub name: Option<String>,
    /// The quotas and budgets that apply to all models.
    pub quotas: Vec<QuotaStatus>,
    /// The quotas and budgets that apply to specific models.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub model_quotas: Option<Vec<QuotaStatus>>,
}

/// All temporary quota increases.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct QuotaIncreaseList {
    /// The increases.
    pub extras: Vec<QuotaIncrease>,
}

/// A temporary increase of a quota or budget.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct QuotaIncrease {
    /// The key, user or team, as `key:ID`, `user:ID` or `team:ID`.
    pub scope: String,
    /// The name of the quota or budget, e.g. `budget_nano_usd`.
    pub quota: String,
    /// The added amount, in tokens, requests or nano-USD.
    pub amount: u64,
    /// The quota's limit including the increase, in the same unit as `amount`.
    pub limit: u64,
    /// The time at which the increase expires.
    pub until: String,
}
