//! The MCP gateway: serves `/mcp` and `/mcp/NAME`.
//!
//! `client_request` authenticates a request and reads its message. `dispatch` responds to the handshake and to
//! `tools/list` from the `catalog`, and passes the other requests to `call`, which lists the steps of a forwarded
//! request. What a client needs from one request to the next is encrypted in `client_state`, so any node can serve any
//! request.

mod call;
mod catalog;
mod client_request;
mod client_state;
mod delivery;
mod dispatch;
mod elicitation;
mod failure;
mod guardrails;
mod origin;
mod relay;
mod reply;
mod resource_links;
mod resource_metadata;
mod routes;
mod search;
mod search_results;
mod session_store;
mod state;
mod target;

use axum::Router;
use client_state::StateCipher;
use engine::App;
use gateway_config::Config;
use origin::AllowedOrigins;
use raft::group::Participant;
use resource_metadata::ResourceMetadata;
use session_store::SharedSessions;
use state::NodeState;
use std::sync::Arc;

/// The MCP gateway of a node.
pub struct Mcp(Arc<NodeState>);

impl Mcp {
    /// Creates the MCP gateway. The key for the state that clients hold is derived from `admin_key`, which must be the
    /// same on all nodes.
    pub fn new(config: &Config, app: Arc<App>, group: Participant, admin_key: &str) -> Self {
        let node = Arc::new(NodeState {
            origins: AllowedOrigins::new(&config.http.allowed_origins),
            metadata: ResourceMetadata::new(config),
            cipher: StateCipher::new(admin_key),
            sessions: Arc::new(SharedSessions(app.identity.clone())),
            group,
            app,
        });
        search::register(&node);
        Self(node)
    }

    /// Returns the routes of the MCP endpoints and of their protected resource metadata.
    pub fn router(&self) -> Router {
        routes::router(self.0.clone())
    }
}
