//! `/api/v1/admin/events`: follows the Raft log, and shows the state of the ledger at an earlier index. Any node can
//! respond from its own disk.

use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{Input, Outcome, Reply};
use crate::input::period::parse_bound;
use crate::routes::access::audit_log::scope_by_id;
use crate::state::Admin;
use admin_api::cluster::events::{
    EventPage, ListEventsQuery, PAGE_SIZE, PastClusterState, PastClusterStateQuery, PastQuotaState,
};
use axum::extract::State;
use engine::admission::session_names::display_name;
use ledger::model::{Scope, ScopeKind};
use std::time::Duration;
use store::format::parse_id;

pub(crate) async fn list(State(admin): State<Admin>, input: Input<ListEventsQuery>) -> Outcome<EventPage> {
    let ListEventsQuery { from, last, wait_ms } = input.query()?;
    let wait = Duration::from_millis(wait_ms.unwrap_or(0));
    let page = admin.capacity.events_since(from, last.unwrap_or(0), PAGE_SIZE, wait).await?;
    Ok(Reply::ok(&page))
}

pub(crate) async fn state_at(
    State(admin): State<Admin>,
    PathName(at): PathName,
    input: Input<PastClusterStateQuery>,
) -> Outcome<PastClusterState> {
    let PastClusterStateQuery { all_quotas, names } = input.query()?;
    let problem = || {
        AdminError::invalid(
            "index",
            "The position in the event log must be an event number or a time, \
         e.g. 42 or 2026-11-23T10:00:00Z.",
        )
    };
    let index = match at.parse() {
        Ok(index) => index,
        Err(_) => {
            let moment = parse_bound(at.trim(), &admin.quotas.calendar).ok_or_else(problem)?;
            admin.capacity.index_at(moment.wall_us).await?
        }
    };
    let mut state = admin.capacity.ledger_at(index, all_quotas).await?;
    if names {
        add_names(&admin, &mut state.quotas).await;
    }
    Ok(Reply::ok(&state))
}

async fn add_names(admin: &Admin, quotas: &mut [PastQuotaState]) {
    let session_name = |scope: &str| {
        let id = parse_id(scope.strip_prefix("session:")?)?;
        Some(display_name(&admin.sessions.get(Scope { kind: ScopeKind::Session, id })?))
    };
    let mut scopes: Vec<Scope> = quotas.iter().filter_map(|quota| scope_by_id(&quota.scope)).collect();
    scopes.dedup();
    let names = admin.identity.names(&scopes).await;
    for quota in quotas {
        let owner = scope_by_id(&quota.scope).and_then(|scope| names.get(&scope).cloned());
        quota.name = owner.or_else(|| session_name(&quota.scope));
    }
}
