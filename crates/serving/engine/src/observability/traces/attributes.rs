//! The values of span attributes, and their conversion to the types that OTLP can encode.
//!
//! A request stores values in the form that it already has. Only the export task formats them.

use super::content::Content;
use super::names::NameCache;
use ledger::model::Scope;
use std::sync::Arc;
use store::usage::RequestId;

/// The value of a span attribute.
#[derive(Clone, Debug)]
pub enum AttributeValue {
    Text(Arc<str>),
    StaticText(&'static str),
    StaticTexts(Box<[&'static str]>),
    Request(RequestId),
    /// An ID, which is exported in hexadecimal.
    Id([u8; 16]),
    /// A user or a team, whose current name is exported.
    Name(Scope),
    Number(u64),
    Flag(bool),
    /// A duration in microseconds, which is exported in seconds.
    DurationUs(u64),
    /// An amount in nano-USD, which is exported in USD.
    NanoUsd(u64),
    /// A boot clock time in microseconds, which is exported in RFC 3339 format.
    TimeUs(u64),
    /// A captured request or response body. When the span is exported, the body is converted to `gen_ai.*` attributes,
    /// so the attribute name stored with this value is ignored.
    Content(Arc<Content>),
}

/// The name and value of a span attribute.
pub type Attribute = (&'static str, AttributeValue);

/// An attribute value as one of the types of OTLP's `AnyValue`.
#[derive(Clone, Copy, Debug)]
pub(super) enum OtlpValue<'a> {
    String(&'a str),
    Strings(&'a [&'static str]),
    Bool(bool),
    Int(u64),
    Double(f64),
}

/// The attributes that describe this program in every batch.
pub(super) const RESOURCE: [(&str, OtlpValue<'static>); 2] = [
    ("service.name", OtlpValue::String("tokligence-gateway")),
    ("service.version", OtlpValue::String(env!("CARGO_PKG_VERSION"))),
];

/// The data that is needed to format the spans of one batch.
pub(super) struct ExportContext<'a> {
    /// The offset that converts boot clock times to wall-clock times.
    pub(super) epoch_us: u64,
    pub(super) names: &'a NameCache,
}

impl ExportContext<'_> {
    /// Converts a boot clock time to nanoseconds since the Unix epoch.
    pub(super) fn unix_ns(&self, boot_us: u64) -> u64 {
        (self.epoch_us + boot_us) * 1_000
    }

    /// Calls `write` with each OTLP attribute that `attribute` stands for.
    pub(super) fn convert(&self, (name, value): &Attribute, mut write: impl FnMut(&str, OtlpValue<'_>)) {
        match value {
            AttributeValue::Text(text) => write(name, OtlpValue::String(text)),
            AttributeValue::StaticText(text) => write(name, OtlpValue::String(text)),
            AttributeValue::StaticTexts(texts) => write(name, OtlpValue::Strings(texts)),
            AttributeValue::Request(id) => write(name, OtlpValue::String(&id.to_string())),
            AttributeValue::Id(id) => write(name, OtlpValue::String(&hex::encode(id))),
            AttributeValue::Name(scope) => match self.names.get(scope) {
                Some(text) => write(name, OtlpValue::String(text)),
                None => write(name, OtlpValue::String(&hex::encode(scope.id))),
            },
            // OTLP integers are signed.
            AttributeValue::Number(number) => write(name, OtlpValue::Int((*number).min(i64::MAX.unsigned_abs()))),
            AttributeValue::Flag(flag) => write(name, OtlpValue::Bool(*flag)),
            AttributeValue::DurationUs(us) => write(name, OtlpValue::Double(*us as f64 / 1e6)),
            AttributeValue::NanoUsd(amount) => write(name, OtlpValue::Double(*amount as f64 / 1e9)),
            AttributeValue::TimeUs(us) => {
                let time = jiff::Timestamp::from_nanosecond(self.unix_ns(*us).into()).unwrap_or_default();
                write(name, OtlpValue::String(&format!("{time:.6}")));
            }
            AttributeValue::Content(content) => {
                content.attributes().iter().for_each(|(name, text)| write(name, OtlpValue::String(text)));
            }
        }
    }
}
