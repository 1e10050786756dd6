//! The long numbers of a request. One that no rule took out of it is the client's own in the answer, too, whatever word the model puts before it.

use crate::spelling;

/// Shorter ones are in every text.
const DIGITS_MIN: usize = 7;
/// So many signs may stand between the digits of one number, as in `(030) 12`.
const BETWEEN_MAX: usize = 3;
/// Digits of one request that are remembered.
const DIGITS_MAX: usize = 256 << 10;

/// Their digits alone, each number with a space behind it.
#[derive(Clone, Default)]
pub(crate) struct OwnNumbers(String);

impl OwnNumbers {
    pub(crate) fn note(&mut self, text: &str) {
        let mut rest = text.as_bytes();
        while let Some(first) = rest.iter().position(u8::is_ascii_digit).filter(|_| self.0.len() < DIGITS_MAX) {
            let (begin, mut between) = (self.0.len(), 0);
            rest = &rest[first..];
            while let [byte, more @ ..] = rest
                && between <= BETWEEN_MAX
                && !byte.is_ascii_alphabetic()
                && self.0.len() < DIGITS_MAX
            {
                between = if byte.is_ascii_digit() { 0 } else { between + 1 };
                self.0.extend(byte.is_ascii_digit().then_some(char::from(*byte)));
                rest = more;
            }
            if self.0.len() - begin < DIGITS_MIN { self.0.truncate(begin) } else { self.0.push(' ') }
        }
    }

    /// Whether a match is a number, and one of these.
    pub(crate) fn has(&self, matched: &str) -> bool {
        let plain = spelling::plain(matched);
        let digits: String = plain.chars().filter(char::is_ascii_digit).collect();
        let letters = plain.chars().filter(|letter| letter.is_alphabetic()).count();
        digits.len() >= DIGITS_MIN.max(2 * letters) && self.0.contains(&digits)
    }
}
