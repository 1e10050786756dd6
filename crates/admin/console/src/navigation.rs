//! The console's pages and their URLs.

use crate::admin::url_segment;
use icondata_core::IconData;
use icondata_lu as icons;

/// An entry in the sidebar.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MenuEntry {
    /// The path after `/console/`.
    pub(crate) path: &'static str,
    pub(crate) title: &'static str,
    pub(crate) icon: &'static IconData,
}

impl MenuEntry {
    const fn new(path: &'static str, title: &'static str, icon: &'static IconData) -> Self {
        Self { path, title, icon }
    }

    pub(crate) fn url(&self) -> String {
        if self.path.is_empty() { "/console".to_owned() } else { format!("/console/{}", self.path) }
    }
}

/// The sidebar's groups, each with its heading.
pub(crate) static MENU: [(&str, &[MenuEntry]); 4] = [
    (
        "",
        &[
            MenuEntry::new("", "Overview", icons::LuLayoutDashboard),
            MenuEntry::new("logs", "Logs", icons::LuScrollText),
            MenuEntry::new("usage", "Usage & spend", icons::LuChartColumn),
            MenuEntry::new("me", "My usage", icons::LuGauge),
        ],
    ),
    (
        "Gateway",
        &[
            MenuEntry::new("models", "Models", icons::LuBox),
            MenuEntry::new("mcp", "MCP servers", icons::LuPlug),
            MenuEntry::new("guardrails", "Guardrails", icons::LuShieldCheck),
            MenuEntry::new("batches", "Batches", icons::LuLayers),
            MenuEntry::new("playground", "Playground", icons::LuMessageSquare),
        ],
    ),
    (
        "Access",
        &[
            MenuEntry::new("keys", "API keys", icons::LuKeyRound),
            MenuEntry::new("teams", "Teams", icons::LuUsers),
            MenuEntry::new("users", "Users", icons::LuUser),
            MenuEntry::new("budget-requests", "Budget requests", icons::LuHandCoins),
        ],
    ),
    (
        "Operations",
        &[
            MenuEntry::new("alerts", "Alerts", icons::LuBell),
            MenuEntry::new("audit", "Audit log", icons::LuHistory),
            MenuEntry::new("cluster", "Cluster", icons::LuServer),
        ],
    ),
];

/// Returns the URL of the page for a scope of the admin API, such as `key:ID` or `team:NAME`.
pub(crate) fn scope_url(scope: &str) -> String {
    let (kind, name) = scope.split_once(':').unwrap_or((scope, ""));
    // Logs and reports show MCP servers and their tools in place of models.
    if let Some(tool) = name.strip_prefix(store::tool_limits::MCP_PREFIX).filter(|_| kind == "model") {
        return format!("/console/mcp/{}", url_segment(tool.split('/').next().unwrap_or(tool)));
    }
    format!("/console/{}s/{}", url_segment(kind), url_segment(name))
}
