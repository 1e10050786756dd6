//! Calls Bedrock's own API, where one attempt can need several HTTP requests: an embeddings request with several texts,
//! and a streaming request to a model that cannot stream it.

use super::cloud_request::CloudRequest;
use super::exchange::Checkout;
use super::{Client, UpstreamResponse, event_stream};
use crate::error::Error;
use crate::resources::blocking_work::off_reactor;
use crate::resources::memory::ResponseMemory;
use crate::upstream::send_gate::SendGate;
use bytes::Bytes;
use dialects::converse::{EMBED_OPERATION, OPERATION, STREAM_OPERATION};
use dialects::embed::ResponseCollector;
use dialects::json_limits::Input;
use dialects::{Family, SegmentedBytes};
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use http::header::CONTENT_LENGTH;
use http::{Response, StatusCode};
use tokio::time::Instant;

/// The maximum number of concurrent upstream requests for one embeddings request.
const CONCURRENT_REQUESTS_MAX: usize = 8;

/// The response header in which `InvokeModel` reports the number of input tokens.
const INPUT_TOKENS_HEADER: &str = "x-amzn-bedrock-input-token-count";

/// The end of the error message with which Llama and Mistral models reject a stream with tools. Source:
/// earendil-works/pi#3739.
const NO_TOOL_STREAMING: &[u8] = b"support tool use in streaming mode";

impl Client {
    /// Sends a request to a Converse target, like [`Client::send`].
    pub(super) async fn send_to_bedrock(
        &self,
        request: CloudRequest<'_>,
        checkout: Option<Checkout>,
        gate: SendGate,
        deadline: Instant,
    ) -> Result<UpstreamResponse, Error> {
        if request.path.ends_with(EMBED_OPERATION) {
            return self.send_embeddings(&request, checkout, gate, deadline).await;
        }
        let Some(path) = unstreamed_path(request.path) else {
            return self.send_to_cloud(request, checkout, gate, deadline).await;
        };
        let body = request.body.segments.clone();
        let response = self.send_to_cloud(copy(&request, request.path, body), checkout, gate.clone(), deadline).await?;
        if response.status() != StatusCode::BAD_REQUEST {
            return Ok(response);
        }
        let rejection = self.buffer(response, deadline).await?;
        if !rejects_tool_streaming(rejection.body()) {
            return Ok(rejection.map(Into::into));
        }
        let unstreamed = copy(&request, &path, request.body.segments.clone());
        let response = self.send_and_buffer(unstreamed, None, gate.for_follow_up(), deadline).await?;
        Ok(if response.status().is_success() { event_stream::as_one_event(response) } else { response.map(Into::into) })
    }

    /// Sends each line of the body as a request, and joins the responses. Stops at the first error.
    async fn send_embeddings(
        &self,
        request: &CloudRequest<'_>,
        checkout: Option<Checkout>,
        gate: SendGate,
        deadline: Instant,
    ) -> Result<UpstreamResponse, Error> {
        let body = request.body.to_bytes();
        let mut lines = split_lines(&body).into_iter();
        let send = |line: Bytes, checkout, gate| {
            self.send_and_buffer(copy(request, request.path, line.into()), checkout, gate, deadline)
        };
        // The first request is sent alone, so that nothing else is sent if the gate is closed or Bedrock rejects it.
        let mut response = send(lines.next().unwrap_or_default(), checkout, gate.clone()).await?;
        if !response.status().is_success() {
            return Ok(response.map(Into::into));
        }
        let mut collector = ResponseCollector::default();
        let mut pending = FuturesOrdered::new();
        loop {
            let tokens =
                response.headers().get(INPUT_TOKENS_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
            let add = move |body: &[u8]| (collector.add(body, tokens), collector);
            let added;
            (added, collector) = off_reactor(response.body(), add).await?;
            let is_too_large = collector.bytes() > self.response_bytes_max;
            if let Some(defect) = added.err().or(is_too_large.then_some("is too large")) {
                return Ok(partial_failure(response, collector, &Error::UpstreamBroken(defect)));
            }
            for line in lines.by_ref().take(CONCURRENT_REQUESTS_MAX - pending.len()) {
                pending.push_back(send(line, None, gate.for_follow_up()));
            }
            let Some(next) = pending.next().await else { return Ok(with_body(response, collector.finish())) };
            response = match next {
                Ok(next) => next,
                Err(error) => return Ok(partial_failure(response, collector, &error)),
            };
            if !response.status().is_success() {
                let failure = dialects::parse_error(Family::Openai, response.status().as_u16(), response.body());
                return Ok(with_body(response, collector.fail(&failure.message)));
            }
        }
    }

    async fn send_and_buffer(
        &self,
        request: CloudRequest<'_>,
        checkout: Option<Checkout>,
        gate: SendGate,
        deadline: Instant,
    ) -> Result<Response<Bytes>, Error> {
        let response = self.send_to_cloud(request, checkout, gate, deadline).await?;
        self.buffer(response, deadline).await
    }

    async fn buffer(&self, response: UpstreamResponse, deadline: Instant) -> Result<Response<Bytes>, Error> {
        let (head, body) = response.into_parts();
        let until = deadline.min(Instant::now() + self.first_byte_max);
        let reading = ResponseMemory::for_gateway().read(body, self.response_bytes_max, Input::Response);
        let body = tokio::time::timeout_at(until, reading).await.map_err(|_| Error::UpstreamTimeout)??;
        Ok(Response::from_parts(head, body))
    }
}

/// Returns the non-streaming equivalent of `path`, or `None` if `path` does not request a stream.
pub(super) fn unstreamed_path(path: &str) -> Option<String> {
    Some(format!("{}{OPERATION}", path.strip_suffix(STREAM_OPERATION)?))
}

/// Returns whether the body of an error response reports that the model cannot stream a request with tools.
pub(super) fn rejects_tool_streaming(body: &[u8]) -> bool {
    memchr::memmem::find(body, NO_TOOL_STREAMING).is_some()
}

/// Returns `request` with another path and body.
pub(super) fn copy<'a>(request: &CloudRequest<'a>, path: &'a str, body: SegmentedBytes) -> CloudRequest<'a> {
    let CloudRequest { target, cloud, base, .. } = *request;
    CloudRequest { target, cloud, base, path, headers: request.headers.clone(), body: body.into() }
}

fn split_lines(body: &Bytes) -> Vec<Bytes> {
    let mut start = 0;
    let ends = memchr::memchr_iter(b'\n', body).chain([body.len()]);
    ends.map(|end| body.slice(std::mem::replace(&mut start, end + 1)..end)).collect()
}

/// Turns the `last` successful response into an error response that reports the usage so far. Without that usage, the
/// request would be charged for all of its texts.
fn partial_failure(mut last: Response<Bytes>, collector: ResponseCollector, error: &Error) -> UpstreamResponse {
    let is_timeout = matches!(error, Error::UpstreamTimeout);
    *last.status_mut() = if is_timeout { StatusCode::GATEWAY_TIMEOUT } else { StatusCode::BAD_GATEWAY };
    with_body(last, collector.fail(&error.to_string()))
}

fn with_body(mut response: Response<Bytes>, body: Vec<u8>) -> UpstreamResponse {
    response.headers_mut().remove(CONTENT_LENGTH);
    response.map(|_| body.into())
}
