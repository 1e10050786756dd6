//! The endpoint that compares a provider's invoice with recorded usage.

use super::USAGE_TAG;
use crate::{Access, Endpoint, NoQuery};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `POST /usage/reconcile`
pub const RECONCILE: Endpoint<NoQuery, ReconcileInvoiceRequest, InvoiceReconciliation> = Endpoint::new(
    "post",
    "/usage/reconcile",
    USAGE_TAG,
    "reconcile_invoice",
    "Compare a provider's invoice with recorded usage",
)
.access(Access::AdminOrFinance)
.description("The comparison is by day and model, and does not change any data.");

/// A provider's invoice.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ReconcileInvoiceRequest {
    /// The provider that issued the invoice: `openai`, `anthropic` or `google`.
    pub vendor: String,
    /// The names of the targets (provider endpoints) that the invoice covers. By default, these are the targets that
    /// use the provider's public URL. If there are none, all targets that served the billed models are used.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub providers: Vec<String>,
    /// The time zone of the invoice's dates. The default is `UTC`, or `America/Los_Angeles` for Google.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// The lines of the invoice, which must cover between 1 and 800 days.
    #[serde(default)]
    pub lines: Vec<InvoiceLine>,
}

/// The billed amount for one item on one day.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct InvoiceLine {
    /// The date, e.g. `2026-11-23`.
    pub day: String,
    /// The provider's name for the billed item, e.g. `gpt-5-2025-08-07, input`. Use an empty string if the line covers
    /// all models.
    #[serde(default)]
    pub item: String,
    /// The billed cost, in nano-USD.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cost_nano_usd: Option<i64>,
    /// The number of billed tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tokens: Option<u64>,
    /// The number of separately rounded amounts that were added up to get this line's cost. Each was rounded to whole
    /// cents by the provider, so the comparison tolerates half a cent of difference per amount.
    #[serde(default)]
    pub rounded: u64,
}

/// The comparison of an invoice with recorded usage.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct InvoiceReconciliation {
    /// The first day of the invoice.
    pub from: String,
    /// The last day of the invoice.
    pub through: String,
    /// The time zone of the days.
    pub time_zone: String,
    /// The names of the targets (provider endpoints) whose recorded usage was compared with the invoice.
    pub providers: Vec<String>,
    /// The total cost on the invoice, in nano-USD.
    pub billed_nano_usd: i64,
    /// The total cost that the gateway recorded, in nano-USD.
    pub booked_nano_usd: i64,
    /// Whether the invoice matches the recorded usage for every day and model.
    pub agree: bool,
    /// The comparison for each day and model.
    pub rows: Vec<InvoiceComparison>,
}

/// The billed and recorded totals for one model on one day.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct InvoiceComparison {
    /// The date.
    pub day: String,
    /// The provider's name for the model, or `all models` if the invoice is not split by model.
    pub model: String,
    /// The cost on the invoice, in nano-USD.
    pub billed_nano_usd: i64,
    /// The cost that the gateway recorded, in nano-USD.
    pub booked_nano_usd: i64,
    /// The number of tokens on the invoice, or `null` if the invoice has no token counts.
    pub billed_tokens: Option<u64>,
    /// The number of recorded tokens.
    pub booked_tokens: u64,
    /// Whether the billed cost matches the recorded cost, apart from rounding.
    pub agrees: bool,
    /// The likely reasons for a difference.
    pub reasons: Vec<InvoiceDifferenceReason>,
}

/// A likely reason why an invoice differs from recorded usage.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct InvoiceDifferenceReason {
    /// The type of reason: `price`, `class` (service tier), `outside` (requests that bypassed the gateway), `broken`
    /// (interrupted responses), `not_billed` or `unknown`.
    pub kind: String,
    /// A human-readable explanation of the difference.
    pub what: String,
}
