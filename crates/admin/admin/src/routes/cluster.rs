//! `/api/v1/admin/cluster`: cluster membership, the status of each member, and membership changes.

use super::Admin;
use super::fields::{Fields, PathName};
use super::principal::AdminPrincipal;
use crate::cluster::config_drift::FINDING;
use crate::cluster::status::{ClusterChange, ClusterStatus};
use crate::error::{AdminError, json};
use crate::shared_settings::BACKUP_ROWS_FILE;
use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::header::CONTENT_TYPE;
use http::{StatusCode, Uri};
use std::collections::BTreeMap;

type StatusResult = Result<Json<ClusterStatus>, AdminError>;

/// Returns the cluster status. With `thorough=true`, every member first checks every row of its ledger.
pub(super) async fn status(State(admin): State<Admin>, uri: Uri) -> StatusResult {
    let mut query = Fields::from_query(&uri)?;
    let thorough = query.flag("thorough")?;
    query.finish()?;
    let newest_version = admin.telemetry.newest_version();
    let file_differences = admin.app.notices().remove(FINDING).unwrap_or_default();
    Ok(Json(ClusterStatus { newest_version, file_differences, ..admin.capacity.survey(thorough).await }))
}

/// Returns the telemetry data that is sent to the gateway's developers.
pub(super) async fn telemetry(State(admin): State<Admin>) -> Response {
    json(StatusCode::OK, &admin.telemetry.status_json())
}

/// Returns the ledger as one backup file. With `whole`, the file also contains the other data that a cluster needs. Any
/// node can serve this, with or without a leader.
pub(super) async fn backup(State(admin): State<Admin>, uri: Uri) -> Result<Response, AdminError> {
    let mut query = Fields::from_query(&uri)?;
    let whole = query.flag("whole")?;
    query.finish()?;
    let mut files = BTreeMap::new();
    if whole {
        files = admin.settings.files().await.map_err(|cause| {
            tracing::error!(%cause, "failed to read the settings for a backup");
            AdminError::Internal
        })?;
        // Read the database before the ledger. Changes made in between are then delivered to the ledger again.
        match admin.identity.database().dump_rows().await {
            Ok(rows) => _ = files.insert(BACKUP_ROWS_FILE.to_owned(), rows),
            Err(cause) => {
                tracing::warn!(%cause, "failed to read the database, so the backup does not include users, keys or \
                    prices")
            }
        }
    }
    let bytes = admin.capacity.backup(files).await?;
    Ok(([(CONTENT_TYPE, "application/octet-stream")], bytes).into_response())
}

pub(super) async fn add(State(admin): State<Admin>, body: Body) -> StatusResult {
    let mut fields = Fields::from_body(body).await?;
    let id = fields.limit("id")?;
    let addr = fields.text("addr")?;
    fields.finish()?;
    let id = id.filter(|&id| id > 0).ok_or_else(|| AdminError::invalid("id", "The node ID must be 1 or greater."))?;
    let addr = addr.unwrap_or_default();
    let port = addr.rsplit_once(':').and_then(|(host, port)| (!host.is_empty()).then(|| port.parse::<u16>()));
    if !matches!(port, Some(Ok(_))) {
        return Err(AdminError::invalid("addr", "The node address must have the form HOST:PORT, e.g. 10.0.0.1:7081."));
    }
    admin.capacity.change_cluster(ClusterChange::Add { id, addr }).await.map(Json)
}

pub(super) async fn promote(State(admin): State<Admin>, PathName(id): PathName) -> StatusResult {
    admin.capacity.change_cluster(ClusterChange::Promote(parse_node_id(&id)?)).await.map(Json)
}

pub(super) async fn remove(State(admin): State<Admin>, PathName(id): PathName) -> StatusResult {
    admin.capacity.change_cluster(ClusterChange::Remove(parse_node_id(&id)?)).await.map(Json)
}

/// Transfers leadership to the given voter, or to any other voter if the request specifies none.
pub(super) async fn transfer(State(admin): State<Admin>, body: Body) -> StatusResult {
    let mut fields = Fields::from_body(body).await?;
    let id = fields.limit("id")?;
    fields.finish()?;
    admin.capacity.change_cluster(ClusterChange::Transfer(id)).await.map(Json)
}

/// Drains a node, so that it releases its leased capacity and keeps no new capacity.
pub(super) async fn drain(State(admin): State<Admin>, who: AdminPrincipal, PathName(id): PathName) -> StatusResult {
    set_drained(&admin, &who, &id, true).await
}

pub(super) async fn undrain(State(admin): State<Admin>, who: AdminPrincipal, PathName(id): PathName) -> StatusResult {
    set_drained(&admin, &who, &id, false).await
}

async fn set_drained(admin: &Admin, who: &AdminPrincipal, id: &str, on: bool) -> StatusResult {
    let change = ClusterChange::Drain { id: parse_node_id(id)?, on, by: who.actor.to_string() };
    admin.capacity.change_cluster(change).await.map(Json)
}

/// Fences a dead node, which immediately releases the capacity that it held.
pub(super) async fn fence(State(admin): State<Admin>, who: AdminPrincipal, PathName(id): PathName) -> StatusResult {
    admin
        .capacity
        .change_cluster(ClusterChange::Fence { id: parse_node_id(&id)?, by: who.actor.to_string() })
        .await
        .map(Json)
}

pub(super) async fn finalize(State(admin): State<Admin>) -> StatusResult {
    admin.capacity.change_cluster(ClusterChange::Finalize).await.map(Json)
}

/// Parses the node ID in a request path.
fn parse_node_id(id: &str) -> Result<u64, AdminError> {
    id.parse().map_err(|_| AdminError::invalid("id", "The node ID must be a whole number."))
}
