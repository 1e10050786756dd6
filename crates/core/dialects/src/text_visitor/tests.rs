//! Tests which texts the visitor sees and skips in each API format.

mod attachments;

use super::*;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value as Json, json};

/// A visitor that records every text and replaces the word `secret`.
#[derive(Default)]
struct Notes {
    seen: Vec<String>,
    unreadable: usize,
}

impl TextVisitor for Notes {
    fn visit_text(&mut self, place: &TextContext<'_>, text: &str) -> Option<String> {
        let tool = place.tool.as_deref().map(|tool| format!("@{tool}")).unwrap_or_default();
        let thought = place.reasoning.map(|thought| format!("~{thought:?}")).unwrap_or_default();
        self.seen.push(format!("{}{tool}{thought}={text}", place.member));
        text.contains("secret").then(|| text.replace("secret", "<S \"é\">"))
    }

    fn visit_unreadable(&mut self, _: Unreadable, _: bool) -> bool {
        self.unreadable += 1;
        false
    }

    fn visit_chunk(&mut self, _: TextId, text: &str) -> Option<String> {
        self.seen.push(text.to_owned());
        None
    }
}

fn run(body: &Json) -> (Vec<String>, usize, Option<Json>) {
    let mut notes = Notes::default();
    let changed = visit(&body.to_string(), &mut notes);
    (notes.seen, notes.unreadable, changed.map(|text| serde_json::from_str(&text).unwrap()))
}

#[test]
fn texts_are_visited_in_every_position() {
    let arguments = r#"{"to":"a\u0040b secret","card":4111111111111111,"id":"x1","secret":[true,12]}"#;
    let (seen, unreadable, changed) = run(&json!({
        "model": "m",
        "user": "u secret",
        "messages": [
            {"role": "user", "content": "one"},
            {"role": "assistant", "tool_calls": [{"id": "c1", "type": "function", "function": {"name": "mail", "arguments": arguments}}]},
            {"role": "tool", "tool_call_id": "c1", "content": "[\"two secret\", \"{\\\"deep\\\":\\\"three\\\"}\"]"},
        ],
        "new_member": {"what": ["four"]},
        "seed": 4111111111111111_u64,
    }));
    let expected = [
        "content=one",
        "name=mail",
        "@mail=to",
        "to@mail=a@b secret",
        "@mail=card",
        "card@mail=4111111111111111",
        "@mail=id",
        "id@mail=x1",
        "@mail=secret",
        "content=two secret",
        "=deep",
        "deep=three",
        "what=four",
        "user=u secret",
    ];
    let mut expected: Vec<String> = expected.iter().map(|&text| text.to_owned()).collect();
    let mut seen = seen;
    expected.sort();
    seen.sort();
    assert_eq!((seen, unreadable), (expected, 0));
    let changed = changed.unwrap();
    assert_eq!(changed["user"], "u <S \"é\">");
    assert_eq!(
        changed["messages"][1]["tool_calls"][0]["function"]["arguments"],
        r#"{"to":"a@b <S \"é\">","card":4111111111111111,"id":"x1","<S \"é\">":[true,12]}"#
    );
    assert_eq!(changed["messages"][2]["content"], r#"["two <S \"é\">", "{\"deep\":\"three\"}"]"#);
}

#[test]
fn text_files_are_read_and_other_files_are_counted() {
    let encoded = STANDARD.encode("a secret");
    let png = "iVBORw0KGgo=";
    let url = |media_type: &str, data: &str| format!("data:{media_type};base64,{data}");
    for (body, expected, unreadable) in [
        (json!({"source": {"type": "base64", "media_type": "image/png", "data": png}}), &[][..], 1),
        (json!({"source": {"data": encoded, "media_type": "text/csv", "type": "base64"}}), &["data=a secret"], 0),
        (json!({"source": {"type": "text", "media_type": "text/plain", "data": "a secret"}}), &["data=a secret"], 0),
        (json!({"type": "image", "source": {"type": "url", "url": "https://a.de/x"}}), &["url=https://a.de/x"], 1),
        (json!({"type": "document", "source": {"type": "file", "file_id": "f"}}), &[], 1),
        (json!({"inlineData": {"mimeType": "application/json", "data": encoded}}), &["data=a secret"], 0),
        (json!({"inlineData": {"mimeType": "application/pdf", "data": png}}), &[], 1),
        (json!({"fileData": {"fileUri": "gs://x"}}), &[], 1),
        (json!({"image_url": {"url": url("image/png", png)}}), &[], 1),
        (json!({"image_url": "https://a.de/x"}), &["image_url=https://a.de/x"], 1),
        (
            json!({"file": {"filename": "a.txt", "file_data": url("text/plain", &encoded)}}),
            &["filename=a.txt", "file_data=a secret"],
            0,
        ),
        (json!({"input_audio": {"format": "wav", "data": png}}), &[], 1),
        (json!({"type": "redacted_thinking", "data": png}), &[], 0),
        (json!({"content": "data: a fact"}), &["content=data: a fact"], 0),
        (json!({"content": "data:image/png;base64,AA a fact"}), &["content=data:image/png;base64,AA a fact"], 0),
        (json!({"type": "t", "output": [url("image/png", png)]}), &[], 1),
    ] {
        let (mut seen, count, changed) = run(&body);
        let mut expected: Vec<String> = expected.iter().map(|&text| text.to_owned()).collect();
        seen.sort();
        expected.sort();
        assert_eq!((seen, count), (expected, unreadable), "{body}");
        if let Some(changed) = changed {
            let text = changed.to_string();
            let replaced = STANDARD.encode("a <S \"é\">");
            assert!(text.contains(&replaced) || text.contains(r#"<S \"é\">"#), "{text}");
        }
    }
}

#[test]
fn reasoning_is_recognized_and_signatures_are_untouched() {
    let body = json!([
        {"type": "thinking", "thinking": "a", "signature": "c2VjcmV0"},
        {"type": "thinking", "thinking": "b"},
        {"type": "reasoning", "summary": [{"type": "summary_text", "text": "c"}], "encrypted_content": "c2VjcmV0"},
        {"text": "d", "thought": true},
        {"reasoning_content": "e", "content": "f"},
    ]);
    let (seen, _, _) = run(&body);
    let mut seen = seen;
    seen.sort();
    assert_eq!(
        seen,
        [
            "content=f",
            "reasoning_content~Open=e",
            "text~Open=d",
            "text~Sealed=c",
            "thinking~Open=b",
            "thinking~Sealed=a"
        ]
    );
}

#[test]
fn invalid_json_is_harmless() {
    for text in
        ["", "\"", "{\"a\":\"", "{\"a\":\"b\\", "[[[", "]]}", "\"a\"\"", "{\"é\":\"é", "tru", "{\"thought\":t", "-"]
    {
        visit(text, &mut Notes::default());
    }
}

/// The fields that contain no text: signatures and references to external content.
const NO_TEXT: [&str; 8] = [
    "signature",
    "thoughtSignature",
    "thought_signature",
    "encrypted_content",
    "obfuscation",
    "file_id",
    "fileUri",
    "file_uri",
];

/// Inserts a marker text at each string position of a value in turn, and checks that the visitor sees it.
fn plant(whole: &Json, path: &str, seen: &dyn Fn(&Json) -> Vec<String>) {
    const MARK: &str = "a planted text, 1";
    let member = path.rsplit('/').find(|part| part.parse::<usize>().is_err()).unwrap_or_default();
    match whole.pointer(path).unwrap() {
        Json::Object(members) => {
            for name in members.keys() {
                plant(whole, &format!("{path}/{}", name.replace('~', "~0").replace('/', "~1")), seen);
            }
        }
        Json::Array(all) => (0..all.len()).for_each(|at| plant(whole, &format!("{path}/{at}"), seen)),
        Json::String(_) if !NO_TEXT.contains(&member) => {
            let mut planted = whole.clone();
            *planted.pointer_mut(path).unwrap() = MARK.into();
            let is_seen = seen(&planted).iter().any(|text| text.contains(MARK));
            // File data is expected to be base64, which the marker is not.
            let is_file = member == "data" || member == "file_data";
            assert!(is_seen || is_file, "{path} is not seen in {whole}");
        }
        _ => {}
    }
}

#[test]
fn no_text_is_missed_in_any_format() {
    let whole = |body: &Json| run(body).0;
    for (name, wire) in crate::fuzzing::NAMES {
        for folder in ["requests", "answers"] {
            for body in crate::fuzzing::seeds(folder, name) {
                plant(&serde_json::from_str(&body).unwrap(), "", &whole);
            }
        }
        let event = |event: &Json| {
            let mut notes = Notes::default();
            let event = event.to_string();
            visit_event(&event, &stream::find_chunks(wire, &event).chunks, &mut notes);
            notes.seen
        };
        let mut events = 0;
        for body in crate::fuzzing::seeds("streams", name) {
            let data = body.lines().filter_map(|line| line.strip_prefix("data:"));
            for said in data.filter_map(|data| serde_json::from_str::<Json>(data).ok()).filter(Json::is_object) {
                events += 1;
                plant(&said, "", &event);
            }
        }
        assert!(events > 10, "{name}");
    }
    for body in crate::fuzzing::seeds("requests", "embeddings") {
        plant(&serde_json::from_str(&body).unwrap(), "", &whole);
    }
}

#[test]
fn no_field_of_the_provider_sdks_is_missed() {
    let fields = include_str!("../../../../../tests/sdk/fields.txt");
    let names = fields.lines().filter_map(|line| line.rsplit_once('.').map(|(_, name)| name));
    let names: std::collections::BTreeSet<&str> = names.filter(|name| !NO_TEXT.contains(name)).collect();
    assert!(names.len() > 200);
    for name in names {
        plant(
            &json!({"model": "m", "messages": [{"role": "user", "content": [{name: "a", "type": "x"}]}]}),
            "",
            &|body| run(body).0,
        );
    }
}
