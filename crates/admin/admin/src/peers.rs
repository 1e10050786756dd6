//! Named requests that nodes send to each other over the peer port on behalf of operators.
//!
//! The requests travel in the settings exchange. Older builds use that exchange only for settings and do not respond to
//! these requests.

use futures_util::future::join_all;
use raft::{KnownSetting, Leader, Setting, SettingsMessage, Version};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::Duration;

/// Sends a request to every other member and returns the responses by node. A node that does not respond in time has
/// `None`.
pub(crate) async fn ask<T: DeserializeOwned>(leader: &Leader, name: &str, within: Duration) -> Vec<(u64, Option<T>)> {
    let group = leader.group();
    let own = group.identity().node_id;
    let others = group.members().into_iter().map(|member| member.id).filter(|&id| id != own).collect();
    ask_nodes(leader, others, name, within).await
}

/// Sends the same request to each of `nodes`. A node that does not respond in time has no result.
pub(crate) async fn ask_nodes<T: DeserializeOwned>(
    leader: &Leader,
    nodes: Vec<u64>,
    name: &str,
    within: Duration,
) -> Vec<(u64, Option<T>)> {
    let group = leader.group();
    let answers = nodes.into_iter().map(async |id| {
        let known = KnownSetting { name: name.to_owned(), version: Version::default(), is_overruled: false };
        let message = SettingsMessage { given: Vec::new(), known: vec![known] };
        let answer = group.exchange(id, message, within).await.ok();
        let given = answer.and_then(|answer| answer.given.into_iter().find(|given| given.name == name));
        (id, given.and_then(|given| serde_json::from_slice(&given.body).ok()))
    });
    join_all(answers).await
}

/// Returns the name of the peer request in `message` that starts with `about`, if any.
pub(crate) fn asked<'a>(message: &'a SettingsMessage, about: &str) -> Option<&'a str> {
    message.known.iter().find_map(|known| known.name.strip_prefix(about).map(|_| known.name.as_str()))
}

/// Builds the response to a peer request.
pub(crate) fn answer(name: &str, said: &impl Serialize) -> SettingsMessage {
    let body = serde_json::to_vec(said).unwrap_or_default();
    let setting = Setting { name: name.to_owned(), version: Version::default(), body };
    SettingsMessage { given: vec![setting], known: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_request_is_identified_by_its_prefix() {
        let known =
            |name: &str| KnownSetting { name: name.to_owned(), version: Version::default(), is_overruled: false };
        let message = SettingsMessage { given: Vec::new(), known: vec![known("refusals/req_1")] };
        assert_eq!((asked(&message, "refusals/"), asked(&message, "capacity/")), (Some("refusals/req_1"), None));
        assert_eq!(answer("a", &[1]).given[0].body, b"[1]");
    }
}
