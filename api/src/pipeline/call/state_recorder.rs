//! Records who owns the provider-side state in a response, and which target created it.
//!
//! An owner is recorded before the client receives the ID, so that it is also recorded if the client then disconnects.
//! The target is recorded before the end of the response, so that the client's next request finds it on any node.

use super::super::ParsedRequest;
use crate::relay::{self, RelayOptions};
use bytes::Bytes;
use dialects::Wire;
use dialects::chat::EventAction;
use dialects::conversation::{Claim, CreatedState, Fingerprint, ResponseReferences};
use dialects::sse::EventInspector;
use engine::app::App;
use engine::resources::memory::EventScanner;
use engine::routing::Target;
use engine::upstream::UpstreamResponse;
use futures_util::StreamExt;
use http_body_util::BodyExt;
use ledger::model::KeyId;
use store::state_origins::{StateOrigin, StateOrigins};
use store::state_owners::{OwnerRecord, StateOwner, StateOwners};

/// Collects the state in one response and writes its records.
pub(super) struct Recorder {
    wire: Wire,
    origin: Option<OriginRecorder>,
    owner: Option<OwnerRecorder>,
}

struct OriginRecorder {
    store: StateOrigins,
    key_id: KeyId,
    origin: StateOrigin,
    references: ResponseReferences,
    /// The references in the request that are recorded together with those in the response.
    accepted: Vec<Fingerprint>,
}

struct OwnerRecorder {
    store: StateOwners,
    owner: StateOwner,
    created: Box<CreatedState>,
    unwritten: Vec<OwnerRecord>,
}

/// A response stream whose events pass through a [`Recorder`].
struct RecordingStream {
    recorder: Box<Recorder>,
    /// The event scanner, or `None` after an event that is too large. The relay reports that error.
    scanner: Option<EventScanner>,
    body: reqwest::Body,
}

impl Recorder {
    /// Returns the recorder for a successful response from `target` in the API format `wire`, or `None` if there is
    /// nothing to record.
    pub(super) fn new(app: &App, request: &mut ParsedRequest, target: &Target, wire: Wire) -> Option<Box<Self>> {
        let origin = request.attempts.response_origin(target).map(|(origin, accepted)| OriginRecorder {
            store: app.state_origins.clone(),
            key_id: request.caller.key_id(),
            origin,
            references: ResponseReferences::default(),
            accepted,
        });
        // A translated response has none of the provider's IDs.
        let shows_ids = wire == request.outline.wire && request.outline.kind.is_none();
        let created = request.created_state.take().filter(|_| shows_ids && app.admission.is_finalized());
        let owner = created.map(|created| OwnerRecorder {
            store: app.state_owners.clone(),
            owner: StateOwner::for_caller(&request.caller),
            created,
            unwritten: Vec::new(),
        });
        (origin.is_some() || owner.is_some()).then(|| Box::new(Self { wire, origin, owner }))
    }

    /// Records the state in `response`. The body of a stream is replaced by a body that writes the records.
    pub(super) async fn record(mut self: Box<Self>, app: &App, response: &mut UpstreamResponse, terms: &RelayOptions) {
        if self.wire == Wire::Chat && self.owner.is_none() {
            return self.write(true).await;
        }
        if !relay::is_stream(response) {
            self.read(response.body().as_bytes().unwrap_or_default());
            return self.write(true).await;
        }
        let scanner = Some(EventScanner::new(app.client.event_bytes_max, terms.memory.sibling()));
        let mut stream = RecordingStream { recorder: self, scanner, body: std::mem::take(response.body_mut()) };
        for chunk in &terms.first_chunks {
            stream.read(chunk.clone()).await;
        }
        *response.body_mut() =
            reqwest::Body::wrap_stream(futures_util::stream::unfold(stream, RecordingStream::next).fuse());
    }

    fn read(&mut self, json: &[u8]) {
        // The origin of a Chat Completions response is not needed for routing.
        if let Some(origin) = self.origin.as_mut().filter(|_| self.wire != Wire::Chat) {
            origin.references.read(self.wire, json);
        }
        let Some(OwnerRecorder { store, owner, created, unwritten }) = &mut self.owner else { return };
        for (id, claim) in created.read(self.wire, json) {
            let owner = if claim == Claim::Existing { StateOwner::everyone() } else { owner.clone() };
            match claim {
                Claim::Unstored => store.allow_unstored(id, owner),
                _ => unwritten.push(OwnerRecord { id, owner, can_repeat: claim == Claim::CreatedWithShortId }),
            }
        }
    }

    /// Writes the owners that have been read, and the origins too once the response is complete or `has_ended`.
    async fn write(&mut self, has_ended: bool) {
        if let Some(owner) = self.owner.as_mut().filter(|owner| !owner.unwritten.is_empty()) {
            owner.store.record(std::mem::take(&mut owner.unwritten)).await;
        }
        let is_due =
            |origin: &&mut OriginRecorder| has_ended || self.wire == Wire::Chat || origin.references.is_complete();
        if let Some(origin) = self.origin.as_mut().filter(is_due) {
            let mut fingerprints = origin.references.take();
            fingerprints.append(&mut origin.accepted);
            origin.store.record(origin.key_id, &fingerprints, &origin.origin).await;
        }
    }
}

impl EventInspector for Recorder {
    fn inspect(&mut self, data: &[u8]) -> EventAction {
        self.read(data);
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
            scanner.push(chunk, &mut *self.recorder).map(|passed| scanner.finish_chunk(passed)).is_err()
        });
        self.recorder.write(false).await;
    }

    async fn next(mut self) -> Option<(reqwest::Result<Bytes>, Self)> {
        let chunk = self.body.frame().await.map(|frame| frame.map(|frame| frame.into_data().unwrap_or_default()));
        match &chunk {
            Some(Ok(data)) => self.read(data.clone()).await,
            // A client can continue from a response that was interrupted.
            Some(Err(_)) | None => {
                if let Some(mut scanner) = self.scanner.take() {
                    _ = scanner.finish(&mut *self.recorder);
                }
                self.recorder.write(true).await;
            }
        }
        Some((chunk?, self))
    }
}
