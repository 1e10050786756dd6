//! Tests the full model check against providers with one fault each, and its spending cap, report and CLI.

mod provider;

use crate::command::gateway;
use crate::rig::{app, wait_until};
use provider::{INPUT_PRICE, OUTPUT_PRICE};
use reqwest::Method;
use serde_json::{Value, json};
use support::TestApp;

const KEY: &str = "correct-horse";
/// An API key that is too short to be masked in response bodies.
const SHORT_KEY: &str = "hunter2";
const STREAMS: &str = "chat_stream responses_stream anthropic_stream gemini_stream tool_call_stream canceled_stream";
const AFTER_LIMIT: &str = "chat_stream responses responses_stream anthropic anthropic_stream gemini gemini_stream \
                           tool_call tool_call_stream tool_result image caching canceled_stream";

/// Starts a gateway with `models`, each given as its name and the provider accounts of its targets. All models except
/// `unpriced` have the provider's price.
async fn start(url: &str, models: &[(&str, Vec<&str>)]) -> TestApp {
    let app = app().set("upstream.cancel_grace_ms", 10).start().await.unwrap();
    for (model, accounts) in models {
        let target = |account: &&str| {
            let dialect = if ["claude", "never-reads-cache"].contains(account) { "anthropic" } else { "openai" };
            json!({
                "name": account, "base_url": format!("{url}/{account}"), "dialect": dialect,
                "api_key": if *account == "fails-after-cancel" { SHORT_KEY } else { KEY },
                "on_disconnect": if *account == "claude" { "stops" } else { "auto" },
            })
        };
        let targets: Vec<Value> = accounts.iter().map(target).collect();
        let body = json!({ "untested": true, "set": { "targets": targets } });
        admin(&app, Method::PUT, &format!("/models/{model}"), body).await;
        let price =
            json!({ "input_nano_usd_per_1k": INPUT_PRICE * 1_000, "output_nano_usd_per_1k": OUTPUT_PRICE * 1_000 });
        if *model != "unpriced" {
            admin(&app, Method::PUT, &format!("/prices/{model}"), price).await;
        }
    }
    app
}

async fn admin(app: &TestApp, method: Method, path: &str, body: Value) -> Value {
    let (status, response) = app.client.admin(method, path, Some(&body)).await.unwrap();
    assert_eq!(status, 200, "{path}: {response}");
    response
}

async fn check(app: &TestApp, model: &str, options: Value) -> Value {
    admin(app, Method::POST, &format!("/model-checks/{model}"), options).await
}

/// Returns the names of the first target's checks that have `status`.
fn names(result: &Value, status: &str) -> String {
    let checks = result["targets"][0]["checks"].as_array().unwrap().iter().filter(|check| check["status"] == status);
    checks.map(|check| check["name"].as_str().unwrap()).collect::<Vec<_>>().join(" ")
}

/// Returns the amount that the canceled streams and the requests after them counted against the cap.
fn cancellation_cost(result: &Value) -> u64 {
    let checks = result["targets"].as_array().unwrap().iter().flat_map(|target| target["checks"].as_array().unwrap());
    let canceled = checks.filter(|check| check["name"] == "canceled_stream");
    canceled.map(|check| check["cost_nano_usd"].as_u64().unwrap()).sum()
}

/// Asserts that the counted cost is exact, except that a canceled stream counts at its maximum cost.
fn assert_covers_bill(result: &Value, billed: u64) {
    let counted = result["cost_nano_usd"].as_u64().unwrap();
    assert!((billed..=billed + cancellation_cost(result)).contains(&counted), "billed {billed}: {result}");
    assert!(counted <= result["max_cost_nano_usd"].as_u64().unwrap(), "{result}");
}

#[tokio::test]
async fn the_report_covers_cancellation_output_limits_and_caching_without_secrets() {
    // The expected failures and warnings, and a part of the report.
    let cases = [
        ("healthy", ["", ""], "the provider bills the whole response."),
        ("claude", ["", ""], "without reasoning, set `on_disconnect` to `continues`."),
        ("buffers", ["", "canceled_stream"], "ended before it could be canceled"),
        ("fails-after-cancel", ["canceled_stream", ""], "HTTP status 503: No slot for Bearer ***."),
        ("leaks-in-stream", [STREAMS, ""], "Revoked Bearer ***"),
        ("ignores-limit", ["output_limit", ""], "The spending cap cannot be guaranteed"),
        ("never-reads-cache", ["caching", ""], "charged for a cache write"),
    ];
    let (url, accounts) = provider::start().await;
    let app = start(&url, &cases.map(|(fault, ..)| (fault, vec![fault]))).await;
    for (fault, expected, text) in cases {
        let result = check(&app, fault, json!({})).await;
        let report = result["report"].as_str().unwrap();
        assert_eq!(["failed", "warning"].map(|status| names(&result, status)), expected, "{report}");
        assert!(report.contains(text), "{report}");
        assert!([KEY, SHORT_KEY].iter().all(|key| !result.to_string().contains(key)), "{result}");
        if names(&result, "passed").contains("canceled_stream") {
            wait_until(async || accounts.lock().unwrap().canceled.contains(fault)).await;
            // The usage in Claude's first event must not count as the whole cost.
            assert!(cancellation_cost(&result) > 512 * OUTPUT_PRICE, "{result}");
        }
    }
}

#[tokio::test]
#[ignore = "long"]
async fn each_fault_of_a_provider_is_reported_by_its_own_check() {
    let texts = "chat chat_stream responses responses_stream anthropic anthropic_stream gemini gemini_stream";
    let all_but_first = format!("output_limit {AFTER_LIMIT} usage price rate_limit_headers");
    // The expected checks with the statuses failed, warning and skipped.
    let cases = [
        ("healthy", ["", "", ""]),
        ("claude", ["", "", ""]),
        ("busy-once", ["", "", ""]),
        ("leaks", ["chat", "", &all_but_first]),
        ("empty", [&format!("{texts} tool_result image"), "canceled_stream", ""]),
        ("no-streaming", [STREAMS, "", ""]),
        ("truncates", [&format!("{STREAMS} usage"), "", ""]),
        ("ignores-limit", ["output_limit", "", AFTER_LIMIT]),
        ("drops-tools", ["tool_call tool_call_stream", "", "tool_result"]),
        ("bad-arguments", ["tool_call_stream", "", ""]),
        ("drops-results", ["tool_result", "", ""]),
        ("drops-images", ["image", "", ""]),
        ("text-only", ["", "image", ""]),
        ("no-cache", ["", "caching", ""]),
        // The gateway corrects an input count without the cached tokens only if they exceed it.
        ("omits-cached", ["", "", ""]),
        ("omits-few-cached", ["caching", "", ""]),
        ("never-reads-cache", ["caching", "", ""]),
        ("no-stream-usage", ["usage", "", ""]),
        ("other-price", ["price", "", ""]),
        ("unpriced", ["price", "", "caching"]),
        ("no-headers", ["", "rate_limit_headers", ""]),
        ("odd-headers", ["rate_limit_headers", "", ""]),
    ];
    let (url, accounts) = provider::start().await;
    let models: Vec<_> = cases.iter().map(|(fault, _)| (*fault, vec![*fault])).collect();
    let app = start(&url, &models).await;
    let mut wrong = Vec::new();
    for (fault, expected) in cases {
        let result = check(&app, fault, json!({})).await;
        if ["failed", "warning", "skipped"].map(|status| names(&result, status)) != expected {
            wrong.push(format!("{fault}: {}", result["report"].as_str().unwrap()));
        }
        assert_eq!(result["cap_reached"], fault == "unpriced", "{result}");
        if fault == "healthy" {
            let (requests, billed) = accounts.lock().unwrap().bills[fault];
            assert_eq!(requests, 17);
            assert_covers_bill(&result, billed);
        }
        if fault == "leaks" {
            let detail = "The provider returned HTTP status 401: Invalid key Bearer *** of ***[2J for *** at ***";
            assert_eq!(result["targets"][0]["checks"][0]["detail"], detail);
            assert!(result["report"].as_str().unwrap().contains(detail) && result["cost_nano_usd"] == 0, "{result}");
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
async fn the_cap_bounds_the_providers_bill_and_the_cli_shows_progress_and_a_report() {
    let (url, accounts) = provider::start().await;
    let models =
        [("two", vec!["greedy-east", "greedy-west"]), ("hidden", vec!["hidden-prompt"]), ("one", vec!["fine"])];
    let app = start(&url, &models).await;
    let take_bills = || std::mem::take(&mut accounts.lock().unwrap().bills);

    // These targets use every token that they are allowed to.
    for cap in [1, 30_000_000, 100_000_000, 250_000_000] {
        let result = check(&app, "two", json!({ "max_cost_nano_usd": cap })).await;
        let billed: u64 = take_bills().values().map(|(_, cost)| cost).sum();
        assert!(billed <= cap && billed >= cap / 2, "{billed} of {cap}");
        assert_eq!(result["cap_reached"], true);
        assert_covers_bill(&result, billed);
    }
    let result = check(&app, "hidden", json!({ "max_cost_nano_usd": 10_000_000_000_u64 })).await;
    assert_eq!(take_bills()["hidden-prompt"].0, 1, "nothing follows a request that exceeded its maximum: {result}");

    let run = async |args: &str| {
        let output = gateway(&app.gateway, &args.split(' ').collect::<Vec<_>>()).await;
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        (output.status.code().unwrap(), stdout, stderr)
    };
    let (code, report, progress) = run("model test two --full --target greedy-west --report").await;
    assert!(code == 0 && progress.contains("[18/18] greedy-west: Rate limit headers: passed"), "{progress}{report}");
    assert!(report.contains("18 passed.") && report.contains("Target 1: two (provider: custom"), "{report}");
    assert!([KEY, "127.0.0.1", "greedy"].iter().all(|private| !report.contains(private)), "{report}");
    assert_eq!(take_bills().into_keys().collect::<Vec<_>>(), ["greedy-west"]);
    let (_, audit) = app.client.admin(Method::GET, "/audit", None).await.unwrap();
    let detail = json!({ "targets": ["greedy-west"], "full": true, "max_cost_nano_usd": 500_000_000 });
    assert_eq!((&audit["events"][0]["action"], &audit["events"][0]["detail"]), (&json!("model.test"), &detail));

    let (code, stdout, stderr) = run("--output json model test one --full --max-cost 0.000001").await;
    assert!(code == 3 && stderr.contains("Raise `--max-cost`"), "{stderr}");
    assert_eq!(serde_json::from_str::<Value>(&stdout).unwrap()["targets"][0]["checks"][0]["status"], "skipped");
    let (code, _, stderr) = run("model test two --full --target north").await;
    assert!(code != 0 && stderr.contains("Choose one of: greedy-east, greedy-west."), "{stderr}");
    assert_eq!(run("model test one --max-cost 1").await.0, 2);
    let user = crate::rig::client_with(&app, json!({ "name": "user" })).await;
    let denied = user.send(user.request(Method::POST, "/api/v1/admin/model-checks/one").json(&json!({}))).await;
    assert!([401, 403].contains(&denied.unwrap().status));
    assert!(take_bills().is_empty());
}
