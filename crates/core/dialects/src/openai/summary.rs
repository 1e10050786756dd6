//! Extracts the data that the gateway needs from a Chat Completions response or stream event.

use super::super::json::{self, Cursor, RawString, range_in};
use super::event::{self, ChoiceField, EventFields, ResponseField, record_finish_reason};
use super::usage::{has_audio, parse_usage, record_citations, record_tier};
use crate::chat::{EventAction, RepeatedEvent, ResponseLabels, ResponseSummary};
use crate::tokens::TokenSource;
use memchr::memmem;
use serde::Deserialize;
use simdutf8::basic::from_utf8;
use std::ops::Range;

/// Extracts the token usage and billing details of a non-streaming Chat Completions response into `summary`, and
/// passes its output to the summary's meter if the usage is incomplete. Returns `false` if the body is not a JSON object.
pub fn read(body: &[u8], summary: &mut ResponseSummary) -> bool {
    read_response(body, summary, false)
}

/// Works like [`read`], but also counts the output of a response that reports its usage.
pub fn read_and_count(body: &[u8], summary: &mut ResponseSummary) -> bool {
    read_response(body, summary, true)
}

fn read_response(body: &[u8], summary: &mut ResponseSummary, always_counts: bool) -> bool {
    let members = from_utf8(body).ok().and_then(|text| json::members::<ResponseField>(text).ok());
    let Some(members) = members else { return false };
    let last = |field| members.iter().rfind(|member| member.field == field).map(|member| member.raw);
    last(ResponseField::ServiceTier).into_iter().for_each(|raw| record_tier(raw, &mut summary.extras));
    record_citations(body, &mut summary.extras);
    record_usage(last(ResponseField::Usage), summary);
    summary.done = true;
    if let Some(labels) = &mut summary.labels {
        read_labels(body, labels);
    }
    if always_counts || summary.usage.as_ref().is_none_or(|usage| usage.completion == 0) {
        let choices = members.iter().filter(|member| member.field == ResponseField::Choices);
        choices.for_each(|member| read_choices(member.raw, summary));
    }
    true
}

/// Reads the ID and finish reasons in a separate pass, so that requests without a trace never parse them.
fn read_labels(body: &[u8], labels: &mut ResponseLabels) {
    #[derive(Deserialize)]
    struct Response {
        id: Option<String>,
        #[serde(default)]
        choices: Vec<Choice>,
    }
    #[derive(Deserialize)]
    struct Choice {
        finish_reason: Option<String>,
    }
    let Ok(response) = serde_json::from_slice::<Response>(body) else { return };
    labels.record_id(&response.id.unwrap_or_default());
    for reason in
        response.choices.into_iter().filter_map(|choice| choice.finish_reason).filter(|reason| !reason.is_empty())
    {
        labels.record_stop(&super::stream::parse_stop(&reason));
    }
}

fn record_usage(raw: Option<&str>, summary: &mut ResponseSummary) {
    if let Some(usage) = raw.and_then(parse_usage) {
        summary.record_usage(summary.extras.with_tokens(usage));
    }
}

/// Records one stream event in `summary` and returns whether to forward, edit or discard the event. `injected` means
/// that the gateway requested token usage and the client did not, so usage is hidden from the client.
pub fn read_event(data: &[u8], injected: bool, summary: &mut ResponseSummary) -> EventAction {
    if data == b"[DONE]" {
        summary.done = true;
        return EventAction::Forward;
    }
    let Ok(text) = from_utf8(data) else { return EventAction::Forward };
    if let Some(action) = read_repeated(text, summary) {
        return action;
    }
    let mark = summary.output_meter.checkpoint(text.len());
    let Some(fields) = event::parse_single_pass(text, summary).or_else(|| parse_by_field(text, summary)) else {
        return EventAction::Forward;
    };
    if let Some(labels) = summary.labels.as_mut().filter(|labels| labels.id.is_none()) {
        read_labels(data, labels);
    }
    record_citations(data, &mut summary.extras);
    let is_audio = has_audio(data);
    if is_audio {
        summary.audio_bytes += data.len() as u64;
    }
    fields.service_tier.into_iter().for_each(|raw| record_tier(raw, &mut summary.extras));
    record_usage(fields.usage, summary);
    let removed = match fields.null_usage {
        Some(raw) if injected => usage_field_range(data, range_in(text, raw)),
        None if injected && fields.has_no_choice && memmem::find(data, b"\"usage\"").is_some() => {
            return EventAction::Discard;
        }
        _ => None,
    };
    if !is_audio
        && !summary.finished
        && let Some(output) = mark.and_then(|mark| summary.output_meter.text_since(&mark)).filter(|it| !it.is_empty())
        && let Some(text_end) = summary.repeated.template.learn(text, output)
    {
        (summary.repeated.text_end, summary.repeated.removed) = (text_end, removed.clone().unwrap_or_default());
    }
    removed.map_or(EventAction::Forward, EventAction::ForwardWithout)
}

/// Reads an event without parsing it, if it differs from the previous one only in its text.
fn read_repeated(event: &str, summary: &mut ResponseSummary) -> Option<EventAction> {
    let RepeatedEvent { template, text_end, removed } = &mut summary.repeated;
    let (text, end) = template.read(event)?;
    summary.output_meter.add_buffered(match text {
        RawString::Plain(text) => TokenSource::Text(text),
        RawString::Escaped(text) => TokenSource::Escaped(text),
    });
    let moved = |at: usize| if at < *text_end { at } else { at - *text_end + end };
    let removed = moved(removed.start)..moved(removed.end);
    Some(if removed.is_empty() { EventAction::Forward } else { EventAction::ForwardWithout(removed) })
}

/// Parses a stream event one field at a time and updates `summary`, so that a malformed field does not prevent the
/// others from being read. This is the fallback when the faster single-pass parser fails. Returns `None` if `text` is
/// not a JSON object.
pub(super) fn parse_by_field<'a>(text: &'a str, summary: &mut ResponseSummary) -> Option<EventFields<'a>> {
    let mut fields = EventFields::default();
    for member in json::members::<ResponseField>(text).ok()? {
        fields.record(member.field, member.raw);
        if member.field == ResponseField::Choices {
            read_choices(member.raw, summary);
        }
    }
    Some(fields)
}

fn read_choices(raw: &str, summary: &mut ResponseSummary) {
    let Ok(choices) = serde_json::from_str::<Vec<&serde_json::value::RawValue>>(raw) else { return };
    for choice in choices {
        for member in json::members::<ChoiceField>(choice.get()).unwrap_or_default() {
            match member.field {
                ChoiceField::FinishReason => record_finish_reason(member.raw, summary),
                ChoiceField::Output => {
                    let meter = &mut summary.output_meter;
                    // A value that is nested too deeply counts as text, so that the count errs on the high side.
                    if event::count_output(&mut Cursor::new(member.raw), meter).is_none() {
                        meter.add_buffered(TokenSource::Text(member.raw));
                    }
                }
            }
        }
    }
}

/// Returns the byte range to delete from the event `data` to remove its `usage` field, including the separating comma.
/// `value` is the byte range of the field's value. Returns `None` if `"usage":` does not directly precede that value.
fn usage_field_range(data: &[u8], value: Range<usize>) -> Option<Range<usize>> {
    let before = data[..value.start].trim_ascii_end().strip_suffix(b":")?;
    let before = before.trim_ascii_end().strip_suffix(b"\"usage\"")?.trim_ascii_end();
    if let Some(rest) = before.strip_suffix(b",") {
        return Some(rest.len()..value.end);
    }
    let after = data[value.end..].trim_ascii_start();
    let comma = usize::from(after.first() == Some(&b','));
    Some(before.len()..data.len() - after.len() + comma)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chat::{Usage, UsageBasis};
    use crate::tokens::Meter;
    use crate::tokens::Tokenizer;

    #[test]
    fn the_id_and_finish_reasons_are_collected_on_request() {
        let last = br#"{"id":"c1","choices":[{"finish_reason":"length"},{"finish_reason":"tool_calls"}]}"#;
        let mut whole = seen();
        whole.labels = Some(Box::default());
        assert!(read(last, &mut whole));
        let mut streamed = seen();
        streamed.labels = Some(Box::default());
        for event in [&br#"{"id":"","choices":[]}"#[..], br#"{"id":"c1","choices":[{"finish_reason":null}]}"#, last] {
            read_event(event, false, &mut streamed);
        }
        for labels in [whole.labels.unwrap(), streamed.labels.unwrap()] {
            assert_eq!(labels.id.as_deref(), Some("c1"));
            assert_eq!(labels.finish_reasons, ["length", "tool_call"]);
        }
    }

    fn seen() -> ResponseSummary {
        ResponseSummary::new(Meter::new(Tokenizer::O200kBase))
    }

    #[test]
    fn usage_is_accepted_only_if_numeric() {
        for (usage, expected) in [
            (r#"{"prompt_tokens":3,"completion_tokens":4,"total_tokens":7}"#, Some((3, 4))),
            (r#"{"prompt_tokens":3}"#, Some((3, 0))),
            (r#"{"prompt_tokens":-3,"completion_tokens":4}"#, None),
            (r#"{"prompt_tokens":"3","completion_tokens":4}"#, None),
            (r#"{"prompt_tokens":3.5,"completion_tokens":4}"#, None),
            (r#"{"prompt_tokens":3,"completion_tokens":99999999999999999999999}"#, Some((3, u64::MAX))),
            (r#"{"completion_tokens":4}"#, None),
            ("[]", None),
            ("null", None),
        ] {
            let mut seen = seen();
            assert!(read(format!(r#"{{"choices":[],"usage":{usage}}}"#).as_bytes(), &mut seen));
            assert_eq!(seen.usage.map(|usage| (usage.prompt, usage.completion)), expected, "{usage}");
        }
    }

    #[test]
    fn a_response_without_usage_is_counted_locally() {
        let mut seen = seen();
        let body = br#"{"choices":[{"message":{"role":"assistant","content":"hello world"},"finish_reason":"stop"}]}"#;
        assert!(read(body, &mut seen));
        assert_eq!(
            seen.usage(30, 1_000),
            Usage { prompt: 30, completion: 2, basis: UsageBasis::Counted, ..Usage::default() }
        );
        assert!(!read(b"<html>", &mut seen));
    }

    #[test]
    fn the_client_sees_usage_only_if_requested() {
        let only = br#"{"choices":[],"usage":{"prompt_tokens":1,"completion_tokens":2}}"#;
        assert_eq!(read_event(only, true, &mut seen()), EventAction::Discard);
        assert_eq!(read_event(only, false, &mut seen()), EventAction::Forward);
        assert_eq!(read_event(br#"{"choices":[]}"#, true, &mut seen()), EventAction::Forward);
        for (event, left) in [
            (r#"{"choices":[{}],"usage":null}"#, r#"{"choices":[{}]}"#),
            (r#"{"usage" : null, "choices":[{}]}"#, r#"{ "choices":[{}]}"#),
            (
                r#"{"a":"\"usage\":null", "usage": null ,"b":{"usage":null}}"#,
                r#"{"a":"\"usage\":null" ,"b":{"usage":null}}"#,
            ),
        ] {
            let EventAction::ForwardWithout(cut) = read_event(event.as_bytes(), true, &mut seen()) else {
                panic!("{event}")
            };
            let mut text = event.to_owned();
            text.replace_range(cut, "");
            assert_eq!(text, left);
            assert_eq!(read_event(event.as_bytes(), false, &mut seen()), EventAction::Forward);
        }
    }

    #[test]
    fn deltas_are_counted_and_ends_are_detected() {
        let mut seen = seen();
        for event in [
            r#"{"choices":[{"delta":{"role":"assistant","content":""},"finish_reason":null}]}"#,
            r#"{"choices":[{"delta":{"content":"hello"}}]}"#,
            r#"{"choices":[{"delta":{"tool_calls":[{"index":0,"id":"c","function":{"arguments":" world"}}]}}]}"#,
        ] {
            read_event(event.as_bytes(), true, &mut seen);
        }
        assert!(!seen.finished);
        read_event(br#"{"choices":[{"delta":{},"finish_reason":"stop"}]}"#, true, &mut seen);
        assert!(seen.finished && !seen.done);
        read_event(b"[DONE]", true, &mut seen);
        assert!(seen.done);
        assert_eq!(
            seen.usage(5, 100),
            Usage { prompt: 5, completion: 2, basis: UsageBasis::Counted, ..Usage::default() }
        );
    }
}
