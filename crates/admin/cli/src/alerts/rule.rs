//! `gateway alert rule`: manages the rules that send events to alert destinations.

use crate::Context;
use crate::failure::Failure;
use crate::output::{list_cell, table, text_cell};
use admin_api::diagnostics::alert_rules::{self, AlertRule, AlertRuleSettings};
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub(crate) enum RuleCommand {
    /// List alert rules and their open model alerts.
    List,
    /// Create or replace an alert rule. An omitted option is reset to its default.
    #[command(after_help = "Examples:\n  \
                            gateway alert rule set outages --to on-call --events finding --critical-only\n  \
                            gateway alert rule set research --to ops --events quota_reached --team research\n  \
                            gateway alert rule set health --to ops --error-rate 5 --latency 20s --models chat")]
    Set(Box<SetArgs>),
    /// Delete an alert rule.
    Delete {
        /// Name of the rule.
        name: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct SetArgs {
    /// Name of the rule, e.g. outages.
    name: String,
    /// Comma-separated list of the destinations that receive the alerts.
    #[arg(long, value_name = "DESTINATIONS", value_delimiter = ',', required = true)]
    to: Vec<String>,
    /// Comma-separated list of events: quota_reached, finding, firewall_refused or usage_implausible. The options
    /// --error-rate, --latency and --ttft add their own events.
    #[arg(long, value_name = "EVENTS", value_delimiter = ',')]
    events: Vec<String>,
    /// Send only the alerts about this team, its users and its API keys.
    #[arg(long)]
    team: Option<String>,
    /// Comma-separated percentages of a budget or quota at which to alert. Defaults to 80,90,100.
    #[arg(long, value_name = "PERCENTS", value_delimiter = ',')]
    quota_percents: Vec<u32>,
    /// Send only the findings that are critical.
    #[arg(long)]
    critical_only: bool,
    /// Error rate above which to alert about a model, in percent, e.g. 5.
    #[arg(long, value_name = "PERCENT", value_parser = parse_percent)]
    error_rate: Option<f64>,
    /// Latency above which to alert about a model, e.g. 20s.
    #[arg(long, value_name = "DURATION", value_parser = parse_milliseconds)]
    latency: Option<u32>,
    /// Time to first token above which to alert about a model, e.g. 1500ms.
    #[arg(long, value_name = "DURATION", value_parser = parse_milliseconds)]
    ttft: Option<u32>,
    /// Percentile that --latency and --ttft apply to. Defaults to 95.
    #[arg(long, value_name = "N")]
    percentile: Option<u32>,
    /// Comma-separated list of models to evaluate. Names can contain the `*` wildcard. Defaults to all models.
    #[arg(long, value_name = "MODELS", value_delimiter = ',')]
    models: Vec<String>,
    /// Period over which each model is evaluated, from 1m to 60m. Defaults to 5m.
    #[arg(long, value_name = "DURATION", value_parser = parse_minutes)]
    window: Option<u32>,
    /// Minimum number of requests in the window for a model alert to start. Defaults to 20.
    #[arg(long, value_name = "N")]
    min_requests: Option<u32>,
}

fn parse_percent(text: &str) -> Result<f64, &'static str> {
    let percent = text.strip_suffix('%').unwrap_or(text).parse::<f64>().ok();
    percent.filter(|percent| percent.is_finite()).ok_or("expected a percentage, such as 5 or 0.5")
}

fn parse_milliseconds(text: &str) -> Result<u32, &'static str> {
    Ok(u32::try_from(crate::duration::parse(text)?.as_millis()).unwrap_or(u32::MAX))
}

fn parse_minutes(text: &str) -> Result<u32, &'static str> {
    let milliseconds = parse_milliseconds(text)?;
    milliseconds.is_multiple_of(60_000).then_some(milliseconds / 60_000).ok_or("expected whole minutes from 1m to 60m")
}

impl SetArgs {
    fn into_settings(mut self) -> AlertRuleSettings {
        let implied =
            [self.error_rate.map(|_| "error_rate"), self.latency.map(|_| "latency"), self.ttft.map(|_| "ttft")];
        self.events.extend(implied.into_iter().flatten().map(str::to_owned));
        AlertRuleSettings {
            events: self.events,
            destinations: self.to,
            team: self.team,
            quota_percents: self.quota_percents,
            critical_only: self.critical_only,
            models: self.models,
            error_rate_percent: self.error_rate,
            latency_ms: self.latency,
            ttft_ms: self.ttft,
            percentile: self.percentile,
            window_minutes: self.window,
            min_requests: self.min_requests,
        }
    }
}

impl RuleCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            Self::List => {
                let list = context.client.call(alert_rules::LIST.request()).await?;
                context.output.show(&list.json()["rules"], |_| render(&list.rules))
            }
            Self::Set(args) => {
                let name = args.name.clone();
                let rule = context.client.call(alert_rules::SET.with_body(&args.into_settings()).at(name)).await?;
                context.output.show(&rule, |rule| render(std::slice::from_ref(&**rule)))
            }
            Self::Delete { name } => {
                let deletion = context.client.call(alert_rules::DELETE.request().at(name)).await?;
                context.output.show(&deletion, |deletion| {
                    format!("Deleted alert rule \"{}\".", text_cell(deletion.name.as_str()))
                })
            }
        }
    }
}

fn render(rules: &[AlertRule]) -> String {
    let rows = rules.iter().map(|AlertRule { name, settings, open_alerts, .. }| {
        let open: Vec<String> = open_alerts.iter().map(|alert| format!("{} ({})", alert.model, alert.event)).collect();
        [
            text_cell(name.as_str()),
            list_cell(&settings.events),
            text_cell(conditions(settings).join(", ").as_str()),
            list_cell(&settings.destinations),
            list_cell(&open),
        ]
    });
    table(&["NAME", "EVENTS", "CONDITIONS", "DESTINATIONS", "OPEN ALERTS"], rows)
}

/// Describes the settings of a rule that differ from their defaults.
fn conditions(rule: &AlertRuleSettings) -> Vec<String> {
    let duration = |milliseconds: u32| base::format::duration(u64::from(milliseconds) * 1_000);
    let percents: Vec<String> = rule.quota_percents.iter().map(|percent| format!("{percent}%")).collect();
    let all = [
        rule.team.as_ref().map(|team| format!("team {team}")),
        (!percents.is_empty()).then(|| format!("at {}", percents.join(" "))),
        rule.critical_only.then(|| "critical only".to_owned()),
        (!rule.models.is_empty()).then(|| format!("models {}", rule.models.join(" "))),
        rule.error_rate_percent.map(|percent| format!("error rate > {percent}%")),
        rule.latency_ms.map(|ms| format!("latency > {}", duration(ms))),
        rule.ttft_ms.map(|ms| format!("TTFT > {}", duration(ms))),
        rule.percentile.map(|percentile| format!("p{percentile}")),
        rule.window_minutes.map(|minutes| format!("over {minutes} min")),
        rule.min_requests.map(|count| format!("at least {}", base::format::plural(count.into(), "request"))),
    ];
    all.into_iter().flatten().collect()
}
