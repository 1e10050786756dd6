//! The Limit history tab: the usage of each limit at a past time, as far back as the node's log reaches.

use crate::formatting::{count, quota_amount, quota_name, time};
use crate::layout::Page;
use crate::navigation::scope_url;
use crate::ui::{Cell, Column, EmptyState, Table};
use crate::view::View;
use admin_api::cluster::events::{self, PastClusterState, PastClusterStateQuery, PastQuotaState};
use admin_api::limits::pools::ModelLimits;
use icondata_lu::{LuBox, LuCircleAlert, LuGauge, LuHistory};
use maud::{Markup, html};
use serde_json::json;

const QUOTA_COLUMNS: [Column; 5] = [
    Column::text("Owner").sortable("owner"),
    Column::text("Type").sortable("type"),
    Column::text("Limit").sortable("limit"),
    Column::text("Used").sortable("used"),
    Column::number("Reserved"),
];
const MODEL_COLUMNS: [Column; 3] = [Column::text("Model"), Column::number("Running requests"), Column::text("Limits")];

pub(super) async fn page(view: &View, tabs: &Markup) -> Page {
    let header = html! {
        (tabs)
        form.log-toolbar.moment method="get" action="/console/audit" data-plain {
            input type="hidden" name="tab" value="limits";
            label {
                "Time (" (view.calendar.name()) ")"
                input name="at" type="datetime-local" step="1" required value=[view.param("at")];
            }
            button { "Show limits" }
        }
    };
    let placeholder = |empty: EmptyState| html! { div.data-table { (empty) } };
    let live = match view.param("at") {
        None => placeholder(EmptyState::new(LuHistory, "Select a time", "See how much of each limit was in use then.")),
        Some(at) => {
            let query = PastClusterStateQuery { all_quotas: false, names: true };
            match view.admin.fetch(events::STATE_AT.with_query(&query).at(at)).await {
                Ok(state) => render(view, &state),
                Err(error) => placeholder(EmptyState::new(LuCircleAlert, "No history for this time", &error.message)),
            }
        }
    };
    Page::new("Audit log", live).with_header(header).refresh_every(0)
}

fn render(view: &View, state: &PastClusterState) -> Markup {
    let quotas =
        Table::new(view, "Budgets and quotas", &QUOTA_COLUMNS, Some(state.quotas.iter().map(quota_row).collect()))
            .searchable("Search by owner or limit")
            .empty(EmptyState::new(LuGauge, "No budgets or quotas", "None had been used at that time."));
    let models = Table::new(view, "Models", &MODEL_COLUMNS, Some(state.pools.iter().map(model_row).collect()))
        .prefix("models_")
        .empty(EmptyState::new(LuBox, "No models", "No model had a limit at that time."));
    html! {
        div.log-section {
            h2 { "Budgets and quotas" }
            p.quiet {
                "As of " (time(&state.time)) ". "
                @if state.more_quotas { "Only 1,000 owners are listed. For all, run " code { "gateway events at" } "." }
            }
            (quotas)
        }
        div.log-section { h2 { "Models" } (models) }
    }
}

fn quota_row(quota: &PastQuotaState) -> Vec<Cell> {
    let (kind, id) = quota.scope.split_once(':').unwrap_or_default();
    let name = quota.name.as_deref().unwrap_or(id);
    let url = if kind == "session" { format!("/console/logs?range=30d&session={id}") } else { scope_url(&quota.scope) };
    let amount = |value| quota_amount(&quota.quota, value);
    let share = u128::from(quota.used) * 1_000 / u128::from(quota.limit.max(1));
    vec![
        Cell::text(name).display(html! { a href=(url) { (name) } }),
        Cell::text(kind),
        Cell::text(&quota_name(&quota.quota)),
        Cell::number(share.cast_signed(), "").display(html! { div.progress-cell {
            span { (amount(quota.used)) span.quiet { " of " (amount(quota.limit)) } }
            progress value=(quota.used) max=(quota.limit.max(1)) aria-hidden="true" {}
        } }),
        Cell::number(quota.pending, &amount(quota.pending)),
    ]
}

fn model_row(pool: &ModelLimits) -> Vec<Cell> {
    let fields = json!(pool.limits);
    let describe = |(name, limit): (&String, &serde_json::Value)| {
        Some(format!("{} {}", count(limit.as_u64()?), quota_name(name).replace("rpm", "RPM").replace("rps", "RPS")))
    };
    let limits: Vec<String> = fields.as_object().into_iter().flatten().filter_map(describe).collect();
    vec![
        Cell::text(&pool.model),
        Cell::number(pool.usage.in_flight, &count(pool.usage.in_flight)),
        Cell::optional((!limits.is_empty()).then(|| limits.join(", ")).as_deref()),
    ]
}
