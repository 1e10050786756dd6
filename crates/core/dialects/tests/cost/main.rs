//! Measures the memory that parsers allocate for inputs of every shape. Allocation is deterministic, and every copy shows up in it.
//!
//! The allocator counts for the whole process, so this binary has a single test.

#![expect(clippy::unwrap_used, reason = "a test that cannot continue stops where it is")]

mod inflate;

use bytes::Bytes;
use dialects::chat::{ModelResponse, PromptCaching, RequestChanges};
use dialects::cloud::{ClaudeHeaders, Cloud};
use dialects::endpoints::{self, Attachments, KINDS, UsageEstimate};
use dialects::json_limits::{Input, Shape};
use dialects::models::Profile;
use dialects::text_visitor::{self, TextContext, TextVisitor};
use dialects::tokens::Tokenizer;
use dialects::{Error, Reader, ResponseMeta, Route, Wire, responses};
use inflate::{elements, inflate};
use serde_json::Value;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use std::alloc::System;
use std::ops::Range;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const CHATS: [Wire; 4] = [Wire::Chat, Wire::Responses, Wire::Anthropic, Wire::Gemini];
const UPSTREAMS: [Wire; 5] = [Wire::Chat, Wire::Responses, Wire::Anthropic, Wire::Gemini, Wire::Converse];

/// Request templates in which `~` marks the names and texts that a client can make arbitrarily long.
const REQUESTS: [(Wire, &str); 10] = [
    (
        Wire::Chat,
        r#"{"model":"m","messages":[{"role":"assistant","tool_calls":[{"id":"c","type":"function","function":{"name":"~","arguments":"{}"}}]},{"role":"tool","tool_call_id":"c","content":"a"}]}"#,
    ),
    (
        Wire::Chat,
        r#"{"model":"m","messages":[{"role":"user","content":[{"type":"text","text":"a","~":0}]}],"user":"u","metadata":{"tags":["t"],"a":"~"},"metadata":{},"stop":["s"]}"#,
    ),
    (
        Wire::Chat,
        r#"{"model":"m","messages":[{"role":"user","content":"a"}],"response_format":{"type":"json_schema","json_schema":{"schema":{"properties":{"~":{"anyOf":[{"$ref":"d"}]}},"$defs":{"d":{"title":"~"}}}}}}"#,
    ),
    (
        Wire::Anthropic,
        r#"{"model":"m","max_tokens":9,"messages":[{"role":"user","content":[{"type":"tool_result","tool_use_id":"c!","content":[{"type":"text","text":" "},{"type":"text","text":"~"}],"content":[]}],"content":[]}]}"#,
    ),
    (
        Wire::Anthropic,
        r#"{"model":"m","max_tokens":9,"messages":[{"role":"assistant","content":[{"type":"tool_use","id":"c","name":"\n~","input":{"\n~":["a"]}}]}],"tools":[{"name":"t","input_schema":{"title":"~"},"input_schema":{}}]}"#,
    ),
    (
        Wire::Responses,
        r#"{"model":"m","input":[{"role":"user","id":"~","content":"a"},{"type":"web_search_call"}],"tools":[{"type":"custom","name":"~"}]}"#,
    ),
    (
        Wire::Gemini,
        r#"{"contents":[{"parts":[{"text":"a"}]}],"generationConfig":{"responseSchema":{"properties":{"~":{"type":"OBJECT","properties":{"a":{},"b":0},"anyOf":[{}]}}}}}"#,
    ),
    (
        Wire::Gemini,
        r#"{"contents":[{"role":"model","parts":[{"functionCall":{"name":"f","id":"~"}}]},{"parts":[{"functionResponse":{"name":"g","parts":[{"functionResponse":{"name":"f"}}]}}]}]}"#,
    ),
    (Wire::Embeddings, r#"{"model":"m","user":"~","input":["a"],"dimensions":3}"#),
    (Wire::GeminiEmbedBatch, r#"{"requests":[{"title":"~","content":{"parts":[{"text":"a"}]}}]}"#),
];

/// A request that every other endpoint type accepts.
const OTHER_REQUEST: &str = r#"{"model":"m","query":"~","prompt":["a"],"input":[[1]],"documents":["a"]}"#;

const RESPONSES: [(Wire, &str); 5] = [
    (
        Wire::Converse,
        r#"{"output":{"message":{"content":[{"reasoningContent":{"reasoningText":{"text":"a","signature":"~"}}},{"toolUse":{"toolUseId":"~","name":"~","input":{"a":0}}},{"text":"a"}]}},"stopReason":"tool_use"}"#,
    ),
    (
        Wire::Chat,
        r#"{"id":"~","choices":[{"message":{"content":"~","tool_calls":[{"id":"c","function":{"name":"~","arguments":"{}"}}]},"finish_reason":"stop"}]}"#,
    ),
    (
        Wire::Anthropic,
        r#"{"content":[{"type":"tool_use","id":"~","name":"~","input":{"a":0}},{"type":"text","text":"a"}],"stop_reason":"end_turn"}"#,
    ),
    (
        Wire::Gemini,
        r#"{"responseId":"i","candidates":[{"content":{"parts":[{"functionCall":{"name":"~"}},{"text":"a"}]},"finishReason":"STOP"}]}"#,
    ),
    (
        Wire::Responses,
        r#"{"status":"completed","output":[{"type":"message","id":"~","content":[{"type":"output_text","text":"a"}]}]}"#,
    ),
];

/// Returns the bytes that `work` allocates, including those that it frees again.
fn allocated(work: impl FnOnce()) -> usize {
    let region = Region::new(ALLOCATOR);
    work();
    region.change().bytes_allocated
}

/// A visitor that inspects every text as the firewall does and changes nothing.
struct NoopVisitor;

impl TextVisitor for NoopVisitor {
    fn visit_text(&mut self, _: &TextContext<'_>, _: &str) -> Option<String> {
        None
    }
}

fn translate(from: Wire, to: Wire, body: &[u8]) -> Result<Bytes, Error> {
    let asked = dialects::parse_outline(&Route { model: Some("m".into()), ..Route::from_wire(from) }, body)?;
    let model = match to {
        Wire::Anthropic => "claude-x",
        Wire::Converse => "meta.llama3-3",
        Wire::BedrockEmbed => "amazon.titan-embed-text-v2:0",
        _ => "up",
    };
    let profile = Profile::lookup(to, None, model);
    let changes =
        RequestChanges { model, output_max: Some(9), output_field: "max_tokens", profile, caching: PromptCaching::Off };
    Ok(dialects::build_upstream_body(&asked, &Bytes::copy_from_slice(body), to, changes)?.body.to_bytes())
}

type Parser = Box<dyn Fn(&[u8])>;

/// Returns each step that parses a request of this format, with its name.
fn request_parsers(from: Wire) -> Vec<(String, Parser)> {
    let targets: &[Wire] =
        if from.is_embedding() { &[Wire::Embeddings, Wire::GeminiEmbedBatch, Wire::BedrockEmbed] } else { &UPSTREAMS };
    let translation =
        |&to: &Wire| (format!("to {to:?}"), Box::new(move |body: &[u8]| drop(translate(from, to, body))) as Parser);
    let mut parsers: Vec<_> = targets.iter().map(translation).collect();
    let mut add = |name: &str, parser: Parser| parsers.push((name.to_owned(), parser));
    add("firewall", Box::new(|body| drop(text_visitor::visit(str::from_utf8(body).unwrap(), &mut NoopVisitor))));
    match from {
        Wire::Chat => add("end user", Box::new(|body| drop(dialects::end_user::strip_end_user(body)))),
        Wire::Responses => add("stored", Box::new(|body| drop(responses::items::from_request(body, "s")))),
        _ => add(
            "cloud",
            Box::new(move |body| {
                drop(dialects::cloud::adapt_request(Cloud::Vertex, from, "m", body, &ClaudeHeaders::default()))
            }),
        ),
    }
    parsers
}

fn parse_response(from: Wire, body: &[u8]) {
    let mut events = Vec::new();
    if Reader::new(from, "s").parse_response(body, &mut events).is_ok() {
        let answer = ModelResponse::from_events(events);
        let meta = ResponseMeta {
            id: "1".into(),
            created_s: 1,
            model: "m".into(),
            prompt_tokens: 0,
            wants_usage: true,
            is_array: false,
            echoed_fields: Vec::new(),
            namespaces: Vec::new(),
            custom_tools: Vec::new(),
        };
        CHATS.into_iter().for_each(|to| drop(dialects::write_response(to, &answer, &meta)));
    }
}

/// Checks that the cost of many elements and the cost of long names add up instead of multiplying, and that the first grows linearly.
fn check_growth(seed: &str, element: &Range<usize>, parser: &dyn Fn(&[u8])) -> Result<(), String> {
    const COUNT: usize = 64;
    // The firewall copies at most 256 bytes of a name for each value, so the short name is longer than that.
    const SHORT: usize = 300;
    const LENGTH: usize = 2_000;
    let cost = |count, length| {
        let text = inflate(seed.as_bytes(), element, count, length);
        allocated(|| parser(&text))
    };
    let [few, many] = [COUNT / 4, COUNT].map(|count| cost(count, SHORT));
    if many > 5 * few {
        return Err(format!("four times the elements take {many} bytes instead of {few}"));
    }
    // A parser that copies a long name for each element allocates at least 48 times `LENGTH` more.
    let product = (cost(COUNT, SHORT + LENGTH) + few).saturating_sub(many + cost(COUNT / 4, SHORT + LENGTH));
    if product > 24 * LENGTH { Err(format!("long names add {product} bytes for 48 more elements")) } else { Ok(()) }
}

fn cost_is_linear_in_every_element() {
    let mut problems = Vec::new();
    let mut check = |seed: &str, name: &str, parser: &dyn Fn(&[u8])| {
        for element in elements(seed.as_bytes()) {
            // A first run builds the static tables that this shape uses.
            parser(&inflate(seed.as_bytes(), &element, 64, 2_000));
            let problem = check_growth(seed, &element, parser).err();
            problems.extend(problem.map(|problem| format!("{name}, repeating {}: {problem}", &seed[element])));
        }
    };
    for (from, seed) in REQUESTS {
        assert!(translate(from, from, seed.as_bytes()).is_ok(), "{seed}");
        request_parsers(from).iter().for_each(|(name, parser)| check(seed, &format!("{from:?} {name}"), parser));
    }
    for kind in KINDS {
        check(OTHER_REQUEST, kind.name, &|body| {
            drop(UsageEstimate::new(kind, body, Tokenizer::Bytes, Attachments::default()));
            drop(
                dialects::parse_outline(&Route::from_kind(kind), body)
                    .map(|asked| endpoints::unreadable_input(&asked, body)),
            );
        });
    }
    for (from, seed) in RESPONSES {
        assert_eq!(Reader::new(from, "s").parse_response(seed.as_bytes(), &mut Vec::new()), Ok(()), "{seed}");
        check(seed, &format!("{from:?} response"), &|body| parse_response(from, body));
    }
    assert!(problems.is_empty(), "\n{}", problems.join("\n"));
}

fn the_estimate_covers_trees_and_translations() {
    for (from, element) in [
        (Wire::Chat, "{}"),
        (Wire::Chat, "[[0]]"),
        (Wire::Chat, r#"{"a":{"a":"a"}}"#),
        (Wire::Chat, r#"{"role":"user","content":"a"},{"role":"assistant","content":"a"}"#),
        (Wire::Anthropic, r#"{"role":"user","content":[{"type":"text","text":"a"}]}"#),
        (Wire::Responses, r#"{"type":"function_call","call_id":"c","name":"f"}"#),
        (Wire::Gemini, r#"{"parts":[{"text":"a"},{"functionCall":{"name":"f"}}]}"#),
        (Wire::Embeddings, r#""a""#),
    ] {
        // Use one more than a power of two, so that vectors have just doubled their capacity.
        let list = vec![element; 513].join(",");
        let body = format!(r#"{{"model":"m","max_tokens":9,"{}":[{list}]}}"#, from.turns_field().unwrap_or("input"));
        let estimate =
            Shape::measure(Input::from_route(&Route::from_wire(from)), body.as_bytes()).unwrap().parsed_bytes();
        let mut parsers = request_parsers(from);
        parsers.push(("tree".to_owned(), Box::new(|body| drop(serde_json::from_slice::<Value>(body)))));
        for (name, parser) in parsers {
            let bytes = allocated(|| parser(body.as_bytes()));
            // This counts freed memory too, so it is more than the peak that the estimate describes.
            assert!(bytes < 2 * estimate, "{from:?} {name} of {element}: {bytes} bytes, estimated {estimate}");
        }
    }
}

fn nested_text_is_not_copied_at_every_level() {
    const LENGTH: usize = 100_000;
    let schema = format!(r#"{}{{"title":"{}"}}{}"#, r#"{"items":"#.repeat(30), "x".repeat(LENGTH), "}".repeat(30));
    let body =
        format!(r#"{{"contents":[{{"parts":[{{"text":"a"}}]}}],"generationConfig":{{"responseSchema":{schema}}}}}"#);
    let bytes = allocated(|| drop(translate(Wire::Gemini, Wire::Anthropic, body.as_bytes()).unwrap()));
    assert!(bytes < 15 * LENGTH, "{bytes}");
}

fn json_inside_a_string_builds_no_large_tree() {
    let body = format!(r#"{{"content":"[{}[]]"}}"#, "[],".repeat(100_000));
    assert!(allocated(|| drop(text_visitor::visit(&body, &mut NoopVisitor))) < body.len());
}

fn text_that_translation_repeats_has_a_limit() {
    let namespace =
        r#"{"model":"m","input":"a","tools":[{"type":"namespace","name":"n","description":"~","tools":[@]}]}"#;
    let functions = vec![r#"{"type":"function","name":"f"}"#; 500].join(",");
    let body = |length: usize| namespace.replace('~', &"x".repeat(length)).replace('@', &functions);
    assert!(translate(Wire::Responses, Wire::Gemini, body(2_000).as_bytes()).is_ok());
    let error = translate(Wire::Responses, Wire::Gemini, body(200_000).as_bytes()).unwrap_err();
    assert!(error.to_string().contains("support tool namespaces"), "{error}");
}

#[test]
fn memory_grows_linearly_for_every_shape() {
    cost_is_linear_in_every_element();
    the_estimate_covers_trees_and_translations();
    nested_text_is_not_copied_at_every_level();
    json_inside_a_string_builds_no_large_tree();
    text_that_translation_repeats_has_a_limit();
}
