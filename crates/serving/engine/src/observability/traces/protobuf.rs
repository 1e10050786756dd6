//! Encodes a batch of spans as a binary `ExportTraceServiceRequest`.

use super::Span;
use super::attributes::{ExportContext, OtlpValue, RESOURCE};
use proto::otlp::{self, AnyValue, ArrayValue, KeyValue, Status, Value};

const STATUS_CODE_ERROR: i32 = 2;

pub(super) fn encode_batch(spans: &[Span], context: &ExportContext<'_>) -> Vec<u8> {
    let resource = RESOURCE.map(|(name, value)| to_key_value(name, value));
    otlp::encode_export(resource.into(), "tokligence", spans.iter().map(|span| to_span(span, context)).collect())
}

fn to_span(span: &Span, context: &ExportContext<'_>) -> otlp::Span {
    let mut attributes = Vec::new();
    for attribute in span.all_attributes() {
        context.convert(attribute, |name, value| attributes.push(to_key_value(name, value)));
    }
    let (operation, subject) = &span.name;
    otlp::Span {
        trace_id: span.trace.into(),
        span_id: span.id.to_be_bytes().into(),
        parent_span_id: span.parent.map(|id| id.to_be_bytes().into()),
        name: subject.as_ref().map_or_else(|| (*operation).to_owned(), |subject| format!("{operation} {subject}")),
        kind: span.kind as i32,
        start_time_unix_nano: context.unix_ns(span.started_us),
        end_time_unix_nano: context.unix_ns(span.ended_us),
        attributes,
        status: span.is_error.then_some(Status { code: STATUS_CODE_ERROR }),
    }
}

fn to_key_value(name: &str, value: OtlpValue<'_>) -> KeyValue {
    KeyValue { key: name.to_owned(), value: to_any_value(value) }
}

fn to_any_value(value: OtlpValue<'_>) -> AnyValue {
    let value = match value {
        OtlpValue::String(text) => Value::String(text.to_owned()),
        OtlpValue::Strings(texts) => {
            let values = texts.iter().map(|text| to_any_value(OtlpValue::String(text))).collect();
            Value::Array(ArrayValue { values })
        }
        OtlpValue::Bool(flag) => Value::Bool(flag),
        OtlpValue::Int(number) => Value::Int(number.cast_signed()),
        OtlpValue::Double(number) => Value::Double(number),
    };
    AnyValue { value: Some(value) }
}

#[cfg(test)]
mod tests {
    use super::super::names::NameCache;
    use super::super::{AttributeValue, SpanKind};
    use super::*;
    use std::sync::Arc;

    #[test]
    fn a_list_is_encoded_as_an_array_of_strings() {
        let export = otlp::encode_export(vec![to_key_value("a", OtlpValue::Strings(&["stop"]))], "s", Vec::new());
        assert_eq!(hex::encode(export), "0a1a0a110a0f0a0161120a2a080a060a0473746f7012050a030a0173");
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
        let out = hex::encode(encode_batch(&[span], &ExportContext { epoch_us: 1_000, names: &NameCache::new() }));
        let expected = [
            "0a104b4b4b4b4b4b4b4b4b4b4b4b4b4b4b4b120800000000000000ab220800000000000000cd2a0663686174206d300339c8",
            "550f00000000004108981e00000000004a080a0161120318ac024a070a0162120210014a0e0a0163120921000000000000d0",
            "3f4ad1010a016412cb010ac801",
            &"78".repeat(200),
            "7a021802",
        ];
        // The span is the last field of the request, after its tag and its length of 317 bytes.
        assert!(out.ends_with(&format!("12bd02{}", expected.concat())), "{out}");
    }
}
