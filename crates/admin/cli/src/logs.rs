//! `gateway logs`: searches and follows the request log, and shows one request with its attempts.

mod render;

use super::Context;
use super::duration::parse as parse_duration;
use super::failure::Failure;
use super::output::sanitize;
use super::time_range::{PastTime, range_between};
use admin_api::diagnostics::request_logs::{self as api, ListLogsQuery, RequestLogEntry};
use admin_api::{Dollars, Request, Response};
use clap::Args;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::io::{ErrorKind, Write};
use std::time::Duration;

const EXAMPLES: &str = "Examples:
  gateway logs --since 1h --errors
  gateway logs --model gpt-6-sol --status 5xx
  gateway logs --team search --min-latency 10s
  gateway logs --key my-app --follow
  gateway logs req_019b5a1c7e2f4d3a8b6c9d0e1f2a3b4c";

/// The maximum number of requests in one response of the admin API.
const PAGE_MAX: u64 = 1_000;
/// The time between two calls of `--follow`, which is also the interval at which nodes store requests.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The number of consecutive failed calls after which `--follow` exits. It is enough for a node or the database to
/// restart.
const RETRIES_MAX: u32 = 120;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct LogsArgs {
    /// Request to show in detail, from the `x-request-id` response header.
    #[arg(value_name = "REQUEST_ID", conflicts_with_all = ["Filters", "follow", "limit"])]
    id: Option<String>,
    /// Print new requests as they complete, until you press Ctrl-C. With `--output json`, prints one JSON object per
    /// line.
    #[arg(long, short, conflicts_with = "until")]
    follow: bool,
    /// Maximum number of requests to show. With --follow, the number of past requests to show first (at most 1,000).
    #[arg(long, short = 'n', value_name = "N", default_value_t = 50)]
    limit: u64,
    /// Your API key, which lets you see your own requests without admin access. We recommend using the environment
    /// variable instead of this option.
    #[arg(long, env = "TOKLIGENCE_API_KEY", hide_env_values = true, value_name = "KEY")]
    pub(super) api_key: Option<String>,
    #[command(flatten)]
    filters: Filters,
}

/// The options that select requests.
#[derive(Debug, Args)]
#[command(next_help_heading = "Filters")]
struct Filters {
    /// Start of the time range, as a duration before now or as a time, e.g. 1h, 14:10, 'yesterday at 14:10' or
    /// 2026-12-24T14:10:00Z. If you omit the time zone, the `quotas.time_zone` setting is used.
    #[arg(long, value_name = "TIME")]
    since: Option<PastTime>,
    /// End of the time range, in the same formats as --since.
    #[arg(long, value_name = "TIME")]
    until: Option<PastTime>,
    /// Show only requests that did not succeed.
    #[arg(long)]
    errors: bool,
    /// HTTP status of the response, or a class of statuses, e.g. 429 or 5xx.
    #[arg(long, value_name = "STATUS")]
    status: Option<String>,
    /// The outcome of the request.
    #[arg(long, value_parser = ["success", "rejected", "upstream_error", "interrupted", "canceled", "lost"])]
    outcome: Option<String>,
    /// Model that the client requested, or the configured model that it resolved to.
    #[arg(long)]
    model: Option<String>,
    /// API key (name or ID).
    #[arg(long)]
    key: Option<String>,
    /// User (name, email address or ID).
    #[arg(long)]
    user: Option<String>,
    /// Team (name or ID).
    #[arg(long)]
    team: Option<String>,
    /// Error code of the request or of any attempt, e.g. `rate_limit_exceeded`.
    #[arg(long, value_name = "CODE")]
    error_code: Option<String>,
    /// Text in the error message of the request or of any attempt, e.g. overloaded.
    #[arg(long, value_name = "TEXT")]
    error_message: Option<String>,
    /// Target of any attempt.
    #[arg(long)]
    target: Option<String>,
    /// Reporting tag.
    #[arg(long)]
    tag: Option<String>,
    /// Agent session (name or ID).
    #[arg(long)]
    session: Option<String>,
    /// Text in the name of the client program, e.g. claude-cli.
    #[arg(long, value_name = "TEXT")]
    client: Option<String>,
    /// Endpoint type, e.g. chat or embeddings.
    #[arg(long, value_name = "TYPE")]
    endpoint_type: Option<String>,
    /// Response cache status.
    #[arg(long, value_name = "STATUS", value_parser = ["hit", "miss", "bypass", "replay"])]
    cache: Option<String>,
    /// ID of the node that served the request.
    #[arg(long, value_name = "ID")]
    node: Option<u64>,
    /// Minimum latency, e.g. 10s.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    min_latency: Option<Duration>,
    /// Minimum time to first token, e.g. 2s.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    min_ttft: Option<Duration>,
    /// Minimum queue time, e.g. 500ms.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    min_queue_time: Option<Duration>,
    /// Minimum number of input tokens.
    #[arg(long, value_name = "N")]
    min_input_tokens: Option<u64>,
    /// Minimum number of output tokens.
    #[arg(long, value_name = "N")]
    min_output_tokens: Option<u64>,
    /// Minimum number of cached input tokens.
    #[arg(long, value_name = "N")]
    min_cached_tokens: Option<u64>,
    /// Minimum cost in US dollars, e.g. 0.25.
    #[arg(long, value_name = "USD")]
    min_cost: Option<String>,
    /// Minimum number of attempts, e.g. 2 for requests that were retried or used a fallback.
    #[arg(long, value_name = "N")]
    min_attempts: Option<u64>,
}

impl Filters {
    fn into_query(self) -> ListLogsQuery {
        let micros = |duration: Option<Duration>| duration.map(|all| all.as_micros().try_into().unwrap_or(u64::MAX));
        ListLogsQuery {
            time: range_between(self.since, self.until),
            status: self.status,
            outcome: self.outcome,
            errors: self.errors,
            model: self.model,
            key: self.key,
            user: self.user,
            team: self.team,
            error_code: self.error_code,
            error_message: self.error_message,
            target: self.target,
            tag: self.tag,
            session: self.session,
            client: self.client,
            endpoint_type: self.endpoint_type,
            cache: self.cache,
            node: self.node,
            min_latency_us: micros(self.min_latency),
            min_ttft_us: micros(self.min_ttft),
            min_queue_us: micros(self.min_queue_time),
            min_input_tokens: self.min_input_tokens,
            min_output_tokens: self.min_output_tokens,
            min_cached_tokens: self.min_cached_tokens,
            min_cost_usd: self.min_cost.map(|dollars| Dollars(dollars.into())),
            min_attempts: self.min_attempts,
            limit: None,
            after: None,
        }
    }
}

impl LogsArgs {
    /// Runs `gateway logs`. If the caller uses their own API key (`is_own`) or has no role that can read the log, shows
    /// only the caller's own requests.
    pub(super) async fn run(self, context: &Context, is_own: bool) -> Result<(), Failure> {
        let mut reader = Reader { context, is_own };
        if let Some(id) = self.id {
            let entry = reader.call(api::GET.request().at(&id), api::GET_OWN.request().at(&id)).await?;
            return context.output.show(&entry, |entry| render::details(entry));
        }
        let query = self.filters.into_query();
        if !self.follow {
            return reader.list(query, self.limit).await;
        }
        tokio::select! {
            ended = reader.follow(ListLogsQuery { limit: Some(self.limit), ..query }) => ended,
            _ = tokio::signal::ctrl_c() => Ok(()),
        }
    }
}

struct Reader<'a> {
    context: &'a Context,
    /// Whether to call the self-service endpoints.
    is_own: bool,
}

impl Reader<'_> {
    /// Sends the admin request, or the self-service request `own` if the caller has no role that allows it.
    async fn call<R: DeserializeOwned>(&mut self, admin: Request<R>, own: Request<R>) -> Result<Response<R>, Failure> {
        let Context { client, output, .. } = self.context;
        if self.is_own {
            return client.call(own).await;
        }
        match client.call(admin).await {
            Err(Failure::NotAllowed(message)) if !self.has_role().await => match client.call(own).await {
                Err(Failure::NotAllowed(_)) => Err(Failure::NotAllowed(message)),
                other => {
                    self.is_own = true;
                    output.progress("Showing only your own requests.")?;
                    other
                }
            },
            other => other,
        }
    }

    /// Returns whether the caller can use the admin endpoints, so that only a filter can have been denied.
    async fn has_role(&self) -> bool {
        let probe = api::TAIL.with_query(&ListLogsQuery { limit: Some(0), ..ListLogsQuery::default() });
        !matches!(self.context.client.call(probe).await, Err(Failure::NotAllowed(_)))
    }

    async fn list(&mut self, mut query: ListLogsQuery, limit: u64) -> Result<(), Failure> {
        let output = self.context.output;
        let mut all: Vec<Response<RequestLogEntry>> = Vec::new();
        while let Some(missing @ 1..) = limit.checked_sub(all.len() as u64) {
            query.limit = Some(missing.min(PAGE_MAX));
            let page = self.call(api::LIST.with_query(&query), api::LIST_OWN.with_query(&query)).await?;
            all.extend(requests(&page)?);
            let is_first = std::mem::replace(&mut query.after, page.next.clone()).is_none();
            if page.next.is_none() {
                break;
            }
            if is_first && Some(page.requests.len() as u64) < query.limit {
                output.progress("Searching older requests. To limit the search, use --since.")?;
            }
        }
        output.show(&all, |all| render::list(all))?;
        match query.after {
            Some(_) => output.progress(&format!("Showing the latest {limit}. To see more, use --limit or --until.")),
            None => Ok(()),
        }
    }

    async fn follow(&mut self, mut query: ListLogsQuery) -> Result<(), Failure> {
        let output = self.context.output;
        let mut lines = render::Lines::default();
        let mut failed = 0;
        loop {
            let mut has_more = false;
            match self.call(api::TAIL.with_query(&query), api::TAIL_OWN.with_query(&query)).await {
                Ok(tail) => {
                    let text = match output.is_table() {
                        true => lines.format(&tail.requests),
                        false => requests(&tail)?.iter().map(|entry| format!("{}\n", entry.json())).collect(),
                    };
                    match std::io::stdout().write_all(text.as_bytes()) {
                        Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(()),
                        written => written.map_err(Failure::io)?,
                    }
                    // A relative start time would move, and hide a request that a node stores late.
                    query.time.from = None;
                    query.after = Some(tail.next.clone());
                    has_more = tail.has_more;
                    failed = 0;
                }
                // The cursor stays valid, so no request is missed while a node or the database restarts.
                Err(failure) if query.after.is_some() && failure_is_temporary(&failure) && failed < RETRIES_MAX => {
                    if failed == 0 {
                        output.progress(&format!("{} Retrying.", sanitize(&failure.to_string())))?;
                    }
                    failed += 1;
                }
                Err(failure) => return Err(failure),
            }
            if !has_more {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    }
}

/// Returns whether a call that has succeeded before can succeed again. A busy database is reported as a rejection.
fn failure_is_temporary(failure: &Failure) -> bool {
    !matches!(failure, Failure::NotAllowed(_) | Failure::Usage(_) | Failure::Conflict(_))
}

/// Returns the entries of a response, each with its original JSON for `--output json`.
fn requests<R>(response: &Response<R>) -> Result<Vec<Response<RequestLogEntry>>, Failure> {
    Vec::deserialize(&response.json()["requests"]).map_err(|error| Failure::unexpected_response(&error))
}
