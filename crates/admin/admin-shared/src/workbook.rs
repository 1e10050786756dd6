//! Converts a report to a spreadsheet. Numbers stay numeric in every locale, costs are in dollars, and user-provided
//! text is stored as text.

use rust_xlsxwriter::{Format, Workbook, XlsxError};
use std::io::Read;
use store::format::rfc3339;

/// The maximum number of rows in a sheet, including the header.
const ROWS_MAX: u32 = 1_048_576;

/// The report columns that contain names. Their cells are written as text, even if a name consists only of digits.
const TEXT_COLUMNS: [&str; 9] = ["key", "user", "team", "model", "provider", "tag", "session", "name", "pool"];
const COST_COLUMN: &str = "cost_nano_usd";

/// The reason that a report could not be converted to a spreadsheet.
#[derive(Debug, thiserror::Error)]
pub enum WorkbookError {
    /// The report is not valid CSV, or reading it failed.
    #[error("The report could not be read: {0}.")]
    Read(csv::Error),
    /// The report does not fit in one sheet.
    #[error(
        "The report exceeds the spreadsheet limit of {} rows. Choose a shorter period with `from` and `to` \
         (CLI: --since, --until), or group the rows, e.g. with `by=day` (CLI: --by day).",
        base::format::count(ROWS_MAX.into())
    )]
    TooManyRows,
    /// The spreadsheet could not be written.
    #[error(transparent)]
    Write(XlsxError),
}

/// Converts a CSV report to the bytes of an Excel (XLSX) file.
pub fn from_csv(rows: impl Read) -> Result<Vec<u8>, WorkbookError> {
    let mut reader = csv::Reader::from_reader(rows);
    let describe_error = WorkbookError::Write;
    let unreadable = WorkbookError::Read;
    let head = reader.headers().map_err(unreadable)?.clone();
    let mut book = Workbook::new();
    let sheet = book.add_worksheet_with_constant_memory().map_err(describe_error)?;
    let bold = Format::new().set_bold();
    let dollars = Format::new().set_num_format("0.00########");
    sheet.set_freeze_panes(1, 0).map_err(describe_error)?;
    for (column, name) in (0u16..).zip(&head) {
        sheet
            .set_column_width(column, if name.ends_with("id") || TEXT_COLUMNS.contains(&name) { 24 } else { 16 })
            .map_err(describe_error)?;
        let name = if name == COST_COLUMN { "cost_usd" } else { name };
        sheet.write_string_with_format(0, column, name, &bold).map_err(describe_error)?;
    }
    for (row, record) in (1u32..).zip(reader.records()) {
        if row >= ROWS_MAX {
            return Err(WorkbookError::TooManyRows);
        }
        let record = record.map_err(unreadable)?;
        for ((column, name), cell) in (0u16..).zip(&head).zip(&record) {
            let number = cell
                .parse::<f64>()
                .ok()
                .filter(|number| number.is_finite() && !TEXT_COLUMNS.contains(&name) && !name.ends_with("_id"));
            let written = match (name, number) {
                _ if cell.is_empty() => continue,
                (COST_COLUMN, Some(nano)) => sheet.write_number_with_format(row, column, nano / 1e9, &dollars),
                ("started_at", Some(at)) => sheet.write_string(row, column, rfc3339(at as u64)),
                (_, Some(number)) => sheet.write_number(row, column, number),
                // A value that looks like a formula is written as text, so it does not need the leading quote that it
                // has in CSV.
                (_, None) => sheet.write_string(
                    row,
                    column,
                    cell.strip_prefix('\'').filter(|rest| rest.starts_with(['=', '+', '-', '@'])).unwrap_or(cell),
                ),
            };
            written.map_err(describe_error)?;
        }
    }
    book.save_to_buffer().map_err(describe_error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use calamine::{Data, Reader, Xlsx};

    #[test]
    fn numbers_stay_numeric_and_user_input_stays_text() {
        let rows = "tag,calls,cost_nano_usd\n'=1+2,3,1500000\nVertrieb S\u{fc}d,4,\n0042,1,-7\n";
        let mut book = Xlsx::new(std::io::Cursor::new(from_csv(rows.as_bytes()).unwrap())).unwrap();
        let sheet = book.worksheet_range_at(0).unwrap().unwrap();
        let text = |text: &str| Data::String(text.to_owned());
        let read: Vec<Vec<Data>> = sheet.rows().map(<[Data]>::to_vec).collect();
        assert_eq!(read[0], [text("tag"), text("calls"), text("cost_usd")]);
        assert_eq!(read[1], [text("=1+2"), Data::Float(3.0), Data::Float(0.0015)]);
        assert_eq!(read[2], [text("Vertrieb S\u{fc}d"), Data::Float(4.0), Data::Empty]);
        assert_eq!(read[3][0], text("0042"));
    }
}
