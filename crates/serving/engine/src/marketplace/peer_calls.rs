//! The marketplace RPCs between nodes, which reuse the messages with which nodes exchange settings. The name and
//! encoding of each call must stay stable for rolling upgrades.

use raft::{KnownSetting, Setting, SettingsMessage, Version};

/// A node-to-node call that notifies a peer that the marketplace settings have changed. The response is empty.
#[derive(Debug, PartialEq, Eq)]
pub struct AgreementCall;

impl AgreementCall {
    /// The call's wire name.
    pub const NAME: &str = "marketplace/agreement";

    pub(super) fn request(&self) -> SettingsMessage {
        SettingsMessage::request(Self::NAME, Vec::new())
    }

    pub(super) fn response(&self) -> SettingsMessage {
        SettingsMessage::default()
    }
}

/// A node-to-node call that asks a peer to free capacity in a pool by canceling its newest running request from a
/// marketplace buyer. The peer's reply reports whether it had such a request.
///
/// This call does not use the envelope of the other calls. It is sent in the `updates` list of a [`SettingsMessage`],
/// and a positive reply is sent in the `known` list.
#[derive(Debug, PartialEq, Eq)]
pub struct PreemptionCall {
    /// The name of the pool that needs capacity.
    pub pool: String,
}

impl PreemptionCall {
    const NAME: &str = "marketplace/room";

    /// Parses a request. Returns `None` if `message` is not a preemption request.
    pub fn parse(message: &SettingsMessage) -> Option<Self> {
        let setting = message.updates.first().filter(|setting| setting.name == Self::NAME)?;
        Some(Self { pool: String::from_utf8_lossy(&setting.body).into_owned() })
    }

    pub(super) fn request(&self) -> SettingsMessage {
        let body = self.pool.as_bytes().to_vec();
        let setting = Setting { name: Self::NAME.to_owned(), version: Version::default(), body };
        SettingsMessage { updates: vec![setting], known: Vec::new() }
    }

    pub(super) fn response(has_preempted: bool) -> SettingsMessage {
        let done = KnownSetting { name: Self::NAME.to_owned(), version: Version::default(), is_overridden: false };
        SettingsMessage { updates: Vec::new(), known: has_preempted.then_some(done).into_iter().collect() }
    }

    /// Returns whether the peer that sent `response` freed capacity by canceling a marketplace buyer's request.
    pub(super) fn parse_response(response: &SettingsMessage) -> bool {
        response.known.iter().any(|known| known.name == Self::NAME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION: Version = Version { number: 0, node: 0 };

    fn known(name: &str) -> SettingsMessage {
        let known = KnownSetting { name: name.into(), version: VERSION, is_overridden: false };
        SettingsMessage { updates: Vec::new(), known: vec![known] }
    }

    #[test]
    fn the_agreement_call_keeps_its_released_name_and_envelopes() {
        assert_eq!(AgreementCall.request(), known("marketplace/agreement"));
        assert_eq!(AgreementCall.response(), SettingsMessage::default());
    }

    #[test]
    fn the_preemption_call_keeps_its_released_name_and_envelopes() {
        let call = PreemptionCall { pool: "llama".into() };
        let given = vec![Setting { name: "marketplace/room".into(), version: VERSION, body: b"llama".to_vec() }];
        let request = SettingsMessage { updates: given, known: Vec::new() };
        assert_eq!(call.request(), request);
        assert_eq!(PreemptionCall::parse(&request), Some(call));
        for (has_preempted, response) in [(true, known("marketplace/room")), (false, SettingsMessage::default())] {
            assert_eq!(PreemptionCall::response(has_preempted), response);
            assert_eq!(PreemptionCall::parse_response(&response), has_preempted);
        }
    }
}
