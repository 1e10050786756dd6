//! Formats guardrail rules, matches and statistics for users, along with next steps.

use super::super::output::{cell, table};
use super::set::ALL_RULES;
use serde_json::Value;

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Formats the scope that a mode applies to, by name if it has one.
fn scope_label(mode: &Value) -> String {
    let scope = mode["for"].as_str().unwrap_or_default();
    match (scope.split_once(':'), mode["name"].as_str()) {
        (Some((kind, _)), Some(name)) => format!("{kind} {name}"),
        (Some((kind, id)), None) => format!("{kind} {id}"),
        (None, _) => scope.to_owned(),
    }
}

fn mode_name(mode: &Value) -> &str {
    mode["mode"].as_str().unwrap_or_default()
}

/// Formats a rule's modes, e.g. `monitor, redact for team research`.
fn modes(rule: &Value) -> String {
    let modes = items(&rule["modes"]);
    let (everybody, others) =
        modes.split_first().map_or(("disabled", &[][..]), |(first, rest)| (mode_name(first), rest));
    let others = others.iter().map(|mode| format!("{} for {}", mode_name(mode), scope_label(mode)));
    std::iter::once(everybody.to_owned()).chain(others).collect::<Vec<_>>().join(", ")
}

/// Formats a rule's exceptions and their scopes, e.g. `*@example.com; *@partner.de for team research`.
fn exceptions(rule: &Value) -> String {
    let all = items(&rule["allow"]);
    let of_all = (!all.is_empty()).then(|| cell(&rule["allow"]));
    let others = items(&rule["allow_for"]).iter().map(|of| format!("{} for {}", cell(&of["allow"]), scope_label(of)));
    let all: Vec<String> = of_all.into_iter().chain(others).collect();
    if all.is_empty() { "-".to_owned() } else { all.join("; ") }
}

pub(super) fn render_list(rules: &Value) -> String {
    let rows = items(&rules["rules"]).iter().map(|rule| {
        let near = items(&rule["near"]);
        let near = if near.is_empty() { String::new() } else { format!(", near {}", cell(&rule["near"])) };
        let title = format!("{}{near}", description(rule));
        [cell(&rule["name"]), modes(rule), title, exceptions(rule), cell(&rule["looks_at"]), cell(&rule["longest"])]
    });
    let rows = table(&["RULE", "MODE", "DETECTS", "EXCEPTIONS", "SCANS", "MAX LENGTH"], rows);
    let next = match rules["version"].as_u64() {
        Some(0) => {
            "\n\nNo rules are enabled. Run `gateway guardrail set all monitor` to count matches without changing \
             any requests."
                .to_owned()
        }
        _ => format!("\n\n{}", render_global_settings(rules)),
    };
    rows + &next
}

/// Formats the settings that apply to all rules, and the nodes on which the rules are active.
fn render_global_settings(rules: &Value) -> String {
    let mut lines = vec![nodes(rules)];
    if let Some(unreadable) = rules["unreadable"].as_str() {
        let becomes = if unreadable == "pass" { "allowed" } else { "rejected" };
        lines.push(format!("Requests with content that cannot be scanned are {becomes}."));
    }
    if !items(&rules["trusted_tools"]).is_empty() {
        lines.push(format!("Trusted tools: {}", cell(&rules["trusted_tools"])));
    }
    let agents: Vec<String> = items(&rules["coding_agents"]).iter().map(scope_label).collect();
    if !agents.is_empty() {
        lines.push(format!(
            "Coding agents: {}. Model output for them is not redacted, and all of their tools are trusted. Rules in \
             `enforce` mode still block requests.",
            agents.join(", ")
        ));
    }
    lines.extend(items(&rules["rules"]).iter().filter_map(name_service_overhead));
    lines.join("\n")
}

/// Describes the latency and the scan limit of a rule that calls `tokligence-names`.
fn name_service_overhead(rule: &Value) -> Option<String> {
    let name = cell(&rule["name"]);
    let service = &rule["service"];
    let reads = rule.get("reads")?;
    let cost = match reads["seconds_for_100_kb"].as_u64() {
        Some(seconds) => format!(
            "{} scans {} characters per second. A 100 KB coding agent prompt delays the first response by up to \
             about {seconds} s. Later requests wait only for new text to be scanned.",
            cell(&reads["model"]),
            reads["characters_per_second"]
        ),
        None => format!(
            "The service at {} is not responding. Start `tokligence-names` alongside each node. Until then, \
             requests that this rule must redact fail with status 503.",
            cell(&service["url"])
        ),
    };
    let beyond = if service["beyond"] == "pass" { "the rest is forwarded unscanned" } else { "it is rejected" };
    let most = base::format::count(service["new_characters_max"].as_u64().unwrap_or(0));
    Some(format!(
        "{name}: {cost}\n{name}: If a request has more than {most} new characters, {beyond}. Change this with \
         `--new-characters` and `--beyond`."
    ))
}

/// Reports how many nodes have loaded the rules, and why the other nodes have not.
fn nodes(rules: &Value) -> String {
    let nodes = items(&rules["nodes"]);
    let behind: Vec<&Value> = nodes.iter().filter(|node| node["has_rules"] != true).collect();
    let total = base::format::plural(nodes.len() as u64, "node");
    let mut text = format!("Active on {} of {total}.", nodes.len() - behind.len());
    for node in behind {
        text += &format!(
            "\nNode {}: {}. The node will load the rules before it serves any request that they cover.",
            node["id"],
            cell(&node["why"]).trim_end_matches('.')
        );
    }
    text
}

/// Formats the rules in effect after a change, and the next steps.
pub(super) fn render_update(name: &str, rules: &Value) -> String {
    let shown = items(&rules["rules"]);
    let mut lines: Vec<String> = match name {
        ALL_RULES => vec![table(&["RULE", "MODE"], shown.iter().map(|rule| [cell(&rule["name"]), modes(rule)]))],
        _ => shown.iter().map(|rule| format!("{name}: {} ({})", modes(rule), description(rule))).collect(),
    };
    lines.push(nodes(rules));
    lines.extend(
        shown.iter().filter(|rule| name != ALL_RULES || modes(rule) != "disabled").filter_map(name_service_overhead),
    );
    let is_outside = |rule: &Value| !rule["service"].is_null() && rule["looks_at"] != "requests";
    if shown.iter().any(is_outside) {
        lines.push(
            "Streaming responses will arrive in chunks of a few sentences, because the external service scans each \
             chunk first."
                .to_owned(),
        );
    }
    let all = || shown.iter().flat_map(|rule| items(&rule["modes"])).map(mode_name);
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

pub(super) fn render_removal(name: &str, left: &Value) -> String {
    let stays = name != ALL_RULES && !items(&left["rules"]).is_empty();
    let done = match stays {
        true => format!("Reset built-in rule \"{name}\" to its default (disabled)."),
        false if name == ALL_RULES => "Deleted all custom rules and disabled the built-in ones.".to_owned(),
        false => format!("Deleted rule \"{name}\"."),
    };
    format!("{done}\n{}", nodes(left))
}

pub(super) fn settings(rules: &Value) -> String {
    render_global_settings(rules)
}

pub(super) fn render_matches(trial: &Value) -> String {
    let found = items(&trial["found"]);
    let mut lines = Vec::new();
    if found.is_empty() {
        lines.push("No matches.".to_owned());
    } else {
        let place = |found: &Value| format!("{}-{}", found["begin"], found["end"]);
        let rows = found.iter().map(|found| [cell(&found["rule"]), cell(&found["mode"]), place(found)]);
        lines.push(table(&["RULE", "MODE", "POSITION"], rows));
    }
    match trial["refused_by"].as_str() {
        Some(rule) => lines.push(format!("\nRule \"{rule}\" would block this request.")),
        None => lines.push(format!("\nThe model would receive:\n{}", trial["text"].as_str().unwrap_or_default())),
    }
    if !items(&trial["not_asked"]).is_empty() {
        lines.push(format!("\nRules that use an external service were not tested: {}", cell(&trial["not_asked"])));
    }
    lines.join("\n")
}

pub(super) fn stats(stats: &Value) -> String {
    let has_whose = items(&stats["rules"]).iter().any(|rule| rule.get("of").is_some());
    let rows: Vec<[String; 5]> = items(&stats["rules"])
        .iter()
        .flat_map(|rule| {
            ["monitor", "redact", "enforce"].into_iter().filter(|mode| rule[*mode].is_object()).map(|mode| {
                let of = &rule[mode];
                [cell(&rule["of"]), cell(&rule["rule"]), mode.to_owned(), cell(&of["requests"]), cell(&of["found"])]
            })
        })
        .filter(|[.., requests, found]| requests != "0" || found != "0")
        .collect();
    let span = format!("from {} to {}", cell(&stats["since"]), cell(&stats["until"]));
    if rows.is_empty() && items(&stats["examples"]).is_empty() {
        return format!("No matches {span}. Run `gateway guardrail list` to see which rules are enabled.");
    }
    let head = ["SCOPE", "RULE", "MODE", "REQUESTS", "MATCHES"];
    let first = usize::from(!has_whose);
    let rows = rows.iter().map(|row| row[first..].to_vec());
    format!("{}{}\n\nPeriod: {span}", table(&head[first..], rows), examples(stats))
}

/// Formats the examples of recent matches that the nodes keep in memory.
fn examples(stats: &Value) -> String {
    let all = items(&stats["examples"]);
    let rows = all.iter().map(|one| ["rule", "team", "key", "text"].map(|field| cell(&one[field])));
    let mut text = if all.is_empty() {
        String::new()
    } else {
        format!("\n\n{}", table(&["RULE", "TEAM", "KEY", "MASKED EXAMPLE"], rows))
    };
    if !items(&stats["silent_nodes"]).is_empty() {
        text += &format!("\n\nExamples are missing from these unresponsive nodes: {}", cell(&stats["silent_nodes"]));
    }
    text
}

/// Returns a rule's description. Older gateways send only its title.
fn description(rule: &Value) -> String {
    cell(rule.get("description").unwrap_or(&rule["title"]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn rules(mode: &str) -> Value {
        json!({ "version": 3, "rules": [{ "name": "email", "title": "e-mail address", "looks_at": "both", "longest": 254, "near": [],
            "modes": [{ "for": "cluster", "mode": mode }, { "for": "team:0a", "name": "research", "mode": mode }] }],
            "nodes": [{ "id": 1, "has_rules": true }, { "id": 2, "has_rules": false, "why": "it does not answer in time" }] })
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
        let mut outside = rules("enforce");
        assert!(!render_update("email", &outside).contains("chunks"));
        outside["rules"][0]["service"] = json!({ "url": "http://127.0.0.1:5002" });
        assert!(render_update("email", &outside).contains("Streaming responses will arrive in chunks"));
        outside["rules"][0]["looks_at"] = json!("requests");
        assert!(!render_update("email", &outside).contains("chunks"));
    }

    #[test]
    fn counts_are_grouped_by_rule_and_action() {
        let count = |requests, found| json!({ "requests": requests, "found": found });
        let text = stats(&json!({ "since": "2026-12-20T00:00:00Z", "until": "2026-12-21T00:00:00Z", "rules": [
            { "rule": "email", "monitor": count(12, 30), "redact": count(2, 2), "enforce": count(0, 0) } ] }));
        let [from, to] = ["2026-12-20T00:00:00Z", "2026-12-21T00:00:00Z"].map(|time| cell(&json!(time)));
        let rows = "RULE   MODE     REQUESTS  MATCHES\nemail  monitor  12        30\nemail  redact   2         2";
        assert_eq!(text, format!("{rows}\n\nPeriod: from {from} to {to}"));
    }

    #[test]
    fn a_trial_shows_match_positions_and_the_text_sent_to_the_model() {
        let trial = json!({ "found": [{ "rule": "email", "mode": "redact", "begin": 3, "end": 9 }], "text": "to <EMAIL_0a1b2c>", "refused_by": null });
        let text = render_matches(&trial);
        let rows = "RULE   MODE    POSITION\nemail  redact  3-9";
        assert_eq!(text, format!("{rows}\n\nThe model would receive:\nto <EMAIL_0a1b2c>"));
    }
}
