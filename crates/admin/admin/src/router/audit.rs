//! Audit logging for routes that change the ledger or the cluster. Routes that change the database write their audit
//! entry in the same transaction as the change.

use crate::auth::principal::AdminPrincipal;
use crate::changes;
use crate::error::AdminError;
use crate::input::fields;
use crate::state::Admin;
use axum::body::Body;
use axum::extract::{RawPathParams, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use serde_json::Value;

/// The settings with which `audit_middleware` records one route's changes in the audit log.
#[derive(Clone, Debug)]
pub(crate) struct AuditAction {
    pub(crate) admin: Admin,
    /// The name of the action, e.g. `pool.set`.
    pub(crate) action: String,
    /// The kind of object that is changed, e.g. `pool`.
    pub(crate) kind: &'static str,
    /// Whether the request has a body that should be stored as the details of the audit entry.
    pub(crate) has_body: bool,
}

/// Runs the route's handler, and writes an audit log entry if the handler succeeds.
pub(crate) async fn audit_middleware(
    State(audit): State<AuditAction>,
    principal: AdminPrincipal,
    path: RawPathParams,
    request: Request,
    next: Next,
) -> Response {
    let target = path.iter().map(|(_, value)| value).collect::<Vec<_>>().join("/");
    let (request, mut detail) = match audit.has_body {
        true => match buffer_json_body(request).await {
            Ok(read) => read,
            Err(error) => return error.into_response(),
        },
        false => (request, Value::Object(serde_json::Map::new())),
    };
    let before = if audit.kind == "pool" { limits_before(&audit.admin, &target, &detail).await } else { None };
    let response = next.run(request).await;
    if response.status().is_success() {
        if let (Some(before), Value::Object(detail)) = (before, &mut detail) {
            detail.insert("before".to_owned(), before);
        }
        let AuditAction { admin, action, kind, .. } = audit;
        changes::audit(&admin, &principal, &action, kind, &target, detail).await;
    }
    response
}

/// Returns the limits of `model` before the change in `body`, for the audit entry's `before` field. A limit that the
/// change adds is included as 0 (unlimited), so that submitting the result would undo the change.
async fn limits_before(admin: &Admin, model: &str, body: &Value) -> Option<Value> {
    let pool = admin.capacity.list_local_pools().await.into_iter().find(|pool| pool.model == model)?;
    let Value::Object(mut before) = serde_json::to_value(pool.limits).ok()? else { return None };
    before.retain(|_, limit| !limit.is_null());
    let changes = body
        .as_object()
        .into_iter()
        .flat_map(serde_json::Map::keys)
        .filter(|name| !["version", "keep", "degraded_mode"].contains(&name.as_str()));
    for name in changes {
        // A per-second rate replaces a per-minute rate, and vice versa.
        let other_unit = match name.as_str() {
            "rps" => "rpm",
            "rpm" => "rps",
            "tokens_per_sec" => "tokens_per_min",
            "tokens_per_min" => "tokens_per_sec",
            _ => "",
        };
        if !before.contains_key(other_unit) {
            before.entry(name.clone()).or_insert_with(|| 0.into());
        }
    }
    Some(before.into())
}

async fn buffer_json_body(request: Request) -> Result<(Request, Value), AdminError> {
    let (head, body) = request.into_parts();
    let bytes = fields::read_body(body).await?;
    let detail = serde_json::from_slice(&bytes).unwrap_or_default();
    Ok((Request::from_parts(head, Body::from(bytes)), detail))
}
