//! The routes for guardrails.

use crate::routes::route::{Kind, Route, route};
use crate::routes::{firewall, firewall_stats};
use axum::routing::{delete, get, post, put};

pub(super) fn routes() -> Vec<Route> {
    use Kind::{Flag, Objects, Text, Texts, Whole};
    const RULE_FIELDS: [(&str, Kind); 25] = [
        ("for", Text),
        ("mode", Text),
        ("pattern", Text),
        ("longest", Whole),
        ("words", Texts),
        ("guardrail", Text),
        ("presidio", Text),
        ("names", Text),
        ("prompt_shields", Text),
        ("bedrock_guardrail", Text),
        ("openai_moderation", Text),
        ("guardrail_version", Text),
        ("service_url", Text),
        ("new_characters_max", Whole),
        ("beyond", Text),
        ("service_key", Text),
        ("deadline_ms", Whole),
        ("send_identity", Flag),
        ("language", Text),
        ("entities", Texts),
        ("score_percent_min", Whole),
        ("near", Texts),
        ("allow", Texts),
        ("looks_at", Text),
        ("unreadable", Text),
    ];
    let version = ("version", Whole);
    vec![
        route("get", "/firewall/stats", "Get guardrail match counts by rule and mode", get(firewall_stats::stats))
            .query(&[("since", Text), ("until", Text), ("by", Text)]),
        route("get", "/firewall", "List guardrails and their status on each node", get(firewall::list)),
        route(
            "put",
            "/firewall/rules/{rule}",
            "Create or update a guardrail (omitted fields stay unchanged)",
            put(firewall::set),
        )
        .body(&[&RULE_FIELDS[..], &[version]].concat())
        .self_audited(),
        route(
            "delete",
            "/firewall/rules/{rule}",
            "Delete a custom guardrail, or reset a built-in one",
            delete(firewall::remove),
        )
        .self_audited(),
        route("put", "/firewall/settings", "Update the settings that apply to all guardrails", put(firewall::settings))
            .body(&[
                ("unreadable", Text),
                ("trusted_tools", Texts),
                ("coding_agent", Text),
                ("no_coding_agent", Text),
                version,
            ])
            .self_audited(),
        route("post", "/firewall/undo", "Undo the last guardrail change", post(firewall::undo))
            .body(&[version])
            .self_audited(),
        route("post", "/firewall/test", "Test guardrails on sample text without storing it", post(firewall::test_text))
            .body(&[("text", Text), ("as", Text), ("rules", Objects)])
            .read_only(),
    ]
}
