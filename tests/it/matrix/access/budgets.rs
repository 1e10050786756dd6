//! Spend counts toward a budget for every type of caller, under schedules, and on a node with many busy keys.

use super::{
    COST, all_day, assert_statuses, full_reply, red_senders, start, start_with, wait_for_spend, wait_for_value,
};
use crate::access::company::{Caller, assert_rejected};
use crate::command::cli_json;
use crate::rig::{app, client_with, sized_body};
use futures_util::future::join_all;
use serde_json::json;
use store::db::Database;
use store::db::sql::sql;
use support::{ChatReply, Reply, Script};

#[tokio::test]
async fn every_type_of_caller_shares_its_teams_budget() {
    let company = start().await;
    let root = &company.root;
    root.send_ok("PATCH ~/teams/red", json!({ "budget_nano_usd": 7 * COST })).await;
    let senders = red_senders(&company).await;
    assert_statuses(&senders, "small", 200).await;
    wait_for_spend(root, "team:red", 7).await;
    for sender in &senders {
        assert_rejected(&sender.send("small", "x").await, 429, "insufficient_quota");
    }
    // New credentials, end users and sessions do not get a new team budget.
    let [.., second_team, end_user, agent] = &senders;
    let statuses = [
        root.key("POST ~/keys/app/rotate", json!({})).await.chat("small", &[]).await,
        company.sign_in("ann", &["red"]).await.chat("small", &[]).await,
        end_user.caller.chat("small", &[("x-person", "new@example.com")]).await,
        agent.caller.chat("small", &[("x-tokligence-session", "new")]).await,
    ];
    assert_eq!(statuses, [429; 4]);
    assert_eq!(second_team.caller.chat("small", &[]).await, 200, "the user's other team has no budget");
    wait_for_spend(root, "user:eve@example.com%20(webui)", 1).await;
    wait_for_value(root, "~/sessions/run", "/budget_nano_usd/used", json!(COST)).await;
}

#[tokio::test]
async fn a_scheduled_budget_keeps_the_spend_and_applies_to_every_type_of_caller() {
    let company = start().await;
    let root = &company.root;
    let senders = red_senders(&company).await;
    // The team has a budget only through the schedule.
    let schedule = |requests: u64| all_day(&json!([{ "of": "team:red", "budget_nano_usd": requests * COST }]));
    root.send_ok("PUT ~/time-rules/peak", schedule(7)).await;
    assert_statuses(&senders, "small", 200).await;
    assert_statuses(&senders, "small", 429).await;
    wait_for_spend(root, "team:red", 7).await;
    root.send_ok("PUT ~/time-rules/peak", schedule(8)).await;
    wait_for_value(root, "~/quotas/team:red", "/quotas/0/left", json!(COST)).await;
    wait_for_value(&senders[0].caller, "/me", "/limits/0/limit", json!(8 * COST)).await;
    assert_eq!([senders[0].chat("small").await, senders[0].chat("small").await], [200, 429]);

    // The end of a schedule restores the key's own budget, but not the amount that it has spent.
    let key = root.key("POST ~/keys", json!({ "name": "nightly", "budget_nano_usd": COST })).await;
    root.send_ok("PUT ~/time-rules/peak", all_day(&json!([{ "of": "key:nightly", "budget_nano_usd": 3 * COST }])))
        .await;
    assert_eq!([key.chat("small", &[]).await, key.chat("small", &[]).await], [200, 200]);
    root.send_ok("DELETE ~/time-rules/peak", serde_json::Value::Null).await;
    assert_eq!(key.chat("small", &[]).await, 429);
    wait_for_spend(root, "key:nightly", 2).await;
}

#[tokio::test]
async fn a_key_sees_its_scheduled_limits_until_the_schedule_ends() {
    let company = start().await;
    let root = &company.root;
    let key = root.key("POST ~/keys", json!({ "name": "nightly", "rpm": 600 })).await;
    let schedule = all_day(&json!([{ "of": "key:nightly", "rpm": 60, "budget_nano_usd": 2_000_000_000 }]));
    root.send_ok("PUT ~/time-rules/peak", schedule).await;
    // The budget is listed first.
    wait_for_value(&key, "/me", "/limits/1/limit", json!(60)).await;
    let info = key.send("GET /key/info", &serde_json::Value::Null, &[]).await.json();
    assert_eq!([&info["info"]["rpm_limit"], &info["info"]["max_budget"]], [&json!(60), &json!(2.0)]);
    root.send_ok("DELETE ~/time-rules/peak", serde_json::Value::Null).await;
    wait_for_value(&key, "/me", "/limits/0/limit", json!(600)).await;
}

#[tokio::test]
async fn each_agent_run_of_an_end_user_has_its_own_session_budget() {
    let company = start().await;
    let settings = json!({ "name": "agents", "people_by": "user", "session_budget_nano_usd": COST });
    let key = company.root.key("POST ~/keys", settings).await;
    for (session, status) in [("first", 200), ("first", 402), ("second", 200)] {
        let mut body = sized_body("small", "x", 30);
        body["metadata"] = json!({ "user_id": format!("user_1_account_2_session_{session}") });
        assert_eq!(key.send("POST /v1/messages", &body, &[]).await.status, status, "{session}");
    }
    assert!(company.app.upstream.calls().iter().all(|call| !call.json().to_string().contains("account_2")));
}

/// Repeats a request while the node sheds it, as a node on a busy machine does in a burst. Shed requests must be free.
async fn chat_until_admitted(key: &Caller, model: &str) -> ChatReply {
    loop {
        let reply = key.0.chat(&sized_body(model, "x", 30)).await.unwrap();
        // The provider's own 503 has the same error code, but no `Retry-After`.
        if reply.status != 503 || reply.header("retry-after").is_empty() {
            return reply;
        }
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
}

/// A node with 100 or more busy callers keeps its slices of their limits for five seconds.
#[tokio::test]
async fn many_busy_keys_are_charged_exactly_through_aliases_and_fallbacks() {
    const KEYS: u64 = 120;
    const ROUNDS: u64 = 4;
    // A token costs one nano-USD at `backup` and two at `main`, so that the budgets are far from exhausted.
    const AMPLE: u64 = 1_000_000_000_000;
    let company = start_with(|app| {
        let mut app = app.script(Script::from(full_reply()).on_model("down", Reply::status(503)));
        for (model, price) in [("main", 2_000), ("down", 2_000), ("backup", 1_000)] {
            app = app.pool(model, |pool| pool);
            for side in ["input", "output"] {
                app = app.set(&format!("prices.{model}.{side}_nano_usd_per_1k"), price);
            }
        }
        let app = app.set("provider.local.down.fallback", vec![toml::Value::from("backup")]);
        app.set("aliases.best", "main").set("aliases.flaky", "down").set("upstream.retry_budget_percent", 100)
    })
    .await;
    let root = &company.root;
    root.send_ok("PUT ~/quotas/team:red", json!({ "budget_nano_usd": AMPLE })).await;
    root.send_ok("PUT ~/quotas/team:red", json!({ "models": ["backup"], "budget_nano_usd": AMPLE })).await;
    root.send_ok("PUT ~/quotas/team:blue", json!({ "models": ["backup"], "budget_nano_usd": 3 * 30 })).await;
    let mut keys = Vec::new();
    for number in 0..KEYS {
        keys.push(
            root.key("POST ~/keys", json!({ "name": format!("k{number}"), "team": "red", "budget_nano_usd": AMPLE }))
                .await,
        );
    }
    let tight = root.key("POST ~/keys", json!({ "name": "tight", "team": "blue", "budget_nano_usd": AMPLE })).await;
    // Cache the keys first, so that the bursts do not depend on the speed of the database.
    for key in &keys {
        key.get("/v1/models").await;
    }
    let mut tight_served = 0;
    for _ in 0..ROUNDS {
        let burst = keys.iter().flat_map(|key| ["best", "flaky"].map(|model| chat_until_admitted(key, model)));
        for reply in join_all(burst).await {
            assert_eq!(reply.status, 200, "{}", reply.json());
        }
        tight_served += u64::from(chat_until_admitted(&tight, "flaky").await.status == 200);
    }
    assert_eq!(tight_served, 3, "the fallback's budget applies");
    let metrics = root.0.metrics().await.unwrap();
    assert!(metrics.sum("tokligence_admissions_total", &[("path", "local")]) > 0.0, "no slice was used");

    let team = "~/quotas/team:red";
    wait_for_value(root, team, "/quotas/0/pending", json!(0)).await;
    wait_for_value(root, team, "/quotas/0/used", json!(KEYS * ROUNDS * (60 + 30))).await;
    wait_for_value(root, team, "/model_quotas/0/used", json!(KEYS * ROUNDS * 30)).await;
    for number in 0..KEYS {
        wait_for_value(root, &format!("~/quotas/key:k{number}"), "/quotas/0/used", json!(ROUNDS * (60 + 30))).await;
    }
}

#[tokio::test]
async fn doctor_reports_a_failed_search_for_unpriced_models() {
    let app = app().pool("wild-*", |pool| pool).start().await.unwrap();
    let client = client_with(&app, json!({ "name": "app", "budget_nano_usd": COST })).await;
    assert_eq!(client.chat(&sized_body("wild-1", "x", 30)).await.unwrap().status, 200);
    let findings =
        async || app.client.admin(reqwest::Method::GET, "/doctor", None).await.unwrap().1["findings"].to_string();
    crate::rig::wait_until(async || findings().await.contains("wild-1")).await;
    assert!(!findings().await.contains("check_failed"));

    let url = format!("sqlite:{}", app.gateway.data_dir().join("identity.db").display());
    Database::open(&url).await.unwrap().run(sql("ALTER TABLE usage_days RENAME TO unreadable")).await.unwrap();
    let report = findings().await;
    assert!(report.contains("check_failed") && report.contains("The check of prices failed"), "{report}");
    assert_eq!(cli_json(&app.gateway, &["key", "show", "app"]).await["name"], "app", "the database is up");
}
