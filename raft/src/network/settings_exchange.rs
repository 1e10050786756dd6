//! Settings that nodes hold in common beside the log, which must not have them: secrets, above all. Each has a name and a version, and the
//! highest version counts everywhere. What is in them is the gateway's business.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use proto::peer;
use proto::peer::members_client::MembersClient;
use tonic::{Code, Request, Response, Status};

use super::MESSAGE_BYTES_MAX;
use super::dial::Lane;
use super::server::PeerService;
use crate::group::Participant;
use crate::types::NodeId;

/// Which of two settings of one name counts: the one with the higher number, then the one of the higher node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// Grows with each change.
    pub number: u64,
    /// The node that made the change.
    pub node: NodeId,
}

/// A setting. `Debug` does not show its body.
#[derive(Clone, PartialEq, Eq)]
pub struct Setting {
    /// What it sets.
    pub name: String,
    /// Which change of it this is.
    pub version: Version,
    /// What it is set to.
    pub body: Vec<u8>,
}

impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Setting").field("name", &self.name).field("version", &self.version).finish_non_exhaustive()
    }
}

/// A setting that a node has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownSetting {
    /// What it sets.
    pub name: String,
    /// The change that the node has.
    pub version: Version,
    /// The node's own configuration counts instead.
    pub is_overruled: bool,
}

/// What one node says to another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SettingsMessage {
    /// Settings that the other one lacks.
    pub given: Vec<Setting>,
    /// All that the node has.
    pub known: Vec<KnownSetting>,
}

/// The settings of a node.
pub trait Settings: Send + Sync + fmt::Debug {
    /// Takes up what is newer than what is there, and says what is there then, with all that is newer than what the other one knows.
    ///
    /// # Errors
    /// Says why nothing was taken up.
    fn take_up(&self, message: SettingsMessage) -> BoxFuture<'_, Result<SettingsMessage, String>>;
}

impl Participant {
    /// Sends a member what this node has, and returns what the member has. The timeout is `within` plus the measured network time.
    ///
    /// # Errors
    /// Says why the member did not answer; whether it has taken up what it was given is unknown then.
    pub fn exchange(
        &self,
        node: NodeId,
        message: SettingsMessage,
        within: Duration,
    ) -> BoxFuture<'_, Result<SettingsMessage, String>> {
        Box::pin(async move {
            let address = self.address_of(node).ok_or("it is no member")?;
            let call = async {
                let client = MembersClient::new(self.dial().persistent(node, &address, Lane::Exchange)?);
                let mut client = client.max_decoding_message_size(MESSAGE_BYTES_MAX);
                let request = self.dial().pass.sign(Request::new(peer::Settings::from(message)), node, None);
                Ok(client.exchange(request).await?.into_inner())
            };
            match tokio::time::timeout(self.dial().round_trips().timeout(node, within), call).await {
                Ok(Ok(answer)) => Ok(answer.into()),
                Ok(Err(status)) => Err(why(&status)),
                Err(_) => Err("it does not answer in time".to_owned()),
            }
        })
    }
}

fn why(status: &Status) -> String {
    match status.code() {
        Code::Unimplemented => "its build is older, and knows nothing of this".to_owned(),
        _ => status.message().to_owned(),
    }
}

impl PeerService {
    /// Answers a member. A node that was taken out of the group gets nothing: it may still have its certificate.
    pub(super) async fn exchanged(&self, request: Request<peer::Settings>) -> Result<Response<peer::Settings>, Status> {
        let from = self.pass.check(&request)?;
        if !self.is_member(from) {
            return Err(self.pass.refuse(&format!("node {from} is no member")));
        }
        let settings: &Arc<dyn Settings> =
            self.settings.get().ok_or_else(|| Status::unavailable("this node is starting"))?;
        let answer = settings.take_up(request.into_inner().into()).await;
        answer.map(|message| Response::new(message.into())).map_err(Status::internal)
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
            is_overruled: known.overruled,
        });
        Self { given: given.collect(), known: known.collect() }
    }
}

impl From<SettingsMessage> for peer::Settings {
    fn from(message: SettingsMessage) -> Self {
        let given = message.given.into_iter().map(|setting| peer::Setting {
            name: setting.name,
            version: Some(setting.version.into()),
            body: setting.body,
        });
        let known = message.known.into_iter().map(|known| peer::KnownSetting {
            name: known.name,
            version: Some(known.version.into()),
            overruled: known.is_overruled,
        });
        Self { given: given.collect(), known: known.collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_higher_number_counts_and_of_equal_ones_the_higher_node() {
        let version = |number, node| Version { number, node };
        assert!(version(2, 1) > version(1, 3));
        assert!(version(2, 3) > version(2, 1));
    }

    #[test]
    fn a_member_of_an_older_build_is_told_apart() {
        assert_eq!(why(&Status::unimplemented("")), "its build is older, and knows nothing of this");
        assert_eq!(why(&Status::unavailable("this node is starting")), "this node is starting");
    }

    #[test]
    fn what_is_told_arrives_and_no_body_is_shown() {
        let version = Version { number: 7, node: 2 };
        let message = SettingsMessage {
            given: vec![Setting { name: "m".into(), version, body: b"hunter2".to_vec() }],
            known: vec![KnownSetting { name: "n".into(), version, is_overruled: true }],
        };
        assert_eq!(SettingsMessage::from(peer::Settings::from(message.clone())), message);
        assert!(!format!("{message:?}").contains("104, 117"), "{message:?}");
    }
}
