//! Tests that items, containers and files at a provider belong to the team that created them.

use crate::batches::{create, wait_for_end};
use crate::rig::{GATEWAYD, all_rows, app, wait_until};
use crate::routing_rules::cli;
use crate::websockets::{Socket, voice};
use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, stream};
use reqwest::Method;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use support::upstream::HEALTH_CHECK_AGENT;
use support::{ChatReply, ClusterBuilder, GatewayClient, PostgresServer, TestAppBuilder};

const RESPONSES: &str = "/v1/responses";
const MESSAGES: &str = "/v1/messages";
const CHAT: &str = "/v1/chat/completions";

/// A provider with one account, which accepts every ID and runs code in every response.
struct Provider {
    url: String,
    calls: Arc<AtomicUsize>,
}

impl Provider {
    async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let provider = Self { url: format!("http://{}/v1", listener.local_addr().unwrap()), calls: Arc::default() };
        let routes = Router::new().fallback(respond).with_state(provider.calls.clone());
        tokio::spawn(async move { axum::serve(listener, routes).await });
        provider
    }

    fn targets(&self, setting: &str, value: &str, count: usize) -> toml::Value {
        let target = |number: usize| json!({"name": format!("{value}{number}"), "base_url": self.url, setting: value});
        toml::Value::try_from(Vec::from_iter((0..count).map(target))).unwrap()
    }

    fn app(&self) -> TestAppBuilder {
        let gpt = self.targets("api", "both", 1);
        let claude = self.targets("dialect", "anthropic", 1);
        app().pool("m", |pool| pool.set("targets", gpt)).pool("claude", |pool| pool.set("targets", claude))
    }

    fn calls(&self) -> usize {
        self.calls.load(Ordering::SeqCst)
    }
}

/// A request's `metadata` can choose the IDs in its response. A stream of the Responses API never ends.
async fn respond(
    State(calls): State<Arc<AtomicUsize>>,
    uri: Uri,
    headers: axum::http::HeaderMap,
    axum::Json(body): axum::Json<Value>,
) -> Response {
    let is_health_check = headers.get("user-agent").is_some_and(|agent| agent == HEALTH_CHECK_AGENT);
    let number = calls.fetch_add(usize::from(!is_health_check), Ordering::SeqCst);
    let id = |kind: &str| body["metadata"][kind].as_str().map_or_else(|| format!("{kind}_{number:048}"), str::to_owned);
    let usage = json!({"input_tokens": 5, "output_tokens": 1});
    let sse = |events: &[Value]| -> String {
        events.iter().map(|event| format!("event: {}\ndata: {event}\n\n", event["type"].as_str().unwrap())).collect()
    };
    let event_stream = [("content-type", "text/event-stream")];
    if uri.path() == MESSAGES {
        let output = json!({"type": "bash_code_execution_output", "file_id": id("file")});
        let result = json!({"type": "bash_code_execution_tool_result", "content": {"content": [output]}});
        let message = json!({"id": "msg_1", "type": "message", "role": "assistant", "content": [], "usage": usage});
        let delta = json!({"stop_reason": "end_turn", "container": {"id": id("container")}});
        let events = [
            json!({"type": "message_start", "message": message}),
            json!({"type": "content_block_start", "index": 0, "content_block": result}),
            json!({"type": "content_block_stop", "index": 0}),
            json!({"type": "message_delta", "delta": delta, "usage": usage}),
            json!({"type": "message_stop"}),
        ];
        return (event_stream, sse(&events)).into_response();
    }
    let container = body["tools"][0]["container"].as_str().map_or_else(|| id("cntr"), str::to_owned);
    let code = json!({"type": "code_interpreter_call", "id": id("ci"), "container_id": container, "code": "1"});
    if body["stream"] == true {
        let first = sse(&[
            json!({"type": "response.output_item.added", "output_index": 0, "item": code}),
            json!({"type": "response.output_text.delta", "output_index": 1, "delta": "Hi"}),
        ]);
        let chunks = stream::iter([Ok::<_, std::io::Error>(first)]).chain(stream::pending());
        return (event_stream, Body::from_stream(chunks)).into_response();
    }
    let citations = [
        json!({"type": "container_file_citation", "container_id": container, "file_id": id("cfile")}),
        json!({"type": "file_citation", "file_id": "file-outside"}),
    ];
    let content = [json!({"type": "output_text", "text": "Hi", "annotations": citations})];
    let message = json!({"type": "message", "id": id("msg"), "role": "assistant", "content": content});
    axum::Json(json!({"id": id("resp"), "object": "response", "status": "completed", "output": [code, message],
        "conversation": body["conversation"].as_str().map(|id| json!({"id": id})), "usage": usage}))
    .into_response()
}

async fn post(client: &GatewayClient, path: &str, body: &Value) -> ChatReply {
    client.send(client.request(Method::POST, path).json(body)).await.unwrap()
}

async fn key(admin: &GatewayClient, fields: Value) -> GatewayClient {
    admin.with_key(&admin.create_key(&fields).await.unwrap())
}

/// Creates the teams `red` and `blue`, and returns a client for each.
async fn teams(admin: &GatewayClient) -> (GatewayClient, GatewayClient) {
    for team in ["red", "blue"] {
        assert_eq!(admin.admin(Method::POST, "/teams", Some(&json!({"name": team}))).await.unwrap().0, 201);
    }
    (key(admin, json!({"name": "one", "team": "red"})).await, key(admin, json!({"name": "two", "team": "blue"})).await)
}

/// Returns a Responses API request with these further fields.
fn request(mut fields: Value) -> Value {
    fields["model"] = "m".into();
    fields.as_object_mut().unwrap().entry("input").or_insert("Hello".into());
    fields
}

fn in_container(id: &Value) -> Value {
    request(json!({"tools": [{"type": "code_interpreter", "container": id}]}))
}

/// Creates state with a request that has `fields`, and returns requests that use its item, container and file.
async fn create_state(client: &GatewayClient, fields: Value) -> [Value; 4] {
    let reply = post(client, RESPONSES, &request(fields)).await;
    assert_eq!(reply.status, 200, "{}", reply.json());
    let output = reply.json()["output"].take();
    let file = json!({"type": "input_file", "file_id": output[1]["content"][0]["annotations"][0]["file_id"]});
    // The first of many references counts as much as the last.
    let mut items = vec![json!({"type": "item_reference", "id": output[0]["id"]})];
    items.extend((0..600).map(|number| json!({"role": "user", "content": "Hi", "id": format!("mine{number}")})));
    [
        request(json!({"input": items})),
        request(json!({"input": [{"type": "message", "role": "user", "content": "Hi", "id": output[1]["id"]}]})),
        in_container(&output[0]["container_id"]),
        request(json!({"input": [{"role": "user", "content": [file]}]})),
    ]
}

async fn statuses(client: &GatewayClient, uses: &[Value; 4]) -> [u16; 4] {
    let mut statuses = [0; 4];
    for (status, body) in statuses.iter_mut().zip(uses) {
        *status = post(client, RESPONSES, body).await.status;
    }
    statuses
}

#[tokio::test]
async fn another_teams_state_is_rejected_on_every_path_at_no_cost() {
    let provider = Provider::start().await;
    let (voice_url, _events) = voice::start_provider(Duration::ZERO).await;
    let app = provider.app().pool("voice", |pool| pool.set("base_url", voice_url)).start().await.unwrap();
    let (red, blue) = teams(&app.client).await;
    let uses = create_state(&red, json!({})).await;
    assert_eq!(statuses(&blue, &uses).await, [404; 4]);
    let error = post(&blue, RESPONSES, &uses[2]).await.json()["error"].take();
    assert_eq!(error["message"], format!("No container with ID {} was found.", uses[2]["tools"][0]["container"]));
    assert_eq!(post(&blue, "/v1/responses/input_tokens", &uses[2]).await.status, 404);

    let file = &uses[3]["input"][0]["content"][0]["file_id"];
    let chat =
        json!({"model": "m", "messages": [{"role": "user", "content": [{"type": "file", "file": {"file_id": file}}]}]});
    assert_eq!(post(&blue, CHAT, &chat).await.error_code(), "not_found");
    let edit = json!({"model": "m", "prompt": "Hi", "images": [{"file_id": file}]});
    assert_eq!(post(&blue, "/v1/images/edits", &edit).await.error_code(), "not_found");
    let batch = create(&blue, &json!({"custom_id": "l0", "url": CHAT, "body": chat}).to_string()).await;
    assert_eq!(wait_for_end(&blue, &batch).await["request_counts"]["failed"], 1);

    let mut socket = Socket::open(&blue, RESPONSES).await.unwrap();
    socket.send(json!({"type": "response.create", "model": "m", "input": "Hi", "tools": uses[2]["tools"]})).await;
    assert_eq!(socket.wait_for("error").await["error"]["code"], "not_found");
    assert_eq!(provider.calls(), 1);
    wait_until(async || !all_rows(&app.client).await.is_empty()).await;
    assert_eq!(all_rows(&app.client).await.len(), 1);

    let mut socket = Socket::open(&blue, "/v1/realtime?model=voice").await.unwrap();
    let prompt = json!({"id": "pmpt_1", "variables": {"report": {"type": "input_file", "file_id": file}}});
    socket.send(json!({"type": "session.update", "session": {"prompt": prompt}})).await;
    assert_eq!(socket.wait_for("error").await["error"]["code"], "not_found");

    let teammate = key(&app.client, json!({"name": "teammate", "team": "red"})).await;
    assert_eq!(statuses(&teammate, &uses).await, [200; 4]);
}

#[tokio::test]
async fn state_from_streams_is_owned_on_every_node_and_after_a_restart() {
    let provider = Provider::start().await;
    let cluster = ClusterBuilder::new(GATEWAYD, 3)
        .set("provider.local.m.targets", provider.targets("api", "both", 2))
        .set("provider.local.claude.targets", provider.targets("dialect", "anthropic", 1));
    let mut cluster = cluster.start().await.unwrap();
    let (red, blue) = teams(&cluster.clients[0]).await;
    let message = |content: Value, container: Value| {
        json!({"model": "claude", "max_tokens": 9, "stream": true, "messages": [{"role": "user", "content": content}],
            "container": container, "tools": [{"type": "code_execution_20250825", "name": "code_execution"}]})
    };
    assert_eq!(post(&red, MESSAGES, &message("Hi".into(), Value::Null)).await.status, 200);
    let upload = json!([{"type": "container_upload", "file_id": format!("file_{:048}", 0)}]);
    let mut uses = vec![
        (MESSAGES, message("Hi".into(), format!("container_{:048}", 0).into())),
        (MESSAGES, message(upload, Value::Null)),
        (RESPONSES, in_container(&format!("cntr_{:048}", 1).into())),
    ];
    let unfinished = red.request(Method::POST, RESPONSES).json(&request(json!({"stream": true})));
    let mut unfinished = unfinished.send().await.unwrap();
    let mut received = String::new();
    while !received.contains("cntr_") {
        received.push_str(&String::from_utf8_lossy(&unfinished.chunk().await.unwrap().unwrap()));
    }
    drop(unfinished);
    uses.extend(create_state(&red, json!({})).await.map(|body| (RESPONSES, body)));
    cluster.restart(1).await.unwrap();
    for node in &cluster.clients {
        wait_until(async || post(node, RESPONSES, &request(json!({}))).await.status == 200).await;
        for (path, body) in &uses {
            let calls = provider.calls();
            assert_eq!(post(&node.with_key(blue.key()), path, body).await.status, 404);
            assert_eq!(provider.calls(), calls);
            assert_eq!(post(&node.with_key(red.key()), path, body).await.status, 200);
        }
    }
}

#[tokio::test]
async fn a_response_that_repeats_an_id_does_not_change_its_owner() {
    let provider = Provider::start().await;
    let app = provider.app().start().await.unwrap();
    let (red, blue) = teams(&app.client).await;
    let cited = json!([{"role": "user", "content": [{"type": "input_file", "file_id": "file-outside"}]}]);
    let outside = [
        in_container(&"cntr_outside".into()),
        request(json!({"metadata": {"cntr": "cntr_outside"}})),
        request(json!({"conversation": "conv_outside", "metadata": {"cntr": "cntr_earlier"}})),
        request(json!({"input": cited, "tools": [{"type": "code_interpreter", "container": "cntr_earlier"}]})),
    ];
    for client in [&red, &blue, &red] {
        assert_eq!(statuses(client, &outside).await, [200; 4]);
    }
    let ids = |digits: usize| {
        let id = |kind: &str| format!("{kind}_{}", "7".repeat(digits));
        json!({"metadata": {"ci": id("ci"), "msg": id("msg"), "cntr": id("cntr"), "cfile": id("cfile")}})
    };
    // A self-hosted server can issue a short item ID twice.
    for (digits, expected) in [(48, [404; 4]), (3, [200, 200, 404, 404])] {
        let uses = create_state(&red, ids(digits)).await;
        create_state(&blue, ids(digits)).await;
        assert_eq!((statuses(&red, &uses).await, statuses(&blue, &uses).await), ([200; 4], expected));
    }
}

#[tokio::test]
async fn state_stays_with_its_team_or_else_its_user_or_key() {
    let provider = Provider::start().await;
    let app = provider.app().start().await.unwrap();
    let (red, blue) = teams(&app.client).await;
    cli(&app, "user create ann").await;
    let laptop = key(&app.client, json!({"name": "laptop", "user": "ann"})).await;
    let desktop = key(&app.client, json!({"name": "desktop", "user": "ann"})).await;
    let script = key(&app.client, json!({"name": "script"})).await;
    let of_team = create_state(&red, json!({})).await;
    let of_user = create_state(&laptop, json!({})).await;
    let of_key = create_state(&script, json!({})).await;
    assert_eq!(statuses(&desktop, &of_user).await, [200; 4]);
    for (client, uses) in [(&script, &of_user), (&script, &of_team), (&app.client, &of_key), (&red, &of_user)] {
        assert_eq!(statuses(client, uses).await, [404; 4]);
    }
    cli(&app, "key update one --team blue").await;
    cli(&app, "key update script --team red").await;
    wait_until(async || statuses(&red, &of_team).await == [404; 4]).await;
    wait_until(async || statuses(&script, &of_team).await == [200; 4]).await;
    assert_eq!(statuses(&script, &of_key).await, [200; 4]);
    assert_eq!(statuses(&blue, &of_team).await, [404; 4]);
}

#[tokio::test]
async fn a_database_outage_stops_only_unknown_ids_and_new_state_gets_its_owner_afterward() {
    let provider = Provider::start().await;
    let mut postgres = PostgresServer::start().unwrap();
    let url = postgres.create_database("gateway").unwrap();
    let app = provider.app().set("identity.database_url", url).start().await.unwrap();
    let (red, blue) = teams(&app.client).await;
    let before = create_state(&red, json!({})).await;
    assert_eq!(statuses(&blue, &before).await, [404; 4]);
    postgres.kill().unwrap();
    let reply = post(&blue, RESPONSES, &before[2]).await;
    assert_eq!((reply.status, reply.header("retry-after"), provider.calls()), (503, "1", 1));
    let during = create_state(&red, json!({})).await;
    for uses in [&before, &during] {
        assert_eq!(post(&red, RESPONSES, &uses[2]).await.status, 200);
        assert_eq!(statuses(&blue, uses).await, [503; 4]);
    }
    postgres.restart().unwrap();
    // Two responses created four IDs each, and two more ran in those containers.
    wait_until(async || postgres.sql("gateway", "SELECT count(*) FROM state_owners").unwrap().contains("14")).await;
    wait_until(async || statuses(&blue, &during).await == [404; 4]).await;
    assert_eq!(statuses(&red, &during).await, [200; 4]);
}
