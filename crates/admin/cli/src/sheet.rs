//! Reads tables from CSV files and spreadsheets.
//!
//! Cells can be separated by commas, semicolons or tabs, and encoded in UTF-8 or UTF-16. Native spreadsheet files
//! are also supported. A table can have a title above the header, empty rows, and column names in any case.

mod delimited;
mod numbers;
mod workbook;

pub(super) use numbers::{Number, parse_amount, parse_count, parse_number};

use super::failure::Failure;
use std::collections::HashSet;
use std::path::Path;

/// A table that was read from a CSV or spreadsheet file, with its header row.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Sheet {
    /// The column names, converted to lowercase and with spaces replaced by underscores.
    pub(super) header: Vec<String>,
    /// The non-empty rows, each with its line number in the file.
    pub(super) rows: Vec<(u64, Vec<String>)>,
}

/// Reads a table from a CSV or spreadsheet file. The first row that contains the column name `column` is used as the
/// header. `sheet_name` is the value of the command's `--sheet` option.
pub(super) fn read(file: &Path, sheet_name: Option<&str>, column: &str) -> Result<Sheet, Failure> {
    read_with(file, sheet_name, Some(column), |text| {
        SEPARATORS.into_iter().find_map(|separator| delimited::parse(text, separator, column))
    })
}

/// Reads a table from a CSV or spreadsheet file in which `column` contains free text, such as prompts.
///
/// The text may contain commas, and a header with a single column does not show which separator the file uses. All
/// separators are therefore tried, and one that parses the file without errors is chosen.
pub(super) fn read_free_text(file: &Path, sheet_name: Option<&str>, column: &str) -> Result<Sheet, Failure> {
    read_with(file, sheet_name, Some(column), |text| {
        let readings = SEPARATORS.into_iter().filter_map(|separator| delimited::parse(text, separator, column));
        readings.min_by_key(|reading| reading.as_ref().map_or((true, false), |sheet| (false, sheet.header.len() == 1)))
    })
}

/// Reads a list from a text or spreadsheet file. The list has no header row, and its entries may include commas.
pub(super) fn read_list(file: &Path, sheet_name: Option<&str>) -> Result<Sheet, Failure> {
    read_with(file, sheet_name, None, |text| Some(delimited::parse_list(text)))
}

const SEPARATORS: [u8; 3] = *b",;\t";

fn read_with(
    file: &Path,
    sheet_name: Option<&str>,
    column: Option<&str>,
    parse: impl FnOnce(&str) -> Option<Result<Sheet, String>>,
) -> Result<Sheet, Failure> {
    let read_failure = |cause: String| Failure::Usage(format!("Cannot read {}: {cause}.", file.display()));
    let bytes = std::fs::read(file).map_err(|error| read_failure(error.to_string()))?;
    if workbook::is_workbook(&bytes) {
        return workbook::read(bytes, sheet_name, column).map_err(read_failure);
    }
    if sheet_name.is_some() {
        return Err(read_failure("a text file has no sheets. Remove the `--sheet` option".to_owned()));
    }
    let text = base::text_file::decode(&bytes).map_err(|error| read_failure(error.to_string()))?;
    if text.contains('\0') {
        return Err(read_failure("it is not a UTF-8 text file. Save the file as \"CSV UTF-8\"".to_owned()));
    }
    // The `csv` crate counts only line feeds in its line numbers.
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let no_header = || {
        // An unclosed quotation mark in the header row hides the column names.
        let unclosed = SEPARATORS.into_iter().find_map(|separator| delimited::find_unclosed_quote(&text, separator));
        let unclosed = unclosed.map(|problem| format!(". Also, {problem}")).unwrap_or_default();
        let column = column.unwrap_or_default();
        Err(format!("the file has no column named \"{column}\". The first row must contain the column names{unclosed}"))
    };
    parse(&text).unwrap_or_else(no_header).map_err(read_failure)
}

/// Returns the normalized column names if `cells` is the header row, which is recognized by containing `column`.
/// Returns `None` for any other row, and an error if two columns have the same name.
fn parse_header(cells: &[String], column: &str) -> Option<Result<Vec<String>, String>> {
    let names: Vec<String> = cells.iter().map(|cell| normalize_column(cell)).collect();
    if !names.iter().any(|name| name == column) {
        return None;
    }
    let mut seen = HashSet::new();
    let twice = names.iter().position(|name| !name.is_empty() && !seen.insert(name));
    Some(match twice {
        Some(at) => Err(format!("two columns are named \"{}\". Rename or remove one of them", names[at])),
        None => Ok(names),
    })
}

/// The labels that spreadsheets use for a totals row, in many languages.
const TOTAL_LABELS: [&str; 22] = [
    "sum",
    "total",
    "totals",
    "grand total",
    "subtotal",
    "count",
    "average",
    "summe",
    "gesamt",
    "gesamtsumme",
    "zwischensumme",
    "anzahl",
    "durchschnitt",
    "mittelwert",
    "somme",
    "nombre",
    "moyenne",
    "suma",
    "totale",
    "somma",
    "totaal",
    "razem",
];

/// Returns whether the cell text `name` marks a spreadsheet's totals row instead of a data row, e.g. `Total:`, or the
/// German `Summe` or `Anzahl: 2`.
pub(super) fn is_total_label(name: &str) -> bool {
    let word = name.split(':').next().unwrap_or_default().trim().to_lowercase();
    TOTAL_LABELS.contains(&word.as_str())
}

/// Normalizes a column name to lowercase with underscores instead of spaces, as in [`Sheet::header`].
pub(super) fn normalize_column(cell: &str) -> String {
    let name = cell.to_lowercase().split_whitespace().collect::<Vec<_>>().join("_");
    // Address books use these spellings.
    if ["e-mail", "e-mail_address", "email_address"].contains(&name.as_str()) { "email".to_owned() } else { name }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sheet(bytes: &[u8]) -> Result<Sheet, String> {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("users.csv");
        std::fs::write(&file, bytes).unwrap();
        read(&file, None, "name").map_err(|failure| failure.to_string())
    }

    #[test]
    fn a_table_is_the_same_however_it_was_saved() {
        let table =
            |separator: &str| ["Name;Tokens per day", "Renée;5", "", ";", "Kim;7"].join("\r\n").replace(';', separator);
        let wide = |text: String| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
        let expected = sheet(b"name,tokens_per_day\nRen\xc3\xa9e,5\n\n,\nKim,7\n").unwrap();
        assert_eq!(expected.header, ["name", "tokens_per_day"]);
        assert_eq!(expected.rows.iter().map(|(_, row)| row[0].as_str()).collect::<Vec<_>>(), ["Renée", "Kim"]);
        for bytes in [
            table(",").into_bytes(),
            table(";").into_bytes(),
            ["\u{feff}", &table(";")].concat().into_bytes(),
            ["\u{feff}", &table("\t")].concat().encode_utf16().flat_map(u16::to_le_bytes).collect(),
            [&[0xff, 0xfe][..], &wide(table("\t"))].concat(),
        ] {
            assert_eq!(sheet(&bytes).unwrap().rows.len(), 2);
            assert_eq!(sheet(&bytes).unwrap().rows[1].1, expected.rows[1].1);
        }
        let titled = sheet(format!("People of the department\r\n\r\n{}", table(",")).as_bytes()).unwrap();
        assert_eq!((titled.header, titled.rows[0].0), (expected.header, 4));
    }

    #[test]
    fn parse_errors_include_the_line_number() {
        assert!(sheet(b"who,email\nKim,x\n").unwrap_err().contains("has no column named \"name\""));
        for line_break in ["\n", "\r\n", "\r"] {
            let text = ["name,rps", "", "Kim,5,7", ""].join(line_break);
            assert!(sheet(text.as_bytes()).unwrap_err().contains("line 3 has more cells"));
        }
        assert!(sheet(b"\n\"name,rps\nKim,5\n").unwrap_err().contains("on line 2 is not closed"));
    }

    #[test]
    fn duplicate_columns_are_rejected_and_total_rows_are_recognized() {
        assert!(sheet(b"Name,Budget,name\nKim,5,Lee\n").unwrap_err().contains("two columns are named \"name\""));
        assert_eq!(
            ["Summe", "Total:", "Anzahl: 2", "Toralf", "Suma Kim"].map(is_total_label),
            [true, true, true, false, false]
        );
    }

    #[test]
    fn column_names_match_in_any_spelling() {
        let head = sheet(b"Name;E-mail Address;Tokens per Day;RPS\nKim;k@x.org;5;1\n").unwrap().header;
        assert_eq!(head, ["name", "email", "tokens_per_day", "rps"]);
    }
}
