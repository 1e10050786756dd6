//! The endpoints that manage MCP servers, access to their tools, and personal tokens.

pub mod connections;
pub mod grants;
pub mod servers;
pub mod settings;
pub mod tokens;

use crate::Tag;

const TAG: Tag = Tag {
    name: "MCP servers",
    description: "Add MCP servers, review their tool definitions, and grant access to their tools.",
};
