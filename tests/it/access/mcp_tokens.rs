//! An MCP client finds the company's identity provider, and uses its access token in place of an API key.

use super::company::{Company, employee};
use super::issuer::merged;
use crate::mcp::setup::{McpClient, add_server, grant};
use serde_json::{Value, json};
use support::mcp::Generation;

#[tokio::test]
async fn an_mcp_client_discovers_the_identity_provider_and_calls_tools_with_its_token() {
    let company = Company::start().await;
    let gateway = &company.app.client;
    let server = add_server(gateway, "wiki", Generation::Legacy, json!({})).await;
    grant(gateway, "wiki", "team:red", &["echo"]).await;

    let anonymous = reqwest::Client::builder().no_proxy().build().unwrap();
    for path in ["/mcp", "/mcp/wiki"] {
        let response = anonymous.post(gateway.url(path)).send().await.unwrap();
        let url = gateway.url(&format!("/.well-known/oauth-protected-resource{path}"));
        assert_eq!(response.status(), 401);
        assert_eq!(response.headers()["www-authenticate"], format!(r#"Bearer realm="mcp", resource_metadata="{url}""#));
        let metadata: Value = anonymous.get(url).send().await.unwrap().json().await.unwrap();
        assert_eq!(metadata["resource"], gateway.url(path));
        assert_eq!(metadata["authorization_servers"], json!([gateway.url(""), company.issuer.url]));
    }

    let ann = employee("ann", &["red"]);
    let client = McpClient::legacy(&company.token(&ann).0, "/mcp").await;
    assert_eq!(client.tools().await, ["wiki__echo"]);
    // The MCP session outlives the token with which it started.
    let refreshed = company.token(&merged(ann.clone(), &json!({ "jti": "2" })));
    assert_eq!(client.via(&refreshed.0).call("wiki__echo", json!({ "text": "hi" })).await.text(), "hi");
    assert!(server.requests().iter().all(|request| !request.headers.contains_key("authorization")));

    let bob = McpClient::legacy(&company.token(&employee("bob", &["blue"])).0, "/mcp").await;
    assert_eq!(bob.tools().await, [""; 0]);
    bob.call("wiki__echo", json!({})).await.assert_error("do not have access");

    let other_audience = company.token(&merged(ann, &json!({ "aud": "another-service" })));
    let reply = client.via(&other_audience.0).call("wiki__echo", json!({})).await;
    assert!(reply.status == 401 && reply.header("www-authenticate").contains("invalid_token"), "{reply:?}");
    assert_eq!(server.calls().len(), 1);
}

#[tokio::test]
async fn clients_that_are_registered_with_the_identity_provider_keep_signing_in_there() {
    let audiences = vec!["https://gateway.example.com/mcp"];
    let company = Company::start_with("", |app| app.set("issuers.company.audiences", audiences)).await;
    let metadata = company.root.get("/.well-known/oauth-protected-resource/mcp").await;
    assert_eq!(metadata["authorization_servers"], json!([company.issuer.url, company.app.client.url("")]));
}
