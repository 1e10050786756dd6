//! The Guardrails page: the rules with their modes and scopes, their matches, and masked examples.

use crate::formatting::{count, list_or_dash, or_dash, time};
use crate::layout::{Page, button, field, form, items, table};
use crate::view::View;
use admin_api::guardrails::rules::{self, Guardrail, GuardrailList, GuardrailScope};
use admin_api::guardrails::stats::{self, GuardrailStats, GuardrailStatsQuery};
use maud::{Markup, html};

const SET_RULE_ROUTE: &str = "put /firewall/rules/*";
const SETTINGS_ROUTE: &str = "put /firewall/settings";

pub(crate) async fn page(view: &View) -> Page {
    let by = view.param("by").filter(|by| ["team", "key"].contains(by));
    let query = GuardrailStatsQuery { by: by.map(str::to_owned), ..Default::default() };
    let (rules, stats) = tokio::join!(
        view.admin.fetch_optional(rules::LIST.request()),
        view.admin.fetch_optional(stats::GET.with_query(&query))
    );
    let rules = rules.as_ref();
    let stats = stats.as_ref();
    let live = html! {
        h2 { "Rules" } (rules_table(rules))
        h2 { "Matches in the last seven days" }
        p { @for (by, name) in [("", "By rule"), ("team", "By team"), ("key", "By key")] {
            a.button href=(view.url_with(&[("by", by)])) { (name) } " "
        } }
        (matches_table(stats, by.is_some()))
        h2 { "Masked examples" } (examples_table(stats))
        h2 { "Coding agents" } (coding_agents_table(view, rules))
    };
    Page::new("Guardrails", live).with_static(forms(view, rules)).refresh_every(30)
}

/// Returns a label for the requests that a guardrail setting applies to, e.g. `team search` or `all requests`. Uses the
/// ID of a team or key if its name is unknown.
fn scope_label(scope: &GuardrailScope) -> String {
    match scope.r#for.split_once(':') {
        Some((kind, id)) => format!("{kind} {}", scope.name.as_deref().unwrap_or(id)),
        None => "all requests".to_owned(),
    }
}

fn rules_table(rules: Option<&GuardrailList>) -> Markup {
    let is_enabled = |rule: &&Guardrail| rule.modes.iter().any(|mode| mode.mode != "disabled");
    let rows: Vec<Vec<Markup>> = items(rules, |list| &list.rules).iter().filter(is_enabled).map(|rule| vec![
        html! { (rule.name) },
        html! { (or_dash(rule.description.as_ref())) @if !rule.reads.is_keep() { div.small { (name_service_overhead(rule)) } } },
        html! { @for mode in &rule.modes { div { (mode.mode) " for " (scope_label(&mode.scope)) } } },
        html! { (list_or_dash(&rule.allow)) @for list in &rule.allow_for { div { (list_or_dash(&list.allow)) " for " (scope_label(&list.scope)) } } },
    ]).collect();
    let none =
        html! { "No rules are enabled. Start by setting all rules to monitor mode, which does not change requests." };
    table(&["Rule", "Detects", "Mode", "Exceptions"], rules.is_some(), &rows, &none)
}

fn name_service_overhead(rule: &Guardrail) -> Markup {
    let service = rule.service.as_ref();
    html! {
        @if let Some(detector) = rule.reads.value() {
            "With " (detector.model) ", a 100 KB request from a coding agent waits up to about " (detector.seconds_for_100_kb) " s for its first response. "
        } @else { strong.bad { "tokligence-names is not responding at this URL. " } }
        "Beyond " (count(service.and_then(|service| service.new_characters_max).unwrap_or(0))) " new characters, "
        @if service.and_then(|service| service.beyond.as_deref()) == Some("pass") { "the remaining text is not scanned." } @else { "the request is rejected." }
    }
}

fn matches_table(stats: Option<&GuardrailStats>, has_scope: bool) -> Markup {
    let modes = items(stats, |stats| &stats.rules).iter().flat_map(|rule| {
        [(rule, "monitor", &rule.monitor), (rule, "redact", &rule.redact), (rule, "enforce", &rule.enforce)]
    });
    let rows = modes.filter(|(_, _, counts)| counts.found != 0).map(|(rule, mode, counts)| {
        let cells =
            [or_dash(rule.of.value()), rule.rule.clone(), mode.to_owned(), count(counts.requests), count(counts.found)];
        cells[usize::from(!has_scope)..].iter().map(|cell| html! { (cell) }).collect()
    });
    let head = ["Scope", "Rule", "Mode", "Requests", "Matches"];
    table(&head[usize::from(!has_scope)..], stats.is_some(), &rows.collect::<Vec<_>>(), &html! { "No matches." })
}

fn examples_table(stats: Option<&GuardrailStats>) -> Markup {
    let rows: Vec<Vec<Markup>> = items(stats, |stats| &stats.examples)
        .iter()
        .map(|example| {
            vec![
                html! { (example.rule) },
                html! { (or_dash(example.team.as_ref())) },
                html! { (or_dash(example.key.as_ref())) },
                html! { code { (example.text) } },
                time(&example.at),
            ]
        })
        .collect();
    let none = html! { "None since the nodes started." };
    table(&["Rule", "Team", "Key", "Example", "Time"], stats.is_some(), &rows, &none)
}

fn coding_agents_table(view: &View, rules: Option<&GuardrailList>) -> Markup {
    let row = |scope: &GuardrailScope| {
        vec![
            html! { (scope_label(scope)) },
            button(view, SETTINGS_ROUTE, &[("no_coding_agent", &scope.r#for)], "Remove"),
        ]
    };
    let rows: Vec<Vec<Markup>> = items(rules, |list| &list.coding_agents).iter().map(row).collect();
    table(&["Scope", ""], rules.is_some(), &rows, &html! { "No coding agents are configured." })
}

fn forms(view: &View, rules: Option<&GuardrailList>) -> Markup {
    if view.is_read_only() {
        return html! {};
    }
    let choice = |label: &str, name: &str, options: &[&str]| {
        html! {
            label { (label) select name=(name) { @for one in options { option value=(one) { @if one.is_empty() { "unchanged" } @else { (one) } } } } }
        }
    };
    let mode_fields = html! {
        (choice("Mode", "mode", &["monitor", "redact", "enforce", "disabled"]))
        (field("Scope", "for", "all requests, or team:NAME, key:NAME"))
        (choice("Unscannable images and PDFs (enforce mode only)", "unreadable", &["", "pass", "refuse"]))
    };
    let names: Vec<&str> =
        std::iter::once("all").chain(items(rules, |list| &list.rules).iter().map(|rule| rule.name.as_str())).collect();
    html! {
        section { h2 { "Set a rule" } (form(view, SET_RULE_ROUTE, &html! {
            div.fields { (choice("Rule", "_of", &names)) (mode_fields) (field("Exceptions", "allow:texts", "unchanged, or *@example.com")) }
            button.primary { "Save rule" }
        })) }
        section { h2 { "Add a coding agent" } (form(view, SETTINGS_ROUTE, &html! {
            label { "Scope" input name="coding_agent" placeholder="key:NAME or team:NAME" autocomplete="off" required; }
            button { "Add coding agent" }
            p.quiet { "Model output is not redacted for a coding agent, and the agent's own secrets are restored in all tool arguments." }
        })) }
        @if view.is_root() { section { h2 { "Add an external guardrail" } (form(view, SET_RULE_ROUTE, &html! {
            div.fields {
                label { "Rule name" input name="_of" placeholder="names" autocomplete="off" required; }
                (mode_fields)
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
