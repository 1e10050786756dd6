//! A KEDA external scaler that reports the desired number of replicas of a model. It serves gRPC on the main port. Like
//! `/metrics`, which reports the same number, it requires no API key.

use axum::body::Body;
use bytes::Bytes;
use engine::app::App;
use engine::error::Error;
use futures_util::stream::{self, Stream, StreamExt};
use http::Response;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use http_body::{Body as _, Frame};
use http_body_util::StreamBody;
use proto::scaler;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

/// The route of the scaler's gRPC methods.
pub(crate) const PATH: &str = "/externalscaler.ExternalScaler/{call}";

const METRIC: &str = "replicas-wanted";
/// The route's body limit in the route table, which this crate does not depend on.
const REQUEST_BYTES_MAX: usize = 16 << 10;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// gRPC status codes.
const INVALID_ARGUMENT: u16 = 3;
const NOT_FOUND: u16 = 5;
const UNIMPLEMENTED: u16 = 12;
const UNAVAILABLE: u16 = 14;

/// Reads the body of a gRPC call. Returns `None` if it does not arrive in time.
pub(crate) async fn read_frame(body: Body) -> Result<Option<Bytes>, Error> {
    let too_large = Error::BodyTooLarge { limit: REQUEST_BYTES_MAX };
    if body.size_hint().lower() > REQUEST_BYTES_MAX as u64 {
        return Err(too_large);
    }
    let frame = tokio::time::timeout(REQUEST_TIMEOUT, axum::body::to_bytes(body, REQUEST_BYTES_MAX)).await;
    frame.ok().transpose().map_err(|_| too_large)
}

/// Handles one gRPC call.
pub(crate) fn handle(app: Arc<App>, call: &str, frame: Option<Bytes>) -> Response<Body> {
    let metadata = frame.and_then(|frame| scaler::decode_metadata(&frame, call == "GetMetrics"));
    let Some(model) = metadata.and_then(|mut metadata| metadata.remove("model")) else {
        return grpc_error(INVALID_ARGUMENT, "Set `model` in the KEDA trigger's metadata to the name of a model.");
    };
    let Some(pool) =
        app.pools.find(&model).filter(|found| found.pool.replicas.is_some()).map(|found| found.pool.label.clone())
    else {
        return grpc_error(NOT_FOUND, "The model does not exist or is not configured with `replicas`.");
    };
    // An isolated node must not scale replicas down. KEDA leaves them unchanged if the call fails.
    if !app.limit_status.is_confirmed() {
        return grpc_error(UNAVAILABLE, "This node cannot reach a majority of the cluster.");
    }
    let message = match call {
        "IsActive" => scaler::encode_is_active(app.replicas.desired_count(&pool) > 0),
        // The autoscaler divides the metric value by this target.
        "GetMetricSpec" => scaler::encode_metric(METRIC, 1),
        "GetMetrics" => scaler::encode_metric(METRIC, app.replicas.desired_count(&pool)),
        "StreamIsActive" => return grpc_success(stream_is_active(app, pool)),
        _ => return grpc_error(UNIMPLEMENTED, "This gRPC method is not implemented."),
    };
    grpc_success(stream::iter([message]))
}

/// Streams KEDA `IsActive` messages that report whether the model needs any replica. One message is sent immediately
/// and another after every change, until the node drains or loses its Raft majority.
fn stream_is_active(app: Arc<App>, pool: Arc<str>) -> impl Stream<Item = Vec<u8>> {
    stream::unfold((app, pool, None), async |(app, pool, last_sent)| {
        while !app.is_draining() && app.limit_status.is_confirmed() {
            let is_active = app.replicas.desired_count(&pool) > 0;
            if last_sent != Some(is_active) {
                return Some((scaler::encode_is_active(is_active), (app, pool, Some(is_active))));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        None
    })
}

fn grpc_success(messages: impl Stream<Item = Vec<u8>> + Send + 'static) -> Response<Body> {
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", HeaderValue::from(0));
    let frames =
        messages.map(|message| Frame::data(Bytes::from(message))).chain(stream::iter([Frame::trailers(trailers)]));
    grpc_response(Body::new(StreamBody::new(frames.map(Ok::<_, Infallible>))))
}

fn grpc_error(code: u16, message: &'static str) -> Response<Body> {
    let mut response = grpc_response(Body::empty());
    response.headers_mut().insert("grpc-status", HeaderValue::from(code));
    response.headers_mut().insert("grpc-message", HeaderValue::from_static(message));
    response
}

fn grpc_response(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}
