//! Checks that MCP servers respond, and records their latest tool definitions. The leader checks each server at its
//! interval. A failed check keeps the last known definitions.

use super::catalog::Catalog;
use super::entry::ServerEntry;
use super::registry::Registry;
use base::clock::wall_us;
use engine::App;
use futures_util::StreamExt;
use jobs::{Job, Outcome, Schedule};
use mcp_client::{Cause, Context, Failure, Server};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use store::audit::{Actor, ExternalChange};
use store::error::StoreError;
use store::mcp::McpServerStatus;

/// The timeout of each step of a check, unless the server has a shorter timeout.
pub(crate) const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval at which the leader looks for servers that are due for a check.
const TICK: Duration = Duration::from_secs(1);
/// The longest interval between the checks of a failing server.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
const CONCURRENT_CHECKS_MAX: usize = 32;
const PURGE_INTERVAL: Duration = Duration::from_secs(600);
const ERROR_CHARS_MAX: usize = 500;

/// Starts the leader's jobs that check servers and delete expired upstream sessions.
pub(crate) fn start(registry: &Registry) {
    let jobs = registry.app().jobs();
    let job = Job::new("mcp-checks").leader_only().needs_database();
    jobs.schedule(job, Schedule::every(TICK), registry.clone(), |registry| Box::pin(check_due(registry)));
    let job = Job::new("mcp-session-cleanup").leader_only().needs_database();
    jobs.schedule(job, Schedule::every(PURGE_INTERVAL), registry.app().identity.clone(), |identity| {
        Box::pin(async move { Ok(identity.run_while_up(identity.database().purge_mcp_sessions(wall_us())).await?) })
    });
}

async fn check_due(registry: &Registry) -> Outcome {
    let entries = registry.entries();
    if entries.is_empty() {
        return Ok(());
    }
    let statuses = registry.app().identity.mcp_statuses().await?;
    let mut due = Vec::new();
    for entry in entries.values().filter(|entry| !entry.definition.is_disabled()) {
        if statuses.get(entry.name()).is_some_and(|status| is_due(entry, status)) {
            due.push(check(registry, entry));
        }
    }
    let results: Vec<_> = futures_util::stream::iter(due).buffer_unordered(CONCURRENT_CHECKS_MAX).collect().await;
    results.into_iter().try_for_each(|result| result.map(drop))?;
    Ok(())
}

fn is_due(entry: &ServerEntry, status: &McpServerStatus) -> bool {
    let interval = entry.definition.check_interval();
    let interval = if status.error.is_some() { interval.min(RETRY_INTERVAL) } else { interval };
    let age = |at: u64| Duration::from_micros(wall_us().abs_diff(at));
    // The request that changed the server may be about to store the result of its own test.
    status.checked_at.map_or(age(status.version) >= TICK, |at| age(at) >= interval)
}

/// Checks a server, unless it lacks a secret, and stores the result. Returns notes about nodes that are late.
pub(crate) async fn check(registry: &Registry, entry: &ServerEntry) -> Result<Vec<String>, StoreError> {
    let Some(client) = &entry.client else { return Ok(Vec::new()) };
    let context = Context::gateway(entry.server.timeout.min(CHECK_TIMEOUT));
    if entry.definition.is_checked_as_user() {
        return check_as_user(registry, entry, client, context).await;
    }
    let result = fetch(registry.app(), client, &context).await;
    let has_personal_tokens = entry.server.personal_tokens.is_some();
    record(registry, entry, result.map_err(|failure| describe(&failure, has_personal_tokens))).await
}

/// Checks a server that accepts only users' OAuth tokens, with the first connection that works.
async fn check_as_user(
    registry: &Registry,
    entry: &ServerEntry,
    client: &Arc<Server>,
    mut context: Context,
) -> Result<Vec<String>, StoreError> {
    let Some(tokens) = entry.server.personal_tokens.as_ref().filter(|tokens| !tokens.values.is_empty()) else {
        return Ok(Vec::new());
    };
    let identity = &registry.app().identity;
    for user in identity.first_mcp_users(entry.server.id).await? {
        context.personal_token = tokens.values.get(&user).cloned();
        match fetch(registry.app(), client, &context).await {
            Err(failure) if matches!(failure.cause(), Cause::Unauthorized { .. } | Cause::Refresh(_)) => {}
            Err(failure) => return record(registry, entry, Err(describe(&failure, false))).await,
            Ok(catalog) => return record(registry, entry, Ok(catalog.anonymize(entry.name()))).await,
        }
    }
    let error = "no active user's connection could list its tools, so an admin should connect again";
    record(registry, entry, Err(error.to_owned())).await
}

/// Stores the result of a check, and announces changed definitions. Returns notes about nodes that are late.
pub(crate) async fn record(
    registry: &Registry,
    entry: &ServerEntry,
    result: Result<Catalog, String>,
) -> Result<Vec<String>, StoreError> {
    let identity = &registry.app().identity;
    let text = result.as_ref().ok().map(Catalog::to_json);
    let error = result.as_ref().err().map(String::as_str);
    if !identity.record_mcp_check(&entry.stored.definition, text.as_deref(), error).await? {
        return Ok(Vec::new());
    }
    if let (None, Ok(catalog)) = (&entry.stored.accepted, &result) {
        let change = ExternalChange {
            actor: Actor::node(),
            action: "mcp_server.accept".to_owned(),
            target_kind: "mcp-server",
            target_name: entry.name().to_owned(),
            detail: json!({ "first_check": true, "tools": Vec::from_iter(catalog.tools.keys()) }),
        };
        identity.record_audit(change).await;
    }
    Ok(registry.announce().await)
}

/// Reads a server's description and tools. This calls no tool.
pub(crate) async fn fetch(app: &App, server: &Arc<Server>, context: &Context) -> Result<Catalog, Failure> {
    let client = &app.client.mcp;
    let result = async {
        let description = client.describe(server, context).await?;
        let mut catalog = Catalog { description, tools: Default::default(), invalid: Vec::new() };
        if catalog.description.capabilities.contains("tools") {
            let list = client.list_tools(server, context).await?;
            catalog.tools = list.tools.into_iter().map(|tool| (tool.name().to_owned(), tool)).collect();
            catalog.invalid = list.invalid;
        }
        Ok(catalog)
    };
    let result = result.await;
    // A session can keep the definitions from the time of its handshake.
    client.close_sessions(server, &context.caller).await;
    result
}

/// Describes a failed check in a clause.
pub(crate) fn describe(failure: &Failure, has_personal_tokens: bool) -> String {
    let cause: String =
        failure.to_string().chars().filter(|letter| !letter.is_control()).take(ERROR_CHARS_MAX).collect();
    if has_personal_tokens && matches!(failure.cause(), Cause::Unauthorized { .. }) {
        return format!(
            "{cause}. The gateway never uses a personal token to check tool definitions, so the server also needs a \
             static header with a valid token (--header)"
        );
    }
    match failure.cause() {
        Cause::AddressNotAllowed { .. } => format!("{cause} (--allowed-networks)"),
        Cause::Status { status: 405, .. } => {
            format!("{cause}. The URL must be a Streamable HTTP endpoint, which often ends in /mcp instead of /sse")
        }
        _ => cause,
    }
}
