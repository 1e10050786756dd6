//! Authorizes and audits the changes that both an admin route and a configuration plan can make.

use crate::auth::access_rule::AccessRule;
use crate::auth::principal::{Action, AdminPrincipal};
use crate::error::AdminError;
use crate::state::Admin;
use admin_api::Operation;
use serde_json::Value;
use store::audit::ExternalChange;

/// Fails unless the caller's role can use `operation`. A plan does not pass through the router, which checks the same.
pub(crate) fn authorize(principal: &AdminPrincipal, operation: &Operation) -> Result<(), AdminError> {
    principal.authorize(Action::Call(&AccessRule::from(operation)))
}

/// Writes the audit entry of a change that is not audited in a database transaction.
pub(crate) async fn audit(
    admin: &Admin,
    principal: &AdminPrincipal,
    action: &str,
    target_kind: &'static str,
    name: &str,
    detail: Value,
) {
    let actor = principal.actor.clone();
    let change = ExternalChange { actor, action: action.to_owned(), target_kind, target_name: name.to_owned(), detail };
    admin.identity.record_audit(change).await;
}
