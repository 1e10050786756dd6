//! Raises and resolves alerts about the error rate, latency and time to first token (TTFT) of each model.
//!
//! The leader evaluates the statistics of all nodes, so the cluster sends each alert once.

use crate::alerting::rule::MODEL_HEALTH_SOURCE;
use crate::alerting::{Dispatcher, Event, OpenAlerts, Rule, alert_id};
use base::clock;
use base::format::{duration, plural};
use jobs::Outcome;
use raft::Leader;
use serde_json::{Value, json};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::format::{rfc3339, shell_quote};
use store::model_patterns::ModelPatterns;
use store::usage::stats::{self, Group, Grouping, Measures, StatsQuery};

pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(5);
const DEFAULT_WINDOW_MINUTES: u32 = 5;
const DEFAULT_MIN_REQUESTS: u32 = 20;
const DEFAULT_PERCENTILE: u32 = 95;
/// The fraction of its threshold to which a value must fall, so that a value near the threshold sends only one alert.
const RECOVERY_RATIO: f64 = 0.9;
/// The maximum number of open alerts. Clients choose the names that match a wildcard model, so they are unlimited.
const OPEN_MAX: usize = 500;

/// One threshold of a rule.
struct Condition<'a> {
    rule_name: &'a str,
    rule: &'a Rule,
    event: Event,
    /// A percentage for an error rate, and otherwise milliseconds.
    threshold: f64,
}

/// The measurement of one condition over a model's requests in the window.
#[derive(Clone, Copy)]
struct Sample {
    /// The number of requests that `value` is based on.
    size: u64,
    /// The measurement in the unit of the threshold, or `None` if no request could be measured.
    value: Option<f64>,
}

impl<'a> Condition<'a> {
    fn new(rule_name: &'a str, rule: &'a Rule, event: Event) -> Option<Self> {
        let threshold = match event {
            Event::ErrorRate => rule.settings.error_rate_percent?,
            Event::Latency => rule.settings.latency_ms?.into(),
            _ => rule.settings.ttft_ms?.into(),
        };
        Some(Self { rule_name, rule, event, threshold })
    }

    fn window_minutes(&self) -> u64 {
        self.rule.settings.window_minutes.unwrap_or(DEFAULT_WINDOW_MINUTES).into()
    }

    fn percentile(&self) -> u64 {
        self.rule.settings.percentile.unwrap_or(DEFAULT_PERCENTILE).into()
    }

    fn sample(&self, measures: &Measures) -> Sample {
        if self.event == Event::ErrorRate {
            // One client's invalid requests must not page an operator.
            let invalid = measures.counts.invalid_requests;
            let size = measures.admitted().saturating_sub(invalid);
            let errors = measures.errors().saturating_sub(invalid);
            return Sample { size, value: (size > 0).then(|| errors as f64 * 100.0 / size as f64) };
        }
        let histogram = if self.event == Event::Latency { &measures.latency } else { &measures.ttft };
        Sample { size: histogram.count(), value: histogram.percentile_us(self.percentile()).map(|us| us as f64 / 1e3) }
    }

    /// Returns whether the alert must be open for a model that has requests in the window.
    fn is_firing(&self, sample: Sample, is_open: bool) -> bool {
        if is_open {
            // A model whose requests are all rejected, e.g. by its circuit breaker, has not recovered.
            return sample.value.is_none_or(|value| value > self.threshold * RECOVERY_RATIO);
        }
        let size_min = self.rule.settings.min_requests.unwrap_or(DEFAULT_MIN_REQUESTS);
        sample.size >= size_min.into() && sample.value.is_some_and(|value| value > self.threshold)
    }

    /// Returns the alert about `model`. `key` identifies the problem.
    fn body(&self, key: &str, model: &str, sample: Sample, now_us: u64) -> Value {
        let minutes = self.window_minutes();
        json!({
            "id": alert_id(&format!("{key} {now_us}")), "dedup_key": key, "type": self.event.name(), "state": "began",
            "severity": if self.event == Event::ErrorRate { "critical" } else { "warning" }, "since": rfc3339(now_us),
            "rule": self.rule_name, "model": model, "value": sample.value, "threshold": self.threshold,
            "requests": sample.size, "window_minutes": minutes, "what": self.describe(model, sample),
            "next": format!("Run `gateway stats --model {} --by target --since {minutes}m`.", shell_quote(model)),
        })
    }

    fn describe(&self, model: &str, sample: Sample) -> String {
        let (metric, format): (String, fn(f64) -> String) = match self.event {
            Event::ErrorRate => {
                ("an error rate".to_owned(), |percent| format!("{}%", (percent * 100.0).round() / 100.0))
            }
            Event::Latency => (format!("a p{} latency", self.percentile()), |ms| duration((ms * 1e3) as u64)),
            _ => (format!("a p{} time to first token", self.percentile()), |ms| duration((ms * 1e3) as u64)),
        };
        let window = plural(self.window_minutes(), "minute");
        let Some(value) = sample.value else {
            return format!("Model \"{model}\" has had no measurable requests in the last {window}.");
        };
        format!(
            "Model \"{model}\" has {metric} of {} over the last {window} ({}). The threshold of rule \"{}\" is {}.",
            format(value),
            plural(sample.size, "request"),
            self.rule_name,
            format(self.threshold)
        )
    }
}

/// The state of the job that evaluates the rules about models.
pub(super) struct Watcher {
    leader: Leader,
    dispatcher: Dispatcher,
    alerts: OpenAlerts,
}

impl Watcher {
    pub(super) fn new(leader: Leader, dispatcher: Dispatcher) -> Self {
        Self { leader, alerts: OpenAlerts::new(dispatcher.clone(), MODEL_HEALTH_SOURCE), dispatcher }
    }

    /// Evaluates all rules, if this node is the leader.
    pub(super) async fn poll(&mut self) -> Outcome {
        if !self.leader.group().leadership().borrow().is_leader {
            self.alerts.release();
            return Ok(());
        }
        self.alerts.take_over().await?;
        let settings = self.dispatcher.settings().active();
        let rules = settings.rules.iter();
        let conditions = rules.flat_map(|(name, rule)| Event::MODEL.map(|event| Condition::new(name, rule, event)));
        let conditions: Vec<Condition<'_>> = conditions.flatten().collect();
        let now_us = clock::wall_us();
        let mut windows = BTreeMap::new();
        for minutes in conditions.iter().map(Condition::window_minutes) {
            if let Entry::Vacant(entry) = windows.entry(minutes) {
                let from_us = now_us.saturating_sub(minutes * 60_000_000);
                let query = StatsQuery { from_us, to_us: now_us, by: Some(Grouping::Model), ..StatsQuery::default() };
                let identity = self.dispatcher.identity();
                let report = async { Ok(stats::query(identity.database(), &query).await) };
                entry.insert(identity.run_while_up(report).await??.groups);
            }
        }
        let mut unevaluated = self.alerts.keys();
        let mut capacity = OPEN_MAX.saturating_sub(unevaluated.len());
        for condition in &conditions {
            self.evaluate(condition, &windows[&condition.window_minutes()], &mut unevaluated, &mut capacity);
        }
        for key in unevaluated {
            let Some(body) = self.alerts.body(&key) else { continue };
            let changes = json!({ "what": describe_closure(&conditions, body), "value": null, "requests": 0 });
            self.alerts.resolve(&key, changes);
        }
        Ok(self.alerts.save().await?)
    }

    /// Raises and resolves the alerts of `condition` for the models that have requests. Removes their keys from
    /// `unevaluated`, and opens at most `capacity` new alerts.
    fn evaluate(
        &mut self,
        condition: &Condition<'_>,
        models: &[Group],
        unevaluated: &mut BTreeSet<String>,
        capacity: &mut usize,
    ) {
        let cluster = self.leader.group().cluster_id().map(hex::encode).unwrap_or_default();
        let patterns = ModelPatterns::new(&condition.rule.settings.models);
        let models = models.iter().filter(|group| !group.value.is_empty() && group.series.total.requests() > 0);
        for Group { value: model, series, .. } in models.filter(|group| patterns.allows(&group.value)) {
            let key = alert_id(&format!("{cluster} {} {} {model}", condition.rule_name, condition.event.name()));
            let is_open = unevaluated.remove(&key);
            let sample = condition.sample(&series.total);
            match (is_open, condition.is_firing(sample, is_open)) {
                (false, false) => {}
                (true, false) => {
                    let what = condition.describe(model, sample);
                    self.alerts.resolve(&key, json!({ "what": what, "value": sample.value, "requests": sample.size }));
                }
                (false, true) if *capacity == 0 => {
                    return tracing::warn!(
                        rule = condition.rule_name,
                        "skipped model alerts because too many are open"
                    );
                }
                (_, true) => {
                    *capacity -= usize::from(!is_open);
                    let body = condition.body(&key, model, sample, clock::wall_us());
                    self.alerts.raise(&key, body, condition.rule.settings.destinations.iter().cloned().collect());
                }
            }
        }
    }
}

/// Explains why the open alert `body` is resolved although its model was not measured.
fn describe_closure(conditions: &[Condition<'_>], body: &Value) -> String {
    let model = body["model"].as_str().unwrap_or_default();
    let rule = body["rule"].as_str().unwrap_or_default();
    let condition = conditions.iter().find(|known| known.rule_name == rule && body["type"] == known.event.name());
    match condition.filter(|condition| ModelPatterns::new(&condition.rule.settings.models).allows(model)) {
        Some(condition) => condition.describe(model, Sample { size: 0, value: None }),
        None => format!("Rule \"{rule}\" was changed or deleted, so its alert about model \"{model}\" is closed."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alert_needs_a_minimum_sample_to_start_and_a_measured_recovery_to_end() {
        let rule = Rule::parse(r#"{"events": ["error_rate"], "error_rate_percent": 10}"#).unwrap();
        let condition = Condition::new("errors", &rule, Event::ErrorRate).unwrap();
        for (size, value, starts, continues) in [
            (19, Some(100.0), false, true),
            (20, Some(10.1), true, true),
            (20, Some(10.0), false, true),
            (20, Some(9.0), false, false),
            (0, None, false, true),
        ] {
            let firing = [false, true].map(|is_open| condition.is_firing(Sample { size, value }, is_open));
            assert_eq!(firing, [starts, continues], "{size} {value:?}");
        }
    }
}
