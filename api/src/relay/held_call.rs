//! A call whose answer comes over a WebSocket is not relayed here: whoever holds the socket takes it out of the reply, and ends it.

use super::Terms;
use crate::settlement::Call;
use axum::body::Body;
use bytes::Bytes;
use dialects::kinds::Attached;
use engine::routing::{ResolvedModel, Target};
use engine::screening::AnswerRules;
use engine::upstream::{Answer, ProviderSocket, take_socket};
use http::Response;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::time::Instant;

/// Where a WebSocket to a provider leads. In the extensions of a request it says that this one is to go there.
#[derive(Clone, Debug)]
pub(crate) struct Line {
    /// The model that its client has asked for; `found` may stand behind that.
    pub(crate) asked: Arc<str>,
    pub(crate) found: ResolvedModel,
    /// The model that is paid for.
    pub(crate) model: Arc<str>,
    pub(crate) target: Arc<Target>,
    /// What the provider holds of the conversation.
    pub(crate) attached: Attached,
}

/// What the pipeline has made of a request on a socket.
#[derive(Debug)]
pub(crate) struct OnLine {
    pub(crate) line: Line,
    /// The request as the firewall lets it go on.
    pub(crate) body: Bytes,
    /// The cap that it is to get, and what it may write at worst.
    pub(crate) cap: Option<u64>,
    pub(crate) output_max: u64,
}

/// A call that has capacity, and is written down.
pub(crate) struct HeldCall {
    pub(crate) call: Call,
    pub(crate) on: OnLine,
    pub(crate) screening: Option<Arc<AnswerRules>>,
    pub(crate) deadline: Instant,
    /// The socket, where this call has opened it.
    pub(crate) socket: Option<ProviderSocket>,
}

#[derive(Clone)]
struct InReply(Arc<Mutex<Option<HeldCall>>>);

impl HeldCall {
    /// A reply without a body that has the call in it.
    pub(super) fn reply(call: Call, on: OnLine, answer: &Answer, terms: Terms) -> Response<Body> {
        let held = Self { call, on, screening: terms.screening, deadline: terms.deadline, socket: take_socket(answer) };
        let mut response = Response::new(Body::empty());
        response.extensions_mut().insert(InReply(Arc::new(Mutex::new(Some(held)))));
        response
    }

    /// Takes it out; none of a refusal.
    pub(crate) fn take(reply: &mut Response<Body>) -> Option<Self> {
        reply.extensions_mut().remove::<InReply>()?.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}
