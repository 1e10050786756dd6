//! `gateway user import`: reads users from a CSV or spreadsheet file, and creates them.

use super::columns::RowKind;
use super::names;
use super::rows::{RowError, UserRow, UserTable, parse_rows, render_errors};
use crate::Context;
use crate::failure::Failure;
use crate::sheet;
use admin_api::access::users::{self, ImportUsersRequest};
use base::format::plural;
use serde::Serialize;
use std::path::Path;

/// Reads a user or team import file, matches its names to existing names, and prints the resulting notes.
pub(super) async fn read_table(
    context: &Context,
    file: &Path,
    sheet_name: Option<&str>,
    kind: RowKind,
) -> Result<UserTable, Failure> {
    let mut table = parse_rows(&sheet::read(file, sheet_name, "name")?, kind)?;
    names::match_existing(&context.client, &mut table, kind).await?;
    context.output.print_notes(&table.notes)?;
    Ok(table)
}

/// The output of `gateway user import`.
#[derive(Serialize)]
struct ImportReport {
    made: u64,
    refused: Vec<RowError>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

/// Runs `gateway user import`, which creates a user for each row of `file`. If any row is rejected, no users are
/// created.
pub(super) async fn run(context: &Context, file: &Path, sheet_name: Option<&str>) -> Result<(), Failure> {
    let UserTable { users, mut errors, notes } = read_table(context, file, sheet_name, RowKind::User).await?;
    // Send the request even if a row was rejected locally, so that all rejected rows are reported together.
    let body =
        ImportUsersRequest { users: users.iter().map(UserRow::to_request_row).collect(), dry_run: !errors.is_empty() };
    let result = context.client.call(users::IMPORT.with_body(&body)).await?.into_inner();
    errors.extend(result.refused.into_iter().filter_map(|error| {
        let user = users.get(error.at)?;
        Some(RowError { line: Some(user.line), name: user.text("name").map(str::to_owned), why: error.why })
    }));
    errors.sort_by_key(|row| row.line);
    let error_count = errors.len() as u64;
    context.output.show(&ImportReport { made: result.made, refused: errors, notes }, |report| {
        let table = if error_count == 0 { String::new() } else { format!("\n\n{}", render_errors(&report.refused)) };
        format!("Created {}, rejected {}.{table}", plural(report.made, "user"), plural(error_count, "row"))
    })?;
    match error_count {
        0 => Ok(()),
        rows => Err(Failure::rejected(format!(
            "No users were created. Fix the {} listed above and import the file again.",
            plural(rows, "row")
        ))),
    }
}
