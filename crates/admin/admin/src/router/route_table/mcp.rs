//! The routes for MCP servers and their grants.

use crate::router::route::{Route, serve, serve_change};
use crate::routes::mcp::{clients, grants, servers};
use admin_api::mcp as api;

pub(super) fn routes() -> Vec<Route> {
    vec![
        serve(api::servers::LIST, servers::list),
        serve(api::servers::CREATE, servers::create).redact_body().self_audited(),
        serve(api::servers::GET, servers::show),
        serve_change!(api::servers::UPDATE, servers::update, body).redact_body(),
        serve_change!(api::servers::DELETE, servers::remove),
        serve(api::servers::TEST, servers::test).read_only(),
        serve(api::servers::ACCEPT, servers::accept).self_audited(),
        serve(api::connections::LIST, clients::list_all),
        serve_change!(api::grants::GRANT, grants::grant, body),
        serve_change!(api::grants::REVOKE, grants::revoke, body),
    ]
}
