//! A model's limit has one value in every view, and the last explicit change wins.

use crate::command::{cli_json, gateway, output_text};
use crate::console_overview::signed_in;
use crate::rig::{GATEWAYD, app, sized_body, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use support::{ClusterBuilder, GatewayClient, GatewayProcess, clock};

async fn get(client: &GatewayClient, path: &str) -> Value {
    let (status, body) = client.admin(Method::GET, path, None).await.unwrap();
    assert_eq!(status, 200, "{path}: {body}");
    body
}

/// Returns a limit of a model and its source, after checking that the model's views agree with the pool's.
async fn limit(client: &GatewayClient, model: &str, field: &str, name: &str) -> Value {
    let pool = get(client, &format!("/pools/{model}")).await;
    let shown = get(client, &format!("/models/{model}")).await;
    let all = get(client, "/models").await;
    let listed = all["models"].as_array().unwrap().iter().find(|listed| listed["name"] == model).unwrap();
    for view in [&shown, listed] {
        assert_eq!((&view["limits"], &view["sources"][name]), (&pool["limits"], &pool["sources"][name]), "{view}");
    }
    assert_eq!(shown["set"][format!("max_{field}")], pool["limits"][field], "{shown}");
    json!([pool["limits"][field], pool["sources"][name]])
}

async fn rpm(client: &GatewayClient, model: &str) -> Value {
    limit(client, model, "rpm", "requests").await
}

async fn run(node: &GatewayProcess, line: &str) -> Value {
    cli_json(node, &line.split(' ').collect::<Vec<_>>()).await
}

async fn cli_output(node: &GatewayProcess, line: &str) -> String {
    output_text(&gateway(node, &line.split(' ').collect::<Vec<_>>()).await)
}

#[tokio::test]
async fn the_last_command_sets_a_limit_and_every_view_shows_it() {
    let app = app().pool("filed", |pool| pool.set("max_rpm", 60)).start().await.unwrap();
    let node = &app.gateway;
    let client = &app.client;
    run(node, "model add m --api-format loopback").await;
    for (field, name) in [
        ("tokens_per_min", "tokens"),
        ("input_tokens_per_min", "input_tokens"),
        ("output_tokens_per_min", "output_tokens"),
        ("concurrent", "concurrent"),
        ("rpm", "requests"),
    ] {
        let set = format!("model update m --set max_{field}=2000");
        run(node, &set).await;
        client.set_pool("m", &json!({ field: 100 })).await.unwrap();
        assert_eq!(limit(client, "m", field, name).await, json!([100, "override"]));
        run(node, &set).await;
        assert_eq!(limit(client, "m", field, name).await, json!([2000, "model"]));
    }

    // Changing or rolling back another setting keeps the limit. Rolling back a limit restores the value that was in effect.
    run(node, "model limits update m --rpm 100").await;
    let version = get(client, "/config").await["version"].clone();
    run(node, "model update m --concurrency 7 --fallback filed").await;
    assert_eq!(rpm(client, "m").await, json!([100, "override"]));
    run(node, &format!("config rollback {version}")).await;
    assert_eq!(rpm(client, "m").await, json!([100, "override"]));
    assert_eq!(limit(client, "m", "concurrent", "concurrent").await, json!([2000, "model"]));
    for line in ["model show m", "model list", "model limits show m", "model limits list", "config export"] {
        let text = cli_output(node, line).await;
        assert!(text.contains("100/min") && text.contains("override") && !text.contains("differs"), "{line}: {text}");
    }
    let (browser, console) = signed_in(node).await;
    browser.open(&format!("{console}/models/m?tab=limits")).await;
    browser.wait_for_text("Requests\t100 per minute\tOverride").await;
    browser.close().await;
    let version = get(client, "/config").await["version"].clone();
    run(node, "model update m --rpm 2000").await;
    run(node, &format!("config rollback {version}")).await;
    assert_eq!(rpm(client, "m").await[0], 100);

    // An export has the value in effect, and applying it later restores that value.
    run(node, "model limits update m --rps 5").await;
    let file = node.data_dir().with_extension("export");
    let export = cli_output(node, "config export").await;
    assert!(export.contains("max_rps = 5") && !export.contains("max_rpm"), "{export}");
    std::fs::write(&file, export).unwrap();
    let diff = format!("config diff {}", file.display());
    let apply = format!("config apply {}", file.display());
    assert_eq!(cli_output(node, &diff).await.lines().next(), Some("No changes."));
    for _ in 0..2 {
        run(node, "model limits update m --rpm 7").await;
        assert!(cli_output(node, &diff).await.contains("- max_rpm = 7"));
        run(node, &apply).await;
        assert_eq!(limit(client, "m", "rps", "requests").await, json!([5, "model"]));
    }
    run(node, "model update m --rpm 0").await;
    assert_eq!(rpm(client, "m").await, json!([null, "model"]));
    run(node, "model limits delete m --yes").await;
    assert_eq!(limit(client, "m", "concurrent", "concurrent").await, json!([null, "override"]));

    // A file that never declared a limit does not remove it. A model that is added again starts without it.
    std::fs::write(&file, "format = 2\n[provider.local.m]\ndialect = \"loopback\"\n").unwrap();
    run(node, &apply).await;
    run(node, "model limits update m --rpm 9").await;
    assert_eq!(run(node, &apply).await["changes"], json!([]));
    assert_eq!(rpm(client, "m").await, json!([9, "override"]));
    run(node, "model delete m --yes").await;
    run(node, "model add m --api-format loopback").await;
    assert_eq!(rpm(client, "m").await, json!([null, null]));

    // The same applies to a target's limits, and to a model from the file.
    let url = app.upstream.base_url();
    run(node, &format!("model target create m east --base-url {url} --rpm 50 --skip-test")).await;
    run(node, "model limits update m@east --rpm 5").await;
    let shown = get(client, "/models/m").await;
    assert_eq!(shown["set"]["targets"][1]["max_rpm"], 5, "{shown}");
    assert_eq!(shown["targets"][1]["sources"]["requests"], "override", "{shown}");
    run(node, &format!("model target create m east --base-url {url} --rpm 50 --skip-test")).await;
    assert_eq!(get(client, "/pools/m@east").await["limits"]["rpm"], 50);
    assert_eq!(run(node, "model limits update filed --rpm 5").await["in_file"]["rpm"], 60);
    run(node, "model update filed --over-file --rpm 60").await;
    assert_eq!(rpm(client, "filed").await, json!([60, "model"]));

    // A limit that is declared while a time rule is active outlasts the rule.
    let hour = clock::wall_us() / 3_600_000_000;
    run(
        node,
        &format!("schedule set now --from {:02}:00 --to {:02}:00 --set filed.max_rpm=600", hour % 24, (hour + 2) % 24),
    )
    .await;
    wait_until(async || get(client, "/pools/filed").await["limits"]["rpm"] == 600).await;
    assert_eq!(rpm(client, "filed").await, json!([600, "time_rule"]));
    run(node, "model update filed --rpm 30").await;
    assert_eq!(rpm(client, "filed").await, json!([30, "model"]));
    run(node, "schedule delete now").await;
    assert_eq!(rpm(client, "filed").await, json!([30, "model"]));
}

#[tokio::test]
async fn an_edited_file_changes_a_limit_on_all_nodes_and_a_restart_does_not() {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.set("max_rpm", 600).concurrent(8));
    let mut cluster = cluster.start().await.unwrap();
    assert_eq!(rpm(&cluster.clients[0], "m").await, json!([600, "file"]));
    let key = cluster.clients[0].create_key(&json!({ "name": "small", "tpm": 100 })).await.unwrap();
    for client in &cluster.clients {
        assert_eq!(client.with_key(&key).chat(&sized_body("m", "x", 101)).await.unwrap().status, 400);
    }

    cluster.clients[0].set_pool("m", &json!({ "rpm": 100, "concurrent": 2 })).await.unwrap();
    let node = (cluster.leader().await.unwrap() + 1) % 3;
    let other = (node + 1) % 3;
    let config = cluster.nodes[node].config().unwrap().clone();
    let edited = config.set("provider.local.m.max_rpm", 900);
    std::fs::write(cluster.nodes[node].data_dir().with_extension("toml"), edited.to_toml()).unwrap();
    wait_until(async || get(&cluster.clients[other], "/pools/m").await["limits"]["rpm"] == 900).await;
    assert_eq!(rpm(&cluster.clients[node], "m").await, json!([900, "file"]));
    assert_eq!(limit(&cluster.clients[node], "m", "concurrent", "concurrent").await, json!([2, "override"]));

    // The limit that was edited while the node was stopped applies. The other one was not edited, and keeps its override.
    let record = cluster.nodes[node].data_dir().join("file-limits.json");
    wait_until(async || std::fs::read_to_string(&record).unwrap().contains("900")).await;
    cluster.clients[other].set_pool("m", &json!({ "rpm": 50 })).await.unwrap();
    cluster.nodes[node].set_config(edited.set("provider.local.m.max_concurrent", 4));
    cluster.restart(node + 1).await.unwrap();
    wait_until(async || get(&cluster.clients[other], "/pools/m").await["limits"]["concurrent"] == 4).await;
    assert_eq!(rpm(&cluster.clients[other], "m").await, json!([50, "override"]));
}
