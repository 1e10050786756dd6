//! Encrypts the credentials of MCP servers and the personal tokens of users.
//!
//! Each ciphertext is bound to its server and to the origin of the server's URL, so it is never sent anywhere else.

use crate::alerting::SecretCipher;
use admin_api::mcp::servers::McpSecrets;
use ledger::model::UserId;
use mcp_client::UserTokens;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The secrets of a server.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Secrets {
    /// The complete URL, if its query can contain a credential or if it is a named secret.
    pub(crate) url: Option<String>,
    /// The values of the static headers, by lowercase name.
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) client_secret: Option<String>,
    /// The `secret:NAME` reference that `url` was read from.
    pub(crate) url_reference: Option<String>,
    /// The references that the other values were read from. 0.3.0 ignores both fields.
    pub(crate) references: McpSecrets,
}

/// Encrypts and decrypts the secrets that belong to one server.
#[derive(Clone)]
pub(crate) struct ServerCipher {
    cipher: SecretCipher,
    context: String,
}

impl ServerCipher {
    pub(crate) fn new(cipher: &SecretCipher, server: [u8; 16], origin: &str) -> Self {
        Self { cipher: cipher.clone(), context: format!("mcp server {} {origin}", hex::encode(server)) }
    }

    pub(crate) fn encrypt_secrets(&self, secrets: &Secrets) -> String {
        // A server without secrets must stay usable after the encryption key is lost.
        if *secrets == Secrets::default() { String::new() } else { self.encrypt("secrets", secrets) }
    }

    /// Returns the secrets, or `None` if this node lacks their key.
    pub(crate) fn decrypt_secrets(&self, stored: &str) -> Option<Secrets> {
        if stored.is_empty() { Some(Secrets::default()) } else { self.decrypt("secrets", stored) }
    }

    pub(crate) fn encrypt_token(&self, user: UserId, token: &str) -> String {
        self.encrypt(&hex::encode(user), &token)
    }

    /// Returns a user's token, or `None` if this node lacks its key.
    pub(crate) fn decrypt_token(&self, user: UserId, stored: &str) -> Option<String> {
        self.decrypt(&hex::encode(user), stored)
    }

    pub(crate) fn encrypt_connection(&self, user: UserId, tokens: &UserTokens) -> String {
        self.encrypt_token(user, &serde_json::json!(tokens).to_string())
    }

    /// Returns a user's OAuth tokens, or `None` if this node lacks their key.
    pub(crate) fn decrypt_connection(&self, user: UserId, stored: &str) -> Option<UserTokens> {
        serde_json::from_str(&self.decrypt_token(user, stored)?).ok()
    }

    fn encrypt(&self, owner: &str, value: &impl Serialize) -> String {
        let context = format!("{} {owner}", self.context);
        // The cipher that is derived from the admin key does not authenticate the context, so the text repeats it.
        self.cipher.encrypt_text(&context, &serde_json::json!([context, value]).to_string())
    }

    fn decrypt<T: DeserializeOwned>(&self, owner: &str, stored: &str) -> Option<T> {
        let context = format!("{} {owner}", self.context);
        let text = self.cipher.decrypt_text(&context, stored)?;
        let (found, value) = serde_json::from_slice::<(String, T)>(&text).ok()?;
        (found == context).then_some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_can_be_decrypted_only_for_its_user_server_and_origin() {
        let key = SecretCipher::new("admin key");
        let cipher = |server, origin| ServerCipher::new(&key, [server; 16], origin);
        let stored = cipher(1, "https://a.test").encrypt_token(UserId([7; 16]), "secret");
        assert_eq!(cipher(1, "https://a.test").decrypt_token(UserId([7; 16]), &stored).as_deref(), Some("secret"));
        for (server, origin, user) in [(2, "https://a.test", 7), (1, "https://b.test", 7), (1, "https://a.test", 8)] {
            assert_eq!(cipher(server, origin).decrypt_token(UserId([user; 16]), &stored), None);
        }
    }
}
