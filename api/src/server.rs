//! The listener. It accepts a bounded number of connections, serves HTTP/1 and HTTP/2 on one port, and drains when the
//! node stops.

mod forwarded;
mod headers;
mod idle;
mod shedding;
mod socket;

use crate::cors::{self, AllowedOrigins};
use crate::sockets::{self, SocketHandover};
use crate::wake_filter::WakeFilter;
use crate::{azure, routes};
use axum::Router;
use axum::body::Body;
use engine::app::App;
use engine::observability::rejected_clients::RejectedClients;
use engine::request::body::DrainOnDropBody;
use engine::request::context::Arrival;
use engine::resources::core_runtimes::{self, Cores};
use forwarded::TrustedProxies;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Either};
use gateway_config::Http;
use headers::HeaderRejection;
use http::header::EXPECT;
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use idle::{ConnectionActivity, ConnectionSlot, Connections, RequestTimer, ResponseBody};
use shedding::Obstacle;
use socket::{Socket, SocketTimeouts, Version};
use std::convert::Infallible;
use std::error::Error;
use std::io;
use std::net::IpAddr;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

/// During shutdown, the minimum time for which open connections can still start a request after the listener has
/// closed. A recently used HTTP/1 connection stays open longer (see [`REUSE_GRACE`]).
const LAST_REQUEST_GRACE: Duration = Duration::from_millis(50);

/// During shutdown, how long an HTTP/1 connection must be idle before it is closed. A stream that started before the
/// shutdown has no `Connection: close` header, so its client may send another request as soon as the stream ends.
const REUSE_GRACE: Duration = Duration::from_secs(1);

/// During shutdown, the maximum time to wait for the first request on a connection that was just accepted. The request
/// directly follows the TCP handshake, so this allows for a busy client rather than for network latency.
const FIRST_REQUEST_GRACE: Duration = Duration::from_secs(1);

/// The interval at which idle connections are closed to make room while a new client waits at the
/// `http.max_connections` limit.
const EVICTION_INTERVAL: Duration = Duration::from_millis(100);

/// The maximum time that an evicted HTTP/2 connection without requests can take to acknowledge GOAWAY.
const GOAWAY_TIMEOUT: Duration = Duration::from_secs(5);

/// The outcome of draining the listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrainOutcome {
    /// All requests completed in time.
    Complete,
    /// Some requests were interrupted at the drain timeout.
    TimedOut,
}

/// The state that a listener's connections share.
struct ListenerState {
    app: Arc<App>,
    router: Router,
    http1: http1::Builder,
    http2: http2::Builder<TokioExecutor>,
    timeouts: SocketTimeouts,
    header_rejection: Arc<HeaderRejection>,
    proxies: TrustedProxies,
    origins: AllowedOrigins,
    stopping: CancellationToken,
    /// [`REUSE_GRACE`], or `drain_notice_ms` if that is shorter.
    reuse_grace: Duration,
    rejected_clients: RejectedClients,
    cores: Cores,
    /// The node's main runtime, for requests that may be slow to process.
    runtime: Handle,
    tasks: TaskTracker,
}

/// Serves requests until `shutdown` completes, and then drains.
///
/// The node first reports that it is not ready, and keeps accepting connections for `drain_notice_ms`. It then stops
/// accepting and waits up to `drain_timeout_ms` for running requests. Each HTTP/1.1 connection stays on one of `cores`,
/// if there are any.
pub fn serve<'a>(
    app: Arc<App>,
    router: Router,
    config: &'a Http,
    listener: TcpListener,
    shutdown: BoxFuture<'static, ()>,
    cores: Cores,
) -> BoxFuture<'a, DrainOutcome> {
    Box::pin(async move {
        let slots = Arc::new(Semaphore::new(config.max_connections));
        let connections = Arc::new(Connections::default());
        let tasks = TaskTracker::new();
        let stopping = CancellationToken::new();
        let state = Arc::new(ListenerState {
            app: app.clone(),
            router,
            http1: http1_builder(config),
            http2: http2_builder(config),
            timeouts: SocketTimeouts {
                first_bytes: Duration::from_millis(config.header_read_timeout_ms),
                write: Duration::from_millis(config.write_timeout_ms),
            },
            header_rejection: Arc::new(HeaderRejection::new(app.clone(), config)),
            proxies: TrustedProxies::new(config),
            origins: AllowedOrigins::new(config),
            stopping: stopping.clone(),
            reuse_grace: REUSE_GRACE.min(Duration::from_millis(config.drain_notice_ms)),
            rejected_clients: RejectedClients::default(),
            cores,
            runtime: Handle::current(),
            tasks: tasks.clone(),
        });
        let notice = async {
            shutdown.await;
            app.drain();
            tokio::time::sleep(Duration::from_millis(config.drain_notice_ms)).await;
        };
        tokio::pin!(notice);
        let take = |stream: TcpStream, client: SocketAddr, slot: OwnedSemaphorePermit| {
            if let Err(cause) = stream.set_nodelay(true) {
                tracing::debug!(%cause, "failed to set TCP_NODELAY");
            }
            let client = client.ip().to_canonical();
            tasks.spawn(handle_connection(state.clone(), stream, (client, connections.register(slot, &stopping))));
        };
        loop {
            let (stream, client, slot) = tokio::select! {
                () = &mut notice => break,
                next = accept(&listener, &slots, &connections) => next,
            };
            take(stream, client, slot);
        }
        // Closing the listener resets the connections in its backlog, so accept them first.
        while let Ok(slot) = slots.clone().try_acquire_owned()
            && let Ok((stream, client)) = accept_now(&listener)
        {
            take(stream, client, slot);
        }
        drop(listener);
        tokio::time::sleep(LAST_REQUEST_GRACE).await;
        stopping.cancel();
        tasks.close();
        let deadline = tokio::time::Instant::now() + Duration::from_millis(config.drain_timeout_ms);
        let drained = tokio::time::timeout_at(deadline, tasks.wait()).await;
        app.activity.abandoned_reads.drain(deadline).await;
        if drained.is_ok() { DrainOutcome::Complete } else { DrainOutcome::TimedOut }
    })
}

/// Accepts the next connection and acquires one of the `http.max_connections` permits for it. Closes idle connections
/// if no permit is free.
async fn accept(
    listener: &TcpListener,
    slots: &Arc<Semaphore>,
    connections: &Connections,
) -> (TcpStream, SocketAddr, OwnedSemaphorePermit) {
    let (stream, client) = loop {
        match listener.accept().await {
            Ok(accepted) => break accepted,
            Err(cause) => {
                tracing::warn!(%cause, "failed to accept a connection");
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    };
    loop {
        // A free slot is taken without yielding, so that a shutdown cannot drop the accepted connection.
        if let Ok(slot) = slots.clone().try_acquire_owned() {
            return (stream, client, slot);
        }
        connections.evict_idle();
        if let Ok(slot) = tokio::time::timeout(EVICTION_INTERVAL, slots.clone().acquire_owned()).await {
            return (stream, client, slot.expect("the semaphore of connections is never closed"));
        }
    }
}

/// Accepts a pending connection directly from the kernel, because the runtime's readiness state may be stale.
fn accept_now(listener: &TcpListener) -> std::io::Result<(TcpStream, SocketAddr)> {
    let (stream, client) = socket2::SockRef::from(listener).accept()?;
    stream.set_nonblocking(true)?;
    let client = client.as_socket().ok_or(std::io::ErrorKind::Unsupported)?;
    Ok((TcpStream::from_std(stream.into())?, client))
}

/// A client's address and its connection slot.
type Client = (IpAddr, ConnectionSlot);

/// Detects a connection's HTTP version and serves its requests. An HTTP/1.1 connection is moved to a per-core runtime
/// if there is one, while HTTP/2 stays on the current runtime.
async fn handle_connection(state: Arc<ListenerState>, stream: TcpStream, client: Client) {
    let mut socket = Socket::new(stream, state.timeouts, state.header_rejection.clone());
    let stopped = async {
        state.stopping.cancelled().await;
        Box::pin(tokio::time::sleep(FIRST_REQUEST_GRACE)).await;
    };
    let version = tokio::select! {
        biased;
        version = socket.detect_version() => version,
        () = stopped => return,
    };
    let place = version.as_ref().is_ok_and(|version| *version == Version::Http1).then(|| state.cores.assign());
    let Some(place) = place.flatten() else {
        return serve_to_end(state, version.map(|version| (version, socket)), client).await;
    };
    let socket = socket.move_to(place.runtime()).map(|socket| (Version::Http1, socket));
    let tasks = state.tasks.clone();
    let runtime = place.runtime().clone();
    let serving = async move {
        serve_to_end(state, socket, client).await;
        drop(place);
    };
    tasks.spawn_on(serving, &runtime);
}

/// Serves one connection and logs any error that ends it.
async fn serve_to_end(state: Arc<ListenerState>, socket: io::Result<(Version, Socket)>, (client, slot): Client) {
    let outcome = match socket {
        Ok((version, socket)) => serve_requests(&state, version, socket, client, &slot.activity).await,
        Err(cause) => Err(cause.into()),
    };
    let Err(cause) = outcome else { return };
    match cause.downcast_ref::<hyper::Error>() {
        Some(error) if is_protocol_error(error) => {
            state.rejected_clients.log(client, "a client sent invalid HTTP", error);
        }
        _ => tracing::debug!(cause, "connection closed"),
    }
}

/// Serves the requests of a connection until it closes. The HTTP/1.1 and HTTP/2 connection futures are boxed
/// separately, because storing both inline would triple the size of the task.
async fn serve_requests(
    state: &Arc<ListenerState>,
    version: Version,
    mut socket: Socket,
    client: IpAddr,
    activity: &Arc<ConnectionActivity>,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    match version {
        Version::Http1 => socket.report_reads_to(activity.clone()),
        Version::Http2 => activity.set_idle(),
    }
    let socket = TokioIo::new(socket);
    let streams = (version == Version::Http2).then(|| activity.clone());
    let shared = state.clone();
    let handover = SocketHandover::new(state.stopping.clone());
    let offered = handover.clone();
    let service = hyper::service::service_fn(move |mut request: hyper::Request<Incoming>| {
        azure::rewrite(&mut request);
        if sockets::is_upgrade(request.headers()) {
            request.extensions_mut().insert(offered.clone());
        }
        let stream = streams.as_ref().map(ConnectionActivity::open_stream);
        let waits = request.headers().contains_key(EXPECT);
        let client = shared.proxies.client_address(client, request.headers());
        let origin = shared.origins.allowed_origin(&request);
        let request = match version {
            Version::Http1 => request.map(|body| Body::new(DrainOnDropBody::new(body, waits))),
            Version::Http2 => request.map(Body::new),
        };
        let arrival = Arrival { id: shared.app.request_ids.next(), at_us: base::clock::boot_us(), client };
        let response = match shedding::try_start(&shared.app, &request) {
            Ok(()) => Either::Left(respond(&shared, arrival, request)),
            Err(obstacle) => Either::Right(respond_or_shed(shared.clone(), arrival, request, obstacle)),
        };
        response.map(|mut response| {
            if let Some(origin) = origin {
                cors::add_cors_headers(origin, response.headers_mut());
            }
            Ok::<_, Infallible>(response.map(|body| ResponseBody { body, _stream: stream }))
        })
    });
    let closing = when_woken(Box::pin(wait_for_close(state, version, activity)));
    match version {
        Version::Http1 => {
            let timer = RequestTimer { activity: activity.clone(), header_timeout: state.timeouts.first_bytes };
            let mut connection =
                Box::pin(state.http1.clone().timer(timer).serve_connection(socket, service).with_upgrades());
            match futures_util::future::select(&mut connection, closing).await {
                Either::Left((result, _)) => result?,
                Either::Right(_) => {
                    connection.as_mut().graceful_shutdown();
                    connection.as_mut().await?;
                }
            }
            drop(connection);
            handover.serve().await;
        }
        Version::Http2 => {
            let mut connection = Box::pin(state.http2.serve_connection(socket, service));
            if let Either::Left((result, _)) = futures_util::future::select(&mut connection, closing).await {
                return Ok(result?);
            }
            connection.as_mut().graceful_shutdown();
            let is_evicted = !state.stopping.is_cancelled();
            loop {
                match tokio::time::timeout(GOAWAY_TIMEOUT, &mut connection).await {
                    Ok(result) => break result?,
                    // A client that ignores GOAWAY must not keep its slot.
                    Err(_) if is_evicted && activity.idle_for().is_some_and(|idle| idle >= GOAWAY_TIMEOUT) => break,
                    Err(_) => {}
                }
            }
        }
    }
    Ok(())
}

/// Keeps `future` from being polled for each chunk of the connection's streams.
fn when_woken(mut future: impl Future<Output = ()> + Unpin) -> impl Future<Output = ()> + Unpin {
    let mut filter = WakeFilter::new();
    std::future::poll_fn(move |cx| filter.poll(cx, |cx| future.poll_unpin(cx)))
}

/// Waits until a connection should close gracefully, because it was evicted or the node is stopping.
async fn wait_for_close(state: &ListenerState, version: Version, activity: &ConnectionActivity) {
    activity.closing.cancelled().await;
    // HTTP/2 needs no grace period, because GOAWAY tells the client which requests to send again.
    if version == Version::Http1 && state.stopping.is_cancelled() {
        Box::pin(activity.wait_until_idle_for(state.reuse_grace)).await;
    }
}

/// Serves a request that has passed the overload protection.
fn respond(
    state: &ListenerState,
    arrival: Arrival,
    request: Request<Body>,
) -> impl Future<Output = Response<Body>> + Send + use<> {
    let uses_main_runtime =
        core_runtimes::current_core() > 0 && !routes::is_model_call(request.method(), request.uri().path());
    let response = routes::dispatch(state.app.clone(), state.router.clone(), arrival, request);
    if uses_main_runtime {
        // Rendering the metrics of thousands of models would block every client on this core.
        let response = AbortOnDropHandle::new(state.runtime.spawn(response));
        Either::Left(response.map(|response| response.unwrap_or_else(|_| shutdown_response())))
    } else {
        Either::Right(response)
    }
}

/// Queues a request that arrived while the node's CPU is overloaded. Serves it once capacity is available, or returns
/// an error response if load shedding drops it or the cluster waits for an upgrade.
fn respond_or_shed(
    state: Arc<ListenerState>,
    arrival: Arrival,
    request: Request<Body>,
    obstacle: Obstacle,
) -> BoxFuture<'static, Response<Body>> {
    let request = Box::new(request);
    Box::pin(async move {
        // The inner box is freed before the request continues to wait for a limit or a provider.
        let response = match Box::pin(shedding::wait(&state.app, arrival, *request, obstacle)).await {
            Ok(request) => respond(&state, arrival, request),
            Err(response) => return *response,
        };
        response.await
    })
}

/// Returns the response for a request that is still unfinished when the node shuts down.
fn shutdown_response() -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    response
}

/// Returns whether a connection ended because of invalid data, as opposed to a network failure or a close by either
/// side.
fn is_protocol_error(error: &hyper::Error) -> bool {
    let mut causes = std::iter::successors(error.source(), |&cause| cause.source());
    let ended = error.is_timeout() || error.is_canceled() || error.is_closed() || error.is_incomplete_message();
    error.is_parse() || !(ended || error.is_user() || causes.any(|cause| cause.is::<std::io::Error>()))
}

fn http1_builder(config: &Http) -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder
        // `RequestTimer` switches to the header timeout when a request starts.
        .header_read_timeout(Duration::from_millis(config.keep_alive_timeout_ms))
        .max_buf_size(config.max_header_bytes.max(8_192));
    if config.max_headers != 100 {
        builder.max_headers(config.max_headers);
    }
    builder
}

fn http2_builder(config: &Http) -> http2::Builder<TokioExecutor> {
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(256)
        .max_header_list_size(u32::try_from(config.max_header_bytes).unwrap_or(u32::MAX))
        .max_send_buf_size(256 << 10)
        .keep_alive_interval(Duration::from_secs(20))
        .keep_alive_timeout(Duration::from_secs(20));
    builder
}
