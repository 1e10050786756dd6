//! Tests `gateway stats`: outcomes, agreement with usage reports, limits, and what each role can see.

mod load;

use crate::command::{cli_json, gateway, output_text, run};
use crate::rig::{app, client_with, sized_body, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use support::client::chat_body;
use support::{GatewayClient, Reply, Script, TestApp};

async fn stats(app: &TestApp, query: &str) -> Value {
    let (status, body) = app.client.admin(Method::GET, &format!("/stats{query}"), None).await.unwrap();
    assert_eq!(status, 200, "{query}: {body}");
    body
}

async fn wait_for_requests(app: &TestApp, count: u64) {
    wait_until(async || stats(app, "").await["total"]["requests"] == count).await;
}

async fn send(client: &GatewayClient, model: &str, text: &str) -> u16 {
    client.chat(&sized_body(model, text, 60)).await.unwrap().status
}

fn fields<const N: usize>(value: &Value, names: [&str; N]) -> Value {
    names.map(|name| value[name].clone()).to_vec().into()
}

fn group<'a>(stats: &'a Value, name: &str) -> &'a Value {
    let group = stats["groups"].as_array().unwrap().iter().find(|group| group["name"] == name);
    &group.unwrap_or_else(|| panic!("no group {name} in {stats}"))["total"]
}

/// Returns the usage figures and the number of rejections by group. Groups without any are omitted.
fn shared_figures<'a>(groups: impl Iterator<Item = (&'a str, Value, Value)>) -> BTreeMap<&'a str, (Value, Value)> {
    let groups =
        groups.filter(|(_, usage, rejected)| usage.as_array().unwrap().iter().chain([rejected]).any(|n| n != 0));
    groups.map(|(name, usage, rejected)| (name, (usage, rejected))).collect()
}

/// Checks that statistics and usage reports have the same figures in every grouping.
pub(crate) async fn assert_equals_usage_reports(client: &GatewayClient, compares_rejections: bool) {
    let get = async |path: String| client.admin(Method::GET, &path, None).await.unwrap().1;
    let rejected = |figures: &Value| if compares_rejections { figures["rejected"].clone() } else { json!(0) };
    for (by, usage_by) in [("model", "model"), ("target", "provider"), ("team", "team"), ("key", "key"), ("tag", "tag")]
    {
        let usage = get(format!("/usage/summary?by={usage_by}")).await;
        let names = ["calls", "provider_errors", "prompt_tokens", "completion_tokens", "cost_nano_usd"];
        let sums = usage["sums"].as_array().unwrap().iter();
        let expected = shared_figures(sums.map(|sum| (sum["of"].as_str().unwrap(), fields(sum, names), rejected(sum))));
        let stats = get(format!("/stats?by={by}")).await;
        let names = ["usage_records", "provider_errors", "input_tokens", "output_tokens", "cost_nano_usd"];
        let groups = stats["groups"].as_array().unwrap().iter().map(|group| {
            let value = group["id"].as_str().or(group["name"].as_str()).unwrap_or_default();
            (value, fields(&group["total"], names), rejected(&group["total"]))
        });
        assert!(!expected.is_empty(), "by {by}");
        assert_eq!(shared_figures(groups), expected, "by {by}");
    }
}

#[tokio::test]
async fn outcomes_are_counted_and_totals_equal_usage_reports_after_repricing_and_a_restart() {
    let script = Script::from(Reply::tokens(5)).on_model("flaky", Reply::status(500));
    let script = script.on_body("say400", Reply::status(400)).on_body("interrupt", Reply::cut_after(2));
    let app = app().pool("m", |pool| pool).pool("flaky", |pool| pool.set("fallback", vec![toml::Value::from("m")]));
    let app = app.set("prices.m.input_nano_usd_per_1k", 1_000_000).set("prices.m.output_nano_usd_per_1k", 3_000_000);
    // Statistics do not depend on the stored request log.
    let app = app.set("usage.decisions_days", 0).set("circuit.failures", 0);
    let mut app = app.script(script).start().await.unwrap();
    cli_json(&app.gateway, &["team", "create", "red"]).await;
    let red = client_with(&app, json!({ "name": "red", "team": "red", "tag": "search" })).await;
    for (model, text, status) in
        [("m", "a", 200), ("m", "say400", 400), ("flaky", "a", 200), ("flaky", "b", 200), ("unknown", "a", 404)]
    {
        assert_eq!(send(&red, model, text).await, status, "{model} {text}");
    }
    assert!(!red.chat_stream(&sized_body("m", "interrupt", 60)).await.unwrap().is_done());
    assert_eq!(send(&app.client.with_key("tok_unknown"), "m", "a").await, 401);
    let restricted = client_with(&app, json!({ "name": "restricted", "models": ["flaky"] })).await;
    assert_eq!(send(&restricted, "m", "a").await, 403);
    cli_json(&app.gateway, &["cache", "on", "key:test"]).await;
    for _ in 0..4 {
        assert_eq!(app.client.chat(&chat_body("m", "cached", 9)).await.unwrap().status, 200);
    }
    wait_for_requests(&app, 12).await;

    let by_model = cli_json(&app.gateway, &["stats", "--by", "model"]).await;
    let total = &by_model["total"];
    let outcomes = fields(total, ["succeeded", "rejected", "upstream_errors", "interrupted", "error_rate"]);
    assert_eq!(outcomes, json!([7, 3, 1, 1, 2.0 / 9.0]), "{total}");
    assert_eq!(fields(total, ["cache_hits", "cache_misses", "cache_hit_rate"]), json!([3, 1, 0.75]));
    let flaky =
        fields(group(&by_model, "flaky"), ["requests", "error_rate", "attempt_error_rate", "retries", "fallbacks"]);
    assert_eq!(flaky, json!([2, 0.0, 1.0, 2, 2]), "the fallback hides the errors from clients");
    assert_eq!(fields(group(&by_model, "m"), ["requests", "attempts"]), json!([8, 9]));
    assert_eq!(stats(&app, "?tag=search").await["total"]["requests"], 6);

    // Usage reports count rejections in memory for two seconds, and the restart kills the process.
    wait_until(async || {
        let usage = app.client.admin(Method::GET, "/usage/summary?by=model", None).await.unwrap().1;
        usage["sums"].as_array().unwrap().iter().filter_map(|sum| sum["rejected"].as_u64()).sum::<u64>() == 3
    })
    .await;
    app.restart().await.unwrap();
    assert_equals_usage_reports(&app.client, true).await;
    let yesterday = store::format::rfc3339(base::clock::wall_us() - 86_400_000_000);
    let price = ["--input-price", "7", "--output-price", "11", "--from", &yesterday[..10]];
    cli_json(&app.gateway, &[&["model", "price", "set", "m"][..], &price[..]].concat()).await;
    assert_equals_usage_reports(&app.client, true).await;
    let after = stats(&app, "").await;
    assert!(after["total"]["cost_nano_usd"].as_i64() > total["cost_nano_usd"].as_i64(), "{after}");
    assert_eq!(after["total"]["requests"], 12);
}

fn limit<'a>(usage: &'a Value, counts: &str) -> &'a Value {
    let limit = usage["limits"].as_array().unwrap().iter().find(|limit| limit["limit"]["counts"] == counts);
    limit.unwrap_or_else(|| panic!("no limit on {counts} in {usage}"))
}

fn sum_of_points(limit: &Value) -> f64 {
    limit["points"].as_array().unwrap().iter().map(|point| point["used"].as_f64().unwrap()).sum()
}

#[tokio::test]
async fn limits_show_their_usage_and_rejections_to_those_who_may_see_them() {
    let app = app().pool("m", |pool| pool.set("max_rpm", 600).concurrent(8));
    let app = app.pool("tiny", |pool| pool.tokens_per_sec(5).burst_tokens(5)).script(Reply::tokens(5));
    let app = app.start().await.unwrap();
    let node = &app.gateway;
    cli_json(node, &["team", "create", "red", "--requests-total", "3"]).await;
    cli_json(node, &["team", "create", "blue"]).await;
    let red = client_with(&app, json!({ "name": "red-app", "team": "red" })).await;
    let blue = client_with(&app, json!({ "name": "blue-app", "team": "blue", "rpm": 1, "burst_requests": 2 })).await;
    assert_eq!(blue.chat(&sized_body("tiny", &"x".repeat(400), 1_000)).await.unwrap().status, 400);
    for (client, admitted, rejected) in [(&red, 3, 2), (&blue, 2, 4)] {
        for number in 0..admitted + rejected {
            assert_eq!(send(client, "m", "x").await == 200, number < admitted, "request {number}");
        }
    }
    wait_for_requests(&app, 12).await;

    let causes = |stats: &Value| -> Value {
        let causes = stats["rejections"].as_array().unwrap().iter();
        causes.map(|cause| json!([cause["requests"], cause["limit"]["of"], cause["limit"]["most"]])).collect()
    };
    assert_eq!(causes(&stats(&app, "").await), json!([[4, "key:blue-app", 1], [2, "team:red", 3], [1, "tiny", 5]]));
    let limits = async |owner: &str| cli_json(node, &["stats", "--limits", owner, "--since", "5m"]).await;
    wait_until(async || limit(&limits("team:red").await, "requests_total")["peak"] == 3.0).await;
    let team = limits("team:red").await;
    let quota = limit(&team, "requests_total");
    assert_eq!(json!([quota["points"][0]["used"], quota["rejected"]]), json!([0.0, 2]), "{team}");
    let key = limits("key:blue-app").await;
    assert_eq!((sum_of_points(limit(&key, "requests")), &limit(&key, "requests")["rejected"]), (2.0, &json!(4)));
    let model = limits("m").await;
    assert_eq!((sum_of_points(limit(&model, "requests")), &limit(&model, "concurrent")["rejected"]), (5.0, &json!(0)));
    assert_eq!(limit(&limits("tiny").await, "tokens")["rejected"], 1);
    let text = output_text(&gateway(node, &["stats", "--limits", "team:red"]).await);
    assert!(text.contains("3 requests in total") && text.contains("3 (100%)"), "{text}");

    cli_json(node, &["user", "create", "lea", "--team", "blue", "--role", "team_lead"]).await;
    let lead = cli_json(node, &["key", "create", "lead", "--user", "lea", "--scope", "admin"]).await;
    let url = node.base_url();
    let as_key = async |key: &str, args: &[&str]| {
        run(&[&["stats", "--output", "json", "--endpoint", &url, "--admin-key", key][..], args].concat()).await
    };
    // The lead sees the team, and a key without a role sees itself. Neither sees the value of a model's limit.
    for key in [lead["key"].as_str().unwrap(), blue.key()] {
        let own: Value = serde_json::from_slice(&as_key(key, &["--by", "key"]).await.stdout).unwrap();
        assert_eq!((&own["total"]["requests"], &group(&own, "blue-app")["requests"]), (&json!(7), &json!(7)));
        assert_eq!(causes(&own), json!([[4, "key:blue-app", 1], [1, "tiny", null]]));
        for args in [["--team", "red"], ["--limits", "team:red"], ["--limits", "key:red-app"], ["--limits", "m"]] {
            let denied = as_key(key, &args).await;
            assert!(!denied.status.success() && denied.stdout.is_empty(), "{args:?}: {}", output_text(&denied));
        }
    }
    let lead = lead["key"].as_str().unwrap();
    let red_id = cli_json(node, &["key", "show", "red-app"]).await["id"].take();
    let other: Value =
        serde_json::from_slice(&as_key(lead, &["--key", red_id.as_str().unwrap()]).await.stdout).unwrap();
    assert_eq!(other["total"]["requests"], 0);
    assert!(as_key(lead, &["--limits", "key:blue-app"]).await.status.success());

    for (path, message) in [
        ("/stats?by=color", "by"),
        ("/stats?top=3", "Set `by` too"),
        ("/stats?step_s=5", "step_s"),
        ("/stats?last_s=92000&step_s=60", "the maximum is 1,500"),
        ("/stats/limits?of=nothing", "was not found"),
    ] {
        let (status, body) = app.client.admin(Method::GET, path, None).await.unwrap();
        assert!(status / 100 == 4 && body.to_string().contains(message), "{path}: {status} {body}");
    }
}
