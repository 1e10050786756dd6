//! The Overview page: active issues and their remedies, queued requests, quotas near their limit and unavailable
//! targets.

use crate::admin::url_segment;
use crate::chart::gauge;
use crate::formatting::{count, money, or_dash, quota_amount, quota_title, time, time_or_dash, took, with_code_spans};
use crate::layout::{Page, button, items, table};
use crate::navigation::scope_url;
use crate::view::View;
use admin_api::diagnostics::activity::{self, Activity, ActivityQuery, QueueActivity};
use admin_api::diagnostics::doctor::{self, DoctorReport, Issue};
use admin_api::limits::pools::{self, ModelLimitsList, ModelLimitsQuery};
use admin_api::limits::quotas::{self, ListQuotasQuery, QuotaList, QuotaStatus};
use admin_api::models::circuits::{self, CircuitBreaker};
use maud::{Markup, html};

pub(crate) async fn page(view: &View) -> Page {
    let admin = &view.admin;
    let (report, activity, pools, near, circuits) = tokio::join!(
        admin.fetch_optional(doctor::LIST_ISSUES.request()),
        admin.fetch_optional(activity::GET.with_query(&ActivityQuery { all_nodes: true })),
        admin.fetch_optional(pools::LIST.with_query(&ModelLimitsQuery { stale: true })),
        admin.fetch_optional(quotas::LIST.with_query(&ListQuotasQuery { after: None, near: Some(80) })),
        admin.fetch_optional(circuits::LIST.request()),
    );
    let activity = activity.as_ref();
    let queues = items(activity, |activity| &activity.waiting);
    let live = html! {
        (issues_section(view, report.as_ref()))
        (models_table(pools.as_ref(), &circuits.unwrap_or_default().circuits, queues, view))
        @if !queues.is_empty() { h2 { "Queued requests" } (queued_keys(activity, None)) }
        h2 { "Budgets and quotas near their limit" }
        (quotas_table(view, near.as_ref()))
        h2 { "Running and rejected requests" }
        (busiest_keys(activity))
        @for node in items(activity, |activity| &activity.silent_nodes) { p.trouble { "Node " (node) " did not report its requests." } }
    };
    Page::new("Overview", live)
}

fn issues_section(view: &View, report: Option<&DoctorReport>) -> Markup {
    let issues = items(report, |report| &report.findings);
    html! {
        @if report.is_none() { p.verdict { "The cluster status is unavailable right now." } }
        @else if issues.is_empty() { p.verdict.good { "No active issues" } }
        @else { p.verdict { (issues.len()) @if issues.len() == 1 { " active issue" } @else { " active issues" } } }
        ul.findings { @for issue in issues {
            li class=(issue.severity) {
                strong { (with_code_spans(&issue.what)) }
                p { "Impact: " (issue.hits) }
                p { "Since: " (time(&issue.since)) }
                p { "Next step: " (with_code_spans(&issue.next)) }
                (remedy_button(view, issue))
            }
        } }
    }
}

/// Renders a link or button that helps resolve `issue`, e.g. to reset a circuit breaker. Renders nothing if the console
/// has no such action.
fn remedy_button(view: &View, issue: &Issue) -> Markup {
    let about = &issue.about;
    let is_scope = ["key:", "user:", "team:"].iter().any(|kind| about.starts_with(kind));
    html! {
        @if is_scope { a.button href=(scope_url(about)) { "View limits" } }
        @else if issue.kind == "provider_down" && !about.is_empty() {
            (button(view, &format!("put /circuits/{}", url_segment(about)), &[("state", "closed")], "Reset circuit breaker"))
        }
    }
}

fn models_table(
    pools: Option<&ModelLimitsList>,
    circuits: &[CircuitBreaker],
    queues: &[QueueActivity],
    view: &View,
) -> Markup {
    let rows: Vec<Vec<Markup>> = items(pools, |list| &list.pools).iter().map(|pool| {
        let running = pool.usage.in_flight;
        let concurrency = pool.limits.concurrent.unwrap_or(0);
        let tokens = pool.usage.tokens_level.unwrap_or(0);
        let burst = pool.limits.burst_tokens.unwrap_or(0);
        // The pool's own count covers only this node's queue.
        let waiting: u64 = queues.iter().filter(|queue| queue.model == pool.model).map(|queue| queue.waiting).sum();
        vec![
            html! { a href=(format!("/console/models/{}", url_segment(&pool.model))) { (pool.model) } },
            html! { @if concurrency > 0 { (gauge(running, 0, concurrency)) span.small { (count(running)) " of " (count(concurrency)) } } @else { (count(running)) } },
            html! { @if burst > 0 { (gauge(burst.saturating_sub(tokens), 0, burst)) span.small { (count(tokens)) " left" } } @else { "no limit" } },
            html! { (count(waiting.max(pool.usage.waiting))) },
        ]
    }).collect();
    let unavailable: Vec<&CircuitBreaker> = circuits.iter().filter(|circuit| circuit.state != "closed").collect();
    html! {
        @if !unavailable.is_empty() {
            h2 { "Unavailable targets" }
            ul.plain { @for circuit in unavailable {
                li {
                    strong { (circuit.target) } " " (circuit.state) ", " (circuit.failures) " failures "
                    (button(view, &format!("put /circuits/{}", url_segment(&circuit.target)), &[("state", "closed")], "Reset circuit breaker"))
                }
            } }
        }
        h2 { "Models" }
        (table(&["Model", "Running", "Token burst capacity", "Waiting"], pools.is_some(), &rows,
            &html! { "No model has a limit yet. " a href="/console/models" { "Add a model" } }))
    }
}

/// Renders a table of the API keys that have queued requests, limited to `model` if one is given.
pub(crate) fn queued_keys(activity: Option<&Activity>, model: Option<&str>) -> Markup {
    let row = |queue: &QueueActivity| {
        vec![
            html! {
                a href=(format!("/console/keys/{}", url_segment(&queue.key_id))) {
                    (queue.key.as_ref().unwrap_or(&queue.key_id))
                }
            },
            html! { (queue.model) },
            html! { (count(queue.waiting)) },
            html! { (took(queue.longest_us)) },
        ]
    };
    let queues = items(activity, |activity| &activity.waiting).iter();
    let rows: Vec<_> = queues.filter(|queue| model.is_none_or(|model| queue.model == model)).map(row).collect();
    table(&["Key", "Model", "Waiting", "Longest wait"], activity.is_some(), &rows, &html! { "No requests are queued." })
}

fn quotas_table(view: &View, near: Option<&QuotaList>) -> Markup {
    let rows: Vec<Vec<Markup>> = items(near, |list| &list.scopes).iter().flat_map(|entry| {
        let kind = entry.scope.split(':').next().unwrap_or_default();
        let name = entry.name.as_ref().unwrap_or(&entry.scope);
        let address = scope_url(&entry.scope);
        entry.quotas.iter().chain(entry.model_quotas.iter().flatten()).filter_map(move |quota| {
            let committed = quota.used + quota.pending;
            let is_near = quota.limit > 0 && u128::from(committed) * 100 >= u128::from(quota.limit) * 80;
            is_near.then(|| vec![
                html! { a href=(address) { (name) } " " span.small { (kind) } },
                html! { (gauge(quota.used, quota.pending, quota.limit)) span.small { (quota_amount(&quota.quota, committed)) " of " (quota_amount(&quota.quota, quota.limit)) } },
                html! { (quota_title(quota)) },
                time_or_dash(quota.resets_at.as_ref()),
                increase_button(view, &entry.scope, quota),
            ])
        })
    }).collect();
    table(
        &["Name", "Used", "Limit", "Resets", ""],
        near.is_some(),
        &rows,
        &html! { "No key, user or team has used 80% of a budget or quota." },
    )
}

/// Renders a button that temporarily raises a budget by 25% until Monday. Renders nothing for other quotas or for a
/// per-model budget.
fn increase_button(view: &View, scope: &str, quota: &QuotaStatus) -> Markup {
    let name = quota.quota.as_str();
    let more = quota.limit.div_ceil(4);
    if !name.contains("nano_usd") || quota.models.is_some() {
        return html! {};
    }
    let fields = [("quota", name), ("amount:count", &more.to_string()), ("until", "monday"), ("on_top:flag", "yes")];
    button(view, &format!("put /quotas/{scope}/extra"), &fields, &format!("Add {} until Monday", money(more)))
}

fn busiest_keys(activity: Option<&Activity>) -> Markup {
    let running = items(activity, |activity| &activity.running).iter().map(|entry| {
        vec![html! { (or_dash(entry.key.as_ref())) }, html! { (entry.running) " running on " (entry.model) }]
    });
    let rejected = items(activity, |activity| &activity.refused).iter().map(|entry| {
        vec![
            html! { (or_dash(entry.key.as_ref().or(entry.client.as_ref()))) },
            html! { (entry.refused) " rejected in the last five minutes: " (entry.reason.replace('_', " ")) },
        ]
    });
    let rows: Vec<Vec<Markup>> = running.chain(rejected).collect();
    table(
        &["Key", "Activity"],
        activity.is_some(),
        &rows,
        &html! { "No requests are running, and none were rejected in the last five minutes." },
    )
}
