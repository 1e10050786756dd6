//! The answer cache of a key or a team, on its page.

use crate::frame::{button, entries, field, form};
use crate::view::View;
use crate::written::{count, text, time};
use maud::{Markup, html};

/// Nothing for a person, and for whoever may not change it.
pub(crate) async fn section(view: &View, kind: &str, id: &str) -> Markup {
    let (scope, address) = (format!("{kind}:{id}"), format!("/caches/{kind}:{id}"));
    if kind == "user" || !view.may_call(&format!("put {address}")) {
        return html! {};
    }
    let all = view.admin.get("/caches").await;
    let own = entries(&all, "caches").find(|cache| cache["scope"] == *scope);
    html! { section { h2 { "Answer cache" }
        @if let Some(cache) = own {
            p { (count(cache["answers"].as_u64().unwrap_or(0))) " answers since " (time(&cache["begun_at"])) ", each given again for "
                (text(&cache["ttl_s"])) " seconds, at " (text(&cache["price_percent"])) " % of its price." }
            div.row {
                (button(view, &format!("delete {address}/answers"), &[], "Clear it"))
                (button(view, &format!("delete {address}"), &[], "Turn it off"))
            }
        } @else { p.quiet { "Off. With one, the same request gets the stored answer; none with tools does." } }
        (form(view, &format!("put {address}"), &html! { div.row {
            (field("Kept for seconds", "ttl_s:count", "86400"))
            (field("Percent of the price", "price_percent:count", "0"))
            (field("For these models", "models:texts", "all"))
            button { @if own.is_some() { "Change and clear it" } @else { "Turn it on" } }
        } }))
    } }
}
