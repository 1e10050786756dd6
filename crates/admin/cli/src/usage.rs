//! `gateway usage`: works with usage records. There is one record per upstream request.

mod invoice;
mod reconcile;
mod report_table;

use super::Context;
use super::describe::{format_value, label, scope_cell};
use super::failure::Failure;
use super::output::{sanitize, table, text_cell};
use admin_api::Period;
use admin_api::spend::corrections::{CLOSE_MONTH, CloseMonthRequest};
use admin_api::spend::usage::{self, ListUsageQuery, UsageRecord};
use admin_api::spend::usage_summary::{self, UsageFilter, UsageSummaryQuery};
use admin_api::spend::usage_verification::{UsageVerification, VERIFY};
use base::format::{count, duration, plural};
use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand, ValueEnum};
use std::fs::File;
use std::io::{BufWriter, IsTerminal, Seek, Write};
use std::path::PathBuf;
use std::time::Duration;
use store::usage::GroupBy;

/// The columns of a table of usage totals, as `(heading, JSON field name)` pairs.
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

/// The interval at which `gateway usage verify` repeats its check while usage records are still being written.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

#[derive(Debug, Subcommand)]
pub(super) enum UsageCommand {
    /// Export usage records (one for each request sent to a provider), or totals grouped by team, model, month or other
    /// fields.
    #[command(after_help = "Examples:\n  \
                            gateway usage export --month 2026-12 --by team\n  \
                            gateway usage export --by day,model --team search --since 2026-12-01\n  \
                            gateway usage export --month 2026-12 --format xlsx --out december.xlsx")]
    Export {
        /// Start of the period, e.g. 7d, 2026-11-23 or 2026-11-23T10:00:00Z. Dates use the time zone in `quotas.time_zone`.
        #[arg(long = "since", value_name = "TIME")]
        #[arg(value_parser = crate::time_range::parse_absolute)]
        from: Option<String>,
        /// End of the period, as a date or time. The end itself is not included, so `--until 2026-12-01` covers usage
        /// through November 30.
        #[arg(long = "until", value_name = "TIME", conflicts_with = "through")]
        #[arg(value_parser = crate::time_range::parse_absolute)]
        to: Option<String>,
        /// Last day or month to include, e.g. 2026-12-31 or 2026-12. Use this instead of --until for an inclusive end.
        #[arg(long, value_name = "DAY")]
        through: Option<String>,
        /// Calendar month to export, e.g. 2026-12.
        #[arg(long, value_name = "MONTH", conflicts_with_all = ["from", "to", "through"])]
        month: Option<String>,
        /// Fields to group by, e.g. month,team. The export then contains totals instead of individual records. The
        /// `tag` field comes from the request's X-Tokligence-Tag header, or from the API key if the header is missing.
        #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(GroupBy::ALL.map(GroupBy::as_str)))]
        by: Vec<String>,
        #[command(flatten)]
        only: Box<UsageFilterArgs>,
        /// Format of the export. `xlsx` is an Excel workbook with costs in US dollars, and requires --out. `focus` is a
        /// CSV file in the FinOps FOCUS 1.2 standard for cost management tools, with one row per day, team, key, model
        /// and tag. `table` is for reading in a terminal, and requires --by.
        ///
        /// The default is `xlsx` if the --out file ends in .xlsx, and `json` with `--output json`. Otherwise, it is
        /// `table` if you use --by and print to a terminal, and `csv` in all other cases.
        #[arg(long, value_enum)]
        format: Option<RowFormat>,
        /// Write to this file instead of standard output.
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// List recent usage records, newest first. To list requests, use `gateway logs`.
    #[command(hide = true)]
    List {
        /// Show only requests made with this API key (name or ID).
        #[arg(long)]
        key: Option<String>,
        /// Show only requests to this model.
        #[arg(long)]
        model: Option<String>,
        /// Start of the period, e.g. 7d, 2026-11-23 or 2026-11-23T10:00:00Z.
        #[arg(long = "since", value_name = "TIME")]
        #[arg(value_parser = crate::time_range::parse_absolute)]
        from: Option<String>,
        /// End of the period, as a date or time. The end itself is not included, so `--until 2026-12-01` covers usage
        /// through November 30.
        #[arg(long = "until", value_name = "TIME")]
        #[arg(value_parser = crate::time_range::parse_absolute)]
        to: Option<String>,
        /// Maximum number of records to show, up to 1,000.
        #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
        limit: u32,
    },
    /// Show the status, tokens and latency of each provider call made for a request.
    Show {
        /// Request ID from the `x-request-id` response header, starting with `req_`.
        id: String,
    },
    /// Compare a provider's invoice with recorded usage, by day and model. Exits with code 3 if they differ.
    #[command(after_help = "Examples:\n  \
                            gateway usage reconcile openai costs.csv\n  \
                            gateway usage reconcile anthropic costs.csv usage.csv --all")]
    Reconcile(reconcile::ReconcileArgs),
    /// List cost corrections and closed months. A correction is recorded when a backdated price changes past costs. A
    /// month is closed when its usage reports have been frozen with `gateway usage close`.
    Corrections,
    /// Permanently close a month and all earlier months, which freezes their usage reports. Any later cost corrections
    /// are recorded in the earliest month that is still open.
    Close {
        /// Month to close, e.g. 2026-11.
        month: String,
    },
    /// Check that the usage counted against budgets and quotas equals the sum of the usage records. Exits with code 3
    /// if the totals differ or if records are missing.
    Verify {
        /// Maximum time to wait for usage records that are still being written, e.g. 30s.
        #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = crate::duration::parse)]
        wait: Duration,
    },
}

const FILTERS_HEADING: &str = "Filters for totals (with --by or --format focus)";

/// The options that select the requests to include in usage totals.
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
    /// Include only the N most expensive groups. Use with --by.
    #[arg(long, value_name = "N", help_heading = FILTERS_HEADING)]
    top: Option<u64>,
}

impl UsageFilterArgs {
    /// Returns the name of the first filter option that the user passed, e.g. `team`, for use in an error message.
    /// Returns `None` if no filter was passed.
    fn first_given_option(&self) -> Option<&'static str> {
        let filters = [
            ("key", self.key.is_some()),
            ("user", self.user.is_some()),
            ("team", self.team.is_some()),
            ("model", self.model.is_some()),
            ("provider", self.provider.is_some()),
            ("tag", self.tag.is_some()),
            ("top", self.top.is_some()),
        ];
        filters.into_iter().find_map(|(name, is_set)| is_set.then_some(name))
    }

    fn into_filter(self) -> UsageFilter {
        let Self { key, user, team, model, provider, tag, top } = self;
        UsageFilter { key, user, team, model, provider, tag, top }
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
        match self {
            UsageCommand::Export { from, to, through, month, by, only, format, out } => {
                export(context, Period { from, to, month, through }, &by, *only, format, out).await
            }
            UsageCommand::List { key, model, from, to, limit } => {
                let period = Period { from, to, month: None, through: None };
                let limit = Some(limit.into());
                let query = ListUsageQuery { period, after: None, limit, format: None, latest: true, key, model };
                let page = context.client.call(usage::LIST.with_query(&query)).await?;
                context.output.show(&page, |page| render_attempts(&page.usage))
            }
            UsageCommand::Reconcile(args) => args.run(context).await,
            UsageCommand::Corrections => super::corrections::list(context).await,
            UsageCommand::Close { month } => close(context, month).await,
            UsageCommand::Show { id } => show(context, &id).await,
            UsageCommand::Verify { wait } => verify(context, wait).await,
        }
    }
}

async fn export(
    context: &Context,
    period: Period,
    by: &[String],
    filters: UsageFilterArgs,
    format: Option<RowFormat>,
    out: Option<PathBuf>,
) -> Result<(), Failure> {
    let extension = out.as_deref().and_then(std::path::Path::extension);
    let format = format.or(extension.filter(|it| it.eq_ignore_ascii_case("xlsx")).map(|_| RowFormat::Xlsx));
    let workbook_path = match (format, &out) {
        (Some(RowFormat::Xlsx), Some(path)) => Some(path.clone()),
        (Some(RowFormat::Xlsx), None) => {
            return Err(Failure::Usage("`--format xlsx` requires an output file. Add `--out report.xlsx`.".to_owned()));
        }
        _ => None,
    };
    let is_interactive = out.is_none() && std::io::stdout().is_terminal() && context.output.is_table();
    let as_table = format.map_or(is_interactive && !by.is_empty(), |format| format == RowFormat::Table);
    if as_table && (by.is_empty() || out.is_some()) {
        return Err(Failure::Usage(
            "`--format table` shows totals in the terminal. Use it with `--by`, e.g. `--by month`, and without \
             `--out`."
                .to_owned(),
        ));
    }
    let is_summary = !by.is_empty() || format == Some(RowFormat::Focus);
    let format = match format {
        Some(RowFormat::Json) => "json",
        Some(RowFormat::Focus) => "focus",
        None if !context.output.is_table() => "json",
        Some(RowFormat::Csv | RowFormat::Xlsx | RowFormat::Table) | None => "csv",
    };
    let format = Some(format.to_owned());
    let call = if is_summary {
        let by = (!by.is_empty()).then(|| by.join(","));
        usage_summary::GET.with_query(&UsageSummaryQuery { period, by, format, filter: filters.into_filter() }).into()
    } else if let Some(name) = filters.first_given_option() {
        return Err(Failure::Usage(format!(
            "`--{name}` works only for a report of grouped totals, not for an export of \
             individual requests. Add `--by`, e.g. `--by month`."
        )));
    } else {
        usage::LIST.with_query(&ListUsageQuery { period, format, ..ListUsageQuery::default() }).into()
    };
    let response = context.client.stream(call).await?;
    if as_table {
        let rows = response.bytes().await.map_err(|error| {
            Failure::Unreachable(format!("The report download was interrupted: {error}. Try again."))
        })?;
        return writeln!(std::io::stdout(), "{}", report_table::as_table(&rows)?).or_else(ignore_broken_pipe);
    }
    save_export(response, out, workbook_path).await
}

/// Streams a usage export to the file `out` or to standard output. If `workbook_path` is set, the CSV data goes to a
/// temporary file instead and is then converted to an Excel workbook at that path.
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
                .map_err(|error| Failure::rejected(format!("Cannot write {}: {error}.", path.display())))?,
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
            let book =
                admin_shared::workbook::from_csv(csv_file).map_err(|error| Failure::rejected(error.to_string()))?;
            std::fs::write(&path, book)
                .map_err(|error| Failure::rejected(format!("Cannot write {}: {error}.", path.display())))
        }
        _ => Ok(()),
    }
}

async fn close(context: &Context, month: String) -> Result<(), Failure> {
    context.confirm(&format!("This permanently closes {month} and all earlier months"), &month)?;
    let closed = context.client.call(CLOSE_MONTH.with_body(&CloseMonthRequest { month })).await?;
    context
        .output
        .show(&closed, |closed| format!("Closed all months through {}.", text_cell(closed.closed_through.as_deref())))
}

/// Prints the usage record of each upstream attempt of the request `id`. The records are available within a second
/// after the request completes.
async fn show(context: &Context, id: &str) -> Result<(), Failure> {
    let id = id.trim();
    let found = context.client.call(usage::GET_REQUEST.request().at(id)).await;
    let found = found.map_err(|failure| match failure {
        Failure::Rejected(error) => Failure::rejected(format!(
            "{}. Requests that are still running or that the gateway rejected have no usage record. To find out \
             what happened, run `gateway why {}`.",
            error.message.trim_end_matches('.'),
            sanitize(id)
        )),
        other => other,
    })?;
    context.output.show(&found, |found| render_attempts(&found.calls))
}

fn render_attempts(records: &[UsageRecord]) -> String {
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
        "ADMISSION TIME",
        "REQUEST ID",
        "PROVIDER REQUEST ID",
    ];
    table(&head, records.iter().map(attempt_cells))
}

fn attempt_cells(record: &UsageRecord) -> [String; 12] {
    let input = match (record.prompt_tokens, record.units.as_deref()) {
        (0, Some(units)) => text_cell(units),
        (tokens, Some(units)) => format!("{}, {}", count(tokens), text_cell(units)),
        (tokens, None) => count(tokens),
    };
    [
        base::format::time(record.started_at),
        text_cell(base::format::usage_status(&record.status)),
        record.http_status.to_string(),
        text_cell(record.key.clone().into_value_or_empty().as_deref()),
        text_cell(record.model.as_str()),
        text_cell(record.provider.as_str()),
        input,
        count(record.completion_tokens),
        duration(record.latency_us),
        duration(record.queue_wait_us),
        text_cell(record.request_id.as_str()),
        text_cell(record.provider_request_id.as_deref()),
    ]
}

/// Returns `Ok` if `error` is a broken pipe, e.g. from `| head`, and converts any other write error to a `Failure`.
fn ignore_broken_pipe(error: std::io::Error) -> Result<(), Failure> {
    if error.kind() == std::io::ErrorKind::BrokenPipe { Ok(()) } else { Err(Failure::io(error)) }
}

/// Runs `gateway usage verify`. Polls until the usage records match the cluster's budget and quota counters or `wait`
/// elapses, then prints the result.
async fn verify(context: &Context, wait: Duration) -> Result<(), Failure> {
    let polling = async {
        loop {
            let result = context.client.call(VERIFY.request()).await?;
            if result.differences.is_empty() {
                return Ok::<_, Failure>(result);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let result = match tokio::time::timeout(wait, polling).await {
        Ok(result) => result?,
        Err(_) => context.client.call(VERIFY.request()).await?,
    };
    context.output.show(&result, |result| render_verification(result))?;
    match result.agree {
        true => Ok(()),
        false => Err(Failure::Unhealthy(
            "Usage records do not match the budget and quota counters, or some records are missing. See the details \
             above."
                .to_owned(),
        )),
    }
}

fn render_verification(result: &UsageVerification) -> String {
    let verdict = if result.agree { " Usage records match the budget and quota counters." } else { "" };
    let mut text = format!("Compared {}.{verdict}", plural(result.windows, "quota period"));
    if !result.differences.is_empty() {
        let rows = result.differences.iter().map(|difference| {
            let scope = scope_cell(&difference.scope, difference.name.as_deref());
            let amounts = [difference.ledger, Some(difference.pending), Some(difference.rows)];
            let amounts = amounts.map(|value| format_value(&difference.quota, &value.into()));
            [scope, label(&sanitize(&difference.quota)), difference.window.to_string()].into_iter().chain(amounts)
        });
        let head = ["SCOPE", "QUOTA", "PERIOD", "COUNTER", "RESERVED", "RECORDED"];
        text.push_str(&format!("\n\n{}", table(&head, rows)));
    }
    if !result.gaps.is_empty() {
        let rows = result
            .gaps
            .iter()
            .map(|gap| [gap.node.to_string(), text_cell(gap.from.as_str()), text_cell(gap.to.as_str())]);
        text.push_str(&format!("\n\n{}", table(&["NODE WITH MISSING RECORDS", "FROM", "TO"], rows)));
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
        let text = render_verification(&serde_json::from_value(found).unwrap())
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ");
        assert!(text.contains("key:0a tokens_per_day 7 5 0 4") && text.ends_with("TO 1 a b"), "{text}");
        assert_eq!(
            render_verification(&UsageVerification { windows: 2, agree: true, ..UsageVerification::default() }),
            "Compared 2 quota periods. Usage records match the budget and quota counters."
        );
    }

    #[test]
    fn a_providers_error_is_shown_as_an_upstream_error() {
        for (status, http_status) in [("refused", 400), ("failed", 500)] {
            let text =
                render_attempts(&[UsageRecord { status: status.to_owned(), http_status, ..UsageRecord::default() }]);
            assert!(text.contains("upstream error") && !text.contains(status), "{text}");
        }
    }
}
