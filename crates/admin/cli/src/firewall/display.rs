//! Formats guardrail rules, matches and statistics for users, along with next steps.

use super::super::output::{list_cell, number, table, text_cell};
use super::set::ALL_RULES;
use admin_api::Patch;
use admin_api::guardrails::dry_run::{GuardrailMatch, GuardrailTest};
use admin_api::guardrails::rules::{Guardrail, GuardrailList, GuardrailScope};
use admin_api::guardrails::stats::{GuardrailCounts, GuardrailStats};

/// Formats the model, team or API key that a guardrail setting applies to, using its name instead of its ID if the name
/// is known.
fn scope_label(scope: &GuardrailScope) -> String {
    match scope.r#for.split_once(':') {
        Some((kind, id)) => format!("{kind} {}", scope.name.as_deref().unwrap_or(id)),
        None => scope.r#for.clone(),
    }
}

/// Formats a rule's modes, e.g. `monitor, redact for team research`.
fn format_modes(rule: &Guardrail) -> String {
    let Some((cluster, overrides)) = rule.modes.split_first() else { return "disabled".to_owned() };
    let overrides = overrides.iter().map(|mode| format!("{} for {}", mode.mode, scope_label(&mode.scope)));
    std::iter::once(cluster.mode.clone()).chain(overrides).collect::<Vec<_>>().join(", ")
}

/// Formats a guardrail rule's allowlists, each with the scope that it applies to, e.g. `*@example.com; *@partner.de for
/// team research`.
fn format_exceptions(rule: &Guardrail) -> String {
    let cluster = (!rule.allow.is_empty()).then(|| list_cell(&rule.allow));
    let scoped =
        rule.allow_for.iter().map(|list| format!("{} for {}", list_cell(&list.allow), scope_label(&list.scope)));
    let all: Vec<String> = cluster.into_iter().chain(scoped).collect();
    if all.is_empty() { "-".to_owned() } else { all.join("; ") }
}

pub(super) fn render_list(list: &GuardrailList) -> String {
    let rows = list.rules.iter().map(|rule| {
        let near = if rule.near.is_empty() { String::new() } else { format!(", near {}", list_cell(&rule.near)) };
        let title = format!("{}{near}", text_cell(&*rule.description));
        [
            text_cell(&*rule.name),
            format_modes(rule),
            title,
            format_exceptions(rule),
            text_cell(&*rule.looks_at),
            number(rule.longest),
        ]
    });
    let rows = table(&["RULE", "MODE", "DETECTS", "EXCEPTIONS", "SCANS", "MAX LENGTH"], rows);
    let next = match list.version {
        0 => "\n\nNo rules are enabled. Run `gateway guardrail set all monitor` to count matches without changing \
             any requests."
            .to_owned(),
        _ => format!("\n\n{}", render_global_settings(list)),
    };
    rows + &next
}

/// Formats the settings that apply to all rules, and the nodes on which the rules are active.
pub(super) fn render_global_settings(list: &GuardrailList) -> String {
    let mut lines = vec![format_node_status(list)];
    lines.extend(format_unreadable(list));
    if !list.trusted_tools.is_empty() {
        lines.push(format!("Trusted tools: {}", list_cell(&list.trusted_tools)));
    }
    let agents: Vec<String> = list.coding_agents.iter().map(scope_label).collect();
    if !agents.is_empty() {
        lines.push(format!(
            "Coding agents: {}. Model output for them is not redacted, and all of their tools are trusted. Rules in \
             `enforce` mode still block requests.",
            agents.join(", ")
        ));
    }
    lines.extend(list.rules.iter().filter_map(name_service_overhead));
    lines.join("\n")
}

/// Describes the policies for content that cannot be scanned: the shared policy, and each rule's policy in `list`.
fn format_unreadable(list: &GuardrailList) -> Vec<String> {
    let mut lines = Vec::new();
    for (policy, effect, shared) in [
        ("pass", "All content that cannot be scanned is allowed", "all rules"),
        ("refuse", "Images, audio and documents that cannot be scanned are not allowed", "all `enforce` rules"),
    ] {
        if list.unreadable.as_deref() == Some(policy) {
            lines.push(format!("{effect} by {shared} that have no policy of their own."));
        }
        let own = list.rules.iter().filter(|rule| rule.unreadable.as_deref() == Some(policy));
        let names: Vec<String> = own.map(|rule| rule.name.clone()).collect();
        lines.extend((!names.is_empty()).then(|| format!("{effect} by: {}", list_cell(&names))));
    }
    lines
}

/// For a rule that uses the name detection service (`tokligence-names`), describes the latency that it adds and how
/// much text it scans per request. Returns `None` for other rules.
fn name_service_overhead(rule: &Guardrail) -> Option<String> {
    let name = text_cell(&*rule.name);
    let service = rule.service.as_ref()?;
    let cost = match &rule.reads {
        Patch::Keep => return None,
        Patch::Set(model) => format!(
            "{} scans {} characters per second. A 100 KB coding agent prompt delays the first response by up to \
             about {} s. Later requests wait only for new text to be scanned.",
            text_cell(&*model.model),
            model.characters_per_second,
            model.seconds_for_100_kb
        ),
        Patch::Clear => format!(
            "The service at {} is not responding. Start `tokligence-names` alongside each node. Until then, \
             requests that this rule must redact fail with status 503.",
            text_cell(&*service.url)
        ),
    };
    let passes = service.beyond.as_deref() == Some("pass");
    let beyond = if passes { "the rest is forwarded unscanned" } else { "it is rejected" };
    let limit = base::format::count(service.new_characters_max.unwrap_or(0));
    Some(format!(
        "{name}: {cost}\n{name}: If a request has more than {limit} new characters, {beyond}. Change this with \
         `--new-characters` and `--beyond`."
    ))
}

/// Reports how many nodes have loaded the rules, and why the other nodes have not.
fn format_node_status(list: &GuardrailList) -> String {
    let behind: Vec<_> = list.nodes.iter().filter(|node| !node.has_rules).collect();
    let total = base::format::plural(list.nodes.len() as u64, "node");
    let mut text = format!("Active on {} of {total}.", list.nodes.len() - behind.len());
    for node in behind {
        text += &format!(
            "\nNode {}: {}. The node will load the rules before it serves any request that they cover.",
            node.id,
            text_cell(node.why.as_deref()).trim_end_matches('.')
        );
    }
    text
}

/// Formats the output after the guardrail rule `name` was changed: the modes now in effect, how many nodes have loaded
/// the rules, and any follow-up advice.
pub(super) fn render_update(name: &str, list: &GuardrailList) -> String {
    let rules = &list.rules;
    let mut lines: Vec<String> = match name {
        ALL_RULES => {
            vec![table(&["RULE", "MODE"], rules.iter().map(|rule| [text_cell(&*rule.name), format_modes(rule)]))]
        }
        _ => rules
            .iter()
            .map(|rule| format!("{name}: {} ({})", format_modes(rule), text_cell(&*rule.description)))
            .collect(),
    };
    lines.push(format_node_status(list));
    lines.extend(format_unreadable(list));
    if rules.iter().any(has_weaker_override) {
        lines
            .push("The strictest mode applies. To exempt a team, key or model, set its mode to `disabled`.".to_owned());
    }
    lines.extend(
        rules
            .iter()
            .filter(|rule| name != ALL_RULES || format_modes(rule) != "disabled")
            .filter_map(name_service_overhead),
    );
    if rules.iter().any(|rule| rule.service.is_some() && rule.looks_at != "requests") {
        lines.push(
            "Streaming responses will arrive in chunks of a few sentences, because the external service scans each \
             chunk first."
                .to_owned(),
        );
    }
    let all = || rules.iter().flat_map(|rule| &rule.modes).map(|mode| mode.mode.as_str());
    let word = store::format::shell_quote(name);
    let next = if all().any(|mode| ["redact", "enforce"].contains(&mode)) {
        "Run `gateway guardrail test TEXT` to try the rules, or `gateway guardrail stats` to see matches.".to_owned()
    } else if all().any(|mode| mode == "monitor") {
        format!(
            "Matches are only counted. Review them with `gateway guardrail stats`, then run `gateway guardrail set \
             {word} redact` or `enforce`."
        )
    } else {
        format!("Nothing is scanned. To start counting matches, run `gateway guardrail set {word} monitor`.")
    };
    lines.push(next);
    lines.join("\n")
}

/// Returns whether a rule has a mode for a model, team or key that is weaker than its mode for the cluster.
fn has_weaker_override(rule: &Guardrail) -> bool {
    let mut ranks =
        rule.modes.iter().map(|it| ["monitor", "redact", "enforce"].iter().position(|mode| *mode == it.mode));
    let cluster = ranks.next().flatten();
    ranks.any(|rank| rank.is_some() && rank < cluster)
}

pub(super) fn render_removal(name: &str, remaining: &GuardrailList) -> String {
    let is_kept = name != ALL_RULES && !remaining.rules.is_empty();
    let done = match is_kept {
        true => format!("Reset built-in rule \"{name}\" to its default (disabled)."),
        false if name == ALL_RULES => "Deleted all custom rules and disabled the built-in ones.".to_owned(),
        false => format!("Deleted rule \"{name}\"."),
    };
    format!("{done}\n{}", format_node_status(remaining))
}

pub(super) fn render_matches(test: &GuardrailTest) -> String {
    let mut lines = Vec::new();
    if test.found.is_empty() {
        lines.push("No matches.".to_owned());
    } else {
        let row = |found: &GuardrailMatch| {
            [text_cell(&*found.rule), text_cell(&*found.mode), format!("{}-{}", found.begin, found.end)]
        };
        lines.push(table(&["RULE", "MODE", "POSITION"], test.found.iter().map(row)));
    }
    match &test.refused_by {
        Some(rule) => lines.push(format!("\nRule \"{rule}\" would block this request.")),
        None => lines.push(format!("\nThe model would receive:\n{}", test.text)),
    }
    if !test.not_asked.is_empty() {
        lines.push(format!("\nRules that use an external service were not tested: {}", list_cell(&test.not_asked)));
    }
    lines.join("\n")
}

/// The end of the output for counts by key or team. They come from usage records, which blocked requests do not have.
pub(super) const GROUPED_STATS_NOTE: &str =
    "\nThese counts omit blocked requests. To count them, omit `--by`. To list them, run `gateway logs --errors`.";

pub(super) fn render_stats(stats: &GuardrailStats) -> String {
    let is_grouped = stats.rules.iter().any(|rule| !rule.of.is_keep());
    let rows: Vec<[String; 5]> = stats.rules.iter().flat_map(count_rows).collect();
    let span = format!("from {} to {}", text_cell(&*stats.since), text_cell(&*stats.until));
    if rows.is_empty() && stats.examples.is_empty() {
        return format!("No matches {span}. Run `gateway guardrail list` to see which rules are enabled.");
    }
    let head = ["SCOPE", "RULE", "MODE", "REQUESTS", "MATCHES"];
    let first = usize::from(!is_grouped);
    let rows = rows.iter().map(|row| row[first..].to_vec());
    format!("{}{}\n\nPeriod: {span}", table(&head[first..], rows), format_examples(stats))
}

/// Returns one `[scope, rule, mode, requests, matches]` table row for each mode in which a guardrail rule has matched.
fn count_rows(counts: &GuardrailCounts) -> Vec<[String; 5]> {
    let GuardrailCounts { rule, of, monitor, redact, enforce } = counts;
    let scope = text_cell(of.clone().into_value_or_empty().as_deref());
    let modes = [("monitor", monitor), ("redact", redact), ("enforce", enforce)];
    let rows = modes.into_iter().filter(|(_, count)| count.requests > 0 || count.found > 0).map(|(mode, count)| {
        [scope.clone(), text_cell(&**rule), mode.to_owned(), count.requests.to_string(), count.found.to_string()]
    });
    rows.collect()
}

/// Formats the examples of recent matches that the nodes keep in memory.
fn format_examples(stats: &GuardrailStats) -> String {
    let rows = stats.examples.iter().map(|example| {
        [Some(&*example.rule), example.team.as_deref(), example.key.as_deref(), Some(&*example.text)].map(text_cell)
    });
    let mut text = if stats.examples.is_empty() {
        String::new()
    } else {
        format!("\n\n{}", table(&["RULE", "TEAM", "KEY", "MASKED EXAMPLE"], rows))
    };
    if !stats.silent_nodes.is_empty() {
        let nodes: Vec<String> = stats.silent_nodes.iter().map(u64::to_string).collect();
        text += &format!("\n\nExamples are missing from these unresponsive nodes: {}", list_cell(&nodes));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use admin_api::guardrails::rules::GuardrailService;
    use serde_json::{Value, json};

    fn parse<T: serde::de::DeserializeOwned>(json: Value) -> T {
        serde_json::from_value(json).unwrap()
    }

    fn rules(mode: &str) -> GuardrailList {
        parse(
            json!({ "version": 3, "rules": [{ "name": "email", "description": "e-mail address", "looks_at": "both", "longest": 254, "near": [],
            "modes": [{ "for": "cluster", "mode": mode }, { "for": "team:0a", "name": "research", "mode": mode }] }],
            "nodes": [{ "id": 1, "has_rules": true }, { "id": 2, "has_rules": false, "why": "it does not answer in time" }] }),
        )
    }

    #[test]
    fn a_change_shows_what_is_active_where_and_the_next_step() {
        let text = render_update("email", &rules("monitor"));
        assert!(text.starts_with(
            "email: monitor, monitor for team research (e-mail address)\nActive on 1 of 2 nodes.\nNode 2: it does not"
        ));
        assert!(
            text.ends_with(
                "with `gateway guardrail stats`, then run `gateway guardrail set email redact` or `enforce`."
            ),
            "{text}"
        );
        assert!(render_update("email", &rules("disabled")).ends_with("run `gateway guardrail set email monitor`."));
        let mut external = rules("enforce");
        assert!(!render_update("email", &external).contains("chunks"));
        external.rules[0].service = Some(GuardrailService::default());
        assert!(render_update("email", &external).contains("Streaming responses will arrive in chunks"));
        external.rules[0].looks_at = "requests".to_owned();
        assert!(!render_update("email", &external).contains("chunks"));
    }

    #[test]
    fn counts_are_grouped_by_rule_and_action() {
        let count = |requests, found| json!({ "requests": requests, "found": found });
        let text =
            render_stats(&parse(json!({ "since": "2026-12-20T00:00:00Z", "until": "2026-12-21T00:00:00Z", "rules": [
            { "rule": "email", "monitor": count(12, 30), "redact": count(2, 2), "enforce": count(0, 0) } ] })));
        let [from, to] = ["2026-12-20T00:00:00Z", "2026-12-21T00:00:00Z"].map(text_cell);
        let rows = "RULE   MODE     REQUESTS  MATCHES\nemail  monitor  12        30\nemail  redact   2         2";
        assert_eq!(text, format!("{rows}\n\nPeriod: from {from} to {to}"));
    }

    #[test]
    fn a_trial_shows_match_positions_and_the_text_sent_to_the_model() {
        let trial = json!({ "found": [{ "rule": "email", "mode": "redact", "begin": 3, "end": 9 }], "text": "to <EMAIL_0a1b2c>", "refused_by": null });
        let text = render_matches(&parse(trial));
        let rows = "RULE   MODE    POSITION\nemail  redact  3-9";
        assert_eq!(text, format!("{rows}\n\nThe model would receive:\nto <EMAIL_0a1b2c>"));
    }
}
