//! The Logs page and its tabs, and the page of one request.

mod capture;
mod conversation;
mod detail;
mod export;
mod fallback;
mod histogram;
mod impact;
mod labels;
mod limit_fix;
mod list;
mod recommendations;
pub(crate) mod rows;
mod search;
mod session_timeline;
mod sessions;
mod timeline;

pub(crate) use detail::page as detail_page;

use crate::Console;
use crate::layout::Page;
use crate::ui::Tabs;
use crate::view::View;
use axum::Router;
use axum::routing::{get, post};
use maud::{Markup, html};

const TABS: [(&str, &str); 5] = [
    ("requests", "Requests"),
    ("sessions", "Sessions"),
    ("capture", "Content capture"),
    ("recommendations", "Recommendations"),
    ("impact", "Impact"),
];

/// Returns the routes that are not pages.
pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/console/content", post(conversation::serve))
        .route("/console/files/requests.csv", get(export::serve))
        .route("/console/files/requests.jsonl", get(export::serve))
}

pub(crate) async fn page(view: &View) -> Page {
    if let Some(id) = view.param("id") {
        return detail_page(view, id).await;
    }
    // The other tabs cover all teams.
    let tabs: Markup = html! { @if search::sees_all(view) { (Tabs::new(view, &TABS)) } };
    match Tabs::new(view, &TABS).selected() {
        "sessions" => sessions::page(view, &tabs).await,
        "capture" => capture::page(view, tabs).await,
        "recommendations" => recommendations::page(view, tabs).await,
        "impact" => impact::page(view, &tabs).await,
        _ => list::page(view, &tabs).await,
    }
}
