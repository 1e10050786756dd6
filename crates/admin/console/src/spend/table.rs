//! The tables that break usage down by group.

use super::budgets::Budgets;
use super::metric::{INPUT, Metric, OUTCOMES, OUTPUT, REQUESTS, SPEND};
use super::selection::Selection;
use crate::chart::{bar, gauge};
use crate::formatting::{cost, money};
use crate::ui::{Cell, Column, EmptyState, Table, Unit, icon};
use admin_api::limits::quotas::QuotaStatus;
use admin_api::spend::usage_summary::UsageGroup;
use icondata_lu::{LuChartColumn, LuTriangleAlert};
use maud::{Markup, Render, html};

/// The number of rows above which a table has a search box.
const SEARCHABLE_ROWS_MIN: usize = 10;

fn name_cell(selection: &Selection<'_>, group: &UsageGroup) -> Cell {
    let name = selection.by.label(group);
    match selection.group_url(group) {
        Some(url) => Cell::text(&name).display(html! { a href=(url) { (name) } }),
        None => Cell::text(&name).display(html! { span.missing { (name) } }),
    }
}

fn metric_cell(group: &UsageGroup, (_, unit, read): Metric) -> Cell {
    Cell::number(read(&group.totals) as i128, &unit.format(read(&group.totals)))
}

fn metric_column(metric: Metric, sort_name: &'static str) -> Column {
    Column::number(metric.0).sortable(sort_name)
}

/// Renders `part` as a percentage of `whole`, next to `meter`.
fn share_cell(part: f64, whole: f64, meter: &Markup) -> Cell {
    let percent = part * 100.0 / whole;
    if !percent.is_finite() || percent < 0.0 {
        return Cell::optional(None);
    }
    let text = if percent > 0.0 && percent < 1.0 { "<1%".to_owned() } else { Unit::Percent.format(percent.floor()) };
    Cell::number((percent * 1e3) as i128, "").display(html! { span.share { (meter) span { (text) } } })
}

fn budget_cells(budget: Option<&QuotaStatus>, forecast: Option<i64>) -> [Cell; 3] {
    let is_over = budget.zip(forecast).is_some_and(|(budget, forecast)| i128::from(forecast) > budget.limit.into());
    let forecast = forecast.map_or(Cell::optional(None), |forecast| {
        Cell::number(forecast, "").display(html! {
            @if is_over {
                span.over-budget title="Over budget" role="img" aria-label="Over budget" { (icon(LuTriangleAlert)) }
            }
            (cost(forecast))
        })
    });
    let Some(&QuotaStatus { used, limit, .. }) = budget else {
        return [Cell::optional(None), Cell::optional(None), forecast];
    };
    [Cell::number(limit, &money(limit)), share_cell(used as f64, limit as f64, &gauge(used, 0, limit)), forecast]
}

/// Renders the spend and tokens of each group. `total` is the spend of all groups, including those beyond the table.
pub(super) fn spend(
    selection: &Selection<'_>,
    groups: Option<&[UsageGroup]>,
    total: f64,
    budgets: Option<&Budgets>,
) -> Markup {
    let mut columns = vec![metric_column(SPEND, "spend")];
    match budgets {
        Some(_) => columns.extend([
            Column::number("Monthly budget").sortable("budget"),
            Column::text("Budget used").sortable("used"),
            Column::number("Forecast").sortable("forecast"),
        ]),
        None => columns.push(Column::text("Share of spend")),
    }
    columns.extend([
        metric_column(INPUT, "input"),
        metric_column(OUTPUT, "output"),
        metric_column(REQUESTS, "requests"),
    ]);
    table(selection, columns, groups, |group| {
        let spend = group.totals.cost_nano_usd;
        let mut cells = vec![metric_cell(group, SPEND)];
        match budgets {
            Some(budgets) => {
                let budget = group.of.as_ref().and_then(|id| budgets.get(id));
                cells.extend(budget_cells(budget, selection.period.forecast(spend)));
            }
            None => cells.push(share_cell(spend as f64, total, &bar(spend.max(0).unsigned_abs(), total as u64))),
        }
        cells.extend([INPUT, OUTPUT, REQUESTS].map(|metric| metric_cell(group, metric)));
        cells
    })
}

/// Renders the number of requests with each outcome.
pub(super) fn outcomes(selection: &Selection<'_>, groups: Option<&[UsageGroup]>) -> Markup {
    let metrics = || [REQUESTS].into_iter().chain(OUTCOMES);
    let sort_names = ["requests", "succeeded", "errors", "interrupted", "rejected", "unreachable"];
    let columns = metrics().zip(sort_names).map(|(metric, name)| metric_column(metric, name)).collect();
    table(selection, columns, groups, |group| metrics().map(|metric| metric_cell(group, metric)).collect())
}

/// Renders a table with the name of each group, followed by `columns`.
fn table(
    selection: &Selection<'_>,
    mut columns: Vec<Column>,
    groups: Option<&[UsageGroup]>,
    cells: impl Fn(&UsageGroup) -> Vec<Cell>,
) -> Markup {
    columns.insert(0, Column::text(selection.by.title).sortable("name"));
    let row = |group| [name_cell(selection, group)].into_iter().chain(cells(group)).collect();
    let label = format!("Usage by {}", selection.by.noun);
    let table = Table::new(selection.view, &label, &columns, groups.map(|groups| groups.iter().map(row).collect()))
        .empty(EmptyState::new(LuChartColumn, "No usage in this period", "Select another period."));
    let is_long = groups.is_some_and(|groups| groups.len() > SEARCHABLE_ROWS_MIN) && !selection.by.is_time();
    if is_long { table.searchable("Search by name").render() } else { table.render() }
}
