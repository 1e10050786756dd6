//! Encrypts the secrets of alert destinations and MCP servers, which must never reach the database in plaintext.
//!
//! The key is `seal.key`. A cluster without one uses a key that is derived from the admin key.

use engine::observability::webhook::DestinationSecrets;
use gateway_config::encryption::{self, Cipher};
use std::sync::Arc;

const SEAL_PREFIX: &str = "seal:";
const ADMIN_KEY_PREFIX: &str = "admin-key:";

/// Encrypts and decrypts the secrets that are stored in the database.
#[derive(Clone, Debug)]
pub(crate) struct SecretCipher(Arc<Cipher>);

impl SecretCipher {
    pub(crate) fn new(admin_key: &str) -> Self {
        Self(Arc::new(Cipher::derive("alert destinations", admin_key)))
    }

    /// Returns the stored form of the secrets of the destination `name`.
    pub(crate) fn encrypt(&self, name: &str, secrets: &DestinationSecrets) -> String {
        self.encrypt_text(&context(name), &serde_json::json!(secrets).to_string())
    }

    /// Returns the stored form of `text`. With `seal.key`, decryption requires the same `context`.
    pub(crate) fn encrypt_text(&self, context: &str, text: &str) -> String {
        if encryption::is_enabled() {
            format!("{SEAL_PREFIX}{}", hex::encode(encryption::encrypt(context, text.as_bytes())))
        } else {
            format!("{ADMIN_KEY_PREFIX}{}", self.0.encrypt(text))
        }
    }

    /// Returns the secrets of the destination `name`, or `None` if this node lacks their key.
    pub(crate) fn decrypt(&self, name: &str, stored: &str) -> Option<DestinationSecrets> {
        serde_json::from_slice(&self.decrypt_text(&context(name), stored)?).ok()
    }

    /// Reverses [`Self::encrypt_text`]. Returns `None` if this node lacks the key.
    pub(crate) fn decrypt_text(&self, context: &str, stored: &str) -> Option<Vec<u8>> {
        match stored.strip_prefix(SEAL_PREFIX) {
            Some(ciphertext) => encryption::decrypt(context, hex::decode(ciphertext).ok()?).ok(),
            None => self.0.decrypt(stored.strip_prefix(ADMIN_KEY_PREFIX)?).map(String::into_bytes),
        }
    }
}

fn context(name: &str) -> String {
    format!("alert destination {name}")
}
