//! `gateway batch run`: submits a table of prompts as a batch, and writes the results as a table.
//!
//! All batches of a table have the table's digest in their `metadata`. Repeating the command on any machine therefore
//! resumes the work, and nothing is paid for twice.

use super::results::{self, Results};
use super::{display, fetch_own_batches};
use crate::Context;
use crate::client::Call;
use crate::failure::Failure;
use crate::limits::nano_usd;
use crate::output::sanitize;
use crate::sheet::{self, Sheet};
use base::format::{count, plural, signed_money};
use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::path::PathBuf;
use std::time::Duration;
use store::identity::Dollars;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;

const ROWS_MAX: usize = 50_000;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The interval between progress messages when no progress bar can be shown.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

/// The maximum time for which the command keeps waiting while the gateway is unavailable. The command then exits, but
/// the batch is not canceled.
const OUTAGE_MAX: Duration = Duration::from_secs(3_600);

#[derive(Debug, Args)]
pub(super) struct RunArgs {
    /// CSV, Excel or LibreOffice file with one prompt per row.
    prompts: PathBuf,
    /// Model to send the prompts to.
    #[arg(long)]
    model: String,
    /// Path of the output CSV file, which will contain each input row and its response.
    #[arg(long, value_name = "PATH")]
    out: PathBuf,
    /// Name of the column that contains the prompts.
    #[arg(long, default_value = "prompt", value_name = "NAME")]
    column: String,
    /// Name of the sheet to read. It is required if several visible sheets of a spreadsheet contain a matching table.
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
    /// System prompt to send with each prompt.
    #[arg(long, value_name = "TEXT")]
    system: Option<String>,
    /// Maximum number of output tokens per response.
    #[arg(long, value_name = "N")]
    max_tokens: Option<u64>,
    /// Maximum cost of the batch in US dollars, e.g. 5 or 0.5.
    #[arg(long, value_name = "USD", value_parser = nano_usd)]
    budget_usd: Option<u64>,
    /// Time allowed for the batch to complete, e.g. 2h. After this time, any remaining prompts expire, and you are not
    /// charged for them.
    #[arg(long, default_value = "24h", value_name = "DURATION", value_parser = parse_window)]
    within: String,
    /// Run all prompts again instead of reusing earlier responses.
    #[arg(long)]
    again: bool,
}

fn parse_window(text: &str) -> Result<String, String> {
    let is_window = humantime::parse_duration(text).is_ok_and(|span| (1..=7 * 86_400).contains(&span.as_secs()));
    is_window
        .then(|| text.to_owned())
        .ok_or_else(|| "expected a duration of up to 7 days, e.g. 30m, 24h or 3d".to_owned())
}

impl RunArgs {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        // Handling SIGHUP keeps the command running when its terminal closes.
        let _hangups = signal(SignalKind::hangup()).map_err(Failure::io)?;
        self.check_output_path()?;
        let (sheet, lines) = self.read_prompts()?;
        let digest = lines.iter().fold(Sha256::new(), |digest, (_, line)| digest.chain_update(line));
        let digest = format!("{:x}", digest.finalize());
        let mut batches = if self.again { Vec::new() } else { previous_batches(context, &digest).await? };
        let mut results = Results::new();
        let running = batches.pop_if(|last| !display::has_ended(last));
        for batch in &batches {
            results::download_results(context, batch, &mut results).await?;
        }
        let is_complete = batches.last().is_some_and(|last| last["status"] == "completed");
        let is_open = |row: &usize| results.get(row).is_none_or(|result| result.response.is_none() && !is_complete);
        let open: Vec<&str> = lines.iter().filter(|(row, _)| is_open(row)).map(|(_, line)| line.as_str()).collect();
        let batch = match running {
            Some(running) => Some(running),
            None if open.is_empty() => None,
            None => Some(self.submit(context, &open, &digest, batches.is_empty()).await?),
        };
        match batch {
            Some(batch) => {
                let batch = watch_progress(context, batch).await?;
                results::download_results(context, &batch, &mut results).await?;
                batches.push(batch);
            }
            None => print_progress(
                context,
                "Reused the responses from an earlier run at no cost. Add `--again` to run the prompts again.",
            ),
        }
        self.write_results(context, (&sheet, lines.len()), &results, &batches)
    }

    /// Checks that the output file can be written, so that a bad path is reported before the batch incurs any cost.
    fn check_output_path(&self) -> Result<(), Failure> {
        let wrong = |reason: &str| {
            Err(Failure::Usage(format!("Cannot write the results to {}: {reason}.", self.out.display())))
        };
        let folder = self.out.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(".".as_ref());
        let ending = self.out.extension().map(std::ffi::OsStr::to_ascii_lowercase).unwrap_or_default();
        match tempfile::tempfile_in(folder) {
            _ if self.out.is_dir() => wrong("it is a directory. Set `--out` to a file path"),
            _ if ["xlsx", "xls", "ods"].iter().any(|known| ending == *known) => {
                wrong("results are written as CSV. Use a file name that ends in .csv")
            }
            _ if self
                .out
                .canonicalize()
                .is_ok_and(|out| self.prompts.canonicalize().is_ok_and(|input| input == out)) =>
            {
                wrong("it is the input file. Choose a different `--out` path")
            }
            Err(error) if !self.out.exists() => {
                wrong(&format!("directory {} is not writable ({})", folder.display(), error.kind()))
            }
            _ => Ok(()),
        }
    }

    /// Reads the prompt file. Returns the table and, for each row that has a prompt, the row's index and its JSONL line
    /// for the batch API.
    fn read_prompts(&self) -> Result<(Sheet, Vec<(usize, String)>), Failure> {
        let name = sheet::normalize_column(&self.column);
        let sheet =
            sheet::read_free_text(&self.prompts, self.sheet.as_deref(), &name).map_err(|failure| match failure {
                Failure::Usage(reason) if reason.contains("has no column named") => {
                    Failure::Usage(format!("{reason} To read prompts from a different column, use `--column`."))
                }
                other => other,
            })?;
        let column = sheet.header.iter().position(|known| *known == name).unwrap_or(0);
        let prompts = sheet.rows.iter().enumerate().filter_map(|(row, (_, cells))| Some((row, cells.get(column)?)));
        let line = |(row, prompt): (usize, &String)| {
            let system = self.system.iter().map(|text| json!({ "role": "system", "content": text }));
            let messages: Vec<_> =
                system.chain([json!({ "role": "user", "content": prompt.replace("\r\n", "\n") })]).collect();
            let mut body = json!({ "model": self.model, "messages": messages });
            if let Some(max_tokens) = self.max_tokens {
                body["max_tokens"] = max_tokens.into();
            }
            (row, format!("{}\n", json!({ "custom_id": row.to_string(), "body": body })))
        };
        // A table that was copied from a chat ends with the fence of its code block.
        let lines: Vec<_> = prompts.filter(|(_, prompt)| !prompt.trim_matches('`').is_empty()).map(line).collect();
        let wrong = |reason: String| {
            Err(Failure::Usage(format!("Cannot run the prompts in {}: {reason}.", self.prompts.display())))
        };
        match lines.len() {
            0 => wrong(format!("column \"{name}\" is empty")),
            prompts if prompts > ROWS_MAX => wrong(format!(
                "the file has {} prompts, but a batch can have at most {}. Split the file",
                count(prompts as u64),
                count(ROWS_MAX as u64)
            )),
            _ => Ok((sheet, lines)),
        }
    }

    async fn submit(&self, context: &Context, lines: &[&str], digest: &str, is_first: bool) -> Result<Value, Failure> {
        const MULTIPART_PREFIX: &str = "--lines\r\nContent-Disposition: form-data; name=\"purpose\"\r\n\r\nbatch\r\n--lines\r\n\
            Content-Disposition: form-data; name=\"file\"; filename=\"prompts.jsonl\"\r\n\r\n";
        let client = &context.client;
        let form = [&[MULTIPART_PREFIX], lines, &["\r\n--lines--\r\n"]].concat().concat();
        let file: Value = client
            .call_json(Call::upload(&["v1", "files"], "multipart/form-data; boundary=lines", form.into()))
            .await?;
        let wanted = json!({
            "input_file_id": file["id"], "endpoint": "/v1/chat/completions", "completion_window": self.within,
            "metadata": { "table": digest, "part": if is_first { "all" } else { "rest" } },
        });
        let call = Call::post(&["v1", "batches"], &wanted)
            .header("x-tokligence-session-budget-usd", self.budget_usd.map(Dollars));
        let batch: Result<Value, _> = client.call_json(call.with_long_timeout()).await;
        // The batch can still read the file while it runs. If the deletion fails, the file expires on its own.
        let _ =
            client.call_json::<Value>(Call::delete(&["v1", "files", file["id"].as_str().unwrap_or_default()])).await;
        let batch = batch?;
        display::status_reason(&batch)
            .filter(|_| display::has_ended(&batch))
            .map_or(Ok(batch), |reason| Err(Failure::rejected(reason)))
    }

    fn write_results(
        &self,
        context: &Context,
        (sheet, prompts): (&Sheet, usize),
        results: &Results,
        batches: &[Value],
    ) -> Result<(), Failure> {
        let unwritten = |error: &dyn std::fmt::Display| {
            Failure::rejected(format!(
                "Cannot write the results to {}: {error}. Run the command again with a different `--out` path; you \
                 will not be charged again.",
                self.out.display()
            ))
        };
        std::fs::write(&self.out, results::to_csv(sheet, results)).map_err(|error| unwritten(&error))?;
        let completed = results.values().filter(|result| result.response.is_some()).count();
        let cost: i64 = batches.iter().filter_map(|batch| batch["tokligence"]["cost_nano_usd"].as_i64()).sum();
        let last = batches.last().unwrap_or(&Value::Null);
        let done = json!({ "batch": last["id"], "status": last["status"], "prompts": prompts, "answered": completed,
            "cost_nano_usd": cost, "out": self.out.to_string_lossy() });
        let summary = format!(
            "Wrote responses for {} of {} to {}. Total cost: {}.",
            count(completed as u64),
            plural(prompts as u64, "prompt"),
            self.out.display(),
            signed_money(cost)
        );
        context.output.show(&done, |_| summary)?;
        let reason = match last["status"].as_str() {
            _ if completed == prompts => return Ok(()),
            Some("completed") => {
                return Err(Failure::rejected(
                    "Some prompts failed. See the `error` column in the output file for details.".to_owned(),
                ));
            }
            status => display::status_reason(last)
                .unwrap_or_else(|| format!("The batch ended with status \"{}\"", sanitize(status.unwrap_or_default()))),
        };
        Err(Failure::rejected(format!(
            "{}. Run the same command again to retry only the remaining prompts.",
            reason.trim_end_matches('.')
        )))
    }
}

/// Returns the batches that earlier runs of this command created for the prompt file with the hash `digest`. The list
/// starts with the latest batch that submitted all rows, followed in chronological order by the batches that retried
/// its unfinished rows.
async fn previous_batches(context: &Context, digest: &str) -> Result<Vec<Value>, Failure> {
    let mut found: Vec<Value> =
        fetch_own_batches(context).await?.into_iter().filter(|batch| batch["metadata"]["table"] == digest).collect();
    found.truncate(found.iter().position(|batch| batch["metadata"]["part"] == "all").map_or(usize::MAX, |at| at + 1));
    found.reverse();
    Ok(found)
}

/// Shows a batch's progress until it ends, and returns its final state.
async fn watch_progress(context: &Context, mut batch: Value) -> Result<Value, Failure> {
    let id = sanitize(batch["id"].as_str().unwrap_or_default());
    print_progress(
        context,
        &format!(
            "The batch runs on the gateway and continues if you close this terminal. To stop it, run `gateway batch \
             cancel {id}`."
        ),
    );
    let bar = if context.output.is_table() {
        ProgressBar::new(display::request_counts(&batch)[0])
    } else {
        ProgressBar::hidden()
    };
    // An invalid template only affects the appearance.
    bar.set_style(
        ProgressStyle::with_template("{bar:40} {percent}%\n{wide_msg}")
            .unwrap_or_else(|_| ProgressStyle::default_bar()),
    );
    let mut notes = [None, None];
    let mut last_message_at = Instant::now();
    let mut last_response_at = Instant::now();
    while !display::has_ended(&batch) {
        let [_, completed, failed] = display::request_counts(&batch);
        let end = if batch["status"] == "in_progress" {
            format!("ETA: {}", display::format_eta(&batch))
        } else {
            display::format_status(&batch)
        };
        let text = format!("{}  {}  {}", display::format_progress(&batch), display::format_cost(&batch), end);
        let paused = batch["tokligence"]["paused"].as_str().map(|reason| format!("Paused: {}", sanitize(reason)));
        for (known, note) in notes.iter_mut().zip([paused, display::describe_provider_batch(&batch)]) {
            // The same rejection recurs with different numbers, so print only the first message.
            if let Some(note) = note.as_ref().filter(|_| known.is_none()) {
                bar.suspend(|| print_progress(context, note));
            }
            *known = note;
        }
        if bar.is_hidden() && last_message_at.elapsed() >= PROGRESS_INTERVAL {
            print_progress(context, &text);
            last_message_at = Instant::now();
        }
        bar.set_position(completed + failed);
        bar.set_message(text);
        tokio::time::sleep(POLL_INTERVAL).await;
        match context.client.call_json(Call::get(&["v1", "batches", &id])).await {
            Ok(now) => (batch, last_response_at) = (now, Instant::now()),
            Err(Failure::Unreachable(_) | Failure::NoQuorum(_) | Failure::Unhealthy(_))
                if last_response_at.elapsed() < OUTAGE_MAX => {}
            Err(failure) => return Err(failure),
        }
    }
    bar.finish_and_clear();
    Ok(batch)
}

/// Prints a progress message. Errors are ignored, because the terminal may have been closed.
fn print_progress(context: &Context, text: &str) {
    let _ = context.output.progress(text);
}
