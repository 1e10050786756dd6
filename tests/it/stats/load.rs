//! Compares `gateway stats` with a load generator's own measurements, while a provider fails a quarter of all requests
//! and is slow for a while. `make stats-load` makes the slow phase last ten minutes.

use crate::command::{cli_json, gateway, output_text};
use crate::rig::{app, report, wait_until};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use support::client::chat_body;
use support::{GatewayClient, Reply, Script, TestApp};

const OUTPUT_TOKENS: u64 = 40;
const NANO_USD_PER_OUTPUT_TOKEN: u64 = 3_000;
const REQUESTS_PER_S: u64 = 20;
/// The provider's delays before its first token. They are long, so that a busy test machine adds little to them.
const USUAL_DELAY: Duration = Duration::from_secs(2);
const SLOW_DELAY: Duration = Duration::from_secs(4);

/// One request, as its client saw it.
struct Sample {
    /// The minute in the request's ID.
    minute: u64,
    is_success: bool,
    latency_us: u64,
    ttft_us: u64,
}

fn script() -> Script {
    let reply = |delay| Reply::tokens(OUTPUT_TOKENS).head_delay(delay).spread(Duration::from_secs(2), 10);
    Script::from(reply(USUAL_DELAY)).on_body("please fail", Reply::status(500)).on_body("be slow", reply(SLOW_DELAY))
}

async fn send(client: GatewayClient, text: &str) -> Sample {
    let reply = client.chat_stream(&chat_body("m", text, OUTPUT_TOKENS)).await.unwrap();
    let has_text = |event: &&support::sse::SseEvent| {
        event
            .json()
            .is_some_and(|json| json["choices"][0]["delta"]["content"].as_str().is_some_and(|text| !text.is_empty()))
    };
    Sample {
        minute: u64::from_str_radix(&reply.header("x-request-id")[4..16], 16).unwrap() / 60_000,
        is_success: reply.status == 200 && reply.is_done(),
        latency_us: reply.ended_us - reply.sent_us,
        ttft_us: reply.events.iter().find(has_text).map_or(0, |event| event.at_us - reply.sent_us),
    }
}

/// Sends requests at a constant rate, through phases of `(seconds, prompt)`.
async fn generate(app: &TestApp, phases: [(u64, &'static str); 3]) -> Vec<Sample> {
    let mut ticks = tokio::time::interval(Duration::from_millis(1_000 / REQUESTS_PER_S));
    let mut running = Vec::new();
    for (seconds, text) in phases {
        for number in 0..seconds * REQUESTS_PER_S {
            ticks.tick().await;
            running.push(tokio::spawn(send(app.client.clone(), if number % 4 == 0 { "please fail" } else { text })));
        }
    }
    let mut samples = Vec::new();
    for task in running {
        samples.push(task.await.unwrap());
    }
    samples
}

/// Asserts that `figures` agree with `samples`: counts exactly, speeds within 2% and percentiles within 5%. Returns the
/// compared values as text.
fn compare(figures: &Value, samples: &[&Sample]) -> String {
    let successes: Vec<_> = samples.iter().filter(|sample| sample.is_success).collect();
    let [requests, succeeded] = [samples.len(), successes.len()].map(|count| count as f64);
    let tokens = succeeded * OUTPUT_TOKENS as f64;
    let mut expected = vec![
        ("/requests".to_owned(), requests, 0.0),
        ("/succeeded".to_owned(), succeeded, 0.0),
        ("/upstream_errors".to_owned(), requests - succeeded, 0.0),
        ("/error_rate".to_owned(), (requests - succeeded) / requests, 1e-9),
        ("/queue_time/count".to_owned(), requests, 0.0),
    ];
    for percent in [50, 95, 99].into_iter().filter(|_| !successes.is_empty()) {
        let percentile = |value: fn(&Sample) -> u64| {
            let mut values: Vec<u64> = successes.iter().map(|sample| value(sample)).collect();
            values.sort_unstable();
            values[(values.len() * percent).div_ceil(100) - 1] as f64
        };
        expected.push((format!("/latency/p{percent}_us"), percentile(|sample| sample.latency_us), 0.05));
        expected.push((format!("/ttft/p{percent}_us"), percentile(|sample| sample.ttft_us), 0.05));
    }
    // An attempt can start in the minute after its request arrived, so only the total has exact usage.
    if figures.get("start").is_none() {
        let generation_us: u64 = successes.iter().map(|sample| sample.latency_us - sample.ttft_us).sum();
        expected.push(("/output_tokens_per_s".to_owned(), tokens * 1e6 / generation_us as f64, 0.02));
        expected.push(("/output_tokens".to_owned(), tokens, 0.0));
        expected.push(("/cost_nano_usd".to_owned(), tokens * NANO_USD_PER_OUTPUT_TOKEN as f64, 0.0));
    }
    let lines = expected.into_iter().map(|(path, own, tolerance)| {
        let shown = figures.pointer(&path).and_then(Value::as_f64).unwrap_or_else(|| panic!("no {path} in {figures}"));
        assert!((shown - own).abs() <= own * tolerance, "{path} is {shown}, but the client measured {own}");
        format!("{path:24} gateway {shown:>14.2}  client {own:>14.2}\n")
    });
    lines.collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn one_command_matches_the_load_generator_while_a_provider_fails_and_is_slow() {
    let slow_s: u64 = std::env::var("STATS_SLOW_SECONDS").map_or(1, |seconds| seconds.parse().unwrap());
    let usual_s = slow_s.div_ceil(5);
    let app = app().pool("m", |pool| pool).set("circuit.failures", 0).script(script());
    let price = 1_000 * NANO_USD_PER_OUTPUT_TOKEN.cast_signed();
    let app = app.set("prices.m.input_nano_usd_per_1k", 0).set("prices.m.output_nano_usd_per_1k", price);
    let app = app.start().await.unwrap();
    let samples = generate(&app, [(usual_s, "hello"), (slow_s, "be slow"), (usual_s, "hello")]).await;

    let since = format!("{}m", (slow_s + 2 * usual_s) / 60 + 2);
    let command = ["stats", "--model", "m", "--since", &since, "--step", "1m"];
    wait_until(async || cli_json(&app.gateway, &command).await["total"]["requests"] == samples.len()).await;
    let stats = cli_json(&app.gateway, &command).await;
    let comparison = compare(&stats["total"], &samples.iter().collect::<Vec<_>>());
    let latency_s = |name: &str| stats["total"]["latency"][name].as_f64().unwrap() / 1e6;
    assert!(latency_s("p99_us") > SLOW_DELAY.as_secs_f64() + 1.0, "{stats}");

    let mut by_minute: BTreeMap<String, Vec<&Sample>> = BTreeMap::new();
    for sample in &samples {
        by_minute.entry(store::format::rfc3339(sample.minute * 60_000_000)).or_default().push(sample);
    }
    for point in stats["points"].as_array().unwrap() {
        match by_minute.remove(point["start"].as_str().unwrap()) {
            Some(samples) => drop(compare(point, &samples)),
            None => assert_eq!(point["requests"], 0, "{point}"),
        }
    }
    assert!(by_minute.is_empty(), "minutes are missing from {stats}");

    let text = output_text(&gateway(&app.gateway, &command).await);
    let line = |label: &str| text.lines().find_map(|line| line.strip_prefix(label)).unwrap_or_default().trim();
    assert_eq!(line("Error rate"), "25%", "{text}");
    assert!(["Latency", "TTFT", "Queue time"].iter().all(|label| line(label).contains("p99")), "{text}");
    assert!(line("Output speed").contains("tokens/s") && line("Spend").starts_with('$'), "{text}");
    report(&format!("{text}\n{comparison}"));
}
