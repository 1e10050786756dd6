//! Finds free loopback ports for servers that need a listen address in advance.

use std::net::{SocketAddr, TcpListener};
use std::sync::atomic::{AtomicU32, Ordering};

/// Returns `count` loopback addresses whose ports are currently free.
///
/// The ports are below the ephemeral range, so an outgoing connection cannot take one before the node binds it.
pub fn free_addresses(count: usize) -> anyhow::Result<Vec<SocketAddr>> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let ports = std::iter::repeat_with(|| {
        let step = std::process::id().wrapping_mul(61).wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed));
        12_000 + step % 18_000
    });
    let ports = ports.take(18_000).filter_map(|port| u16::try_from(port).ok());
    let addresses = ports.map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
    let free: Vec<_> = addresses.filter(|address| TcpListener::bind(address).is_ok()).take(count).collect();
    anyhow::ensure!(free.len() == count, "no free ports on loopback");
    Ok(free)
}

/// Returns one free loopback port.
pub(crate) fn free_port() -> anyhow::Result<u16> {
    Ok(free_addresses(1)?[0].port())
}
