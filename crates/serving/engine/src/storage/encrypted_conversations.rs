//! Stores the conversations of the Responses API in encrypted form.

use crate::screening::Firewall;
use gateway_config::encryption;
use ledger::model::{KeyId, UserId};
use std::sync::Arc;
use store::conversations::{Conversations, Cursor, Selection, StoredResponse};
use store::db::encrypted_text::{self, decrypt_text, encrypt_text};
use store::identity::Identity;

/// The start of all encrypted text, whether its key is in the keyring or is the guardrail key.
const ENCRYPTED_PREFIX: &str = "sealed:";

/// The start of a stored response whose API key identifies end users. The end user's ID follows in hexadecimal.
pub const END_USER_FIELD: &str = r#"{"tokligence_end_user":""#;

/// The store for Responses API conversations. It transparently encrypts conversations when they are written, and
/// decrypts them when they are read.
#[derive(Clone, Debug)]
pub struct EncryptedConversations {
    conversations: Conversations,
    firewall: Arc<Firewall>,
}

impl EncryptedConversations {
    pub(crate) fn new(identity: Identity, firewall: Arc<Firewall>) -> Self {
        Self { conversations: Conversations::new(identity), firewall }
    }

    pub async fn save(
        &self,
        key_id: KeyId,
        response: &StoredResponse,
        before: &[String],
        total_max: u64,
    ) -> Result<bool, sqlx::Error> {
        self.conversations.store(key_id, &self.encrypt(response), before, total_max).await
    }

    /// Applies `edit` to a stored response without losing concurrent changes. Returns `false` if the response does not
    /// exist or `edit` returns `None`.
    pub async fn update(
        &self,
        key_id: KeyId,
        id: &str,
        edit: impl Fn(StoredResponse) -> Option<StoredResponse>,
    ) -> Result<bool, sqlx::Error> {
        // An iteration fails only if another update has succeeded.
        loop {
            let Some(old) = self.conversations.get(key_id, id).await? else { return Ok(false) };
            let Some(new) = edit(self.decrypt(old.clone())?) else { return Ok(false) };
            if self.conversations.replace(key_id, &old, &self.encrypt(&new)).await? {
                return Ok(true);
            }
        }
    }

    /// Encrypts the responses that were stored in plaintext, and returns their number.
    pub async fn encrypt_plaintext(&self) -> Result<u64, sqlx::Error> {
        let mut after = String::new();
        let mut converted = 0;
        loop {
            let page = self.conversations.headers_after(&after).await?;
            let Some(last) = page.last() else { return Ok(converted) };
            after.clone_from(&last.id);
            for header in page.iter().filter(|header| !header.input_start.starts_with(ENCRYPTED_PREFIX)) {
                converted += u64::from(self.update(header.key_id, &header.id, Some).await?);
            }
        }
    }

    /// Returns the size in bytes of the responses in `selection`, in their stored form.
    pub async fn stored_bytes(&self, key_id: KeyId, selection: Selection<'_>) -> Result<u64, sqlx::Error> {
        self.conversations.stored_bytes(key_id, selection).await
    }

    pub async fn with_prefix(&self, key_id: KeyId, prefix: &str) -> Result<Vec<StoredResponse>, sqlx::Error> {
        let found = self.conversations.with_prefix(key_id, prefix).await?;
        found.into_iter().map(|response| self.decrypt(response)).collect()
    }

    pub async fn remove_with_prefix(&self, key_id: KeyId, prefix: &str) -> Result<(), sqlx::Error> {
        self.conversations.remove_with_prefix(key_id, prefix).await
    }

    fn encrypt(&self, response: &StoredResponse) -> StoredResponse {
        let encrypted = |text: &str| match encryption::is_enabled() {
            true => encrypt_text(&response.id, text),
            false => self.firewall.encrypt(&response.id, text),
        };
        let input = encrypted(&response.input);
        let text = encrypted(&response.response);
        StoredResponse { input, response: text, id: response.id.clone(), previous: response.previous.clone() }
    }

    pub async fn get(&self, key_id: KeyId, id: &str) -> Result<Option<StoredResponse>, sqlx::Error> {
        self.conversations.get(key_id, id).await?.map(|response| self.decrypt(response)).transpose()
    }

    pub async fn conversation(&self, key_id: KeyId, id: &str) -> Result<Vec<StoredResponse>, sqlx::Error> {
        let earlier = self.conversations.conversation(key_id, id).await?;
        earlier.into_iter().map(|response| self.decrypt(response)).collect()
    }

    pub async fn remove(&self, key_id: KeyId, id: &str) -> Result<bool, sqlx::Error> {
        self.conversations.remove(key_id, id).await
    }

    /// Deletes the responses that an API key stored for one end user. Returns the number of the key's responses whose
    /// end user is unknown, because they were stored without one or cannot be decrypted.
    pub async fn remove_for_end_user(&self, key_id: KeyId, end_user: UserId) -> Result<u64, sqlx::Error> {
        let end_user = hex::encode(end_user);
        let mut cursor = Cursor::default();
        let mut unknown = 0;
        loop {
            let page = self.conversations.next_page(key_id, &mut cursor).await?;
            if page.is_empty() {
                return Ok(unknown);
            }
            for stored in page {
                let stored = self.decrypt(stored).ok().filter(|stored| stored.response.starts_with(END_USER_FIELD));
                match stored {
                    Some(stored) if stored.response[END_USER_FIELD.len()..].starts_with(&end_user) => {
                        self.conversations.remove(key_id, &stored.id).await?;
                    }
                    Some(_) => {}
                    None => unknown += 1,
                }
            }
        }
    }

    fn decrypt(&self, response: StoredResponse) -> Result<StoredResponse, sqlx::Error> {
        let opened = |text: String| {
            let opened = match text.starts_with(encrypted_text::PREFIX) {
                true => decrypt_text(&response.id, text),
                false => self.firewall.decrypt(&response.id, text),
            };
            opened.ok_or_else(|| {
                sqlx::Error::Decode(
                    "the record is encrypted with a key that this node does not have; restore `seal.key` or \
                     `keyring.json`"
                        .into(),
                )
            })
        };
        let input = opened(response.input)?;
        let text = opened(response.response)?;
        Ok(StoredResponse { input, response: text, id: response.id, previous: response.previous })
    }
}
