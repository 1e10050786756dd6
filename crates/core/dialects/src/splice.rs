//! Makes minimal in-place edits to a client's request body.
//!
//! The edits set the model, add a missing output token limit, and request usage at the end of a stream. Bytes outside
//! the edits are preserved.

use super::fields::Fields;
use super::json::{self, range_in};
use super::json_writer::quoted;
use super::request_outline::{IncludeUsage, RequestOutline};
use super::{Wire, models};
use crate::chat::{Effort, RequestChanges, Thinking};
use crate::segmented_bytes::SegmentedBytes;
use crate::thinking_form::adapt_thinking;
use crate::tokens::INLINE_BYTES_MAX;
use bytes::Bytes;
use simdutf8::basic::from_utf8;
use std::ops::Range;

/// Prepares a request for an upstream that uses the client's API format, by editing only the affected bytes of `body`,
/// e.g. the model name and the output token limit. Returns the new body, and the new JSON value of a reasoning setting
/// that the model does not support.
pub(crate) fn splice(
    outline: &RequestOutline,
    body: &Bytes,
    changes: RequestChanges<'_>,
) -> (SegmentedBytes, Option<String>) {
    let mut edits: Vec<(Range<usize>, String)> = Vec::new();
    let mut first = String::new();
    if outline.params.model != changes.model || outline.model_ranges.len() > 1 {
        let name = quoted(changes.model);
        edits.extend(outline.model_ranges.iter().map(|at| (at.clone(), name.clone())));
    }
    if outline.kind.is_some() && outline.model_ranges.is_empty() {
        first = format!(r#""model":{},"#, quoted(changes.model));
    }
    splice_output_caps(outline, changes, &mut edits, &mut first);
    if outline.wire == Wire::Chat {
        rename_output_caps(outline, body, changes, &mut edits);
    }
    let thinking = thinking_edit(outline, body, changes);
    edits.extend(thinking.clone());
    if outline.wire == Wire::Chat && !changes.profile.developer {
        edits.extend(outline.developer_role_ranges(body).into_iter().map(|at| (at, "\"system\"".to_owned())));
    }
    if outline.wire == Wire::Chat && outline.params.stream && changes.profile.stream_options {
        if outline.stream_options.is_empty() {
            first.push_str(r#""stream_options":{"include_usage":true},"#);
        }
        for at in &outline.stream_options {
            edits.extend(include_usage_edits(body, at));
        }
    }
    if !first.is_empty() {
        edits.push((outline.fields_start..outline.fields_start, first));
    }
    (apply_edits(body, edits), thinking.map(|(_, value)| value))
}

/// Adds edits to `edits` that give the request's output token limit the field name that the server understands. Some
/// servers reject the other name, and some, such as Ollama, ignore it.
fn rename_output_caps(
    outline: &RequestOutline,
    body: &Bytes,
    changes: RequestChanges<'_>,
    edits: &mut Vec<(Range<usize>, String)>,
) {
    let field = changes.output_field;
    if outline.kind.is_some() || outline.caps.iter().all(|cap| cap.name == field) {
        return;
    }
    let is_renamed = match field {
        // A proxy in front of OpenAI would pass on a name that OpenAI's reasoning models reject.
        "max_tokens" => {
            !models::is_openai_reasoning_model(changes.model) && outline.caps.iter().all(|cap| cap.name != field)
        }
        _ => changes.profile.needs_max_completion_tokens(),
    };
    for cap in outline.caps.iter().filter(|cap| is_renamed && cap.name != field) {
        // The name may be written with escapes, but it contains no quotes.
        let mut quotes = memchr::memrchr_iter(b'"', &body[..cap.value.start]);
        if let (Some(end), Some(start)) = (quotes.next(), quotes.next()) {
            edits.push((start..end + 1, quoted(field)));
        }
    }
}

/// Returns an edit, as a byte range and its new text, that replaces the client's reasoning setting with one that the
/// model supports. Returns `None` if no change is needed.
fn thinking_edit(
    outline: &RequestOutline,
    body: &Bytes,
    changes: RequestChanges<'_>,
) -> Option<(Range<usize>, String)> {
    let member = |name: &str| from_utf8(&body[outline.field_range(name)?]).ok();
    let raw = match outline.wire {
        Wire::Chat => member("reasoning_effort")?,
        Wire::Responses => Fields::parse("", member("reasoning")?).ok()?.take("effort")?,
        Wire::Anthropic if changes.profile.is_claude() => {
            let raw = member("thinking")?;
            return Some((range_in(body, raw), adapt_thinking(&changes.profile, raw)?));
        }
        _ => return None,
    };
    let word = raw.trim_matches('"');
    let thinking = if word == "none" { Thinking::Off } else { Thinking::Effort(Effort::parse(word)?) };
    let supported = changes.profile.nearest_effort(thinking).filter(|supported| *supported != word)?;
    Some((range_in(body, raw), quoted(supported)))
}

/// Computes the changes that set the request's output token limit to `changes.output_max`. Changes within the existing
/// JSON are added to `edits`. A new top-level field is appended to `first`, the text that is inserted at the start of
/// the body.
///
/// If the limit field is duplicated, any `null` duplicate is overwritten too, because an upstream that reads it would
/// apply no limit.
fn splice_output_caps(
    outline: &RequestOutline,
    changes: RequestChanges<'_>,
    edits: &mut Vec<(Range<usize>, String)>,
    first: &mut String,
) {
    if outline.wire.is_embedding() {
        return;
    }
    let (parent, field) = outline.wire.output_cap_location().unwrap_or(("", changes.output_field));
    let Some(cap) = changes.output_max else { return };
    let is_capped = outline.params.output_max.is_some();
    // Replace the client's limit if a strict allowance lowered it, or if it is below the model's minimum.
    let min = changes.profile.output_min;
    let is_lowered = outline.params.output_max.is_some_and(|outline| outline > cap || outline > 0 && outline < min);
    if !is_capped || is_lowered || outline.caps.len() > 1 {
        let nulls = outline.caps.iter().filter(|cap| cap.is_null || is_lowered);
        edits.extend(nulls.map(|at| (at.value.clone(), cap.to_string())));
    }
    if !is_capped && outline.caps.is_empty() && outline.cap_parents.is_empty() {
        first.push_str(&match parent {
            "" => format!("{}:{cap},", quoted(field)),
            parent => format!(r#""{parent}":{{"{field}":{cap}}},"#),
        });
        return;
    }
    for parent in &outline.cap_parents {
        let comma = if parent.is_empty { "" } else { "," };
        edits.push((parent.fields_start..parent.fields_start, format!(r#""{field}":{cap}{comma}"#)));
    }
}

fn include_usage_edits(body: &Bytes, at: &Range<usize>) -> Vec<(Range<usize>, String)> {
    let raw = from_utf8(&body[at.clone()]).expect("the body was read as UTF-8");
    let Ok(members) = json::members::<IncludeUsage>(raw) else {
        return vec![(at.clone(), r#"{"include_usage":true}"#.to_owned())];
    };
    if members.is_empty() {
        let comma = if raw[1..].trim_start() == "}" { "" } else { "," };
        return vec![(at.start + 1..at.start + 1, format!(r#""include_usage":true{comma}"#))];
    }
    let off = members.iter().filter(|member| member.raw != "true").map(|member| range_in(raw, member.raw));
    off.map(|part| (at.start + part.start..at.start + part.end, "true".to_owned())).collect()
}

/// Replaces each byte range in `edits` with its new text. For a large body, the result shares the unchanged bytes with
/// `body`. A small body is copied instead, which is cheaper than sending it in segments.
fn apply_edits(body: &Bytes, mut edits: Vec<(Range<usize>, String)>) -> SegmentedBytes {
    if edits.is_empty() {
        return body.clone().into();
    }
    // An insertion sorts before a replacement at the same offset.
    edits.sort_by_key(|(at, _)| (at.start, at.end));
    let mut from = 0;
    if body.len() > INLINE_BYTES_MAX {
        let mut pieces = SegmentedBytes::default();
        for (at, text) in edits {
            pieces.push(body.slice(from..at.start));
            pieces.push(text.into());
            from = at.end;
        }
        pieces.push(body.slice(from..));
        return pieces;
    }
    let added: usize = edits.iter().map(|(_, text)| text.len()).sum();
    let mut out = Vec::with_capacity(body.len() + added);
    for (at, text) in edits {
        out.extend_from_slice(&body[from..at.start]);
        out.extend_from_slice(text.as_bytes());
        from = at.end;
    }
    out.extend_from_slice(&body[from..]);
    Bytes::from(out).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chat::PromptCaching;
    use crate::openai::parse_outline as read;
    use proptest::prelude::*;
    use serde_json::{Map, Value, json};

    fn spliced(body: &str, model: &str) -> String {
        let body = Bytes::copy_from_slice(body.as_bytes());
        let read = read(&body).unwrap();
        let output_max = Some(read.params.output_max.unwrap_or(1_024));
        let profile = crate::models::Profile::lookup(Wire::Chat, Some("api.openai.com"), model);
        let changes =
            RequestChanges { model, output_max, output_field: "max_tokens", profile, caching: PromptCaching::Off };
        String::from_utf8(splice(&read, &body, changes).0.to_bytes().to_vec()).unwrap()
    }

    #[test]
    fn a_cap_that_is_the_first_field_of_a_stream_request_is_renamed() {
        let body =
            Bytes::from(r#"{"max_tokens":50,"model":"o3","messages":[{"role":"user","content":"a"}],"stream":true}"#);
        let profile = crate::models::Profile::lookup(Wire::Chat, Some("api.openai.com"), "o3");
        let output_max = Some(50);
        let output_field = "max_completion_tokens";
        let changes = RequestChanges { model: "o3", output_max, output_field, profile, caching: PromptCaching::Off };
        let written = splice(&read(&body).unwrap(), &body, changes).0.to_bytes();
        assert!(written.starts_with(br#"{"stream_options":{"include_usage":true},"max_completion_tokens":50,"#));
    }

    #[test]
    fn only_required_edits_are_made() {
        let messages = r#""messages":[{"role":"user","content":"model"}]"#;
        for (sent, expected) in [
            (r#"{"model":"m",M,"max_tokens":7}"#, r#"{"model":"m",M,"max_tokens":7}"#),
            (r#"{"model":"m",M}"#, r#"{"max_tokens":1024,"model":"m",M}"#),
            (r#" { "model" : "a" , M , "n":1}"#, r#" {"max_tokens":1024, "model" : "m" , M , "n":1}"#),
            (r#"{"model":"a","model":"b",M,"max_tokens":7}"#, r#"{"model":"m","model":"m",M,"max_tokens":7}"#),
            (
                r#"{"x":{"model":"a"},"mod\u0065l":"a",M,"max_tokens":7}"#,
                r#"{"x":{"model":"a"},"mod\u0065l":"m",M,"max_tokens":7}"#,
            ),
            (r#"{"model":"m",M,"max_tokens":null}"#, r#"{"model":"m",M,"max_tokens":1024}"#),
            (r#"{"model":"m",M,"max_tokens":null,"max_tokens":7}"#, r#"{"model":"m",M,"max_tokens":7,"max_tokens":7}"#),
            (
                r#"{"model":"m",M,"max_tokens":7,"stream":true}"#,
                r#"{"stream_options":{"include_usage":true},"model":"m",M,"max_tokens":7,"stream":true}"#,
            ),
            (
                r#"{"model":"m",M,"max_tokens":7,"stream":true,"stream_options":{ }}"#,
                r#"{"model":"m",M,"max_tokens":7,"stream":true,"stream_options":{"include_usage":true }}"#,
            ),
            (
                r#"{"model":"m",M,"max_tokens":7,"stream":true,"stream_options":{"x":1,"include_usage":false}}"#,
                r#"{"model":"m",M,"max_tokens":7,"stream":true,"stream_options":{"x":1,"include_usage":true}}"#,
            ),
            (
                r#"{"model":"m",M,"max_tokens":7,"stream":true,"stream_options":{"x":1}}"#,
                r#"{"model":"m",M,"max_tokens":7,"stream":true,"stream_options":{"include_usage":true,"x":1}}"#,
            ),
            (
                r#"{"model":"m",M,"max_tokens":7,"stream":true,"stream_options":null}"#,
                r#"{"model":"m",M,"max_tokens":7,"stream":true,"stream_options":{"include_usage":true}}"#,
            ),
        ] {
            assert_eq!(spliced(&sent.replace('M', messages), "m"), expected.replace('M', messages));
        }
    }

    fn value() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            "[a-z\"\\\\é\\n{}:,]{0,12}".prop_map(Value::from),
        ];
        leaf.prop_recursive(3, 24, 4, |inner| {
            let name = prop_oneof![Just("model".to_owned()), Just("n".to_owned()), "[a-z\"]{0,6}"];
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
                prop::collection::btree_map(name, inner, 0..4).prop_map(|map| Value::Object(map.into_iter().collect())),
            ]
        })
    }

    fn sent() -> impl Strategy<Value = Map<String, Value>> {
        let known = (
            "[a-z\"é]{1,8}",
            value(),
            prop::option::of(prop_oneof![Just(Value::Null), (1u64..9_999).prop_map(Value::from)]),
            prop::option::of(any::<bool>()),
            prop::option::of(prop_oneof![Just(json!({})), Just(json!({"include_usage": false})), Just(Value::Null)]),
        );
        (known, prop::collection::btree_map("x_[a-z]{0,6}", value(), 0..5)).prop_map(|(known, others)| {
            let (model, content, max_tokens, stream, options) = known;
            let mut map: Map<String, Value> = others.into_iter().collect();
            map.insert("model".into(), model.into());
            map.insert("messages".into(), json!([{"role": "user", "content": content}]));
            map.extend(max_tokens.map(|max| ("max_tokens".to_owned(), max)));
            map.extend(stream.map(|stream| ("stream".to_owned(), stream.into())));
            map.extend(options.map(|options| ("stream_options".to_owned(), options)));
            map
        })
    }

    proptest! {
        #[test]
        fn a_spliced_body_differs_only_in_the_changed_fields(sent in sent(), pretty in any::<bool>()) {
            let body = if pretty { serde_json::to_string_pretty(&sent) } else { serde_json::to_string(&sent) }.unwrap();
            let got: Map<String, Value> = serde_json::from_str(&spliced(&body, "upstream")).unwrap();
            let mut expected = sent.clone();
            expected.insert("model".into(), "upstream".into());
            if sent.get("max_tokens").is_none_or(Value::is_null) {
                expected.insert("max_tokens".into(), 1_024.into());
            }
            if sent.get("stream") == Some(&Value::Bool(true)) {
                expected.insert("stream_options".into(), json!({"include_usage": true}));
            }
            prop_assert_eq!(got, expected);
        }

        #[test]
        fn a_body_that_needs_no_change_keeps_every_byte(mut sent in sent()) {
            sent.insert("max_tokens".into(), 5.into());
            sent.remove("stream");
            let body = serde_json::to_string_pretty(&sent).unwrap();
            prop_assert_eq!(spliced(&body, sent["model"].as_str().unwrap()), body);
        }

        #[test]
        fn arbitrary_bytes_never_panic(body in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = read(&body);
        }
    }
}
