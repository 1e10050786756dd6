//! Tests each endpoint type with a sample request and a response as its providers return it.

use super::*;
use crate::Route;
use crate::chat::{Units, Usage, UsageBasis};
use crate::tokens::Tokenizer;

fn kind(name: &str) -> &'static EndpointKind {
    KINDS.iter().find(|kind| kind.name == name).unwrap()
}

fn measure(name: &str, members: &str, attached: Attachments) -> UsageEstimate {
    let body = format!(r#"{{"model":"m",{members}}}"#);
    crate::parse_outline(&Route::from_kind(kind(name)), body.as_bytes()).unwrap();
    UsageEstimate::new(kind(name), body.as_bytes(), Tokenizer::Bytes, attached)
}

fn amount(usage: Usage) -> u32 {
    let Units { images, milliseconds, characters, pages, requests } = usage.units;
    images + milliseconds + characters + pages + requests
}

/// A test case: the endpoint type, the request, the response, the reserved quantity, and the charged quantity and
/// tokens.
type Case = (&'static str, &'static str, &'static str, u32, (u32, u64));

const CASES: [Case; 17] = [
    ("completions", r#""prompt":"abc""#, r#"{"usage":{"prompt_tokens":1,"completion_tokens":2}}"#, 0, (0, 3)),
    ("images", r#""prompt":"cat","n":3"#, r#"{"data":[{"url":"a"},{"url":"b"}]}"#, 3, (2, 3)),
    (
        "image_edits",
        r#""image":{},"n":"2""#,
        r#"{"data":[{}],"usage":{"input_tokens":9,"output_tokens":272}}"#,
        2,
        (1, 281),
    ),
    ("image_variations", r#""image":{}"#, r#"{"data":[{}]}"#, 1, (1, 0)),
    ("speech", r#""input":"Gr\u00fc\u00dfe""#, "RIFF", 5, (5, 7)),
    ("transcriptions", r#""file":{}"#, r#"{"text":"","usage":{"type":"duration","seconds":3}}"#, 2_500, (3_000, 0)),
    ("translations", r#""file":{}"#, "plain text", 2_500, (2_500, 0)),
    (
        "rerank",
        r#""query":"q","documents":["ab",{"text":"c"}]"#,
        r#"{"meta":{"billed_units":{"search_units":2}}}"#,
        1,
        (2, 5),
    ),
    ("moderations", r#""input":["ab","c"]"#, r#"{"results":[]}"#, 1, (1, 3)),
    ("score", r#""text_1":"q","text_2":["ab","c"]"#, "{}", 1, (1, 5)),
    ("classify", r#""input":"abc""#, r#"{"usage":{"prompt_tokens":2,"total_tokens":2}}"#, 1, (1, 2)),
    ("pooling", r#""input":[7,8]"#, r#"{"usage":{"total_tokens":4}}"#, 1, (1, 4)),
    ("tokenize", r#""prompt":"abc""#, r#"{"count":1}"#, 1, (1, 0)),
    ("detokenize", r#""tokens":[1]"#, r#"{"prompt":"a"}"#, 1, (1, 0)),
    ("ocr", r#""document":{"type":"document_url"}"#, r#"{"usage_info":{"pages_processed":7}}"#, 1_000, (7, 0)),
    ("realtime", r#""response":{}"#, r#"{"usage":{"input_tokens":5,"output_tokens":6}}"#, 0, (0, 11)),
    ("realtime_transcription", r#""prompt":"""#, r#"{"usage":{"type":"duration","seconds":1.001}}"#, 2_500, (1_001, 0)),
];

#[test]
fn every_endpoint_reserves_its_worst_case_and_is_charged_as_reported() {
    assert_eq!(CASES.map(|case| case.0), KINDS.map(|kind| kind.name), "each row has its case");
    for (name, request, answer, held, charged) in CASES {
        let measure = measure(name, request, Attachments { milliseconds: 2_500, ..Attachments::default() });
        let used = measure.final_usage(&ReportedUsage::parse(kind(name), answer.as_bytes()), false, true);
        assert_eq!((amount(measure.worst_case), (amount(used.clone()), used.total())), (held, charged), "{name}");
        assert_eq!(used.basis, UsageBasis::Reported, "{name}");
        assert_eq!(EndpointKind::from_number(kind(name).number()), Some(kind(name)));
    }
}

#[test]
fn unreported_usage_is_an_estimate_where_the_price_depends_on_it() {
    let by_size = measure(
        "transcriptions",
        r#""file":{}"#,
        Attachments { milliseconds: 9, is_duration_estimated: true, ..Attachments::default() },
    );
    assert_eq!(by_size.final_usage(&ReportedUsage::default(), false, true).basis, UsageBasis::Counted);
    assert_eq!(
        by_size.final_usage(&ReportedUsage { amount: Some(4), ..ReportedUsage::default() }, false, true).basis,
        UsageBasis::Reported
    );
    assert_eq!(
        by_size.final_usage(&ReportedUsage { amount: Some(u64::MAX), ..ReportedUsage::default() }, false, true).basis,
        UsageBasis::Implausible
    );
    let speech = measure("speech", r#""input":"hello""#, Attachments::default());
    let used = speech.final_usage(&ReportedUsage::default(), true, false);
    assert_eq!((used.basis, used.audio.output), (UsageBasis::Counted, 10));
}

#[test]
fn each_prompt_of_a_completion_has_its_choices() {
    for (members, choices) in [
        (r#""prompt":["a","b"],"n":2,"best_of":3"#, 6),
        (r#""prompt":[1,2,3],"max_tokens":0"#, 1),
        (r#""prompt":[[1],[2]]"#, 2),
    ] {
        let body = format!(r#"{{"model":"m",{members}}}"#);
        assert_eq!(
            crate::parse_outline(&Route::from_kind(kind("completions")), body.as_bytes()).unwrap().params.choices,
            choices
        );
    }
}

#[test]
fn images_are_restored_to_their_positions() {
    let answer = r#"{"data":[{"b64_json": "AAAA","revised_prompt":"a \"b64_json\": x"},{"b64_json":"BB=="}]}"#;
    let without = strip_base64(answer);
    assert!(!without.contains("AAAA") && !without.contains("BB"), "{without}");
    assert_eq!(restore_base64(&without.replace("a \\", "longer \\"), answer), answer.replace("a \\", "longer \\"));
}
