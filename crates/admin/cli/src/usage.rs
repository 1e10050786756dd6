//! `gateway usage`: works with usage records. There is one record per upstream request.

mod invoice;
mod reconcile;
mod report_table;

use super::Context;
use super::client::Call;
use super::describe::scope;
use super::failure::Failure;
use super::output::{cell, sanitize, table};
use base::format::{count, duration, plural};
use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand, ValueEnum};
use serde_json::Value;
use std::fs::File;
use std::io::{BufWriter, IsTerminal, Seek, Write};
use std::path::PathBuf;
use std::time::Duration;
use store::usage::GroupBy;

/// The headings of a table of usage totals, and the fields that they show.
pub(super) const TOTAL_COLUMNS: [(&str, &str); 8] = [
    ("REQUESTS", "calls"),
    ("TOKENS", "charged_tokens"),
    ("COST", "cost_nano_usd"),
    ("SUCCEEDED", "ok"),
    ("UPSTREAM ERRORS", "provider_errors"),
    ("INTERRUPTED", "interrupted"),
    ("REJECTED", "rejected"),
    ("UNREACHABLE", "unreachable"),
];

/// The polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

#[derive(Debug, Subcommand)]
pub(super) enum UsageCommand {
    /// Export usage records, or totals grouped by team, model, month and more.
    #[command(after_help = "Examples:\n  \
                            gateway usage export --month 2026-12 --by team\n  \
                            gateway usage export --by day,model --team search --from 2026-12-01\n  \
                            gateway usage export --month 2026-12 --format xlsx --out december.xlsx")]
    Export {
        /// Start of the period, e.g. 2026-11-23 or 2026-11-23T10:00:00Z. Dates use the time zone in `quotas.time_zone`.
        #[arg(long, value_name = "TIME")]
        from: Option<String>,
        /// End of the period (exclusive), as a date or time.
        #[arg(long, value_name = "TIME", conflicts_with = "through")]
        to: Option<String>,
        /// Last day or month to include, e.g. 2026-12-31.
        #[arg(long, value_name = "DAY")]
        through: Option<String>,
        /// Calendar month to export, e.g. 2026-12.
        #[arg(long, value_name = "MONTH", conflicts_with_all = ["from", "to", "through"])]
        month: Option<String>,
        /// Export totals grouped by these fields instead of individual records, e.g. month,team. The `tag` field comes
        /// from the request's X-Tokligence-Tag header, or from the API key if the header is missing.
        #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(GroupBy::ALL.map(GroupBy::as_str)))]
        by: Vec<String>,
        #[command(flatten)]
        only: Box<UsageFilterArgs>,
        /// Export format. The default is CSV, or JSON if you pass `--output json`. In a terminal, totals are shown as a
        /// table by default. `xlsx` creates an Excel file with costs in US dollars. `focus` uses the FinOps FOCUS 1.2
        /// format, with one row per day, team, key, model and tag.
        #[arg(long, value_enum)]
        format: Option<RowFormat>,
        /// Write to this file instead of standard output.
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// List recent usage records, newest first.
    #[command(after_help = "Examples:\n  \
                            gateway usage list --key support-bot\n  \
                            gateway usage list --model gpt-5 --from 2026-12-01 --limit 100")]
    List {
        /// Show only requests made with this API key (name or ID).
        #[arg(long)]
        key: Option<String>,
        /// Show only requests to this model.
        #[arg(long)]
        model: Option<String>,
        /// Start of the period, e.g. 2026-11-23 or 2026-11-23T10:00:00Z.
        #[arg(long, value_name = "TIME")]
        from: Option<String>,
        /// End of the period (exclusive), as a date or time.
        #[arg(long, value_name = "TIME")]
        to: Option<String>,
        /// Maximum number of records to show, up to 1,000.
        #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
        limit: u32,
    },
    /// Show every attempt to send a request to a provider, with each attempt's status, tokens and latency.
    Show {
        /// Request ID from the `x-request-id` response header, starting with `req_`.
        id: String,
    },
    /// Compare a provider's invoice with recorded usage, by day and model. Exits with code 3 if they differ.
    #[command(after_help = "Examples:\n  \
                            gateway usage reconcile openai costs.csv\n  \
                            gateway usage reconcile anthropic costs.csv usage.csv --all")]
    Reconcile(reconcile::ReconcileArgs),
    /// List cost corrections caused by backdated prices. Also shows which months are closed (their usage reports are
    /// frozen).
    Corrections,
    /// Permanently close a month and all earlier months, which freezes their usage reports. Any later cost corrections
    /// are recorded in the earliest month that is still open.
    Close {
        /// Month to close, e.g. 2026-11.
        month: String,
    },
    /// Check that usage records match the budget and quota counters. Exits with code 3 if they differ or records are
    /// missing.
    Verify {
        /// How long to wait for usage records that are still being written.
        #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = crate::duration::parse)]
        wait: Duration,
    },
}

const FILTERS_HEADING: &str = "Filters for totals (with --by or --format focus)";

/// Which calls are summed up.
#[derive(Debug, Args)]
pub(super) struct UsageFilterArgs {
    /// Include only requests made with this API key.
    #[arg(long, help_heading = FILTERS_HEADING)]
    key: Option<String>,
    /// Include only requests from this user.
    #[arg(long, help_heading = FILTERS_HEADING)]
    user: Option<String>,
    /// Include only requests from this team.
    #[arg(long, help_heading = FILTERS_HEADING)]
    team: Option<String>,
    /// Include only requests to this model.
    #[arg(long, help_heading = FILTERS_HEADING)]
    model: Option<String>,
    /// Include only requests served by this target (provider endpoint).
    #[arg(long, value_name = "TARGET", help_heading = FILTERS_HEADING)]
    provider: Option<String>,
    /// Include only requests with this tag.
    #[arg(long, help_heading = FILTERS_HEADING)]
    tag: Option<String>,
    /// Include only the N rows with the highest cost.
    #[arg(long, value_name = "N", help_heading = FILTERS_HEADING)]
    top: Option<String>,
}

impl UsageFilterArgs {
    fn query_params(&self) -> [(&'static str, &Option<String>); 7] {
        [
            ("key", &self.key),
            ("user", &self.user),
            ("team", &self.team),
            ("model", &self.model),
            ("provider", &self.provider),
            ("tag", &self.tag),
            ("top", &self.top),
        ]
    }
}

/// The format of exported rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum RowFormat {
    Csv,
    Json,
    Xlsx,
    Focus,
    Table,
}

impl UsageCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let (when, by, only, format, out) = match self {
            UsageCommand::Export { from, to, through, month, by, only, format, out } => {
                ([("from", from), ("to", to), ("through", through), ("month", month)], by, only, format, out)
            }
            UsageCommand::List { key, model, from, to, limit } => {
                let call = Call::get(&["usage"]).query("latest", Some(true)).query("limit", Some(limit));
                let call = call.query("key", key).query("model", model).query("from", from).query("to", to);
                let found: Value = context.client.json(call).await?;
                return context.output.show(&found, |found| render_attempts(&found["usage"]));
            }
            UsageCommand::Reconcile(args) => return args.run(context).await,
            UsageCommand::Corrections => return super::corrections::list(context).await,
            UsageCommand::Close { month } => return close(context, &month).await,
            UsageCommand::Show { id } => return show(context, &id).await,
            UsageCommand::Verify { wait } => return verify(context, wait).await,
        };
        let as_workbook = match (format, &out) {
            (Some(RowFormat::Xlsx), Some(path)) => Some(path.clone()),
            (Some(RowFormat::Xlsx), None) => {
                return Err(Failure::Usage(
                    "`--format xlsx` requires an output file. Add `--out report.xlsx`.".to_owned(),
                ));
            }
            _ => None,
        };
        let is_read = out.is_none() && std::io::stdout().is_terminal() && context.output.is_table();
        let as_table = format.map_or(is_read && !by.is_empty(), |format| format == RowFormat::Table);
        if as_table && (by.is_empty() || out.is_some()) {
            return Err(Failure::Usage(
                "`--format table` shows totals in the terminal. Use it with `--by`, e.g. `--by month`, and without \
                 `--out`."
                    .to_owned(),
            ));
        }
        let format = match format {
            Some(RowFormat::Json) => "json",
            Some(RowFormat::Focus) => "focus",
            None if !context.output.is_table() => "json",
            Some(RowFormat::Csv | RowFormat::Xlsx | RowFormat::Table) | None => "csv",
        };
        let is_sum = !by.is_empty() || format == "focus";
        if let Some((name, _)) = only.query_params().iter().find(|(_, value)| value.is_some() && !is_sum) {
            return Err(Failure::Usage(format!("`--{name}` applies only to totals. Add `--by`, e.g. `--by month`.")));
        }
        let path: &[&str] = if is_sum { &["usage", "summary"] } else { &["usage"] };
        let mut call =
            Call::get(path).query("by", (!by.is_empty()).then(|| by.join(","))).query("format", Some(format));
        for (name, value) in when.iter().map(|(name, value)| (*name, value)).chain(only.query_params()) {
            call = call.query(name, value.as_ref());
        }
        let answer = context.client.stream(call).await?;
        if as_table {
            let rows = answer.bytes().await.map_err(|error| {
                Failure::Unreachable(format!("The report download was interrupted: {error}. Try again."))
            })?;
            return writeln!(std::io::stdout(), "{}", report_table::as_table(&rows)?).or_else(ignore_broken_pipe);
        }
        save_export(answer, out, as_workbook).await
    }
}

/// Streams an export to `out` or to standard output. A workbook is converted from a temporary CSV file.
async fn save_export(
    mut response: reqwest::Response,
    out: Option<PathBuf>,
    workbook_path: Option<PathBuf>,
) -> Result<(), Failure> {
    let mut csv_file = workbook_path.as_ref().map(|_| tempfile::tempfile()).transpose().map_err(Failure::io)?;
    let mut rows: Box<dyn Write + Send> = match &out {
        _ if csv_file.is_some() => {
            Box::new(BufWriter::new(csv_file.as_ref().expect("just seen").try_clone().map_err(Failure::io)?))
        }
        None => Box::new(std::io::stdout()),
        Some(path) => Box::new(BufWriter::new(
            File::create(path)
                .map_err(|error| Failure::Refused(format!("Cannot write {}: {error}.", path.display())))?,
        )),
    };
    let mut ends_line = true;
    loop {
        let chunk = response.chunk().await;
        let chunk = chunk.map_err(|error| {
            Failure::Unreachable(format!(
                "The export was interrupted and the output is incomplete: {error}. Try again."
            ))
        })?;
        let Some(chunk) = chunk else { break };
        ends_line = chunk.ends_with(b"\n");
        if let Err(error) = rows.write_all(&chunk) {
            return ignore_broken_pipe(error);
        }
    }
    if !ends_line {
        rows.write_all(b"\n").map_err(Failure::io)?;
    }
    rows.flush().or_else(ignore_broken_pipe)?;
    drop(rows);
    match (workbook_path, &mut csv_file) {
        (Some(path), Some(csv_file)) => {
            csv_file.rewind().map_err(Failure::io)?;
            let book = admin::workbook::from_csv(csv_file).map_err(Failure::Refused)?;
            std::fs::write(&path, book)
                .map_err(|error| Failure::Refused(format!("Cannot write {}: {error}.", path.display())))
        }
        _ => Ok(()),
    }
}

async fn close(context: &Context, month: &str) -> Result<(), Failure> {
    context.confirm(&format!("This permanently closes {month} and all earlier months"), month)?;
    let closed: Value =
        context.client.json(Call::put(&["usage", "closed"], &serde_json::json!({ "month": month }))).await?;
    context.output.show(&closed, |closed| format!("Closed all months through {}.", cell(&closed["closed_through"])))
}

/// Prints the attempts of a request. Its usage records are written within a second of its completion.
async fn show(context: &Context, id: &str) -> Result<(), Failure> {
    let id = id.trim();
    let found: Result<Value, Failure> = context.client.json(Call::get(&["usage", id])).await;
    let found = found.map_err(|failure| match failure {
        Failure::Refused(why) => Failure::Refused(format!(
            "{}. Requests that are still running or that the gateway rejected have no usage record. To find out \
             what happened, run `gateway why {}`.",
            why.trim_end_matches('.'),
            sanitize(id)
        )),
        other => other,
    })?;
    context.output.show(&found, |found| render_attempts(&found["calls"]))
}

fn render_attempts(all: &Value) -> String {
    let columns = [
        "started_at",
        "status",
        "http_status",
        "key",
        "model",
        "provider",
        "prompt_tokens",
        "completion_tokens",
        "latency_us",
        "queue_wait_us",
        "request_id",
        "provider_request_id",
    ];
    let head = [
        "TIME",
        "STATUS",
        "HTTP",
        "KEY",
        "MODEL",
        "TARGET",
        "INPUT",
        "OUTPUT",
        "LATENCY",
        "QUEUE TIME",
        "REQUEST ID",
        "PROVIDER REQUEST ID",
    ];
    let shown = |call: &Value, column: &str| match (column, call[column].as_u64()) {
        ("started_at", Some(at)) => base::format::time(at),
        ("status", _) => status(&call[column]),
        ("prompt_tokens", Some(0)) if call["units"].is_string() => cell(&call["units"]),
        ("prompt_tokens", Some(tokens)) if call["units"].is_string() => {
            format!("{}, {}", count(tokens), cell(&call["units"]))
        }
        ("prompt_tokens" | "completion_tokens", Some(tokens)) => count(tokens),
        ("latency_us" | "queue_wait_us", Some(took)) => duration(took),
        _ => cell(&call[column]),
    };
    table(&head, all.as_array().into_iter().flatten().map(|call| columns.map(|column| shown(call, column))))
}

/// Returns the display name of a usage record's status.
fn status(status: &Value) -> String {
    base::format::usage_status(&cell(status)).to_owned()
}

/// Converts a write error to a failure. A broken pipe, as with `| head`, is not an error.
fn ignore_broken_pipe(error: std::io::Error) -> Result<(), Failure> {
    if error.kind() == std::io::ErrorKind::BrokenPipe { Ok(()) } else { Err(Failure::io(error)) }
}

/// Polls until the usage records match the ledger or `wait` elapses.
async fn verify(context: &Context, wait: Duration) -> Result<(), Failure> {
    let asking = async {
        loop {
            let found: Value = context.client.json(Call::get(&["usage", "verify"])).await?;
            let passes = found["differences"].as_array().is_some_and(|differences| !differences.is_empty());
            if !passes {
                return Ok(found);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let found = match tokio::time::timeout(wait, asking).await {
        Ok(found) => found?,
        Err(_) => context.client.json(Call::get(&["usage", "verify"])).await?,
    };
    context.output.show(&found, render_verification)?;
    match found["agree"] == true {
        true => Ok(()),
        false => Err(Failure::Unhealthy(
            "Usage records do not match the budget and quota counters, or some records are missing. See the details \
             above."
                .to_owned(),
        )),
    }
}

fn render_verification(found: &Value) -> String {
    let rows = |name: &str, columns: &[&str]| -> Vec<Vec<String>> {
        let rows = found[name].as_array().into_iter().flatten();
        rows.map(|row| columns.iter().map(|column| cell(&row[column])).collect()).collect()
    };
    let verdict = if found["agree"] == true { " Usage records match the budget and quota counters." } else { "" };
    let mut text = format!("Compared {}.{verdict}", plural(found["windows"].as_u64().unwrap_or(0), "quota period"));
    let mut differences = rows("differences", &["scope", "quota", "window", "ledger", "pending", "rows"]);
    for (shown, row) in differences.iter_mut().zip(found["differences"].as_array().into_iter().flatten()) {
        shown[0] = scope(row);
        for (shown, name) in shown[3..].iter_mut().zip(["ledger", "pending", "rows"]) {
            *shown = super::describe::amount(&cell(&row["quota"]), &row[name]);
        }
        shown[1] = super::describe::label(&shown[1]);
    }
    if !differences.is_empty() {
        let head = ["SCOPE", "QUOTA", "PERIOD", "COUNTER", "RESERVED", "RECORDED"];
        text.push_str(&format!("\n\n{}", table(&head, differences)));
    }
    let gaps = rows("gaps", &["node", "from", "to"]);
    if !gaps.is_empty() {
        text.push_str(&format!("\n\n{}", table(&["NODE WITH MISSING RECORDS", "FROM", "TO"], gaps)));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_difference_and_gap_is_reported() {
        let difference =
            json!({ "scope": "key:0a", "quota": "tokens_per_day", "window": 7, "ledger": 5, "pending": 0, "rows": 4 });
        let found =
            json!({ "windows": 2, "differences": [difference], "gaps": [{ "node": 1, "from": "a", "to": "b" }] });
        let text = render_verification(&found).split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains("key:0a tokens_per_day 7 5 0 4") && text.ends_with("TO 1 a b"), "{text}");
        assert_eq!(
            render_verification(&json!({ "windows": 2, "differences": [], "gaps": [], "agree": true })),
            "Compared 2 quota periods. Usage records match the budget and quota counters."
        );
    }

    #[test]
    fn a_providers_error_is_shown_as_an_upstream_error() {
        for (status, http_status) in [("refused", 400), ("failed", 500)] {
            let text = render_attempts(&json!([{ "status": status, "http_status": http_status }]));
            assert!(text.contains("upstream error") && !text.contains(status), "{text}");
        }
    }
}
