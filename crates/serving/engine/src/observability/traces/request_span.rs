//! Derives span attributes from the log entry of a finished request.
//!
//! Source of the `langfuse.*` names: `OtelIngestionProcessor.ts` in <https://github.com/langfuse/langfuse>.

use super::{Attribute, AttributeValue};
use gateway_config::TraceUser;
use std::sync::Arc;
use store::usage::request_log::{LogRecord, Outcome};

/// Returns the attributes that identify the source of a request. Every span of the request has them, because tools such
/// as Langfuse filter and group individual spans.
pub(super) fn source_attributes(record: &LogRecord, session: Option<&Arc<str>>, user: TraceUser) -> Vec<Attribute> {
    let mut attributes = Vec::new();
    if let Some(id) = record.caller.team {
        let team = AttributeValue::Name(id.scope());
        attributes.extend([("tokligence.team", team.clone()), ("langfuse.observation.metadata.team", team)]);
    }
    if let Some(session) = session {
        let session = AttributeValue::Text(session.clone());
        attributes.extend([("session.id", session.clone()), ("gen_ai.conversation.id", session)]);
    }
    let user = record.caller.user.and_then(|id| match user {
        TraceUser::None => None,
        TraceUser::Id => Some(AttributeValue::Id(id.0)),
        TraceUser::Name => Some(AttributeValue::Name(id.scope())),
    });
    attributes.extend(user.map(|user| ("user.id", user)));
    attributes.extend(record.tag.clone().map(|tag| ("tokligence.tag", AttributeValue::Text(tag))));
    attributes
}

/// Returns whether the request's span has the error status. As for any HTTP server span, a 4xx response is the client's
/// error and not the server's.
pub(super) fn is_error(record: &LogRecord) -> bool {
    record.head.status >= 500 || record.head.outcome == Outcome::Interrupted
}

/// Returns the attributes that describe the result of a request. The totals do not use `gen_ai.usage.*` names, because
/// tools add those values up over all spans.
pub(super) fn result_attributes(record: &LogRecord) -> Vec<Attribute> {
    let LogRecord { head, details, .. } = record;
    let mut attributes = vec![
        ("tokligence.outcome", AttributeValue::StaticText(head.outcome.as_str())),
        ("tokligence.cost_usd", AttributeValue::NanoUsd(details.usage().cost_nano_usd)),
    ];
    let code = head.error.as_ref().and_then(|error| error.code.non_empty());
    let code = code.map(|code| AttributeValue::Text(code.into()));
    if is_error(record) {
        attributes.push(("error.type", code.clone().unwrap_or(AttributeValue::StaticText(head.outcome.as_str()))));
    }
    let optional = [
        ("tokligence.error_code", code),
        ("tokligence.ttft_seconds", details.ttft_us.map(AttributeValue::DurationUs)),
        ("tokligence.cache", head.cache.as_str().map(AttributeValue::StaticText)),
        ("tokligence.client", head.client.non_empty().map(|client| AttributeValue::Text(client.into()))),
        ("tokligence.session_id", details.session.map(AttributeValue::Id)),
    ];
    attributes.extend(optional.into_iter().filter_map(|(name, value)| Some((name, value?))));
    attributes
}
