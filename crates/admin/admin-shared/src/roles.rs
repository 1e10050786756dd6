//! The roles that can use an admin endpoint. The router enforces them, and the console and the CLI's help show them.

use admin_api::{Access, Operation};
use store::role::Role;

/// Returns whether a caller with `role` can use `operation`. An endpoint outside the admin API accepts every role.
pub fn is_allowed(role: Role, operation: &Operation) -> bool {
    let access = operation.access;
    match role {
        _ if !operation.is_admin() => true,
        Role::RootAdmin => true,
        Role::GatewayAdmin => access != Access::RootAdmin,
        Role::Auditor => access == Access::AdminOrAuditor || access != Access::RootAdmin && operation.method == "get",
        Role::TeamLead => matches!(access, Access::AdminOrLead | Access::AdminLeadOrFinance),
        Role::Finance => matches!(access, Access::AdminOrFinance | Access::AdminLeadOrFinance),
        Role::GatewayUser => false,
    }
}

/// Returns all roles that can use `operation`.
pub fn allowed_roles(operation: &Operation) -> Vec<Role> {
    Role::ALL.into_iter().filter(|role| is_allowed(*role, operation)).collect()
}
