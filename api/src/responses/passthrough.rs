//! Determines which of a model's targets receive Responses API requests without translation.

use crate::model_policy::resolve_allowed_model;
use bytes::Bytes;
use dialects::Wire;
use dialects::models::Profile;
use dialects::responses::compaction::requested_model;
use engine::app::App;
use engine::error::Error;
use engine::resources::blocking_work::scan_off_reactor;
use engine::routing::ResolvedModel;
use store::identity::Caller;

/// Resolves the request's model. Returns `None` if the model is missing, unknown or forbidden, which the pipeline
/// reports later.
pub(super) async fn find_model(app: &App, caller: &Caller, body: &Bytes) -> Result<Option<ResolvedModel>, Error> {
    let model = scan_off_reactor(body, requested_model).await?;
    Ok(model.and_then(|model| resolve_allowed_model(app, caller, &model).ok()))
}

/// Yields the model's capability profile at each target, or `None` for a target whose requests are translated.
pub(super) fn passthrough_profiles(found: &ResolvedModel) -> impl Iterator<Item = Option<Profile>> {
    found.pool.targets.iter().map(|target| {
        let model = target.upstream_model(&found.model);
        let (wire, profile) = target.profile(Wire::Responses, target.upstream_wire(Wire::Responses)?, &model);
        (wire == Wire::Responses).then_some(profile)
    })
}
