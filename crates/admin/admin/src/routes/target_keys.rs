//! `/api/v1/admin/target-keys`: replaces provider API keys while their targets are serving. No response contains a key.

use super::Admin;
use super::fields::{Fields, PathName};
use super::principal::AdminPrincipal;
use crate::error::{AdminError, json};
use crate::targets::key_view::TargetKeyChange;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use http::{StatusCode, Uri};
use store::identity::ExternalChange;

pub(super) async fn list(State(admin): State<Admin>) -> Response {
    json(StatusCode::OK, &serde_json::json!({ "target_keys": admin.settings.target_keys.list().await }))
}

pub(super) async fn set(
    State(admin): State<Admin>,
    PathName(target): PathName,
    who: AdminPrincipal,
    body: Body,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_body(body).await?;
    let key = fields.text("key")?;
    let only = fields.flag("only")?;
    let untested = fields.flag("untested")?;
    fields.finish()?;
    let key = key
        .filter(|key| !key.is_empty())
        .ok_or_else(|| AdminError::invalid("key", "Specify the new provider API key in `key`."))?;
    change(&admin, &who, TargetKeyChange { target, key: Some(key), only, untested, by: who.actor.to_string() }).await
}

pub(super) async fn unset(
    State(admin): State<Admin>,
    PathName(target): PathName,
    who: AdminPrincipal,
    uri: Uri,
) -> Result<Response, AdminError> {
    let mut fields = Fields::from_query(&uri)?;
    let only = fields.flag("only")?;
    let untested = fields.flag("untested")?;
    fields.finish()?;
    change(&admin, &who, TargetKeyChange { target, key: None, only, untested, by: who.actor.to_string() }).await
}

async fn change(admin: &Admin, who: &AdminPrincipal, change: TargetKeyChange) -> Result<Response, AdminError> {
    // The route audits only a successful change, but a rejected key has also reached the provider.
    let audit_test = admin.identity.record_audit(ExternalChange {
        actor: who.actor.clone(),
        action: "target_key.test".to_owned(),
        target_kind: "target-key",
        target_name: change.target.clone(),
        detail: serde_json::json!({}),
    });
    Ok(json(StatusCode::OK, &admin.settings.target_keys.change(change, audit_test).await?))
}
