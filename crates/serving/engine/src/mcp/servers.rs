//! This node's view of the MCP servers: their accepted tools, grants and credentials.
//!
//! The admin crate loads the view and replaces it after every change. Requests read it only from memory, so they do
//! not depend on the database.

mod access;

pub use access::{CredentialError, Grants, McpAccess, PersonalTokens};

use crate::routing::destinations::{AllowedDestination, Denial, allow_server};
use gateway_config::Location;
use mcp_protocol::{ServerDescription, Tool};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use store::identity::Caller;
use store::tool_limits::ToolLimits;
use tokio::sync::watch;

/// The source of the latest [`McpSnapshot`].
#[derive(Default)]
pub struct McpServers(watch::Sender<Arc<McpSnapshot>>);

impl McpServers {
    /// Returns the servers that are in effect.
    pub fn snapshot(&self) -> Arc<McpSnapshot> {
        self.0.borrow().clone()
    }

    /// Returns whether the cluster has an enabled MCP server.
    pub fn has_servers(&self) -> bool {
        !self.0.borrow().servers.is_empty()
    }

    /// Returns a receiver that is notified after every change.
    pub fn subscribe(&self) -> watch::Receiver<Arc<McpSnapshot>> {
        self.0.subscribe()
    }

    /// Replaces the servers that are in effect.
    pub fn publish(&self, snapshot: McpSnapshot) {
        self.0.send_replace(Arc::new(snapshot));
    }
}

/// The enabled MCP servers at one point in time.
#[derive(Default)]
pub struct McpSnapshot {
    servers: BTreeMap<Arc<str>, Arc<McpServer>>,
    /// The server and the position of each tool, by qualified name.
    tools: HashMap<String, (Arc<McpServer>, usize)>,
}

impl McpSnapshot {
    /// Creates a snapshot, and indexes the tools of `servers`.
    pub fn new(servers: impl IntoIterator<Item = Arc<McpServer>>) -> Self {
        let mut snapshot = Self::default();
        for server in servers {
            for (index, tool) in server.tools.iter().enumerate() {
                snapshot.tools.insert(tool.qualified_name.clone(), (server.clone(), index));
            }
            snapshot.servers.insert(server.name.clone(), server);
        }
        snapshot
    }

    pub fn server(&self, name: &str) -> Option<&Arc<McpServer>> {
        self.servers.get(name)
    }

    /// Returns all servers, sorted by name.
    pub fn servers(&self) -> impl Iterator<Item = &Arc<McpServer>> {
        self.servers.values()
    }

    /// Returns the accepted tool that has the name `qualified_name` at `/mcp`.
    pub fn resolve(&self, qualified_name: &str) -> Option<(&Arc<McpServer>, &McpTool)> {
        let (server, index) = self.tools.get(qualified_name)?;
        Some((server, &server.tools[*index]))
    }
}

/// An MCP server, as requests see it.
pub struct McpServer {
    /// A random ID. A new server with the name of a deleted server has a new ID.
    pub id: [u8; 16],
    pub name: Arc<str>,
    /// A number that increases with every change, including changes to tools, grants and tokens.
    pub version: u64,
    /// A number below 2^40 that increases when the settings change.
    pub settings_version: u64,
    /// The timeout of one request to the server.
    pub timeout: Duration,
    /// Whether a caller must use the same upstream session through all nodes.
    pub is_stateful: bool,
    pub limits: ToolLimits,
    /// The limits of individual tools, by their name at the server.
    pub tool_limits: BTreeMap<String, ToolLimits>,
    /// The result of the server's handshake, without instructions that have not been accepted. It is `None` until the
    /// first successful check.
    pub description: Option<ServerDescription>,
    /// The tools whose latest definition has been accepted, sorted by name.
    pub tools: Vec<McpTool>,
    /// The names of the new and changed tools.
    pub pending: BTreeSet<String>,
    pub grants: Grants,
    /// The users' tokens, if the server requires personal tokens.
    pub personal_tokens: Option<PersonalTokens>,
    pub location: Location,
    /// The connection, or `None` if a secret is missing or cannot be decrypted.
    pub connection: Option<McpConnection>,
    /// The failures that have not been confirmed yet.
    pub confirmation: crate::routing::confirmation::Confirmation,
}

/// The connection to an MCP server, which requests can reach only through [`McpServer::allow`].
pub struct McpConnection(pub(crate) Arc<mcp_client::Server>);

impl From<Arc<mcp_client::Server>> for McpConnection {
    fn from(server: Arc<mcp_client::Server>) -> Self {
        Self(server)
    }
}

impl<'a> AllowedDestination<&'a McpServer> {
    /// Returns the connection to the server.
    ///
    /// # Errors
    /// Returns [`CredentialError::MissingSecret`] if this node lacks one of the server's secrets.
    pub fn upstream(self) -> Result<&'a Arc<mcp_client::Server>, CredentialError> {
        self.get().connection.as_ref().map(|connection| &connection.0).ok_or(CredentialError::MissingSecret)
    }
}

/// An accepted tool.
pub struct McpTool {
    /// The tool's name at `/mcp`.
    pub qualified_name: String,
    /// The definition, with the tool's name at its server.
    pub definition: Tool,
}

impl McpTool {
    /// Returns the tool's name at its server.
    pub fn name(&self) -> &str {
        self.definition.name()
    }
}

impl McpServer {
    /// Returns the accepted tool `name`.
    pub fn tool(&self, name: &str) -> Option<&McpTool> {
        self.tools.binary_search_by(|tool| tool.name().cmp(name)).ok().map(|index| &self.tools[index])
    }

    /// Returns whether the tool `name` is hidden until an admin accepts its definition.
    pub fn is_pending(&self, name: &str) -> bool {
        self.pending.contains(name)
    }

    /// Returns the price of one call of the tool `name`, in nano-USD.
    pub fn price_nano_usd(&self, name: &str) -> u64 {
        let own = self.tool_limits.get(name).and_then(|limits| limits.price_nano_usd);
        own.or(self.limits.price_nano_usd).unwrap_or(0)
    }

    /// Checks that the server is in the regions of `caller`.
    pub fn allow(&self, caller: &Caller) -> Result<AllowedDestination<&Self>, Denial> {
        allow_server(caller, &self.location, self)
    }

    /// Returns the part of the server that `caller` can use, which is empty outside the caller's regions.
    pub fn access(&self, caller: &Caller) -> McpAccess<'_> {
        if self.allow(caller).is_ok() { self.grants.access(caller) } else { McpAccess::default() }
    }

    /// Closes the upstream sessions of `caller`. This sends none of the caller's data.
    pub async fn close_sessions(&self, client: &mcp_client::Client, caller: &str) {
        if let Some(connection) = &self.connection {
            client.close_sessions(&connection.0, caller).await;
        }
    }

    /// Returns the caller's personal token, or `None` if the server does not use personal tokens.
    ///
    /// # Errors
    /// Returns an error if the caller has no token. The server must then not be called with its shared credentials.
    pub fn personal_token(&self, caller: &Caller) -> Result<Option<mcp_client::PersonalToken>, CredentialError> {
        self.personal_tokens.as_ref().map(|tokens| tokens.token_for(caller)).transpose()
    }

    /// Returns whether users get their personal tokens by connecting with OAuth.
    pub fn uses_oauth(&self) -> bool {
        self.personal_tokens.as_ref().is_some_and(|tokens| tokens.uses_oauth)
    }

    /// Returns the path of the console page where users store their personal token.
    pub fn token_page(&self) -> String {
        format!("/console/mcp/{}?tab=token", self.name)
    }
}
