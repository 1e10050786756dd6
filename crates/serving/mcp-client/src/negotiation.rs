//! Selects the protocol generation for a request, and opens legacy sessions.
//!
//! The client's own generation is preferred, because elicitation can be relayed only within one generation.

use crate::context::{SessionStore, StoreError};
use crate::exchange::{self, Exchange};
use crate::failure::{Cause, Failure, excerpt};
use crate::link::Link;
use crate::sessions::{Session, Slot, session_key};
use bytes::Bytes;
use http::Method;
use mcp_protocol::{Id, Notification, Object, Request, Revision, ServerDescription, method};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::time::Instant;

/// The time after which a generation that the server rejected is tried again.
const REJECTION_LIFETIME: Duration = Duration::from_secs(300);

/// The time after which a shared session is compared with the store again.
const STORE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

const SESSION_ID_BYTES_MAX: usize = 4096;

/// The gateway's name and version, as sent to servers.
pub(crate) static CLIENT_INFO: LazyLock<Object> =
    LazyLock::new(|| Object::new().with("name", "tokligence-gateway").with("version", env!("CARGO_PKG_VERSION")));

/// Returns a new request ID. Several clients and nodes can share a session, so their own IDs could collide.
pub(crate) fn next_request_id() -> Id {
    // The random start is below 2^52, so the IDs remain exact in JavaScript.
    static NEXT: LazyLock<AtomicU64> =
        LazyLock::new(|| AtomicU64::new(getrandom::u64().expect("the system provides random numbers") >> 12));
    NEXT.fetch_add(1, Ordering::Relaxed).into()
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Generation {
    Modern,
    Legacy,
}

/// The generations that a server was found to support.
#[derive(Default)]
pub(crate) struct Generations {
    /// Whether `server/discover` has succeeded.
    is_modern: AtomicBool,
    /// The generation that the server rejected, and the time of the rejection.
    rejection: parking_lot::Mutex<Option<(Generation, Instant)>>,
}

impl Generations {
    /// Returns both generations in the order in which they are tried for a client.
    fn order(&self, client: Revision) -> (Generation, Generation) {
        let rejection = self.rejection.lock().filter(|(_, time)| time.elapsed() < REJECTION_LIFETIME);
        match rejection.map_or(client.is_modern(), |(generation, _)| generation == Generation::Legacy) {
            true => (Generation::Modern, Generation::Legacy),
            false => (Generation::Legacy, Generation::Modern),
        }
    }
}

/// The way in which a request reaches the server.
pub(crate) enum Connection {
    Modern,
    Legacy(Session, Arc<Slot>),
}

/// Returns the connection for the link's caller. It contacts the server only if nothing is cached.
pub(crate) async fn connect(link: &Link) -> Result<Connection, Cause> {
    let attempt = |generation| async move {
        match generation {
            Generation::Modern if link.server.generations.is_modern.load(Ordering::Relaxed) => Ok(Connection::Modern),
            Generation::Modern => Box::pin(discover(link)).await.map(|_| Connection::Modern),
            Generation::Legacy => join_session(link).await,
        }
    };
    link.within(try_generations(link, attempt)).await
}

/// Requests the server's current description. It uses no cached session.
pub(crate) async fn describe(link: &Link) -> Result<ServerDescription, Cause> {
    let attempt = |generation| async move {
        if generation == Generation::Modern {
            return discover(link).await;
        }
        let (session, description) = initialize(link).await?;
        close(link, &session);
        Ok(description)
    };
    link.within(try_generations(link, attempt)).await
}

async fn try_generations<T, F>(link: &Link, attempt: impl Fn(Generation) -> F) -> Result<T, Cause>
where
    F: Future<Output = Result<T, Cause>>,
{
    let generations = &link.server.generations;
    let (first, second) = generations.order(link.context.revision);
    let rejection = match attempt(first).await {
        Err(cause) if may_be_unsupported(first, &cause) => cause,
        outcome => return outcome,
    };
    match attempt(second).await {
        Ok(value) => {
            *generations.rejection.lock() = Some((first, Instant::now()));
            Ok(value)
        }
        // If both attempts fail alike, report the handshake, which nearly every server supports.
        Err(cause) if first == Generation::Legacy && may_be_unsupported(second, &cause) => Err(rejection),
        Err(cause) => Err(cause),
    }
}

/// Returns whether `cause` can mean that the server does not support `generation`.
fn may_be_unsupported(generation: Generation, cause: &Cause) -> bool {
    match cause {
        Cause::Rpc { .. } | Cause::InvalidResponse(_) => true,
        // Some legacy servers fail with HTTP 500 on an unknown method.
        Cause::Status { status, .. } => *status < 500 || generation == Generation::Modern,
        _ => false,
    }
}

async fn discover(link: &Link) -> Result<ServerDescription, Cause> {
    let outcome = request_discovery(link).await;
    link.server.generations.is_modern.store(outcome.is_ok(), Ordering::Relaxed);
    outcome
}

async fn request_discovery(link: &Link) -> Result<ServerDescription, Cause> {
    let mut request = Request::new(next_request_id(), method::DISCOVER, Object::new());
    let capabilities = link.context.upstream_capabilities(&link.context.capabilities, true);
    mcp_protocol::adapt_request(&mut request, Revision::LATEST, &capabilities, &CLIENT_INFO);
    let exchange = Exchange::open(link, None, &request, request.id.clone()).await.map_err(Failure::into_cause)?;
    let result = exchange::into_result(method::DISCOVER, exchange.response().await.map_err(Failure::into_cause)?)?;
    let unsupported = || Cause::InvalidResponse(format!("it does not list protocol version {}", Revision::LATEST));
    ServerDescription::from_discover_result(&result).ok_or_else(unsupported)
}

/// Performs the legacy handshake. A server should respond to an unknown revision with its own, but some reject the
/// request, so those are offered the older revisions.
async fn initialize(link: &Link) -> Result<(Session, ServerDescription), Cause> {
    let mut revision = link.context.revision.min(Revision::LATEST_LEGACY);
    loop {
        let outcome = offer_revision(link, revision).await;
        match (&outcome, Revision::ALL.into_iter().find(|older| *older < revision)) {
            (Err(Cause::Rpc { message, .. } | Cause::Status { status: 400, detail: message }), Some(older))
                if message.to_ascii_lowercase().contains("protocol version") =>
            {
                revision = older
            }
            _ => return outcome,
        }
    }
}

async fn offer_revision(link: &Link, revision: Revision) -> Result<(Session, ServerDescription), Cause> {
    let params = Object::new()
        .with("protocolVersion", &revision)
        .with("capabilities", &link.context.upstream_capabilities(&link.context.capabilities, false))
        .with("clientInfo", &*CLIENT_INFO);
    let request = Request::new(next_request_id(), method::INITIALIZE, params);
    let exchange = Exchange::open(link, Some(Session::default()), &request, request.id.clone()).await;
    let mut exchange = exchange.map_err(Failure::into_cause)?;
    let id = match exchange.assigned_session.take().as_ref().map(|id| id.to_str()) {
        None => None,
        Some(Ok(id)) if id.len() <= SESSION_ID_BYTES_MAX => Some(id.to_owned()),
        Some(_) => return Err(Cause::InvalidResponse("the session ID is not ASCII or exceeds 4,096 bytes".into())),
    };
    let result = exchange::into_result(method::INITIALIZE, exchange.response().await.map_err(Failure::into_cause)?)?;
    let version = result.string("protocolVersion").unwrap_or_default();
    let unsupported = || Cause::InvalidResponse(format!("protocol version \"{}\" is not supported", excerpt(&version)));
    let description = ServerDescription::from_initialize_result(&result).ok_or_else(unsupported)?;
    let session = Session { id, version: Some(version) };
    let initialized = Notification::new(method::INITIALIZED, Object::new()).to_json();
    exchange::notify(link, &session, initialized).await.map_err(Failure::into_cause)?;
    Ok((session, description))
}

/// Opens a session. The handshake precedes admission, so the limits of the caller's API key do not bound it.
async fn open_session(link: &Link) -> Result<Session, Cause> {
    if !link.context.is_gateway() && !link.server.sessions.allow_handshake(link.context.account, Instant::now()) {
        return Err(Cause::TooManySessions);
    }
    Ok(initialize(link).await?.0)
}

/// Returns the caller's session, and opens it on first use.
async fn join_session(link: &Link) -> Result<Connection, Cause> {
    let context = &link.context;
    let key = session_key(&link.server, context, &context.upstream_capabilities(&context.capabilities, false));
    let (slot, evicted) = link.server.sessions.slot(key, context, Instant::now());
    // Other nodes may still use a shared session, so only a local one is closed.
    if let Some(evicted) = evicted.filter(|evicted| evicted.owner.session_store.is_none())
        && let Some((session, _)) = evicted.current.try_lock().ok().and_then(|mut current| current.take())
    {
        close(&Link::new(&link.transport, &link.server, &evicted.owner), &session);
    }
    let mut current = slot.current.lock().await;
    let entry = match (current.clone(), context.session_store.as_deref()) {
        (Some(entry), store) if store.is_none() || entry.1.elapsed() < STORE_CHECK_INTERVAL => entry,
        (local, Some(store)) => {
            let local = local.map(|(session, _)| session);
            (Box::pin(share_session(link, store, &slot.key, local)).await?, Instant::now())
        }
        (_, None) => (Box::pin(open_session(link)).await?, Instant::now()),
    };
    let session = current.insert(entry).0.clone();
    drop(current);
    Ok(Connection::Legacy(session, slot))
}

/// Returns the session that all nodes use. If the store has none, it stores `local` or a new session.
async fn share_session(
    link: &Link,
    store: &dyn SessionStore,
    key: &str,
    local: Option<Session>,
) -> Result<Session, Cause> {
    let failed = |error: StoreError| Cause::Store(error.0);
    let parse = |stored: &str| serde_json::from_str::<Session>(stored).map_err(|error| Cause::Store(error.to_string()));
    let own = match (store.load(key).await, local) {
        (Ok(Some(stored)), _) => return parse(&stored),
        (Ok(None), Some(local)) => local,
        (Ok(None), None) => open_session(link).await?,
        (Err(error), local) => return local.ok_or_else(|| failed(error)),
    };
    let winner = parse(&store.insert(key, &own.to_stored()).await.map_err(failed)?)?;
    if winner != own {
        close(link, &own);
    }
    Ok(winner)
}

fn close(link: &Link, session: &Session) {
    if session.id.is_some() {
        link.send_detached(Method::DELETE, session.headers(), Bytes::new());
    }
}

/// Discards the connection if `cause` shows that the server lost the session or changed its generation. Returns whether
/// it did, in which case the request can succeed on a new connection.
pub(crate) async fn discard_if_stale(link: &Link, connection: &Connection, cause: &Cause) -> Result<bool, Cause> {
    let Cause::Status { status: status @ (400 | 404 | 405), detail } = cause else { return Ok(false) };
    let Connection::Legacy(session, slot) = connection else {
        link.server.generations.is_modern.store(false, Ordering::Relaxed);
        return Ok(true);
    };
    // The specification requires HTTP 404 for an unknown session, but many servers return 400.
    let detail = detail.to_ascii_lowercase();
    if *status != 404 && session.id.is_some() && !detail.contains("session") && !detail.contains("version") {
        return Ok(false);
    }
    let discard = async {
        let mut current = slot.current.lock().await;
        current.take_if(|(cached, _)| cached == session);
        if let Some(store) = &link.context.session_store {
            store.remove(&slot.key, &session.to_stored()).await.map_err(|error| Cause::Store(error.0))?;
        }
        Ok(true)
    };
    link.within(discard).await
}
