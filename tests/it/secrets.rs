//! Tests that no key appears in logs at any log level, or in responses, metrics, backups, files or crash dumps.

use crate::rig::{app, sized_body, wait_until_idle};
use reqwest::Method;
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, Stdio};
use support::{Reply, Script, TestApp};

const UPSTREAM_KEY: &str = "sk-upstream-0123456789-secret";
const WRONG_KEY: &str = "tok_wrong0123456789wrong0123456789wrong01234567";
const WRONG_ADMIN_KEY: &str = "adm_wrong0123456789wrong0123456789";

#[tokio::test]
async fn no_key_is_in_the_log_at_debug() {
    let script =
        Script::from(Reply::tokens(3)).on_model("fails", Reply::status(500)).on_model("cut", Reply::cut_after(1));
    let keyed = |pool: support::Pool| pool.set("api_key", UPSTREAM_KEY);
    let app = app().pool("m", keyed).pool("fails", keyed).pool("cut", keyed).script(script);
    let mut app = app.env("RUST_LOG", "debug").set("log.format", "json").start().await.unwrap();
    let key = present_keys_every_way(&app).await;
    wait_until_idle(&app.client).await;
    assert_eq!(app.upstream.calls()[0].header("authorization"), Some(format!("Bearer {UPSTREAM_KEY}").as_str()));
    let admin_key = app.gateway.admin_key().unwrap();
    app.gateway.sigterm().unwrap();
    app.gateway.wait_exit(crate::rig::TEST_TIMEOUT).await.unwrap();

    let log = app.gateway.log();
    assert!(log.contains(r#""level":"DEBUG""#) && log.contains(r#""request_id":"req_"#), "{log}");
    for line in log.lines() {
        assert!(serde_json::from_str::<Value>(line).is_ok(), "not JSON: {line}");
    }
    let secrets = [app.client.key(), &key, &admin_key, UPSTREAM_KEY, WRONG_KEY, WRONG_ADMIN_KEY];
    for secret in secrets {
        // The first twelve characters of a key identify it in the log. The rest must stay secret.
        let tail = &secret[12..];
        let line = log.lines().find(|line| line.contains(tail));
        assert_eq!(line, None, "{}.. is in the log", &secret[..12]);
    }
    let advice = "in the `Authorization: Bearer KEY` header";
    let bare = log.replace(advice, "").to_lowercase();
    assert_eq!(bare.lines().find(|line| line.contains("authorization") || line.contains("bearer")), None);
}

/// Presents valid and invalid keys in every way that the gateway supports. Returns a key that was created and then
/// revoked.
async fn present_keys_every_way(app: &TestApp) -> String {
    let client = &app.client;
    for model in ["m", "fails", "cut", "unknown"] {
        let body = sized_body(model, "hello", 40);
        let reply = client.chat(&body).await.unwrap();
        assert_eq!(reply.status == 200, model == "m", "{model}: {}", reply.status);
    }
    client.chat_stream(&sized_body("m", "hello", 40)).await.unwrap();
    assert_eq!(client.with_key(WRONG_KEY).chat(&sized_body("m", "hello", 40)).await.unwrap().status, 401);
    let bare = reqwest::Client::new();
    for (name, value) in [("x-api-key", client.key()), ("x-goog-api-key", client.key()), ("x-api-key", WRONG_KEY)] {
        let status = bare.get(client.url("/v1/models")).header(name, value).send().await.unwrap().status();
        assert_eq!(status == 200, value == client.key(), "{name}: {status}");
    }
    for key in [client.key(), WRONG_KEY] {
        for path in ["models", "nothing"] {
            bare.get(client.url(&format!("/v1/{path}?key={key}"))).send().await.unwrap();
        }
    }
    let created_key = client.create_key(&json!({ "name": "short-lived" })).await.unwrap();
    let (status, _) = client.admin(Method::DELETE, "/keys/short-lived", None).await.unwrap();
    assert_eq!(status, 200);
    assert_eq!(client.with_key(&created_key).chat(&sized_body("m", "hello", 40)).await.unwrap().status, 401);
    let wrong_admin = client.with_key(WRONG_ADMIN_KEY).request(Method::GET, "/api/v1/admin/keys");
    assert_eq!(client.send(wrong_admin).await.unwrap().status, 401);
    created_key
}

/// Returns the path and contents of every file under `dir`.
fn files(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let entries = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let read = |path: std::path::PathBuf| match path.is_dir() {
        true => files(&path),
        false => vec![(path.display().to_string(), std::fs::read(&path).unwrap())],
    };
    entries.flat_map(read).collect()
}

/// Writes a wrapper script that runs `program` with no limit on the size of crash dumps, and returns its path.
fn core_dump_wrapper(dir: &Path, program: &str) -> std::path::PathBuf {
    let script = dir.join("dumping");
    std::fs::write(&script, format!("#!/bin/sh\nulimit -c unlimited 2>/dev/null || :\nexec {program} \"$@\"\n"))
        .unwrap();
    std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o755)).unwrap();
    script
}

fn abort(pid: u32) {
    assert!(Command::new("kill").args(["-ABRT", &pid.to_string()]).status().unwrap().success());
}

#[tokio::test]
async fn no_key_is_in_a_response_a_metric_a_backup_a_file_or_a_crash_dump() {
    let dir = tempfile::tempdir().unwrap();
    let app = TestApp::builder(core_dump_wrapper(dir.path(), crate::rig::GATEWAYD)).pool("m", |pool| pool);
    let mut app = app.script(Reply::tokens(1)).start().await.unwrap();
    let client = app.client.clone();
    let created_key = client.create_key(&json!({ "name": "app" })).await.unwrap();
    assert_eq!(client.with_key(&created_key).chat(&sized_body("m", "hello", 40)).await.unwrap().status, 200);
    let mut outputs = Vec::new();
    for key in [created_key.as_str(), WRONG_KEY] {
        let client = client.with_key(key);
        outputs.push(("answer".to_owned(), client.chat(&sized_body("none", "hello", 40)).await.unwrap().body.to_vec()));
        for path in [&format!("/v1/models?key={key}"), &format!("/v1/{key}"), "/health", "/metrics"] {
            let response = client.send(client.request(Method::GET, path)).await.unwrap();
            outputs.push((path.replace(key, ""), response.body.to_vec()));
        }
    }
    let root = client.with_key(client.admin_key());
    for path in ["keys", "keys/app", "audit", "usage", "cluster", "cluster/backup"] {
        let response = root.send(root.request(Method::GET, &format!("/api/v1/admin/{path}"))).await.unwrap();
        assert_eq!(response.status, 200, "{path}");
        outputs.push((path.to_owned(), response.body.to_vec()));
    }
    wait_until_idle(&client).await;
    // The gateway leaves no crash dump, although another program that aborts the same way leaves one here.
    abort(app.gateway.pid().unwrap());
    let ended = app.gateway.wait_exit(crate::rig::TEST_TIMEOUT).await.unwrap();
    assert_eq!((ended.signal(), ended.core_dumped()), (Some(6), false));
    let mut other = Command::new(core_dump_wrapper(dir.path(), "sleep"));
    let mut other = other.arg("60").current_dir(dir.path()).stderr(Stdio::null()).spawn().unwrap();
    // Wait until the wrapper shell has replaced itself with `sleep`.
    let sleeps = async || std::fs::read_to_string(format!("/proc/{}/comm", other.id())).unwrap().trim() == "sleep";
    crate::rig::wait_until(sleeps).await;
    abort(other.id());
    crate::rig::report(&format!("another program's crash leaves a dump here: {}", other.wait().unwrap().core_dumped()));

    outputs.extend(files(app.gateway.data_dir()));
    assert!(outputs.iter().any(|(name, _)| name.ends_with("identity.db")));
    for secret in [&created_key, client.key(), client.admin_key(), WRONG_KEY] {
        let tail = &secret.as_bytes()[12..];
        let holds = outputs.iter().find(|(_, bytes)| bytes.windows(tail.len()).any(|window| window == tail));
        assert_eq!(holds.map(|(name, _)| name), None, "{}..", &secret[..12]);
    }
}
