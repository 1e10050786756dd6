//! Tests `gateway init` and `gateway top` against real nodes.

use crate::command::{output_text, run as gateway};
use crate::rig::{GATEWAYD, TEST_TIMEOUT, app, sized_body, spawn_chat, wait_for_queued};
use serde_json::Value;
use support::Reply;

#[tokio::test]
async fn top_shows_the_leader_usage_and_queued_callers() {
    let app = app().pool("m", |pool| pool.concurrent(1)).script(Reply::tokens(1).held()).start().await.unwrap();
    let held: Vec<_> = (0..3).map(|_| spawn_chat(&app.client, sized_body("m", "x", 50), &[])).collect();
    wait_for_queued(&app.client, 2).await;
    let endpoint = app.gateway.base_url();
    let key = app.gateway.admin_key().unwrap();
    // One endpoint that is down does not hide the others.
    let endpoints = format!("{endpoint},http://127.0.0.1:1");
    let args = ["top", "--once", "--endpoint", &endpoints, "--admin-key", &key];
    let shown = gateway(&args).await;
    assert_eq!(shown.status.code(), Some(0), "{}", output_text(&shown));
    assert!(output_text(&shown).starts_with("leader 1, term"), "{}", output_text(&shown));
    let json = gateway(&[&args[..], &["--output", "json"]].concat()).await;
    let json: Value = serde_json::from_slice(&json.stdout).unwrap();
    assert_eq!(json["cluster"]["leader_id"], 1);
    assert_eq!(json["utilization"]["m"]["concurrent"], 1.0);
    assert_eq!(json["endpoints"][0]["waiting"], 2);
    assert_eq!(json["endpoints"][1]["answers"], false);
    app.upstream.open();
    for reply in held {
        assert_eq!(reply.await.unwrap().status, 200);
    }
}

#[tokio::test]
async fn the_version_gate_is_shown_and_rises_only_to_a_level_all_builds_support() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let endpoint = app.gateway.base_url();
    let key = app.gateway.admin_key().unwrap();
    let upgrade = |subcommand: &'static str| {
        let args = [
            vec!["cluster", "upgrade", subcommand, "--output", "json"],
            vec!["--endpoint", &endpoint, "--admin-key", &key],
        ]
        .concat();
        async move { gateway(&args).await }
    };
    let status = upgrade("status").await;
    assert_eq!(status.status.code(), Some(0), "{}", output_text(&status));
    let status: Value = serde_json::from_slice(&status.stdout).unwrap();
    assert_eq!(status["level"], status["nodes"][0]["level"]);
    let rejected = upgrade("finalize").await;
    assert_eq!(rejected.status.code(), Some(6), "{}", output_text(&rejected));
    assert!(output_text(&rejected).contains("the highest level that node 1 supports"), "{}", output_text(&rejected));
}

#[tokio::test]
async fn init_writes_a_working_configuration_file_only_once() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("conf/gateway.toml");
    let data = dir.path().join("data");
    let file = file.to_str().unwrap();
    let data_dir = data.to_str().unwrap();
    let init = ["init", "--file", file, "--data-dir", data_dir, "--listen", "127.0.0.1:0"];
    let output = gateway(&init).await;
    assert_eq!(output.status.code(), Some(0), "{}", output_text(&output));
    assert!(output_text(&output).contains("gatewayd serve --config"), "{}", output_text(&output));
    assert!(output_text(&output).contains("conf/seal-key. Keep a copy"), "{}", output_text(&output));
    assert_eq!(gateway(&init).await.status.code(), Some(6));

    let mut node = tokio::process::Command::new(GATEWAYD);
    // Start the node as systemd does.
    let notify_path = dir.path().join("told");
    let socket = std::os::unix::net::UnixDatagram::bind(&notify_path).unwrap();
    let node = node.env("NOTIFY_SOCKET", &notify_path);
    let node = node.args(["serve", "--config", file]).kill_on_drop(true).stderr(std::process::Stdio::null());
    let mut node = node.spawn().unwrap();
    let ready = async {
        loop {
            let read = std::fs::read(data.join("ready.json"));
            if let Some(ready) = read.ok().and_then(|bytes| serde_json::from_slice::<Value>(&bytes).ok()) {
                return format!("http://{}", ready["address"].as_str().unwrap());
            }
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    let endpoint = tokio::time::timeout(TEST_TIMEOUT, ready).await.unwrap();
    socket.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    let mut notification = [0; 64];
    let length = socket.recv(&mut notification).unwrap();
    assert_eq!(&notification[..length], b"READY=1\n");
    let key = std::fs::read_to_string(dir.path().join("conf/admin-key")).unwrap();
    let of_node = ["--endpoint", &endpoint, "--admin-key", key.trim()];
    let status = gateway(&[&["cluster", "status"], &of_node[..]].concat()).await;
    assert_eq!(status.status.code(), Some(0), "{}", output_text(&status));

    // A joining node gets an unused ID and the same admin key.
    let second = dir.path().join("second/gateway.toml");
    let join =
        ["init", "--join", "--file", second.to_str().unwrap(), "--peer-listen", "127.0.0.1:7999", "--output", "json"];
    let joins = gateway(&[&join[..], &of_node].concat()).await;
    assert_eq!(joins.status.code(), Some(0), "{}", output_text(&joins));
    let joins: Value = serde_json::from_slice(&joins.stdout).unwrap();
    assert!(joins["node_id"].as_u64().unwrap() > 1);
    assert_eq!(std::fs::read_to_string(dir.path().join("second/admin-key")).unwrap().trim(), key.trim());
    // A certificate identifies the node that it was issued for.
    let files = support::CertificateFiles::in_dir(dir.path());
    support::TestCa::new().unwrap().write(dir.path(), 4).unwrap();
    let [cert, tls_key, ca] = [&files.cert, &files.key, &files.ca].map(|file| file.to_str().unwrap());
    let third = dir.path().join("third/gateway.toml");
    let join = ["init", "--join", "--file", third.to_str().unwrap(), "--cert", cert, "--key", tls_key, "--ca", ca];
    let joins = gateway(&[&join[..], &["--output", "json"], &of_node].concat()).await;
    let joins: Value = serde_json::from_slice(&joins.stdout).unwrap_or_else(|_| panic!("{}", output_text(&joins)));
    assert_eq!(joins["node_id"], 4);
    node.kill().await.unwrap();

    // A configuration that the node would reject is not written.
    let invalid_file = dir.path().join("wrong/gateway.toml");
    let output = gateway(&["init", "--file", invalid_file.to_str().unwrap(), "--listen", "nowhere"]).await;
    assert_eq!(output.status.code(), Some(2), "{}", output_text(&output));
    assert!(output_text(&output).contains("http.listen") && !invalid_file.exists(), "{}", output_text(&output));
    let init = [
        "init",
        "--file",
        invalid_file.to_str().unwrap(),
        "--id",
        "5",
        "--join",
        "--key",
        tls_key,
        "--ca",
        ca,
        "--cert",
    ];
    let output = gateway(&[&init[..], &[cert]].concat()).await;
    assert_eq!(output.status.code(), Some(2), "{}", output_text(&output));
    assert!(
        output_text(&output).contains("was not issued for node-5") && !invalid_file.exists(),
        "{}",
        output_text(&output)
    );
    // The file may be meant for another machine.
    let output = gateway(&[&init[..], &["elsewhere.pem"]].concat()).await;
    assert_eq!(output.status.code(), Some(0), "{}", output_text(&output));
    assert!(
        output_text(&output).contains("Warning: ")
            && output_text(&output).contains("elsewhere.pem does not exist on this machine"),
        "{}",
        output_text(&output)
    );
}
