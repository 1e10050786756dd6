//! Removes media and redacted values from JSON text before it is stored. Everything else keeps its bytes and its order.

use firewall::concealer::Concealer;

/// The fields in which the supported API formats carry base64 images, audio and files.
const MEDIA_FIELDS: [&str; 15] = [
    "audio",
    "audio_url",
    "b64_json",
    "blob",
    "data",
    "file_data",
    "image",
    "image_base64",
    "image_url",
    "images",
    "partial_image_b64",
    "result",
    "uri",
    "url",
    "video_url",
];

/// The length from which base64 text in one of the `MEDIA_FIELDS` is treated as media. A hash or an ID is shorter.
const MEDIA_CHARS_MIN: usize = 256;

/// Returns the valid JSON text `json` with each media value replaced by its size, and with each value that `concealer`
/// finds replaced by its placeholder.
pub(super) fn scrub(json: &str, concealer: Option<&Concealer>) -> String {
    let mut out = String::new();
    let mut field = "";
    let mut rest = json;
    while let Some(start) = rest.find('"') {
        let Some(end) = string_end(rest, start) else { break };
        out.push_str(&rest[..start]);
        let literal = &rest[start..end];
        let escaped = &literal[1..literal.len() - 1];
        rest = &rest[end..];
        let media = MEDIA_FIELDS.contains(&field).then(|| omit_media(escaped)).flatten();
        out.push_str(&media.or_else(|| conceal(literal, concealer?)).unwrap_or_else(|| literal.to_owned()));
        if rest.trim_start().starts_with(':') {
            field = escaped;
        }
    }
    out + rest
}

/// Returns the offset after the closing quote of the string that opens at `start`.
fn string_end(text: &str, start: usize) -> Option<usize> {
    let mut at = start + 1;
    loop {
        at += memchr::memchr2(b'"', b'\\', text.as_bytes().get(at..)?)?;
        if text.as_bytes()[at] == b'"' {
            return Some(at + 1);
        }
        at += 2;
    }
}

/// Returns the string literal that replaces base64 data or a data URL, or `None` for any other text.
fn omit_media(escaped: &str) -> Option<String> {
    let data_start = match escaped.starts_with("data:") {
        true => escaped.find(";base64,")? + ";base64,".len(),
        false => 0,
    };
    let (prefix, data) = escaped.split_at(data_start);
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=-_\\".contains(&byte);
    (data.len() >= MEDIA_CHARS_MIN && data.bytes().all(is_base64))
        .then(|| format!("\"{prefix}[{} base64 characters omitted]\"", data.len()))
}

/// Returns the string literal with placeholders instead of redacted values, or `None` if it contains no such value.
fn conceal(literal: &str, concealer: &Concealer) -> Option<String> {
    // A string with an unpaired surrogate cannot be decoded, so its escaped form is searched.
    let text = serde_json::from_str::<String>(literal).unwrap_or_else(|_| literal[1..literal.len() - 1].to_owned());
    Some(serde_json::Value::from(concealer.conceal(&text)?).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use firewall::builtin::DataClass;
    use firewall::placeholder::Placeholders;

    #[test]
    fn media_is_omitted_but_a_base64_prompt_is_kept() {
        let data = "QUJD".repeat(64);
        let json = |media: &str| {
            let others = format!(r#""z": "a\"b\\", "data": "QUJD", "text": "{data}""#);
            format!(r#"{{{others}, "url": "data:image/png;base64,{media}", "images": ["{media}"]}}"#)
        };
        assert_eq!(scrub(&json(&data), None), json("[256 base64 characters omitted]"));
    }

    #[test]
    fn a_redacted_value_is_found_behind_json_escapes() {
        let mut placeholders = Placeholders::new([1; 32]);
        let name = placeholders.redact("name", DataClass::Personal, "Zoë \"Z\"").to_owned();
        let concealer = Concealer::new([&placeholders]).unwrap();
        let json = r#"["Hi Zo\u00eb \"Z\"", "{\"to\":\"Zoë \\\"Z\\\"\"}", "\ud800 Zoë \"Z\""]"#;
        let expected = format!(r#"["Hi {name}", "{{\"to\":\"{name}\"}}", "\\ud800 {name}"]"#);
        assert_eq!(scrub(json, concealer.as_ref()), expected);
    }
}
