//! Manages MCP servers: validates their definitions, checks and pins their tools, and keeps each node's view of them
//! up to date.

pub(crate) mod catalog;
pub(crate) mod checks;
mod connection;
pub(crate) mod definition;
pub(crate) mod entry;
mod limits;
pub(crate) mod references;
pub(crate) mod registry;
pub(crate) mod secrets;
pub(crate) mod shared_value;
