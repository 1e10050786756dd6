//! The caller on whose behalf a request is sent.

use crate::failure::Cause;
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderValue};
use mcp_protocol::{Object, Revision};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The caller of the gateway's own requests. No client's name contains a NUL character.
const GATEWAY_CALLER: &str = "\0gateway";

/// The caller and options of a request.
#[derive(Clone)]
pub struct Context {
    /// The caller's identity. Callers with different values never share a legacy session.
    pub caller: String,
    /// The ID of the caller's API key. All callers of one account share its limits on legacy sessions.
    pub account: [u8; 16],
    /// The client's revision. The same generation is used upstream if the server supports it, and responses are
    /// converted to this revision.
    pub revision: Revision,
    /// The capabilities of a legacy client. A modern client declares its capabilities in each request.
    pub capabilities: Object,
    /// The user's own token. It replaces a shared header of the same name, and any shared `Authorization` header.
    pub personal_token: Option<PersonalToken>,
    /// Additional headers, such as `traceparent`. They must not include the caller's credential.
    pub headers: HeaderMap,
    /// The total time for the request, including any handshake and the response stream.
    pub timeout: Duration,
    /// The store through which all nodes share legacy sessions. Without a store, each node opens its own.
    pub session_store: Option<Arc<dyn SessionStore>>,
}

impl Context {
    /// Creates the context of a client's request.
    pub fn new(caller: impl Into<String>, revision: Revision, timeout: Duration) -> Self {
        Self {
            caller: caller.into(),
            account: [0; 16],
            revision,
            capabilities: Object::new(),
            personal_token: None,
            headers: HeaderMap::new(),
            timeout,
            session_store: None,
        }
    }

    /// Creates the context of the gateway's own requests, such as listing a server's tools.
    pub fn gateway(timeout: Duration) -> Self {
        Self::new(GATEWAY_CALLER, Revision::LATEST, timeout)
    }

    /// Returns whether the request is one of the gateway's own.
    pub(crate) fn is_gateway(&self) -> bool {
        self.caller == GATEWAY_CALLER
    }

    /// Returns whether the client can receive a legacy server's elicitation requests.
    pub(crate) fn accepts_elicitation_requests(&self) -> bool {
        !self.revision.is_modern() && self.capabilities.contains("elicitation")
    }

    /// Returns whether a tool call reads the session's stream, on which some servers send elicitation requests. Each such
    /// call needs a second connection, so this applies only to the servers that an administrator has marked as stateful.
    pub(crate) fn relays_session_stream(&self) -> bool {
        self.session_store.is_some() && self.accepts_elicitation_requests()
    }

    /// Returns the capabilities to declare to a server of the given generation, for a client that `declared` them.
    pub(crate) fn upstream_capabilities(&self, declared: &Object, is_modern: bool) -> Object {
        if self.is_gateway() {
            // Some servers list the tools that use elicitation only to clients that declare it.
            return Object::new().with("elicitation", &Object::new());
        }
        mcp_protocol::relayable_capabilities(declared, is_modern == self.revision.is_modern())
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Context").field("revision", &self.revision).finish_non_exhaustive()
    }
}

/// A user's own credential for a server.
#[derive(Clone)]
pub enum PersonalToken {
    /// The name and the complete value of the header with a token that the user pasted.
    Header(String, String),
    /// An OAuth connection.
    Connection(Arc<dyn UserConnection>),
}

/// The source of a user's OAuth access tokens for one server.
pub trait UserConnection: Send + Sync {
    /// Returns a value that is the same on all nodes, and that changes only when the user connects again.
    fn id(&self) -> &str;

    /// Returns the value of the `Authorization` header. A token that is about to expire or equals `rejected` is renewed.
    fn header(self: Arc<Self>, rejected: Option<HeaderValue>) -> BoxFuture<'static, Result<HeaderValue, Cause>>;

    /// Records the scopes that the server demanded, so that the user's next connection requests them.
    fn require_scopes(&self, scopes: Vec<String>) -> BoxFuture<'_, ()>;
}

/// The failure of a [`SessionStore`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct StoreError(pub String);

/// Stores legacy sessions for all nodes. A key has 64 hexadecimal characters, and a value is a short opaque text.
pub trait SessionStore: Send + Sync {
    /// Returns the value of `key`, if there is one.
    fn load<'a>(&'a self, key: &'a str) -> BoxFuture<'a, Result<Option<String>, StoreError>>;

    /// Stores `value` unless `key` already has a value. Returns the value that is stored afterward.
    fn insert<'a>(&'a self, key: &'a str, value: &'a str) -> BoxFuture<'a, Result<String, StoreError>>;

    /// Removes `key` if it still has `value`.
    fn remove<'a>(&'a self, key: &'a str, value: &'a str) -> BoxFuture<'a, Result<(), StoreError>>;
}
