//! Tests how references to uploaded files are found and replaced.

use super::*;
use crate::cloud::Cloud;
use crate::{Error, Wire};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const ID: FileId = [0xab; 16];
const PDF: &[u8] = b"%PDF-1.4";
const PNG: &[u8] = b"\x89PNG";

fn name() -> String {
    format_id(Family::Openai, ID)
}

fn inline(wire: Wire, request: &Value, declared: &str, data: &[u8]) -> Result<(Value, InlinedFiles), Error> {
    let body = serde_json::to_vec_pretty(request).unwrap();
    let media_type = detect_media_type(Some(declared), data);
    let files = BTreeMap::from([(ID, FileContent { name: "a\"b".into(), media_type, data: data.to_vec().into() })]);
    let references = find_references(wire, &body)?;
    let (inlined, summary) = inline_files(wire, &body, &references, &files)?;
    assert!(inlined.len() <= inlined_bytes_max(&body, &references, &files));
    Ok((serde_json::from_slice(&inlined).unwrap(), summary))
}

fn inline_part(wire: Wire, part: &Value, data: &[u8]) -> Value {
    inline(wire, &json!({"messages": [{"content": [part]}]}), "", data).unwrap().0["messages"][0]["content"][0].take()
}

#[test]
fn a_file_id_is_parsed_in_every_style_and_a_providers_id_is_not() {
    let uri = format!("http://gateway/v1beta/{}", format_id(Family::Gemini, ID));
    for name in [name(), format_id(Family::Anthropic, ID), format_id(Family::Gemini, ID), uri] {
        assert_eq!(parse_id(&name), Some(ID), "{name}");
        assert!(may_have_references(name.as_bytes()));
    }
    for name in [format!("file-{}", hex::encode(ID)), format!("{}0", name()), format!("x{}", name())] {
        assert_eq!(parse_id(&name), None, "{name}");
    }
    assert!(!may_have_references(b"file-tkgwabab"));
}

#[test]
fn the_content_of_a_file_determines_its_media_type() {
    for (declared, head, expected) in [
        ("application/octet-stream", PDF, "application/pdf"),
        ("application/pdf", &b"\n%PDF-1.4"[..], "application/pdf"),
        ("image/jpeg", PNG, "image/png"),
        ("video/mp2t", b"let x = 1; // \xc3", "text/plain"),
        ("Text/CSV; charset=utf-8", b"a,b", "text/csv"),
        ("video/mp4", b"\0\0\0 ftyp", "video/mp4"),
        ("a/b\",", b"\0", "application/octet-stream"),
    ] {
        assert_eq!(detect_media_type(Some(declared), head), expected);
    }
}

#[test]
fn a_reference_becomes_the_part_that_fits_the_file() {
    let pdf = "data:application/pdf;base64,JVBERi0xLjQ=";
    let png = "data:image/png;base64,iVBORw==";
    let chat = json!({"type": "file", "file": {"file_id": name()}});
    let responses = json!({"type": "input_file", "file_id": name(), "detail": "low"});
    let claude =
        json!({"type": "document", "source": {"type": "file", "file_id": name()}, "title": "T", "cache_control": {}});
    let gemini = json!({"file_data": {"file_uri": name(), "mime_type": "a/b"}});
    let text = json!({"type": "text", "media_type": "text/plain", "data": "hi"});
    let image = json!({"type": "base64", "media_type": "image/png", "data": "iVBORw=="});
    for (wire, part, data, expected) in [
        (Wire::Chat, &chat, PDF, json!({"type": "file", "file": {"filename": "a\"b", "file_data": pdf}})),
        (Wire::Chat, &chat, PNG, json!({"type": "image_url", "image_url": {"url": png}})),
        (Wire::Chat, &chat, b"\xef\xbb\xbfhi\n", json!({"type": "text", "text": "File: a\"b\n\nhi\n"})),
        (
            Wire::Chat,
            &chat,
            b"ID3\x03",
            json!({"type": "input_audio", "input_audio": {"format": "mp3", "data": "SUQzAw=="}}),
        ),
        (
            Wire::Responses,
            &responses,
            PDF,
            json!({"type": "input_file", "filename": "a\"b", "file_data": pdf, "detail": "low"}),
        ),
        (Wire::Responses, &responses, PNG, json!({"type": "input_image", "image_url": png})),
        (Wire::Responses, &responses, b"hi", json!({"type": "input_text", "text": "File: a\"b\n\nhi"})),
        (
            Wire::Anthropic,
            &claude,
            b"hi",
            json!({"type": "document", "source": text, "title": "T", "cache_control": {}}),
        ),
        (Wire::Anthropic, &claude, PNG, json!({"type": "image", "source": image, "cache_control": {}})),
        (Wire::Gemini, &gemini, PNG, json!({"inlineData": {"mimeType": "image/png", "data": "iVBORw=="}})),
        (Wire::Gemini, &gemini, b"hi", json!({"text": "hi"})),
    ] {
        assert_eq!(inline_part(wire, part, data), expected);
    }
    let escapes = "\u{1}\u{8}\t\r\n\"\\".repeat(1_000);
    assert_eq!(inline_part(Wire::Gemini, &gemini, escapes.as_bytes())["text"], escapes);
    let error = inline(Wire::Gemini, &json!({"content": {"parts": [gemini]}}), "text/csv", b"caf\xe9;").unwrap_err();
    assert!(error.to_string().contains("is not UTF-8 text"), "{error}");
}

#[test]
fn references_are_found_in_tool_results_but_not_in_tool_arguments_or_text() {
    let count = |wire, request: Value| find_references(wire, request.to_string().as_bytes()).map(|found| found.len());
    let image = json!({"type": "image", "source": {"type": "file", "file_id": name()}});
    let nested = json!({"type": "document", "source": {"type": "content", "content": [image]}});
    let blocks = json!([
        {"type": "tool_result", "content": [image, nested]},
        {"type": "tool_use", "input": image},
        {"type": "text", "text": image.to_string()},
        {"type": "image", "source": {"type": "file", "file_id": "file_011CNha8iCJcU1wXNR6q4V8w"}},
    ]);
    assert_eq!(count(Wire::Anthropic, json!({"messages": [{"content": blocks}]})), Ok(2));
    let items = json!([
        {"type": "function_call_output", "output": [{"type": "input_image", "file_id": name()}]},
        {"type": "computer_call_output", "output": {"type": "computer_screenshot", "file_id": name()}},
    ]);
    assert_eq!(count(Wire::Responses, json!({"input": items})), Ok(2));
    let variables = json!({"city": "Oslo", "report": {"type": "input_file", "file_id": name()}});
    assert_eq!(count(Wire::Responses, json!({"prompt": {"id": "pmpt_1", "variables": variables}})), Ok(1));
    for edit in [json!({"images": [{"file_id": name()}]}), json!({"mask": {"file_id": name()}})] {
        assert!(count(Wire::Chat, edit).unwrap_err().to_string().contains("image edits"));
    }
    let part = json!({"fileData": {"fileUri": name()}});
    let contents = json!([{"parts": [{"functionResponse": {"response": part, "parts": [part]}}]}]);
    assert_eq!(count(Wire::Gemini, json!({"generateContentRequest": {"contents": contents}})), Ok(1));

    let upload = json!({"messages": [{"content": [{"type": "container_upload", "file_id": name()}]}]});
    let interpreter = json!({"tools": [{"type": "code_interpreter", "container": {"file_ids": [name()]}}]});
    for error in [count(Wire::Anthropic, upload), count(Wire::Responses, interpreter)] {
        assert!(error.unwrap_err().to_string().contains("provider-run tools"));
    }
}

#[test]
fn each_provider_has_its_own_limits() {
    let request = json!({"messages": [{"content": [{"type": "file", "file": {"file_id": name()}}]}]});
    let (_, mut pdf) = inline(Wire::Chat, &request, "", PDF).unwrap();
    for (wire, cloud, mib) in [
        (Wire::Anthropic, None, 32),
        (Wire::Anthropic, Some(Cloud::Vertex), 30),
        (Wire::Anthropic, Some(Cloud::Bedrock), 20),
        (Wire::Gemini, None, 100),
    ] {
        assert_eq!([0, 1].map(|excess| pdf.check(wire, cloud, (mib << 20) + excess).is_ok()), [true, false]);
    }
    let accepts =
        |files: &InlinedFiles| [Wire::Chat, Wire::Gemini, Wire::Anthropic].map(|to| files.check(to, None, 0).is_ok());
    pdf.add_document("application/pdf", 50 << 20);
    assert_eq!(accepts(&pdf), [false, true, true]);
    assert_eq!(accepts(&inline(Wire::Chat, &request, "video/mp4", b"\0").unwrap().1), [true, true, false]);
}

#[test]
fn media_tokens_cover_documents_but_not_text_or_encrypted_reasoning() {
    let data = "A".repeat(3_998);
    let parts = json!([{"type": "input_file", "file_data": data}, {"type": "input_text", "text": data}]);
    let request =
        json!({"input": [{"role": "user", "content": parts}, {"type": "reasoning", "encrypted_content": data}]});
    assert_eq!(media_tokens(request.to_string().as_bytes()), 1_001);
}
