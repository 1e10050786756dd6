//! `gateway user sync`: synchronizes users and their spend limits with a spreadsheet, which is the source of truth.

use super::parse_users;
use crate::Context;
use crate::client::Call;
use crate::failure::Failure;
use crate::output::{cell, table};
use crate::sheet::{self, Sheet};
use base::format::plural;
use clap::Args;
use serde_json::{Value, json};
use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The timeout for the sync, which writes thousands of users in one transaction.
const SYNC_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug, Args)]
pub(crate) struct SyncArgs {
    /// CSV or spreadsheet file, in the same format that `gateway user import` accepts.
    file: PathBuf,
    /// Suspend users who are not in the file, except admins. Undo with `gateway user resume`.
    #[arg(long)]
    suspend_missing: bool,
    /// Create an API key for each user who does not have one, and save the keys to a new CSV file at this path. Only
    /// you can read the file.
    #[arg(long, value_name = "PATH")]
    keys: Option<PathBuf>,
    /// Show what would change without applying it.
    #[arg(long)]
    dry_run: bool,
}

impl SyncArgs {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let Sheet { head, rows } = sheet::read(&self.file, "name")?;
        let (users, mut refused) = parse_users(&head, &rows);
        let bodies: Vec<&Value> = users.iter().map(|(_, user)| user).collect();
        let client = context.client.with_min_timeout(SYNC_TIMEOUT);
        let body =
            |dry_run: bool| json!({ "users": bodies, "suspend_missing": self.suspend_missing, "dry_run": dry_run });
        let planned: Value = client.json(Call::put(&["people"], &body(true))).await?;
        let steps = || planned["steps"].as_array().into_iter().flatten();
        refused.extend(steps().filter(|step| step["did"] == "refuse").map(|step| {
            let line = step["at"].as_u64().and_then(|at| users.get(usize::try_from(at).ok()?)).map(|(line, _)| **line);
            json!({ "line": line, "name": step["name"], "why": step["why"] })
        }));
        let changes: Vec<&Value> = steps().filter(|step| step["did"] != "refuse").collect();
        let shown = json!({ "changes": changes, "same": planned["same"], "refused": refused, "done": false });
        let makes_keys = self.keys.is_some() && !self.dry_run;
        if self.dry_run || !refused.is_empty() || changes.is_empty() && !makes_keys {
            context.output.show(&shown, preview)?;
            return match refused.len() {
                0 => Ok(()),
                rows => Err(Failure::Refused(format!(
                    "Nothing was changed. Fix the {} listed above and run the command again.",
                    plural(rows as u64, "row")
                ))),
            };
        }
        if !changes.is_empty() {
            context.output.progress(&preview(&shown))?;
            let warning = format!("This changes the {} listed above", plural(changes.len() as u64, "user"));
            context.confirm(&warning, &changes.len().to_string())?;
        }
        let done: Value = client.json(Call::put(&["people"], &body(false))).await?;
        let keys = match &self.keys {
            Some(path) => Some(create_keys(context, path, &bodies).await?),
            None => None,
        };
        let result = json!({ "changes": changes, "same": done["same"], "refused": [], "done": true, "keys": keys });
        context.output.show(&result, |_| {
            let keys = self.keys.as_ref().zip(keys).map(|(path, count)| {
                format!(
                    "\nWrote {} to {}. Distribute the keys, then delete the file.",
                    plural(count as u64, "API key"),
                    path.display()
                )
            });
            let count = |name: &str| cell(&done[name]);
            format!(
                "Users: {} created, {} updated, {} suspended, {} unchanged.{}",
                count("made"),
                count("changed"),
                count("suspended"),
                count("same"),
                keys.unwrap_or_default()
            )
        })
    }
}

fn preview(shown: &Value) -> String {
    let list = |name: &str| shown[name].as_array().cloned().unwrap_or_default();
    let rows = list("changes").into_iter().map(|step| {
        let changes = step["changes"].as_array().cloned().unwrap_or_default();
        let changes =
            changes.iter().filter(|change| change["field"] != "name" || step["did"] != "make").map(|change| {
                let field = cell(&change["field"]);
                let amount = |value: &Value| match value.as_u64() {
                    Some(0) | None if !value.is_string() => "none".to_owned(),
                    _ => crate::describe::amount(&field, value),
                };
                let now = amount(&change["now"]);
                let name = crate::describe::label(&field);
                if step["did"] == "make" {
                    format!("{name} {now}")
                } else {
                    format!("{name} {} \u{2192} {now}", amount(&change["was"]))
                }
            });
        let action = match step["did"].as_str() {
            Some("make") => "create".to_owned(),
            Some("change") => "update".to_owned(),
            _ => cell(&step["did"]),
        };
        [action, cell(&step["name"]), changes.collect::<Vec<_>>().join(", ")]
    });
    let mut parts = Vec::new();
    let rows: Vec<_> = rows.collect();
    if !rows.is_empty() {
        parts.push(table(&["ACTION", "NAME", "CHANGES"], rows));
    }
    let refused = list("refused");
    if !refused.is_empty() {
        parts.push(table(
            &["LINE", "NAME", "ERROR"],
            refused.iter().map(|row| ["line", "name", "why"].map(|name| cell(&row[name]))),
        ));
    }
    parts.push(format!("{} unchanged.", plural(shown["same"].as_u64().unwrap_or(0), "user")));
    parts.join("\n\n")
}

/// Creates a key for each user in the sheet who has none. Returns the number of keys created.
async fn create_keys(context: &Context, path: &Path, people: &[&Value]) -> Result<usize, Failure> {
    let wrong = |error: std::io::Error| Failure::Refused(format!("Cannot write {}: {error}.", path.display()));
    // Create the file before any key. An existing file is rejected because other users may be able to read it.
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).map_err(wrong)?;
    let mut sheet = csv::Writer::from_writer(file);
    let written = |error: csv::Error| Failure::Refused(format!("Cannot write {}: {error}.", path.display()));
    sheet.write_record(["name", "email", "key"]).map_err(written)?;
    let keys = context.client.pages("keys", || Call::get(&["keys"])).await?;
    let owners: std::collections::HashSet<&str> = keys.iter().filter_map(|key| key["user"].as_str()).collect();
    let mut made = 0;
    for person in people.iter().filter(|person| !owners.contains(person["name"].as_str().unwrap_or_default())) {
        let name = cell(&person["name"]);
        let email = person["email"].as_str().unwrap_or_default();
        let key: Value = context.client.json(Call::post(&["keys"], &json!({ "name": name, "user": name }))).await?;
        // Escape names that a spreadsheet would evaluate as formulas.
        let name = if name.starts_with(['=', '+', '-', '@']) { format!("'{name}") } else { name };
        sheet.write_record([name.as_str(), email, key["key"].as_str().unwrap_or_default()]).map_err(written)?;
        // Each key is returned only once, so an interruption must not lose the earlier keys.
        sheet.flush().map_err(wrong)?;
        made += 1;
    }
    Ok(made)
}
