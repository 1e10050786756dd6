//! MCP clients sign in through the gateway, and get tokens that work only for MCP.

use super::authorization_server::{ProtectedServer, parameter};
use super::setup::{McpClient, add_server, grant};
use crate::access::company::{Caller, Company, GROUPS, assert_rejected, without_sso};
use crate::matrix::operations::mcp::start_tls_proxy;
use crate::rig::{GATEWAYD, wait_until};
use futures_util::future::join_all;
use serde_json::{Value, json};
use support::mcp::Generation;
use support::{ChatReply, Cluster, ClusterBuilder, Distance, PostgresServer};

const CONSENT: &str = "POST /api/v1/me/mcp-clients";
const REDIRECT: &str = "http://127.0.0.1:4000/done";
/// The example in appendix B of RFC 7636.
const VERIFIER: &str = "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk";
const CHALLENGE: &str = "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM";

/// Registers a client with the types of redirect URI that Claude Code, Cursor and VS Code use.
async fn register(gateway: &Caller, name: &str) -> String {
    let uris = ["http://127.0.0.1/done", "cursor://anysphere.cursor-mcp/oauth/callback", "https://vscode.dev/redirect"];
    let client = gateway.send_ok("POST /oauth/register", json!({ "client_name": name, "redirect_uris": uris })).await;
    client["client_id"].as_str().unwrap().to_owned()
}

fn query(client: &str) -> String {
    format!(
        "response_type=code&client_id={client}&redirect_uri={REDIRECT}&state=a%26b&code_challenge={CHALLENGE}\
         &code_challenge_method=S256"
    )
}

/// Consents to a client for the endpoint `path`, and returns the client's token request.
async fn consent(user: &Caller, path: &str) -> String {
    let client = register(user, "Editor").await;
    let query = format!("{}&resource={}", query(&client), user.0.url(path));
    let url = &user.send_ok(CONSENT, json!({ "query": query, "allow": true })).await["redirect_url"];
    assert_eq!([parameter(url, "state"), parameter(url, "iss")], ["a&b".to_owned(), user.0.url("")]);
    let code = parameter(url, "code");
    format!(
        "grant_type=authorization_code&code={code}&client_id={client}&redirect_uri={REDIRECT}&code_verifier={VERIFIER}"
    )
}

async fn redeem(gateway: &Caller, form: &str) -> ChatReply {
    gateway.post_form("/oauth/token", form.to_owned()).await
}

/// Signs a client in, and returns its token response.
pub(super) async fn sign_in(user: &Caller, path: &str) -> Value {
    redeem(user, &consent(user, path).await).await.json()
}

async fn status(client: &Caller, path: &str) -> u16 {
    McpClient::modern(&client.0, path).request("tools/list", json!({})).await.status
}

/// Starts a cluster with the team red and one distant follower. Also returns an admin client for each node.
pub(super) async fn three_nodes() -> (PostgresServer, Cluster, Vec<Caller>) {
    let postgres = PostgresServer::start().unwrap();
    let url = postgres.create_database("gateway").unwrap();
    let cluster = ClusterBuilder::new(GATEWAYD, 3).set("identity.database_url", url).start().await.unwrap();
    let nodes: Vec<Caller> = cluster.clients.iter().map(|client| Caller(client.with_key(client.admin_key()))).collect();
    nodes[0].send_ok("POST ~/teams", json!({ "name": "red" })).await;
    cluster.set_node_distance(if cluster.leader().await.unwrap() == 3 { 2 } else { 3 }, Distance::ms(150));
    (postgres, cluster, nodes)
}

#[tokio::test]
async fn a_token_works_only_at_its_resource_with_its_users_grants_and_budget() {
    let company = Company::start().await;
    let root = &company.root;
    let _wiki = add_server(&root.0, "wiki", Generation::Modern, json!({ "limits": { "price_usd": 1 } })).await;
    grant(&root.0, "wiki", "team:red", &["echo"]).await;
    let ann = company.sign_in("ann", &["red", "owners"]).await;
    let tokens = sign_in(&ann, "/mcp").await;
    assert!(tokens["expires_in"].as_u64().unwrap() <= 3_600 && tokens.get("email").is_none());
    let all = root.with_tokens(&tokens);
    let as_key = root.with_secret(&all.0.key().replacen("mcp_", "tok_", 1));
    for route in ["GET /v1/models", "GET /v1/files", "GET /me", "GET ~/keys", "GET /api/v1/me/mcp-servers", CONSENT] {
        assert_eq!([all.status(route).await, as_key.status(route).await], [401, 401], "{route}");
    }
    assert_eq!(all.chat("small", &[]).await, 401);
    let one = root.with_tokens(&root.refresh(&sign_in(&ann, "/mcp/wiki").await).await.json());
    assert_eq!(join_all(["/mcp/wiki", "/mcp", "/mcp/other"].map(|path| status(&one, path))).await, [200, 401, 401]);
    assert_eq!(status(&root.with_secret(one.0.key().strip_suffix("_wiki").unwrap()), "/mcp").await, 401);

    let bob = root.with_tokens(&sign_in(&company.sign_in("bob", &["blue"]).await, "/mcp").await);
    assert_eq!(McpClient::modern(&bob.0, "/mcp").tools().await, [""; 0]);
    root.send_ok("PUT ~/quotas/user:ann", json!({ "budget_usd": 1.5 })).await;
    let client = McpClient::modern(&all.0, "/mcp");
    assert_eq!(client.call("wiki__echo", json!({ "text": "hi" })).await.text(), "hi");
    client.call("wiki__echo", json!({})).await.assert_error("budget");

    let unused = consent(&ann, "/mcp").await;
    ann.send_ok("DELETE /api/v1/sign-in", Value::Null).await;
    assert_eq!(status(&all, "/mcp").await, 401);
    assert_rejected(&redeem(root, &unused).await, 400, "invalid_grant");
    assert_rejected(&root.refresh(&tokens).await, 400, "invalid_grant");
}

#[tokio::test]
async fn a_sign_in_has_exactly_the_permissions_that_its_connection_lists() {
    let company = Company::start().await;
    let (_app, without_sso) = without_sso(|app| app).await;
    let invited = without_sso.onboard("ann@example.com", json!({ "team": "red" })).await;
    for (root, ann) in [(&company.root, company.sign_in("ann", &["red"]).await), (&without_sso, invited)] {
        let _wiki = add_server(&root.0, "wiki", Generation::Modern, json!({ "personal_token": {} })).await;
        grant(&root.0, "wiki", "team:red", &[]).await;
        ann.send_ok("PUT /api/v1/me/mcp-servers/wiki/token", json!({ "token": "t" })).await;
        let device = ann.device_login().await;
        let client = sign_in(&ann, "/mcp").await;
        let listed = root.get("~/mcp-connections").await["connections"].clone();
        for (tokens, connection) in [(&device, &listed[0]), (&client, &listed[1])] {
            for tokens in [tokens, &root.refresh(tokens).await.json()] {
                let program = root.with_tokens(tokens);
                let call = McpClient::modern(&program.0, "/mcp").call("wiki__echo", json!({ "text": "hi" })).await;
                let observed = [
                    (program.chat("small", &[]).await == 200).then_some("models"),
                    (status(&program, "/mcp/wiki").await == 200).then_some("tools"),
                    (call.status == 200 && !call.is_error()).then_some("accounts"),
                ];
                assert_eq!(json!(Vec::from_iter(observed.into_iter().flatten())), connection["permissions"]);
            }
        }
        assert_eq!([&listed[0]["permissions"], &listed[0]["client"]], [&json!(["models"]), &json!("Device login")]);
        let program = root.with_tokens(&device);
        assert_eq!(program.get("/api/v1/me/mcp-servers").await["servers"], json!([]));

        let disconnect = format!("DELETE /api/v1/me/mcp-clients/{}", listed[0]["id"].as_str().unwrap());
        ann.send_ok(&disconnect, Value::Null).await;
        assert_eq!([program.status("GET /v1/models").await, root.refresh(&device).await.status], [401, 401]);
        assert_eq!(ann.get("/api/v1/me/mcp-clients").await["connections"], json!([listed[1]]));
    }
}

#[tokio::test]
async fn a_changed_redirect_client_verifier_or_resource_is_rejected() {
    let (_app, root) = without_sso(|app| app).await;
    let ann = root.onboard("ann@example.com", json!({ "team": "red" })).await;
    let long = format!("https://a.test/{}", "x".repeat(600));
    for uri in ["http://a.test/", "javascript://a/%0Aalert(1)", "https://a.test/#x", "https://a@b.test/", &long] {
        root.expect_rejection("POST /oauth/register", json!({ "redirect_uris": [uri] }), 400, "invalid_redirect").await;
    }
    root.expect_rejection("POST /oauth/register", json!({ "client_name": "x".repeat(20_000) }), 413, "16 KiB").await;
    let valid = query(&register(&root, "Editor").await);
    for (old, new, problem) in [
        (REDIRECT, "https://other.test/done", "redirect URI"),
        (REDIRECT, "https://vscode.dev:444/redirect", "redirect URI"),
        ("/done", "/done/more", "redirect URI"),
        ("/done", "/done?next=1", "redirect URI"),
        ("&state", "&redirect_uri=https://vscode.dev/redirect&state", "two values"),
        ("&state", "&resource=https://other.test/mcp&state", "another address"),
        ("S256", "plain", "PKCE"),
        ("client_id=", "client_id=x", "not registered"),
    ] {
        ann.expect_rejection(CONSENT, json!({ "query": valid.replace(old, new), "allow": true }), 400, problem).await;
    }
    for uri in ["cursor://anysphere.cursor-mcp/oauth/callback", "https://vscode.dev/redirect"] {
        let denied = ann.send_ok(CONSENT, json!({ "query": valid.replace(REDIRECT, uri), "allow": false })).await;
        assert!(denied["redirect_url"].as_str().unwrap().starts_with(&format!("{uri}?error=access_denied&state=")));
    }
    let key = ann.key("POST /api/v1/me/keys", json!({ "name": "laptop" })).await;
    key.expect_rejection(CONSENT, json!({ "query": valid, "allow": true }), 403, "instead of an API key").await;

    let form = consent(&ann, "/mcp/wiki").await;
    for (old, new) in [(VERIFIER, CHALLENGE), (":4000", ":4001"), ("client_id=", "client_id=x"), ("code=", "code=00")] {
        assert_rejected(&redeem(&root, &form.replace(old, new)).await, 400, "invalid_grant");
    }
    assert_rejected(&redeem(&root, &format!("{form}&resource={}", root.0.url("/mcp"))).await, 400, "invalid_target");
    let tokens = redeem(&root, &form).await.json();
    let refresh =
        format!("grant_type=refresh_token&client_id=x&refresh_token={}", tokens["refresh_token"].as_str().unwrap());
    assert_rejected(&redeem(&root, &refresh).await, 400, "invalid_grant");
    assert_eq!(root.refresh(&tokens).await.status, 200);
    assert_rejected(&redeem(&root, &refresh).await, 400, "invalid_grant");
}

#[tokio::test]
async fn an_earlier_consent_does_not_make_the_gateway_a_confused_deputy() {
    let (_app, root) = without_sso(|app| app).await;
    let browser = reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none()).build().unwrap();
    let link = root.0.url(&format!("/console/join/{}", root.invite("ann@example.com", json!({ "team": "red" })).await));
    let joined = browser.post(link).header("sec-fetch-site", "same-origin").send().await.unwrap();
    let cookie = joined.headers()["set-cookie"].to_str().unwrap().split(';').next().unwrap();
    let url = root.0.url(&format!("/console/authorize?{}", query(&register(&root, "<b>Editor\u{202e}").await)));
    let allow = async |site: &str| {
        let request = browser.post(&url).header("cookie", cookie).header("sec-fetch-site", site);
        request.header("content-type", "application/x-www-form-urlencoded").body("decision=allow").send().await.unwrap()
    };
    assert_eq!(browser.get(&url).send().await.unwrap().status(), 401);
    assert!(allow("same-origin").await.headers()["refresh"].to_str().unwrap().contains("/done?code="));
    assert_eq!(allow("cross-site").await.status(), 403);
    let page = browser.get(format!("{url}&decision=allow&prompt=none")).header("cookie", cookie).send().await.unwrap();
    assert!(page.headers()["content-security-policy"].to_str().unwrap().contains("frame-ancestors 'none'"));
    assert!(!page.headers().contains_key("refresh"));
    let page = page.text().await.unwrap();
    assert!(
        page.contains("&lt;b&gt;Editor</bdi>") && page.contains("127.0.0.1:4000") && !page.contains("code="),
        "{page}"
    );
    assert!(page.contains("<ul><li>All granted MCP servers</li><li>Connected accounts and personal tokens</li></ul>"));
    let page = browser.get(root.0.url("/console/device")).header("cookie", cookie).send().await.unwrap();
    assert!(page.text().await.unwrap().contains("<ul><li>Models and their web search</li></ul>"));
}

#[tokio::test]
async fn codes_and_refresh_tokens_work_once_and_revocations_reach_all_nodes() {
    let (postgres, _cluster, nodes) = three_nodes().await;
    let root = &nodes[0];
    let ann = root.onboard("ann@example.com", json!({ "team": "red" })).await;
    let everywhere = async |tokens: &Value, expected: u16| {
        for node in &nodes {
            wait_until(async || status(&node.with_tokens(tokens), "/mcp").await == expected).await;
        }
    };
    let winner = |mut replies: Vec<ChatReply>| {
        replies.sort_by_key(|reply| reply.status);
        assert_eq!(replies.iter().map(|reply| reply.status).collect::<Vec<_>>(), [200, 400, 400]);
        replies[0].json()
    };
    let counts = ["oauth_grants", "audit_events", "api_keys"].map(|table| format!("(SELECT count(*) FROM {table})"));
    let rows = || postgres.sql("gateway", &format!("SELECT {}", counts.join(", "))).unwrap();
    let before = rows();
    let form = consent(&ann, "/mcp").await;
    assert_eq!(rows(), before, "an unfinished sign-in stores nothing");
    everywhere(&winner(join_all(nodes.iter().map(|node| redeem(node, &form))).await), 401).await;

    let first = sign_in(&ann, "/mcp").await;
    let secrets = |tokens: &Value| ["access_token", "refresh_token"].map(|it| tokens[it].as_str().unwrap().to_owned());
    let replies = join_all(nodes.iter().map(|node| node.refresh(&first))).await;
    let second = replies[0].json();
    let third = nodes[1].refresh(&second).await.json();
    for reply in replies.iter().chain([&nodes[2].refresh(&first).await]) {
        assert_eq!(secrets(&reply.json()), secrets(&second));
    }
    everywhere(&third, 200).await;
    let dump = postgres.dump("gateway").unwrap();
    assert!([&first, &second, &third].into_iter().flat_map(secrets).all(|secret| !dump.contains(&secret[20..])));
    let pass_time = |seconds: u64| {
        let update = format!(
            "UPDATE oauth_refreshes SET expires_at = expires_at - {seconds}000000; \
             UPDATE oauth_grants SET refreshed_at = refreshed_at - {seconds}000000"
        );
        postgres.sql("gateway", &update).unwrap();
    };
    pass_time(30);
    assert_eq!(secrets(&root.refresh(&second).await.json()), secrets(&third));
    pass_time(30);
    assert_eq!([nodes[2].refresh(&second).await.status, root.refresh(&third).await.status], [400, 400]);
    everywhere(&third, 401).await;

    let removed = sign_in(&ann, "/mcp").await;
    let kept = sign_in(&ann, "/mcp").await;
    everywhere(&removed, 200).await;
    let clients = ann.get("/api/v1/me/mcp-clients").await["connections"].clone();
    assert_eq!(clients.as_array().unwrap().len(), 2);
    let disconnect = format!("DELETE /api/v1/me/mcp-clients/{}", clients[0]["id"].as_str().unwrap());
    let bob = root.onboard("bob@example.com", json!({ "team": "red" })).await;
    assert_eq!([bob.status(&disconnect).await, ann.status(&disconnect).await], [404, 200]);
    everywhere(&removed, 401).await;
    everywhere(&kept, 200).await;
    root.send_ok("PATCH ~/users/ann@example.com", json!({ "suspended": true })).await;
    everywhere(&kept, 401).await;
    assert_eq!([root.refresh(&removed).await.status, root.refresh(&kept).await.status], [400, 400]);
    assert_eq!(root.get("~/audit").await.to_string().matches("user.disconnect_mcp_client").count(), 3);
}

#[tokio::test]
async fn only_a_user_that_scim_manages_refreshes_after_the_session() {
    const SCIM_TOKEN: &str = "scim-token-0123456789abcdef0123456789";
    let postgres = PostgresServer::start().unwrap();
    let url = postgres.create_database("gateway").unwrap();
    let settings = format!("{GROUPS}\nscim_token = '{SCIM_TOKEN}'");
    let company = Company::start_with(&settings, |app| app.set("identity.database_url", url)).await;
    let root = &company.root;
    let person = json!({ "userName": "ann@example.com", "externalId": "id-ann" });
    root.with_secret(SCIM_TOKEN).send_ok("POST /scim/v2/Users", person).await;
    let ann = sign_in(&company.sign_in("ann", &["red"]).await, "/mcp").await;
    let bob = sign_in(&company.sign_in("bob", &["red"]).await, "/mcp").await;
    postgres.sql("gateway", "UPDATE api_keys SET expires_at = 1 WHERE origin = 'sign-in'").unwrap();
    assert_eq!(root.refresh(&bob).await.status, 400);
    let ann = root.refresh(&ann).await.json();
    assert_eq!(status(&root.with_tokens(&ann), "/mcp").await, 200);
    postgres.sql("gateway", "UPDATE scim_activity SET last_request_at = 1").unwrap();
    assert_eq!(root.refresh(&ann).await.status, 400);
}

#[tokio::test]
async fn a_metadata_document_is_fetched_only_from_an_allowed_host_and_network() {
    let dir = tempfile::tempdir().unwrap();
    let host = ProtectedServer::start().await;
    let (id, authority) = start_tls_proxy(dir.path(), host.address).await;
    host.issuer().metadata = json!({ "client_id": id, "client_name": "Published", "redirect_uris": [REDIRECT] });
    let start = async |allowed: &str| {
        let (app, root) = without_sso(|app| {
            app.set("http.mcp_client_hosts", vec![allowed])
                .set("upstream.proxy", "none")
                .env("SSL_CERT_FILE", &authority)
        })
        .await;
        (app, root.onboard("ann@example.com", json!({ "team": "red" })).await)
    };
    let request = |id: &str| json!({ "query": query(id) });
    let by_name = id.replace("127.0.0.1", "localhost");
    let (_app, ann) = start("127.0.0.1").await;
    let shown = ann.send_ok(CONSENT, request(&id)).await;
    assert_eq!([&shown["client"], &shown["publisher"]], ["Published", "127.0.0.1"]);
    ann.expect_rejection(CONSENT, request(&format!("{id}/copy")), 400, "differs from its URL").await;
    ann.expect_rejection(CONSENT, request(&id.replace("https", "http")), 400, "must use https").await;
    ann.expect_rejection(CONSENT, request(&by_name), 400, "add that host").await;
    let (_app, ann) = start("localhost").await;
    ann.expect_rejection(CONSENT, request(&by_name), 400, "internal network").await;
}
