//! Tests alert destinations and rules: routing, model alerts across a cluster, secrets, roles, and settings files.

use crate::circuits::gateway;
use crate::rig::{GATEWAYD, TEST_TIMEOUT, app, client_with, prompt_tokens, sized_body, wait_until};
use crate::stores::Stores;
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::{ClusterBuilder, GatewayClient, Reply, Script, WebhookReceiver};

const ROUTING_KEY: &str = "0123456789abcdef0123456789abcdef";
/// The part of every receiver's URL that must never be shown or stored.
const URL_SECRET: &str = "hidden-part-of-the-address";

async fn send(client: &GatewayClient, method: Method, path: &str, body: Value) -> Value {
    let (status, response) = client.admin(method, path, (!body.is_null()).then_some(&body)).await.unwrap();
    assert!(status < 300, "{path}: {status} {response}");
    response
}

async fn get(client: &GatewayClient, path: &str) -> Value {
    send(client, Method::GET, path, Value::Null).await
}

async fn succeed(client: &GatewayClient, line: &str) -> String {
    let (code, shown) = gateway(client, line).await;
    assert_eq!(code, 0, "{line}: {shown}");
    shown
}

/// Creates a destination whose receiver first responds with `statuses`.
async fn add_destination(client: &GatewayClient, name: &str, kind: &str, statuses: &[u16]) -> WebhookReceiver {
    let hook = WebhookReceiver::start(statuses).await.unwrap();
    let body = json!({ "type": kind, "url": hook.url(), "routing_key": (kind == "pagerduty").then_some(ROUTING_KEY) });
    send(client, Method::PUT, &format!("/alert-destinations/{name}"), body).await;
    hook
}

async fn received(hook: &WebhookReceiver, count: usize) -> Vec<Value> {
    let calls = tokio::time::timeout(TEST_TIMEOUT, hook.wait_calls(count)).await.expect("an alert is missing");
    calls.iter().map(|call| serde_json::from_slice(&call.body).unwrap()).collect()
}

fn fields(alerts: &[Value], names: &[&str]) -> Value {
    alerts.iter().map(|alert| names.iter().map(|name| alert[*name].clone()).collect::<Value>()).collect()
}

#[tokio::test]
async fn budget_alerts_reach_only_their_team_while_another_destination_fails() {
    let configured = WebhookReceiver::start(&[]).await.unwrap();
    let app = app().pool("m", |pool| pool).script(Reply::default().prompt_tokens(prompt_tokens("x")));
    let app = app.set("quotas.alert_url", configured.url()).start().await.unwrap();
    let admin = &app.client;
    send(admin, Method::POST, "/teams", json!({ "name": "research", "tokens_per_day": 1_000 })).await;
    send(admin, Method::POST, "/teams", json!({ "name": "sales" })).await;
    send(admin, Method::POST, "/users", json!({ "name": "ann", "team": "sales" })).await;
    let research = add_destination(admin, "research", "webhook", &[]).await;
    let sales = add_destination(admin, "sales", "slack", &[]).await;
    let broken = add_destination(admin, "broken", "webhook", &[500; 100]).await;
    let set_rule = async |line: &str| succeed(admin, &format!("alert rule set {line} --events quota_reached")).await;
    set_rule("research --to research --team research --quota-percents 50,80").await;
    set_rule("overlap --to research --team research --quota-percents 80").await;
    set_rule("sales --to sales --team sales --quota-percents 90").await;
    set_rule("all --to broken").await;
    send(admin, Method::PATCH, "/teams/research", json!({ "name": "lab" })).await;

    let lab = client_with(&app, json!({ "name": "lab", "team": "lab" })).await;
    assert_eq!(lab.chat(&sized_body("m", "x", 600)).await.unwrap().status, 200);
    assert_eq!(fields(&received(&research, 1).await, &["name", "percent", "used"]), json!([["lab", 50, 600]]));
    assert_eq!(lab.chat(&sized_body("m", "x", 250)).await.unwrap().status, 200);
    received(&research, 2).await;
    let ann = client_with(&app, json!({ "name": "R&D bot", "user": "ann", "tokens_per_day": 1_000 })).await;
    assert_eq!(ann.chat(&sized_body("m", "x", 900)).await.unwrap().status, 200);
    let text = "Tokligence Gateway: API key \"R&amp;D bot\" has used 900 tokens, reaching 90% of its daily quota of \
                1,000 tokens.";
    assert_eq!(fields(&received(&sales, 1).await, &["text"]), json!([[text]]));
    let expected = json!([["lab", 80], ["R&D bot", 80], ["R&D bot", 90]]);
    assert_eq!(fields(&received(&configured, 3).await, &["name", "percent"]), expected);

    wait_until(async || get(admin, "/alert-destinations").await["destinations"][0]["status"] == "failing").await;
    let report = get(admin, "/doctor").await.to_string();
    assert!(report.contains("destination \\\"broken\\\": the server returned HTTP status 500"), "{report}");
    assert!(received(&broken, 2).await.iter().all(|alert| alert["name"] == "lab"));
    let repaired = add_destination(admin, "broken", "webhook", &[]).await;
    assert_eq!(fields(&received(&repaired, 3).await, &["name", "percent"]), expected);
    assert_eq!(fields(&received(&research, 2).await, &["percent"]), json!([[50], [80]]));
    assert_eq!(sales.calls().len(), 1);

    assert_eq!(get(admin, "/alert-rules").await["rules"][1]["team"], "lab");
    let deleted = send(admin, Method::DELETE, "/teams/lab", Value::Null).await;
    assert!(deleted["notes"].to_string().contains("the alert rule \\\"overlap\\\""), "{deleted}");
    let rules = get(admin, "/alert-rules").await;
    assert_eq!(fields(rules["rules"].as_array().unwrap(), &["name"]), json!([["all"], ["sales"]]));
}

#[tokio::test]
async fn quota_alerts_follow_real_usage_through_rejections_restarts_and_a_raised_limit() {
    let app = app().pool("m", |pool| pool).script(Reply::default().prompt_tokens(prompt_tokens("x")));
    let mut app = app.start().await.unwrap();
    let hook = add_destination(&app.client, "ops", "webhook", &[]).await;
    succeed(&app.client, "alert rule set ops --to ops --events quota_reached --quota-percents 50,80,90,100").await;
    let key = app.client.create_key(&json!({ "name": "app" })).await.unwrap();
    let note = succeed(&app.client, "key update app --tokens-per-day 1000").await;
    assert!(note.contains("starts at zero") && note.contains("gateway budget adjust key:app"), "{note}");
    for is_new in [true, false] {
        let note = succeed(&app.client, "budget set --key app --models other --tokens-per-day 5").await;
        assert_eq!(note.contains("starts at zero"), is_new, "{note}");
    }
    let spend = async |app: &support::TestApp, tokens| {
        let client = app.client.with_key(&key);
        wait_until(async || client.chat(&sized_body("m", "x", tokens)).await.unwrap().status == 200).await;
    };
    let is_rejected = async |app: &support::TestApp, tokens| {
        app.client.with_key(&key).chat(&sized_body("m", "x", tokens)).await.unwrap().status == 429
    };
    // A restart charges the lost process's reservations in full until they are corrected.
    for _ in 0..20 {
        spend(&app, 20).await;
    }
    assert!(is_rejected(&app, 900).await);
    app.restart().await.unwrap();
    spend(&app, 200).await;
    received(&hook, 1).await;
    assert!(is_rejected(&app, 500).await && is_rejected(&app, 500).await);
    spend(&app, 250).await;
    spend(&app, 100).await;
    assert!(!succeed(&app.client, "key update app --tokens-per-day 3000").await.contains("starts at zero"));
    spend(&app, 750).await;
    received(&hook, 5).await;
    spend(&app, 750).await;
    let alerts = received(&hook, 6).await;
    let expected = json!([[50, 600], [100, 600], [80, 850], [90, 950], [50, 1_700], [80, 2_450]]);
    assert_eq!(fields(&alerts, &["percent", "used"]), expected);
    assert!(alerts[1]["what"].as_str().unwrap().contains("a request was rejected"), "{}", alerts[1]);
    assert_ne!(alerts[0]["id"], alerts[4]["id"]);
}

#[tokio::test]
async fn a_destination_gets_the_pause_that_it_asks_for() {
    let app = app().pool("m", |pool| pool).script(Reply::default().prompt_tokens(prompt_tokens("x")));
    let app = app.start().await.unwrap();
    let ops = add_destination(&app.client, "ops", "webhook", &[429]).await;
    succeed(&app.client, "alert rule set ops --to ops --events quota_reached").await;
    let bot = client_with(&app, json!({ "name": "bot", "tokens_per_day": 1_000 })).await;
    assert_eq!(bot.chat(&sized_body("m", "x", 850)).await.unwrap().status, 200);
    received(&ops, 1).await;
    let first = tokio::time::Instant::now();
    received(&ops, 2).await;
    // The usual first pause is one second, and the receiver asks for two.
    assert!(first.elapsed().as_millis() > 1_500, "{:?}", first.elapsed());
}

#[tokio::test]
async fn alerts_are_delivered_during_a_database_outage_and_a_teams_alert_follows_afterward() {
    let mut stores = Stores::start();
    let mut app = stores.app().start().await.unwrap();
    let admin = &app.client;
    send(admin, Method::POST, "/teams", json!({ "name": "sales" })).await;
    let ops = add_destination(admin, "ops", "webhook", &[503]).await;
    let sales = add_destination(admin, "sales", "webhook", &[]).await;
    succeed(admin, "alert rule set ops --to ops --events quota_reached").await;
    succeed(admin, "alert rule set sales --to sales --team sales --events quota_reached").await;
    let bot = client_with(&app, json!({ "name": "bot", "team": "sales", "tokens_per_day": 1_000 })).await;
    assert_eq!(bot.chat(&sized_body("m", "x", 100)).await.unwrap().status, 200);
    wait_until(async || stores.redis.key_count().unwrap() > 0).await;

    // After the restart, the node has its rules and destinations only from its own disk, and the key from Redis.
    stores.postgres.kill().unwrap();
    app.restart().await.unwrap();
    assert_eq!(app.client.with_key(bot.key()).chat(&sized_body("m", "x", 750)).await.unwrap().status, 200);
    let alerts = received(&ops, 2).await;
    assert_eq!(fields(&alerts, &["percent", "used"]), json!([[80, 850], [80, 850]]), "the first delivery fails");
    assert!(sales.calls().is_empty(), "only the database has the key's team");

    stores.postgres.restart().unwrap();
    assert_eq!(fields(&received(&sales, 1).await, &["id", "name"]), json!([[alerts[0]["id"], "bot"]]));
    assert_eq!(ops.calls().len(), 2);
}

#[tokio::test]
#[ignore = "long"]
async fn a_model_alert_is_sent_once_per_cluster_and_resolved_by_the_next_leader() {
    let slow = Reply::default().head_delay(Duration::from_millis(1_200));
    let script = Script::default().on_body("fail", Reply::status(500)).on_body("linger", slow);
    let script = script.on_body("malformed", Reply::status(400));
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).pool("rare", |pool| pool);
    let mut cluster = cluster.script(script).set("circuit.failures", 0).start().await.unwrap();
    let leader = cluster.leader().await.unwrap() - 1;
    let admin = cluster.clients[(leader + 1) % 3].clone();
    let pager = add_destination(&admin, "pager", "pagerduty", &[]).await;
    let hook = add_destination(&admin, "hook", "webhook", &[]).await;
    // No node has enough requests for an alert, and neither has the model `rare`.
    let requests = ["fail", "fail", "fail", "linger", "linger", "linger", "x", "x", "x", "x", "x", "x"];
    let requests = requests.map(|text| ("m", text)).into_iter().chain([("rare", "fail")]);
    // Requests that the provider rejects as invalid count neither as errors nor toward the sample.
    let requests = requests.chain([("m", "malformed"); 3]);
    let requests = requests.zip(cluster.clients.iter().cycle());
    let requests = requests.map(async |((model, text), node)| node.chat(&sized_body(model, text, 40)).await.unwrap());
    futures_util::future::join_all(requests).await;
    succeed(&admin, "alert rule set errors --to pager --error-rate 20 --min-requests 12").await;
    succeed(&admin, "alert rule set slow --to hook --latency 1s --models m --min-requests 9").await;

    let trigger = received(&pager, 1).await.remove(0);
    assert_eq!(
        fields(std::slice::from_ref(&trigger), &["routing_key", "event_action"]),
        json!([[ROUTING_KEY, "trigger"]])
    );
    let summary = "Model \"m\" has an error rate of 25% over the last 5 minutes (12 requests). The threshold of rule \
                   \"errors\" is 20%.";
    assert!(trigger["payload"]["summary"].as_str().unwrap().starts_with(summary), "{trigger}");
    let latency = received(&hook, 1).await.remove(0);
    assert!(latency["type"] == "latency" && latency["value"].as_f64().unwrap() > 1_100.0, "{latency}");
    let is_delivered = |rule: &Value| rule["open_alerts"][0]["undelivered"] == json!([]);
    wait_until(async || get(&admin, "/alert-rules").await["rules"].as_array().unwrap().iter().all(is_delivered)).await;

    cluster.nodes[leader].kill9().await.unwrap();
    cluster.leader().await.unwrap();
    succeed(&admin, "alert rule delete slow").await;
    let mut successes = 0;
    while successes < 6 {
        successes += usize::from(admin.chat(&sized_body("m", "x", 40)).await.unwrap().status == 200);
    }
    let resolution =
        json!({ "routing_key": ROUTING_KEY, "event_action": "resolve", "dedup_key": trigger["dedup_key"] });
    assert_eq!(received(&pager, 2).await, [trigger, resolution]);
    let states = fields(&received(&hook, 2).await, &["id", "state"]);
    assert_eq!(states, json!([[latency["id"], "began"], [latency["id"], "over"]]));
}

#[tokio::test]
async fn secrets_are_set_only_by_root_admins_and_survive_key_rotation_without_being_revealed() {
    let mut app = app().start().await.unwrap();
    let admin = app.client.clone();
    let pager = add_destination(&admin, "pager", "pagerduty", &[]).await;
    let hook = WebhookReceiver::start(&[]).await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("url"), format!("{}\n", hook.url())).unwrap();
    std::fs::write(dir.path().join("secret"), "hunter2").unwrap();
    let files = format!("--url-file {0}/url --signing-secret-file {0}/secret", dir.path().display());
    let mut shown = succeed(&admin, &format!("alert destination set hook --type webhook {files}")).await;
    let (code, rejected) = gateway(&admin, &format!("alert destination set chat --type slack {files}")).await;
    assert!(code != 0 && rejected.contains("applies only to the type `webhook`"), "{rejected}");

    send(&admin, Method::POST, "/teams", json!({ "name": "legal" })).await;
    let rule = json!({ "events": ["firewall_refused"], "destinations": ["hook"] });
    for (role, expected) in [("gateway_admin", [403, 200, 200]), ("auditor", [403, 403, 200]), ("team_lead", [403; 3])]
    {
        send(&admin, Method::POST, "/users", json!({ "name": role, "role": role, "team": "legal" })).await;
        let key = admin.create_key(&json!({ "name": role, "user": role, "scopes": ["admin"] })).await.unwrap();
        let client = GatewayClient::new(&app.gateway.base_url(), "", &key);
        let statuses = [
            client.admin(Method::PUT, "/alert-destinations/hook", Some(&json!({ "type": "webhook" }))).await,
            client.admin(Method::PUT, "/alert-rules/all", Some(&rule)).await,
            client.admin(Method::GET, "/alert-destinations", None).await,
        ];
        assert_eq!(statuses.map(|response| response.unwrap().0), expected, "{role}");
    }
    for line in ["alert destination list --output json", "config export", "audit --output json"] {
        shown += &succeed(&admin, line).await;
    }
    assert!(shown.contains("alert_destination.set"), "{shown}");
    shown += &app.gateway.log();
    for file in std::fs::read_dir(app.gateway.data_dir()).unwrap().flatten() {
        shown += &String::from_utf8_lossy(&std::fs::read(file.path()).unwrap_or_default());
    }
    assert_eq!([URL_SECRET, ROUTING_KEY, "hunter2"].map(|secret| shown.contains(secret)), [false; 3]);

    // The secrets move from the admin key to `seal.key`, so that a new admin key can then be used.
    let config = app.gateway.config().unwrap().clone().set("seal.key", "the first key of sixteen");
    app.gateway.set_config(config.clone());
    app.gateway.restart().await.unwrap();
    let admin = GatewayClient::new(&app.gateway.base_url(), "", admin.admin_key());
    let is_done = |job: &Value| job["name"] == "alert-encryption" && job["last_success"].is_string();
    wait_until(async || get(&admin, "/doctor").await["jobs"].as_array().unwrap().iter().any(is_done)).await;
    app.gateway.set_config(config.set("identity.admin_key", "another admin key of some length"));
    app.gateway.restart().await.unwrap();
    let admin = GatewayClient::new(&app.gateway.base_url(), "", "another admin key of some length");
    for name in ["hook", "pager"] {
        let sent = send(&admin, Method::POST, &format!("/alert-destinations/{name}/test"), json!({})).await;
        assert_eq!(sent, json!({ "state": "taken" }));
    }
    assert!(hook.calls()[0].headers.contains_key("x-tokligence-signature"));
    let events = received(&pager, 2).await;
    let key = &events[0]["dedup_key"];
    assert_eq!(fields(&events, &["event_action", "dedup_key"]), json!([["trigger", key], ["resolve", key]]));
}

#[tokio::test]
async fn settings_files_carry_rules_and_destinations_without_their_secrets() {
    let (first, second) = tokio::try_join!(app().start(), app().start()).unwrap();
    let admin = &first.client;
    send(admin, Method::POST, "/teams", json!({ "name": "legal" })).await;
    succeed(admin, &format!("model create chat --base-url {}", first.upstream.base_url())).await;
    add_destination(admin, "ops", "slack", &[]).await;
    succeed(admin, "alert rule set legal --to ops --events quota_reached,finding --team legal").await;
    succeed(admin, "alert rule set health --to ops --error-rate 2.5% --ttft 2s --models chat --window 10m").await;
    for (line, problem) in [
        ("alert destination delete ops", "these alert rules use it"),
        ("alert rule set other --to opps --events finding", "Alert destination \"opps\" was not found"),
        ("alert test", "`gateway alert test ops`"),
    ] {
        let (code, shown) = gateway(admin, line).await;
        assert!(code != 0 && shown.contains(problem), "{line}: {shown}");
    }
    let (status, error) = admin.admin(Method::DELETE, "/models/chat", None).await.unwrap();
    assert!(status == 400 && error.to_string().contains("the alert rule \\\"health\\\""), "{error}");

    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("settings.toml");
    std::fs::write(&file, succeed(admin, "config export").await).unwrap();
    assert_eq!(succeed(admin, &format!("config diff {}", file.display())).await.lines().next(), Some("No changes."));
    let settings = get(admin, "/config/settings").await["settings"].take();
    assert_eq!(settings["alert_destinations"], json!({ "ops": { "type": "slack" } }));
    let applied = send(&second.client, Method::PUT, "/config/settings", json!({ "settings": settings })).await;
    assert!(applied["notes"].to_string().contains("gateway alert destination set ops --type slack"), "{applied}");
    assert_eq!(get(&second.client, "/alert-rules").await, get(admin, "/alert-rules").await);
    assert_eq!(gateway(&second.client, "alert test ops").await.0, 3);
    assert!(get(&second.client, "/doctor").await.to_string().contains("its URL or key has not been set"));

    // A file can prune only the entries that it has adopted.
    send(admin, Method::PUT, "/config/settings", json!({ "settings": settings })).await;
    let mut without_destinations = settings.clone();
    without_destinations["alert_destinations"] = json!({});
    let body = json!({ "settings": without_destinations, "prune": true, "dry_run": true });
    let (status, error) = admin.admin(Method::PUT, "/config/settings", Some(&body)).await.unwrap();
    assert!(status == 400 && error.to_string().contains("refers to alert destination"), "{error}");
    let mut without_rules = settings.clone();
    without_rules["alert_rules"] = json!({});
    send(admin, Method::PUT, "/config/settings", json!({ "settings": without_rules, "prune": true })).await;
    assert_eq!(get(admin, "/alert-rules").await["rules"], json!([]));
    assert_eq!(succeed(admin, "alert test ops").await, "ops: delivered\n");
    send(admin, Method::POST, "/config/settings/rollback", json!({})).await;
    assert_eq!(get(admin, "/config/settings").await["settings"], settings);
}
