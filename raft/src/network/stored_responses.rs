//! What nodes keep for each other: one asks for it by name, and gets it as soon as it is there. What is in it is the
//! gateway's business.

use std::fmt;
use std::future::Future;
use std::pin::Pin;

use proto::peer;
use proto::peer::ledger_client::LedgerClient;
use tonic::{Request, Status};

use super::MESSAGE_BYTES_MAX;
use super::dial::Dial;
use crate::types::NodeId;

/// What a node keeps.
pub trait AnswerSource: Send + Sync + fmt::Debug {
    /// Gives what has this name, once it is whole; nothing where there is none and will be none.
    fn fetch(&self, name: [u8; 16]) -> Pin<Box<dyn Future<Output = Option<Vec<u8>>> + Send + '_>>;
}

/// Asks a member, for as long as it takes.
pub(crate) async fn fetch(dial: &Dial, node: NodeId, address: &str, name: [u8; 16]) -> Result<Option<Vec<u8>>, Status> {
    let client = LedgerClient::new(dial.now(node, address).await?);
    let mut client = client.max_decoding_message_size(MESSAGE_BYTES_MAX);
    let request = dial.pass.sign(Request::new(peer::FetchRequest { name: name.to_vec() }), node, None);
    Ok(client.fetch(request).await?.into_inner().kept)
}
