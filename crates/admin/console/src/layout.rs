//! What all pages have in common: the frame, tables, and buttons that do something.

use crate::admin::Refused;
use crate::view::View;
use axum::response::{Html, IntoResponse, Response};
use http::StatusCode;
use maud::{DOCTYPE, Markup, PreEscaped, html};
use serde_json::Value;

/// A page: what goes on by itself, and below it what people type into.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) title: String,
    /// What narrows the page.
    above: Markup,
    pub(crate) live: Markup,
    pub(crate) still: Markup,
    /// How often it looks again while it is open; 0 is never.
    pub(crate) every_s: u64,
}

impl Page {
    pub(crate) fn new(title: &str, live: Markup) -> Self {
        let nothing = || PreEscaped(String::new());
        Self { title: title.to_owned(), above: nothing(), live, still: nothing(), every_s: 2 }
    }

    pub(crate) fn below(self, above: Markup) -> Self {
        Self { above, ..self }
    }

    pub(crate) fn with(self, still: Markup) -> Self {
        Self { still, ..self }
    }

    pub(crate) fn every(self, every_s: u64) -> Self {
        Self { every_s, ..self }
    }

    /// The live part, with what could not be had now.
    pub(crate) fn live(&self, view: &View) -> Markup {
        html! {
            @for trouble in view.admin.troubles() { p.trouble role="status" { (trouble) } }
            (self.live)
        }
    }
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let title = if self.status == StatusCode::NOT_FOUND { "Not found" } else { "This was not done" };
        let body = html! {
            div.door {
                h1 { (title) }
                p #refusal role="alert" { (self.message) }
                p { a href="/console" { "To the first page" } }
            }
        };
        (self.status, bare(title, &body)).into_response()
    }
}

fn document(title: &str, body: &Markup) -> Html<String> {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (title) " · Tokligence" }
                link rel="icon" href="data:,";
                link rel="stylesheet" href=(concat!("/console/style.css?v=", env!("CARGO_PKG_VERSION")));
                script defer src=(concat!("/console/console.js?v=", env!("CARGO_PKG_VERSION"))) {}
            }
            body { (body) }
        }
    };
    Html(page.into_string())
}

/// A page without the menu.
pub(crate) fn bare(title: &str, body: &Markup) -> Html<String> {
    document(title, &html! { main #main { (body) } })
}

pub(crate) fn whole(view: &View, page: Page) -> Html<String> {
    let here = view.parts.first().map_or("", String::as_str);
    let body = html! {
        a.skip href="#main" { "To the content" }
        nav aria-label="Pages" {
            strong { "Tokligence" }
            @if view.offers("people") {
                form method="get" action="/console/find" role="search" aria-label="Everything" data-plain {
                    input #find type="search" name="q" aria-label="Search" aria-keyshortcuts="Control+K Meta+K" placeholder="Search (Ctrl K)"
                        value=[view.asked("q")] autocomplete="off";
                }
            }
            @for (path, name) in view.menu() {
                @let address = if path.is_empty() { "/console".to_owned() } else { format!("/console/{path}") };
                a href=(address) aria-current=[(path == here).then_some("page")] { (name) }
            }
            form method="post" action="/console/sign-out" data-plain { button.link { "Sign out" } }
        }
        main #main data-time-zone=(view.calendar.name()) {
            h1 { (page.title) }
            p #lost role="status" hidden { "This node does not answer. What stands here is from before; the page goes on by itself." }
            (page.above)
            div #live data-live=[(page.every_s > 0).then_some(page.every_s)] { (page.live(view)) }
            (page.still)
        }
    };
    document(&page.title, &body)
}

/// Heads of columns whose digits stand below each other.
const NUMBERS: [&str; 12] = [
    "Succeeded",
    "Provider errors",
    "Interrupted",
    "Rejected",
    "Unreachable",
    "Cost",
    "Tokens",
    "Calls",
    "Took",
    "Waiting",
    "Longest",
    "Requests",
];

/// A table; without a row it says what to do first, and nothing where nothing is known.
pub(crate) fn table(head: &[&str], from: &Value, rows: &[Vec<Markup>], empty: &Markup) -> Markup {
    let is_number = |name: &str| NUMBERS.contains(&name);
    // A phone has no room for more texts side by side: there each row is a card.
    let has_cards = head.iter().filter(|name| !is_number(name)).count() > 3 || head.len() > 7;
    html! {
        @if !rows.is_empty() {
            div.wide { table.cards[has_cards] {
                thead { tr { @for name in head {
                    @if name.is_empty() { td {} } @else { th.number[is_number(name)] scope="col" { (name) } }
                } } }
                tbody { @for row in rows { tr { @for (name, cell) in head.iter().zip(row) {
                    td class=[is_number(name).then_some("number")] data-head=[has_cards.then_some(name)] { (cell) }
                } } } }
            } }
        } @else if from.is_null() { p.quiet { "Unknown for now." } }
        @else { p.quiet { (empty) } }
    }
}

/// The entries of a list in an answer.
pub(crate) fn entries<'a>(answer: &'a Value, name: &str) -> impl Iterator<Item = &'a Value> {
    answer[name].as_array().into_iter().flatten()
}

/// A form that calls an admin route and comes back. A field's name says its kind behind a colon: see [`crate::call`].
///
/// Whoever only looks sees none, but of what is their own.
pub(crate) fn form(view: &View, call: &str, fields: &Markup) -> Markup {
    if !view.may_call(call) {
        return html! {};
    }
    html! {
        form method="post" action="/console/call" {
            input type="hidden" name="_call" value=(call);
            input type="hidden" name="_back" value=(view.address());
            (fields)
            output role="alert" {}
        }
    }
}

/// A button that calls an admin route.
pub(crate) fn button(view: &View, call: &str, fields: &[(&str, &str)], name: &str) -> Markup {
    form(
        view,
        call,
        &html! {
            @for (field, value) in fields { input type="hidden" name=(field) value=(value); }
            button { (name) }
        },
    )
}

/// A field with its label.
pub(crate) fn field(label: &str, name: &str, hint: &str) -> Markup {
    html! { label { (label) input name=(name) placeholder=(hint) autocomplete="off"; } }
}

pub(crate) fn required(label: &str, name: &str, hint: &str) -> Markup {
    html! { label { (label) input name=(name) placeholder=(hint) autocomplete="off" required; } }
}
