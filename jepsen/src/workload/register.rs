//! The register workload, which writes, swaps and reads the limits of unused pools on any node.
//!
//! Each limit is a separate register. This exposes a write to one limit that undoes a write to another limit of the
//! same pool.

use super::Workload;
use crate::generator::{Generator, Registers};
use crate::history::{Pool, Register};

const NAMES: [&str; 2] = ["register-a", "register-b"];
const FIELDS: [&str; 2] = ["concurrent", "rps"];

/// The `register` workload, which writes, compare-and-sets and reads pool limits on any node to test that these
/// operations are linearizable.
pub(super) const WORKLOAD: Workload = Workload {
    name: "register",
    description: "writes, compare-and-sets and reads of pool limits on any node, which must be linearizable",
    pools,
    keys: Vec::new,
    tenants: Vec::new,
    clients,
};

fn pools() -> Vec<Pool> {
    NAMES.iter().map(|&name| Pool { name: name.to_owned(), concurrent: 1_000, ..Pool::default() }).collect()
}

fn clients(nodes: u64) -> Vec<Box<dyn Generator>> {
    let register = |pool: &str, field: &str| Register { pool: pool.to_owned(), field: field.to_owned() };
    let registers: Vec<Register> =
        NAMES.iter().flat_map(|pool| FIELDS.iter().map(move |field| register(pool, field))).collect();
    let client =
        |_| -> Box<dyn Generator> { Box::new(Registers { registers: registers.clone(), pause_ms: (100, 500) }) };
    (0..2 + nodes).map(client).collect()
}
