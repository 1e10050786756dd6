//! Opens a WebSocket to a target, with the same routing and credentials as any other upstream request. Source: RFC
//! 6455, 4.1.

use super::cloud_request::{CloudCredential, CloudRequest};
use super::{Client, UpstreamResponse, error_normalization, join_url, record_rate_limits, secret_masking};
use crate::error::Error;
use crate::resources::memory::{BufferReservation, MeteredConnection};
use crate::routing::cloud::body_hash;
use crate::routing::destinations::AllowedDestination;
use crate::routing::{CallFailure, Cause, Target, TargetLocation};
use crate::upstream::send_gate::SendGate;
use http::header::{CONNECTION, CONTENT_TYPE, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE};
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode};
use parking_lot::Mutex;
use reqwest::Url;
use std::sync::Arc;
use tokio::time::Instant;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::client::generate_key;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

/// A WebSocket to a provider.
pub type ProviderSocket = WebSocketStream<MeteredConnection<reqwest::Upgraded>>;

/// A response extension that carries the WebSocket that the response opened.
#[derive(Clone)]
struct OpenedSocket(Arc<Mutex<Option<ProviderSocket>>>);

/// Takes the WebSocket out of a response from `open_socket`. Returns `None` if the response opened no socket or the
/// socket has already been taken.
pub fn take_socket(response: &UpstreamResponse) -> Option<ProviderSocket> {
    response.extensions().get::<OpenedSocket>()?.0.lock().take()
}

impl Client {
    /// Opens a WebSocket. Returns a successful response from which [`take_socket`] takes the socket, or the provider's
    /// error response.
    ///
    /// Opening a socket is not billed. `gate` is therefore checked only before the handshake, and the request is marked
    /// as sent afterward even if its admission has expired in the meantime.
    pub async fn open_socket(
        &self,
        (target, path): (AllowedDestination<&Target>, &str),
        headers: HeaderMap,
        gate: SendGate,
        deadline: Instant,
        memory: BufferReservation,
    ) -> Result<UpstreamResponse, Error> {
        let target = target.get();
        let (url, mut headers, credential) =
            gate.hold_during(Box::pin(self.prepare_handshake(target, path, headers))).await?;
        if !gate.try_start() {
            return Err(Error::UpstreamUnreachable);
        }
        let key = generate_key();
        headers.remove(CONTENT_TYPE);
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
        headers.insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13"));
        headers.insert(SEC_WEBSOCKET_KEY, HeaderValue::try_from(&key).map_err(|_| Error::Internal)?);
        if let (Some(cloud), Some(CloudCredential::Token(token))) = (&target.cloud, &credential) {
            let signer = super::cloud_request::signer(cloud, token, body_hash(&[]));
            signer.sign(&Method::GET, &url, &mut headers).map_err(|_| Error::UpstreamToken)?;
        }
        let sending = self.http_clients.for_sockets().get(url.clone()).headers(headers).send();
        let until = deadline.min(Instant::now() + self.first_byte_max);
        let handshake_response =
            tokio::time::timeout_at(until, sending).await.map_err(|_| Error::UpstreamTimeout)?.map_err(|cause| {
                let cause = CallFailure::from(cause);
                // A healthy server without WebSockets may close the connection.
                if !cause.is_connect() {
                    gate.exclude_failure();
                }
                target.failures.record_failure(Cause::from_failure(&cause), cause.root_cause());
                Error::UpstreamUnreachable
            })?;
        let accepted = handshake_response.headers().get(SEC_WEBSOCKET_ACCEPT);
        let is_accepted = accepted.is_some_and(|accepted| *accepted == derive_accept_key(key.as_bytes()));
        let response = match handshake_response.status() {
            StatusCode::SWITCHING_PROTOCOLS if is_accepted => self.finish_upgrade(handshake_response, memory).await?,
            status if status.is_client_error() || status.is_server_error() => {
                let response = error_normalization::normalize(handshake_response.into(), target).await;
                record_rate_limits(target, &response);
                let secret = credential.as_ref().map_or(&[][..], CloudCredential::secret);
                secret_masking::mask_key(response, secret, target.base().unwrap_or(&url))
            }
            _ => return Err(Error::UpstreamBroken("is not a WebSocket handshake")),
        };
        gate.mark_sent_unchecked();
        Ok(response)
    }

    /// Prepares the WebSocket handshake request to a target. Returns its URL, its headers and its credential. An API
    /// key is among the headers.
    async fn prepare_handshake(
        &self,
        target: &Target,
        path: &str,
        mut headers: HeaderMap,
    ) -> Result<(Url, HeaderMap, Option<CloudCredential>), Error> {
        let TargetLocation::Http { base, credentials } = &target.address else {
            return Err(Error::UpstreamUnreachable);
        };
        if let Some(cloud) = &target.cloud {
            let cloud_credential = self.cloud_credential(target).await?;
            let request = CloudRequest { target, cloud, base, path, headers, body: super::Payload::default() };
            let (base, path, headers) = request.url_and_headers(&cloud_credential)?;
            return Ok((join_url(base, &path), headers, Some(cloud_credential)));
        }
        let credential = credentials.active().credential;
        credential.iter().for_each(|credential| credential.add_header(&mut headers));
        Ok((join_url(base, path), headers, credential.map(CloudCredential::Key)))
    }

    async fn finish_upgrade(
        &self,
        handshake_response: reqwest::Response,
        memory: BufferReservation,
    ) -> Result<UpstreamResponse, Error> {
        let mut response = Response::new(reqwest::Body::default());
        *response.headers_mut() = handshake_response.headers().clone();
        let stream = handshake_response.upgrade().await.map_err(|_| Error::UpstreamUnreachable)?;
        let message_bytes_max = Some(self.event_bytes_max);
        let config = WebSocketConfig::default()
            .read_buffer_size(16 << 10)
            .max_message_size(message_bytes_max)
            .max_frame_size(message_bytes_max);
        let socket =
            WebSocketStream::from_raw_socket(MeteredConnection::new(stream, memory), Role::Client, Some(config)).await;
        response.extensions_mut().insert(OpenedSocket(Arc::new(Mutex::new(Some(socket)))));
        Ok(response)
    }
}
