//! The `gateway doctor` findings about destinations that receive no alerts and rules that send none.

use super::{destinations, rules, stored_settings};
use crate::alerting::{Event, Rule};
use crate::doctor::findings::new_finding;
use crate::error::AdminError;
use crate::state::Admin;
use admin_api::diagnostics::alert_destinations::AlertDestination;
use engine::observability::active_findings::Finding;
use std::collections::BTreeSet;

/// Returns the destinations to which a rule sends all of the cluster's issues. A team's rule sends only budget
/// forecasts, and a rule for critical issues omits warnings such as a missed backup.
pub(crate) async fn issue_destinations(admin: &Admin) -> Result<Vec<AlertDestination>, AdminError> {
    let stored = stored_settings(admin).await?;
    let rules = stored.rules.values().filter_map(|text| Rule::parse(text));
    let rules =
        rules.filter(|rule| rule.team.is_none() && !rule.settings.critical_only && rule.has_event(Event::Finding));
    let names: BTreeSet<String> = rules.flat_map(|rule| rule.settings.destinations).collect();
    Ok(destinations::views(admin).await?.into_iter().filter(|view| names.contains(&view.name)).collect())
}

/// Returns the findings about all destinations and rules.
pub(crate) async fn findings(admin: &Admin) -> Result<Vec<Finding>, AdminError> {
    let stored = stored_settings(admin).await?;
    if stored.destinations.is_empty() && stored.rules.is_empty() {
        return Ok(Vec::new());
    }
    let mut found: Vec<Finding> = destinations::views(admin).await?.iter().filter_map(destination_finding).collect();
    for rule in rules::views(admin, stored.rules).await? {
        let missing = rule.settings.destinations.iter().filter(|name| !stored.destinations.contains_key(*name));
        let missing = missing.map(|name| format!("Alert destination \"{name}\" was not found."));
        let problems: Vec<String> = missing.chain(rule.notes).collect();
        if !problems.is_empty() {
            let name = rule.name;
            let texts = [
                format!("Alert rule \"{name}\" has an invalid reference. {}", problems.join(" ").trim_end_matches('.')),
                "Some of the rule's alerts are not sent".to_owned(),
                format!("Correct the rule with `gateway alert rule set {name}`"),
            ];
            found.push(warning("alert_rule_invalid", &name, texts));
        }
    }
    Ok(found)
}

fn destination_finding(destination: &AlertDestination) -> Option<Finding> {
    let AlertDestination { name, kind, error, .. } = destination;
    let texts = [
        format!("Alerts cannot be delivered to destination \"{name}\": {}", error.as_ref()?),
        "This destination does not receive alerts. Other destinations are not affected".to_owned(),
        format!(
            "Check the receiver, or set the URL or key with `gateway alert destination set {name} --type {kind}`. Then \
             run `gateway alert test {name}`"
        ),
    ];
    Some(warning("alert_destination_failing", name, texts))
}

fn warning(kind: &str, about: &str, texts: [String; 3]) -> Finding {
    Finding { since: store::format::rfc3339(base::clock::wall_us()), ..new_finding(kind, about, false, texts).1 }
}
