//! Counts failed model requests that no provider received, for usage reports. Every other request has a usage record.

use crate::app::App;
use crate::error::Error;
use crate::request::context::RequestContext;
use store::usage::{UnsentReason, UnsentRequest};

/// Counts a failed model request for the usage reports if it was never sent to a provider. Requests that were sent have
/// a usage record instead, and capability probes are ignored.
pub fn count(app: &App, context: &RequestContext, error: &Error) {
    if context.attempt.was_sent || context.client.is_probe {
        return;
    }
    let reason = match error {
        Error::UpstreamUnreachable | Error::UpstreamTimeout | Error::UpstreamClosed | Error::UpstreamInterrupted => {
            UnsentReason::Unreachable
        }
        _ => UnsentReason::Rejected,
    };
    let model = match error {
        Error::ModelNotAllowed { model } if context.content.model.is_none() => {
            app.pools.find(model).map(|_| model.as_str().into())
        }
        _ => context.content.model.clone(),
    };
    let caller = context.caller.as_deref();
    let request = UnsentRequest {
        key: caller.map(|caller| caller.key_id()),
        user: caller.and_then(|caller| caller.user()),
        team: caller.and_then(|caller| caller.team()),
        session: context.content.session_id,
        model,
        provider: context.attempt.provider.clone().filter(|_| reason == UnsentReason::Unreachable),
        tag: context.content.tag.as_ref().ok().cloned().flatten(),
    };
    app.activity.rejections.count(request, reason, base::clock::wall_us());
}
