//! The endpoints for corrections of past costs, and for closed months, whose costs can no longer change.

use super::USAGE_TAG;
use crate::{Access, Endpoint, NoBody, NoQuery};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /usage/corrections`
pub const LIST: Endpoint<NoQuery, NoBody, PriceCorrectionList> = Endpoint::new(
    "get",
    "/usage/corrections",
    USAGE_TAG,
    "list_price_corrections",
    "List price corrections and closed months",
)
.access(Access::AdminOrFinance);

/// `PUT /usage/closed`
pub const CLOSE_MONTH: Endpoint<NoQuery, CloseMonthRequest, ClosedMonths> =
    Endpoint::new("put", "/usage/closed", USAGE_TAG, "close_month", "Permanently close a month and all earlier months")
        .access(Access::AdminOrFinance)
        .description(
            "You can close a month one hour after it ends. Later corrections of its costs are recorded in the earliest \
         open month.",
        );

/// A request to close a month, which permanently freezes the usage reports of that month and all earlier months.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CloseMonthRequest {
    /// The last month to close, e.g. `2026-11`.
    pub month: String,
}

/// The months whose usage reports are frozen.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ClosedMonths {
    /// The latest month whose usage report is closed (frozen), e.g. `2026-11`, or `null` if no month is closed.
    pub closed_through: Option<String>,
}

/// The corrections of past costs that backdated prices have caused, and the latest month whose usage report is closed
/// (frozen).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PriceCorrectionList {
    /// The recalculations of past costs. Each was caused by a price that was set with a start time in the past.
    pub corrections: Vec<PriceCorrection>,
    /// The latest month whose usage report is closed (frozen), e.g. `2026-11`, or `null` if no month is closed.
    pub closed_through: Option<String>,
}

/// The recalculation of past costs for a backdated price.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PriceCorrection {
    /// The correction's ID.
    pub id: u64,
    /// The time at which the price was set.
    pub at: String,
    /// The administrator who set the price.
    pub by: String,
    /// The model whose price was set.
    pub model: String,
    /// The time from which the price applies.
    pub from: String,
    /// Whether all past requests have been recalculated.
    pub done: bool,
    /// The progress of the recalculation: the start time of the latest request that has been recalculated so far. It is
    /// `null` once the correction is done.
    pub has_come_to: Option<String>,
    /// The effect on each month.
    pub months: Vec<MonthCorrection>,
}

/// The effect of a price correction on the requests of one month.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MonthCorrection {
    /// The month of the requests, e.g. `2026-11`.
    pub month: String,
    /// The month whose usage report includes the cost difference. This is normally `month`, but it is a later month if
    /// the report for `month` has been closed (frozen).
    pub booked_in: String,
    /// The number of recalculated requests.
    pub calls: u64,
    /// The number of recalculated requests whose new cost is only an estimate, because their billing details are
    /// missing.
    pub estimated: u64,
    /// The cost of the requests before the correction, in nano-USD.
    pub before_nano_usd: i64,
    /// The cost of the requests after the correction, in nano-USD.
    pub after_nano_usd: i64,
}

/// The effect that a price would have on recorded costs and budgets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PriceCorrectionPreview {
    /// The effect on each month.
    pub months: Vec<MonthCorrection>,
    /// The budgets that the correction would exhaust.
    pub ended_budgets: Vec<BudgetExhaustion>,
}

/// A budget that a price correction would exhaust.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct BudgetExhaustion {
    /// The key, user or team that has the budget, as `key:ID`, `user:ID` or `team:ID`.
    pub scope: String,
    /// The name of the key, user or team.
    pub name: Option<String>,
    /// The name of the budget, e.g. `budget_nano_usd`.
    pub quota: String,
    /// The budget, in nano-USD.
    pub limit: u64,
    /// The spend before the correction, in nano-USD.
    pub used: u64,
    /// The spend after the correction, in nano-USD.
    pub used_after: u64,
}
