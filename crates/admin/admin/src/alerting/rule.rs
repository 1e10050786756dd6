//! Validates alert rules, and matches alerts against them.

use crate::error::AdminError;
use admin_api::diagnostics::alert_rules::AlertRuleSettings;
use ledger::model::TeamId;
use serde_json::Value;
use store::format::parse_id;

/// The percentages of a quota that the ledger reports, and that a rule sends by default.
pub(crate) const DEFAULT_PERCENTS: [u32; 3] = [80, 90, 100];
/// The highest quota threshold. Usage can exceed a soft quota.
const PERCENT_MAX: u32 = 200;
/// The maximum length of each list in a rule.
const LIST_MAX: usize = 100;
const MODEL_BYTES_MAX: usize = 256;

/// A type of alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    QuotaReached,
    Finding,
    GuardrailBlock,
    ImplausibleUsage,
    ErrorRate,
    Latency,
    Ttft,
}

impl Event {
    /// The events that need no threshold. `quotas.alert_url` receives them.
    pub(crate) const GENERAL: [Self; 4] =
        [Self::QuotaReached, Self::Finding, Self::GuardrailBlock, Self::ImplausibleUsage];
    /// The events that are evaluated for each model.
    pub(crate) const MODEL: [Self; 3] = [Self::ErrorRate, Self::Latency, Self::Ttft];

    /// Returns the event's name in a rule, which is also the `type` of its alerts.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::QuotaReached => "quota_reached",
            Self::Finding => "finding",
            Self::GuardrailBlock => "firewall_refused",
            Self::ImplausibleUsage => "usage_implausible",
            Self::ErrorRate => "error_rate",
            Self::Latency => "latency",
            Self::Ttft => "ttft",
        }
    }
}

/// A stored rule. Its settings specify the team by ID.
#[derive(Clone, Debug)]
pub(crate) struct Rule {
    pub(crate) settings: AlertRuleSettings,
    pub(crate) team: Option<TeamId>,
}

impl Rule {
    /// Parses the stored text of a rule.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let settings: AlertRuleSettings = serde_json::from_str(text).ok()?;
        let team = match &settings.team {
            Some(id) => Some(parse_id(id)?),
            None => None,
        };
        Some(Self { settings, team: team.map(TeamId) })
    }

    pub(crate) fn has_event(&self, event: Event) -> bool {
        has_any(&self.settings, &[event])
    }

    pub(crate) fn quota_percents(&self) -> &[u32] {
        if self.settings.quota_percents.is_empty() { &DEFAULT_PERCENTS } else { &self.settings.quota_percents }
    }

    /// Returns whether the rule selects the alert `body`, apart from the alert's team.
    pub(crate) fn matches(&self, body: &Value) -> bool {
        if body["type"] == "budget_request" {
            return self.has_event(Event::QuotaReached);
        }
        match Event::GENERAL.into_iter().find(|event| body["type"] == event.name() && self.has_event(*event)) {
            Some(Event::QuotaReached) => self.quota_percents().iter().any(|percent| body["percent"] == *percent),
            Some(Event::Finding) => !self.settings.critical_only || body["severity"] == "critical",
            event => event.is_some(),
        }
    }
}

fn has_any(rule: &AlertRuleSettings, events: &[Event]) -> bool {
    events.iter().any(|event| rule.events.iter().any(|name| name == event.name()))
}

/// Validates a rule, and returns it with sorted lists. Does not check that its team and destinations exist.
pub(crate) fn normalize_rule(mut rule: AlertRuleSettings) -> Result<AlertRuleSettings, AdminError> {
    sort("events", &mut rule.events)?;
    sort("destinations", &mut rule.destinations)?;
    sort("models", &mut rule.models)?;
    sort("quota_percents", &mut rule.quota_percents)?;
    let known: Vec<&str> = Event::GENERAL.into_iter().chain(Event::MODEL).map(Event::name).collect();
    if rule.events.is_empty() || !rule.events.iter().all(|event| known.contains(&event.as_str())) {
        return Err(AdminError::invalid("events", format!("must be one or more of {}", known.join(", "))));
    }
    let problems = [
        ("destinations", rule.destinations.is_empty(), "must contain at least one destination"),
        ("team", rule.team.as_ref().is_some_and(String::is_empty), "cannot be empty. To include all teams, omit it"),
        (
            "models",
            rule.models.iter().any(|model| !(1..=MODEL_BYTES_MAX).contains(&model.len())),
            "must contain names of 1 to 256 bytes",
        ),
        (
            "quota_percents",
            rule.quota_percents.iter().any(|percent| !(1..=PERCENT_MAX).contains(percent)),
            "must contain whole numbers from 1 to 200",
        ),
        (
            "error_rate_percent",
            rule.error_rate_percent.is_some_and(|percent| percent <= 0.0 || percent >= 100.0),
            "must be greater than 0 and less than 100",
        ),
    ];
    if let Some((field, _, problem)) = problems.into_iter().find(|(_, is_invalid, _)| *is_invalid) {
        return Err(AdminError::invalid(field, problem));
    }
    check_events(&rule)?;
    Ok(rule)
}

fn sort<T: Ord>(field: &str, items: &mut Vec<T>) -> Result<(), AdminError> {
    items.sort();
    items.dedup();
    if items.len() > LIST_MAX {
        return Err(AdminError::invalid(field, format!("can have at most {LIST_MAX} items")));
    }
    Ok(())
}

/// Fails if an event lacks its threshold, or if a setting would have no effect on the rule's events.
fn check_events(rule: &AlertRuleSettings) -> Result<(), AdminError> {
    // Each row has a field, whether it is set, the events that use it, and whether they require it.
    let settings: [(&str, bool, &[Event], bool); 9] = [
        ("error_rate_percent", rule.error_rate_percent.is_some(), &[Event::ErrorRate], true),
        ("latency_ms", rule.latency_ms.is_some(), &[Event::Latency], true),
        ("ttft_ms", rule.ttft_ms.is_some(), &[Event::Ttft], true),
        ("quota_percents", !rule.quota_percents.is_empty(), &[Event::QuotaReached], false),
        ("critical_only", rule.critical_only, &[Event::Finding], false),
        ("percentile", rule.percentile.is_some(), &[Event::Latency, Event::Ttft], false),
        ("models", !rule.models.is_empty(), &Event::MODEL, false),
        ("window_minutes", rule.window_minutes.is_some(), &Event::MODEL, false),
        ("min_requests", rule.min_requests.is_some(), &Event::MODEL, false),
    ];
    for (field, is_set, events, is_required) in settings {
        let names = events.iter().map(|event| format!("`{}`", event.name())).collect::<Vec<_>>().join(" or ");
        match (is_set, has_any(rule, events)) {
            (true, false) => {
                return Err(AdminError::invalid(field, format!("applies only to a rule with the event {names}")));
            }
            (false, true) if is_required => {
                return Err(AdminError::invalid(field, format!("is required for the event {names}")));
            }
            _ => {}
        }
    }
    if rule.team.is_some() && has_any(rule, &Event::MODEL) {
        let problem =
            "cannot be combined with `error_rate`, `latency` or `ttft`, which cover the requests of all teams";
        return Err(AdminError::invalid("team", problem));
    }
    if rule.team.is_some() && rule.critical_only {
        let problem = "cannot be combined with `team`, because a team's only finding is its budget forecast";
        return Err(AdminError::invalid("critical_only", problem));
    }
    Ok(())
}

/// The name under which the open alerts are stored.
pub(crate) const MODEL_HEALTH_SOURCE: &str = "models";

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_setting_without_effect_and_a_missing_threshold_are_rejected() {
        for (mut rule, field) in [
            (json!({ "events": [] }), "events"),
            (json!({ "events": ["budget"] }), "events"),
            (json!({ "events": ["latency"] }), "latency_ms"),
            (json!({ "events": ["finding"], "models": ["m"] }), "models"),
            (json!({ "events": ["finding"], "team": "" }), "team"),
            (json!({ "events": ["error_rate"], "error_rate_percent": 100 }), "error_rate_percent"),
            (json!({ "events": ["ttft"], "ttft_ms": 1, "team": "a" }), "team"),
            (json!({ "events": ["quota_reached"], "quota_percents": [50, 0] }), "quota_percents"),
        ] {
            rule["destinations"] = json!(["ops"]);
            let error = normalize_rule(serde_json::from_value(rule).unwrap()).unwrap_err().to_string();
            assert!(error.starts_with(&format!("`{field}` ")), "{error}");
        }
    }

    #[test]
    fn a_rule_selects_its_events_thresholds_and_severity() {
        let rule = json!({ "events": ["finding", "quota_reached"], "quota_percents": [50], "critical_only": true });
        let rule = Rule::parse(&rule.to_string()).unwrap();
        let alerts = [
            json!({ "type": "quota_reached", "percent": 50 }),
            json!({ "type": "quota_reached", "percent": 80 }),
            json!({ "type": "finding", "severity": "critical" }),
            json!({ "type": "finding", "severity": "warning" }),
            json!({ "type": "firewall_refused" }),
        ];
        assert_eq!(alerts.map(|alert| rule.matches(&alert)), [true, false, true, false, false]);
    }
}
