//! Finds free loopback ports for servers that need a listen address in advance.
//!
//! A port stays unbound until its server starts, and again while the server restarts. To keep concurrent test processes
//! from choosing the same port, each process claims whole blocks of ports by listening on the first port of the block.

use anyhow::Context;
use std::net::{SocketAddr, TcpListener};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

/// The first port to use. All blocks are below the ephemeral range, so an outgoing connection cannot take their ports.
const FIRST_PORT: u16 = 12_000;
const BLOCK_SIZE: u16 = 32;
const BLOCK_COUNT: u16 = 560;

/// The blocks that one process has claimed.
struct PortBlocks {
    claims: Vec<TcpListener>,
    /// The ports of the newest block that have not been handed out.
    unused: Range<u16>,
}

impl PortBlocks {
    const fn new() -> Self {
        Self { claims: Vec::new(), unused: 0..0 }
    }

    fn next_address(&mut self) -> anyhow::Result<SocketAddr> {
        loop {
            if let Some(address) = self.unused.by_ref().map(loopback).find(|address| TcpListener::bind(address).is_ok())
            {
                return Ok(address);
            }
            self.claim_block()?;
        }
    }

    fn claim_block(&mut self) -> anyhow::Result<()> {
        // Starting at different blocks makes it unlikely that a process reuses the ports of one that has just exited.
        let offset = u16::try_from(std::process::id() % u32::from(BLOCK_COUNT))?;
        let mut starts = (0..BLOCK_COUNT).map(|block| FIRST_PORT + (block + offset) % BLOCK_COUNT * BLOCK_SIZE);
        let claim = starts.find_map(|start| TcpListener::bind(loopback(start)).ok());
        let claim = claim.context("no free ports on loopback")?;
        let start = claim.local_addr()?.port();
        self.unused = start + 1..start + BLOCK_SIZE;
        self.claims.push(claim);
        Ok(())
    }
}

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

/// Returns `count` loopback addresses whose ports are free and are given to no other running test.
pub fn free_addresses(count: usize) -> anyhow::Result<Vec<SocketAddr>> {
    static BLOCKS: Mutex<PortBlocks> = Mutex::new(PortBlocks::new());
    let mut blocks = BLOCKS.lock().unwrap_or_else(PoisonError::into_inner);
    (0..count).map(|_| blocks.next_address()).collect()
}

/// Returns one free loopback port.
pub(crate) fn free_port() -> anyhow::Result<u16> {
    Ok(free_addresses(1)?[0].port())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn two_allocators_never_return_the_same_unbound_port() {
        let mut allocators = [PortBlocks::new(), PortBlocks::new()];
        let addresses: BTreeSet<_> = (0..200).map(|turn| allocators[turn % 2].next_address().unwrap()).collect();
        assert_eq!(addresses.len(), 200);
    }
}
