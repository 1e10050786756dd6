//! The endpoints with which users list their MCP servers and store personal tokens.

use super::TAG;
use crate::{Access, Endpoint, NoBody, NoQuery};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// `GET /api/v1/me/mcp-servers`
pub const LIST: Endpoint<NoQuery, NoBody, OwnMcpServerList> =
    Endpoint::new("get", "/api/v1/me/mcp-servers", TAG, "list_own_mcp_servers", "List the caller's MCP servers")
        .access(Access::AnyKey)
        .description("The list contains the servers that the caller can use or has stored a personal token for.");

/// `PUT /api/v1/me/mcp-servers/{server}/token`
pub const SET: Endpoint<NoQuery, SetMcpTokenRequest, OwnMcpServer> = Endpoint::new(
    "put",
    "/api/v1/me/mcp-servers/{server}/token",
    TAG,
    "set_mcp_token",
    "Store the user's personal token for an MCP server",
)
.access(Access::SignIn)
.description("The token is stored encrypted, and no endpoint returns it.");

/// `DELETE /api/v1/me/mcp-servers/{server}/token`
pub const DELETE: Endpoint<NoQuery, NoBody, OwnMcpServer> = Endpoint::new(
    "delete",
    "/api/v1/me/mcp-servers/{server}/token",
    TAG,
    "delete_mcp_token",
    "Delete the user's personal token for an MCP server",
)
.access(Access::SignIn);

/// A personal token.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SetMcpTokenRequest {
    /// The token, without a scheme such as `Bearer`.
    pub token: String,
}

impl fmt::Debug for SetMcpTokenRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SetMcpTokenRequest").finish_non_exhaustive()
    }
}

/// An MCP server, as one caller sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OwnMcpServer {
    /// The server's name.
    pub name: String,
    /// The server's description.
    pub description: Option<String>,
    /// The names of the tools that the caller can use.
    pub tools: Vec<String>,
    /// The state of the personal token: `not_needed`, `missing`, `stored`, or `unavailable` if this API key cannot use
    /// personal tokens.
    pub token_status: String,
    /// Whether the user gets the token by connecting with OAuth in the console.
    pub uses_oauth: bool,
    /// The time at which the personal token was stored, in RFC 3339 format.
    pub token_stored_at: Option<String>,
    /// The URL of the page where users create a token.
    pub token_help_url: Option<String>,
    /// Warnings and next steps.
    pub notes: Vec<String>,
}

/// The caller's MCP servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OwnMcpServerList {
    /// The servers, sorted by name.
    pub servers: Vec<OwnMcpServer>,
}
