//! `gateway model limits`: manages each model's rate limits and concurrency limit.

use super::Context;
use super::failure::Failure;
use super::limits::count_or_none;
use super::output::table;
use admin_api::limits::pools::{self, ModelLimitValues, ModelLimits, UpdateModelLimitsRequest};
use base::format;
use clap::{Args, Subcommand};

const TOKENS_HEADING: &str = "Token limits";
const REQUESTS_HEADING: &str = "Request limits";

const UPDATE_EXAMPLES: &str = "Examples:
  gateway model limits update gpt-6-sol --rpm 500 --tpm 2M
  gateway model limits update llama --concurrency 16
  gateway model limits update gpt-6-sol --tpm 0";

#[derive(Debug, Subcommand)]
pub(super) enum PoolCommand {
    /// List the effective limits and current usage of each model, and show where each limit is set.
    List,
    /// Show the effective limits of a model or target (provider endpoint), and where each limit is set.
    Show {
        /// Model name or wildcard pattern. For a single target (provider endpoint) of a model, use MODEL@TARGET.
        model: String,
    },
    /// Update a model's limits. Only the limits that you specify are changed. Set a limit to 0 to remove it.
    #[command(after_help = UPDATE_EXAMPLES)]
    Update {
        /// Model name or wildcard pattern. For a single target (provider endpoint) of a model, use MODEL@TARGET.
        model: String,
        #[command(flatten)]
        limits: Limits,
    },
    /// Remove all limits from a model.
    Delete {
        /// Model name or wildcard pattern. For a single target (provider endpoint) of a model, use MODEL@TARGET.
        model: String,
    },
}

#[derive(Clone, Debug, Args)]
#[group(required = true, multiple = true)]
pub(super) struct Limits {
    /// Maximum requests per minute.
    #[arg(long, value_name = "N", value_parser = count_or_none, help_heading = REQUESTS_HEADING)]
    rpm: Option<u64>,
    /// Maximum requests per second.
    #[arg(
        long,
        value_name = "N",
        value_parser = count_or_none,
        conflicts_with = "rpm",
        help_heading = REQUESTS_HEADING
    )]
    rps: Option<u64>,
    /// Maximum concurrent requests.
    #[arg(long, value_name = "N", value_parser = count_or_none, help_heading = REQUESTS_HEADING)]
    concurrency: Option<u64>,
    /// Burst size, which is the number of requests that clients can send back to back before the request rate limit
    /// slows them down. Use 0 for the default, which is one second's worth of requests (at least 5 with --rpm).
    #[arg(long, value_name = "N", value_parser = count_or_none, help_heading = REQUESTS_HEADING)]
    burst_requests: Option<u64>,
    /// Maximum tokens per minute, e.g. 500k or 2M.
    #[arg(
        long,
        value_name = "N",
        value_parser = count_or_none,
        help_heading = TOKENS_HEADING
    )]
    tpm: Option<u64>,
    /// Maximum tokens per second.
    #[arg(long, value_name = "N", value_parser = count_or_none, conflicts_with = "tpm", help_heading = TOKENS_HEADING)]
    tokens_per_sec: Option<u64>,
    /// Maximum input tokens per minute, for providers that limit input and output separately.
    #[arg(
        long,
        value_name = "N",
        value_parser = count_or_none,
        help_heading = TOKENS_HEADING
    )]
    input_tpm: Option<u64>,
    /// Maximum output tokens per minute, for providers that limit input and output separately.
    #[arg(
        long,
        value_name = "N",
        value_parser = count_or_none,
        help_heading = TOKENS_HEADING
    )]
    output_tpm: Option<u64>,
    /// Burst size, which is the number of tokens that clients can use back to back before the token rate limit slows
    /// them down. Use 0 for the default, which is four seconds' worth of tokens.
    #[arg(long, value_name = "N", value_parser = count_or_none, help_heading = TOKENS_HEADING)]
    burst_tokens: Option<u64>,
    /// Behavior of a node that cannot reach a majority of the cluster's nodes, e.g. during a network outage.
    /// `fail_closed` rejects requests. `fair_share` serves requests up to the node's share of the limits. `fail_open`
    /// serves requests without enforcing any limits.
    #[arg(long, value_name = "MODE", value_parser = parse_degraded_mode)]
    degraded_mode: Option<String>,
    /// Prevent schedules (see `gateway schedule`) from overriding these limits. The values that you set stay in effect
    /// until you update them again. Without this option, a schedule can override your values the next time it starts or
    /// ends.
    #[arg(long)]
    keep: bool,
}

fn parse_degraded_mode(text: &str) -> Result<String, String> {
    serde_json::from_value::<gateway_config::DegradedMode>(text.into())
        .map(|_| text.to_owned())
        .map_err(|_| "must be fail_closed, fair_share or fail_open".to_owned())
}

impl From<Limits> for UpdateModelLimitsRequest {
    fn from(limits: Limits) -> Self {
        let values = ModelLimitValues {
            tokens_per_sec: limits.tokens_per_sec,
            tokens_per_min: limits.tpm,
            rps: limits.rps,
            rpm: limits.rpm,
            concurrent: limits.concurrency,
            context: None,
            burst_tokens: limits.burst_tokens,
            burst_requests: limits.burst_requests,
            degraded_mode: limits.degraded_mode,
            input_tokens_per_min: limits.input_tpm,
            output_tokens_per_min: limits.output_tpm,
        };
        Self { limits: values, version: None, keep: limits.keep }
    }
}

impl PoolCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            PoolCommand::List => {
                let list = context.client.call(pools::LIST.request()).await?;
                context.output.show(&list, |list| render_limits_list(&list.pools))
            }
            PoolCommand::Show { model } => {
                let pool = context.client.call(pools::GET.request().at(model)).await?;
                context.output.show(&pool, |pool| limit_table(std::slice::from_ref(&**pool)))
            }
            PoolCommand::Update { model, limits } => {
                let pool = context.client.call(pools::UPDATE.with_body(&limits.into()).at(model)).await?;
                context.output.show(&pool, |pool| render_limits_list(std::slice::from_ref(&**pool)))
            }
            PoolCommand::Delete { model } => {
                context.confirm(&format!("This deletes all limits of model \"{model}\""), &model)?;
                let deletion = context.client.call(pools::DELETE.request().at(&model)).await?;
                context.output.show(&deletion, |_| format!("Deleted all limits of model \"{model}\"."))
            }
        }
    }
}

pub(super) fn render_limits_list(pools: &[ModelLimits]) -> String {
    let head = [
        "MODEL",
        "TOKENS",
        "TOKEN BURST",
        "REQUESTS",
        "REQUEST BURST",
        "CONCURRENCY",
        "CONTEXT",
        "IN FLIGHT",
        "QUEUED",
        "CONFIG FILE",
        "PROVIDER LIMITS",
        "SCHEDULE",
        "SOURCE",
    ];
    table(
        &head,
        pools.iter().map(|pool| {
            let limits = &pool.limits;
            [
                pool.model.clone(),
                format_token_limits(limits),
                number(limits.burst_tokens),
                format_rate(limits.rps, limits.rpm),
                number(limits.burst_requests),
                number(limits.concurrent),
                number(limits.context),
                pool.usage.in_flight.to_string(),
                pool.usage.waiting.to_string(),
                pool.in_file.as_ref().map_or_else(|| "-".to_owned(), |_| "differs".to_owned()),
                format_provider_limits(pool),
                scheduled_limits(pool),
                format_sources(pool),
            ]
        }),
    )
}

/// Formats the limits of the given models as a table, with one row per limit that shows its value and where it was set.
pub(super) fn limit_table(pools: &[ModelLimits]) -> String {
    let rows = pools.iter().flat_map(|pool| {
        describe_limits(pool).into_iter().map(|[limit, value, source]| [pool.model.clone(), limit, value, source])
    });
    let rows: Vec<_> = rows.collect();
    if rows.is_empty() {
        "No limits are set.".to_owned()
    } else {
        table(&["MODEL", "LIMIT", "IN EFFECT", "SOURCE"], rows)
    }
}

/// Returns a `[name, value, source]` row for each model limit that is set or was explicitly removed. The source is
/// where the limit was configured, e.g. the config file.
pub(super) fn describe_limits(pool: &ModelLimits) -> Vec<[String; 3]> {
    let limits = &pool.limits;
    let rate = |per_sec: Option<u64>, per_min: Option<u64>, burst: Option<u64>| {
        let per_min = || per_min.map(|units| format!("{}/min", format::count(units)));
        let rate = per_sec.map(|units| format!("{}/s", format::count(units))).or_else(per_min)?;
        Some(burst.map_or_else(|| rate.clone(), |burst| format!("{rate}, burst {}", format::count(burst))))
    };
    let all = [
        ("requests", "Requests", rate(limits.rps, limits.rpm, limits.burst_requests)),
        ("tokens", "Tokens", rate(limits.tokens_per_sec, limits.tokens_per_min, limits.burst_tokens)),
        ("input_tokens", "Input tokens", rate(None, limits.input_tokens_per_min, None)),
        ("output_tokens", "Output tokens", rate(None, limits.output_tokens_per_min, None)),
        ("concurrent", "Concurrent requests", limits.concurrent.map(format::count)),
        ("degraded_mode", "Degraded mode", limits.degraded_mode.clone()),
    ];
    let rows = all.into_iter().filter_map(|(limit, name, value)| {
        let source = match (pool.sources.get(limit)?.as_str(), pool.set_by.get(limit)) {
            ("time_rule", Some(rule)) => rule.replacen("time rule", "schedule", 1),
            ("override", _) => "override (`model limits update`, the console or another node's file)".to_owned(),
            (source, _) => source_label(source).to_owned(),
        };
        Some([name.to_owned(), value.unwrap_or_else(|| "unlimited".to_owned()), source])
    });
    rows.collect()
}

/// Converts the admin API's name for where a limit was set, e.g. `time_rule`, to the label that users see, e.g.
/// `schedule`.
fn source_label(source: &str) -> &str {
    match source {
        "file" => "config file",
        "model" => "model settings",
        "time_rule" => "schedule",
        other => other,
    }
}

/// Summarizes a model's request, token and concurrency limits on one line, for a table cell.
pub(super) fn summary(pool: &ModelLimits) -> String {
    let limits = &pool.limits;
    let all = [
        (format_rate(limits.rps, limits.rpm), "requests"),
        (format_token_limits(limits), "tokens"),
        (number(limits.concurrent), "concurrent"),
    ];
    let set = all.into_iter().filter(|(value, _)| value != "-").map(|(value, unit)| format!("{value} {unit}"));
    let set: Vec<String> = set.collect();
    if set.is_empty() { "-".to_owned() } else { set.join("; ") }
}

/// Formats where a model's limits were configured, e.g. `config file`. If the limits come from different places, lists
/// the source of each limit.
pub(super) fn format_sources(pool: &ModelLimits) -> String {
    let Some(first) = pool.sources.values().next() else { return "-".to_owned() };
    if pool.sources.values().all(|source| source == first) {
        return source_label(first).to_owned();
    }
    let each = pool.sources.iter().map(|(limit, source)| format!("{limit}: {}", source_label(source)));
    each.collect::<Vec<_>>().join("; ")
}

/// Formats the total token limit, and any separate input and output token limits.
fn format_token_limits(limits: &ModelLimitValues) -> String {
    let all = format_rate(limits.tokens_per_sec, limits.tokens_per_min);
    let separate = [(limits.input_tokens_per_min, "input"), (limits.output_tokens_per_min, "output")];
    let separate =
        separate.into_iter().filter_map(|(per_min, name)| Some(format!("{}/min {name}", format::count(per_min?))));
    let parts: Vec<String> = Some(all).filter(|all| all != "-").into_iter().chain(separate).collect();
    if parts.is_empty() { "-".to_owned() } else { parts.join(", ") }
}

/// Formats a table cell with the rate limits that a model's provider has reported. If the gateway is backing off after
/// the provider rejected a request, the cell also shows the remaining backoff time.
fn format_provider_limits(pool: &ModelLimits) -> String {
    let rests =
        pool.provider_rests_ms.map(|rest| format!("paused for {}", format::duration(rest.saturating_mul(1_000))));
    let allows = pool.provider.as_ref().map(|limits| {
        let requests = format_rate(limits.rps, limits.rpm);
        let requests = (requests != "-").then(|| format!("{requests} requests"));
        let tokens =
            Some(format_token_limits(limits)).filter(|tokens| tokens != "-").map(|tokens| format!("{tokens} tokens"));
        requests.into_iter().chain(tokens).collect::<Vec<_>>().join(", ")
    });
    let parts: Vec<String> = rests.into_iter().chain(allows).filter(|part| !part.is_empty()).collect();
    if parts.is_empty() { "-".to_owned() } else { parts.join("; ") }
}

/// Formats a table cell that lists each model limit currently set by a schedule, along with the schedule's name. The
/// admin API's term "time rule" is displayed as "schedule".
fn scheduled_limits(pool: &ModelLimits) -> String {
    let set_by =
        pool.set_by.iter().map(|(limit, from)| format!("{limit}: {}", from.replacen("time rule", "schedule", 1)));
    let set_by = set_by.collect::<Vec<_>>().join("; ");
    if set_by.is_empty() { "-".to_owned() } else { set_by }
}

/// Formats a count for a table cell, or a dash if `value` is `None`.
fn number(value: Option<u64>) -> String {
    value.map_or_else(|| "-".to_owned(), format::count)
}

fn format_rate(per_sec: Option<u64>, per_min: Option<u64>) -> String {
    match (per_sec, per_min) {
        (Some(rate), _) if rate > 0 => format!("{}/s", format::count(rate)),
        (_, Some(rate)) if rate > 0 => format!("{}/min", format::count(rate)),
        _ => "-".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pool_is_formatted_as_one_line() {
        let limits =
            ModelLimitValues { tokens_per_sec: Some(1_000), rpm: Some(60), concurrent: Some(8), ..Default::default() };
        let pool = ModelLimits { model: "gpt-4".into(), limits, ..Default::default() };
        let shown = render_limits_list(&[pool]);
        let cells: Vec<_> = shown.lines().nth(1).unwrap().split_whitespace().collect();
        assert_eq!(cells, ["gpt-4", "1,000/s", "-", "60/min", "-", "8", "-", "0", "0", "-", "-", "-", "-"]);
    }

    #[test]
    fn provider_reported_limits_are_shown_with_the_pool() {
        let provider = ModelLimitValues {
            rpm: Some(50),
            input_tokens_per_min: Some(30_000),
            output_tokens_per_min: Some(8_000),
            ..Default::default()
        };
        let pool = ModelLimits { provider: Some(provider), provider_rests_ms: Some(1_500), ..Default::default() };
        assert_eq!(
            super::format_provider_limits(&pool),
            "paused for 1.5 s; 50/min requests, 30,000/min input, 8,000/min output tokens"
        );
    }
}
