//! Repairs unpaired UTF-16 surrogates in JSON, which a UTF-8 parser cannot decode.
//!
//! JavaScript programs can split a string between the two halves of an emoji. A server then sends each half in a
//! separate event, and an agent that has shortened a tool result sends one half with every later turn.

use memchr::memmem::Finder;
use std::borrow::Cow;
use std::sync::LazyLock;

/// The length in bytes of a JSON Unicode escape such as `\ud83c`.
const ESCAPE_LEN: usize = 6;

/// Rejoins UTF-16 surrogate pairs whose two escapes arrive in separate stream events. Holds the high surrogate's escape
/// until the low surrogate arrives.
#[derive(Debug, Default)]
pub(crate) struct SurrogateJoiner(Option<String>);

impl SurrogateJoiner {
    /// Repairs UTF-16 surrogate pairs that are split across stream events, and returns the repaired event `data`. A
    /// high surrogate escape at the end of a JSON string is removed and buffered. It is inserted before the low
    /// surrogate escape that starts a string in the next event.
    pub(crate) fn join<'a>(&mut self, data: &'a str) -> Cow<'a, str> {
        let waiting = self.0.take();
        if !data.contains('\\') {
            return Cow::Borrowed(data);
        }
        let mut text = Cow::Borrowed(data);
        if let Some((high, at)) = waiting.and_then(|high| {
            Some((high, find_surrogate(&text, is_low_surrogate, |text, at| text[..at].ends_with('"'))?))
        }) {
            text.to_mut().insert_str(at, &high);
        }
        let ends = |text: &str, at: usize| text[at + ESCAPE_LEN..].starts_with('"');
        if let Some(at) = find_surrogate(&text, is_high_surrogate, ends) {
            self.0 = Some(text[at..at + ESCAPE_LEN].to_owned());
            text.to_mut().replace_range(at..at + ESCAPE_LEN, "");
        }
        text
    }
}

/// Replaces each unpaired surrogate escape in the valid JSON text `json` with the replacement character.
pub(crate) fn replace_unpaired(json: &str) -> Cow<'_, str> {
    static ESCAPE: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\\u"));
    let half = |at: usize| json.get(at..)?.strip_prefix("\\u")?.strip_prefix(['d', 'D']);
    let mut repaired = Cow::Borrowed(json);
    let mut pair_end = 0;
    for at in ESCAPE.find_iter(json.as_bytes()) {
        let Some(digits) = half(at).filter(|_| at >= pair_end && starts_escape(json, at)) else { continue };
        if is_high_surrogate(digits) && half(at + ESCAPE_LEN).is_some_and(is_low_surrogate) {
            pair_end = at + 2 * ESCAPE_LEN;
        } else if is_high_surrogate(digits) || is_low_surrogate(digits) {
            // The replacement has the same length, so the offsets stay valid.
            repaired.to_mut().replace_range(at..at + ESCAPE_LEN, "\\ufffd");
        }
    }
    repaired
}

/// Returns whether the backslash at `at` starts an escape, and is not escaped itself.
fn starts_escape(text: &str, at: usize) -> bool {
    text[..at].bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 0
}

fn is_high_surrogate(half: &str) -> bool {
    matches!(half.as_bytes(), [b'8' | b'9' | b'a' | b'b' | b'A' | b'B', ..])
}

fn is_low_surrogate(half: &str) -> bool {
    matches!(half.as_bytes(), [b'c'..=b'f' | b'C'..=b'F', ..])
}

/// Returns the byte offset of the first UTF-16 surrogate escape (`\uDxxx`) in `text` that passes both tests, or `None`
/// if there is none. `matches_value` receives the escape's last three hex digits, and `matches_position` receives
/// `text` and the escape's offset.
fn find_surrogate(
    text: &str,
    matches_value: fn(&str) -> bool,
    matches_position: impl Fn(&str, usize) -> bool,
) -> Option<usize> {
    let mut escapes = text.match_indices("\\u").filter(|(at, _)| starts_escape(text, *at));
    escapes.find_map(|(at, _)| {
        let escape = text.get(at..at + ESCAPE_LEN)?;
        let is_half = matches!(escape.as_bytes()[2], b'd' | b'D') && matches_value(&escape[3..]);
        (is_half && matches_position(text, at)).then_some(at)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unpaired_surrogates_are_replaced() {
        for (json, expected) in [
            (r#""a\ud83d b\uDE00""#, r#""a\ufffd b\ufffd""#),
            (r#""\ud83d\ud83d\ude00\ude00""#, r#""\ufffd\ud83d\ude00\ufffd""#),
            (r#""\\ud83d\ude00 \ud7a3 \\\ud800""#, r#""\\ud83d\ufffd \ud7a3 \\\ufffd""#),
        ] {
            assert_eq!(replace_unpaired(json), expected);
            assert!(serde_json::from_str::<String>(expected).is_ok());
        }
    }

    #[test]
    fn a_surrogate_pair_split_across_events_is_rejoined() {
        let joined = |events: &[&str]| {
            let mut halves = SurrogateJoiner::default();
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
