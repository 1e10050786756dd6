//! Encrypts the secrets of alert destinations and MCP servers, which must never reach the database in plaintext.
//!
//! Without `seal.key`, 0.3.0 can read only secrets whose key is derived from the admin key. That key is used until the
//! upgrade is finalized, and the keyring retains it, so that the secrets survive a rotation of the admin key.

use admin_api::diagnostics::alert_destinations::SetAlertDestinationRequest;
use engine::observability::webhook::DestinationSecrets;
use futures_util::future::BoxFuture;
use gateway_config::encryption::{self, Cipher};
use jobs::{Job, Jobs, Outcome};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const SEAL_PREFIX: &str = "seal:";
const ADMIN_KEY_PREFIX: &str = "admin-key:";
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// The secrets of an alert destination, as they are encrypted.
#[derive(PartialEq, Serialize, Deserialize)]
pub(crate) struct StoredSecrets {
    #[serde(flatten)]
    pub(crate) values: DestinationSecrets,
    /// The request that set the values, if it had only `secret:NAME` references. 0.3.0 ignores this field.
    pub(crate) references: Option<SetAlertDestinationRequest>,
}

/// Encrypts and decrypts the secrets that are stored in the database.
#[derive(Clone)]
pub(crate) struct SecretCipher([u8; 32]);

impl std::fmt::Debug for SecretCipher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SecretCipher").finish_non_exhaustive()
    }
}

impl SecretCipher {
    pub(crate) fn new(admin_key: &str) -> Self {
        Self(Cipher::derive_key("alert destinations", admin_key))
    }

    /// Returns the key that is derived from the admin key, as the keyring stores it.
    pub(crate) fn admin_cipher_key(&self) -> String {
        hex::encode(self.0)
    }

    /// Returns the stored form of the secrets of the destination `name`.
    pub(crate) fn encrypt(&self, name: &str, secrets: &StoredSecrets) -> String {
        self.encrypt_text(&context(name), &serde_json::json!(secrets).to_string())
    }

    /// Returns the stored form of `text`. With a key of the keyring, decryption requires the same `context`.
    pub(crate) fn encrypt_text(&self, context: &str, text: &str) -> String {
        if encryption::is_enabled() {
            format!("{SEAL_PREFIX}{}", hex::encode(encryption::encrypt(context, text.as_bytes())))
        } else {
            format!("{ADMIN_KEY_PREFIX}{}", Cipher::from_key(self.0).encrypt(text))
        }
    }

    /// Returns the secrets of the destination `name`, or `None` if this node lacks their key.
    pub(crate) fn decrypt(&self, name: &str, stored: &str) -> Option<StoredSecrets> {
        serde_json::from_slice(&self.decrypt_text(&context(name), stored)?).ok()
    }

    /// Reverses [`Self::encrypt_text`]. Returns `None` if this node lacks the key.
    pub(crate) fn decrypt_text(&self, context: &str, stored: &str) -> Option<Vec<u8>> {
        if let Some(ciphertext) = stored.strip_prefix(SEAL_PREFIX) {
            return encryption::decrypt(context, hex::decode(ciphertext).ok()?).ok();
        }
        let ciphertext = stored.strip_prefix(ADMIN_KEY_PREFIX)?;
        let retained = encryption::generated_keys().admin_ciphers;
        let retained = retained.iter().filter_map(|key| hex::decode(key).ok()?.try_into().ok());
        retained.chain([self.0]).find_map(|key| Cipher::from_key(key).decrypt(ciphertext)).map(String::into_bytes)
    }
}

/// Starts `job`, which waits until the keyring is in use, and then calls `reencrypt` until that succeeds.
pub(crate) fn start_reencryption<S: Send + Sync + 'static>(
    jobs: &Jobs,
    job: Job,
    state: S,
    reencrypt: fn(&S) -> BoxFuture<'_, Outcome>,
) {
    jobs.supervise(job.needs_database(), state, move |state, reporter| {
        Box::pin(async move {
            encryption::wait_until(encryption::is_enabled).await;
            loop {
                if reporter.may_run() {
                    let outcome = reencrypt(state).await;
                    reporter.report(&outcome);
                    if outcome.is_ok() {
                        return;
                    }
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        })
    });
}

fn context(name: &str) -> String {
    format!("alert destination {name}")
}
