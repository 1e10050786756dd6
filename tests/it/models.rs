//! Tests adding, changing, testing and removing models while the nodes serve traffic.

use crate::command::{cli_json, gateway, output_text};
use crate::rig::{GATEWAYD, TEST_TIMEOUT, app, sized_body, wait_until};
use futures_util::future::join_all;
use reqwest::Method;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use support::client::chat_body;
use support::{ClusterBuilder, GatewayClient, Reply, Script, clock};
use tokio::task::JoinSet;

/// The maximum time for which a node may still use the previous models after a change.
const APPLIED_WITHIN_US: u64 = 1_000_000;

async fn chat_status(client: &GatewayClient, model: &str) -> u16 {
    client.chat(&chat_body(model, "x", 20)).await.unwrap().status
}

#[tokio::test]
async fn one_command_adds_a_model_that_serves_its_first_response() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    assert_eq!(chat_status(&app.client, "new").await, 404);
    let url = app.upstream.base_url();
    let add = ["model", "add", "new", "--base-url", &url, "--upstream-model", "behind", "--fallback", "m"];
    let added = output_text(&gateway(&app.gateway, &add).await);
    assert!(added.contains("plain") && added.contains("passed"), "{added}");
    let before = app.upstream.calls().len();
    assert_eq!(chat_status(&app.client, "new").await, 200);
    assert_eq!(app.upstream.calls()[before].json()["model"], "behind");

    // Mistakes are reported before any request is routed to the model.
    let rejection_of = async |args: &[&str]| {
        let output = gateway(&app.gateway, args).await;
        assert_ne!(output.status.code(), Some(0), "{args:?}: {}", output_text(&output));
        output_text(&output)
    };
    assert!(rejection_of(&add).await.contains("already exists"));
    assert!(
        rejection_of(&["model", "add", "m", "--base-url", &url]).await.contains("is defined in a configuration file")
    );
    let unreachable = rejection_of(&["model", "add", "other", "--base-url", "http://127.0.0.1:9/v1"]).await;
    assert!(unreachable.contains("cannot connect to the provider"), "{unreachable}");
    let typo = rejection_of(&["model", "update", "new", "--set", "max_rsp=5"]).await;
    assert!(typo.contains("did you mean `max_rps`?"), "{typo}");
    assert!(rejection_of(&["model", "update", "nwe", "--rpm", "5"]).await.contains("Did you mean \"new\"?"));

    // The model's limit is stored in the ledger, and more targets can be added.
    cli_json(&app.gateway, &["model", "update", "new", "--set", "max_rps=1", "--set", "burst_requests=1"]).await;
    let pools = cli_json(&app.gateway, &["model", "limits", "list"]).await;
    let pool = pools["pools"].as_array().unwrap().iter().find(|pool| pool["model"] == "new").unwrap().clone();
    assert_eq!((&pool["limits"]["rps"], &pool["in_file"]), (&json!(1), &Value::Null), "{pool}");
    cli_json(
        &app.gateway,
        &["model", "target", "create", "new", "east", "--base-url", &url, "--upstream-model", "eastern"],
    )
    .await;
    let shown = cli_json(&app.gateway, &["model", "show", "new"]).await;
    let names: Vec<_> = shown["targets"].as_array().unwrap().iter().map(|target| target["name"].clone()).collect();
    assert_eq!(names, ["new", "east"], "{shown}");

    // A model cannot be removed while an alias refers to it, but an unreferenced model can.
    cli_json(&app.gateway, &["model", "alias", "set", "best", "new"]).await;
    let message = rejection_of(&["model", "delete", "new", "--yes"]).await;
    assert!(message.contains("Cannot delete model \"new\", because alias \"best\" refers to it."), "{message}");
    cli_json(&app.gateway, &["model", "alias", "delete", "best"]).await;
    cli_json(&app.gateway, &["model", "delete", "new", "--yes"]).await;
    assert_eq!(chat_status(&app.client, "new").await, 404);
    let audit = output_text(&gateway(&app.gateway, &["audit"]).await);
    assert!(audit.contains("model.set") && audit.contains("model.remove"), "{audit}");
}

#[tokio::test]
async fn a_provider_api_key_is_sent_only_to_that_provider() {
    let app = app().pool("m", |pool| pool).set("secrets.shared", "sk-of-the-file").start().await.unwrap();
    let url = app.upstream.base_url();
    let key = app.gateway.data_dir().with_extension("sk");
    std::fs::write(&key, "sk-hunter2\n").unwrap();
    let add = ["model", "add", "own", "--base-url", &url, "--key-file", key.to_str().unwrap()];
    let added = output_text(&gateway(&app.gateway, &add).await);
    cli_json(&app.gateway, &["model", "add", "named", "--base-url", &url, "--secret", "shared"]).await;
    let sent = async |model: &str| {
        assert_eq!(chat_status(&app.client, model).await, 200);
        app.upstream.calls().last().unwrap().header("authorization").unwrap_or_default().to_owned()
    };
    assert_eq!((sent("own").await, sent("named").await), ("Bearer sk-hunter2".into(), "Bearer sk-of-the-file".into()));
    let mut all = added;
    for args in
        [&["model", "list"][..], &["model", "show", "own"], &["config", "export"], &["config", "history"], &["audit"]]
    {
        all.push_str(&output_text(&gateway(&app.gateway, &[args, &["--output", "json"]].concat()).await));
    }
    assert!(
        !all.contains("hunter2") && !all.contains("sk-of-the-file") && !app.gateway.log().contains("hunter2"),
        "{all}"
    );
    // Values that an export omits do not count as changes.
    let file = app.gateway.data_dir().with_extension("export");
    std::fs::write(&file, output_text(&gateway(&app.gateway, &["config", "export"]).await)).unwrap();
    let same = gateway(&app.gateway, &["config", "diff", file.to_str().unwrap()]).await;
    assert_eq!((same.status.code(), output_text(&same).lines().next()), (Some(0), Some("No changes.")));
    let (status_code, said) = app
        .client
        .admin(Method::PUT, "/models/own", Some(&json!({ "set": { "api_key": "file:/etc/hostname" } })))
        .await
        .unwrap();
    assert!(status_code == 400 && said.to_string().contains("[secrets]"), "{said}");
}

#[tokio::test]
#[ignore = "long"]
async fn a_change_is_undone_in_one_step_and_a_file_is_applied_atomically() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    for model in ["a", "b"] {
        cli_json(&app.gateway, &["model", "add", model, "--api-format", "loopback"]).await;
    }
    cli_json(&app.gateway, &["model", "delete", "a", "--yes"]).await;
    let back = cli_json(&app.gateway, &["config", "rollback", "2"]).await;
    assert_eq!((&back["version"], back["changes"].as_array().unwrap().len()), (&json!(4), 1), "{back}");
    assert_eq!([chat_status(&app.client, "a").await, chat_status(&app.client, "b").await], [200, 200]);

    let file = app.gateway.data_dir().with_extension("apply");
    let path = file.to_str().unwrap();
    let text = "format = 2\n[provider.local.b]\ndialect = \"loopback\"\nmax_rps = 7\n\n[provider.local.c]\ndialect = \"loopback\"\n";
    // PowerShell saves redirected output as UTF-16.
    let utf16 = "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(u16::to_le_bytes);
    std::fs::write(&file, utf16.collect::<Vec<u8>>()).unwrap();
    let differ = gateway(&app.gateway, &["config", "diff", path]).await;
    assert_eq!(differ.status.code(), Some(3), "{}", output_text(&differ));
    for line in ["b changed", "  + max_rps = 7", "c added", "Nothing was changed. This is a preview."] {
        assert!(output_text(&differ).contains(line), "{line}: {}", output_text(&differ));
    }
    cli_json(&app.gateway, &["config", "apply", path]).await;
    assert_eq!([chat_status(&app.client, "a").await, chat_status(&app.client, "c").await], [200, 200]);
    std::fs::write(&file, format!("{text}fallback = [\"nobody\"]\n")).unwrap();
    let rejected = gateway(&app.gateway, &["config", "apply", path]).await;
    assert!(
        output_text(&rejected)
            .contains("model \"c\" invalid, so it was not saved. `fallback` refers to model \"nobody\""),
        "{}",
        output_text(&rejected)
    );
    assert_eq!(chat_status(&app.client, "c").await, 200);
}

#[tokio::test]
async fn one_file_holds_all_admin_settings_and_is_applied_atomically() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    for args in [
        &["profile", "set", "small", "--tokens-per-day", "1000"][..],
        &["user", "create", "ann", "--profile", "small", "--email", "ann@example.com"],
        &["team", "create", "search", "--rps", "5"],
        &["key", "create", "app", "--team", "search", "--rpm", "30"],
        &["guardrail", "set", "email", "redact"],
        &["model", "price", "set", "m", "--input-price", "3", "--output-price", "15"],
        &["schedule", "set", "night", "--from", "20:00", "--to", "06:00", "--set", "team:search.rps=50"],
    ] {
        let output = gateway(&app.gateway, args).await;
        assert!(output.status.success(), "{args:?}: {}", output_text(&output));
    }
    let path = app.gateway.data_dir().with_extension("all");
    let file = path.to_str().unwrap();
    let text = output_text(&gateway(&app.gateway, &["config", "export"]).await);
    for part in [
        "[profiles.small]\ntokens_per_day = 1000",
        "[prices.m]\ninput_usd_per_million = 3\n",
        "[users.ann]\nemail = \"ann@example.com\"\nprofile",
        "[teams.search]",
        "[keys.app]",
        "[firewall.email.modes]",
        "[time_rules.night]",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    std::fs::write(&path, &text).unwrap();
    let same = gateway(&app.gateway, &["config", "diff", file]).await;
    assert_eq!(same.status.code(), Some(0), "{}", output_text(&same));

    let changed =
        text.replace("rps = 5\n", "rps = 9\n").replace("\"redact\"", "\"monitor\"").replace("= 1000", "= 2000");
    std::fs::write(&path, &changed).unwrap();
    let applied = gateway(&app.gateway, &["config", "apply", file]).await;
    assert!(
        output_text(&applied).contains("team search changed") && output_text(&applied).contains("  + rps = 9"),
        "{}",
        output_text(&applied)
    );
    assert_eq!(cli_json(&app.gateway, &["team", "show", "search"]).await["rps"], 9);
    assert_eq!(
        cli_json(&app.gateway, &["user", "show", "ann"]).await["tokens_per_day"],
        2000,
        "a profile hands its limits down"
    );
    let repriced = changed.replace("million = 3\n", "million = 4\n");
    std::fs::write(&path, &repriced).unwrap();
    let applied = gateway(&app.gateway, &["config", "apply", file]).await;
    assert!(output_text(&applied).contains("price m changed"), "{}", output_text(&applied));
    let same = gateway(&app.gateway, &["config", "diff", file]).await;
    assert_eq!(same.status.code(), Some(0), "{}", output_text(&same));
    // A user who replaces a profile with an individual limit has only that limit.
    let other = changed.replace("profile = \"small\"", "tokens_per_day = 7");
    let start = other.find("[profiles.small]").unwrap();
    let end = start + other[start..].find("\n\n").unwrap();
    std::fs::write(&path, format!("{}[profiles]{}", &other[..start], &other[end..])).unwrap();
    let applied = gateway(&app.gateway, &["config", "apply", "--prune", file]).await;
    assert!(output_text(&applied).contains("profile small removed"), "{}", output_text(&applied));
    assert_eq!(cli_json(&app.gateway, &["user", "show", "ann"]).await["tokens_per_day"], 7);
    std::fs::write(&path, &changed).unwrap();
    let applied = gateway(&app.gateway, &["config", "apply", file]).await;
    assert!(applied.status.success(), "{}", output_text(&applied));
    assert_eq!(cli_json(&app.gateway, &["user", "show", "ann"]).await["tokens_per_day"], 2000);

    // The last section is rejected, so the earlier sections are not applied either.
    let broken = changed.replace("rps = 9\n", "rps = 11\n").replace("\"monitor\"", "\"sometimes\"");
    std::fs::write(&path, format!("{broken}\n[provider.local.more]\ndialect = \"loopback\"\n")).unwrap();
    let rejected = gateway(&app.gateway, &["config", "apply", file]).await;
    assert!(output_text(&rejected).contains("Nothing was changed"), "{}", output_text(&rejected));
    assert_eq!(cli_json(&app.gateway, &["team", "show", "search"]).await["rps"], 9);
    assert_eq!(chat_status(&app.client, "more").await, 404);
}

#[tokio::test]
#[ignore = "long"]
async fn an_error_in_one_nodes_file_is_reported_and_the_file_is_loaded_once_fixed() {
    let mut cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).start().await.unwrap();
    let file = cluster.nodes[1].data_dir().with_extension("toml");
    let text = std::fs::read_to_string(&file).unwrap();
    let more = format!("{text}\n[provider.local.late]\ndialect = \"loopback\"\n");
    std::fs::write(&file, &more).unwrap();
    wait_until(async || chat_status(&cluster.clients[1], "late").await == 200).await;
    wait_until(async || {
        let doctor = output_text(&gateway(&cluster.nodes[0], &["doctor"]).await);
        doctor.contains("models_differ") && doctor.contains("is missing \"late\"")
    })
    .await;
    for node in [0, 2] {
        let file = cluster.nodes[node].data_dir().with_extension("toml");
        let text = std::fs::read_to_string(&file).unwrap();
        std::fs::write(&file, format!("{text}\n[provider.local.late]\ndialect = \"loopback\"\n")).unwrap();
    }
    wait_until(async || !output_text(&gateway(&cluster.nodes[0], &["doctor"]).await).contains("models_differ")).await;
    assert_eq!(chat_status(&cluster.clients[2], "late").await, 200);
    cluster.nodes[0].kill9().await.unwrap();
}

/// The state of a model from the start of one change until the next change has completed.
///
/// A `version` of 0 means that the model does not exist. Any other value is the number that its responses contain.
#[derive(Clone, Copy, Debug)]
struct State {
    from_us: u64,
    until_us: u64,
    version: u64,
}

/// The state history of each model. A model does not exist until a state is recorded for it.
type States = BTreeMap<usize, Vec<State>>;

/// Adds, changes and removes models while the nodes are killed one after another.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn every_response_matches_a_state_within_a_second_of_the_change() {
    const MODELS: usize = 32;
    /// The number of administrators who change models concurrently.
    const CONCURRENT_ADMINS: usize = 4;
    let reply_with = |text: &str| Reply::default().text(text);
    let script = Script::default().on_model("v1", reply_with("v1")).on_model("v2", reply_with("v2"));
    let builder = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool.rps(100_000)).script(script);
    let mut cluster = builder.start().await.unwrap();
    let url = cluster.upstream.base_url();
    let none = State { from_us: 0, until_us: u64::MAX, version: 0 };
    let states: Arc<Mutex<States>> = Arc::new(Mutex::new((0..MODELS).map(|model| (model, vec![none])).collect()));
    let stop = Arc::new(AtomicBool::new(false));
    let served = Arc::new(AtomicU64::new(0));
    let mut callers = JoinSet::new();
    for caller in 0..6_usize {
        let clients = cluster.clients.clone();
        let states = states.clone();
        let stop = stop.clone();
        let served = served.clone();
        callers.spawn(async move {
            for turn in caller.. {
                if stop.load(Ordering::Relaxed) {
                    return;
                }
                let model = turn * 7 % MODELS;
                let started = clock::boot_us();
                let body = sized_body(&format!("added-{model}"), "x", 40);
                // A client tries another node if one does not respond.
                let mut outcome = None;
                for attempt in 0..3 {
                    let result = clients[(turn + attempt) % 3].chat(&body).await;
                    if let Some(reply) = result.ok().filter(|reply| [200, 404].contains(&reply.status)) {
                        outcome = Some(reply);
                        break;
                    }
                }
                let Some(reply) = outcome else { continue };
                let ended = clock::boot_us();
                let text = reply.json()["choices"][0]["message"]["content"].as_str().unwrap_or_default().to_owned();
                let seen: u64 = if reply.status == 404 { 0 } else { text.trim_start_matches('v').parse().unwrap() };
                let all = states.lock().unwrap()[&model].clone();
                let matches_state = |state: &State| {
                    let until_us = state.until_us.saturating_add(APPLIED_WITHIN_US);
                    state.version == seen && state.from_us <= ended && until_us >= started
                };
                assert!(all.iter().any(matches_state), "added-{model} was {seen} from {started} to {ended}: {all:?}");
                served.fetch_add(1, Ordering::Relaxed);
            }
        });
    }
    let change = async |cluster: &support::Cluster, alive: &[usize], model: usize, state: u64| {
        let next = State { from_us: clock::boot_us(), until_us: u64::MAX, version: state };
        states.lock().unwrap().get_mut(&model).unwrap().push(next);
        let path = format!("/models/added-{model}");
        let body = json!({ "new": state == 1, "untested": true,
            "set": { "base_url": url, "upstream_model": format!("v{state}") } });
        let (method, body) = if state == 0 { (Method::DELETE, None) } else { (Method::PUT, Some(&body)) };
        let mut attempts = Vec::new();
        let again = async {
            for attempt in 0.. {
                let node = alive[(model + attempt) % alive.len()];
                let result = cluster.clients[node].admin(method.clone(), &path, body).await;
                attempts.push(result.as_ref().ok().cloned());
                match result {
                    Ok((200..=299, _)) => return,
                    // The previous attempt succeeded, although it was not acknowledged.
                    Ok((409, _)) if state == 1 && attempt > 0 => return,
                    Ok((404, _)) if state == 0 && attempt > 0 => return,
                    // Other administrators are changing models concurrently.
                    Ok((412, _)) => {}
                    Ok((400..=499, response)) => panic!("added-{model} to {state}: {response}"),
                    _ => tokio::time::sleep(Duration::from_millis(100)).await,
                }
            }
        };
        let is_done = tokio::time::timeout(TEST_TIMEOUT, again).await.is_ok();
        assert!(is_done, "added-{model} never became {state}. The responses were: {attempts:?}");
        let mut states = states.lock().unwrap();
        let before = states.get_mut(&model).unwrap().iter_mut().rev().nth(1).unwrap();
        before.until_us = clock::boot_us();
    };
    for (down, state) in [(0, 1), (1, 2), (2, 0)] {
        let started = clock::boot_us();
        let alive: Vec<usize> = (0..3).filter(|node| *node != down).collect();
        for first in (0..MODELS).step_by(CONCURRENT_ADMINS) {
            if first == MODELS / 4 / CONCURRENT_ADMINS * CONCURRENT_ADMINS {
                cluster.nodes[down].kill9().await.unwrap();
            }
            if first == MODELS / 4 / CONCURRENT_ADMINS * CONCURRENT_ADMINS * 3 {
                cluster.restart(down + 1).await.unwrap();
            }
            let some = first..MODELS.min(first + CONCURRENT_ADMINS);
            join_all(some.map(|model| change(&cluster, &alive, model, state))).await;
        }
        let each_ms = (clock::boot_us() - started) / 1_000 / MODELS as u64;
        crate::rig::report(&format!("a change takes {each_ms} ms while node {} dies and comes back", down + 1));
    }
    // Keep the traffic running after the last change.
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    stop.store(true, Ordering::Relaxed);
    while let Some(ended) = callers.join_next().await {
        ended.unwrap();
    }
    assert!(served.load(Ordering::Relaxed) > 500, "{}", served.load(Ordering::Relaxed));
    for client in &cluster.clients {
        let (_, all) = client.admin(Method::GET, "/models", None).await.unwrap();
        assert_eq!(all["models"].as_array().unwrap().len(), 1, "{all}");
    }
}

#[tokio::test]
async fn dev_mode_serves_providers_with_keys_in_the_environment_and_shows_no_key() {
    let node = support::GatewayBuilder::dev(GATEWAYD).env("ANTHROPIC_API_KEY", "sk-hunter2").start().await.unwrap();
    let listed = output_text(&gateway(&node, &["model", "list"]).await);
    assert!(listed.contains("anthropic/*"), "{listed}");
    assert!(listed.contains("claude-*") && listed.contains("https://api.anthropic.com/v1"), "{listed}");
    let all = format!("{listed}{}", node.log());
    assert!(!all.contains("hunter2") && !listed.contains("gpt-"), "{all}");
}

#[tokio::test]
async fn commands_cannot_change_file_managed_models() {
    let app = app().pool("m", |pool| pool).set("node.models", "file").start().await.unwrap();
    let add = ["model", "add", "new", "--base-url", &app.upstream.base_url()];
    let rejected = gateway(&app.gateway, &add).await;
    assert_ne!(rejected.status.code(), Some(0));
    assert!(
        output_text(&rejected).contains("Models can only be changed in the configuration files"),
        "{}",
        output_text(&rejected)
    );
    assert_eq!((chat_status(&app.client, "new").await, chat_status(&app.client, "m").await), (404, 200));
}

#[tokio::test]
async fn a_key_command_runs_from_the_node_config_but_never_from_a_request() {
    let app = app().pool("m", |pool| pool).set("secrets.vault", "command:echo sk-of-vault").start().await.unwrap();
    let url = app.upstream.base_url();
    cli_json(&app.gateway, &["model", "add", "new", "--base-url", &url, "--secret", "vault"]).await;
    assert_eq!(chat_status(&app.client, "new").await, 200);
    assert_eq!(app.upstream.calls().last().unwrap().header("authorization"), Some("Bearer sk-of-vault"));

    let marker_file = app.gateway.data_dir().with_extension("ran");
    let command = format!("command:touch '{}'", marker_file.display());
    let target = json!({ "name": "east", "base_url": url, "api_key": command });
    for set in [json!({ "base_url": url, "api_key": command }), json!({ "targets": [target] })] {
        let body = json!({ "set": set });
        let (code, response) = app.client.admin(Method::PUT, "/models/other", Some(&body)).await.unwrap();
        assert!(
            code == 400 && response["error"]["message"].as_str().unwrap().contains("Send the key itself"),
            "{response}"
        );
    }
    let rule = json!({ "mode": "redact", "guardrail": url, "service_key": command });
    let (code, response) = app.client.admin(Method::PUT, "/firewall/rules/policy", Some(&rule)).await.unwrap();
    assert!(code < 500, "{response}");
    chat_status(&app.client, "m").await;
    assert!(!marker_file.exists(), "a request had a command run");
}
