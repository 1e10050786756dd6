//! Tests that an apply ends up complete or undone if the CLI or a node is killed.

use super::{apply, get, names, run_on_file, save, send};
use crate::command::command;
use crate::rig::{GATEWAYD, TEST_TIMEOUT, app, wait_until};
use reqwest::Method;
use serde_json::json;
use std::process::Stdio;
use std::time::Duration;
use support::{ClusterBuilder, GatewayClient, GatewayProcess, PostgresServer};
use tokio::process::Child;

/// Returns a file with `count` teams that have a budget.
fn teams_file(count: usize) -> String {
    let teams = (0..count).map(|number| format!("[teams.t{number:04}]\nbudget_nano_usd = 7\n"));
    std::iter::once("format = 2\n".to_owned()).chain(teams).collect()
}

fn start_apply(node: &GatewayProcess, flags: &[&str], text: &str) -> Child {
    let mut apply = command(&["config", "apply", &save(node, text)]);
    apply.args(flags).env("TOKLIGENCE_ENDPOINT", node.base_url());
    apply.env("TOKLIGENCE_ADMIN_KEY", node.admin_key().unwrap());
    apply.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
}

async fn has_team(client: &GatewayClient, name: &str) -> bool {
    client.admin(Method::GET, &format!("/teams/{name}"), None).await.unwrap().0 == 200
}

async fn plan_status(client: &GatewayClient) -> String {
    get(client, "/config/plans").await["plans"][0]["status"].as_str().unwrap_or_default().to_owned()
}

/// Waits for the newest plan to end, which can include the expiration of its lease, and returns its status.
async fn final_status(client: &GatewayClient) -> String {
    let wait = async {
        loop {
            let status = plan_status(client).await;
            if ["applied", "undone"].contains(&status.as_str()) {
                return status;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT * 3, wait).await.unwrap()
}

#[tokio::test]
async fn an_apply_completes_if_the_cli_is_killed() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    // The teams share a transaction, but each cache is a separate write.
    let file = teams_file(200).replace("= 7\n", "= 7\ncache = {}\n");
    let mut cli = start_apply(&app.gateway, &[], &file);
    wait_until(async || has_team(&app.client, "t0000").await).await;
    cli.kill().await.unwrap();
    assert_eq!(plan_status(&app.client).await, "applying");
    assert_eq!(final_status(&app.client).await, "applied");
    assert_eq!(run_on_file(&app.gateway, &["diff"], &file).await.0, 0);
    assert_eq!(get(&app.client, "/teams/t0199").await["budget_nano_usd"], 7);
}

#[tokio::test]
#[ignore = "long"]
async fn another_node_undoes_the_apply_of_a_killed_node() {
    let mut cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).start().await.unwrap();
    let survivor = cluster.clients[1].clone();
    send(&survivor, Method::POST, "/teams", json!({ "name": "t0000", "budget_nano_usd": 200 })).await;
    let before = get(&survivor, "/config/settings").await["settings"].take();
    let file = teams_file(1_000) + "[provider.local.chat]\ndialect = \"loopback\"\n";
    let mut cli = start_apply(&cluster.nodes[0], &[], &file);
    wait_until(async || has_team(&survivor, "t0003").await).await;
    cluster.nodes[0].kill9().await.unwrap();
    assert!(!cli.wait().await.unwrap().success());
    assert_eq!(get(&survivor, "/teams/t0000").await["budget_nano_usd"], 7);
    let (status, error) = survivor.admin(Method::POST, "/config/settings/rollback", Some(&json!({}))).await.unwrap();
    assert!(status == 409 && error.to_string().contains("still running"), "{error}");

    assert_eq!(final_status(&survivor).await, "undone");
    assert_eq!(names(&survivor, "teams").await, ["t0000"]);
    wait_until(async || get(&survivor, "/config/settings").await["settings"] == before).await;
    apply(&cluster.nodes[2], &[], &teams_file(2)).await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_restarted_node_completes_the_deletions_that_it_had_started() {
    let postgres = PostgresServer::start().unwrap();
    let database = postgres.create_database("gateway").unwrap();
    let mut app = app().pool("m", |pool| pool).set("identity.database_url", database).start().await.unwrap();
    apply(&app.gateway, &[], &teams_file(80)).await;
    let _cli = start_apply(&app.gateway, &["--prune"], &teams_file(0));
    wait_until(async || plan_status(&app.client).await == "finishing").await;
    app.gateway.kill9().await.unwrap();
    app.restart().await.unwrap();
    assert_eq!(final_status(&app.client).await, "applied");
    assert_eq!(names(&app.client, "teams").await, [""; 0]);
}
