//! Tests the client against the scripted MCP server.

use super::*;
use futures_util::future::{BoxFuture, join_all};
use mcp_protocol::{Message, Object, Request, Response, Revision, method};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use support::mcp::{Generation, McpServer};

const TIMEOUT: Duration = Duration::from_secs(20);
const MODERN: Revision = Revision::July2026;
const LEGACY: Revision = Revision::June2025;

/// A budget that accepts every message. The integration tests cover the real one.
struct UnlimitedMemory;

impl MessageMemory for UnlimitedMemory {
    fn reserve_buffer(&mut self, _: usize) -> BoxFuture<'_, Result<(), Cause>> {
        Box::pin(async { Ok(()) })
    }

    fn reserve_message<'a>(&'a mut self, _: &'a bytes::Bytes) -> BoxFuture<'a, Result<(), Cause>> {
        self.reserve_buffer(0)
    }
}

/// One gateway node's view of a server.
struct Node {
    client: Client,
    server: Arc<Server>,
}

impl Node {
    fn new(upstream: &McpServer, change: impl FnOnce(&mut ServerSettings)) -> Self {
        let mut settings = ServerSettings { name: "test".into(), url: upstream.url(), ..ServerSettings::default() };
        change(&mut settings);
        let builder = || reqwest::Client::builder().tls_backend_preconfigured(net::tls::config().unwrap()).no_proxy();
        Self {
            client: Client::new(builder, 100_000, |_| Box::new(UnlimitedMemory)).unwrap(),
            server: Arc::new(Server::new(settings).unwrap()),
        }
    }

    async fn start(&self, context: &Context, tool: &str) -> Exchange {
        self.client.start(&self.server, context, tool_call(tool, json!({}))).await.unwrap()
    }

    async fn call(&self, context: &Context, tool: &str) -> Result<String, Failure> {
        let response = self.client.call(&self.server, context, tool_call(tool, json!({}))).await?;
        Ok(tree(&Message::Response(response))["result"]["content"][0]["text"].as_str().unwrap().to_owned())
    }
}

fn context(caller: &str, revision: Revision) -> Context {
    Context::new(caller, revision, TIMEOUT)
}

fn tool_call(tool: &str, arguments: Value) -> Request {
    Request::new("client-id", method::TOOLS_CALL, Object::new().with("name", tool).with("arguments", &arguments))
}

fn tree(message: &Message) -> Value {
    serde_json::from_str(&message.to_json()).unwrap()
}

fn count(upstream: &McpServer, method: &str) -> usize {
    upstream.requests().iter().filter(|request| request.method() == method).count()
}

async fn wait_until(condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, waiting).await.unwrap();
}

#[tokio::test]
async fn every_client_generation_reaches_every_server_generation() {
    for generation in [Generation::Modern, Generation::Legacy, Generation::Sessionless, Generation::Both] {
        for revision in [MODERN, LEGACY] {
            let upstream = McpServer::start(generation).await;
            let node = Node::new(&upstream, |_| {});
            let context = context("ann", revision);
            node.client.prepare(&node.server, &context).await.unwrap();
            let prepared = upstream.requests().len();
            let mut exchange = node.start(&context, "progress").await;
            let is_modern = generation == Generation::Modern || generation == Generation::Both && revision == MODERN;
            assert_eq!(exchange.is_modern(), is_modern, "{generation:?} {revision}");
            for step in [1, 2] {
                assert_eq!(tree(&exchange.next().await.unwrap())["params"]["progress"], step);
            }
            let response = tree(&exchange.next().await.unwrap());
            assert_eq!(response["id"], "client-id");
            assert_eq!(response["result"]["resultType"] == "complete", is_modern || revision == MODERN);
            assert_eq!(upstream.requests().len(), prepared + 1, "a prepared call is one request");

            let exchange = node.start(&context, "wait").await;
            drop(exchange);
            wait_until(|| upstream.cancellations() == 1).await;
        }
    }
}

#[tokio::test]
async fn paged_lists_are_complete_even_if_the_last_cursor_repeats() {
    let upstream = McpServer::start(Generation::Legacy).await;
    upstream.script(|script| {
        script.tools = ["a", "b", "c", "d"].map(support::mcp::tool).into();
        script.tools.push(json!({"name": "broken"}));
        script.page_size = 2;
        script.repeats_cursor = true;
        script.streams = true;
    });
    let node = Node::new(&upstream, |_| {});
    let list = node.client.list_tools(&node.server, &Context::gateway(TIMEOUT)).await.unwrap();
    assert_eq!(list.tools.iter().map(|tool| tool.name()).collect::<Vec<_>>(), ["a", "b", "c", "d"]);
    assert_eq!(list.invalid.iter().map(|tool| &tool.name).collect::<Vec<_>>(), ["broken"]);
    assert_eq!(count(&upstream, method::TOOLS_LIST), 4);
}

#[tokio::test]
async fn callers_have_separate_sessions_that_are_reopened_when_lost() {
    let upstream = McpServer::start(Generation::Legacy).await;
    let node = Node::new(&upstream, |_| {});
    let ann = context("ann", LEGACY);
    let mut counts: Vec<String> =
        join_all([0; 3].map(|_| node.call(&ann, "counter"))).await.into_iter().map(Result::unwrap).collect();
    counts.sort();
    assert_eq!(counts, ["1", "2", "3"]);
    assert_eq!(node.call(&context("bob", LEGACY), "counter").await.unwrap(), "1");
    upstream.forget_sessions();
    assert_eq!(node.call(&ann, "counter").await.unwrap(), "1");
    assert_eq!(upstream.calls().len(), 5);

    node.client.close_sessions(&node.server, "ann").await;
    let last = upstream.requests().pop().unwrap();
    assert_eq!(last.http_method, "DELETE");
    assert_eq!(last.header("mcp-session-id"), upstream.calls()[4].header("mcp-session-id"));

    // Handshakes in the future exhaust the account's rate however long the test takes.
    let later = tokio::time::Instant::now() + TIMEOUT;
    while node.server.sessions.allow_handshake(ann.account, later) {}
    assert_eq!(node.call(&ann, "counter").await, Err(Failure::NotRun(Cause::TooManySessions)));
    let other = Context { account: [1; 16], ..context("cy", LEGACY) };
    assert_eq!(node.call(&other, "counter").await.unwrap(), "1");
}

#[tokio::test]
async fn a_server_can_change_its_generation() {
    for revision in [MODERN, LEGACY] {
        let upstream = McpServer::start(Generation::Legacy).await;
        let node = Node::new(&upstream, |_| {});
        for generation in [Generation::Legacy, Generation::Modern, Generation::Sessionless, Generation::Modern] {
            upstream.script(|script| script.generation = Some(generation));
            let exchange = node.start(&context("ann", revision), "echo").await;
            assert_eq!(exchange.is_modern(), generation == Generation::Modern);
        }
        assert_eq!(upstream.calls().len(), 4);
    }
}

#[derive(Default)]
struct MemoryStore(parking_lot::Mutex<HashMap<String, String>>);

impl SessionStore for MemoryStore {
    fn load<'a>(&'a self, key: &'a str) -> BoxFuture<'a, Result<Option<String>, StoreError>> {
        Box::pin(async move { Ok(self.0.lock().get(key).cloned()) })
    }

    fn insert<'a>(&'a self, key: &'a str, value: &'a str) -> BoxFuture<'a, Result<String, StoreError>> {
        Box::pin(async move { Ok(self.0.lock().entry(key.into()).or_insert_with(|| value.into()).clone()) })
    }

    fn remove<'a>(&'a self, key: &'a str, value: &'a str) -> BoxFuture<'a, Result<(), StoreError>> {
        self.0.lock().retain(|stored_key, stored| stored_key != key || stored != value);
        Box::pin(async { Ok(()) })
    }
}

#[tokio::test]
async fn nodes_agree_on_one_stored_session() {
    let upstream = McpServer::start(Generation::Legacy).await;
    let nodes = [0; 3].map(|_| Node::new(&upstream, |_| {}));
    let ann = Context { session_store: Some(Arc::new(MemoryStore::default())), ..context("ann", LEGACY) };
    for _ in 0..2 {
        let outcomes = join_all(nodes.iter().map(|node| node.call(&ann, "counter"))).await;
        let mut counts: Vec<String> = outcomes.into_iter().map(Result::unwrap).collect();
        counts.sort();
        assert_eq!(counts, ["1", "2", "3"]);
        upstream.forget_sessions();
    }
}

#[tokio::test]
async fn another_node_can_deliver_the_response_to_an_elicitation() {
    let upstream = McpServer::start(Generation::Legacy).await;
    let nodes = [0; 2].map(|_| Node::new(&upstream, |_| {}));
    let ann = Context { capabilities: Object::new().with("elicitation", &json!({})), ..context("ann", LEGACY) };
    let mut exchange = nodes[0].start(&ann, "elicit").await;
    let Message::Request(question) = exchange.next().await.unwrap() else { panic!("expected a request") };
    let reply = Message::Response(Response::result(question.id, Object::new().with("action", "decline")));
    nodes[1].client.send(&nodes[1].server, &ann, exchange.session().unwrap(), &reply).await.unwrap();
    assert_eq!(tree(&exchange.next().await.unwrap())["result"]["content"][0]["text"], r#"{"action":"decline"}"#);

    // A server that asks although the client cannot respond is not left waiting.
    upstream.script(|script| script.generation = Some(Generation::Sessionless));
    assert!(nodes[0].call(&context("bob", MODERN), "elicit").await.unwrap().contains("-32601"));
}

#[tokio::test]
async fn a_stateful_server_can_elicit_on_the_stream_of_its_session() {
    let upstream = McpServer::start(Generation::Legacy).await;
    let node = Node::new(&upstream, |_| {});
    let mut ann = Context { capabilities: Object::new().with("elicitation", &json!({})), ..context("ann", LEGACY) };
    let streams = || upstream.requests().iter().filter(|request| request.http_method == "GET").count();
    for _ in 0..2 {
        assert_eq!((node.call(&ann, "echo").await.unwrap().as_str(), streams()), ("{}", 1));
    }
    ann.session_store = Some(Arc::new(MemoryStore::default()));
    assert_eq!((node.call(&ann, "echo").await.unwrap().as_str(), streams()), ("{}", 2), "HTTP 405 is not retried");
    upstream.script(|script| script.has_session_stream = true);
    let mut exchange = node.start(&ann, "elicit").await;
    assert_eq!(tree(&exchange.next().await.unwrap())["method"], method::ELICIT);
}

#[tokio::test]
async fn a_request_on_the_stream_of_a_session_is_declined_if_it_cannot_be_relayed() {
    let upstream = McpServer::start(Generation::Legacy).await;
    upstream.script(|script| script.has_session_stream = true);
    let node = Node::new(&upstream, |_| {});
    // The server would send its request to this client on the call's own stream if no other were open.
    let ann = Context { capabilities: Object::new().with("elicitation", &json!({})), ..context("ann", LEGACY) };
    let response = tree(&node.start(&ann, "elicit").await.next().await.unwrap());
    assert!(response["result"]["content"][0]["text"].as_str().unwrap().contains("-32601"), "{response}");
}

#[tokio::test]
async fn failures_state_whether_the_call_may_have_run() {
    let upstream = McpServer::start(Generation::Modern).await;
    let node = Node::new(&upstream, |settings| settings.headers = vec![("X-Key".into(), "shared-secret".into())]);
    let ann = context("ann", MODERN);
    assert_eq!(node.call(&ann, "disconnect").await, Err(Failure::MayHaveRun(Cause::Interrupted)));
    assert_eq!(upstream.calls().len(), 1);
    let timeout = Duration::from_millis(100);
    assert_eq!(
        node.call(&Context { timeout, ..ann.clone() }, "wait").await,
        Err(Failure::MayHaveRun(Cause::Timeout(timeout)))
    );
    for streams in [false, true] {
        upstream.script(|script| script.streams = streams);
        let outcome = node.client.call(&node.server, &ann, tool_call("large", json!({"bytes": 100_000}))).await;
        assert_eq!(outcome, Err(Failure::MayHaveRun(Cause::TooLarge { limit: 100_000 })));
    }
    for (status, may_have_run) in [(403, false), (429, false), (408, true), (503, true)] {
        upstream.script(|script| script.call_status = Some(status));
        let before = count(&upstream, method::TOOLS_CALL);
        let failure = node.call(&ann, "echo").await.unwrap_err();
        assert_eq!((failure.may_have_run(), count(&upstream, method::TOOLS_CALL) - before), (may_have_run, 1));
    }
    upstream.stop().await;
    let failure = Node::new(&upstream, |_| {}).call(&ann, "echo").await.unwrap_err();
    assert!(matches!(failure, Failure::NotRun(Cause::Unreachable(_))), "{failure:?}");
}

#[tokio::test]
async fn a_personal_token_replaces_the_shared_header_and_is_masked_in_messages() {
    let upstream = McpServer::start(Generation::Modern).await;
    let node = Node::new(&upstream, |settings| settings.headers = vec![("Authorization".into(), "shared".into())]);
    let personal_token = Some(crate::PersonalToken::Header("authorization".into(), "Bearer personal-token".into()));
    upstream.script(|script| script.call_status = Some(500));
    let failure = node.call(&Context { personal_token, ..context("ann", MODERN) }, "echo").await.unwrap_err();
    assert!(failure.to_string().contains(r#""authorization":"Bearer ***""#), "{failure}");
    assert_eq!(upstream.requests().pop().unwrap().header("authorization"), Some("Bearer personal-token"));

    upstream.script(|script| script.call_status = None);
    let node = Node::new(&upstream, |settings| {
        settings.url += "?key=query%2Fsecret-value==&bare-query-secret";
        settings.headers = vec![("Authorization".into(), "shared".into()), ("X-Tenant".into(), "acme-corp".into())];
    });
    let personal_token = Some(crate::PersonalToken::Header("x-token".into(), "anns-personal-token".into()));
    let ann = Context { personal_token, ..context("ann", MODERN) };
    let text = "anns-personal-token query%2Fsecret-value== query/secret-value== bare-query-secret acme-corp";
    for streams in [false, true] {
        upstream.script(|script| script.streams = streams);
        let response = node.client.call(&node.server, &ann, tool_call("echo", json!({"text": text}))).await.unwrap();
        assert_eq!(tree(&Message::Response(response))["result"]["content"][0]["text"], "*** *** *** *** acme-corp");
        assert_eq!(upstream.requests().pop().unwrap().header("authorization"), None);
    }
}

#[tokio::test]
async fn only_redirects_within_the_origin_are_followed() {
    let upstream = McpServer::start(Generation::Modern).await;
    let other = McpServer::start(Generation::Modern).await;
    let node = Node::new(&upstream, |settings| settings.allowed_networks = vec!["127.0.0.0/8".parse().unwrap()]);
    let ann = context("ann", MODERN);
    upstream.script(|script| script.redirect = Some("/mcp/".into()));
    assert_eq!(node.call(&ann, "echo").await.unwrap(), "{}");
    upstream.script(|script| script.redirect = Some(format!("{}?key=1", other.url())));
    assert_eq!(node.call(&ann, "echo").await, Err(Failure::NotRun(Cause::Redirect(other.url()))));
    assert!(other.requests().is_empty());
}

fn oauth_client(token_url: String, secret: &str) -> Option<ClientCredentials> {
    Some(ClientCredentials { token_url, client_id: "id".into(), client_secret: secret.into(), scope: None })
}

#[tokio::test]
async fn concurrent_calls_share_one_access_token_and_renew_it_once() {
    let upstream = McpServer::start(Generation::Modern).await;
    upstream.script(|script| script.oauth_client = Some(("id".into(), "secret".into())));
    let node =
        Node::new(&upstream, |settings| settings.client_credentials = oauth_client(upstream.token_url(), "secret"));
    let ann = context("ann", MODERN);
    for round in [1, 2] {
        assert!(join_all([0; 4].map(|_| node.call(&ann, "echo"))).await.iter().all(Result::is_ok));
        assert_eq!(upstream.requests().iter().filter(|request| request.path == "/token").count(), round);
        upstream.revoke_tokens();
    }
    assert_eq!(upstream.calls().len(), 8);
    let node =
        Node::new(&upstream, |settings| settings.client_credentials = oauth_client(upstream.token_url(), "wrong"));
    assert_eq!(node.call(&ann, "echo").await, Err(Failure::NotRun(Cause::Token("HTTP 401 invalid_client".into()))));
}

#[tokio::test]
async fn metadata_and_token_urls_reach_private_networks_only_if_allowed() {
    let upstream = McpServer::start(Generation::Modern).await;
    let issuer = McpServer::start(Generation::Modern).await;
    issuer.script(|script| script.oauth_client = Some(("id".into(), "secret".into())));
    for host in ["localhost", "127.0.0.1"] {
        let origin = format!("http://{host}:{}", issuer.address().port());
        upstream.script(|script| {
            script.oauth_client = Some(("id".into(), "secret".into()));
            script.authorization_server = Some(origin.clone());
        });
        let credentials = oauth_client(format!("{origin}/token"), "secret");
        let node = Node::new(&upstream, |settings| settings.client_credentials = credentials);
        let blocked = Err(Failure::NotRun(Cause::AddressNotAllowed { host: host.into() }));
        assert_eq!(node.client.discover(&node.server, TIMEOUT).await.map(|found| found.token_url), blocked);
        assert_eq!(node.call(&context("ann", MODERN), "echo").await, blocked);
    }
    assert!(issuer.requests().is_empty());
    let node = Node::new(&upstream, |settings| {
        settings.headers = vec![("x-key".into(), "shared".into())];
        settings.allowed_networks = vec!["127.0.0.1/32".parse().unwrap()];
    });
    assert_eq!(node.client.discover(&node.server, TIMEOUT).await.unwrap().token_url, issuer.token_url());
    assert_eq!(issuer.requests()[0].header("x-key"), None);
}

#[test]
fn invalid_settings_are_rejected() {
    let check = |url: &str, header: (&str, &str), token_url: Option<&str>| {
        let headers = vec![(header.0.into(), header.1.into()), ("x-key".into(), "1".into())];
        let client_credentials = token_url.and_then(|url| oauth_client(url.into(), "secret"));
        Server::new(ServerSettings { url: url.into(), headers, client_credentials, ..ServerSettings::default() }).err()
    };
    let url = "https://mcp.example/mcp";
    assert_eq!(check(url, ("a", "b"), Some(url)), None);
    assert_eq!(check("https://user:pass@mcp.example", ("a", "b"), None), Some(SettingsError::InvalidUrl("server URL")));
    assert_eq!(check(url, ("a", "b"), Some("http://id.example")), Some(SettingsError::InsecureTokenUrl));
    assert_eq!(check(url, ("Mcp-Name", "b"), None), Some(SettingsError::ReservedHeader("mcp-name".into())));
    assert_eq!(check(url, ("a", "b\nc"), None), Some(SettingsError::InvalidHeaderValue("a".into())));
    assert_eq!(check(url, ("X-Key", "b"), None), Some(SettingsError::DuplicateHeader("x-key".into())));
    assert_eq!(check(url, ("Authorization", "b"), Some(url)), Some(SettingsError::ConflictingCredentials));
}
