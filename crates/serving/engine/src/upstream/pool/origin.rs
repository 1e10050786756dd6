//! The connections to one origin, and the requests that wait for one.

use super::Connection;
use super::dialer::{Dialer, Endpoint};
use super::http1::Http1;
use super::http2::Http2;
use crate::resources::core_runtimes;
use crate::routing::{CallFailure, FailureKind};
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

/// The time beyond one round trip in which a close means that the request was not read. It allows for network jitter,
/// and is too short for a provider to generate a response.
const IDLE_CLOSE_MARGIN: Duration = Duration::from_millis(20);

/// The time beyond one round trip in which a close can still be an idle timeout, if the server or this node is busy.
const EARLY_CLOSE_MARGIN: Duration = Duration::from_secs(1);

/// An open HTTP/1.1 or HTTP/2 connection.
pub(super) enum Transport {
    Http1(Box<Http1>),
    Http2(Arc<Http2>),
}

impl Transport {
    /// Returns whether a new request can be sent on the connection.
    pub(super) fn is_usable(&mut self) -> bool {
        match self {
            Self::Http1(connection) => connection.is_ready(),
            Self::Http2(connection) => connection.is_open(),
        }
    }
}

type Waiter = oneshot::Sender<Result<Connection, CallFailure>>;

/// The connection pool for one scheme, host and port.
pub(super) struct Origin {
    endpoint: Endpoint,
    dialer: Arc<Dialer>,
    idle_max: usize,
    idle_timeout: Duration,
    state: Mutex<State>,
    /// Notified whenever an attempt to open a connection ends.
    attempt_ended: Notify,
    /// The duration of the fastest handshake, in microseconds. Slower handshakes include delays other than the round
    /// trip, such as a lost packet or a busy node.
    round_trip_us: AtomicU32,
}

struct State {
    /// The idle HTTP/1.1 connections, with one queue for each per-core runtime that opened them. In each queue, the
    /// connection that has been idle longest comes first.
    idle: Vec<VecDeque<Box<Http1>>>,
    multiplexed: Vec<Arc<Http2>>,
    /// The requests that are waiting for a connection, oldest first. The pool always keeps enough connection attempts
    /// in progress to serve all of these requests.
    waiters: VecDeque<Waiter>,
    connecting: usize,
    /// The estimated number of concurrent requests that a new connection can carry, based on the last connection that
    /// was opened. For a TLS origin, it starts as unlimited, so that only one connection is opened until it is known
    /// whether the server supports HTTP/2.
    requests_per_connection: usize,
}

impl Origin {
    pub(super) fn new(endpoint: Endpoint, dialer: Arc<Dialer>, idle_max: usize, idle_timeout: Duration) -> Self {
        let state = State {
            idle: std::iter::repeat_with(VecDeque::new).take(core_runtimes::core_count() + 1).collect(),
            multiplexed: Vec::new(),
            waiters: VecDeque::new(),
            connecting: 0,
            requests_per_connection: if endpoint.is_tls { usize::MAX } else { 1 },
        };
        Self {
            endpoint,
            dialer,
            idle_max,
            idle_timeout,
            state: Mutex::new(state),
            attempt_ended: Notify::new(),
            round_trip_us: AtomicU32::new(u32::MAX),
        }
    }

    /// Classifies the close of a reused connection that came `elapsed` after a request, without a response.
    ///
    /// If the server closed the connection before the request arrived, the gateway notices within one round trip. After
    /// a later close, the provider might bill the request, so it must not be free.
    pub(super) fn classify_close(&self, elapsed: Duration) -> FailureKind {
        let round_trip = Duration::from_micros(self.round_trip_us.load(Ordering::Relaxed).into());
        match elapsed.saturating_sub(round_trip) {
            delay if delay < IDLE_CLOSE_MARGIN => FailureKind::IdleClose,
            delay if delay < EARLY_CLOSE_MARGIN => FailureKind::EarlyClose,
            _ => FailureKind::Broken,
        }
    }

    pub(super) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Returns a connection if one is free.
    pub(super) fn try_checkout(self: &Arc<Self>) -> Option<Connection> {
        let transport = self.state.lock().take_free(self.idle_timeout)?;
        Some(Connection { origin: self.clone(), transport: Some(transport) })
    }

    /// Waits for the next free connection, first come first served, and opens another one if needed.
    pub(super) async fn checkout(self: Arc<Self>) -> Result<Connection, CallFailure> {
        let (waiter, connection) = oneshot::channel();
        {
            let mut state = self.state.lock();
            state.waiters.push_back(waiter);
            self.serve_waiters(state);
        }
        connection.await.unwrap_or_else(|dropped| Err(CallFailure::connect(dropped)))
    }

    /// Returns whether this origin has an idle HTTP/1.1 connection or any HTTP/2 connection. A connection that the
    /// server has just closed may still be counted.
    pub(super) fn has_open_connection(&self) -> bool {
        let state = self.state.lock();
        !state.multiplexed.is_empty() || state.idle.iter().any(|idle| !idle.is_empty())
    }

    /// Opens a connection for the pool without reserving it, and waits until the attempt succeeds or fails. If a
    /// connection is already being opened, waits for that attempt instead.
    pub(super) async fn warm_up(self: Arc<Self>) {
        let attempt_ended = self.attempt_ended.notified();
        let is_first = {
            let mut state = self.state.lock();
            let is_first = state.connecting == 0;
            state.connecting += usize::from(is_first);
            is_first
        };
        if is_first {
            tokio::spawn(self.clone().connect());
        }
        attempt_ended.await;
    }

    /// Returns a connection to the pool, whether or not it was used.
    pub(super) fn release(self: &Arc<Self>, transport: Transport) {
        let state = match transport {
            Transport::Http1(mut connection) => {
                if !connection.is_ready() {
                    return;
                }
                let mut state = self.state.lock();
                state.keep_idle(connection);
                state
            }
            Transport::Http2(connection) => {
                connection.release_stream();
                self.state.lock()
            }
        };
        self.serve_waiters(state);
    }

    /// Closes the idle connections that have expired or that the server has closed. Returns `true` if the origin then
    /// has no idle HTTP/1.1 connection and no HTTP/2 connection.
    pub(super) fn close_expired(&self) -> bool {
        let mut state = self.state.lock();
        for idle in &mut state.idle {
            idle.retain_mut(|connection| connection.idle_time() < self.idle_timeout && connection.is_ready());
        }
        state.multiplexed.retain(|connection| connection.idle_time() < self.idle_timeout && connection.is_open());
        state.multiplexed.is_empty() && state.idle.iter().all(VecDeque::is_empty)
    }

    /// Hands free connections to the waiting requests, and starts opening enough connections for the requests that are
    /// still waiting.
    fn serve_waiters(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        let mut served = Vec::new();
        while let Some(waiter) = state.waiters.pop_front() {
            if waiter.is_closed() {
                continue;
            }
            let Some(transport) = state.take_free(self.idle_timeout) else {
                state.waiters.push_front(waiter);
                break;
            };
            served.push((waiter, transport));
        }
        let missing = state.uncovered_waiters().div_ceil(state.requests_per_connection);
        state.connecting += missing;
        state.trim_idle(self.idle_max);
        // A connection whose waiter has left is released again, which takes the lock.
        drop(state);
        for _ in 0..missing {
            tokio::spawn(self.clone().connect());
        }
        for (waiter, transport) in served {
            let _ = waiter.send(Ok(Connection { origin: self.clone(), transport: Some(transport) }));
        }
    }

    /// Opens one connection. It joins the pool even if no request waits for it any more.
    async fn connect(self: Arc<Self>) {
        let opened = self.dialer.open(&self.endpoint).await.and_then(|(mut transport, handshake)| {
            self.round_trip_us.fetch_min(handshake.as_micros().try_into().unwrap_or(u32::MAX), Ordering::Relaxed);
            match transport.is_usable() {
                true => Ok(transport),
                false => Err(io::Error::other("the server closed the new connection")),
            }
        });
        let mut state = self.state.lock();
        state.connecting -= 1;
        match opened {
            Ok(Transport::Http1(connection)) => {
                state.requests_per_connection = 1;
                state.keep_idle(connection);
            }
            Ok(Transport::Http2(connection)) => {
                state.requests_per_connection = connection.stream_limit().max(1);
                state.multiplexed.push(connection);
            }
            Err(cause) => state.fail_uncovered_waiters(CallFailure::connect(cause)),
        }
        self.serve_waiters(state);
        self.attempt_ended.notify_waiters();
    }
}

impl State {
    /// Reserves a free HTTP/2 stream, or else takes the most recently used idle HTTP/1.1 connection. Returns `None` if
    /// neither is available. The current core's connections come first, because any other wakes two threads per chunk.
    fn take_free(&mut self, idle_timeout: Duration) -> Option<Transport> {
        let current = core_runtimes::current_core();
        let connections = |is_local| self.multiplexed.iter().filter(move |it| (it.core == current) == is_local);
        if let Some(connection) = connections(true).chain(connections(false)).find(|it| it.try_reserve_stream()) {
            return Some(Transport::Http2(connection.clone()));
        }
        let core_count = self.idle.len();
        for core in (0..core_count).map(|offset| (current + offset) % core_count) {
            while let Some(mut connection) = self.idle[core].pop_back() {
                if (connection.is_new() || connection.idle_time() < idle_timeout) && connection.is_ready() {
                    return Some(Transport::Http1(connection));
                }
            }
        }
        None
    }

    fn keep_idle(&mut self, mut connection: Box<Http1>) {
        connection.mark_idle();
        self.idle[connection.core()].push_back(connection);
    }

    fn trim_idle(&mut self, idle_max: usize) {
        while self.idle.iter().map(VecDeque::len).sum::<usize>() > idle_max {
            self.idle.iter_mut().max_by_key(|idle| idle.len()).and_then(VecDeque::pop_front);
        }
    }

    /// Returns the number of waiting requests for which no connection is being opened yet. Each connection attempt in
    /// progress is assumed to serve `requests_per_connection` requests.
    fn uncovered_waiters(&self) -> usize {
        self.waiters.len().saturating_sub(self.connecting.saturating_mul(self.requests_per_connection))
    }

    /// Fails the waiting requests that were relying on a connection that could not be opened. All but the first are
    /// marked as duplicates, so that the circuit breaker counts a single failure.
    fn fail_uncovered_waiters(&mut self, mut failure: CallFailure) {
        for waiter in self.waiters.drain(..self.uncovered_waiters()) {
            failure.is_duplicate |= waiter.send(Err(failure.clone())).is_ok();
        }
    }
}
