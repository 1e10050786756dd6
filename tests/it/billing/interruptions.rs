//! The rule that settles an interrupted response, case by case, and the enforcement of the output limit.

use super::provider::CENT;
use super::streaming_provider::{OUTPUT, Report, Script, StreamingProvider};
use crate::rig::{app, client_with, usage_rows, wait_until};
use crate::user_management::run_line_json;
use futures_util::future::join_all;
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use support::{GatewayClient, TestApp};

pub(super) async fn start() -> (TestApp, StreamingProvider) {
    let provider = StreamingProvider::start().await;
    let [models, prices] = provider.settings();
    (app().set("provider.local", models).set("prices", prices).start().await.unwrap(), provider)
}

/// The moment at which a client disconnects.
#[derive(Clone, Copy, Debug)]
pub(super) enum Leave {
    Never,
    After(Duration),
    /// As soon as it has received this text.
    At(&'static str),
}

/// Sends a chat request, and returns what the client has received when it leaves.
pub(super) async fn request(client: &GatewayClient, body: &Value, leave: Leave) -> String {
    let mut text = String::new();
    let reading = async {
        let mut response = client.request(Method::POST, "/v1/chat/completions").json(body).send().await.unwrap();
        while !matches!(leave, Leave::At(mark) if text.contains(mark))
            && let Ok(Some(chunk)) = response.chunk().await
        {
            text.push_str(&String::from_utf8_lossy(&chunk));
        }
    };
    let patience = if let Leave::After(time) = leave { time } else { Duration::MAX };
    let _ = tokio::time::timeout(patience, reading).await;
    text
}

pub(super) async fn budgeted(app: &TestApp, name: &str) -> GatewayClient {
    client_with(app, json!({"name": name, "budget_nano_usd": 100_000 * CENT})).await
}

pub(super) async fn findings(app: &TestApp) -> String {
    app.client.admin(Method::GET, "/doctor", None).await.unwrap().1.to_string()
}

/// Returns the status, the mark and the cost of the `count`th usage record.
pub(super) async fn record(app: &TestApp, count: usize) -> (String, Value, u64) {
    let row = usage_rows(&app.client, count).await.swap_remove(count - 1);
    (row["status"].as_str().unwrap().to_owned(), row["incomplete"].clone(), row["cost_nano_usd"].as_u64().unwrap())
}

/// A response that would take a minute.
const ENDLESS: Script =
    Script { hidden: 0, visible: 30_000, report: Report::Promptly, ignores_limit: false, leaks: false, input: [0; 2] };

#[tokio::test]
async fn a_canceled_response_costs_exactly_its_bill_whenever_the_client_leaves() {
    let (app, provider) = start().await;
    let client = budgeted(&app, "app").await;
    let script = Script { hidden: 500, visible: 100, report: Report::Late, input: [9_000, 8_000], ..Script::default() };
    let mut whole = script.body("unknown", 5_000);
    whole["stream"] = false.into();
    let stream = script.body("stops", 5_000);
    for (index, body) in [&stream, &whole].into_iter().enumerate() {
        let leaving = async { wait_until(async || provider.running() == 1).await };
        tokio::select! { _ = request(&client, body, Leave::Never) => panic!("the response came early"), () = leaving => {} }
        let bill = provider.close_books().await.bills[0];
        assert_eq!(record(&app, index + 1).await, ("cut".to_owned(), Value::Null, bill.total));
    }
    for (index, mark) in ["word", "\"stop\""].into_iter().enumerate() {
        request(&client, &stream, Leave::At(mark)).await;
        let bill = provider.close_books().await.bills[0];
        assert_eq!(record(&app, index + 3).await.2, bill.total);
    }
    let logged = async || run_line_json(&app, &["logs", "--outcome", "canceled"]).await.to_string();
    wait_until(async || logged().await.matches("req_").count() >= 3).await;
}

#[tokio::test]
async fn a_disconnect_frees_the_callers_slot_at_once_and_keeps_the_targets() {
    let (app, provider) = start().await;
    let client = client_with(&app, json!({"name": "agent", "concurrency": 1})).await;
    let short = Script { visible: 5, ..Script::default() };
    request(&client, &ENDLESS.body("single", 30_000), Leave::At("word")).await;
    wait_until(async || request(&client, &short.body("unknown", 10), Leave::Never).await.contains("[DONE]")).await;
    // The released slot is neither lost nor released twice.
    let mut held = client.open_stream(&ENDLESS.body("own-preset", 30_000), &[]).await.unwrap();
    held.next().await.unwrap();
    assert!(request(&client, &short.body("unknown", 10), Leave::Never).await.contains("concurrent"));
    let waiting = app.client.chat_with(&short.body("single", 10), &[("x-tokligence-timeout-ms", "300")]).await.unwrap();
    assert!(waiting.json().to_string().contains("at capacity"), "{}", waiting.json());
    assert_eq!(provider.running(), 2);
}

#[tokio::test]
async fn a_self_hosted_server_is_freed_at_once_and_charged_the_count() {
    let (app, provider) = start().await;
    let url = provider.settings()[0]["unknown"]["base_url"].as_str().unwrap().to_owned();
    let create =
        ["model", "create", "own-setting", "--base-url", &url, "--skip-test", "--set", "on_disconnect=self_hosted"];
    run_line_json(&app, &[&create[..], &["--input-price", "2", "--output-price", "100"]].concat()).await;
    let client = budgeted(&app, "app").await;
    for (index, model) in ["own-preset", "own-setting", "own-unpriced"].into_iter().enumerate() {
        request(&client, &ENDLESS.body(model, 30_000), Leave::At("word")).await;
        let bill = provider.close_books().await.bills[0];
        let (status, mark, cost) = record(&app, index + 1).await;
        assert!(!bill.is_whole && bill.total < 2_000 * OUTPUT && status == "cut", "{model}: {bill:?}");
        assert!(
            cost < 2 * bill.total && (mark == "estimated" || model == "own-unpriced" && cost == 0),
            "{model}: {cost}"
        );
    }
}

#[tokio::test]
async fn a_long_response_of_a_provider_that_stops_is_closed_and_costs_about_its_bill() {
    let (app, provider) = start().await;
    let client = budgeted(&app, "app").await;
    let sample = Script { visible: 1_000, ..Script::default() }.body("stops", 1_000);
    join_all((0..20).map(|_| request(&client, &sample, Leave::Never))).await;
    // A response that arrives all at once does not make the target seem faster.
    let burst = Script { hidden: 990, visible: 10, report: Report::WithoutDetails, ..Script::default() };
    request(&client, &burst.body("stops", 1_000), Leave::Never).await;
    provider.close_books().await;
    for (index, script) in [ENDLESS, Script { hidden: 30_000, ..ENDLESS }].into_iter().enumerate() {
        request(&client, &script.body("stops", 30_000), Leave::After(Duration::from_secs(1))).await;
        let bill = provider.close_books().await.bills[0];
        let (_, mark, cost) = record(&app, 22 + index).await;
        assert!(!bill.is_whole && mark == "estimated", "{bill:?}");
        // Unseen output is charged at the peak speed, which a busy machine makes seem higher.
        let most = if script.hidden == 0 { bill.total + bill.total / 10 } else { 2 * bill.total };
        assert!((bill.total..=most).contains(&cost), "{script:?}: charged {cost} for {bill:?}");
    }
}

#[tokio::test]
async fn an_estimate_assumes_a_cache_only_for_a_prefix_that_was_sent_before() {
    let (app, _provider) = start().await;
    let client = budgeted(&app, "app").await;
    let turn = |document: &str, report| {
        let mut body = Script { visible: 20, report, input: [50_000, 49_000], ..Script::default() }.body("stops", 20);
        let system = json!({"role": "system", "content": format!(" {document}").repeat(50_000)});
        body["messages"].as_array_mut().unwrap().insert(0, system);
        body
    };
    let turns =
        [("word", Report::Promptly), ("word", Report::Promptly), ("word", Report::Never), ("other", Report::AsZeros)];
    for (document, report) in turns {
        request(&client, &turn(document, report), Leave::Never).await;
    }
    let [(_, _, exact), (_, mark, known), (_, _, new)] =
        [record(&app, 2).await, record(&app, 3).await, record(&app, 4).await];
    assert!(
        mark == "estimated" && (exact..exact + exact / 10).contains(&known) && new > 6 * exact,
        "{exact} {known} {new}"
    );
    wait_until(async || findings(&app).await.contains("usage_missing")).await;
    let logged = app.client.admin(Method::GET, "/logs", None).await.unwrap().1;
    let marks: Value = logged["requests"].as_array().unwrap().iter().map(|entry| entry["estimated"].clone()).collect();
    assert_eq!(marks, json!([true, true, false, false]));
}

#[tokio::test]
async fn reads_beyond_a_keys_cap_are_closed_and_charged_their_output_limit() {
    let (app, provider) = start().await;
    let [greedy, other] = [budgeted(&app, "greedy").await, budgeted(&app, "other").await];
    let silent = Script { hidden: 30_000, ..Script::default() }.body("continues", 30_000);
    let requests =
        join_all((0..103).map(|index| request(if index == 0 { &other } else { &greedy }, &silent, Leave::Never)));
    tokio::select! { _ = requests => panic!("the responses came early"), () = wait_until(async || provider.running() == 103) => {} }
    let closed = usage_rows(&app.client, 2).await;
    assert!(
        closed.iter().all(|row| row["completion_tokens"] == 30_000 && row["incomplete"] == "estimated"),
        "{closed:?}"
    );
    app.client
        .metrics_until(Duration::from_secs(10), |metrics| metrics.sum("tokligence_requests_in_flight", &[]) == 101.0)
        .await
        .unwrap();
}

#[tokio::test]
async fn a_stream_that_ignores_its_limit_ends_as_if_the_provider_had_honored_it() {
    let (app, provider) = start().await;
    let client = budgeted(&app, "app").await;
    // The provider honors the limit, because it receives the field that it understands.
    let reply = client.chat_stream(&ENDLESS.body("own-preset", 50)).await.unwrap();
    assert_eq!(reply.text(), " word".repeat(50));
    assert!(!findings(&app).await.contains("output_limit_ignored"));

    let unlimited = Script { ignores_limit: true, ..ENDLESS };
    let text = request(&client, &unlimited.body("own-preset", 50), Leave::Never).await;
    assert!(text.contains(r#""finish_reason":"length""#) && text.ends_with("data: [DONE]\n\n"), "{text}");
    let mut message = unlimited.body("own-preset", 50);
    message["max_tokens"] = message.as_object_mut().unwrap().remove("max_completion_tokens").unwrap();
    let text = client.request(Method::POST, "/v1/messages").json(&message).send().await.unwrap().text().await.unwrap();
    assert!(text.contains(r#""stop_reason":"max_tokens""#) && text.contains("message_stop"), "{text}");
    assert!(provider.close_books().await.bills[1..].iter().all(|bill| !bill.is_whole));
    assert!(record(&app, 2).await.2 > 139 * OUTPUT);
    wait_until(async || findings(&app).await.contains("output_limit_ignored")).await;
}

#[tokio::test]
async fn the_estimate_of_a_response_that_ignores_its_limit_includes_hidden_reasoning() {
    let (app, provider) = start().await;
    let client = budgeted(&app, "app").await;
    let script = Script { hidden: 400, visible: 300, report: Report::Never, ignores_limit: true, ..Script::default() };
    for (index, model) in ["stops", "continues"].into_iter().enumerate() {
        request(&client, &script.body(model, 20), Leave::Never).await;
        let bill = provider.close_books().await.bills[0];
        let (_, mark, cost) = record(&app, index + 1).await;
        assert!(mark == "estimated" && cost >= bill.total, "{model}: charged {cost} for {bill:?}");
    }
}

#[tokio::test]
async fn input_that_the_provider_adds_cannot_hide_from_a_session_budget() {
    let (app, _provider) = start().await;
    let client = client_with(&app, json!({"name": "agent", "session_budget_nano_usd": 100 * CENT})).await;
    let text = serde_json::to_string(&serde_json::to_string(&Script::default()).unwrap()).unwrap();
    let part = |part: &str| format!(r#""input":[{{"role":"user","content":[{part}]}}]"#);
    for (fields, named) in [
        (format!(r#""input":{text},"conversation":"conv_1""#), "conversation"),
        (format!(r#""input":{text},"convers\u0061tion":"conv_1","conversation":null"#), "conversation"),
        (r#""prompt":{"id":"pmpt_1"}"#.to_owned(), "prompt"),
        (part(r#"{"type":"input_file","fil\u0065_url":"https://example.com/a.pdf"}"#), "file_url"),
        (part(r#"{"type":"input_file","file_data":"https:\/\/example.com\/a.pdf"}"#), "file_data"),
        (format!(r#""input":{text},"conversation":null"#), ""),
    ] {
        let model = if named.is_empty() { "unknown" } else { "responses" };
        let body = format!(r#"{{"model":"{model}","max_output_tokens":20,"store":false,{fields}}}"#);
        let request = client.request(Method::POST, "/v1/responses").header("content-type", "application/json");
        let reply = client.send(request.body(body)).await.unwrap();
        let is_named = reply.json().to_string().contains(&format!("The cost of `{named}` cannot be estimated"));
        assert!(if named.is_empty() { reply.status == 200 } else { is_named }, "{fields}: {}", reply.json());
    }
}
