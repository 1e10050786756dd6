//! The endpoints with which users connect MCP clients to the gateway, and the gateway to their accounts at MCP servers.

use super::TAG;
use super::tokens::OwnMcpServer;
use crate::{Access, Endpoint, NoBody, NoQuery};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const CLIENTS: &str = "/api/v1/me/mcp-clients";
const CONNECTION: &str = "/api/v1/me/mcp-servers/{server}/connection";

/// The permissions that a user grants by confirming a device login.
pub const DEVICE_LOGIN_PERMISSIONS: &[&str] = &["models"];
/// The permissions that a user grants by allowing an MCP client.
pub const MCP_CLIENT_PERMISSIONS: &[&str] = &["tools", "accounts"];

/// `GET /mcp-connections`
pub const LIST: Endpoint<NoQuery, NoBody, McpConnectionList> =
    Endpoint::new("get", "/mcp-connections", TAG, "list_mcp_connections", "List all users' MCP clients and servers");

/// `GET /api/v1/me/mcp-clients`
pub const LIST_CLIENTS: Endpoint<NoQuery, NoBody, McpConnectionList> =
    Endpoint::new("get", CLIENTS, TAG, "list_own_mcp_clients", "List the user's MCP clients").access(Access::OwnScope);

/// `POST /api/v1/me/mcp-clients`
pub const AUTHORIZE_CLIENT: Endpoint<NoQuery, AuthorizeMcpClientRequest, McpAuthorization> =
    Endpoint::new("post", CLIENTS, TAG, "authorize_mcp_client", "Review, allow or deny an MCP client's sign-in")
        .access(Access::SignIn);

/// `DELETE /api/v1/me/mcp-clients/{id}`
pub const DISCONNECT_CLIENT: Endpoint<NoQuery, NoBody, McpConnection> =
    Endpoint::new("delete", "/api/v1/me/mcp-clients/{id}", TAG, "disconnect_mcp_client", "Disconnect an MCP client")
        .access(Access::SignIn);

/// `POST /api/v1/me/mcp-servers/{server}/connection`
pub const START: Endpoint<NoQuery, NoBody, McpConnectionStart> =
    Endpoint::new("post", CONNECTION, TAG, "start_mcp_connection", "Start connecting the user to an MCP server")
        .access(Access::SignIn);

/// `PUT /api/v1/me/mcp-servers/{server}/connection`
pub const FINISH: Endpoint<NoQuery, FinishMcpConnectionRequest, OwnMcpServer> =
    Endpoint::new("put", CONNECTION, TAG, "finish_mcp_connection", "Finish connecting the user to an MCP server")
        .access(Access::SignIn)
        .description("Only the user who started the connection can finish it, within 10 minutes.");

/// A list of connections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct McpConnectionList {
    /// The connections, sorted by user.
    pub connections: Vec<McpConnection>,
}

/// An MCP client or device login that a user has authorized, or an MCP server for which a user has a personal token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct McpConnection {
    /// The ID with which the user disconnects the client. It is `null` for a server.
    pub id: Option<String>,
    /// The user's name.
    pub user: String,
    /// The name that the client gave itself. It is `null` for a server.
    pub client: Option<String>,
    /// The server's name. It is `null` for a client that is not restricted to one server.
    pub server: Option<String>,
    /// The client's permissions: `models` to call models, `tools` to use MCP servers, and `accounts` to use them with the
    /// user's connected accounts and personal tokens. The list is empty for a server.
    pub permissions: Vec<String>,
    /// The time at which the user connected, in RFC 3339 format.
    pub connected_at: String,
}

/// An MCP client's authorization request, with the user's decision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuthorizeMcpClientRequest {
    /// The query of the client's request to `/oauth/authorize`.
    pub query: String,
    /// Whether the user consents. If it is omitted, the request is only validated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allow: Option<bool>,
}

/// A valid authorization request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct McpAuthorization {
    /// The name that the client gave itself.
    pub client: String,
    /// The host that publishes the client's metadata document, if the client has one.
    pub publisher: Option<String>,
    /// The scheme and host that receive the authorization code.
    pub destination: String,
    /// Whether that destination is a program on the user's computer.
    pub is_local: bool,
    /// The only server that the client requests, or `null` for all of the user's servers.
    pub server: Option<String>,
    /// The permissions that the client would get, as in the list of connections.
    pub permissions: Vec<String>,
    /// The URL that returns the decision to the client. It is `null` without a decision.
    pub redirect_url: Option<String>,
}

/// A connection that is waiting for its user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct McpConnectionStart {
    /// The URL at which the user signs in to the server.
    pub authorization_url: String,
}

/// The response of a server's authorization server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FinishMcpConnectionRequest {
    /// The query with which the user's browser returned.
    pub query: String,
}
