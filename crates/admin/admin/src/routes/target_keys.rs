//! `/api/v1/admin/target-keys`: keys of providers that are replaced while their targets serve. No answer holds one.

use super::Admin;
use super::fields::{Fields, PathName};
use super::who::Who;
use crate::error::{AdminError, json};
use crate::target_key_view::TargetKeyChange;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use http::{StatusCode, Uri};
use store::identity::OutsideChange;

pub(super) async fn list(State(admin): State<Admin>) -> Response {
    json(StatusCode::OK, &serde_json::json!({ "target_keys": admin.settings.target_keys.list().await }))
}

pub(super) async fn set(
    State(admin): State<Admin>,
    PathName(target): PathName,
    who: Who,
    body: Body,
) -> Result<Response, AdminError> {
    let mut fields = Fields::of_body(body).await?;
    let (key, only, untested) = (fields.text("key")?, fields.flag("only")?, fields.flag("untested")?);
    fields.done()?;
    let key = key.filter(|key| !key.is_empty()).ok_or_else(|| AdminError::invalid("key", "must be set"))?;
    change(&admin, &who, TargetKeyChange { target, key: Some(key), only, untested, by: who.actor.to_string() }).await
}

pub(super) async fn unset(
    State(admin): State<Admin>,
    PathName(target): PathName,
    who: Who,
    uri: Uri,
) -> Result<Response, AdminError> {
    let mut fields = Fields::of_query(&uri)?;
    let (only, untested) = (fields.flag("only")?, fields.flag("untested")?);
    fields.done()?;
    change(&admin, &who, TargetKeyChange { target, key: None, only, untested, by: who.actor.to_string() }).await
}

async fn change(admin: &Admin, who: &Who, change: TargetKeyChange) -> Result<Response, AdminError> {
    // The route audits only a successful change, but a rejected key has also reached the provider.
    let audit_test = admin.identity.note(OutsideChange {
        actor: who.actor.clone(),
        action: "target_key.test".to_owned(),
        target_kind: "target-key",
        target_name: change.target.clone(),
        detail: serde_json::json!({}),
    });
    Ok(json(StatusCode::OK, &admin.settings.target_keys.change(change, audit_test).await?))
}
