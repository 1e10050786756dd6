//! The filters of `/api/v1/admin/usage/summary`, and its rows as JSON, CSV and a spreadsheet.

use super::Admin;
use super::fields::Fields;
use crate::error::AdminError;
use crate::reports::csv_writer::{Cell, CsvWriter};
use ledger::model::ScopeKind;
use serde_json::{Map, Value, json};
use store::identity::{KeyRef, OwnerRef, StoreError};
use store::usage::{GroupBy, REPORT_ROWS_MAX, ReportFilter, ReportRow, SummaryError, UsageSum};

/// Reads the filters that select the requests to report.
pub(super) async fn read_filter(admin: &Admin, fields: &mut Fields) -> Result<ReportFilter, AdminError> {
    let mut only = ReportFilter {
        model: fields.text("model")?,
        provider: fields.text("provider")?,
        tag: fields.text("tag")?,
        top: fields.unsigned("top", REPORT_ROWS_MAX as u64)?.map(|top| top as usize),
        ..ReportFilter::default()
    };
    if let Some(key) = fields.text("key")? {
        only.key =
            Some(admin.identity.key(&KeyRef::parse(&key)?).await.map_err(AdminError::with_name(&key))?.caller.key_id);
    }
    if let Some(user) = fields.text("user")? {
        only.user = Some(
            admin
                .identity
                .owner(ScopeKind::User, &OwnerRef::parse(&user))
                .await
                .map_err(AdminError::with_name(&user))?
                .scope
                .id,
        );
    }
    if let Some(team) = fields.text("team")? {
        only.team = Some(
            admin
                .identity
                .owner(ScopeKind::Team, &OwnerRef::parse(&team))
                .await
                .map_err(AdminError::with_name(&team))?
                .scope
                .id,
        );
    }
    Ok(only)
}

fn has_id(by: GroupBy) -> bool {
    matches!(by, GroupBy::Key | GroupBy::User | GroupBy::Team)
}

/// Returns the display value for a group: its name if it has one.
fn group_label(by: GroupBy, of: &str, name: Option<&String>) -> String {
    if has_id(by) { name.cloned().unwrap_or_else(|| of.to_owned()) } else { of.to_owned() }
}

/// Converts report rows to JSON, with one field for each dimension and an ID field next to each name.
pub(super) fn as_json(by: &[GroupBy], rows: &[ReportRow]) -> Vec<Value> {
    let row = |row: &ReportRow| {
        let mut all = Map::new();
        for ((by, of), name) in by.iter().zip(&row.of).zip(&row.names) {
            all.insert(by.as_str().to_owned(), group_label(*by, of, name.as_ref()).into());
            if has_id(*by) {
                all.insert(format!("{}_id", by.as_str()), of.as_str().into());
            }
        }
        if let Value::Object(sum) = json!(row.sum) {
            all.extend(sum.into_iter().filter(|(name, _)| name != "of" && name != "name"));
        }
        Value::Object(all)
    };
    rows.iter().map(row).collect()
}

pub(super) fn as_csv(by: &[GroupBy], rows: &[ReportRow]) -> String {
    let names: Vec<&str> = by.iter().map(|by| by.as_str()).collect();
    let mut csv = CsvWriter::new(Some(&format!("{},{COLUMNS}", names.join(","))));
    for row in rows {
        let groups = by.iter().zip(&row.of).zip(&row.names);
        let labels: Vec<String> = groups.map(|((by, id), name)| group_label(*by, id, name.as_ref())).collect();
        csv.write_row(labels.iter().map(|label| Cell::Text(label)).chain(sum_cells(&row.sum)));
    }
    csv.finish()
}

pub(super) async fn as_workbook(by: &[GroupBy], rows: &[ReportRow]) -> Result<Vec<u8>, AdminError> {
    let text = as_csv(by, rows);
    let made = tokio::task::spawn_blocking(move || crate::reports::workbook::from_csv(text.as_bytes())).await;
    made.unwrap_or_else(|error| Err(error.to_string())).map_err(|why| AdminError::invalid("format", why))
}

/// The numeric columns of a report. New columns go at the end, because scripts can read columns by position.
pub(super) const COLUMNS: &str = "calls,ok,cut,lost,prompt_tokens,completion_tokens,charged_tokens,cost_nano_usd,incomplete,\
                                  provider_errors,interrupted,rejected,unreachable";

/// Returns the cells under [`COLUMNS`].
pub(super) fn sum_cells(sum: &UsageSum) -> [Cell<'_>; 13] {
    [
        Cell::Scalar(&sum.calls),
        Cell::Scalar(&sum.ok),
        Cell::Scalar(&sum.cut),
        Cell::Scalar(&sum.lost),
        Cell::Scalar(&sum.prompt_tokens),
        Cell::Scalar(&sum.completion_tokens),
        Cell::Scalar(&sum.charged_tokens),
        Cell::Scalar(&sum.cost_nano_usd),
        Cell::Scalar(&sum.incomplete),
        Cell::Scalar(&sum.provider_errors),
        Cell::Scalar(&sum.interrupted),
        Cell::Scalar(&sum.rejected),
        Cell::Scalar(&sum.unreachable),
    ]
}

pub(super) fn to_store_error(error: SummaryError) -> StoreError {
    match error {
        SummaryError::Database(error) => error.into(),
        SummaryError::OnlySum | SummaryError::TooLong => {
            StoreError::Invalid { field: "from or to", problem: error.to_string() }
        }
    }
}
