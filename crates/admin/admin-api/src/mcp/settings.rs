//! The settings of an MCP server, without its secrets.

use crate::{Dollars, Patch};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The settings of an MCP server that are not secret. In an update, an omitted setting keeps its value. A response
/// omits the settings that have their default value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct McpServerSettings {
    /// The URL of the server's Streamable HTTP endpoint. Changing its scheme, host or port deletes the stored header
    /// values, client secret and personal tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// A description for users and admins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// The region in which the server processes data: a cloud region or any label, e.g. `eu`. A team that is restricted
    /// to regions can use only the servers in those regions. An empty string removes the region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// Whether the server is hidden from all callers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disabled: Option<bool>,
    /// Whether the server keeps state in its MCP sessions. If true, a caller uses one session through all nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stateful: Option<bool>,
    /// The timeout of a request to the server, in seconds. The default is 300.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3600))]
    pub timeout_s: Option<u64>,
    /// The interval at which the gateway checks the server and its tool definitions, in seconds. The default is 60.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 86400))]
    pub check_interval_s: Option<u64>,
    /// The internal networks that the server's redirects and OAuth metadata can point to, e.g. `10.0.0.0/8`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allowed_networks: Option<Vec<String>>,
    /// The names of the static headers that the gateway sends to the server. Their values are secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub header_names: Option<Vec<String>>,
    /// The OAuth client with which the gateway gets access tokens for the server. `null` removes the client.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub oauth: Patch<McpOAuthClient>,
    /// If set, each user calls the server with a personal token. `null` turns this off and deletes all tokens.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub personal_token: Patch<McpPersonalTokenSettings>,
    /// The limits for all of the server's tools combined, and the default price of a call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limits: Option<McpLimits>,
    /// The additional limits and the price of individual tools, by tool name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tool_limits: BTreeMap<String, McpLimits>,
}

impl McpServerSettings {
    /// Returns the settings with which users connect with OAuth, if they do.
    pub fn user_oauth(&self) -> Option<&McpUserOAuth> {
        self.personal_token.value()?.oauth.as_ref()
    }
}

/// An OAuth client that uses the client credentials grant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct McpOAuthClient {
    /// The client ID.
    pub client_id: String,
    /// The URL of the token endpoint. By default, it is read from the server's OAuth metadata. Changing it deletes the
    /// stored client secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_url: Option<String>,
    /// The scopes to request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scopes: Vec<String>,
}

/// The settings for sending a user's personal token to the server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct McpPersonalTokenSettings {
    /// The header that contains the token. The default is `Authorization`. A static header with the same name is used
    /// only to check the server's tool definitions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub header: Option<String>,
    /// The word before the token. The default is `Bearer` for the `Authorization` header, and otherwise none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scheme: Option<String>,
    /// The URL of the page where users create a token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub help_url: Option<String>,
    /// If set, users connect with OAuth instead of pasting a token. Setting or removing it deletes all tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oauth: Option<McpUserOAuth>,
}

/// The settings with which users connect to the server with OAuth.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct McpUserOAuth {
    /// The ID of a preregistered client. By default, the gateway registers itself. Changing it deletes all tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// The authorization server at which the client is registered. By default, it is read from the server's metadata.
    /// Changing it deletes the stored client secret and all tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// The only scopes to request. By default, the gateway requests the scopes that the server specifies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scopes: Vec<String>,
}

/// The price and the cluster-wide limits of tool calls. In an update, 0 removes a limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct McpLimits {
    /// The price of one call, in US dollars. A tool's price replaces the server's price. `null` removes the price.
    #[serde(default, skip_serializing_if = "Patch::is_keep")]
    pub price_usd: Patch<Dollars>,
    /// The maximum calls per second. It replaces `rpm`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rps: Option<u64>,
    /// The maximum calls per minute. It replaces `rps`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rpm: Option<u64>,
    /// The burst size of the rate limit, which is the number of calls that can be sent without waiting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub burst_requests: Option<u64>,
    /// The maximum number of concurrent calls.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub concurrency: Option<u64>,
    /// The hourly call quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests_per_hour: Option<u64>,
    /// The daily call quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests_per_day: Option<u64>,
    /// The monthly call quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests_per_month: Option<u64>,
    /// The daily budget, in US dollars.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub budget_day_usd: Option<Dollars>,
    /// The monthly budget, in US dollars.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub budget_usd: Option<Dollars>,
}
