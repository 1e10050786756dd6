//! Writes CSV that is safe to open in a spreadsheet.

use csv::{Terminator, Writer, WriterBuilder};
use std::borrow::Cow;

const INFALLIBLE: &str = "writing to memory cannot fail";

/// Builds a CSV document, or one page of it, in memory.
pub struct CsvWriter(Writer<Vec<u8>>);

impl Default for CsvWriter {
    /// Creates a writer whose rows end with a line feed.
    fn default() -> Self {
        Self(WriterBuilder::new().flexible(true).from_writer(Vec::new()))
    }
}

impl CsvWriter {
    /// Creates a writer whose rows end with a carriage return and a line feed.
    pub fn with_crlf() -> Self {
        Self(WriterBuilder::new().flexible(true).terminator(Terminator::CRLF).from_writer(Vec::new()))
    }

    /// Appends a row. A cell that a spreadsheet would run as a formula gets a leading apostrophe.
    pub fn write_row(&mut self, cells: impl IntoIterator<Item = impl AsRef<str>>) {
        for cell in cells {
            // In many locales, a spreadsheet splits rows at semicolons, even inside quotation marks.
            let parts: Vec<_> = cell.as_ref().split(';').map(escape_formula).collect();
            self.0.write_field(parts.join(";")).expect(INFALLIBLE);
        }
        self.0.write_record(None::<&[u8]>).expect(INFALLIBLE);
    }

    /// Returns the text of all rows.
    pub fn finish(self) -> String {
        String::from_utf8(self.0.into_inner().expect(INFALLIBLE)).expect("every cell is UTF-8")
    }
}

/// Adds an apostrophe before a formula. A number with a sign, such as a refund, stays a number.
fn escape_formula(cell: &str) -> Cow<'_, str> {
    let is_digits = |rest: &str| rest.bytes().all(|byte| byte.is_ascii_digit() || b".,".contains(&byte));
    // Exports write small amounts with an exponent.
    let is_number = |rest: &str| is_digits(rest) || rest.parse().is_ok_and(f64::is_finite);
    let is_formula =
        cell.starts_with(['=', '@', '\t', '\r']) || cell.strip_prefix(['+', '-']).is_some_and(|rest| !is_number(rest));
    if is_formula { format!("'{cell}").into() } else { cell.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_cannot_break_its_row_or_become_a_formula() {
        for (cell, expected) in [
            ("gpt-4", "gpt-4"),
            ("", ""),
            ("a,\"b\"", "\"a,\"\"b\"\"\""),
            ("a\nb", "\"a\nb\""),
            ("=1+1", "'=1+1"),
            ("@A1", "'@A1"),
            ("x;=4+4;y; -z", "x;'=4+4;y; -z"),
            ("\t=1", "'\t=1"),
            ("-1+A1", "'-1+A1"),
            ("+SUM(A1,A2)", "\"'+SUM(A1,A2)\""),
            ("-0.5", "-0.5"),
            ("-12345E-9", "-12345E-9"),
        ] {
            let mut csv = CsvWriter::default();
            csv.write_row([cell, "x"]);
            assert_eq!(csv.finish(), format!("{expected},x\n"));
        }
    }

    #[test]
    fn a_writer_adds_only_the_line_ending() {
        assert_eq!(CsvWriter::default().finish(), "");
        let mut csv = CsvWriter::with_crlf();
        csv.write_row(["a", "b"]);
        assert_eq!(csv.finish(), "a,b\r\n");
    }
}
