//! The endpoints that return data from the marketplace: suppliers, purchases and sales.

use super::marketplace::TAG;
use crate::{Access, Endpoint, JsonObject, NoBody, NoQuery, Patch};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /marketplace/suppliers/{*model}`
pub const LIST_SUPPLIERS: Endpoint<NoQuery, NoBody, MarketplaceSupplierList> = Endpoint::new(
    "get",
    "/marketplace/suppliers/{*model}",
    TAG,
    "list_marketplace_suppliers",
    "List the marketplace suppliers for a model",
)
.description("Buying must be enabled.");

/// `GET /marketplace/spend`
pub const SPEND: Endpoint<NoQuery, NoBody, MarketplaceSpend> = Endpoint::new(
    "get",
    "/marketplace/spend",
    TAG,
    "get_marketplace_spend",
    "Get daily marketplace purchases and sales",
)
.access(Access::AdminOrFinance)
.description("The data comes from the marketplace, so its fields can depend on the marketplace's version.");

/// The suppliers of a model.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MarketplaceSupplierList {
    /// The model's name on the marketplace.
    pub model: String,
    /// The suppliers, starting with the highest ranked.
    pub suppliers: Vec<MarketplaceSupplier>,
}

/// A supplier's offer for a model.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MarketplaceSupplier {
    /// The name under which the supplier appears as a target (provider endpoint) in this gateway.
    pub name: String,
    /// The supplier's account ID on the marketplace.
    pub provider_id: String,
    /// The URL of the supplier's gateway.
    pub endpoint: String,
    /// The model that the supplier sells.
    pub model: String,
    /// The price of one million input tokens, in US dollars.
    pub input_usd_per_million: f64,
    /// The price of one million output tokens, in US dollars.
    pub output_usd_per_million: f64,
}

/// The marketplace account's balance, purchases and sales.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MarketplaceSpend {
    /// The account and its balance.
    pub account: Option<MarketplaceAccount>,
    /// The trade totals for each combination of day, model, buyer, supplier and payment state, starting with the most
    /// recent day.
    pub summary: Option<Vec<MarketplaceTradeTotal>>,
}

/// The gateway's account, as the marketplace reports it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MarketplaceAccount {
    /// The account's ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The account's email address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub email: Option<String>,
    /// The account's public name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub display_name: Option<String>,
    /// The public key with which this gateway's signatures are verified, or `null` if the gateway has not registered
    /// the key with the marketplace yet.
    #[serde(skip_serializing_if = "Patch::is_keep")]
    pub gateway_key: Patch<String>,
    /// The account's balance, in nano-USD.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub balance_nano_usd: Option<i64>,
    /// The amount that is reserved for pending purchases, in nano-USD.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_nano_usd: Option<i64>,
    /// The number of responses that the account has bought.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answers: Option<u64>,
    /// The number of purchased responses for which this account did not report the usage to the marketplace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unsigned: Option<u64>,
    /// The other fields that the marketplace returned.
    #[serde(flatten)]
    pub other: JsonObject,
}

/// The aggregated marketplace trades for one combination of day, model, buyer, supplier and payment state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MarketplaceTradeTotal {
    /// The date in UTC, e.g. `2026-12-23`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub day: Option<String>,
    /// The model's name on the marketplace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// The supplier's account ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub supplier_id: Option<String>,
    /// The supplier's public name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub supplier: Option<String>,
    /// The buyer's public name. It is included only if you are the buyer or the marketplace is private.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub buyer: Option<String>,
    /// The payment state of the trades: `paid`, `cut` (interrupted and paid in part), `frozen` (unpaid, because buyer
    /// and supplier reported different usage) or `unsigned` (the buyer did not report the usage).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// The number of responses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answers: Option<u64>,
    /// The number of input tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prompt_tokens: Option<u64>,
    /// The number of output tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub completion_tokens: Option<u64>,
    /// The amount that the supplier receives, in nano-USD.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cost_nano_usd: Option<i64>,
    /// The marketplace commission that the buyer pays on top of `cost_nano_usd`, in nano-USD.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commission_nano_usd: Option<i64>,
    /// The other fields that the marketplace returned.
    #[serde(flatten)]
    pub other: JsonObject,
}
