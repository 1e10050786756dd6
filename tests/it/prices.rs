//! Tests prices from a catalog: the gateway charges what the provider bills, and reports models that have no price.

use crate::rig::{app, sized_body, usage_rows};
use crate::user_management::{gateway, run_line_json};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::sync::{Arc, Mutex};
use support::Reply;

/// The catalog entry that was published for the model in December 2026.
const HAIKU: &str = r#""claude-haiku-5-5": {
  "input_cost_per_token": 1e-07, "input_cost_per_token_above_100k_tokens": 5e-07,
  "output_cost_per_token": 5e-07, "output_cost_per_token_above_100k_tokens": 2.5e-06,
  "cache_read_input_token_cost": 1e-08, "cache_read_input_token_cost_above_100k_tokens": 5e-08,
  "cache_creation_input_token_cost": 1.25e-07, "cache_creation_input_token_cost_above_100k_tokens": 6.25e-07,
  "cache_creation_input_token_cost_above_1hr": 2e-07, "cache_creation_input_token_cost_above_1hr_above_100k_tokens": 1e-06,
  "litellm_provider": "anthropic", "mode": "chat" }"#;

/// Builds a response with `prompt` input tokens. Of these, 90,000 are cache reads and 9,000 are cache writes, 2,000 of
/// which are cached for an hour.
fn reply_with_usage(prompt: u64) -> Reply {
    let usage = json!({
        "input_tokens": prompt - 99_000, "cache_read_input_tokens": 90_000, "cache_creation_input_tokens": 9_000,
        "cache_creation": { "ephemeral_5m_input_tokens": 7_000, "ephemeral_1h_input_tokens": 2_000 }, "output_tokens": 500,
    });
    let message = json!({
        "id": "msg_1", "type": "message", "role": "assistant", "model": "claude-haiku-5-5", "stop_reason": "end_turn",
        "content": [{ "type": "text", "text": "fine" }], "usage": usage,
    });
    Reply::raw_body("application/json", &message.to_string())
}

/// Returns each model of an import together with the change that was made to it.
fn changes(response: &Value) -> Vec<(&str, &str)> {
    let changes = response["changes"].as_array().unwrap().iter();
    changes.map(|row| (row["model"].as_str().unwrap(), row["change"].as_str().unwrap())).collect()
}

#[tokio::test]
async fn catalog_prices_are_charged_exactly() {
    let claude = |pool: support::Pool| pool.set("dialect", "anthropic");
    let app = app().pool("claude-*", claude).pool("llama", |pool| pool).pool("own", |pool| pool);
    let app = app.set("prices.own.free", true).script(reply_with_usage(100_000)).start().await.unwrap();
    let without_price = async || app.client.metrics().await.unwrap().get("tokligence_models_without_price", &[]);
    assert_eq!(without_price().await, Some(2.0));
    assert!(app.gateway.log().contains("claude-*, llama"), "{}", app.gateway.log());

    // Windows tools save files as UTF-16 with a byte order mark.
    let text = format!("\u{feff}{{{HAIKU}}}").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let file = app.gateway.data_dir().join("catalogue.json");
    std::fs::write(&file, text).unwrap();
    let import = ["model", "price", "import", file.to_str().unwrap()];
    let dry_run = run_line_json(&app, &[&import[..], &["--dry-run"]].concat()).await;
    assert_eq!((changes(&dry_run), without_price().await), (vec![("claude-haiku-5-5", "new")], Some(2.0)));
    let imported = run_line_json(&app, &import).await;
    assert_eq!((changes(&imported), &imported["not_found"]), (vec![("claude-haiku-5-5", "new")], &json!(["llama"])));
    assert_eq!(changes(&run_line_json(&app, &import).await), [("claude-haiku-5-5", "unchanged")]);
    assert_eq!(without_price().await, Some(1.0));
    let listed = run_line_json(&app, &["model", "price", "list"]).await;
    let listed: Vec<_> = listed.as_array().unwrap().iter().map(|row| json!([row["model"], row["source"]])).collect();
    assert_eq!(
        listed,
        [json!(["claude-haiku-5-5", "database"]), json!(["own", "configuration"]), json!(["llama", null])]
    );

    // With prices in dollars per million tokens: 1,000 uncached at 0.10, 90,000 cache reads at 0.01, 7,000 cache writes
    // at 0.125, 2,000 one-hour cache writes at 0.20 and 500 output tokens at 0.50. The total is 0.0001 + 0.0009 +
    // 0.000875 + 0.0004 + 0.00025. With one more token, everything costs five times as much.
    for (calls, prompt, cost) in [(1, 100_000, 2_525_000), (2, 100_001, 5 * 2_525_000 + 500)] {
        app.upstream.set(reply_with_usage(prompt));
        assert_eq!(app.client.chat(&sized_body("claude-haiku-5-5", "x", 9_000)).await.unwrap().status, 200);
        let rows = usage_rows(&app.client, calls).await;
        assert!(rows.iter().any(|row| row["cost_nano_usd"] == cost), "{cost}: {rows:#?}");
    }
}

#[tokio::test]
async fn an_invalid_catalog_changes_nothing_and_reports_why() {
    let app = app().pool("m", |pool| pool).start().await.unwrap();
    let file = app.gateway.data_dir().join("prices.txt");
    for (text, expected_text) in [("<html>", "is not valid JSON"), ("{}", "contains no model"), ("", "is empty")] {
        std::fs::write(&file, text).unwrap();
        let output = gateway(&app, &["model", "price", "import", file.to_str().unwrap()]).await;
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(
            output.status.code() == Some(2) && error.contains(expected_text) && error.contains("prices.txt"),
            "{error}"
        );
    }
    assert_eq!(run_line_json(&app, &["model", "price", "list"]).await[0]["source"], Value::Null);
}

/// Serves the current value of `text` over HTTP, and returns the URL.
fn serve_catalog(text: &Arc<Mutex<String>>) -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/prices.json", listener.local_addr().unwrap());
    let text = text.clone();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let text = text.lock().unwrap().clone();
            let _ = stream.read(&mut [0; 4_096]).unwrap();
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", text.len());
            stream.write_all(&[head.as_bytes(), text.as_bytes()].concat()).unwrap();
        }
    });
    url
}

#[tokio::test]
async fn prices_follow_a_catalog_and_a_tenfold_change_waits_for_an_admin() {
    let catalogue = |haiku: &str, other: &str| {
        format!(
            "{{\"claude-haiku-5-5\": {{\"input_cost_per_token\": {haiku}, \"output_cost_per_token\": 5e-07}}, \
             \"claude-opus-5\": {{\"input_cost_per_token\": {other}, \"output_cost_per_token\": 5e-06}}}}"
        )
    };
    let text = Arc::new(Mutex::new(catalogue("1e-07", "1e-06")));
    let claude = |pool: support::Pool| pool.set("dialect", "anthropic");
    let app = app().pool("claude-*", claude).set("price_catalogue.url", serve_catalog(&text)).start().await.unwrap();
    let first = run_line_json(&app, &["model", "price", "update"]).await;
    assert_eq!(changes(&first), [("claude-haiku-5-5", "new"), ("claude-opus-5", "new")], "each by its own name");
    run_line_json(&app, &["model", "price", "set", "claude-opus-5", "--input-price", "2", "--output-price", "9"]).await;

    *text.lock().unwrap() = catalogue("1e-06", "1.2e-06");
    let second = run_line_json(&app, &["model", "price", "update"]).await;
    assert_eq!(changes(&second), [("claude-haiku-5-5", "held"), ("claude-opus-5", "kept")]);
    let doctor = String::from_utf8(gateway(&app, &["doctor"]).await.stdout).unwrap();
    assert!(
        doctor.contains("price_held")
            && doctor.contains(r#"\"claude-haiku-5-5\" changed to $1.00 input and $0.50 output"#),
        "{doctor}"
    );
    let accepted = run_line_json(&app, &["model", "price", "update", "--accept"]).await;
    assert_eq!(changes(&accepted), [("claude-haiku-5-5", "changed"), ("claude-opus-5", "kept")]);
    assert!(gateway(&app, &["doctor"]).await.status.success());
    *text.lock().unwrap() = "<html>".to_owned();
    let broken = gateway(&app, &["model", "price", "update"]).await;
    assert!(String::from_utf8(broken.stderr).unwrap().contains("is not valid JSON"), "and nothing changed");
}
