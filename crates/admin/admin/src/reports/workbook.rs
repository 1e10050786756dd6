//! A report as a spreadsheet: numbers are numbers in whatever language it is opened, costs are in dollars, and text of users is text.

use rust_xlsxwriter::{Format, Workbook, XlsxError};
use std::io::Read;
use store::written::moment;

/// Rows that a sheet can have, the head among them.
const ROWS_MAX: u32 = 1_048_576;

/// Columns whose digits are names, not numbers.
const NAMES: [&str; 9] = ["key", "user", "team", "model", "provider", "tag", "session", "name", "pool"];
const NANO_USD: &str = "cost_nano_usd";

/// The file of a report that is there as CSV.
///
/// # Errors
/// Says why there is none.
pub fn of_csv(rows: impl Read) -> Result<Vec<u8>, String> {
    let mut reader = csv::Reader::from_reader(rows);
    let wrong = |error: XlsxError| error.to_string();
    let unreadable = |error: csv::Error| format!("the report cannot be read: {error}");
    let head = reader.headers().map_err(unreadable)?.clone();
    let mut book = Workbook::new();
    let sheet = book.add_worksheet_with_constant_memory().map_err(wrong)?;
    let (bold, dollars) = (Format::new().set_bold(), Format::new().set_num_format("0.00########"));
    sheet.set_freeze_panes(1, 0).map_err(wrong)?;
    for (column, name) in (0u16..).zip(&head) {
        sheet
            .set_column_width(column, if name.ends_with("id") || NAMES.contains(&name) { 24 } else { 16 })
            .map_err(wrong)?;
        let name = if name == NANO_USD { "cost_usd" } else { name };
        sheet.write_string_with_format(0, column, name, &bold).map_err(wrong)?;
    }
    for (row, record) in (1u32..).zip(reader.records()) {
        if row >= ROWS_MAX {
            return Err(format!(
                "a spreadsheet has room for {ROWS_MAX} rows: name a shorter time (--from, --to), or sum them (--by day)"
            ));
        }
        let record = record.map_err(unreadable)?;
        for ((column, name), cell) in (0u16..).zip(&head).zip(&record) {
            let number = cell
                .parse::<f64>()
                .ok()
                .filter(|number| number.is_finite() && !NAMES.contains(&name) && !name.ends_with("_id"));
            let written = match (name, number) {
                _ if cell.is_empty() => continue,
                (NANO_USD, Some(nano)) => sheet.write_number_with_format(row, column, nano / 1e9, &dollars),
                ("started_at", Some(at)) => sheet.write_string(row, column, moment(at as u64)),
                (_, Some(number)) => sheet.write_number(row, column, number),
                // What begins like a formula is none: it is written as text, and needs no mark before it as in CSV.
                (_, None) => sheet.write_string(
                    row,
                    column,
                    cell.strip_prefix('\'').filter(|rest| rest.starts_with(['=', '+', '-', '@'])).unwrap_or(cell),
                ),
            };
            written.map_err(wrong)?;
        }
    }
    book.save_to_buffer().map_err(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;
    use calamine::{Data, Reader, Xlsx};

    #[test]
    fn numbers_are_numbers_and_what_people_wrote_is_text() {
        let rows = "tag,calls,cost_nano_usd\n'=1+2,3,1500000\nVertrieb S\u{fc}d,4,\n0042,1,-7\n";
        let mut book = Xlsx::new(std::io::Cursor::new(of_csv(rows.as_bytes()).unwrap())).unwrap();
        let sheet = book.worksheet_range_at(0).unwrap().unwrap();
        let text = |text: &str| Data::String(text.to_owned());
        let read: Vec<Vec<Data>> = sheet.rows().map(<[Data]>::to_vec).collect();
        assert_eq!(read[0], [text("tag"), text("calls"), text("cost_usd")]);
        assert_eq!(read[1], [text("=1+2"), Data::Float(3.0), Data::Float(0.0015)]);
        assert_eq!(read[2], [text("Vertrieb S\u{fc}d"), Data::Float(4.0), Data::Empty]);
        assert_eq!(read[3][0], text("0042"));
    }
}
