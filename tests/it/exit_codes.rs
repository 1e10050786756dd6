//! Tests the exit code of `gateway` for each possible outcome of a command, against real nodes.

use crate::command::{gateway, output_text, run};
use crate::rig::{GATEWAYD, wait_until};
use support::ClusterBuilder;

/// Runs a command, and checks its exit code and that its output contains `message`.
async fn assert_exit(args: &[&str], code: i32, message: &str) {
    let output = run(args).await;
    assert_eq!(output.status.code(), Some(code), "{args:?}: {}", output_text(&output));
    assert!(output_text(&output).contains(message), "{args:?}: {}", output_text(&output));
}

#[tokio::test]
async fn every_exit_code_corresponds_to_one_command_outcome() {
    let mut cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.rps(100)).start().await.unwrap();
    let urls: Vec<String> = cluster.nodes.iter().map(support::GatewayProcess::base_url).collect();
    let key = cluster.nodes[0].admin_key().unwrap();
    let at = |args: &[&'static str], endpoints: &str| {
        let args: Vec<String> = args.iter().map(|&arg| arg.to_owned()).collect();
        [args, vec!["--endpoint".into(), endpoints.to_owned(), "--admin-key".into(), key.clone()]].concat()
    };
    let ends_at = async |args: &[&'static str], endpoints: &str, code: i32, message: &str| {
        let args = at(args, endpoints);
        assert_exit(&args.iter().map(String::as_str).collect::<Vec<_>>(), code, message).await;
    };
    let closed_port = "http://127.0.0.1:1";

    // Exit code 0: a write reaches the leader from any endpoint, and moves on to the next endpoint if one is down.
    for url in &urls {
        ends_at(&["model", "limits", "update", "m", "--rps", "90"], &format!("{closed_port},{url}"), 0, "90/s").await;
    }
    ends_at(&["model", "limits", "update", "n", "--rps", "90"], &urls[0], 1, "Model \"n\" was not found").await;
    ends_at(&["model", "limits", "delete", "m"], &urls[0], 1, "not confirmed, so nothing was changed").await;
    ends_at(&["model", "limits", "update", "m"], &urls[0], 2, "--rps").await;
    ends_at(&["model", "limits", "list"], "127.0.0.1:8081", 2, "must be an http:// or https:// URL").await;
    ends_at(&["model", "limits", "list"], closed_port, 4, "Could not connect to the gateway at http://127.0.0.1:1")
        .await;
    ends_at(&["key", "create", "twice"], &urls[1], 0, "twice").await;
    ends_at(&["key", "create", "twice"], &urls[2], 6, "name").await;
    assert_exit(
        &["model", "limits", "list", "--endpoint", &urls[0], "--admin-key", "adm_wrong"],
        7,
        "The gateway rejected the key as invalid",
    )
    .await;

    // Exit code 8: the node accepted the request but did not respond in time.
    cluster.nodes[1].pause().unwrap();
    let late = ["model", "limits", "update", "m", "--rps", "80", "--timeout", "300ms"];
    let unknown = "The change may or may not have been applied. The request timed out after 300 ms. Check the current \
                   state before you try again.";
    ends_at(&late, &urls[1], 8, unknown).await;
    // A read-only command reports the node as unreachable instead.
    ends_at(&["model", "limits", "list", "--timeout", "300ms"], &urls[1], 4, "timed out after 300 ms").await;
    cluster.nodes[1].resume().unwrap();

    // Exit code 3: one of three nodes is down. Exit code 5: two nodes are down, so there is no majority.
    cluster.nodes[2].kill9().await.unwrap();
    let status = async |code| gateway(&cluster.nodes[0], &["cluster", "status"]).await.status.code() == Some(code);
    wait_until(async || status(3).await).await;
    ends_at(&["cluster", "status"], &urls[0], 3, "No response from node 3. Restart each affected node").await;
    cluster.nodes[1].kill9().await.unwrap();
    let status = async |code| gateway(&cluster.nodes[0], &["cluster", "status"]).await.status.code() == Some(code);
    wait_until(async || status(5).await).await;
    ends_at(
        &["model", "limits", "update", "m", "--rps", "70"],
        &urls[0],
        5,
        "Run `gateway cluster status` to see which nodes are up",
    )
    .await;
}
