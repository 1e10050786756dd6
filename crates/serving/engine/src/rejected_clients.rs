//! Callers who are none of ours: each is logged once for what it does, so that noise neither goes unseen nor fills the log.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

/// So many are remembered; what comes after them is not logged.
const REMEMBERED_MAX: usize = 1_000;

/// Who was logged already, and for what. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct RejectedClients(Arc<Mutex<BTreeSet<(IpAddr, &'static str)>>>);

impl RejectedClients {
    /// Logs that an address did this, unless it was logged before.
    pub fn log(&self, client: IpAddr, did: &'static str, cause: &dyn std::fmt::Display) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() < REMEMBERED_MAX && known.insert((client, did)) {
            tracing::warn!(%client, %cause, "{did}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_is_remembered_once_for_each_thing_it_does() {
        let rejected_clients = RejectedClients::default();
        for _ in 0..3 {
            rejected_clients.log([10, 0, 0, 1].into(), "knocked", &"twice");
            rejected_clients.log([10, 0, 0, 1].into(), "rang", &"once");
            rejected_clients.log([10, 0, 0, 2].into(), "knocked", &"twice");
        }
        assert_eq!(rejected_clients.0.lock().unwrap().len(), 3);
    }
}
