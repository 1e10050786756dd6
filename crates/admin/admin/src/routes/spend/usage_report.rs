//! The rows of a usage report as JSON, CSV and a spreadsheet.

use crate::error::AdminError;
use admin_api::Patch;
use admin_api::spend::usage_summary::{UsageGroup, UsageTotals};
use base::csv::CsvWriter;
use store::usage::{GroupBy, ReportRow, UsageSum};

fn has_id(by: GroupBy) -> bool {
    matches!(by, GroupBy::Key | GroupBy::User | GroupBy::Team)
}

/// Returns the text to show for a report group: the name of the key, user or team if it is known, or else the raw
/// `value`.
fn group_label(by: GroupBy, value: &str, name: Option<&String>) -> String {
    if has_id(by) { name.cloned().unwrap_or_else(|| value.to_owned()) } else { value.to_owned() }
}

/// Converts report rows to their admin API representation. Each dimension in `by` gets its own field, and keys, users
/// and teams get both a name and an ID.
pub(crate) fn as_json(by: &[GroupBy], rows: &[ReportRow]) -> Vec<UsageGroup> {
    rows.iter().map(|row| group_view(by, row)).collect()
}

fn group_view(by: &[GroupBy], row: &ReportRow) -> UsageGroup {
    let index = |dimension: GroupBy| by.iter().position(|by| *by == dimension);
    let id = |dimension| index(dimension).map(|index| row.group[index].clone());
    let label =
        |dimension| index(dimension).map(|index| group_label(dimension, &row.group[index], row.names[index].as_ref()));
    UsageGroup {
        of: None,
        name: Patch::Keep,
        key: label(GroupBy::Key),
        key_id: id(GroupBy::Key),
        user: label(GroupBy::User),
        user_id: id(GroupBy::User),
        team: label(GroupBy::Team),
        team_id: id(GroupBy::Team),
        model: label(GroupBy::Model),
        provider: label(GroupBy::Provider),
        tag: label(GroupBy::Tag),
        day: label(GroupBy::Day),
        month: label(GroupBy::Month),
        totals: totals(&row.sum),
    }
}

/// Converts one row of a usage summary that is grouped by a single dimension to its admin API representation.
pub(crate) fn single_group(sum: UsageSum) -> UsageGroup {
    UsageGroup {
        totals: totals(&sum),
        of: Some(sum.of),
        name: sum.name.map_or(Patch::Clear, Patch::Set),
        key: None,
        key_id: None,
        user: None,
        user_id: None,
        team: None,
        team_id: None,
        model: None,
        provider: None,
        tag: None,
        day: None,
        month: None,
    }
}

fn totals(sum: &UsageSum) -> UsageTotals {
    let &UsageSum {
        of: _,
        name: _,
        calls,
        ok,
        cut,
        lost,
        prompt_tokens,
        completion_tokens,
        charged_tokens,
        cost_nano_usd,
        incomplete,
        provider_errors,
        interrupted,
        rejected,
        unreachable,
    } = sum;
    UsageTotals {
        calls,
        ok,
        cut,
        lost,
        prompt_tokens,
        completion_tokens,
        charged_tokens,
        cost_nano_usd,
        incomplete,
        provider_errors,
        interrupted,
        rejected,
        unreachable,
    }
}

pub(crate) fn as_csv(by: &[GroupBy], rows: &[ReportRow]) -> String {
    let mut csv = CsvWriter::default();
    csv.write_row(by.iter().map(|by| by.as_str()).chain(COLUMNS.split(',')));
    for row in rows {
        let groups = by.iter().zip(&row.group).zip(&row.names);
        let labels = groups.map(|((by, id), name)| group_label(*by, id, name.as_ref()));
        csv.write_row(labels.chain(sum_cells(&row.sum)));
    }
    csv.finish()
}

pub(crate) async fn as_workbook(by: &[GroupBy], rows: &[ReportRow]) -> Result<Vec<u8>, AdminError> {
    let text = as_csv(by, rows);
    let workbook = jobs::blocking::try_run(move || admin_shared::workbook::from_csv(text.as_bytes())).await;
    let workbook = workbook.map_err(|error| AdminError::invalid("format", error.to_string()))?;
    workbook.map_err(|problem| AdminError::invalid("format", problem.to_string()))
}

/// The numeric columns of a report. New columns go at the end, because scripts can read columns by position.
pub(crate) const COLUMNS: &str = "calls,ok,cut,lost,prompt_tokens,completion_tokens,charged_tokens,cost_nano_usd,incomplete,\
                                  provider_errors,interrupted,rejected,unreachable";

/// Returns the CSV cells for the totals in `sum`, in the order of [`COLUMNS`].
pub(crate) fn sum_cells(sum: &UsageSum) -> [String; 13] {
    [
        sum.calls.to_string(),
        sum.ok.to_string(),
        sum.cut.to_string(),
        sum.lost.to_string(),
        sum.prompt_tokens.to_string(),
        sum.completion_tokens.to_string(),
        sum.charged_tokens.to_string(),
        sum.cost_nano_usd.to_string(),
        sum.incomplete.to_string(),
        sum.provider_errors.to_string(),
        sum.interrupted.to_string(),
        sum.rejected.to_string(),
        sum.unreachable.to_string(),
    ]
}
