//! *Firewall*: what rules found and how it looked, what they do, and for whom.

use crate::frame::{Page, button, entries, field, form, table};
use crate::view::View;
use crate::written::{count, text, time};
use maud::{Markup, html};
use serde_json::Value;

const SET: &str = "put /firewall/rules/*";
const SETTINGS: &str = "put /firewall/settings";

pub(crate) async fn page(view: &View) -> Page {
    let by = view.asked("by").filter(|by| ["team", "key"].contains(by));
    let stats = by.map_or_else(|| "/firewall/stats".to_owned(), |by| format!("/firewall/stats?by={by}"));
    let (rules, stats) = tokio::join!(view.admin.get("/firewall"), view.admin.get(&stats));
    let live = html! {
        h2 { "Rules" } (in_force(&rules))
        h2 { "Found in the last seven days" }
        p { @for (by, name) in [("", "By rule"), ("team", "By team"), ("key", "By key")] {
            a.button href=(view.with(&[("by", by)])) { (name) } " "
        } }
        (found(&stats, by.is_some()))
        h2 { "Examples, masked" } (examples(&stats))
        h2 { "Coding agents" } (agents(view, &rules))
    };
    Page::new("Firewall", live).with(forms(view, &rules)).every(30)
}

/// For whom something holds, by name where there is one.
fn whose(of: &Value) -> String {
    let scope = text(&of["for"]);
    match scope.split_once(':') {
        Some((kind, id)) => format!("{kind} {}", of["name"].as_str().unwrap_or(id)),
        None => "everybody".to_owned(),
    }
}

fn in_force(rules: &Value) -> Markup {
    let looks = |rule: &&Value| entries(rule, "modes").any(|mode| mode["mode"] != "disabled");
    let rows: Vec<Vec<Markup>> = entries(rules, "rules").filter(looks).map(|rule| vec![
        html! { (text(&rule["name"])) },
        html! { (text(&rule["title"])) @if let Some(reads) = rule.get("reads") { div.small { (cost(reads, &rule["service"])) } } },
        html! { @for mode in entries(rule, "modes") { div { (text(&mode["mode"])) " for " (whose(mode)) } } },
        html! { (text(&rule["allow"])) @for of in entries(rule, "allow_for") { div { (text(&of["allow"])) " for " (whose(of)) } } },
    ]).collect();
    let none = html! { "No rule looks at anything. Begin below with all rules at monitor, which changes no request." };
    table(&["Rule", "Finds", "Does", "Except"], rules, &rows, &none)
}

fn cost(reads: &Value, service: &Value) -> Markup {
    html! {
        @if let Some(seconds) = reads["seconds_for_100_kb"].as_u64() {
            "With " (text(&reads["model"])) " a coding agent with 100 KB waits up to about " (seconds) " s for its first answer. "
        } @else { strong.bad { "tokligence-names does not answer there. " } }
        "Beyond " (count(service["new_characters_max"].as_u64().unwrap_or(0))) " new characters "
        @if service["beyond"] == "pass" { "the rest passes unread." } @else { "a request is refused." }
    }
}

fn found(stats: &Value, has_whose: bool) -> Markup {
    let each = entries(stats, "rules").flat_map(|rule| ["monitor", "redact", "enforce"].map(|mode| (rule, mode)));
    let rows = each.filter(|(rule, mode)| rule[mode]["found"] != 0).map(|(rule, mode)| {
        let [requests, found] = ["requests", "found"].map(|what| count(rule[mode][what].as_u64().unwrap_or(0)));
        let cells = [text(&rule["of"]), text(&rule["rule"]), mode.to_owned(), requests, found];
        cells[usize::from(!has_whose)..].iter().map(|cell| html! { (cell) }).collect()
    });
    let head = ["Of", "Rule", "Did", "Requests", "Found"];
    table(&head[usize::from(!has_whose)..], stats, &rows.collect::<Vec<_>>(), &html! { "Nothing was found." })
}

fn examples(stats: &Value) -> Markup {
    let rows: Vec<Vec<Markup>> = entries(stats, "examples")
        .map(|one| {
            let cells = ["rule", "team", "key"].map(|field| html! { (text(&one[field])) });
            cells.into_iter().chain([html! { code { (text(&one["text"])) } }, time(&one["at"])]).collect()
        })
        .collect();
    let none = html! { "None since the nodes started." };
    table(&["Rule", "Team", "Key", "Example", "At"], stats, &rows, &none)
}

fn agents(view: &View, rules: &Value) -> Markup {
    let row = |of: &Value| {
        vec![html! { (whose(of)) }, button(view, SETTINGS, &[("no_coding_agent", &text(&of["for"]))], "Take it back")]
    };
    let rows: Vec<Vec<Markup>> = entries(rules, "coding_agents").map(row).collect();
    table(&["Whose requests", ""], rules, &rows, &html! { "Nobody is set as one." })
}

fn forms(view: &View, rules: &Value) -> Markup {
    if view.only_looks() {
        return html! {};
    }
    let choice = |label: &str, name: &str, options: &[&str]| {
        html! {
            label { (label) select name=(name) { @for one in options { option value=(one) { @if one.is_empty() { "as it is" } @else { (one) } } } } }
        }
    };
    let does = html! {
        (choice("Does", "mode", &["monitor", "redact", "enforce", "disabled"]))
        (field("For", "for", "everybody, or team:NAME, key:NAME"))
        (choice("Where it enforces, pictures and PDFs", "unreadable", &["", "pass", "refuse"]))
    };
    let names: Vec<&str> =
        std::iter::once("all").chain(entries(rules, "rules").filter_map(|rule| rule["name"].as_str())).collect();
    html! {
        section { h2 { "Set a rule" } (form(view, SET, &html! {
            div.fields { (choice("Rule", "_of", &names)) (does) (field("Except", "allow:texts", "as it is, or *@example.com")) }
            button.main { "Set it" }
        })) }
        section { h2 { "Add a coding agent" } (form(view, SETTINGS, &html! {
            label { "Whose requests" input name="coding_agent" placeholder="key:NAME or team:NAME" autocomplete="off" required; }
            button { "Add it" }
            p.quiet { "Nothing that a model writes for it is replaced, and its own keys come back in the arguments of every tool." }
        })) }
        @if view.is_root() { section { h2 { "Ask a filter outside" } (form(view, SET, &html! {
            div.fields {
                label { "Name of the rule" input name="_of" placeholder="names" autocomplete="off" required; }
                (does)
                (field("tokligence-names at", "names", "http://127.0.0.1:5002"))
                (field("Or Azure's Prompt Shields at", "prompt_shields", "https://NAME.cognitiveservices.azure.com"))
                (field("Or a guardrail of Bedrock", "bedrock_guardrail", "its ARN"))
                (field("Its version", "guardrail_version", "DRAFT"))
                (field("Or OpenAI's moderation at", "openai_moderation", "https://api.openai.com/v1"))
                (field("Its key", "service_key", "env:NAME or file:PATH"))
            }
            button { "Add the rule" }
            p.quiet { "It sees texts as clients send them." }
        })) } }
    }
}
