//! Passes a call whose response arrives on a WebSocket from the pipeline to the task that owns the socket. That task
//! takes the call from the HTTP response's extensions and must end it.

use super::RelayOptions;
use crate::realtime_route::RealtimeRoute;
use crate::settlement::Call;
use axum::body::Body;
use bytes::Bytes;
use engine::screening::ResponseRules;
use engine::upstream::{ProviderSocket, UpstreamResponse, take_socket};
use http::Response;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::time::Instant;

/// The route, request body and output cap that the pipeline determined for a request that is sent over a provider
/// WebSocket.
#[derive(Debug)]
pub(crate) struct SocketCallInfo {
    pub(crate) route: RealtimeRoute,
    /// The request body after guardrails were applied.
    pub(crate) body: Bytes,
    /// The output token cap to send upstream, if any. It may be lower than `output_max`, the worst-case output.
    pub(crate) cap: Option<u64>,
    pub(crate) output_max: u64,
}

/// An admitted and journaled call that the pipeline hands over to the task that owns the WebSocket. That task must end
/// the call.
pub(crate) struct HeldCall {
    pub(crate) call: Call,
    pub(crate) info: SocketCallInfo,
    pub(crate) screening: Option<Arc<ResponseRules>>,
    pub(crate) deadline: Instant,
    /// The WebSocket to the provider, if this call opened a new one. `None` if the call uses a session's existing
    /// WebSocket.
    pub(crate) socket: Option<ProviderSocket>,
}

#[derive(Clone)]
struct HeldCallExtension(Arc<Mutex<Option<HeldCall>>>);

impl HeldCall {
    /// Returns an empty response with a `HeldCall` for `call` in its extensions. The task that owns the WebSocket
    /// retrieves the call with `HeldCall::take`.
    pub(super) fn wrap_in_response(
        call: Call,
        info: SocketCallInfo,
        upstream_response: &UpstreamResponse,
        terms: RelayOptions,
    ) -> Response<Body> {
        let held = Self {
            call,
            info,
            screening: terms.screening,
            deadline: terms.deadline,
            socket: take_socket(upstream_response),
        };
        let mut response = Response::new(Body::empty());
        response.extensions_mut().insert(HeldCallExtension(Arc::new(Mutex::new(Some(held)))));
        response
    }

    /// Takes the handed-over WebSocket call out of a response's extensions. Returns `None` if the response has none,
    /// which means that the request was rejected.
    pub(crate) fn take(reply: &mut Response<Body>) -> Option<Self> {
        reply.extensions_mut().remove::<HeldCallExtension>()?.0.lock().take()
    }
}
