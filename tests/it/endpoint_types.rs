//! Tests images, audio, reranking and the other endpoint types. Each request reaches its provider unchanged and is
//! charged for its actual usage.

mod azure_realtime;
pub(crate) mod provider;
mod translated;

use crate::rig::{app, client_with, usage_row_for, usage_rows, wait_until_idle};
use crate::user_management::run_line_json;
use provider::{Provider, hash};
use reqwest::Method;
use serde_json::{Value, json};
use support::{ChatReply, GatewayClient, TestApp, TestAppBuilder};

/// The provider's models, each with its prices.
const PRICES: [(&str, &[(&str, i64)]); 8] = [
    ("tokens", &[("input_nano_usd_per_1k", 1_000_000), ("output_nano_usd_per_1k", 2_000_000)]),
    ("painter", &[("image_nano_usd", 40_000_000)]),
    (
        "gpt-image",
        &[
            ("input_nano_usd_per_1k", 5_000),
            ("media_input_nano_usd_per_1k", 10_000),
            ("media_output_nano_usd_per_1k", 40_000),
        ],
    ),
    ("voice", &[("characters_nano_usd_per_1k", 15_000_000)]),
    ("whisper", &[("minute_nano_usd", 6_000_000)]),
    ("cohere", &[("request_nano_usd", 2_000_000)]),
    ("reader", &[("page_nano_usd", 1_000_000)]),
    ("unpriced", &[]),
];

pub(crate) fn gateway_builder(provider: &Provider) -> TestAppBuilder {
    PRICES.into_iter().fold(app(), |app, (model, price)| {
        let url = provider.url.clone();
        let app = app.pool(model, move |pool| pool.set("base_url", url));
        price.iter().fold(app, |app, (field, nano)| app.set(&format!("prices.{model}.{field}"), *nano))
    })
}

pub(crate) async fn post(client: &GatewayClient, path: &str, body: &Value) -> ChatReply {
    client.send(client.request(Method::POST, path).json(body)).await.unwrap()
}

/// Builds a multipart form with the file as the first part, as some clients send it.
pub(crate) fn form(
    client: &GatewayClient,
    path: &str,
    (field, file): (&str, &[u8]),
    fields: &[(&str, &str)],
) -> reqwest::RequestBuilder {
    let boundary = format!("b{}", support::clock::boot_us());
    let head = |rest: String| format!("--{boundary}\r\nContent-Disposition: form-data; name={rest}\r\n\r\n");
    let mut body = [head(format!("\"{field}\"; filename=\"ann's notes.wav\"")).as_bytes(), file, b"\r\n"].concat();
    for (name, value) in fields {
        body.extend(format!("{}{value}\r\n", head(format!("\"{name}\""))).bytes());
    }
    body.extend(format!("--{boundary}--\r\n").bytes());
    client
        .request(Method::POST, path)
        .header("content-type", format!("multipart/form-data; boundary={boundary}"))
        .body(body)
}

async fn transcribe(client: &GatewayClient, file: &[u8], fields: &[(&str, &str)]) -> ChatReply {
    let fields = [&[("model", "whisper")], fields].concat();
    client.send(form(client, "/v1/audio/transcriptions", ("file", file), &fields)).await.unwrap()
}

/// Returns a WAV file whose header declares a duration of `declared_ms` and that contains `actual_ms` of audio.
pub(crate) fn wav(declared_ms: u32, actual_ms: usize) -> Vec<u8> {
    let numbers = [16, 1 | 1 << 16, 16_000, 32_000, 2 | 16 << 16].map(u32::to_le_bytes).concat();
    let declared_bytes = declared_ms * 32;
    let audio = vec![1; actual_ms * 32];
    [
        b"RIFF",
        &(36 + declared_bytes).to_le_bytes()[..],
        b"WAVEfmt ",
        &numbers,
        b"data",
        &declared_bytes.to_le_bytes(),
        &audio,
    ]
    .concat()
}

/// Returns the endpoint type, units, cost and `incomplete` mark from the usage record of `reply`.
async fn billed_usage(app: &TestApp, reply: &ChatReply) -> Value {
    assert_eq!(reply.status, 200, "{}", String::from_utf8_lossy(&reply.body));
    let row = usage_row_for(&app.client, reply.header("x-request-id")).await;
    json!([row["kind"], row["units"], row["cost_nano_usd"], row["incomplete"]])
}

#[tokio::test]
async fn each_endpoint_type_passes_through_unchanged_and_is_charged_by_its_unit() {
    let provider = Provider::start().await;
    let app = gateway_builder(&provider).start().await.unwrap();
    let ranked = |model| json!({"model": model, "query": "q", "documents": ["a", "b"], "top_n": 1});
    let cases = [
        (
            "/v1/completions",
            "/v1/completions",
            json!({"model": "tokens", "prompt": "a", "suffix": "b", "echo": true, "logprobs": 2, "max_tokens": 0}),
            json!(["completions", null, 9_000, null]),
        ),
        (
            "/v1/images/generations",
            "/v1/images/generations",
            json!({"model": "painter", "prompt": "cat", "n": 2}),
            json!(["images", "images=2", 80_000_000, null]),
        ),
        (
            "/v1/images/generations",
            "/v1/images/generations",
            json!({"model": "gpt-image", "prompt": "cat", "stream": true}),
            json!(["images", "images=1", 50 + 1_000 + 10_880, null]),
        ),
        (
            "/v1/audio/speech",
            "/v1/audio/speech",
            json!({"model": "voice", "input": "Grüße", "voice": "alloy"}),
            json!(["speech", "characters=5", 75_000, null]),
        ),
        ("/v2/rerank", "/v1/rerank", ranked("cohere"), json!(["rerank", "requests=2", 4_000_000, null])),
        ("/rerank", "/v1/rerank", ranked("tokens"), json!(["rerank", "requests=1", 9_000, null])),
        (
            "/v1/moderations",
            "/v1/moderations",
            json!({"model": "unpriced", "input": "abc"}),
            json!(["moderations", "requests=1", 0, "unpriced"]),
        ),
        (
            "/v1/moderations",
            "/v1/moderations",
            json!({"model": "tokens", "input": "abc"}),
            json!(["moderations", "requests=1", 3_000, "estimated"]),
        ),
        (
            "/score",
            "/v1/score",
            json!({"model": "tokens", "text_1": "a", "text_2": ["b"]}),
            json!(["score", "requests=1", 9_000, null]),
        ),
        (
            "/classify",
            "/classify",
            json!({"model": "tokens", "input": "a"}),
            json!(["classify", "requests=1", 9_000, null]),
        ),
        (
            "/v1/tokenize",
            "/tokenize",
            json!({"model": "tokens", "prompt": "abc"}),
            json!(["tokenize", "requests=1", 0, null]),
        ),
        (
            "/v1/ocr",
            "/v1/ocr",
            json!({"model": "reader", "document": {"type": "document_url"}}),
            json!(["ocr", "pages=4", 4_000_000, null]),
        ),
    ];
    for (here, there, body, expected) in cases {
        let reply = post(&app.client, here, &body).await;
        assert_eq!(billed_usage(&app, &reply).await, expected, "{here} {body}");
        assert_eq!(provider.received().pop().unwrap(), (there.to_owned(), body));
    }
    let edit = form(
        &app.client,
        "/v1/images/edits",
        ("image[]", b"PNG"),
        &[("model", "gpt-image"), ("prompt", "a \"hat\"\n")],
    );
    let reply = app.client.send(edit).await.unwrap();
    assert_eq!(billed_usage(&app, &reply).await, json!(["image_edits", "images=1", 11_930, null]));
    assert_eq!(
        provider.last(),
        json!({"model": "gpt-image", "prompt": "a \"hat\"\n", "image[]": ["upload.wav", 3, hash(b"PNG")]})
    );
    wait_until_idle(&app.client).await;
}

#[tokio::test]
async fn audio_is_measured_by_provider_usage_then_by_its_header_then_by_its_size() {
    let provider = Provider::start().await;
    let app = gateway_builder(&provider).start().await.unwrap();
    for (file, fields, expected) in [
        (wav(2_500, 2_500), &[("language", "en")][..], json!(["transcriptions", "seconds=3", 300_000, null])),
        (wav(2_500, 2_500), &[("response_format", "text")], json!(["transcriptions", "seconds=2.5", 250_000, null])),
        (wav(2_500, 2_500), &[("stream", "true")], json!(["transcriptions", "seconds=2.5", 250_000, null])),
        (vec![7; 20_000], &[], json!(["transcriptions", "seconds=10", 1_000_000, "estimated"])),
        // The header declares one second, but the file contains one minute of audio.
        (wav(1_000, 60_000), &[], json!(["transcriptions", "seconds=960.022", 96_002_200, "estimated"])),
    ] {
        assert_eq!(billed_usage(&app, &transcribe(&app.client, &file, fields).await).await, expected, "{fields:?}");
    }
}

#[tokio::test]
async fn a_large_audio_file_is_not_held_in_memory_and_reaches_the_fallback_intact() {
    let provider = Provider::start().await;
    let url = provider.url.clone();
    let down = move |pool: support::Pool| pool.set("base_url", url).set("fallback", vec![toml::Value::from("whisper")]);
    let app =
        gateway_builder(&provider).pool("down", down).set("http.max_upload_bytes", 100 << 20).start().await.unwrap();
    let peak_kb = || {
        let status = std::fs::read_to_string(format!("/proc/{}/status", app.gateway.pid().unwrap())).unwrap();
        status
            .lines()
            .find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")?.parse::<u64>().ok())
            .unwrap()
    };
    assert_eq!(transcribe(&app.client, &wav(10, 10), &[]).await.status, 200);
    let before = peak_kb();
    let file = wav(3_000_000, 3_000_000);
    let reply = app
        .client
        .send(form(&app.client, "/v1/audio/translations", ("file", &file), &[("model", "down")]))
        .await
        .unwrap();
    assert_eq!(
        (reply.status, provider.last()),
        (200, json!({"model": "whisper", "file": ["upload.wav", file.len(), hash(&file)]}))
    );
    crate::rig::report(&format!("a recording of 96 MB raised the peak of memory by {} kB", peak_kb() - before));
    assert!(peak_kb() - before < 32_000);
    let costs: Vec<Value> =
        usage_rows(&app.client, 3).await.iter().map(|row| json!([row["status"], row["cost_nano_usd"]])).collect();
    assert_eq!(costs[1..], [json!(["failed", 0]), json!(["ok", 300_000_000])]);

    assert_eq!(transcribe(&app.client, &vec![0; 101 << 20], &[]).await.error_code(), "request_too_large");
    let no_form = app
        .client
        .request(Method::POST, "/v1/audio/transcriptions")
        .header("content-type", "multipart/form-data; boundary=x");
    assert_eq!(app.client.send(no_form.body(vec![0; 20 << 20])).await.unwrap().status, 400);
    let without_file =
        app.client.send(form(&app.client, "/v1/audio/transcriptions", ("other", b""), &[("model", "whisper")])).await;
    assert_eq!(without_file.unwrap().json()["error"]["param"], "file");
}

#[tokio::test]
async fn a_budget_reserves_the_worst_case_and_rejects_unpriced_requests_with_a_fix_command() {
    let provider = Provider::start().await;
    let app = gateway_builder(&provider).start().await.unwrap();
    let client = client_with(&app, json!({"name": "paid", "budget_nano_usd": 100_000_000})).await;
    let draw = async |model: &str, n: u64| {
        post(&client, "/v1/images/generations", &json!({"model": model, "prompt": "cat", "n": n})).await
    };
    assert_eq!(draw("painter", 3).await.error_code(), "insufficient_quota");
    assert_eq!((draw("painter", 2).await.status, draw("painter", 1).await.status), (200, 429));
    // The remaining two cents pay for 200 seconds.
    assert_eq!(transcribe(&client, &wav(201_000, 201_000), &[]).await.error_code(), "insufficient_quota");
    assert_eq!(transcribe(&client, &wav(100_000, 100_000), &[]).await.status, 200);
    assert_eq!(provider.received().len(), 2, "rejected requests are not forwarded");

    // A price in a different unit does not count as a price.
    for model in ["unpriced", "whisper"] {
        assert_eq!(draw(model, 1).await.error_code(), "model_without_price");
    }
    let rejected = draw("unpriced", 1).await.json();
    let command =
        rejected["error"]["message"].as_str().unwrap().split('`').find(|part| part.starts_with("gateway ")).unwrap();
    let cheaper = command.replace("0.04", "0.01");
    run_line_json(&app, &cheaper.split(' ').skip(1).collect::<Vec<_>>()).await;
    assert_eq!(billed_usage(&app, &draw("unpriced", 1).await).await, json!(["images", "images=1", 10_000_000, null]));
    assert_eq!(draw("unpriced", 1).await.status, 429);
}

#[tokio::test]
async fn scopes_rate_limits_and_unsupporting_providers_reject_an_endpoint_type() {
    let provider = Provider::start().await;
    let app = gateway_builder(&provider).pool("claude", |pool| pool.set("dialect", "anthropic")).start().await.unwrap();
    let speak = async |client: &GatewayClient, model: &str| {
        post(client, "/v1/audio/speech", &json!({"model": model, "input": "a"})).await
    };
    let chats = client_with(&app, json!({"name": "chats", "scopes": ["chat"]})).await;
    let speaks = client_with(&app, json!({"name": "speaks", "scopes": ["audio"], "rpm": 1, "burst_requests": 1})).await;
    assert_eq!(speak(&chats, "voice").await.error_code(), "route_not_allowed");
    assert_eq!(speak(&app.client.with_key("wrong"), "voice").await.status, 401);
    let spoken = speak(&speaks, "voice").await;
    assert_eq!((spoken.header("content-type"), spoken.body.len()), ("audio/mpeg", 300_000));
    assert_eq!(speak(&speaks, "voice").await.error_code(), "rate_limit_exceeded");
    assert_eq!(speak(&app.client, "claude").await.error_code(), "kind_not_supported");

    // A model that does not support chat is tested with an endpoint that it does support.
    let added = run_line_json(&app, &["model", "add", "new", "--base-url", &provider.url]).await;
    assert_eq!(added["tried"][0]["calls"][0]["call"], "completions", "{added}");
}

#[tokio::test]
async fn the_firewall_scans_their_text_and_a_retry_with_the_same_file_is_charged_once() {
    let provider = Provider::start().await;
    let app = gateway_builder(&provider).start().await.unwrap();
    run_line_json(&app, &["guardrail", "set", "email", "redact"]).await;
    let prompt = "write to ann@example.com";
    let texts = |reply: &ChatReply, pointer: &str| -> String {
        let events = String::from_utf8_lossy(&reply.body).into_owned();
        let events = events.lines().filter_map(|line| serde_json::from_str::<Value>(line.strip_prefix("data: ")?).ok());
        events.filter_map(|event| event.pointer(pointer)?.as_str().map(str::to_owned)).collect()
    };
    let completed =
        post(&app.client, "/v1/completions", &json!({"model": "tokens", "prompt": prompt, "stream": true})).await;
    assert_eq!(texts(&completed, "/choices/0/text"), prompt);
    assert_eq!(
        texts(&transcribe(&app.client, &wav(9, 9), &[("prompt", prompt), ("stream", "true")]).await, "/delta"),
        prompt
    );
    assert_eq!(
        transcribe(&app.client, &wav(9, 9), &[("prompt", prompt), ("response_format", "text")]).await.body,
        prompt
    );
    let drawn = post(&app.client, "/v1/images/generations", &json!({"model": "painter", "prompt": prompt})).await;
    assert_eq!(drawn.json()["data"][0], json!({"b64_json": "AAAA", "revised_prompt": prompt}));
    post(&app.client, "/v1/rerank", &json!({"model": "cohere", "query": "q", "documents": [{"text": prompt}]})).await;
    let got = json!(provider.received()).to_string();
    assert!(got.matches("write to").count() == 5 && !got.contains("ann"), "{got}");

    let again = async |file: &[u8]| {
        let upload = form(&app.client, "/v1/audio/transcriptions", ("file", file), &[("model", "whisper")]);
        app.client.send(upload.header("idempotency-key", "once")).await.unwrap()
    };
    assert_eq!((again(b"one").await.status, again(b"one").await.status, provider.received().len()), (200, 200, 6));
    assert_eq!(again(b"two").await.error_code(), "idempotency_key_reused");

    run_line_json(&app, &["guardrail", "set", "email", "enforce", "--unreadable", "refuse"]).await;
    let speak = async |input: &str| {
        post(&app.client, "/v1/audio/speech", &json!({"model": "voice", "input": input})).await.status
    };
    assert_eq!((speak(prompt).await, speak("hello").await), (400, 200));
    assert_eq!(transcribe(&app.client, &wav(9, 9), &[]).await.error_code(), "firewall_blocked");
}

#[tokio::test]
async fn endpoint_types_are_traced_and_open_the_circuit_of_a_failing_provider() {
    let provider = Provider::start().await;
    let hook = support::WebhookReceiver::start(&[]).await.unwrap();
    let url = provider.url.clone();
    let app = gateway_builder(&provider).pool("down", move |pool| pool.set("base_url", url));
    let app = app.set("traces.endpoint", hook.url()).set("circuit.failures", 2).start().await.unwrap();
    let speak = async |model: &str| post(&app.client, "/v1/audio/speech", &json!({"model": model, "input": "a"})).await;
    assert_eq!(speak("voice").await.status, 200);
    let spans = json!(crate::traces::spans(&hook, 3).await).to_string();
    assert!(spans.contains("\"request voice\"") && spans.contains("\"speech voice\""), "{spans}");

    // The ledger opens the circuit breaker shortly after the second failure.
    let opened = async { while speak("down").await.error_code() != "circuit_open" {} };
    tokio::time::timeout(crate::rig::TEST_TIMEOUT, opened).await.unwrap();
    let calls = provider.received().len();
    assert_eq!((speak("down").await.error_code().as_str(), provider.received().len()), ("circuit_open", calls));
}
