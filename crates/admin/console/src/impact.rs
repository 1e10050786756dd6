//! The Impact page: the keys that were rejected or charged under one limit during a period, with a button to refund
//! budgets.

use crate::admin::url_segment;
use crate::formatting::{count, money, text, time};
use crate::layout::{Page, button, entries, table};
use crate::view::View;
use http::Method;
use maud::{Markup, html};
use serde_json::Value;

const FIELDS: [(&str, &str, &str); 4] = [
    ("limit", "Limit scope", "a model, or team:search"),
    ("from", "From", "yesterday at 22:00"),
    ("to", "To", "now"),
    ("key", "Refund only this key", "key name"),
];

pub(crate) async fn page(view: &View) -> Page {
    let search = html! {
        form.row method="get" action="/console/requests/damage" data-plain {
            @for (name, label, hint) in FIELDS { label { (label) input name=(name) placeholder=(hint) value=[view.param(name)]; } }
            button { "Show" }
        }
    };
    let asked = FIELDS.iter().filter_map(|(name, ..)| Some(format!("{name}={}", url_segment(view.param(name)?))));
    let live = match view.param("limit") {
        None => {
            html! { p.quiet { "To see the impact of a retry loop or a wrong limit, enter the scope of the limit and a start time." } }
        }
        Some(limit) => {
            match view.admin.call(Method::GET, &format!("/damage?{}", asked.collect::<Vec<_>>().join("&")), None).await
            {
                Ok(damage) => render_impact(view, limit, &damage),
                Err(refused) => html! { p.trouble { (refused.message) } },
            }
        }
    };
    Page::new("Impact", live).with_header(search).refresh_every(0)
}

fn render_impact(view: &View, limit: &str, damage: &Value) -> Markup {
    let key = |one: &Value| {
        let of = |field: &str| one[field].as_u64().unwrap_or(0);
        let numbers = ["refused", "calls", "tokens"].map(|field| html! { (count(of(field))) });
        [html! { (text(&one["key"])) }]
            .into_iter()
            .chain(numbers)
            .chain([html! { (money(of("cost_nano_usd"))) }])
            .collect()
    };
    let quota = |one: &Value| {
        [&one["limit"]["of"], &one["limit"]["in_words"], &one["in_words"]].map(|cell| html! { (text(cell)) }).to_vec()
    };
    let (keys, quotas): (Vec<Vec<Markup>>, Vec<_>) =
        (entries(damage, "keys").map(key).collect(), entries(damage, "gives_back").map(quota).collect());
    let [from, to] = ["from", "to"].map(|field| text(&damage[field]));
    let fields = [("limit", limit), ("from", &from), ("to", &to), ("key", view.param("key").unwrap_or_default())];
    html! {
        p { "From " (time(&damage["from"])) " until " (time(&damage["to"])) ". " (text(&damage["summary"])) }
        (table(&["Key", "Rejected", "Requests", "Tokens", "Cost"], damage, &keys, &html! {}))
        h2 { "Refundable usage" }
        (table(&["Scope", "Quota", "Amount"], damage, &quotas, &html! { "None of this usage counts toward a current budget or quota." }))
        @if !quotas.is_empty() { (button(view, "post /damage", &fields, "Refund")) }
    }
}
