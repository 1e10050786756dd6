//! The Overview page: active issues and their remedies, queued requests, quotas near their limit and unavailable
//! targets.

use crate::admin::url_segment;
use crate::chart::gauge;
use crate::formatting::{amount, count, money, quota_title, text, time, took, with_commands};
use crate::layout::{Page, button, entries, table};
use crate::view::View;
use maud::{Markup, html};
use serde_json::Value;

pub(crate) async fn page(view: &View) -> Page {
    let admin = &view.admin;
    let (found, activity, pools, near, circuits) = tokio::join!(
        admin.get("/doctor"),
        admin.get("/activity?all_nodes=true"),
        admin.get("/pools?stale=true"),
        admin.get("/quotas?near=80"),
        admin.get("/circuits"),
    );
    let live = html! {
        (findings(view, &found))
        (models(&pools, &circuits, &activity, view))
        @if entries(&activity, "waiting").next().is_some() { h2 { "Queued requests" } (queued_keys(&activity, None)) }
        h2 { "Budgets and quotas near their limit" }
        (quotas(view, &near))
        h2 { "Running and rejected requests" }
        (busiest_keys(&activity))
        @for node in entries(&activity, "silent_nodes") { p.trouble { "Node " (text(node)) " did not report its requests." } }
    };
    Page::new("Overview", live)
}

fn findings(view: &View, found: &Value) -> Markup {
    let all: Vec<&Value> = entries(found, "findings").collect();
    html! {
        @if found.is_null() { p.verdict { "The cluster status is unavailable right now." } }
        @else if all.is_empty() { p.verdict.good { "No active issues" } }
        @else { p.verdict { (all.len()) @if all.len() == 1 { " active issue" } @else { " active issues" } } }
        ul.findings { @for one in all {
            li class=(text(&one["severity"])) {
                strong { (with_commands(&text(&one["what"]))) }
                p { "Impact: " (text(&one["hits"])) }
                p { "Since: " (time(&one["since"])) }
                p { "Next step: " (with_commands(&text(&one["next"]))) }
                (remedy(view, one))
            }
        } }
    }
}

/// Renders the console action that can address an issue.
fn remedy(view: &View, one: &Value) -> Markup {
    let about = text(&one["about"]);
    let kind = text(&one["kind"]);
    let is_scope = ["key:", "user:", "team:"].iter().any(|kind| about.starts_with(kind));
    html! {
        @if is_scope { a.button href=(format!("/console/people/{}", url_segment(&about))) { "View limits" } }
        @else if kind == "provider_down" && about != "–" {
            (button(view, &format!("put /circuits/{}", url_segment(&about)), &[("state", "closed")], "Reset circuit breaker"))
        }
    }
}

fn models(pools: &Value, circuits: &Value, activity: &Value, view: &View) -> Markup {
    let rows: Vec<Vec<Markup>> = entries(pools, "pools").map(|pool| {
        let of = |group: &str, name: &str| pool[group][name].as_u64().unwrap_or(0);
        let running = of("usage", "in_flight");
        let most = of("limits", "concurrent");
        let tokens = of("usage", "tokens_level");
        let burst = of("limits", "burst_tokens");
        let name = text(&pool["model"]);
        // The pool's own count covers only this node's queue.
        let waiting = entries(activity, "waiting").filter(|one| one["model"] == pool["model"]);
        let waiting: u64 = waiting.filter_map(|one| one["waiting"].as_u64()).sum();
        vec![
            html! { a href=(format!("/console/models/{}", url_segment(&name))) { (name) } },
            html! { @if most > 0 { (gauge(running, 0, most)) span.small { (count(running)) " of " (count(most)) } } @else { (count(running)) } },
            html! { @if burst > 0 { (gauge(burst.saturating_sub(tokens), 0, burst)) span.small { (count(tokens)) " left" } } @else { "no limit" } },
            html! { (count(waiting.max(of("usage", "waiting")))) },
        ]
    }).collect();
    let ill: Vec<&Value> = entries(circuits, "circuits").filter(|circuit| circuit["state"] != "closed").collect();
    html! {
        @if !ill.is_empty() {
            h2 { "Unavailable targets" }
            ul.plain { @for circuit in ill {
                @let target = text(&circuit["target"]);
                li {
                    strong { (target) } " " (text(&circuit["state"])) ", " (text(&circuit["failures"])) " failures "
                    (button(view, &format!("put /circuits/{}", url_segment(&target)), &[("state", "closed")], "Reset circuit breaker"))
                }
            } }
        }
        h2 { "Models" }
        (table(&["Model", "Running", "Token burst capacity", "Waiting"], pools, &rows,
            &html! { "No model has a limit yet. " a href="/console/models" { "Add a model" } }))
    }
}

/// Renders the keys that have queued requests, for all models or for one.
pub(crate) fn queued_keys(activity: &Value, model: Option<&str>) -> Markup {
    let row = |one: &Value| {
        let id = text(&one["key_id"]);
        let of = |name: &str| one[name].as_u64().unwrap_or(0);
        vec![
            html! { a href=(format!("/console/people/key:{}", url_segment(&id))) { (one["key"].as_str().unwrap_or(&id)) } },
            html! { (text(&one["model"])) },
            html! { (count(of("waiting"))) },
            html! { (took(of("longest_us"))) },
        ]
    };
    let all = entries(activity, "waiting").filter(|one| model.is_none_or(|model| one["model"] == model));
    table(
        &["Key", "Model", "Waiting", "Longest wait"],
        activity,
        &all.map(row).collect::<Vec<_>>(),
        &html! { "No requests are queued." },
    )
}

fn quotas(view: &View, near: &Value) -> Markup {
    let rows: Vec<Vec<Markup>> = entries(near, "scopes").flat_map(|scope| {
        let kind = text(&scope["scope"]).split(':').next().unwrap_or_default().to_owned();
        let name = scope["name"].as_str().map_or_else(|| text(&scope["scope"]), str::to_owned);
        let address = format!("/console/people/{}", url_segment(&text(&scope["scope"])));
        entries(scope, "quotas").chain(entries(scope, "model_quotas")).filter_map(move |quota| {
            let (used, held, most) = quota_amounts(quota);
            let quota_kind = text(&quota["quota"]);
            let is_near = most > 0 && u128::from(used + held) * 100 >= u128::from(most) * 80;
            is_near.then(|| vec![
                html! { a href=(address) { (name) } " " span.small { (kind) } },
                html! { (gauge(used, held, most)) span.small { (amount(&quota_kind, used + held)) " of " (amount(&quota_kind, most)) } },
                html! { (quota_title(quota)) },
                time(&quota["resets_at"]),
                increase_button(view, scope, quota),
            ])
        })
    }).collect();
    table(
        &["Name", "Used", "Limit", "Resets", ""],
        near,
        &rows,
        &html! { "No key, user or team has used 80% of a budget or quota." },
    )
}

/// Renders a button that raises a budget by a quarter until Monday.
fn increase_button(view: &View, scope: &Value, quota: &Value) -> Markup {
    let name = text(&quota["quota"]);
    let more = quota_amounts(quota).2.div_ceil(4);
    if !name.contains("nano_usd") || quota["models"].is_array() {
        return html! {};
    }
    let fields =
        [("quota", name.as_str()), ("amount:count", &more.to_string()), ("until", "monday"), ("on_top:flag", "yes")];
    button(
        view,
        &format!("put /quotas/{}/extra", text(&scope["scope"])),
        &fields,
        &format!("Add {} until Monday", money(more)),
    )
}

/// Returns a quota's used amount, reserved amount and limit.
pub(crate) fn quota_amounts(quota: &Value) -> (u64, u64, u64) {
    let of = |name: &str| quota[name].as_u64().unwrap_or(0);
    (of("used"), of("pending"), of("limit"))
}

fn busiest_keys(activity: &Value) -> Markup {
    let who = |one: &Value| if one["key"].is_null() { text(&one["client"]) } else { text(&one["key"]) };
    let running = entries(activity, "running")
        .map(|one| vec![html! { (who(one)) }, html! { (text(&one["running"])) " running on " (text(&one["model"])) }]);
    let refused = entries(activity, "refused").map(|one| {
        let reason = text(&one["reason"]).replace('_', " ");
        vec![html! { (who(one)) }, html! { (text(&one["refused"])) " rejected in the last five minutes: " (reason) }]
    });
    let rows: Vec<Vec<Markup>> = running.chain(refused).collect();
    table(
        &["Key", "Activity"],
        activity,
        &rows,
        &html! { "No requests are running, and none were rejected in the last five minutes." },
    )
}
