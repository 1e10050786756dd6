//! Converts the response to a compaction request and stores the result. This happens after the relay has applied
//! guardrails to the summary and has settled the call.

use super::StoredConversation;
use super::compaction::NO_SUMMARY;
use axum::body::Body;
use bytes::Bytes;
use dialects::responses::compacted::SummaryStream;
use engine::error::{Error, envelope};
use http::Response;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http_body_util::BodyExt;
use std::convert::Infallible;
use std::sync::Arc;

/// Awaits the `relayed` response to a compaction request and converts it to the response for the client.
///
/// # Errors
/// Returns an error if a non-streaming response has no complete summary. A stream ends with an error event instead.
pub(crate) async fn finish_compaction(
    conversation: Arc<StoredConversation>,
    relayed: impl Future<Output = Result<Response<Body>, Error>>,
) -> Result<Response<Body>, Error> {
    let response = relayed.await?;
    if !response.status().is_success() {
        return Ok(response);
    }
    let (mut head, body) = response.into_parts();
    head.headers.remove(CONTENT_LENGTH);
    if head.headers.get(CONTENT_TYPE).is_some_and(|value| value.as_bytes().starts_with(b"text/event-stream")) {
        return Ok(Response::from_parts(head, convert_stream(conversation, body)));
    }
    let body = body.collect().await.map_err(|_| Error::UpstreamInterrupted)?.to_bytes();
    let converted = Bytes::from(convert(&conversation, Some(String::from_utf8_lossy(&body).into_owned()))?);
    Ok(Response::from_parts(head, Body::from(conversation.save(converted.clone(), converted).await)))
}

fn convert(conversation: &StoredConversation, response: Option<String>) -> Result<String, Error> {
    let (compaction, response) = conversation.compaction.as_ref().zip(response).ok_or(NO_SUMMARY)?;
    compaction.convert(response)
}

fn convert_stream(conversation: Arc<StoredConversation>, body: Body) -> Body {
    let start = Some((conversation, body, SummaryStream::default()));
    Body::from_stream(futures_util::stream::unfold(start, |state| async move {
        let (conversation, mut body, mut stream) = state?;
        while let Some(Ok(frame)) = body.frame().await {
            let out = stream.push(frame.into_data().unwrap_or_default());
            if !out.is_empty() {
                return Some((Ok::<_, Infallible>(out), Some((conversation, body, stream))));
            }
        }
        if stream.has_failed() {
            return None;
        }
        let last = match convert(&conversation, stream.take_response()) {
            Ok(response) => {
                let last = stream.complete(&response);
                conversation.save(response.into(), last).await
            }
            Err(error) => stream.fail(&envelope::to_failure(&error)),
        };
        Some((Ok(last), None))
    }))
}
