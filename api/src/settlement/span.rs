//! Ends the trace span of an upstream call.

use super::{CallEnding, InterruptSource};
use engine::request_log::AttemptSummary;
use engine::routing::Target;
use engine::traces::{AttributeValue, CallTrace};
use store::usage::Intent;

/// Ends the call's trace span and records its attributes.
pub(super) fn end_call_span(
    trace: CallTrace,
    intent: &Intent,
    target: &Target,
    ending: &CallEnding,
    is_stream: bool,
    _attempt: AttemptSummary<'_>,
) {
    let provider = target.dialect.vendor().map_or(target.dialect.name(), |vendor| vendor.name_in_traces);
    let model = target.upstream_model(&intent.model);
    let mut attributes = vec![
        ("gen_ai.operation.name", AttributeValue::StaticText(trace.operation())),
        ("gen_ai.provider.name", AttributeValue::StaticText(provider)),
        ("gen_ai.request.model", AttributeValue::Text(model.clone())),
        ("tokligence.target", AttributeValue::Text(target.name.clone())),
    ];
    let (status, usage, is_error) = match ending {
        CallEnding::Completed { http_status, usage } => (*http_status, Some(usage), *http_status >= 400),
        CallEnding::Interrupted { http_status, usage, by } => {
            (*http_status, Some(usage), *by == InterruptSource::Upstream)
        }
        CallEnding::Unread => (0, None, false),
        CallEnding::Unknown { by } => (0, None, *by == InterruptSource::Upstream),
    };
    if status > 0 {
        attributes.push(("http.response.status_code", AttributeValue::Number(status.into())));
    }
    if let Some(usage) = usage {
        attributes.push(("gen_ai.usage.input_tokens", AttributeValue::Number(usage.prompt)));
        attributes.push(("gen_ai.usage.output_tokens", AttributeValue::Number(usage.completion)));
    }
    if is_error {
        attributes.push((
            "error.type",
            if status > 0 {
                AttributeValue::Text(status.to_string().into())
            } else {
                AttributeValue::StaticText("connection")
            },
        ));
    }
    trace.end(model, attributes, is_stream, is_error);
}
