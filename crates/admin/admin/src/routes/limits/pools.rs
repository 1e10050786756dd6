//! `/api/v1/admin/pools`: the pool limits in the ledger.

use crate::error::AdminError;
use crate::input::fields::{PathName, expected_version};
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::limits::pool_view::PoolChange;
use crate::state::Admin;
use admin_api::limits::pools::{
    ModelLimitValues, ModelLimits, ModelLimitsDeletion, ModelLimitsList, ModelLimitsQuery, UpdateModelLimitsRequest,
};
use axum::extract::State;

const NAME_CHARS_MAX: usize = 200;

pub(crate) async fn list(State(admin): State<Admin>, input: Input<ModelLimitsQuery>) -> Outcome<ModelLimitsList> {
    Ok(Reply::ok(&ModelLimitsList { pools: load_model_limits(&admin, input.query()?).await? }))
}

pub(crate) async fn show(
    State(admin): State<Admin>,
    PathName(pool): PathName,
    input: Input<ModelLimitsQuery>,
) -> Outcome<ModelLimits> {
    let found = load_model_limits(&admin, input.query()?).await?.into_iter().find(|view| view.model == pool);
    Ok(Reply::ok(&found.ok_or_else(|| AdminError::not_found("model limits", &pool))?))
}

/// Returns the cluster's current limits for every model. With `stale=true`, returns this node's possibly outdated copy
/// without contacting other nodes.
async fn load_model_limits(
    admin: &Admin,
    ModelLimitsQuery { stale }: ModelLimitsQuery,
) -> Result<Vec<ModelLimits>, AdminError> {
    if stale { Ok(admin.capacity.list_local_pools().await) } else { admin.capacity.list_pools().await }
}

pub(crate) async fn set(
    State(admin): State<Admin>,
    PathName(pool): PathName,
    mut input: BodyInput<UpdateModelLimitsRequest>,
) -> Outcome<ModelLimits> {
    let chars = pool.chars().count();
    if chars > NAME_CHARS_MAX || pool.chars().any(char::is_control) || pool.matches('*').count() > 1 {
        let problem = format!(
            "The model name must be printable text of at most {NAME_CHARS_MAX} characters. It can contain only one \
             `*` wildcard."
        );
        return Err(AdminError::invalid("model", problem));
    }
    let UpdateModelLimitsRequest { limits, version, keep } = input.body().await?;
    let version = expected_version(version, &input.head.headers)?;
    let change = parse_change(limits, keep)?;
    let view = admin.capacity.set_pool(pool, change, version).await?;
    tracing::info!(pool = %view.model, ?change, "updated a model's limits");
    Ok(Reply::ok(&view))
}

pub(crate) async fn remove(
    State(admin): State<Admin>,
    PathName(pool): PathName,
    _: Input,
) -> Outcome<ModelLimitsDeletion> {
    admin.capacity.remove_pool(pool.clone()).await?;
    tracing::info!(%pool, "deleted a model's limits");
    Ok(Reply::ok(&ModelLimitsDeletion { model: pool, removed: true }))
}

/// Validates the model limits in a request and converts them to a `PoolChange`. Fails if the request sets no limit. If
/// `keep` is true, schedules will not override the new values.
pub(crate) fn parse_change(limits: ModelLimitValues, keep: bool) -> Result<PoolChange, AdminError> {
    let change = PoolChange::parse(limits)?;
    if change == PoolChange::default() {
        return Err(AdminError::invalid("body", "Specify at least one limit to change, e.g. `rpm` (CLI: --rpm)."));
    }
    change.check_conflicts()?;
    Ok(PoolChange { keep: keep.then_some(true), ..change })
}
