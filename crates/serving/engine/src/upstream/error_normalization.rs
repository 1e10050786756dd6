//! Reads refusals before anybody goes by them. Some providers say in the body what others say in headers: how long to wait, and that waiting is of
//! no use. It is put into the headers, by which all that follows goes.

use super::Answer;
use bytes::{Bytes, BytesMut};
use dialects::Family;
use http::header::{HeaderName, HeaderValue, RETRY_AFTER};
use http_body::{Body, Frame};
use http_body_util::BodyExt;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

/// No refusal is longer that says such a thing.
const BYTES_MAX: usize = 64 << 10;
/// Counted from the response head, which an error body arrives with, so distance cannot affect it. A later body is still relayed.
const WITHIN: Duration = Duration::from_secs(2);

const SHOULD_RETRY: HeaderName = HeaderName::from_static("x-should-retry");

/// The account behind a target has nothing left to pay with. Stands in the extensions of an answer.
#[derive(Clone, Copy, Debug)]
pub struct WithoutCredit;

/// Whether an answer with this status may say more in its body.
fn may_say_more(status: u16) -> bool {
    matches!(status, 400 | 402 | 403 | 429)
}

/// Reads a refusal; any other answer stays as it is.
pub(super) async fn read(mut answer: Answer, family: Family) -> Answer {
    let status = answer.status().as_u16();
    if !may_say_more(status) {
        return answer;
    }
    let mut said = BytesMut::new();
    let reading = async {
        while said.len() < BYTES_MAX {
            let Some(Ok(frame)) = answer.body_mut().frame().await else { break };
            if let Ok(data) = frame.into_data() {
                said.extend_from_slice(&data);
            }
        }
    };
    // What comes later is read by whoever needs it.
    let _ = tokio::time::timeout(WITHIN, reading).await;
    let said = said.freeze();
    let failure = dialects::failure(family, status, &said);
    if let Some(seconds) = failure.retry_after_s {
        answer.headers_mut().entry(RETRY_AFTER).or_insert_with(|| HeaderValue::from(seconds));
    }
    if failure.is_without_credit() {
        answer.headers_mut().insert(SHOULD_RETRY, HeaderValue::from_static("false"));
        answer.extensions_mut().insert(WithoutCredit);
    }
    answer.map(|rest| reqwest::Body::wrap(ReadBody { said: Some(said), rest }))
}

/// A body whose beginning was read already.
struct ReadBody {
    said: Option<Bytes>,
    rest: reqwest::Body,
}

impl Body for ReadBody {
    type Data = Bytes;
    type Error = reqwest::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, reqwest::Error>>> {
        match self.said.take().filter(|said| !said.is_empty()) {
            Some(said) => Poll::Ready(Some(Ok(Frame::data(said)))),
            None => Pin::new(&mut self.rest).poll_frame(context),
        }
    }
}
