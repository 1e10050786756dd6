//! `PUT /api/v1/admin/users`: creates a list of users atomically.

use super::new_owner;
use crate::error::{AdminError, json};
use crate::routes::Admin;
use crate::routes::fields::Fields;
use crate::routes::principal::AdminPrincipal;
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use ledger::model::ScopeKind;
use serde_json::{Value, json as value};
use std::collections::BTreeMap;

/// The maximum body size, which is enough for tens of thousands of users.
const BODY_MAX: usize = 8 << 20;

pub(in crate::routes) async fn import_users(
    State(admin): State<Admin>,
    who: AdminPrincipal,
    request: Request,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_large_body(request.into_body(), BODY_MAX).await?;
    let rows = fields.objects("users")?;
    let dry_run = fields.flag("dry_run")?;
    fields.finish()?;
    let mut users = Vec::new();
    let mut refused = BTreeMap::new();
    for (at, mut row) in rows.into_iter().enumerate() {
        let read =
            new_owner(&admin, &who, ScopeKind::User, &mut row).await.and_then(|user| row.finish().map(|()| user));
        match read {
            Ok(user) => users.push((at, user)),
            Err(error @ (AdminError::Invalid { .. } | AdminError::Forbidden(_))) => {
                refused.insert(at, error.to_string());
            }
            Err(error) => return Err(error),
        }
    }
    let all = users.len();
    let is_meant = refused.is_empty() && !dry_run;
    let found = admin.identity.create_users(users, is_meant, &who.actor).await?;
    refused.extend(found.into_iter().map(|(at, error)| (at, AdminError::from(error).to_string())));
    let made = if is_meant && refused.is_empty() { all } else { 0 };
    let refused: Vec<Value> = refused.iter().map(|(at, why)| value!({ "at": at, "why": why })).collect();
    Ok(json(StatusCode::OK, &value!({ "made": made, "refused": refused })))
}
