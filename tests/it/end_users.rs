//! Tests per-user limits for the end users behind a chat server's key, and the handling of users who leave.

use crate::command::{cli_json, gateway, output_text};
use crate::rig::{app, client_with, sized_body, usage_rows, wait_until};
use crate::stores::Stores;
use reqwest::Method;
use serde_json::{Value, json};
use support::{ChatReply, ClusterBuilder, GatewayClient};

const HEADER: &str = "X-OpenWebUI-User-Email";

async fn chat_as(client: &GatewayClient, person: &str) -> ChatReply {
    client.chat_with(&sized_body("m", "x", 30), &[(HEADER, person)]).await.unwrap()
}

#[tokio::test]
async fn each_end_user_has_a_quota_across_nodes_even_without_the_database() {
    let mut stores = Stores::start();
    let cluster = ClusterBuilder::new(crate::rig::GATEWAYD, 3).pool("m", |pool| pool);
    let cluster = cluster.set("identity.database_url", stores.postgres.url("gateway"));
    let cluster = cluster.set("identity.redis_url", stores.redis.url()).start().await.unwrap();
    let node = &cluster.nodes[0];
    cli_json(node, &["profile", "set", "chat", "--requests-per-day", "4"]).await;
    let key =
        cli_json(node, &["key", "create", "webui", "--end-user-from", HEADER, "--end-user-profile", "chat"]).await;
    let clients: Vec<_> = cluster.clients.iter().map(|client| client.with_key(key["key"].as_str().unwrap())).collect();
    let served = async |person: &str| {
        let all = futures_util::future::join_all((0..9).map(|turn| chat_as(&clients[turn % 3], person))).await;
        assert!(all.iter().all(|reply| [200, 429].contains(&reply.status)), "{all:?}");
        all.iter().filter(|reply| reply.status == 200).count()
    };
    assert_eq!([served("ann@example.com").await, served("Ann@Example.com").await, served("<b>/bob").await], [4, 0, 4]);
    let rejected = String::from_utf8_lossy(&chat_as(&clients[1], "ann@example.com").await.body).into_owned();
    assert!(rejected.contains("You have exhausted your daily quota of 4 requests. Your quota resets at"), "{rejected}");
    assert_eq!(
        chat_as(&cluster.clients[0], "ann@example.com").await.status,
        200,
        "a key that is not marked names nobody"
    );
    assert_eq!(chat_as(&clients[0], &"x".repeat(300)).await.status, 400);

    usage_rows(&cluster.clients[0], 9).await;
    let sums = cli_json(node, &["usage", "export", "--by", "user", "--key", "webui"]).await;
    let mut lines: Vec<String> =
        sums["sums"].as_array().unwrap().iter().map(|sum| format!("{} {}", sum["name"], sum["calls"])).collect();
    lines.sort();
    assert_eq!(lines, [r#""_b__bob (webui)" 4"#, r#""ann@example.com (webui)" 4"#]);

    // A change to a user on one node applies on the other nodes.
    cli_json(node, &["user", "update", "ann@example.com (webui)", "--profile", "none"]).await;
    wait_until(async || chat_as(&clients[2], "ann@example.com").await.status == 200).await;
    cli_json(node, &["user", "suspend", "ann@example.com (webui)"]).await;
    wait_until(async || chat_as(&clients[2], "ann@example.com").await.status == 403).await;

    stores.kill();
    assert_eq!([served("cleo@example.com").await, served("<b>/bob").await], [4, 0]);
    assert_eq!(chat_as(&clients[2], "ann@example.com").await.status, 403);
}

#[tokio::test]
async fn a_suspended_end_user_cannot_return_with_another_encoding_or_a_second_header() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let client = client_with(&app, json!({ "name": "webui", "people_by": HEADER })).await;
    let status = async |names: &[&[u8]]| {
        let request = client.request(reqwest::Method::POST, "/v1/chat/completions").json(&sized_body("m", "x", 30));
        client.send(names.iter().fold(request, |request, name| request.header(HEADER, *name))).await.unwrap().status
    };
    let jose = "josé".as_bytes();
    assert_eq!(status(&[jose, jose]).await, 200);
    let users = cli_json(&app.gateway, &["user", "list"]).await;
    cli_json(&app.gateway, &["user", "suspend", users[0]["name"].as_str().unwrap()]).await;
    wait_until(async || status(&[jose]).await == 403).await;
    assert_eq!([status(&[b"jos\xe9"]).await, status(&[b"ann", jose]).await, status(&[b"ann"]).await], [403, 400, 200]);
    for path in ["/api/v1/me", "/api/v1/me/why"] {
        let request = client.request(reqwest::Method::GET, path).header(HEADER, "ann").header(HEADER, jose);
        let reply = client.send(request).await.unwrap();
        assert!(reply.status == 400 && reply.json().to_string().contains("different values"), "{path}: {reply:?}");
    }
}

#[tokio::test]
async fn the_end_user_identity_is_not_sent_to_providers() {
    let all = toml::Value::Array(vec!["x-openwebui-*".into()]);
    let app = app().pool("m", |pool| pool).set("provider.local.m.client_headers", all).start().await.unwrap();
    let mut body = sized_body("m", "x", 30);
    (body["user"], body["safety_identifier"]) = ("bob-17".into(), "bob-17".into());
    let by_body = client_with(&app, json!({ "name": "libre", "people_by": "user" })).await;
    assert_eq!(by_body.chat(&body).await.unwrap().status, 200);
    let by_header = client_with(&app, json!({ "name": "webui", "people_by": HEADER })).await;
    assert_eq!(by_header.chat_with(&body, &[(HEADER, "ann@example.com")]).await.unwrap().status, 200);
    assert_eq!(app.client.chat_with(&body, &[(HEADER, "ann@example.com")]).await.unwrap().status, 200);
    let calls = app.upstream.calls();
    let forwarded = calls
        .iter()
        .map(|call| (call.json().to_string().contains("bob-17"), call.header("x-openwebui-user-email").is_some()));
    assert_eq!(
        forwarded.collect::<Vec<_>>(),
        [(false, false), (false, false), (true, true)],
        "the last key names no people"
    );
    let users = cli_json(&app.gateway, &["user", "list"]).await;
    let names: Vec<&Value> = users.as_array().unwrap().iter().map(|person| &person["name"]).collect();
    assert_eq!(names, ["bob-17 (libre)", "ann@example.com (webui)"]);
}

#[tokio::test]
async fn an_erased_user_appears_nowhere_in_the_database_and_totals_are_kept() {
    let stores = Stores::start();
    for (app, is_server) in [(stores.app(), true), (app().pool("m", |pool| pool), false)] {
        let app = app.start().await.unwrap();
        let node = &app.gateway;
        cli_json(node, &["team", "create", "core"]).await;
        cli_json(node, &["key", "create", "shop", "--team", "core"]).await;
        cli_json(
            node,
            &["user", "create", "Quixote", "--email", "quixote@old.example", "--team", "core", "--role", "team_lead"],
        )
        .await;
        cli_json(node, &["user", "update", "Quixote", "--name", "Don Quixote", "--email", "quixote@new.example"]).await;
        cli_json(node, &["budget", "set", "user:Don Quixote", "--models", "m", "--budget-usd", "5"]).await;
        let user_client =
            client_with(&app, json!({ "name": "quixotes-laptop", "user": "Don Quixote", "scopes": ["chat", "admin"] }))
                .await;
        let as_lead = GatewayClient::new(&node.base_url(), user_client.key(), user_client.key());
        as_lead.create_key(&json!({ "name": "made-by-the-lead" })).await.unwrap();
        for tag in ["Quixote@new.example", "quixote@new.example", "project 7"] {
            assert_eq!(
                user_client.chat_with(&sized_body("m", "x", 30), &[("x-tokligence-tag", tag)]).await.unwrap().status,
                200
            );
        }
        usage_rows(&app.client, 3).await;
        let before = cli_json(node, &["usage", "export", "--by", "team,model"]).await;

        let unconfirmed = output_text(&gateway(node, &["user", "delete", "Don Quixote"]).await);
        assert!(
            unconfirmed.contains("will be revoked: quixotes-laptop")
                && unconfirmed.contains("has seen): shop, made-by-the-lead"),
            "{unconfirmed}"
        );
        cli_json(node, &["user", "forget", "quixote@new.example", "--yes"]).await;
        assert_eq!(cli_json(node, &["usage", "export", "--by", "team,model"]).await, before);
        assert_eq!(user_client.chat(&sized_body("m", "x", 30)).await.unwrap().status, 401);
        let mut all = if is_server { stores.postgres.dump("gateway").unwrap() } else { String::new() };
        for args in
            [&["audit"][..], &["key", "list"], &["usage", "export"], &["usage", "export", "--by", "user,key,tag"]]
        {
            all += &cli_json(node, args).await.to_string();
        }
        let left: Vec<&str> = all.lines().filter(|line| line.to_lowercase().contains("quixote")).collect();
        assert!(left.is_empty() && all.contains("project 7") && all.contains("forgotten"), "{left:?}");
    }
}

#[tokio::test]
async fn a_rejection_distinguishes_an_exhausted_quota_from_an_oversized_request() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let admin = async |method, path: &str, body| app.client.admin(method, path, Some(&body)).await.unwrap();
    // A token costs one cent.
    let price = json!({ "input_nano_usd_per_1k": 10_000_000_000_u64, "output_nano_usd_per_1k": 10_000_000_000_u64 });
    admin(Method::PUT, "/prices/m", price).await;
    let budget = json!({ "budget_nano_usd": 2_000_000_000_u64 });
    admin(Method::PUT, "/profiles/chat", budget).await;
    let chat = client_with(&app, json!({ "name": "webui", "people_by": HEADER, "people_profile": "chat" })).await;
    let plain = client_with(&app, json!({ "name": "plain", "profile": "chat" })).await;
    let rejection_for = async |client: &GatewayClient, tokens: u64| {
        let reply = client.chat_with(&sized_body("m", "x", tokens), &[(HEADER, "ann")]).await.unwrap();
        assert_eq!(reply.status, 429, "{reply:?}");
        reply.json()["error"]["message"].as_str().unwrap().to_owned()
    };
    let message = rejection_for(&chat, 250).await;
    assert!(
        message.starts_with("You have a monthly budget of $2.00, but this conversation needs at least $2.50."),
        "{message}"
    );
    let message = rejection_for(&plain, 250).await;
    assert!(message.contains("this request alone needs at least $2.50.") && !message.contains("resets"), "{message}");
    for scope in ["key:plain", "user:ann%20(webui)"] {
        let used = json!({ "quota": "budget_nano_usd", "delta": 1_600_000_000_u64 });
        assert_eq!(admin(Method::POST, &format!("/quotas/{scope}/adjust"), used).await.0, 200);
    }
    let message = rejection_for(&chat, 100).await;
    assert!(
        message.starts_with(
            "You have $0.40 left of your monthly budget of $2.00, but this conversation needs at least $1.00. Your budget resets"
        ),
        "{message}"
    );
    let message = rejection_for(&plain, 100).await;
    assert!(
        message.contains(
            "has $0.40 left of the monthly budget of $2.00, but this request needs at least $1.00. The budget resets"
        ),
        "{message}"
    );
}
