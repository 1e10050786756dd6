//! Exchanges shared settings that must not be stored in the Raft log, primarily secrets.
//!
//! Each setting has a name and a version, and the highest version wins on all nodes. The gateway defines the contents.
//!
//! The exchange also carries named calls between nodes. [`SettingsMessage::request`] and [`SettingsMessage::response`]
//! build their envelopes, which must stay compatible with older releases.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use proto::peer;
use proto::peer::members_client::MembersClient;
use tonic::{Request, Response, Status};

use super::MESSAGE_BYTES_MAX;
use super::dialer::Lane;
use super::server::PeerService;
use crate::group::Participant;
use crate::types::NodeId;

/// The version of a shared setting. The higher `number` is the newer version. If the numbers are equal, the version
/// with the higher node ID is newer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// A counter that increases with each change.
    pub number: u64,
    /// The node that made the change.
    pub node: NodeId,
}

/// A named, versioned setting. The `Debug` output omits the body.
#[derive(Clone, PartialEq, Eq)]
pub struct Setting {
    /// The setting's name.
    pub name: String,
    /// The setting's version.
    pub version: Version,
    /// The setting's value.
    pub body: Vec<u8>,
}

impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Setting").field("name", &self.name).field("version", &self.version).finish_non_exhaustive()
    }
}

/// The name and version of a shared setting that a node has stored, without the setting's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownSetting {
    /// The setting's name.
    pub name: String,
    /// The version that the node has.
    pub version: Version,
    /// Whether the node's own configuration overrides this shared setting.
    pub is_overridden: bool,
}

/// A message that two nodes exchange to synchronize their settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SettingsMessage {
    /// The settings that the recipient lacks, or of which it has only an older version.
    pub updates: Vec<Setting>,
    /// The names and versions of all settings that the sender has.
    pub known: Vec<KnownSetting>,
}

impl SettingsMessage {
    /// Builds a message that invokes the remote call `name` on another node, with `body` as its argument. Remote calls
    /// reuse the message format for synchronizing settings: the name is sent in the `known` field, and a non-empty body
    /// in the `updates` field.
    #[must_use]
    pub fn request(name: &str, body: Vec<u8>) -> Self {
        let version = Version::default();
        Self {
            updates: Vec::from_iter((!body.is_empty()).then(|| Setting { name: name.to_owned(), version, body })),
            known: vec![KnownSetting { name: name.to_owned(), version, is_overridden: false }],
        }
    }

    /// Builds the response to the remote call `name`, with `body` as its result. The body is sent even if it is empty,
    /// because the caller treats a missing body as a call that the node does not support.
    #[must_use]
    pub fn response(name: &str, body: Vec<u8>) -> Self {
        Self { updates: vec![Setting { name: name.to_owned(), version: Version::default(), body }], known: Vec::new() }
    }

    /// Returns the name of the remote call that this message invokes, assuming that it was built with
    /// [`Self::request`].
    #[must_use]
    pub fn request_name(&self) -> Option<&str> {
        self.known.first().map(|known| known.name.as_str())
    }

    /// Returns the body of the request or response for the remote call `name`, or `None` if the message has no such
    /// body. A response has no body if the responding node's release does not support the call.
    #[must_use]
    pub fn into_body(self, name: &str) -> Option<Vec<u8>> {
        self.updates.into_iter().find(|given| given.name == name).map(|given| given.body)
    }
}

/// An error from handling a peer's `SettingsMessage`. The error text is returned to that peer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MergeError(pub String);

/// The reason that a settings exchange returned no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExchangeError {
    /// The message was not sent, because the node is not in the cluster.
    #[error("the node is not a cluster member")]
    NotMember,
    /// The node did not respond in time.
    #[error("the request to the node timed out")]
    TimedOut,
    /// The connection failed, or the node returned an error.
    #[error("{0}")]
    Failed(String),
}

/// A node's store of shared settings.
pub trait Settings: Send + Sync + fmt::Debug {
    /// Stores the settings in `message` that are newer than the local ones.
    ///
    /// Returns a reply that lists the versions of all local settings, and contains each local setting that is newer
    /// than the sender's.
    fn merge(&self, message: SettingsMessage) -> BoxFuture<'_, Result<SettingsMessage, MergeError>>;
}

impl Participant {
    /// Sends a settings message to the member `node` and returns that member's response. The call times out after
    /// `timeout` plus an allowance for the measured round-trip time.
    ///
    /// # Errors
    /// Returns an error if the request fails or times out. In that case, it is unknown whether the member stored the
    /// settings.
    pub fn exchange_settings(
        &self,
        node: NodeId,
        message: SettingsMessage,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<SettingsMessage, ExchangeError>> {
        Box::pin(async move {
            let address = self.member_address(node).ok_or(ExchangeError::NotMember)?;
            let call = async {
                let client = MembersClient::new(self.dialer().persistent_channel(node, &address, Lane::Exchange)?);
                let mut client = client.max_decoding_message_size(MESSAGE_BYTES_MAX);
                let request =
                    self.dialer().credentials.add_headers(Request::new(peer::Settings::from(message)), node, None);
                Ok::<_, Status>(client.exchange(request).await?.into_inner())
            };
            match tokio::time::timeout(self.dialer().round_trips().timeout(node, timeout), call).await {
                Ok(Ok(response)) => Ok(response.into()),
                Ok(Err(status)) => Err(ExchangeError::Failed(status.message().to_owned())),
                Err(_) => Err(ExchangeError::TimedOut),
            }
        })
    }
}

impl PeerService {
    /// Handles a settings exchange. Non-members are rejected, because a removed node might still have a valid
    /// certificate.
    pub(super) async fn handle_exchange(
        &self,
        request: Request<peer::Settings>,
    ) -> Result<Response<peer::Settings>, Status> {
        let from = self.credentials.check(&request)?;
        if !self.is_member(from) {
            return Err(self.credentials.reject(&format!("node {from} is not a cluster member")));
        }
        let settings: &Arc<dyn Settings> =
            self.settings.get().ok_or_else(|| Status::unavailable("this node is starting"))?;
        let response = settings.merge(request.into_inner().into()).await;
        response.map(|message| Response::new(message.into())).map_err(|error| Status::internal(error.0))
    }
}

impl From<peer::SettingVersion> for Version {
    fn from(version: peer::SettingVersion) -> Self {
        Self { number: version.number, node: version.node }
    }
}

impl From<Version> for peer::SettingVersion {
    fn from(version: Version) -> Self {
        Self { number: version.number, node: version.node }
    }
}

impl From<peer::Settings> for SettingsMessage {
    fn from(settings: peer::Settings) -> Self {
        let given = settings.given.into_iter().map(|setting| Setting {
            name: setting.name,
            version: setting.version.unwrap_or_default().into(),
            body: setting.body,
        });
        let known = settings.known.into_iter().map(|known| KnownSetting {
            name: known.name,
            version: known.version.unwrap_or_default().into(),
            is_overridden: known.overruled,
        });
        Self { updates: given.collect(), known: known.collect() }
    }
}

impl From<SettingsMessage> for peer::Settings {
    fn from(message: SettingsMessage) -> Self {
        let given = message.updates.into_iter().map(|setting| peer::Setting {
            name: setting.name,
            version: Some(setting.version.into()),
            body: setting.body,
        });
        let known = message.known.into_iter().map(|known| peer::KnownSetting {
            name: known.name,
            version: Some(known.version.into()),
            overruled: known.is_overridden,
        });
        Self { given: given.collect(), known: known.collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_higher_version_wins_and_the_higher_node_breaks_ties() {
        let version = |number, node| Version { number, node };
        assert!(version(2, 1) > version(1, 3));
        assert!(version(2, 3) > version(2, 1));
    }

    #[test]
    fn calls_keep_their_released_envelopes() {
        let version = || Some(peer::SettingVersion { number: 0, node: 0 });
        let known = || vec![peer::KnownSetting { name: "call".into(), version: version(), overruled: false }];
        let given = |body| vec![peer::Setting { name: "call".into(), version: version(), body }];
        for (message, given, known) in [
            (SettingsMessage::request("call", vec![]), vec![], known()),
            (SettingsMessage::request("call", vec![7]), given(vec![7]), known()),
            (SettingsMessage::response("call", vec![]), given(vec![]), vec![]),
            (SettingsMessage::response("call", vec![7]), given(vec![7]), vec![]),
        ] {
            assert_eq!(peer::Settings::from(message), peer::Settings { given, known });
        }
    }

    #[test]
    fn only_a_setting_with_the_name_of_the_call_is_its_body() {
        assert_eq!(SettingsMessage::response("call", vec![7]).into_body("call"), Some(vec![7]));
        assert_eq!(SettingsMessage::response("other", vec![7]).into_body("call"), None);
    }

    #[test]
    fn a_sent_setting_arrives_and_its_body_is_never_shown() {
        let version = Version { number: 7, node: 2 };
        let message = SettingsMessage {
            updates: vec![Setting { name: "m".into(), version, body: b"hunter2".to_vec() }],
            known: vec![KnownSetting { name: "n".into(), version, is_overridden: true }],
        };
        assert_eq!(SettingsMessage::from(peer::Settings::from(message.clone())), message);
        assert!(!format!("{message:?}").contains("104, 117"), "{message:?}");
    }
}
