//! `gateway preview`: shows how limit changes would have affected recorded requests.
//!
//! Each command is parsed as usual, and the request that it would send is submitted for a preview instead.

use super::failure::Failure;
use super::output::{Output, table, text_cell};
use super::time_range::{TimeRangeArgs, call_with_spinner, format_duration, format_range};
use super::{Command, Context, Format, TopLevelCommand, help};
use admin_api::Response;
use admin_api::diagnostics::preview::{
    self, Preview, PreviewChange, PreviewComparison, PreviewOutcome, PreviewRequest,
};
use base::format::{money, plural};
use clap::{Args, Parser};
use serde::{Deserialize, Serialize};

/// The maximum number of API keys listed in the preview table.
const LINES_MAX: usize = 20;

/// The commands that `gateway preview` supports.
const SUPPORTED_COMMANDS: [&str; 9] = [
    "model limits update",
    "model limits delete",
    "key update",
    "user update",
    "team update",
    "budget set",
    "profile set",
    "schedule set",
    "schedule delete",
];

const EXAMPLES: &str = "Examples:
  gateway preview 'model limits update gpt-6-sol --tpm 2M' --since 7d
  gateway preview 'key update batch --rpm 60' 'budget set team:search --budget-usd-per-day 20'";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct PreviewArgs {
    /// Command to preview, in quotes, e.g. 'key update my-app --rpm 100'. The change is not applied. Instead, the
    /// gateway simulates it on past requests, by default from the last 7 days. You can preview commands that change
    /// limits, priorities or schedules. Pass multiple commands to preview their combined effect.
    #[arg(value_name = "COMMAND", required = true)]
    commands: Vec<String>,
    #[command(flatten)]
    time: TimeRangeArgs,
}

/// The JSON output of `gateway preview`: the previewed commands and the gateway's response.
#[derive(Serialize)]
struct PreviewOutput {
    commands: Vec<String>,
    #[serde(flatten)]
    preview: Response<Preview>,
}

impl PreviewArgs {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let mut changes = Vec::new();
        for command in &self.commands {
            changes.push(capture_change(context, command).await?);
        }
        let body = PreviewRequest { changes, requests_max: None, time: self.time.to_time_range() };
        let preview = call_with_spinner(context, preview::RUN.with_body(&body), "Replaying recorded requests").await?;
        let output = PreviewOutput { commands: self.commands, preview };
        context.output.show(&output, |output| render(&output.preview))?;
        context.output.print_notes(&output.preview.notes)
    }
}

/// Parses the command line `typed` and returns the admin API change that it would make, without applying the change.
async fn capture_change(context: &Context, typed: &str) -> Result<PreviewChange, Failure> {
    let unclosed = || Failure::Usage(format!("The command `{typed}` has an unclosed quotation mark."));
    let words = shlex::split(typed).ok_or_else(unclosed)?;
    let words: Vec<&str> = words.iter().map(String::as_str).skip_while(|word| *word == "gateway").collect();
    let unknown = || {
        Failure::Usage(format!(
            "`{typed}` cannot be previewed, because it does not change a limit. You can preview these commands: \
             `{}`.",
            SUPPORTED_COMMANDS.join("`, `")
        ))
    };
    if !SUPPORTED_COMMANDS.contains(&help::resolve(&words).as_str()) {
        return Err(unknown());
    }
    let command = Command::try_parse_from(["gateway"].into_iter().chain(words));
    let command = command.map_err(|error| {
        let error = error.to_string();
        Failure::Usage(format!("Invalid command `{typed}`: {}", error.trim_start_matches("error: ").trim_end()))
    })?;
    let (client, captured) = context.client.capture_changes();
    let context = Context { client, output: Output::new(Format::Json), yes: true, confirmation: None };
    let result = match command.run {
        TopLevelCommand::Model { run } => run.run(&context).await,
        TopLevelCommand::Key { run } => run.run(&context).await,
        TopLevelCommand::User { run } => run.run(&context).await,
        TopLevelCommand::Team { run } => run.run(&context).await,
        TopLevelCommand::Quota { run } => run.run(&context).await,
        TopLevelCommand::Profile { run } => run.run(&context).await,
        TopLevelCommand::Schedule { run } => run.run(&context).await,
        _ => Ok(()),
    };
    let change = captured.get().and_then(|change| PreviewChange::deserialize(change).ok());
    change.ok_or_else(|| result.err().unwrap_or_else(unknown))
}

fn render(preview: &Preview) -> String {
    let head = format!("{}\n{}", format_range(&preview.from, &preview.to), text_cell(&*preview.summary));
    if preview.all.requests == 0 {
        return head;
    }
    let rows = preview.keys.iter().take(LINES_MAX).map(|key| row(&key.key, &key.comparison));
    let rows = rows.chain([row("all", &preview.all)]);
    let more = match preview.keys.len().saturating_sub(LINES_MAX) as u64 + preview.more_keys {
        0 => String::new(),
        more => {
            format!("\nNot shown: {} with smaller changes. Use `--output json` to see more.", plural(more, "API key"))
        }
    };
    let table = table(&["KEY", "REQUESTS", "REJECTED", "P50 QUEUE TIME", "P95 QUEUE TIME", "COST"], rows);
    format!("{head}\n\nWith the current limits -> with the change:\n{table}{more}")
}

fn row(key: &str, comparison: &PreviewComparison) -> [String; 6] {
    let cell = |field: fn(&PreviewOutcome) -> u64, range: Option<[u64; 2]>, format: fn(u64) -> String| {
        let [actual, current, changed] =
            [&comparison.happened, &comparison.today, &comparison.changed].map(|outcome| format(field(outcome)));
        let range = range.filter(|[low, high]| !comparison.is_close && low != high);
        let range = range.map(|[low, high]| format!(" ({} to {})", format(low), format(high))).unwrap_or_default();
        let is_confirmed = actual == current || comparison.is_confirmed;
        let actual = if is_confirmed { String::new() } else { format!(" (actual: {actual})") };
        format!("{current} -> {changed}{range}{actual}")
    };
    let wait = |ms: u64| format_duration(ms.saturating_mul(1_000));
    [
        text_cell(key),
        comparison.requests.to_string(),
        cell(|outcome| outcome.refused, Some(comparison.range.refused), |count| count.to_string()),
        cell(|outcome| outcome.wait_median_ms, Some(comparison.range.wait_median_ms), wait),
        cell(|outcome| outcome.wait_p95_ms, None, wait),
        cell(|outcome| outcome.cost_nano_usd, None, money),
    ]
}
