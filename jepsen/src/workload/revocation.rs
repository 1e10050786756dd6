//! The revocation workload. Keys are created, used on any node, revoked on one node, and then used again.

use super::Workload;
use crate::generator::{Generator, RevocationGenerator};
use crate::history::Pool;

/// The `revocation` workload, which revokes API keys on one node and then tries to use them on any node.
pub(super) const WORKLOAD: Workload = Workload {
    name: "revocation",
    description: "keys that are created, used on any node, revoked on one node, and then used again",
    pools,
    keys: Vec::new,
    tenants: Vec::new,
    clients,
};

fn pools() -> Vec<Pool> {
    vec![Pool { name: "revoked".to_owned(), concurrent: 20, answer_ms: 10, ..Pool::default() }]
}

fn clients(nodes: u64) -> Vec<Box<dyn Generator>> {
    (0..1 + nodes)
        .map(|client| -> Box<dyn Generator> { Box::new(RevocationGenerator::new(client, "revoked")) })
        .collect()
}
