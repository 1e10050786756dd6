//! Diagnostics agree with what clients see: findings blame the right node, report an outage only when requests fail, and `gateway bench`
//! fails when requests do.

use crate::command::{cli_json, gateway, output_text, run};
use crate::doctor::wait_for_first_issue;
use crate::providers::{start_two_upstreams, target};
use crate::rig::{app, sized_body, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use support::{Cluster, GatewayClient, GatewayProcess, Reply};

/// Returns the body of `/health`.
pub(crate) async fn health(client: &GatewayClient) -> Value {
    client.request(Method::GET, "/health").send().await.unwrap().json().await.unwrap()
}

async fn findings(nodes: &[GatewayProcess]) -> Vec<Value> {
    let endpoints = nodes.iter().map(GatewayProcess::base_url).collect::<Vec<_>>().join(",");
    let key = nodes[0].admin_key().unwrap();
    let output = run(&["doctor", "--output", "json", "--endpoint", &endpoints, "--admin-key", &key]).await;
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", output_text(&output)))
}

/// Isolates a node, leaves it isolated, and asserts that both sides report it. Another cluster test calls this
/// function, which saves starting a cluster.
pub(crate) async fn assert_an_isolated_node_is_named_from_both_sides(cluster: &Cluster, id: usize) {
    cluster.isolate(id, true);
    let names_it = async |nodes: &[GatewayProcess], kind: &str| {
        wait_until(async || {
            let all = findings(nodes).await;
            assert!(!json!(all).to_string().contains("cluster remove"), "every node is running: {all:?}");
            all.iter().any(|finding| finding["kind"] == kind && finding["about"] == *id.to_string())
        })
        .await;
    };
    let ((), (), status) = tokio::join!(
        names_it(&cluster.nodes[id - 1..id], "peers_unreachable"),
        names_it(&cluster.nodes, "node_cut_off"),
        gateway(&cluster.nodes[id - 1], &["cluster", "status"])
    );
    assert_eq!(status.status.code(), Some(5), "{}", output_text(&status));
    assert_eq!(
        output_text(&status).matches(" unreachable ").count(),
        cluster.nodes.len() - 1,
        "{}",
        output_text(&status)
    );
}

#[tokio::test]
async fn a_failed_provider_is_an_outage_only_when_no_fallback_serves_and_bench_agrees() {
    let (failing, working) = start_two_upstreams(Reply::status(500), Reply::tokens(1)).await;
    let primary = vec![target("primary", &failing, 1)];
    let backup = vec![target("backup", &working, 1)];
    let app = app().pool("a", move |pool| pool.set("targets", primary).set("fallback", vec!["b"]));
    let app = app.pool("b", move |pool| pool.set("targets", backup)).set("circuit.open_ms", 600_000);
    let mut app = app.set("circuit.failures", 3).start().await.unwrap();
    let key = app.client.key().to_owned();
    let bench = ["bench", "--quiet", "--api-key", &key, "--model", "a", "-c", "1", "-n", "5"];
    let primary = async |node: &GatewayProcess| {
        let all = findings(std::slice::from_ref(node)).await;
        all.into_iter().find(|finding| finding["about"] == "primary").unwrap_or_default()
    };

    assert_eq!(cli_json(&app.gateway, &bench).await["ok"], 5);
    wait_until(async || {
        primary(&app.gateway).await.to_string().contains("(circuit breaker open). Last error: HTTP status 500")
    })
    .await;
    let found = primary(&app.gateway).await;
    assert_eq!(
        (&found["severity"], &found["hits"]),
        (&json!("warning"), &json!("Requests for \"a\" go to the fallback \"b\""))
    );

    // The circuit breaker survives a restart, and the cause does not.
    app.restart().await.unwrap();
    let found = wait_for_first_issue(&app.gateway, "provider_down").await;
    assert!(found["what"].as_str().unwrap().ends_with("Node 1 has not recorded the cause since it started"), "{found}");
    assert!(found["next"].as_str().unwrap().starts_with("Run `gateway model test a`"), "{found}");
    let tested = output_text(&gateway(&app.gateway, &["model", "test", "a"]).await);
    assert!(tested.contains("500"), "{tested}");

    cli_json(&app.gateway, &["model", "circuit", "open", "backup"]).await;
    assert_eq!(app.client.chat(&sized_body("a", "x", 50)).await.unwrap().status, 503);
    let found = primary(&app.gateway).await;
    let hits = "All requests for \"a\" fail, because no other target or fallback is available";
    assert_eq!((&found["severity"], &found["hits"]), (&json!("critical"), &json!(hits)));
    let failed = gateway(&app.gateway, &bench).await;
    assert_eq!(failed.status.code(), Some(3), "{}", output_text(&failed));
    assert!(output_text(&failed).contains("5 of 5 requests failed"), "{}", output_text(&failed));
    assert_eq!(cli_json(&app.gateway, &[&bench[..], &["--allow-failures"]].concat()).await["ok"], 0);
}

#[tokio::test]
async fn a_provider_of_several_models_is_an_outage_if_one_of_them_has_no_other_target() {
    let (shared, spare) = start_two_upstreams(Reply::tokens(1), Reply::tokens(1)).await;
    let both = vec![target("shared", &shared, 1), target("spare", &spare, 1)];
    let single = vec![target("shared", &shared, 1)];
    let app = app().pool("a", move |pool| pool.set("targets", both)).pool("b", move |pool| pool.set("targets", single));
    let app = app.start().await.unwrap();
    cli_json(&app.gateway, &["model", "circuit", "open", "shared"]).await;
    let found = wait_for_first_issue(&app.gateway, "provider_down").await;
    let hits =
        "All requests for \"b\" fail, because no other target is available; requests for \"a\" go to other targets";
    assert_eq!((&found["severity"], &found["hits"]), (&json!("critical"), &json!(hits)));
}
