//! Encrypts the URLs and keys of alert destinations, which must never reach the database in plaintext.
//!
//! The key is `seal.key`. A cluster without one uses a key that is derived from the admin key.

use engine::webhook::DestinationSecrets;
use gateway_config::encryption::{self, Cipher};
use std::sync::Arc;

const SEAL_PREFIX: &str = "seal:";
const ADMIN_KEY_PREFIX: &str = "admin-key:";

/// Encrypts and decrypts the secrets of destinations.
#[derive(Clone, Debug)]
pub(crate) struct SecretCipher(Arc<Cipher>);

impl SecretCipher {
    pub(crate) fn new(admin_key: &str) -> Self {
        Self(Arc::new(Cipher::derive("alert destinations", admin_key)))
    }

    /// Returns the stored form of the secrets of the destination `name`.
    pub(crate) fn encrypt(&self, name: &str, secrets: &DestinationSecrets) -> String {
        let text = serde_json::json!(secrets).to_string();
        if encryption::is_enabled() {
            format!("{SEAL_PREFIX}{}", hex::encode(encryption::encrypt(&context(name), text.as_bytes())))
        } else {
            format!("{ADMIN_KEY_PREFIX}{}", self.0.encrypt(&text))
        }
    }

    /// Returns the secrets of the destination `name`, or `None` if this node lacks their key.
    pub(crate) fn decrypt(&self, name: &str, stored: &str) -> Option<DestinationSecrets> {
        let text = match stored.strip_prefix(SEAL_PREFIX) {
            Some(ciphertext) => encryption::decrypt(&context(name), hex::decode(ciphertext).ok()?).ok()?,
            None => self.0.decrypt(stored.strip_prefix(ADMIN_KEY_PREFIX)?)?.into_bytes(),
        };
        serde_json::from_slice(&text).ok()
    }
}

fn context(name: &str) -> String {
    format!("alert destination {name}")
}
