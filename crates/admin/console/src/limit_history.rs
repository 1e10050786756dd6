//! The Limit history page: the usage of each limit at a past time, as far back as the node's log reaches.

use crate::admin::Admin;
use crate::formatting::{count, or_dash, quota_amount, quota_name, time};
use crate::layout::{Page, table};
use crate::navigation::scope_url;
use crate::tenant::TenantKind;
use crate::view::View;
use admin_api::cluster::events::{self, PastClusterState};
use admin_api::limits::sessions;
use futures_util::future::join_all;
use maud::{Markup, html};
use serde_json::json;

/// The maximum number of budgets and quotas that the "Limit history" page lists. The number is limited because each row
/// needs a separate lookup of its owner's name.
const ROWS_MAX: usize = 200;

pub(crate) async fn page(view: &View) -> Page {
    let search = html! {
        form.row method="get" action="/console/audit/limits" data-plain role="search" {
            label { "Time" input name="at" type="datetime-local" step="1" required value=(view.param("at").unwrap_or_default()); }
            button { "Show" }
        }
        p.quiet { "Times are in the time zone that budgets use." }
    };
    let Some(at) = view.param("at") else {
        let live = html! { p.quiet { "Choose a time to see how much of each limit was in use." } };
        return Page::new("Limit history", live).with_header(search).refresh_every(0);
    };
    let live = match view.admin.fetch(events::STATE_AT.request().at(at)).await {
        Ok(state) => render_snapshot(view, &state).await,
        Err(error) => html! { p.trouble { (error.message) } },
    };
    Page::new("Limit history", live).with_header(search).refresh_every(0)
}

/// Converts a scope such as `team:ID` to a label with the owner's current name, e.g. `team search`. Returns `None` if
/// the owner cannot be fetched.
async fn scope_name(admin: &Admin, scope: &str) -> Option<String> {
    let (kind, id) = scope.split_once(':')?;
    let name = match kind {
        "session" => or_dash(admin.fetch(sessions::GET.request().at(id)).await.ok()?.name),
        _ => TenantKind::parse(kind)?.fetch(admin, id).await.ok()?.name().to_owned(),
    };
    Some(format!("{kind} {name}"))
}

async fn render_snapshot(view: &View, state: &PastClusterState) -> Markup {
    let names = join_all(state.quotas.iter().take(ROWS_MAX).map(|quota| scope_name(&view.admin, &quota.scope))).await;
    let quotas: Vec<Vec<Markup>> = state
        .quotas
        .iter()
        .zip(names)
        .map(|(quota, name)| {
            vec![
                html! { a href=(scope_url(&quota.scope)) { (name.as_ref().unwrap_or(&quota.scope)) } },
                html! { (quota_name(&quota.quota)) },
                html! { (quota_amount(&quota.quota, quota.used)) },
                html! { (quota_amount(&quota.quota, quota.pending)) },
                html! { (quota_amount(&quota.quota, quota.limit)) },
            ]
        })
        .collect();
    let pools: Vec<Vec<Markup>> = state
        .pools
        .iter()
        .map(|pool| {
            // List every numeric limit under its field name.
            let fields = json!(pool.limits);
            let limits = fields.as_object().into_iter().flatten();
            let limits: Vec<String> = limits
                .filter_map(|(name, limit)| Some(format!("{} {}", quota_name(name), count(limit.as_u64()?))))
                .collect();
            vec![html! { (pool.model) }, html! { (count(pool.usage.in_flight)) }, html! { (limits.join(", ")) }]
        })
        .collect();
    html! {
        p { "State as of " (time(&state.time)) " (log entry " (state.index) ")." }
        h2 { "Limits" }
        (table(&["Scope", "Quota", "Used", "Reserved", "Limit"], true, &quotas, &html! { "No budgets or quotas had been used." }))
        @if state.more_quotas || state.quotas.len() > ROWS_MAX { p.quiet { "This list is incomplete. To see all entries, run " code { "gateway events at" } "." } }
        h2 { "Models" }
        (table(&["Model", "Running", "Limits"], true, &pools, &html! { "No model had a limit." }))
    }
}
