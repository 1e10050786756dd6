//! The URL and the commands that connect an agent to the MCP gateway.

use super::parts::heading;
use crate::ui::code_block;
use crate::view::View;
use maud::{Markup, html};

/// Renders the setup for one `server`, or for all of the user's servers together.
pub(super) fn render(view: &View, server: Option<&str>) -> Markup {
    let name = server.unwrap_or("tokligence");
    let url = format!("{}/mcp{}", view.base_url, server.map(|name| format!("/{name}")).unwrap_or_default());
    let samples = [
        ("Claude Code", format!("claude mcp add --transport http --scope user {name} {url}")),
        ("Codex", format!("codex mcp add {name} --url {url}")),
    ];
    html! {
        (heading("Connect", &html! {}))
        div.access-card.connect { code-samples data-origin=(view.base_url) {
            p.sample-heading { @if server.is_some() { "URL of this server" } @else { "URL for all tools" } }
            (code_block(&url, "MCP URL"))
            div.sample-heading {
                "Command"
                div.segments { @for (index, (agent, _)) in samples.iter().enumerate() {
                    button type="button" data-choice="client" value=(agent) aria-pressed=(index == 0) { (agent) }
                } }
            }
            @for (index, (agent, code)) in samples.iter().enumerate() {
                div data-client=(agent) hidden[index > 0] { (code_block(code, &format!("{agent} command"))) }
            }
            p.hint { "The client opens a browser, where you sign in. Scripts can send an API key as a bearer token instead." }
        } }
    }
}
