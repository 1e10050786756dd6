//! The messages of an external scaler of KEDA, as far as the gateway reads and writes them, each in its frame of gRPC.
//!
//! Source: `pkg/scalers/externalscaler/externalscaler.proto` of kedacore/keda.

use prost::Message;
use std::collections::BTreeMap;

/// `ScaledObjectRef`.
#[derive(Message)]
struct ScaledObject {
    #[prost(btree_map = "string, string", tag = "3")]
    metadata: BTreeMap<String, String>,
}

/// `GetMetricsRequest`.
#[derive(Message)]
struct MetricsRequest {
    #[prost(message, optional, tag = "1")]
    object: Option<ScaledObject>,
}

/// `IsActiveResponse`.
#[derive(Message)]
struct Active {
    #[prost(bool, tag = "1")]
    result: bool,
}

/// `GetMetricSpecResponse` and `GetMetricsResponse`.
#[derive(Message)]
struct Metrics {
    #[prost(message, repeated, tag = "1")]
    metrics: Vec<Metric>,
}

/// `MetricSpec` and `MetricValue`.
#[derive(Message)]
struct Metric {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(int64, tag = "2")]
    value: i64,
    /// The same, as later releases of KEDA would rather have it.
    #[prost(double, tag = "3")]
    fraction: f64,
}

/// The `metadata` of the trigger that a request is about; none where it is no such request. That of `GetMetrics` has it one level down.
pub fn metadata(frame: &[u8], is_of_metrics: bool) -> Option<BTreeMap<String, String>> {
    let (&[0, ..], message) = frame.split_first_chunk::<5>()? else { return None };
    let object =
        if is_of_metrics { MetricsRequest::decode(message).ok()?.object } else { ScaledObject::decode(message).ok() };
    object.map(|object| object.metadata)
}

/// The answer to `IsActive`.
pub fn active(result: bool) -> Vec<u8> {
    frame(&Active { result })
}

/// The answer to `GetMetricSpec` or `GetMetrics`.
pub fn metric(name: &str, value: u32) -> Vec<u8> {
    frame(&Metrics { metrics: vec![Metric { name: name.to_owned(), value: value.into(), fraction: value.into() }] })
}

/// Shape: a byte that says it is not compressed, its length in four bytes, the message.
fn frame(message: &impl Message) -> Vec<u8> {
    let length = u32::try_from(message.encoded_len()).unwrap_or(u32::MAX);
    [&[0][..], &length.to_be_bytes(), &message.encode_to_vec()].concat()
}
