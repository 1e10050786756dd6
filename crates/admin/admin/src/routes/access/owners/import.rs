//! `PUT /api/v1/admin/users`: creates a list of users atomically.

use super::new_owner;
use super::settings::parse_user_settings;
use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::input::handler::{BodyInput, Outcome, Reply};
use crate::input::validation::parse_row;
use crate::state::Admin;
use admin_api::Row;
use admin_api::access::users::{CreateUserRequest, ImportUsersRequest, UserImport, UserImportError};
use axum::extract::State;
use ledger::model::ScopeKind;
use std::collections::BTreeMap;
use store::identity::OwnerSettings;

pub(crate) async fn import_users(
    State(admin): State<Admin>,
    principal: AdminPrincipal,
    mut input: BodyInput<ImportUsersRequest>,
) -> Outcome<UserImport> {
    let ImportUsersRequest { users: rows, dry_run } = input.body().await?;
    let mut users = Vec::new();
    let mut errors = BTreeMap::new();
    for (index, row) in rows.into_iter().enumerate() {
        match parse_user(&admin, &principal, row).await {
            Ok(user) => users.push((index, user)),
            Err(error @ (AdminError::Invalid { .. } | AdminError::Forbidden(_))) => {
                errors.insert(index, error.to_string());
            }
            Err(error) => return Err(error),
        }
    }
    let count = users.len() as u64;
    let should_apply = errors.is_empty() && !dry_run;
    let store_errors = admin.identity.create_users(users, should_apply, &principal.actor).await?;
    errors.extend(store_errors.into_iter().map(|(index, error)| (index, AdminError::from(error).to_string())));
    Ok(Reply::ok(&UserImport {
        made: if should_apply && errors.is_empty() { count } else { 0 },
        refused: errors.into_iter().map(|(at, why)| UserImportError { at, why }).collect(),
    }))
}

async fn parse_user(
    admin: &Admin,
    principal: &AdminPrincipal,
    row: Row<CreateUserRequest>,
) -> Result<OwnerSettings, AdminError> {
    let CreateUserRequest { name, settings } = parse_row(row)?;
    new_owner(principal, ScopeKind::User, &name, &parse_user_settings(admin, settings).await?)
}
