//! Parses tables whose cells are separated by commas, semicolons or tabs.

use super::{Sheet, parse_header};

/// The cells of a row with the number of its first line, or the error for a row with invalid quotation marks.
type Record = Result<(u64, Vec<String>), String>;

/// Parses a table whose cells are delimited by `separator`. Returns `None` if no header row contains `column`.
pub(super) fn parse(text: &str, separator: u8, column: &str) -> Option<Result<Sheet, String>> {
    let mut records = records(text, separator);
    let header = records.by_ref().flatten().find_map(|(_, cells)| parse_header(&cells, column))?;
    Some(header.and_then(|header| parse_rows(header, records, separator)))
}

/// Parses a list, which has no header row. A comma is part of an entry, unless only empty cells precede or follow it.
pub(super) fn parse_list(text: &str) -> Result<Sheet, String> {
    let lines = text.lines().flat_map(|line| [line.trim_matches([' ', '\t', ';', ',', '\u{a0}']), "\n"]);
    let text: String = lines.collect();
    let separator = if text.contains('\t') { b'\t' } else { b';' };
    Ok(Sheet { header: Vec::new(), rows: records(&text, separator).collect::<Result<_, _>>()? })
}

/// Returns the error for the first unclosed quotation mark in `text`, if there is one.
pub(super) fn find_unclosed_quote(text: &str, separator: u8) -> Option<String> {
    records(text, separator).find_map(Result::err)
}

fn parse_rows(header: Vec<String>, records: impl Iterator<Item = Record>, separator: u8) -> Result<Sheet, String> {
    let mut rows = Vec::new();
    for record in records {
        let (line, cells) = record?;
        if separator == b','
            && cells.len() > header.len()
            && let Some([dollars, rest]) = cells.windows(2).find(|pair| is_split_amount(&pair[0], &pair[1]))
        {
            return Err(format!(
                "line {line} has more cells than the header row. Put the amount {dollars},{rest} in quotation marks"
            ));
        }
        if let Some(more) = cells.iter().skip(header.len()).find(|cell| !cell.is_empty()) {
            return Err(format!("line {line} has more cells than the header row, starting with \"{more}\""));
        }
        rows.push((line, cells));
    }
    Ok(Sheet { header, rows })
}

/// Returns whether two adjacent cells look like the halves of an amount such as `$1,200.75`.
fn is_split_amount(left: &str, right: &str) -> bool {
    let is_dollars = left.strip_prefix('$').is_some_and(|digits| digits.parse::<u16>().is_ok());
    is_dollars && right.bytes().take_while(u8::is_ascii_digit).count() == 3
}

/// Returns the rows of `text` that are not empty.
fn records(text: &str, separator: u8) -> impl Iterator<Item = Record> {
    let text = std::io::Cursor::new(trim_before_quotes(text, separator));
    let mut reader = csv::ReaderBuilder::new().delimiter(separator).has_headers(false).flexible(true).from_reader(text);
    let mut record = csv::StringRecord::new();
    let records = std::iter::from_fn(move || {
        let start = reader.position().clone();
        if !reader.read_record(&mut record).expect("the text is in memory and is valid UTF-8") {
            return None;
        }
        let source = &reader.get_ref().get_ref()[start.byte() as usize..reader.position().byte() as usize];
        let line = start.line() + source.bytes().take_while(|byte| *byte == b'\n').count() as u64;
        if !record.iter().all(|cell| is_intact(cell, source, separator)) {
            return Some(Err(format!(
                "a quotation mark on line {line} is not closed, or does not enclose a whole cell. Put quotation marks \
                 directly at the start and end of the cell, and write any quotation mark inside the cell as \"\""
            )));
        }
        // A non-breaking space looks like a normal space.
        Some(Ok((line, record.iter().map(|cell| cell.replace('\u{a0}', " ").trim().to_owned()).collect::<Vec<_>>())))
    });
    records.filter(|record| !record.as_ref().is_ok_and(|(_, cells)| cells.iter().all(String::is_empty)))
}

/// Removes the spaces that people type before a quoted cell, which the `csv` crate would read as unquoted text. Inside
/// a cell, a single quotation mark ends the cell, so such spaces are trimmed in any case.
fn trim_before_quotes(text: &str, separator: u8) -> String {
    let is_quoted = |part: &&str| part.starts_with('"') && !part.starts_with("\"\"");
    let parts = text.split_inclusive([separator.into(), '\n']);
    parts.map(|part| Some(part.trim_start_matches(' ')).filter(is_quoted).unwrap_or(part)).collect()
}

/// Returns whether `cell` appears in its row's `source` as plain or correctly quoted text. The `csv` crate accepts any
/// input, so an unclosed quotation mark would silently join all later rows into one cell.
fn is_intact(cell: &str, source: &str, separator: u8) -> bool {
    let is_quoted = |cell: &str| source.contains(&format!("\"{}\"", cell.replace('"', "\"\"")));
    let is_plain = !cell.contains([separator.into(), '\n']) && !cell.trim_start().starts_with('"');
    is_plain && source.contains(cell) || is_quoted(cell) || is_quoted(cell.trim_end_matches(' '))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prompts(text: &str) -> Result<Vec<String>, String> {
        let sheet = parse(text, b',', "prompt").unwrap()?;
        Ok(sheet.rows.iter().map(|(line, cells)| format!("{line} {}", cells.join("|"))).collect())
    }

    #[test]
    fn an_unclosed_quotation_mark_is_reported_with_its_line() {
        for rows in [
            "2,\"Yes\n3,Third\n",
            "2,\"Yes\n3,\"Third, too\"\n",
            "2,\"Yes\n3,\"\"\n",
            "\"2,\"Yes\"\n",
            "\"2,Yes",
            "2,\"Yes\" or \"No\"?\n",
        ] {
            let error = prompts(&format!("id,prompt\n1,\"two\nlines\"\n{rows}")).unwrap_err();
            assert!(error.contains("on line 4 is not closed"), "{rows:?}: {error}");
        }
    }

    #[test]
    fn quotation_marks_in_typed_text_are_kept() {
        let text = "\"A\" title\nid,prompt\n1,Say \"Yes\"\n2,A 5\" disk\n\n3,\"a, b\" \n";
        assert_eq!(prompts(text).unwrap(), ["3 1|Say \"Yes\"", "4 2|A 5\" disk", "6 3|a, b"]);
    }

    #[test]
    fn a_space_can_precede_a_quoted_cell() {
        let text = "id, \"prompt\"\n1, \"Yes, no\"\n \"2\",\"Say, \"\"Hi\"\"\"\n";
        assert_eq!(prompts(text).unwrap(), ["2 1|Yes, no", "3 2|Say, \"Hi\""]);
    }

    #[test]
    fn an_unquoted_amount_is_not_split_across_columns() {
        let error = prompts("prompt,budget,remarks\na,$1,200.75,\n").unwrap_err();
        assert!(error.contains("line 2") && error.contains("$1,200.75 in quotation marks"), "{error}");
        assert_eq!(prompts("prompt,budget,rpm\na,$1,200\n").unwrap(), ["2 a|$1|200"]);
    }

    #[test]
    fn every_short_cell_survives_a_csv_writer() {
        let pieces = ["", "é", "\"", ",", ";", "\n", "\r\n", " "];
        let cells = (0..8_usize.pow(3)).map(|number| [number % 8, number / 8 % 8, number / 64].map(|at| pieces[at]));
        let rows: Vec<Vec<String>> = cells.map(|cell| vec![cell.concat(), "x".to_owned(), cell.concat()]).collect();
        let mut writer = csv::Writer::from_writer(b"a,prompt,b\n".to_vec());
        rows.iter().for_each(|row| writer.write_record(row).unwrap());
        let text = String::from_utf8(writer.into_inner().unwrap()).unwrap();
        let sheet = parse(&text, b',', "prompt").unwrap().unwrap();
        assert_eq!(sheet.rows.len(), rows.len());
        for ((_, read), written) in sheet.rows.iter().zip(&rows) {
            assert_eq!(*read, written.iter().map(|cell| cell.trim()).collect::<Vec<_>>());
        }
    }
}
