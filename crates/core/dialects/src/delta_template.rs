//! Recognizes a stream event that differs from the previous one only in its generated text.
//!
//! Nearly all events of a stream are like this, and comparing bytes is much cheaper than parsing JSON.

use crate::json::{Cursor, RawString};

/// The size of the largest event that a stream keeps a copy of.
const EVENT_BYTES_MAX: usize = 1 << 10;
/// The number of unused templates in a row after which a stream stops making them.
const UNUSED_MAX: u8 = 8;
/// The fields whose value is generated text, and has no other meaning.
const TEXT_FIELDS: [&str; 7] =
    ["content", "reasoning_content", "reasoning", "arguments", "text", "thinking", "partial_json"];
/// The start of the random text with which OpenAI hides the length of a token.
const OBFUSCATION: &str = r#","obfuscation":""#;

/// The latest event that was parsed, without its text.
#[derive(Debug, Default)]
pub(crate) struct DeltaTemplate {
    /// The event's JSON before and after the string with the text. The second part excludes the padding.
    parts: Option<Box<[String; 2]>>,
    unused: u8,
}

impl DeltaTemplate {
    /// Returns the text of `event` and the offset at which its string ends, if the rest is the same as in the template.
    /// Otherwise, drops the template, because parsing `event` can change what the next event means.
    pub(crate) fn read<'a>(&mut self, event: &'a str) -> Option<(RawString<'a>, usize)> {
        let [before, after] = &**self.parts.as_ref()?;
        let found = event.strip_prefix(before.as_str()).and_then(|rest| {
            let mut cursor = Cursor::new(rest);
            let text = cursor.string().filter(|text| *text != RawString::Plain(""))?;
            let end = event.len() - cursor.rest().len();
            (without_padding(&event[end..])? == after).then_some((text, end))
        });
        match found {
            Some(_) => self.unused = 0,
            None => self.parts = None,
        }
        found
    }

    /// Makes `event` the template, if possible, and returns the offset at which its string ends. Parsing `event` must
    /// have produced `text`, and parsing it again must have no other effect.
    pub(crate) fn learn(&mut self, event: &str, text: &str) -> Option<usize> {
        self.parts = None;
        // With escapes, `text` could have been decoded from a different string than the one that matches it.
        if self.unused == UNUSED_MAX || event.len() > EVENT_BYTES_MAX || event.contains('\\') {
            return None;
        }
        self.unused += 1;
        let string = format!("\"{text}\"");
        let (before, after) = event.split_once(&string)?;
        let (_, field) = before.trim_end_matches(' ').strip_suffix("\":")?.rsplit_once('"')?;
        if !TEXT_FIELDS.contains(&field) || after.contains(&string) {
            return None;
        }
        self.parts = Some(Box::new([before.to_owned(), without_padding(after)?.to_owned()]));
        Some(event.len() - after.len())
    }
}

/// Removes the closing brace from the end of an event, and the padding before it. Anthropic pads with spaces.
fn without_padding(end: &str) -> Option<&str> {
    let end = end.strip_suffix('}')?.trim_end_matches(' ');
    let unpadded = end
        .strip_suffix('"')
        .and_then(|end| end.trim_end_matches(|letter: char| letter.is_ascii_alphanumeric()).strip_suffix(OBFUSCATION));
    Some(unpadded.unwrap_or(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn learned(event: &str, text: &str) -> DeltaTemplate {
        let mut template = DeltaTemplate::default();
        template.learn(event, text);
        template
    }

    #[test]
    fn only_the_text_and_the_padding_can_differ() {
        let read = |event| learned(r#"{"delta":{"content":"a"},"n":1,"obfuscation":"x"}"#, "a").read(event);
        assert_eq!(read(r#"{"delta":{"content":"bc"},"n":1,"obfuscation":""}"#), Some((RawString::Plain("bc"), 24)));
        assert_eq!(read(r#"{"delta":{"content":"\n"},"n":1  }"#), Some((RawString::Escaped(r#""\n""#), 24)));
        for other in [
            r#"{"delta":{"content":"a"},"n":2}"#,
            r#"{"delta":{"content":"a"},"n":1"#,
            r#"{"delta":{"content":""},"n":1}"#,
            r#"{"delta":{"content":null},"n":1}"#,
            r#"{"delta":{"content":"a","refusal":"b"},"n":1}"#,
            r#"{"delta":{"content":"a"},"n":1,"error":"x"}"#,
            r#"{"delta":{"content":"a"},"n":1,"obfuscation":"x","error":"x"}"#,
        ] {
            assert_eq!(read(other), None, "{other}");
        }
    }

    #[test]
    fn an_event_is_no_template_unless_the_place_of_its_text_is_certain() {
        for event in [r#"{"content":"a","text":"a"}"#, r#"{"name":"a"}"#, r#"{"text":"a","content":"\u0061"}"#] {
            assert_eq!(learned(event, "a").read(event), None, "{event}");
        }
    }

    #[test]
    fn a_stream_whose_events_all_differ_stops_making_templates() {
        let mut template = DeltaTemplate::default();
        let made = (0..20).filter_map(|number| template.learn(&format!(r#"{{"n":{number},"text":"a"}}"#), "a"));
        assert_eq!(made.count(), usize::from(UNUSED_MAX));
    }
}
