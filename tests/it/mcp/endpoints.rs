//! Tests `/mcp` and `/mcp/NAME` with clients and servers of both protocol generations.

use super::setup::{LEGACY, MODERN, McpClient, McpStream, add_server, admin_ok, grant, register};
use crate::rig::{app, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use support::mcp::{Generation, McpServer, tool};
use support::{GatewayClient, TestApp};

/// Starts a gateway with the modern server `new` and the legacy server `old`.
async fn start() -> (TestApp, [McpServer; 2]) {
    let app = app().start().await.unwrap();
    let new = add_server(&app.client, "new", Generation::Modern, json!({})).await;
    let old = add_server(&app.client, "old", Generation::Legacy, json!({})).await;
    for name in ["new", "old"] {
        grant(&app.client, name, "key:test", &[]).await;
    }
    (app, [new, old])
}

async fn both_clients(gateway: &GatewayClient, path: &str) -> [McpClient; 2] {
    [McpClient::modern(gateway, path), McpClient::legacy(gateway, path).await]
}

#[tokio::test]
async fn every_revision_calls_the_tools_of_every_generation_and_unknown_fields_survive() {
    let (app, servers) = start().await;
    for revision in ["2025-03-26", LEGACY, "2025-11-25", MODERN] {
        let client = McpClient::new(&app.client, "/mcp", revision);
        if revision != MODERN {
            assert_eq!(client.initialize().await.result()["protocolVersion"], revision);
        }
        // Both servers have a tool named `search`.
        let tools = client.tools().await;
        assert!(["new__search", "old__search"].iter().all(|name| tools.contains(&name.to_string())), "{tools:?}");
        for (name, server) in ["new", "old"].into_iter().zip(&servers) {
            let arguments = json!({ "text": revision, "nested": { "list": [1, 2.5, null] } });
            let meta = json!({ "example.com/trace": 7 });
            let params =
                json!({ "name": format!("{name}__echo"), "arguments": arguments, "_meta": meta, "x-new": true });
            let reply = client.request("tools/call", params).await;
            assert_eq!((reply.text(), &reply.last()["id"]), (revision, &json!(client.last_id())));
            assert_eq!(reply.result()["structuredContent"], arguments);
            assert!(!reply.result()["x-extra"].is_null(), "{reply:?}");
            assert!(revision != MODERN || reply.result()["resultType"] == "complete", "{reply:?}");
            let received = server.calls().pop().unwrap();
            let params = &received.body["params"];
            assert_eq!((&params["name"], &params["arguments"]), (&json!("echo"), &arguments));
            assert_eq!((&params["x-new"], &params["_meta"]["example.com/trace"]), (&json!(true), &json!(7)));
        }
    }
    assert_eq!(servers[0].calls()[0].headers["mcp-name"], "echo", "the header is renamed with the body");

    let modern = McpClient::modern(&app.client, "/mcp");
    let discovery = modern.request("server/discover", json!({})).await;
    assert_eq!(discovery.result()["supportedVersions"], json!(["2025-11-25", LEGACY, "2025-03-26"]));
    assert_eq!(discovery.result()["capabilities"], json!({ "tools": {}, "resources": {} }));
    let list = modern.request("tools/list", json!({})).await;
    let cache = ["resultType", "ttlMs", "cacheScope"].map(|field| list.result()[field].clone());
    assert_eq!(cache, [json!("complete"), json!(60_000), json!("private")]);

    for name in ["new", "old"] {
        for client in both_clients(&app.client, &format!("/mcp/{name}")).await {
            assert!(client.tools().await.contains(&"echo".to_owned()));
            assert_eq!(client.call("echo", json!({ "text": "hi" })).await.text(), "hi");
            client.call(&format!("{name}__echo"), json!({})).await.assert_error("does not exist");
            assert_eq!(client.request("prompts/list", json!({})).await.result()["prompts"][0]["name"], "greeting");
            assert!(client.request("prompts/get", json!({ "name": "greeting" })).await.result()["messages"].is_array());
            let read = client.request("resources/read", json!({ "uri": "test://readme" })).await;
            assert_eq!(read.result()["contents"][0]["uri"], "test://readme");
            let progress = client.call_with_meta("progress", json!({}), json!({ "progressToken": "p" })).await;
            let tokens: Vec<_> = progress.messages.iter().map(|message| &message["params"]["progressToken"]).collect();
            assert_eq!(tokens, [&json!("p"), &json!("p"), &Value::Null]);
            assert!(client.call("fail", json!({})).await.is_error());
            assert!(client.call("rpc_error", json!({})).await.last()["error"]["code"].is_i64());
        }
    }
    rejects_protocol_violations(&app.client, &servers[0]).await;
}

async fn rejects_protocol_violations(gateway: &GatewayClient, modern_server: &McpServer) {
    let sent = modern_server.requests().len();
    let [modern, legacy] = both_clients(gateway, "/mcp/new").await;
    let ping = json!({ "jsonrpc": "2.0", "id": 1, "method": "ping" });
    assert_eq!(legacy.send(&ping).await.result(), &json!({}));
    let mismatch = modern.with_header("mcp-name", "search");
    let future = McpClient::new(gateway, "/mcp", "2099-01-01");
    for (reply, status, code) in [
        (legacy.send(&json!([ping])).await, 400, -32600),
        (McpStream::open(legacy.http(Method::POST).body("{")).await.finish().await, 400, -32700),
        (mismatch.call("echo", json!({})).await, 400, -32020),
        (modern.call("region", json!({ "region": "eu" })).await, 400, -32020),
        (future.send(&ping).await, 400, -32022),
        (modern.request("tasks/get", json!({})).await, 404, -32601),
        (legacy.request("Tools/Call", json!({ "name": "echo" })).await, 200, -32601),
        (McpClient::modern(gateway, "/mcp").request("prompts/list", json!({})).await, 404, -32601),
        (legacy.request("tools/call", json!({})).await, 200, -32602),
        (legacy.with_header("mcp-session-id", "garbled").send(&ping).await, 404, 404),
        (McpStream::open(legacy.http(Method::GET)).await.finish().await, 405, 405),
    ] {
        assert_eq!((reply.status, &reply.last()["error"]["code"]), (status, &json!(code)), "{reply:?}");
    }
    assert_eq!(modern_server.requests().len(), sent);
    assert!(!modern.with_header("mcp-param-region", "eu").call("region", json!({ "region": "eu" })).await.is_error());
    assert!(!modern.with_header("mcp-session-id", "ignored").call("echo", json!({})).await.is_error());
    let only_json = legacy.with_header("accept", "application/json");
    let reply = only_json.call_with_meta("progress", json!({}), json!({ "progressToken": 1 })).await;
    assert_eq!((reply.header("content-type"), reply.is_error()), ("application/json", false));
    let only_json = McpClient::legacy(gateway, "/mcp/old").await.with_header("accept", "application/json");
    only_json.call("elicit", json!({})).await.assert_error("does not support elicitation");
}

#[tokio::test]
async fn all_pages_and_unusual_names_are_listed_and_callable() {
    let app = app().start().await.unwrap();
    let long = "x".repeat(65);
    let names = ["a__b", "a.b", "a_b", "a/b", &long, &format!("{long}y")];
    let mut unusual = tool("schemas");
    unusual["outputSchema"] = json!({ "type": "object", "properties": { "n": { "type": "number" } } });
    unusual["x-vendor"] = json!({ "kept": true });
    let server = McpServer::start(Generation::Legacy).await;
    server.script(|script| {
        script.tools = names.iter().map(|name| tool(name)).chain([unusual.clone()]).collect();
        script.page_size = 2;
    });
    register(&app.client, "odd", &server, json!({})).await;
    grant(&app.client, "odd", "key:test", &[]).await;

    let client = McpClient::modern(&app.client, "/mcp");
    let listed = client.tools().await;
    for name in &listed {
        let is_portable = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
        assert!(is_portable && format!("mcp__tokligence__{name}").len() <= 64, "{name}");
        assert!(!client.call(name, json!({})).await.is_error());
    }
    let mut called: Vec<_> = server.calls().iter().map(|call| call.body["params"]["name"].to_string()).collect();
    called.sort();
    called.dedup();
    assert_eq!((listed.len(), called.len()), (names.len() + 1, names.len() + 1));
    let list = McpClient::modern(&app.client, "/mcp/odd").request("tools/list", json!({})).await;
    assert!(list.result()["tools"].as_array().unwrap().contains(&unusual), "{list:?}");
}

#[tokio::test]
async fn a_call_that_may_have_run_is_never_repeated_and_a_failing_server_affects_no_other() {
    let (app, servers) = start().await;
    let client = McpClient::legacy(&app.client, "/mcp").await;
    let tools = client.tools().await;
    for (name, server) in ["new", "old"].into_iter().zip(&servers) {
        let reply = client.call(&format!("{name}__disconnect"), json!({})).await;
        reply.assert_error("may have run, so the gateway did not retry it");
        reply.assert_error(reply.request_id());
        assert_eq!(server.calls().len(), 1);
        assert_eq!(client.call(&format!("{name}__echo"), json!({ "text": "again" })).await.text(), "again");
    }
    let [new, old] = servers;
    // A lost session proves that the call did not run, so it is sent in a new session.
    old.forget_sessions();
    assert_eq!(client.call("old__echo", json!({ "text": "new session" })).await.text(), "new session");
    assert_eq!(old.calls().len(), 3);
    assert_eq!(old.requests().iter().filter(|request| request.http_method == "GET").count(), 2, "one for each session");

    assert_eq!(client.http(Method::DELETE).send().await.unwrap().status(), 405);
    assert_eq!(old.requests().pop().unwrap().http_method, "DELETE");

    for (status, advice) in [(500, "may have run"), (429, "The request did not run. Try again in 7 s.")] {
        new.script(|script| script.call_status = Some(status));
        // A failure also starts a health check, whose request can arrive at any time.
        let calls = || new.requests().iter().filter(|request| request.body["method"] == "tools/call").count();
        let sent = calls();
        client.call("new__echo", json!({})).await.assert_error(advice);
        assert_eq!(calls(), sent + 1);
    }
    new.script(|script| script.call_status = None);

    admin_ok(&app.client, Method::PATCH, "/mcp-servers/new", json!({ "timeout_s": 1 })).await;
    client.call("new__wait", json!({})).await.assert_error("did not respond within 1 s. The request may have run");
    wait_until(async || new.cancellations() == 1).await;

    old.stop().await;
    client.call("old__echo", json!({})).await.assert_error("The request did not run");
    assert_eq!(client.tools().await, tools);
    assert_eq!(client.call("new__echo", json!({ "text": "up" })).await.text(), "up");
}
