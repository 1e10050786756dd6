//! Previews the effect of a limit change on recent requests before it is saved. The Limit recommendations page uses the
//! same replay.

use crate::admin::Admin;
use crate::formatting::{count, money, text, time, took};
use crate::layout::{Page, entries, table};
use crate::view::View;
use http::Method;
use maud::{Markup, html};
use serde_json::{Map, Value, json};
use store::identity::LIMITS;

/// The maximum number of requests from the last seven days that a page replays. The CLI replays all of them.
const REQUESTS_MAX: u64 = 300_000;
/// The maximum number of keys in a preview.
const LINES_MAX: usize = 8;

/// Renders the preview of a call that changes a limit. Returns `None` for other calls, if the limit applied to no
/// recorded request, or if the preview request is rejected.
pub(crate) async fn for_change(
    admin: &Admin,
    method: &Method,
    path: &str,
    body: &Map<String, Value>,
) -> Option<Markup> {
    let (list, which) = path.strip_prefix('/')?.split_once('/')?;
    let is_limit = |name: &String| {
        LIMITS.iter().any(|row| row.name == name)
            || ["tier", "priority", "priority_ceiling", "soft_quotas"].contains(&name.as_str())
    };
    let changes_limit = match list {
        "pools" | "time-rules" => true,
        "keys" | "users" | "teams" | "quotas" | "profiles" => !which.contains('/') && body.keys().any(is_limit),
        _ => false,
    };
    if !changes_limit {
        return None;
    }
    let asked =
        json!({ "changes": [{ "method": method.as_str(), "path": path, "body": body }], "requests_max": REQUESTS_MAX });
    match admin.call(Method::POST, "/preview", Some(&asked)).await {
        Ok(preview) => (preview["requests_touched"] != 0).then(|| render_preview(&preview)),
        // If the change is invalid, the real call reports the error.
        Err(refused) if refused.status.is_client_error() => None,
        Err(refused) => Some(html! { p.trouble { "The preview is unavailable right now. " (refused.message) } }),
    }
}

fn render_preview(preview: &Value) -> Markup {
    let row = |one: &Value| {
        let both = |field: &str, shown: &dyn Fn(u64) -> String| {
            let [today, changed] = ["today", "changed"].map(|run| shown(one[run][field].as_u64().unwrap_or(0)));
            let [least, most] = [0, 1].map(|end| shown(one["range"][field][end].as_u64().unwrap_or(0)));
            html! {
                @if today == changed { (today) } @else { (today) " → " strong { (changed) } }
                @if one["is_close"] == false && least != most { " (" (least) " to " (most) ")" }
            }
        };
        vec![
            html! { (text(&one["key"])) },
            both("refused", &count),
            both("wait_median_ms", &|ms| took(ms.saturating_mul(1_000))),
            both("cost_nano_usd", &money),
        ]
    };
    let rows: Vec<Vec<Markup>> = entries(preview, "keys").take(LINES_MAX).map(row).collect();
    html! {
        h2 { "Since " (time(&preview["from"])) }
        p { (text(&preview["summary"])) }
        (table(&["Key", "Rejected", "Waiting", "Cost"], preview, &rows, &html! {}))
        p.small { "Values show current limits → proposed limits. Waiting is the median queue time." }
        (notes(preview))
    }
}

fn notes(answer: &Value) -> Markup {
    html! { @for note in entries(answer, "notes") { p.small { (text(note)) } } }
}

/// Renders the Limit recommendations page.
pub(crate) async fn advice(view: &View) -> Page {
    const SECTIONS: [(&str, &str); 5] = [
        ("binds_daily", "Limits reached daily"),
        ("binds_sometimes", "Limits reached occasionally"),
        ("waits_behind", "Queue contention"),
        ("would_save", "Suggested changes"),
        ("never_binds", "Limits never reached"),
    ];
    let live = match view.admin.call(Method::GET, &format!("/advice?requests_max={REQUESTS_MAX}"), None).await {
        Err(refused) => html! { p.trouble { (refused.message) } },
        Ok(advice) => html! {
            p { (count(advice["requests"].as_u64().unwrap_or(0))) " requests since " (time(&advice["from"])) ", replayed against the current limits." }
            @for (list, title) in SECTIONS { @if entries(&advice, list).next().is_some() {
                h2 { (title) }
                ul { @for one in entries(&advice, list) {
                    li { (text(&one["sentence"])) @if let Some(command) = one["command"].as_str() { " " code { (command) } } }
                } }
            } }
            (notes(&advice))
        },
    };
    Page::new("Limit recommendations", live).refresh_every(0)
}
