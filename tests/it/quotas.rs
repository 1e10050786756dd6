//! Tests quotas and budgets: setting, showing and adjusting them with the CLI, windows, webhook alerts, and prices from
//! the database.

use crate::rig::{GATEWAYD, TEST_TIMEOUT, app, client_with, prompt_tokens, sized_body, wait_until};
use crate::user_management::run_line_json;
use serde_json::{Value, json};
use support::{ClusterBuilder, PostgresServer, Reply, WebhookReceiver};

const SECRET: &str = "whsec_0123456789";

#[tokio::test]
async fn quotas_are_set_shown_and_adjusted_by_the_command_line() {
    let app = app().pool("m", |pool| pool).script(Reply::default().prompt_tokens(prompt_tokens("x")));
    let app = app.start().await.unwrap();
    let key = run_line_json(&app, &["key", "create", "app", "--tokens-per-day", "1000"]).await;
    let client = app.client.with_key(key["key"].as_str().unwrap());
    let set = [
        "budget",
        "set",
        "key:app",
        "--tokens-per-month",
        "250",
        "--budget-usd-per-day",
        "0.5",
        "--soft",
        "budget-usd-per-day",
    ];
    run_line_json(&app, &set).await;
    assert_eq!(client.chat(&sized_body("m", "x", 100)).await.unwrap().status, 200);
    let used = async || -> Vec<Value> {
        let shown = run_line_json(&app, &["budget", "show", "key:app"]).await;
        shown["quotas"]
            .as_array()
            .unwrap()
            .iter()
            .map(|quota| json!([quota["quota"], quota["used"], quota["left"]]))
            .collect()
    };
    let expected =
        json!([["tokens_per_day", 100, 900], ["tokens_per_month", 100, 150], ["budget_day_nano_usd", 0, 500_000_000]]);
    crate::rig::wait_until(async || json!(used().await) == expected).await;
    // The monthly quota is now the tightest. It admits 200 more tokens once its usage is reduced by 50.
    let rejected = client.chat(&sized_body("m", "x", 200)).await.unwrap();
    assert_eq!((rejected.status, rejected.error_code().as_str()), (429, "insufficient_quota"));
    run_line_json(&app, &["budget", "adjust", "key:app", "--quota", "tokens-per-month", "--by", "-50"]).await;
    assert_eq!(client.chat(&sized_body("m", "x", 200)).await.unwrap().status, 200);
    let audit = app.client.admin(reqwest::Method::GET, "/audit", None).await.unwrap().1;
    assert_eq!(
        (&audit["events"][0]["action"], &audit["events"][0]["detail"]["delta"]),
        (&json!("quota.adjust"), &json!(-50))
    );
    let all = run_line_json(&app, &["budget", "show"]).await;
    assert_eq!(all.as_array().unwrap().len(), 1, "{all}");
}

#[tokio::test]
async fn a_lifetime_request_quota_is_exact_across_three_nodes_until_it_is_raised() {
    let cluster = ClusterBuilder::new(GATEWAYD, 3).pool("m", |pool| pool).start().await.unwrap();
    let limits =
        json!({ "name": "prepaid", "requests_total": 7, "tokens_per_week": 9_000_000, "time_zone": "Asia/Tokyo" });
    let key = cluster.clients[0].create_key(&limits).await.unwrap();
    let clients: Vec<_> = cluster.clients.iter().map(|client| client.with_key(&key)).collect();
    let body = sized_body("m", "x", 100);
    let all = (0..18).map(|number| clients[number % 3].chat(&body));
    let all = futures_util::future::join_all(all).await.into_iter().map(Result::unwrap);
    let (served, rejected): (Vec<_>, Vec<_>) = all.partition(|reply| reply.status == 200);
    assert_eq!((served.len(), cluster.upstream.calls().len()), (7, 7));
    assert!(rejected.iter().all(|reply| (reply.status, &*reply.error_code()) == (429, "insufficient_quota")));
    assert!(
        rejected[0].json()["error"]["message"].to_string().contains("total quota of 7 requests"),
        "{}",
        rejected[0].json()
    );

    let set = ["budget", "set", "key:prepaid", "--requests-total", "8"];
    let shown = crate::command::cli_json(&cluster.nodes[1], &set).await;
    let quota = |name: &str| shown["quotas"].as_array().unwrap().iter().find(|quota| quota["quota"] == name).unwrap();
    assert_eq!((&quota("requests_total")["left"], &quota("requests_total")["resets_at"]), (&json!(1), &Value::Null));
    // Monday starts in Tokyo at 15:00 UTC.
    assert!(quota("tokens_per_week")["resets_at"].as_str().unwrap().contains("T15:00:00"), "{shown}");
    wait_until(async || clients[2].chat(&sized_body("m", "x", 100)).await.unwrap().status == 200).await;
    assert_eq!(clients[0].chat(&sized_body("m", "x", 100)).await.unwrap().status, 429);
    wait_until(async || {
        cluster.clients[0].admin(reqwest::Method::GET, "/usage/verify", None).await.unwrap().1["agree"] == true
    })
    .await;
}

#[tokio::test]
async fn a_time_zone_change_is_not_a_usage_discrepancy() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let team = json!({ "name": "core", "tokens_per_week": 9_000_000 });
    assert_eq!(app.client.admin(reqwest::Method::POST, "/teams", Some(&team)).await.unwrap().0, 201);
    let client = crate::rig::client_with(&app, json!({ "name": "app", "team": "core" })).await;
    assert_eq!(client.chat(&sized_body("m", "x", 100)).await.unwrap().status, 200);
    run_line_json(&app, &["team", "update", "core", "--time-zone", "Asia/Tokyo"]).await;
    assert_eq!(client.chat(&sized_body("m", "x", 100)).await.unwrap().status, 200);
    crate::rig::usage_rows(&app.client, 2).await;
    // Monday starts in Tokyo at 15:00 UTC.
    let show = async || run_line_json(&app, &["budget", "show", "team:core"]).await.to_string();
    wait_until(async || show().await.contains("T15:00:00")).await;
    let verify = async || app.client.admin(reqwest::Method::GET, "/usage/verify", None).await.unwrap().1;
    wait_until(async || verify().await["agree"] == true).await;
}

#[tokio::test]
async fn a_keys_input_and_output_tokens_are_limited_separately() {
    let app =
        app().pool("m", |pool| pool).script(Reply::tokens(50).prompt_tokens(prompt_tokens("x"))).start().await.unwrap();
    let limited_client = async |limit: &str| client_with(&app, json!({ "name": limit, limit: 60 })).await;
    let input_limited = limited_client("input_tpm").await;
    let output_limited = limited_client("output_tpm").await;
    let statuses = async |client: &support::GatewayClient| {
        let body = json!({ "model": "m", "max_tokens": 50, "messages": [{ "role": "user", "content": "x" }] });
        [client.chat(&body).await.unwrap().status, client.chat(&body).await.unwrap().status]
    };
    // Each key sends two requests with a short prompt and 50 output tokens.
    assert_eq!((statuses(&input_limited).await, statuses(&output_limited).await), ([200, 200], [200, 429]));
}

#[tokio::test]
async fn the_database_shows_what_a_key_has_used_today() {
    let server = PostgresServer::start().unwrap();
    let app = app().pool("m", |pool| pool).script(Reply::default().prompt_tokens(prompt_tokens("x")));
    let app = app.set("identity.database_url", server.create_database("gateway").unwrap()).start().await.unwrap();
    let client = client_with(&app, json!({ "name": "app", "tokens_per_day": 1_000 })).await;
    assert_eq!(client.chat(&sized_body("m", "x", 100)).await.unwrap().status, 200);
    let row = "SELECT current_usage, to_timestamp(reset_at / 1e6) - now() BETWEEN '0 s' AND '1 day' FROM token_metadata \
               JOIN api_keys ON key_hash = token_hash WHERE name = 'app'";
    wait_until(async || server.sql("gateway", row).unwrap() == "100|t").await;
}

#[tokio::test]
async fn a_signed_webhook_is_sent_once_per_level_and_retried_until_delivered() {
    let hook = WebhookReceiver::start(&[500, 503]).await.unwrap();
    let app = app().pool("m", |pool| pool).script(Reply::default().prompt_tokens(prompt_tokens("x")));
    let app = app.set("quotas.alert_url", hook.url()).set("quotas.alert_secret", SECRET).env("RUST_LOG", "debug");
    let app = app.start().await.unwrap();
    let daily = json!({ "name": "daily", "tokens_per_day": 1_000 });
    let client = app.client.with_key(&app.client.create_key(&daily).await.unwrap());
    for _ in 0..10 {
        assert_eq!(client.chat(&sized_body("m", "x", 100)).await.unwrap().status, 200);
    }
    let calls = tokio::time::timeout(TEST_TIMEOUT, hook.wait_calls(5)).await.unwrap();
    let alerts: Vec<Value> = calls.iter().map(|call| serde_json::from_slice(&call.body).unwrap()).collect();
    let percents: Vec<_> = alerts.iter().map(|alert| alert["percent"].as_u64().unwrap()).collect();
    // The webhook rejected the first alert twice.
    assert_eq!(percents, [80, 80, 80, 90, 100]);
    assert_eq!(
        (&alerts[0]["id"], &alerts[0]["name"], &alerts[0]["limit"]),
        (&alerts[2]["id"], &json!("daily"), &json!(1_000))
    );
    for call in &calls {
        let header = &call.headers["x-tokligence-signature"];
        let (time, code) = header.split_once(",v1=").unwrap();
        let signed = [time.strip_prefix("t=").unwrap().as_bytes(), b".", &call.body].concat();
        assert_eq!(code, openssl_hmac(&signed), "{header}");
    }
    // One more request crosses no further alert threshold.
    assert_eq!(client.chat(&sized_body("m", "x", 100)).await.unwrap().status, 429);
    let log = app.gateway.log();
    assert!(log.contains("quota usage reached an alert threshold") && log.contains("the webhook did not accept alert"));
    assert!(!log.contains(SECRET) && !log.contains("hidden-part-of-the-address"));
    assert_eq!(hook.calls().len(), 5);
}

#[tokio::test]
async fn a_rejecting_quota_is_reported_as_exhausted_despite_a_small_remainder() {
    let hook = WebhookReceiver::start(&[]).await.unwrap();
    let app = app().pool("m", |pool| pool).script(Reply::default().prompt_tokens(prompt_tokens("x")));
    let app = app.set("quotas.alert_url", hook.url()).start().await.unwrap();
    let key = json!({ "name": "daily", "tokens_per_day": 1_000 });
    let client = app.client.with_key(&app.client.create_key(&key).await.unwrap());
    assert_eq!(client.chat(&sized_body("m", "x", 700)).await.unwrap().status, 200);
    for _ in 0..3 {
        assert_eq!(client.chat(&sized_body("m", "x", 700)).await.unwrap().status, 429);
    }
    let calls = tokio::time::timeout(TEST_TIMEOUT, hook.wait_calls(1)).await.unwrap();
    let alert: Value = serde_json::from_slice(&calls[0].body).unwrap();
    assert_eq!((&alert["percent"], &alert["used"], &alert["limit"]), (&json!(100), &json!(700), &json!(1_000)));
    // Check that no second alert follows.
    tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    assert_eq!(hook.calls().len(), 1);
}

/// Computes the same HMAC with an independent program.
fn openssl_hmac(message: &[u8]) -> String {
    use std::io::Write;
    use std::process::{Command, Stdio};
    let script = format!("import hmac,sys;print(hmac.new(b'{SECRET}',sys.stdin.buffer.read(),'sha256').hexdigest())");
    let mut child =
        Command::new("python3").args(["-c", &script]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(message).unwrap();
    String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap().trim().to_owned()
}

#[tokio::test]
async fn a_price_set_by_the_command_line_is_charged_and_outlives_a_restart() {
    let app = app().pool("m", |pool| pool).script(Reply::default().prompt_tokens(prompt_tokens("x")));
    let mut app = app.start().await.unwrap();
    // A million tokens cost $200,000, so 100 tokens cost $20.
    let price = ["model", "price", "set", "m", "--input-price", "200000", "--output-price", "200000"];
    run_line_json(&app, &price).await;
    let key = run_line_json(&app, &["key", "create", "rich", "--budget-usd", "60"]).await;
    let key = key["key"].as_str().unwrap().to_owned();
    for _ in 0..2 {
        assert_eq!(app.client.with_key(&key).chat(&sized_body("m", "x", 100)).await.unwrap().status, 200);
        app.restart().await.unwrap();
    }
    assert_eq!(app.client.with_key(&key).chat(&sized_body("m", "x", 100)).await.unwrap().status, 200);
    let rejected = app.client.with_key(&key).chat(&sized_body("m", "x", 20)).await.unwrap();
    assert_eq!((rejected.status, rejected.error_code().as_str()), (429, "insufficient_quota"));
    let listed = run_line_json(&app, &["model", "price", "list"]).await;
    assert_eq!((&listed[0]["model"], &listed[0]["source"]), (&json!("m"), &json!("database")));
}

#[tokio::test]
async fn a_temporary_increase_expires_and_never_undoes_later_changes() {
    let app = app().pool("m", |pool| pool).set("prices.m.input_nano_usd_per_1k", 1_000_000_000);
    let app = app.set("prices.m.output_nano_usd_per_1k", 1_000_000_000).start().await.unwrap();
    // A request costs a few cents, so a budget of $0.10 is soon exhausted.
    let client = client_with(&app, json!({ "name": "app", "budget_nano_usd": 100_000_000 })).await;
    let ask = async || client.chat(&sized_body("m", "x", 60)).await.unwrap().status;
    wait_until(async || ask().await == 429).await;
    let soon = |seconds: u64| store::format::rfc3339(base::clock::wall_us() + seconds * 1_000_000);
    let give = async |amount: &str, until: &str| {
        run_line_json(&app, &["budget", "extra", "key:app", "--extra-usd", amount, "--until", until]).await
    };
    let given = give("50", &soon(4)).await;
    let quota = &given["quotas"][0];
    let extra = 50_000_000_000_u64;
    assert_eq!((&quota["limit"], &quota["extra"]["amount"]), (&json!(extra + 100_000_000), &json!(extra)), "{given}");
    wait_until(async || ask().await == 200).await;
    let export = crate::command::output_text(&crate::command::gateway(&app.gateway, &["config", "export"]).await);
    assert!(export.contains("budget_usd = 0.1\n"), "temporary budgets are not exported: {export}");
    let limit = async || run_line_json(&app, &["budget", "show", "key:app"]).await["quotas"][0]["limit"].clone();
    wait_until(async || limit().await == 100_000_000).await;
    wait_until(async || ask().await == 429).await;
    // A limit that was set while the extra budget was active is kept.
    give("50", &soon(2)).await;
    run_line_json(&app, &["budget", "set", "key:app", "--budget-usd", "7"]).await;
    // Let the extra budget expire, to check that the limit does not change.
    tokio::time::sleep(std::time::Duration::from_secs(4)).await;
    assert_eq!(limit().await, 7_000_000_000_u64);
    let rejected = crate::command::output_text(
        &crate::command::gateway(
            &app.gateway,
            &["budget", "extra", "key:app", "--extra-usd", "5", "--until", "someday"],
        )
        .await,
    );
    assert!(rejected.contains("must be a day or a time, e.g. monday"), "{rejected}");
}
