//! The keys of a backup file. Every secret is treated as a passphrase, whether it is one, an encryption key or an admin
//! key, so a single option can pass any of them to a restore.

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::pbkdf2;
use std::num::NonZeroU32;

/// The number of PBKDF2-HMAC-SHA256 iterations for a secret. Source: OWASP, "Password Storage Cheat Sheet", 2026-12.
const ROUNDS: NonZeroU32 = NonZeroU32::new(600_000).unwrap();

/// The number of bytes by which encryption lengthens a message: its nonce and its tag.
pub(super) const OVERHEAD: usize = NONCE_LEN + 16;

/// The secret that a restore needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    /// A passphrase that the user chose.
    Passphrase,
    /// The configured encryption key.
    Configured,
    /// The encryption key that the nodes generated, or the admin key. The generated key survives a rotation of the admin
    /// key, and the admin key survives the loss of all data directories.
    Generated,
    /// The admin key, in place of [`Self::Generated`] in the file format that has only one key.
    AdminKey,
}

impl KeyKind {
    /// The start of the salt for each kind. A passphrase's salt is entirely random.
    const MARKERS: [(Self, &[u8; 4]); 3] =
        [(Self::Configured, b"seal"), (Self::Generated, b"ring"), (Self::AdminKey, b"root")];

    /// Returns the secret's name for users, as the object of a sentence.
    pub fn description(self) -> &'static str {
        match self {
            Self::Passphrase => "the backup passphrase",
            Self::Configured => "the encryption key in `seal.key`",
            Self::Generated => {
                "the admin key from the time of the backup, or the generated encryption key in the data directory \
                 (`keyring.json`, or `seal-key` in dev mode)"
            }
            Self::AdminKey => "the admin key from the time of the backup",
        }
    }
}

/// The salt from which a file's keys are derived. It also identifies the required secret, because it is the only field
/// for that purpose in the file format that 0.3.0 reads: kind (4 bytes), key ID (4), random (8).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Salt(pub [u8; 16]);

impl Salt {
    /// Returns the kind of secret that decrypts the file.
    pub fn kind(self) -> KeyKind {
        let marked = KeyKind::MARKERS.into_iter().find(|(_, marker)| self.0.starts_with(*marker));
        marked.map_or(KeyKind::Passphrase, |(kind, _)| kind)
    }

    /// Returns the ID of the configured encryption key, which tells backups from before and after a rotation apart.
    pub fn key_id(self) -> Option<String> {
        (self.kind() == KeyKind::Configured).then(|| hex::encode(&self.0[4..8]))
    }

    /// Derives the key for `secret`. This is deliberately slow, so call it on a blocking thread.
    pub fn derive(self, secret: &str) -> FileKey {
        FileKey(stretch(secret, &self.0))
    }
}

/// An AES-256-GCM key that is valid for one backup file.
#[derive(Clone)]
pub struct FileKey(pub(super) [u8; 32]);

impl std::fmt::Debug for FileKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FileKey").finish_non_exhaustive()
    }
}

impl FileKey {
    /// Parses the result of [`Self::to_hex`].
    pub fn from_hex(text: &str) -> Option<Self> {
        hex::decode(text).ok()?.try_into().ok().map(Self)
    }

    /// Returns the key in hexadecimal.
    pub fn to_hex(&self) -> String {
        hex::encode(self.0)
    }

    fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &self.0).expect("the key has 32 bytes"))
    }

    /// Returns a random nonce, followed by the ciphertext and its tag. Decryption requires the same `context`.
    pub(super) fn encrypt(&self, context: &[u8], plaintext: &[u8]) -> Vec<u8> {
        let nonce: [u8; NONCE_LEN] = random();
        let mut message = [&nonce, plaintext].concat();
        let nonce = Nonce::assume_unique_for_key(nonce);
        let tag = self.cipher().seal_in_place_separate_tag(nonce, Aad::from(context), &mut message[NONCE_LEN..]);
        message.extend_from_slice(tag.expect("a backup is shorter than the cipher's limit of 64 GiB").as_ref());
        message
    }

    /// Reverses [`Self::encrypt`]. Returns `None` if the key, the context or the message differs.
    pub(super) fn decrypt(&self, context: &[u8], mut message: Vec<u8>) -> Option<Vec<u8>> {
        let nonce = Nonce::assume_unique_for_key(*message.first_chunk()?);
        let length = self.cipher().open_within(nonce, Aad::from(context), &mut message, NONCE_LEN..).ok()?.len();
        message.truncate(length);
        Some(message)
    }
}

/// The keys for a new backup file. Any one of them decrypts it.
#[derive(Debug)]
pub struct FileKeys {
    pub(super) salt: Salt,
    /// The keys, of which there is at least one.
    pub(super) keys: Vec<FileKey>,
}

impl FileKeys {
    /// Derives the keys for `secret` and an `alternative` to it. This is deliberately slow, so call it on a blocking
    /// thread.
    pub fn derive(kind: KeyKind, secret: &str, alternative: Option<&str>) -> Self {
        let mut salt = Salt(random());
        if let Some((_, marker)) = KeyKind::MARKERS.into_iter().find(|(marked, _)| *marked == kind) {
            salt.0[..4].copy_from_slice(marker);
        }
        if kind == KeyKind::Configured {
            // A fast hash would make it cheap to test guesses against the file.
            salt.0[4..8].copy_from_slice(&stretch(secret, b"tokligence backup key ID")[..4]);
        }
        Self { salt, keys: [secret].into_iter().chain(alternative).map(|secret| salt.derive(secret)).collect() }
    }
}

/// Returns a value that is equal for two passphrases in one cluster only if they are the same. Testing a guess against
/// it is as slow as testing the guess against an encrypted file, so call this function on a blocking thread.
pub fn passphrase_fingerprint(passphrase: &str, cluster: &str) -> String {
    // This salt is longer than a file's salt, so the result is never the key of a file.
    hex::encode(stretch(passphrase, format!("tokligence passphrase fingerprint {cluster}").as_bytes()))
}

fn stretch(secret: &str, salt: &[u8]) -> [u8; 32] {
    let mut key = [0; 32];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ROUNDS, salt, secret.as_bytes(), &mut key);
    key
}

pub(super) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the system provides randomness, as it did at startup");
    bytes
}
