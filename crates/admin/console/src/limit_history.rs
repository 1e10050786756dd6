//! The Limit history page: the usage of each limit at a past time, as far back as the node's log reaches.

use crate::admin::url_segment;
use crate::formatting::{amount, count, quota_name, text, time};
use crate::layout::{Page, entries, table};
use crate::view::View;
use futures_util::future::join_all;
use maud::{Markup, html};
use serde_json::Value;

/// The maximum number of limits that are shown, each with its owner's name.
const ROWS_MAX: usize = 200;

pub(crate) async fn page(view: &View) -> Page {
    let search = html! {
        form.row method="get" action="/console/changes/ledger" data-plain role="search" {
            label { "Time" input name="at" type="datetime-local" step="1" required value=(view.param("at").unwrap_or_default()); }
            button { "Show" }
        }
        p.quiet { "Times are in the time zone that budgets use." }
    };
    let Some(at) = view.param("at") else {
        let live = html! { p.quiet { "Choose a time to see how much of each limit was in use." } };
        return Page::new("Limit history", live).with_header(search).refresh_every(0);
    };
    let live = match view.admin.fetch(&format!("/events/{}", url_segment(at))).await {
        Ok(ledger) => render_snapshot(view, &ledger).await,
        Err(refused) => html! { p.trouble { (refused.message) } },
    };
    Page::new("Limit history", live).with_header(search).refresh_every(0)
}

async fn render_snapshot(view: &View, ledger: &Value) -> Markup {
    let quotas: Vec<&Value> = entries(ledger, "quotas").take(ROWS_MAX).collect();
    let names = quotas.iter().map(async |quota| {
        let scope = text(&quota["scope"]);
        let Some((kind, id)) = scope.split_once(':') else { return scope };
        let one = view.admin.fetch(&format!("/{kind}s/{id}")).await;
        one.map_or_else(|_| scope.clone(), |one| format!("{kind} {}", text(&one["name"])))
    });
    let names = join_all(names).await;
    let of = |value: &Value| value.as_u64().unwrap_or(0);
    let quotas: Vec<Vec<Markup>> = quotas
        .iter()
        .zip(names)
        .map(|(quota, name)| {
            let kind = text(&quota["quota"]);
            vec![
                html! { a href=(format!("/console/people/{}", url_segment(&text(&quota["scope"])))) { (name) } },
                html! { (quota_name(&kind)) },
                html! { (amount(&kind, of(&quota["used"]))) },
                html! { (amount(&kind, of(&quota["pending"]))) },
                html! { (amount(&kind, of(&quota["limit"]))) },
            ]
        })
        .collect();
    let pools: Vec<Vec<Markup>> = entries(ledger, "pools")
        .map(|pool| {
            let limits = pool["limits"].as_object().into_iter().flatten().filter(|(_, limit)| limit.is_u64());
            let limits: Vec<String> =
                limits.map(|(name, limit)| format!("{} {}", quota_name(name), count(of(limit)))).collect();
            vec![
                html! { (text(&pool["model"])) },
                html! { (count(of(&pool["usage"]["in_flight"]))) },
                html! { (limits.join(", ")) },
            ]
        })
        .collect();
    html! {
        p { "State as of " (time(&ledger["time"])) " (log entry " (text(&ledger["index"])) ")." }
        h2 { "Limits" }
        (table(&["Scope", "Quota", "Used", "Reserved", "Limit"], ledger, &quotas, &html! { "No budgets or quotas had been used." }))
        @if ledger["more_quotas"] == true || entries(ledger, "quotas").count() > ROWS_MAX { p.quiet { "This list is incomplete. To see all entries, run " code { "gateway events at" } "." } }
        h2 { "Models" }
        (table(&["Model", "Running", "Limits"], ledger, &pools, &html! { "No model had a limit." }))
    }
}
