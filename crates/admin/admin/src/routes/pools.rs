//! `/api/v1/admin/pools`: the pool limits in the ledger.

use super::Admin;
use super::fields::{Fields, PathName, version};
use crate::error::{AdminError, json};
use crate::limits::pool_view::{PoolChange, PoolView};
use axum::extract::{Request, State};
use axum::response::Response;
use http::{StatusCode, Uri};
use ledger::model::DegradedMode;

const NAME_CHARS_MAX: usize = 200;

pub(super) async fn list(State(admin): State<Admin>, uri: Uri) -> Result<Response, AdminError> {
    let pools = pools(&admin, &uri).await?;
    Ok(json(StatusCode::OK, &serde_json::json!({ "pools": pools })))
}

pub(super) async fn show(
    State(admin): State<Admin>,
    PathName(pool): PathName,
    uri: Uri,
) -> Result<Response, AdminError> {
    let found = pools(&admin, &uri).await?.into_iter().find(|view| view.model == pool);
    Ok(json(StatusCode::OK, &found.ok_or_else(|| AdminError::not_found("model limits", &pool))?))
}

/// Returns the cluster's current pools. With `stale=true`, returns this node's copy without contacting other nodes.
async fn pools(admin: &Admin, uri: &Uri) -> Result<Vec<PoolView>, AdminError> {
    let mut query = Fields::from_query(uri)?;
    let stale = query.flag("stale")?;
    query.finish()?;
    if stale { Ok(admin.capacity.list_local_pools().await) } else { admin.capacity.list_pools().await }
}

pub(super) async fn set(
    State(admin): State<Admin>,
    PathName(pool): PathName,
    request: Request,
) -> Result<Response, AdminError> {
    let chars = pool.chars().count();
    if chars > NAME_CHARS_MAX || pool.chars().any(char::is_control) || pool.matches('*').count() > 1 {
        let problem = format!(
            "The model must be a name or a pattern with one `*`, and can have at most {NAME_CHARS_MAX} characters."
        );
        return Err(AdminError::invalid("model", problem));
    }
    let (head, body) = request.into_parts();
    let mut fields = Fields::from_body(body).await?;
    let version = version(&mut fields, &head.headers)?;
    let change = read(fields)?;
    let view = admin.capacity.set_pool(pool, change, version).await?;
    tracing::info!(pool = %view.model, ?change, "updated a model's limits");
    Ok(json(StatusCode::OK, &view))
}

pub(super) async fn remove(State(admin): State<Admin>, PathName(pool): PathName) -> Result<Response, AdminError> {
    admin.capacity.remove_pool(pool.clone()).await?;
    tracing::info!(%pool, "deleted a model's limits");
    Ok(json(StatusCode::OK, &serde_json::json!({ "model": pool, "removed": true })))
}

fn mode(text: Option<String>) -> Result<Option<DegradedMode>, AdminError> {
    let Some(text) = text else { return Ok(None) };
    let mode = serde_json::from_value(serde_json::Value::String(text));
    mode.map(Some)
        .map_err(|_| AdminError::invalid("degraded_mode", "must be `fail_closed`, `fair_share` or `fail_open`"))
}

pub(super) fn read(mut fields: Fields) -> Result<PoolChange, AdminError> {
    let change = PoolChange {
        tokens_per_sec: fields.limit("tokens_per_sec")?,
        tokens_per_min: fields.limit("tokens_per_min")?,
        rps: fields.limit("rps")?,
        rpm: fields.limit("rpm")?,
        concurrent: fields.limit("concurrent")?,
        context: fields.limit("context")?,
        burst_tokens: fields.limit("burst_tokens")?,
        burst_requests: fields.limit("burst_requests")?,
        degraded_mode: mode(fields.text("degraded_mode")?)?,
        input_tokens_per_min: fields.limit("input_tokens_per_min")?,
        output_tokens_per_min: fields.limit("output_tokens_per_min")?,
        keep: None,
    };
    let keep = fields.flag("keep")?;
    fields.finish()?;
    if change == PoolChange::default() {
        return Err(AdminError::invalid("body", "Specify at least one limit to change."));
    }
    change.check()?;
    Ok(PoolChange { keep: keep.then_some(true), ..change })
}
