//! A single-pass parser for Chat Completions stream events. A response has thousands of events, and most contain only a
//! few characters of text in a lot of JSON.

use crate::chat::ResponseSummary;
use crate::json::{self, Cursor, DEPTH_MAX, Field};
use crate::tokens::{Meter, TokenSource};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResponseField {
    Choices,
    Usage,
    ServiceTier,
}

impl Field for ResponseField {
    fn from_name(name: &str) -> Option<Self> {
        match name {
            "choices" => Some(Self::Choices),
            "usage" => Some(Self::Usage),
            "service_tier" => Some(Self::ServiceTier),
            _ => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChoiceField {
    Output,
    FinishReason,
}

impl Field for ChoiceField {
    fn from_name(name: &str) -> Option<Self> {
        match name {
            "delta" | "message" | "text" => Some(Self::Output),
            "finish_reason" => Some(Self::FinishReason),
            _ => None,
        }
    }
}

/// The fields of a Chat Completions stream event that are needed besides the generated text: the raw JSON of `usage`
/// and `service_tier`, and whether `choices` is empty.
#[derive(Debug, Default)]
pub(super) struct EventFields<'a> {
    pub(super) has_no_choice: bool,
    pub(super) usage: Option<&'a str>,
    pub(super) null_usage: Option<&'a str>,
    pub(super) service_tier: Option<&'a str>,
}

impl<'a> EventFields<'a> {
    /// Stores `raw` as the JSON value of `field`. If the field appears more than once in the event, the last value
    /// wins.
    pub(super) fn record(&mut self, field: ResponseField, raw: &'a str) {
        match field {
            ResponseField::Choices => self.has_no_choice = is_empty_array(raw),
            ResponseField::Usage if raw == "null" => self.null_usage = Some(raw),
            ResponseField::Usage => self.usage = Some(raw),
            ResponseField::ServiceTier => self.service_tier = Some(raw),
        }
    }
}

/// Parses a Chat Completions stream event in a single pass and updates `summary`. If the event has an unusual
/// structure, returns `None` and leaves `summary` unchanged, so that the caller can fall back to the slower
/// field-by-field parser.
pub(super) fn parse_single_pass<'a>(text: &'a str, summary: &mut ResponseSummary) -> Option<EventFields<'a>> {
    let mark = summary.output_meter.checkpoint(text.len())?;
    let finish = (summary.finished, summary.other_finish_reason.clone());
    let mut cursor = Cursor::new(text);
    let fields = parse_event(&mut cursor, summary).and_then(|fields| cursor.expect_end().map(|()| fields));
    if fields.is_none() {
        summary.output_meter.roll_back(&mark);
        (summary.finished, summary.other_finish_reason) = finish;
    }
    fields
}

fn parse_event<'a>(cursor: &mut Cursor<'a>, summary: &mut ResponseSummary) -> Option<EventFields<'a>> {
    let mut fields = EventFields::default();
    cursor.object(|cursor, name| {
        match ResponseField::from_name(&name.decode()?) {
            Some(ResponseField::Choices) => {
                fields.has_no_choice = true;
                cursor.array(|cursor| {
                    fields.has_no_choice = false;
                    parse_choice(cursor, summary)
                })?;
            }
            Some(field) => fields.record(field, cursor.value()?),
            None => {
                cursor.value()?;
            }
        }
        Some(())
    })?;
    Some(fields)
}

fn parse_choice(cursor: &mut Cursor<'_>, summary: &mut ResponseSummary) -> Option<()> {
    cursor.object(|cursor, name| {
        match ChoiceField::from_name(&name.decode()?) {
            Some(ChoiceField::Output) => count_output(cursor, &mut summary.output_meter)?,
            Some(ChoiceField::FinishReason) => record_finish_reason(cursor.value()?, summary),
            None => {
                cursor.value()?;
            }
        }
        Some(())
    })
}

/// Records `raw`, the JSON value of a `finish_reason` field. Some servers send an empty string instead of `null`.
pub(super) fn record_finish_reason(raw: &str, summary: &mut ResponseSummary) {
    if raw != "null" && raw != r#""""# {
        summary.record_stop(&super::stream::parse_stop(raw.trim_matches('"')));
    }
}

fn is_empty_array(raw: &str) -> bool {
    raw.starts_with('[') && raw[1..].trim_start().starts_with(']')
}

/// Adds the generated text of the `delta`, `message` or `text` value at `cursor` to `meter`. Fields that repeat the
/// output or quote sources are skipped, because they would make a response seem to exceed its limit.
pub(super) fn count_output(cursor: &mut Cursor<'_>, meter: &mut Meter) -> Option<()> {
    let mut add = |piece: TokenSource<'_>| {
        if piece != TokenSource::Message {
            meter.add_buffered(piece);
        }
    };
    if cursor.peek()? != b'{' {
        return json::visit_value(cursor, DEPTH_MAX, &mut add);
    }
    let mut has_reasoning = false;
    cursor.object(|cursor, name| match &*name.decode()? {
        "role" | "reasoning_details" | "annotations" | "executed_tools" => cursor.value().map(drop),
        // vLLM sends the same text in both fields.
        "reasoning" | "reasoning_content" if cursor.peek()? == b'"' && std::mem::replace(&mut has_reasoning, true) => {
            cursor.value().map(drop)
        }
        "audio" if cursor.peek()? == b'{' => cursor.value().map(|raw| add(TokenSource::Opaque(raw.len()))),
        _ => json::visit_value(cursor, DEPTH_MAX, &mut add),
    })
}

#[cfg(test)]
mod tests {
    use super::super::summary::parse_by_field;
    use super::*;
    use crate::tokens::Tokenizer;

    type Way = for<'a> fn(&'a str, &mut ResponseSummary) -> Option<EventFields<'a>>;

    fn by(way: Way, text: &str) -> Option<(String, bool, u64)> {
        let mut seen = ResponseSummary::new(Meter::new(Tokenizer::O200kBase));
        let said = format!("{:?}", way(text, &mut seen)?);
        Some((said, seen.finished, seen.output_meter.tokens()))
    }

    #[test]
    fn single_pass_parsing_matches_parsing_in_parts() {
        for text in [
            r#"{"id":"c","object":"chat.completion.chunk","choices":[{"index":0,"delta":{"content":"hello world"},"finish_reason":null}]}"#,
            r#"{"choices":[{"delta":{"role":"assistant","content":null}},{"delta":{"content":"\u00fcber\n"},"finish_reason":"stop"}],"usage":null}"#,
            r#"{"choices":[{"delta":{"tool_calls":[{"index":0,"id":"c","function":{"name":"f","arguments":"{\"a\":1}"}}]}}]}"#,
            r#"{"choices":[ ],"usage":{"prompt_tokens":1,"completion_tokens":2},"service_tier":"flex"}"#,
            r#"{"choices":[{"text":"as it was once"}],"usage":null,"usage":{"prompt_tokens":1}}"#,
            "{}",
        ] {
            let expected = by(parse_by_field, text);
            assert!(expected.is_some());
            assert_eq!(by(parse_single_pass, text), expected, "{text}");
        }
    }

    #[test]
    fn an_event_of_another_shape_records_nothing() {
        let deep = format!(
            r#"{{"choices":[{{"delta":{{"content":"a"}}}},{{"delta":{}1{}}}]}}"#,
            "[".repeat(200),
            "]".repeat(200)
        );
        let cut = r#"{"choices":[{"delta":{"content":"hello"},"finish_reason":"stop"}"#;
        let long = format!(r#"{{"choices":[{{"delta":{{"content":"{}"}}}}]}}"#, "word ".repeat(9_000));
        for text in [&deep, cut, r#"{"choices":null}"#, r#"{"choices":[{"delta":{"content":"hello"}},7]}"#, &long] {
            let mut seen = ResponseSummary::new(Meter::new(Tokenizer::O200kBase));
            seen.output_meter.add_buffered(TokenSource::Text("two words"));
            assert!(parse_single_pass(text, &mut seen).is_none());
            assert_eq!((seen.finished, seen.output_meter.tokens()), (false, 2));
        }
    }
}
