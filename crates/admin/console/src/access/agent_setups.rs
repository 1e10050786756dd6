//! The setup of each coding agent. `tests/agents/rollout.py` runs them with the real agents.

use super::setup_steps::{Connection, Shell, Step};
use serde_json::{Value, json};

/// The name of the gateway in an agent's settings.
const NAME: &str = "tokligence";

fn pretty(settings: &Value) -> String {
    format!("{settings:#}")
}

fn status_line(connection: &Connection<'_>) -> Step {
    let instruction = "To see your budget, run this command, or add it to your shell prompt or status bar:";
    Step::command(instruction, "status line", |shell| connection.status_command(shell))
}

fn bearer_header(connection: &Connection<'_>) -> String {
    format!("--header \"Authorization: Bearer {}\"", connection.key())
}

/// The gateway sign-in comes first, because Claude Code shows budget warnings only after it.
pub(super) fn claude_code(connection: &Connection<'_>) -> Vec<Step> {
    const FILE: &str = ".claude/settings.json";
    let Connection { origin, model, .. } = connection;
    let sign_in = json!({ "forceLoginMethod": "gateway", "forceLoginGatewayUrl": origin, "model": model });
    let with_key = |shell| {
        pretty(&json!({
            "env": { "ANTHROPIC_BASE_URL": format!("{origin}/anthropic"), "ANTHROPIC_AUTH_TOKEN": connection.key() },
            "model": model, "statusLine": { "type": "command", "command": connection.status_command(shell) },
        }))
    };
    let mcp = format!("claude mcp add --scope user --transport http {NAME} {origin}/mcp {}", bearer_header(connection));
    vec![
        Step::settings("To sign in without a key, add this to", FILE, "sign-in settings", |_| pretty(&sign_in)),
        Step::command("Start Claude Code. If it does not ask you to sign in, enter `/login`.", "start command", |_| {
            "claude".to_owned()
        }),
        Step::settings("To use an API key instead, add this to", FILE, "key settings", with_key),
        Step::command("To add your MCP tools:", "MCP command", |_| mcp.clone()),
    ]
}

pub(super) fn codex(connection: &Connection<'_>) -> Vec<Step> {
    let Connection { origin, model, .. } = connection;
    let settings = format!(
        "model = {}\nmodel_provider = \"{NAME}\"\n\n[model_providers.{NAME}]\nname = \"Tokligence\"\n\
         base_url = \"{origin}/v1\"\nenv_key = \"TOKLIGENCE_API_KEY\"\nwire_api = \"responses\"\n\n\
         [mcp_servers.{NAME}]\nurl = \"{origin}/mcp\"\nbearer_token_env_var = \"TOKLIGENCE_API_KEY\"",
        json!(model)
    );
    let start =
        |shell: Shell| format!("{}\ncodex --profile {NAME}", shell.export("TOKLIGENCE_API_KEY", connection.key()));
    vec![
        Step::settings("Save this as", ".codex/tokligence.config.toml", "Codex settings", |_| settings.clone()),
        Step::command("Start Codex:", "start command", start),
        status_line(connection),
    ]
}

pub(super) fn gemini_cli(connection: &Connection<'_>) -> Vec<Step> {
    let Connection { origin, model, .. } = connection;
    let settings = json!({
        "security": { "auth": { "selectedType": "gemini-api-key" } }, "model": { "name": model },
        "mcpServers": { NAME: mcp_server(connection, "httpUrl") },
    });
    let start = |shell: Shell| {
        let address = shell.export("GOOGLE_GEMINI_BASE_URL", origin);
        format!("{address}\n{}\ngemini", shell.export("GEMINI_API_KEY", connection.key()))
    };
    vec![
        Step::settings("Add this to", ".gemini/settings.json", "Gemini CLI settings", |_| pretty(&settings)),
        Step::command("Start Gemini CLI:", "start command", start),
        status_line(connection),
    ]
}

pub(super) fn cursor(connection: &Connection<'_>) -> Vec<Step> {
    let address = "In Cursor Settings, under Models, enter your key as the OpenAI API key, and override the base URL. \
                   Cursor calls it from its own servers, so the address must be public.";
    let servers = json!({ "mcpServers": { NAME: mcp_server(connection, "url") } });
    vec![
        Step::command(address, "address for Cursor", |_| format!("{}/v1", connection.origin)),
        Step::command("Add a custom model with this name:", "model name", |_| connection.model.to_owned()),
        Step::settings("For your MCP tools, add this to", ".cursor/mcp.json", "MCP settings", |_| pretty(&servers)),
        status_line(connection),
    ]
}

fn mcp_server(connection: &Connection<'_>, url_field: &str) -> Value {
    let headers = json!({ "Authorization": format!("Bearer {}", connection.key()) });
    json!({ url_field: format!("{}/mcp", connection.origin), "headers": headers })
}
