//! Reads the capture policies and readers, for the capture routes, the export and the cleanup after a deletion.

use crate::error::AdminError;
use crate::state::Admin;
use base::clock::cluster_wall_us;
use ledger::model::Scope;
use store::capture::CapturePolicy;
use store::error::StoreError;

/// Returns the policies in the database that have not expired.
pub(crate) async fn active_policies(admin: &Admin) -> Result<Vec<CapturePolicy>, AdminError> {
    let mut policies = query(admin, admin.identity.database().capture_policies()).await?;
    policies.retain(|policy| policy.is_active(cluster_wall_us()));
    Ok(policies)
}

/// Returns the keys and users that can read captured content.
pub(crate) async fn readers(admin: &Admin) -> Result<Vec<Scope>, AdminError> {
    query(admin, admin.identity.database().capture_readers()).await
}

/// Runs a database query, and fails quickly if the database is down.
pub(crate) async fn query<T: Send>(
    admin: &Admin,
    work: impl Future<Output = Result<T, sqlx::Error>> + Send,
) -> Result<T, AdminError> {
    Ok(admin.identity.run_while_up(work).await.map_err(StoreError::from)?)
}
