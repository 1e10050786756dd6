//! A TCP proxy for one link. It can delay each direction, cut it, and terminate TLS. A cut direction holds its bytes back as if
//! packets were lost: nothing is closed or refused, so the peers have to detect the cut themselves.

use crate::rng::Rng;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::net::{TcpSocket, TcpStream};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;

const CHUNK_BYTES: usize = 16 * 1024;
const CHUNKS_IN_FLIGHT: usize = 256;

/// The single-threaded runtime on which all proxies run, so that they forward events in arrival order. On several
/// threads, a new request could reach the upstream before the close of the connection that it replaces, which would
/// look like a violation of a concurrency limit.
static RUNTIME: LazyLock<Handle> = LazyLock::new(|| {
    let runtime = Builder::new_current_thread().enable_all().build().expect("the machine can run one more runtime");
    let handle = runtime.handle().clone();
    std::thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
    handle
});

/// The delay of one direction of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Latency {
    pub(super) fixed_us: u64,
    pub(super) jitter_us: u64,
}

/// The simulated conditions for one direction of a proxied link: its latency, and whether a partition blocks it.
#[derive(Debug, Default)]
pub(super) struct Direction {
    is_cut: watch::Sender<bool>,
    /// The latency that applies throughout the run when no fault is injected.
    baseline: Latency,
    /// The latency that a fault currently injects. The effective latency is the larger of this value and `baseline`.
    raised: watch::Sender<Latency>,
    held_back: AtomicU64,
}

impl Direction {
    pub(super) fn new(baseline: Latency) -> Arc<Self> {
        Arc::new(Self { baseline, ..Self::default() })
    }

    pub(super) fn set_cut(&self, is_cut: bool) {
        self.is_cut.send_replace(is_cut);
    }

    /// Sets the injected latency, which takes effect if it is higher than the baseline. Passing `Latency::default()`
    /// restores the baseline.
    pub(super) fn raise_latency(&self, latency: Latency) {
        self.raised.send_replace(latency);
    }

    /// Sets the injected latency to the baseline plus `ms` milliseconds.
    pub(super) fn add_delay(&self, ms: u64) {
        self.raise_latency(Latency { fixed_us: self.baseline.fixed_us + ms * 1_000, ..self.baseline });
    }

    pub(super) fn latency(&self) -> Latency {
        self.baseline.max(*self.raised.borrow())
    }

    /// Returns the number of data chunks and connections that injected faults have blocked or delayed in this
    /// direction.
    pub(super) fn affected_count(&self) -> u64 {
        self.held_back.load(Ordering::Relaxed)
    }

    /// Returns the delay for one chunk of data, in microseconds: the current fixed latency plus random jitter. Also
    /// counts the chunk as affected if a fault has raised the latency.
    fn delay_us(&self, rng: &mut Rng) -> u64 {
        let latency = self.latency();
        self.held_back.fetch_add(u64::from(latency != self.baseline), Ordering::Relaxed);
        latency.fixed_us + rng.range(0, latency.jitter_us)
    }

    /// Waits until this direction of the link is no longer blocked by a simulated partition.
    async fn wait_until_open(&self) {
        let mut is_cut = self.is_cut.subscribe();
        if *is_cut.borrow() {
            self.held_back.fetch_add(1, Ordering::Relaxed);
            // The sender lives as long as this value.
            let _ = is_cut.wait_for(|is_cut| !is_cut).await;
        }
    }
}

/// The destination and settings of a proxy.
#[derive(Clone)]
pub(super) struct Route {
    pub(super) target: SocketAddr,
    /// The simulated latency and partition state for traffic from the connecting side to the target.
    pub(super) outbound: Arc<Direction>,
    pub(super) inbound: Arc<Direction>,
    /// The TLS acceptor, if the proxy terminates TLS. Termination happens on the target's side of the simulated delay,
    /// so that the handshake is delayed too.
    pub(super) tls: Option<TlsAcceptor>,
}

/// A running proxy.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) address: SocketAddr,
    accepting: JoinHandle<()>,
}

impl Link {
    /// Starts a proxy that listens at `address`.
    pub(super) fn open(address: SocketAddr, route: Route) -> std::io::Result<Self> {
        let _runtime = RUNTIME.enter();
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        let listener = socket.listen(1_024)?;
        let address = listener.local_addr()?;
        let accepting = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                tokio::select! {
                    accepted = listener.accept() => if let Ok((stream, from)) = accepted {
                        connections.spawn(connect(stream, route.clone(), from.port().into()));
                    },
                    Some(_) = connections.join_next() => {}
                }
            }
        });
        Ok(Self { address, accepting })
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn connect(near: TcpStream, route: Route, seed: u64) {
    route.outbound.wait_until_open().await;
    // If the target is down, the incoming connection is closed.
    let Ok(far) = TcpStream::connect(route.target).await else { return };
    // Nagle's algorithm would delay small messages. A failure here only adds latency.
    let _ = near.set_nodelay(true).and_then(|()| far.set_nodelay(true));
    let Some(acceptor) = &route.tls else { return relay(near, far, &route, seed).await };
    let (outer, inner) = tokio::io::duplex(CHUNK_BYTES);
    tokio::join!(biased; relay(near, outer, &route, seed), terminate_tls(acceptor, inner, far));
}

/// Forwards data in both directions between the connecting side `near` and the target `far`, until one side closes. The
/// simulated delays and partitions of `route` apply.
async fn relay(mut near: TcpStream, far: impl AsyncRead + AsyncWrite, route: &Route, seed: u64) {
    let (near_read, near_write) = near.split();
    let (far_read, far_write) = tokio::io::split(far);
    // The kernel completes the TCP handshake with the proxy immediately, so the first response pays for that round trip.
    let handshake_us = route.outbound.latency().fixed_us + route.inbound.latency().fixed_us;
    tokio::select! {
        biased;
        () = copy(near_read, far_write, &route.outbound, 0, Rng::from_seed(seed, "there")) => {}
        () = copy(far_read, near_write, &route.inbound, handshake_us, Rng::from_seed(seed, "back")) => {}
    }
}

/// Forwards data from `from` to `to` in order, applying the simulated delay and partitions of `direction`. The first
/// chunk is delayed by an extra `first_delay_us`. The end of the stream is delayed like data, and the function returns
/// when it is delivered.
async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    direction: &Direction,
    mut first_delay_us: u64,
    mut rng: Rng,
) {
    let (in_flight, mut arrivals) = mpsc::channel(CHUNKS_IN_FLIGHT);
    let read = async {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let length = from.read(&mut buffer).await.unwrap_or(0);
            let delay_us = direction.delay_us(&mut rng) + std::mem::take(&mut first_delay_us);
            let due = (delay_us > 0).then(|| Instant::now() + Duration::from_micros(delay_us));
            if in_flight.send((due, buffer[..length].to_vec())).await.is_err() || length == 0 {
                return std::future::pending().await;
            }
        }
    };
    let write = async {
        while let Some((due, chunk)) = arrivals.recv().await {
            if let Some(due) = due {
                tokio::time::sleep_until(due).await;
            }
            direction.wait_until_open().await;
            if chunk.is_empty() {
                return;
            }
            // After a failed write, the other direction still delivers what is in flight, and then ends the connection.
            let _ = to.write_all(&chunk).await;
        }
    };
    tokio::select! {
        biased;
        () = read => {}
        () = write => {}
    }
}

async fn terminate_tls(acceptor: &TlsAcceptor, encrypted: DuplexStream, mut target: TcpStream) {
    let Ok(client) = acceptor.accept(encrypted).await else { return };
    let (mut client_read, mut client_write) = tokio::io::split(client);
    let (mut target_read, mut target_write) = target.split();
    let responses = async {
        tokio::io::copy(&mut target_read, &mut client_write).await?;
        client_write.shutdown().await
    };
    tokio::select! {
        biased;
        _ = tokio::io::copy(&mut client_read, &mut target_write) => {}
        _ = responses => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    async fn connected(there: &Arc<Direction>, back: &Arc<Direction>) -> (Link, TcpStream, TcpStream) {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let route =
            Route { target: server.local_addr().unwrap(), outbound: there.clone(), inbound: back.clone(), tls: None };
        let link = Link::open("127.0.0.1:0".parse().unwrap(), route).unwrap();
        let near = TcpStream::connect(link.address).await.unwrap();
        let (far, _) = server.accept().await.unwrap();
        (link, near, far)
    }

    #[tokio::test]
    async fn a_cut_direction_holds_its_bytes_back_while_the_other_one_passes() {
        let there = Arc::new(Direction::default());
        let back = Arc::new(Direction::default());
        let (_link, mut near, mut far) = connected(&there, &back).await;
        let mut byte = [0];
        there.set_cut(true);
        near.write_all(b"1").await.unwrap();
        far.write_all(b"2").await.unwrap();
        near.read_exact(&mut byte).await.unwrap();
        assert_eq!(&byte, b"2");
        while there.affected_count() == 0 {
            tokio::task::yield_now().await;
        }
        assert!(tokio::time::timeout(Duration::from_millis(50), far.read_exact(&mut byte)).await.is_err());
        there.set_cut(false);
        far.read_exact(&mut byte).await.unwrap();
        assert_eq!((&byte, back.affected_count()), (b"1", 0));
    }

    #[tokio::test]
    async fn a_delayed_direction_delays_the_handshake_and_delivers_in_order_before_closing() {
        let back = Direction::new(Latency { fixed_us: 40_000, jitter_us: 20_000 });
        let (_link, mut near, mut far) = connected(&Arc::default(), &back).await;
        let sent: Vec<u8> = (0..200_000_u32).flat_map(u32::to_be_bytes).collect();
        let started = Instant::now();
        far.write_all(&sent).await.unwrap();
        drop(far);
        let mut received = Vec::new();
        near.read_to_end(&mut received).await.unwrap();
        assert!(received == sent);
        assert!(started.elapsed() >= Duration::from_millis(80));
        assert_eq!(back.affected_count(), 0, "the baseline is not a fault");
    }
}
