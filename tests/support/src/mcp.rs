//! A scripted MCP server that supports both generations of the protocol and records the requests that it receives.
//!
//! The server is strict: it rejects a request that lacks a header, session or metadata that its generation requires.
//! [`McpScript`] selects faults, and the `tools` module lists the tools with special behavior.

mod authorization;
mod definitions;
mod protocol;
mod reply;
mod state;
mod tools;

pub use definitions::tool;
pub use state::{Generation, McpRequest, McpScript};

use axum::body::{Body, to_bytes};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use reply::HttpReply;
use serde_json::{Value, json};
use state::SharedState;
use std::net::SocketAddr;
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};

/// A running MCP server, which stops when it is dropped.
#[derive(Debug)]
pub struct McpServer {
    address: SocketAddr,
    state: SharedState,
    task: JoinHandle<()>,
}

impl McpServer {
    /// Starts a server on a free loopback port.
    ///
    /// # Panics
    /// Panics if no port is free.
    pub async fn start(generation: Generation) -> Self {
        let address = crate::free_addresses(1).expect("a port is free")[0];
        Self::listen(address, generation, true).await.expect("the port is still free")
    }

    /// Starts a server on `address`. Unless `is_recording` is set, it keeps no requests.
    ///
    /// # Errors
    /// Returns an error if the address is in use.
    pub async fn listen(address: SocketAddr, generation: Generation, is_recording: bool) -> std::io::Result<Self> {
        let listener = TcpListener::bind(address).await?;
        let address = listener.local_addr()?;
        let state = SharedState::new(generation, format!("http://{address}"), is_recording);
        Ok(Self { address, state: state.clone(), task: tokio::spawn(accept(listener, state)) })
    }

    /// Returns the address that the server listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the URL of the MCP endpoint.
    pub fn url(&self) -> String {
        format!("http://{}/mcp", self.address)
    }

    /// Returns the URL of the OAuth token endpoint.
    pub fn token_url(&self) -> String {
        format!("http://{}/token", self.address)
    }

    /// Changes the server's behavior for the following requests.
    pub fn script(&self, change: impl FnOnce(&mut McpScript)) {
        change(&mut self.state.lock().script);
    }

    /// Returns all requests received so far, including rejected ones.
    pub fn requests(&self) -> Vec<McpRequest> {
        self.state.lock().requests.clone()
    }

    /// Returns the tool calls that ran.
    pub fn calls(&self) -> Vec<McpRequest> {
        self.state.lock().calls.clone()
    }

    /// Forgets all legacy sessions, as a restart does.
    pub fn forget_sessions(&self) {
        self.state.lock().sessions.clear();
    }

    /// Rejects all access tokens that were issued so far.
    pub fn revoke_tokens(&self) {
        self.state.lock().tokens.clear();
    }

    /// Accepts an access token that another authorization server issued.
    pub fn accept_token(&self, token: &str) {
        self.state.lock().tokens.insert(format!("Bearer {token}"));
    }

    /// Completes the calls of the tool `wait` that are in progress.
    pub fn release(&self) {
        self.state.lock().release();
    }

    /// Returns the number of calls of the tool `wait` that are in progress.
    pub fn waiting(&self) -> usize {
        self.state.lock().waiters.len()
    }

    /// Returns the number of calls of the tool `wait` that were canceled in the way that their generation requires.
    pub fn cancellations(&self) -> usize {
        self.state.lock().cancellations
    }

    /// Closes the listener and all connections.
    pub async fn stop(&self) {
        self.task.abort();
        while !self.task.is_finished() {
            tokio::task::yield_now().await;
        }
    }
}

impl Drop for McpServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn accept(listener: TcpListener, state: SharedState) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        let _ = stream.set_nodelay(true);
        let state = state.clone();
        let service = service_fn(move |request| serve(state.clone(), request));
        connections.spawn(hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

/// Handles one request. An error closes the connection without a response.
async fn serve(state: SharedState, request: hyper::Request<Incoming>) -> anyhow::Result<HttpReply> {
    let (head, body) = request.into_parts();
    let text = String::from_utf8(to_bytes(Body::new(body), usize::MAX).await?.into())?;
    let headers = head
        .headers
        .iter()
        .map(|(name, value)| (name.to_string(), String::from_utf8_lossy(value.as_bytes()).into_owned()));
    let request = McpRequest {
        http_method: head.method.to_string(),
        path: head.uri.path().to_owned(),
        headers: headers.collect(),
        body: serde_json::from_str(&text).unwrap_or(Value::Null),
        text,
    };
    match request.path.strip_prefix("/_mcp/") {
        Some(action) => Ok(control(&state, action, request.body)),
        None => protocol::respond(&state, &request).ok_or_else(|| anyhow::anyhow!("scripted disconnect")),
    }
}

/// Handles the routes through which scripts control the standalone program.
fn control(state: &SharedState, action: &str, body: Value) -> HttpReply {
    let mut state = state.lock();
    match action {
        "requests" => return reply::json(200, &json!(state.requests)),
        "calls" => return reply::json(200, &json!(state.calls)),
        "release" => state.release(),
        "script" => match serde_json::from_value(body) {
            Ok(script) => state.script = script,
            Err(error) => return reply::json(400, &json!({"error": error.to_string()})),
        },
        _ => return reply::empty(404),
    }
    reply::empty(204)
}
