//! Tests replicas of a self-hosted model behind real nodes: discovery, replica selection, conversation affinity,
//! scaling and guarantees.

mod llama;
mod mocks;

use crate::batches;
use crate::command::{cli_json, gateway, output_text};
use crate::rig::{
    GATEWAYD, TEST_TIMEOUT, app, client_with, join_replies, sized_body, spawn_chat, spawn_chat_at_priority, usage_rows,
    wait_for_queued, wait_until,
};
use mocks::Engine;
use reqwest::Method;
use serde_json::{Value, json};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use support::{ClusterBuilder, GatewayClient, TestApp};

fn table(settings: &Value) -> toml::Value {
    toml::Value::try_from(settings).unwrap()
}

fn static_replicas(engines: &[&Engine], slots: u32) -> toml::Value {
    let addresses: Vec<&str> = engines.iter().map(|engine| &*engine.address).collect();
    table(&json!({"find": "list", "addresses": addresses, "slots": slots}))
}

/// Returns settings that discover replicas with a command that prints `file`.
fn replicas_from_file(file: &Path) -> Value {
    json!({"find": "command", "command": format!("cat '{}'", file.display()), "find_every_ms": 100, "slots": 1, "keep_ms": 500})
}

async fn start(replicas: toml::Value) -> TestApp {
    let app = app().pool("m", |pool| pool.set("replicas", replicas)).set("upstream.ping_interval_ms", 200);
    app.set("scheduling.queue_timeout_ms", 20_000).start().await.unwrap()
}

/// Waits until a node's view of the replicas of `m` satisfies `condition`, and returns that view.
async fn wait_for_model(client: &GatewayClient, condition: impl Fn(&Value) -> bool) -> Value {
    let deadline = tokio::time::Instant::now() + TEST_TIMEOUT;
    loop {
        let (_, model) = client.admin(Method::GET, "/replicas/m", None).await.unwrap();
        if condition(&model) {
            return model;
        }
        assert!(tokio::time::Instant::now() < deadline, "timed out waiting for the replicas: {model}");
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
}

async fn wait_for_ready(client: &GatewayClient, replicas: u64) -> Value {
    wait_for_model(client, |model| model["ready"] == replicas).await
}

fn request_body(text: &str) -> Value {
    support::client::chat_body("m", text, 8)
}

#[tokio::test]
async fn a_replica_is_checked_before_use_and_drained_on_removal() {
    let dir = tempfile::tempdir().unwrap();
    let old = Engine::start().await;
    let new = Engine::start().await;
    let file = dir.path().join("replicas");
    std::fs::write(&file, &old.address).unwrap();
    let app = start(table(&replicas_from_file(&file))).await;
    assert_eq!(wait_for_ready(&app.client, 1).await["replicas"][0]["kv_tokens"], 16_000);
    let first = spawn_chat(&app.client, request_body("first"), &[]);
    wait_until(async || old.running() == 1).await;

    new.shared.is_healthy.store(false, Ordering::SeqCst);
    std::fs::write(&file, format!("# the new one\r\nhttp://{}/v1\r\n", new.address)).unwrap();
    let model = wait_for_model(&app.client, |model| {
        model["replicas"][1]["problem"] == "the replica's /health endpoint returned HTTP status 503"
    })
    .await;
    assert_eq!([&model["replicas"][0]["state"], &model["replicas"][1]["state"]], ["leaving", "starting"]);
    let second = spawn_chat(&app.client, request_body("second"), &[]);
    wait_for_queued(&app.client, 1).await;
    old.release_all();
    let first = first.await.unwrap();
    assert_eq!((first.status, first.header("x-tokligence-provider")), (200, "m#1"));
    wait_for_model(&app.client, |model| model["replicas"][0]["state"] == "starting").await;
    assert!(new.prompts().is_empty());

    new.release_all();
    new.shared.is_healthy.store(true, Ordering::SeqCst);
    assert_eq!(
        (second.await.unwrap().status, old.prompts(), new.prompts()),
        (200, vec!["first".into()], vec!["second".into()])
    );

    std::fs::remove_file(&file).unwrap();
    wait_for_model(&app.client, |model| model["problem"].is_string()).await;
    assert_eq!(
        app.client.chat(&request_body("third")).await.unwrap().status,
        200,
        "a search that fails takes none away"
    );
    let text = output_text(&gateway(&app.gateway, &["model", "replica", "list"]).await);
    assert!(
        text.contains("m: 1 ready") && text.contains(&new.address) && text.contains("`command` failed with"),
        "{text}"
    );
    let findings = output_text(&gateway(&app.gateway, &["doctor"]).await);
    assert!(findings.contains("Replica discovery failed for model \"m\""), "{findings}");
    // The test request goes to the replica, not to the base URL, where a different upstream listens.
    let tried = output_text(&gateway(&app.gateway, &["model", "test", "m"]).await);
    assert!(tried.contains("m#2") && new.prompts().len() == 5 && app.upstream.calls().is_empty(), "{tried}");
}

#[tokio::test]
async fn replicas_are_discovered_through_dns_and_kubernetes() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Engine::start().await;
    engine.release_all();
    let port: u16 = engine.address.rsplit(':').next().unwrap().parse().unwrap();
    let by_name = move |pool: support::Pool| {
        pool.set("base_url", format!("http://localhost:{port}/v1")).set("replicas", table(&json!({"find": "dns"})))
    };
    let app = app().pool("m", by_name).start().await.unwrap();
    assert_eq!(wait_for_ready(&app.client, 1).await["replicas"][0]["address"], engine.address);
    assert_eq!(app.client.chat(&request_body("x")).await.unwrap().status, 200);

    let slices = |conditions| json!([{"ports": [{"port": port}], "endpoints": [{"addresses": ["127.0.0.1"], "conditions": conditions}]}]);
    let items = Arc::new(Mutex::new(slices(json!({"ready": false}))));
    let (api, _server) = mocks::kubernetes("of-the-pod", items.clone()).await;
    let app = start(table(&json!({
        "find": "kubernetes", "service": "models/llama", "find_every_ms": 100,
        "kubernetes_url": format!("http://{api}"), "kubernetes_dir": dir.path(),
    })))
    .await;
    wait_for_model(&app.client, |model| {
        model["problem"].as_str().is_some_and(|problem| problem.contains("list endpointslices in namespace models"))
    })
    .await;
    std::fs::write(dir.path().join("token"), "of-the-pod\n").unwrap();
    wait_for_model(&app.client, |model| {
        model["replicas"][0]["problem"] == "Kubernetes reports that the replica is not ready"
    })
    .await;
    *items.lock().unwrap() = slices(json!({"ready": true}));
    assert_eq!(app.client.chat(&request_body("x")).await.unwrap().status, 200);
    *items.lock().unwrap() = slices(json!({"ready": false, "terminating": true}));
    wait_for_model(&app.client, |model| model["replicas"] == json!([])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_share_one_queue_for_all_replicas_even_after_the_leader_dies() {
    let mut engines = [Engine::start().await, Engine::start().await];
    // When two replicas are otherwise equal, the one with the lower address is chosen first.
    engines.sort_by_key(|engine| engine.address.clone());
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).set("scheduling.aging_quantum_ms", 0);
    let mut cluster = cluster
        .set("provider.local.m.replicas", static_replicas(&[&engines[0], &engines[1]], 1))
        .start()
        .await
        .unwrap();
    let leader = cluster.leader().await.unwrap();
    let [one, other] = [leader % 3, (leader + 1) % 3].map(|node| cluster.clients[node].clone());
    wait_for_ready(&one, 2).await;
    let mut pending = vec![spawn_chat(&one, request_body("runs"), &[])];
    wait_until(async || engines[0].running() == 1).await;
    let dies = cluster.clients[leader - 1].clone();
    let lost = tokio::spawn(async move { dies.chat(&request_body("dies")).await });
    wait_until(async || engines[1].running() == 1).await;
    for (client, priority) in [(&one, 7), (&other, 5), (&one, 3), (&other, 1)] {
        pending.push(spawn_chat_at_priority(client, priority, request_body(&priority.to_string())));
    }
    wait_for_model(&other, |model| model["waiting"] == 4).await;

    // The engine reports that the dead node's request is gone, and the new leader knows that the other request is still
    // running.
    cluster.nodes[leader - 1].kill9().await.unwrap();
    assert!(lost.await.unwrap().is_err());
    wait_until(async || engines[1].prompts().len() == 2).await;
    engines[1].release_all();
    wait_until(async || engines[1].prompts().len() == 5).await;
    engines[0].release_all();
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));
    assert_eq!(engines[1].prompts(), ["dies", "1", "3", "5", "7"]);
    assert_eq!(engines.each_ref().map(|engine| engine.shared.max_running.load(Ordering::SeqCst)), [1, 1]);
}

#[tokio::test]
async fn memory_is_reserved_for_the_prompt_and_typical_output_not_the_cap() {
    let engine = Engine::start().await;
    let app = start(static_replicas(&[&engine], 100)).await;
    wait_for_ready(&app.client, 1).await;
    // With 1,024 output tokens reserved for each, three of these requests fit in 16,000 tokens.
    let pending = (0..5).map(|_| spawn_chat(&app.client, sized_body("m", &"x".repeat(4_000), 30_000), &[])).collect();
    let model =
        wait_for_model(&app.client, |model| model["waiting"] == 2 && model["replicas"][0]["engine_running"] == 3).await;
    assert_eq!(model["replicas"][0]["kv_held_tokens"], 3 * (4_012 + 1_024));
    engine.release_all();
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));
}

#[tokio::test]
async fn a_request_that_fails_on_one_replica_goes_to_another() {
    let engines = [Engine::start().await, Engine::start().await];
    engines.iter().for_each(Engine::release_all);
    let app = app().pool("m", {
        let replicas = static_replicas(&[&engines[0], &engines[1]], 4);
        |pool| pool.set("replicas", replicas)
    });
    let app = app.set("circuit.failures", 1).start().await.unwrap();
    wait_for_ready(&app.client, 2).await;
    engines[0].shared.fails.store(true, Ordering::SeqCst);
    for number in 0..6 {
        assert_eq!(app.client.chat(&request_body(&format!("number {number}"))).await.unwrap().status, 200);
    }
    assert!(!engines[0].prompts().is_empty() && engines[1].prompts().len() == 6);
    engines[1].shared.fails.store(true, Ordering::SeqCst);
    assert!(app.client.chat(&request_body("nobody")).await.unwrap().status >= 500);
    wait_for_model(&app.client, |model| model["replicas"].as_array().unwrap().iter().all(|one| one["running"] == 0))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn when_limits_are_not_enforced_a_request_goes_to_any_ready_replica() {
    let engine = Engine::start().await;
    engine.release_all();
    let replicas = static_replicas(&[&engine], 1);
    let app =
        app().pool("m", |pool| pool.set("replicas", replicas)).set("scheduling.enabled", false).start().await.unwrap();
    wait_for_ready(&app.client, 1).await;
    assert_eq!((app.client.chat(&request_body("x")).await.unwrap().status, engine.prompts().len()), (200, 1));
}

/// Makes one KEDA call for a model. Returns the response message, or the error code if the call is rejected.
async fn call_keda(app: &TestApp, call: &str, model: &str) -> Result<Vec<u8>, String> {
    let field = |tag: u8, bytes: &[u8]| [&[tag << 3 | 2, u8::try_from(bytes.len()).unwrap()], bytes].concat();
    let object = [field(1, b"llama"), field(3, &[field(1, b"model"), field(2, model.as_bytes())].concat())].concat();
    let message = if call == "GetMetrics" { field(1, &object) } else { object };
    let frame = [&[0, 0, 0, 0, u8::try_from(message.len()).unwrap()], &message[..]].concat();
    let client = reqwest::Client::builder().http2_prior_knowledge().no_proxy().build().unwrap();
    let request = client.post(app.client.url(&format!("/externalscaler.ExternalScaler/{call}")));
    let mut response = request.header("content-type", "application/grpc").body(frame).send().await.unwrap();
    match response.headers().get("grpc-status") {
        Some(code) => Err(code.to_str().unwrap().to_owned()),
        None => Ok(response.chunk().await.unwrap().unwrap()[5..].to_vec()),
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_request_triggers_scale_from_zero_and_waits_with_pings() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Engine::start().await;
    let file = dir.path().join("replicas");
    std::fs::write(&file, "").unwrap();
    let replicas = table(&replicas_from_file(&file));
    let app = app().pool("m", |pool| pool.set("replicas", replicas)).set("upstream.ping_interval_ms", 100);
    let app = app.set("scheduling.queue_timeout_ms", 100).start().await.unwrap();
    wait_for_model(&app.client, |model| model["problem"].is_null()).await;
    assert_eq!(
        (call_keda(&app, "IsActive", "m").await, call_keda(&app, "IsActive", "other").await),
        (Ok(vec![]), Err("5".into()))
    );
    let hurried = app.client.chat_with(&request_body("hurried"), &[("x-tokligence-timeout-ms", "100")]).await.unwrap();
    crate::rig::assert_rate_limited(&hurried);

    let mut body = request_body("first");
    body["stream"] = true.into();
    let head = tokio::spawn(app.client.request(Method::POST, "/v1/chat/completions").json(&body).send());
    wait_for_model(&app.client, |model| model["wanted"] == 1 && model["waiting"] == 1).await;
    assert_eq!(app.client.metrics().await.unwrap().get("tokligence_replicas_wanted", &[("model", "m")]), Some(1.0));
    for call in ["IsActive", "StreamIsActive"] {
        assert_eq!(call_keda(&app, call, "m").await, Ok(vec![8, 1]));
    }
    for call in ["GetMetricSpec", "GetMetrics"] {
        assert_eq!(
            call_keda(&app, call, "m").await.unwrap(),
            b"\x0a\x1c\x0a\x0freplicas-wanted\x10\x01\x19\0\0\0\0\0\0\xf0\x3f"
        );
    }
    // Check that the response does not start during this time.
    tokio::time::sleep(std::time::Duration::from_millis(600)).await;
    assert!(!head.is_finished(), "nothing starts yet, so that it may still get a refusal with its status");

    engine.shared.is_healthy.store(false, Ordering::SeqCst);
    std::fs::write(&file, &engine.address).unwrap();
    let mut response = tokio::time::timeout(TEST_TIMEOUT, head).await.unwrap().unwrap().unwrap();
    assert!(response.chunk().await.unwrap().unwrap().starts_with(b":") && engine.prompts().is_empty());
    engine.release_all();
    engine.shared.is_healthy.store(true, Ordering::SeqCst);
    assert!(response.text().await.unwrap().contains("word"));
    wait_for_model(&app.client, |model| model["wanted"] == 0).await;
}

#[tokio::test]
async fn a_share_is_lent_its_team_goes_first_and_overbooking_is_rejected() {
    let engine = Engine::start().await;
    let mut app = start(static_replicas(&[&engine], 2)).await;
    for team in ["search", "evals"] {
        app.client.admin(Method::POST, "/teams", Some(&json!({ "name": team }))).await.unwrap();
    }
    let of_team = client_with(&app, json!({"name": "theirs", "team": "search", "priority": 9})).await;
    let urgent = client_with(&app, json!({"name": "urgent", "priority": 0, "priority_ceiling": 0})).await;
    cli_json(&app.gateway, &["model", "replica", "share", "m", "--team", "search", "--percent", "50"]).await;
    let mut pending: Vec<_> = (0..4).map(|_| spawn_chat(&urgent, request_body("other"), &[])).collect();
    wait_for_model(&app.client, |model| model["waiting"] == 2 && engine.running() == 2).await;
    pending.extend((0..2).map(|_| spawn_chat(&of_team, request_body("team"), &[])));
    wait_for_model(&app.client, |model| model["waiting"] == 4).await;
    // The team's first request goes first. The team then has its 50% share, so its second request waits according to
    // its priority.
    for count in [3, 4] {
        engine.shared.response_permits.add_permits(1);
        wait_until(async || engine.prompts().len() == count).await;
    }
    assert_eq!(engine.prompts(), ["other", "other", "team", "other"]);
    engine.release_all();
    assert!(join_replies(pending).await.iter().all(|reply| reply.status == 200));

    let book = |percent| {
        [
            "model",
            "replica",
            "book",
            "m",
            "--team",
            "evals",
            "--percent",
            percent,
            "--from",
            "tuesday 22:00",
            "--until",
            "06:00",
        ]
    };
    let rejected = output_text(&gateway(&app.gateway, &book("60")).await);
    assert!(rejected.contains("Only 50% of model \"m\" is still unreserved"), "{rejected}");
    let booked = cli_json(&app.gateway, &book("50")).await["guarantees"][1].clone();
    assert!(
        booked["from"].as_str().unwrap().contains("T22:00") && booked["until"].as_str().unwrap().contains("T06:00"),
        "{booked}"
    );
    assert_eq!((&booked["team"], &booked["in_force"]), (&json!("evals"), &json!(false)));

    app.restart().await.unwrap();
    let page = crate::console::signed_in(&app).await.get("/console/models/m?tab=targets").await.1;
    assert!(page.contains(&engine.address) && page.contains("evals") && page.contains("Reserve capacity"), "{page}");
    let left = cli_json(
        &app.gateway,
        &["model", "replica", "cancel", "m", "--team", "evals", "--from", booked["from"].as_str().unwrap()],
    )
    .await;
    assert_eq!(left["guarantees"].as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn a_batch_fills_all_slots_but_yields_to_users_despite_its_teams_share() {
    let engine = Engine::start().await;
    let app = start(static_replicas(&[&engine], 20)).await;
    wait_for_ready(&app.client, 1).await;
    app.client.admin(Method::POST, "/teams", Some(&json!({ "name": "evals" }))).await.unwrap();
    cli_json(&app.gateway, &["model", "replica", "share", "m", "--team", "evals", "--percent", "100"]).await;
    let of_team = client_with(&app, json!({"name": "theirs", "team": "evals"})).await;
    let batch = batches::create(&of_team, &batches::lines(30)).await;
    wait_until(async || engine.running() == 20).await;
    let person = spawn_chat(&app.client, request_body("person"), &[]);
    wait_for_model(&app.client, |model| model["waiting"] == 1).await;
    engine.shared.response_permits.add_permits(1);
    wait_until(async || engine.prompts().len() == 21).await;
    assert_eq!(engine.prompts()[20], "person");
    engine.release_all();
    assert_eq!(person.await.unwrap().status, 200);
    assert_eq!(batches::wait_for_end(&of_team, &batch).await["request_counts"]["completed"], 30);

    usage_rows(&app.client, 31).await;
    let preview = cli_json(&app.gateway, &["preview", "model limits update m --rpm 100000"]).await;
    assert_eq!(preview["all"]["requests"], 1, "lines are nobody's requests: {preview}");
    assert!(preview["notes"].to_string().contains("the replicas of m"), "{preview}");
}

#[tokio::test]
async fn the_api_adds_a_model_with_replicas_but_cannot_make_a_node_run_a_command() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Engine::start().await;
    engine.release_all();
    let app = app().pool("other", |pool| pool).start().await.unwrap();
    let add = async |replicas: Value| {
        let body = json!({"set": {"base_url": format!("http://{}/v1", engine.address), "replicas": replicas}, "untested": true});
        app.client.admin(Method::PUT, "/models/m", Some(&body)).await.unwrap()
    };
    let file = dir.path().join("ran");
    for replicas in [
        json!({"find": "command", "command": format!("touch '{}'", file.display())}),
        json!({"find": "kubernetes", "service": "a/b", "kubernetes_url": format!("http://{}", engine.address), "kubernetes_dir": dir.path()}),
    ] {
        let (status, rejection) = add(replicas).await;
        assert!(
            status == 400 && rejection.to_string().contains("only in the configuration file"),
            "{status} {rejection}"
        );
    }
    assert_eq!(add(json!({"find": "list"})).await.0, 400);
    assert_eq!(add(json!({"find": "list", "addresses": [engine.address]})).await.0, 200);
    assert_eq!((app.client.chat(&request_body("x")).await.unwrap().status, file.exists()), (200, false));

    app.client.admin(Method::DELETE, "/models/m", None).await.unwrap();
    app.client.metrics_until(TEST_TIMEOUT, |metrics| metrics.sum("tokligence_replicas", &[]) == 0.0).await.unwrap();
}
