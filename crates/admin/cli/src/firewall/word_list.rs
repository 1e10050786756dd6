//! Reads a word list saved by any tool: one word or phrase per line, optionally as a single-column table.

use super::super::failure::Failure;
use super::super::sheet::{self, Sheet};
use std::path::Path;

/// The words that are recognized as a column header if they appear on the first line of a word list file. Such a line
/// is skipped, and any other first line is treated as a word to match.
const COLUMN_HEADERS: [&str; 13] = [
    "word", "words", "term", "terms", "phrase", "phrases", "keyword", "keywords", "name", "names", "value", "values",
    "text",
];

/// The contents of a guardrail word list file: the words to match, and the header line that was skipped, if any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct WordList {
    pub(super) words: Vec<String>,
    pub(super) header: Option<String>,
}

/// Reads a word list from a text or spreadsheet file. `sheet_name` is the value of the `--sheet` option.
pub(super) fn read(file: &Path, sheet_name: Option<&str>) -> Result<WordList, Failure> {
    parse(sheet::read_list(file, sheet_name)?)
        .map_err(|cause| Failure::Usage(format!("Cannot read the word list {}: {cause}.", file.display())))
}

fn parse(list: Sheet) -> Result<WordList, String> {
    let mut words = Vec::new();
    for (line, mut cells) in list.rows {
        cells.retain(|cell| !cell.is_empty());
        if cells.len() > 1 {
            return Err(format!("line {line} has several columns; keep only the column with the words"));
        }
        if cells.iter().any(|cell| cell.contains('\n')) {
            return Err(format!(
                "the entry on line {line} contains a line break; check its quotation marks, and keep it on one line"
            ));
        }
        words.append(&mut cells);
    }
    let is_head = words.len() > 1 && COLUMN_HEADERS.contains(&words[0].to_lowercase().as_str());
    let head = is_head.then(|| words.remove(0));
    if words.is_empty() { Err("the file contains no words".to_owned()) } else { Ok(WordList { words, header: head }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(bytes: &[u8]) -> Result<WordList, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        read(file.path(), None).map_err(|failure| failure.to_string())
    }

    #[test]
    fn a_list_is_the_same_however_it_was_saved() {
        let lines = "Falke\r\n\r\nProjekt Größe\r\n“Ostwind”\r\n";
        let wide =
            |order: fn(u16) -> [u8; 2]| format!("\u{feff}{lines}").encode_utf16().flat_map(order).collect::<Vec<u8>>();
        let expected =
            WordList { words: ["Falke", "Projekt Größe", "“Ostwind”"].map(str::to_owned).to_vec(), header: None };
        let mut book = rust_xlsxwriter::Workbook::new();
        book.add_worksheet().set_hidden(true).write(0, 0, "outdated").unwrap();
        book.add_worksheet().set_active(true).write_column(1, 1, &expected.words).unwrap();
        book.add_worksheet();
        for bytes in [
            book.save_to_buffer().unwrap(),
            lines.replace('\n', "").into_bytes(),
            lines.as_bytes().to_vec(),
            lines.replace('\r', "").trim_end().as_bytes().to_vec(),
            format!("\u{feff}{lines}").into_bytes(),
            wide(u16::to_le_bytes),
            wide(u16::to_be_bytes),
        ] {
            assert_eq!(list(&bytes), Ok(expected.clone()), "{bytes:?}");
        }
        assert!(list(b"Falke\r\nGr\xf6\xdfe").unwrap_err().contains("line 2 is not valid UTF-8. Save the file"));
        assert!(list(b"F\0a\0").unwrap_err().contains("is not a UTF-8 text file"));
    }

    #[test]
    fn a_single_column_table_may_have_a_header_quotes_and_empty_columns() {
        let table = list(b"Term;;\n\"Falcon \"\"X\"\"; the second\";;\nOstwind;;\n").unwrap();
        assert_eq!(table.header.as_deref(), Some("Term"));
        assert_eq!(table.words, ["Falcon \"X\"; the second", "Ostwind"]);
        assert_eq!(list(b"Lee, Ann\nTerm").unwrap().words, ["Lee, Ann", "Term"]);
        assert_eq!(list(b"name").unwrap().words, ["name"]);
    }

    #[test]
    fn an_invalid_word_list_is_reported() {
        assert!(list(b"a\nFalcon;secret\n").unwrap_err().contains("line 2 has several columns"));
        assert!(list(b"a\n\"Falcon\nb\n").unwrap_err().contains("on line 2 is not closed"));
        assert!(list(b"a\n\"Falcon\nb\"\n").unwrap_err().contains("on line 2 contains a line break"));
        assert!(list(b"\n ;; \n").unwrap_err().contains("the file contains no words"));
        assert!(list(b"PK\x03\x04\0\0\xff").is_err());
    }
}
