//! Realtime voice sessions, which relay events between a client's WebSocket and a provider's WebSocket.
//!
//! Opening the session, each response and each transcription are separate requests that go through the pipeline. A
//! response is admitted before it is generated.
//!
//! This file opens and closes a session. `events.rs` handles the individual events.

mod client_event;
mod events;
mod policy;
mod running_response;
mod settings;
mod transcripts;

use super::{ClientSocket, Handshake, SocketContext, SocketEvent};
use crate::realtime_route::RealtimeRoute;
use crate::relay::HeldCall;
use crate::settlement::{CallEnding, InterruptSource};
use crate::{inference, response_headers};
use axum::body::Body;
use dialects::chat::Usage;
use dialects::endpoints::REALTIME;
use dialects::{Family, Route};
use engine::app::App;
use engine::error::{Error, envelope};
use engine::upstream::ProviderSocket;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use futures_util::{SinkExt, StreamExt};
use http::{Request, Response};
use running_response::RunningResponse;
use serde_json::{Value, json};
use settings::Settings;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use store::identity::RouteGroup;
use tokio::time::Instant;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use transcripts::Transcripts;

/// The maximum time that a provider can take to start the session.
const SESSION_START_TIMEOUT: Duration = Duration::from_secs(10);
/// When a session ends, the maximum time to wait for the provider to report the usage of canceled responses, and again
/// for it to close the WebSocket. Each takes one round trip, which is at most 400 ms on supported networks.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);

/// Opens a realtime session. If the request is rejected, the handshake fails with the rejection's status.
pub(crate) async fn open(app: Arc<App>, request: Request<Body>) -> Response<Body> {
    let context = inference::new_context(&app, &request, Family::Openai);
    let query = request.uri().query().unwrap_or_default();
    let model = base::query::get_with_literal_plus(query, "model").unwrap_or_default();
    let handshake = match Handshake::from_request(app.clone(), request) {
        Ok(handshake) => handshake,
        Err(error) => return response_headers::finish(&app, &context, Err(error)),
    };
    let request = handshake.context.request(json!({ "model": model }).to_string().into());
    let mut opened = handshake.context.run_pipeline(Route::from_kind(&REALTIME), request).await;
    let Some(HeldCall { call, info: on, screening, socket: Some(provider), .. }) = HeldCall::take(&mut opened) else {
        return opened;
    };
    call.end(CallEnding::Completed { http_status: 200, usage: Usage::default() });
    if screening.as_ref().is_some_and(|rules| rules.external.is_some()) {
        return response_headers::finish(&app, &context, Err(Error::NotScreened));
    }
    handshake.accept(RouteGroup::Audio, opened.into_parts().0.headers, move |socket_context, client| {
        Conversation::new(socket_context, client, provider, on.route, Transcripts::new(screening)).serve()
    })
}

/// The reason why a session ends.
#[derive(Debug)]
enum CloseReason {
    ClientDisconnected,
    ProviderDisconnected,
    /// A request was rejected, and the client has received the error.
    Rejected,
    /// The node is stopping, or the socket has reached its maximum age.
    DrainingOrExpired,
}

/// A future that runs a client's request for a response through the pipeline. It resolves to the client's
/// `response.create` event and the pipeline's result.
type Admission = BoxFuture<'static, (Value, Response<Body>)>;

struct Conversation {
    context: SocketContext,
    client: ClientSocket,
    provider: ProviderSocket,
    route: RealtimeRoute,
    settings: Settings,
    transcripts: Transcripts,
    /// Whether the provider has confirmed that it created the realtime session.
    has_started: bool,
    awaits_update: bool,
    /// The client's `response.create` requests that are waiting for admission. Once admitted and sent to the provider,
    /// a request moves to the `requested` field, and then to the `running` field when its response starts.
    admitting: FuturesOrdered<Admission>,
    requested: VecDeque<(Value, RunningResponse)>,
    running: HashMap<String, RunningResponse>,
    /// The running transcriptions by item ID.
    transcribing: HashMap<String, HeldCall>,
    /// The size of the conversation in tokens, as last reported by the provider. Tokens added since that report are
    /// estimated in `new_tokens`.
    known_tokens: u64,
    new_tokens: u64,
    /// The amount of audio in the provider's input buffer, in base64 characters. The `speech_started_ms` and
    /// `speech_ms` fields give the start and duration of the speech that was detected in this audio.
    buffered_chars: u64,
    speech_started_ms: u64,
    speech_ms: Option<u64>,
    /// Whether a request was rejected for a reason that will not go away, such as an exhausted quota. The session then
    /// ends after the running responses complete.
    has_final_rejection: bool,
    /// Whether the session is ending, so that no more events are sent to the client.
    is_ending: bool,
}

impl Conversation {
    fn new(
        socket_context: SocketContext,
        client: ClientSocket,
        provider: ProviderSocket,
        route: RealtimeRoute,
        transcripts: Transcripts,
    ) -> Self {
        Self {
            context: socket_context,
            client,
            provider,
            route,
            settings: Settings::default(),
            transcripts,
            has_started: false,
            awaits_update: false,
            admitting: FuturesOrdered::new(),
            requested: VecDeque::new(),
            running: HashMap::new(),
            transcribing: HashMap::new(),
            known_tokens: 0,
            new_tokens: 0,
            buffered_chars: 0,
            speech_started_ms: 0,
            speech_ms: None,
            has_final_rejection: false,
            is_ending: false,
        }
    }

    async fn serve(mut self) {
        let end = loop {
            if let Err(end) = self.handle_next_event().await {
                break end;
            }
        };
        if matches!(end, CloseReason::ProviderDisconnected) {
            self.reject(&Error::UpstreamInterrupted, &Value::Null).await;
        }
        self.settle_running_responses(&end).await;
        let _ = tokio::time::timeout(SETTLE_TIMEOUT, self.provider.close(None)).await;
        let (code, reason) = match end {
            CloseReason::ClientDisconnected => (CloseCode::Normal, ""),
            CloseReason::ProviderDisconnected => (CloseCode::Error, "The provider closed the session."),
            CloseReason::Rejected => (CloseCode::Policy, "Request rejected. See the last error event for details."),
            CloseReason::DrainingOrExpired => (CloseCode::Restart, "Open a new connection to continue."),
        };
        self.client.close(code, reason).await;
    }

    fn is_between_responses(&self) -> bool {
        self.admitting.is_empty() && self.requested.is_empty() && self.running.is_empty()
    }

    async fn handle_next_event(&mut self) -> Result<(), CloseReason> {
        if self.is_between_responses() && self.has_final_rejection {
            return Err(CloseReason::Rejected);
        }
        if self.is_between_responses() && self.client.should_close() {
            self.reject(&Error::SocketClosing, &Value::Null).await;
            return Err(CloseReason::DrainingOrExpired);
        }
        // Preserve event order by not reading from the client while its response request awaits admission.
        let should_read = self.has_started && self.admitting.is_empty();
        tokio::select! {
            Some((event, reply)) = self.admitting.next() => self.on_admitted(event, reply).await,
            message = self.provider.next() => self.on_provider_event(message.and_then(Result::ok)).await,
            heard = self.client.next(should_read) => match heard {
                SocketEvent::Text(event) => self.on_client_event(event).await,
                SocketEvent::CheckDue => self.run_periodic_checks().await,
                SocketEvent::TooLarge(error) => self.end_with_error(&error).await,
                SocketEvent::Closed => Err(CloseReason::ClientDisconnected),
            },
        }
    }

    async fn run_periodic_checks(&mut self) -> Result<(), CloseReason> {
        if let Err(error) = self.refresh_policy().await {
            return self.end_with_error(&error).await;
        }
        let now = Instant::now();
        self.transcribing.retain(|_, held| held.deadline > now);
        let mut responses = self.requested.iter().map(|(_, response)| response).chain(self.running.values());
        if responses.any(|response| response.deadline <= now)
            || !self.has_started && self.client.opened.elapsed() > SESSION_START_TIMEOUT
        {
            return self.end_with_error(&Error::UpstreamTimeout).await;
        }
        if self.client.ping_if_idle().await { Ok(()) } else { Err(CloseReason::ClientDisconnected) }
    }

    /// Cancels the running responses when the session ends, and waits briefly for the provider to report their usage.
    /// If it does not, the gateway's own token count is charged.
    async fn settle_running_responses(&mut self, end: &CloseReason) {
        (self.is_ending, self.admitting) = (true, FuturesOrdered::new());
        let heard_out = async {
            for id in self.running.keys().cloned().collect::<Vec<_>>() {
                self.cancel(&id).await?;
            }
            while !self.is_between_responses() || !self.transcribing.is_empty() {
                let message = self.provider.next().await.and_then(Result::ok);
                self.on_provider_event(message).await?;
            }
            Ok::<(), CloseReason>(())
        };
        let _ = tokio::time::timeout(SETTLE_TIMEOUT, heard_out).await;
        let by = if matches!(end, CloseReason::ProviderDisconnected) {
            InterruptSource::Upstream
        } else {
            InterruptSource::Client
        };
        let responses = self
            .requested
            .drain(..)
            .map(|(_, response)| response)
            .chain(self.running.drain().map(|(_, response)| response));
        responses.for_each(|response| response.interrupt(by));
        self.transcribing.clear();
    }

    async fn cancel(&mut self, response: &str) -> Result<(), CloseReason> {
        self.send_to_provider(json!({ "type": "response.cancel", "response_id": response }).to_string()).await
    }

    async fn send_to_provider(&mut self, event: String) -> Result<(), CloseReason> {
        let sent =
            tokio::time::timeout(self.context.app.client.idle_max, self.provider.send(Message::text(event))).await;
        if matches!(sent, Ok(Ok(()))) { Ok(()) } else { Err(CloseReason::ProviderDisconnected) }
    }

    async fn send_to_client(&mut self, event: String) -> Result<(), CloseReason> {
        if self.is_ending || self.client.send(event).await { Ok(()) } else { Err(CloseReason::ClientDisconnected) }
    }

    /// Sends the client an error about its event with the ID `event_id`.
    async fn reject(&mut self, error: &Error, event_id: &Value) {
        let reply = envelope::respond(error, Family::Openai, self.context.app.request_ids.next());
        self.forward_rejection(reply, event_id).await;
    }

    /// Sends the pipeline's rejection `reply` to the client as an error event. Returns true if the rejection is
    /// permanent, so that later requests in this session would be rejected too.
    async fn forward_rejection(&mut self, reply: Response<Body>, event_id: &Value) -> bool {
        let mut event = envelope::as_socket_event(reply).await;
        event["event_id"] = self.context.app.request_ids.next().to_string().replace("req_", "event_").into();
        event["error"]["event_id"] = event_id.clone();
        let is_final = matches!(event["status"].as_u64(), Some(401..=404))
            || event["error"]["type"] == "insufficient_quota"
            || event["error"]["code"] == "model_without_price";
        // The next step detects a disconnected client.
        let _ = self.send_to_client(event.to_string()).await;
        is_final
    }

    async fn end_with_error(&mut self, error: &Error) -> Result<(), CloseReason> {
        self.reject(error, &Value::Null).await;
        Err(CloseReason::Rejected)
    }
}
