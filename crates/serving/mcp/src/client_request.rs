//! Authenticates an HTTP request to an MCP endpoint, and reads its message within the size and memory limits.

use crate::client_state::{ClientSession, caller_id};
use crate::reply::Reply;
use crate::state::NodeState;
use axum::body::Body;
use axum::extract::Request;
use dialects::Family;
use dialects::json_limits::Input;
use engine::admission::session_names::RequestedSession;
use engine::error::envelope;
use engine::request::body::{self, ParsingMemory};
use engine::request::context::RequestContext;
use engine::resources::blocking_work::off_reactor;
use engine::resources::memory::MemoryReservation;
use engine::{Arrival, Error};
use http::header::WWW_AUTHENTICATE;
use http::request::Parts;
use http::{Response, StatusCode};
use mcp_protocol::{Message, Rejection, Revision, header};
use std::sync::Arc;
use store::identity::{Caller, RouteGroup};

/// The number of copies of a message that exist in addition to the HTTP body: the parsed message, and the body of the
/// upstream request.
const MESSAGE_COPIES: usize = 2;

/// An authenticated HTTP request to `/mcp` or `/mcp/NAME`.
pub(crate) struct ClientRequest {
    pub(crate) node: Arc<NodeState>,
    pub(crate) arrival: Arrival,
    pub(crate) caller: Arc<Caller>,
    pub(crate) caller_id: String,
    pub(crate) head: Parts,
    /// The server in the path, or `None` for `/mcp`.
    pub(crate) server_name: Option<String>,
    /// The client's MCP session. A session is optional in every revision.
    pub(crate) session: Option<ClientSession>,
    /// The message's share of the memory budget.
    pub(crate) memory: Option<(ParsingMemory, Option<MemoryReservation>)>,
}

impl ClientRequest {
    /// Returns the owner of the request's upstream sessions: the caller, together with the client's MCP session or else
    /// the agent's session. Two agents that use one API key therefore do not share a server's state. `run` is the ID of
    /// the agent's session, which exists only under a session limit.
    pub(crate) fn upstream_caller(&self, run: Option<[u8; 16]>) -> String {
        let named = || Some(format!("name:{}", RequestedSession::read(&self.head.headers, || None).ok()?.name?));
        let own = self.session.as_ref().map(|session| session.id.clone());
        let scope = own.or_else(named).or_else(|| run.map(hex::encode));
        format!("{}/{}", self.caller_id, scope.unwrap_or_default())
    }
}

/// The response to a request that is rejected before its message is handled.
pub(crate) type EarlyResponse = Box<Response<Body>>;

/// A request whose body has not been read yet.
pub(crate) struct UnreadRequest {
    pub(crate) client: ClientRequest,
    context: RequestContext,
    body: Body,
}

impl UnreadRequest {
    /// Checks the request's origin, credential and session ID.
    pub(crate) async fn authenticate(
        node: Arc<NodeState>,
        server_name: Option<String>,
        request: Request,
    ) -> Result<Self, EarlyResponse> {
        let mut context = api::batches::new_context(&node.app, &request, Family::Openai);
        context.log.set_mcp_route();
        let (head, body) = request.into_parts();
        if !node.origins.allows(&head.headers) {
            return Err(forbidden_origin());
        }
        let caller = match api::batches::authenticate_mcp(&node.app, &head, context.arrival.client).await {
            Ok(caller) => context.caller.insert(caller).clone(),
            Err(error) => return Err(reject(&node, &head, &mut context, error)),
        };
        if !caller.scopes.allows(RouteGroup::Chat) {
            let error = Error::RouteNotAllowed { group: RouteGroup::Chat.as_str() };
            return Err(reject(&node, &head, &mut context, error));
        }
        let caller_id = caller_id(&caller);
        let session = match head.headers.get(header::SESSION_ID).filter(|_| !is_modern(&head)) {
            Some(id) => {
                Some(node.cipher.decrypt(&caller_id, id.to_str().unwrap_or_default()).ok_or_else(unknown_session)?)
            }
            None => None,
        };
        let arrival = context.arrival;
        let client = ClientRequest { node, arrival, caller, caller_id, head, server_name, session, memory: None };
        Ok(Self { client, context, body })
    }

    /// Reads and parses the body.
    pub(crate) async fn read(self) -> Result<(ClientRequest, Box<RequestContext>, Message), EarlyResponse> {
        let Self { mut client, mut context, body } = self;
        let limits = &client.node.app.body_limits;
        let key = client.caller.key_id();
        let read = async {
            let body = body::collect(limits, &client.head.headers, body, &mut context).await?;
            let parsing = body::reserve_for_parsing(&limits.memory, key, Input::Texts, &body).await?;
            let copies = limits.memory.reserve(key, MESSAGE_COPIES * body.len())?;
            Ok((off_reactor(&body, Message::parse).await?, (parsing, copies)))
        };
        match read.await {
            Ok((Ok(message), memory)) => {
                client.memory = Some(memory);
                Ok((client, Box::new(context), message))
            }
            Ok((Err(error), _)) => {
                let rejection = Rejection { status: StatusCode::BAD_REQUEST, error: error.to_error() };
                Err(Box::new(Reply::from_rejection(None, rejection).into_response()))
            }
            Err(error) => Err(reject(&client.node, &client.head, &mut context, error)),
        }
    }
}

/// Returns whether a request uses a revision without sessions, in which `Mcp-Session-Id` must be ignored.
fn is_modern(head: &Parts) -> bool {
    let version = head.headers.get(header::PROTOCOL_VERSION).and_then(|version| version.to_str().ok());
    version.and_then(Revision::parse).is_some_and(Revision::is_modern)
}

/// Records a rejection as for a model request. The response has the same status and headers, with a JSON-RPC error as
/// its body.
fn reject(node: &NodeState, head: &Parts, context: &mut RequestContext, error: Error) -> EarlyResponse {
    // Clients send a request without a credential to find out how to sign in.
    let has_credential = error != Error::NoKey;
    context.client.is_probe = !has_credential;
    let failure = envelope::to_failure(&error);
    let (mut response, _) = api::batches::finish_response(&node.app, context, Err(error)).into_parts();
    if response.status == StatusCode::UNAUTHORIZED {
        response.headers.insert(WWW_AUTHENTICATE, node.metadata.challenge(head, has_credential));
    }
    let reply = Reply::from_http_error(None, response.status, &failure.code.unwrap_or_default(), &failure.message);
    Box::new(Response::from_parts(response, reply.json.into()))
}

/// Returns the response to a request from a web page that is not allowed.
pub(crate) fn forbidden_origin() -> EarlyResponse {
    let message = "Requests from this origin are not allowed. Ask an administrator to add the origin to \
        `http.allowed_origins`. The wildcard `*` does not apply to MCP endpoints.";
    Box::new(Reply::from_http_error(None, StatusCode::FORBIDDEN, "origin_not_allowed", message).into_response())
}

fn unknown_session() -> EarlyResponse {
    let message = "The MCP session was not found. Send `initialize` without `Mcp-Session-Id` to start a new session.";
    Box::new(Reply::from_http_error(None, StatusCode::NOT_FOUND, "not_found", message).into_response())
}
