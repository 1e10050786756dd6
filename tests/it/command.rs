//! Runs the `gateway` command against real nodes, and captures its exit code and output.

use crate::rig::TEST_TIMEOUT;
use serde_json::Value;
use std::process::{Output, Stdio};
use support::GatewayProcess;

pub(crate) const GATEWAY: &str = concat!(env!("PROGRAMS"), "/gateway");

/// Builds a `gateway` command with the given arguments and no standard input.
pub(crate) fn command(args: &[&str]) -> tokio::process::Command {
    let mut command = tokio::process::Command::new(GATEWAY);
    command.args(args).env_remove("TOKLIGENCE_ENV").stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Runs `gateway` to completion.
pub(crate) async fn run(args: &[&str]) -> Output {
    tokio::time::timeout(TEST_TIMEOUT * 2, command(args).output()).await.unwrap().unwrap()
}

/// Runs `gateway` against a node, using the node's admin key.
pub(crate) async fn gateway(node: &GatewayProcess, args: &[&str]) -> Output {
    let endpoint = node.base_url();
    let key = node.admin_key().unwrap();
    run(&[args, &["--endpoint", &endpoint, "--admin-key", &key]].concat()).await
}

/// Runs `gateway` against a node with `--output json`, asserts that it succeeds, and returns the parsed output.
pub(crate) async fn cli_json(node: &GatewayProcess, args: &[&str]) -> Value {
    let output = gateway(node, &[args, &["--output", "json"]].concat()).await;
    assert_eq!(output.status.code(), Some(0), "{args:?}: {}", output_text(&output));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Returns the command's standard output followed by its standard error.
pub(crate) fn output_text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}
