//! Changes the stored alert settings, for the alert routes and the cleanup after a deletion.

use crate::error::AdminError;
use crate::state::Admin;
use store::error::StoreError;

/// Runs a database operation, and fails early if the database is unavailable.
pub(crate) async fn query<T: Send>(
    admin: &Admin,
    operation: impl Future<Output = sqlx::Result<T>> + Send,
) -> Result<T, AdminError> {
    Ok(admin.identity.run_while_up(operation).await.map_err(StoreError::from)?)
}

/// Brings this node's copy of the destinations and rules up to date. After a failure, a background job does so.
pub(crate) async fn refresh(admin: &Admin) {
    if let Err(error) = admin.alerts.settings().refresh().await {
        tracing::warn!(%error, "failed to reload the alert settings");
    }
}

/// Deletes a rule, and returns whether it existed.
pub(crate) async fn delete_alert_rule(admin: &Admin, name: &str) -> Result<bool, AdminError> {
    let existed = query(admin, admin.identity.database().remove_alert_rule(name)).await?;
    refresh(admin).await;
    Ok(existed)
}
