//! The health check of an MCP server: a new handshake, which never calls a tool.

use crate::app::App;
use crate::mcp::servers::McpServer;
use crate::routing::confirmation::{CheckResult, HealthCheck};
use dialects::FailureClass;
use mcp_client::{Cause, Context};
use std::time::Duration;

const TIMEOUT_MAX: Duration = Duration::from_secs(30);

/// Returns the health check of `server`.
pub(super) fn new(app: &App, server: &McpServer) -> HealthCheck {
    let mcp = app.client.mcp.clone();
    let connection = server.connection.as_ref().map(|connection| connection.0.clone());
    let context = Context::gateway(server.timeout.min(TIMEOUT_MAX));
    let has_shared_credentials = server.personal_tokens.is_none();
    Box::pin(async move {
        let Some(connection) = connection else { return CheckResult::Inconclusive };
        let Err(failure) = mcp.describe(&connection, &context).await else { return CheckResult::Healthy };
        match failure.cause() {
            Cause::Unauthorized { .. } if !has_shared_credentials => CheckResult::Inconclusive,
            Cause::Unauthorized { .. } | Cause::Token(_) => CheckResult::Failed(FailureClass::Key),
            Cause::RateLimited { .. } | Cause::Status { status: 400..500, .. } | Cause::Unprocessed(_) => {
                CheckResult::Inconclusive
            }
            _ => CheckResult::Failed(FailureClass::Target),
        }
    })
}
