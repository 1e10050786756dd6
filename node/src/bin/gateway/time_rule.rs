//! `gateway time-rule`: limits, weights and priorities that change by the hour.

use super::Context;
use super::client::Call;
use super::failure::Failure;
use super::output::{cell, table};
use clap::{Args, Subcommand};
use operator::TimeRuleView;
use serde_json::{Value, json};
use store::config::TimedSetting;

#[derive(Debug, Subcommand)]
pub(super) enum TimeRuleCommand {
    /// List the rules: their hours, what they set, and which are in force. Where several set the same, the last one counts.
    List,
    /// List what comes next, the soonest first.
    Next,
    /// Make a rule, or change one; what is not named stays.
    Set(Box<SetArgs>),
    /// Remove a rule. What it had set goes back at once.
    Remove {
        /// Its name.
        rule: String,
    },
}

#[derive(Debug, Args)]
pub(super) struct SetArgs {
    /// Its name: letters, digits, `-` and `_`.
    rule: String,
    /// When it begins, as 22:00.
    #[arg(long, value_name = "TIME")]
    from: Option<String>,
    /// When it ends; on the next day where that is not later.
    #[arg(long, value_name = "TIME")]
    to: Option<String>,
    /// The weekdays on which it begins, as mon-fri or sat,sun; `all` for every day.
    #[arg(long, value_name = "DAYS", value_delimiter = ',')]
    days: Vec<String>,
    /// Where these hours are, as Europe/Berlin; that of quotas when it was never given.
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// What it sets, as gpt-4.max_rpm=600, gpt-4@east.weight=5, key:batch.tpm=50000, tier:external.priority=3. Given once, all is given anew.
    #[arg(long = "set", value_name = "OF.KEY=VALUE", value_parser = setting)]
    set: Vec<(String, String, Value)>,
}

/// Reads `OF.KEY=VALUE`. The name of a model may have points.
fn setting(text: &str) -> Result<(String, String, Value), String> {
    let wrong = || "must be like gpt-4.max_rpm=600 or key:batch.tpm=50000".to_owned();
    let (place, value) = text.rsplit_once('=').ok_or_else(wrong)?;
    let (of, key) = place.rsplit_once('.').filter(|(of, key)| !of.is_empty() && !key.is_empty()).ok_or_else(wrong)?;
    let value = super::limits::count(value).map_or_else(|_| Value::from(value), Value::from);
    Ok((of.to_owned(), key.to_owned(), value))
}

impl SetArgs {
    fn body(&self) -> Value {
        let mut body = json!({ "from": self.from, "to": self.to, "time_zone": self.time_zone });
        if !self.days.is_empty() {
            let days: Vec<&String> = self.days.iter().filter(|day| *day != "all").collect();
            body["days"] = json!(days);
        }
        if !self.set.is_empty() {
            let mut lines: Vec<TimedSetting> = Vec::new();
            for (of, key, value) in &self.set {
                let of = Value::from(of.as_str());
                let line = match lines.iter().position(|line| line["of"] == of) {
                    Some(at) => &mut lines[at],
                    None => {
                        lines.push(TimedSetting::from([("of".to_owned(), of)]));
                        lines.last_mut().expect("it was just put there")
                    }
                };
                line.insert(key.clone(), value.clone());
            }
            body["set"] = json!(lines);
        }
        body
    }
}

impl TimeRuleCommand {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let client = &context.client;
        match self {
            TimeRuleCommand::List => context.output.show(&list(context).await?, |rules| listed(rules)),
            TimeRuleCommand::Next => {
                let mut rules = list(context).await?;
                rules.retain(|rule| rule.next_at.is_some());
                rules.sort_by(|one, other| one.next_at.cmp(&other.next_at));
                context.output.show(&rules, |rules| coming(rules))
            }
            TimeRuleCommand::Set(args) => {
                let set: TimeRuleView = client.json(Call::put(&["time-rules", &args.rule], &args.body())).await?;
                context.output.show(&set, |set| listed(std::slice::from_ref(set)))
            }
            TimeRuleCommand::Remove { rule } => {
                let removed: TimeRuleView = client.json(Call::delete(&["time-rules", &rule])).await?;
                context.output.show(&removed, |removed| {
                    let again =
                        "; the configuration still has it: take it out there, too, or the next start brings it back";
                    let again = if removed.in_file.is_some() { again } else { "" };
                    format!("{rule}: removed{again}")
                })
            }
        }
    }
}

async fn list(context: &Context) -> Result<Vec<TimeRuleView>, Failure> {
    let mut all: Value = context.client.json(Call::get(&["time-rules"])).await?;
    serde_json::from_value(all["time_rules"].take())
        .map_err(|error| Failure::Unhealthy(format!("the list of rules by time cannot be read: {error}")))
}

fn listed(rules: &[TimeRuleView]) -> String {
    let rows = rules.iter().map(|view| {
        let rule = &view.rule;
        let days = if rule.days.is_empty() { "all".to_owned() } else { rule.days.join(",") };
        [
            view.name.clone(),
            days,
            format!("{}-{}", rule.from, rule.to),
            rule.time_zone.clone(),
            if view.in_force { "yes" } else { "no" }.to_owned(),
            next(view),
            view.in_file.clone().unwrap_or_else(|| "-".to_owned()),
            settings(&rule.set),
        ]
    });
    table(&["RULE", "DAYS", "HOURS", "TIME ZONE", "IN FORCE", "NEXT", "FILE", "SETS"], rows)
}

fn coming(rules: &[TimeRuleView]) -> String {
    let rows = rules.iter().map(|view| {
        let at = cell(&Value::from(view.next_at.as_deref()));
        [at, view.name.clone(), view.next.clone().unwrap_or_default(), settings(&view.rule.set)]
    });
    table(&["AT", "RULE", "WHAT", "SETS"], rows)
}

fn next(view: &TimeRuleView) -> String {
    match (&view.next, &view.next_at) {
        (Some(what), Some(at)) => format!("{what} {}", cell(&Value::from(at.as_str()))),
        _ => "-".to_owned(),
    }
}

/// What a rule sets, as the command line takes it.
fn settings(lines: &[TimedSetting]) -> String {
    let of = |line: &TimedSetting| line.get("of").map(cell).unwrap_or_default();
    let values = lines.iter().flat_map(|line| {
        let values = line.iter().filter(|(key, _)| *key != "of");
        values.map(move |(key, value)| format!("{}.{key}={}", of(line), cell(value)))
    });
    values.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(subcommand)]
        run: TimeRuleCommand,
    }

    #[test]
    fn what_is_typed_is_what_is_shown() {
        let line = "x set night --from 22:00 --to 06:00 --days mon-thu,sun --set gpt-4.1.max_rpm=600 \
                    --set key:batch.budget_usd=2.5 --set gpt-4.1.max_concurrent=8";
        let TimeRuleCommand::Set(args) = Line::try_parse_from(line.split_whitespace()).unwrap().run else {
            panic!("not set")
        };
        let body = args.body();
        let set = json!([
            { "of": "gpt-4.1", "max_rpm": 600, "max_concurrent": 8 },
            { "of": "key:batch", "budget_usd": "2.5" },
        ]);
        assert_eq!((&body["set"], &body["days"], &body["time_zone"]), (&set, &json!(["mon-thu", "sun"]), &Value::Null));
        let shown = settings(&serde_json::from_value::<Vec<TimedSetting>>(set).unwrap());
        assert_eq!(shown, "gpt-4.1.max_concurrent=8 gpt-4.1.max_rpm=600 key:batch.budget_usd=2.5");
        for wrong in ["gpt-4", "max_rpm=5", ".max_rpm=5", "gpt-4.=5"] {
            assert!(setting(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_rule_is_one_line() {
        let view: TimeRuleView = serde_json::from_value(json!({
            "name": "night", "days": [], "from": "22:00", "to": "06:00", "time_zone": "UTC", "in_force": true,
            "next_at": "2026-12-22T06:00:00Z", "next": "ends", "set": [{ "of": "gpt-4", "max_rpm": 600 }],
        }))
        .unwrap();
        let row = "night  all   22:00-06:00  UTC        yes       ends 2026-12-22T06:00:00Z  -     gpt-4.max_rpm=600";
        assert!(listed(std::slice::from_ref(&view)).ends_with(row), "{}", listed(std::slice::from_ref(&view)));
        assert!(coming(&[view]).ends_with("2026-12-22T06:00:00Z  night  ends  gpt-4.max_rpm=600"));
    }
}
