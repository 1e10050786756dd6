//! One key seals what is secret at rest: keys of providers and rules in the data directory, answers under idempotency keys, and conversations in the
//! database. It stands outside of both, and can be replaced: what earlier ones sealed opens as long as they are named.
//!
//! The process has one such key, set before anything is read, so that no way to the disk can forget it.

use crate::config;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::pbkdf2;
use sha2::{Digest, Sha256};
use std::num::NonZeroU32;
use std::sync::OnceLock;

/// How a sealed text begins. Neither JSON nor a backup does so.
const MARK: &[u8] = b"tokligence sealed 1\n";
/// The same of what a passphrase seals.
const BY_PASSPHRASE: &[u8] = b"tokligence sealed by passphrase 1\n";

/// How often a passphrase is hashed. Source: OWASP, "Password Storage Cheat Sheet", 2026-12, for PBKDF2 with HMAC-SHA256.
const ROUNDS: NonZeroU32 = NonZeroU32::new(600_000).unwrap();
const SALT_LEN: usize = 16;

/// The first one seals, all open.
static KEYS: OnceLock<Vec<LessSafeKey>> = OnceLock::new();

/// One key apart from those of this process, for what is handed out and comes back: a browser's sign-in.
#[derive(Debug)]
pub struct Sealer(LessSafeKey);

impl Sealer {
    /// The key that follows from a secret, for one purpose.
    pub fn of(purpose: &str, secret: &str) -> Self {
        let purpose = Sha256::digest(purpose.as_bytes());
        Self(key_of(Sha256::new().chain_update(purpose).chain_update(secret).finalize()))
    }

    /// Seals a text.
    pub fn seal(&self, text: &str) -> String {
        hex::encode(seal(&self.0, &[], "", text.as_bytes()))
    }

    /// Opens what it has sealed, and nothing else.
    pub fn open(&self, sealed: &str) -> Option<String> {
        open(&self.0, "", &hex::decode(sealed).ok()?).and_then(|text| String::from_utf8(text).ok())
    }
}

/// What is sealed cannot be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it is sealed with another key: `seal.key` must be that of before, or `seal.earlier_keys` name it")]
pub struct Unopened;

/// Sets the keys of this process; the first time counts.
///
/// # Errors
/// When one of them cannot be had.
pub fn install(config: &config::Seal) -> Result<(), String> {
    let mut keys = Vec::new();
    for secret in [&config.key].into_iter().chain(&config.earlier_keys).filter(|secret| !secret.is_empty()) {
        let text = secret.reveal().map_err(|error| format!("seal: {error}"))?;
        keys.push(key_of(Sha256::new().chain_update(b"tokligence seal").chain_update(text).finalize()));
    }
    let _ = KEYS.set(keys);
    Ok(())
}

fn key_of(bytes: impl AsRef<[u8]>) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, bytes.as_ref()).expect("a key of 32 bytes"))
}

/// Whether anything is sealed from now on.
pub fn is_on() -> bool {
    KEYS.get().is_some_and(|keys| !keys.is_empty())
}

/// Whether it is sealed.
pub fn is_sealed(bytes: &[u8]) -> bool {
    bytes.starts_with(MARK)
}

/// Seals bytes for one place, so that they open nowhere else. Without a key they stay as they are.
pub fn sealed(place: &str, bytes: &[u8]) -> Vec<u8> {
    match KEYS.get().and_then(|keys| keys.first()) {
        Some(key) => seal(key, MARK, place, bytes),
        None => bytes.to_vec(),
    }
}

/// Opens what was sealed for a place; other bytes are what they are.
///
/// # Errors
/// When no key of this process opens it.
pub fn opened(place: &str, bytes: Vec<u8>) -> Result<Vec<u8>, Unopened> {
    let Some(sealed) = bytes.strip_prefix(MARK) else { return Ok(bytes) };
    KEYS.get().into_iter().flatten().find_map(|key| open(key, place, sealed)).ok_or(Unopened)
}

/// Seals a file with a passphrase that people keep.
pub fn with_passphrase(passphrase: &str, bytes: &[u8]) -> Vec<u8> {
    let salt: [u8; SALT_LEN] = random();
    let mark = [BY_PASSPHRASE, &salt].concat();
    seal(&hashed(passphrase, &salt), &mark, "", bytes)
}

/// Opens it again; other bytes are what they are.
///
/// # Errors
/// Says that a passphrase is missing, or is not the one.
pub fn without_passphrase(passphrase: Option<&str>, bytes: Vec<u8>) -> Result<Vec<u8>, String> {
    let Some((salt, sealed)) = bytes.strip_prefix(BY_PASSPHRASE).and_then(|rest| rest.split_at_checked(SALT_LEN))
    else {
        return Ok(bytes);
    };
    let passphrase =
        passphrase.ok_or("it is sealed with a passphrase: --passphrase-file names the file that has it")?;
    let opened = open(&hashed(passphrase, salt), "", sealed);
    opened.ok_or_else(|| "the passphrase is not the one that it was sealed with, or the file is damaged".to_owned())
}

fn hashed(passphrase: &str, salt: &[u8]) -> LessSafeKey {
    let mut key = [0; 32];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ROUNDS, salt, passphrase.as_bytes(), &mut key);
    key_of(key)
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the system gives randomness, as it did at the start");
    bytes
}

fn seal(key: &LessSafeKey, mark: &[u8], place: &str, bytes: &[u8]) -> Vec<u8> {
    let nonce: [u8; NONCE_LEN] = random();
    let mut sealed = bytes.to_vec();
    let done =
        key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(place.as_bytes()), &mut sealed);
    done.expect("no text is too long to be sealed");
    [mark, &nonce, &sealed].concat()
}

fn open(key: &LessSafeKey, place: &str, sealed: &[u8]) -> Option<Vec<u8>> {
    let (nonce, rest) = sealed.split_at_checked(NONCE_LEN)?;
    let mut rest = rest.to_vec();
    let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
    let length = key.open_in_place(nonce, Aad::from(place.as_bytes()), &mut rest).ok()?.len();
    rest.truncate(length);
    Some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_sealed_opens_with_its_key_and_for_its_place_only() {
        let (key, other) = (key_of([1; 32]), key_of([2; 32]));
        let sealed = seal(&key, MARK, "a", b"hunter2");
        let rest = sealed.strip_prefix(MARK).unwrap();
        assert!(!sealed.windows(6).any(|part| part == b"hunter"));
        assert_eq!(open(&key, "a", rest).as_deref(), Some(&b"hunter2"[..]));
        assert_eq!((open(&key, "b", rest), open(&other, "a", rest), open(&key, "a", &rest[..9])), (None, None, None));
        assert_eq!(opened("a", sealed), Err(Unopened), "this process has no key");
        assert_eq!((opened("a", b"{}".to_vec()), self::sealed("a", b"{}")), (Ok(b"{}".to_vec()), b"{}".to_vec()));
    }

    #[test]
    fn a_sealer_opens_what_was_sealed_by_its_secret_for_its_purpose() {
        let sealed = Sealer::of("a", "secret").seal("hello");
        assert!(!sealed.contains(&hex::encode("hello")));
        assert_eq!(Sealer::of("a", "secret").open(&sealed).as_deref(), Some("hello"));
        assert_eq!((Sealer::of("b", "secret").open(&sealed), Sealer::of("a", "other").open(&sealed)), (None, None));
        assert_eq!(Sealer::of("a", "secret").open("zz"), None);
    }

    #[test]
    fn a_passphrase_opens_what_it_sealed() {
        let sealed = with_passphrase("correct horse", b"a backup");
        assert_eq!(without_passphrase(Some("correct horse"), sealed.clone()).as_deref(), Ok(&b"a backup"[..]));
        assert!(without_passphrase(None, sealed.clone()).unwrap_err().contains("--passphrase-file"));
        assert!(without_passphrase(Some("battery"), sealed).unwrap_err().contains("not the one"));
        assert_eq!(without_passphrase(None, b"plain".to_vec()).as_deref(), Ok(&b"plain"[..]));
    }
}
