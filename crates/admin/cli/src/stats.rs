//! `gateway stats`: shows traffic, errors, latency, spend and usage against limits over time.

mod display;

use super::Context;
use super::failure::Failure;
use super::time_range::{PastTime, range_between};
use admin_api::diagnostics::stats::{self, LimitStatsQuery, StatsGrouping, StatsOptions, StatsQuery};
use clap::{Args, ValueEnum};
use std::time::Duration;

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
                        gateway stats --by model\n  \
                        gateway stats --model gpt-6-sol --by target --since 24h\n  \
                        gateway stats --team search --since 30m --step 1m\n  \
                        gateway stats --limits team:search --since 7d")]
pub(super) struct StatsArgs {
    /// Start of the time range, as a duration before now or as a time, e.g. 1h, 14:10, 'yesterday at 14:10' or
    /// 2026-12-24T14:10:00Z. If you omit the time zone, the `quotas.time_zone` setting is used. Defaults to one hour
    /// before the end.
    #[arg(long, value_name = "TIME")]
    since: Option<PastTime>,
    /// End of the time range, in the same formats as --since. Defaults to now.
    #[arg(long, value_name = "TIME")]
    until: Option<PastTime>,
    /// Interval between the rows of a time series, e.g. 1m, 1h or 1d.
    #[arg(long, value_name = "DURATION", value_parser = parse_step)]
    step: Option<Duration>,
    /// Label by which to group the requests.
    #[arg(long, value_name = "LABEL")]
    by: Option<Label>,
    /// Maximum number of groups. The default is 20.
    #[arg(long, value_name = "N", requires = "by")]
    top: Option<u64>,
    /// Model name to filter by.
    #[arg(long)]
    model: Option<String>,
    /// Target to filter by.
    #[arg(long)]
    target: Option<String>,
    /// Name or ID of the team to filter by.
    #[arg(long)]
    team: Option<String>,
    /// Name or ID of the user to filter by.
    #[arg(long)]
    user: Option<String>,
    /// Name or ID of the API key to filter by.
    #[arg(long)]
    key: Option<String>,
    /// Tag to filter by.
    #[arg(long)]
    tag: Option<String>,
    /// Show usage against each limit of this owner: key:NAME, user:NAME, team:NAME, MODEL or MODEL@TARGET.
    #[arg(long, value_name = "OWNER")]
    #[arg(conflicts_with_all = ["by", "top", "model", "target", "team", "user", "key", "tag"])]
    limits: Option<String>,
    /// Your API key, which lets you see your own statistics without admin access. We recommend using the environment
    /// variable instead of this option.
    #[arg(long, env = "TOKLIGENCE_API_KEY", hide_env_values = true, value_name = "KEY")]
    pub(super) api_key: Option<String>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Label {
    Model,
    Target,
    Team,
    User,
    Key,
    Tag,
}

impl Label {
    /// Returns the label's value in the admin API, and its column heading.
    fn describe(self) -> (StatsGrouping, &'static str) {
        match self {
            Self::Model => (StatsGrouping::Model, "MODEL"),
            Self::Target => (StatsGrouping::Target, "TARGET"),
            Self::Team => (StatsGrouping::Team, "TEAM"),
            Self::User => (StatsGrouping::User, "USER"),
            Self::Key => (StatsGrouping::Key, "KEY"),
            Self::Tag => (StatsGrouping::Tag, "TAG"),
        }
    }
}

fn parse_step(text: &str) -> Result<Duration, &'static str> {
    let step = crate::duration::parse(text)?;
    if step < Duration::from_secs(60) { Err("the shortest step is 1m") } else { Ok(step) }
}

impl StatsArgs {
    /// Runs `gateway stats`. A user without an administrative role gets the statistics of their own requests.
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let Self { since, until, step, by, top, model, target, team, user, key, tag, limits, api_key: _ } = self;
        let time = range_between(since, until);
        let step_s = step.map(|step| step.as_secs());
        if let Some(of) = limits {
            let query = LimitStatsQuery { of, step_s, time };
            let usage = context.client.call(stats::GET_LIMITS.with_query(&query)).await?;
            context.output.show(&usage, |usage| display::limits(usage, step.is_some()))?;
            return context.output.print_notes(&usage.notes);
        }
        let (by, heading) = by.map(Label::describe).unzip();
        let selects_caller = key.is_some() || user.is_some() || team.is_some();
        let options = StatsOptions { by, top, step_s, model, resolve_models: false, target, tag, time };
        let query = StatsQuery { key, user, team, options };
        let stats = match context.client.call(stats::GET.with_query(&query)).await {
            Err(Failure::NotAllowed(message)) if !selects_caller => {
                match context.client.call(stats::GET_OWN.with_query(&query.options)).await {
                    Err(Failure::NotAllowed(_)) => return Err(Failure::NotAllowed(message)),
                    other => other?,
                }
            }
            other => other?,
        };
        context.output.show(&stats, |stats| display::stats(stats, heading.unwrap_or_default()))?;
        context.output.print_notes(&stats.notes)
    }
}
