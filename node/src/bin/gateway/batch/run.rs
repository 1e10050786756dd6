//! `gateway batch run`: a table of prompts becomes a batch, and its results a table of answers. The batches of one table know each other by its
//! digest in their `metadata`, so that the same command goes on, on any machine, and nothing is paid for twice.

use super::answers::{self, Results};
use super::{own, words};
use crate::Context;
use crate::client::Call;
use crate::failure::Failure;
use crate::limits::nano_usd;
use crate::output::plain;
use crate::sheet::{self, Sheet};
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

const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How often a line says how far it is, where no bar can.
const TELL_EVERY: Duration = Duration::from_secs(30);

/// How long the gateway may be away before the command ends; the batch does not.
const AWAY_MAX: Duration = Duration::from_secs(3_600);

#[derive(Debug, Args)]
pub(super) struct RunArgs {
    /// A table with a column `prompt`: CSV, or a file of Excel or LibreOffice.
    prompts: PathBuf,
    /// The model that answers.
    #[arg(long)]
    model: String,
    /// Where the table with the answers is written, as CSV.
    #[arg(long, value_name = "PATH")]
    out: PathBuf,
    /// The column that has the prompts.
    #[arg(long, default_value = "prompt", value_name = "NAME")]
    column: String,
    /// What the model is told before each prompt.
    #[arg(long, value_name = "TEXT")]
    system: Option<String>,
    /// The longest answer, in tokens.
    #[arg(long, value_name = "N")]
    max_tokens: Option<u64>,
    /// The most that it may cost, in US dollars, as 5 or 0.5.
    #[arg(long, value_name = "X", value_parser = nano_usd)]
    budget_usd: Option<u64>,
    /// How long it may take, as 2h; what has not run by then is not paid for.
    #[arg(long, default_value = "24h", value_name = "SPAN", value_parser = window)]
    within: String,
    /// Ask all prompts anew, though they were answered before.
    #[arg(long)]
    again: bool,
}

fn window(text: &str) -> Result<String, String> {
    let is_window = humantime::parse_duration(text).is_ok_and(|span| (1..=7 * 86_400).contains(&span.as_secs()));
    is_window.then(|| text.to_owned()).ok_or_else(|| "must be a time of up to 7 days, as 30m, 24h or 3d".to_owned())
}

impl RunArgs {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        // With this the end of its terminal is not the command's.
        let _hangups = signal(SignalKind::hangup()).map_err(Failure::io)?;
        self.check_out()?;
        let (sheet, lines) = self.read()?;
        let digest = lines.iter().fold(Sha256::new(), |digest, (_, line)| digest.chain_update(line));
        let digest = format!("{:x}", digest.finalize());
        let mut batches = if self.again { Vec::new() } else { earlier(context, &digest).await? };
        let (mut results, running) = (Results::new(), batches.pop_if(|last| !words::has_ended(last)));
        for batch in &batches {
            answers::gather(context, batch, &mut results).await?;
        }
        let is_complete = batches.last().is_some_and(|last| last["status"] == "completed");
        let is_open = |row: &usize| results.get(row).is_none_or(|result| result.answer.is_none() && !is_complete);
        let open: Vec<&str> = lines.iter().filter(|(row, _)| is_open(row)).map(|(_, line)| line.as_str()).collect();
        let batch = match running {
            Some(running) => Some(running),
            None if open.is_empty() => None,
            None => Some(self.begin(context, &open, &digest, batches.is_empty()).await?),
        };
        match batch {
            Some(batch) => {
                let batch = watch(context, batch).await?;
                answers::gather(context, &batch, &mut results).await?;
                batches.push(batch);
            }
            None => say(
                context,
                "These prompts were asked before, so that their answers cost nothing now. --again asks anew.",
            ),
        }
        self.end(context, (&sheet, lines.len()), &results, &batches)
    }

    /// Finds out before any money is spent that the answers can be written.
    fn check_out(&self) -> Result<(), Failure> {
        let wrong = |why: &str| Err(Failure::Usage(format!("--out {}: {why}", self.out.display())));
        let folder = self.out.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(".".as_ref());
        let ending = self.out.extension().map(std::ffi::OsStr::to_ascii_lowercase).unwrap_or_default();
        match tempfile::tempfile_in(folder) {
            _ if self.out.is_dir() => wrong("it is a folder: name a file in it"),
            _ if ["xlsx", "xls", "ods"].iter().any(|known| ending == *known) => {
                wrong("the answers are CSV, which spreadsheets open: let the name end with .csv")
            }
            _ if self.out.canonicalize().is_ok_and(|out| self.prompts.canonicalize().is_ok_and(|own| own == out)) => {
                wrong("that is the file of the prompts: name another one")
            }
            Err(error) if !self.out.exists() => {
                wrong(&format!("nothing can be written in {}: {}", folder.display(), error.kind()))
            }
            _ => Ok(()),
        }
    }

    /// The table, and the line of a batch for each row that has a prompt.
    fn read(&self) -> Result<(Sheet, Vec<(usize, String)>), Failure> {
        let name = sheet::named(&self.column);
        let sheet = sheet::read_sentences(&self.prompts, &name).map_err(|failure| match failure {
            Failure::Usage(why) if why.contains("has a cell") => {
                Failure::Usage(format!("{why}, and --column says which has the prompts"))
            }
            other => other,
        })?;
        let column = sheet.head.iter().position(|known| *known == name).unwrap_or(0);
        let prompts = sheet.rows.iter().enumerate().filter_map(|(row, (_, cells))| Some((row, cells.get(column)?)));
        let line = |(row, prompt): (usize, &String)| {
            let system = self.system.iter().map(|text| json!({ "role": "system", "content": text }));
            let messages: Vec<_> =
                system.chain([json!({ "role": "user", "content": prompt.replace("\r\n", "\n") })]).collect();
            let mut body = json!({ "model": self.model, "messages": messages });
            if let Some(most) = self.max_tokens {
                body["max_tokens"] = most.into();
            }
            (row, format!("{}\n", json!({ "custom_id": row.to_string(), "body": body })))
        };
        // A table that was copied out of a chat ends with the fence of its block.
        let lines: Vec<_> = prompts.filter(|(_, prompt)| !prompt.trim_matches('`').is_empty()).map(line).collect();
        let wrong = |why: String| Err(Failure::Usage(format!("{}: {why}", self.prompts.display())));
        match lines.len() {
            0 => wrong(format!("no row has anything in the column `{name}`")),
            count if count > ROWS_MAX => {
                wrong(format!("it has {count} prompts, and a batch has {ROWS_MAX} at the most: split it"))
            }
            _ => Ok((sheet, lines)),
        }
    }

    async fn begin(&self, context: &Context, lines: &[&str], digest: &str, is_first: bool) -> Result<Value, Failure> {
        const BEFORE: &str = "--lines\r\nContent-Disposition: form-data; name=\"purpose\"\r\n\r\nbatch\r\n--lines\r\n\
            Content-Disposition: form-data; name=\"file\"; filename=\"prompts.jsonl\"\r\n\r\n";
        let (client, form) = (&context.client, [&[BEFORE], lines, &["\r\n--lines--\r\n"]].concat().concat());
        let file: Value =
            client.json(Call::upload(&["v1", "files"], "multipart/form-data; boundary=lines", form.into())).await?;
        let wanted = json!({
            "input_file_id": file["id"], "endpoint": "/v1/chat/completions", "completion_window": self.within,
            "metadata": { "table": digest, "part": if is_first { "all" } else { "rest" } },
        });
        let call = Call::post(&["v1", "batches"], &wanted)
            .header("x-tokligence-session-budget-usd", self.budget_usd.map(Dollars));
        let batch: Result<Value, _> = client.json(call.patient()).await;
        // The batch reads it for as long as it runs. Where this fails, it ends by its time.
        let _ = client.json::<Value>(Call::delete(&["v1", "files", file["id"].as_str().unwrap_or_default()])).await;
        let batch = batch?;
        words::why(&batch).filter(|_| words::has_ended(&batch)).map_or(Ok(batch), |why| Err(Failure::Refused(why)))
    }

    fn end(
        &self,
        context: &Context,
        (sheet, prompts): (&Sheet, usize),
        results: &Results,
        batches: &[Value],
    ) -> Result<(), Failure> {
        let unwritten = |error: &dyn std::fmt::Display| {
            Failure::Refused(format!(
                "{}: {error}; the same command with another --out costs nothing",
                self.out.display()
            ))
        };
        let table = answers::written(sheet, results).map_err(|error| unwritten(&error))?;
        std::fs::write(&self.out, table).map_err(|error| unwritten(&error))?;
        let answered = results.values().filter(|result| result.answer.is_some()).count();
        let cost: i64 = batches.iter().filter_map(|batch| batch["tokligence"]["cost_nano_usd"].as_i64()).sum();
        let last = batches.last().unwrap_or(&Value::Null);
        let done = json!({ "batch": last["id"], "status": last["status"], "prompts": prompts, "answered": answered,
            "cost_nano_usd": cost, "out": self.out.to_string_lossy() });
        let sentence = format!(
            "{answered} of {prompts} prompts have their answers in {}, for {}.",
            self.out.display(),
            words::money(cost)
        );
        context.output.show(&done, |_| sentence)?;
        let why = match last["status"].as_str() {
            _ if answered == prompts => return Ok(()),
            Some("completed") => {
                return Err(Failure::Refused("the column `error` says why the others have none".to_owned()));
            }
            status => words::why(last).unwrap_or_else(|| format!("the batch is {}", plain(status.unwrap_or_default()))),
        };
        Err(Failure::Refused(format!("{why}. The same command asks for the others alone")))
    }
}

/// The batches of a table since all of it was last asked for, the oldest first.
async fn earlier(context: &Context, digest: &str) -> Result<Vec<Value>, Failure> {
    let mut found: Vec<Value> =
        own(context).await?.into_iter().filter(|batch| batch["metadata"]["table"] == digest).collect();
    found.truncate(found.iter().position(|batch| batch["metadata"]["part"] == "all").map_or(usize::MAX, |at| at + 1));
    found.reverse();
    Ok(found)
}

/// Shows how far a batch is until it has ended, and gives it as it is then.
async fn watch(context: &Context, mut batch: Value) -> Result<Value, Failure> {
    let id = plain(batch["id"].as_str().unwrap_or_default());
    say(
        context,
        &format!(
            "It runs at the gateway, and goes on if you close this terminal. To stop it: gateway batch cancel {id}"
        ),
    );
    let bar =
        if context.output.is_table() { ProgressBar::new(words::counts(&batch)[0]) } else { ProgressBar::hidden() };
    // A template that cannot be read only costs its looks.
    bar.set_style(
        ProgressStyle::with_template("{bar:40} {percent} %\n{wide_msg}")
            .unwrap_or_else(|_| ProgressStyle::default_bar()),
    );
    let (mut notes, mut told, mut heard) = ([None, None], Instant::now(), Instant::now());
    while !words::has_ended(&batch) {
        let [_, answered, failed] = words::counts(&batch);
        let end = if batch["status"] == "in_progress" {
            format!("ends {}", words::end(&batch))
        } else {
            words::state(&batch)
        };
        let text = format!("{}  {}  {}", words::lines(&batch), words::cost(&batch), end.replace("ends needs", "needs"));
        let paused = batch["tokligence"]["paused"].as_str().map(|why| format!("Paused: {}", plain(why)));
        for (known, note) in notes.iter_mut().zip([paused, words::service(&batch)]) {
            // The same refusal comes with other figures.
            if let Some(note) = note.as_ref().filter(|_| known.is_none()) {
                bar.suspend(|| say(context, note));
            }
            *known = note;
        }
        if bar.is_hidden() && told.elapsed() >= TELL_EVERY {
            say(context, &text);
            told = Instant::now();
        }
        bar.set_position(answered + failed);
        bar.set_message(text);
        tokio::time::sleep(LOOK_EVERY).await;
        match context.client.json(Call::get(&["v1", "batches", &id])).await {
            Ok(now) => (batch, heard) = (now, Instant::now()),
            Err(Failure::Unreachable(_) | Failure::NoQuorum(_) | Failure::Unhealthy(_))
                if heard.elapsed() < AWAY_MAX => {}
            Err(failure) => return Err(failure),
        }
    }
    bar.finish_and_clear();
    Ok(batch)
}

/// Nobody may be there any more.
fn say(context: &Context, text: &str) {
    let _ = context.output.say(text);
}
