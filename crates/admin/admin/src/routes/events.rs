//! `/api/v1/admin/events`: the log as it grows, and the ledger as it was at an index. Any node answers, from its own disk.

use super::Admin;
use super::fields::{Fields, PathName};
use super::period::moment;
use crate::error::{AdminError, json};
use axum::extract::State;
use axum::response::Response;
use http::{StatusCode, Uri};
use std::time::Duration;

/// Entries in one answer.
const PAGE: usize = 500;

/// The longest that an answer waits for something to happen.
const WAIT_MAX: u64 = 30_000;

pub(super) async fn since(State(admin): State<Admin>, uri: Uri) -> Result<Response, AdminError> {
    let mut query = Fields::of_query(&uri)?;
    let (from, last) = (query.limit("from")?, query.whole("last", PAGE as u64)?);
    let wait_ms = query.whole("wait_ms", WAIT_MAX)?;
    query.done()?;
    let wait = Duration::from_millis(wait_ms.unwrap_or(0));
    let page = admin.capacity.events_since(from, last.unwrap_or(0), PAGE, wait).await?;
    Ok(json(StatusCode::OK, &page))
}

pub(super) async fn at(State(admin): State<Admin>, PathName(at): PathName) -> Result<Response, AdminError> {
    let problem = || AdminError::invalid("index", "must be a place in the log, or a moment as 2026-11-23T10:00:00Z");
    let index = match at.parse() {
        Ok(index) => index,
        Err(_) => {
            let moment = moment(at.trim(), &admin.quotas.calendar).ok_or_else(problem)?;
            admin.capacity.index_at(moment.wall_us).await?
        }
    };
    Ok(json(StatusCode::OK, &admin.capacity.ledger_at(index).await?))
}
