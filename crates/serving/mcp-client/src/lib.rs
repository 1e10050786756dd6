//! The client that calls upstream MCP servers over Streamable HTTP.
//!
//! A [`Server`] contains one server's settings and this node's state for it. [`Client::start`] selects the protocol
//! generation, opens a legacy session if one is needed, and returns an [`Exchange`] that yields the server's messages.
//!
//! The client repeats a request only if the server certainly did not process it. Every [`Failure`] states whether the
//! request may have run.

mod authorization;
mod client;
mod context;
mod discovery;
mod exchange;
mod failure;
mod link;
mod listener;
mod lists;
mod memory;
mod messages;
mod negotiation;
mod server;
mod sessions;
#[cfg(test)]
mod tests;
mod token;
mod token_endpoint;
mod transport;

pub use authorization::{ClientOptions, PendingAuthorization, UserTokens, client_metadata};
pub use client::Client;
pub use context::{Context, PersonalToken, SessionStore, StoreError, UserConnection};
pub use discovery::AuthorizationServer;
pub use exchange::Exchange;
pub use failure::{Cause, Failure};
pub use lists::ToolList;
pub use memory::MessageMemory;
pub use server::{ClientCredentials, Server, ServerSettings, SettingsError};
pub use sessions::Session;
