//! The endpoints with which users request more budget, and team leads and admins decide.

use super::quotas::{QuotaStatus, TAG};
use crate::{Access, Endpoint, NoBody, NoQuery};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `POST /api/v1/me/budget-requests`
pub const CREATE: Endpoint<NoQuery, RequestBudget, BudgetRequest> =
    Endpoint::new("post", "/api/v1/me/budget-requests", TAG, "request_budget", "Request more budget")
        .access(Access::AnyKey)
        .description("If the key, user or team has several budgets, the request is for the one with the least left.");
/// `GET /api/v1/me/budget-requests`
pub const LIST_OWN: Endpoint<NoQuery, NoBody, BudgetRequestList> =
    Endpoint::new("get", "/api/v1/me/budget-requests", TAG, "list_own_budget_requests", "List your budget requests")
        .access(Access::AnyKey);
/// `GET /budget-requests`
pub const LIST: Endpoint<NoQuery, NoBody, BudgetRequestList> =
    Endpoint::new("get", "/budget-requests", TAG, "list_budget_requests", "List budget requests")
        .access(Access::AdminOrLead);
/// `POST /budget-requests/{request}/approve`
pub const APPROVE: Endpoint<NoQuery, NoBody, BudgetRequest> = Endpoint::new(
    "post",
    "/budget-requests/{request}/approve",
    TAG,
    "approve_budget_request",
    "Approve a budget request",
)
.access(Access::AdminOrLead)
.description("Adds the amount to the budget until the budget resets. Repeating the call changes nothing.");
/// `POST /budget-requests/{request}/decline`
pub const DECLINE: Endpoint<NoQuery, NoBody, BudgetRequest> = Endpoint::new(
    "post",
    "/budget-requests/{request}/decline",
    TAG,
    "decline_budget_request",
    "Decline a budget request",
)
.access(Access::AdminOrLead);

/// A new request for more budget.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RequestBudget {
    /// Your key, user or team, as `key:NAME`, `user:NAME` or `team:NAME`. An ID can replace the name.
    pub scope: String,
    /// The amount to add to the budget, in nano-USD.
    #[schemars(range(min = 1))]
    pub amount_nano_usd: u64,
    /// The reason for the request, in at most 500 characters.
    pub reason: String,
}

/// The pending budget requests, followed by the latest others.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BudgetRequestList {
    /// At most 200 requests.
    pub requests: Vec<BudgetRequest>,
}

/// A request to increase a budget until it resets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BudgetRequest {
    /// The request's ID.
    pub id: String,
    /// The status: `pending`, `approved`, `declined`, or `expired` if the budget reset before a decision.
    pub status: String,
    /// The name of the user who made the request, or of the API key if it has no user.
    pub requester: String,
    /// The key, user or team that has the budget, as `key:ID`, `user:ID` or `team:ID`.
    pub scope: String,
    /// The name of that key, user or team.
    pub name: String,
    /// The name of the budget, e.g. `budget_nano_usd`.
    pub quota: String,
    /// The requested amount, in nano-USD.
    pub amount_nano_usd: u64,
    /// The requester's reason.
    pub reason: String,
    /// The lowest role that can decide: `team_lead` or `gateway_admin`.
    pub approver: String,
    /// The time of the request, in RFC 3339 format.
    pub created_at: String,
    /// The time at which the request and its increase expire.
    pub expires_at: String,
    /// The figures for the decision. They are included for pending requests in the approvers' list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spend: Option<BudgetSpend>,
}

/// The recent and expected spend under a budget.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BudgetSpend {
    /// The budget's limit and usage.
    pub budget: QuotaStatus,
    /// The spend in the last 7 days, in nano-USD.
    pub last_7_days_nano_usd: u64,
    /// The spend by the end of the period if it continues at its average rate, or `null` if the budget never resets.
    pub forecast_nano_usd: Option<u64>,
}
