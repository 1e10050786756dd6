//! Puts letters together that a stream cut in half. Programs in JavaScript cut texts between the two halves of an emoji, and write each as an escape
//! of its own event, where it is none for readers of UTF-8.

use std::borrow::Cow;

/// Characters of an escape: `\ud83c`.
const ESCAPE: usize = 6;

/// A half that waits for the other.
#[derive(Debug, Default)]
pub(crate) struct Halves(Option<String>);

impl Halves {
    /// An event's data, with the half that came before it, and without one that it ends a text with.
    pub(crate) fn join<'a>(&mut self, data: &'a str) -> Cow<'a, str> {
        let waiting = self.0.take();
        if !data.contains('\\') {
            return Cow::Borrowed(data);
        }
        let mut text = Cow::Borrowed(data);
        if let Some((high, at)) =
            waiting.and_then(|high| Some((high, first(&text, is_low, |text, at| text[..at].ends_with('"'))?)))
        {
            text.to_mut().insert_str(at, &high);
        }
        let ends = |text: &str, at: usize| text[at + ESCAPE..].starts_with('"');
        if let Some(at) = first(&text, is_high, ends) {
            self.0 = Some(text[at..at + ESCAPE].to_owned());
            text.to_mut().replace_range(at..at + ESCAPE, "");
        }
        text
    }
}

fn is_high(half: &str) -> bool {
    matches!(half.as_bytes(), [b'8' | b'9' | b'a' | b'b' | b'A' | b'B', ..])
}

fn is_low(half: &str) -> bool {
    matches!(half.as_bytes(), [b'c'..=b'f' | b'C'..=b'F', ..])
}

/// Where the first escape of such a half stands that is in the right place.
fn first(text: &str, is: fn(&str) -> bool, is_there: impl Fn(&str, usize) -> bool) -> Option<usize> {
    let mut escapes = text.match_indices("\\u").filter(|(at, _)| {
        // A backslash before it makes a text of it.
        text[..*at].bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 0
    });
    escapes.find_map(|(at, _)| {
        let escape = text.get(at..at + ESCAPE)?;
        let is_half = matches!(escape.as_bytes()[2], b'd' | b'D') && is(&escape[3..]);
        (is_half && is_there(text, at)).then_some(at)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn halves_of_two_events_are_one_letter() {
        let joined = |events: &[&str]| {
            let mut halves = Halves::default();
            events.iter().map(|event| halves.join(event).into_owned()).collect::<Vec<_>>()
        };
        assert_eq!(
            joined(&[r#"{"t":"a\ud83c"}"#, r#"{"t":"\uDF5D b"}"#]),
            [r#"{"t":"a"}"#, r#"{"t":"\ud83c\uDF5D b"}"#]
        );
        for whole in [r#"{"t":"\ud83c\udf5d"}"#, r#"{"t":"\\ud83c"}"#, r#"{"t":"\u00e9"}"#, r#"{"t":"\n"}"#] {
            assert_eq!(joined(&[whole, whole]), [whole, whole]);
        }
        assert_eq!(
            joined(&[r#"{"t":"\ud83c"}"#, r#"{"t":"b"}"#]),
            [r#"{"t":""}"#, r#"{"t":"b"}"#],
            "the other never came"
        );
    }
}
