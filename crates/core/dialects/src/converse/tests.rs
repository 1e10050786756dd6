//! Tests the translation of requests to Converse and Bedrock's embeddings formats, and of their responses.

use crate::chat::{Block, Event, PromptCaching, RequestChanges};
use crate::conversation::HistoryRemoval;
use crate::embed::{self, ResponseCollector};
use crate::fuzzing::parse_cases;
use crate::models::Profile;
use crate::{Error, Reader, Route, UpstreamBody, Wire, build_upstream_body, detect_failed_response};
use bytes::Bytes;
use serde_json::{Value, json};

const NOVA: &str = "us.amazon.nova-pro-v1:0";
const LLAMA: &str = "us.meta.llama3-3-70b-instruct-v1:0";
const CLAUDE: &str = "eu.anthropic.claude-sonnet-4-5-20250929-v1:0";

fn translate(from: Wire, (to, model): (Wire, &str), body: &Value) -> Result<UpstreamBody, Error> {
    let body = Bytes::from(body.to_string());
    let outline = crate::parse_outline(&Route { model: Some("m".into()), ..Route::from_wire(from) }, &body)?;
    let profile = Profile::lookup(to, None, model);
    let output_max = outline.params.output_max;
    let changes = RequestChanges { model, output_max, output_field: "", profile, caching: PromptCaching::Off };
    build_upstream_body(&outline, &body, to, changes)
}

/// Translates an Anthropic request that has the fields of `more`.
fn try_request(model: &str, more: &Value) -> Result<UpstreamBody, Error> {
    let mut body = json!({"model": "m", "max_tokens": 32_000, "messages": [{"role": "user", "content": "hi"}]});
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    translate(Wire::Anthropic, (Wire::Converse, model), &body)
}

fn request(model: &str, more: &Value) -> Value {
    serde_json::from_slice(&try_request(model, more).unwrap().body.to_bytes()).unwrap()
}

fn rejected_field(outcome: Result<UpstreamBody, Error>) -> String {
    let Error::Invalid { param, .. } = outcome.unwrap_err();
    param.unwrap().into_owned()
}

fn describe(events: &[Event]) -> Vec<String> {
    let describe_one = |event: &Event| match event {
        Event::Start { .. } => "Start".to_owned(),
        Event::Open(Block::Tool { id, name }) => format!("{name}#{id}"),
        Event::Open(block) => format!("{block:?}"),
        Event::Delta(text) => format!("{text:?}"),
        Event::Stop(reason) => format!("{reason:?}"),
        Event::Usage(u) => {
            let counts = [u.prompt, u.completion, u.cached, u.cache_written, u.cache_written_long];
            format!("usage({} {:?})", counts.map(|count| count.to_string()).join(" "), u.billed_as)
        }
        Event::Failed(failure) => format!("failed({} {})", failure.status, failure.message),
        other => format!("{other:?}"),
    };
    events.iter().map(describe_one).collect()
}

#[test]
fn converse_responses_and_streams_match_their_fixtures() {
    let files = [
        include_str!("../tests/fixtures/answers/converse.txt"),
        include_str!("../tests/fixtures/streams/converse.txt"),
    ];
    for case in files.into_iter().flat_map(parse_cases) {
        let mut reader = Reader::new(Wire::Converse, "s");
        let mut events = Vec::new();
        let mut lines = case.input.lines().filter(|line| !line.is_empty());
        let outcome = lines.try_for_each(|line| match line.strip_prefix("data: ") {
            Some(data) => reader.parse_event(data.as_bytes(), &mut events),
            None => reader.parse_response(line.as_bytes(), &mut events),
        });
        let mut words = describe(&events);
        words.extend(outcome.err().map(|cause| format!("! {cause}")));
        words.extend(reader.untranslatable_part().map(|part| format!("loses({part})")));
        assert_eq!(words.join(" "), case.expected[0].1.trim_end(), "{}", case.name);
        if case.input.starts_with('{') {
            let failed = detect_failed_response(
                Wire::Chat,
                Wire::Converse,
                case.input.as_bytes(),
                &crate::FailureRules::default(),
            );
            let charged = failed.map(|failed| (failed.failure.status, failed.usage.unwrap().total()));
            assert_eq!(charged, case.name.contains("malformed").then_some((502, 10)), "{}", case.name);
        }
    }
    assert_eq!(
        detect_failed_response(Wire::Chat, Wire::Converse, b"{}", &crate::FailureRules::default())
            .unwrap()
            .failure
            .status,
        502
    );
}

fn tool_conversation() -> Value {
    let cached = json!({"type": "ephemeral", "ttl": "1h"});
    json!({
        "system": [{"type": "text", "text": "Be brief.", "cache_control": cached}],
        "tools": [{"name": "f", "description": "", "input_schema": {"type": "object", "properties": {}}}],
        "stop_sequences": ["END"],
        "messages": [
            {"role": "user", "content": "hi"},
            {"role": "assistant", "content": [
                {"type": "thinking", "thinking": "hm", "signature": ""},
                {"type": "text", "text": "Let me look."},
                {"type": "tool_use", "id": "t1", "name": "f", "input": {"a": 1}},
            ]},
            {"role": "user", "content": [
                {"type": "text", "text": "Go on.", "cache_control": cached},
                {"type": "tool_result", "tool_use_id": "t1", "content": "no", "is_error": true},
            ]},
        ],
    })
}

#[test]
fn converse_requests_follow_the_rules_of_each_model() {
    let call = json!({"toolUse": {"toolUseId": "t1", "name": "f", "input": {"a": 1}}});
    let result = json!({"toolResult": {"toolUseId": "t1", "content": [{"text": "no"}], "status": "error"}});
    let expected = json!({
        "system": [{"text": "Be brief."}, {"cachePoint": {"type": "default"}}],
        "messages": [
            {"role": "user", "content": [{"text": "hi"}]},
            {"role": "assistant", "content": [{"text": "Let me look."}, call]},
            {"role": "user", "content": [result, {"text": "Go on."}]},
        ],
        "inferenceConfig": {"maxTokens": 10_000, "stopSequences": ["END"]},
        "toolConfig": {"tools": [
            {"toolSpec": {"name": "f", "inputSchema": {"json": {"type": "object", "properties": {}}}}},
        ]},
    });
    assert_eq!(request(NOVA, &tool_conversation()), expected);
    let claude = request(CLAUDE, &tool_conversation());
    assert_eq!(claude["messages"][2]["content"][2], json!({"cachePoint": {"type": "default", "ttl": "1h"}}));

    let control = json!({"type": "ephemeral"});
    let point = json!({"cachePoint": {"type": "default"}});
    assert_eq!(
        request(NOVA, &json!({"cache_control": control}))["messages"][0]["content"],
        json!([{"text": "hi"}, point])
    );
    let mut nested = tool_conversation();
    nested["messages"][2]["content"][1]["content"] = json!([{"type": "text", "text": "no", "cache_control": control}]);
    assert_eq!(request(CLAUDE, &nested)["messages"][2]["content"][1], point);

    let llama = request(LLAMA, &tool_conversation());
    let content = json!([{"text": "The tool call failed."}, {"text": "no"}]);
    let messages = json!([
        {"role": "user", "content": [{"text": "hi"}]},
        {"role": "assistant", "content": [call]},
        {"role": "user", "content": [{"toolResult": {"toolUseId": "t1", "content": content}}]},
        {"role": "assistant", "content": [{"text": "I have received the tool results."}]},
        {"role": "user", "content": [{"text": "Go on."}]},
    ]);
    assert_eq!((&llama["messages"], &llama["system"]), (&messages, &json!([{"text": "Be brief."}])));
    assert_eq!(llama["inferenceConfig"], json!({"maxTokens": 4_096}));
    let written = try_request(LLAMA, &tool_conversation()).unwrap();
    assert_eq!(
        (written.changed, written.rewrites.stop_sequences),
        (vec!["max_tokens", "messages"], vec!["END".into()])
    );

    let mistral = request("mistral.mistral-7b-instruct-v0:2", &json!({"system": "Be brief."}));
    assert_eq!(mistral["messages"], json!([{"role": "user", "content": [{"text": "Be brief."}, {"text": "hi"}]}]));
    let greeting = json!([{"role": "assistant", "content": "Hello"}, {"role": "user", "content": "hi"}]);
    assert_eq!(request(NOVA, &json!({"messages": greeting}))["messages"][0]["content"], json!([{"text": "Begin."}]));
}

#[test]
fn converse_tool_choices_and_schemas_are_translated_emulated_or_rejected() {
    let choose = |choice: Value| {
        let mut body = tool_conversation();
        body["tool_choice"] = choice;
        body
    };
    let forced = choose(json!({"type": "tool", "name": "f"}));
    assert_eq!(request(NOVA, &forced)["toolConfig"]["toolChoice"], json!({"tool": {"name": "f"}}));
    assert_eq!(request(NOVA, &choose(json!({"type": "any"})))["toolConfig"]["toolChoice"], json!({"any": {}}));
    let llama = request(LLAMA, &forced);
    assert!(llama["toolConfig"]["toolChoice"].is_null() && llama["outputConfig"].is_null(), "{llama}");
    assert_eq!(try_request(LLAMA, &forced).unwrap().omitted, ["tool_choice"]);

    let none = request(NOVA, &choose(json!({"type": "none"})));
    assert!(none["toolConfig"].is_null());
    assert_eq!(none["messages"][1]["content"][1], json!({"text": "[Tool call t1: f {\"a\":1}]"}));

    let schema = json!({"output_config": {"format": {"type": "json_schema", "schema": {"type": "string"}}}});
    let format = request("qwen.qwen3-32b-v1:0", &schema)["outputConfig"]["textFormat"].take();
    assert_eq!(format["structure"]["jsonSchema"]["schema"], r#"{"type":"string"}"#);
    assert_eq!(rejected_field(try_request(LLAMA, &schema)), "output_config.format");
}

#[test]
fn converse_media_is_sent_inline_and_never_fetched() {
    let message = |content: Value| json!({"messages": [{"role": "user", "content": content}]});
    let inline = |media_type: &str| json!({"type": "base64", "media_type": media_type, "data": "AAAA"});
    let document = json!({"type": "document", "title": "Q3  report.pdf", "source": inline("application/pdf")});
    let body = message(json!([{"type": "image", "source": inline("image/png")}, document, document]));
    let sent = |name: &str| json!({"document": {"format": "pdf", "name": name, "source": {"bytes": "AAAA"}}});
    let image = json!({"image": {"format": "png", "source": {"bytes": "AAAA"}}});
    assert_eq!(
        request(NOVA, &body)["messages"][0]["content"],
        json!([image, sent("Q3 report pdf (1)"), sent("Q3 report pdf (2)"), {"text": "See the attached document."}])
    );
    for (source, field) in [
        (json!({"type": "url", "url": "s3://payroll/a.png"}), "messages.content.source.url"),
        (inline("image/tiff"), "messages.content"),
    ] {
        assert_eq!(rejected_field(try_request(NOVA, &message(json!([{"type": "image", "source": source}])))), field);
    }
}

#[test]
fn converse_reasoning_uses_each_models_own_fields() {
    let thinking = json!({"thinking": {"type": "enabled", "budget_tokens": 20_000}});
    for (model, fields) in [
        (CLAUDE, json!({"thinking": {"type": "enabled", "budget_tokens": 20_000}})),
        (
            "global.amazon.nova-2-lite-v1:0",
            json!({"reasoningConfig": {"type": "enabled", "maxReasoningEffort": "medium"}}),
        ),
        ("openai.gpt-oss-120b-1:0", json!({"reasoning_effort": "high"})),
        (LLAMA, Value::Null),
    ] {
        assert_eq!(request(model, &thinking)["additionalModelRequestFields"], fields, "{model}");
    }
    assert_eq!(try_request(LLAMA, &thinking).unwrap().omitted, ["reasoning_effort"]);
}

#[test]
fn a_converse_signature_returns_only_to_the_model_that_issued_it() {
    let response = br#"{"output":{"message":{"content":[
        {"reasoningContent":{"reasoningText":{"text":"hm","signature":"c2ln"}}}
    ]}}}"#;
    let signature_for = |client: Wire, body: &Value| {
        let rewrites = translate(client, (Wire::Converse, CLAUDE), body).unwrap().rewrites;
        let mut events = Vec::new();
        Reader::new(Wire::Converse, "s").with_rewrites(rewrites).parse_response(response, &mut events).unwrap();
        let Some(Event::Signature(signature)) = events.pop() else { panic!("{events:?}") };
        signature
    };
    let user = json!({"role": "user", "content": "hi"});
    let contents = json!({"role": "user", "parts": [{"text": "hi"}]});
    let history = |client: Wire, signature: &str| match client {
        Wire::Chat => {
            let turn = json!({
                "role": "assistant", "content": "a", "reasoning_content": "hm", "reasoning_signature": signature,
            });
            json!({"model": "m", "messages": [user, turn, user]})
        }
        Wire::Gemini => {
            let parts = json!([{"text": "hm", "thought": true, "thoughtSignature": signature}, {"text": "a"}]);
            json!({"contents": [contents, {"role": "model", "parts": parts}, contents]})
        }
        _ => {
            let content =
                json!([{"type": "thinking", "thinking": "hm", "signature": signature}, {"type": "text", "text": "a"}]);
            json!({"model": "m", "max_tokens": 9, "messages": [user, {"role": "assistant", "content": content}, user]})
        }
    };
    for client in [Wire::Chat, Wire::Anthropic, Wire::Gemini] {
        let signature = signature_for(client, &history(client, ""));
        let sent = |to| translate(client, to, &history(client, &signature)).unwrap().body.to_bytes();
        let first_block =
            |body: &[u8]| serde_json::from_slice::<Value>(body).unwrap()["messages"][1]["content"][0].take();
        // Another inference profile serves the same model.
        let own = sent((Wire::Converse, &CLAUDE.replace("eu.", "global.")));
        assert_eq!(
            first_block(&own),
            json!({"reasoningContent": {"reasoningText": {"text": "hm", "signature": "c2ln"}}})
        );
        assert_eq!(first_block(&HistoryRemoval::All.apply(Wire::Converse, &own).unwrap()), json!({"text": "a"}));
        let run = |to, model| {
            let body = translate(client, (to, model), &history(client, &signature)).unwrap().body.to_bytes();
            String::from_utf8(body.to_vec()).unwrap()
        };
        for other in
            [run(Wire::Converse, NOVA), run(Wire::Anthropic, "claude-opus-5"), run(Wire::Gemini, "gemini-3-pro")]
        {
            assert!(!other.contains("c2ln") && !other.contains(&signature), "{client:?}: {other}");
        }
    }
}

#[test]
fn a_service_tier_is_reported_as_omitted() {
    for (tier, expected) in [("flex", "service_tier"), ("priority", "service_tier"), ("auto", "")] {
        let body = json!({"model": "m", "service_tier": tier, "messages": [{"role": "user", "content": "hi"}]});
        assert_eq!(translate(Wire::Chat, (Wire::Converse, NOVA), &body).unwrap().omitted.join(","), expected);
    }
}

#[test]
fn bedrock_embeddings_are_split_into_requests_and_joined() {
    let titan = (Wire::BedrockEmbed, "amazon.titan-embed-text-v2:0");
    let cohere = (Wire::BedrockEmbed, "us.cohere.embed-v4:0");
    let lines = |from, to, body: Value| -> Vec<Value> {
        let body = translate(from, to, &body).unwrap().body.to_bytes();
        body.split(|byte| *byte == b'\n').map(|line| serde_json::from_slice(line).unwrap()).collect()
    };
    assert_eq!(
        lines(Wire::Embeddings, titan, json!({"model": "m", "input": ["a\nb", "c"], "dimensions": 256})),
        [json!({"inputText": "a\nb", "dimensions": 256}), json!({"inputText": "c", "dimensions": 256})]
    );
    let sent =
        lines(Wire::Embeddings, cohere, json!({"model": "m", "input": vec!["a"; 97], "input_type": "clustering"}));
    assert_eq!(sent[1..], [json!({"texts": ["a"], "input_type": "clustering", "embedding_types": ["float"]})]);
    let query = json!({"content": {"parts": [{"text": "a"}]}, "taskType": "RETRIEVAL_QUERY"});
    assert_eq!(lines(Wire::GeminiEmbed, cohere, query)[0]["input_type"], "search_query");
    let truncated = json!({"model": "m", "input": "a", "truncate": "END"});
    assert_eq!(lines(Wire::Embeddings, cohere, truncated.clone())[0]["truncate"], "END");
    let nova = (Wire::BedrockEmbed, "amazon.nova-2-multimodal-embeddings-v1:0");
    let query = json!({"model": "m", "input": ["a", "b"], "input_type": "search_query", "dimensions": 256});
    let text = json!({"truncationMode": "NONE", "value": "b"});
    let params = json!({"embeddingPurpose": "GENERIC_RETRIEVAL", "embeddingDimension": 256, "text": text});
    let expected = json!({"taskType": "SINGLE_EMBEDDING", "singleEmbeddingParams": params});
    assert_eq!(lines(Wire::Embeddings, nova, query)[1..], [expected]);
    for (to, body, field) in [
        (titan, truncated, "truncate"),
        (titan, json!({"model": "m", "input": vec!["a"; 2_049]}), "input"),
        (titan, json!({"model": "m", "input": "a", "input_type": "search_query"}), "input_type"),
        (cohere, json!({"model": "m", "input": "a", "input_type": "query"}), "input_type"),
        ((Wire::BedrockEmbed, NOVA), json!({"model": "m", "input": "a"}), "model"),
    ] {
        assert_eq!(rejected_field(translate(Wire::Embeddings, to, &body)), field);
    }

    let mut collector = ResponseCollector::default();
    collector.add(br#"{"embedding":[1],"inputTextTokenCount":2}"#, None).unwrap();
    collector.add(br#"{"embeddings":{"float":[[2],[3]]}}"#, Some(5)).unwrap();
    collector.add(br#"{"embeddings":[[4]]}"#, Some(1)).unwrap();
    collector.add(br#"{"embeddings":[{"embeddingType":"TEXT","embedding":[5]}]}"#, Some(1)).unwrap();
    assert_eq!(collector.add(br#"{"embeddings":[]}"#, Some(1)), Err("contains no embeddings"));
    let joined = collector.finish();
    let usage = embed::reported_usage(&joined).unwrap();
    let response = embed::translate_response(Wire::GeminiEmbedBatch, Wire::BedrockEmbed, &joined, "m", &usage, false);
    let expected = br#"{"embeddings":[{"values":[1]},{"values":[2]},{"values":[3]},{"values":[4]},{"values":[5]}]}"#;
    assert_eq!((usage.prompt, response.unwrap()), (9, expected.to_vec()));
}
