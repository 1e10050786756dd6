//! The page that a signed-in user sees if a page does not exist, is denied or fails. It keeps the navigation.

use crate::admin::ConsoleError;
use crate::layout::{self, Page};
use crate::navigation::MENU;
use crate::ui::EmptyState;
use crate::view::View;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use icondata_lu::{LuCloudOff, LuLock, LuSearchX};
use maud::html;

/// Returns an error if the built page is outside the user's menu and the admin API did not return its data.
pub(crate) fn check_access(view: &View, page: Page) -> Result<Page, ConsoleError> {
    let section = view.segments.first().map_or("", String::as_str);
    let is_in_menu = MENU.iter().flat_map(|(_, entries)| *entries).any(|entry| entry.path == section);
    match view.admin.notices().first() {
        Some(notice) if is_in_menu && !view.offers_page(section) => Err(ConsoleError::forbidden(notice)),
        _ => Ok(page),
    }
}

pub(crate) fn render(view: &View, error: &ConsoleError) -> Response {
    let (title, symbol, summary) = match error.status {
        StatusCode::NOT_FOUND => ("Not found", LuSearchX, "This page does not exist"),
        StatusCode::FORBIDDEN => ("Access denied", LuLock, "You do not have access to this page"),
        status if status.is_server_error() => ("Page unavailable", LuCloudOff, "This data is unavailable right now"),
        _ => ("Request failed", LuSearchX, "This address is not valid"),
    };
    let message = EmptyState::new(symbol, summary, &error.message)
        .action(html! { a.button href="/console" { "Go to the home page" } });
    let page = Page::new(title, html! { div.data-table.error-page { (message) } }).refresh_every(0);
    (error.status, layout::full_page(view, page)).into_response()
}
