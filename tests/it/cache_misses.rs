//! Tests the report of prompt cache misses against the bills of a provider that has a prefix cache.

pub(crate) mod conversation;
pub(crate) mod provider;

use crate::command::{cli_json, gateway, output_text};
use crate::console::ConsoleClient;
use crate::rig::{GATEWAYD, app, client_with, wait_until};
use conversation::{Conversation, models};
use provider::{BRIEF_LIFETIME, INPUT, Provider};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::client::chat_body;
use support::{ClusterBuilder, GatewayClient, PostgresServer, TestApp};

/// Each script's name and model, the cause of its misses, and whether the cause is the gateway's.
const SCRIPTS: [(&str, &str, &str, bool); 13] = [
    ("pause", "brief", "expired", false),
    ("new-tool", "sonnet", "tools_changed", false),
    ("timestamp", "sonnet", "system_changed", false),
    ("translated-timestamp", "sonnet", "system_changed", false),
    ("first-message", "sonnet", "history_changed", false),
    ("last-message", "sonnet", "history_changed", false),
    ("switch", "sonnet", "model_changed", false),
    ("no-marks", "sonnet", "no_marks", false),
    ("eviction", "sonnet", "unknown", false),
    ("translated-without-marks", "unmarked", "no_marks", true),
    ("failover", "paired", "target_changed", true),
    ("fallback", "backed", "model_changed", true),
    ("new-guardrail", "sonnet", "history_changed", true),
];

async fn get(client: &GatewayClient, path: &str) -> Value {
    client.admin(Method::GET, path, None).await.unwrap().1
}

/// Returns the report once it covers `turns` turns.
async fn wait_for_report(client: &GatewayClient, turns: usize) -> Value {
    wait_until(async || get(client, "/cache-misses").await["turns"] == turns).await;
    get(client, "/cache-misses").await
}

async fn outlast_brief_cache() {
    tokio::time::sleep(BRIEF_LIFETIME + Duration::from_millis(50)).await;
}

/// Sends one turn to each node, and disturbs the third turn. Returns the bill for the second and the third turn.
async fn run_script(name: &str, model: &'static str, nodes: &[GatewayClient], provider: &Provider) -> u64 {
    let key = nodes[0].create_key(&json!({ "name": name })).await.unwrap();
    let mut conversation = Conversation::new(name, model);
    conversation.is_translated = name.starts_with("translated");
    conversation.send(&nodes[0].with_key(&key), provider).await;
    // Without a pause, a busy machine would decide whether this turn's cache has expired.
    if name == "pause" {
        outlast_brief_cache().await;
    }
    let second = conversation.send(&nodes[1].with_key(&key), provider).await;
    match name {
        "pause" => outlast_brief_cache().await,
        "new-tool" => conversation.tool.push('!'),
        "timestamp" | "translated-timestamp" => conversation.system.push('!'),
        "first-message" => conversation.messages[0].push('!'),
        "last-message" => conversation.messages[2].push('!'),
        "switch" => conversation.model = "opus",
        "no-marks" => conversation.has_marks = false,
        "eviction" => provider.account.lock().unwrap().cache.clear(),
        "failover" | "fallback" => provider.account.lock().unwrap().has_outage = true,
        "new-guardrail" => {
            let rule = json!({ "mode": "redact" });
            assert_eq!(nodes[2].admin(Method::PUT, "/firewall/rules/email", Some(&rule)).await.unwrap().0, 200);
        }
        _ => {}
    }
    let third = conversation.send(&nodes[2].with_key(&key), provider).await;
    provider.account.lock().unwrap().has_outage = false;
    second + third
}

#[tokio::test]
async fn three_nodes_find_the_cause_and_the_cost_of_every_miss() {
    let provider = Provider::start().await;
    let database = PostgresServer::start().unwrap();
    let [models, prices] = models(&provider);
    let cluster = ClusterBuilder::new(GATEWAYD, 3).set("provider.local", models).set("prices", prices);
    let cluster = cluster.set("identity.database_url", database.create_database("misses").unwrap());
    let cluster = cluster.start().await.unwrap();
    let nodes = &cluster.clients;
    // A script's true loss is the difference between its bill and the bill of an undisturbed conversation.
    let undisturbed = run_script("plain", "paired", nodes, &provider).await;
    run_script("translated", "paired", nodes, &provider).await;
    let mut losses = Vec::new();
    for (name, model, ..) in SCRIPTS {
        losses.push(run_script(name, model, nodes, &provider).await - undisturbed);
    }

    let report = wait_for_report(&nodes[0], 3 * (SCRIPTS.len() + 2)).await;
    let is_close = |reported: &Value, actual: u64| reported.as_u64().unwrap().abs_diff(actual) <= actual / 20;
    for ((name, _, cause, by_gateway), loss) in SCRIPTS.into_iter().zip(&losses) {
        let causes = get(&nodes[1], &format!("/cache-misses?key={name}")).await["causes"].take();
        let [found] = &causes.as_array().unwrap()[..] else { panic!("{name}: {causes}") };
        assert!(found["cause"] == cause && found["by_gateway"] == by_gateway, "{name}: {found}");
        assert!(is_close(&found["loss_nano_usd"], *loss), "{name} lost {loss}: {found}");
    }
    for name in ["plain", "translated"] {
        assert_eq!(get(&nodes[2], &format!("/cache-misses?key={name}")).await["misses"], 0, "{name}");
    }
    let of_gateway = SCRIPTS.iter().zip(&losses).filter(|(script, _)| script.3).map(|(_, loss)| loss).sum();
    assert!(is_close(&report["loss_nano_usd"], losses.iter().sum()), "{losses:?}: {report}");
    assert!(is_close(&report["gateway_loss_nano_usd"], of_gateway), "{losses:?}: {report}");
    for (list, largest) in [("keys", "pause"), ("clients", "pause"), ("models", "sonnet")] {
        assert_eq!(report[list][0]["name"], largest);
    }
    let dump = database.dump("misses").unwrap();
    assert!(!dump.contains("confidential") && !dump.contains(&hex::encode("confidential")));
}

async fn start_node(provider: &Provider) -> TestApp {
    let [models, prices] = models(provider);
    app().set("provider.local", models).set("prices", prices).start().await.unwrap()
}

#[tokio::test]
async fn the_offered_lifetime_saves_what_the_report_predicted() {
    let provider = Provider::start().await;
    let app = start_node(&provider).await;
    let run = async |name: &str| {
        let mut conversations =
            ["direct", "translated"].map(|way| Conversation::new(&format!("{name}-{way}"), "brief"));
        conversations[1].is_translated = true;
        let mut bill = 0;
        for turn in 0..4 {
            if turn == 2 {
                outlast_brief_cache().await;
            }
            bill += conversations[turn % 2].send(&app.client, &provider).await;
        }
        bill
    };
    let before = run("before").await;
    let advice = wait_for_report(&app.client, 4).await["lifetimes"][0].take();
    let command = advice["command"].as_str().unwrap();
    let text = output_text(&gateway(&app.gateway, &["advise"]).await);
    assert!(text.contains("2 of 4 turns missed") && text.contains("Cache expired") && text.contains(command), "{text}");

    // The budget covers the estimate of 6,000 tokens at 125% of the input price, but not at 200%.
    let fits_budget = async |name: &str| {
        let client = client_with(&app, json!({ "name": name, "budget_nano_usd": 6_000 * INPUT * 170 / 100 })).await;
        client.chat(&chat_body("brief", &" the".repeat(4_000), 8)).await.unwrap().status == 200
    };
    assert!(fits_budget("short").await);
    cli_json(&app.gateway, &command.split(' ').skip(1).collect::<Vec<_>>()).await;
    assert!(!fits_budget("long").await);
    assert_eq!(advice["saving_nano_usd"], before - run("after").await);
    let schema = provider.account.lock().unwrap().last_request["tools"][0]["input_schema"].take();
    assert_eq!(schema["properties"]["cache_control"], json!({ "type": "string" }));
    let export = output_text(&gateway(&app.gateway, &["config", "export"]).await);
    assert!(export.contains("cache = \"1h\""), "{export}");
    assert_eq!(get(&app.client, "/cache-misses").await["lifetimes"], json!([]));
}

#[tokio::test]
async fn a_mark_on_a_late_system_message_survives_translation() {
    let provider = Provider::start().await;
    let app = start_node(&provider).await;
    let mark = json!({ "type": "ephemeral" });
    let late = json!({ "role": "system", "content": [{ "type": "text", "text": "b", "cache_control": mark }] });
    let mut body = chat_body("sonnet", "a", 8);
    body["messages"].as_array_mut().unwrap().push(late);
    body["tools"] = json!([{ "type": "function", "function": { "name": "read" } }]);
    app.client.chat(&body).await.unwrap();
    let sent = provider.account.lock().unwrap().last_request.take();
    assert_eq!(sent["messages"][0]["content"][1]["cache_control"], mark, "{sent}");
}

/// Sends two turns, of which the second has other tools.
async fn miss_once(name: &str, client: &GatewayClient, provider: &Provider) {
    let mut conversation = Conversation::new(name, "sonnet");
    conversation.send(client, provider).await;
    conversation.tool.push('!');
    conversation.send(client, provider).await;
}

#[tokio::test]
async fn reports_follow_roles_renames_and_erasure() {
    let provider = Provider::start().await;
    let app = start_node(&provider).await;
    let run = async |line: &str| cli_json(&app.gateway, &line.split(' ').collect::<Vec<_>>()).await;
    for team in ["red", "blue", "pink --parent red"] {
        run(&format!("team create {team}")).await;
    }
    run("user create lee --team red --role team_lead").await;
    run("user create zelda --team pink").await;
    let lead = client_with(&app, json!({ "name": "lead", "user": "lee", "scopes": ["admin"] })).await;
    let member = client_with(&app, json!({ "name": "zelda-laptop", "user": "zelda", "session_budget_usd": 5 })).await;
    let other = client_with(&app, json!({ "name": "bot", "team": "blue" })).await;
    miss_once("<b>agent", &member, &provider).await;
    miss_once(&"x".repeat(2_000), &other, &provider).await;
    let report = wait_for_report(&app.client, 4).await;
    assert_eq!((&report["misses"], &report["clients"][0]["name"]), (&json!(2), &json!("x".repeat(47))));

    let [lead, member] = [lead, member].map(|one| GatewayClient::new(&app.gateway.base_url(), one.key(), one.key()));
    let own = get(&lead, "/cache-misses").await;
    assert!(own["turns"] == 2 && own["teams"][0]["name"] == "pink" && own["teams"][1].is_null(), "{own}");
    for (client, filter, status) in [(&lead, "?team=blue", 403), (&lead, "?key=bot", 404), (&member, "", 403)] {
        assert_eq!(client.admin(Method::GET, &format!("/cache-misses{filter}"), None).await.unwrap().0, status);
    }
    let entries = get(&lead, "/logs?key=zelda-laptop&endpoint_type=chat").await["requests"].take();
    assert_eq!([0, 1].map(|at| &entries[at]["prompt_cache_miss"]), [&own["causes"][0], &Value::Null]);
    let (_, console) = ConsoleClient::new(&app.gateway, app.client.admin_key()).await;
    let page = console.get("/console/usage?tab=misses").await.1;
    assert!(["Tools changed", "&lt;b&gt;agent", "Month closing"].iter().all(|text| page.contains(text)), "{page}");
    let session = entries[0]["session_id"].as_str().unwrap();
    let page = console.get(&format!("/console/logs?tab=sessions&session={session}")).await.1;
    assert_eq!(page.matches("Prompt cache miss").count(), 1, "{page}");

    for line in ["team update blue --name green", "key revoke bot --yes", "user forget zelda --yes"] {
        run(line).await;
    }
    let later = get(&app.client, "/cache-misses").await;
    assert_eq!((&later["loss_nano_usd"], &later["teams"][0]["name"]), (&report["loss_nano_usd"], &json!("green")));
    assert!(!later.to_string().contains("zelda"), "{later}");
}

#[tokio::test]
async fn turns_are_compared_across_a_database_outage_and_a_crash() {
    let provider = Provider::start().await;
    let mut database = PostgresServer::start().unwrap();
    let [models, prices] = models(&provider);
    let builder = app().set("identity.database_url", database.create_database("misses").unwrap());
    let mut app = builder.set("provider.local", models).set("prices", prices).start().await.unwrap();
    let mut conversation = Conversation::new("outage", "sonnet");
    conversation.send(&app.client, &provider).await;
    database.kill().unwrap();
    conversation.send(&app.client, &provider).await;
    app.gateway.kill9().await.unwrap();
    database.restart().unwrap();
    app.gateway.restart().await.unwrap();
    let client = GatewayClient::new(&app.gateway.base_url(), app.client.key(), app.client.admin_key());
    conversation.system.push('!');
    conversation.send(&client, &provider).await;
    let report = wait_for_report(&client, 3).await;
    assert!(report["misses"] == 1 && report["causes"][0]["cause"] == "system_changed", "{report}");
}
