//! Strings of JSON with many escapes, as code has them: where one ends, what it says, and how it is written. Agents send hundreds of
//! kilobytes of them with every turn. Takes and gives what serde_json does, which stops at each escape. Pure.

mod block;

use block::{BYTES, Block, places};

/// Where the quote stands that ends a string, in bytes that begin inside it and not inside an escape. None where it has no end, a control
/// character, or an escape that JSON does not know.
pub fn end(bytes: &[u8]) -> Option<usize> {
    let mut is_first_escaped = false;
    for start in (0..bytes.len()).step_by(BYTES) {
        let block = Block::of(&bytes[start..]);
        let (quotes, backslashes) = (block.are([b'"']), block.are([b'\\']));
        let escaped = escaped(backslashes, &mut is_first_escaped);
        let ends = quotes & !escaped | block.controls();
        let inside = ends.wrapping_sub(1) & !ends;
        let mut unusual = escaped & inside & !(quotes | backslashes | block.are([b'n', b't']));
        while unusual > 0 {
            match bytes.get(start + unusual.trailing_zeros() as usize..)? {
                [b'/' | b'b' | b'f' | b'r', ..] => {}
                [b'u', digits @ ..] if unit(digits).is_some() => {}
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

/// Returns an upper bound on the number of values in a JSON text, without finding its strings. Every value but the first follows a comma
/// or an opening bracket.
pub fn values_at_most(bytes: &[u8]) -> usize {
    let marks = bytes.chunks(BYTES).map(|block| Block::of(block).are([b',', b'[', b'{']).count_ones() as usize);
    marks.sum::<usize>() + 1
}

/// Which bytes of a block follow a backslash that is not itself escaped: every second one from the start of a row of backslashes. An
/// addition runs through the rows that start at odd places, and so tells them from the others.
///
/// Source: Langdale and Lemire, "Parsing gigabytes of JSON per second", VLDB Journal 28, 2019, 3.1.1.
fn escaped(backslashes: u64, is_first_escaped: &mut bool) -> u64 {
    const EVEN: u64 = u64::MAX / 3;
    let first = u64::from(*is_first_escaped);
    let backslashes = backslashes & !first;
    let behind_one = backslashes << 1 | first;
    let even_rows;
    (even_rows, *is_first_escaped) = backslashes.overflowing_add(backslashes & !behind_one & !EVEN);
    behind_one & (EVEN ^ even_rows << 1)
}

/// What a string says, given what stands between its quotes. None where an escape is unknown, or half of a character.
pub fn read(written: &str) -> Option<String> {
    let (bytes, mut text, mut from) = (written.as_bytes(), String::with_capacity(written.len()), 0);
    for at in places(bytes, |block| block.are([b'\\'])) {
        // One that stands inside an escape begins none.
        if at >= from {
            let (letter, length) = letter(&bytes[at + 1..])?;
            text.push_str(&written[from..at]);
            text.push(letter);
            from = at + 1 + length;
        }
    }
    text.push_str(&written[from..]);
    Some(text)
}

/// The character that the bytes behind a backslash stand for, and how many of them do.
fn letter(escape: &[u8]) -> Option<(char, usize)> {
    let short = match escape.first()? {
        b'n' => '\n',
        b't' => '\t',
        b'r' => '\r',
        b'b' => '\x08',
        b'f' => '\x0c',
        &same @ (b'"' | b'\\' | b'/') => char::from(same),
        b'u' => {
            let first = unit(&escape[1..])?;
            if let Some(letter) = char::from_u32(first.into()) {
                return Some((letter, 5));
            }
            let second = unit(escape[5..].strip_prefix(b"\\u")?)?;
            return Some((char::decode_utf16([first, second]).next()?.ok()?, 11));
        }
        _ => return None,
    };
    Some((short, 1))
}

/// The number of four hexadecimal digits.
fn unit(digits: &[u8]) -> Option<u16> {
    let add = |unit: u16, digit: &u8| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16);
    digits.first_chunk::<4>()?.iter().try_fold(0, add)
}

/// Writes a text as a string, with its quotes.
pub fn write(out: &mut Vec<u8>, text: &str) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    const SHORT_BYTES: usize = 16;
    let (bytes, mut from) = (text.as_bytes(), 0);
    out.reserve(bytes.len() + 2);
    out.push(b'"');
    // Names are over before a block is filled.
    let is_plain = bytes.len() <= SHORT_BYTES && bytes.iter().all(|byte| !matches!(byte, b'"' | b'\\' | ..b' '));
    for at in places(if is_plain { &[] } else { bytes }, |block| block.are([b'"', b'\\']) | block.controls()) {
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
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use serde_json::value::RawValue;

    /// Parts of strings: sound ones, and those that end or break one.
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

    /// Holds the end of a string, and what it says, against serde_json.
    fn compare(inside: &str) {
        let text = format!("\"{inside}");
        let raw = serde_json::Deserializer::from_str(&text).into_iter::<&RawValue>().next().and_then(Result::ok);
        let found = end(inside.as_bytes());
        assert_eq!(found, raw.map(|raw| raw.get().len() - 2), "{inside:?}");
        if let Some(end) = found {
            assert_eq!(read(&inside[..end]), serde_json::from_str(&text[..end + 2]).ok(), "{inside:?}");
        }
    }

    #[test]
    fn rows_of_backslashes_are_read_alike_wherever_blocks_begin() {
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
        fn it_reads_what_serde_json_reads(parts in prop::collection::vec(
            prop_oneof![40 => prop::sample::select(&SOUND[..]), 1 => prop::sample::select(&OTHERS[..])], 0..60,
        )) {
            compare(&format!("{}\"", parts.concat()));
        }

        #[test]
        fn it_writes_what_serde_json_writes(text in "[\\x00-\\x22a\\\\/\\x7fé😀]{0,200}") {
            let mut written = Vec::new();
            write(&mut written, &text);
            prop_assert_eq!(written, serde_json::to_vec(&text).unwrap());
        }
    }
}
