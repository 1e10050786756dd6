//! Encrypts the state that clients hold for the gateway, so that any node can continue what another node started.
//!
//! Each value is bound to its purpose and its caller. A caller can neither read a value nor use another caller's value.

use base::clock::cluster_wall_us;
use gateway_config::encryption::Cipher;
use mcp_protocol::{Id, Object};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use store::identity::Caller;

/// The time that a user has to respond to an elicitation, in microseconds.
const INPUT_TTL_US: u64 = 3_600_000_000;

/// A value that a client holds and sends back.
pub(crate) trait ClientState: Serialize + DeserializeOwned {
    /// The name that keeps a value from being accepted as another type.
    const PURPOSE: &str;
    /// The lifetime of a value in microseconds, or `None` if it does not expire.
    const TTL_US: Option<u64>;
}

/// The content of the `Mcp-Session-Id` header, which only revisions before 2026-07-28 use.
#[derive(Serialize, Deserialize)]
pub(crate) struct ClientSession {
    /// The ID of the `initialize` request, which is unique.
    pub(crate) id: String,
    /// The client's capabilities that the gateway can relay.
    pub(crate) capabilities: Object,
}

impl ClientState for ClientSession {
    const PURPOSE: &str = "session";
    const TTL_US: Option<u64> = None;
}

/// The content of the `requestState` with which a client repeats a request after an elicitation. Callers that share a
/// server's credentials look the same to the server, so only the gateway can bind the state to a caller.
#[derive(Serialize, Deserialize)]
pub(crate) struct RequestState {
    pub(crate) server: [u8; 16],
    /// The method, and the tool, prompt or resource, of the request that is repeated.
    pub(crate) request: (String, Option<String>),
    /// The server's own `requestState`.
    pub(crate) upstream: String,
}

impl ClientState for RequestState {
    const PURPOSE: &str = "request state";
    const TTL_US: Option<u64> = Some(INPUT_TTL_US);
}

/// The content of the ID of a request that a server sent to a client. It routes the client's response to the server.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReturnRoute {
    pub(crate) server_name: String,
    /// The ID of the server, which differs for a new server with the same name.
    pub(crate) server: [u8; 16],
    /// The tool whose call caused the request, if a tool did.
    pub(crate) tool: Option<String>,
    pub(crate) session: mcp_client::Session,
    /// The ID that the server gave to its request.
    pub(crate) id: Id,
}

impl ClientState for ReturnRoute {
    const PURPOSE: &str = "return route";
    const TTL_US: Option<u64> = Some(INPUT_TTL_US);
}

/// Returns the text that identifies a caller. The end users of one API key are different callers.
pub(crate) fn caller_id(caller: &Caller) -> String {
    let user = caller.user().map(hex::encode).unwrap_or_default();
    format!("{}{user}", hex::encode(caller.key_id()))
}

/// The key for [`ClientState`], which all nodes derive from the admin key.
pub(crate) struct StateCipher(Cipher);

impl StateCipher {
    pub(crate) fn new(admin_key: &str) -> Self {
        Self(Cipher::derive("mcp client state", admin_key))
    }

    /// Encrypts `state` for the caller with the ID `caller`.
    pub(crate) fn encrypt<T: ClientState>(&self, caller: &str, state: &T) -> String {
        let expires_at_us = T::TTL_US.map(|ttl_us| cluster_wall_us().saturating_add(ttl_us));
        let text = serde_json::to_string(&(T::PURPOSE, caller, expires_at_us, state));
        self.0.encrypt(&text.expect("the state contains only JSON values"))
    }

    /// Decrypts a value. Returns `None` if it was altered, has expired, or has another purpose or caller.
    pub(crate) fn decrypt<T: ClientState>(&self, caller: &str, ciphertext: &str) -> Option<T> {
        let text = self.0.decrypt(ciphertext)?;
        let (purpose, owner, expires_at_us, state): (String, String, Option<u64>, T) =
            serde_json::from_str(&text).ok()?;
        let is_current = expires_at_us.is_none_or(|at_us| cluster_wall_us() < at_us);
        (purpose == T::PURPOSE && owner == caller && is_current).then_some(state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Sample<const IS_EXPIRED: bool>(u64);

    impl<const IS_EXPIRED: bool> ClientState for Sample<IS_EXPIRED> {
        const PURPOSE: &str = if IS_EXPIRED { "expired" } else { "current" };
        const TTL_US: Option<u64> = Some(if IS_EXPIRED { 0 } else { INPUT_TTL_US });
    }

    #[test]
    fn a_value_is_valid_only_for_its_caller_purpose_cluster_and_lifetime() {
        let cipher = StateCipher::new("key");
        let current = cipher.encrypt("ann", &Sample::<false>(7));
        assert_eq!(StateCipher::new("key").decrypt("ann", &current), Some(Sample::<false>(7)));
        assert_eq!(cipher.decrypt::<Sample<false>>("bob", &current), None);
        assert_eq!(cipher.decrypt::<Sample<true>>("ann", &current), None);
        assert_eq!(StateCipher::new("other").decrypt::<Sample<false>>("ann", &current), None);
        assert_eq!(cipher.decrypt::<Sample<true>>("ann", &cipher.encrypt("ann", &Sample::<true>(7))), None);
    }
}
