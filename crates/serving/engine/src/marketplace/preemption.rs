//! Room for one of our own requests: the youngest answer that runs for a buyer ends, on this node or else on another one.

use super::Marketplace;
use base::clock;
use raft::{KnownSetting, Setting, SettingsMessage, Version};
use std::time::Duration;

/// As what nodes ask each other for room, among the settings that they give each other.
const ROOM: &str = "marketplace/room";

/// The maximum time that another node can take to respond. The exchange adds the measured round trip.
const WITHIN: Duration = Duration::from_millis(500);

/// How long nobody is asked again after no node had anything to end.
const EMPTY_FOR: Duration = Duration::from_secs(1);

impl Marketplace {
    /// Ends the youngest answer of a pool that is sold, on one node.
    pub async fn make_room(self, pool: String) {
        let Some(member) = self.member() else { return };
        if member.sales.end_youngest(&pool) {
            return;
        }
        // Others who wait get the same answer for a while.
        let mut empty_until = member.empty_until.lock().await;
        if clock::boot() < *empty_until || !member.publications().any(|publication| publication.pool == pool) {
            return;
        }
        let group = member.leader.group();
        let own = group.identity().node_id;
        for other in group.members().iter().filter(|other| other.id != own) {
            let asked = Setting { name: ROOM.to_owned(), version: Version::default(), body: pool.as_bytes().to_vec() };
            let message = SettingsMessage { given: vec![asked], known: Vec::new() };
            // One that does not answer has no room to give.
            if group.exchange(other.id, message, WITHIN).await.is_ok_and(|answer| is_of_room(&answer)) {
                return;
            }
        }
        *empty_until = clock::boot() + EMPTY_FOR;
    }

    /// Answers another node that asks for room; none where it asks for something else.
    pub fn asked_for_room(&self, message: &SettingsMessage) -> Option<SettingsMessage> {
        let asked = message.given.first().filter(|setting| setting.name == ROOM)?;
        let pool = String::from_utf8_lossy(&asked.body);
        let has_ended = self.member().is_some_and(|member| member.sales.end_youngest(&pool));
        let done = KnownSetting { name: ROOM.to_owned(), version: Version::default(), is_overruled: false };
        Some(SettingsMessage { given: Vec::new(), known: has_ended.then_some(done).into_iter().collect() })
    }
}

fn is_of_room(answer: &SettingsMessage) -> bool {
    answer.known.iter().any(|known| known.name == ROOM)
}
