//! Passes the conversations of past requests to content capture.

use crate::conversations;
use crate::incidents::SampleAttempt;
use crate::records::request_id;
use crate::traffic::SampleRequest;
use dialects::{Route, Wire};
use engine::App;
use engine::storage::capture::{Attempt, Recording};
use http_body_util::BodyExt;
use serde_json::json;
use store::identity::Caller;

/// A recording that has its request, and the response that completes it.
pub(crate) struct PendingCapture {
    recording: Box<Recording>,
    response: String,
}

/// Starts recording a request that `attempt` served. Returns `None` if the request has no conversation, or if no
/// capture policy selects it.
pub(crate) fn start(
    app: &App,
    request: &SampleRequest,
    caller: &Caller,
    attempt: &SampleAttempt,
) -> Option<PendingCapture> {
    let turns = request.conversation?;
    let body = json!({ "model": request.model.name, "messages": conversations::messages(turns, "") }).to_string();
    let body = body.as_bytes();
    let outline = &dialects::parse_outline(&Route::from_wire(Wire::Chat), body).expect("the sample request is valid");
    let model = &attempt.model.name.into();
    let mut recording = None;
    let sent = || Attempt { request: request_id(request), caller, model, outline, body, screening: None };
    app.capture.record_attempt(&mut recording, sent);
    let message = json!({ "role": "assistant", "content": turns.last() });
    let response = json!({
        "id": "chatcmpl-sample",
        "object": "chat.completion",
        "created": request.at_us / 1_000_000,
        "model": attempt.model.name,
        "choices": [{ "index": 0, "finish_reason": "stop", "message": message }],
        "usage": { "prompt_tokens": request.input_tokens, "completion_tokens": attempt.output_tokens },
    });
    Some(PendingCapture { recording: recording?, response: response.to_string() })
}

impl PendingCapture {
    /// Reads the response as a client would, which queues the recording for storage.
    pub(crate) async fn finish(self) {
        if let Ok(response) = self.recording.finish(Ok(http::Response::new(self.response.into()))) {
            // A body in memory cannot fail.
            let _ = response.into_body().collect().await;
        }
    }
}
