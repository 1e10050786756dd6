//! Formats MCP servers, their tools and their changes for the terminal.

use crate::output::{cell, list_cell, pairs, sanitize, table, text_cell};
use admin_api::Dollars;
use admin_api::mcp::connections::{DEVICE_LOGIN_PERMISSIONS, McpConnection};
use admin_api::mcp::grants::WHOLE_SERVER;
use admin_api::mcp::servers::{McpDefinitionChange, McpServer, McpServerDetails};
use admin_api::mcp::settings::{McpLimits, McpServerSettings};
use admin_api::mcp::tokens::OwnMcpServer;
use base::format::plural;

pub(super) fn render_list(servers: &[McpServer]) -> String {
    if servers.is_empty() {
        return "There are no MCP servers. To add one, run `gateway mcp create NAME --url URL`.".to_owned();
    }
    let rows = servers.iter().map(|server| {
        [
            text_cell(server.name.as_str()),
            text_cell(server.status.as_str()),
            server.tool_count.to_string(),
            server.pending_count.to_string(),
            server.grant_count.to_string(),
            text_cell(server.settings.url.as_deref()),
            text_cell(server.error.as_deref()),
        ]
    });
    table(&["NAME", "STATUS", "TOOLS", "TO REVIEW", "GRANTS", "URL", "ERROR"], rows)
}

pub(super) fn render_created(details: &McpServerDetails) -> String {
    let name = sanitize(&details.server.name);
    let tools = match details.server.checked_at {
        Some(_) => format!(" with {}", plural(details.server.tool_count, "tool")),
        None => String::new(),
    };
    format!("Added MCP server \"{name}\"{tools}. To give a team access, run `gateway mcp grant {name} team:NAME`.")
}

pub(super) fn render_test(details: &McpServerDetails) -> String {
    let revision = text_cell(details.server.protocol_version.as_deref());
    format!("The server responded with MCP revision {revision}. {}", render_tool_count(details))
}

pub(super) fn render_tool_count(details: &McpServerDetails) -> String {
    let McpServer { name, tool_count, pending_count, .. } = &details.server;
    let name = sanitize(name);
    let accepted = format!("MCP server \"{name}\" has {}.", plural(*tool_count, "accepted tool"));
    match *pending_count {
        0 => accepted,
        count => format!("{accepted} To review {}, run `gateway mcp accept {name}`.", plural(count, "hidden change")),
    }
}

pub(super) fn render_settings(details: &McpServerDetails) -> String {
    let server = &details.server;
    let settings = &server.settings;
    let seconds = |seconds: Option<u64>| seconds.map(|seconds| format!("{seconds} s")).unwrap_or_default();
    let oauth = settings.oauth.value();
    let personal = settings.personal_token.value().map(|personal| match personal.oauth {
        Some(_) => format!("{} connected with OAuth", plural(server.token_count, "user")),
        None => format!("{} stored, sent in the header {}", server.token_count, text_cell(personal.header.as_deref())),
    });
    let client_id =
        oauth.map(|client| client.client_id.as_str()).or_else(|| settings.user_oauth()?.client_id.as_deref());
    let scopes = oauth.map(|client| &client.scopes).or(settings.user_oauth().map(|client| &client.scopes));
    let summary = pairs([
        ("Name", text_cell(server.name.as_str())),
        ("Description", text_cell(settings.description.as_deref())),
        ("URL", text_cell(settings.url.as_deref())),
        ("Status", text_cell(server.status.as_str())),
        ("Error", text_cell(server.error.as_deref())),
        ("Last check", text_cell(server.checked_at.as_deref())),
        ("MCP revision", server.protocol_version.as_deref().map(sanitize).unwrap_or_default()),
        ("Headers", list_cell(settings.header_names.as_deref().unwrap_or_default())),
        ("OAuth client", text_cell(client_id)),
        ("Token URL", text_cell(oauth.and_then(|client| client.token_url.as_deref()))),
        ("Scopes", scopes.map(|scopes| list_cell(scopes)).unwrap_or_default()),
        ("Personal tokens", personal.unwrap_or_default()),
        ("Allowed networks", list_cell(settings.allowed_networks.as_deref().unwrap_or_default())),
        ("Region", settings.region.clone().unwrap_or_default()),
        ("Stateful", settings.stateful.map(|_| "yes".to_owned()).unwrap_or_default()),
        ("Call timeout", seconds(settings.timeout_s)),
        ("Check interval", seconds(settings.check_interval_s)),
    ]);
    join([summary, render_limits(settings)])
}

pub(super) fn render_details(details: &McpServerDetails) -> String {
    let rows =
        details.tools.iter().map(|tool| [&tool.name, &tool.qualified_name, &tool.status].map(|text| sanitize(text)));
    let tools = (!details.tools.is_empty()).then(|| table(&["TOOL", "NAME AT /mcp", "STATUS"], rows));
    let changes = render_changes(details, &[]);
    let hint = (!changes.is_empty()).then(|| {
        let [name, digest] = [&details.server.name, &details.digest].map(|text| sanitize(text));
        format!("To accept these changes, run `gateway mcp accept {name} --digest {digest}`.")
    });
    join([
        render_settings(details),
        tools.unwrap_or_default(),
        render_grants(details),
        changes,
        hint.unwrap_or_default(),
    ])
}

pub(super) fn render_grants(details: &McpServerDetails) -> String {
    if details.grants.is_empty() {
        return format!("No caller has access to MCP server \"{}\".", sanitize(&details.server.name));
    }
    let tools = |tools: &[String]| if tools == [WHOLE_SERVER] { "(whole server)".to_owned() } else { list_cell(tools) };
    table(&["GRANTED TO", "TOOLS"], details.grants.iter().map(|grant| [sanitize(&grant.subject), tools(&grant.tools)]))
}

/// Formats the changes to the tools in `selected`, or all changes if `selected` is empty.
pub(super) fn render_changes(details: &McpServerDetails, selected: &[String]) -> String {
    let block = |title: String, changes: &[McpDefinitionChange]| {
        let mut lines = vec![title];
        for McpDefinitionChange { path, before, after } in changes {
            let line = |(sign, value): (char, &Option<String>)| Some(format!("  {sign} {path}: {}", value.as_ref()?));
            lines.extend([('-', before), ('+', after)].into_iter().filter_map(line));
        }
        lines.iter().map(|line| sanitize(line)).collect::<Vec<_>>().join("\n")
    };
    let tools = details.tools.iter().filter(|tool| tool.status != "accepted");
    let tools = tools.filter(|tool| selected.is_empty() || selected.contains(&tool.name));
    let instructions = (selected.is_empty() && !details.instruction_changes.is_empty())
        .then(|| block("Server instructions (changed)".to_owned(), &details.instruction_changes));
    join(tools.map(|tool| block(format!("Tool {} ({})", tool.name, tool.status), &tool.changes)).chain(instructions))
}

pub(super) fn render_own(servers: &[OwnMcpServer]) -> String {
    if servers.is_empty() {
        return "You do not have access to any MCP server.".to_owned();
    }
    let rows = servers.iter().map(|server| {
        [
            text_cell(server.name.as_str()),
            server.tools.len().to_string(),
            text_cell(server.token_status.as_str()),
            text_cell(server.token_stored_at.as_deref()),
            text_cell(server.token_help_url.as_deref()),
        ]
    });
    table(&["SERVER", "TOOLS", "TOKEN", "STORED", "CREATE A TOKEN AT"], rows)
}

pub(super) fn render_connections(connections: &[McpConnection]) -> String {
    if connections.is_empty() {
        return "No user has connected an MCP client or server.".to_owned();
    }
    let rows = connections.iter().map(|connection| {
        let has_tools = connection.permissions != DEVICE_LOGIN_PERMISSIONS;
        [
            text_cell(connection.user.as_str()),
            if connection.client.is_some() { "client" } else { "server" }.to_owned(),
            text_cell(connection.client.as_deref()),
            text_cell(connection.server.as_deref().or(has_tools.then_some("(all)"))),
            text_cell(connection.connected_at.as_str()),
            list_cell(&connection.permissions),
        ]
    });
    table(&["USER", "TYPE", "CLIENT", "SERVER", "CONNECTED", "PERMISSIONS"], rows)
}

fn render_limits(settings: &McpServerSettings) -> String {
    let server = settings.limits.iter().map(|limits| ("(whole server)".to_owned(), limits));
    let all = server.chain(settings.tool_limits.iter().map(|(tool, limits)| (sanitize(tool), limits)));
    let rows: Vec<[String; 2]> = all.map(|(name, limits)| [name, describe_limits(limits)]).collect();
    if rows.is_empty() { String::new() } else { table(&["APPLIES TO", "PRICE AND LIMITS"], rows) }
}

fn describe_limits(limits: &McpLimits) -> String {
    let count = |value: Option<u64>, unit: &str| value.map(|value| format!("{value} {unit}"));
    let dollars = |value: Option<&Dollars>, unit: &str| value.map(|value| format!("${} {unit}", cell(&value.0)));
    let parts = [
        dollars(limits.price_usd.value(), "per call"),
        count(limits.rps, "calls/s"),
        count(limits.rpm, "calls/min"),
        count(limits.burst_requests, "burst"),
        count(limits.concurrency, "concurrent"),
        count(limits.requests_per_hour, "calls/hour"),
        count(limits.requests_per_day, "calls/day"),
        count(limits.requests_per_month, "calls/month"),
        dollars(limits.budget_day_usd.as_ref(), "per day"),
        dollars(limits.budget_usd.as_ref(), "per month"),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// Joins the blocks that are not empty with blank lines.
fn join(blocks: impl IntoIterator<Item = String>) -> String {
    blocks.into_iter().filter(|block| !block.is_empty()).collect::<Vec<_>>().join("\n\n")
}
