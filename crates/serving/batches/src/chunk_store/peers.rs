//! File requests between nodes, which use the settings exchange as their transport. A response is a setting that has
//! the name of its request.

use super::{Listing, Pieces};
use engine::batch_line::ASKED;
use futures_util::future::BoxFuture;
use raft::SettingsMessage;
use std::collections::BTreeSet;
use std::time::Duration;
use store::batches::Id;
use store::identity::parse_id;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Question {
    /// Stores a piece.
    Put(Id, u64),
    Get(Id, u64),
    Remove(Id),
    /// Lists the pieces that the node has.
    List,
    /// Makes the node poll for batches immediately.
    Look,
    /// Checks only that the node responds.
    Present,
}

impl Question {
    fn name(self) -> String {
        match self {
            Self::Put(file, number) => format!("{ASKED}put/{}/{number}", hex::encode(file)),
            Self::Get(file, number) => format!("{ASKED}get/{}/{number}", hex::encode(file)),
            Self::Remove(file) => format!("{ASKED}remove/{}", hex::encode(file)),
            Self::List => format!("{ASKED}list"),
            Self::Look => format!("{ASKED}look"),
            Self::Present => format!("{ASKED}present"),
        }
    }

    fn of(name: &str) -> Option<Self> {
        Some(match name.strip_prefix(ASKED)?.split('/').collect::<Vec<_>>()[..] {
            ["put", file, number] => Self::Put(parse_id(file)?, number.parse().ok()?),
            ["get", file, number] => Self::Get(parse_id(file)?, number.parse().ok()?),
            ["remove", file] => Self::Remove(parse_id(file)?),
            ["list"] => Self::List,
            ["look"] => Self::Look,
            ["present"] => Self::Present,
            _ => return None,
        })
    }

    fn within(self) -> Duration {
        Duration::from_secs(if matches!(self, Self::Put(..) | Self::Get(..) | Self::List) { 10 } else { 2 })
    }
}

impl Pieces {
    /// Sends a request to a node and returns the response. Returns `None` if the node does not respond or the operation
    /// fails.
    pub(super) async fn ask(&self, node: u64, question: Question, body: Vec<u8>) -> Option<Vec<u8>> {
        let name = question.name();
        let response = self.group.exchange(node, SettingsMessage::request(&name, body), question.within()).await;
        let response = response
            .inspect_err(|why| tracing::debug!(node, why, name, "a node did not respond to a batch file request"));
        response.ok()?.into_body(&name)
    }

    async fn answer(&self, question: Question, body: Vec<u8>) -> std::io::Result<Vec<u8>> {
        match question {
            Question::Put(file, number) => self.disk.write(file, number, body.into()).await?,
            Question::Get(file, number) => return self.disk.read(file, number).await,
            Question::Remove(file) => self.disk.remove(file).await?,
            Question::List => {
                let listed = self.disk.listing().await?.into_iter().map(|(file, pieces)| (hex::encode(file), pieces));
                return Ok(serde_json::to_vec(&listed.collect::<Vec<_>>())?);
            }
            Question::Look => self.news.notify_one(),
            Question::Present => {}
        }
        Ok(Vec::new())
    }
}

impl raft::Settings for Pieces {
    fn take_up(&self, message: SettingsMessage) -> BoxFuture<'_, Result<SettingsMessage, String>> {
        Box::pin(async move {
            let name = message.request_name().unwrap_or_default().to_owned();
            let question = Question::of(&name).ok_or("this node does not support the requested operation")?;
            let body = message.into_body(&name).unwrap_or_default();
            let body = self.answer(question, body).await.map_err(|cause| cause.to_string())?;
            Ok(SettingsMessage::response(&name, body))
        })
    }
}

/// Parses the response to [`Question::List`].
pub(super) fn listing(body: &[u8]) -> Listing {
    let listed: Vec<(String, BTreeSet<u64>)> = serde_json::from_slice(body).unwrap_or_default();
    listed.into_iter().filter_map(|(file, pieces)| Some((parse_id(&file)?, pieces))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_calls_keep_their_released_names() {
        let file = [0xab; 16];
        for (call, name) in [
            (Question::Put(file, 7), "batches/put/abababababababababababababababab/7"),
            (Question::Get(file, 7), "batches/get/abababababababababababababababab/7"),
            (Question::Remove(file), "batches/remove/abababababababababababababababab"),
            (Question::List, "batches/list"),
            (Question::Look, "batches/look"),
            (Question::Present, "batches/present"),
        ] {
            assert_eq!(call.name(), name);
            assert_eq!(Question::of(name), Some(call));
        }
    }
}
