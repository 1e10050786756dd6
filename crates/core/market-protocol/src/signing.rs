//! Ed25519 keys, and signed tokens in the compact format of RFC 7515 (`EdDSA`, RFC 8037).

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The error for input that is malformed or was not signed by the expected key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the signature is invalid")]
pub struct BadSignature;

/// An Ed25519 key pair that creates signatures.
pub struct SigningKey(Ed25519KeyPair);

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKey")
    }
}

impl SigningKey {
    /// Creates a key from a random 32-byte seed.
    pub fn from_seed(seed: &[u8; 32]) -> Self {
        Self(Ed25519KeyPair::from_seed_unchecked(seed).expect("any 32 bytes are a seed"))
    }

    /// Returns the public key that verifies this key's signatures.
    pub fn public_key(&self) -> PublicKey {
        PublicKey(self.0.public_key().as_ref().try_into().expect("a public key has 32 bytes"))
    }

    /// Signs `parts` together with a `purpose` label, and returns the signature in base64url. The encoding is
    /// unambiguous, so no other list of strings produces the same signed message.
    pub fn sign(&self, purpose: &str, parts: &[&str]) -> String {
        BASE64.encode(self.0.sign(encode_message(purpose, parts).as_bytes()))
    }

    /// Serializes and signs `value` as a token of the form `HEADER.PAYLOAD.SIGNATURE`. The header contains `purpose`,
    /// so that the token is not accepted for any other purpose.
    pub fn sign_token<T: Serialize>(&self, purpose: &str, value: &T) -> String {
        let head = BASE64.encode(format!(r#"{{"alg":"EdDSA","typ":"{purpose}"}}"#));
        let body = BASE64.encode(serde_json::to_vec(value).expect("what is sealed has no odd keys"));
        let signature = BASE64.encode(self.0.sign(format!("{head}.{body}").as_bytes()));
        format!("{head}.{body}.{signature}")
    }
}

/// An Ed25519 public key that verifies signatures.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PublicKey([u8; 32]);

impl PublicKey {
    /// Parses a key in the format that [`fmt::Display`] writes.
    pub fn parse(text: &str) -> Result<Self, BadSignature> {
        let bytes = BASE64.decode(text).map_err(|_| BadSignature)?;
        bytes.try_into().map(Self).map_err(|_| BadSignature)
    }

    /// Verifies a signature that [`SigningKey::sign`] created.
    ///
    /// # Errors
    /// Returns an error if `signature` is not this key's signature of `purpose` and `parts`.
    pub fn verify(&self, purpose: &str, parts: &[&str], signature: &str) -> Result<(), BadSignature> {
        self.verify_bytes(encode_message(purpose, parts).as_bytes(), signature)
    }

    /// Verifies and decodes a token that [`SigningKey::sign_token`] created.
    ///
    /// # Errors
    /// Returns an error if the token is malformed, was not signed by this key or was signed for another purpose.
    pub fn verify_token<T: DeserializeOwned>(&self, purpose: &str, token: &str) -> Result<T, BadSignature> {
        let (signed, signature) = token.rsplit_once('.').ok_or(BadSignature)?;
        self.verify_bytes(signed.as_bytes(), signature)?;
        let (head, body) = signed.split_once('.').ok_or(BadSignature)?;
        let decoded = |text: &str| BASE64.decode(text).map_err(|_| BadSignature);
        let head: TokenHeader = serde_json::from_slice(&decoded(head)?).map_err(|_| BadSignature)?;
        if head.typ != purpose {
            return Err(BadSignature);
        }
        serde_json::from_slice(&decoded(body)?).map_err(|_| BadSignature)
    }

    fn verify_bytes(&self, text: &[u8], signature: &str) -> Result<(), BadSignature> {
        let signature = BASE64.decode(signature).map_err(|_| BadSignature)?;
        UnparsedPublicKey::new(&ED25519, self.0).verify(text, &signature).map_err(|_| BadSignature)
    }
}

/// Decodes the payload of a token without verifying its signature. Returns `None` if the token is malformed.
pub(crate) fn decode_unverified<T: DeserializeOwned>(token: &str) -> Option<T> {
    let body = token.split('.').nth(1)?;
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
        Self::parse(&text)
            .map_err(|_| serde::de::Error::custom("must be a public key of 32 bytes, encoded as base64url"))
    }
}

#[derive(Deserialize)]
struct TokenHeader {
    typ: String,
}

/// Joins `purpose` and `parts` into the message to sign. Each string is prefixed with its length, so that the encoding
/// is unambiguous.
fn encode_message(purpose: &str, parts: &[&str]) -> String {
    std::iter::once(&purpose).chain(parts).map(|part| format!("{}:{part}\n", part.len())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signature_verifies_only_with_the_same_message_purpose_and_key() {
        let key = SigningKey::from_seed(&[7; 32]);
        let signature = key.sign("receipt", &["a", "bc"]);
        let check =
            |key: &SigningKey, purpose: &str, words: &[&str]| key.public_key().verify(purpose, words, &signature);
        assert_eq!(check(&key, "receipt", &["a", "bc"]), Ok(()));
        for words in [&["ab", "c"][..], &["a", "bc", ""], &["a"]] {
            assert_eq!(check(&key, "receipt", words), Err(BadSignature));
        }
        assert_eq!(check(&key, "request", &["a", "bc"]), Err(BadSignature));
        assert_eq!(check(&SigningKey::from_seed(&[8; 32]), "receipt", &["a", "bc"]), Err(BadSignature));
    }

    #[test]
    fn a_signed_token_verifies_only_intact_and_for_its_purpose() {
        let key = SigningKey::from_seed(&[7; 32]);
        let sealed = key.sign_token("pass", &("a", 5));
        assert_eq!(key.public_key().verify_token::<(String, u8)>("pass", &sealed), Ok(("a".to_owned(), 5)));
        assert_eq!(key.public_key().verify_token::<(String, u8)>("other", &sealed), Err(BadSignature));
        for at in [3, sealed.len() / 2, sealed.len() - 3] {
            let mut changed = sealed.clone().into_bytes();
            changed[at] = if changed[at] == b'A' { b'B' } else { b'A' };
            let changed = String::from_utf8(changed).unwrap();
            assert_eq!(key.public_key().verify_token::<(String, u8)>("pass", &changed), Err(BadSignature), "{at}");
        }
    }

    /// Uses test vector 1 from RFC 8032, section 7.1.
    #[test]
    fn the_public_key_matches_the_rfc_8032_test_vector() {
        let seed = [
            0x9d, 0x61, 0xb1, 0x9d, 0xef, 0xfd, 0x5a, 0x60, 0xba, 0x84, 0x4a, 0xf4, 0x92, 0xec, 0x2c, 0xc4, 0x44, 0x49,
            0xc5, 0x69, 0x7b, 0x32, 0x69, 0x19, 0x70, 0x3b, 0xac, 0x03, 0x1c, 0xae, 0x7f, 0x60,
        ];
        // RFC 8037, appendix A.2, has the same key in base64url.
        assert_eq!(
            SigningKey::from_seed(&seed).public_key().to_string(),
            "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"
        );
    }
}
