//! Decides for each message whether the gateway responds to it or forwards it to a server.

use crate::call::Forwarding;
use crate::client_request::ClientRequest;
use crate::client_state::ClientSession;
use crate::failure::Problem;
use crate::reply::{self, Reply};
use crate::{catalog, elicitation, target};
use axum::body::Body;
use engine::mcp::tool_cancellations::CallKey;
use engine::request::context::RequestContext;
use http::{HeaderValue, Response, StatusCode};
use mcp_protocol::{
    Id, ListKind, Message, Notification, Object, Request, Revision, RpcError, header, method, relayable_capabilities,
    validate_request,
};

/// The methods that only `/mcp/NAME` forwards. An unknown method is not forwarded, because it could
/// run a tool or list tool definitions without the gateway's checks.
const SERVER_METHODS: [&str; 8] = [
    method::PROMPTS_LIST,
    method::PROMPTS_GET,
    method::RESOURCES_LIST,
    method::RESOURCE_TEMPLATES_LIST,
    method::RESOURCES_SUBSCRIBE,
    method::RESOURCES_UNSUBSCRIBE,
    method::COMPLETE,
    method::SET_LOG_LEVEL,
];

/// The maximum size of the capabilities in a session ID, in bytes of JSON. The ID must fit in a header.
const CAPABILITIES_BYTES_MAX: usize = 512;

/// Handles one message from a client.
pub(crate) async fn handle(client: ClientRequest, context: Box<RequestContext>, message: Message) -> Response<Body> {
    match message {
        Message::Request(request) => handle_request(client, context, request).await,
        Message::Notification(notification) => {
            handle_notification(&client, &notification).await;
            reply::empty(StatusCode::ACCEPTED)
        }
        Message::Response(response) => match Box::pin(elicitation::forward(&client, response)).await {
            Ok(()) => reply::empty(StatusCode::ACCEPTED),
            Err(problem) => http_error(None, &problem),
        },
    }
}

async fn handle_request(client: ClientRequest, context: Box<RequestContext>, request: Request) -> Response<Body> {
    let revision = match validate_request(&client.head.headers, &request) {
        Ok(revision) => revision,
        Err(mut rejection) => {
            if rejection.error.code == mcp_protocol::code::UNSUPPORTED_VERSION {
                rejection.error = unsupported_version(&client, &rejection.error);
            }
            return Reply::from_rejection(Some(request.id), rejection).into_response();
        }
    };
    let server_methods = SERVER_METHODS.into_iter().filter(|_| client.server_name.is_some());
    match server_methods.chain([method::TOOLS_CALL, method::RESOURCES_READ]).find(|method| *method == request.method) {
        Some(method) => Forwarding { client, revision, method }.respond(context, request).await,
        None => respond_from_catalog(&client, revision, request),
    }
}

/// Makes `error` offer the same revisions as `server/discover`, because a newer client chooses from either list.
fn unsupported_version(client: &ClientRequest, error: &RpcError) -> RpcError {
    let all = client.node.app.mcp_servers.snapshot();
    let server = client.server_name.as_deref().and_then(|name| target::find_server(&all, client, name).ok());
    let description = catalog::describe(&all, server.map(|server| &**server), &client.caller);
    let requested = error.extra.object("data").and_then(|data| data.string("requested")).unwrap_or_default();
    RpcError::unsupported_version(&requested, &description.offered_revisions())
}

fn respond_from_catalog(client: &ClientRequest, revision: Revision, request: Request) -> Response<Body> {
    let all = client.node.app.mcp_servers.snapshot();
    let server = client.server_name.as_deref().map(|name| target::find_server(&all, client, name));
    let server = match server.transpose() {
        Ok(server) => server.map(|server| &**server),
        Err(problem) => return http_error(Some(request.id), &problem),
    };
    let outcome = match request.method.as_str() {
        method::INITIALIZE => Ok(catalog::describe(&all, server, &client.caller).initialize_result(revision)),
        method::DISCOVER => Ok(catalog::describe(&all, server, &client.caller).discover_result()),
        method::PING => Ok(Object::new()),
        method::TOOLS_LIST if request.params.string("cursor").is_some_and(|cursor| !cursor.is_empty()) => {
            Err(RpcError::invalid_params("The cursor is not valid. Omit it to receive all tools."))
        }
        method::TOOLS_LIST => Ok(catalog::list_tools(&all, server, &client.caller, revision)),
        method::RESOURCES_LIST => Ok(catalog::empty_list(ListKind::Resources, revision)),
        method::RESOURCE_TEMPLATES_LIST => Ok(catalog::empty_list(ListKind::ResourceTemplates, revision)),
        other => Err(RpcError::method_not_found(other)),
    };
    let session = (request.method == method::INITIALIZE).then(|| session_id(client, &request));
    let message = mcp_protocol::Response { id: Some(request.id), outcome, extra: Object::new() };
    let mut response = Reply::new(&message, revision).into_response();
    response.headers_mut().extend(session.map(|id| (header::SESSION_ID, id)));
    response
}

/// Creates the session ID for an `initialize` request. The ID contains everything that later requests need.
fn session_id(client: &ClientRequest, request: &Request) -> HeaderValue {
    let declared = relayable_capabilities(&request.params.object("capabilities").unwrap_or_default(), true);
    let mut only_elicitation = Object::new();
    if let Some(elicitation) = declared.get("elicitation") {
        only_elicitation.set("elicitation", elicitation);
    }
    let fits = |capabilities: &Object| capabilities.to_json().len() <= CAPABILITIES_BYTES_MAX;
    let capabilities = [declared, only_elicitation].into_iter().find(fits).unwrap_or_default();
    let session = ClientSession { id: client.arrival.id.to_string(), capabilities };
    HeaderValue::try_from(client.node.cipher.encrypt(&client.caller_id, &session))
        .expect("the ciphertext is hexadecimal")
}

/// Acts on a cancellation. The other notifications concern the handshake or roots, which no server takes part in.
async fn handle_notification(client: &ClientRequest, notification: &Notification) {
    if notification.method == method::CANCELLED
        && let Some(session) = &client.session
        && let Some(id) = notification.params.decode::<Id>("requestId")
        // Without servers, there is no call to cancel and no reason to contact the other nodes.
        && client.node.app.mcp_servers.has_servers()
    {
        client.node.app.activity.tool_cancellations.cancel(&client.node.group, CallKey::new(&session.id, &id)).await;
    }
}

/// Closes the upstream sessions that this node opened for the client's MCP session, if the client has one.
pub(crate) async fn close_upstream_sessions(client: &ClientRequest) {
    if client.session.is_none() {
        return;
    }
    let app = &client.node.app;
    let all = app.mcp_servers.snapshot();
    let caller = client.upstream_caller(None);
    futures_util::future::join_all(all.servers().map(|server| server.close_sessions(&app.client.mcp, &caller))).await;
}

fn http_error(id: Option<Id>, problem: &Problem) -> Response<Body> {
    let status = StatusCode::from_u16(problem.status).unwrap_or(StatusCode::BAD_REQUEST);
    Reply::from_http_error(id, status, problem.code, &problem.message).into_response()
}
