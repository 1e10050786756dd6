//! The gateway's OAuth server, with which programs and MCP clients sign in for a user.

pub(crate) mod clients;
pub(crate) mod consent;
pub(crate) mod device_login;
mod error;
pub(crate) mod tokens;
