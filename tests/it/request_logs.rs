//! Tests `gateway logs` and `gateway rejections` as users and scripts run them.

use crate::command::{cli_json, command, gateway, output_text, run};
use crate::rig::{GATEWAYD, TEST_TIMEOUT, app, client_with, spawn_chat, wait_for_queued, wait_until};
use crate::stats::assert_equals_usage_reports;
use reqwest::Method;
use serde_json::{Value, json};
use std::process::Stdio;
use std::time::Duration;
use support::client::chat_body;
use support::{ClusterBuilder, GatewayClient, GatewayProcess, PostgresServer, Reply, Script, Usage};
use tokio::io::{AsyncBufReadExt, BufReader};

/// Sends a chat request, and returns its ID.
async fn send(client: &GatewayClient, model: &str, text: &str) -> String {
    client.chat(&chat_body(model, text, 8)).await.unwrap().header("x-request-id").to_owned()
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn ids(entries: &Value) -> Vec<&str> {
    entries.as_array().unwrap().iter().map(|entry| entry["id"].as_str().unwrap()).collect()
}

async fn logs(node: &GatewayProcess, filters: &str) -> Value {
    cli_json(node, &words(&format!("logs {filters}"))).await
}

async fn wait_for_entry(client: &GatewayClient, id: &str) {
    let path = format!("/logs/{id}");
    wait_until(async || client.admin(Method::GET, &path, None).await.unwrap().0 == 200).await;
}

#[tokio::test]
#[ignore = "long"]
async fn filters_select_requests_and_an_entry_shows_the_providers_error() {
    let slow = Reply::tokens(7).prompt_tokens(900).head_delay(Duration::from_millis(400));
    let script = Script::from(Reply::tokens(2)).on_body("broken", Reply::status(400)).on_body("slow", slow);
    let app = app().pool("m", |pool| pool).script(script).set("prices.m.input_nano_usd_per_1k", 1_000_000_000);
    let app = app.set("prices.m.output_nano_usd_per_1k", 0).start().await.unwrap();
    cli_json(&app.gateway, &words("team create core")).await;
    cli_json(&app.gateway, &words("user create ada --team core")).await;
    let ada = client_with(&app, json!({ "name": "laptop", "user": "ada" })).await;
    let headers = [("user-agent", "claude-cli/2.1.0 (external)"), ("x-tokligence-tag", "nightly")];
    let slow = ada.chat_with(&chat_body("m", "slow", 8), &headers).await.unwrap().header("x-request-id").to_owned();
    let failed = send(&app.client, "m", "broken").await;
    let unknown = send(&app.client, "missing", "x").await;
    let plain = send(&app.client, "m", "x").await;
    wait_for_entry(&app.client, &plain).await;

    for (filters, expected) in [
        ("--since 1h", vec![&plain, &unknown, &failed, &slow]),
        ("--until 1h", vec![]),
        ("-n 2", vec![&plain, &unknown]),
        ("--errors", vec![&unknown, &failed]),
        ("--status 404", vec![&unknown]),
        ("--status 4xx --model m", vec![&failed]),
        ("--outcome upstream_error", vec![&failed]),
        ("--error-code invalid_request", vec![&failed]),
        ("--key laptop --user ada --team core", vec![&slow]),
        ("--tag nightly", vec![&slow]),
        ("--client Claude", vec![&slow]),
        ("--min-latency 400ms --min-output-tokens 7", vec![&slow]),
        ("--min-input-tokens 900", vec![&slow]),
        ("--min-cost 0.9", vec![&slow]),
        ("--min-cost 0.91", vec![]),
        ("--min-attempts 2", vec![]),
        ("--endpoint-type embeddings", vec![]),
        ("--target elsewhere", vec![]),
    ] {
        assert_eq!(ids(&logs(&app.gateway, filters).await), expected, "{filters}");
    }
    let entry = logs(&app.gateway, &slow).await;
    let fields =
        ["key", "user", "team", "tag", "client", "output_tokens", "cost_nano_usd"].map(|name| entry[name].clone());
    assert_eq!(
        Value::from_iter(fields),
        json!(["laptop", "ada", "core", "nightly", "claude-cli/2.1.0", 7, 900_000_000])
    );
    let error = &logs(&app.gateway, &failed).await["attempts"][0]["error"];
    let text = output_text(&gateway(&app.gateway, &["logs", &failed]).await);
    let line = format!("Attempt 1: invalid_request: {} (from the provider)", error["message"].as_str().unwrap());
    assert!(text.contains("400 (upstream error)") && text.contains(&line), "{text}");

    let (_, first) = app.client.admin(Method::GET, "/logs?limit=3", None).await.unwrap();
    let path = format!("/logs?limit=3&after={}", first["next"].as_str().unwrap());
    let (_, second) = app.client.admin(Method::GET, &path, None).await.unwrap();
    assert_eq!((ids(&second["requests"]), &second["next"]), (vec![&*slow], &Value::Null));
    for (filters, code, message) in [
        ("--status 42", 1, "must be an HTTP status"),
        ("--since soon", 1, "not in a recognized format"),
        ("--since 1h --until 2h", 1, "before the end time"),
        ("--team nobody", 1, "not found"),
        ("--min-cost lots", 1, "amount in US dollars"),
        ("req_1", 1, "32 hexadecimal digits"),
        ("req_1 --errors", 2, "cannot be used with"),
    ] {
        let output = gateway(&app.gateway, &words(&format!("logs {filters}"))).await;
        assert!(output.status.code() == Some(code) && output_text(&output).contains(message), "{filters}: {output:?}");
    }
}

#[tokio::test]
#[ignore = "long"]
async fn the_remaining_filters_select_the_requests_that_match() {
    let usage = json!({"prompt_tokens": 40, "completion_tokens": 2, "prompt_tokens_details": {"cached_tokens": 32}});
    let slow = Reply::tokens(2).usage(Usage::Raw(usage)).head_delay(Duration::from_millis(300));
    let script = Script::from(Reply::tokens(2)).on_model("flaky", Reply::status(503));
    let script = script.on_body("slow", slow).on_body("held", Reply::tokens(2).held());
    let app = app().pool("m", |pool| pool.concurrent(1)).pool("flaky", |pool| pool.set("fallback", vec!["m"]));
    let app = app.script(script).start().await.unwrap();
    let node = &app.gateway;
    let agent = client_with(&app, json!({ "name": "agent", "session_tokens": 100_000 })).await;
    let id = |header: &str| header.to_owned();
    let stream = agent.open_stream(&chat_body("m", "slow", 8), &[("x-tokligence-session", "run")]).await.unwrap();
    let streamed = id(stream.finish().await.header("x-request-id"));
    let rescued = send(&agent, "flaky", "x").await;
    let held = spawn_chat(&agent, chat_body("m", "held", 8), &[]);
    app.upstream.wait_in_flight(1).await;
    let queued = spawn_chat(&agent, chat_body("m", "x", 8), &[]);
    wait_for_queued(&app.client, 1).await;
    // This command makes the queued request wait much longer than any other.
    cli_json(node, &words("cache on key:test")).await;
    app.upstream.open();
    let [_, queued] = [held.await, queued.await].map(|reply| id(reply.unwrap().header("x-request-id")));
    let [miss, hit] = [send(&app.client, "m", "cached").await, send(&app.client, "m", "cached").await];
    let embeddings = agent.request(Method::POST, "/v1/embeddings").json(&json!({ "model": "missing", "input": "x" }));
    let embeddings = id(agent.send(embeddings).await.unwrap().header("x-request-id"));
    wait_for_entry(&app.client, &embeddings).await;

    let attempt = logs(node, &rescued).await["attempts"][0].take();
    let word = words(attempt["error"]["message"].as_str().unwrap())[0].to_uppercase();
    let waited_us = logs(node, &queued).await["queue_us"].take();
    let session = logs(node, &streamed).await["session_id"].take();
    for (filters, expected) in [
        ("--min-attempts 2".to_owned(), vec![&rescued]),
        (format!("--error-message {word} --status 200"), vec![&rescued]),
        ("--error-message nonexistent-word".to_owned(), vec![]),
        (format!("--target {} --model flaky", attempt["target"].as_str().unwrap()), vec![&rescued]),
        ("--session run".to_owned(), vec![&streamed]),
        (format!("--session {}", session.as_str().unwrap()), vec![&streamed]),
        ("--min-ttft 300ms".to_owned(), vec![&streamed]),
        ("--min-cached-tokens 32".to_owned(), vec![&streamed]),
        ("--min-cached-tokens 33".to_owned(), vec![]),
        ("--cache hit".to_owned(), vec![&hit]),
        ("--cache miss".to_owned(), vec![&miss]),
        ("--endpoint-type embeddings".to_owned(), vec![&embeddings]),
        ("--node 1 -n 1".to_owned(), vec![&embeddings]),
        ("--node 2".to_owned(), vec![]),
    ] {
        assert_eq!(ids(&logs(node, &filters).await), expected, "{filters}");
    }
    let waited_us = waited_us.as_u64().filter(|us| *us > 0).unwrap();
    for (us, is_found) in [(waited_us, true), (waited_us + 1, false)] {
        assert_eq!(ids(&logs(node, &format!("--min-queue-time {us}us")).await).contains(&&*queued), is_found);
    }
    // Statistics also accept a duration or a time, under the same names.
    for (range, requests) in [("--since 1h", 7), ("--since yesterday --until now", 7), ("--since 2h --until 1h", 0)] {
        assert_eq!(ids(&logs(node, range).await).len(), requests, "{range}");
        assert_eq!(cli_json(node, &words(&format!("stats {range}"))).await["total"]["requests"], requests, "{range}");
    }
}

#[tokio::test]
async fn leads_see_their_team_and_members_see_their_own_requests() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let node = &app.gateway;
    let mut keys = Vec::new();
    let mut sent = Vec::new();
    for line in ["team create red", "team create blue", "user create lead --team red --role team_lead"] {
        cli_json(node, &words(line)).await;
    }
    for (name, team) in [("ada", "red"), ("bob", "red"), ("eve", "blue")] {
        cli_json(node, &["user", "create", name, "--team", team]).await;
        let client = client_with(&app, json!({ "name": name, "user": name, "session_tokens": 100_000 })).await;
        // Bob's session has the same name as a session in the other team.
        let session = [("x-tokligence-session", if name == "ada" { "ada" } else { "run" })];
        sent.push(client.chat_with(&chat_body("m", "x", 8), &session).await.unwrap().header("x-request-id").to_owned());
        keys.push(client.key().to_owned());
    }
    let lead = cli_json(node, &words("key create lead --user lead --scope admin")).await;
    wait_for_entry(&app.client, &sent[2]).await;
    let endpoint = node.base_url();
    let run_as = async |credential: &str, filters: &str| {
        run(&words(&format!("logs {filters} {credential} --output json --endpoint {endpoint}"))).await
    };
    let lead = format!("--admin-key {}", lead["key"].as_str().unwrap());
    let ada = format!("--api-key {}", keys[0]);
    for (credential, filters, expected) in [
        (&lead, "", vec![&sent[1], &sent[0]]),
        (&lead, "--user bob", vec![&sent[1]]),
        (&lead, "--key bob --team red", vec![&sent[1]]),
        (&lead, "--session run", vec![&sent[1]]),
        (&ada, "--session ada", vec![&sent[0]]),
        (&ada, "", vec![&sent[0]]),
        (&ada, "--key ada", vec![&sent[0]]),
        (&format!("--admin-key {}", keys[1]), "", vec![&sent[1]]),
    ] {
        let output = run_as(credential, filters).await;
        assert_eq!(ids(&serde_json::from_slice(&output.stdout).unwrap()), expected, "{filters}: {output:?}");
    }
    for (credential, filters, message) in [
        (&lead, &*sent[2], "was not found in your team"),
        (&lead, "--team blue", "only see your own team's requests"),
        (&ada, &*sent[1], "was not found among your requests"),
        (&ada, "--user bob", "Only team leads and admins"),
    ] {
        assert!(output_text(&run_as(credential, filters).await).contains(message), "{filters}");
    }
    let eve = app.client.with_key(&keys[2]);
    eve.chat_with(&chat_body("m", "x", 8), &[("x-tokligence-session", "eve")]).await.unwrap();
    let eves_key = logs(node, &sent[2]).await["key_id"].as_str().unwrap().to_owned();
    assert_eq!(
        ids(&serde_json::from_slice(&run_as(&lead, &format!("--key {eves_key}")).await.stdout).unwrap()),
        [""; 0]
    );
    // A name in another team gives the same error as a name that does not exist.
    for (command, credential, name) in [
        ("logs --key", &lead, "eve"),
        ("logs --key", &ada, "eve"),
        ("logs --user", &lead, "eve"),
        ("logs --team", &lead, "blue"),
        ("logs --session", &lead, "eve"),
        ("logs --session", &ada, "eve"),
        (&format!("logs --key {eves_key} --session"), &lead, "eve"),
        (&format!("logs --key {eves_key} --session"), &ada, "eve"),
        ("stats --key", &lead, "eve"),
        ("stats --user", &lead, "eve"),
        ("stats --team", &lead, "blue"),
    ] {
        let error = async |name: &str| {
            let output = run(&words(&format!("{command} {name} {credential} --endpoint {endpoint}"))).await;
            assert!(!output.status.success(), "{command} {name}");
            (output.status.code(), output_text(&output).replace(&format!("\"{name}\""), "NAME"))
        };
        assert_eq!(error(name).await, error("zoe").await, "{command}");
    }
    let member = app.client.with_key(&keys[0]);
    let tail = member.send(member.request(Method::GET, "/api/v1/me/logs/tail?after=tail")).await.unwrap().json();
    assert_eq!(ids(&tail["requests"]), [&sent[0]]);
}

/// Returns the IDs in the caller's own log, and the number of requests in the caller's own statistics.
async fn own_history(client: &GatewayClient, end_user: &str) -> Value {
    let get = async |path| client.send(client.request(Method::GET, path).header("x-user", end_user)).await.unwrap();
    let logs = get("/api/v1/me/logs").await.json();
    json!([ids(&logs["requests"]), get("/api/v1/me/stats").await.json()["total"]["requests"]])
}

#[tokio::test]
async fn an_application_key_and_an_end_user_see_only_their_own_logs_and_statistics() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    cli_json(&app.gateway, &words("user create ada")).await;
    let plugin = client_with(&app, json!({ "name": "plugin", "user": "ada" })).await;
    let laptop = client_with(&app, json!({ "name": "laptop", "user": "ada", "scopes": ["chat", "own"] })).await;
    let shared = cli_json(&app.gateway, &words("key create webui --end-user-from x-user")).await;
    let shared = app.client.with_key(shared["key"].as_str().unwrap());
    let mut sent = vec![send(&plugin, "m", "x").await, send(&laptop, "m", "x").await];
    for end_user in ["ann", "bob"] {
        let reply = shared.chat_with(&chat_body("m", "x", 8), &[("x-user", end_user)]).await.unwrap();
        sent.push(reply.header("x-request-id").to_owned());
    }
    wait_for_entry(&app.client, &sent[3]).await;

    assert_eq!(own_history(&plugin, "").await, json!([[sent[0]], 1]));
    assert_eq!(own_history(&laptop, "").await, json!([[sent[1], sent[0]], 2]));
    assert_eq!(own_history(&shared, "ann").await, json!([[sent[2]], 1]));
    assert_eq!(own_history(&shared, "").await, json!([[sent[3], sent[2]], 2]));
    let line = format!("stats --output json --endpoint {} --api-key {}", app.gateway.base_url(), plugin.key());
    let output = run(&words(&line)).await;
    assert_eq!(serde_json::from_slice::<Value>(&output.stdout).unwrap()["total"]["requests"], 1, "{output:?}");
}

#[tokio::test]
#[ignore = "long"]
async fn following_rejections_and_statistics_cover_three_nodes_across_a_restart() {
    let database = PostgresServer::start().unwrap();
    let script = Script::from(Reply::tokens(2)).on_body("held", Reply::tokens(2).held());
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).script(script);
    let url = database.create_database("logs").unwrap();
    let mut cluster = cluster.set("identity.database_url", url).start().await.unwrap();
    let key = cluster.clients[0].create_key(&json!({ "name": "app", "requests_total": 3 })).await.unwrap();
    let clients: Vec<GatewayClient> = cluster.clients.iter().map(|client| client.with_key(&key)).collect();
    let client = cluster.clients[1].clone();
    let held = tokio::spawn(async move { send(&client, "m", "held").await });
    cluster.upstream.wait_arrived(1).await;
    let past = send(&clients[0], "m", "x").await;
    wait_for_entry(&cluster.clients[0], &past).await;

    let node = &cluster.nodes[0];
    let line =
        format!("logs -f --output json --endpoint {} --admin-key {}", node.base_url(), node.admin_key().unwrap());
    let mut follower = command(&words(&line)).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
    let mut next_id = async || {
        let line = tokio::time::timeout(TEST_TIMEOUT, lines.next_line()).await.unwrap().unwrap().unwrap();
        serde_json::from_str::<Value>(&line).unwrap()["id"].as_str().unwrap().to_owned()
    };
    assert_eq!(next_id().await, past);
    for client in &clients[1..] {
        let id = send(client, "m", "x").await;
        assert_eq!(next_id().await, id);
    }
    // This request arrived before all others.
    cluster.upstream.open();
    assert_eq!(next_id().await, held.await.unwrap());
    let rejected = send(&clients[2], "m", "x").await;
    cluster.nodes[2].kill9().await.unwrap();
    cluster.restart(3).await.unwrap();
    assert_eq!(next_id().await, rejected);

    let found = cli_json(&cluster.nodes[0], &words("rejections --key app")).await;
    let fields = ["id", "node", "status", "key", "limit_of", "model", "client"].map(|name| found[0][name].clone());
    assert_eq!(Value::from_iter(fields), json!([rejected, 3, 429, "app", "key:app", "m", null]));
    let text = output_text(&gateway(&cluster.nodes[0], &["logs", "--errors"]).await);
    assert!(text.contains("rejected, limit of key:app (3 requests"), "{text}");
    // A rejection that is both in a node's memory and in the log is listed once, with the client's address.
    let again = send(&clients[0], "m", "x").await;
    assert_eq!(next_id().await, again);
    let found = cli_json(&cluster.nodes[1], &["rejections", "--reason", found[0]["reason"].as_str().unwrap()]).await;
    assert_eq!((ids(&found), &found[0]["client"]), (vec![&*again, &*rejected], &json!("127.0.0.1")));
    let (_, local) = cluster.clients[0].admin(Method::GET, "/refusals", None).await.unwrap();
    assert_eq!((ids(&local["refusals"]), local["refusals"][0].get("node")), (vec![&*again], None));

    assert_eq!(ids(&logs(&cluster.nodes[0], "--node 3 --errors").await), [&rejected]);
    // The killed node may have lost its count of rejections for the usage reports, but never a usage record.
    for (node, client) in cluster.nodes.iter().zip(&cluster.clients) {
        let total = cli_json(node, &["stats"]).await["total"].take();
        assert_eq!(json!([total["requests"], total["rejected"], total["output_tokens"]]), json!([6, 2, 8]));
        assert_equals_usage_reports(client, false).await;
    }
}
