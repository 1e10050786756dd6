//! `gateway preview`: what commands that change limits would have done to the requests that are recorded. Each is read as it would be if it were
//! typed, and the call that it would make is sent to be previewed.

use super::client::Call;
use super::failure::Failure;
use super::output::{Output, cell, table};
use super::recorded_time::{RecordedTime, awaited, entries, money, span, time_of};
use super::{Command, Context, Format, Run};
use clap::{Args, Parser};
use serde_json::Value;

/// Keys that have a line in the table.
const LINES_MAX: usize = 20;

const KNOWN: &str = "pool set, pool rm, key update, user update, team update, quota set, profile set, time-rule set and time-rule remove";

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  gateway preview 'pool set gpt-5 --tokens-per-min 2M' --last 7d\n  \
                        gateway preview 'key update batch --tier external' 'quota set team:search --budget-usd-per-day 20'")]
pub(super) struct PreviewArgs {
    /// A command that changes limits, priorities or rules by time, in quotes; several are previewed together. Nothing is changed.
    #[arg(value_name = "COMMAND", required = true)]
    commands: Vec<String>,
    #[command(flatten)]
    time: RecordedTime,
}

impl PreviewArgs {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let mut changes = Vec::new();
        for command in &self.commands {
            changes.push(change(context, command).await?);
        }
        let mut body = self.time.body();
        body["changes"] = changes.into();
        let mut preview = awaited(context, Call::post(&["preview"], &body), "deciding again").await?;
        preview["commands"] = self.commands.into();
        context.output.show(&preview, shown)?;
        context.output.notes(&preview)
    }
}

/// The call that a command would make.
async fn change(context: &Context, typed: &str) -> Result<Value, Failure> {
    let words =
        shlex::split(typed).ok_or_else(|| Failure::Usage(format!("`{typed}`: a quotation mark is not closed")))?;
    let words: Vec<&str> = words.iter().map(String::as_str).skip_while(|word| *word == "gateway").collect();
    let unknown = || Failure::Usage(format!("`{typed}` changes no limit; a preview takes {KNOWN}, each in quotes"));
    if !KNOWN.replace(" and ", ", ").split(", ").any(|known| known.split(' ').eq(words.iter().copied().take(2))) {
        return Err(unknown());
    }
    let command = Command::try_parse_from(["gateway"].into_iter().chain(words));
    let command = command.map_err(|error| {
        Failure::Usage(format!("`{typed}`: {}", error.to_string().trim_start_matches("error: ").trim_end()))
    })?;
    let (client, kept) = context.client.keeping_changes();
    let context = Context { client, output: Output::new(Format::Json), yes: true, confirmed: None };
    let ended = match command.run {
        Run::Pool { run } => run.run(&context).await,
        Run::Key { run } => run.run(&context).await,
        Run::User { run } => run.run(&context).await,
        Run::Team { run } => run.run(&context).await,
        Run::Quota { run } => run.run(&context).await,
        Run::Profile { run } => run.run(&context).await,
        Run::TimeRule { run } => run.run(&context).await,
        _ => Ok(()),
    };
    kept.get().cloned().ok_or_else(|| ended.err().unwrap_or_else(unknown))
}

fn shown(preview: &Value) -> String {
    let head = format!("{}\n{}", time_of(preview), cell(&preview["summary"]));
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
                    format!(" (was {happened})")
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
            each("cost_nano_usd", &money),
        ]
    };
    let rows = entries(preview, "keys").take(LINES_MAX).chain([&preview["all"]]).map(row);
    let more = entries(preview, "keys").skip(LINES_MAX).count() as u64 + preview["more_keys"].as_u64().unwrap_or(0);
    let more = if more > 0 {
        format!("\n{more} more keys change less; --output json has more of them.")
    } else {
        String::new()
    };
    let table = table(&["KEY", "REQUESTS", "REFUSED", "MEDIAN WAIT", "95 % WAIT AT MOST", "COST"], rows);
    format!("{head}\n\nUnder today's limits -> with the change:\n{table}{more}")
}
