//! The Usage & spend page: spend by month, day, team, model or tag, with file downloads. A month drills down to its
//! days, and a day to its teams.

use crate::chart::bar;
use crate::formatting::{cost, count, plural, time};
use crate::layout::{Page, form, items, table};
use crate::outcomes;
use crate::ui::{Bucket, Chart, ChartKind, Series, Unit};
use crate::view::View;
use admin_api::spend::corrections::{self, PriceCorrectionList};
use admin_api::spend::usage_summary::{self, UsageFilter, UsageGroup, UsageSummary, UsageSummaryQuery};
use base::clock::wall_us;
use jiff::civil::Date;
use jiff::{Span, ToSpan};
use maud::{Markup, html};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The dimensions that usage can be grouped by, with their labels.
const GROUPINGS: [(&str, &str); 8] = [
    ("month", "Months"),
    ("day", "Days"),
    ("team", "Teams"),
    ("user", "Users"),
    ("key", "Keys"),
    ("model", "Models"),
    ("provider", "Providers"),
    ("tag", "Tags"),
];

/// The drill-down paths of the usage page, as `(dimension to filter by, dimension to group by next)`. For example,
/// selecting a team shows that team's usage by key.
const DRILL_DOWNS: [(&str, &str); 6] =
    [("team", "key"), ("user", "key"), ("key", "model"), ("model", "team"), ("provider", "model"), ("tag", "team")];

/// The maximum number of rows in the table on the usage page. Downloaded reports are not limited.
const ROWS_MAX: usize = 400;
/// The minimum number of columns in the usage chart. A shorter series is padded with empty columns, so that the columns
/// do not get too wide.
const COLUMNS_MIN: usize = 12;

pub(crate) async fn page(view: &View) -> Page {
    let by = view.param("by").filter(|by| GROUPINGS.iter().any(|known| known.0 == *by)).unwrap_or("month");
    let query = view.query_with(&[("by", by)]);
    let is_time = matches!(by, "month" | "day");
    let top = (!is_time).then_some(ROWS_MAX as u64 + 1);
    let history =
        async { if view.is_lead() { None } else { view.admin.fetch_optional(corrections::LIST.request()).await } };
    let (summary, history) = tokio::join!(fetch_summary(view, by, top), history);
    let mut groups: Vec<&UsageGroup> = items(summary.as_ref(), |summary| &summary.sums).iter().collect();
    let has_more = groups.len() > ROWS_MAX;
    // The total is the same for every grouping, and grouping by provider has few rows.
    let complete = if has_more && !is_time { &fetch_summary(view, "provider", None).await } else { &summary };
    let totals = || items(complete.as_ref(), |summary| &summary.sums).iter().map(|group| &group.totals);
    let requests = totals().map(|totals| totals.calls).fold(0, u64::saturating_add);
    let costs = totals().map(|totals| totals.cost_nano_usd).fold(0, i64::saturating_add);
    // Without prices, rank by tokens.
    let is_money = costs != 0;
    // Sort periods newest first, and everything else by highest usage.
    match by {
        "month" | "day" => groups.sort_by_key(|group| Reverse(&group.of)),
        _ => groups.sort_by_key(|group| Reverse(chart_value(group, is_money))),
    }
    let longest = groups.iter().map(|group| chart_value(group, is_money)).max().unwrap_or(0);
    let rows: Vec<Vec<Markup>> = groups
        .iter()
        .take(ROWS_MAX)
        .map(|group| {
            let name = group_label(group);
            let address = drill_down_url(view, by, group);
            let cells = vec![
                html! { @if let Some(address) = &address { a href=(address) { (name) } } @else { (name) } },
                html! { a href=[&address] tabindex="-1" aria-hidden="true" { (bar(chart_value(group, is_money), longest)) } },
                html! { (cost(group.totals.cost_nano_usd)) },
                html! { (count(group.totals.charged_tokens)) },
                html! { (count(group.totals.calls)) },
            ];
            outcomes::row(cells, &group.totals)
        })
        .collect();
    let live = html! {
        div.tabs role="group" aria-label="Group by" { @for (other, title) in GROUPINGS {
            a href=(tab_url(view, other)) aria-current=[(other == by).then_some("true")] { (title) }
        } }
        @for (narrowed, _) in DRILL_DOWNS { @if let Some(to) = view.param(narrowed) {
            p { "Filtered by " (narrowed) " " strong { (to) } ". " a href=(view.url_with(&[(narrowed, "")])) { "Clear filter" } }
        } }
        form.row method="get" action="/console/usage" data-plain {
            input type="hidden" name="by" value=(by);
            @for (narrowed, _) in DRILL_DOWNS { @if let Some(to) = view.param(narrowed) { input type="hidden" name=(narrowed) value=(to); } }
            label { "From" input type="date" name="from" value=(view.param("from").unwrap_or_default()); }
            label { "To" input type="date" name="to" value=(view.param("to").unwrap_or_default()); }
            button { "Show" }
            @for (file, name) in [("usage.xlsx", "Excel"), ("usage.csv", "CSV"), ("focus.csv", "FOCUS")] {
                a.button href=(format!("/console/files/{file}{query}")) download { (name) }
            }
        }
        @if complete.is_some() { p.verdict { (cost(costs)) span.small { " for " (plural(requests, "request")) } } }
        @if let Some(chart) = time_chart(view, by, &groups, is_money) { (chart) }
        (table(&outcomes::head(&["", "", "Cost", "Tokens", "Requests"]), summary.is_some(), &rows, &html! { "No requests in this period." }))
        @if has_more { p.quiet { "Showing the first " (ROWS_MAX) " rows. Downloads contain all rows." } }
    };
    Page::new("Usage & spend", live)
        .with_static(html! { @if let Some(history) = &history { (corrections_section(view, history)) } })
        .refresh_every(0)
}

/// Fetches usage totals grouped by `by`, for the period and filters in the page's URL. `top` limits the result to that
/// many of the most expensive groups.
async fn fetch_summary(view: &View, by: &str, top: Option<u64>) -> Option<UsageSummary> {
    let filter = UsageFilter { top, ..Default::default() };
    let query = UsageSummaryQuery { by: Some(by.to_owned()), filter, ..Default::default() };
    let request = view.forward_params(usage_summary::GET.with_query(&query), |name| !matches!(name, "by" | "top"));
    view.admin.fetch_optional(request).await
}

/// Returns the value to chart for a usage group: its cost in nano-USD if `is_money`, otherwise its tokens. A negative
/// cost, which a price correction can cause, is charted as 0.
fn chart_value(group: &UsageGroup, is_money: bool) -> u64 {
    if is_money { u64::try_from(group.totals.cost_nano_usd).unwrap_or(0) } else { group.totals.charged_tokens }
}

/// Renders the history of cost corrections caused by backdated prices, and the form that closes a month to freeze its
/// usage report.
fn corrections_section(view: &View, history: &PriceCorrectionList) -> Markup {
    let rows: Vec<Vec<Markup>> = history
        .corrections
        .iter()
        .flat_map(|correction| {
            correction.months.iter().map(|month| {
        vec![
            time(&correction.at),
            html! { (correction.by) },
            html! { (correction.model) ", " (month.month) @if !correction.done { " " span.small { "in progress" } } },
            html! { (cost(month.before_nano_usd)) " → " (cost(month.after_nano_usd)) },
            html! { (month.booked_in) },
        ]
    })
        })
        .take(ROWS_MAX)
        .collect();
    html! { section { h2 { "Corrections and closed months" }
        (table(&["Time", "Actor", "Model and month", "Cost", "Recorded in"], true, &rows, &html! { "No backdated prices have changed any costs." }))
        p { @match &history.closed_through { Some(month) => { "Closed through " strong { (month) } "." }, None => "No month is closed." } }
        (form(view, "put /usage/closed", &html! { div.row {
            label { "Month" input name="month" placeholder="2026-11" required; } button { "Close month" }
        } }))
        p.quiet { "To compare a provider's invoice with these totals, run " code { "gateway usage reconcile openai costs.csv" } "." }
    } }
}

/// Returns the URL of the usage page tab that groups by `by`.
///
/// If the tab shows daily usage with a filter (e.g. one team) and no date range is set, the URL adds a range of the
/// last three months. Filtered daily totals are not precomputed, so an unbounded query would be slow.
fn tab_url(view: &View, by: &str) -> String {
    const RECENT_WINDOW_US: u64 = 92 * 86_400_000_000;
    let is_narrowed = DRILL_DOWNS.iter().any(|(narrowed, _)| view.param(narrowed).is_some());
    if by != "day" || !is_narrowed || view.param("from").or(view.param("to")).is_some() {
        return view.url_with(&[("by", by)]);
    }
    let from = view.calendar.date(wall_us().saturating_sub(RECENT_WINDOW_US)).to_string();
    view.url_with(&[("by", by), ("from", &from)])
}

fn group_label(group: &UsageGroup) -> &str {
    group.name.value().or(group.of.as_ref()).filter(|name| !name.is_empty()).map_or("(none)", String::as_str)
}

/// Returns the start date and length of the month or day that `group` covers, or `None` if `by` is neither `month` nor
/// `day`.
fn period(by: &str, group: &UsageGroup) -> Option<(Date, Span)> {
    let label = group.of.as_ref()?;
    match by {
        "month" => Some((format!("{label}-01").parse().ok()?, 1.month())),
        "day" => Some((label.parse().ok()?, 1.day())),
        _ => None,
    }
}

/// Returns the URL of the page that breaks down `group` further, e.g. a month into days or a team into keys. Returns
/// `None` if the group cannot be broken down.
fn drill_down_url(view: &View, by: &str, group: &UsageGroup) -> Option<String> {
    if let Some((from, length)) = period(by, group) {
        let next = if by == "month" { "day" } else { "team" };
        let to = from.checked_add(length).ok()?;
        return Some(view.url_with(&[("by", next), ("from", &from.to_string()), ("to", &to.to_string())]));
    }
    let (_, next) = DRILL_DOWNS.iter().find(|(narrowed, _)| *narrowed == by)?;
    group
        .of
        .as_ref()
        .filter(|label| !label.is_empty())
        .map(|_| view.url_with(&[("by", next), (by, group_label(group))]))
}

/// Builds the chart, with one column per month or day, ending with the latest period that has requests. Periods without
/// requests get an empty column.
fn time_chart(view: &View, by: &str, groups: &[&UsageGroup], is_money: bool) -> Option<Chart> {
    let known: BTreeMap<Date, &UsageGroup> =
        groups.iter().filter_map(|group| Some((period(by, group)?.0, *group))).collect();
    let (first, _) = known.first_key_value()?;
    let (last, length) = period(by, groups.first()?)?;
    // There is no data from before the requested period.
    let is_asked =
        |day: &Date| view.param("from").is_none_or(|from| from.parse::<Date>().is_ok_and(|from| *day >= from));
    let days = last.series(-length).enumerate();
    let days = days.take_while(|(index, day)| day >= first || *index < COLUMNS_MIN && is_asked(day));
    let mut days: Vec<Date> = days.take(ROWS_MAX).map(|(_, day)| day).collect();
    days.reverse();
    let bucket = |day: &Date| Bucket {
        label: day.strftime(if by == "month" { "%b %Y" } else { "%b %-d" }).to_string(),
        title: day.strftime(if by == "month" { "%B %Y" } else { "%b %-d, %Y" }).to_string(),
        url: known.get(day).and_then(|group| drill_down_url(view, by, group)),
    };
    let value = |group: &&UsageGroup| match is_money {
        true => group.totals.cost_nano_usd as f64,
        false => group.totals.charged_tokens as f64,
    };
    let (name, unit) = if is_money { ("Spend", Unit::NanoUsd) } else { ("Tokens", Unit::Count) };
    let chart = Chart::new(ChartKind::StackedBars, &format!("{name} by {by}"), unit, days.iter().map(bucket).collect());
    Some(chart.series(Series::new(name, days.iter().map(|day| known.get(day).map_or(0.0, value)))))
}
