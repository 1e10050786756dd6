//! One search for all that has a name or an id: keys, people, teams, models and requests.

use crate::admin::part;
use crate::frame::{Page, entries, table};
use crate::question::LISTS;
use crate::requests;
use crate::view::View;
use crate::written::text;
use futures_util::future::join_all;
use maud::{Markup, html};
use serde_json::Value;

/// Lines of each kind; its own page has them all.
const SHOWN: usize = 10;

pub(crate) async fn page(view: &View) -> Page {
    let Some(asked) = view.asked("q") else {
        return Page::new("Search", html! { p.quiet { "Type a part of a name, or the id of a request." } }).every(0);
    };
    if asked.starts_with("req_") && view.offers("requests") {
        return requests::one(view, asked).await;
    }
    let lists =
        join_all(LISTS.map(async |(_, list, _)| view.admin.get(&format!("/{list}?find={}", part(asked))).await));
    let models = async { if view.offers("models") { view.admin.get("/models").await } else { Value::Null } };
    let (lists, models) = tokio::join!(lists, models);
    let mut rows: Vec<Vec<Markup>> = Vec::new();
    for ((kind, list, _), found) in LISTS.iter().zip(&lists) {
        let called = if *kind == "user" { "person" } else { kind };
        for one in entries(found, list).take(SHOWN) {
            let address = format!("/console/people/{}", part(&format!("{kind}:{}", text(&one["id"]))));
            rows.push(vec![
                html! { a href=(address) { (text(&one["name"])) } },
                html! { (called) },
                html! { (text(&one["team"])) },
            ]);
        }
        if entries(found, list).count() > SHOWN {
            let address = format!("/console/people?show={list}&find={}", part(asked));
            rows.push(vec![html! { a href=(address) { "All that are called so" } }, html! { (called) }, html! {}]);
        }
    }
    let names = entries(&models, "models").map(|model| text(&model["name"]));
    let wanted = asked.to_lowercase();
    for name in names.filter(|name| name.to_lowercase().contains(&wanted)).take(SHOWN) {
        let link = html! { a href=(format!("/console/models/{}", part(&name))) { (name) } };
        rows.push(vec![link, html! { "model" }, html! { "–" }]);
    }
    let empty = html! { "No key, person, team or model has " strong { (asked) } " in its name." };
    Page::new("Search", table(&["Name", "Is a", "Team"], &lists[0], &rows, &empty)).every(0)
}
