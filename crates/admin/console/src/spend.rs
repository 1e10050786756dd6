//! The Usage and spend page: spend by month, day, team, model or tag, with file downloads. A month drills down to its
//! days, and a day to its teams.

use crate::chart::{Column, bar, columns};
use crate::formatting::{cost, count, money, plural, text, time};
use crate::layout::{Page, entries, form, table};
use crate::outcomes;
use crate::view::View;
use base::clock::wall_us;
use jiff::civil::Date;
use jiff::{Span, ToSpan};
use maud::{Markup, html};
use serde_json::Value;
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

/// The dimensions that the page can be filtered by, each with the grouping that it drills down to.
const DRILL_DOWNS: [(&str, &str); 6] =
    [("team", "key"), ("user", "key"), ("key", "model"), ("model", "team"), ("provider", "model"), ("tag", "team")];

/// The maximum number of rows on the page. Downloads contain all rows.
const ROWS_MAX: usize = 400;
/// The minimum number of chart columns. Fewer columns would be too wide.
const COLUMNS_MIN: usize = 12;

pub(crate) async fn page(view: &View) -> Page {
    let by = view.param("by").filter(|by| GROUPINGS.iter().any(|known| known.0 == *by)).unwrap_or("month");
    let query = view.query_with(&[("by", by)]);
    let is_time = matches!(by, "month" | "day");
    let top = if is_time { String::new() } else { (ROWS_MAX + 1).to_string() };
    let path = format!("/usage/summary{}", view.query_with(&[("by", by), ("top", &top)]));
    let books = async { if view.is_lead() { Value::Null } else { view.admin.get("/usage/corrections").await } };
    let (found, books) = tokio::join!(view.admin.get(&path), books);
    let sum = |name: &'static str| move |one: &Value| one[name].as_u64().unwrap_or(0);
    let cost_of = |one: &Value| one["cost_nano_usd"].as_i64().unwrap_or(0);
    let mut all: Vec<&Value> = entries(&found, "sums").collect();
    let has_more = all.len() > ROWS_MAX;
    // The total is the same for every grouping, and grouping by provider has few rows.
    let of_providers = format!("/usage/summary{}", view.query_with(&[("by", "provider"), ("top", "")]));
    let whole = if has_more && !is_time { &view.admin.get(&of_providers).await } else { &found };
    let total = |of: fn(&Value) -> u64| entries(whole, "sums").map(of).fold(0, u64::saturating_add);
    let costs = entries(whole, "sums").map(cost_of).fold(0, i64::saturating_add);
    // Without prices, rank by tokens.
    let size = sum(if costs != 0 { "cost_nano_usd" } else { "charged_tokens" });
    // Sort periods newest first, and everything else by highest usage.
    match by {
        "month" | "day" => all.sort_by_cached_key(|one| Reverse(text(&one["of"]))),
        _ => all.sort_by_cached_key(|one| Reverse(size(one))),
    }
    let longest = all.iter().map(|one| size(one)).max().unwrap_or(0);
    let rows: Vec<Vec<Markup>> = all
        .iter()
        .take(ROWS_MAX)
        .map(|one| {
            let name = name(one);
            let address = drill_down_url(view, by, one);
            let cells = vec![
                html! { @if let Some(address) = &address { a href=(address) { (name) } } @else { (name) } },
                html! { a href=[&address] tabindex="-1" aria-hidden="true" { (bar(size(one), longest)) } },
                html! { (cost(cost_of(one))) },
                html! { (count(sum("charged_tokens")(one))) },
                html! { (count(sum("calls")(one))) },
            ];
            outcomes::row(cells, one)
        })
        .collect();
    let live = html! {
        div.tabs role="group" aria-label="Group by" { @for (other, title) in GROUPINGS {
            a href=(tab(view, other)) aria-current=[(other == by).then_some("true")] { (title) }
        } }
        @for (narrowed, _) in DRILL_DOWNS { @if let Some(to) = view.param(narrowed) {
            p { "Filtered by " (narrowed) " " strong { (to) } ". " a href=(view.url_with(&[(narrowed, "")])) { "Clear filter" } }
        } }
        form.row method="get" action="/console/money" data-plain {
            input type="hidden" name="by" value=(by);
            @for (narrowed, _) in DRILL_DOWNS { @if let Some(to) = view.param(narrowed) { input type="hidden" name=(narrowed) value=(to); } }
            label { "From" input type="date" name="from" value=(view.param("from").unwrap_or_default()); }
            label { "To" input type="date" name="to" value=(view.param("to").unwrap_or_default()); }
            button { "Show" }
            @for (file, name) in [("usage.xlsx", "Excel"), ("usage.csv", "CSV"), ("focus.csv", "FOCUS")] {
                a.button href=(format!("/console/files/{file}{query}")) download { (name) }
            }
        }
        @if !whole.is_null() { p.verdict { (cost(costs)) span.small { " for " (plural(total(|one| one["calls"].as_u64().unwrap_or(0)), "request")) } } }
        (columns(&time_series(view, by, &all, costs != 0)))
        (table(&outcomes::head(&["", "", "Cost", "Tokens", "Requests"]), &found, &rows, &html! { "No requests in this period." }))
        @if has_more { p.quiet { "Showing the first " (ROWS_MAX) " rows. Downloads contain all rows." } }
    };
    Page::new("Usage and spend", live)
        .with_static(html! { @if !books.is_null() { (corrections(view, &books)) } })
        .refresh_every(0)
}

/// Renders the corrections caused by backdated prices, and the closed months.
fn corrections(view: &View, books: &Value) -> Markup {
    let rows: Vec<Vec<Markup>> = entries(books, "corrections").flat_map(|one| entries(one, "months").map(|month| {
        let [before, after] = ["before_nano_usd", "after_nano_usd"].map(|name| month[name].as_i64().unwrap_or(0));
        vec![
            time(&one["at"]),
            html! { (text(&one["by"])) },
            html! { (text(&one["model"])) ", " (text(&month["month"])) @if one["done"] != true { " " span.small { "in progress" } } },
            html! { (cost(before)) " → " (cost(after)) },
            html! { (text(&month["booked_in"])) },
        ]
    })).take(ROWS_MAX).collect();
    html! { section { h2 { "Corrections and closed months" }
        (table(&["Time", "Actor", "Model and month", "Cost", "Recorded in"], books, &rows, &html! { "No backdated prices have changed any costs." }))
        p { @match books["closed_through"].as_str() { Some(month) => { "Closed through " strong { (month) } "." }, None => "No month is closed." } }
        (form(view, "put /usage/closed", &html! { div.row {
            label { "Month" input name="month" placeholder="2026-11" required; } button { "Close month" }
        } }))
        p.quiet { "To compare a provider's invoice with these totals, run " code { "gateway usage reconcile openai costs.csv" } "." }
    } }
}

/// Returns the URL of the page with another grouping. Daily totals are not precomputed for one team or model, so such
/// views default to the last three months.
fn tab(view: &View, by: &str) -> String {
    const RECENT_WINDOW_US: u64 = 92 * 86_400_000_000;
    let is_narrowed = DRILL_DOWNS.iter().any(|(narrowed, _)| view.param(narrowed).is_some());
    if by != "day" || !is_narrowed || view.param("from").or(view.param("to")).is_some() {
        return view.url_with(&[("by", by)]);
    }
    let from = view.calendar.date(wall_us().saturating_sub(RECENT_WINDOW_US)).to_string();
    view.url_with(&[("by", by), ("from", &from)])
}

fn name(one: &Value) -> &str {
    one["name"].as_str().or(one["of"].as_str()).filter(|name| !name.is_empty()).unwrap_or("(none)")
}

/// Returns the first day and the length of the month or day that a total covers.
fn period(by: &str, one: &Value) -> Option<(Date, Span)> {
    let of = one["of"].as_str()?;
    match by {
        "month" => Some((format!("{of}-01").parse().ok()?, 1.month())),
        "day" => Some((of.parse().ok()?, 1.day())),
        _ => None,
    }
}

/// Returns the URL that a total drills down to.
fn drill_down_url(view: &View, by: &str, one: &Value) -> Option<String> {
    if let Some((from, long)) = period(by, one) {
        let next = if by == "month" { "day" } else { "team" };
        let to = from.checked_add(long).ok()?;
        return Some(view.url_with(&[("by", next), ("from", &from.to_string()), ("to", &to.to_string())]));
    }
    let (_, next) = DRILL_DOWNS.iter().find(|(narrowed, _)| *narrowed == by)?;
    one["of"].as_str().filter(|of| !of.is_empty()).map(|_| view.url_with(&[("by", next), (by, name(one))]))
}

/// Returns a column for each month or day up to the last one with requests, including periods without requests.
fn time_series(view: &View, by: &str, all: &[&Value], is_money: bool) -> Vec<Column> {
    let known: BTreeMap<Date, &Value> = all.iter().filter_map(|one| Some((period(by, one)?.0, *one))).collect();
    let (Some((first, _)), Some((last, long))) = (known.first_key_value(), all.first().and_then(|one| period(by, one)))
    else {
        return Vec::new();
    };
    // There is no data from before the requested period.
    let is_asked =
        |day: &Date| view.param("from").is_none_or(|from| from.parse::<Date>().is_ok_and(|from| *day >= from));
    let days = last.series(-long).enumerate();
    let days = days.take_while(|(place, day)| day >= first || *place < COLUMNS_MIN && is_asked(day));
    let column = |(_, day): (usize, Date)| {
        let one = known.get(&day).copied().unwrap_or(&Value::Null);
        let size = one[if is_money { "cost_nano_usd" } else { "charged_tokens" }].as_u64().unwrap_or(0);
        Column {
            name: day.strftime(if by == "month" { "%Y-%m" } else { "%Y-%m-%d" }).to_string(),
            size,
            said: if is_money { money(size) } else { format!("{} tokens", count(size)) },
            address: drill_down_url(view, by, one).unwrap_or_default(),
        }
    };
    let mut columns: Vec<Column> = days.take(ROWS_MAX).map(column).collect();
    columns.reverse();
    columns
}
