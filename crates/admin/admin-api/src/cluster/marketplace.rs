//! The endpoints for the marketplace account, the terms, access to suppliers and the models offered for sale.

use crate::{Access, Dollars, Endpoint, NoBody, NoQuery, Patch, Tag};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub(super) const TAG: Tag =
    Tag { name: "Marketplace", description: "Buy capacity from other gateways, and sell your spare capacity." };

/// `GET /marketplace`
pub const STATUS: Endpoint<NoQuery, NoBody, MarketplaceStatus> = Endpoint::new(
    "get",
    "/marketplace",
    TAG,
    "get_marketplace_status",
    "Get the marketplace agreement and the models offered for sale",
);

/// `POST /marketplace/account`
pub const CREATE_ACCOUNT: Endpoint<NoQuery, CreateMarketplaceAccountRequest, MarketplaceSignUp> =
    Endpoint::new("post", "/marketplace/account", TAG, "create_marketplace_account", "Create a marketplace account")
        .access(Access::RootAdmin)
        .description(
            "If the marketplace must verify the email address, the response has status 202 and contains only \
             `account` and `waits_for_code`. Call this endpoint again with `id` and `code`. The gateway stores the \
             account's API key and never returns it.",
        );

/// `POST /marketplace/account/key`
pub const ROTATE_KEY: Endpoint<NoQuery, NoBody, MarketplaceStatus> = Endpoint::new(
    "post",
    "/marketplace/account/key",
    TAG,
    "rotate_marketplace_key",
    "Rotate the marketplace account's API key",
)
.access(Access::RootAdmin)
.description("The previous key stops working immediately.");

/// `PUT /marketplace/agreement`
pub const SET_AGREEMENT: Endpoint<NoQuery, SetMarketplaceAgreementRequest, MarketplaceStatus> = Endpoint::new(
    "put",
    "/marketplace/agreement",
    TAG,
    "set_marketplace_agreement",
    "Accept or decline the marketplace terms for buying or selling",
)
.access(Access::RootAdmin)
.description("Buying requires the setting `provider.marketplace.max_price_usd_per_million`.");

/// `PUT /marketplace/access/{scope}`
pub const SET_ACCESS: Endpoint<NoQuery, SetMarketplaceAccessRequest, MarketplaceStatus> = Endpoint::new(
    "put",
    "/marketplace/access/{scope}",
    TAG,
    "set_marketplace_access",
    "Set the marketplace suppliers that a key or team can use",
)
.description("The scope is `key:NAME` or `team:NAME`.");

/// `PUT /marketplace/pools/{*pool}` offers a model's spare capacity on the marketplace.
pub const PUBLISH: Endpoint<NoQuery, PublishMarketplaceModelRequest, MarketplaceStatus> = Endpoint::new(
    "put",
    "/marketplace/pools/{*pool}",
    TAG,
    "publish_marketplace_model",
    "Offer a model's spare capacity on the marketplace",
)
.access(Access::RootAdmin)
.description("The request replaces any existing offer for the model, so omitted fields get their defaults.");

/// `DELETE /marketplace/pools/{*pool}` stops offering a model on the marketplace.
pub const UNPUBLISH: Endpoint<NoQuery, NoBody, MarketplaceStatus> = Endpoint::new(
    "delete",
    "/marketplace/pools/{*pool}",
    TAG,
    "unpublish_marketplace_model",
    "Stop offering a model on the marketplace",
)
.access(Access::RootAdmin);

/// The details of a new marketplace account, or the code that verifies its email address.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CreateMarketplaceAccountRequest {
    /// The version of the marketplace terms that you accept. It is required to create an account, but not to verify the
    /// email address with `id` and `code`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub terms: Option<String>,
    /// The email address of the account, which is optional on a marketplace that does not verify addresses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub email: Option<String>,
    /// The public name of the account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The ID of the account whose email address you are verifying. Use the `waits_for_code` value from the response
    /// that created the account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The verification code that was sent to the email address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
}

/// Your acceptance or refusal of the marketplace terms, separately for buying and selling. An omitted field keeps your
/// earlier decision.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SetMarketplaceAgreementRequest {
    /// Whether you accept the marketplace terms for buying. Both `false` and `null` decline them.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub buying: Patch<bool>,
    /// Whether you accept the marketplace terms for selling. Both `false` and `null` decline them.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub selling: Patch<bool>,
    /// The version of the marketplace terms that you accept, which must be the current version. You can omit it if you
    /// only decline the terms.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub terms: Option<String>,
}

/// The suppliers that a key or team can use.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SetMarketplaceAccessRequest {
    /// The IDs of the marketplace suppliers that the key or team can use, or `*` for all suppliers. An empty or omitted
    /// list allows no suppliers.
    #[serde(default)]
    pub external_suppliers: Vec<String>,
}

/// The prices and limits of a model to offer for sale.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PublishMarketplaceModelRequest {
    /// The price of one million input tokens, in US dollars. The default is 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub input_usd_per_million: Option<Dollars>,
    /// The price of one million output tokens, in US dollars. The default is 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output_usd_per_million: Option<Dollars>,
    /// The region in which the model runs. The default is `provider.marketplace.region`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// The percentage of the model's limits that all buyers combined can use, from 1 to 100. The default is 50.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub share_percent: Option<u8>,
    /// The throughput that buyers can expect, in tokens per second. The default is 0, which means unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tokens_per_sec: Option<u64>,
    /// The URL of another supplier of the same model. The marketplace uses that supplier's responses as a reference to
    /// compare with your responses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
}

/// The gateway's participation in the marketplace.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MarketplaceStatus {
    /// Whether the gateway has a marketplace account.
    pub account: bool,
    /// The marketplace settings.
    #[serde(flatten)]
    pub settings: MarketplaceSettings,
}

/// The result of a request to create or verify a marketplace account.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MarketplaceSignUp {
    /// Whether the gateway has a marketplace account.
    pub account: bool,
    /// The ID of the new account, if its email address still needs verification. Send it as `id`, together with the
    /// emailed `code`, to complete the sign-up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waits_for_code: Option<String>,
    /// The gateway's marketplace settings. They are omitted until the account's email address is verified.
    #[serde(flatten)]
    pub settings: Option<MarketplaceSettings>,
}

/// The gateway's settings for buying and selling.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MarketplaceSettings {
    /// Whether buying is enabled.
    pub buys: bool,
    /// Whether selling is enabled and at least one model is offered.
    pub sells: bool,
    /// The URL of the marketplace.
    pub marketplace: Option<String>,
    /// The current version and text of the marketplace terms for buying and selling.
    pub terms: MarketplaceTerms,
    /// A message that explains how to start using the marketplace. It is present only if the gateway has no marketplace
    /// account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The latest decision to accept or decline the terms for buying, or `null` if there is none. The field is omitted
    /// if the gateway has no marketplace account.
    #[serde(skip_serializing_if = "Patch::is_keep")]
    pub buying: Patch<MarketplaceConsent>,
    /// The latest decision to accept or decline the terms for selling, or `null` if there is none. The field is omitted
    /// if the gateway has no marketplace account.
    #[serde(skip_serializing_if = "Patch::is_keep")]
    pub selling: Patch<MarketplaceConsent>,
    /// The supplier IDs that each key or team can use, keyed by `key:ID` or `team:ID`. The ID `*` means any supplier.
    /// The field is omitted if the gateway has no marketplace account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allowed: Option<BTreeMap<String, Vec<String>>>,
    /// The models that you offer for sale. The field is omitted if the gateway has no marketplace account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub published: Option<Vec<MarketplaceOffer>>,
    /// Your offers that the marketplace currently lists, keyed by model name. The field is omitted if the gateway has
    /// no marketplace account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listed: Option<BTreeMap<String, MarketplaceListing>>,
}

impl MarketplaceSettings {
    /// Returns whether the marketplace currently lists an offer for a model.
    pub fn is_listed(&self, model: &str) -> bool {
        self.listed.as_ref().is_some_and(|listed| listed.contains_key(model))
    }
}

/// The marketplace terms.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MarketplaceTerms {
    /// The version of the terms.
    pub version: String,
    /// The text of the terms for buying.
    pub buying: String,
    /// The text of the terms for selling.
    pub selling: String,
}

/// An administrator's decision about the marketplace terms.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MarketplaceConsent {
    /// Whether the terms were accepted.
    pub agrees: bool,
    /// The version of the terms.
    pub terms: String,
    /// The administrator who made the decision.
    pub by: String,
    /// The time of the decision, in microseconds since the Unix epoch.
    pub at_us: u64,
}

/// A model that the gateway offers for sale.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MarketplaceOffer {
    /// The model's name, which is also its name on the marketplace.
    pub pool: String,
    /// The price of one million input tokens, in US dollars.
    pub input_usd_per_million: f64,
    /// The price of one million output tokens, in US dollars.
    pub output_usd_per_million: f64,
    /// The region in which the model runs, or an empty string for the gateway's region.
    pub region: String,
    /// The percentage of the model's limits that all buyers combined can use.
    pub share_percent: u8,
    /// The throughput that buyers can expect, in tokens per second, or 0 if it is unknown.
    pub tokens_per_sec: u64,
    /// The URL of another supplier of the same model, if you set one. The marketplace uses that supplier's responses as
    /// a reference to compare with your responses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
}

/// One of this gateway's offers, as it is currently listed on the marketplace.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MarketplaceListing {
    /// The offer's ID on the marketplace.
    pub id: String,
    /// The settings with which the offer was published.
    pub publication: MarketplaceOffer,
    /// The URL at which buyers reach this gateway.
    pub endpoint: String,
}
