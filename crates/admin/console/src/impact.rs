//! The Impact page: the keys that were rejected or charged under one limit during a period, with a button to refund
//! budgets.

use crate::formatting::{count, money, time};
use crate::layout::{Page, button, table};
use crate::view::View;
use admin_api::TimeRange;
use admin_api::diagnostics::impact::{self, ImpactReport, ImpactSelection, KeyImpact, QuotaRefund};
use maud::{Markup, html};

const FIELDS: [(&str, &str, &str); 4] = [
    ("limit", "Limit scope", "a model, or team:search"),
    ("from", "From", "yesterday at 22:00"),
    ("to", "To", "now"),
    ("key", "Refund only this key", "key name"),
];

pub(crate) async fn page(view: &View) -> Page {
    let search = html! {
        form.row method="get" action="/console/logs/impact" data-plain {
            @for (name, label, hint) in FIELDS { label { (label) input name=(name) placeholder=(hint) value=[view.param(name)]; } }
            button { "Show" }
        }
    };
    let selection = ImpactSelection {
        limit: view.owned_param("limit"),
        key: view.owned_param("key"),
        time: TimeRange { last_s: None, from: view.owned_param("from"), to: view.owned_param("to") },
    };
    let live = match view.param("limit") {
        None => {
            html! { p.quiet {
                "To see which keys a limit rejected or charged, enter a start time and the limit's scope: "
                "a model name, key:NAME, user:NAME or team:NAME."
            } }
        }
        Some(limit) => match view.admin.call(impact::GET.with_query(&selection)).await {
            Ok(report) => render_impact(view, limit, &report),
            Err(error) => html! { p.trouble { (error.message) } },
        },
    };
    Page::new("Impact", live).with_header(search).refresh_every(0)
}

fn render_impact(view: &View, limit: &str, report: &ImpactReport) -> Markup {
    let key_row = |key: &KeyImpact| {
        let cells =
            [key.key.clone(), count(key.refused), count(key.calls), count(key.tokens), money(key.cost_nano_usd)];
        cells.map(|cell| html! { (cell) }).to_vec()
    };
    let refund_row = |refund: &QuotaRefund| {
        [&refund.limit.of, &refund.limit.in_words, &refund.in_words].map(|cell| html! { (cell) }).to_vec()
    };
    let keys: Vec<_> = report.keys.iter().map(key_row).collect();
    let quotas: Vec<_> = report.gives_back.iter().map(refund_row).collect();
    let key = view.param("key").unwrap_or_default();
    let fields = [("limit", limit), ("from", &report.from), ("to", &report.to), ("key", key)];
    html! {
        p { "From " (time(&report.from)) " until " (time(&report.to)) ". " (report.summary) }
        (table(&["Key", "Rejected", "Requests", "Tokens", "Cost"], true, &keys, &html! {}))
        h2 { "Refundable usage" }
        (table(&["Scope", "Quota", "Amount"], true, &quotas, &html! { "None of this usage counts toward a current budget or quota." }))
        @if !quotas.is_empty() { (button(view, "post /damage", &fields, "Refund")) }
    }
}
