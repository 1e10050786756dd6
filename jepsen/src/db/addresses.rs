//! A run's own addresses, so that ports can be fixed and runs side by side never meet: a block of 127.0.0.0/8 that no other
//! run holds, or the whole of a network of the run's own.

use anyhow::bail;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Mutex;
use tokio::net::TcpListener;

/// The port that marks a block as taken, on its last address.
const GUARD_PORT: u16 = 7080;
const HTTP_PORT: u16 = 8081;
const PEER_PORT: u16 = 7081;
const UPSTREAM_PORT: u16 = 9999;
const POSTGRES_PORT: u16 = 5432;
const REDIS_PORT: u16 = 6379;

/// The run's addresses.
#[derive(Debug)]
pub(crate) struct Home {
    /// How addresses begin where peers reach each other.
    peers: [u8; 3],
    /// How all others begin.
    block: [u8; 3],
    guard: Mutex<Option<TcpListener>>,
}

impl Home {
    /// The addresses of a network that nobody else is in.
    pub(crate) fn alone() -> Self {
        Self { peers: [10, 77, 0], block: [10, 77, 1], guard: Mutex::new(None) }
    }

    /// Takes the first free block `127.a.b.0/24`, beginning at one that the process id suggests.
    ///
    /// # Errors
    /// When no block is free, or this system gives only 127.0.0.1.
    pub(crate) async fn claim() -> anyhow::Result<Self> {
        let first = std::process::id();
        for step in 0..1000_u32 {
            let [_, _, a, b] = first.wrapping_mul(7).wrapping_add(step).to_be_bytes();
            // 127.0.x.y is what other programs use.
            let block = [127, a.max(1), b];
            let guard = at(block, 254, GUARD_PORT);
            match TcpListener::bind(guard).await {
                Ok(listener) => return Ok(Self { peers: block, block, guard: Mutex::new(Some(listener)) }),
                Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => {}
                Err(error) => bail!("no addresses of 127.0.0.0/8 besides 127.0.0.1: {error}"),
            }
        }
        bail!("no free block of loopback addresses")
    }

    /// Where clients reach a node.
    pub(crate) fn http(&self, node: u64) -> SocketAddr {
        at(self.block, node, HTTP_PORT)
    }

    /// Where a node listens for its peers.
    pub(crate) fn peer(&self, node: u64) -> SocketAddr {
        at(self.peers, node, PEER_PORT)
    }

    /// Where one node dials another: the proxy of that link.
    pub(crate) fn link(&self, from: u64, to: u64) -> SocketAddr {
        at(self.block, 100 + 10 * from + to, PEER_PORT)
    }

    /// Where the upstream listens.
    pub(crate) fn upstream(&self) -> SocketAddr {
        at(self.block, 200, UPSTREAM_PORT)
    }

    /// Where PostgreSQL listens.
    pub(crate) fn postgres(&self) -> SocketAddr {
        at(self.block, 201, POSTGRES_PORT)
    }

    /// Where Redis listens.
    pub(crate) fn redis(&self) -> SocketAddr {
        at(self.block, 202, REDIS_PORT)
    }

    /// Gives the block back.
    pub(crate) fn leave(&self) {
        drop(self.guard.lock().unwrap_or_else(std::sync::PoisonError::into_inner).take());
    }
}

fn at([a, b, c]: [u8; 3], host: u64, port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::new(a, b, c, u8::try_from(host).unwrap_or(u8::MAX)), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn two_runs_never_hold_the_same_block() {
        let (one, two) = (Home::claim().await.unwrap(), Home::claim().await.unwrap());
        assert_ne!(one.block, two.block);
        assert_ne!(one.http(1), two.http(1));
        let guard = at(one.block, 254, GUARD_PORT);
        one.leave();
        // A process that another test starts has a copy of the listener until it runs its program.
        let is_free = async {
            while TcpListener::bind(guard).await.is_err() {
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_secs(5), is_free).await.expect("the block is given back");
    }
}
