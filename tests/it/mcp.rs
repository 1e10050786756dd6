//! The MCP gateway, with real nodes and scripted MCP servers.

mod access;
mod authorization_server;
mod connections;
mod endpoints;
mod grants;
mod interoperability;
mod management;
mod nodes;
mod safety;
mod search;
pub(crate) mod setup;
mod sign_in;
