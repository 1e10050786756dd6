//! A single-pass parser for Chat Completions stream events. A response has thousands of events, and most contain only a
//! few characters of text in a lot of JSON.

use super::summary::{InChoice, Said, Top};
use crate::chat::AnswerSummary;
use crate::json::{self, Cursor, DEPTH_MAX, Field};
use crate::tokens::Piece;

/// Parses an event with the usual structure. For any other event, returns `None` and records nothing, so that the
/// caller can parse it field by field instead.
pub(super) fn read<'a>(text: &'a str, seen: &mut AnswerSummary) -> Option<Said<'a>> {
    let mark = seen.written.mark(text.len())?;
    let was_finished = seen.finished;
    let mut cursor = Cursor::new(text);
    let said = event(&mut cursor, seen).and_then(|said| cursor.end().map(|()| said));
    if said.is_none() {
        seen.written.go_back(&mark);
        seen.finished = was_finished;
    }
    said
}

fn event<'a>(cursor: &mut Cursor<'a>, seen: &mut AnswerSummary) -> Option<Said<'a>> {
    let mut said = Said::default();
    cursor.object(|cursor, name| {
        match Top::named(&name.text()?) {
            Some(Top::Choices) => {
                said.has_no_choice = true;
                cursor.array(|cursor| {
                    said.has_no_choice = false;
                    choice(cursor, seen)
                })?;
            }
            Some(field) => said.note(field, cursor.value()?),
            None => {
                cursor.value()?;
            }
        }
        Some(())
    })?;
    Some(said)
}

fn choice(cursor: &mut Cursor<'_>, seen: &mut AnswerSummary) -> Option<()> {
    let AnswerSummary { finished, written, .. } = seen;
    cursor.object(|cursor, name| {
        match InChoice::named(&name.text()?) {
            Some(InChoice::Written) => json::pieces(cursor, DEPTH_MAX, &mut |piece| {
                if piece != Piece::Message {
                    written.gather(piece);
                }
            })?,
            Some(InChoice::FinishReason) => *finished |= cursor.value()? != "null",
            None => {
                cursor.value()?;
            }
        }
        Some(())
    })
}

#[cfg(test)]
mod tests {
    use super::super::summary::in_parts;
    use super::*;
    use crate::tokens::{Meter, Tokenizer};

    type Way = for<'a> fn(&'a str, &mut AnswerSummary) -> Option<Said<'a>>;

    fn by(way: Way, text: &str) -> Option<(String, bool, u64)> {
        let mut seen = AnswerSummary::new(Meter::new(Tokenizer::O200kBase));
        let said = format!("{:?}", way(text, &mut seen)?);
        Some((said, seen.finished, seen.written.tokens()))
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
            let expected = by(in_parts, text);
            assert!(expected.is_some());
            assert_eq!(by(read, text), expected, "{text}");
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
            let mut seen = AnswerSummary::new(Meter::new(Tokenizer::O200kBase));
            seen.written.gather(Piece::Text("two words"));
            assert!(read(text, &mut seen).is_none());
            assert_eq!((seen.finished, seen.written.tokens()), (false, 2));
        }
    }
}
