//! Scans, decodes and encodes JSON strings that contain many escapes, such as source code.
//!
//! Agents send hundreds of kilobytes of such strings with every turn. This crate accepts and produces the same strings
//! as `serde_json`, which is slower because it interrupts its scan at each escape. The crate performs no I/O.

mod block;

pub use block::short_plain_len;
use block::{BYTES, Block, find_offsets};

/// Returns the offset of a string's closing quote. `bytes` must start inside the string, but not inside an escape.
///
/// Returns `None` if the string is unterminated, or contains a control character or an invalid escape.
pub fn find_end(bytes: &[u8]) -> Option<usize> {
    let mut is_first_escaped = false;
    for start in (0..bytes.len()).step_by(BYTES) {
        let block = Block::load(&bytes[start..]);
        let quotes = block.eq_mask([b'"']);
        let backslashes = block.eq_mask([b'\\']);
        let escaped = escaped_mask(backslashes, &mut is_first_escaped);
        let ends = quotes & !escaped | block.control_mask();
        let inside = ends.wrapping_sub(1) & !ends;
        let mut unusual = escaped & inside & !(quotes | backslashes | block.eq_mask([b'n', b't']));
        while unusual > 0 {
            match bytes.get(start + unusual.trailing_zeros() as usize..)? {
                [b'/' | b'b' | b'f' | b'r', ..] => {}
                [b'u', digits @ ..] if parse_code_unit(digits).is_some() => {}
                _ => return None,
            }
            unusual &= unusual - 1;
        }
        if ends > 0 {
            let end = start + ends.trailing_zeros() as usize;
            return (bytes[end] == b'"').then_some(end);
        }
    }
    None
}

/// Works like [`find_end`], but is faster because it does not validate the string.
#[inline]
pub fn find_closing_quote(bytes: &[u8]) -> Option<usize> {
    let mut from = 0;
    loop {
        let at = from + block::find(&bytes[from..], b'"')?;
        let backslashes = bytes[..at].iter().rev().take_while(|byte| **byte == b'\\').count();
        if backslashes.is_multiple_of(2) {
            return Some(at);
        }
        from = at + 1;
    }
}

/// Returns a quick upper bound on the number of values in a JSON text. Every value but the first follows a comma or an
/// opening bracket, so this counts those characters, including the ones inside strings.
pub fn max_value_count(bytes: &[u8]) -> usize {
    block::count(bytes, [b',', b'[', b'{']) + 1
}

/// Returns a mask of the bytes in a block that follow an unescaped backslash.
///
/// These are every second byte, counted from the start of a run of backslashes. The carry of an addition propagates
/// through the runs that start at odd positions, which distinguishes them from the other runs.
///
/// Source: Langdale and Lemire, "Parsing gigabytes of JSON per second", VLDB Journal 28, 2019, 3.1.1.
fn escaped_mask(backslashes: u64, is_first_escaped: &mut bool) -> u64 {
    const EVEN_BITS: u64 = u64::MAX / 3;
    let first = u64::from(*is_first_escaped);
    let backslashes = backslashes & !first;
    let behind_one = backslashes << 1 | first;
    let even_rows;
    (even_rows, *is_first_escaped) = backslashes.overflowing_add(backslashes & !behind_one & !EVEN_BITS);
    behind_one & (EVEN_BITS ^ even_rows << 1)
}

/// Decodes the text between the quotes of a JSON string. Returns `None` if an escape is invalid or is an unpaired
/// surrogate.
pub fn decode(written: &str) -> Option<String> {
    let bytes = written.as_bytes();
    let mut text = String::with_capacity(written.len());
    let mut from = 0;
    for at in find_offsets(bytes, |block| block.eq_mask([b'\\'])) {
        // A backslash inside an escape does not start another escape.
        if at >= from {
            let (letter, length) = decode_escape(&bytes[at + 1..])?;
            text.push_str(&written[from..at]);
            text.push(letter);
            from = at + 1 + length;
        }
    }
    text.push_str(&written[from..]);
    Some(text)
}

/// Decodes the bytes after a backslash, and returns the character and the number of bytes consumed. Returns `None` if
/// the escape is invalid, incomplete or an unpaired surrogate.
fn decode_escape(escape: &[u8]) -> Option<(char, usize)> {
    let short = match escape.first()? {
        b'n' => '\n',
        b't' => '\t',
        b'r' => '\r',
        b'b' => '\x08',
        b'f' => '\x0c',
        &same @ (b'"' | b'\\' | b'/') => char::from(same),
        b'u' => {
            let first = parse_code_unit(&escape[1..])?;
            if let Some(letter) = char::from_u32(first.into()) {
                return Some((letter, 5));
            }
            let second = parse_code_unit(escape[5..].strip_prefix(b"\\u")?)?;
            return Some((char::decode_utf16([first, second]).next()?.ok()?, 11));
        }
        _ => return None,
    };
    Some((short, 1))
}

/// Parses the first four bytes of `digits` as a hexadecimal UTF-16 code unit. Returns `None` if `digits` does not start
/// with four hexadecimal digits.
fn parse_code_unit(digits: &[u8]) -> Option<u16> {
    let add = |unit: u16, digit: &u8| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16);
    digits.first_chunk::<4>()?.iter().try_fold(0, add)
}

/// Appends `text` to `out` as a JSON string, including the quotes.
pub fn write(out: &mut Vec<u8>, text: &str) {
    let bytes = text.as_bytes();
    out.reserve(bytes.len() + 2);
    out.push(b'"');
    // Short strings such as field names are faster to check directly than to load into a block.
    if short_plain_len(bytes) == Some(bytes.len()) {
        out.extend_from_slice(bytes);
    } else {
        write_escaped(out, bytes);
    }
    out.push(b'"');
}

/// Appends the text `bytes` to `out` with JSON escapes, without quotes.
#[inline(never)]
fn write_escaped(out: &mut Vec<u8>, bytes: &[u8]) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut from = 0;
    for at in find_offsets(bytes, |block| block.eq_mask([b'"', b'\\']) | block.control_mask()) {
        out.extend_from_slice(&bytes[from..at]);
        match bytes[at] {
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\t' => out.extend_from_slice(b"\\t"),
            b'\r' => out.extend_from_slice(b"\\r"),
            0x08 => out.extend_from_slice(b"\\b"),
            0x0c => out.extend_from_slice(b"\\f"),
            same @ (b'"' | b'\\') => out.extend_from_slice(&[b'\\', same]),
            other => {
                out.extend_from_slice(b"\\u00");
                out.extend_from_slice(&[DIGITS[usize::from(other >> 4)], DIGITS[usize::from(other & 15)]]);
            }
        }
        from = at + 1;
    }
    out.extend_from_slice(&bytes[from..]);
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use serde_json::value::RawValue;

    /// String fragments that are valid. `OTHERS` has the fragments that terminate a string or make it invalid.
    const SOUND: [&str; 12] = [
        "a",
        "é€",
        "n",
        "\\n",
        "\\t",
        "\\\\",
        "\\\"",
        "\\/",
        "\\r\\b\\f",
        "\\u00e9",
        "\\uD83D\\ude00",
        "seventeen letters",
    ];
    const OTHERS: [&str; 10] = ["\"", "\\", "\n", "\u{1f}", "\\x", "\\é", "\\u12g4", "\\u12", "\\ud800", "\\udc00"];

    /// Checks that [`find_end`] and [`decode`] agree with `serde_json`.
    fn compare(inside: &str) {
        let text = format!("\"{inside}");
        let raw = serde_json::Deserializer::from_str(&text).into_iter::<&RawValue>().next().and_then(Result::ok);
        let found = find_end(inside.as_bytes());
        assert_eq!(found, raw.map(|raw| raw.get().len() - 2), "{inside:?}");
        if let Some(end) = found {
            assert_eq!(find_closing_quote(inside.as_bytes()), found, "{inside:?}");
            assert_eq!(decode(&inside[..end]), serde_json::from_str(&text[..end + 2]).ok(), "{inside:?}");
        }
    }

    #[test]
    fn backslash_runs_decode_the_same_at_any_block_boundary() {
        for before in 0..=2 * BYTES {
            for row in 0..=2 * BYTES + 2 {
                compare(&format!("{}{}\"n\"", "x".repeat(before), "\\".repeat(row)));
            }
            for part in SOUND.iter().chain(&OTHERS) {
                compare(&format!("{}{part}", "x".repeat(before)));
                compare(&format!("{}{part}\",\\x\n", "x".repeat(before)));
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2_000, rng_seed: RngSeed::Fixed(60), ..ProptestConfig::default() })]

        #[test]
        fn decoding_matches_serde_json(parts in prop::collection::vec(
            prop_oneof![40 => prop::sample::select(&SOUND[..]), 1 => prop::sample::select(&OTHERS[..])], 0..60,
        )) {
            compare(&format!("{}\"", parts.concat()));
        }

        #[test]
        fn encoding_matches_serde_json(text in "[\\x00-\\x22a\\\\/\\x7fé😀]{0,200}") {
            let mut written = Vec::new();
            write(&mut written, &text);
            prop_assert_eq!(written, serde_json::to_vec(&text).unwrap());
        }
    }
}
