//! The `gateway doctor` findings about MCP servers that fail or have definitions to review.

use super::view;
use crate::doctor::findings::new_finding;
use crate::error::AdminError;
use crate::state::Admin;
use admin_api::mcp::servers::McpServer;
use base::format::plural;
use engine::observability::active_findings::Finding;
use store::tool_limits::pool_name;

/// Returns the findings about all enabled servers.
pub(crate) async fn findings(admin: &Admin) -> Result<Vec<Finding>, AdminError> {
    if admin.settings.mcp.entries().is_empty() {
        return Ok(Vec::new());
    }
    let open_circuits = admin.app.routing_policy.circuits.open_targets();
    let mut found = Vec::new();
    for server in view::summaries(admin).await?.iter().filter(|server| server.status != "disabled") {
        found.extend(failure(server, open_circuits.contains(pool_name(&server.name).as_str())));
        found.extend(pending_changes(server));
    }
    Ok(found)
}

fn failure(server: &McpServer, is_circuit_open: bool) -> Option<Finding> {
    let name = &server.name;
    let circuit = is_circuit_open.then_some("its circuit breaker is open after repeated errors");
    let cause = server.error.as_deref().or(circuit)?;
    let next = match server.status.as_str() {
        "needs_secret" => format!("Set its secrets with `gateway mcp update {name}`"),
        _ => format!("Check the server and its credentials, then run `gateway mcp test {name}`"),
    };
    let impact = "Calls to this server's tools may fail. Other MCP servers are not affected".to_owned();
    Some(warning("mcp_server_failing", name, [format!("MCP server \"{name}\" is failing: {cause}"), impact, next]))
}

fn pending_changes(server: &McpServer) -> Option<Finding> {
    let name = &server.name;
    let texts = [
        format!("MCP server \"{name}\" has {}", plural(server.pending_count, "new or changed definition")),
        "Callers cannot see or use new and changed tools until you accept them".to_owned(),
        format!("Review the changes with `gateway mcp accept {name}`"),
    ];
    (server.pending_count > 0).then(|| warning("mcp_tools_changed", name, texts))
}

fn warning(kind: &str, about: &str, texts: [String; 3]) -> Finding {
    Finding { since: store::format::rfc3339(base::clock::wall_us()), ..new_finding(kind, about, false, texts).1 }
}
