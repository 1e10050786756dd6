//! Adds scripted MCP servers to a gateway, and calls them as a client of either protocol generation.

use reqwest::header::HeaderMap;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use support::GatewayClient;
use support::mcp::{Generation, McpServer};
use support::sse::SseParser;

pub(crate) const MODERN: &str = "2026-07-28";
/// The revision that Codex uses.
pub(crate) const LEGACY: &str = "2025-06-18";

/// Sends an admin request that must succeed, and returns the response.
pub(crate) async fn admin_ok(admin: &GatewayClient, method: Method, path: &str, body: Value) -> Value {
    let (status, reply) = admin.admin(method, path, Some(&body).filter(|body| !body.is_null())).await.unwrap();
    assert!((200..300).contains(&status), "{path}: {status} {reply}");
    reply
}

/// Starts a scripted server and adds it to the gateway. `settings` contains further fields of the request.
pub(crate) async fn add_server(
    admin: &GatewayClient,
    name: &str,
    generation: Generation,
    settings: Value,
) -> McpServer {
    let server = McpServer::start(generation).await;
    register(admin, name, &server, settings).await;
    server
}

/// Adds a server that is already running to the gateway.
pub(crate) async fn register(admin: &GatewayClient, name: &str, server: &McpServer, mut settings: Value) {
    settings["name"] = name.into();
    settings["url"] = server.url().into();
    admin_ok(admin, Method::POST, "/mcp-servers", settings).await;
}

/// Grants `tools` to a subject such as `key:test`. An empty list grants the whole server.
pub(crate) async fn grant(admin: &GatewayClient, server: &str, subject: &str, tools: &[&str]) {
    let body = json!({ "subject": subject, "tools": tools });
    admin_ok(admin, Method::POST, &format!("/mcp-servers/{server}/grant"), body).await;
}

/// Signs an existing user in with a link from an admin. Only such a session can store a personal token.
pub(crate) async fn session(admin: &GatewayClient, user: &str) -> GatewayClient {
    crate::access::company::Caller(admin.with_key(admin.admin_key())).onboard(user, json!({})).await.0
}

/// A client of one MCP endpoint. It declares that it supports elicitation.
#[derive(Clone)]
pub(crate) struct McpClient {
    gateway: GatewayClient,
    path: String,
    revision: &'static str,
    headers: Vec<(String, String)>,
    last_id: Arc<AtomicU64>,
}

impl McpClient {
    /// Creates a client that has not sent a handshake.
    pub(crate) fn new(gateway: &GatewayClient, path: &str, revision: &'static str) -> Self {
        let headers = vec![
            ("accept".to_owned(), "application/json, text/event-stream".to_owned()),
            ("mcp-protocol-version".to_owned(), revision.to_owned()),
        ];
        Self { gateway: gateway.clone(), path: path.to_owned(), revision, headers, last_id: Arc::default() }
    }

    pub(crate) fn modern(gateway: &GatewayClient, path: &str) -> Self {
        Self::new(gateway, path, MODERN)
    }

    /// Creates a client with an MCP session.
    pub(crate) async fn legacy(gateway: &GatewayClient, path: &str) -> Self {
        let client = Self::new(gateway, path, LEGACY);
        let reply = client.initialize().await;
        assert_eq!(reply.result()["protocolVersion"], LEGACY);
        let client = client.with_header("mcp-session-id", reply.header("mcp-session-id"));
        assert_eq!(client.send(&json!({ "jsonrpc": "2.0", "method": "notifications/initialized" })).await.status, 202);
        client
    }

    pub(crate) async fn initialize(&self) -> McpReply {
        let info = json!({ "name": "test", "version": "1" });
        let params =
            json!({ "protocolVersion": self.revision, "capabilities": { "elicitation": {} }, "clientInfo": info });
        self.request("initialize", params).await
    }

    /// Returns the same client, with the same session, for the node and the key of `gateway`.
    pub(crate) fn via(&self, gateway: &GatewayClient) -> Self {
        Self { gateway: gateway.clone(), ..self.clone() }
    }

    /// Returns a client that sends the header instead of any earlier header with that name.
    pub(crate) fn with_header(&self, name: &str, value: &str) -> Self {
        let mut client = self.clone();
        client.headers.retain(|(known, _)| known != name);
        client.headers.push((name.to_owned(), value.to_owned()));
        client
    }

    /// Returns the names of the listed tools.
    pub(crate) async fn tools(&self) -> Vec<String> {
        let reply = self.request("tools/list", json!({})).await;
        reply.result()["tools"]
            .as_array()
            .unwrap()
            .iter()
            .map(|tool| tool["name"].as_str().unwrap().to_owned())
            .collect()
    }

    pub(crate) async fn call(&self, tool: &str, arguments: Value) -> McpReply {
        self.call_with_meta(tool, arguments, json!({})).await
    }

    pub(crate) async fn call_with_meta(&self, tool: &str, arguments: Value, meta: Value) -> McpReply {
        self.request("tools/call", json!({ "name": tool, "arguments": arguments, "_meta": meta })).await
    }

    pub(crate) async fn request(&self, method: &str, params: Value) -> McpReply {
        self.open(method, params).await.finish().await
    }

    /// Sends a request, and returns when the response's headers arrive.
    pub(crate) async fn open(&self, method: &str, mut params: Value) -> McpStream {
        let mut request = self.http(Method::POST);
        if self.revision == MODERN {
            params["_meta"]["io.modelcontextprotocol/protocolVersion"] = MODERN.into();
            params["_meta"]["io.modelcontextprotocol/clientCapabilities"] = json!({ "elicitation": {} });
            request = request.header("mcp-method", method);
            if let Some(name) = params["name"].as_str().or(params["uri"].as_str()) {
                request = request.header("mcp-name", name);
            }
        }
        let id = self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        McpStream::open(request.json(&json!({ "jsonrpc": "2.0", "id": id, "method": method, "params": params }))).await
    }

    /// Returns the ID of the latest request.
    pub(crate) fn last_id(&self) -> u64 {
        self.last_id.load(Ordering::Relaxed)
    }

    /// Sends any JSON as it is.
    pub(crate) async fn send(&self, message: &Value) -> McpReply {
        McpStream::open(self.http(Method::POST).json(message)).await.finish().await
    }

    /// Creates an HTTP request with the client's key and headers.
    pub(crate) fn http(&self, method: Method) -> RequestBuilder {
        let request = self.gateway.request(method, &self.path);
        self.headers.iter().fold(request, |request, (name, value)| request.header(name, value))
    }
}

/// A response that is being read. Dropping it closes the connection.
pub(crate) struct McpStream {
    response: reqwest::Response,
    parser: SseParser,
    ready: VecDeque<Value>,
}

impl McpStream {
    pub(crate) async fn open(request: RequestBuilder) -> Self {
        Self { response: request.send().await.unwrap(), parser: SseParser::default(), ready: VecDeque::new() }
    }

    /// Returns the next message, or `None` at the end of the response.
    pub(crate) async fn next(&mut self) -> Option<Value> {
        let is_stream = self.response.headers().get("content-type").is_some_and(|it| it == "text/event-stream");
        let mut body = Vec::new();
        while self.ready.is_empty() {
            match self.response.chunk().await.unwrap() {
                Some(chunk) if is_stream => {
                    self.ready.extend(self.parser.feed(&chunk).iter().filter_map(|it| it.json()))
                }
                Some(chunk) => body.extend(chunk),
                None => return (!body.is_empty()).then(|| serde_json::from_slice(&body).unwrap()),
            }
        }
        self.ready.pop_front()
    }

    /// Reads the remaining messages.
    pub(crate) async fn finish(mut self) -> McpReply {
        let mut messages = Vec::new();
        while let Some(message) = self.next().await {
            messages.push(message);
        }
        McpReply { status: self.response.status().as_u16(), headers: self.response.headers().clone(), messages }
    }
}

/// A complete response.
#[derive(Debug)]
pub(crate) struct McpReply {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    /// The notifications, followed by the JSON-RPC response.
    pub(crate) messages: Vec<Value>,
}

impl McpReply {
    #[track_caller]
    pub(crate) fn last(&self) -> &Value {
        self.messages.last().unwrap_or_else(|| panic!("no message: {self:?}"))
    }

    /// Returns the result, and fails if the response has none.
    #[track_caller]
    pub(crate) fn result(&self) -> &Value {
        assert_eq!(self.status, 200, "{self:?}");
        self.last().get("result").unwrap_or_else(|| panic!("no result: {self:?}"))
    }

    /// Returns the first text of a tool's result, or the message of a JSON-RPC error.
    #[track_caller]
    pub(crate) fn text(&self) -> &str {
        let text = self.last()["result"]["content"][0]["text"].as_str().or(self.last()["error"]["message"].as_str());
        text.unwrap_or_else(|| panic!("no text: {self:?}"))
    }

    /// Returns whether the response is a result with `isError`, the form of a rejection that agents understand.
    #[track_caller]
    pub(crate) fn is_error(&self) -> bool {
        self.result()["isError"] == true
    }

    /// Asserts that the response is a result with `isError` whose text contains `expected`.
    #[track_caller]
    pub(crate) fn assert_error(&self, expected: &str) {
        assert!(self.is_error() && self.text().contains(expected), "expected {expected:?} in {:?}", self.messages);
    }

    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    pub(crate) fn request_id(&self) -> &str {
        self.header("x-request-id")
    }
}
