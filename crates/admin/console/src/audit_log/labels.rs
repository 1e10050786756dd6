//! The display names of audit actions and object types.

/// The values of the API's `target_kind`, with their labels.
pub(super) const OBJECT_TYPES: &[(&str, &str)] = &[
    ("key", "API key"),
    ("team", "Team"),
    ("user", "User"),
    ("quota", "Budget or quota"),
    ("profile", "Limit profile"),
    ("time-rule", "Schedule"),
    ("model", "Model"),
    ("pool", "Model limits"),
    ("price", "Price"),
    ("target-key", "Provider API key"),
    ("firewall", "Guardrail"),
    ("alert", "Alert"),
    ("capture", "Content capture"),
    ("request", "Captured content"),
    ("session", "Session"),
    ("cluster", "Cluster"),
];

/// Returns the label of an action, e.g. `API key created` for `key.create`. Other actions keep their names.
pub(super) fn action(action: &str) -> String {
    let (object, verb) = action.split_once('.').unwrap_or((action, ""));
    let label = match (object, verb) {
        ("capture", "on") => "Capture started",
        ("capture", "off") => "Capture stopped",
        ("capture", "grant") => "Content access granted",
        ("capture", "revoke") => "Content access revoked",
        ("capture", "read") => "Content read",
        ("capture", "export") => "Content exported",
        ("extra", "give") => "Temporary increase granted",
        ("extra", "end") => "Temporary increase ended",
        ("damage", "repair") => "Usage refunded",
        ("usage", "close") => "Month closed",
        ("budget-request", "create") => "Budget increase requested",
        ("budget-request", "approve") => "Budget request approved",
        ("budget-request", "decline") => "Budget request declined",
        ("user", "invite") => "User invited",
        ("user", "cancel_invitation") => "Invitation canceled",
        ("user", "join") => "Invitation accepted",
        ("user", "connect_mcp_client") => "MCP client connected",
        ("user", "disconnect_mcp_client") => "MCP client disconnected",
        ("user", "forget") => "User erased",
        ("config", "apply") => "Configuration applied",
        ("config", "rollback") => "Models rolled back",
        ("firewall", "undo") => "Guardrail change undone",
        ("firewall", "settings") => "Guardrail settings updated",
        _ => {
            return noun(object)
                .zip(participle(verb))
                .map_or(action.to_owned(), |(noun, verb)| format!("{noun} {verb}"));
        }
    };
    label.to_owned()
}

fn noun(object: &str) -> Option<&'static str> {
    let others = [
        ("alias", "Alias"),
        ("alert-rule", "Alert rule"),
        ("alert-destination", "Alert destination"),
        ("batch", "Batch"),
        ("cache", "Response cache"),
        ("circuit", "Circuit breaker"),
        ("guarantee", "Reserved capacity"),
        ("quota", "Quota"),
        ("cluster", "Node"),
    ];
    let object = object.replace('_', "-");
    others.iter().chain(OBJECT_TYPES).find(|(name, _)| *name == object).map(|(_, noun)| *noun)
}

fn participle(verb: &str) -> Option<&'static str> {
    Some(match verb {
        "create" => "created",
        "add" => "added",
        "set" => "saved",
        "update" => "updated",
        "remove" | "delete" | "unset" => "removed",
        "revoke" => "revoked",
        "rotate" => "rotated",
        "restrict" => "restricted",
        "adjust" => "adjusted",
        "test" => "tested",
        "import" => "imported",
        "cancel" => "canceled",
        "clear" => "cleared",
        "stop" => "stopped",
        "extend" => "extended",
        "link" => "linked",
        "unlink" => "unlinked",
        "drain" => "drained",
        "undrain" => "undrained",
        "promote" => "promoted",
        _ => return None,
    })
}
