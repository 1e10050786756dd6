//! The Guardrails page: the rules with their modes and scopes, their matches, and masked examples.

use crate::formatting::{count, text, time};
use crate::layout::{Page, button, entries, field, form, table};
use crate::view::View;
use maud::{Markup, html};
use serde_json::Value;

const SET_RULE_ROUTE: &str = "put /firewall/rules/*";
const SETTINGS_ROUTE: &str = "put /firewall/settings";

pub(crate) async fn page(view: &View) -> Page {
    let by = view.param("by").filter(|by| ["team", "key"].contains(by));
    let stats = by.map_or_else(|| "/firewall/stats".to_owned(), |by| format!("/firewall/stats?by={by}"));
    let (rules, stats) = tokio::join!(view.admin.get("/firewall"), view.admin.get(&stats));
    let live = html! {
        h2 { "Rules" } (rules_table(&rules))
        h2 { "Matches in the last seven days" }
        p { @for (by, name) in [("", "By rule"), ("team", "By team"), ("key", "By key")] {
            a.button href=(view.url_with(&[("by", by)])) { (name) } " "
        } }
        (matches_table(&stats, by.is_some()))
        h2 { "Masked examples" } (examples(&stats))
        h2 { "Coding agents" } (agents(view, &rules))
    };
    Page::new("Guardrails", live).with_static(forms(view, &rules)).refresh_every(30)
}

/// Describes the scope of a setting, by name if it has one.
fn scope_label(of: &Value) -> String {
    let scope = text(&of["for"]);
    match scope.split_once(':') {
        Some((kind, id)) => format!("{kind} {}", of["name"].as_str().unwrap_or(id)),
        None => "all requests".to_owned(),
    }
}

fn rules_table(rules: &Value) -> Markup {
    let looks = |rule: &&Value| entries(rule, "modes").any(|mode| mode["mode"] != "disabled");
    let rows: Vec<Vec<Markup>> = entries(rules, "rules").filter(looks).map(|rule| vec![
        html! { (text(&rule["name"])) },
        html! { (text(&rule["description"])) @if let Some(reads) = rule.get("reads") { div.small { (cost(reads, &rule["service"])) } } },
        html! { @for mode in entries(rule, "modes") { div { (text(&mode["mode"])) " for " (scope_label(mode)) } } },
        html! { (text(&rule["allow"])) @for of in entries(rule, "allow_for") { div { (text(&of["allow"])) " for " (scope_label(of)) } } },
    ]).collect();
    let none =
        html! { "No rules are enabled. Start by setting all rules to monitor mode, which does not change requests." };
    table(&["Rule", "Detects", "Mode", "Exceptions"], rules, &rows, &none)
}

fn cost(reads: &Value, service: &Value) -> Markup {
    html! {
        @if let Some(seconds) = reads["seconds_for_100_kb"].as_u64() {
            "With " (text(&reads["model"])) ", a 100 KB request from a coding agent waits up to about " (seconds) " s for its first response. "
        } @else { strong.bad { "tokligence-names is not responding at this URL. " } }
        "Beyond " (count(service["new_characters_max"].as_u64().unwrap_or(0))) " new characters, "
        @if service["beyond"] == "pass" { "the remaining text is not scanned." } @else { "the request is rejected." }
    }
}

fn matches_table(stats: &Value, has_whose: bool) -> Markup {
    let each = entries(stats, "rules").flat_map(|rule| ["monitor", "redact", "enforce"].map(|mode| (rule, mode)));
    let rows = each.filter(|(rule, mode)| rule[mode]["found"] != 0).map(|(rule, mode)| {
        let [requests, found] = ["requests", "found"].map(|what| count(rule[mode][what].as_u64().unwrap_or(0)));
        let cells = [text(&rule["of"]), text(&rule["rule"]), mode.to_owned(), requests, found];
        cells[usize::from(!has_whose)..].iter().map(|cell| html! { (cell) }).collect()
    });
    let head = ["Scope", "Rule", "Mode", "Requests", "Matches"];
    table(&head[usize::from(!has_whose)..], stats, &rows.collect::<Vec<_>>(), &html! { "No matches." })
}

fn examples(stats: &Value) -> Markup {
    let rows: Vec<Vec<Markup>> = entries(stats, "examples")
        .map(|one| {
            let cells = ["rule", "team", "key"].map(|field| html! { (text(&one[field])) });
            cells.into_iter().chain([html! { code { (text(&one["text"])) } }, time(&one["at"])]).collect()
        })
        .collect();
    let none = html! { "None since the nodes started." };
    table(&["Rule", "Team", "Key", "Example", "Time"], stats, &rows, &none)
}

fn agents(view: &View, rules: &Value) -> Markup {
    let row = |of: &Value| {
        vec![
            html! { (scope_label(of)) },
            button(view, SETTINGS_ROUTE, &[("no_coding_agent", &text(&of["for"]))], "Remove"),
        ]
    };
    let rows: Vec<Vec<Markup>> = entries(rules, "coding_agents").map(row).collect();
    table(&["Scope", ""], rules, &rows, &html! { "No coding agents are configured." })
}

fn forms(view: &View, rules: &Value) -> Markup {
    if view.is_read_only() {
        return html! {};
    }
    let choice = |label: &str, name: &str, options: &[&str]| {
        html! {
            label { (label) select name=(name) { @for one in options { option value=(one) { @if one.is_empty() { "unchanged" } @else { (one) } } } } }
        }
    };
    let does = html! {
        (choice("Mode", "mode", &["monitor", "redact", "enforce", "disabled"]))
        (field("Scope", "for", "all requests, or team:NAME, key:NAME"))
        (choice("Images and PDFs in enforce mode", "unreadable", &["", "pass", "refuse"]))
    };
    let names: Vec<&str> =
        std::iter::once("all").chain(entries(rules, "rules").filter_map(|rule| rule["name"].as_str())).collect();
    html! {
        section { h2 { "Set a rule" } (form(view, SET_RULE_ROUTE, &html! {
            div.fields { (choice("Rule", "_of", &names)) (does) (field("Exceptions", "allow:texts", "unchanged, or *@example.com")) }
            button.main { "Save rule" }
        })) }
        section { h2 { "Add a coding agent" } (form(view, SETTINGS_ROUTE, &html! {
            label { "Scope" input name="coding_agent" placeholder="key:NAME or team:NAME" autocomplete="off" required; }
            button { "Add coding agent" }
            p.quiet { "Model output is not redacted for a coding agent, and the agent's own secrets are restored in all tool arguments." }
        })) }
        @if view.is_root() { section { h2 { "Add an external guardrail" } (form(view, SET_RULE_ROUTE, &html! {
            div.fields {
                label { "Rule name" input name="_of" placeholder="names" autocomplete="off" required; }
                (does)
                (field("tokligence-names URL", "names", "http://127.0.0.1:5002"))
                (field("Or Azure Prompt Shields URL", "prompt_shields", "https://NAME.cognitiveservices.azure.com"))
                (field("Or Bedrock guardrail", "bedrock_guardrail", "ARN"))
                (field("Bedrock guardrail version", "guardrail_version", "DRAFT"))
                (field("Or OpenAI moderation URL", "openai_moderation", "https://api.openai.com/v1"))
                (field("Service API key", "service_key", "env:NAME or file:PATH"))
            }
            button { "Add rule" }
            p.quiet { "The service receives request text before any redaction." }
        })) } }
    }
}
