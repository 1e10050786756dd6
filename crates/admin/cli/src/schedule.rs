//! `gateway schedule`: manages limits, weights and priorities that change with the time of day.

use super::Context;
use super::failure::Failure;
use super::output::{cell, table, text_cell};
use admin_api::limits::schedules::{self, Schedule, ScheduledSettings, SetScheduleRequest};
use admin_api::{Patch, Response};
use clap::{Args, Subcommand};
use serde_json::Value;

#[derive(Debug, Subcommand)]
pub(super) enum TimeRuleCommand {
    /// List schedules with their active hours, settings and status. If multiple schedules change the same setting, the
    /// schedule whose name comes last alphabetically takes precedence.
    List,
    /// List upcoming scheduled changes in chronological order.
    Next,
    /// Create or update a schedule. Only the settings that you specify are changed.
    #[command(after_help = "Examples:\n  \
                            gateway schedule set night --from 22:00 --to 06:00 --set key:batch.tpm=50000\n  \
                            gateway schedule set day --days mon-fri --from 09:00 --to 18:00 --set gpt-6-sol.max_rpm=60")]
    Set(Box<SetArgs>),
    /// Delete a schedule. Any settings that the schedule changed are reverted immediately.
    Delete {
        /// Schedule name.
        #[arg(value_name = "SCHEDULE")]
        rule: String,
    },
}

#[derive(Debug, Args)]
pub(super) struct SetArgs {
    /// Schedule name. Can contain letters, digits, `-` and `_`.
    #[arg(value_name = "SCHEDULE")]
    rule: String,
    /// Time of day at which the schedule starts, in 24-hour format, e.g. 22:00.
    #[arg(long, value_name = "TIME")]
    from: Option<String>,
    /// Time of day at which the schedule ends, e.g. 06:00. If this time is at or before the start time, the schedule
    /// ends on the following day.
    #[arg(long, value_name = "TIME")]
    to: Option<String>,
    /// Days of the week on which the schedule applies, as a range or a comma-separated list, e.g. mon-fri or sat,sun.
    /// Use `all` for every day, which is the default for a new schedule. Hours that cross midnight belong to the day on
    /// which they start: `--days fri --from 22:00 --to 06:00` runs from Friday night to Saturday morning.
    #[arg(long, value_name = "DAYS", value_delimiter = ',')]
    days: Vec<String>,
    /// Time zone of the start and end times, e.g. Europe/Berlin. For a new schedule, defaults to the `quotas.time_zone`
    /// setting.
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// Limit, load balancing weight or priority to apply while the schedule is active, as SCOPE.SETTING=VALUE. SCOPE is
    /// a model name, MODEL@TARGET, key:NAME, user:NAME, team:NAME or tier:NAME. Examples: `llama.max_rpm=600`,
    /// `llama@east.weight=5`, `key:batch.tpm=50000`, `tier:external.priority=3`. Can be repeated. The settings that you
    /// pass replace all of the schedule's existing settings.
    #[arg(long = "set", value_name = "SCOPE.SETTING=VALUE", value_parser = parse_setting)]
    set: Vec<(String, String, Value)>,
}

/// Parses `SCOPE.SETTING=VALUE` into `(scope, setting, value)`. Splits at the last dot before the `=`, because a model
/// name in the scope can contain dots.
fn parse_setting(text: &str) -> Result<(String, String, Value), String> {
    let invalid = || "expected SCOPE.SETTING=VALUE, e.g. llama.max_rpm=600 or key:batch.tpm=50000".to_owned();
    let (path, value) = text.rsplit_once('=').ok_or_else(invalid)?;
    let (scope, key) =
        path.rsplit_once('.').filter(|(scope, key)| !scope.is_empty() && !key.is_empty()).ok_or_else(invalid)?;
    let value = super::limits::count(value).map_or_else(|_| Value::from(value), Value::from);
    Ok((scope.to_owned(), key.to_owned(), value))
}

impl SetArgs {
    fn body(&self) -> SetScheduleRequest {
        let days = self.days.iter().filter(|day| *day != "all").cloned();
        let mut entries: Vec<ScheduledSettings> = Vec::new();
        for (scope, key, value) in &self.set {
            let scope = Value::from(scope.as_str());
            let index = entries.iter().position(|entry| entry["of"] == scope).unwrap_or(entries.len());
            if index == entries.len() {
                entries.push(ScheduledSettings::from([("of".to_owned(), scope)]));
            }
            entries[index].insert(key.clone(), value.clone());
        }
        SetScheduleRequest {
            days: Patch::set_if_some((!self.days.is_empty()).then(|| days.collect())),
            from: self.from.clone(),
            to: self.to.clone(),
            time_zone: self.time_zone.clone(),
            set: Patch::set_if_some((!entries.is_empty()).then_some(entries)),
        }
    }
}

impl TimeRuleCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let client = &context.client;
        match self {
            TimeRuleCommand::List => context.output.show(&fetch_schedules(context).await?, |rules| render_list(rules)),
            TimeRuleCommand::Next => {
                let mut rules = fetch_schedules(context).await?;
                rules.retain(|rule| rule.next_at.is_some());
                rules.sort_by(|one, other| one.next_at.cmp(&other.next_at));
                context.output.show(&rules, |rules| render_upcoming(rules))
            }
            TimeRuleCommand::Set(args) => {
                let set = client.call(schedules::SET.with_body(&args.body()).at(&args.rule)).await?;
                context.output.show(&set, |set| render_list(std::slice::from_ref(set)))
            }
            TimeRuleCommand::Delete { rule } => {
                let removed = client.call(schedules::DELETE.request().at(&rule)).await?;
                context.output.show(&removed, |removed| {
                    let again =
                        " It is still in the configuration file. Remove it there too, or it will return at the next \
                         restart.";
                    let again = if removed.in_file.is_some() { again } else { "" };
                    format!("Deleted schedule \"{rule}\".{again}")
                })
            }
        }
    }
}

/// Fetches all schedules. Each keeps the gateway's original JSON, which `--output json` prints.
async fn fetch_schedules(context: &Context) -> Result<Vec<Response<Schedule>>, Failure> {
    let list = context.client.call(schedules::LIST.request()).await?;
    serde_json::from_value(list.json()["time_rules"].clone()).map_err(|error| Failure::unexpected_response(&error))
}

fn render_list(rules: &[Response<Schedule>]) -> String {
    let rows = rules.iter().map(|view| {
        let rule = &view.rule;
        let days = if rule.days.is_empty() { "all".to_owned() } else { rule.days.join(",") };
        [
            view.name.clone(),
            days,
            format!("{}-{}", rule.from, rule.to),
            rule.time_zone.clone(),
            if view.in_force { "yes" } else { "no" }.to_owned(),
            format_next_event(view),
            view.in_file.clone().unwrap_or_else(|| "-".to_owned()),
            format_settings(&rule.set),
        ]
    });
    table(&["SCHEDULE", "DAYS", "HOURS", "TIME ZONE", "ACTIVE", "NEXT CHANGE", "CONFIG FILE", "SETTINGS"], rows)
}

fn render_upcoming(rules: &[Response<Schedule>]) -> String {
    let rows = rules.iter().map(|view| {
        let at = text_cell(view.next_at.as_deref());
        [
            at,
            view.name.clone(),
            event_label(view.next.as_deref().unwrap_or_default()).to_owned(),
            format_settings(&view.rule.set),
        ]
    });
    table(&["TIME", "SCHEDULE", "EVENT", "SETTINGS"], rows)
}

/// Returns the display text for a schedule's next event. The admin API's `begins` is shown as `starts`, and other names
/// are unchanged.
fn event_label(name: &str) -> &str {
    if name == "begins" { "starts" } else { name }
}

fn format_next_event(view: &Schedule) -> String {
    match (&view.next, &view.next_at) {
        (Some(next_event), Some(at)) => format!("{} {}", event_label(next_event), text_cell(at.as_str())),
        _ => "-".to_owned(),
    }
}

/// Formats a schedule's settings as space-separated `SCOPE.SETTING=VALUE` entries, the same syntax that the command
/// line accepts.
fn format_settings(lines: &[ScheduledSettings]) -> String {
    let scope = |line: &ScheduledSettings| line.get("of").map(cell).unwrap_or_default();
    let values = lines.iter().flat_map(|line| {
        let values = line.iter().filter(|(key, _)| *key != "of");
        values.map(move |(key, value)| format!("{}.{key}={}", scope(line), cell(value)))
    });
    values.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use serde_json::json;

    #[derive(Parser)]
    struct RuleTestCli {
        #[command(subcommand)]
        run: TimeRuleCommand,
    }

    #[test]
    fn a_schedule_is_shown_as_it_was_typed() {
        let line = "x set night --from 22:00 --to 06:00 --days mon-thu,sun --set gpt-4.1.max_rpm=600 \
                    --set key:batch.budget_usd=2.5 --set gpt-4.1.max_concurrent=8";
        let TimeRuleCommand::Set(args) = RuleTestCli::try_parse_from(line.split_whitespace()).unwrap().run else {
            panic!("not set")
        };
        let body = json!(args.body());
        let set = json!([
            { "of": "gpt-4.1", "max_rpm": 600, "max_concurrent": 8 },
            { "of": "key:batch", "budget_usd": "2.5" },
        ]);
        assert_eq!((&body["set"], &body["days"], &body["time_zone"]), (&set, &json!(["mon-thu", "sun"]), &Value::Null));
        let shown = format_settings(&serde_json::from_value::<Vec<ScheduledSettings>>(set).unwrap());
        assert_eq!(shown, "gpt-4.1.max_concurrent=8 gpt-4.1.max_rpm=600 key:batch.budget_usd=2.5");
        for invalid in ["gpt-4", "max_rpm=5", ".max_rpm=5", "gpt-4.=5"] {
            assert!(parse_setting(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn a_rule_is_formatted_as_one_line() {
        let view: Response<Schedule> = serde_json::from_value(json!({
            "name": "night", "days": [], "from": "22:00", "to": "06:00", "time_zone": "UTC", "in_force": true,
            "next_at": "2026-12-22T06:00:00Z", "next": "ends", "set": [{ "of": "gpt-4", "max_rpm": 600 }],
        }))
        .unwrap();
        let words = |text: String| text.split_whitespace().collect::<Vec<_>>().join(" ");
        let at = cell(&json!("2026-12-22T06:00:00Z"));
        let list = words(render_list(std::slice::from_ref(&view)));
        assert!(list.ends_with(&format!("night all 22:00-06:00 UTC yes ends {at} - gpt-4.max_rpm=600")), "{list}");
        assert!(words(render_upcoming(&[view])).ends_with(&format!("{at} night ends gpt-4.max_rpm=600")));
    }
}
