//! Encryption at rest for provider credentials and stored content.
//!
//! New data is encrypted with `seal.key`, or else with the oldest key that a node of the cluster has generated. All other
//! keys only decrypt. The admin key is not among them, so that it can be rotated freely.
//!
//! The keys are global to the process and are set before anything is read, so that no write path can omit them.

use crate::{Encryption, Secret, SecretError};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};
use tokio::sync::watch;

/// The magic prefix that marks data as encrypted. Unencrypted JSON and backup files never start with it.
const MAGIC: &[u8] = b"tokligence sealed 1\n";

/// The process-wide keys for encryption at rest.
static KEYRING: LazyLock<watch::Sender<Keyring>> = LazyLock::new(watch::Sender::default);

#[derive(Default)]
struct Keyring {
    /// The text of `seal.key`.
    key: Option<String>,
    earlier_keys: Vec<String>,
    generated: GeneratedKeys,
    /// The keys that are derived from [`Self::texts`], in the same order.
    derived: Arc<[LessSafeKey]>,
}

impl Keyring {
    /// Returns all keys, starting with the key for new data.
    fn texts(&self) -> impl Iterator<Item = &String> {
        self.key.iter().chain(&self.generated.keys).chain(&self.earlier_keys).chain(&self.generated.retired_keys)
    }

    fn is_enabled(&self) -> bool {
        self.key.is_some() || self.generated.is_mandatory
    }

    fn update(change: impl FnOnce(&mut Self)) {
        KEYRING.send_modify(|keyring| {
            change(keyring);
            let derive = |text| Sha256::new().chain_update(b"tokligence seal").chain_update(text).finalize();
            keyring.derived = keyring.texts().map(|text| key_from_bytes(derive(text))).collect();
        });
    }
}

/// The keys that are not in the configuration. Every field only grows, so that all nodes reach the same value in any order
/// of exchange. This is a stored format.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GeneratedKeys {
    /// The keys that nodes without `seal.key` have generated. Each starts with its creation time, so the oldest is first.
    pub keys: BTreeSet<String>,
    /// The previous values of `seal.key`, and the configured keys in the backup from which this cluster was restored.
    pub retired_keys: BTreeSet<String>,
    /// The [`Cipher`] keys that were derived from admin keys, and encrypted secrets before encryption was mandatory.
    pub admin_ciphers: BTreeSet<String>,
    /// Whether everything is encrypted, even without `seal.key`.
    pub is_mandatory: bool,
}

impl std::fmt::Debug for GeneratedKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GeneratedKeys").finish_non_exhaustive()
    }
}

impl GeneratedKeys {
    /// Adds a random key.
    pub fn generate(&mut self) {
        self.keys.insert(format!("{:016x}{}", base::clock::wall_us(), hex::encode(random::<32>())));
    }

    /// Returns everything that is in `self` or in `other`.
    #[must_use]
    pub fn union(mut self, other: Self) -> Self {
        self.keys.extend(other.keys);
        self.retired_keys.extend(other.retired_keys);
        self.admin_ciphers.extend(other.admin_ciphers);
        self.is_mandatory |= other.is_mandatory;
        self
    }
}

/// An AES-256-GCM key for encrypting data that a client stores and later sends back, such as a browser's sign-in state.
/// It is separate from the process-wide keys for encryption at rest.
#[derive(Debug)]
pub struct Cipher(LessSafeKey);

impl Cipher {
    /// Derives a key for one purpose from a secret.
    pub fn derive(purpose: &str, secret: &str) -> Self {
        Self(key_from_bytes(Self::derive_key(purpose, secret)))
    }

    /// Returns the key of the cipher that [`Self::derive`] creates.
    pub fn derive_key(purpose: &str, secret: &str) -> [u8; 32] {
        Sha256::new().chain_update(Sha256::digest(purpose.as_bytes())).chain_update(secret).finalize().into()
    }

    /// Creates a cipher from a key that [`Self::derive_key`] returned.
    pub fn from_key(key: [u8; 32]) -> Self {
        Self(key_from_bytes(key))
    }

    /// Encrypts a string and returns it in hexadecimal.
    pub fn encrypt(&self, text: &str) -> String {
        hex::encode(encrypt_with_key(&self.0, &[], "", text.as_bytes()))
    }

    /// Decrypts a string. Returns `None` unless the string was encrypted with this key.
    pub fn decrypt(&self, ciphertext: &str) -> Option<String> {
        decrypt_with_key(&self.0, "", &hex::decode(ciphertext).ok()?).and_then(|text| String::from_utf8(text).ok())
    }
}

/// The error for data that none of this process's keys can decrypt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the data was encrypted with a different key; restore the previous `seal.key` or `keyring.json`, or add the key to \
     `seal.earlier_keys`"
)]
pub struct DecryptError;

/// The error for a configured encryption key that cannot be resolved.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("seal: {0}")]
pub struct InstallError(SecretError);

/// Loads the configured keys, and installs them for the whole process.
pub fn install(config: &Encryption) -> Result<(), InstallError> {
    let reveal = |secret: &Secret| (!secret.is_empty()).then(|| secret.reveal().map_err(InstallError));
    let key = reveal(&config.key).transpose()?;
    let earlier_keys = config.earlier_keys.iter().filter_map(reveal).collect::<Result<_, _>>()?;
    Keyring::update(|keyring| (keyring.key, keyring.earlier_keys) = (key, earlier_keys));
    Ok(())
}

/// Installs the generated keys for the whole process. Only `store::keyring` calls this, after it has saved them.
pub fn set_generated_keys(generated: GeneratedKeys) {
    Keyring::update(|keyring| keyring.generated = generated);
}

/// Returns the keys that [`set_generated_keys`] has installed.
pub fn generated_keys() -> GeneratedKeys {
    KEYRING.borrow().generated.clone()
}

/// Returns `seal.key` and `seal.earlier_keys`.
pub fn configured_keys() -> BTreeSet<String> {
    let keyring = KEYRING.borrow();
    keyring.key.iter().chain(&keyring.earlier_keys).cloned().collect()
}

/// Returns all keys, starting with the key for new data. Each is a valid `seal.key`.
pub fn keys() -> Vec<String> {
    KEYRING.borrow().texts().cloned().collect()
}

/// Returns the key that encrypted `bytes` for `context`, if this process has it and no longer uses it as `seal.key`.
pub fn previous_key(context: &str, bytes: &[u8]) -> Option<String> {
    let ciphertext = bytes.strip_prefix(MAGIC)?;
    let keyring = KEYRING.borrow();
    let used = keyring.derived.iter().position(|key| decrypt_with_key(key, context, ciphertext).is_some())?;
    keyring.texts().nth(used).filter(|text| Some(*text) != keyring.key.as_ref()).cloned()
}

/// Returns a number that grows whenever this process can decrypt more data.
pub fn key_count() -> usize {
    let keyring = KEYRING.borrow();
    keyring.derived.len() + keyring.generated.admin_ciphers.len()
}

fn key_from_bytes(bytes: impl AsRef<[u8]>) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, bytes.as_ref()).expect("a key of 32 bytes"))
}

/// Returns whether `seal.key` is set.
pub fn has_configured_key() -> bool {
    KEYRING.borrow().key.is_some()
}

/// Returns whether [`encrypt`] encrypts. It does not only while a node without `seal.key` can still be rolled back to a
/// release that has no generated keys.
pub fn is_enabled() -> bool {
    KEYRING.borrow().is_enabled()
}

/// Returns [`GeneratedKeys::is_mandatory`].
pub fn is_mandatory() -> bool {
    KEYRING.borrow().generated.is_mandatory
}

/// Waits until a `condition` on the keys is true, such as [`is_enabled`].
pub async fn wait_until(condition: fn() -> bool) {
    let mut changes = KEYRING.subscribe();
    while !condition() && changes.changed().await.is_ok() {}
}

/// Returns a value that is equal on two nodes if they have the same `seal.key`, or `None` if it is not set.
pub fn key_fingerprint() -> Option<String> {
    let keyring = KEYRING.borrow();
    keyring.key.as_ref()?;
    // The input never changes, so the fixed nonce is used for only one message.
    let nonce = Nonce::assume_unique_for_key([0; NONCE_LEN]);
    let tag = keyring.derived.first()?.seal_in_place_separate_tag(nonce, Aad::empty(), &mut []).ok()?;
    Some(hex::encode(Sha256::digest(tag)))
}

/// Returns whether `bytes` is encrypted.
pub fn is_encrypted(bytes: &[u8]) -> bool {
    bytes.starts_with(MAGIC)
}

/// Encrypts `bytes` with `context` as associated data, so that decryption requires the same `context`. Returns the bytes
/// unchanged unless [`is_enabled`].
pub fn encrypt(context: &str, bytes: &[u8]) -> Vec<u8> {
    if !is_enabled() {
        return bytes.to_vec();
    }
    let keys = KEYRING.borrow().derived.clone();
    encrypt_with_key(keys.first().expect("a process without `seal.key` generates a key"), MAGIC, context, bytes)
}

/// Decrypts bytes that were encrypted for `context`. Unencrypted bytes are returned unchanged.
///
/// # Errors
/// Returns an error if none of this process's keys can decrypt the bytes.
pub fn decrypt(context: &str, bytes: Vec<u8>) -> Result<Vec<u8>, DecryptError> {
    let Some(ciphertext) = bytes.strip_prefix(MAGIC) else { return Ok(bytes) };
    let keys = KEYRING.borrow().derived.clone();
    keys.iter().find_map(|key| decrypt_with_key(key, context, ciphertext)).ok_or(DecryptError)
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the system gives randomness, as it did at the start");
    bytes
}

fn encrypt_with_key(key: &LessSafeKey, magic: &[u8], context: &str, bytes: &[u8]) -> Vec<u8> {
    let nonce: [u8; NONCE_LEN] = random();
    let mut ciphertext = bytes.to_vec();
    let done = key.seal_in_place_append_tag(
        Nonce::assume_unique_for_key(nonce),
        Aad::from(context.as_bytes()),
        &mut ciphertext,
    );
    done.expect("no text is too long to be sealed");
    [magic, &nonce, &ciphertext].concat()
}

fn decrypt_with_key(key: &LessSafeKey, context: &str, ciphertext: &[u8]) -> Option<Vec<u8>> {
    let (nonce, rest) = ciphertext.split_at_checked(NONCE_LEN)?;
    let mut rest = rest.to_vec();
    let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
    let length = key.open_in_place(nonce, Aad::from(context.as_bytes()), &mut rest).ok()?.len();
    rest.truncate(length);
    Some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ciphertext_decrypts_only_with_its_key_and_context() {
        let key = key_from_bytes([1; 32]);
        let other = key_from_bytes([2; 32]);
        let sealed = encrypt_with_key(&key, MAGIC, "a", b"hunter2");
        let rest = sealed.strip_prefix(MAGIC).unwrap();
        assert!(!sealed.windows(6).any(|part| part == b"hunter"));
        assert_eq!(decrypt_with_key(&key, "a", rest).as_deref(), Some(&b"hunter2"[..]));
        assert_eq!(
            (
                decrypt_with_key(&key, "b", rest),
                decrypt_with_key(&other, "a", rest),
                decrypt_with_key(&key, "a", &rest[..9])
            ),
            (None, None, None)
        );
        assert_eq!(decrypt("a", sealed), Err(DecryptError), "this process has no key");
        assert_eq!((decrypt("a", b"{}".to_vec()), self::encrypt("a", b"{}")), (Ok(b"{}".to_vec()), b"{}".to_vec()));
    }

    #[test]
    fn a_cipher_decrypts_data_encrypted_with_its_secret_and_purpose() {
        let sealed = Cipher::derive("a", "secret").encrypt("hello");
        assert!(!sealed.contains(&hex::encode("hello")));
        assert_eq!(Cipher::derive("a", "secret").decrypt(&sealed).as_deref(), Some("hello"));
        assert_eq!(
            (Cipher::derive("b", "secret").decrypt(&sealed), Cipher::derive("a", "other").decrypt(&sealed)),
            (None, None)
        );
        assert_eq!(Cipher::derive("a", "secret").decrypt("zz"), None);
    }
}
