//! Origin checks, guardrails and size limits on the MCP endpoints.

use super::setup::{McpClient, McpReply, McpStream, add_server, admin_ok, grant};
use crate::rig::{app, usage_row_for};
use reqwest::Method;
use serde_json::json;
use support::GatewayClient;
use support::mcp::{Generation, McpServer};

const EMAIL: &str = "ann@acme.com";

#[tokio::test]
async fn guardrails_apply_to_arguments_and_results() {
    let app = app().set("seal.key", "a key that is long enough for the test").start().await.unwrap();
    let reader = crate::capture::start_capture(&app.client, "key:test").await;
    let server = add_server(&app.client, "crm", Generation::Both, json!({})).await;
    grant(&app.client, "crm", "key:test", &[]).await;
    let put = async |path: &str, body| admin_ok(&app.client, Method::PUT, &format!("/firewall/{path}"), body).await;
    put("rules/email", json!({ "mode": "redact" })).await;
    put("rules/project", json!({ "mode": "enforce", "words": ["bluebird"], "unreadable": "pass" })).await;
    let client = McpClient::modern(&app.client, "/mcp");

    // Fields that are metadata or signed reasoning in a model request are plain data here.
    let thinking = json!({ "type": "thinking", "signature": EMAIL, "thinking": EMAIL });
    let arguments = json!({ "text": format!("Write to {EMAIL}."), "id": EMAIL, "block": thinking, EMAIL: 1 });
    let reply = client.call("crm__echo", arguments).await;
    assert!(reply.text().starts_with("Write to <EMAIL_"), "{reply:?}");
    assert_eq!(usage_row_for(&app.client, reply.request_id()).await["findings"], "email=redact:5");
    let region = client.with_header("mcp-param-region", EMAIL).call("crm__region", json!({ "region": EMAIL })).await;
    assert!(!region.is_error(), "{region:?}");
    client.call("crm__echo", json!({ "text": "Project Bluebird" })).await.assert_error("Guardrail \"project\"");
    assert_eq!(server.calls().len(), 2);
    assert!(
        !format!("{:?}", server.requests().iter().map(|it| (&it.headers, &it.text)).collect::<Vec<_>>())
            .contains(EMAIL)
    );

    // A trusted tool receives the value, which is then redacted in its result.
    put("settings", json!({ "trusted_tools": ["crm__echo"] })).await;
    let reply = client.call("crm__echo", json!({ "text": EMAIL })).await;
    assert_eq!(server.calls()[2].body["params"]["arguments"]["text"], EMAIL);
    assert!(reply.text().starts_with("<EMAIL_") && !reply.last().to_string().contains(EMAIL), "{reply:?}");
    assert_capture_is_redacted(&reader, &reply).await;

    // A rule for requests also scans results, because a model reads them.
    put("rules/letters", json!({ "mode": "enforce", "pattern": "x{12}", "looks_at": "requests" })).await;
    let reply = client.call("crm__large", json!({ "bytes": 12 })).await;
    reply.assert_error("Guardrail \"letters\" blocked the MCP server's response. The server has already processed");
    assert_eq!(usage_row_for(&app.client, reply.request_id()).await["findings"], "letters=enforce:1");

    // The body of an HTTP error is not scanned, so it is not shown.
    server.script(|script| script.call_status = Some(400));
    client.call("crm__echo", json!({})).await.assert_error("the server returned HTTP 400. The request did not run.");
    check_forbidden_calls(&client, &server).await;
    check_unusual_places(&app.client, &server).await;

    put("settings", json!({ "coding_agent": "key:test" })).await;
    let reply = client.call("crm__search", json!({ "text": EMAIL })).await;
    assert_eq!(reply.result()["structuredContent"]["text"], EMAIL);
    assert_capture_is_redacted(&reader, &reply).await;
    client.call("crm__search", json!({ "text": "bluebird" })).await.assert_error("Guardrail \"project\"");
}

async fn assert_capture_is_redacted(reader: &GatewayClient, reply: &McpReply) {
    let content = crate::capture::content(reader, reply.request_id()).await;
    for part in ["request", "response"].map(|part| content[part].to_string()) {
        assert!(part.contains("<EMAIL_") && !part.contains(EMAIL), "{content}");
    }
}

/// Checks that calls which the shared credentials do not allow leave the circuit breaker closed.
async fn check_forbidden_calls(client: &McpClient, server: &McpServer) {
    server.script(|script| script.call_status = Some(403));
    for _ in 0..5 {
        client.call("crm__echo", json!({})).await.assert_error("do not allow it");
    }
    server.script(|script| script.call_status = None);
}

/// Checks data that looks like a file, and members and headers that the method does not define.
async fn check_unusual_places(gateway: &GatewayClient, server: &McpServer) {
    // The Base64 encoding of `EMAIL`.
    let encoded = "YW5uQGFjbWUuY29t";
    let arguments = json!({
        "note": { "format": "markdown", "data": EMAIL },
        "table": { "format": "csv", "data": format!("a,{EMAIL}") },
        "event": format!("data: {EMAIL}"),
        "resource": { "mimeType": "text/plain", "blob": encoded },
    });
    let params =
        json!({ "name": "crm__search", "arguments": arguments, "ref": EMAIL, "cursor": EMAIL, "elicitationId": EMAIL });
    let message = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params, "x-note": EMAIL });
    let client = McpClient::legacy(gateway, "/mcp").await.with_header("mcp-param-note", EMAIL);
    let reply = client.send(&message).await;
    assert!(!reply.is_error(), "{reply:?}");
    assert_eq!(usage_row_for(gateway, reply.request_id()).await["findings"], "email=redact:9");
    let call = server.calls().pop().unwrap();
    assert!(!call.text.contains(EMAIL) && !call.text.contains(encoded), "{}", call.text);
    assert!(call.headers["mcp-param-note"].starts_with("<EMAIL_"), "{:?}", call.headers);
}

#[tokio::test]
async fn origins_and_sizes_are_checked_before_a_server_is_called() {
    let origins = vec!["*", "https://chat.example.org"];
    let limits = app().set("http.max_body_bytes", 4 << 20).set("http.max_bodies_mb", 8);
    let app =
        limits.set("upstream.max_response_bytes", 6 << 20).set("http.allowed_origins", origins).start().await.unwrap();
    let server = add_server(&app.client, "files", Generation::Modern, json!({})).await;
    grant(&app.client, "files", "key:test", &[]).await;
    let client = McpClient::modern(&app.client, "/mcp/files");

    for (origin, status) in [("https://chat.example.org", 200), ("https://other.example.org", 403)] {
        let page = client.with_header("origin", origin);
        assert_eq!(page.request("tools/list", json!({})).await.status, status);
        let preflight = page.http(Method::OPTIONS).header("access-control-request-method", "POST");
        assert_eq!(McpStream::open(preflight).await.finish().await.status, status);
    }
    // After DNS rebinding, a page's origin equals the request's host.
    let rebound = client.with_header("host", "other.example.org").with_header("origin", "http://other.example.org");
    assert_eq!(rebound.call("echo", json!({})).await.status, 403);

    for (bytes, message) in [(4 << 20, "exceeds the limit of 4,194,304 bytes"), (3 << 20, "MiB of memory")] {
        let reply = client.call("echo", json!({ "text": "x".repeat(bytes) })).await;
        assert!(reply.status == 413 && reply.text().contains(message), "{reply:?}");
    }
    assert!(server.calls().is_empty());

    client.call("large", json!({ "bytes": 6 << 20 })).await.assert_error("exceeds the limit of 6,291,456 bytes");
    client.call("large", json!({ "bytes": 5 << 20 })).await.assert_error("one response can use at most 4 MiB");
    assert_eq!(client.call("large", json!({ "bytes": 1_000_000 })).await.text().len(), 1_000_000);
}
