//! Tests starting and stopping `gatewayd`: its output, the files that it leaves behind, and its errors when it cannot
//! start.

use crate::rig::GATEWAYD;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;
use support::GatewayBuilder;

const TEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs `gatewayd` to completion in `dir`, without the caller's configuration.
fn gatewayd(dir: &Path, args: &[&str]) -> Output {
    let mut command = Command::new(GATEWAYD);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("TOKLIGENCE_")) {
        command.env_remove(name);
    }
    command.args(args).current_dir(dir).output().unwrap()
}

fn http() -> reqwest::Client {
    // Another test in this process may have installed a crypto provider already. Any provider works.
    let _ = rustls::crypto::ring::default_provider().install_default();
    reqwest::Client::builder().no_proxy().build().unwrap()
}

/// Asserts that startup fails with exit code 2 and the one-sentence error `message`.
fn assert_startup_fails(dir: &Path, args: &[&str], message: &str) {
    let output = gatewayd(dir, args);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(stderr.trim_end(), format!("gatewayd: {message}"), "{args:?}");
    assert_eq!(output.status.code(), Some(2), "{args:?}");
}

#[tokio::test]
async fn dev_mode_keeps_its_state_across_restarts() {
    let mut gateway = GatewayBuilder::dev(GATEWAYD).start().await.unwrap();
    let key = gateway.key().unwrap();
    let admin_key = gateway.admin_key().unwrap();
    gateway.sigterm().unwrap();
    assert_eq!(gateway.wait_exit(TEST_TIMEOUT).await.unwrap().code(), Some(0));
    assert!(!gateway.data_dir().join("ready.json").exists());
    gateway.restart().await.unwrap();
    assert_eq!((gateway.key().unwrap(), gateway.admin_key().unwrap()), (key.clone(), admin_key));
    let models = http().get(format!("{}/v1/models", gateway.base_url())).bearer_auth(key);
    assert_eq!(models.send().await.unwrap().status(), 200);
}

#[tokio::test]
async fn commands_printed_by_dev_mode_work_when_pasted() {
    let gateway = GatewayBuilder::dev(GATEWAYD).start().await.unwrap();
    let log = wait_for_lines(&gateway, "curl", 2).await;
    let lines: Vec<_> = log.lines().filter(|line| line.starts_with("curl")).collect();
    for (line, streams) in lines.iter().zip([false, true]) {
        let url = line.split(' ').find(|word| word.starts_with("http://")).unwrap();
        let quoted: Vec<_> = line.split('\'').skip(1).step_by(2).collect();
        let mut request = http().post(url).body(quoted[2].to_owned());
        for header in &quoted[..2] {
            let (name, value) = header.split_once(": ").unwrap();
            request = request.header(name, value);
        }
        let response = request.send().await.unwrap();
        assert_eq!(response.status(), 200, "{line}");
        let body = response.text().await.unwrap();
        assert_eq!(body.starts_with("data: ") && body.ends_with("data: [DONE]\n\n"), streams, "{line}\n{body}");
    }
}

async fn wait_for_lines(gateway: &support::GatewayProcess, start: &str, count: usize) -> String {
    let read = async {
        loop {
            let log = gateway.log();
            if log.lines().filter(|line| line.starts_with(start)).count() >= count {
                return log;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, read).await.unwrap()
}

#[tokio::test]
async fn a_second_process_on_the_same_data_is_rejected() {
    let gateway = GatewayBuilder::dev(GATEWAYD).start().await.unwrap();
    let dir = gateway.data_dir().to_str().unwrap();
    let message = format!("the data directory {dir} is in use by another process");
    assert_startup_fails(gateway.data_dir(), &["dev", "--data-dir", dir, "--listen", "127.0.0.1:0"], &message);
}

#[test]
fn a_port_in_use_gives_one_error_message() {
    let dir = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    assert_startup_fails(
        dir.path(),
        &["dev", "--listen", &address],
        &format!("http.listen: {address} is already in use by another process"),
    );
}

#[test]
fn an_uncreatable_data_directory_gives_one_error_message() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("file"), "").unwrap();
    let message = "failed to create the data directory file/data: Not a directory (os error 20)";
    assert_startup_fails(dir.path(), &["dev", "--data-dir", "file/data"], message);
}

#[test]
fn dev_mode_never_listens_beyond_loopback() {
    let dir = tempfile::tempdir().unwrap();
    let message = "http.listen: dev mode can only listen on a loopback address, not on 0.0.0.0:8081; use \
                   `gatewayd serve` to accept remote connections, or pass only --container in a container";
    assert_startup_fails(dir.path(), &["dev", "--listen", "0.0.0.0:8081"], message);
}

#[tokio::test]
#[ignore = "long"]
async fn container_mode_listens_on_all_interfaces_and_prints_links_for_the_host() {
    let dir = tempfile::tempdir().unwrap();
    let mut outside = Command::new(GATEWAYD);
    outside.args(["dev", "--container", "--listen", "127.0.0.1:0"]).current_dir(dir.path()).env_clear();
    let outside = outside.output().unwrap();
    assert_eq!(outside.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&outside.stderr).contains("this does not appear to be a container"));

    let gateway = GatewayBuilder::dev(GATEWAYD).env("container", "oci").arg("--container").arg("--host-port=9000");
    let gateway = gateway.start().await.unwrap();
    let port = gateway.address().strip_prefix("0.0.0.0:").unwrap();
    let log = wait_for_lines(&gateway, "curl", 2).await;
    assert!(log.contains("Base URL   http://127.0.0.1:9000/v1"), "{log}");
    assert!(log.contains(&format!("listens on all interfaces (0.0.0.0:{port}), even if --listen")), "{log}");
    assert!(log.contains(&format!("on 127.0.0.1 only: --publish 127.0.0.1:9000:{port}\n")), "{log}");
    let path = log.lines().find_map(|line| line.strip_prefix("  Console    http://127.0.0.1:9000")).unwrap();
    drop(http());
    let browser = reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none()).build().unwrap();
    let request = browser.get(format!("http://127.0.0.1:{port}{path}")).header("host", "127.0.0.1:9000");
    assert!(request.send().await.unwrap().headers().contains_key("set-cookie"));
}

#[tokio::test]
async fn both_programs_and_the_startup_log_show_the_commit() {
    let root = &repository::root();
    let commit = option_env!("GATEWAY_COMMIT").filter(|commit| !commit.is_empty()).map(str::to_owned).or_else(|| {
        // An explicit directory excludes enclosing repositories, and works if another user owns the checkout.
        let mut git = Command::new("git");
        let output = git.args(["--git-dir=.git", "rev-parse", "--verify", "HEAD"]).current_dir(root).output().unwrap();
        output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
    });
    let commit = commit.map(|commit| commit.chars().take(12).collect::<String>());
    let suffix = commit.as_ref().map(|commit| format!(" ({commit})")).unwrap_or_default();
    for (name, program) in [("gatewayd", GATEWAYD), ("gateway", crate::command::GATEWAY)] {
        let output = Command::new(program).arg("--version").output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), format!("{name} {}{suffix}\n", env!("CARGO_PKG_VERSION")));
    }

    let gateway = GatewayBuilder::dev(GATEWAYD).env("TOKLIGENCE_LOG__FORMAT", "json").env("RUST_LOG", "node=info");
    let log = wait_for_lines(&gateway.start().await.unwrap(), "curl", 2).await;
    let line = log.lines().find(|line| line.contains(r#""serving""#)).unwrap();
    let logged = line.split_once(r#""commit":""#).and_then(|(_, rest)| rest.split('"').next());
    assert_eq!(logged, commit.as_deref(), "{line}");
}

#[test]
fn an_invalid_configuration_gives_one_message_per_problem() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("bad.toml"), "[http]\nlistn = \"x\"\n[scheduling]\npolicy = \"fair\"\n").unwrap();
    for args in [["dev", "--config", "bad.toml"].as_slice(), &["config", "check", "--config", "bad.toml"]] {
        let output = gatewayd(dir.path(), args);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains("bad.toml: line 2: http.listn: unknown key; did you mean `listen`?"), "{stderr}");
        assert!(stderr.contains("bad.toml: line 4: scheduling.policy: unknown variant `fair`"), "{stderr}");
        assert_eq!(output.status.code(), Some(2));
    }
}

#[test]
fn the_printed_default_config_is_valid_except_for_the_admin_key() {
    let dir = tempfile::tempdir().unwrap();
    let printed = gatewayd(dir.path(), &["config", "default"]);
    assert_eq!(printed.status.code(), Some(0));
    let text = String::from_utf8(printed.stdout).unwrap();
    std::fs::write(dir.path().join("all.toml"), &text).unwrap();
    let line = text.lines().position(|line| line.starts_with("admin_key")).unwrap() + 1;
    let message = format!(
        "all.toml: line {line}: identity.admin_key: is required; we recommend setting it as env:NAME or file:PATH"
    );
    assert_startup_fails(dir.path(), &["config", "check", "--config", "all.toml"], &message);
}

#[tokio::test]
async fn outbound_features_run_on_a_machine_without_ca_certificates() {
    let none = [("SSL_CERT_FILE", "/nonexistent"), ("SSL_CERT_DIR", "/nonexistent")];
    let hook = support::WebhookReceiver::start(&[]).await.unwrap();
    let app = crate::rig::app().pool("m", |pool| pool);
    let app = app.set("traces.endpoint", hook.url()).set("quotas.alert_url", hook.url());
    let app = none.iter().fold(app, |app, (name, value)| app.env(name, value)).start().await.unwrap();
    let endpoint = app.gateway.base_url();
    let key = app.gateway.admin_key().unwrap();
    let listed = crate::command::command(&["model", "limits", "list", "--endpoint", &endpoint, "--admin-key", &key]);
    let listed = { listed }.envs(none).output().await.unwrap();
    assert_eq!(listed.status.code(), Some(0), "{}", crate::command::output_text(&listed));
}
