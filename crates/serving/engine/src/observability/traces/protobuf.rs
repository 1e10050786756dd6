//! Encodes a batch of spans as a binary `ExportTraceServiceRequest`.
//!
//! Source of the field numbers: `trace.proto`, `resource.proto` and `common.proto` in
//! <https://github.com/open-telemetry/opentelemetry-proto>.

use super::Span;
use super::attributes::{ExportContext, OtlpValue, RESOURCE};

const VARINT: u8 = 0;
const FIXED_64: u8 = 1;
const LENGTH_DELIMITED: u8 = 2;
const STATUS_CODE_ERROR: u64 = 2;

pub(super) fn encode_batch(spans: &[Span], context: &ExportContext<'_>) -> Vec<u8> {
    let mut out = Vec::with_capacity(200 + spans.len() * 500);
    put_message(&mut out, 1, |resource_spans| {
        put_message(resource_spans, 1, |resource| {
            RESOURCE.into_iter().for_each(|(name, value)| put_attribute(resource, 1, name, value));
        });
        put_message(resource_spans, 2, |scope_spans| {
            put_message(scope_spans, 1, |scope| put_bytes(scope, 1, b"tokligence"));
            for span in spans {
                put_message(scope_spans, 2, |out| put_span(out, span, context));
            }
        });
    });
    out
}

fn put_span(out: &mut Vec<u8>, span: &Span, context: &ExportContext<'_>) {
    put_bytes(out, 1, &span.trace);
    put_bytes(out, 2, &span.id.to_be_bytes());
    if let Some(parent) = span.parent {
        put_bytes(out, 4, &parent.to_be_bytes());
    }
    put_message(out, 5, |name| {
        name.extend_from_slice(span.name.0.as_bytes());
        if let Some(subject) = &span.name.1 {
            name.push(b' ');
            name.extend_from_slice(subject.as_bytes());
        }
    });
    put_integer(out, 6, span.kind as u64);
    put_fixed(out, 7, context.unix_ns(span.started_us));
    put_fixed(out, 8, context.unix_ns(span.ended_us));
    for attribute in span.all_attributes() {
        context.convert(attribute, |name, value| put_attribute(out, 9, name, value));
    }
    if span.is_error {
        put_message(out, 15, |status| put_integer(status, 3, STATUS_CODE_ERROR));
    }
}

fn put_attribute(out: &mut Vec<u8>, field: u8, name: &str, value: OtlpValue<'_>) {
    put_message(out, field, |key_value| {
        put_bytes(key_value, 1, name.as_bytes());
        put_message(key_value, 2, |any_value| match value {
            OtlpValue::String(text) => put_bytes(any_value, 1, text.as_bytes()),
            OtlpValue::Strings(texts) => put_message(any_value, 5, |array| {
                for text in texts {
                    put_message(array, 1, |element| put_bytes(element, 1, text.as_bytes()));
                }
            }),
            OtlpValue::Bool(flag) => put_integer(any_value, 2, flag.into()),
            OtlpValue::Int(number) => put_integer(any_value, 3, number),
            OtlpValue::Double(number) => put_fixed(any_value, 4, number.to_bits()),
        });
    });
}

/// Writes a length-delimited field whose content `write` appends.
fn put_message(out: &mut Vec<u8>, field: u8, write: impl FnOnce(&mut Vec<u8>)) {
    put_tag(out, field, LENGTH_DELIMITED);
    let start = out.len();
    write(out);
    let end = out.len();
    // The length is known only now. It is appended, and then moved in front of the content.
    put_varint(out, (end - start) as u64);
    let length_bytes = out.len() - end;
    out[start..].rotate_right(length_bytes);
}

fn put_bytes(out: &mut Vec<u8>, field: u8, bytes: &[u8]) {
    put_tag(out, field, LENGTH_DELIMITED);
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn put_integer(out: &mut Vec<u8>, field: u8, number: u64) {
    put_tag(out, field, VARINT);
    put_varint(out, number);
}

fn put_fixed(out: &mut Vec<u8>, field: u8, bits: u64) {
    put_tag(out, field, FIXED_64);
    out.extend_from_slice(&bits.to_le_bytes());
}

/// Writes the tag of a field. All field numbers that are used here are below 16, so the tag is one byte.
fn put_tag(out: &mut Vec<u8>, field: u8, wire_type: u8) {
    out.push(field << 3 | wire_type);
}

fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

#[cfg(test)]
mod tests {
    use super::super::names::NameCache;
    use super::super::{AttributeValue, SpanKind};
    use super::*;
    use std::sync::Arc;

    #[test]
    fn a_list_is_encoded_as_an_array_of_strings() {
        let mut out = Vec::new();
        put_attribute(&mut out, 9, "a", OtlpValue::Strings(&["stop"]));
        assert_eq!(hex::encode(out), "4a0f0a0161120a2a080a060a0473746f70");
    }

    /// The expected bytes were produced by the official `opentelemetry-proto` package for Python.
    #[test]
    fn a_span_is_encoded_like_the_reference_implementation() {
        let span = Span {
            trace: [0x4b; 16],
            id: 0xab,
            parent: Some(0xcd),
            name: ("chat", Some("m".into())),
            kind: SpanKind::Client,
            started_us: 5,
            ended_us: 1_005,
            attributes: vec![
                ("a", AttributeValue::Number(300)),
                ("b", AttributeValue::Flag(true)),
                ("c", AttributeValue::NanoUsd(250_000_000)),
            ],
            shared: Arc::new([("d", AttributeValue::Text("x".repeat(200).into()))]),
            is_error: true,
        };
        let mut out = Vec::new();
        put_span(&mut out, &span, &ExportContext { epoch_us: 1_000, names: &NameCache::new() });
        let expected = [
            "0a104b4b4b4b4b4b4b4b4b4b4b4b4b4b4b4b120800000000000000ab220800000000000000cd2a0663686174206d300339c8",
            "550f00000000004108981e00000000004a080a0161120318ac024a070a0162120210014a0e0a0163120921000000000000d0",
            "3f4ad1010a016412cb010ac801",
            &"78".repeat(200),
            "7a021802",
        ];
        assert_eq!(hex::encode(out), expected.concat());
    }
}
