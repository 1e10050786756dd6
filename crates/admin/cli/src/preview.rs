//! `gateway preview`: shows how limit changes would have affected recorded requests.
//!
//! Each command is parsed as usual, and the request that it would send is submitted for a preview instead.

use super::client::Call;
use super::failure::Failure;
use super::output::{Output, cell, table};
use super::time_range::{TimeRangeArgs, entries, format_range, format_usd, send_with_spinner, span};
use super::{Command, Context, Format, TopLevelCommand, help};
use base::format::plural;
use clap::{Args, Parser};
use serde_json::Value;

/// The maximum number of keys in the table.
const LINES_MAX: usize = 20;

/// The commands that can be previewed, by their current names.
const SUPPORTED_COMMANDS: [&str; 9] = [
    "model limits update",
    "model limits delete",
    "key update",
    "user update",
    "team update",
    "quota set",
    "profile set",
    "schedule set",
    "schedule delete",
];

const EXAMPLES: &str = "Examples:
  gateway preview 'model limits update gpt-5 --tpm 2M' --last 7d
  gateway preview 'key update batch --rpm 60' 'quota set team:search --budget-usd-per-day 20'";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct PreviewArgs {
    /// Command to preview, in quotes. Its changes are not applied. Supports commands that change limits, priorities or
    /// schedules. Pass multiple commands to preview their combined effect.
    #[arg(value_name = "COMMAND", required = true)]
    commands: Vec<String>,
    #[command(flatten)]
    time: TimeRangeArgs,
}

impl PreviewArgs {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let mut changes = Vec::new();
        for command in &self.commands {
            changes.push(change(context, command).await?);
        }
        let mut body = self.time.body();
        body["changes"] = changes.into();
        let mut preview =
            send_with_spinner(context, Call::post(&["preview"], &body), "Replaying recorded requests").await?;
        preview["commands"] = self.commands.into();
        context.output.show(&preview, render)?;
        context.output.notes(&preview)
    }
}

/// Returns the request that a command would send.
async fn change(context: &Context, typed: &str) -> Result<Value, Failure> {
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
    let (client, kept) = context.client.capture_changes();
    let context = Context { client, output: Output::new(Format::Json), yes: true, confirmed: None };
    let ended = match command.run {
        TopLevelCommand::Model { run } => run.run(&context).await,
        TopLevelCommand::Pool { run } => run.run(&context).await,
        TopLevelCommand::Key { run } => run.run(&context).await,
        TopLevelCommand::User { run } => run.run(&context).await,
        TopLevelCommand::Team { run } => run.run(&context).await,
        TopLevelCommand::Quota { run } => run.run(&context).await,
        TopLevelCommand::Profile { run } => run.run(&context).await,
        TopLevelCommand::Schedule { run } => run.run(&context).await,
        _ => Ok(()),
    };
    kept.get().cloned().ok_or_else(|| ended.err().unwrap_or_else(unknown))
}

fn render(preview: &Value) -> String {
    let head = format!("{}\n{}", format_range(preview), cell(&preview["summary"]));
    if preview["all"]["requests"] == 0 {
        return head;
    }
    let row = |one: &Value| {
        let each = |field: &str, shown: &dyn Fn(&Value) -> String| {
            let [happened, today, changed] = ["happened", "today", "changed"].map(|run| shown(&one[run][field]));
            let [least, most] = [0, 1].map(|end| &one["range"][field][end]);
            let range = match one["is_close"] == false && least != most {
                true => format!(" ({} to {})", shown(least), shown(most)),
                false => String::new(),
            };
            format!(
                "{today} -> {changed}{range}{}",
                if happened == today || one["is_confirmed"] == true {
                    String::new()
                } else {
                    format!(" (actual: {happened})")
                }
            )
        };
        let wait = |ms: &Value| span(ms.as_u64().unwrap_or(0).saturating_mul(1_000));
        let key = if one["key"].is_null() { "all".to_owned() } else { cell(&one["key"]) };
        [
            key,
            cell(&one["requests"]),
            each("refused", &cell),
            each("wait_median_ms", &wait),
            each("wait_p95_ms", &wait),
            each("cost_nano_usd", &format_usd),
        ]
    };
    let rows = entries(preview, "keys").take(LINES_MAX).chain([&preview["all"]]).map(row);
    let more = entries(preview, "keys").skip(LINES_MAX).count() as u64 + preview["more_keys"].as_u64().unwrap_or(0);
    let more = if more > 0 {
        format!("\nNot shown: {} with smaller changes. Use `--output json` to see more.", plural(more, "API key"))
    } else {
        String::new()
    };
    let table = table(&["KEY", "REQUESTS", "REJECTED", "P50 QUEUE TIME", "P95 QUEUE TIME", "COST"], rows);
    format!("{head}\n\nWith the current limits -> with the change:\n{table}{more}")
}
