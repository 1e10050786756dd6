//! The caller on whose behalf a plan makes its changes.

use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::state::Admin;
use serde_json::Value;

/// The gateway's services, with the caller who is authorized and audited for each step.
#[derive(Clone)]
pub(super) struct Author {
    pub(super) admin: Admin,
    pub(super) principal: AdminPrincipal,
}

impl Author {
    /// Writes an audit entry for a change that no route makes.
    pub(super) async fn audit(&self, action: &str, target_kind: &'static str, target_name: &str, detail: Value) {
        crate::changes::audit(&self.admin, &self.principal, action, target_kind, target_name, detail).await;
    }
}

/// Treats a missing object as success, for changes that remove something.
pub(super) fn ignore_missing<T>(result: Result<T, AdminError>) -> Result<(), AdminError> {
    match result {
        Ok(_) | Err(AdminError::NotFound(_) | AdminError::NotFoundWithMessage(_) | AdminError::UnknownPool { .. }) => {
            Ok(())
        }
        Err(error) => Err(error),
    }
}
