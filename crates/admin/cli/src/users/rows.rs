//! Converts the rows of a user or team import file to admin API request fields.

use super::columns::{self, Column, ColumnType, RowKind};
use crate::failure::Failure;
use crate::output::{number, table, text_cell};
use crate::sheet::{self, Sheet};
use admin_api::{JsonObject, Row};
use admin_shared::dollars::nano_name;
use serde::Serialize;
use serde_json::Value;
use std::collections::HashMap;
use store::identity::LIMITS;
use unicode_normalization::UnicodeNormalization;

/// The contents of a user import file.
#[derive(Debug, Default)]
pub(super) struct UserTable {
    /// The valid rows.
    pub(super) users: Vec<UserRow>,
    /// An error for each invalid row.
    pub(super) errors: Vec<RowError>,
    /// The warnings about ignored columns and about names that were matched regardless of case.
    pub(super) notes: Vec<String>,
}

/// A row of a user import file, with its line number. Each supported column becomes an admin API request field, which
/// the gateway validates.
#[derive(Clone, Debug)]
pub(super) struct UserRow {
    pub(super) line: u64,
    fields: JsonObject,
}

impl UserRow {
    /// Returns the text in a column.
    pub(super) fn text(&self, column: &str) -> Option<&str> {
        self.fields.get(column)?.as_str()
    }

    /// Replaces the text in a column.
    pub(super) fn set_text(&mut self, column: &str, text: &str) {
        self.fields.insert(column.to_owned(), text.into());
    }

    pub(super) fn to_request_row<T>(&self) -> Row<T> {
        Row::from_fields(self.fields.clone())
    }
}

/// The error for a row of a user import file that the CLI or the gateway rejected.
#[derive(Debug, Serialize)]
pub(super) struct RowError {
    pub(super) line: Option<u64>,
    pub(super) name: Option<String>,
    pub(super) why: String,
}

pub(super) fn render_errors(errors: &[RowError]) -> String {
    let rows = errors.iter().map(|row| [number(row.line), text_cell(row.name.as_deref()), text_cell(row.why.as_str())]);
    table(&["LINE", "NAME", "ERROR"], rows)
}

/// Parses the rows of a user or team import file.
pub(super) fn parse_rows(sheet: &Sheet, kind: RowKind) -> Result<UserTable, Failure> {
    let (columns, notes) = columns::recognize(sheet, kind)?;
    let mut table = UserTable { notes, ..UserTable::default() };
    let budgets: Vec<_> = LIMITS.iter().filter_map(|limit| Some((limit.usd_name()?, limit.name))).collect();
    let mut spellings: HashMap<String, (&str, u64)> = HashMap::new();
    for (line, row) in &sheet.rows {
        let text = |field: &str| filled_cells(&columns, row).find(|(column, _)| column.field == field);
        let name = text("name").map_or("", |(_, cell)| cell);
        let (first_spelling, first_line) = *spellings.entry(name.nfc().collect()).or_insert((name, *line));
        let fields = if first_spelling != name {
            Err(format!(
                "the name looks the same as the one on line {first_line} but uses different Unicode characters; spell \
                 both the same way"
            ))
        } else if text("email").is_none() && sheet::is_total_label(name) {
            Err("this row looks like a totals row; remove it from the file".to_owned())
        } else if let Some((dollars, nano)) = budgets.iter().find(|(one, other)| text(one).and(text(other)).is_some()) {
            Err(format!("{dollars} and {nano} set the same budget; leave one of the cells empty"))
        } else {
            filled_cells(&columns, row).map(|(column, cell)| parse_field(column, cell)).collect()
        };
        match fields {
            Ok(fields) => table.users.push(UserRow { line: *line, fields }),
            Err(why) => table.errors.push(RowError { line: Some(*line), name: Some(name.to_owned()), why }),
        }
    }
    Ok(table)
}

/// Returns the cells of `row` that are in one of `columns` and are not empty.
fn filled_cells<'a>(columns: &'a [Column], row: &'a [String]) -> impl Iterator<Item = (&'a Column, &'a str)> {
    let cells = columns.iter().filter_map(|column| Some((column, row.get(column.index)?.as_str())));
    cells.filter(|(_, cell)| !cell.is_empty())
}

fn parse_field(column: &Column, cell: &str) -> Result<(String, Value), String> {
    let value = parse_cell(column.content, cell).map_err(|problem| format!("{}: {problem}", column.field))?;
    Ok((column.field.clone(), value))
}

fn parse_cell(content: ColumnType, cell: &str) -> Result<Value, String> {
    let is_none = cell.eq_ignore_ascii_case("none");
    let items = cell.split([',', ';', '|']).flat_map(str::split_whitespace);
    let zero = || "0 is not a valid limit; leave the cell empty, or use `none` to remove the limit".to_owned();
    Ok(match content {
        // Accented letters have two Unicode forms that look the same, so normalize to NFC.
        ColumnType::Name => cell.nfc().collect::<String>().into(),
        ColumnType::Text if is_none => "".into(),
        ColumnType::Email | ColumnType::Text => cell.into(),
        ColumnType::Role => cell.to_lowercase().replace([' ', '-'], "_").into(),
        ColumnType::Flag => match cell.to_lowercase().as_str() {
            "true" | "yes" => true.into(),
            "false" | "no" => false.into(),
            _ => return Err(format!("\"{cell}\" must be true or false")),
        },
        ColumnType::Quotas => items.filter(|_| !is_none).map(nano_name).collect(),
        ColumnType::Allowlist if ["any", "all"].contains(&cell.to_lowercase().as_str()) => Value::Array(Vec::new()),
        // An empty list allows everything, which is the opposite of what `none` can mean here.
        ColumnType::Allowlist if is_none || items.clone().next().is_none() => {
            return Err(format!("\"{cell}\" is ambiguous; list the allowed values, or use `any` to allow all"));
        }
        ColumnType::Allowlist => items.collect(),
        ColumnType::Priority if is_none => Value::Null,
        ColumnType::Priority => crate::key::parse_priority(cell)?.into(),
        ColumnType::Dollars | ColumnType::Count | ColumnType::Number if is_none => 0.into(),
        ColumnType::Number => sheet::parse_count(cell)?.into(),
        ColumnType::Dollars => match sheet::parse_amount(cell)? {
            amount if amount.trim_matches(['0', '.']).is_empty() => return Err(zero()),
            amount => amount.into(),
        },
        ColumnType::Count => match sheet::parse_count(cell)? {
            0 => return Err(zero()),
            count => count.into(),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn parse_table(header: &str, rows: &[&str]) -> UserTable {
        let cells = |line: &str| line.split('|').map(str::to_owned).collect();
        parse_rows(
            &Sheet { header: cells(header), rows: (2..).zip(rows.iter().map(|row| cells(row))).collect() },
            RowKind::User,
        )
        .unwrap()
    }

    fn parse_user(header: &str, row: &str) -> Result<Value, String> {
        let mut table = parse_table(header, &[row]);
        table.users.pop().map(|user| user.fields.into()).ok_or_else(|| table.errors.remove(0).why)
    }

    #[test]
    fn a_row_becomes_a_user_and_empty_cells_are_omitted() {
        assert_eq!(
            parse_user("name|email|team|tokens_per_day|tag|role|suspended", "007||core|1000|2027|Team Lead|FALSE"),
            Ok(json!({
                "name": "007", "team": "core", "tokens_per_day": 1_000, "tag": "2027", "role": "team_lead",
                "suspended": false,
            }))
        );
        for (cell, expected) in [("2,5", json!("2.5")), ("$1,200.75", json!("1200.75")), ("None", json!(0))] {
            let user = parse_user("name|budget_usd", &format!("a|{cell}"));
            assert_eq!(user, Ok(json!({ "name": "a", "budget_usd": expected })));
        }
    }

    #[test]
    fn ambiguous_numbers_zeros_and_totals_are_rejected() {
        for (header, row, expected) in [
            ("name|tokens_per_day", "a|70,000", "tokens_per_day: \"70,000\" is ambiguous"),
            ("name|budget_usd", "a|1,250", "budget_usd: \"1,250\" could mean"),
            ("name|budget_usd", "a|0,00", "budget_usd: 0 is not a valid limit"),
            ("name|budget_usd", "a|$0.00", "budget_usd: 0 is not a valid limit"),
            ("name|rpm", "a|0", "rpm: 0 is not a valid limit"),
            ("name|budget_nano_usd", "a|$25", "budget_nano_usd: \"$25\" is not a whole number"),
            ("name|budget_usd|budget_nano_usd", "a|1|2", "budget_usd and budget_nano_usd set the same budget"),
            ("name|budget_usd", "Summe|4815", "this row looks like a totals row"),
        ] {
            let error = parse_user(header, row).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
    }

    #[test]
    fn only_an_explicit_word_lifts_an_allowlist() {
        let parse = |cell| parse_cell(ColumnType::Allowlist, cell);
        assert_eq!([parse("eu, us;ch\nuk"), parse("Any")], [Ok(json!(["eu", "us", "ch", "uk"])), Ok(json!([]))]);
        assert!(parse("none").is_err() && parse(", ;").is_err());
    }

    #[test]
    fn two_spellings_of_one_name_are_rejected() {
        let UserTable { users, errors, .. } = parse_table("name", &["Mu\u{308}ller", "M\u{fc}ller"]);
        assert_eq!((users[0].text("name"), errors.len()), (Some("M\u{fc}ller"), 1));
        assert!(errors[0].why.contains("line 2"));
    }
}
