//! Stores responses, and encrypts them if they can contain content that is hidden from models.

use crate::screening::Firewall;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use gateway_config::encryption;
use std::sync::Arc;
use store::conversations::{Conversations, StoredResponse};
use store::identity::Identity;

/// The prefix of a text that is encrypted with the configured key. Texts encrypted with the guardrail key start with
/// `sealed:1:`.
const MARK: &str = "sealed:2:";

/// A store for responses that encrypts and decrypts them transparently.
#[derive(Clone, Debug)]
pub struct SealedConversations {
    conversations: Conversations,
    firewall: Arc<Firewall>,
}

impl SealedConversations {
    pub(crate) fn new(identity: Identity, firewall: Arc<Firewall>) -> Self {
        Self { conversations: Conversations::new(identity), firewall }
    }

    pub async fn keep(
        &self,
        key_id: [u8; 16],
        response: &StoredResponse,
        before: &[String],
        most: u64,
    ) -> Result<bool, sqlx::Error> {
        let sealed = |text: &str| match encryption::is_on() {
            true => [MARK, &STANDARD.encode(encryption::sealed(&response.id, text.as_bytes()))].concat(),
            false => self.firewall.sealed(&response.id, text),
        };
        let input = sealed(&response.input);
        let text = sealed(&response.response);
        let sealed = StoredResponse { input, response: text, ..response.clone() };
        self.conversations.keep(key_id, &sealed, before, most).await
    }

    pub async fn one(&self, key_id: [u8; 16], id: &str) -> Result<Option<StoredResponse>, sqlx::Error> {
        self.conversations.one(key_id, id).await?.map(|response| self.opened(response)).transpose()
    }

    pub async fn conversation(&self, key_id: [u8; 16], id: &str) -> Result<Vec<StoredResponse>, sqlx::Error> {
        let earlier = self.conversations.conversation(key_id, id).await?;
        earlier.into_iter().map(|response| self.opened(response)).collect()
    }

    pub async fn remove(&self, key_id: [u8; 16], id: &str) -> Result<bool, sqlx::Error> {
        self.conversations.remove(key_id, id).await
    }

    fn opened(&self, response: StoredResponse) -> Result<StoredResponse, sqlx::Error> {
        let opened = |text: String| {
            let opened = match text.strip_prefix(MARK) {
                Some(sealed) => STANDARD
                    .decode(sealed)
                    .ok()
                    .and_then(|sealed| String::from_utf8(encryption::opened(&response.id, sealed).ok()?).ok()),
                None => self.firewall.opened(&response.id, text),
            };
            opened.ok_or_else(|| {
                sqlx::Error::Decode(
                    "the record is encrypted with a key that this node does not have; `seal.key` must be the same \
                     on all nodes"
                        .into(),
                )
            })
        };
        let input = opened(response.input)?;
        let text = opened(response.response)?;
        Ok(StoredResponse { input, response: text, id: response.id, previous: response.previous })
    }
}
