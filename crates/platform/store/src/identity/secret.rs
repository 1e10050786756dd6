//! Generates, hashes and compares API key secrets. Nothing in this module prints a secret.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest, Sha256};
use std::fmt;
use std::hash::{Hash, Hasher};
use subtle::ConstantTimeEq;

const KEY_PREFIX: &str = "tok_";
/// The prefix of an MCP client's access tokens and refresh tokens.
pub const MCP_TOKEN_PREFIX: &str = "mcp_";
const RANDOM_BYTES: usize = 32;
const LENGTH: usize = KEY_PREFIX.len() + (RANDOM_BYTES * 4).div_ceil(3);
const PREFIX_LENGTH: usize = 12;

/// The prefix of API keys imported from LiteLLM, which accepts only keys with this prefix. The rest of such a key can
/// be arbitrary text chosen by its creator. Source: `user_api_key_auth.py` of litellm 1.108.
const FOREIGN_PREFIX: &str = "sk-";
const FOREIGN_LENGTH_MAX: usize = 256;

/// A plaintext API key. It is shown only once, in the response to the request that creates it. `Debug` never prints it.
#[derive(Clone)]
pub struct Secret(pub(super) String);

impl Secret {
    /// Generates a key from 32 random bytes.
    pub fn generate() -> std::io::Result<Self> {
        let mut random = [0u8; RANDOM_BYTES];
        getrandom::fill(&mut random).map_err(|error| std::io::Error::other(error.to_string()))?;
        Ok(Self(format!("{KEY_PREFIX}{}", URL_SAFE_NO_PAD.encode(random))))
    }

    /// Generates an access token for the endpoint of one MCP `server`, or for all MCP endpoints. The token does not
    /// have the format of a key, so no other endpoint looks it up.
    pub(super) fn mcp_token(server: Option<&str>) -> std::io::Result<Self> {
        let suffix = server.map(|name| format!("_{name}")).unwrap_or_default();
        Ok(Self(format!("{MCP_TOKEN_PREFIX}{}{suffix}", &Self::generate()?.0[KEY_PREFIX.len()..])))
    }

    /// Generates a refresh token that starts with `family`. It does not have the format of a key.
    pub(super) fn refresh_token(family: &str) -> std::io::Result<Self> {
        Ok(Self(format!("{family}.{}", &Self::generate()?.0[KEY_PREFIX.len()..])))
    }

    /// Returns the plaintext key.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Returns the first characters of the key, for display.
    pub fn prefix(&self) -> &str {
        &self.0[..PREFIX_LENGTH]
    }

    /// Returns the hash of the key, which is what the stores hold.
    pub fn hash(&self) -> KeyHash {
        KeyHash::from_secret(&self.0)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// The SHA-256 hash of a key.
#[derive(Clone, Copy, Eq)]
pub struct KeyHash(pub [u8; 32]);

impl KeyHash {
    /// Hashes a presented key.
    pub fn from_secret(presented: &str) -> Self {
        Self(Sha256::digest(presented.as_bytes()).into())
    }

    /// Hashes `presented` if it is an MCP client's access token for the endpoint of `server`, or for `/mcp` if there is
    /// no server. The hash covers the server's name in the token, so a client cannot change that name.
    pub fn from_mcp_token(presented: &str, server: Option<&str>) -> Option<Self> {
        let suffix = presented.strip_prefix(MCP_TOKEN_PREFIX)?.get(LENGTH - KEY_PREFIX.len()..)?;
        (suffix.is_empty() || suffix.strip_prefix('_')? == server?).then(|| Self::from_secret(presented))
    }

    /// Hashes `presented` if it has the format of one of this gateway's API keys or of a key imported from LiteLLM.
    /// Returns `None` for any other string, which can then be rejected without querying a store.
    pub(crate) fn from_well_formed(presented: &str) -> Option<Self> {
        let well_formed = match (presented.strip_prefix(KEY_PREFIX), presented.strip_prefix(FOREIGN_PREFIX)) {
            (Some(random), _) => {
                presented.len() == LENGTH
                    && random.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_')
            }
            (_, Some(rest)) => {
                !rest.is_empty()
                    && presented.len() <= FOREIGN_LENGTH_MAX
                    && rest.bytes().all(|byte| byte.is_ascii_graphic())
            }
            _ => false,
        };
        well_formed.then(|| Self::from_secret(presented))
    }
}

impl PartialEq for KeyHash {
    /// Compares in constant time.
    fn eq(&self, other: &Self) -> bool {
        self.0.ct_eq(&other.0).into()
    }
}

impl Hash for KeyHash {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(&self.0);
    }
}

impl fmt::Debug for KeyHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyHash(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_long_random_and_recognised() {
        let one = Secret::generate().unwrap();
        let two = Secret::generate().unwrap();
        assert_ne!(one.expose(), two.expose());
        assert_eq!(one.expose().len(), LENGTH);
        assert_eq!(one.prefix().len(), 12);
        assert_eq!(KeyHash::from_well_formed(one.expose()), Some(one.hash()));
        assert_ne!(one.hash(), two.hash());
    }

    #[test]
    fn a_malformed_key_parses_to_none() {
        let good = Secret::generate().unwrap();
        let cut = &good.expose()[..LENGTH - 1];
        let long = format!("{}A", good.expose());
        let odd = format!("{cut}\u{e9}");
        for presented in [
            "",
            "tok_",
            "sk-",
            "sk-a b",
            &format!("sk-{}", "a".repeat(254)),
            "pk-abc",
            cut,
            long.as_str(),
            odd.as_str(),
            " ",
            &format!("{cut} "),
        ] {
            assert_eq!(KeyHash::from_well_formed(presented), None, "{presented:?}");
        }
    }

    #[test]
    fn a_litellm_key_is_recognized_even_if_user_chosen() {
        for presented in ["sk-VDBDa9EK--VQDWZDX7bmEg", "sk-custom-harbour-2026-lantern", "sk-1234"] {
            assert_eq!(KeyHash::from_well_formed(presented), Some(KeyHash::from_secret(presented)));
        }
    }

    #[test]
    fn neither_a_secret_nor_its_hash_is_printed() {
        let secret = Secret::generate().unwrap();
        let shown = format!("{secret:?} {:?}", secret.hash());
        assert_eq!(shown, "Secret(..) KeyHash(..)");
    }
}
