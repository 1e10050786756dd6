//! Frees capacity for a local request by preempting the newest response that runs for a buyer. This node is tried
//! first, then the other nodes.

use super::Marketplace;
use base::clock;
use raft::{KnownSetting, Setting, SettingsMessage, Version};
use std::time::Duration;

/// The setting name that marks a preemption request in the settings exchange between nodes.
const PREEMPT_SETTING: &str = "marketplace/room";

/// The maximum time that another node can take to respond. The exchange adds the measured round trip.
const PEER_TIMEOUT: Duration = Duration::from_millis(500);

/// The time for which other nodes are not queried again after none had a sale to preempt.
const NO_SALES_BACKOFF: Duration = Duration::from_secs(1);

impl Marketplace {
    /// Preempts the newest sold response in `pool` on one node.
    pub async fn preempt(self, pool: String) {
        let Some(member) = self.member() else { return };
        if member.sales.preempt_newest(&pool) {
            return;
        }
        // Concurrent callers wait on this lock and reuse a negative result for a while.
        let mut empty_until = member.empty_until.lock().await;
        if clock::boot() < *empty_until || !member.publications().any(|publication| publication.pool == pool) {
            return;
        }
        let group = member.leader.group();
        let own = group.identity().node_id;
        for other in group.members().iter().filter(|other| other.id != own) {
            let asked = Setting {
                name: PREEMPT_SETTING.to_owned(),
                version: Version::default(),
                body: pool.as_bytes().to_vec(),
            };
            let message = SettingsMessage { given: vec![asked], known: Vec::new() };
            // A node that does not respond is treated as having nothing to preempt.
            if group.exchange(other.id, message, PEER_TIMEOUT).await.is_ok_and(|answer| is_preempt_message(&answer)) {
                return;
            }
        }
        *empty_until = clock::boot() + NO_SALES_BACKOFF;
    }

    /// Handles a preemption request from another node. Returns `None` if `message` is not a preemption request.
    pub fn handle_preempt_request(&self, message: &SettingsMessage) -> Option<SettingsMessage> {
        let asked = message.given.first().filter(|setting| setting.name == PREEMPT_SETTING)?;
        let pool = String::from_utf8_lossy(&asked.body);
        let has_ended = self.member().is_some_and(|member| member.sales.preempt_newest(&pool));
        let done = KnownSetting { name: PREEMPT_SETTING.to_owned(), version: Version::default(), is_overruled: false };
        Some(SettingsMessage { given: Vec::new(), known: has_ended.then_some(done).into_iter().collect() })
    }
}

fn is_preempt_message(answer: &SettingsMessage) -> bool {
    answer.known.iter().any(|known| known.name == PREEMPT_SETTING)
}
