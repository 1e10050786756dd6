//! Tracks which client connections are idle. The idle timeout is longer than a load balancer's, and the connections
//! that have been idle longest are closed when a new client needs a slot.

use axum::body::Body;
use base::clock::boot_us;
use hyper::body::{Body as HttpBody, Bytes, Frame, SizeHint};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep};
use tokio_util::sync::CancellationToken;

/// The minimum idle time before a connection can be evicted. On a more recently used connection, the next request may
/// already be on the way.
const EVICTABLE_AFTER: Duration = Duration::from_secs(1);
/// One eviction pass closes at most `1 / EVICTION_DIVISOR` of the open connections. Closing several idle connections at
/// once avoids scanning all connections for each new client in a burst.
const EVICTION_DIVISOR: usize = 64;
const BUSY: u64 = u64::MAX;

/// Tracks whether one client connection is busy or idle, so that idle connections can be closed to make room for new
/// clients.
pub(super) struct ConnectionActivity {
    /// The time at which the connection became idle, in microseconds since boot, or `BUSY` while it has a request.
    idle_since_us: AtomicU64,
    /// The number of open HTTP/2 streams.
    streams: AtomicUsize,
    /// A token that is canceled when the connection should close gracefully, because it was evicted or the node is
    /// stopping.
    pub(super) closing: CancellationToken,
}

impl ConnectionActivity {
    pub(super) fn set_idle(&self) {
        self.idle_since_us.store(boot_us(), Ordering::Relaxed);
    }

    pub(super) fn set_busy(&self) {
        self.idle_since_us.store(BUSY, Ordering::Relaxed);
    }

    /// Returns how long the connection has had no request, or `None` while it has one.
    pub(super) fn idle_for(&self) -> Option<Duration> {
        let has_streams = self.streams.load(Ordering::Acquire) > 0;
        let since_us = self.idle_since_us.load(Ordering::Relaxed);
        (!has_streams && since_us != BUSY).then(|| Duration::from_micros(boot_us().saturating_sub(since_us)))
    }

    /// Waits until the connection has had no request for `period`. Returns immediately if `period` is zero.
    pub(super) async fn wait_until_idle_for(&self, period: Duration) {
        loop {
            let remaining = period.saturating_sub(self.idle_for().unwrap_or_default());
            if remaining.is_zero() {
                return;
            }
            tokio::time::sleep(remaining).await;
        }
    }

    /// Registers an open HTTP/2 stream on this connection. The connection does not count as idle until the returned
    /// guard is dropped.
    pub(super) fn open_stream(self: &Arc<Self>) -> OpenStream {
        self.streams.fetch_add(1, Ordering::Relaxed);
        OpenStream(self.clone())
    }
}

/// All open connections of a listener.
#[derive(Default)]
pub(super) struct Connections {
    open: Mutex<HashMap<u64, Arc<ConnectionActivity>>>,
    next_id: AtomicU64,
}

impl Connections {
    /// Registers a new connection and returns its slot. The connection starts as busy, so that it is not evicted while
    /// its HTTP version is being detected.
    pub(super) fn register(
        self: &Arc<Self>,
        permit: OwnedSemaphorePermit,
        stopping: &CancellationToken,
    ) -> ConnectionSlot {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        // A child token keeps the connections from contending for the lock of a shared one.
        let closing = stopping.child_token();
        let activity =
            Arc::new(ConnectionActivity { idle_since_us: AtomicU64::new(BUSY), streams: AtomicUsize::new(0), closing });
        self.open.lock().insert(id, activity.clone());
        ConnectionSlot { activity, id, connections: self.clone(), _permit: permit }
    }

    /// Starts closing the connections that have been idle the longest.
    pub(super) fn evict_idle(&self) {
        let open = self.open.lock();
        let idle = open.values().filter_map(|activity| Some((activity.idle_for()?, activity)));
        let mut idle: Vec<_> =
            idle.filter(|(time, activity)| *time >= EVICTABLE_AFTER && !activity.closing.is_cancelled()).collect();
        idle.sort_unstable_by_key(|(time, _)| std::cmp::Reverse(*time));
        for (_, activity) in idle.into_iter().take(open.len().div_ceil(EVICTION_DIVISOR)) {
            activity.closing.cancel();
        }
    }
}

/// One of the `http.max_connections` slots. Dropping it frees the slot.
pub(super) struct ConnectionSlot {
    pub(super) activity: Arc<ConnectionActivity>,
    id: u64,
    connections: Arc<Connections>,
    _permit: OwnedSemaphorePermit,
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.connections.open.lock().remove(&self.id);
    }
}

/// An HTTP/2 stream that keeps its connection from being idle.
pub(super) struct OpenStream(Arc<ConnectionActivity>);

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.0.set_idle();
        self.0.streams.fetch_sub(1, Ordering::Release);
    }
}

/// A response body that keeps its HTTP/2 connection from counting as idle until the body has been sent.
pub(super) struct ResponseBody {
    pub(super) body: Body,
    pub(super) _stream: Option<OpenStream>,
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The hyper timer for one HTTP/1.1 connection, which applies separate timeouts to an idle connection and to reading
/// request headers.
///
/// hyper has a single timeout from the end of one request to the end of the next request's headers, and uses its timer
/// for nothing else. This timer splits that wait: hyper's timeout applies while the connection is idle, and
/// `header_timeout` applies from the first byte of the request.
pub(super) struct RequestTimer {
    pub(super) activity: Arc<ConnectionActivity>,
    pub(super) header_timeout: Duration,
}

impl RequestTimer {
    fn wait(&self, sleep: Sleep) -> Pin<Box<dyn hyper::rt::Sleep>> {
        self.activity.set_idle();
        let header_timeout = Some(self.header_timeout);
        Box::pin(HeaderReadTimeout { sleep: Box::pin(sleep), activity: self.activity.clone(), header_timeout })
    }
}

impl hyper::rt::Timer for RequestTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn hyper::rt::Sleep>> {
        self.wait(tokio::time::sleep(duration))
    }

    fn sleep_until(&self, deadline: std::time::Instant) -> Pin<Box<dyn hyper::rt::Sleep>> {
        self.wait(tokio::time::sleep_until(deadline.into()))
    }
}

/// The timeout future for reading one request's headers. hyper polls it after every read that leaves the headers
/// incomplete, and drops it when they are complete.
struct HeaderReadTimeout {
    sleep: Pin<Box<Sleep>>,
    activity: Arc<ConnectionActivity>,
    /// The timeout for reading the request's headers. It is `Some` until the request's first byte arrives and starts
    /// the timeout.
    header_timeout: Option<Duration>,
}

impl Future for HeaderReadTimeout {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.activity.idle_since_us.load(Ordering::Relaxed) == BUSY
            && let Some(timeout) = self.header_timeout.take()
        {
            self.sleep.as_mut().reset(Instant::now() + timeout);
        }
        self.sleep.as_mut().poll(cx)
    }
}

impl hyper::rt::Sleep for HeaderReadTimeout {}

impl Drop for HeaderReadTimeout {
    fn drop(&mut self) {
        // A pipelined request is parsed from hyper's buffer, without a read on the socket.
        self.activity.set_busy();
    }
}
