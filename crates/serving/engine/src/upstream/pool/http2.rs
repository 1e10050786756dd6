//! An HTTP/2 connection that many requests share: its stream limit, its flow control, and what its errors mean for a
//! request.

mod keepalive;
mod stream;

pub(super) use stream::send;

use super::dialer::Socket;
use super::poll_now;
use crate::resources::core_runtimes;
use bytes::Bytes;
use h2::client::SendRequest;
use keepalive::{Liveness, WatchedSocket};
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Poll, ready};
use std::time::Duration;

/// The maximum number of streams on one connection, even if the server allows more. It limits how many requests one
/// broken connection can fail.
const STREAMS_MAX: u32 = 100;

/// The HTTP/2 flow control window of each stream: how many response bytes the server can send before the gateway reads
/// them. It bounds the memory used for a client that has stopped reading.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;

/// The HTTP/2 flow control window of the whole connection. It is larger than all stream windows combined, so that
/// streams whose clients have stopped reading can never block the other streams.
const CONNECTION_WINDOW_BYTES: u32 = 2 * STREAMS_MAX * STREAM_WINDOW_BYTES;

/// The time for which in-flight frames of a canceled stream are ignored. It is far longer than any supported round
/// trip.
const CANCELED_STREAM_GRACE: Duration = Duration::from_secs(10);

pub(super) struct Http2 {
    sender: SendRequest<Bytes>,
    liveness: Arc<Liveness>,
    /// The index of the per-core runtime whose task drives the connection.
    pub(super) core: usize,
    /// The boot clock time, in microseconds, at which a stream was last released. It is initially the time at which the
    /// connection was opened.
    released_us: AtomicU64,
    was_used: AtomicBool,
    /// Whether a failure of this connection has already been counted toward the target's circuit breaker. The first
    /// request that sees the connection break sets the flag, so that the other requests do not count it again.
    is_failure_counted: AtomicBool,
}

impl Http2 {
    /// Starts HTTP/2 on a socket, and waits for the server's settings so that its stream limit is known before the
    /// first request.
    pub(super) async fn handshake(socket: Box<dyn Socket>) -> io::Result<Arc<Self>> {
        let liveness = Arc::new(Liveness::default());
        let (sender, mut driver) = h2::client::Builder::new()
            .enable_push(false)
            .initial_max_send_streams(0)
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_header_list_size(64 << 10)
            .reset_stream_duration(CANCELED_STREAM_GRACE)
            .max_concurrent_reset_streams(10 * STREAMS_MAX as usize)
            .handshake(WatchedSocket::new(socket, liveness.clone()))
            .await
            .map_err(io::Error::other)?;
        poll_fn(|cx| match Pin::new(&mut driver).poll(cx) {
            Poll::Pending if driver.max_concurrent_send_streams() > 0 => Poll::Ready(Ok(())),
            ended => {
                ready!(ended).map_err(io::Error::other)?;
                Poll::Ready(Err(io::Error::other("the server closed the new connection")))
            }
        })
        .await?;
        tokio::spawn(keepalive::drive(driver, liveness.clone()));
        Ok(Arc::new(Self {
            sender,
            liveness,
            core: core_runtimes::current_core(),
            released_us: AtomicU64::new(base::clock::boot_us()),
            was_used: AtomicBool::new(false),
            is_failure_counted: AtomicBool::new(false),
        }))
    }

    /// Returns whether the connection accepts new streams: it is not closed, and the server has not sent GOAWAY.
    pub(super) fn is_open(&self) -> bool {
        let mut sender = self.sender.clone();
        matches!(poll_now(|cx| sender.poll_ready(cx)), Some(Ok(())))
    }

    /// Returns the maximum number of concurrent streams. The server can change the limit at any time.
    pub(super) fn stream_limit(&self) -> usize {
        self.sender.current_max_send_streams().min(STREAMS_MAX as usize)
    }

    /// Reserves a stream if one is free, and returns whether it did. The caller must hold the origin's lock, so that
    /// concurrent reservations cannot exceed the stream limit.
    pub(super) fn try_reserve_stream(&self) -> bool {
        let streams = &self.liveness.streams;
        let is_free = streams.load(Ordering::Relaxed) < self.stream_limit()
            && !self.liveness.is_ping_overdue.load(Ordering::Relaxed)
            && self.is_open();
        if is_free {
            streams.fetch_add(1, Ordering::Relaxed);
        }
        is_free
    }

    pub(super) fn release_stream(&self) {
        self.released_us.store(base::clock::boot_us(), Ordering::Relaxed);
        self.liveness.streams.fetch_sub(1, Ordering::Relaxed);
    }

    /// Returns the time since the connection's last stream was released, or zero if a stream is in use.
    pub(super) fn idle_time(&self) -> Duration {
        match self.liveness.streams.load(Ordering::Relaxed) {
            0 => Duration::from_micros(base::clock::boot_us().saturating_sub(self.released_us.load(Ordering::Relaxed))),
            _ => Duration::ZERO,
        }
    }

    /// Returns whether `error` is a connection-wide failure that another request has already counted toward the circuit
    /// breaker. The first call for such a failure returns `false` and marks it as counted.
    fn is_failure_excluded(&self, error: &h2::Error) -> bool {
        (error.is_io() || error.is_go_away()) && self.is_failure_counted.swap(true, Ordering::Relaxed)
    }
}
