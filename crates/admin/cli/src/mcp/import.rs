//! `gateway mcp import`: adds the servers in an MCP client's configuration file.

use super::TEST_TIMEOUT;
use super::client_file::{self, Connection, Servers};
use crate::Context;
use crate::failure::Failure;
use crate::output::{table, text_cell};
use admin_api::mcp::servers::{self, CreateMcpServerRequest};
use base::format::plural;
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::Path;

/// The outcome for one server.
#[derive(Serialize)]
struct Row {
    name: String,
    /// `created`, `exists` or `failed`.
    result: &'static str,
    reason: Option<String>,
}

pub(super) async fn run(context: &Context, path: &Path, skip_test: bool) -> Result<(), Failure> {
    let text = base::text_file::read(path).map_err(|error| Failure::file("read", path, &error))?;
    let found = client_file::parse(&text, &|name| std::env::var(name).ok());
    let found = found.map_err(|cause| Failure::file("import", path, &cause))?;
    let existing = context.client.call(servers::LIST.request()).await?;
    let exists = |name: &str| existing.servers.iter().any(|server| server.name == name);
    let sends_variables = |connection: &Connection| !connection.variables.is_empty();
    if found.iter().any(|(name, connection)| !exists(name) && connection.as_ref().is_ok_and(sends_variables)) {
        confirm_variables(context, &found)?;
    }
    let mut rows = Vec::new();
    for (name, connection) in found {
        let (result, reason) = match connection {
            _ if exists(&name) => ("exists", None),
            Err(reason) => ("failed", Some(reason)),
            Ok(connection) => match create(context, &name, connection, skip_test).await {
                Ok(()) => ("created", None),
                Err(failure @ Failure::Rejected(_)) => ("failed", Some(failure.to_string())),
                Err(failure) => return Err(failure),
            },
        };
        rows.push(Row { name, result, reason });
    }
    context.output.show(&rows, |rows| {
        let cells = |row: &Row| [Some(&*row.name), Some(row.result), row.reason.as_deref()].map(text_cell);
        let next = "No caller can use a new server until you run `gateway mcp grant NAME --team TEAM`.";
        format!("{}\n{next}", table(&["NAME", "RESULT", "REASON"], rows.iter().map(cells)))
    })?;
    match rows.iter().filter(|row| row.reason.is_some()).count() {
        0 => Ok(()),
        count => Err(Failure::Unhealthy(format!("Could not import {}.", plural(count as u64, "server")))),
    }
}

/// Requires the user to confirm which environment variable goes to which host. The text covers the existing servers
/// too, so that a script can repeat an import.
fn confirm_variables(context: &Context, found: &Servers) -> Result<(), Failure> {
    let connections = found.iter().filter_map(|(_, connection)| connection.as_ref().ok());
    let pairs: BTreeSet<(&String, &String)> = connections
        .flat_map(|connection| connection.variables.iter().map(|variable| (variable, &connection.host)))
        .collect();
    let list: Vec<String> = pairs.iter().map(|(variable, host)| format!("{variable} to {host}")).collect();
    let warning = format!("The import will send the values of these environment variables: {}", list.join(", "));
    let text = pairs.iter().map(|(variable, host)| format!("{variable}@{host}")).collect::<Vec<_>>().join(",");
    // `--yes` would also accept a host that was added to the file after the script was written.
    if !context.yes && context.confirm(&warning, &text).is_ok() {
        return Ok(());
    }
    Err(Failure::rejected(format!(
        "{warning}. This was not confirmed, so nothing was imported. If you trust these hosts, pass \
         `--confirm '{text}'`. `--yes` does not confirm hosts."
    )))
}

async fn create(context: &Context, name: &str, connection: Connection, skip_test: bool) -> Result<(), Failure> {
    let mut body = CreateMcpServerRequest { name: name.to_owned(), skip_test, ..Default::default() };
    body.settings.url = Some(connection.url);
    body.secrets.headers = connection.headers.into_iter().map(|(name, value)| (name, Some(value))).collect();
    context.output.progress(&format!("Adding \"{name}\"..."))?;
    context.client.with_min_timeout(TEST_TIMEOUT).call(servers::CREATE.with_body(&body)).await.map(drop)
}
