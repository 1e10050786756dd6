//! Reads text in Windows-1252, as older programs save it in Western Europe and the Americas. Such a file does not say what it is in, so
//! what can hardly be one is refused: names in another encoding would be taken for others, without a word.

/// What Windows-1252 has in the place of the control characters from 0x80 on; where it has nothing, these stay.
/// Source: <https://encoding.spec.whatwg.org/index-windows-1252.txt>
const WINDOWS_1252: [char; 32] = [
    '€', '\u{81}', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\u{8d}', 'Ž', '\u{8f}', '\u{90}', '‘', '’',
    '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', '\u{9d}', 'ž', 'Ÿ',
];

/// Letters of other encodings stand here, so that a letter follows.
const NO_BEGINNING: &str = "£¤¥¦¨¯³¹¸¼½¾ƒ•";

/// The text of a file.
///
/// # Errors
/// Names the first line that is in another encoding, as far as is known.
pub(in super::super) fn western(bytes: &[u8]) -> Result<String, String> {
    let letter = |&byte: &u8| match byte {
        0x80..0xa0 => WINDOWS_1252[usize::from(byte - 0x80)],
        _ => char::from(byte),
    };
    let text: String = bytes.iter().map(letter).collect();
    match (1..).zip(text.lines()).find(|(_, line)| is_other(line)) {
        None => Ok(text),
        Some((number, _)) => Err(format!("line {number} is in neither UTF-8, UTF-16 nor Windows-1252")),
    }
}

/// Whether a line has what no Western language has: four letters with marks on end, nothing at all, or signs that begin a word.
fn is_other(line: &str) -> bool {
    let mut runs = line.split(|c: char| !c.is_alphabetic() || c.is_ascii());
    let mut pairs = line.chars().zip(line.chars().skip(1));
    runs.any(|run| run.chars().count() > 3)
        || line.chars().any(|c| ('\u{80}'..'\u{a0}').contains(&c))
        || pairs.any(|(sign, next)| NO_BEGINNING.contains(sign) && next.is_alphabetic())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn western_names_are_read_and_others_are_refused_with_their_line() {
        assert_eq!(western(b"Ren\xe9e M\xfcller\n\x93O\x92Brien\x94\n").unwrap(), "Renée Müller\n“O’Brien”\n");
        // Иван in Windows-1251, Łukasz in Windows-1250, a name in Shift JIS.
        for other in [&b"\xc8\xe2\xe0\xed"[..], b"\xa3ukasz", b"\x8eR\x93c\x91\xbe\x98Y\x81@"] {
            let error = western(&[b"name\n", other].concat()).unwrap_err();
            assert!(error.starts_with("line 2 is in neither"), "{error}");
        }
    }
}
