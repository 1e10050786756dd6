//! Sends a request again after its target has rejected an optional field that the gateway wrote.

use super::super::{CallOutcome, RoutedRequest};
use super::send::SentCall;
use crate::relay;
use dialects::field_rejection::{FieldRepair, WrittenFields};
use engine::app::App;
use engine::upstream::RequestErrorBody;

/// Returns the change that avoids the field that the target has rejected, unless the request has already had one.
pub(super) fn find_repair(routed: &RoutedRequest, sent: &SentCall, written: WrittenFields) -> Option<Box<FieldRepair>> {
    let RequestErrorBody(error) = sent.outcome.as_ref().ok()?.extensions().get()?;
    let target = &routed.chosen.target;
    // A supplier is another gateway, which adapts the request to its own provider.
    let may_repair = target.supplier.is_none() && routed.request.attempts.field_repair(target).is_none();
    written.repair(error).filter(|_| may_repair).map(Box::new)
}

/// Ends the rejected call, and has the request sent again with `repair`.
pub(super) async fn resend(app: &App, mut routed: RoutedRequest, sent: SentCall, repair: FieldRepair) -> CallOutcome {
    let SentCall { mut call, relay_options, outcome } = sent;
    call.mark_not_final();
    if let Ok(response) = outcome {
        // This settles and logs the attempt. The client does not receive its error.
        let _ = relay::relay_error(&app.client, call, response, relay_options).await;
    }
    routed.request.attempts.record_field_rejection(&routed.chosen, repair);
    CallOutcome::Reroute(routed.request)
}
