//! Ed25519 keys, and texts that are signed with them in the compact form of RFC 7515 (`EdDSA`, RFC 8037).

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A text that nobody signed whose key is asked for, or that is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the signature does not fit")]
pub struct BadSignature;

/// Signs.
pub struct SigningKey(Ed25519KeyPair);

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKey")
    }
}

impl SigningKey {
    /// The key of these 32 random bytes.
    pub fn of(seed: &[u8; 32]) -> Self {
        Self(Ed25519KeyPair::from_seed_unchecked(seed).expect("any 32 bytes are a seed"))
    }

    /// What its signatures are checked with.
    pub fn public(&self) -> PublicKey {
        PublicKey(self.0.public_key().as_ref().try_into().expect("a public key has 32 bytes"))
    }

    /// Signs words. They are joined so that no other words give the same text.
    pub fn sign(&self, purpose: &str, words: &[&str]) -> String {
        BASE64.encode(self.0.sign(joined(purpose, words).as_bytes()))
    }

    /// A value with its signature, as one word.
    pub fn seal<T: Serialize>(&self, purpose: &str, value: &T) -> String {
        let head = BASE64.encode(format!(r#"{{"alg":"EdDSA","typ":"{purpose}"}}"#));
        let body = BASE64.encode(serde_json::to_vec(value).expect("what is sealed has no odd keys"));
        let signature = BASE64.encode(self.0.sign(format!("{head}.{body}").as_bytes()));
        format!("{head}.{body}.{signature}")
    }
}

/// Checks signatures.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PublicKey([u8; 32]);

impl PublicKey {
    /// Reads what [`fmt::Display`] writes.
    ///
    /// # Errors
    /// When it is none.
    pub fn parse(text: &str) -> Result<Self, BadSignature> {
        let bytes = BASE64.decode(text).map_err(|_| BadSignature)?;
        bytes.try_into().map(Self).map_err(|_| BadSignature)
    }

    /// Checks what [`SigningKey::sign`] gave for these words.
    ///
    /// # Errors
    /// When it is not the signature of this key under these words.
    pub fn check(&self, purpose: &str, words: &[&str], signature: &str) -> Result<(), BadSignature> {
        self.check_bytes(joined(purpose, words).as_bytes(), signature)
    }

    /// Opens what [`SigningKey::seal`] gave.
    ///
    /// # Errors
    /// When this key did not seal it, or for another purpose.
    pub fn open<T: DeserializeOwned>(&self, purpose: &str, sealed: &str) -> Result<T, BadSignature> {
        let (signed, signature) = sealed.rsplit_once('.').ok_or(BadSignature)?;
        self.check_bytes(signed.as_bytes(), signature)?;
        let (head, body) = signed.split_once('.').ok_or(BadSignature)?;
        let decoded = |text: &str| BASE64.decode(text).map_err(|_| BadSignature);
        let head: Head = serde_json::from_slice(&decoded(head)?).map_err(|_| BadSignature)?;
        if head.typ != purpose {
            return Err(BadSignature);
        }
        serde_json::from_slice(&decoded(body)?).map_err(|_| BadSignature)
    }

    fn check_bytes(&self, text: &[u8], signature: &str) -> Result<(), BadSignature> {
        let signature = BASE64.decode(signature).map_err(|_| BadSignature)?;
        UnparsedPublicKey::new(&ED25519, self.0).verify(text, &signature).map_err(|_| BadSignature)
    }
}

/// What is in a sealed word, whoever sealed it.
pub(crate) fn content<T: DeserializeOwned>(sealed: &str) -> Option<T> {
    let body = sealed.split('.').nth(1)?;
    serde_json::from_slice(&BASE64.decode(body).ok()?).ok()
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&BASE64.encode(self.0))
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PublicKey({self})")
    }
}

impl Serialize for PublicKey {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for PublicKey {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Self::parse(&text).map_err(|_| serde::de::Error::custom("is no public key: 32 bytes in base64url"))
    }
}

#[derive(Deserialize)]
struct Head {
    typ: String,
}

/// Each word behind its length.
fn joined(purpose: &str, words: &[&str]) -> String {
    std::iter::once(&purpose).chain(words).map(|word| format!("{}:{word}\n", word.len())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_words_for_the_same_purpose_by_the_same_key_pass() {
        let key = SigningKey::of(&[7; 32]);
        let signature = key.sign("receipt", &["a", "bc"]);
        let check = |key: &SigningKey, purpose: &str, words: &[&str]| key.public().check(purpose, words, &signature);
        assert_eq!(check(&key, "receipt", &["a", "bc"]), Ok(()));
        for words in [&["ab", "c"][..], &["a", "bc", ""], &["a"]] {
            assert_eq!(check(&key, "receipt", words), Err(BadSignature));
        }
        assert_eq!(check(&key, "request", &["a", "bc"]), Err(BadSignature));
        assert_eq!(check(&SigningKey::of(&[8; 32]), "receipt", &["a", "bc"]), Err(BadSignature));
    }

    #[test]
    fn what_is_sealed_is_opened_whole_and_by_its_purpose_only() {
        let key = SigningKey::of(&[7; 32]);
        let sealed = key.seal("pass", &("a", 5));
        assert_eq!(key.public().open::<(String, u8)>("pass", &sealed), Ok(("a".to_owned(), 5)));
        assert_eq!(key.public().open::<(String, u8)>("other", &sealed), Err(BadSignature));
        for at in [3, sealed.len() / 2, sealed.len() - 3] {
            let mut changed = sealed.clone().into_bytes();
            changed[at] = if changed[at] == b'A' { b'B' } else { b'A' };
            let changed = String::from_utf8(changed).unwrap();
            assert_eq!(key.public().open::<(String, u8)>("pass", &changed), Err(BadSignature), "{at}");
        }
    }

    /// Test 1 of RFC 8032, section 7.1.
    #[test]
    fn a_public_key_is_that_of_the_standard() {
        let seed = [
            0x9d, 0x61, 0xb1, 0x9d, 0xef, 0xfd, 0x5a, 0x60, 0xba, 0x84, 0x4a, 0xf4, 0x92, 0xec, 0x2c, 0xc4, 0x44, 0x49,
            0xc5, 0x69, 0x7b, 0x32, 0x69, 0x19, 0x70, 0x3b, 0xac, 0x03, 0x1c, 0xae, 0x7f, 0x60,
        ];
        // RFC 8037, appendix A.2, has the same key in base64url.
        assert_eq!(SigningKey::of(&seed).public().to_string(), "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo");
    }
}
