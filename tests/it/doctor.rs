//! Tests which issue `gateway doctor` reports first when something is wrong.

mod production;

use crate::command::{gateway, output_text};
use crate::rig::{GATEWAYD, TEST_TIMEOUT, app, client_with, sized_body, spawn_chat, wait_until};
use crate::stores::{Stores, new_key};
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;
use support::{ClusterBuilder, Config, Distance, GatewayBuilder, GatewayClient, GatewayProcess, Pool, Reply, Script};

/// Waits until the first issue that `gateway doctor` reports is of type `kind`, and returns that issue.
pub(crate) async fn wait_for_first_issue(node: &GatewayProcess, kind: &str) -> Value {
    let mut last = String::new();
    let poll = async {
        loop {
            let output = gateway(node, &["doctor", "--output", "json"]).await;
            last = output_text(&output);
            let found: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
            if found[0]["kind"] == kind {
                assert_eq!(output.status.code(), Some(3));
                return found[0].clone();
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let found = tokio::time::timeout(TEST_TIMEOUT, poll).await;
    found.unwrap_or_else(|_| panic!("{kind} was never the first issue: {last}"))
}

async fn chat_status(client: &GatewayClient) -> u16 {
    client.chat(&sized_body("m", "x", 50)).await.unwrap().status
}

#[tokio::test]
async fn a_healthy_cluster_has_no_findings() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    assert_eq!(chat_status(&app.client).await, 200);
    let output = gateway(&app.gateway, &["doctor"]).await;
    assert_eq!((output.status.code(), output_text(&output).trim()), (Some(0), "No active issues."));
}

#[tokio::test]
async fn a_disk_with_less_free_space_than_the_threshold_is_reported() {
    let app = app().pool("m", |pool| pool).set("usage.low_disk_percent", 100).start().await.unwrap();
    let found = wait_for_first_issue(&app.gateway, "disk_nearly_full").await;
    assert_eq!(found["severity"], "warning", "{found}");
    assert_eq!(chat_status(&app.client).await, 200);
}

#[tokio::test]
async fn a_failing_provider_is_reported_with_its_cause() {
    let app = app().pool("m", |pool| pool).set("circuit.failures", 3).script(Reply::status(503)).start().await.unwrap();
    for _ in 0..4 {
        assert_ne!(chat_status(&app.client).await, 200);
    }
    let found = wait_for_first_issue(&app.gateway, "provider_down").await;
    let text = found.to_string();
    assert!(text.contains("HTTP status 503") && text.contains("gateway model explain m"), "{text}");
    let metrics = app.client.metrics().await.unwrap();
    assert_eq!(metrics.get("tokligence_finding", &[("kind", "provider_down")]), Some(1.0));
    assert!(metrics.sum("tokligence_upstream_errors_total", &[("cause", "status")]) >= 3.0);
    let health =
        app.client.request(reqwest::Method::GET, "/health").send().await.unwrap().json::<Value>().await.unwrap();
    assert_eq!(health["findings"], json!(["provider_down"]));
    assert!(
        app.gateway.log().contains("failed. Last error: HTTP status 503")
            || app.gateway.log().contains("(circuit breaker open). Last error: HTTP")
    );
}

#[tokio::test]
async fn a_failing_provider_is_reported_even_with_circuits_disabled() {
    let app = app().pool("m", |pool| pool).set("circuit.failures", 0).script(Reply::status(503)).start().await.unwrap();
    for _ in 0..5 {
        assert_ne!(chat_status(&app.client).await, 200);
    }
    let found = wait_for_first_issue(&app.gateway, "provider_down").await.to_string();
    assert!(found.contains(r#"All recent requests to target \"m\" failed. Last error: HTTP status 503"#), "{found}");
    app.upstream.set(Reply::tokens(1));
    assert_eq!(chat_status(&app.client).await, 200);
    assert_eq!(gateway(&app.gateway, &["doctor"]).await.status.code(), Some(0));
}

#[tokio::test]
async fn a_provider_that_rejects_its_api_key_is_reported_as_needing_a_new_one() {
    let app = app().pool("m", |pool| pool).set("circuit.failures", 3).script(Reply::status(401)).start().await.unwrap();
    for _ in 0..3 {
        assert_eq!(chat_status(&app.client).await, 502);
    }
    let found = wait_for_first_issue(&app.gateway, "provider_down").await.to_string();
    assert!(found.contains("rejects the API key. Replace the key with `gateway model target key set "), "{found}");
}

#[tokio::test]
async fn an_unusually_slow_provider_is_reported() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    for _ in 0..100 {
        assert_eq!(chat_status(&app.client).await, 200);
    }
    app.upstream.set(Script::from(Reply::default().head_delay(Duration::from_secs(2))));
    let slow: Vec<_> = (0..12).map(|_| spawn_chat(&app.client, sized_body("m", "x", 50), &[])).collect();
    crate::rig::join_replies(slow).await;
    let found = wait_for_first_issue(&app.gateway, "provider_slow").await.to_string();
    assert!(!found.contains("model circuit open"), "this would leave the model without a target: {found}");
    let metrics = app.client.metrics().await.unwrap();
    assert_eq!(metrics.sum("tokligence_upstream_first_byte_seconds_count", &[]), 112.0);
}

#[tokio::test]
async fn a_database_outage_is_reported_first() {
    let mut stores = Stores::start();
    let app = stores.app().start().await.unwrap();
    new_key(&app, "known").await;
    stores.postgres.kill().unwrap();
    wait_for_first_issue(&app.gateway, "database_down").await;
    let keys = gateway(&app.gateway, &["key", "list"]).await;
    assert_eq!(keys.status.code(), Some(3), "{}", output_text(&keys));
    assert!(output_text(&keys).contains("The database is unavailable. Try again later."), "{}", output_text(&keys));
}

#[tokio::test]
async fn a_full_redis_is_reported_even_though_it_responds() {
    let stores = Stores::start();
    let app = stores.app().start().await.unwrap();
    new_key(&app, "first").await;
    stores.redis.simulate_full_memory().unwrap();
    // The node detects a full Redis when it writes a key. It skips that write if Redis is slow to respond.
    let is_reported = async || {
        let client = new_key(&app, &format!("key-{}", support::clock::boot_us())).await;
        assert_eq!(chat_status(&client).await, 200);
        output_text(&gateway(&app.gateway, &["doctor"]).await).contains("maxmemory")
    };
    wait_until(is_reported).await;
    wait_for_first_issue(&app.gateway, "redis_down").await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_team_at_its_limit_and_a_looping_client_are_reported() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    crate::user_management::run_line_json(&app, &["team", "create", "core", "--rpm", "1"]).await;
    let client = client_with(&app, json!({ "name": "of core", "team": "core" })).await;
    assert_eq!([chat_status(&client).await, chat_status(&client).await], [200, 429]);
    let found = wait_for_first_issue(&app.gateway, "limit_reached").await.to_string();
    assert!(
        found.contains(r#"Team \"core\" has reached a rate limit"#) && found.contains("gateway why KEY"),
        "{found}"
    );

    let looping = client_with(&app, json!({ "name": "looping", "models": ["other"] })).await;
    for _ in 0..25 {
        assert_eq!(chat_status(&looping).await, 403);
    }
    let all = gateway(&app.gateway, &["doctor"]).await;
    assert!(
        output_text(&all).contains("Key \"looping\" keeps sending requests that are rejected"),
        "{}",
        output_text(&all)
    );
    let of_key =
        crate::user_management::run_line_json(&app, &["rejections", "--key", "looping", "--limit", "100"]).await;
    assert_eq!((of_key.as_array().unwrap().len(), &of_key[0]["reason"]), (25, &json!("model_not_allowed")));
    let id = of_key[0]["id"].as_str().unwrap();
    assert_eq!(crate::user_management::run_line_json(&app, &["rejections", id]).await.as_array().unwrap().len(), 1);
    let of_team = crate::user_management::run_line_json(&app, &["rejections", "--reason", "rate_limit_exceeded"]).await;
    assert_eq!(of_team[0]["limit_of"], "team:core");
    let log = || app.gateway.log();
    wait_until(async || log().contains("requests were rejected")).await;
    assert!(log().lines().filter(|line| line.contains("requests were rejected")).count() <= 2, "{}", log());
}

#[tokio::test]
#[ignore = "long"]
async fn missing_nodes_are_reported_and_then_the_loss_of_the_majority() {
    let mut cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).start().await.unwrap();
    crate::diagnostics::assert_an_isolated_node_is_named_from_both_sides(&cluster, 3).await;
    cluster.nodes[2].kill9().await.unwrap();
    let found = wait_for_first_issue(&cluster.nodes[0], "node_down").await.to_string();
    assert!(found.contains("Node 3") && found.contains("gateway cluster remove 3"), "{found}");
    cluster.nodes[1].kill9().await.unwrap();
    wait_for_first_issue(&cluster.nodes[0], "not_ready").await;
    let health = crate::diagnostics::health(&cluster.clients[0]).await;
    assert_eq!((&health["status"], &health["degraded"]), (&json!("not_ready"), &json!("scheduling_fail_closed")));
}

#[tokio::test]
async fn a_full_disk_is_reported_by_the_affected_node() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let start = dir.path().join("start");
    let journal = data.join("usage");
    std::fs::create_dir_all(&journal).unwrap();
    // The small file system is visible only to the gateway, and is removed when the gateway exits.
    let within = format!(
        "#!/bin/sh\nexec unshare --map-root-user --mount sh -c 'mount -t tmpfs -o size=16m tmpfs {} && exec \"$@\"' sh {GATEWAYD} \"$@\"\n",
        journal.display()
    );
    std::fs::write(&start, within).unwrap();
    std::fs::set_permissions(&start, std::fs::Permissions::from_mode(0o755)).unwrap();
    let mount = ["--map-root-user", "--mount", "mount", "-t", "tmpfs", "tmpfs"];
    if !Command::new("unshare").args(mount).arg(&data).output().is_ok_and(|output| output.status.success()) {
        return support::skip_without("mount privileges");
    }
    let config = Config::one_node(&data, "adm_full").pool(Pool::new("m", "").set("dialect", "loopback"));
    let node = GatewayBuilder::serve(&start, &data, config).start().await.unwrap();
    let fill = std::path::PathBuf::from(format!("/proc/{}/root{}/fill", node.pid().unwrap(), journal.display()));
    while std::fs::File::options()
        .append(true)
        .create(true)
        .open(&fill)
        .and_then(|mut file| std::io::Write::write_all(&mut file, &[b'x'; 65_536]))
        .is_ok()
    {}
    wait_for_first_issue(&node, "disk_full").await;
}

#[tokio::test]
async fn every_node_reports_why_a_provider_is_unavailable() {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).set("circuit.failures", 3);
    let cluster = cluster.script(Reply::status(503)).start().await.unwrap();
    for _ in 0..4 {
        assert_ne!(chat_status(&cluster.clients[0]).await, 200);
    }
    for node in &cluster.nodes {
        let found = wait_for_first_issue(node, "provider_down").await.to_string();
        assert!(found.contains("HTTP status 503") && !found.contains("operator"), "{found}");
    }
    crate::command::cli_json(&cluster.nodes[0], &["model", "circuit", "open", "m"]).await;
    let found = wait_for_first_issue(&cluster.nodes[2], "provider_down").await.to_string();
    assert!(
        found.contains("an operator opened its circuit breaker") && found.contains("gateway model circuit close m"),
        "{found}"
    );
}

#[tokio::test]
async fn a_saturated_model_is_reported_with_its_binding_limit_and_clients_are_not_blamed() {
    let app = app().pool("slim", |pool| pool.rps(1)).pool("wide", |pool| pool).set("scheduling.queue_timeout_ms", 500);
    let app = app.start().await.unwrap();
    let waiting = async || {
        crate::rig::join_replies((0..15).map(|_| spawn_chat(&app.client, sized_body("slim", "x", 50), &[])).collect())
            .await
    };
    for _ in 0..2 {
        assert!(waiting().await.iter().filter(|reply| reply.status == 429).count() >= 10);
    }
    let more: Vec<_> = (0..15)
        .map(|_| {
            spawn_chat(&app.client, sized_body("slim", "x", 50), &[("x-tokligence-timeout-ms", "8000".to_owned())])
        })
        .collect();
    let found = wait_for_first_issue(&app.gateway, "capacity_full").await.to_string();
    assert!(
        found.contains(r#"Model \"slim\" has "#)
            && found.contains("in its queue: its request rate limit has been reached")
            && found.contains("model limits update slim --rps"),
        "{found}"
    );
    let all = output_text(&gateway(&app.gateway, &["doctor"]).await);
    assert!(!all.contains("client_loops"), "{all}");
    more.iter().for_each(tokio::task::JoinHandle::abort);
}

#[tokio::test]
async fn a_failed_request_is_found_by_the_id_that_its_client_received() {
    let failed = Reply::status(500).header("x-request-id", "req_of-the-provider");
    let app = app().pool("m", |pool| pool).script(failed).start().await.unwrap();
    let reply = app.client.chat(&sized_body("m", "x", 50)).await.unwrap();
    assert_eq!(reply.header("x-tokligence-provider-request-id"), "req_of-the-provider");
    let id = reply.header("x-request-id").to_owned();
    let log = app.gateway.log();
    let line = log.lines().find(|line| line.contains(&id)).unwrap_or_else(|| panic!("{log}"));
    assert!(line.contains("req_of-the-provider") && line.contains("500"), "{line}");
    let row = crate::rig::usage_row_for(&app.client, &id).await;
    let shown = output_text(&gateway(&app.gateway, &["usage", "show", &id]).await);
    assert!(shown.contains("upstream error") && shown.contains("req_of-the-provider"), "{shown}");
    let unknown = output_text(&gateway(&app.gateway, &["usage", "show", "req_1"]).await);
    assert!(unknown.contains("gateway why req_1"), "{unknown}");
    assert_eq!(
        (&row["provider_request_id"], &row["status"]),
        (&json!("req_of-the-provider"), &json!("failed")),
        "{row}"
    );
}

/// Covers the situation that arises when an operator forgets `cluster.join` or copies a directory.
#[tokio::test]
async fn a_second_cluster_on_one_database_is_rejected_before_it_serves() {
    let stores = Stores::start();
    let first = stores.app().start().await.unwrap();
    let rejected = stores.app().start().await.err().map(|error| format!("{error:?}")).unwrap_or_default();
    assert!(rejected.contains("is running and uses the same database"), "{rejected}");
    assert_eq!(chat_status(&first.client).await, 200);
    assert_eq!(gateway(&first.gateway, &["doctor"]).await.status.code(), Some(0));
}

#[tokio::test]
#[ignore = "long"]
async fn a_running_copy_of_a_cluster_is_reported() {
    let stores = Stores::start();
    let mut original = stores.app().start().await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("copy");
    original.gateway.kill9().await.unwrap();
    assert!(Command::new("cp").arg("-a").arg(original.gateway.data_dir()).arg(&data).status().unwrap().success());
    original.gateway.restart().await.unwrap();
    let config = original.gateway.config().unwrap().clone().set("node.data_dir", data.to_str().unwrap());
    let _copy = GatewayBuilder::serve(GATEWAYD, &data, config).start().await.unwrap();
    wait_for_first_issue(&original.gateway, "node_twice").await;
}

/// The old leader still reaches the database. The advice for a copy, to clear its data directory, would be harmful.
#[tokio::test]
#[ignore = "long"]
async fn a_partitioned_leader_is_not_reported_as_a_copy() {
    let stores = Stores::start();
    let builder = ClusterBuilder::new(GATEWAYD, 3).distance(Distance::ms(150)).pool("m", |pool| pool);
    let cluster = builder.set("identity.database_url", stores.postgres.url("gateway")).start().await.unwrap();
    let old = cluster.leader().await.unwrap();
    cluster.isolate(old, true);
    // An election takes up to 5 s at this distance. A copy is reported after five heartbeats, one per second.
    tokio::time::sleep(Duration::from_secs(13)).await;
    assert_eq!(chat_status(&cluster.clients[old % 3]).await, 200, "the other nodes have a new leader");
    let logs: Vec<String> = cluster.nodes.iter().map(GatewayProcess::log).collect();
    assert!(logs[old - 1].contains("not_ready"), "findings are logged: {logs:?}");
    assert!(logs.iter().all(|log| !log.contains("node_twice")), "{logs:?}");
}

#[tokio::test]
async fn a_drained_node_is_distinguished_from_one_that_cannot_reach_its_peers() {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).start().await.unwrap();
    crate::command::cli_json(&cluster.nodes[0], &["cluster", "drain", "2"]).await;
    let found = wait_for_first_issue(&cluster.nodes[1], "not_ready").await;
    assert!(found["next"].as_str().unwrap().contains("gateway cluster drain 2 --undo"), "{found}");
    assert_eq!(found["severity"], "warning", "a drained node rejects no requests");
    crate::command::cli_json(&cluster.nodes[0], &["cluster", "drain", "2", "--undo"]).await;
    wait_until(async || gateway(&cluster.nodes[1], &["doctor"]).await.status.code() == Some(0)).await;
}

#[tokio::test]
async fn every_saturated_model_is_reported() {
    let app = app().pool("a", |pool| pool.concurrent(1)).pool("b", |pool| pool.concurrent(1));
    let app = app.script(Reply::default().held()).start().await.unwrap();
    let pending = ["a", "a", "b", "b"].map(|model| spawn_chat(&app.client, sized_body(model, "x", 50), &[]));
    app.upstream.wait_arrived(2).await;
    crate::rig::wait_for_queued(&app.client, 2).await;
    wait_until(async || {
        let output = gateway(&app.gateway, &["doctor", "--output", "json"]).await;
        let found: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap();
        ["a", "b"].iter().all(|model| {
            let summary =
                format!("Model \"{model}\" has 1 request in its queue: its concurrency limit has been reached");
            found.iter().any(|finding| finding["what"] == summary)
        })
    })
    .await;
    app.upstream.open();
    crate::rig::join_replies(pending.into()).await;
}
