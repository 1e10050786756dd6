//! `gateway user sync` and `gateway team sync`: synchronizes users or teams with a spreadsheet, the source of truth.

use super::columns::RowKind;
use super::import::read_table;
use super::key_file;
use super::rows::{RowError, UserRow, UserTable, render_errors};
use crate::Context;
use crate::describe::{format_value, label};
use crate::failure::Failure;
use crate::output::{table, text_cell};
use admin_api::Patch;
use admin_api::access::sync::{self, SyncChange, SyncRequest, SyncResult, SyncStep};
use base::format::plural;
use clap::Args;
use serde::Serialize;
use serde_json::Value;
use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The timeout for the sync, which writes thousands of users in one transaction.
const SYNC_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug, Args)]
pub(crate) struct SyncArgs {
    /// CSV or spreadsheet file, in the same format that `gateway user import` accepts.
    file: PathBuf,
    /// Name of the sheet to read. It is required if several visible sheets of a spreadsheet contain a matching table.
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
    /// Suspend users who are not in the file. Admins are not suspended. To reactivate a user, run `gateway user
    /// resume`.
    #[arg(long)]
    suspend_missing: bool,
    /// Create an API key for each user who does not have one, and save the keys to a new CSV file at this path. The
    /// file is created so that only your operating system account can read it.
    #[arg(long, value_name = "PATH")]
    keys: Option<PathBuf>,
    /// Show what would change without applying it.
    #[arg(long)]
    dry_run: bool,
    #[arg(skip)]
    kind: RowKind,
}

#[derive(Debug, Args)]
pub(crate) struct TeamSyncArgs {
    /// CSV or spreadsheet file with a `name` column. Optional columns are `parent`, `regions`, `member_models`,
    /// `allowed_ips`, any limit such as `budget_usd`, and every other team setting.
    file: PathBuf,
    /// Name of the sheet to read. It is required if several visible sheets of a spreadsheet contain a matching table.
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
    /// Show what would change without applying it.
    #[arg(long)]
    dry_run: bool,
}

impl From<TeamSyncArgs> for SyncArgs {
    fn from(TeamSyncArgs { file, sheet, dry_run }: TeamSyncArgs) -> Self {
        Self { file, sheet, suspend_missing: false, keys: None, dry_run, kind: RowKind::Team }
    }
}

/// The output of `gateway user sync`.
#[derive(Default, Serialize)]
struct SyncReport {
    changes: Vec<SyncStep>,
    same: u64,
    refused: Vec<RowError>,
    done: bool,
    /// The number of API keys that were created. The JSON field is omitted in a preview, and is `null` if `--keys` was
    /// not given.
    #[serde(skip_serializing_if = "Patch::is_keep")]
    keys: Patch<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
    /// The configuration version to roll back to in order to undo the sync.
    #[serde(skip_serializing_if = "Option::is_none")]
    previous_version: Option<u64>,
}

impl SyncArgs {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let UserTable { users, mut errors, mut notes } =
            read_table(context, &self.file, self.sheet.as_deref(), self.kind).await?;
        let noun = self.kind.noun();
        let client = context.client.with_min_timeout(SYNC_TIMEOUT);
        let request = |dry_run: bool| {
            let mut body = SyncRequest { suspend_missing: self.suspend_missing, dry_run, ..SyncRequest::default() };
            match self.kind {
                RowKind::User => body.users = users.iter().map(UserRow::to_request_row).collect(),
                RowKind::Team => body.teams = users.iter().map(UserRow::to_request_row).collect(),
            }
            sync::SYNC.with_body(&body)
        };
        let plan = client.call(request(true)).await?.into_inner();
        add_notes(context, &mut notes, &plan)?;
        let key_users = without_skipped(&users, &plan);
        let (rejected, changes): (Vec<_>, Vec<_>) = plan.steps.into_iter().partition(|step| step.did == "refuse");
        errors.extend(rejected.into_iter().map(|step| RowError {
            line: step.at.and_then(|index| users.get(index)).map(|user| user.line),
            name: Some(step.name),
            why: step.why.unwrap_or_default(),
        }));
        errors.sort_by_key(|row| row.line);
        let change_count = changes.len() as u64;
        let mut report = SyncReport { changes, same: plan.same, refused: errors, notes, ..SyncReport::default() };
        if self.dry_run || !report.refused.is_empty() || change_count == 0 && self.keys.is_none() {
            context.output.show(&report, |report| render_preview(report, noun))?;
            return match report.refused.len() {
                0 => Ok(()),
                rows => Err(Failure::rejected(format!(
                    "Nothing was changed. Fix the {} listed above and run the command again.",
                    plural(rows as u64, "row")
                ))),
            };
        }
        if let Some(path) = &self.keys {
            key_file::check(context, path, &key_users, &report.changes).await?;
        }
        if change_count > 0 {
            context.output.progress(&render_preview(&report, noun))?;
            let warning = format!("This changes the {} listed above", plural(change_count, noun));
            context.confirm(&warning, &change_count.to_string())?;
        }
        let result = client.call(request(false)).await?;
        if let Some(step) = result.steps.iter().find(|step| step.did == "refuse") {
            return Err(rejected_after_preview(step));
        }
        add_notes(context, &mut report.notes, &result)?;
        let key_count = match &self.keys {
            Some(path) => Some(key_file::create_keys(context, path, &without_skipped(&users, &result)).await?),
            None => None,
        };
        let keys = key_count.map_or(Patch::Clear, Patch::Set);
        let report =
            SyncReport { same: result.same, done: true, keys, previous_version: result.previous_version, ..report };
        context.output.show(&report, |_| self.render_result(&result, key_count))
    }

    fn render_result(&self, result: &SyncResult, key_count: Option<u64>) -> String {
        let SyncResult { made, changed, suspended, same, .. } = result;
        let counts = match self.kind {
            RowKind::Team => format!("Teams: {made} created, {changed} updated, {same} unchanged."),
            RowKind::User => {
                format!("Users: {made} created, {changed} updated, {suspended} suspended, {same} unchanged.")
            }
        };
        let keys = self.keys.as_ref().zip(key_count).map(|(path, count)| describe_keys(path, count));
        let undo = result.previous_version.map(|to| {
            format!(
                "\nTo restore the earlier settings, run `gateway config rollback {to}`. A rollback keeps new users and \
                 teams that have API keys. To lift a suspension, run `gateway {} resume NAME`.",
                self.kind.noun()
            )
        });
        [Some(counts), keys, undo].into_iter().flatten().collect()
    }
}

/// Prints the skipped rows and the gateway's notes that are not in `notes` yet, and adds them.
fn add_notes(context: &Context, notes: &mut Vec<String>, result: &SyncResult) -> Result<(), Failure> {
    let describe = |step: &SyncStep| format!("Row \"{}\" is skipped. {}", step.name, text_cell(step.why.as_deref()));
    let known: HashSet<&String> = notes.iter().collect();
    let all = result.skipped.iter().map(describe).chain(result.notes.iter().cloned());
    let new: Vec<String> = all.filter(|note| !known.contains(note)).collect();
    notes.extend_from_slice(&new);
    context.output.print_notes(&new)
}

/// Returns the rows that the sync does not skip. A skipped user does not exist, and so cannot get an API key.
fn without_skipped(users: &[UserRow], result: &SyncResult) -> Vec<UserRow> {
    let skipped: HashSet<usize> = result.skipped.iter().filter_map(|step| step.at).collect();
    users.iter().enumerate().filter(|(at, _)| !skipped.contains(at)).map(|(_, user)| user.clone()).collect()
}

/// Returns the error for a row that became invalid between the preview and the confirmation.
fn rejected_after_preview(step: &SyncStep) -> Failure {
    Failure::rejected(format!(
        "Nothing was changed, because {} \"{}\" was rejected after the preview. {}",
        text_cell(step.kind.as_str()),
        text_cell(step.name.as_str()),
        text_cell(step.why.as_deref())
    ))
}

fn describe_keys(path: &Path, count: u64) -> String {
    match count {
        0 => "\nEvery user already has an API key, so no keys were created.".to_owned(),
        _ => format!(
            "\nWrote {} to {}. Distribute the keys, then delete the file.",
            plural(count, "API key"),
            path.display()
        ),
    }
}

fn render_preview(report: &SyncReport, noun: &str) -> String {
    let mut parts = Vec::new();
    if !report.changes.is_empty() {
        parts.push(table(&["ACTION", "NAME", "CHANGES"], report.changes.iter().map(render_step)));
    }
    if !report.refused.is_empty() {
        parts.push(render_errors(&report.refused));
    }
    parts.push(format!("{} unchanged.", plural(report.same, noun)));
    parts.join("\n\n")
}

fn render_step(step: &SyncStep) -> [String; 3] {
    let is_new = step.did == "make";
    let changes = step.changes.iter().filter(|change| change.field != "name" || !is_new);
    let changes = changes.map(|SyncChange { field, was, now }| {
        let format = |value: &Value| {
            let is_zero_limit = *value == 0 && field != "member_priority";
            let is_unset =
                value.is_null() || is_zero_limit || *value == "" || value.as_array().is_some_and(Vec::is_empty);
            if is_unset { "none".to_owned() } else { format_value(field, value) }
        };
        let name = label(&text_cell(field.as_str()));
        if is_new {
            format!("{name} {}", format(now))
        } else {
            format!("{name} {} \u{2192} {}", format(was), format(now))
        }
    });
    let action = match step.did.as_str() {
        "make" => "create",
        "change" => "update",
        other => other,
    };
    [text_cell(action), text_cell(step.name.as_str()), changes.collect::<Vec<_>>().join(", ")]
}
