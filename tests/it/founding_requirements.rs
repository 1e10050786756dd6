//! Tests the items that the project's founding document explicitly promises: its configuration file and its `make`
//! targets.

use crate::rig::{GATEWAYD, TEST_TIMEOUT};
use repository::root;
use serde_json::Value;
use std::path::Path;
use std::process::{Command, Output};
use support::{GatewayBuilder, GatewayClient, PostgresServer};

fn output_text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

#[tokio::test]
async fn a_node_starts_with_the_original_configuration_file_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("dev")).unwrap();
    std::fs::copy(root().join("tests/it/input/first_gateway.ini"), dir.path().join("dev/gateway.ini")).unwrap();
    let gateway = GatewayBuilder::dev(GATEWAYD).arg("--config").arg(dir.path()).start().await.unwrap();
    let client = GatewayClient::new(&gateway.base_url(), &gateway.key().unwrap(), &gateway.admin_key().unwrap());
    let models = client.send(client.request(reqwest::Method::GET, "/v1/models")).await.unwrap().json();
    let mut models: Vec<&str> =
        models["data"].as_array().unwrap().iter().map(|model| model["id"].as_str().unwrap()).collect();
    models.sort_unstable();
    assert_eq!(models, ["claude-3-5-haiku", "claude-3-5-sonnet", "gpt-4", "gpt-4o"]);
}

#[test]
fn make_defines_and_lists_every_documented_target() {
    let make = |args: &[&str]| Command::new("make").args(args).current_dir(root()).output().unwrap();
    let listed = output_text(&make(&[]));
    for target in ["start", "d-start", "check", "gfr", "bt", "db-migrate", "test"] {
        assert!(listed.lines().any(|line| line.starts_with(&format!("  make {target} "))), "{target}: {listed}");
        let would = make(&["--dry-run", target]);
        assert!(would.status.success() && !would.stdout.is_empty(), "{target}: {}", output_text(&would));
    }
}

/// Tests the script that `make gfr` runs after the build.
#[tokio::test]
#[ignore = "long"]
async fn a_forced_restart_stops_the_previous_gateway_and_starts_a_new_one() {
    let dir = tempfile::tempdir().unwrap();
    let restart = async || {
        let mut script = tokio::process::Command::new("sh");
        script.arg(root().join("config/dev/restart.sh")).env("BIN", Path::new(GATEWAYD).parent().unwrap());
        script.env("DATA", dir.path()).env("LISTEN", "127.0.0.1:0");
        // The background process keeps the shell's output open.
        let status = tokio::time::timeout(TEST_TIMEOUT, script.stdout(std::process::Stdio::null()).status()).await;
        assert!(status.unwrap().unwrap().success());
        let ready: Value = serde_json::from_slice(&std::fs::read(dir.path().join("ready.json")).unwrap()).unwrap();
        ready["pid"].as_u64().unwrap()
    };
    let first = restart().await;
    let second = restart().await;
    assert!(first != second && !is_running(first) && is_running(second), "{first} {second}");
    assert!(Command::new("kill").args(["-9", &second.to_string()]).status().unwrap().success());
}

fn is_running(pid: u64) -> bool {
    // A process that has exited but has not been reaped is also listed in `/proc`.
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    status.contains("State:") && !status.contains("State:\tZ")
}

#[tokio::test]
#[ignore = "long"]
async fn a_database_is_migrated_before_the_first_node_starts() {
    let server = PostgresServer::start().unwrap();
    let url = server.create_database("early").unwrap();
    let dir = tempfile::tempdir().unwrap();
    let migrate = |url: &str| {
        let mut command = Command::new(GATEWAYD);
        command.args(["migrate", "--env", "dev"]).current_dir(root()).env("TOKLIGENCE_NODE__DATA_DIR", dir.path());
        command.env("TOKLIGENCE_IDENTITY__DATABASE_URL", url).output().unwrap()
    };
    for url in [&url, &url, ""] {
        let output = migrate(url);
        assert!(output.status.success(), "{}", output_text(&output));
    }
    assert!(std::fs::metadata(dir.path().join("identity.db")).unwrap().len() > 100_000, "a file has all tables");
    let unknown = migrate(&url.replace("/early", "/none"));
    assert!(unknown.status.code() == Some(2) && output_text(&unknown).contains("none"), "{}", output_text(&unknown));
}
