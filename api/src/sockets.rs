//! The handshake and common behavior of client WebSockets. Source: RFC 6455, 4.2.
//!
//! This module makes no admission decisions. Each response on a socket is a request that goes through the pipeline with
//! the handshake's headers.

mod realtime;
mod responses;

pub(crate) use realtime::open as open_realtime;
pub(crate) use responses::open as open_responses;

use crate::{credential, idempotency, inference};
use axum::body::Body;
use bytes::Bytes;
use dialects::Route;
use dialects::chat::EventAction;
use dialects::sse::{EventInspector, Scanner};
use engine::app::App;
use engine::error::{Error, envelope};
use engine::marketplace;
use engine::request::context::Arrival;
use engine::resources::memory::MeteredConnection;
use futures_util::future::BoxFuture;
use futures_util::{SinkExt, StreamExt};
use http::header::{
    AUTHORIZATION, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY,
    SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use ledger::model::KeyId;
use parking_lot::Mutex;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use store::identity::{Caller, RouteGroup};
use tokio::time::{Instant, Interval, MissedTickBehavior};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{self, Message};
use tokio_util::sync::CancellationToken;

/// The interval at which a socket's API key is checked.
const KEY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The idle time after which a client receives a ping. Pings keep proxies from timing out and detect disconnected
/// clients.
const PING_AFTER: Duration = Duration::from_secs(20);

/// The age at which a socket is closed between two responses, as OpenAI does.
const SOCKET_AGE_MAX: Duration = Duration::from_secs(3_600);

/// The maximum time to wait for the client to acknowledge a WebSocket close frame. It allows for one round trip, and a
/// slower client still receives the frame.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The subprotocol prefix with which browsers send their API key, because they cannot set headers. Source: OpenAI,
/// "Realtime API with WebSocket".
const KEY_PROTOCOL: &str = "openai-insecure-api-key.";

/// A request extension through which a handler passes the future that serves an upgraded WebSocket back to the
/// connection's task.
///
/// Running the future in that task makes the socket count toward the connection limit, and makes a draining node wait
/// for it.
#[derive(Clone)]
pub(crate) struct SocketHandover {
    serving: Arc<Mutex<Option<BoxFuture<'static, ()>>>>,
    stopping: CancellationToken,
}

impl SocketHandover {
    pub(crate) fn new(stopping: CancellationToken) -> Self {
        Self { serving: Arc::default(), stopping }
    }

    /// Serves the WebSocket, if the connection was upgraded.
    pub(crate) async fn serve(self) {
        let serving = self.serving.lock().take();
        if let Some(serving) = serving {
            serving.await;
        }
    }
}

/// Returns whether a request asks for a WebSocket upgrade.
pub(crate) fn is_upgrade(headers: &HeaderMap) -> bool {
    headers.get(UPGRADE).is_some_and(|protocol| protocol.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

/// A client's WebSocket handshake.
struct Handshake {
    context: SocketContext,
    accept: HeaderValue,
    /// The negotiated subprotocol, if the client offered a supported one.
    protocol: Option<HeaderValue>,
    upgrade: OnUpgrade,
    handover: SocketHandover,
}

/// The headers, URI and client address from a WebSocket handshake, which are used to build the pipeline requests for
/// that socket.
#[derive(Clone)]
struct SocketContext {
    app: Arc<App>,
    headers: Arc<HeaderMap>,
    uri: Uri,
    client: Option<IpAddr>,
}

impl Handshake {
    /// Validates a client's WebSocket handshake request.
    fn from_request(app: Arc<App>, request: Request<Body>) -> Result<Self, Error> {
        let (mut head, _) = request.into_parts();
        let is_known = head.headers.get(SEC_WEBSOCKET_VERSION).is_some_and(|version| version == "13");
        let key = head.headers.get(SEC_WEBSOCKET_KEY).filter(|_| is_known && is_upgrade(&head.headers));
        let accept = key.and_then(|key| HeaderValue::try_from(derive_accept_key(key.as_bytes())).ok());
        let (Some(accept), Some(upgrade), Some(handover)) =
            (accept, head.extensions.remove(), head.extensions.remove())
        else {
            return Err(Error::invalid(
                "Upgrade",
                "This endpoint accepts only WebSocket connections. Connect with a WebSocket client (protocol version 13, \
                 over HTTP/1.1).",
            ));
        };
        let offered: Vec<_> = base::header::elements(head.headers.get_all(SEC_WEBSOCKET_PROTOCOL), b',').collect();
        let protocol = offered.iter().any(|name| name == "realtime").then(|| HeaderValue::from_static("realtime"));
        let key = offered
            .iter()
            .find_map(|name| HeaderValue::try_from(format!("Bearer {}", name.strip_prefix(KEY_PROTOCOL)?)).ok());
        let is_of_handshake = |name: &str| {
            name.starts_with("sec-websocket-")
                || [CONNECTION.as_str(), UPGRADE.as_str(), CONTENT_LENGTH.as_str(), idempotency::KEY_HEADER]
                    .contains(&name)
        };
        let others = head.headers.iter().filter(|(name, _)| !is_of_handshake(name.as_str()));
        let mut headers: HeaderMap = others.map(|(name, value)| (name.clone(), value.clone())).collect();
        headers.remove(marketplace::PASS_HEADER);
        headers.extend(key.map(|key| (AUTHORIZATION, key)));
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        let client = head.extensions.get::<Arrival>().and_then(|arrival| arrival.client);
        Ok(Self {
            context: SocketContext { app, headers: Arc::new(headers), uri: head.uri, client },
            accept,
            protocol,
            upgrade,
            handover,
        })
    }

    /// Returns the 101 response that accepts the WebSocket handshake, including `headers`. `serve` is called with the
    /// socket once the upgrade completes.
    fn accept<F>(
        self,
        group: RouteGroup,
        mut headers: HeaderMap,
        serve: impl FnOnce(SocketContext, ClientSocket) -> F + Send + 'static,
    ) -> Response<Body>
    where
        F: Future<Output = ()> + Send,
    {
        let Self { context: asker, accept, protocol, upgrade, handover } = self;
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
        headers.insert(SEC_WEBSOCKET_ACCEPT, accept);
        headers.extend(protocol.map(|protocol| (SEC_WEBSOCKET_PROTOCOL, protocol)));
        let stopping = handover.stopping.clone();
        let serving = async move {
            let Ok(stream) = upgrade.await else { return };
            let message_bytes_max = Some(asker.app.body_limits.bytes_max);
            let config = WebSocketConfig::default()
                .read_buffer_size(16 << 10)
                .max_message_size(message_bytes_max)
                .max_frame_size(message_bytes_max);
            let key_id = asker.authenticate(group).await.map(|caller| caller.key_id()).unwrap_or_default();
            let memory = asker.app.body_limits.memory.buffer_reservation(key_id);
            let stream = MeteredConnection::new(TokioIo::new(stream), memory);
            let stream = WebSocketStream::from_raw_socket(stream, Role::Server, Some(config)).await;
            let now = Instant::now();
            let mut check_interval = tokio::time::interval_at(Instant::now() + KEY_CHECK_INTERVAL, KEY_CHECK_INTERVAL);
            check_interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
            serve(asker, ClientSocket { stream, key_id, stopping, check_interval, opened: now, last_sent: now }).await;
        };
        *handover.serving.lock() = Some(Box::pin(serving));
        let mut response = Response::new(Body::empty());
        (*response.status_mut(), *response.headers_mut()) = (StatusCode::SWITCHING_PROTOCOLS, headers);
        response
    }
}

impl SocketContext {
    /// Builds a `POST` request for the pipeline with `body`, the URI and headers of the WebSocket handshake, and a new
    /// request ID.
    fn request(&self, body: Bytes) -> Request<Body> {
        let mut request = Request::new(Body::from(body));
        (*request.method_mut(), *request.uri_mut()) = (Method::POST, self.uri.clone());
        *request.headers_mut() = (*self.headers).clone();
        request.extensions_mut().insert(self.arrival());
        request
    }

    fn arrival(&self) -> Arrival {
        Arrival { id: self.app.request_ids.next(), at_us: base::clock::boot_us(), client: self.client }
    }

    /// Serves a request from this WebSocket through the inference pipeline, and returns the pipeline's response.
    fn run_pipeline(
        &self,
        route: Route,
        request: Request<Body>,
    ) -> impl Future<Output = Response<Body>> + Send + use<> {
        inference::infer(self.app.clone(), route, Box::new(request))
    }

    /// Records a request that `error` ended before the pipeline, and returns the error event for the client.
    async fn reject(&self, route: &Route, error: Error) -> String {
        let mut context = inference::new_context(&self.app, &self.request(Bytes::new()), route.wire.family());
        context.log.set_route(Some(route));
        context.caller = self.authenticate(RouteGroup::for_route(route)).await.ok();
        let event = envelope::socket_event(&error, context.arrival.id);
        inference::finish(&self.app, &context, Err(error));
        event
    }

    /// Authenticates the socket's API key again and returns the current caller.
    async fn authenticate(&self, group: RouteGroup) -> Result<Arc<Caller>, Error> {
        credential::authenticate(&self.app.identity, &self.headers, &self.uri, group, self.client).await
    }

    /// Authenticates the socket's API key again, and returns the error if the key is no longer valid. Temporary errors
    /// are ignored.
    async fn invalid_key_error(&self, group: RouteGroup) -> Option<Error> {
        self.authenticate(group).await.err().filter(|error| error.retry_after().is_none())
    }
}

/// The gateway's end of a WebSocket connection to a client.
struct ClientSocket {
    stream: WebSocketStream<MeteredConnection<TokioIo<hyper::upgrade::Upgraded>>>,
    key_id: KeyId,
    stopping: CancellationToken,
    check_interval: Interval,
    opened: Instant,
    last_sent: Instant,
}

/// An event on a client's socket.
enum SocketEvent {
    Text(Bytes),
    /// The periodic timer fired. The caller should validate the API key again and check whether the socket must close.
    CheckDue,
    /// A message is too large or exceeds the available memory. Nothing more can be read.
    TooLarge(Error),
    Closed,
}

impl ClientSocket {
    /// Waits for the next event. Messages are read only if `should_read` is true.
    async fn next(&mut self, should_read: bool) -> SocketEvent {
        loop {
            let message = tokio::select! {
                _ = self.check_interval.tick() => return SocketEvent::CheckDue,
                message = self.stream.next(), if should_read => message,
            };
            match message {
                Some(Ok(message @ (Message::Text(_) | Message::Binary(_)))) => {
                    self.stream.get_mut().memory.reset_for_next_message();
                    return SocketEvent::Text(message.into_data());
                }
                Some(Ok(Message::Ping(_) | Message::Pong(_) | Message::Frame(_))) => {}
                Some(Err(tungstenite::Error::Capacity(_))) => {
                    let limit = self.stream.get_config().max_message_size.unwrap_or_default();
                    return SocketEvent::TooLarge(Error::BodyTooLarge { limit });
                }
                Some(Ok(Message::Close(_)) | Err(_)) | None => {
                    return self.stream.get_mut().rejection.take().map_or(SocketEvent::Closed, SocketEvent::TooLarge);
                }
            }
        }
    }

    /// Returns whether the WebSocket should close as soon as no response is running, because the node is stopping or
    /// the socket has reached `SOCKET_AGE_MAX`.
    fn should_close(&self) -> bool {
        self.stopping.is_cancelled() || self.opened.elapsed() >= SOCKET_AGE_MAX
    }

    /// Sends an event, and returns whether the client is still connected.
    async fn send(&mut self, event: impl Into<tungstenite::Utf8Bytes>) -> bool {
        self.last_sent = Instant::now();
        self.stream.send(Message::Text(event.into())).await.is_ok()
    }

    async fn ping_if_idle(&mut self) -> bool {
        if self.last_sent.elapsed() < PING_AFTER {
            return true;
        }
        self.last_sent = Instant::now();
        self.stream.send(Message::Ping(Bytes::new())).await.is_ok()
    }

    /// Closes the socket and briefly waits for the client's close frame. Closing a connection with unread data would
    /// discard the last events.
    async fn close(mut self, code: CloseCode, reason: &'static str) {
        let closed = async {
            let _ = self.stream.close(Some(CloseFrame { code, reason: reason.into() })).await;
            while let Some(Ok(_)) = self.stream.next().await {}
            // Discard the rest of any rejected message.
            let io = &mut self.stream.get_mut().io;
            let _ = tokio::io::AsyncWriteExt::shutdown(io).await;
            let _ = tokio::io::copy(io, &mut tokio::io::sink()).await;
        };
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, closed).await;
    }
}

/// A parser that extracts the data of each server-sent event.
struct SseDataParser(Scanner);

impl SseDataParser {
    /// Creates a parser without a size limit, because the producer has already limited the size of the events.
    fn new() -> Self {
        Self(Scanner::new(usize::MAX))
    }

    fn feed(&mut self, chunk: Bytes) -> Vec<String> {
        struct EventCollector(Vec<String>);
        impl EventInspector for EventCollector {
            fn inspect(&mut self, data: &[u8]) -> EventAction {
                self.0.extend(data.starts_with(b"{").then(|| String::from_utf8_lossy(data).into_owned()));
                EventAction::Forward
            }
            fn is_done(&self) -> bool {
                false
            }
        }
        let mut gathered = EventCollector(Vec::new());
        let _ = self.0.push(chunk, &mut gathered);
        gathered.0
    }
}
