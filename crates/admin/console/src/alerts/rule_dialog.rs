//! The dialog that creates or edits an alert rule. The route replaces the whole rule, so every field is always sent.

use crate::form_action::FormAction;
use crate::layout::items;
use crate::ui::{Choices, Dialog, Field, shown_when, unique_name};
use crate::view::View;
use admin_api::access::teams;
use admin_api::diagnostics::alert_destinations::AlertDestination;
use admin_api::diagnostics::alert_rules;
use admin_api::diagnostics::alert_rules::{AlertRule, AlertRuleSettings};
use admin_api::models::definitions;
use maud::html;

/// Builds the dialog for the rule `edited`, or for a new rule.
pub(super) async fn build<'a>(
    view: &'a View,
    edited: Option<&AlertRule>,
    rules: &[AlertRule],
    destinations: &[AlertDestination],
) -> Dialog<'a> {
    let (teams, models) = tokio::join!(
        view.admin.fetch_optional(teams::LIST.request()),
        view.admin.fetch_optional(definitions::LIST.request()),
    );
    let teams = items(teams.as_ref(), |list| &list.teams).iter().map(|team| team.name.clone()).collect();
    let models = items(models.as_ref(), |list| &list.models).iter().map(|model| model.summary.name.clone()).collect();
    let unused = destinations.iter().filter(|destination| destination.rules.is_empty());
    let new = AlertRuleSettings {
        events: vec!["quota_reached".to_owned(), "finding".to_owned()],
        destinations: unused.take(1).map(|destination| destination.name.clone()).collect(),
        ..AlertRuleSettings::default()
    };
    let rule = edited.map_or(&new, |rule| &rule.settings);
    let receivers = destinations.iter().fold(Choices::many("Send to", "destinations"), |choices, destination| {
        choices.option(&destination.name, &destination.name, super::destinations::describe_type(&destination.kind).0)
    });
    let fields = html! {
        @if edited.is_none() {
            (unique_name(Field::input("Name", "_of").required(), rules.iter().map(|rule| rule.name.as_str())))
        }
        (receivers.selected(&rule.destinations))
        (events(rule))
        (shown_when("events:items", &["error_rate", "latency", "ttft"], &html! {
            (Field::picker("Models", "models:texts", models).initial(&rule.models.join(", "))
                .placeholder("All models").hint("Separate names with commas. A name can contain *."))
            div.field-row {
                (number("Window (minutes)", "window_minutes:count", rule.window_minutes).placeholder("5"))
                (number("Minimum requests", "min_requests:count", rule.min_requests).placeholder("20"))
            }
        }))
        (shown_when("events:items", &["latency", "ttft"], &html! {
            (number("Percentile", "percentile:count", rule.percentile).placeholder("95"))
        }))
        (Field::picker("Team", "team", teams).initial(rule.team.as_deref().unwrap_or_default())
            .placeholder("All teams")
            .hint("Sends only the alerts about this team. Not available for error rate, latency and TTFT."))
    };
    match edited {
        Some(AlertRule { name, .. }) => {
            Dialog::new(view, &format!("Edit rule {name}"), &FormAction::at(&alert_rules::SET, name), fields)
        }
        None => {
            Dialog::new(view, "Create rule", &FormAction::new(&alert_rules::SET), fields).submit_label("Create rule")
        }
    }
}

fn number(label: &str, name: &str, value: Option<impl ToString>) -> Field {
    Field::input(label, name).initial(&value.map(|value| value.to_string()).unwrap_or_default())
}

fn events(rule: &AlertRuleSettings) -> Choices {
    let percents: Vec<String> = rule.quota_percents.iter().map(u32::to_string).collect();
    let severities = [("", "Warnings and critical issues"), ("true", "Critical issues only")];
    let severity = if rule.critical_only { "true" } else { "" };
    let error_rate = rule.error_rate_percent.or(Some(5.0));
    Choices::many("Events", "events")
        .option("quota_reached", "Budgets and quotas", "A key, user or team reaches a share of its limit.")
        .fields(html! {
            (Field::input("Thresholds (%)", "quota_percents:counts").initial(&percents.join(", "))
                .placeholder("80, 90, 100"))
        })
        .option("finding", "Gateway issues", "A provider or node is down, or a budget will run out early.")
        .fields(html! { (Field::select("Severity", "critical_only:flag", &severities).initial(severity)) })
        .option("error_rate", "Error rate", "Too many of a model's requests fail.")
        .fields(html! { (number("Error rate above (%)", "error_rate_percent:decimal", error_rate).required()) })
        .option("latency", "Latency", "A model responds slowly.")
        .fields(html! { (number("Latency above (ms)", "latency_ms:count", rule.latency_ms).required()) })
        .option("ttft", "Time to first token (TTFT)", "A model is slow to start streaming.")
        .fields(html! { (number("TTFT above (ms)", "ttft_ms:count", rule.ttft_ms).required()) })
        .option("firewall_refused", "Guardrail blocks", "A guardrail blocks a request.")
        .option("usage_implausible", "Implausible usage", "A provider reports over 10 million tokens for a request.")
        .selected(&rule.events)
}
