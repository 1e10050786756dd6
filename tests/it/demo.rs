//! Tests `gatewayd dev --demo`: its sample data is consistent, is labeled, and never mixes with real data.

use crate::console::ConsoleClient;
use crate::rig::{GATEWAYD, TEST_TIMEOUT, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::{GatewayBuilder, GatewayClient, GatewayProcess};

const HOUR_US: u64 = 3_600_000_000;

fn demo(days: u64, requests: u64) -> GatewayBuilder {
    let builder = GatewayBuilder::dev(GATEWAYD).ready_timeout(Duration::from_secs(90)).arg("--demo");
    builder.arg(format!("--demo-days={days}")).arg(format!("--demo-requests={requests}"))
}

fn state(node: &GatewayProcess) -> Value {
    serde_json::from_slice(&std::fs::read(node.data_dir().join("demo.json")).unwrap()).unwrap()
}

fn sample_key(node: &GatewayProcess, name: &str) -> String {
    state(node)["keys"][name].as_str().unwrap().to_owned()
}

/// Calls the admin API as the sample company's admin.
async fn get(node: &GatewayProcess, path: &str) -> Value {
    let client = GatewayClient::new(&node.base_url(), "", &sample_key(node, "maya-laptop"));
    let (status, body) = client.admin(Method::GET, path, None).await.unwrap();
    assert_eq!(status, 200, "{path}: {body}");
    body
}

async fn logs(node: &GatewayProcess, filter: &str) -> Vec<Value> {
    let mut entries = Vec::new();
    let mut after = String::new();
    loop {
        let page = get(node, &format!("/logs?limit=500&{filter}{after}")).await;
        entries.extend(page["requests"].as_array().unwrap().iter().cloned());
        let Some(next) = page["next"].as_str() else { return entries };
        after = format!("&after={next}");
    }
}

fn sum(rows: &[Value], field: &str) -> u64 {
    rows.iter().map(|row| row[field].as_u64().unwrap()).sum()
}

#[tokio::test]
#[ignore = "long"]
async fn logs_statistics_reports_and_budgets_agree_about_the_sample_traffic() {
    let node = demo(2, 400).start().await.unwrap();
    // The day before today is complete, and gets no new requests.
    let created_us = state(&node)["created_us"].as_u64().unwrap();
    let [from, to] = [created_us - 24 * HOUR_US, created_us].map(|us| store::format::rfc3339(us)[..10].to_owned());
    let day = format!("from={from}T00:00:00Z&to={to}T00:00:00Z");
    let entries = logs(&node, &day).await;
    let total = get(&node, &format!("/stats?{day}")).await["total"].clone();
    assert!(entries.len() > 200, "{}", entries.len());
    assert_eq!(total["requests"], entries.len());
    assert_eq!(total["cost_nano_usd"], sum(&entries, "cost_nano_usd"));
    let report = get(&node, &format!("/usage/summary?by=team&{day}")).await;
    assert_eq!(total["cost_nano_usd"], sum(report["sums"].as_array().unwrap(), "cost_nano_usd"));
    wait_until(async || get(&node, "/usage/verify").await["agree"] == true).await;
    wait_until(async || get(&node, "/cache-misses").await["causes"][0]["cause"] == "expired").await;

    let rejected = &logs(&node, &format!("{day}&key=catalog-enrichment&status=429")).await[0];
    let explanation = get(&node, &format!("/why?id={}", rejected["id"].as_str().unwrap())).await.to_string();
    assert!(explanation.contains("5 requests per minute"), "{explanation}");
    let fallbacks = logs(&node, "last_s=172800&min_attempts=2").await;
    assert!(json!(fallbacks).to_string().contains("temporarily unavailable"));

    wait_until(async || get(&node, "/capture/requests").await["requests"][0].is_object()).await;
    let captured = get(&node, "/capture/requests").await["requests"][0]["request_id"].clone();
    let content = get(&node, &format!("/capture/requests/{}", captured.as_str().unwrap())).await;
    assert!(content["input_messages"].to_string().contains("Acme Outdoor"), "{content}");

    for key in ["maya-laptop", "priya-laptop", "noah-laptop"] {
        let (_, console) = ConsoleClient::new(&node, &sample_key(&node, key)).await;
        assert!(console.get("/console/me").await.1.contains("<strong>Sample data</strong>"), "{key}");
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_restart_fills_in_the_time_since_the_last_run() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().join("demo");
    let database = folder.path().join("real.db");
    let first =
        demo(1, 1).data_dir(&dir).env("TOKLIGENCE_IDENTITY__DATABASE_URL", &format!("sqlite:{}", database.display()));
    let mut node = first.start().await.unwrap();
    assert!(node.log().contains("demo mode ignores TOKLIGENCE_IDENTITY__DATABASE_URL"), "{}", node.log());
    assert!(!database.exists());
    node.sigterm().unwrap();
    assert!(node.wait_exit(TEST_TIMEOUT).await.unwrap().success());

    let mut earlier = state(&node);
    let created_us = earlier["created_us"].as_u64().unwrap();
    earlier["filled_until_us"] = (created_us - HOUR_US).into();
    std::fs::write(dir.join("demo.json"), earlier.to_string()).unwrap();
    let node = demo(1, 8_000).data_dir(&dir).start().await.unwrap();
    let [from, to] = [created_us - HOUR_US, created_us].map(store::format::rfc3339);
    assert!(logs(&node, &format!("from={from}&to={to}")).await.len() > 30);
    assert_eq!(get(&node, "/teams").await["teams"].as_array().unwrap().len(), 6);
    let budget = &get(&node, "/quotas/team:research").await["quotas"][0];
    let [used, limit] = ["used", "limit"].map(|field| budget[field].as_u64().unwrap());
    assert!(used <= limit && limit <= used * 105 / 100 + 1_000_000_000, "{budget}");
}

#[tokio::test]
async fn a_demo_does_not_use_a_directory_with_real_data() {
    let _ = rustls::crypto::ring::default_provider().install_default();
    let mut node = GatewayBuilder::dev(GATEWAYD).start().await.unwrap();
    let (_, console) = ConsoleClient::new(&node, &node.admin_key().unwrap()).await;
    assert!(!console.get("/console/keys").await.1.contains("Sample data"));
    node.kill9().await.unwrap();

    let mut command = tokio::process::Command::new(GATEWAYD);
    command.args(["dev", "--demo", "--listen", "127.0.0.1:0", "--data-dir"]).arg(node.data_dir()).kill_on_drop(true);
    let output = tokio::time::timeout(TEST_TIMEOUT, command.output()).await.unwrap().unwrap();
    assert_eq!(output.status.code(), Some(2));
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(message.contains("is not empty and was not created by --demo"), "{message}");
    assert!(!node.data_dir().join("demo.json").exists());

    // Real data does not join sample data either, even if the sample data is incomplete.
    std::fs::write(node.data_dir().join("demo.json"), r#""incomplete""#).unwrap();
    let config = tempfile::NamedTempFile::with_suffix(".toml").unwrap();
    let settings =
        "[http]\nlisten = \"127.0.0.1:0\"\n[identity]\nadmin_key = \"an admin key that is long enough for a test\"\n";
    std::fs::write(&config, format!("{settings}[node]\ndata_dir = {:?}\n", node.data_dir())).unwrap();
    for mode in ["dev", "serve"] {
        let mut command = tokio::process::Command::new(GATEWAYD);
        command.args([mode, "--config"]).arg(config.path()).kill_on_drop(true);
        let output = tokio::time::timeout(TEST_TIMEOUT, command.output()).await.unwrap().unwrap();
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && message.contains("contains sample data"), "{mode}: {message}");
    }
}
