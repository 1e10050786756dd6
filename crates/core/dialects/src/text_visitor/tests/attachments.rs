//! Tests how attached files are classified, and the notices that replace them.

use super::*;

const PDF: &[u8] = b"%PDF-1.4 (a secret)";
const PNG: &[u8] = b"\x89PNG\r\n\x1a\n";

/// A visitor that redacts the word `secret`, replaces every document, and records what it cannot read.
#[derive(Default)]
struct Redactor(Vec<(Unreadable, bool)>);

impl TextVisitor for Redactor {
    fn visit_text(&mut self, _: &TextContext<'_>, text: &str) -> Option<String> {
        text.contains("secret").then(|| text.replace("secret", "<S>"))
    }

    fn visit_unreadable(&mut self, content: Unreadable, can_replace: bool) -> bool {
        self.0.push((content, can_replace));
        content == Unreadable::Document && can_replace
    }
}

/// Returns the body that is forwarded, with each notice shortened to `NOTICE`, and the unreadable content.
fn redact(body: &Json) -> (Json, Vec<(Unreadable, bool)>) {
    let mut redactor = Redactor::default();
    let sent = visit(&body.to_string(), &mut redactor).unwrap_or_else(|| body.to_string());
    let sent = sent.replace(&STANDARD.encode(attachment::DOCUMENT_NOTICE), "ENCODED");
    (serde_json::from_str(&sent.replace(attachment::DOCUMENT_NOTICE, "NOTICE")).unwrap(), redactor.0)
}

fn url(label: &str, bytes: &[u8]) -> String {
    format!("data:{label};base64,{}", STANDARD.encode(bytes))
}

fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(to_bytes).collect()
}

#[test]
fn text_is_redacted_in_its_own_encoding_whatever_its_media_type() {
    let encodings: [fn(&str) -> Vec<u8>; 4] = [
        |text| text.into(),
        |text| format!("\u{feff}{text}").into(),
        |text| utf16(&format!("\u{feff}{text}"), u16::to_le_bytes),
        |text| utf16(&format!("\u{feff}{text}"), u16::to_be_bytes),
    ];
    for label in ["text/csv", "application/vnd.ms-excel", "application/pdf", "image/png", "audio/wav", ""] {
        for encode in encodings {
            let body = |text| {
                let file = url(label, &encode(text));
                json!([{"type": "input_file", "file_data": file}, {"image_url": {"url": file}}, {"content": file}])
            };
            assert_eq!(redact(&body("Zoë secret")), (body("Zoë <S>"), vec![]), "{label}");
        }
    }
    let bare = |data: &str| json!({"type": "file", "file": {"file_data": data}});
    assert_eq!(redact(&bare("YSBzZWNy\r\nZXQ")).0, bare(&STANDARD.encode("a <S>")));
}

#[test]
fn the_bytes_decide_between_media_and_a_document() {
    use Unreadable::{Document, Media};
    for (label, bytes, expected) in [
        ("application/octet-stream", PNG.to_vec(), Media),
        ("image/jpeg", PNG.repeat(500), Media),
        ("audio/pcm", vec![0; 8], Media),
        ("video/mp4", b"\0\0\0 ftyp".to_vec(), Media),
        ("text/plain", PDF.to_vec(), Document),
        ("image/heic", PDF.to_vec(), Document),
        ("text/csv", b"Zo\xeb secret".to_vec(), Document),
        ("image/png", b"Zo\xeb secret".to_vec(), Document),
        ("audio/mpeg", b"Zo\xeb secret".to_vec(), Document),
        ("text/csv", utf16("a secret", u16::to_le_bytes), Document),
        ("image/png", utf16("a secret", u16::to_le_bytes), Document),
        ("text/plain", br"{\rtf1 ann\'40acme.com}".to_vec(), Document),
        ("message/rfc822", b"To: x\r\nContent-Transfer-Encoding: BASE64\r\n\r\nYW5u".to_vec(), Document),
        ("application/zip", b"PK\x03\x04\0".to_vec(), Document),
    ] {
        let body = json!({"type": "input_image", "image_url": url(label, &bytes)});
        assert_eq!(redact(&body).1, [(expected, true)], "{label} {bytes:?}");
    }
}

#[test]
fn a_notice_replaces_a_document_in_every_api_format() {
    let data = STANDARD.encode(PDF);
    let pdf = url("application/pdf", PDF);
    let link = "https://example.com/secret.pdf";
    let check = |wrap: fn(Json) -> Json, notice: Json, parts: &[Json]| {
        for part in parts {
            assert_eq!(
                redact(&wrap(part.clone())),
                (wrap(notice.clone()), vec![(Unreadable::Document, true)]),
                "{part}"
            );
        }
    };
    let message = |part| json!({"messages": [{"role": "user", "content": [part, {"type": "text", "text": "hi"}]}]});
    let parts = [
        json!({"type": "file", "file": {"filename": "secret", "file_data": pdf}}),
        json!({"type": "file", "file": {"file_data": data}}),
        json!({"type": "file", "file": {"file_id": "file-1"}}),
        json!({"type": "image_url", "image_url": {"url": pdf}}),
        json!({"type": "document_url", "document_url": link}),
        json!({"type": "container_upload", "file_id": "file_1"}),
        json!({"type": "image", "source": {"type": "base64", "media_type": "image/png", "data": data}}),
    ];
    check(message, json!({"type": "text", "text": "NOTICE"}), &parts);
    let sources = [
        json!({"type": "base64", "media_type": "application/pdf", "data": data}),
        json!({"type": "url", "url": link}),
        json!({"type": "file", "file_id": "file_1"}),
    ];
    let result = |source| json!({"type": "tool_result", "content": [{"type": "document", "source": source}]});
    check(result, json!({"type": "text", "media_type": "text/plain", "data": "NOTICE"}), &sources);
    let output = |part| json!({"input": [{"type": "function_call_output", "output": [part]}]});
    let parts = [("file_data", pdf.as_str()), ("file_url", link), ("file_id", "file-1")];
    let parts = parts.map(|(name, value)| json!({"type": "input_file", name: value}));
    check(output, json!({"type": "input_text", "text": "NOTICE"}), &parts);
    let parts = [
        json!({"inlineData": {"mimeType": "application/pdf", "data": data}}),
        json!({"file_data": {"file_uri": link}}),
    ];
    check(|part| json!({"contents": [{"parts": [part]}]}), json!({"text": "NOTICE"}), &parts);
    let response = |part| json!({"functionResponse": {"name": "f", "parts": [part]}});
    check(response, json!({"inlineData": {"mimeType": "text/plain", "data": "ENCODED"}}), &parts);
    let tool_data = |data| json!({"name": "", "arguments": {"contents": [data]}});
    let resource = json!({"uri": "file:///a", "mimeType": "application/pdf", "blob": data});
    check(tool_data, json!({"uri": "file:///a", "mimeType": "text/plain", "text": "NOTICE"}), &[resource]);
    check(tool_data, json!({"uri": "file:///a", "text": "NOTICE"}), &[json!({"uri": "file:///a", "blob": data})]);
    check(tool_data, json!("NOTICE"), &[json!(pdf)]);
}

#[test]
fn a_document_outside_a_message_has_no_notice() {
    for body in [
        json!({"document": {"type": "document_url", "document_url": "https://example.com/a.pdf"}}),
        json!({"tools": [{"type": "code_interpreter", "container": {"type": "auto", "file_ids": ["file-1"]}}]}),
    ] {
        assert_eq!(redact(&body), (body.clone(), vec![(Unreadable::Document, false)]));
    }
}

#[test]
fn citations_metadata_and_tool_arguments_attach_nothing() {
    let arguments = json!({"file_id": "f", "file_url": "https://a.de", "mimeType": "text/plain", "data": "hello123"});
    for body in [
        json!({"annotations": [{"type": "file_citation", "file_id": "file-1"}]}),
        json!({"metadata": {"file_url": "https://a.de", "file_ids": "f"}}),
        json!({"type": "tool_use", "name": "f", "input": arguments}),
        json!({"name": "f", "arguments": json!({"type": "input_file", "file_id": "f"}).to_string()}),
    ] {
        assert_eq!(redact(&body), (body.clone(), vec![]));
    }
}
