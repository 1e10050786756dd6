//! Logs unrecognized clients once per address and event, so that stray traffic is visible but does not flood the log.

use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

/// The maximum number of (client address, event) pairs that are remembered so that each is logged only once. When the
/// limit is reached, new pairs are not logged.
const REMEMBERED_MAX: usize = 1_000;

/// Logs each kind of rejection only once per client address, by remembering the (address, event) pairs that it has
/// logged. Clones share the same set.
#[derive(Clone, Debug, Default)]
pub struct RejectedClients(Arc<Mutex<BTreeSet<(IpAddr, &'static str)>>>);

impl RejectedClients {
    /// Logs the event `event` for a client address, unless that pair has already been logged.
    pub fn log(&self, client: IpAddr, event: &'static str, cause: &dyn std::fmt::Display) {
        let mut known = self.0.lock();
        if known.len() < REMEMBERED_MAX && known.insert((client, event)) {
            tracing::warn!(%client, %cause, "{event}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_is_recorded_once_per_event() {
        let rejected_clients = RejectedClients::default();
        for _ in 0..3 {
            rejected_clients.log([10, 0, 0, 1].into(), "knocked", &"twice");
            rejected_clients.log([10, 0, 0, 1].into(), "rang", &"once");
            rejected_clients.log([10, 0, 0, 2].into(), "knocked", &"twice");
        }
        assert_eq!(rejected_clients.0.lock().len(), 3);
    }
}
