//! `/api/v1/admin/mcp-servers` and `/api/v1/me/mcp-servers`: manages MCP servers, grants and personal tokens.

pub(crate) mod clients;
pub(crate) mod connect;
pub(crate) mod findings;
pub(crate) mod grants;
pub(crate) mod servers;
pub(crate) mod tokens;
mod view;

use crate::error::AdminError;
use crate::mcp::entry::ServerEntry;
use crate::state::Admin;
use std::sync::Arc;

const NOUN: &str = "MCP server";

/// Returns the server `name` as it is in the database.
async fn find(admin: &Admin, name: &str) -> Result<Arc<ServerEntry>, AdminError> {
    admin.settings.mcp.reload().await?.get(name).cloned().ok_or_else(|| AdminError::not_found(NOUN, name))
}
