//! The Audit log and cluster page: the nodes, and the history of changes with buttons to undo them.

use crate::admin::url_segment;
use crate::audit_format::describe_change;
use crate::formatting::{count, text, time};
use crate::layout::{Page, button, entries, table};
use crate::view::View;
use maud::{Markup, html};
use serde_json::Value;

pub(crate) async fn page(view: &View) -> Page {
    let audit = view
        .param("before")
        .map_or_else(|| "/audit".to_owned(), |before| format!("/audit?before={}", url_segment(before)));
    let (cluster, databases, history, rules, audit) = tokio::join!(
        view.admin.get("/cluster"),
        view.admin.get("/database"),
        view.admin.get("/config/history"),
        view.admin.get("/firewall"),
        view.admin.get(&audit)
    );
    let live = html! {
        h2 { "Nodes" } (nodes(view, &cluster, &databases))
        p { a.button href="/console/files/ledger.backup" download { "Back up cluster state" } " "
            a.button href="/console/changes/ledger" { "Limit history" } }
        h2 { "Models and aliases" } (versions(view, &history))
        h2 { "Audit log" } (events(view, &audit, &rules))
    };
    Page::new("Audit log and cluster", live).refresh_every(if view.param("before").is_some() { 0 } else { 3 })
}

fn nodes(view: &View, cluster: &Value, databases: &Value) -> Markup {
    let several = entries(cluster, "nodes").count() > 1;
    let rows: Vec<Vec<Markup>> = entries(cluster, "nodes").map(|node| {
        let id = text(&node["id"]);
        // `draining`, `drained` or `fenced`. The field is absent while the node is in service.
            let part = node["part"].as_str();
        let leads = node["id"] == cluster["leader_id"];
        let behind = cluster["committed_index"].as_u64().zip(node["applied_index"].as_u64());
        vec![
            html! { (id) @if leads { " " span.small { "leader" } } },
            html! { (text(&node["addr"])) },
            html! { @if node["alive"] == true { span.good { "healthy" } @if let Some(part) = part { ", " (part) } } @else { span.bad { "not responding" } } },
            html! { @if let Some((committed, applied)) = behind { (count(committed.saturating_sub(applied))) " entries" } @else { "–" } },
            html! { (text(&node["version"])) },
            html! { (text(entries(databases, "nodes").find(|used| used["node"] == node["id"]).map_or(&Value::Null, |used| &used["name"]))) },
            html! { @if several {
                @if part.is_some() { (button(view, &format!("delete /cluster/members/{id}/drain"), &[], "Undrain")) }
                @else { (button(view, &format!("put /cluster/members/{id}/drain"), &[], "Drain")) }
            } },
        ]
    }).collect();
    table(
        &["Node", "Address", "Status", "Replication lag", "Version", "Database", ""],
        cluster,
        &rows,
        &html! { "No nodes found." },
    )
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
                html! { (button(view, "post /config/rollback", &[("to:count", &before)], "Roll back")) },
            ]
        })
        .collect();
    table(
        &["Time", "Actor", "Change", ""],
        history,
        &rows,
        &html! {
            "No changes have been made outside the configuration files. " a href="/console/models" { "Add a model" }
        },
    )
}

fn events(view: &View, audit: &Value, rules: &Value) -> Markup {
    let all: Vec<&Value> = entries(audit, "events").collect();
    let rows: Vec<Vec<Markup>> = all.iter().map(|event| vec![
        time(&event["at"]),
        html! { (text(&event["actor"])) },
        html! { (text(&event["action"]).replace(['.', '_'], " ")) " " strong { (text(event.get("name").unwrap_or(&event["target_name"]))) } },
        html! { span.small { (describe_change(&event["detail"])) } },
        undo(view, event, rules),
    ]).collect();
    html! {
        (table(&["Time", "Actor", "Action", "Details", ""], audit, &rows, &html! { "No changes yet." }))
        @if !audit["next"].is_null() { p { a href=(view.url_with(&[("before", &text(&audit["next"]))])) { "Older" } } }
    }
}

/// Renders an Undo button if the event records the previous state.
fn undo(view: &View, event: &Value, rules: &Value) -> Markup {
    let kind = text(&event["target_kind"]);
    let id = url_segment(&text(&event["target_id"]));
    let before = &event["detail"]["before"];
    let fields: Vec<(String, String)> = before
        .as_object()
        .into_iter()
        .flatten()
        // For keys, users and teams, null is a valid value to restore.
        .filter(|(_, value)| !value.is_null() || ["key", "user", "team"].contains(&kind.as_str()))
        .map(|(name, value)| (format!("{name}:json"), value.to_string()))
        .collect();
    let was_made = event["detail"].get("before").is_some_and(Value::is_null);
    let call = match kind.as_str() {
        // Only the latest change to the firewall rules can be undone.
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
