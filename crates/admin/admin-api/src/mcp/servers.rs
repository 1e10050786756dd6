//! The endpoints that create, update, test and delete MCP servers, and accept their tool definitions.

use super::TAG;
use super::settings::McpServerSettings;
use crate::{Access, Endpoint, NoBody, NoQuery, is_false};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;

/// `GET /mcp-servers`
pub const LIST: Endpoint<NoQuery, NoBody, McpServerList> =
    Endpoint::new("get", "/mcp-servers", TAG, "list_mcp_servers", "List MCP servers and their status");

/// `POST /mcp-servers`
pub const CREATE: Endpoint<NoQuery, CreateMcpServerRequest, McpServerDetails> = Endpoint::new(
    "post",
    "/mcp-servers",
    TAG,
    "create_mcp_server",
    "Test and add an MCP server",
)
.access(Access::RootAdmin)
.description(
    "The first tool list that the server returns is accepted automatically. No caller has access until you grant \
         it. Secrets are stored encrypted, and no endpoint returns them.",
);

/// `GET /mcp-servers/{server}`
pub const GET: Endpoint<NoQuery, NoBody, McpServerDetails> =
    Endpoint::new("get", "/mcp-servers/{server}", TAG, "get_mcp_server", "Show an MCP server's tools and grants");

/// `PATCH /mcp-servers/{server}`
pub const UPDATE: Endpoint<NoQuery, UpdateMcpServerRequest, McpServerDetails> =
    Endpoint::new("patch", "/mcp-servers/{server}", TAG, "update_mcp_server", "Update an MCP server").description(
        "Only a root_admin can change the URL, the allowed networks or the credentials. Such a change is tested first.",
    );

/// `DELETE /mcp-servers/{server}`
pub const DELETE: Endpoint<NoQuery, NoBody, McpServerDeletion> = Endpoint::new(
    "delete",
    "/mcp-servers/{server}",
    TAG,
    "delete_mcp_server",
    "Delete an MCP server with its grants and personal tokens",
)
.access(Access::RootAdmin);

/// `POST /mcp-servers/{server}/test`
pub const TEST: Endpoint<NoQuery, NoBody, McpServerDetails> = Endpoint::new(
    "post",
    "/mcp-servers/{server}/test",
    TAG,
    "test_mcp_server",
    "Check an MCP server and its tool definitions now",
)
.description("The test calls no tool. If it fails, the response has the status `failing` or `needs_secret`.");

/// `POST /mcp-servers/{server}/accept`
pub const ACCEPT: Endpoint<NoQuery, AcceptMcpChangesRequest, McpServerDetails> = Endpoint::new(
    "post",
    "/mcp-servers/{server}/accept",
    TAG,
    "accept_mcp_changes",
    "Accept an MCP server's new and changed tool definitions",
);

/// The secrets of an MCP server. An omitted secret keeps its value. A secret, or the server's `url`, can be a
/// `secret:NAME` reference to `[secrets]`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct McpSecrets {
    /// The values of static headers, by name. `null` removes a header.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, Option<String>>,
    /// The secret of the OAuth client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_secret: Option<String>,
}

impl fmt::Debug for McpSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("McpSecrets").finish_non_exhaustive()
    }
}

/// A new MCP server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CreateMcpServerRequest {
    /// The server's name: 1 to 24 lowercase letters, digits and hyphens. It is part of the path `/mcp/NAME` and of the
    /// tool names at `/mcp`, and cannot be changed.
    pub name: String,
    /// The settings. `url` is required.
    #[serde(flatten)]
    pub settings: McpServerSettings,
    /// The secrets.
    #[serde(flatten)]
    pub secrets: McpSecrets,
    /// Whether to add the server without testing it first.
    #[serde(default, skip_serializing_if = "is_false")]
    pub skip_test: bool,
}

/// Changes to an MCP server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpdateMcpServerRequest {
    /// The settings to change.
    #[serde(flatten)]
    pub settings: McpServerSettings,
    /// The secrets to change.
    #[serde(flatten)]
    pub secrets: McpSecrets,
    /// Whether to reset the omitted settings to their defaults.
    #[serde(default, skip_serializing_if = "is_false")]
    pub replace: bool,
    /// Whether to save a new URL or credential without testing it first.
    #[serde(default, skip_serializing_if = "is_false")]
    pub skip_test: bool,
}

/// The changes to accept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AcceptMcpChangesRequest {
    /// The `digest` of the definitions that you reviewed. The request fails if they have changed again.
    pub digest: String,
    /// The tools to accept. By default, all changes are accepted, including a change to the server's instructions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tools: Vec<String>,
}

/// An MCP server and its status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct McpServer {
    /// The server's name.
    pub name: String,
    /// The settings that differ from their defaults.
    pub settings: McpServerSettings,
    /// `ok`, `failing`, `needs_secret`, `disabled`, or `unchecked` before the first check.
    pub status: String,
    /// The reason for the status `failing` or `needs_secret`.
    pub error: Option<String>,
    /// The time of the last check, in RFC 3339 format.
    pub checked_at: Option<String>,
    /// The MCP revision that the server uses, e.g. `2025-11-25`.
    pub protocol_version: Option<String>,
    /// The number of tools that callers can use.
    pub tool_count: u64,
    /// The number of new and changed definitions that are hidden until an admin accepts them.
    pub pending_count: u64,
    /// The number of keys, users, teams and profiles that have access.
    pub grant_count: u64,
    /// The number of users who have stored a personal token.
    pub token_count: u64,
}

/// An MCP server with its tools and grants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct McpServerDetails {
    /// The server and its status.
    #[serde(flatten)]
    pub server: McpServer,
    /// The tools, sorted by name.
    pub tools: Vec<McpTool>,
    /// The change to the server's instructions for models, if there is one. They are hidden until it is accepted.
    pub instruction_changes: Vec<McpDefinitionChange>,
    /// A hash of the server's current definitions, for the request that accepts them.
    pub digest: String,
    /// The keys, users, teams and profiles that have access.
    pub grants: Vec<McpGrant>,
    /// Warnings and next steps.
    pub notes: Vec<String>,
}

/// The access of one key, user, team or profile to an MCP server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct McpGrant {
    /// `key:NAME`, `user:NAME`, `team:NAME` or `profile:NAME`.
    pub subject: String,
    /// The names of the tools, or only `*` for the whole server.
    pub tools: Vec<String>,
}

/// A tool of an MCP server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct McpTool {
    /// The tool's name at the server and at `/mcp/NAME`.
    pub name: String,
    /// The tool's name at `/mcp`.
    pub qualified_name: String,
    /// `accepted`, `new`, `changed` or `removed`. Callers can use only accepted tools.
    pub status: String,
    /// The tool's latest definition.
    pub definition: Value,
    /// The fields to review in a new or changed tool. Invisible characters are escaped.
    pub changes: Vec<McpDefinitionChange>,
}

/// One difference between an accepted definition and the latest definition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct McpDefinitionChange {
    /// The path of the field, e.g. `inputSchema.properties.query.description`.
    pub path: String,
    /// The accepted value as JSON text, or `null` if the field was added.
    pub before: Option<String>,
    /// The latest value as JSON text, or `null` if the field was removed.
    pub after: Option<String>,
}

/// All MCP servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct McpServerList {
    /// The servers, sorted by name.
    pub servers: Vec<McpServer>,
}

/// The result of deleting an MCP server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct McpServerDeletion {
    /// The server's name.
    pub name: String,
    /// Whether the server was deleted, which is always true.
    pub removed: bool,
    /// Warnings about nodes that have not applied the change yet.
    pub notes: Vec<String>,
}
