//! Registers the MCP endpoints and their protected resource metadata.

use crate::client_request::{EarlyResponse, UnreadRequest, forbidden_origin};
use crate::reply::Reply;
use crate::state::NodeState;
use crate::{dispatch, resource_metadata};
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::IntoResponse;
use axum::routing::{get, post};
use axum::{Json, Router};
use http::header::{ACCESS_CONTROL_REQUEST_METHOD, ALLOW};
use http::{HeaderValue, Method, Response, StatusCode};
use std::sync::Arc;

type Node = State<Arc<NodeState>>;

pub(crate) fn router(node: Arc<NodeState>) -> Router {
    let mut table = Router::new().route(resource_metadata::PATH, get(serve_metadata).fallback(wrong_method));
    // Other gateways require the trailing slash, so some clients add it.
    for path in ["/mcp", "/mcp/", "/mcp/{server}", "/mcp/{server}/"] {
        table = table
            .route(path, post(serve_message).fallback(serve_other_method))
            .route(&[resource_metadata::PATH, path].concat(), get(serve_metadata).fallback(wrong_method));
    }
    table.with_state(node)
}

/// Authenticates a request to an MCP endpoint. Server names need no percent-decoding, so the raw path is used.
async fn authenticate(node: Arc<NodeState>, request: Request) -> Result<UnreadRequest, EarlyResponse> {
    let server_name = request.uri().path().trim_end_matches('/').strip_prefix("/mcp/").map(str::to_owned);
    UnreadRequest::authenticate(node, server_name, request).await
}

async fn serve_message(State(node): Node, request: Request) -> Response<Body> {
    let read = async { authenticate(node, request).await?.read().await };
    match Box::pin(read).await {
        Ok((client, context, message)) => dispatch::handle(client, context, message).await,
        Err(response) => *response,
    }
}

/// Responds to a CORS preflight request, and rejects all other methods. Status 405 tells a client that the gateway has
/// no stream for `GET`, and that `DELETE` cannot invalidate a session ID, which no node stores.
async fn serve_other_method(State(node): Node, request: Request) -> Response<Body> {
    if !node.origins.allows(request.headers()) {
        return *forbidden_origin();
    }
    if request.method() == Method::OPTIONS && request.headers().contains_key(ACCESS_CONTROL_REQUEST_METHOD) {
        return wrong_method(State(node), request).await;
    }
    // Some clients send `GET` first, to find out from the 401 response how to sign in.
    match authenticate(node, request).await {
        Ok(UnreadRequest { client, .. }) if client.head.method == Method::DELETE => {
            dispatch::close_upstream_sessions(&client).await;
        }
        Ok(_) => {}
        Err(response) => return *response,
    }
    let message = "This MCP endpoint accepts only POST. It has no event stream, and its sessions need not be ended.";
    let reply = Reply::from_http_error(None, StatusCode::METHOD_NOT_ALLOWED, "method_not_supported", message);
    let mut response = reply.into_response();
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
    response
}

async fn wrong_method(State(node): Node, request: Request) -> Response<Body> {
    api::batches::wrong_method(node.app.clone(), request).await
}

async fn serve_metadata(State(node): Node, request: Request) -> Response<Body> {
    Json(node.metadata.document(&request.into_parts().0)).into_response()
}
