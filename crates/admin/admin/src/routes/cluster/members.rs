//! `/api/v1/admin/cluster`: cluster membership, the status of each member, and membership changes.

use crate::auth::principal::AdminPrincipal;
use crate::cluster::config_drift::FINDING;
use crate::cluster::status::ClusterChange;
use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::state::Admin;
use admin_api::NoBody;
use admin_api::cluster::backups::{BackupKey, BackupKeyQuery, BackupStatus};
use admin_api::cluster::members::{
    AddClusterMemberRequest, ClusterBackupQuery, ClusterStatus, ClusterStatusQuery, TransferLeaderRequest,
};
use admin_api::cluster::telemetry::TelemetryStatus;
use axum::body::Body;
use axum::extract::State;
use axum::response::IntoResponse;
use http::header::{CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE};
use store::backup_files::Salt;

/// Returns the cluster status. With `thorough=true`, each node first checks its entire copy of the replicated state for
/// corruption.
pub(crate) async fn status(State(admin): State<Admin>, input: Input<ClusterStatusQuery>) -> Outcome<ClusterStatus> {
    let ClusterStatusQuery { thorough } = input.query()?;
    let newest_version = admin.telemetry.newest_version();
    let file_differences = admin.app.notices().remove(FINDING).unwrap_or_default();
    let upgrade_blocker = admin.app.admission.upgrade_blocker();
    let status = admin.capacity.query_status(thorough).await;
    Ok(Reply::ok(&ClusterStatus { newest_version, file_differences, upgrade_blocker, ..status }))
}

/// Returns the telemetry data that is sent to the gateway's developers.
pub(crate) async fn telemetry(State(admin): State<Admin>, _: Input) -> Outcome<TelemetryStatus> {
    Ok(Reply::ok(&admin.telemetry.status()))
}

/// Returns an encrypted backup. Any node can serve this request, even if there is no leader.
pub(crate) async fn backup(State(admin): State<Admin>, input: Input<ClusterBackupQuery>) -> Outcome<NoBody> {
    input.query()?;
    let archive = admin.backups.archiver.create().await?;
    let headers = [(CONTENT_TYPE, "application/octet-stream"), (CACHE_CONTROL, "no-store")];
    let body = Body::new(reqwest::Body::from(tokio::fs::File::from_std(archive.file)));
    Ok(Reply::raw((headers, [(CONTENT_LENGTH, archive.bytes)], body).into_response()))
}

/// Returns the key of one backup file. The key does not reveal the secret from which it is derived.
pub(crate) async fn backup_key(State(admin): State<Admin>, input: Input<BackupKeyQuery>) -> Outcome<BackupKey> {
    let BackupKeyQuery { salt } = input.query()?;
    let salt =
        store::format::parse_id(&salt).ok_or_else(|| AdminError::invalid("salt", "must be 32 hexadecimal digits"))?;
    Ok(Reply::ok(&BackupKey { key: admin.backups.archiver.file_key(Salt(salt)).await?.to_hex() }))
}

pub(crate) async fn backup_status(State(admin): State<Admin>, _: Input) -> Outcome<BackupStatus> {
    Ok(Reply::ok(&admin.backups.status().await))
}

pub(crate) async fn add(
    State(admin): State<Admin>,
    mut input: BodyInput<AddClusterMemberRequest>,
) -> Outcome<ClusterStatus> {
    let AddClusterMemberRequest { id, addr } = input.body().await?;
    let id = id.ok_or_else(|| {
        AdminError::invalid(
            "id",
            "Set `id` to the ID of the new node. \
             The ID must be a positive whole number.",
        )
    })?;
    let addr = addr.unwrap_or_default();
    let port = addr.rsplit_once(':').and_then(|(host, port)| (!host.is_empty()).then(|| port.parse::<u16>()));
    if !matches!(port, Some(Ok(_))) {
        return Err(AdminError::invalid(
            "addr",
            "The new node's address (`addr`) must have the form HOST:PORT, e.g. \
             10.0.0.1:7081.",
        ));
    }
    apply_change(&admin, ClusterChange::Add { id, addr }).await
}

pub(crate) async fn promote(State(admin): State<Admin>, PathName(id): PathName, _: Input) -> Outcome<ClusterStatus> {
    apply_change(&admin, ClusterChange::Promote(parse_node_id(&id)?)).await
}

pub(crate) async fn remove(State(admin): State<Admin>, PathName(id): PathName, _: Input) -> Outcome<ClusterStatus> {
    apply_change(&admin, ClusterChange::Remove(parse_node_id(&id)?)).await
}

/// Transfers leadership to the given voter, or to any other voter if the request specifies none.
pub(crate) async fn transfer(
    State(admin): State<Admin>,
    mut input: BodyInput<TransferLeaderRequest>,
) -> Outcome<ClusterStatus> {
    let TransferLeaderRequest { id } = input.body().await?;
    apply_change(&admin, ClusterChange::Transfer(id)).await
}

/// Drains a node. The node gives back the rate limit capacity that it has leased from the leader, and stops leasing
/// capacity in advance of requests.
pub(crate) async fn drain(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(id): PathName,
    _: Input,
) -> Outcome<ClusterStatus> {
    set_drained(&admin, &principal, &id, true).await
}

pub(crate) async fn undrain(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(id): PathName,
    _: Input,
) -> Outcome<ClusterStatus> {
    set_drained(&admin, &principal, &id, false).await
}

async fn set_drained(admin: &Admin, principal: &AdminPrincipal, id: &str, on: bool) -> Outcome<ClusterStatus> {
    let change = ClusterChange::Drain { id: parse_node_id(id)?, is_draining: on, by: principal.actor.to_string() };
    apply_change(admin, change).await
}

/// Declares a node dead (fences it), which immediately releases the rate limit capacity that was leased to that node.
pub(crate) async fn fence(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    PathName(id): PathName,
    _: Input,
) -> Outcome<ClusterStatus> {
    apply_change(&admin, ClusterChange::Fence { id: parse_node_id(&id)?, by: principal.actor.to_string() }).await
}

pub(crate) async fn finalize(State(admin): State<Admin>, _: Input) -> Outcome<ClusterStatus> {
    let finalized = apply_change(&admin, ClusterChange::Finalize).await?;
    // All nodes encrypt from now on, instead of from their next exchange. That job also reports a failure.
    let _ = admin.settings.keyring.sync().await;
    Ok(finalized)
}

/// Applies a cluster change, such as adding or draining a node, and responds with the new cluster status.
async fn apply_change(admin: &Admin, change: ClusterChange) -> Outcome<ClusterStatus> {
    Ok(Reply::ok(&admin.capacity.change_cluster(change).await?))
}

/// Parses the node ID in a request path.
fn parse_node_id(id: &str) -> Result<u64, AdminError> {
    id.parse().map_err(|_| AdminError::invalid("id", "The node ID must be a whole number."))
}
