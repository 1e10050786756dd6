//! Handles an upstream error that rejects a request's provider-side state.

use super::super::call_setup::FailedCall;
use super::super::{ParsedRequest, RoutedRequest};
use crate::relay::{self, RelayOptions};
use crate::settlement::Call;
use bytes::Bytes;
use dialects::conversation::{RequestReferences, StateRejection};
use dialects::{Family, Wire};
use engine::app::App;
use engine::error::envelope;
use engine::observability::metrics::RequestOutcome;
use engine::resources::blocking_work::scan_off_reactor;
use engine::upstream::UpstreamResponse;
use engine::upstream::attempts::{FinalFailure, StateRecovery};
use http::Response;
use store::usage::RequestId;

/// The error code for state that no target can access, unless the provider's error has its own code.
const CODE: &str = "provider_state_unavailable";

/// Returns the reason why the upstream rejected the request's provider-side state, if it did.
pub(super) fn find_rejection(outcome: &Result<UpstreamResponse, FailedCall>) -> Option<StateRejection> {
    outcome.as_ref().ok()?.extensions().get().copied()
}

/// Returns how the request can recover from `rejection` by an upstream in the API format `upstream`. Returns `None` if
/// the error is to be treated like any other, e.g. because the request has no such state.
pub(super) async fn choose_recovery(
    app: &App,
    request: &mut ParsedRequest,
    rejection: StateRejection,
    upstream: Wire,
) -> Option<StateRecovery> {
    if request.outline.kind.is_some() {
        return None;
    }
    if request.attempts.state_references().is_none() {
        let wire = request.outline.wire;
        let references = scan_off_reactor(&request.body, move |body| RequestReferences::find(wire, body)).await.ok()?;
        // A fallback model may have created the resources.
        let origins = app.state_origins.find(request.caller.key_id(), &references.resources).await;
        request.attempts.set_provider_state(references, origins);
    }
    let references = request.attempts.state_references()?;
    let has_history = !references.history.is_empty();
    let has_resources = !references.resources.is_empty();
    let is_removable = has_history && upstream != Wire::Chat;
    match rejection {
        StateRejection::EditedHistory => (is_removable && !references.handles_edits).then_some(StateRecovery::Removal),
        StateRejection::ForeignHistory if is_removable => Some(StateRecovery::OtherAccountOrRemoval),
        StateRejection::ForeignHistory => (has_history || has_resources).then_some(StateRecovery::OtherAccount),
        StateRejection::MissingResource => has_resources.then_some(StateRecovery::OtherAccount),
    }
}

/// Ends the rejected call, and prepares the request to be routed again.
pub(super) async fn record_rejection(
    app: &App,
    routed: &mut RoutedRequest,
    recovery: StateRecovery,
    mut call: Call,
    response: UpstreamResponse,
    terms: Box<RelayOptions>,
) {
    call.mark_not_final();
    call.set_failure_class(dialects::FailureClass::Request);
    let family = terms.client.family();
    let id = terms.id;
    let request = &mut *routed.request;
    let response = relay::relay_error(&app.client, call, response, terms).await;
    let response = response.map(|response| explain(response, &request.outline.params.model, family, id));
    let failure = FinalFailure { response, outcome: Some(RequestOutcome::Rejected) };
    request.attempts.record_state_rejection((&request.estimate.resolved.pool, &routed.chosen), recovery, failure);
}

/// Adds the cause and the remedy to the provider's error. The status and the code are kept, because clients use them to
/// decide whether to create a file or a cache again.
fn explain(response: Response<Bytes>, model: &str, family: Family, id: RequestId) -> Response<Bytes> {
    let mut failure = dialects::parse_error(family, response.status().as_u16(), response.body());
    failure.message = format!(
        "No available target of model \"{model}\" can access a file, cache, item or compacted history that this \
         request refers to. It has expired, or it belongs to another provider account. Create it again, or send its \
         content instead. The provider's error was: {}",
        failure.message
    );
    failure.code.get_or_insert_with(|| CODE.to_owned());
    response.map(|_| envelope::failure_text(&failure, family, id).into())
}
