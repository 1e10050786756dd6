//! *Changes and cluster*: who changed what, with a way back, and the nodes.

use crate::admin::part;
use crate::audit_words::change_in_words;
use crate::frame::{Page, button, entries, table};
use crate::view::View;
use crate::written::{count, text, time};
use maud::{Markup, html};
use serde_json::Value;

pub(crate) async fn page(view: &View) -> Page {
    let audit =
        view.asked("before").map_or_else(|| "/audit".to_owned(), |before| format!("/audit?before={}", part(before)));
    let (cluster, databases, history, rules, audit) = tokio::join!(
        view.admin.get("/cluster"),
        view.admin.get("/database"),
        view.admin.get("/config/history"),
        view.admin.get("/firewall"),
        view.admin.get(&audit)
    );
    let live = html! {
        h2 { "Nodes" } (nodes(view, &cluster, &databases))
        p { a.button href="/console/files/ledger.backup" download { "Back up the ledger" } " "
            a.button href="/console/changes/ledger" { "The ledger as it was" } }
        h2 { "Models and aliases" } (versions(view, &history))
        h2 { "Everything that was changed" } (events(view, &audit, &rules))
    };
    Page::new("Changes and cluster", live).every(if view.asked("before").is_some() { 0 } else { 3 })
}

fn nodes(view: &View, cluster: &Value, databases: &Value) -> Markup {
    let several = entries(cluster, "nodes").count() > 1;
    let rows: Vec<Vec<Markup>> = entries(cluster, "nodes").map(|node| {
        let id = text(&node["id"]);
        // `draining`, `drained` or `fenced`; absent while it takes part.
            let part = node["part"].as_str();
        let leads = node["id"] == cluster["leader_id"];
        let behind = cluster["committed_index"].as_u64().zip(node["applied_index"].as_u64());
        vec![
            html! { (id) @if leads { " " span.small { "leads" } } },
            html! { (text(&node["addr"])) },
            html! { @if node["alive"] == true { span.good { "answers" } @if let Some(part) = part { ", " (part) } } @else { span.bad { "does not answer" } } },
            html! { @if let Some((committed, applied)) = behind { (count(committed.saturating_sub(applied))) " behind" } @else { "–" } },
            html! { (text(&node["version"])) },
            html! { (text(entries(databases, "nodes").find(|used| used["node"] == node["id"]).map_or(&Value::Null, |used| &used["name"]))) },
            html! { @if several {
                @if part.is_some() { (button(view, &format!("delete /cluster/members/{id}/drain"), &[], "Take part again")) }
                @else { (button(view, &format!("put /cluster/members/{id}/drain"), &[], "Drain")) }
            } },
        ]
    }).collect();
    table(&["Node", "At", "State", "Ledger", "Version", "Database", ""], cluster, &rows, &html! { "No node is known." })
}

fn versions(view: &View, history: &Value) -> Markup {
    let rows: Vec<Vec<Markup>> = entries(history, "history")
        .map(|change| {
            let number = change["version"].as_u64().unwrap_or(0);
            let touched: Vec<String> = entries(change, "changes")
                .map(|one| {
                    let what = if one["model"].is_null() { text(&one["alias"]) } else { text(&one["model"]) };
                    let how = if one["before"].is_null() {
                        "added"
                    } else if one["after"].is_null() {
                        "removed"
                    } else {
                        "changed"
                    };
                    format!("{what} {how}")
                })
                .collect();
            let before = number.saturating_sub(1).to_string();
            vec![
                time(&change["at"]),
                html! { (text(&change["by"])) },
                html! { (touched.join(", ")) },
                html! { (button(view, "post /config/rollback", &[("to:count", &before)], "Go back to before")) },
            ]
        })
        .collect();
    table(
        &["At", "By", "What", ""],
        history,
        &rows,
        &html! {
            "Nothing was added or changed since the nodes' files. " a href="/console/models" { "Add a model" }
        },
    )
}

fn events(view: &View, audit: &Value, rules: &Value) -> Markup {
    let all: Vec<&Value> = entries(audit, "events").collect();
    let rows: Vec<Vec<Markup>> = all.iter().map(|event| vec![
        time(&event["at"]),
        html! { (text(&event["actor"])) },
        html! { (text(&event["action"]).replace(['.', '_'], " ")) " " strong { (text(event.get("name").unwrap_or(&event["target_name"]))) } },
        html! { span.small { (change_in_words(&event["detail"])) } },
        undo(view, event, rules),
    ]).collect();
    html! {
        (table(&["At", "By", "What", "To", ""], audit, &rows, &html! { "Nothing was changed yet." }))
        @if !audit["next"].is_null() { p { a href=(view.with(&[("before", &text(&audit["next"]))])) { "Earlier ones" } } }
    }
}

/// A way back, where a change says what there was before.
fn undo(view: &View, event: &Value, rules: &Value) -> Markup {
    let (kind, id) = (text(&event["target_kind"]), part(&text(&event["target_id"])));
    let before = &event["detail"]["before"];
    let fields: Vec<(String, String)> = before
        .as_object()
        .into_iter()
        .flatten()
        // Of people and keys, none is a value to go back to.
        .filter(|(_, value)| !value.is_null() || ["key", "user", "team"].contains(&kind.as_str()))
        .map(|(name, value)| (format!("{name}:json"), value.to_string()))
        .collect();
    let was_made = event["detail"].get("before").is_some_and(Value::is_null);
    let call = match kind.as_str() {
        // Of these rules the last change is kept, and no other.
        "firewall" if !rules["version"].is_null() && event["detail"]["version"] == rules["version"] => {
            return button(view, "post /firewall/undo", &[("version:json", &rules["version"].to_string())], "Undo");
        }
        "time-rule" if was_made => return button(view, &format!("delete /time-rules/{id}"), &[], "Undo"),
        _ if fields.is_empty() => return html! {},
        "key" | "user" | "team" => format!("patch /{kind}s/{id}"),
        "profile" | "pool" | "quota" | "price" | "time-rule" => format!("put /{kind}s/{id}"),
        _ => return html! {},
    };
    let fields: Vec<(&str, &str)> = fields.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    button(view, &call, &fields, "Undo")
}
