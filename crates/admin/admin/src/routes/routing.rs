//! `/api/v1/admin/circuits` and `/api/v1/admin/routes`: the availability of targets, and the routing of a model's
//! requests. The data comes from `circuits.rs` and `routes.rs`.

use super::Admin;
use super::fields::{Fields, PathName};
use super::principal::AdminPrincipal;
use crate::error::{AdminError, json};
use crate::{targets::circuits, targets::route_view};
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;

pub(super) async fn list(State(admin): State<Admin>) -> Response {
    json(StatusCode::OK, &serde_json::json!({ "circuits": circuits::all(&admin.app) }))
}

pub(super) async fn show(State(admin): State<Admin>, PathName(target): PathName) -> Result<Response, AdminError> {
    let found = circuits::all(&admin.app).into_iter().find(|circuit| circuit.target == target);
    Ok(json(StatusCode::OK, &found.ok_or_else(|| AdminError::not_found("target", &target))?))
}

pub(super) async fn set(
    State(admin): State<Admin>,
    PathName(target): PathName,
    who: AdminPrincipal,
    request: Request,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_body(request.into_body()).await?;
    let state = fields.text("state")?;
    fields.finish()?;
    let open = match state.as_deref() {
        Some("open") => true,
        Some("closed") => false,
        _ => return Err(AdminError::invalid("state", "must be `open` or `closed`")),
    };
    let view = circuits::set_for_target(&admin.app, &target, open, &who.actor.to_string()).await?;
    tracing::info!(circuit = %target, open, by = %who.actor, "an operator changed the state of a circuit breaker");
    Ok(json(StatusCode::OK, &view))
}

pub(super) async fn explain(State(admin): State<Admin>, PathName(model): PathName) -> Response {
    json(StatusCode::OK, &route_view::explain(&admin.app, &model))
}
