//! Tests time rules on real nodes: scheduled limits, weights and priorities, across a cluster, a restart and manual
//! overrides.

use crate::command::{cli_json, gateway, output_text};
use crate::rig::{GATEWAYD, app, sized_body, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::{Cluster, ClusterBuilder, GatewayClient, GatewayProcess, WallClock, clock};

const HOUR: Duration = Duration::from_secs(3_600);

/// Returns the UTC time of day that is `hours` from now.
fn in_hours(hours: u64) -> String {
    let minutes = clock::wall_us() / 60_000_000 + 60 * hours;
    format!("{:02}:{:02}", minutes / 60 % 24, minutes % 60)
}

/// Returns the requests-per-minute limit of the pool `m`, as a node sees it.
async fn rpm(client: &GatewayClient) -> u64 {
    let (_, pools) = client.admin(Method::GET, "/pools?stale=true", None).await.unwrap();
    pools["pools"].as_array().unwrap().iter().find(|pool| pool["model"] == "m").unwrap()["limits"]["rpm"]
        .as_u64()
        .unwrap_or(0)
}

async fn chat_status(client: &GatewayClient) -> u16 {
    client.chat(&sized_body("m", "x", 50)).await.unwrap().status
}

#[tokio::test]
async fn a_configured_schedule_changes_limits_during_its_hours_and_across_a_restart() {
    let wall = WallClock::new().unwrap();
    let set = toml::toml! {
        lines = [
            { of = "m", max_rpm = 600 },
            { of = "m@east", weight = 3 },
            { of = "key:test", rpm = 1, burst_requests = 2 },
        ]
    };
    let targets = toml::toml! {
        all = [{ name = "east", dialect = "loopback" }, { name = "west", dialect = "loopback" }]
    };
    let app = app()
        .pool("m", move |pool| pool.set("max_rpm", 60).set("burst_requests", 60).set("targets", targets["all"].clone()))
        .set("time_rules.night.from", in_hours(2))
        .set("time_rules.night.to", in_hours(4))
        .set("time_rules.night.set", set["lines"].clone());
    let mut app = app.clock(&wall).start().await.unwrap();
    let listed = async |app: &support::TestApp| cli_json(&app.gateway, &["schedule", "list"]).await;
    wait_until(async || listed(&app).await.as_array().unwrap().len() == 1).await;
    let rule = &listed(&app).await[0];
    let shown = [&rule["in_force"], &rule["next"], &rule["in_file"], &rule["time_zone"]];
    assert_eq!(shown, [&json!(false), &json!("begins"), &json!("same"), &json!("UTC")]);
    for _ in 0..4 {
        assert_eq!(chat_status(&app.client).await, 200, "the key has no limits by day");
    }
    let share = async |app: &support::TestApp| {
        cli_json(&app.gateway, &["model", "explain", "m"]).await["targets"][0]["share_percent"].clone()
    };
    assert_eq!((rpm(&app.client).await, share(&app).await), (60, json!(50.0)));

    wall.set_ahead(3 * HOUR).unwrap();
    wait_until(async || rpm(&app.client).await == 600).await;
    wait_until(async || share(&app).await == json!(75.0)).await;
    wait_until(async || chat_status(&app.client).await == 429).await;
    let pool = &cli_json(&app.gateway, &["model", "limits", "list"]).await["pools"][0];
    assert_eq!((&pool["set_by"], &pool["in_file"]), (&json!({"requests": "time rule night"}), &Value::Null));
    // The node restarts in the middle of the night, and again after the night is over.
    app.restart().await.unwrap();
    wait_until(async || share(&app).await == json!(75.0)).await;
    assert_eq!((rpm(&app.client).await, chat_status(&app.client).await), (600, 429));
    wall.set_ahead(5 * HOUR).unwrap();
    app.restart().await.unwrap();
    wait_until(async || rpm(&app.client).await == 60).await;
    wait_until(async || share(&app).await == json!(50.0)).await;
    wait_until(async || chat_status(&app.client).await == 200).await;
}

#[tokio::test]
async fn a_manual_override_lasts_until_the_next_transition_unless_kept() {
    let wall = WallClock::new().unwrap();
    let app = app().pool("m", |pool| pool.set("max_rpm", 60));
    let app = app.clock(&wall).start().await.unwrap();
    let node = &app.gateway;
    let set = |from: u64, to: u64, rpm: &'static str| async move {
        let from = in_hours(from);
        let to = in_hours(to);
        cli_json(node, &["schedule", "set", "now", "--from", &from, "--to", &to, "--set", rpm]).await
    };
    let rule = set(0, 2, "m.max_rpm=600").await;
    assert_eq!((&rule["in_force"], rpm(&app.client).await), (&json!(true), 600), "the command waits for the clocks");
    cli_json(node, &["model", "limits", "update", "m", "--rpm", "100"]).await;
    let from = async || cli_json(node, &["model", "limits", "list"]).await["pools"][0]["set_by"]["requests"].clone();
    assert_eq!((rpm(&app.client).await, from().await), (100, json!("command, until time rule now changes it")));
    wall.set_ahead(3 * HOUR).unwrap();
    wait_until(async || rpm(&app.client).await == 60).await;
    cli_json(node, &["model", "limits", "update", "m", "--rpm", "200", "--keep"]).await;
    wall.set_ahead(Duration::ZERO).unwrap();
    wait_until(async || cli_json(node, &["schedule", "list"]).await[0]["in_force"] == true).await;
    assert_eq!((rpm(&app.client).await, from().await), (200, json!("command, kept")));

    // A key limit that is set manually also applies immediately.
    cli_json(node, &["schedule", "set", "now", "--set", "key:test.rpm=1", "--set", "key:test.burst_requests=1"]).await;
    wait_until(async || chat_status(&app.client).await == 429).await;
    cli_json(node, &["key", "update", "test", "--rpm", "6000"]).await;
    for _ in 0..5 {
        // The rule would admit only one request per minute.
        wait_until(async || chat_status(&app.client).await == 200).await;
    }
    let audit = app.client.admin(Method::GET, "/audit", None).await.unwrap().1;
    assert!(audit["events"].as_array().unwrap().iter().any(|event| event["action"] == "time_rule.set"), "{audit}");

    for (args, code, expected_text) in [
        (&["schedule", "set", "now", "--set", "n.max_rpm=5"][..], 1, "model \"n\" is not configured"),
        (&["schedule", "set", "now", "--set", "key:nobody.rpm=5"], 1, "There is no key named \"nobody\". Create it"),
        (&["schedule", "set", "new", "--set", "m.max_rpm=5"], 1, "`from`"),
        (&["schedule", "delete", "old"], 1, "Schedule \"old\" was not found"),
    ] {
        let output = gateway(node, args).await;
        assert_eq!(output.status.code(), Some(code), "{args:?}: {}", output_text(&output));
        assert!(output_text(&output).contains(expected_text), "{args:?}: {}", output_text(&output));
    }
    cli_json(node, &["schedule", "delete", "now"]).await;
    assert_eq!(cli_json(node, &["schedule", "list"]).await, json!([]));
}

async fn start_cluster(clocks: [&WallClock; 3]) -> Cluster {
    let mut cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.set("max_rpm", 60)).start().await.unwrap();
    for (at, clock) in clocks.into_iter().enumerate() {
        clock.env().iter().for_each(|(name, value)| cluster.nodes[at].set_env(name, value));
        cluster.restart(at + 1).await.unwrap();
    }
    cluster.leader().await.unwrap();
    cluster
}

/// Returns the pool's requests-per-minute limit at `index`, according to the node's own log.
async fn rpm_at(node: &GatewayProcess, index: u64) -> Value {
    cli_json(node, &["events", "at", &index.to_string()]).await["pools"][0]["limits"]["rpm"].clone()
}

#[tokio::test]
async fn three_nodes_switch_at_one_index_when_two_clocks_agree_even_after_leader_loss() {
    let wall = WallClock::new().unwrap();
    let wrong_clock = WallClock::new().unwrap();
    let mut cluster = start_cluster([&wall, &wall, &wrong_clock]).await;
    let night = ["schedule", "set", "night", "--from", &in_hours(2), "--to", &in_hours(4), "--set", "m.max_rpm=600"];
    cli_json(&cluster.nodes[0], &night).await;
    wrong_clock.set_ahead(3 * HOUR).unwrap();
    let shown = async |cluster: &Cluster| -> Vec<(u64, Value)> {
        let (_, page) = cluster.clients[0].admin(Method::GET, "/events?last=500", None).await.unwrap();
        let events = page["events"].as_array().unwrap().iter();
        let ops = events.flat_map(|event| {
            let index = event["index"].as_u64().unwrap();
            event["ops"].as_array().unwrap().iter().map(move |op| (index, op["show"].clone()))
        });
        ops.filter(|(_, shown)| !shown.is_null()).collect()
    };
    wait_until(async || shown(&cluster).await.iter().any(|(_, shown)| shown["node"] == 3)).await;
    for client in &cluster.clients {
        assert_eq!(rpm(client).await, 60, "one clock decides nothing");
    }

    wall.set_ahead(3 * HOUR).unwrap();
    for client in &cluster.clients {
        wait_until(async || rpm(client).await == 600).await;
    }
    let mut edges = Vec::new();
    for node in &cluster.nodes {
        for (index, _) in shown(&cluster).await {
            if [rpm_at(node, index - 1).await, rpm_at(node, index).await] == [json!(60), json!(600)] {
                edges.push(index);
            }
        }
    }
    assert!(edges.len() == 3 && edges.iter().all(|index| *index == edges[0]), "{edges:?}");

    // The night ends while the cluster has no leader.
    for node in &mut cluster.nodes[1..] {
        node.kill9().await.unwrap();
    }
    wall.set_ahead(5 * HOUR).unwrap();
    wrong_clock.set_ahead(5 * HOUR).unwrap();
    // Check that the limit does not change during this time.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(rpm(&cluster.clients[0]).await, 600);
    cluster.restart(2).await.unwrap();
    wait_until(async || rpm(&cluster.clients[0]).await == 60).await;
    cluster.restart(3).await.unwrap();
    wait_until(async || rpm(&cluster.clients[2]).await == 60).await;
}
