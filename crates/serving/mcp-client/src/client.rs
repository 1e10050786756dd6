//! The operations that the gateway performs on MCP servers.

use crate::context::Context;
use crate::discovery::{self, AuthorizationServer};
use crate::exchange::{self, Exchange};
use crate::failure::{Cause, Failure};
use crate::link::{CLEANUP_TIMEOUT, Link};
use crate::listener::listen;
use crate::lists::{Pages, ToolList};
use crate::memory::MessageMemory;
use crate::negotiation::{self, CLIENT_INFO, Connection, next_request_id};
use crate::server::Server;
use crate::sessions::{Session, Slot};
use crate::transport::Transport;
use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use http::Method;
use mcp_protocol::{Id, ListKind, Message, Object, Request, Response, Revision, ServerDescription, meta};
use std::sync::Arc;
use std::time::Duration;

/// The client for all MCP servers. Clones share its connections.
///
/// Its functions return boxed futures, so that their bodies are compiled only in this crate.
#[derive(Clone)]
pub struct Client(pub(crate) Arc<Transport>);

impl Client {
    /// Creates the client. `new_builder` supplies the TLS, proxy and connection settings, and `message_bytes_max` is
    /// the maximum size of one message from a server. `new_memory` creates an empty reservation for a message to the
    /// given [`Context::account`].
    pub fn new(
        new_builder: impl Fn() -> reqwest::ClientBuilder + Send + Sync + 'static,
        message_bytes_max: usize,
        new_memory: impl Fn([u8; 16]) -> Box<dyn MessageMemory> + Send + Sync + 'static,
    ) -> Result<Self, reqwest::Error> {
        Transport::new(new_builder, message_bytes_max, Box::new(new_memory)).map(|transport| Self(Arc::new(transport)))
    }

    /// Selects the generation, and obtains the access token and the legacy session, so that [`Client::start`] can send
    /// its request immediately. It contacts the server only if one of these is not cached.
    pub fn prepare(&self, server: &Arc<Server>, context: &Context) -> BoxFuture<'static, Result<(), Failure>> {
        let link = Link::new(&self.0, server, context);
        Box::pin(async move {
            link.credentials(None).await.map_err(Failure::NotRun)?;
            listen(&link, &negotiation::connect(&link).await.map_err(Failure::NotRun)?).await;
            Ok(())
        })
    }

    /// Requests the server's identity and capabilities.
    pub fn describe(
        &self,
        server: &Arc<Server>,
        context: &Context,
    ) -> BoxFuture<'static, Result<ServerDescription, Failure>> {
        let link = Link::new(&self.0, server, context);
        Box::pin(async move { negotiation::describe(&link).await.map_err(Failure::NotRun) })
    }

    /// Sends a client's request, converted to the server's generation.
    ///
    /// If the server has lost the session or rejects an expired access token, the request is repeated.
    pub fn start(
        &self,
        server: &Arc<Server>,
        context: &Context,
        request: Request,
    ) -> BoxFuture<'static, Result<Exchange, Failure>> {
        let link = Link::new(&self.0, server, context);
        Box::pin(async move { start(&link, request).await })
    }

    /// Sends a request as [`Client::start`] does, and returns only its response.
    pub fn call(
        &self,
        server: &Arc<Server>,
        context: &Context,
        request: Request,
    ) -> BoxFuture<'static, Result<Response, Failure>> {
        let exchange = self.start(server, context, request);
        Box::pin(async move { exchange.await?.response().await })
    }

    /// Returns the items on all pages of a list. If an item is listed twice, the first one is kept.
    pub fn list(
        &self,
        server: &Arc<Server>,
        context: &Context,
        kind: ListKind,
    ) -> BoxFuture<'static, Result<Vec<Object>, Failure>> {
        let link = Link::new(&self.0, server, context);
        Box::pin(async move {
            let mut pages = Pages::default();
            let mut params = Object::new();
            loop {
                let request = Request::new(next_request_id(), kind.method(), params);
                let response = start(&link, request).await?.response().await?;
                let cursor = exchange::into_result(kind.method(), response).and_then(|page| pages.add(kind, &page));
                let Some(cursor) = cursor.map_err(Failure::MayHaveRun)? else { return Ok(pages.items) };
                params = Object::new().with("cursor", &cursor);
            }
        })
    }

    /// Returns all tools of the server.
    pub fn list_tools(&self, server: &Arc<Server>, context: &Context) -> BoxFuture<'static, Result<ToolList, Failure>> {
        let definitions = self.list(server, context, ListKind::Tools);
        Box::pin(async move { definitions.await.map(ToolList::new) })
    }

    /// Sends a response or a notification in a legacy session, which may have been opened by another node.
    pub fn send(
        &self,
        server: &Arc<Server>,
        context: &Context,
        session: &Session,
        message: &Message,
    ) -> BoxFuture<'static, Result<(), Failure>> {
        let link = Link::new(&self.0, server, context);
        let session = session.clone();
        let json = message.to_json();
        Box::pin(async move { exchange::notify(&link, &session, json).await })
    }

    /// Closes the legacy sessions that this node has with the server for `caller`. Failures are ignored, because
    /// servers may decline to close a session and eventually expire it.
    pub fn close_sessions(&self, server: &Arc<Server>, caller: &str) -> BoxFuture<'static, ()> {
        let close = |slot: Arc<Slot>| {
            let link = Link::new(&self.0, server, &Context { timeout: CLEANUP_TIMEOUT, ..slot.owner.clone() });
            async move {
                let current = link.within(async { Ok(slot.current.lock().await.take()) }).await.ok().flatten();
                if let Some((session, _)) = current.filter(|(session, _)| session.id.is_some()) {
                    let _ = link.send(Method::DELETE, session.headers(), Bytes::new()).await;
                }
            }
        };
        let all = join_all(server.sessions.take(caller).into_iter().map(close));
        Box::pin(async move { drop(all.await) })
    }

    /// Fetches an MCP client's metadata document from an address that is public or in `networks`. Redirects are not
    /// followed, because the URL is the client's identity.
    pub fn fetch_client_metadata<'a>(
        &'a self,
        url: reqwest::Url,
        networks: &'a [ipnet::IpNet],
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Object, Cause>> {
        Box::pin(async move {
            let request = self.0.public_client(&url, networks).await?.get(url).timeout(timeout);
            match self.0.request_json(request).await? {
                (http::StatusCode::OK, document) => Ok(document),
                (status, _) => Err(Cause::Status { status: status.as_u16(), detail: String::new() }),
            }
        })
    }

    /// Finds the authorization server and the scopes for the server. Store the result, so that the server cannot later
    /// direct the client secret elsewhere.
    pub fn discover(
        &self,
        server: &Arc<Server>,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<AuthorizationServer, Failure>> {
        let link = Link::new(&self.0, server, &Context::gateway(timeout));
        Box::pin(async move {
            link.within(discovery::discover(&link.transport, &link.server)).await.map_err(Failure::NotRun)
        })
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Client").finish_non_exhaustive()
    }
}

async fn start(link: &Link, mut request: Request) -> Result<Exchange, Failure> {
    let client_id = request.id.clone();
    let declared = request.client_capabilities().filter(|_| link.context.revision.is_modern());
    let capabilities =
        link.context.upstream_capabilities(declared.as_ref().unwrap_or(&link.context.capabilities), true);
    let log_level = request.meta().string(meta::LOG_LEVEL);
    let mut is_repeat = false;
    loop {
        let connection = negotiation::connect(link).await.map_err(Failure::NotRun)?;
        let listener = listen(link, &connection).await;
        let cause = match open(link, &connection, &mut request, &client_id, &capabilities).await {
            Err(Failure::NotRun(cause)) => cause,
            Err(failure) => return Err(failure),
            Ok(mut exchange) => {
                exchange.log_level = log_level;
                exchange.listener = listener;
                return Ok(exchange);
            }
        };
        let is_stale = negotiation::discard_if_stale(link, &connection, &cause).await.map_err(Failure::NotRun)?;
        if !is_stale || std::mem::replace(&mut is_repeat, true) {
            return Err(Failure::NotRun(cause));
        }
    }
}

async fn open(
    link: &Link,
    connection: &Connection,
    request: &mut Request,
    client_id: &Id,
    capabilities: &Object,
) -> Result<Exchange, Failure> {
    let (revision, session, id) = match connection {
        // A modern request shares nothing with other requests, and its notifications can refer to the client's ID.
        Connection::Modern => (Revision::LATEST, None, client_id.clone()),
        Connection::Legacy(session, _) => (Revision::LATEST_LEGACY, Some(session.clone()), next_request_id()),
    };
    request.id = id;
    mcp_protocol::adapt_request(request, revision, capabilities, &CLIENT_INFO);
    Exchange::open(link, session, request, client_id.clone()).await
}
