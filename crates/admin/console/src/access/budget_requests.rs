//! Budget requests: the form and the list of a developer, and the page on which approvers decide.

use super::limit_names::label;
use super::parts::{dialog_button, section_heading};
use crate::form_action::FormAction;
use crate::formatting::{money, time};
use crate::layout::{self, Page};
use crate::navigation::scope_url;
use crate::ui::{Cell, Column, Dialog, EmptyState, Field, Table, Tone, badge};
use crate::view::View;
use admin_api::access::me::CallerLimit;
use admin_api::limits::budget_requests::{self as api, BudgetRequest, BudgetSpend};
use icondata_lu::LuHandCoins;
use maud::{Markup, Render, html};

/// The start of the dialog's name. The scope of the budget follows it, in the links that rejections contain.
const DIALOG: &str = "budget:";
/// The percentage of a budget from which the page warns, as Claude Code does.
const WARNING_PERCENT: u128 = 75;
const OWN_SHOWN: usize = 5;
const REQUEST: Column = Column::text("Request");
const REASON: Column = Column::text("Reason");
const STATUS: Column = Column::text("Status");
const COLUMNS: [Column; 5] = [Column::text("Requester"), REQUEST, REASON, Column::text("Spend"), STATUS];

/// Returns the budgets that a request can raise.
fn raisable(limits: &[CallerLimit]) -> impl Iterator<Item = &CallerLimit> {
    let is_budget = |limit: &CallerLimit| limit.quota.as_ref().is_some_and(|quota| quota.contains("nano_usd"));
    limits.iter().filter(move |limit| is_budget(limit) && limit.models.is_none() && limit.soft != Some(true))
}

fn scope_of(limit: &CallerLimit) -> String {
    format!("{}:{}", limit.whose.of, limit.whose.name)
}

fn owner_title(scope: &str) -> String {
    match scope.split_once(':') {
        Some(("key", _)) => "Your API key's budget".to_owned(),
        // The budget can also belong to a parent team.
        Some(("team", name)) => format!("Team {name}'s budget"),
        _ => "Your personal budget".to_owned(),
    }
}

pub(super) fn button(view: &View, limits: &[CallerLimit]) -> Markup {
    html! { @if raisable(limits).next().is_some() { (dialog_button(view, DIALOG, "Request more budget")) } }
}

pub(super) fn warning(view: &View, limits: &[CallerLimit]) -> Markup {
    let percent = |limit: &CallerLimit| u128::from(limit.used.unwrap_or(0)) * 100 / u128::from(limit.limit.max(1));
    let fullest = raisable(limits).max_by_key(|limit| percent(limit)).filter(|limit| percent(limit) >= WARNING_PERCENT);
    html! { @if let Some(limit) = fullest {
        @let scope = scope_of(limit);
        p.notice {
            (owner_title(&scope)) " is " (percent(limit)) "% used. "
            a href=(view.url_with(&[("dialog", &format!("{DIALOG}{scope}"))])) { "Request an increase" }
        }
    } }
}

pub(super) fn dialog<'a>(view: &'a View, limits: &[CallerLimit]) -> Option<Dialog<'a>> {
    let mut scopes: Vec<String> = match view.dialog_after(DIALOG)? {
        "" => raisable(limits).map(scope_of).collect(),
        scope => vec![scope.to_owned()],
    };
    scopes.dedup();
    let titles: Vec<String> = scopes.iter().map(|scope| owner_title(scope)).collect();
    let options: Vec<(&str, &str)> =
        scopes.iter().zip(&titles).map(|(scope, title)| (scope.as_str(), title.as_str())).collect();
    let fields = html! {
        div.field-row {
            (Field::select("Budget", "scope", &options))
            (Field::input("Additional amount ($)", "amount_nano_usd:dollars").required())
        }
        (Field::text_area("Reason", "reason").required())
    };
    let dialog = Dialog::new(view, "Request more budget", &FormAction::new(&api::CREATE), fields);
    Some(dialog.description("An approved increase lasts until the budget resets.").submit_label("Send request"))
}

pub(super) async fn own_section(view: &View) -> Markup {
    let requests = view.admin.fetch_optional(api::LIST_OWN.request()).await.unwrap_or_default().requests;
    let row = |request| vec![request_cell(request), Cell::text(&request.reason), Cell::markup(status(request))];
    let rows = requests.iter().take(OWN_SHOWN).map(row).collect();
    html! { @if !requests.is_empty() {
        (section_heading("Your budget requests", &html! {}))
        div.limit-table { (Table::new(view, "Your budget requests", &[REQUEST, REASON, STATUS], Some(rows)).prefix("asked_")) }
    } }
}

pub(crate) async fn page(view: &View) -> Page {
    let list = view.admin.fetch_optional(api::LIST.request()).await;
    let row = |request: &BudgetRequest| {
        let can_decide = request.status == "pending" && (!view.is_lead() || request.approver == "team_lead");
        let decision = html! { @if can_decide && !view.is_read_only() { div.key-actions {
            (layout::button(view, &FormAction::at(&api::APPROVE, &request.id), &[], "Approve"))
            (layout::button(view, &FormAction::at(&api::DECLINE, &request.id), &[], "Decline"))
        } } @else { (status(request)) } };
        vec![
            Cell::markup(html! { (request.requester) div.small { (time(&request.created_at)) } }),
            request_cell(request),
            Cell::text(&request.reason),
            request.spend.as_ref().map_or_else(|| Cell::optional(None), |spend| spend_cell(&request.scope, spend)),
            Cell::markup(decision),
        ]
    };
    let rows = list.as_ref().map(|list| list.requests.iter().map(row).collect());
    let empty = EmptyState::new(LuHandCoins, "No budget requests", "A rejection links users to the request form.");
    Page::new("Budget requests", Table::new(view, "Budget requests", &COLUMNS, rows).empty(empty).render())
        .with_description("An approved increase lasts until the budget resets.")
        .refresh_every(30)
}

fn request_cell(request: &BudgetRequest) -> Cell {
    let kind = request.scope.split(':').next().unwrap_or_default();
    Cell::markup(html! {
        "+" (money(request.amount_nano_usd))
        div.small { (label(&request.quota)) " of " (kind) " " (request.name) }
    })
}

fn spend_cell(scope: &str, spend: &BudgetSpend) -> Cell {
    Cell::markup(html! {
        a href=(scope_url(scope)) { (money(spend.budget.used)) " of " (money(spend.budget.limit)) }
        div.small { "Last 7 days: " (money(spend.last_7_days_nano_usd)) }
        @if let Some(forecast) = spend.forecast_nano_usd { div.small { "Forecast for this period: " (money(forecast)) } }
    })
}

fn status(request: &BudgetRequest) -> Markup {
    match request.status.as_str() {
        "pending" if request.approver == "team_lead" => badge(Tone::Warning, "Waiting for a team lead"),
        "pending" => badge(Tone::Warning, "Waiting for an admin"),
        "approved" => badge(Tone::Success, "Approved"),
        "declined" => badge(Tone::Danger, "Declined"),
        _ => badge(Tone::Neutral, "Expired"),
    }
}
