//! Ends the trace span of an upstream call.
//!
//! Source of the `langfuse.*` names and of `gen_ai.usage.cost`: `OtelIngestionProcessor.ts` in
//! <https://github.com/langfuse/langfuse>.

use super::{CallEnding, InterruptSource};
use dialects::chat::{ResponseLabels, Usage, UsageBasis};
use engine::observability::request_log::AttemptSummary;
use engine::observability::traces::{Attribute, AttributeValue, CallTrace};
use engine::routing::Target;
use store::usage::Intent;

/// Ends the call's trace span and records its attributes.
pub(super) fn end_call_span(
    mut trace: CallTrace,
    intent: &Intent,
    target: &Target,
    (ending, usage): (&CallEnding, &Usage),
    is_stream: bool,
    attempt: AttemptSummary<'_>,
) {
    let provider = match target.dialect {
        gateway_config::Dialect::Converse => "aws.bedrock",
        dialect => dialect.vendor().map_or(dialect.name(), |vendor| vendor.name_in_traces),
    };
    let model = target.upstream_model(&intent.model);
    let mut attributes = vec![
        ("gen_ai.operation.name", AttributeValue::StaticText(trace.operation())),
        ("gen_ai.provider.name", AttributeValue::StaticText(provider)),
        ("gen_ai.request.model", AttributeValue::Text(model.clone())),
        ("tokligence.target", AttributeValue::Text(target.name.clone())),
    ];
    let (status, is_error) = match ending {
        CallEnding::Completed { http_status, .. } => (*http_status, *http_status >= 400),
        CallEnding::Interrupted { http_status, by, .. } => (*http_status, *by == InterruptSource::Upstream),
        CallEnding::Unread => (0, false),
        CallEnding::Unknown { by } => (0, *by == InterruptSource::Upstream),
    };
    if status > 0 {
        attributes.push(("http.response.status_code", AttributeValue::Number(status.into())));
    }
    if is_stream {
        attributes.push(("gen_ai.request.stream", AttributeValue::Flag(true)));
    }
    if let Some(ttft_us) = attempt.ttft_us {
        attributes.push(("gen_ai.response.time_to_first_chunk", AttributeValue::DurationUs(ttft_us)));
        let first_token = AttributeValue::TimeUs(trace.started_us() + ttft_us);
        attributes.push(("langfuse.observation.completion_start_time", first_token));
    }
    if let Some(labels) = trace.labels.take() {
        add_labels(&mut attributes, *labels);
    }
    if status > 0 || usage.total() > 0 {
        add_usage(&mut attributes, usage);
    }
    if usage.basis != UsageBasis::Reported {
        attributes.push(("tokligence.usage_estimated", AttributeValue::Flag(true)));
    }
    attributes.push(("gen_ai.usage.cost", AttributeValue::NanoUsd(attempt.details.usage.cost_nano_usd)));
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

fn add_labels(attributes: &mut Vec<Attribute>, ResponseLabels { id, finish_reasons }: ResponseLabels) {
    attributes.extend(id.map(|id| ("gen_ai.response.id", AttributeValue::Text(id.into()))));
    if !finish_reasons.is_empty() {
        attributes.push(("gen_ai.response.finish_reasons", AttributeValue::StaticTexts(finish_reasons.into())));
    }
}

fn add_usage(attributes: &mut Vec<Attribute>, usage: &Usage) {
    attributes.push(("gen_ai.usage.input_tokens", AttributeValue::Number(usage.prompt)));
    attributes.push(("gen_ai.usage.output_tokens", AttributeValue::Number(usage.completion)));
    let parts = [
        ("gen_ai.usage.cache_read.input_tokens", usage.cached),
        ("gen_ai.usage.cache_write.input_tokens", usage.cache_written),
        // This is the former name in the conventions, and the only name that Langfuse and Phoenix read.
        ("gen_ai.usage.cache_creation.input_tokens", usage.cache_written),
        ("gen_ai.usage.reasoning.output_tokens", usage.reasoning),
    ];
    let parts = parts.into_iter().filter(|&(_, tokens)| tokens > 0);
    attributes.extend(parts.map(|(name, tokens)| (name, AttributeValue::Number(tokens))));
    if usage.cache_written > 0 {
        // Langfuse would add the tokens under the newer name to its total, unless it gets its own breakdown.
        let details = serde_json::json!({
            "input": usage.prompt.saturating_sub(usage.cached).saturating_sub(usage.cache_written),
            "input_cached_tokens": usage.cached,
            "input_cache_creation": usage.cache_written,
            "output": usage.completion.saturating_sub(usage.reasoning),
            "output_reasoning_tokens": usage.reasoning,
        });
        attributes.push(("langfuse.observation.usage_details", AttributeValue::Text(details.to_string().into())));
    }
    if let Some(model) = usage.served_by.as_deref() {
        attributes.push(("gen_ai.response.model", AttributeValue::Text(model.into())));
    }
}
