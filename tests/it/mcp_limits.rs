//! Tests the limits, prices and session budgets of MCP tool calls on three nodes, and where tool calls are reported.

use crate::command::{cli_json, gateway, output_text};
use crate::console::signed_in;
use crate::mcp::setup::{McpClient, McpReply, add_server, admin_ok, grant};
use crate::rig::{GATEWAYD, app, client_with, usage_row_for, wait_until};
use crate::traces::spans;
use futures_util::future::join_all;
use reqwest::Method;
use serde_json::{Value, json};
use support::client::chat_body;
use support::mcp::{Generation, McpServer};
use support::{Cluster, ClusterBuilder, GatewayClient, PostgresServer, Reply, TestApp, WebhookReceiver};

const DOLLAR: u64 = 1_000_000_000;
const SEAL_KEY: &str = "sixteen characters and more";

/// Starts three nodes whose model `m` costs $1 per request.
async fn start_cluster() -> (PostgresServer, Cluster) {
    let database = PostgresServer::start().unwrap();
    let cluster = ClusterBuilder::new(GATEWAYD, 3)
        .pool("m", |pool| pool)
        .script(Reply::tokens(1))
        .set("prices.m.input_nano_usd_per_1k", 0)
        .set("prices.m.output_nano_usd_per_1k", 1_000_000_000_000_i64)
        .set("seal.key", SEAL_KEY)
        .set("identity.database_url", database.create_database("tools").unwrap());
    (database, cluster.start().await.unwrap())
}

/// One API key, with a client for each node.
struct Agent {
    name: String,
    nodes: Vec<GatewayClient>,
    /// The cluster's index of the first node in `nodes`. It is a follower, so that killing it causes no election.
    first_node: usize,
}

impl Agent {
    async fn create(cluster: &Cluster, settings: Value) -> Self {
        let key = cluster.clients[0].create_key(&settings).await.unwrap();
        let first_node = (cluster.leader().await.unwrap() + 1) % 3;
        let nodes = (0..3).map(|offset| cluster.clients[(first_node + offset) % 3].with_key(&key)).collect();
        Self { name: settings["name"].as_str().unwrap().to_owned(), nodes, first_node }
    }

    async fn add_server(&self, name: &str, settings: Value) -> McpServer {
        let server = add_server(&self.nodes[0], name, Generation::Modern, settings).await;
        self.grant(name).await;
        server
    }

    async fn grant(&self, server: &str) {
        grant(&self.nodes[0], server, &format!("key:{}", self.name), &[]).await;
    }

    fn via(&self, node: usize) -> McpClient {
        McpClient::modern(&self.nodes[node % self.nodes.len()], "/mcp")
    }

    /// Sends nine parallel calls through all nodes. Asserts that exactly `admitted` of them succeed, and that the
    /// others are rejected with `message`.
    async fn assert_admits(&self, tool: &str, admitted: usize, message: &str) {
        let call =
            async |node| self.via(node).with_header("x-tokligence-timeout-ms", "2000").call(tool, json!({})).await;
        let replies = join_all((0..9).map(call)).await;
        let rejected: Vec<&McpReply> = replies.iter().filter(|reply| reply.is_error()).collect();
        assert_eq!(replies.len() - rejected.len(), admitted, "{tool}: {rejected:?}");
        rejected.iter().for_each(|reply| reply.assert_error(message));
    }

    /// Calls `echo` on the server `paid` with `meta`.
    async fn call(&self, node: usize, meta: Value) -> McpReply {
        self.via(node).call_with_meta("paid__echo", json!({}), meta).await
    }

    async fn session(&self, name: &str) -> Value {
        admin_ok(&self.nodes[1], Method::GET, &format!("/sessions/{name}?key={}", self.name), Value::Null).await
    }

    /// Waits until the session has spent exactly `dollars`.
    async fn wait_for_spend(&self, name: &str, dollars: u64) {
        wait_until(async || self.session(name).await["budget_nano_usd"]["used"] == dollars * DOLLAR).await;
    }
}

#[track_caller]
fn assert_ok(reply: &McpReply) {
    assert!(!reply.is_error(), "{reply:?}");
}

#[tokio::test]
async fn limits_and_session_budgets_of_tool_calls_are_exact_on_three_nodes() {
    let (_database, mut cluster) = start_cluster().await;
    let ((), (agent, _server)) = tokio::join!(check_limits(&cluster), check_sessions(&cluster));

    // The IDs of Claude Code's tool calls survive the node that relayed them.
    cluster.nodes[agent.first_node].kill9().await.unwrap();
    assert_ok(&agent.call(2, tool_use("toolu_whole")).await);
    agent.wait_for_spend("claude", 6).await;
    agent.call(1, tool_use("toolu_whole")).await.assert_error("Session \"claude\" has $0.00 left");
}

#[tokio::test]
#[ignore = "long"]
async fn the_first_call_to_a_server_with_limits_waits_for_an_election() {
    let (_database, mut cluster) = start_cluster().await;
    let agent = Agent::create(&cluster, json!({ "name": "app" })).await;
    let _server = agent.add_server("limited", json!({ "limits": { "rpm": 60 } })).await;
    // Listing the tools does not create the server's limit counters.
    assert!(!agent.via(0).tools().await.is_empty());
    let leader = cluster.leader().await.unwrap();
    cluster.nodes[leader - 1].kill9().await.unwrap();
    assert_ok(&agent.via(0).call("limited__echo", json!({})).await);
}

/// The ledger receives a changed limit with the next admitted call, so it still has the old limit in these cases.
#[tokio::test]
#[ignore = "long"]
async fn a_rejection_states_the_current_limit_after_a_change() {
    let (_database, cluster) = start_cluster().await;
    let agent = Agent::create(&cluster, json!({ "name": "app" })).await;
    let check = async |name: &str, settings: fn(Value) -> Value| {
        let tool = format!("{name}__echo");
        let budget = |usd: &str| settings(json!({ "price_usd": "2", "budget_usd": usd }));
        let _server = agent.add_server(name, budget("4")).await;
        agent.assert_admits(&tool, 2, "monthly budget of $4.00").await;
        for (usd, admitted) in [("5", 0), ("3", 0), ("6", 1)] {
            admin_ok(&cluster.clients[2], Method::PATCH, &format!("/mcp-servers/{name}"), budget(usd)).await;
            agent.assert_admits(&tool, admitted, &format!("monthly budget of ${usd}.00")).await;
        }
    };
    check("server", |limits| json!({ "limits": limits })).await;
    check("tool", |limits| json!({ "tool_limits": { "echo": limits } })).await;
}

async fn check_limits(cluster: &Cluster) {
    let agent = Agent::create(cluster, json!({ "name": "app" })).await;
    let cases = [
        (json!({ "rpm": 1, "burst_requests": 3 }), 3, "1 request per minute. Try again in"),
        (json!({ "requests_per_month": 4 }), 4, "has exhausted the monthly quota of 4 requests. Do not retry before"),
        (json!({ "price_usd": "2", "budget_usd": "5" }), 2, "has $1.00 left of the monthly budget of $5.00"),
    ];
    let check = async |(number, (limits, admitted, message)): (usize, &(Value, usize, &str))| {
        let name = format!("server{number}");
        let whole = agent.add_server(&name, json!({ "limits": limits })).await;
        agent.assert_admits(&format!("{name}__echo"), *admitted, message).await;
        assert_eq!(whole.calls().len(), *admitted);
        let name = format!("tool{number}");
        let server = agent.add_server(&name, json!({ "tool_limits": { "echo": limits } })).await;
        agent.assert_admits(&format!("{name}__echo"), *admitted, message).await;
        agent.assert_admits(&format!("{name}__echo"), 0, &format!("ool \"echo\" of MCP server \"{name}\"")).await;
        agent.assert_admits(&format!("{name}__search"), 9, "").await;
        assert_eq!(server.calls().len(), *admitted + 9);
        whole
    };
    let (_servers, ..) = tokio::join!(
        join_all(cases.iter().enumerate().map(check)),
        check_concurrency(&agent, "busy-server", json!({ "limits": { "concurrency": 2 } })),
        check_concurrency(&agent, "busy-tool", json!({ "tool_limits": { "wait": { "concurrency": 2 } } })),
        check_caller_budget(cluster),
    );

    // A changed limit keeps the usage so far, and a new server with an old name starts from zero.
    let admin = &cluster.clients[2];
    admin_ok(admin, Method::PATCH, "/mcp-servers/server1", json!({ "limits": { "requests_per_month": 6 } })).await;
    agent.assert_admits("server1__echo", 2, "monthly quota of 6 requests").await;
    admin_ok(admin, Method::PATCH, "/mcp-servers/server0", json!({ "limits": { "rpm": 0, "burst_requests": 0 } }))
        .await;
    agent.assert_admits("server0__echo", 9, "").await;
    admin_ok(admin, Method::DELETE, "/mcp-servers/server1", Value::Null).await;
    let _server = agent.add_server("server1", json!({ "limits": { "requests_per_month": 1 } })).await;
    agent.assert_admits("server1__echo", 1, "monthly quota of 1 request").await;
}

async fn check_concurrency(agent: &Agent, name: &str, settings: Value) {
    let server = agent.add_server(name, settings).await;
    let tool = format!("{name}__wait");
    let spawn = |node| {
        let client = agent.via(node);
        let tool = tool.clone();
        tokio::spawn(async move { client.call(&tool, json!({})).await })
    };
    let running = [spawn(0), spawn(1)];
    wait_until(async || server.waiting() == 2).await;
    let waiting = spawn(1);
    let rejected = agent.via(2).with_header("x-tokligence-timeout-ms", "300").call(&tool, json!({})).await;
    rejected.assert_error("the limit is 2 concurrent requests");
    assert_eq!(server.calls().len(), 2);
    server.release();
    join_all(running).await.iter().for_each(|reply| assert_ok(reply.as_ref().unwrap()));
    wait_until(async || server.calls().len() == 3).await;
    wait_until(async || {
        server.release();
        waiting.is_finished()
    })
    .await;
    assert_ok(&waiting.await.unwrap());
}

async fn check_caller_budget(cluster: &Cluster) {
    admin_ok(&cluster.clients[0], Method::POST, "/teams", json!({ "name": "lab", "budget_usd": 7 })).await;
    let member = Agent::create(cluster, json!({ "name": "member", "team": "lab" })).await;
    let prices = json!({ "limits": { "price_usd": "2" }, "tool_limits": { "search": { "price_usd": "0" } } });
    let _server = member.add_server("priced", prices).await;
    assert_eq!(member.nodes[1].chat(&chat_body("m", "x", 1)).await.unwrap().status, 200);
    member.assert_admits("priced__echo", 3, "has exhausted the monthly budget of $7.00").await;
    member.assert_admits("priced__search", 9, "").await;
}

/// Returns the metadata with which Claude Code calls a tool. It has only the ID from the model's response.
fn tool_use(id: &str) -> Value {
    json!({ "claudecode/toolUseId": id })
}

/// Leaves the returned agent's session `claude` with $2 of its budget and the unused tool call `toolu_whole`.
async fn check_sessions(cluster: &Cluster) -> (Agent, McpServer) {
    let settings = |name| json!({ "name": name, "session_budget_usd": 6, "session_tool_calls": 4 });
    let agent = Agent::create(cluster, settings("agent")).await;
    let other = Agent::create(cluster, settings("other")).await;
    let prices = json!({ "tool_limits": { "echo": { "price_usd": "2" } } });
    let server = agent.add_server("paid", prices).await;
    other.grant("paid").await;
    check_codex(&agent).await;
    check_call_cap(cluster, &agent).await;

    for (id, stream) in [("toolu_whole", false), ("toolu_streamed", true)] {
        cluster.upstream.set(Reply::tokens(1).tool(id, "mcp__gateway__paid__echo", "{}"));
        let turns = json!([{ "role": "user", "content": "x" }]);
        let body = json!({ "model": "m", "max_tokens": 1, "stream": stream, "messages": turns });
        let request = agent.nodes[0].request(Method::POST, "/v1/messages").header("x-claude-code-session-id", "claude");
        assert_eq!(agent.nodes[0].send(request.json(&body)).await.unwrap().status, 200);
    }
    assert_ok(&agent.call(1, tool_use("toolu_streamed")).await);
    agent.wait_for_spend("claude", 4).await;
    assert_ok(&other.call(0, tool_use("toolu_whole")).await);
    assert_ok(&agent.call(2, tool_use("toolu_unknown")).await);
    for key in ["other", "agent"] {
        let spends_of_shared = async || {
            let list = admin_ok(&agent.nodes[1], Method::GET, &format!("/sessions?key={key}"), Value::Null).await;
            let sessions = list["sessions"].as_array().unwrap().iter();
            let shared = sessions.filter(|session| session["name"].as_str().unwrap().starts_with("shared-"));
            shared.map(|session| session["budget_nano_usd"]["used"].clone()).collect::<Vec<_>>()
        };
        wait_until(async || spends_of_shared().await == [2 * DOLLAR]).await;
    }
    (agent, server)
}

async fn check_codex(agent: &Agent) {
    let body = chat_body("m", "x", 1);
    let chat = async |node: usize| agent.nodes[node].chat_with(&body, &[("session-id", "codex")]).await.unwrap().status;
    assert_eq!([chat(0).await, chat(1).await], [200; 2]);
    agent.wait_for_spend("codex", 2).await;
    let replies = join_all((0..4).map(|node| agent.call(node, json!({ "sessionId": "codex" })))).await;
    let rejected: Vec<&McpReply> = replies.iter().filter(|reply| reply.is_error()).collect();
    assert_eq!(rejected.len(), 2, "{replies:?}");
    rejected.iter().for_each(|reply| reply.assert_error("`session_budget_usd` limit, but this call costs $2.00"));
    agent.wait_for_spend("codex", 6).await;
    assert_eq!(chat(2).await, 402);
}

async fn check_call_cap(cluster: &Cluster, agent: &Agent) {
    let body = chat_body("m", "x", 1);
    let chat = async || agent.nodes[0].chat_with(&body, &[("x-tokligence-session", "run")]).await.unwrap().status;
    let client = |node, session| agent.via(node).with_header("x-tokligence-session", session);
    let search = async |client: McpClient| client.call("paid__search", json!({})).await;
    assert_eq!(chat().await, 200);
    assert_ok(&search(client(1, "helper").with_header("x-tokligence-session-parent", "run")).await);
    let replies = join_all((0..9).map(|node| search(client(node, "run")))).await;
    let rejected: Vec<&McpReply> = replies.iter().filter(|reply| reply.is_error()).collect();
    assert_eq!(rejected.len(), 6, "the sub-agent made the first of four calls: {replies:?}");
    let id = agent.session("run").await["id"].as_str().unwrap().to_owned();
    let fix = format!("ask an administrator to run `gateway session extend {id} --tool-calls 100`");
    rejected.iter().for_each(|reply| reply.assert_error(&fix));
    assert_eq!(chat().await, 200, "model calls do not count");

    let extended = cli_json(&cluster.nodes[2], &["session", "extend", "run", "--tool-calls", "2"]).await;
    assert_eq!([&extended["tool_calls"]["limit"], &extended["tool_calls"]["left"]], [6, 2], "{extended}");
    assert_ok(&search(client(0, "run")).await);
    cli_json(&cluster.nodes[2], &["session", "stop", "run"]).await;
    search(client(1, "run")).await.assert_error("Session \"run\" was stopped. Do not retry.");
    search(client(0, "helper")).await.assert_error("Session \"run\" was stopped.");
    assert_eq!(chat().await, 402);
    let list = cli_json(&cluster.nodes[2], &["session", "list", "--key", "agent"]).await;
    let mut names: Vec<&str> = list.as_array().unwrap().iter().map(|it| it["name"].as_str().unwrap()).collect();
    names.sort_unstable();
    assert_eq!(names, ["codex", "helper", "run"]);
}

async fn log_entry(client: &GatewayClient, reply: &McpReply) -> Value {
    let path = format!("/logs/{}", reply.request_id());
    wait_until(async || client.admin(Method::GET, &path, None).await.unwrap().0 == 200).await;
    admin_ok(client, Method::GET, &path, Value::Null).await
}

#[tokio::test]
async fn tool_calls_are_reported_like_requests_but_servers_are_not_models() {
    let hook = WebhookReceiver::start(&[]).await.unwrap();
    let app = app().pool("*", |pool| pool).set("traces.endpoint", hook.url()).set("seal.key", SEAL_KEY);
    let app = app.set("circuit.failures", 3).start().await.unwrap();
    let agent = client_with(&app, json!({ "name": "agent", "session_tool_calls": 50 })).await;
    let limits =
        json!({ "limits": { "price_usd": "1", "rpm": 600 }, "tool_limits": { "echo": { "requests_per_month": 1 } } });
    let server = add_server(&app.client, "shop", Generation::Modern, limits).await;
    grant(&app.client, "shop", "key:agent", &[]).await;
    let reader = crate::capture::start_capture(&app.client, "key:agent").await;
    let client = McpClient::modern(&agent, "/mcp").with_header("x-tokligence-tag", "nightly");
    let call =
        async |tool| client.call_with_meta(tool, json!({ "text": "hello" }), json!({ "sessionId": "run" })).await;

    let first = call("shop__echo").await;
    let spans = spans(&hook, 3).await;
    let span = spans.iter().find(|span| span["name"] == "execute_tool mcp:shop/echo").expect("a span of the call");
    let expected = json!({ "gen_ai.tool.name": "echo", "session.id": "run", "gen_ai.usage.cost": 1.0 });
    crate::traces::assert_attributes(span, &expected);
    let content = crate::capture::content(&reader, first.request_id()).await;
    assert!(content["request"].to_string().contains(r#""text":"hello""#), "{content}");
    assert_eq!(content["response"]["content"][0]["text"], "hello", "{content}");
    let row = usage_row_for(&app.client, first.request_id()).await;
    assert_eq!([&row["model"], &row["provider"], &row["tag"]], ["mcp:shop/echo", "mcp:shop", "nightly"], "{row}");
    let chat = async || agent.chat_with(&chat_body("m", "x", 1), &[("session-id", "run")]).await.unwrap().status;
    assert_eq!(chat().await, 200);

    let rejected = call("shop__echo").await;
    let others = [call("shop__fail").await, call("shop__rpc_error").await, call("shop__disconnect").await];
    let expected = [
        (&first, "success", 200, DOLLAR),
        (&rejected, "rejected", 429, 0),
        (&others[0], "upstream_error", 422, DOLLAR),
        (&others[1], "upstream_error", 400, 0),
        (&others[2], "upstream_error", 502, DOLLAR),
    ];
    for (reply, outcome, status, cost) in expected {
        let entry = log_entry(&app.client, reply).await;
        let fields = ["outcome", "status", "cost_nano_usd", "endpoint_type", "configured_model", "session"];
        let actual: Vec<&Value> = fields.iter().map(|field| &entry[field]).collect();
        assert_eq!(json!(actual), json!([outcome, status, cost, "mcp", "mcp:shop", "run"]), "{entry}");
    }
    assert_eq!(log_entry(&app.client, &rejected).await["limit"]["of"], "mcp:shop/echo");
    let why = output_text(&gateway(&app.gateway, &["why", rejected.request_id()]).await);
    let why = why.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(why.contains("Tool \"echo\" of MCP server \"shop\" has a limit of 1 request per month"), "{why}");
    check_totals(&app).await;

    let (_, page) = signed_in(&app).await.get("/console/logs?tab=sessions&session=run").await;
    assert!(page.contains("1 model call ($0.00) and 5 tool calls ($3.00)"), "{page}");
    cli_json(&app.gateway, &["session", "stop", "run"]).await;
    let stopped = call("shop__search").await;
    stopped.assert_error("was stopped");
    log_entry(&app.client, &stopped).await;
    let why = output_text(&gateway(&app.gateway, &["why", stopped.request_id()]).await);
    assert!(why.contains("The request's session had been stopped"), "{why}");
    assert_eq!(chat().await, 402, "a session can be stopped even if it has no budget");
    check_not_models(&app, &agent).await;
    let is_alert = |line: &str| line.contains("alert threshold") && line.contains("mcp:shop/echo");
    wait_until(async || app.gateway.log().lines().any(is_alert)).await;
    check_circuit(&app, server, &client).await;
}

async fn check_circuit(app: &TestApp, server: McpServer, client: &McpClient) {
    server.stop().await;
    let call = async || client.call("shop__search", json!({})).await;
    wait_until(async || call().await.text().contains("MCP server \"shop\" is unavailable after repeated errors")).await;
    let path = "/logs?endpoint_type=mcp&status=502";
    let failed = async || admin_ok(&app.client, Method::GET, path, Value::Null).await["requests"].take();
    wait_until(async || failed().await.as_array().unwrap().len() >= 3).await;
    assert_eq!(failed().await[0]["cost_nano_usd"], 0, "a call that reached no server is free");
}

async fn check_not_models(app: &TestApp, agent: &GatewayClient) {
    for name in ["mcp:shop", "mcp:shop/echo"] {
        assert_eq!(agent.chat(&chat_body(name, "x", 1)).await.unwrap().status, 404, "{name}");
    }
    let models = agent.send(agent.request(Method::GET, "/v1/models")).await.unwrap().json();
    let limits = cli_json(&app.gateway, &["model", "limits", "list"]).await;
    let quotas = admin_ok(&app.client, Method::GET, "/quotas", Value::Null).await;
    assert!(!format!("{models} {limits}").contains("mcp:"), "{models} {limits}");
    assert_eq!(quotas["scopes"], json!([]));
}

/// Checks that metrics, statistics and spend reports agree on the five calls to the server `shop`, which cost $3.
async fn check_totals(app: &TestApp) {
    let metrics = app.client.metrics().await.unwrap();
    assert_eq!(metrics.sum("tokligence_model_requests_total", &[("model", "mcp:shop")]), 5.0);
    let stats =
        admin_ok(&app.client, Method::GET, "/stats?last_s=3600&model=mcp:shop&resolve_models=true", Value::Null).await;
    assert_eq!([&stats["total"]["requests"], &stats["total"]["cost_nano_usd"]], [5, 3 * DOLLAR], "{stats}");
    let listed = gateway(&app.gateway, &["logs", "--model", "mcp:shop"]).await;
    assert_eq!(String::from_utf8_lossy(&listed.stdout).matches("mcp:shop/fail").count(), 1);
    assert!(!String::from_utf8_lossy(&listed.stderr).contains("Warning"), "{listed:?}");
    let report = output_text(&gateway(&app.gateway, &["usage", "export", "--by", "model"]).await);
    for tool in ["echo", "fail", "disconnect"] {
        assert!(report.contains(&format!("mcp:shop/{tool}")), "{report}");
    }
    wait_until(async || cli_json(&app.gateway, &["usage", "verify"]).await["agree"] == true).await;
}
