//! `/api/v1/admin/events`: follows the Raft log, and shows the state of the ledger at an earlier index. Any node can
//! respond from its own disk.

use super::Admin;
use super::fields::{Fields, PathName};
use super::period::parse_bound;
use crate::error::{AdminError, json};
use axum::extract::State;
use axum::response::Response;
use http::{StatusCode, Uri};
use std::time::Duration;

/// The maximum number of entries in one response.
const PAGE_SIZE: usize = 500;

/// The maximum time that a request waits for a new event, in milliseconds.
const WAIT_MAX: u64 = 30_000;

pub(super) async fn list(State(admin): State<Admin>, uri: Uri) -> Result<Response, AdminError> {
    let mut query = Fields::from_query(&uri)?;
    let from = query.limit("from")?;
    let last = query.unsigned("last", PAGE_SIZE as u64)?;
    let wait_ms = query.unsigned("wait_ms", WAIT_MAX)?;
    query.finish()?;
    let wait = Duration::from_millis(wait_ms.unwrap_or(0));
    let page = admin.capacity.events_since(from, last.unwrap_or(0), PAGE_SIZE, wait).await?;
    Ok(json(StatusCode::OK, &page))
}

pub(super) async fn ledger_at(State(admin): State<Admin>, PathName(at): PathName) -> Result<Response, AdminError> {
    let problem = || AdminError::invalid("index", "Specify a log index or a time, e.g. 2026-11-23T10:00:00Z.");
    let index = match at.parse() {
        Ok(index) => index,
        Err(_) => {
            let moment = parse_bound(at.trim(), &admin.quotas.calendar).ok_or_else(problem)?;
            admin.capacity.index_at(moment.wall_us).await?
        }
    };
    Ok(json(StatusCode::OK, &admin.capacity.ledger_at(index).await?))
}
