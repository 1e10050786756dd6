//! The Impact tab: the keys that were rejected or charged under one limit, with a dialog that refunds their usage.

use super::labels::{failure, object_link, owner_link};
use super::search::Period;
use crate::filters::{Filter, FilterBar, Input};
use crate::form_action::FormAction;
use crate::formatting::{count, money, plural, time};
use crate::layout::Page;
use crate::ui::{Cell, Column, Dialog, EmptyState, Table, dialog_link};
use crate::view::View;
use admin_api::diagnostics::impact::{self, ImpactReport, ImpactSelection, KeyImpact, QuotaRefund};
use icondata_lu::{LuGauge, LuSearchX, LuUndo2};
use maud::{Markup, html};

const FILTERS: [Filter; 2] = [
    Filter::pinned("limit", "Model, key, team or user", Input::Name("scope")),
    Filter::pinned("key", "Refund only this key", Input::Name("key")),
];

const KEY_COLUMNS: [Column; 6] = [
    Column::text("API key").sortable("key"),
    Column::number("Rejected").sortable("rejected"),
    Column::number("Delayed").sortable("delayed"),
    Column::number("Requests").sortable("requests"),
    Column::number("Tokens").sortable("tokens"),
    Column::number("Cost").sortable("cost"),
];
const REFUND_COLUMNS: [Column; 3] = [Column::text("Owner"), Column::text("Limit"), Column::number("Amount")];

pub(super) async fn page(view: &View, tabs: &Markup) -> Page {
    let period = Period::new(view);
    let header = html! { (tabs) div.log-toolbar { (FilterBar::new(view, &period.with_filters(&FILTERS))) } };
    let page = |live, refund_button: Markup| {
        let actions = html! { @if let Some(picker) = &period.picker { (picker) } (refund_button) };
        Page::new("Logs", live).with_header(header).with_actions(actions).refresh_every(0)
    };
    let Some(limit) = view.owned_param("limit") else {
        let description = "See which keys its limits rejected or charged, e.g. during a retry loop, and refund them.";
        let empty = EmptyState::new(LuGauge, "Select a model, key, team or user", description);
        return page(html! { div.data-table { (empty) } }, html! {});
    };
    let selection = ImpactSelection { limit: Some(limit), key: view.owned_param("key"), time: period.api.clone() };
    let report = match view.admin.call(impact::GET.with_query(&selection)).await {
        Ok(report) => report,
        Err(error) => return page(failure("The impact cannot be calculated", &error), html! {}),
    };
    let can_refund = !report.gives_back.is_empty() && view.can_call(&FormAction::new(&impact::REFUND));
    let button = html! { @if can_refund { (dialog_link(view, "refund", LuUndo2, "Refund usage")) } };
    let dialog = (can_refund && view.is_dialog_open("refund")).then(|| refund_dialog(view, &report));
    page(render(view, &report), button).with_dialog(dialog)
}

fn render(view: &View, report: &ImpactReport) -> Markup {
    let key_row = |key: &KeyImpact| {
        let name = Cell::text(&key.key).display(object_link(view, "key", &key.key_id, &key.key));
        let counts = [key.refused, key.waited, key.calls, key.tokens].map(|value| Cell::number(value, &count(value)));
        let cost = Cell::number(key.cost_nano_usd, &money(key.cost_nano_usd));
        [name].into_iter().chain(counts).chain([cost]).collect()
    };
    let refund_row = |refund: &QuotaRefund| {
        let owner = Cell::markup(owner_link(view, &refund.limit.of));
        vec![owner, Cell::text(&refund.limit.in_words), Cell::text(&refund.in_words)]
    };
    let keys = Table::new(view, "Affected keys", &KEY_COLUMNS, Some(report.keys.iter().map(key_row).collect()))
        .empty(EmptyState::new(LuSearchX, "No affected keys", "Select a longer time range."));
    let refunds = Some(report.gives_back.iter().map(refund_row).collect());
    let description = "None of this usage counts toward a current budget or quota.";
    let refunds = Table::new(view, "Refundable usage", &REFUND_COLUMNS, refunds)
        .prefix("refunds_")
        .empty(EmptyState::new(LuUndo2, "Nothing to refund", description));
    html! {
        div.log-section {
            h2 { "Affected keys" }
            p.quiet {
                (time(&report.from)) " to " (time(&report.to)) ". " (report.summary)
                @if report.more_keys > 0 { " The list omits " (plural(report.more_keys, "key")) " with a lower cost." }
            }
            (keys)
        }
        div.log-section {
            h2 { "Refundable usage" }
            @if report.calls_given_back_before > 0 {
                p.quiet { "Already refunded: " (plural(report.calls_given_back_before, "request")) "." }
            }
            (refunds)
        }
    }
}

fn refund_dialog<'a>(view: &'a View, report: &ImpactReport) -> Dialog<'a> {
    let selection = [
        ("limit", view.param("limit")),
        ("key", view.param("key")),
        ("from", Some(&report.from)),
        ("to", Some(&report.to)),
    ];
    let fields = html! {
        @for (name, value) in selection { input type="hidden" name=(name) value=[value]; }
        dl { @for refund in &report.gives_back {
            dt { (refund.limit.of) ", " (refund.limit.in_words) } dd { strong { (refund.in_words) } }
        } }
    };
    Dialog::new(view, "Refund usage", &FormAction::new(&impact::REFUND), fields)
        .description("These amounts become available again. Usage reports do not change. You cannot undo a refund.")
        .submit_label("Refund usage")
}
