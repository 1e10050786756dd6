//! Records which target created the provider-side state in a response.
//!
//! The record is written before the client receives the end of the response, so that the client's next request finds
//! the record on any node.

use crate::relay::{self, RelayOptions};
use bytes::Bytes;
use dialects::Wire;
use dialects::chat::EventAction;
use dialects::conversation::{Fingerprint, ResponseReferences};
use dialects::sse::EventInspector;
use engine::app::App;
use engine::resources::memory::EventScanner;
use engine::upstream::UpstreamResponse;
use futures_util::StreamExt;
use http_body_util::BodyExt;
use ledger::model::KeyId;
use store::state_origins::{StateOrigin, StateOrigins};

/// Collects the references in one response and writes their records.
struct Recorder {
    store: StateOrigins,
    key_id: KeyId,
    origin: StateOrigin,
    wire: Wire,
    references: ResponseReferences,
    /// The references in the request that are recorded together with those in the response.
    accepted: Vec<Fingerprint>,
}

/// A response stream whose events pass through a [`Recorder`].
struct RecordingStream {
    recorder: Recorder,
    /// The event scanner, or `None` after an event that is too large. The relay reports that error.
    scanner: Option<EventScanner>,
    body: reqwest::Body,
}

/// Records `origin` for the state in a successful `response`, and for the request's references in `accepted`. The body
/// of a stream is replaced by a body that writes the records when the stream ends.
pub(super) async fn record_origin(
    app: &App,
    key_id: KeyId,
    origin: StateOrigin,
    accepted: Vec<Fingerprint>,
    response: &mut UpstreamResponse,
    terms: &RelayOptions,
) {
    let store = app.state_origins.clone();
    let wire = terms.upstream;
    let mut recorder = Recorder { store, key_id, origin, wire, references: ResponseReferences::default(), accepted };
    // A Chat Completions response has no state that belongs to an account.
    if wire == Wire::Chat {
        return recorder.write().await;
    }
    if !relay::is_stream(response) {
        recorder.references.read(wire, response.body().as_bytes().unwrap_or_default());
        return recorder.write().await;
    }
    let scanner = Some(EventScanner::new(app.client.event_bytes_max, terms.memory.sibling()));
    let mut stream = RecordingStream { recorder, scanner, body: std::mem::take(response.body_mut()) };
    for chunk in &terms.first_chunks {
        stream.read(chunk.clone()).await;
    }
    *response.body_mut() =
        reqwest::Body::wrap_stream(futures_util::stream::unfold(stream, RecordingStream::next).fuse());
}

impl Recorder {
    async fn write(&mut self) {
        let mut fingerprints = self.references.take();
        fingerprints.append(&mut self.accepted);
        self.store.record(self.key_id, &fingerprints, &self.origin).await;
    }
}

impl EventInspector for Recorder {
    fn inspect(&mut self, data: &[u8]) -> EventAction {
        self.references.read(self.wire, data);
        EventAction::Forward
    }

    fn is_done(&self) -> bool {
        false
    }
}

impl RecordingStream {
    async fn read(&mut self, chunk: Bytes) {
        // The relay reports an event that exceeds a limit.
        self.scanner.take_if(|scanner| {
            scanner.push(chunk, &mut self.recorder).map(|passed| scanner.finish_chunk(passed)).is_err()
        });
        if self.recorder.references.is_complete() {
            self.recorder.write().await;
        }
    }

    async fn next(mut self) -> Option<(reqwest::Result<Bytes>, Self)> {
        let chunk = self.body.frame().await.map(|frame| frame.map(|frame| frame.into_data().unwrap_or_default()));
        match &chunk {
            Some(Ok(data)) => self.read(data.clone()).await,
            // A client can continue from a response that was interrupted.
            Some(Err(_)) | None => {
                if let Some(mut scanner) = self.scanner.take() {
                    _ = scanner.finish(&mut self.recorder);
                }
                self.recorder.write().await;
            }
        }
        Some((chunk?, self))
    }
}
