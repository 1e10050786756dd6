//! The Month closing tab: the closed months, and the corrections that backdated prices have caused.

use super::TITLE;
use crate::form_action::FormAction;
use crate::formatting::{cost, time};
use crate::layout::Page;
use crate::ui::{Cell, Column, Dialog, EmptyState, Field, Table, Tone, badge, dialog_link};
use crate::view::View;
use admin_api::spend::corrections::{self, MonthCorrection, PriceCorrection};
use icondata_lu::{LuHistory, LuLock};
use jiff::ToSpan;
use jiff::civil::Date;
use maud::html;

/// The number of past months that the dialog offers.
const MONTHS_MAX: usize = 36;
const COLUMNS: [Column; 7] = [
    Column::text("Time").sortable("time"),
    Column::text("Actor").sortable("actor"),
    Column::text("Model").sortable("model"),
    Column::text("Month").sortable("month"),
    Column::number("Cost before"),
    Column::number("Cost after"),
    Column::text("Recorded in"),
];

pub(super) async fn page(view: &View, today: Date) -> Page {
    let history = view.admin.fetch_optional(corrections::LIST.request()).await;
    let closed = history.as_ref().and_then(|history| history.closed_through.as_deref());
    let rows = history.as_ref().map(|history| {
        history.corrections.iter().flat_map(|all| all.months.iter().map(move |month| row(all, month))).collect()
    });
    let empty = EmptyState::new(LuHistory, "No corrections", "A price that starts in the past corrects earlier costs.");
    let past = today.first_of_month().series(-1.month()).skip(1).take(MONTHS_MAX);
    let past = past.map(|first| first.strftime("%Y-%m").to_string());
    let open: Vec<String> = past.take_while(|month| Some(month.as_str()) > closed).collect();
    let can_close = !open.is_empty() && view.can_call(&FormAction::new(&corrections::CLOSE_MONTH));
    let content = html! {
        @if history.is_some() { div.summary-card { div.summary-heading {
            div {
                h2 {
                    @if let Some(month) = closed { "Closed through " (month_name(month)) }
                    @else { "No month is closed" }
                }
                p { "Closing a month freezes its reports. Later corrections are recorded in the first open month." }
            }
            @if can_close { (dialog_link(view, "close", LuLock, "Close month")) }
        } } }
        h2 { "Price corrections" }
        (Table::new(view, "Price corrections", &COLUMNS, rows).empty(empty))
        p.hint {
            "To compare a provider's invoice with the recorded usage, run "
            code { "gateway usage reconcile openai costs.csv" } "."
        }
    };
    let dialog = (can_close && view.is_dialog_open("close")).then(|| {
        let names: Vec<String> = open.iter().map(|month| month_name(month)).collect();
        let options: Vec<(&str, &str)> = open.iter().zip(&names).map(|(month, name)| (&**month, &**name)).collect();
        let field = Field::select("Month", "month", &options).hint("All earlier months are closed too.");
        Dialog::new(view, "Close month", &FormAction::new(&corrections::CLOSE_MONTH), html! { (field) })
            .description("You cannot reopen a month.")
            .submit_label("Close month")
    });
    Page::new(TITLE, content).with_dialog(dialog)
}

/// Formats a month such as `2026-11` as `November 2026`.
fn month_name(month: &str) -> String {
    format!("{month}-01").parse::<Date>().map_or_else(|_| month.to_owned(), |first| first.strftime("%B %Y").to_string())
}

fn row(correction: &PriceCorrection, month: &MonthCorrection) -> Vec<Cell> {
    vec![
        Cell::text(&correction.at).display(time(&correction.at)),
        Cell::text(&correction.by),
        Cell::text(&correction.model),
        Cell::text(&month.month).display(html! {
            (month_name(&month.month)) @if !correction.done { " " (badge(Tone::Info, "In progress")) }
        }),
        Cell::number(month.before_nano_usd, &cost(month.before_nano_usd)),
        Cell::number(month.after_nano_usd, &cost(month.after_nano_usd)),
        Cell::text(&month_name(&month.booked_in)),
    ]
}
