//! The Search page, which finds keys, users, teams, models and requests by name or ID.

use crate::admin::url_segment;
use crate::confirmation::LISTS;
use crate::formatting::text;
use crate::layout::{Page, entries, table};
use crate::requests;
use crate::view::View;
use futures_util::future::join_all;
use maud::{Markup, html};
use serde_json::Value;

/// The maximum number of results per type. The type's own page lists all results.
const RESULTS_MAX: usize = 10;

pub(crate) async fn page(view: &View) -> Page {
    let Some(asked) = view.param("q") else {
        return Page::new("Search", html! { p.quiet { "Enter part of a name, or a request ID." } }).refresh_every(0);
    };
    if asked.starts_with("req_") && view.offers_page("requests") {
        return requests::detail_page(view, asked).await;
    }
    let lists =
        join_all(LISTS.map(async |(_, list, _)| view.admin.get(&format!("/{list}?find={}", url_segment(asked))).await));
    let models = async { if view.offers_page("models") { view.admin.get("/models").await } else { Value::Null } };
    let (lists, models) = tokio::join!(lists, models);
    let mut rows: Vec<Vec<Markup>> = Vec::new();
    for ((kind, list, _), found) in LISTS.iter().zip(&lists) {
        for one in entries(found, list).take(RESULTS_MAX) {
            let address = format!("/console/people/{}", url_segment(&format!("{kind}:{}", text(&one["id"]))));
            rows.push(vec![
                html! { a href=(address) { (text(&one["name"])) } },
                html! { (kind) },
                html! { (text(&one["team"])) },
            ]);
        }
        if entries(found, list).count() > RESULTS_MAX {
            let address = format!("/console/people?show={list}&find={}", url_segment(asked));
            rows.push(vec![html! { a href=(address) { "Show all matches" } }, html! { (kind) }, html! {}]);
        }
    }
    let names = entries(&models, "models").map(|model| text(&model["name"]));
    let wanted = asked.to_lowercase();
    for name in names.filter(|name| name.to_lowercase().contains(&wanted)).take(RESULTS_MAX) {
        let link = html! { a href=(format!("/console/models/{}", url_segment(&name))) { (name) } };
        rows.push(vec![link, html! { "model" }, html! { "–" }]);
    }
    let empty = html! { "No key, user, team or model has " strong { (asked) } " in its name." };
    Page::new("Search", table(&["Name", "Type", "Team"], &lists[0], &rows, &empty)).refresh_every(0)
}
