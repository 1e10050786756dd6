//! A small TCP load balancer that probes each gateway's readiness and assigns connections round-robin to ready
//! gateways.
//!
//! The balancer never inspects traffic or retries, so the client sees whatever a gateway does to a connection.

use crate::clock;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// The interval between readiness probes. `PROBE_TIMEOUT` is the timeout of each probe.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// A running load balancer, which stops when dropped.
#[derive(Debug)]
pub struct Balancer {
    address: SocketAddr,
    backends: Arc<[Backend]>,
    _tasks: JoinSet<()>,
}

/// A gateway behind the load balancer.
#[derive(Debug)]
struct Backend {
    address: Mutex<SocketAddr>,
    ready: AtomicBool,
    connection_count: AtomicUsize,
}

impl Backend {
    fn address(&self) -> SocketAddr {
        *self.address.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Balancer {
    /// Starts a load balancer for `gateways`. A gateway receives no connections until it reports that it is ready.
    ///
    /// # Errors
    /// Returns an error if no port can be bound.
    pub async fn start(gateways: impl IntoIterator<Item = SocketAddr>) -> std::io::Result<Self> {
        let backend = |address| Backend {
            address: Mutex::new(address),
            ready: AtomicBool::new(false),
            connection_count: AtomicUsize::new(0),
        };
        let backends: Arc<[Backend]> = gateways.into_iter().map(backend).collect();
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let mut tasks = JoinSet::new();
        for at in 0..backends.len() {
            tasks.spawn(probe(backends.clone(), at));
        }
        tasks.spawn(accept(listener, backends.clone()));
        Ok(Self { address, backends, _tasks: tasks })
    }

    /// Returns the balancer's URL, `http://ADDR`.
    pub fn base_url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Updates the address of the gateway at index `at`.
    pub fn set_address(&self, at: usize, address: SocketAddr) {
        *self.backends[at].address.lock().unwrap_or_else(PoisonError::into_inner) = address;
    }

    /// Returns whether the gateway at index `at` is receiving new connections.
    pub fn is_ready(&self, at: usize) -> bool {
        self.backends[at].ready.load(Ordering::Acquire)
    }

    /// Returns the number of connections assigned to each gateway.
    pub fn connection_counts(&self) -> Vec<usize> {
        self.backends.iter().map(|backend| backend.connection_count.load(Ordering::Relaxed)).collect()
    }

    /// Waits until a gateway's readiness equals `is_ready`. Returns `false` on timeout.
    pub async fn wait_readiness(&self, at: usize, is_ready: bool, timeout: Duration) -> bool {
        let started_us = clock::boot_us();
        while self.is_ready(at) != is_ready {
            if clock::elapsed_since(started_us) > timeout {
                return false;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        true
    }
}

async fn probe(backends: Arc<[Backend]>, at: usize) {
    let mut ticks = tokio::time::interval(PROBE_INTERVAL);
    loop {
        ticks.tick().await;
        let response = tokio::time::timeout(PROBE_TIMEOUT, check_ready(backends[at].address())).await;
        backends[at].ready.store(matches!(response, Ok(Ok(true))), Ordering::Release);
    }
}

async fn check_ready(address: SocketAddr) -> std::io::Result<bool> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(b"GET /health/ready HTTP/1.1\r\nhost: gateway\r\nconnection: close\r\n\r\n").await?;
    let mut status = [0; 12];
    stream.read_exact(&mut status).await?;
    Ok(&status == b"HTTP/1.1 200")
}

async fn accept(listener: TcpListener, backends: Arc<[Backend]>) {
    let mut next = 0;
    let mut carried = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        while carried.try_join_next().is_some() {}
        let order = (0..backends.len()).map(|step| (next + step) % backends.len());
        let Some(at) = order.into_iter().find(|&at| backends[at].ready.load(Ordering::Acquire)) else { continue };
        next = at + 1;
        backends[at].connection_count.fetch_add(1, Ordering::Relaxed);
        carried.spawn(forward(client, backends[at].address()));
    }
}

async fn forward(mut client: TcpStream, address: SocketAddr) {
    let Ok(mut gateway) = TcpStream::connect(address).await else { return };
    let _ = (client.set_nodelay(true), gateway.set_nodelay(true));
    let _ = copy_bidirectional(&mut client, &mut gateway).await;
}
