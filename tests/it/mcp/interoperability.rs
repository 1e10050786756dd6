//! Tests what real servers and clients expect of the gateway: separate sessions, resource links, scopes and imports.

use super::setup::{MODERN, McpClient, add_server, admin_ok, grant, register};
use crate::command::{command, gateway, output_text};
use crate::rig::{app, client_with};
use axum::Json;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use support::mcp::{Generation, McpServer, tool};

#[tokio::test]
async fn agents_that_share_a_key_do_not_share_a_servers_session() {
    let app = app().start().await.unwrap();
    let _new = add_server(&app.client, "new", Generation::Modern, json!({})).await;
    let _old = add_server(&app.client, "old", Generation::Legacy, json!({})).await;
    let offers_modern = async |path| {
        let reply = McpClient::modern(&app.client, path).request("server/discover", json!({})).await;
        let newer = McpClient::new(&app.client, path, "2099-01-01").request("tools/list", json!({})).await;
        assert_eq!(newer.last()["error"]["data"]["supported"], reply.result()["supportedVersions"]);
        reply.result()["supportedVersions"][0] == MODERN
    };
    grant(&app.client, "new", "key:test", &[]).await;
    assert!(offers_modern("/mcp").await, "a server without a grant has no effect");
    grant(&app.client, "old", "key:test", &["counter"]).await;
    for (path, expected) in [("/mcp", false), ("/mcp/old", false), ("/mcp/new", true)] {
        assert_eq!(offers_modern(path).await, expected, "{path}");
    }
    let named = |name| McpClient::modern(&app.client, "/mcp").with_header("x-tokligence-session", name);
    let handshake = || McpClient::legacy(&app.client, "/mcp/");
    let agents = [named("one"), named("two"), handshake().await, handshake().await];
    for expected in ["1", "2"] {
        for agent in &agents {
            assert_eq!(agent.call("old__counter", json!({})).await.text(), expected);
        }
    }
}

#[tokio::test]
async fn a_link_is_read_from_the_server_that_returned_it_and_only_with_its_grant() {
    let app = app().start().await.unwrap();
    let mut link = tool("link");
    link["_meta"] = json!({ "ui": { "resourceUri": "ui://panel" } });
    link["inputSchema"] = json!({ "anyOf": [{ "properties": { "tags": { "type": "array" } } }] });
    let mut servers = Vec::new();
    for (name, generation) in [("old", Generation::Legacy), ("new", Generation::Modern)] {
        let server = McpServer::start(generation).await;
        server.script(|script| script.tools = vec![link.clone()]);
        register(&app.client, name, &server, json!({})).await;
        grant(&app.client, name, "key:test", &[]).await;
        servers.push((name, server));
    }
    let client = McpClient::modern(&app.client, "/mcp");
    let list = client.request("tools/list", json!({})).await;
    assert_eq!(list.result()["tools"][0]["_meta"]["ui"]["resourceUri"], "ui://panel#mcp-server=new");
    assert_eq!(list.result()["tools"][0]["inputSchema"]["type"], "object");
    assert_eq!(list.result()["tools"][0]["inputSchema"]["anyOf"][0]["properties"]["tags"]["items"], json!({}));
    assert_eq!(client.request("resources/list", json!({})).await.result()["resources"], json!([]));

    let narrow = McpClient::modern(&client_with(&app, json!({ "name": "narrow" })).await, "/mcp");
    for (name, server) in &servers {
        grant(&app.client, name, "key:narrow", &["link"]).await;
        let result = client.call(&format!("{name}__link"), json!({ "text": "test://readme" })).await;
        let params = json!({ "uri": result.result()["content"][0]["uri"] });
        for reader in [client.clone(), McpClient::modern(&app.client, &format!("/mcp/{name}/"))] {
            assert_eq!(
                reader.request("resources/read", params.clone()).await.result()["contents"][0]["text"],
                "Read me"
            );
        }
        assert_eq!(narrow.request("resources/read", params).await.last()["error"]["code"], 403);
        assert_eq!(server.requests().iter().filter(|request| request.method() == "resources/read").count(), 2);
    }
    let web = client.call("new__link", json!({ "text": "https://a.test/" })).await;
    assert_eq!(web.result()["content"][0]["uri"], "https://a.test/");
    let unmarked = client.request("resources/read", json!({ "uri": "test://readme" })).await;
    assert_eq!(unmarked.last()["error"]["code"], -32602);
}

#[tokio::test]
async fn advertised_scopes_are_requested_unless_the_client_may_not_have_them() {
    let app = app().start().await.unwrap();
    for (name, expected) in [("allowed", json!(["allowed"])), ("forbidden", Value::Null)] {
        let server = McpServer::start(Generation::Modern).await;
        server.script(|script| {
            script.oauth_client = Some(("id".into(), "secret".into()));
            script.scopes = vec![name.to_owned()];
        });
        register(&app.client, name, &server, json!({ "oauth": { "client_id": "id" }, "client_secret": "secret" }))
            .await;
        assert!(server.requests().iter().any(|request| request.text.contains(&format!("scope={name}"))));
        let shown = admin_ok(&app.client, Method::GET, &format!("/mcp-servers/{name}"), Value::Null).await;
        assert_eq!(shown["settings"]["oauth"]["scopes"], expected, "{shown}");
    }
}

#[tokio::test]
async fn a_clients_configuration_file_is_imported_and_each_skipped_server_is_explained() {
    let app = app().start().await.unwrap();
    let server = McpServer::start(Generation::Modern).await;
    server.script(|script| script.required_headers = vec![("authorization".into(), "Bearer wiki-token".into())]);
    let url = server.url();
    let text = format!(
        r#"{{ // Saved by an editor.
        "servers": {{
            "Team Wiki": {{ "type": "http", "url": "{url}", "headers": {{ "Authorization": "Bearer wiki-token" }} }},
            "locked": {{ "url": "{url}" }},
            "files": {{ "command": "npx", "args": ["server-filesystem"] }},
        }} }}"#
    );
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>())
        .unwrap();
    for first in ["created", "exists"] {
        let output = gateway(&app.gateway, &["mcp", "import", file.path().to_str().unwrap(), "-o", "json"]).await;
        assert!(output.status.code() == Some(3) && !output_text(&output).contains("wiki-token"));
        let rows: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap();
        let row = |name: &str| rows.iter().find(|row| row["name"] == name).unwrap();
        assert_eq!(["team-wiki", "locked", "files"].map(|name| &row(name)["result"]), [first, "failed", "failed"]);
        assert!(
            row("locked")["reason"].to_string().contains("401")
                && row("files")["reason"].to_string().contains("bridge")
        );
    }
    grant(&app.client, "team-wiki", "key:test", &[]).await;
    assert_eq!(
        McpClient::modern(&app.client, "/mcp").call("team-wiki__echo", json!({ "text": "hi" })).await.text(),
        "hi"
    );
}

#[tokio::test]
async fn an_import_sends_a_variable_only_to_a_confirmed_host_and_never_the_gateways_own() {
    let app = app().start().await.unwrap();
    let wiki = McpServer::start(Generation::Modern).await;
    let other = McpServer::start(Generation::Modern).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let import = async |servers: &Value, flags: &[&str]| {
        std::fs::write(&file, json!({ "mcpServers": servers }).to_string()).unwrap();
        let endpoint = app.gateway.base_url();
        let mut import = command(&["mcp", "import", file.path().to_str().unwrap(), "--endpoint", &endpoint]);
        import.args(flags).env("TOKLIGENCE_ADMIN_KEY", app.client.admin_key());
        let output = import.env("WIKI", "wiki-token").env("CLOUD", "cloud-token").output().await.unwrap();
        assert!(!output_text(&output).contains("-token"), "{}", output_text(&output));
        (output.status.success(), output_text(&output))
    };
    let confirmed = format!("WIKI@{}", wiki.address());
    let trusted = json!({ "wiki": { "url": wiki.url(), "headers": { "Authorization": "Bearer ${WIKI}" } } });
    for flags in [&[][..], &["--yes"], &["--skip-test"]] {
        let (is_imported, output) = import(&trusted, flags).await;
        assert!(!is_imported && output.contains(&format!("--confirm '{confirmed}'")), "{output}");
    }
    // The file has changed since the script was written.
    for entry in [
        json!({ "url": other.url(), "headers": { "Authorization": "Bearer ${WIKI}" } }),
        json!({ "url": wiki.url(), "headers": { "Authorization": "${WIKI}${CLOUD}" } }),
        json!({ "url": format!("{}?key=${{env:WIKI}}", other.url()) }),
        json!({ "command": "mcp-remote", "args": [other.url(), "--header", "Key: ${WIKI:-none}"] }),
    ] {
        let (is_imported, output) = import(&json!({ "wiki": entry }), &["--confirm", &confirmed]).await;
        assert!(!is_imported && output.contains("was not confirmed"), "{output}");
    }
    let own = json!({ "own": { "url": other.url(), "headers": { "Key": "${TOKLIGENCE_ADMIN_KEY}" } } });
    let (is_imported, output) =
        import(&own, &["--confirm", &format!("TOKLIGENCE_ADMIN_KEY@{}", other.address())]).await;
    assert!(!is_imported && output.contains("TOKLIGENCE_ADMIN_KEY"), "{output}");
    assert!(wiki.requests().is_empty() && other.requests().is_empty());
    assert_eq!(app.client.admin(Method::GET, "/mcp-servers", None).await.unwrap().1["servers"], json!([]));

    assert!(import(&trusted, &["--confirm", &confirmed]).await.0);
    assert_eq!(wiki.requests()[0].headers["authorization"], "Bearer wiki-token");
}

/// Responds as a server that supports one revision and does not negotiate.
async fn respond_without_negotiating(Json(request): Json<Value>) -> (StatusCode, Json<Value>) {
    let result = match request["method"].as_str().unwrap() {
        "initialize" if request["params"]["protocolVersion"] == "2025-03-26" => json!({
            "protocolVersion": "2025-03-26",
            "capabilities": { "tools": {} },
            "serverInfo": { "name": "strict", "version": "1" },
        }),
        "notifications/initialized" => return (StatusCode::ACCEPTED, Json(Value::Null)),
        "tools/list" => json!({ "tools": [tool("echo")] }),
        "tools/call" => json!({ "content": [{ "type": "text", "text": "served" }] }),
        _ => {
            let error = json!({ "code": -32000, "message": "Unsupported protocol version" });
            return (StatusCode::BAD_REQUEST, Json(json!({ "jsonrpc": "2.0", "error": error })));
        }
    };
    (StatusCode::OK, Json(json!({ "jsonrpc": "2.0", "id": request["id"], "result": result })))
}

#[tokio::test]
async fn a_server_that_rejects_newer_revisions_is_offered_older_ones() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/mcp", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, axum::routing::post(respond_without_negotiating)).into_future());
    let app = app().start().await.unwrap();
    admin_ok(&app.client, Method::POST, "/mcp-servers", json!({ "name": "strict", "url": url })).await;
    grant(&app.client, "strict", "key:test", &[]).await;
    assert_eq!(McpClient::modern(&app.client, "/mcp").call("strict__echo", json!({})).await.text(), "served");
}
