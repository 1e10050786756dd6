//! Sends LiteLLM's current spend and its daily usage to the gateway.

use super::ORIGIN;
use super::input::Input;
use super::report::ImportReport;
use super::source::Source;
use super::tenants::TenantSpend;
use crate::client::Client;
use crate::failure::Failure;
use admin_api::Row;
use admin_api::access::{keys, teams, users};
use admin_api::spend::external_usage::{self, ExternalSpend, ExternalUsage, RecordExternalSpendRequest};
use serde::Serialize;
use std::collections::HashMap;

/// The columns of the daily usage that only identify a row, or that follow from its other columns.
const DERIVED_USAGE_COLUMNS: [&str; 3] = ["id", "user_id", "successful_requests"];

/// Returns the IDs that imported teams, users and keys have in this gateway, by type and origin (`litellm:ID`).
async fn fetch_local_ids(client: &Client) -> Result<HashMap<(&'static str, String), String>, Failure> {
    let teams = client.list(teams::LIST.request()).await?;
    let users = client.list(users::LIST.request()).await?;
    let keys = client.list(keys::LIST.request()).await?;
    let teams = teams.iter().map(|team| ("team", &team.origin, &team.id));
    let users = users.iter().map(|user| ("user", &user.origin, &user.id));
    let all = teams.chain(users).chain(keys.iter().map(|key| ("key", &key.origin, &key.id)));
    Ok(all.filter_map(|(kind, origin, id)| Some(((kind, origin.clone()?), id.clone()))).collect())
}

/// The result of counting LiteLLM's spend against the gateway's budgets.
#[derive(Debug, Default, Serialize)]
pub(super) struct SpendOutcome {
    /// The number of budgets whose spend changed.
    pub(super) counted: u64,
    /// The keys, users and teams that no longer have the imported budget.
    without_quota: Vec<String>,
    /// A message for each budget whose spend was not counted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) skipped: Vec<String>,
}

/// Counts the spend that was read from LiteLLM against the gateway's budgets. A row that cannot be counted does not
/// affect the other rows.
pub(super) async fn record(client: &Client, spend: &[TenantSpend]) -> Result<SpendOutcome, Failure> {
    let mut outcome = SpendOutcome::default();
    if spend.is_empty() {
        return Ok(outcome);
    }
    let ids = fetch_local_ids(client).await?;
    let mut names = HashMap::new();
    let mut rows = Vec::new();
    for TenantSpend { kind, id, row } in spend {
        let Some(id) = ids.get(&(*kind, format!("{ORIGIN}:{id}"))) else {
            let cause = "It has not been imported, or it was deleted from this gateway";
            outcome.skipped.push(format!("The spend of {} was not counted. {cause}.", row.scope));
            continue;
        };
        let scope = format!("{kind}:{id}");
        names.insert(scope.clone(), row.scope.as_str());
        rows.push(ExternalSpend { scope, ..row.clone() });
    }
    let name = |scope: &String| names.get(scope).copied().unwrap_or(scope).to_owned();
    // The gateway stops at the first invalid row, so a rejected batch is split until that row is alone.
    let mut batches = vec![&rows[..]];
    while let Some(batch) = batches.pop() {
        let request = RecordExternalSpendRequest { rows: batch.iter().cloned().map(Row::from).collect() };
        match (client.call(external_usage::RECORD_SPEND.with_body(&request)).await, batch) {
            (Ok(result), _) => {
                outcome.counted += result.counted;
                outcome.without_quota.extend(result.without_quota.iter().map(name));
            }
            (Err(cause @ (Failure::Rejected(_) | Failure::Conflict(_))), [row]) => {
                outcome.skipped.push(format!("The spend of {} was not counted. {cause}", name(&row.scope)));
            }
            (Err(Failure::Rejected(_) | Failure::Conflict(_)), [_, _, ..]) => {
                let (first, second) = batch.split_at(batch.len() / 2);
                batches.extend([second, first]);
            }
            (Err(error), _) => return Err(error),
        }
    }
    Ok(outcome)
}

/// Returns the daily usage that LiteLLM recorded, and reports the rows that are invalid.
pub(super) fn daily_usage(source: &Source, report: &mut ImportReport) -> Vec<ExternalUsage> {
    let mut days = Vec::new();
    for row in source.rows("LiteLLM_DailyUserSpend") {
        row.describe("daily usage").consume_members(&DERIVED_USAGE_COLUMNS);
        match read_day(row) {
            Ok(day) if day.calls > 0 || day.cost_nano_usd > 0 => days.push(day),
            Ok(_) => {}
            Err(column) => {
                let subject = format!("usage on {}", row.get("date").text().unwrap_or("an unknown day"));
                let note = "Not imported. Correct this value in `LiteLLM_DailyUserSpend`, and import again";
                report.add_manual(&subject, column, note);
                row.consume();
            }
        }
    }
    days
}

/// Reads one row of daily usage. The error is the name of the invalid column.
fn read_day(row: Input<'_>) -> Result<ExternalUsage, &'static str> {
    let amount = |column: &'static str| match row.get(column) {
        cell if cell.is_set() => cell.number().filter(|number| *number >= 0.0).ok_or(column),
        _ => Ok(0.0),
    };
    let day: Option<jiff::civil::Date> = row.get("date").text().and_then(|day| day.parse().ok());
    let model = row.get("model_group").text().or(row.get("model").text());
    Ok(ExternalUsage {
        day: day.ok_or("date")?.to_string(),
        sha256: row.get("api_key").text().map(str::to_owned),
        model: Some(model.unwrap_or("unknown").to_owned()),
        calls: amount("api_requests")? as u64,
        failed: amount("failed_requests")? as u64,
        input_tokens: amount("prompt_tokens")? as u64,
        output_tokens: amount("completion_tokens")? as u64,
        cost_nano_usd: (amount("spend")? * 1e9).round() as u64,
    })
}
