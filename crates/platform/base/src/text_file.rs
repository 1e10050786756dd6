//! Reads text as editors and shells save it. Notepad adds a byte order mark, and Windows PowerShell writes UTF-16.

use std::io;
use std::path::Path;

/// Reads a file with [`decode`].
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    decode(&std::fs::read(path)?)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. The result does not include the mark.
///
/// # Errors
/// Returns an error that tells the user how to save the file if the bytes have another encoding.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let (text, encoding, is_invalid) = encoding_rs::UTF_8.decode(bytes);
    if !is_invalid {
        return Ok(text.into_owned());
    }
    let line = text.chars().take_while(|&c| c != char::REPLACEMENT_CHARACTER).filter(|&c| c == '\n').count() + 1;
    let problem = format!(
        "line {line} is not valid {}. Save the file with the UTF-8 encoding (\"CSV UTF-8\" in Excel)",
        encoding.name()
    );
    Err(io::Error::new(io::ErrorKind::InvalidData, problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_selects_the_encoding_and_is_removed() {
        for bytes in [&b"n\xc3\xa9"[..], b"\xef\xbb\xbfn\xc3\xa9", b"\xff\xfen\0\xe9\0", b"\xfe\xff\0n\0\xe9"] {
            assert_eq!(decode(bytes).unwrap(), "né");
        }
    }

    #[test]
    fn another_encoding_is_rejected_with_its_line_and_the_fix() {
        let error = decode(b"name\nRen\xe9e\n").unwrap_err().to_string();
        assert!(error.starts_with("line 2 is not valid UTF-8. Save the file with the UTF-8 encoding"), "{error}");
        assert!(decode(b"\xff\xfea\0b").unwrap_err().to_string().starts_with("line 1 is not valid UTF-16LE"));
    }
}
