//! `/api/v1/admin/cluster`: who is in the group, where each member stands, and changes of that.

use super::Admin;
use super::fields::{Fields, PathName};
use super::who::Who;
use crate::cluster::{ClusterChange, ClusterStatus};
use crate::error::{AdminError, json};
use crate::file_differences::FINDING;
use crate::shared_settings::KEPT_ROWS;
use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::header::CONTENT_TYPE;
use http::{StatusCode, Uri};
use std::collections::BTreeMap;

type Changed = Result<Json<ClusterStatus>, AdminError>;

/// With `thorough=true` every member first looks at every row of its ledger.
pub(super) async fn status(State(admin): State<Admin>, uri: Uri) -> Changed {
    let mut query = Fields::of_query(&uri)?;
    let thorough = query.flag("thorough")?;
    query.done()?;
    let newest_version = admin.telemetry.newest_version();
    let file_differences = admin.app.notices().remove(FINDING).unwrap_or_default();
    Ok(Json(ClusterStatus { newest_version, file_differences, ..admin.capacity.survey(thorough).await }))
}

/// What the makers of the gateway get.
pub(super) async fn telemetry(State(admin): State<Admin>) -> Response {
    json(StatusCode::OK, &admin.telemetry.shown())
}

/// The ledger in one file; with `whole`, what a cluster needs beside it, too. Any node gives it, with or without a leader.
pub(super) async fn backup(State(admin): State<Admin>, uri: Uri) -> Result<Response, AdminError> {
    let mut query = Fields::of_query(&uri)?;
    let whole = query.flag("whole")?;
    query.done()?;
    let mut files = BTreeMap::new();
    if whole {
        files = admin.settings.files().await.map_err(|cause| {
            tracing::error!(%cause, "the settings cannot be read for a backup");
            AdminError::Internal
        })?;
        // Before the ledger: what changes meanwhile, the ledger is told once more.
        match admin.identity.database().kept_rows().await {
            Ok(rows) => _ = files.insert(KEPT_ROWS.to_owned(), rows),
            Err(cause) => {
                tracing::warn!(%cause, "a backup lacks people, keys and prices: the database does not give them")
            }
        }
    }
    let bytes = admin.capacity.backup(files).await?;
    Ok(([(CONTENT_TYPE, "application/octet-stream")], bytes).into_response())
}

pub(super) async fn add(State(admin): State<Admin>, body: Body) -> Changed {
    let mut fields = Fields::of_body(body).await?;
    let (id, addr) = (fields.limit("id")?, fields.text("addr")?);
    fields.done()?;
    let id = id.filter(|&id| id > 0).ok_or_else(|| AdminError::invalid("id", "ids begin with 1"))?;
    let addr = addr.unwrap_or_default();
    let port = addr.rsplit_once(':').and_then(|(host, port)| (!host.is_empty()).then(|| port.parse::<u16>()));
    if !matches!(port, Some(Ok(_))) {
        return Err(AdminError::invalid("addr", "is not HOST:PORT, as in 10.0.0.1:7081"));
    }
    admin.capacity.change_group(ClusterChange::Add { id, addr }).await.map(Json)
}

pub(super) async fn promote(State(admin): State<Admin>, PathName(id): PathName) -> Changed {
    admin.capacity.change_group(ClusterChange::Promote(member(&id)?)).await.map(Json)
}

pub(super) async fn remove(State(admin): State<Admin>, PathName(id): PathName) -> Changed {
    admin.capacity.change_group(ClusterChange::Remove(member(&id)?)).await.map(Json)
}

/// Any other voter, when none is named.
pub(super) async fn transfer(State(admin): State<Admin>, body: Body) -> Changed {
    let mut fields = Fields::of_body(body).await?;
    let id = fields.limit("id")?;
    fields.done()?;
    admin.capacity.change_group(ClusterChange::Transfer(id)).await.map(Json)
}

/// The node gives back what it holds and takes nothing new to keep.
pub(super) async fn drain(State(admin): State<Admin>, who: Who, PathName(id): PathName) -> Changed {
    drained(&admin, &who, &id, true).await
}

pub(super) async fn undrain(State(admin): State<Admin>, who: Who, PathName(id): PathName) -> Changed {
    drained(&admin, &who, &id, false).await
}

async fn drained(admin: &Admin, who: &Who, id: &str, on: bool) -> Changed {
    let change = ClusterChange::Drain { id: member(id)?, on, by: who.actor.to_string() };
    admin.capacity.change_group(change).await.map(Json)
}

/// What a dead node held is free at once.
pub(super) async fn fence(State(admin): State<Admin>, who: Who, PathName(id): PathName) -> Changed {
    admin.capacity.change_group(ClusterChange::Fence { id: member(&id)?, by: who.actor.to_string() }).await.map(Json)
}

pub(super) async fn finalize(State(admin): State<Admin>) -> Changed {
    admin.capacity.change_group(ClusterChange::Finalize).await.map(Json)
}

/// The member that the address names.
fn member(id: &str) -> Result<u64, AdminError> {
    id.parse().map_err(|_| AdminError::invalid("id", "must be the id of a node, a whole number"))
}
