//! Tests billing against upstreams that report usage exactly as each provider documents it. The recorded cost must
//! match a hand-calculated bill to the nano-dollar.

use crate::command::{cli_json, gateway, output_text};
use crate::rig::{TEST_TIMEOUT, app, prompt_tokens, sized_body, usage_row_for};
use reqwest::Method;
use serde_json::{Value, json};
use support::{Reply, TestApp, Usage, WebhookReceiver};

/// Each model's prices in dollars per million tokens: input, cached input and output.
const PRICES: [(&str, [f64; 3]); 4] = [
    ("claude-sonnet-5-5", [3.0, 0.3, 15.0]),
    ("gpt-chat", [1.25, 0.125, 10.0]),
    ("gpt-responses", [1.25, 0.125, 10.0]),
    ("gemini-3-flash", [0.3, 0.03, 2.5]),
];

async fn start() -> TestApp {
    let mut builder = app();
    for ((model, dollars), (dialect, api)) in
        PRICES.into_iter().zip([("anthropic", "chat"), ("openai", "chat"), ("openai", "responses"), ("gemini", "chat")])
    {
        builder = builder.pool(model, move |pool| pool.set("dialect", dialect).set("api", api));
        for (name, dollars) in ["input", "cached_input", "output"].into_iter().zip(dollars) {
            // One dollar per million tokens is one million nano-dollars per thousand tokens.
            let nano_usd = (dollars * 1e6) as i64;
            builder = builder.set(&format!("prices.{model}.{name}_nano_usd_per_1k"), nano_usd);
        }
    }
    builder.start().await.unwrap()
}

/// The usage that a provider reports for one request, and the expected cost.
struct Bill {
    model: &'static str,
    /// The non-streaming response.
    response: Value,
    /// The same response as a sequence of stream events.
    stream: Vec<Value>,
    /// The expected input tokens, output tokens and cost in nano-dollars.
    expected: [u64; 3],
    incomplete: Option<&'static str>,
}

/// Builds a bill in the Anthropic format. Source: platform.claude.com, Messages API reference and web search tool.
fn claude_bill(usage: Value, booked: [u64; 3], incomplete: Option<&'static str>) -> Bill {
    let text = json!({"type": "text", "text": "so"});
    let message = |content: Value, stop: Value, usage: &Value| {
        json!({"id": "msg_1", "type": "message", "role": "assistant", "model": "claude", "content": content,
            "stop_reason": stop, "stop_sequence": null, "usage": usage})
    };
    // A stream reports input tokens at the start, and output tokens and searches at the end.
    let mut read = usage.clone();
    let read = read.as_object_mut().unwrap();
    read.insert("output_tokens".to_owned(), json!(1));
    read.remove("server_tool_use");
    let written = json!({"output_tokens": usage["output_tokens"], "server_tool_use": usage["server_tool_use"]});
    let stream = vec![
        json!({"type": "message_start", "message": message(json!([]), Value::Null, &json!(read))}),
        json!({"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": ""}}),
        json!({"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": "so"}}),
        json!({"type": "content_block_stop", "index": 0}),
        json!({"type": "message_delta", "delta": {"stop_reason": "end_turn", "stop_sequence": null}, "usage": written}),
        json!({"type": "message_stop"}),
    ];
    let whole = message(json!([text]), json!("end_turn"), &usage);
    Bill { model: "claude-sonnet-5-5", response: whole, stream, expected: booked, incomplete }
}

/// Builds a bill in the Chat Completions format. Source: developers.openai.com, prompt caching.
fn chat_bill(usage: Value, tier: &str, booked: [u64; 3], incomplete: Option<&'static str>) -> Bill {
    let chunk = |choices: Value, usage: &Value| {
        json!({"id": "chatcmpl-1", "object": "chat.completion.chunk", "created": 1, "model": "gpt", "service_tier": tier,
            "choices": choices, "usage": usage})
    };
    let stream = vec![
        chunk(
            json!([{"index": 0, "delta": {"role": "assistant", "content": "so"}, "finish_reason": null}]),
            &Value::Null,
        ),
        chunk(json!([{"index": 0, "delta": {}, "finish_reason": "stop"}]), &Value::Null),
        chunk(json!([]), &usage),
    ];
    let whole = json!({"id": "chatcmpl-1", "object": "chat.completion", "created": 1, "model": "gpt", "service_tier": tier,
        "choices": [{"index": 0, "message": {"role": "assistant", "content": "so"}, "finish_reason": "stop"}], "usage": usage});
    Bill { model: "gpt-chat", response: whole, stream, expected: booked, incomplete }
}

/// Builds a bill in the Responses format. Source: developers.openai.com, Responses API reference and file search.
fn responses_bill(items: &[Value], usage: Value, booked: [u64; 3], incomplete: Option<&'static str>) -> Bill {
    let message = json!({"type": "message", "id": "msg_1", "status": "completed", "role": "assistant",
        "content": [{"type": "output_text", "text": "so", "annotations": []}]});
    let items: Vec<Value> = items.iter().cloned().chain([message]).collect();
    let response = |status: &str, items: &[Value], usage: &Value| {
        json!({"id": "resp_1", "object": "response", "created_at": 1, "status": status, "model": "gpt", "output": items,
            "service_tier": "default", "usage": usage})
    };
    let mut stream = vec![json!({"type": "response.created", "response": response("in_progress", &[], &Value::Null)})];
    stream.extend(
        items
            .iter()
            .enumerate()
            .map(|(index, item)| json!({"type": "response.output_item.done", "output_index": index, "item": item})),
    );
    let whole = response("completed", &items, &usage);
    stream.push(json!({"type": "response.completed", "response": whole}));
    for (number, event) in stream.iter_mut().enumerate() {
        event["sequence_number"] = json!(number);
    }
    Bill { model: "gpt-responses", response: whole, stream, expected: booked, incomplete }
}

/// Builds a bill in the Gemini format. Source: ai.google.dev, URL context and grounding with Google Search.
fn gemini_bill(usage: Value, grounding: Value, booked: [u64; 3], incomplete: Option<&'static str>) -> Bill {
    let response = |text: &str, more: Value| {
        let mut response = json!({"candidates": [{"index": 0, "content": {"role": "model", "parts": [{"text": text}]}}],
            "modelVersion": "gemini-3-flash", "responseId": "r"});
        for (name, value) in more.as_object().unwrap() {
            let at = if name == "usageMetadata" { &mut response } else { &mut response["candidates"][0] };
            at[name] = value.clone();
        }
        response
    };
    let last = json!({"finishReason": "STOP", "groundingMetadata": grounding, "usageMetadata": usage});
    let begin = json!({"usageMetadata": {"promptTokenCount": usage["promptTokenCount"]}});
    let stream = vec![response("s", begin), response("o", last.clone())];
    Bill { model: "gemini-3-flash", response: response("so", last), stream, expected: booked, incomplete }
}

fn bills() -> Vec<Bill> {
    let claude = json!({"input_tokens": 2_095, "cache_creation_input_tokens": 2_051, "cache_read_input_tokens": 2_051,
        "output_tokens": 503, "cache_creation": {"ephemeral_5m_input_tokens": 2_051, "ephemeral_1h_input_tokens": 0},
        "server_tool_use": {"web_search_requests": 0}, "service_tier": "standard", "inference_geo": "global"});
    let searching = json!({"input_tokens": 105, "cache_creation_input_tokens": 7_345, "cache_read_input_tokens": 7_123,
        "output_tokens": 6_039, "server_tool_use": {"web_search_requests": 1}});
    let chat = json!({"prompt_tokens": 2_006, "completion_tokens": 300, "total_tokens": 2_306,
        "prompt_tokens_details": {"cached_tokens": 1_920, "audio_tokens": 0},
        "completion_tokens_details": {"reasoning_tokens": 0, "audio_tokens": 0}});
    let responses = |input: u64, output: u64| {
        json!({"input_tokens": input, "input_tokens_details": {"cached_tokens": 0, "cache_write_tokens": 0},
            "output_tokens": output, "output_tokens_details": {"reasoning_tokens": 0}, "total_tokens": input + output})
    };
    let file_search =
        json!({"type": "file_search_call", "id": "fs_1", "status": "completed", "queries": ["q"], "results": null});
    let gemini = json!({"promptTokenCount": 27, "candidatesTokenCount": 45, "thoughtsTokenCount": 31,
        "toolUsePromptTokenCount": 10_309, "totalTokenCount": 10_412,
        "promptTokensDetails": [{"modality": "TEXT", "tokenCount": 27}]});
    vec![
        // 2,095 x 3,000 + 2,051 x 3,750 (cache writes) + 2,051 x 300 (cache reads) + 503 x 15,000.
        claude_bill(claude, [6_197, 503, 6_285_000 + 7_691_250 + 615_300 + 7_545_000], None),
        // 105 x 3,000 + 7,345 x 3,750 + 7,123 x 300 + 6,039 x 15,000, and a search, which has no price here.
        claude_bill(searching, [14_573, 6_039, 315_000 + 27_543_750 + 2_136_900 + 90_585_000], Some("unpriced")),
        // 86 x 1,250 + 1,920 x 125 from the cache + 300 x 10,000.
        chat_bill(chat.clone(), "default", [2_006, 300, 107_500 + 240_000 + 3_000_000], None),
        // The same usage in another service tier, whose price is not configured here.
        chat_bill(chat, "priority", [2_006, 300, 107_500 + 240_000 + 3_000_000], Some("unpriced")),
        // 36 x 1,250 + 87 x 10,000.
        responses_bill(&[], responses(36, 87), [36, 87, 45_000 + 870_000], None),
        // 18,307 x 1,250 + 348 x 10,000, and a file search.
        responses_bill(&[file_search], responses(18_307, 348), [18_307, 348, 22_883_750 + 3_480_000], Some("unpriced")),
        // (27 + 10,309 tool tokens) x 300 + (45 + 31 reasoning tokens) x 2,500.
        gemini_bill(gemini.clone(), json!({}), [10_336, 76, 3_100_800 + 190_000], None),
        gemini_bill(gemini, json!({"webSearchQueries": ["rain"]}), [10_336, 76, 3_100_800 + 190_000], Some("unpriced")),
    ]
}

/// Returns the path and body of two requests for `model`: one in the provider's native API format, and one for the
/// OpenAI route.
fn request_variants(model: &str, is_stream: bool) -> [(String, Value); 2] {
    let messages = json!([{"role": "user", "content": "hi"}]);
    let chat = json!({"model": model, "max_tokens": 50, "stream": is_stream, "messages": messages});
    let native = match model {
        "claude-sonnet-5-5" => ("/anthropic/v1/messages".to_owned(), chat.clone()),
        "gpt-responses" => {
            ("/v1/responses".to_owned(), json!({"model": model, "stream": is_stream, "input": "hi", "store": false}))
        }
        "gemini-3-flash" => {
            let verb = if is_stream { "streamGenerateContent?alt=sse" } else { "generateContent" };
            let contents = json!([{"role": "user", "parts": [{"text": "hi"}]}]);
            (format!("/v1beta/models/{model}:{verb}"), json!({"contents": contents}))
        }
        _ => ("/v1/chat/completions".to_owned(), chat.clone()),
    };
    [native, ("/v1/chat/completions".to_owned(), chat)]
}

fn stream_reply(model: &str, events: &[Value]) -> Reply {
    let named = |event: &Value| event["type"].as_str().map(|kind| format!("event: {kind}\n")).unwrap_or_default();
    let mut text: String = events.iter().map(|event| format!("{}data: {event}\n\n", named(event))).collect();
    if model == "gpt-chat" {
        text.push_str("data: [DONE]\n\n");
    }
    Reply::raw_body("text/event-stream", &text)
}

#[tokio::test]
#[ignore = "long"]
async fn each_providers_recorded_cost_matches_a_hand_computed_bill() {
    let app = start().await;
    let mut problems = Vec::new();
    let mut calls = 0;
    let mut incomplete = 0;
    for (number, bill) in bills().into_iter().enumerate() {
        for is_stream in [false, true] {
            for (path, body) in request_variants(bill.model, is_stream) {
                app.upstream.set(match is_stream {
                    true => stream_reply(bill.model, &bill.stream),
                    false => Reply::raw_body("application/json", &bill.response.to_string()),
                });
                let reply = app.client.send(app.client.request(Method::POST, &path).json(&body)).await.unwrap();
                let text = String::from_utf8_lossy(&reply.body);
                assert_eq!(reply.status, 200, "{path}: {text}");
                let row = usage_row_for(&app.client, reply.header("x-request-id")).await;
                let booked =
                    ["prompt_tokens", "completion_tokens", "cost_nano_usd"].map(|name| row[name].as_u64().unwrap());
                calls += 1;
                incomplete += u64::from(bill.incomplete.is_some());
                if (booked, row["incomplete"].as_str()) != (bill.expected, bill.incomplete) || row["status"] != "ok" {
                    problems.push(format!(
                        "{number} of {} by {path}, stream {is_stream}: {row}, not {:?} {:?}",
                        bill.model, bill.expected, bill.incomplete
                    ));
                }
            }
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
    let sums = cli_json(&app.gateway, &["usage", "export", "--by", "session", "--format", "json"]).await;
    let sum = &sums["sums"][0];
    assert_eq!((&sum["of"], &sum["calls"], &sum["incomplete"]), (&json!(""), &json!(calls), &json!(incomplete)));
    let rows = gateway(&app.gateway, &["usage", "export"]).await;
    let head = output_text(&rows).lines().next().unwrap().to_owned();
    assert!(
        head.ends_with(",queue_wait_us,session_id,incomplete,findings,tag,provider_request_id,kind,units"),
        "{head}"
    );
}

/// Returns the current date in the time zone that is `hours` hours behind UTC.
fn day_at(hours: &str) -> String {
    let shown = std::process::Command::new("date").arg("+%F").env("TZ", format!("XXX{hours}")).output().unwrap();
    String::from_utf8(shown.stdout).unwrap().trim().to_owned()
}

#[tokio::test]
#[ignore = "long"]
async fn a_daily_report_uses_the_budget_day() {
    // At any time, the date in at least one of these zones differs from the UTC date.
    for (zone, hours) in [("Pacific/Kiritimati", "-14"), ("Pacific/Pago_Pago", "11")] {
        let app = app().pool("m", |pool| pool).set("quotas.time_zone", zone).start().await.unwrap();
        let key = app.client.create_key(&json!({"name": "daily", "tokens_per_day": 1_000})).await.unwrap();
        let before = day_at(hours);
        for client in [app.client.with_key(&key), app.client.clone()] {
            let reply = client.chat(&sized_body("m", "x", 100)).await.unwrap();
            usage_row_for(&app.client, reply.header("x-request-id")).await;
        }
        let report = async |more: &[&str]| {
            let sums =
                cli_json(&app.gateway, &[&["usage", "export", "--by", "day", "--format", "json"], more].concat()).await;
            let sums = sums["sums"].as_array().unwrap().iter();
            sums.map(|sum| (sum["of"].as_str().unwrap().to_owned(), sum["calls"].as_u64().unwrap())).collect::<Vec<_>>()
        };
        let days = report(&[]).await;
        if before == day_at(hours) {
            assert_eq!(days, [(before.clone(), 2)], "{zone}");
            assert_eq!(report(&["--since", &before]).await, days, "{zone}");
            assert_eq!(report(&["--until", &before]).await, [], "{zone}");
        }
    }
}

#[tokio::test]
async fn impossible_usage_is_charged_at_worst_case_flagged_and_reported_once_a_day() {
    let hook = WebhookReceiver::start(&[500]).await.unwrap();
    let app = app().pool("m", |pool| pool).set("prices.m.output_nano_usd_per_1k", 1_000_000);
    let app = app.set("quotas.alert_url", hook.url()).start().await.unwrap();
    let reply_reporting = |completion: u64| {
        Reply::default()
            .usage(Usage::Raw(json!({"prompt_tokens": 10, "completion_tokens": completion, "total_tokens": 0})))
    };
    let written = 100 - prompt_tokens("x");
    // A reported usage of ten million tokens is accepted. One more token makes it implausible.
    for (reported, expected) in [
        (9_999_990, json!([9_999_990_u64, 10_000_000, 9_999_990_000_u64, null])),
        (9_999_991, json!([written, 100, written * 1_000, "implausible"])),
        (u64::MAX, json!([written, 100, written * 1_000, "implausible"])),
    ] {
        app.upstream.set(reply_reporting(reported));
        let reply = app.client.chat(&sized_body("m", "x", 100)).await.unwrap();
        let row = usage_row_for(&app.client, reply.header("x-request-id")).await;
        let booked = ["completion_tokens", "charged_tokens", "cost_nano_usd", "incomplete"].map(|name| &row[name]);
        assert_eq!(json!(booked), expected, "{reported}");
    }
    // The webhook rejected the first delivery attempt.
    let calls = tokio::time::timeout(TEST_TIMEOUT, hook.wait_calls(2)).await.unwrap();
    let alerts: Vec<Value> = calls.iter().map(|call| serde_json::from_slice(&call.body).unwrap()).collect();
    assert_eq!(alerts[0], alerts[1]);
    let alert = ["type", "name", "pool", "charged_tokens"].map(|name| &alerts[0][name]);
    assert_eq!(json!(alert), json!(["usage_implausible", "test", "m", 100]));
    assert_eq!(hook.calls().len(), 2);
}
