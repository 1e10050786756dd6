//! The replicas of a self-hosted model, and the capacity that is reserved for teams.

use super::controls::{Tab, heading, opener};
use crate::form_action::FormAction;
use crate::formatting::{count, time, time_or_dash};
use crate::layout::button;
use crate::ui::{Cell, Column, Dialog, EmptyState, Field, Table, Tone, badge};
use crate::view::View;
use admin_api::access::owners::ListOwnersQuery;
use admin_api::access::teams;
use admin_api::limits::replicas::{self, CapacityReservation, Replica};
use admin_api::models::definitions::ModelDetails;
use icondata_lu::{LuPlus, LuServer, LuUsers};
use maud::html;
use serde_json::Value;

const REPLICA_COLUMNS: [Column; 4] =
    [Column::text("Address"), Column::text("Status"), Column::number("Requests"), Column::number("KV cache tokens")];
const RESERVATION_COLUMNS: [Column; 5] = [
    Column::text("Team"),
    Column::text("Period"),
    Column::number("Share"),
    Column::number("Running requests"),
    Column::number("Actions"),
];

/// The content is empty for a model without replicas.
pub(super) async fn section<'a>(view: &'a View, model: &ModelDetails) -> Tab<'a> {
    if model.set.get("replicas").is_none_or(Value::is_null) {
        return Tab { content: html! {}, dialog: None };
    }
    let set = view.admin.fetch_optional(replicas::GET.request().at(&model.summary.name)).await;
    let call = FormAction::at(&replicas::RESERVE, &model.summary.name);
    let reservation = |reservation: &CapacityReservation| {
        let CapacityReservation { team, percent, from, until, running, .. } = reservation;
        let fields = [("team", team.as_str()), ("percent:count", "0"), ("from", from.as_deref().unwrap_or_default())];
        vec![
            Cell::text(team),
            Cell::markup(html! {
                @if let Some(from) = from { (time(from)) " to " (time_or_dash(until.as_ref())) } @else { "Permanent" }
            }),
            Cell::number(*percent, &format!("{percent}%")),
            Cell::number(*running, &count(*running)),
            Cell::markup(button(view, &call, &fields, "Cancel reservation")),
        ]
    };
    let replicas = set.as_ref().map(|set| set.replicas.iter().map(replica_row).collect());
    let reservations = set.as_ref().map(|set| set.guarantees.iter().map(reservation).collect());
    let summary = set
        .as_ref()
        .map(|set| format!("{} ready, {} desired. Queued requests: {}.", set.ready, set.wanted, count(set.waiting)));
    let can_reserve = view.can_call(&call);
    let reserve = html! { @if can_reserve { (opener(view, "reserve", LuPlus, "Reserve capacity")) } };
    let content = html! {
        (heading("Replicas", &summary.unwrap_or_default(), &html! {}))
        @if let Some(problem) = set.as_ref().and_then(|set| set.problem.as_ref()) {
            p.trouble { "The list may be outdated: " (problem) }
        }
        (Table::new(view, "Replicas", &REPLICA_COLUMNS, replicas).prefix("replicas_")
            .empty(EmptyState::new(LuServer, "No replicas found", "Discovered replicas will appear here.")))
        (heading("Reserved capacity", "Other teams can use reserved capacity while it is idle.", &reserve))
        (Table::new(view, "Reserved capacity", &RESERVATION_COLUMNS[..if can_reserve { 5 } else { 4 }], reservations)
            .prefix("reservations_")
            .empty(EmptyState::new(LuUsers, "No reservations", "All teams share the capacity of this model.")))
    };
    let dialog = if view.is_dialog_open("reserve") { Some(reserve_dialog(view, &call).await) } else { None };
    Tab { content, dialog }
}

async fn reserve_dialog<'a>(view: &'a View, call: &FormAction) -> Dialog<'a> {
    let teams = view.admin.fetch_optional(teams::LIST.with_query(&ListOwnersQuery::default())).await;
    let names = teams.into_iter().flat_map(|list| list.teams).map(|team| team.name).collect();
    let fields = html! {
        div.field-row {
            (Field::picker("Team", "team", names).required())
            (Field::input("Share (%)", "percent:count").required().placeholder("50"))
        }
        div.field-row {
            (Field::input("From", "from").placeholder("Now").hint("For example, tuesday 22:00."))
            (Field::input("Until", "until").placeholder("No end").hint("For example, 06:00."))
        }
    };
    Dialog::new(view, "Reserve capacity", call, fields)
        .description("A reservation that cannot be guaranteed is rejected.")
        .submit_label("Reserve capacity")
}

fn replica_row(replica: &Replica) -> Vec<Cell> {
    let (tone, state) = match replica.state.as_str() {
        "ready" => (Tone::Success, "Ready"),
        "failing" => (Tone::Danger, "Failing"),
        "starting" => (Tone::Info, "Starting"),
        "leaving" => (Tone::Neutral, "Leaving"),
        other => (Tone::Neutral, other),
    };
    let used = |used: u64, total: Option<u64>| {
        let total = total.map(|total| format!(" of {}", count(total))).unwrap_or_default();
        Cell::number(used, &format!("{}{total}", count(used)))
    };
    vec![
        Cell::text(&replica.address),
        Cell::markup(
            html! { (badge(tone, state)) @if let Some(problem) = &replica.problem { div.small { (problem) } } },
        ),
        used(replica.running, Some(replica.slots)),
        used(replica.kv_held_tokens, replica.kv_tokens),
    ]
}
